"""Steps of users that read their host by a probe. Their chapters are in test_readings.py."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import pytest

from runbook import Change, Differences, StateStep, Step, facts, quote
from runbook.engine.modes import Mode, Status
from runbook.steps import Command, Directory, File
from tests.support.hosts.local import ME, MY_GROUP
from tests.support.hosts.loopback import Fleet


@dataclass(frozen=True)
class Greeting(StateStep):
    path: str

    label = "greeting"

    def probe(self) -> str:
        return f'echo "text=$(cat {quote(self.path)} 2>/dev/null)"\n'

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        return {"text": (facts(state)["text"], "hello")}

    def script(self, change: Change) -> str:
        return f"printf hello > {quote(self.path)}\n"


@dataclass(frozen=True)
class Wrapped(Step):
    """Gives a part of its probe's output to the step that it wraps."""

    file: File

    label = "wrapped"

    def probe(self) -> str:
        return f"echo wanted=yes; echo ---\n{self.file.probe()}"

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        own, _, wrapped = state.partition("---\n")
        assert facts(own) == {"wanted": "yes"}
        return self.file.plan(wrapped, pending)

    def script(self, change: Change) -> str:
        return self.file.script(change)


class Extended(File):
    def probe(self) -> str:
        return f"{super().probe()}echo wanted=yes\n"

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        assert facts(state)["wanted"] == "yes"
        return super().plan(state, pending)


def hello(path: str, kind: type[File] = File) -> File:
    return kind(path, "hello", owner=ME, group=MY_GROUP)


STEPS = {
    "probe": Greeting,
    "command": lambda path: Command("greeting", f"grep -q hello {path}", f"printf hello > {path}\n"),
    "wraps a file": lambda path: Wrapped(hello(path)),
    "extends a file": lambda path: hello(path, Extended),
}


def status(fleet: Fleet, mode: Mode, step: Step) -> Status:
    with fleet.hosts(mode) as hosts:
        (result,) = hosts.apply([step])
    return result.status


@pytest.mark.parametrize("name", STEPS)
def test_a_step_plans_applies_and_converges(fleet: Fleet, tmp_path: Path, name: str) -> None:
    step = STEPS[name](str(tmp_path / "greeting"))
    statuses = [status(fleet, mode, step) for mode in (Mode.PLAN, Mode.APPLY, Mode.APPLY, Mode.VERIFY)]
    assert statuses == [Status.WOULD_CHANGE, Status.CHANGED, Status.OK, Status.OK]
    assert (tmp_path / "greeting").read_text() == "hello"


@dataclass(frozen=True)
class MarkedDirectory(Directory):
    """Adds a value from its own probe to those that a shipped step compares."""

    def probe(self) -> str:
        return f'echo "mark=$(cat {quote(self.path)}/mark 2>/dev/null)"\n'

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        return {**super().compare(state, pending), "mark": (facts(state)["mark"], "yes")}


def test_each_step_compares_the_output_of_its_own_probe(fleet: Fleet, tmp_path: Path) -> None:
    steps = []
    for mark in ("yes", "no"):
        (tmp_path / mark).mkdir(0o700)
        (tmp_path / mark / "mark").write_text(mark)
        steps.append(MarkedDirectory(str(tmp_path / mark), mode="0700", owner=ME, group=MY_GROUP))
    with fleet.hosts(Mode.PLAN) as hosts:
        assert [result.diff for result in hosts.apply(steps)] == ["", "-mark: no\n+mark: yes\n"]
