systemctl daemon-reload || exit 1
systemctl disable --runtime docker || { systemctl --no-pager --full -n 20 status docker >&2; exit 1; }
systemctl enable docker || { systemctl --no-pager --full -n 20 status docker >&2; exit 1; }
