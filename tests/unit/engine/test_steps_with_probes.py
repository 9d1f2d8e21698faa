"""Steps of users that read their host by a probe. Their chapters are in test_readings.py."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from runbook import Change, Differences, FactStateStep, FactStep, HostFacts, Probe, facts, quote
from runbook.engine.modes import Mode, Status
from runbook.steps import Command, Directory, File
from tests.support.hosts.local import ME, MY_GROUP
from tests.support.hosts.loopback import Fleet


@dataclass(frozen=True)
class Greeting(FactStateStep):
    path: str

    label = "greeting"

    @property
    def printed(self) -> Probe:
        return Probe(f'echo "text=$(cat {quote(self.path)} 2>/dev/null)"\n')

    @property
    def needed_facts(self) -> tuple[object, ...]:
        return (*super().needed_facts, self.printed)

    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        return {"text": (facts(host.need(self.printed))["text"], "hello")}

    def script(self, change: Change) -> str:
        return f"printf hello > {quote(self.path)}\n"


class Extended(File):
    """Has two probes besides the facts of a shipped step, and asks for a third one that it has not listed."""

    @property
    def needed_facts(self) -> tuple[object, ...]:
        return (*super().needed_facts, Probe("echo 1"), Probe("echo 2"))

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        assert [host.need(Probe(f"echo {number}")) for number in "123"] == ["1\n", "2\n", "3\n"]
        return super().plan_on(host, pending)


def hello(path: str, kind: type[File] = File) -> File:
    return kind(path, "hello", owner=ME, group=MY_GROUP)


STEPS = {
    "probe": Greeting,
    "command": lambda path: Command("greeting", f"grep -q hello {path}", f"printf hello > {path}\n"),
    "extends a file": lambda path: hello(path, Extended),
}


def status(fleet: Fleet, mode: Mode, step: FactStep) -> Status:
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

    @property
    def printed(self) -> Probe:
        return Probe(f'echo "mark=$(cat {quote(self.path)}/mark 2>/dev/null)"\n')

    @property
    def needed_facts(self) -> tuple[object, ...]:
        return (*super().needed_facts, self.printed)

    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        return {**super().compare_on(host, pending), "mark": (facts(host.need(self.printed))["mark"], "yes")}


def test_each_step_compares_the_output_of_its_own_probe(fleet: Fleet, tmp_path: Path) -> None:
    steps = []
    for mark in ("yes", "no"):
        (tmp_path / mark).mkdir(0o700)
        (tmp_path / mark / "mark").write_text(mark)
        steps.append(MarkedDirectory(str(tmp_path / mark), mode="0700", owner=ME, group=MY_GROUP))
    with fleet.hosts(Mode.PLAN) as hosts:
        assert [result.diff for result in hosts.apply(steps)] == ["", "-mark: no\n+mark: yes\n"]


@pytest.mark.parametrize("base", [FactStep, File])
@pytest.mark.parametrize("method", ["probe", "plan", "compare"])
def test_a_class_that_plans_from_text_is_refused(base: type, method: str) -> None:
    with pytest.raises(TypeError, match=f"the step Old defines `{method}`, which is no longer called: list a `Probe`"):
        type("Old", (base,), {method: lambda self: None})


def test_a_step_that_cannot_plan_is_refused() -> None:
    with pytest.raises(TypeError, match="plan_on"):
        type("Idle", (FactStep,), {"label": "idle", "script": lambda self, change: ":"})()


def test_a_probe_that_times_out_by_itself_reports_its_status(fleet: Fleet) -> None:
    with fleet.hosts(Mode.PLAN) as hosts:
        (answer,) = hosts.ask(Probe("exit 124")).values()
    assert answer.cause == "the probe exited with status 124"
