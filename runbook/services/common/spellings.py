"""Compare flags that name machines by the machines, not by their spelling."""

from __future__ import annotations

import re
from collections.abc import Sequence

from runbook.services.common import addresses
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
