"""Drift that the runbook reports and leaves to the administrator: the result of such a step in each mode."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.engine.modes import Mode, Status
from runbook.engine.outcomes import of_event
from runbook.engine.typed_events import StepEvent
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import Probe
from runbook.hosts.facts.lines import facts
from runbook.steps import Command
from runbook.steps.units import ReportOnlyStep
from tests.support.hosts.loopback import Fleet


@dataclass(frozen=True)
class NoForeignFile(ReportOnlyStep):
    """A file that an administrator created."""

    path: str

    @property
    def label(self) -> str:
        return "foreign"

    @property
    def needed_facts(self) -> tuple[Probe]:
        return (Probe(f"[ ! -e {self.path} ] || echo there=yes\necho known=yes\n"),)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        if "there" not in facts(host.need(self.needed_facts[0])):
            return None
        return Change(f"foreign file {self.path}", f"+{self.path}\n", kept=True)


@pytest.mark.parametrize(("mode", "outcome"), [(Mode.PLAN, "ok"), (Mode.APPLY, "ok"), (Mode.VERIFY, "drift")])
def test_foreign_drift_is_reported_and_kept(fleet: Fleet, tmp_path: Path, mode: Mode, outcome: str) -> None:
    foreign, other = tmp_path / "foreign", tmp_path / "other"
    foreign.touch()
    steps = [NoForeignFile(str(foreign)), Command("other", f"test -e {other}", f"touch {other}")]
    with fleet.hosts(mode) as hosts:
        report, command = hosts.apply(steps)
        assert (report.status, report.summary, report.diff) == ("kept", f"foreign file {foreign}", f"+{foreign}\n")
        assert of_event(StepEvent.of(report.row()), mode) == outcome
        assert foreign.exists()
        # The steps after it are not affected.
        assert command.status is (Status.CHANGED if mode is Mode.APPLY else Status.WOULD_CHANGE)
        assert other.exists() is (mode is Mode.APPLY)

        foreign.unlink()
        assert [result.status for result in hosts.apply([NoForeignFile(str(foreign))])] == [Status.OK]


def test_a_kept_change_is_neither_a_change_nor_a_failure(fleet: Fleet, tmp_path: Path) -> None:
    foreign = tmp_path / "foreign"
    foreign.touch()
    with fleet.hosts(Mode.APPLY) as hosts:
        result = hosts.apply([NoForeignFile(str(foreign))])
    assert [step.status for step in result] == [Status.KEPT]
    assert not result.changed
    assert not result.failed
