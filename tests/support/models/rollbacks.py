"""Hosts with open restarts, whose rollbacks are applied in memory."""

from dataclasses import dataclass, field, replace
from types import SimpleNamespace

import pytest

from runbook.engine import checks
from runbook.engine.checks import CheckOutcome
from runbook.engine.modes import Mode, Status
from runbook.engine.restartable import DaemonReading
from runbook.engine.restarting import rollback
from runbook.engine.restarting.rollback import DaemonHealth, FormerDaemon
from runbook.engine.results import StepResult
from runbook.engine.undo.former_files import KeptFile
from runbook.engine.undo.life_cycle import HostUndo, OpenRestart, UnprovedWrite
from runbook.engine.undo.undo_log import UndoLog
from runbook.hosts.facts.files import PathStatus

BEFORE, WRITTEN, AFTER = 10.0, 20.0, 30.0
FORMER = DaemonReading("old", ("/shop",), started=BEFORE)
RESTART = OpenRestart("shop", FORMER, was_well=True, record="mine")
WAITING = replace(RESTART, has_begun=False)
FAILED = replace(RESTART, failed="new")
TILL = OpenRestart("till", DaemonReading("old", ("/till",)), record="mine")
CONF, SHOP = "rollback of /shop/conf", "rollback of shop"


def write(path="/shop/conf", record="mine", **options) -> UnprovedWrite:
    return UnprovedWrite((KeptFile(path, f"/kept/{record}"),), record=record, has_copies=False, **options)


def health(*healthy: str, **options) -> DaemonHealth:
    return DaemonHealth(lambda host: CheckOutcome(host in healthy, "no answer"), **options)


class Daemon:
    """Reads the directory with its name."""

    def __init__(self, label):
        self.label, self.activates = label, {f"/{label}"}

    def read_daemon(self, host):
        return DaemonReading(host.instance, tuple(self.activates), started=host.started)

    def last_log_lines(self, host):
        return host.log

    def discard_script(self, former):
        return f"discard {former.instance}"


@dataclass
class Host:
    """A run with the facts of its host. `outcomes` has the statuses of steps by label, and `done` what was changed."""

    host: str = "a"
    instance: str = "new"
    started: float = AFTER
    restarts: tuple = (RESTART,)
    writes: tuple = (write(),)
    daemons: dict = field(default_factory=lambda: {"shop": Daemon("shop")})
    outcomes: dict = field(default_factory=dict)
    done: list = field(default_factory=list)
    error: Exception | None = None
    mode: Mode = Mode.APPLY
    failed: bool = False
    restarts_daemon: bool = False
    record = "mine"
    session = SimpleNamespace(has_lost_connection=False)
    log = results = predicted = failed_scripts = refused_steps = withheld_daemons = ()

    def value(self, fact):
        return SimpleNamespace(modified=WRITTEN) if isinstance(fact, PathStatus) else None

    def read_for(self, daemon):
        if self.error:
            raise self.error
        return self

    def read_daemon(self, label):
        return self.daemons[label].read_daemon(self.read_for(label))

    def read_state_file(self):
        pass

    def remember_health(self, is_healthy, **_):
        self.was_well = is_healthy

    def run_script(self, script, label):
        self.read_for(label).done.append(script)

    def skip(self, reason):
        self.done.append(reason)

    def with_steps(self, steps, condition=""):
        run = SimpleNamespace(steps=steps, condition=condition, results=[], call_and_record_errors=lambda call: call())
        run.probe_and_plan = lambda: run.results.extend(step.label for step in steps)
        return run

    def apply(self, step, conditions) -> StepResult:
        status = self.outcomes.get(step.label, Status.CHANGED)
        if isinstance(step, FormerDaemon) and self.instance not in ("", step.failed):
            status = Status.OK
        elif not all(condition.probe().holds for condition in conditions):
            status = Status.SKIPPED
        if status is Status.CHANGED:
            self.done.append(step.label)
        return StepResult(self.host, step.label, status, "why")


@pytest.fixture
def timeouts(monkeypatch) -> list[float]:
    """Apply the steps of rollbacks in memory, evaluate each check once, and return the timeouts that were allowed."""
    allowed = []

    def poll(evaluate, *, seconds, **_):
        if seconds:
            allowed.append(seconds)
        return evaluate()

    def apply(run, steps, approval, conditions):
        return [run.apply(step, conditions) for step in steps]

    monkeypatch.setattr(checks, "poll", poll)
    monkeypatch.setattr(rollback, "apply_rollback_steps", apply)
    return allowed


def undo_log(*hosts: Host) -> UndoLog:
    undo = UndoLog(announces=True)
    for host in hosts:
        undo.assume(host.host, HostUndo(tuple(host.writes), tuple(host.restarts)))
    return undo


def waiting(**options) -> Host:
    return Host("b", **{"instance": "old", "started": BEFORE, "restarts": [WAITING], **options})
