"""Fetch what several sections will read, in one execution for each host."""

from collections.abc import Callable, Iterable, Iterator

from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.engine.undo import host_note
from runbook.hosts.facts.fact import Fact, Probe
from runbook.site import HostParameters


def fetch_reads(hosts: Hosts, reads: Callable[[HostParameters], Iterable[object]]) -> None:
    """Prefetch each host's state file, the facts among its `reads`, and those that the steps among them need."""
    members = {member.name: member for member in hosts}
    hosts.examine(lambda host: host.load([host_note.fact(), *_list_needed_facts(reads(members[host.name]))]))


def _list_needed_facts(reads: Iterable[object]) -> Iterator[Fact[object]]:
    for read in reads:
        if isinstance(read, FactStep):
            yield from (fact for fact in read.needed_facts if not isinstance(fact, Probe))
        elif isinstance(read, Fact):
            yield read
