systemctl daemon-reload || exit 1
# the change:
systemctl enable mesos-master || { systemctl --no-pager --full -n 20 status mesos-master >&2; exit 1; }
systemctl reset-failed mesos-master 2>/dev/null
# the change:
systemctl start mesos-master || { systemctl --no-pager --full -n 20 status mesos-master >&2; exit 1; }
steady() {
  was=$("$@") || return 1
  for _ in 1 2 3 4; do sleep 0.5; [ "$("$@")" = "$was" ] || return 1; done
}
state() { systemctl show -p ActiveState,SubState,MainPID mesos-master; }
steady state && state | grep -qx ActiveState=active || { systemctl --no-pager --full -n 20 status mesos-master >&2; exit 1; }
