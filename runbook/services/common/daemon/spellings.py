"""Compare flags that contain host names by the machines that they mean, not by their spelling."""

from collections.abc import Iterable, Mapping, Sequence

from runbook.services.common.daemon import addresses
from runbook.services.common.daemon.zk_url import ZkUrl
from runbook.services.common.machines import is_numeric, is_relative
from runbook.site import HostParameters


def same_machines(host: HostParameters, flag: str, value: str, other: str) -> bool:
    """Return whether two values of `hostname`, `zk` or `master` mean the same when `host` resolves their names.

    A name that it cannot resolve equals only itself. Credentials in a URL are not compared.
    """
    if flag == "hostname":
        return bool(value and other) and _resolve_name(host, value) == _resolve_name(host, other)
    first, second = ZkUrl.parse(value), ZkUrl.parse(other)
    if not (first and second) or first.path != second.path or len(first.members) != len(second.members):
        return False
    return _resolve_members(host, first) == _resolve_members(host, second)


def why_peers_miss(resolved: Mapping[str, Sequence[str]]) -> str:
    """Return why a daemon's peers cannot reach it by the name that it announces; empty if they can.

    `resolved`: the addresses of that name on each peer. What the daemon's own host makes of it does not matter.
    """
    for peer, ips in resolved.items():
        if not ips:
            return f"does not resolve on {peer}"
        if all(map(is_relative, ips)):
            return f"is the loopback on {peer}"
    return ""


def resolved_on(hosts: Iterable[HostParameters], name: str) -> dict[str, Sequence[str]]:
    machines = {host.name: addresses.machine_of(host, name) for host in hosts}
    return {host: machine.resolve(name) for host, machine in machines.items() if machine}


def znode_path(url: str) -> str | None:
    """Return the path in a `zk://` URL; None for any other text."""
    parsed = ZkUrl.parse(url)
    return parsed.path if parsed else None


def same_znode(host: HostParameters | None, url: str, other: str) -> bool:
    """Return whether two `zk://` URLs have the same path and a member of ZooKeeper in common, at any port.

    `host` resolves their names. Without it, a name equals only itself.
    """
    first, second = ZkUrl.parse(url), ZkUrl.parse(other)
    if not (first and second) or first.path != second.path:
        return False
    if not set(first.hosts).isdisjoint(second.hosts):
        return True
    return host is not None and not _resolve_machines(host, first.hosts).isdisjoint(
        _resolve_machines(host, second.hosts)
    )


def _resolve_machines(host: HostParameters, names: Sequence[str]) -> set[str]:
    """Return the addresses of `names` on `host`. A loopback name stands for the address of `host` itself."""
    return {
        _resolve_name(host, host.address) if is_relative(name) else _resolve_name(host, name, names) for name in names
    }


def _resolve_members(host: HostParameters, url: ZkUrl) -> set[tuple[str, str]]:
    parts = (member.rpartition(":") for member in url.members)
    return {(_resolve_name(host, name, url.hosts), port) for name, _, port in parts}


def _resolve_name(host: HostParameters, name: str, among: Sequence[str] = ()) -> str:
    """Return the address of `name` on `host`, or else `name` itself. One login resolves all names in `among`."""
    if is_numeric(name) or is_relative(name) or not (machine := addresses.machine_of(host, *(among or [name]))):
        return name
    ips = machine.resolve(name)
    elsewhere = next((ip for ip in ips if not is_relative(ip)), None)
    return elsewhere or (addresses.ip_of(host) if ips else name)  # a host may map its own name to 127.0.1.1
