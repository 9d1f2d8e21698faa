_loaded=$(echo "format 1, from $(date +%s.%N)"
  find -L /etc/docker/daemon.json '/etc/a b' -maxdepth 1 -type f -size -16M -exec sha256sum {} + 2>/dev/null) || :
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
(umask 077; mkdir -p /var/lib/runbook/loaded && printf '%s\n' "$_loaded" > /var/lib/runbook/loaded/docker) 2>/dev/null || :
