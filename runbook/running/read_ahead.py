"""Fetch what several sections will read, in one execution for each host."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from runbook.facts.fact import Fact
from runbook.remote.engine import host_note
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts
from runbook.site import HostParameters


def fetch_reads(hosts: Hosts, reads: Callable[[HostParameters], Iterable[object]]) -> None:
    """Fetch the facts among the `reads` of each host, those of the steps there, and its note. Scripts are left out."""
    members = {member.name: member for member in hosts}
    hosts.examine(lambda host: host.load([host_note.fact(), *_facts_of(reads(members[host.name]))]))


def _facts_of(reads: Iterable[object]) -> Iterator[Fact[object]]:
    for read in reads:
        if isinstance(read, Step):
            yield from read.needed_facts
        elif isinstance(read, Fact):
            yield read
