"""The instances of Marathon, as their answers and ZooKeeper show them."""

from typing import Any

from runbook.services.marathon.client import InstanceView
from runbook.services.marathon.instances.checks import Instances, MarathonMember

ADDRESSES = {f"node{number}": f"198.51.100.1{number}:8080" for number in (1, 2, 3)}
FIRST = ADDRESSES["node1"]
REFUSED = "marathon on node2 (http://198.51.100.12:8080/v2/info): Connection refused"


def view(name: str, leader: str = FIRST, **more: Any) -> InstanceView:
    return InstanceView(name, ADDRESSES[name], "1.1.1", leader, "F", True, **more)


def down(name: str) -> InstanceView:
    return InstanceView(name, ADDRESSES[name], problem=REFUSED)


def members(*names: str) -> tuple[MarathonMember, ...]:
    return tuple(
        MarathonMember(number, f"member_{number:010}", ADDRESSES.get(name, name)) for number, name in enumerate(names)
    )


def instances(*views: InstanceView, znodes: tuple[str, ...] = ("node1", "node2", "node3")) -> Instances:
    given = {view.name: view for view in views}
    return Instances({name: given.get(name) or view(name) for name in ADDRESSES}, members(*znodes))
