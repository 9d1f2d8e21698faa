systemctl daemon-reload || exit 1
# the change:
systemctl enable mesos-slave || { systemctl --no-pager --full -n 20 status mesos-slave >&2; exit 1; }
systemctl reset-failed mesos-slave 2>/dev/null
# the change:
systemctl start mesos-slave || { systemctl --no-pager --full -n 20 status mesos-slave >&2; exit 1; }
steady() {
  was=$("$@") || return 1
  for _ in 1 2 3 4; do sleep 0.5; [ "$("$@")" = "$was" ] || return 1; done
}
state() { systemctl show -p ActiveState,SubState,MainPID mesos-slave; }
steady state && state | grep -qx ActiveState=active || { systemctl --no-pager --full -n 20 status mesos-slave >&2; exit 1; }
