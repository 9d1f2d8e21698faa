"""Lay out the steps of a rollout as a timeline of bars, with one lane per host."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime

from runbook.engine import outcomes
from runbook.engine.modes import Status
from runbook.records.history import History
from runbook.records.section_history import SectionHistory

_LAYERS: dict[str, int] = {
    **dict.fromkeys((Status.CHANGED, Status.WOULD_CHANGE, Status.KEPT), 1),
    **dict.fromkeys((Status.FAILED, Status.UNREACHABLE), 2),
}
"""Chapters that ran side by side overlap in a lane. Failures are drawn last, so that no other bar covers them."""


@dataclass
class _Bar:
    """Consecutive steps of a section on a host with the same status. Times are in seconds since 1970."""

    section: str
    status: str
    began: float
    ended: float
    steps: int = 1


@dataclass(frozen=True)
class TimelineBar:
    """A bar in a lane. `left` and `width` are percentages of the timeline."""

    left: float
    width: float
    status: str
    title: str


@dataclass(frozen=True)
class Timeline:
    """One attempt of a rollout: the bars of each host, and the chapters with the percentage at which they began."""

    attempt: int
    seconds: float
    lanes: dict[str, list[TimelineBar]] = field(default_factory=dict)
    chapters: list[tuple[float, str]] = field(default_factory=list)


def timelines(history: History) -> list[Timeline]:
    """Return a timeline for each attempt in which steps ran."""
    attempts: dict[int, list[tuple[str, SectionHistory]]] = {}
    for chapter in history.chapters:
        for section in chapter.sections:
            attempts.setdefault(section.attempt, []).append((chapter.number, section))
    made = (_build_timeline(number, sections, history.hosts) for number, sections in sorted(attempts.items()))
    return [timeline for timeline in made if timeline.lanes]


def _build_timeline(attempt: int, sections: list[tuple[str, SectionHistory]], order: list[str]) -> Timeline:
    """Return the timeline of one attempt. `sections`: each with its chapter's number; `order`: that of the hosts."""
    lanes: dict[str, list[_Bar]] = {}
    chapters: dict[str, float] = {}
    for number, section in sections:
        for bar, host in _build_bars(section):
            lanes.setdefault(host, []).append(bar)
            chapters[number] = min(bar.began, chapters.get(number, bar.began))
    start = min((bar.began for bars in lanes.values() for bar in bars), default=0.0)
    length = max((bar.ended for bars in lanes.values() for bar in bars), default=0.0) - start
    scale = 100 / length if length > 0 else 0.0
    return Timeline(
        attempt,
        length,
        {
            host: [
                TimelineBar(
                    (bar.began - start) * scale, (bar.ended - bar.began) * scale, bar.status, _format_bar_title(bar)
                )
                for bar in sorted(lanes[host], key=lambda bar: _LAYERS.get(bar.status, 0))
            ]
            for host in outcomes.in_order(lanes, order)
        },
        [((began - start) * scale, number) for number, began in chapters.items()],
    )


def _build_bars(section: SectionHistory) -> Iterator[tuple[_Bar, str]]:
    """Yield the bars of a section with their hosts. A bar still grows after it was yielded, if further steps join it.

    A step's `seconds` value is measured from the start of the whole call, not of the step. Each step is therefore taken
    to start when the previous step on the same host ended.
    """
    last: dict[str, _Bar] = {}
    for step in section.steps:
        ended = datetime.fromisoformat(step.time).timestamp()
        began = ended - step.seconds
        bar = last.get(step.host)
        if bar is not None:
            began = min(max(began, bar.ended), ended)
        if bar is not None and bar.status == step.status and began <= bar.ended:
            bar.ended, bar.steps = ended, bar.steps + 1
            continue
        last[step.host] = _Bar(section.number, step.status, began, ended)
        yield last[step.host], step.host


def _format_bar_title(bar: _Bar) -> str:
    return f"{bar.section}: {bar.steps} {bar.status}"
