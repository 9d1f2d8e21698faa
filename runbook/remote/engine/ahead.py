"""Fetch into a chapter's cache what its sections will probably ask for (`Chapter.expected_reads`)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from runbook.facts.containers import AllContainers, InspectedContainer, RunningContainers
from runbook.facts.fact import AnyFact, Fact, Found
from runbook.facts.files import FileText
from runbook.facts.host import HostFacts
from runbook.facts.processes import Process
from runbook.facts.units import Unit
from runbook.remote.engine.step import Step


def fetch_ahead(host: HostFacts, reads: Iterable[object]) -> None:
    """Fetch the facts among `reads` and those of the steps there; then what units and running containers lead to.

    That takes at most two executions, unless a program fails. Scripts are left out.
    """
    facts = list(_facts_of(reads))
    host.load(facts)
    host.load(following for fact in facts for following in _led_to(fact, host))


def _led_to(fact: AnyFact, host: HostFacts) -> Iterator[AnyFact]:
    match fact, host[fact]:
        case Unit(), Found(unit):
            if unit.main_pid:
                yield Process(unit.main_pid)
            if unit.fragment:
                yield FileText(unit.fragment)
        case RunningContainers(), Found(containers) if not isinstance(fact, AllContainers):
            yield from (InspectedContainer(container.id) for container in containers)


def _facts_of(reads: Iterable[object]) -> Iterator[AnyFact]:
    for read in reads:
        if isinstance(read, Step):
            yield from read.needed_facts
        elif isinstance(read, Fact):
            yield read
