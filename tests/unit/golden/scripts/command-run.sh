( rsyslogd -N1
) >/dev/null 2>&1 && exit 0
# the change:
rm -f /etc/rsyslog.d/bad.conf
