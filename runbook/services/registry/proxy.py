"""Docker daemons that send their requests for the site's registry to a proxy (docker/cli#2270).

Sources: `docker info`, which shows the daemon's proxy settings; Go's golang.org/x/net/http/httpproxy.
"""

import ipaddress

HINT = (
    "add the registry's address to NO_PROXY where Docker's HTTP_PROXY is set (systemctl cat docker); drain the host, "
    "since a restart ends its containers, then run `systemctl daemon-reload` and `systemctl restart docker`"
)
NETWORKS = (19, 3)
"""The first version of Docker whose Go (1.11 or later) accepts networks in NO_PROXY."""


def bypasses(no_proxy: str, address: str, *, networks: bool) -> bool:
    """Return whether Docker connects to HOST:PORT directly. `networks`: it accepts entries such as 10.0.0.0/8."""
    host = address.rpartition(":")[0].lower()
    entries = [entry.strip().lower() for entry in no_proxy.split(",") if entry.strip()]
    if host == "localhost" or _is_in_network(host, "127.0.0.0/8") or {"*", host, address.lower()}.intersection(entries):
        return True
    if _is_in_network(host, "0.0.0.0/0"):
        return networks and any(_is_in_network(host, entry) for entry in entries)
    return any(host.endswith(f".{entry.lstrip('*.')}") for entry in entries)


def _is_in_network(host: str, network: str) -> bool:
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(network, strict=False)
    except ValueError:
        return False
