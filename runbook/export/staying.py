"""Find a stable address for an app that stays on Marathon: one that holds whichever of its tasks runs."""

from collections.abc import Iterator, Mapping

from runbook.export.decisions import is_reachable
from runbook.export.model import Deployable
from runbook.export.reach import Reach, StableAddress, Via
from runbook.export.reading.balancers import Balancing

ALL_GROUPS = "*"


def stable_address(
    workload: Deployable, reach: Reach, balancing: Balancing, balancers: Mapping[str, str], hosts: Mapping[str, str]
) -> StableAddress | None:
    """Return the stable address that serves the most ports of an app, or None if it has none.

    `balancers`: the address of marathon-lb for each group. `hosts`: the addresses of the slaves' names.
    """
    candidates = [
        *_list_slave_addresses(workload, reach, hosts),
        *_list_balancer_addresses(reach, balancing, balancers),
    ]
    return max((address for address in candidates if address.numbers), key=lambda one: len(one.numbers), default=None)


def _list_slave_addresses(workload: Deployable, reach: Reach, hosts: Mapping[str, str]) -> Iterator[StableAddress]:
    """Yield the slaves that an app cannot leave, with its fixed host ports, if all have a usable IPv4 address."""
    slaves = tuple(hosts.get(name, name) for name in _list_fixed_slaves(workload))
    if slaves and all(map(is_reachable, slaves)):
        yield StableAddress(slaves, {way.port: way.number for way in reach.by(Via.HOST_PORT) if way.port})


def _list_fixed_slaves(workload: Deployable) -> list[str]:
    """Return the slaves that an app cannot leave: by a constraint, or by its persistent volumes."""
    for rule in workload.constraints:
        names_one = rule.operator in ("CLUSTER", "IS", "LIKE") and rule.value and len(rule.listed) == 1
        if rule.attribute == "hostname" and names_one:
            return rule.listed
    mounts = [mount for container in workload.containers for mount in container.mounts]
    return workload.hosts if any(mount.kind == "persistent" for mount in mounts) else []


def _list_balancer_addresses(
    reach: Reach, balancing: Balancing, balancers: Mapping[str, str]
) -> Iterator[StableAddress]:
    """Yield each load balancer's address with the app's unrestricted TCP ports there. HAProxy passes on only TCP."""
    for group, address in balancers.items():
        numbers = {}
        for way in reach.by(Via.SERVICE_PORT):
            is_served = group == ALL_GROUPS or (way.front is not None and group in way.front.groups)
            port = way.port
            if is_served and way.number and port and port.protocols == ("tcp",) and not balancing.is_restricted(port):
                numbers[port] = way.number
        yield StableAddress((address,), numbers)
