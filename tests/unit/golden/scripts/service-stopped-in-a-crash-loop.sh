systemctl daemon-reload || exit 1
# the change:
systemctl stop mesos-slave || { systemctl --no-pager --full -n 20 status mesos-slave >&2; exit 1; }
systemctl reset-failed mesos-slave 2>/dev/null || :
