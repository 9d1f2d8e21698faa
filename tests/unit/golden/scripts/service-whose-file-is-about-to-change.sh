systemctl daemon-reload || exit 1
systemctl reset-failed docker 2>/dev/null
# the change:
systemctl restart docker || { systemctl --no-pager --full -n 20 status docker >&2; exit 1; }
steady() {
  was=$("$@") || return 1
  for _ in 1 2 3 4; do sleep 0.5; [ "$("$@")" = "$was" ] || return 1; done
}
state() { systemctl show -p ActiveState,SubState,MainPID docker; }
steady state && state | grep -qx ActiveState=active || { systemctl --no-pager --full -n 20 status docker >&2; exit 1; }
