"""The facts of a step travel with the probes, and are fetched again directly after its change."""

from collections.abc import Sequence
from dataclasses import dataclass

import pytest

from runbook.cluster.judged_step import JudgedStep
from runbook.engine.change import Change
from runbook.engine.modes import Mode, Status
from runbook.engine.step import FactStep
from runbook.errors import ApplyFailed
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.files import FileText
from runbook.hosts.facts.units import Unit
from runbook.steps import Service
from tests.support.hosts.loopback import Fleet
from tests.support.models.host import ModelHost, on_models


@dataclass(frozen=True)
class Note(FactStep):
    """The file `note` has a text. `command` writes it."""

    text: str
    command: str = "printf %s"

    @property
    def label(self) -> str:
        return self.text

    @property
    def needed_facts(self) -> Sequence[FileText]:
        return (FileText("note"),)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        note = host.value(FileText("note"))
        return None if note and note.text == self.text else Change("write")

    def script(self, change: Change) -> str:
        return f"{self.command} {self.text} > note\n"


def statuses(fleet: Fleet, *steps: Note) -> list[Status]:
    with fleet.hosts(Mode.APPLY) as hosts:
        return [result.status for result in hosts.only("node1").apply(steps)]


def test_a_host_without_a_difference_costs_one_execution(fleet: Fleet) -> None:
    (fleet["node1"].home / "note").write_text("a")
    assert statuses(fleet, Note("a")) == [Status.OK]
    assert len(fleet["node1"].commands) == 1


def test_each_change_is_confirmed_before_the_next_one_undoes_it(fleet: Fleet) -> None:
    assert statuses(fleet, Note("a"), Note("b")) == [Status.CHANGED] * 2
    assert len(fleet["node1"].commands) == 2


def test_a_change_without_effect_fails(fleet: Fleet) -> None:
    with pytest.raises(ApplyFailed, match="the host still differs"):
        statuses(fleet, Note("a", command="true"))


def test_a_step_under_the_guards_of_a_daemon_keeps_its_facts(fleet: Fleet) -> None:
    with fleet.hosts(Mode.APPLY) as hosts:
        (result,) = hosts.only("node1").apply([JudgedStep(Note("a"), judge=Note("b"))])
    assert result.status is Status.CHANGED


def test_a_service_that_may_be_a_daemon_fails_by_itself_if_its_unit_is_unknown(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_models(monkeypatch, lambda name: ModelHost(given={Unit: Unknown("no bus")}).write("note", "a"))
    with fleet.hosts(Mode.APPLY) as hosts, pytest.raises(ApplyFailed, match="could not ask systemd: no bus") as failure:
        hosts.apply([Note("a"), Service("anything"), Note("b")])
    assert [result.status for result in failure.value.result] == [Status.OK, Status.FAILED, Status.SKIPPED]
