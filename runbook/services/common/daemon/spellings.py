"""Compare flags that name machines by the machines, not by their spelling."""

from __future__ import annotations

import re
from collections.abc import Sequence

from runbook.services.common.daemon import addresses
from runbook.services.common.machines import is_numeric, is_relative
from runbook.site import HostParameters

_URL = re.compile(r"zk://(?:[^/]*@)?([^/]+)(/.*)")


def same_machines(host: HostParameters, flag: str, value: str, other: str) -> bool:
    """Return whether two values of `hostname`, `zk` or `master` mean the same when `host` resolves their names.

    A name that it cannot resolve equals only itself. Credentials in a URL are not compared.
    """
    if flag == "hostname":
        return bool(value and other) and _resolved(host, value) == _resolved(host, other)
    first, second = _URL.fullmatch(value), _URL.fullmatch(other)
    if not (first and second) or first[2] != second[2] or first[1].count(",") != second[1].count(","):
        return False
    return _members(host, first[1]) == _members(host, second[1])


def znode_path(url: str) -> str | None:
    """Return the path in a `zk://` URL; None for any other text."""
    if not url.startswith("zk://"):
        return None
    match = _URL.fullmatch(url)
    return f"/{match[2].strip('/')}" if match else "/"


def same_znode(host: HostParameters | None, url: str, other: str) -> bool:
    """Return whether two `zk://` URLs have the same path and a member of ZooKeeper in common, at any port.

    `host` resolves their names. Without it, a name equals only itself.
    """
    if znode_path(url) != znode_path(other):
        return False
    names, others = _names(url), _names(other)
    if not set(names).isdisjoint(others):
        return True
    return host is not None and not _machines(host, names).isdisjoint(_machines(host, others))


def _names(url: str) -> list[str]:
    match = _URL.fullmatch(f"{url}/")
    return [member.partition(":")[0] for member in match[1].split(",")] if match else []


def _machines(host: HostParameters, names: Sequence[str]) -> set[str]:
    return {_resolved(host, host.address) if is_relative(name) else _resolved(host, name, names) for name in names}


def _members(host: HostParameters, members: str) -> set[tuple[str, str]]:
    parts = [member.partition(":") for member in members.split(",")]
    names = [name for name, _, _ in parts]
    return {(_resolved(host, name, names), port) for name, _, port in parts}


def _resolved(host: HostParameters, name: str, among: Sequence[str] = ()) -> str:
    """Return the address of a name. The names that it is `among` are resolved with the same login."""
    if is_numeric(name) or is_relative(name) or not (machine := addresses.machine_of(host, *(among or [name]))):
        return name
    ips = machine.resolve(name)
    elsewhere = next((ip for ip in ips if not is_relative(ip)), None)
    return elsewhere or (addresses.ip_of(host) if ips else name)  # a host may map its own name to 127.0.1.1
