"""Fetch into a chapter's cache what its sections will probably ask for (`Chapter.expected_reads`)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from runbook.facts.fact import AnyFact, Fact, Found
from runbook.facts.files import FileText
from runbook.facts.host import HostFacts
from runbook.facts.processes import Process
from runbook.facts.units import Unit
from runbook.remote.engine.step import Step


def fetch_ahead(host: HostFacts, reads: Iterable[object]) -> None:
    """Fetch the facts among `reads` and those of the steps there; then the process and the file of each unit.

    That takes at most two executions, unless a program fails. Scripts are left out.
    """
    facts = list(_facts_of(reads))
    host.load(facts)
    answers = [host[fact] for fact in facts if isinstance(fact, Unit)]
    units = [answer.value for answer in answers if isinstance(answer, Found)]
    processes = [Process(unit.main_pid) for unit in units if unit.main_pid]
    host.load([*processes, *(FileText(unit.fragment) for unit in units if unit.fragment)])


def _facts_of(reads: Iterable[object]) -> Iterator[AnyFact]:
    for read in reads:
        if isinstance(read, Step):
            yield from read.needed_facts
        elif isinstance(read, Fact):
            yield read
