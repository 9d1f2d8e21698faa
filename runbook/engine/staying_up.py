"""The one judgement of whether a task, container or service stays up. It goes by how often that is replaced.

A *death* is an end that was not requested, whatever its exit status.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from statistics import median

SHORT_LIFE = 300.0
"""The most seconds that something runs, if its death is early."""
DEATHS = 3
"""So many must have died early, each begun after the end of the last. One event can end all instances."""
_RELAUNCH = 30.0
"""Seconds that a start and the report of an end may take."""
PROVEN = 2 * SHORT_LIFE + _RELAUNCH
"""Seconds of running after which no earlier death counts. The deaths of an older process are not read."""


@dataclass(frozen=True)
class Life:
    """When something that has died began and ended, in seconds since 1970."""

    began: float
    ended: float

    @property
    def seconds(self) -> float:
        return self.ended - self.began


def find_series[T](deaths: Iterable[T], now: float, life_of: Callable[[T], Life]) -> list[T]:
    """Return the latest series of early deaths, the last one first; none if it is too short, or over.

    It is over once the successor has run for twice as long as those did.
    """
    series: list[T] = []
    successor = now
    for death in sorted(deaths, key=lambda death: life_of(death).ended, reverse=True):
        life = life_of(death)
        pause = successor - life.ended
        if life.seconds > SHORT_LIFE or (series and pause < 0):  # the latter ran beside one of the series
            continue
        if pause > 2 * SHORT_LIFE:
            break
        series.append(death)
        successor = life.began
    if len(series) < DEATHS:
        return []
    latest = [life_of(death) for death in series[:DEATHS]]
    is_over = now - latest[0].ended > 2 * median(life.seconds for life in latest) + _RELAUNCH
    return [] if is_over else series


def describe_series(lives: Sequence[Life], noun: str) -> str:
    """Describe a series of deaths, such as `3 tasks in a row ended after about 8 s`. `noun` is a plural."""
    return f"{len(lives)} {noun} in a row ended after about {median(life.seconds for life in lives):.0f} s"


def judge_processes(deaths: Iterable[Life], now: float) -> str:
    """Return the evidence that a service or a container keeps dying; empty if it does not."""
    series = find_series(deaths, now, lambda life: life)
    return describe_series(series, "processes") if series else ""
