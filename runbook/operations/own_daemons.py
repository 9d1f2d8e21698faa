"""Check at the end of an own notebook that its services and containers stay up."""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from runbook._util.concurrency import poll
from runbook._util.wording import first
from runbook.engine.checks import CheckOutcome
from runbook.engine.first_pass import require_fresh_facts
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.engine.restartable import Restartable, as_daemon
from runbook.engine.results import StepResult
from runbook.engine.staying_up import judge_processes
from runbook.engine.step import FactStep
from runbook.events import emit_progress
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.fact import FactUnknown
from runbook.hosts.facts.system import Clock

_HINT = "read its log with `journalctl -u NAME` or `docker logs NAME` on that host, and correct its settings"


class _Call(NamedTuple):
    """When a call of steps began and ended, as values of `time.monotonic`."""

    began: float
    ended: float


@dataclass
class OwnDaemons:
    """The daemons that a notebook has declared, by host and label.

    `_changed`: the call that has last changed one. `_ran`: those that a step has left running.
    """

    _changed: dict[tuple[str, str], _Call] = field(default_factory=dict)
    _ran: set[tuple[str, str]] = field(default_factory=set)

    def note(self, results: Iterable[StepResult], began: float) -> None:
        """Remember the results of a call that has just ended. `began` is a value of `time.monotonic`."""
        for result in results:
            key = result.host, result.step
            if result.status in (Status.OK, Status.CHANGED):
                self._ran.add(key)
            if result.status is Status.CHANGED:
                self._changed[key] = _Call(began, time.monotonic())

    def judge(self, hosts: Hosts, steps: Mapping[str, Sequence[FactStep]]) -> CheckOutcome | None:
        """Watch the changed daemons among `steps` together, and judge all. None if all stay up unchanged."""
        daemons = {host: listed for host, own in steps.items() if (listed := _select_daemons(own))}
        keys = {(host, daemon.label) for host, listed in daemons.items() for daemon in listed}
        changes = [self._changed[key].ended for key in keys & self._changed.keys()]
        limit = hosts.site.marathon.watch_seconds
        left = max((limit - (time.monotonic() - moment) for moment in changes), default=0.0)

        def list_faults() -> list[str]:
            if hosts.mode is Mode.APPLY:
                require_fresh_facts()
            answers = hosts.only(*daemons).examine(lambda host: list(self._list_faults(host, daemons[host.name])))
            faults = {host: [str(found)] if isinstance(found, Unknown) else found for host, found in answers.items()}
            return [f"{host}: {fault}" for host, own in faults.items() for fault in own]

        def show_progress(_: object) -> None:
            emit_progress("watch the new processes", done=int(time.monotonic() - max(changes)), total=limit)

        if faults := poll(list_faults, seconds=max(left, 0.0), interval=1.0, waiting=show_progress):
            return CheckOutcome(False, first(faults, 10), hint=_HINT, final=True)
        return CheckOutcome(True, f"watched them for {limit} s, and none has died") if changes else None

    def _list_faults(self, host: HostFacts, daemons: Iterable[Restartable]) -> Iterator[str]:
        """Yield what is wrong with each daemon. After a change, one death is too many."""
        for daemon in daemons:
            try:
                if fault := self._find_fault(host, daemon):
                    yield f"{daemon.label} {fault}"
            except FactUnknown as error:
                yield f"could not tell whether {daemon.label} keeps running: {error.cause}"

    def _find_fault(self, host: HostFacts, daemon: Restartable) -> str:
        key = host.name, daemon.label
        if key in self._ran and not daemon.read_daemon(host).instance:
            return "has ended"
        if not (deaths := daemon.list_deaths(host)):
            return ""
        now = host.need(Clock()).now
        if evidence := judge_processes(deaths, now):
            return f"keeps dying: {evidence}"
        if key in self._changed and now - deaths[-1].ended < time.monotonic() - self._changed[key].began:
            return f"has ended after {deaths[-1].seconds:.0f} s, and was started again"
        return ""


def _select_daemons(steps: Iterable[FactStep]) -> list[Restartable]:
    """Return the steps that keep a daemon running, unless a later one with the same label stops it."""
    last = {step.label: step for step in steps}
    return [daemon for step in last.values() if (daemon := as_daemon(step))]
