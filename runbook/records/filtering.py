"""HTML attributes for filtering the report by host, by changes and by failures.

`data-all`, `data-changed` and `data-failed` list the positions of hosts; `all` stands for the whole cluster. The script
of the report turns a choice into one CSS rule, so that the browser does the work at once, also for 300 hosts.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import chain

from markupsafe import Markup

from runbook._util.html_text import html
from runbook.engine import outcomes
from runbook.engine.modes import Status
from runbook.engine.outcomes import Outcome
from runbook.engine.typed_events import (
    StepEvent,
    TypedEvent,
)
from runbook.hosts.executions.execution import OWN_READING
from runbook.records.grouping import kind_of
from runbook.records.history import ChapterHistory, History
from runbook.records.section_history import SectionHistory

CLUSTER = "all"

Reach = Mapping[str, dict[str, None]]
"""Positions of hosts by `all`, `changed` and `failed`."""


class Filtering:
    """The attributes of one report. `hosts` are all hosts and services with steps, in order."""

    def __init__(self, history: History) -> None:
        self._history = history
        events = (event for section in history.sections for event in (*section.steps, *_list_commands(section)))
        names = (name for event in events for name in self._list_places(event))
        self.hosts = outcomes.in_order(names, history.hosts)
        self._positions = {host: str(position) for position, host in enumerate(self.hosts)}
        self._mode = history.mode
        self._sections = {id(section): self._collect_section_positions(section) for section in history.sections}

    def position(self, host: str) -> str:
        return self._positions[host]

    def events(self, events: Iterable[TypedEvent]) -> Markup:
        """Return the attributes of an element that shows these steps, checks and gates."""
        return _format_attributes(self._collect_positions(events))

    def places(self, step: StepEvent, hosts: Iterable[str]) -> Markup:
        """Return the attributes of an element that shows a step with the same result on several hosts."""
        return self.events(replace(step, host=host) for host in hosts)

    def section(self, section: SectionHistory) -> Markup:
        return _format_attributes(self._sections[id(section)])

    def chapter(self, chapter: ChapterHistory) -> Markup:
        """Return the `data-` attributes of a chapter: the hosts of all its sections, by kind of result."""
        reach = _create_empty_reach()
        for section in chapter.sections:
            for kind, places in self._sections[id(section)].items():
                reach[kind].update(places)
        return _format_attributes(_add_cluster_fallback(reach, chapter.outcome))

    def _collect_section_positions(self, section: SectionHistory) -> Reach:
        return _add_cluster_fallback(
            self._collect_positions(chain(section.steps, _list_commands(section), section.checks, section.gates)),
            section.outcome,
        )

    def _collect_positions(self, events: Iterable[TypedEvent]) -> Reach:
        """Return the positions of the hosts that have any of these events, a change, and a failure."""
        reach = _create_empty_reach()
        for event in events:
            places = dict.fromkeys(map(self.position, self._list_places(event))) or {CLUSTER: None}
            reach["all"].update(places)
            if kind := kind_of(event, self._mode):
                reach[kind].update(places)
        return reach

    def _list_places(self, event: TypedEvent) -> list[str]:
        """Return the host or service of a step, and the machines that it concerns; none for a check or a gate."""
        return [event.host, *self._history.machines_of(event)] if isinstance(event, StepEvent) else []


def _list_commands(section: SectionHistory) -> list[StepEvent]:
    """Return the scripts outside steps, such as the operator's own, as steps on their hosts."""
    return [
        StepEvent(
            host=script.host, step=script.step, status=Status.OK if script.step == OWN_READING else Status.CHANGED
        )
        for script in section.executions.unclaimed
    ]


def _create_empty_reach() -> Reach:
    return {"all": {}, "changed": {}, "failed": {}}


def _add_cluster_fallback(reach: Reach, outcome: Outcome) -> Reach:
    """Add `CLUSTER` to `reach` for a failure without an event (a killed kernel), or if it is empty. Return it."""
    if outcome.is_failure and not reach["failed"]:
        reach["failed"][CLUSTER] = None
    if not reach["all"]:
        reach["all"][CLUSTER] = None
    return reach


def _format_attributes(reach: Reach) -> Markup:
    values = {kind: " ".join(places) for kind, places in reach.items()}
    return Markup().join(html(t' data-{kind}="{value}"') for kind, value in values.items() if value)
