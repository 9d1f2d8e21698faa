"""Members of steps and hosts from the time when each step read its host by a script of its own."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from runbook.facts.fact import Fact
from runbook.remote.engine.step import Step

if TYPE_CHECKING:
    from runbook.remote.hosts import Hosts
    from runbook.site import HostParameters


@property  # type: ignore[misc]
def queries(step: Step) -> tuple[()]:
    return ()


def read_ahead(hosts: Hosts, reads: Callable[[HostParameters], Iterable[object]]) -> None:
    """Fetch the facts among `reads`, and those of the steps there, in one execution. Scripts are left out."""
    members = {member.name: member for member in hosts}
    hosts.examine(lambda host: host.load(_facts_of(reads(members[host.name]))))


def _facts_of(reads: Iterable[object]) -> Iterable[Fact[object]]:
    for read in reads:
        if isinstance(read, Step):
            yield from read.needed_facts
        elif isinstance(read, Fact):
            yield read
