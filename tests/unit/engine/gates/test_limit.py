"""A reviewed plan limits its apply: steps on hosts over SSH, and steps of an API."""

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from runbook import events
from runbook._util.shell_text import quote
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.consent import Consent
from runbook.engine.gates.limit import UNPLANNED, part_of_a_change
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.engine.modes import Mode
from runbook.engine.step import FactStep
from runbook.engine.typed_events import StepEvent
from runbook.errors import GateRefused
from runbook.run.approvals.plan_limit import limit_of
from runbook.steps import Absent, Command, File, Lines, api
from tests.support.hosts.loopback import Fleet
from tests.support.models.api_step import Service, Value

HOSTS = 1


@dataclass
class Operator:
    """Runs each section as a chapter of its own, which has the limit from the events so far."""

    fleet: Fleet
    journal: list[events.Event] = field(default_factory=list)

    def approval(self, *gates: str) -> Approval:
        steps = [event for event in self.journal if event["event"] == "step"]
        return Approval(
            consent=Consent(frozenset(gates), "plan", limit=limit_of("plan", map(StepEvent.of, steps), self.journal))
        )

    def plan(self, *sections: Sequence[FactStep]) -> None:
        for steps in sections:
            with self.fleet.hosts(Mode.PLAN) as hosts:
                hosts.apply(steps)

    def apply(self, *sections: Sequence[FactStep], approval: Approval | None = None) -> None:
        with self.fleet.hosts() as hosts:
            for steps in sections:
                replace(hosts, approval=approval or self.approval()).apply(steps)


@pytest.fixture
def operator(fleet: Fleet) -> Iterator[Operator]:
    operator = Operator(fleet)
    unsubscribe = events.subscribe(operator.journal.append)
    yield operator
    unsubscribe()


@pytest.fixture
def path(fleet: Fleet) -> Path:
    path = fleet["node1"].home / "settings"
    path.write_text("a=1\n")
    path.chmod(0o644)
    os.utime(path, (1, 1))
    return path


def file(path: Path, content: str, secret: bool = False) -> File:
    return File(str(path), content, "0644", str(os.getuid()), str(os.getgid()), secret=secret)


def line(path: Path, text: str) -> Lines:
    return Lines(str(path), ((text[:2], text),))


def installer(command: str = ":") -> Command:
    return Command("install", "test -e installed", f"{command}; touch installed")


SECTIONS = {
    "nothing was listed": lambda path: [[file(path, "a=1\n")]],
    "the file was listed": lambda path: [[file(path, "a=2\n")]],
    "the diff has the same lines": lambda path: [[line(path, "b=2")]],
    "a secret has no diff": lambda path: [[file(path, "a=2\n", secret=True)]],
    "a removal has no diff": lambda path: [[Absent(str(path))]],
    "another file was listed": lambda path: [[file(path.with_name("other"), ""), file(path, "a=1\n")]],
    "it depends on a package": lambda path: [[installer(), file(path, "a=1\n")]],
    "an earlier chapter has a package": lambda path: [[installer()], [file(path, "a=2\n")]],
}


@pytest.mark.parametrize("name", SECTIONS)
def test_an_edit_after_the_plan_stays_until_it_is_approved(operator: Operator, path: Path, name: str) -> None:
    sections = SECTIONS[name](path)
    operator.plan(*sections)
    path.write_text("a=9\n")
    with pytest.raises(GateRefused, match=UNPLANNED):
        operator.apply(*sections)
    assert path.read_text() == "a=9\n"
    operator.apply(*sections, approval=operator.approval(UNPLANNED))
    assert not path.exists() or path.read_text() != "a=9\n"


def test_the_gate_shows_the_masked_diff_and_asks_again_for_another(operator: Operator, path: Path) -> None:
    shown = []

    def person(request: GateRequest, require_reason: bool) -> GateAnswer:
        shown.append(request.text)
        path.write_text("a=8\n")
        return GateAnswer(len(shown) == 1, "terminal")

    operator.plan([file(path, "a=1\n")])
    path.write_text("a=9\npassword=hunter2hunter2\n")
    with pytest.raises(GateRefused):
        operator.apply([file(path, "a=1\n")], approval=replace(operator.approval(), terminal=person))
    assert ("-a=9" in shown[0], "-a=8" in shown[1]) == (True, True)
    assert "hunter2" not in str([shown, operator.journal])


def test_a_file_with_a_secret_is_marked_without_its_content(operator: Operator, path: Path) -> None:
    for password in ("hunter2hunter2", "another-one"):
        path.write_text(f"password={password}\n")
        os.utime(path, (1, 1))
        operator.plan([line(path, "a=2")])
    first, second = (event["files"] for event in operator.journal if event["event"] == "step")
    assert first == second


def test_an_edit_that_was_undone_does_not_ask(operator: Operator, path: Path) -> None:
    operator.plan([file(path, "a=2\n")])
    path.write_text("a=1\n")
    operator.apply([file(path, "a=2\n")])
    assert path.read_text() == "a=2\n"


def test_two_sections_edit_one_file(operator: Operator, path: Path) -> None:
    sections = [line(path, "a=2")], [line(path, "b=2")], [line(path, "a=3")]
    operator.plan(*sections)
    operator.apply(*sections)
    assert path.read_text() == "a=3\nb=2\n"


def test_a_file_that_a_planned_package_replaces_is_written_again(operator: Operator, path: Path) -> None:
    sections = [installer(f"echo packaged > {quote(str(path))}")], [file(path, "a=1\n")]
    operator.plan(*sections)
    operator.apply(*sections)
    assert path.read_text() == "a=1\n"


@pytest.mark.parametrize("is_package", [False, True])
def test_an_edit_between_two_attempts_asks(operator: Operator, path: Path, is_package: bool) -> None:
    first, second = [installer() if is_package else line(path, "a=2")], [file(path, "a=3\n")]
    operator.plan(first, second)
    operator.apply(first)
    path.write_text("a=9\n")
    with pytest.raises(GateRefused, match=UNPLANNED):
        operator.apply(second)


def test_a_plan_without_marks_is_compared_by_its_diffs(operator: Operator, path: Path) -> None:
    operator.plan([file(path, "a=2\n")])
    for event in operator.journal:
        event.pop("files", None)
    path.write_text("a=9\n")
    with pytest.raises(GateRefused, match=UNPLANNED):
        operator.apply([file(path, "a=2\n")])


def test_the_parts_of_a_procedure_are_not_compared(operator: Operator, path: Path) -> None:
    with part_of_a_change():
        operator.apply([file(path, "a=2\n")])
    assert path.read_text() == "a=2\n"


@pytest.mark.parametrize("planned_on", [Service("old"), Service("new"), Service(silent=True)])
def test_an_api_step_asks_if_the_value_is_not_that_of_the_plan(operator: Operator, planned_on: Service) -> None:
    api.run(Value("new"), planned_on, Mode.PLAN, Approval())
    service = Service("edited")
    with pytest.raises(GateRefused, match="-edited"):
        api.run(Value("new"), service, Mode.APPLY, operator.approval())
    assert service.value == "edited"
    api.run(Value("new"), service, Mode.APPLY, replace(operator.approval(), yes=True))
    assert service.value == "new"


def test_api_steps_follow_each_other_but_no_later_edit(operator: Operator) -> None:
    service = Service("old")
    for mode in (Mode.PLAN, Mode.APPLY):
        for value in ("first", "old", "second"):
            api.run(Value(value), service, mode, operator.approval())
    assert service.value == "second"
    with pytest.raises(GateRefused, match="-edited"):
        api.run(Value("second"), Service("edited"), Mode.APPLY, operator.approval())
