"""Members of steps and hosts from the time when each step read its host by a script of its own."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from runbook.facts.system import Clock
from runbook.remote.engine.probing import host_of
from runbook.remote.engine.step import NO_PROBE, Step
from runbook.running.read_ahead import fetch_reads
from runbook.steps import services

if TYPE_CHECKING:
    from runbook.remote.hosts import Hosts
    from runbook.site import HostParameters

Reads = Iterable[object]
"""The result of `Chapter.expected_reads`, which chapters imported from `runbook.remote.read_ahead`."""


@property  # type: ignore[misc]
def queries(step: Step) -> tuple[()]:
    return ()


def watched(paths: Sequence[str]) -> str:
    """Return the part of a probe for `newer`. It prints nothing: the times of the files are facts."""
    return NO_PROBE


def newer(
    name: str, state: str, started: float, pending: frozenset[str], paths: Sequence[str], *, since_boot: bool = True
) -> list[str]:
    """Like its successor, for the `state` of a step. With `since_boot`, `started` is in seconds since the boot."""
    if not paths:
        return []
    host = host_of(state)
    host.load(services.file_times(paths))
    if since_boot:
        started += host.need(Clock()).booted
    return services.newer(name, host, started, pending, paths)


def read_ahead(self: Hosts, reads: Callable[[HostParameters], Reads]) -> None:
    fetch_reads(self, reads)
