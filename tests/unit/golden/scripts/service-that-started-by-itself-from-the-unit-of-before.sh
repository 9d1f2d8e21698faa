_loaded=$(echo "format 1, from $(date +%s.%N)"
  find -L /etc/mesos/zk /etc/systemd/system/mesos-slave.service.d/limits.conf -maxdepth 1 -type f -size -16M -exec sha256sum {} + 2>/dev/null) || :
systemctl daemon-reload || exit 1
systemctl reset-failed mesos-slave 2>/dev/null
# the change:
systemctl restart mesos-slave || { systemctl --no-pager --full -n 20 status mesos-slave >&2; exit 1; }
steady() {
  was=$("$@") || return 1
  for _ in 1 2 3 4; do sleep 0.5; [ "$("$@")" = "$was" ] || return 1; done
}
state() { systemctl show -p ActiveState,SubState,MainPID mesos-slave; }
steady state && state | grep -qx ActiveState=active || { systemctl --no-pager --full -n 20 status mesos-slave >&2; exit 1; }
(umask 077; mkdir -p /var/lib/runbook/loaded && printf '%s\n' "$_loaded" > /var/lib/runbook/loaded/mesos-slave) 2>/dev/null || :
