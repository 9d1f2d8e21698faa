"""The state of a running section, built from its events."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

lazy import pandas as pd

from runbook.engine.checks import CheckOutcome, CheckResult
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult, StepResult
from runbook.engine.typed_events import (
    CheckEvent,
    GateEvent,
    StepEvent,
    decode,
)
from runbook.events import Event
from runbook.hosts.executions.execution import ExecutionLog


@dataclass
class Call:
    """A group of steps that run together on hosts, or a single API step. For an API step, `planned` is empty.

    planned: the labels of the steps by host.
    order, current: the hosts of a rolling change, and the one that is being changed.
    """

    name: str
    mode: Mode
    planned: dict[str, list[str]] = field(default_factory=dict)
    results: dict[tuple[str, str], StepResult] = field(default_factory=dict)
    order: tuple[str, ...] = ()
    current: str = ""

    @property
    def result(self) -> ApplyResult:
        """The results so far, with the hosts in their planned order, not in that of their answers."""
        places = {host: place for place, host in enumerate(self.planned)}
        results = sorted(self.results.values(), key=lambda result: places.get(result.host, 0))
        return ApplyResult(self.name, self.mode, tuple(results))

    def awaits(self, host: str, step: str) -> bool:
        """Whether the step is planned on this host and has no result."""
        return step in self.planned.get(host, ()) and (host, step) not in self.results

    def is_done(self, host: str) -> bool:
        """Whether every step of the host has a result."""
        return all((host, step) in self.results for step in self.planned[host])


Part = Call | CheckResult


@dataclass
class LiveState:
    """The calls and checks of a section in their order, and what is going on.

    active: the last progress event of each host. waiting: what a check waits for. version: increases with each result.
    mode: that of the section, which the event of an API step does not name.
    """

    parts: list[Part] = field(default_factory=list)
    active: dict[str, Event] = field(default_factory=dict)
    waiting: str = ""
    version: int = 0
    mode: Mode = Mode.APPLY
    executions: ExecutionLog = field(default_factory=ExecutionLog)

    def add(self, event: Event) -> None:
        """Add an event. Events that are not about progress, steps, scripts, checks or gates are ignored."""
        match typed := decode(event):
            case StepEvent():
                self._add_step_result(typed)
            case GateEvent():
                self.waiting = ""
            case CheckEvent():
                self.waiting = ""
                self.parts.append(_convert_check(typed))
                self.version += 1
            case _ if event["event"] == "progress":
                self._add_progress(event)
            case _ if event["event"] in ("would_send", "sent", "returned"):
                self.executions.add(event)

    @property
    def calls(self) -> Iterator[Call]:
        """The calls, the last one first."""
        return (part for part in reversed(self.parts) if isinstance(part, Call))

    def not_in(self, shown: Iterable[object]) -> list[Part]:
        """Return the parts that the given results do not contain."""
        steps, checks = set(), set()
        for result in shown:
            if isinstance(result, ApplyResult):
                steps |= {(step.host, step.step, step.status) for step in result}
            elif isinstance(result, CheckResult):
                checks.add(result.name)

        def is_shown(part: Part) -> bool:
            if isinstance(part, CheckResult):
                return part.name in checks
            return all((step.host, step.step, step.status) in steps for step in part.results.values())

        return [part for part in self.parts if not is_shown(part)]

    def _add_progress(self, event: Event) -> None:
        """Store a progress event: a new call, the order of a rolling change, a host's activity, or a wait."""
        if call := event.get("call"):
            self.parts.append(Call(call["name"], Mode(call["mode"]), call["steps"]))
            self.version += 1
        elif "order" in event:
            for latest in self.calls:
                latest.order, latest.current = tuple(event["order"]), event["host"]
                break
        elif event["host"]:
            self.active[event["host"]] = event
        else:
            self.waiting = event["step"]
            if event.get("at_gate"):  # no host works while a person is asked
                self.active.clear()

    def _add_step_result(self, event: StepEvent) -> None:
        """Add a step's result to the call that awaits it, or to a new call, and mark its host as idle."""
        host, step = event.host, event.step
        result = StepResult(host, step, event.status, event.summary, event.diff, event.seconds)
        result = replace(result, executions=self.executions.claim(host, step))
        call = next((call for call in self.calls if call.awaits(host, step)), None)
        if call is None:
            call = Call(step, self.mode)
            self.parts.append(call)
        call.results[host, step] = result
        self.active.pop(host, None)
        self.version += 1


def _convert_check(event: CheckEvent) -> CheckResult:
    """Return the result that a `check` event describes."""
    table = None
    if event.table:
        table = pd.DataFrame(event.table)
    outcome = CheckOutcome(
        event.holds, event.evidence, table, event.hint, evaluated=event.evaluated, applies=event.applies
    )
    return CheckResult(event.name, outcome, event.seconds)
