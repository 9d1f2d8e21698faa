systemctl daemon-reload || exit 1
# the change:
systemctl disable --runtime docker || { systemctl --no-pager --full -n 20 status docker >&2; exit 1; }
# the change:
systemctl enable docker || { systemctl --no-pager --full -n 20 status docker >&2; exit 1; }
