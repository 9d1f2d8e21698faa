"""An apply makes no change and meets no gate that its plan did not show, for drawn chapters of built-in steps."""

from collections import Counter
from collections.abc import Sequence
from random import Random

import pytest

from runbook.engine.step import FactStep
from runbook.run.chapter import Chapter, section
from runbook.run.open_chapter import connections
from runbook.run.open_chapter.run import ChapterRun
from runbook.services.mesos.slave.forecast import ENDED_TASKS
from runbook.steps import Absent, File, Lines, Service

from . import commands
from .commands import Run
from .invariants import Violation, require
from .model import MASTER, SLAVE
from .moves import Command, Setup
from .parameters import Parameters
from .simulation import Patching, Simulation, _file, simulated

NUMBERS = "23"
"""The chapters for which the drawn ones stand in."""
WRITERS = {
    "/etc/own/new": File("/etc/own/new", "1\n"),
    "/etc/own/edited": Lines("/etc/own/edited", [("^a=", "a=2")]),
    "/etc/own/removed": Absent("/etc/own/removed"),
    "/etc/own/kept": File("/etc/own/kept", "a=1\n"),
}
_OWN_STATE = f"file {ENDED_TASKS}"
"""The step that removes the mark of a host once a restart has kept its tasks. It is a part of that restart."""
Sections = Sequence[Sequence[FactStep]]


def draw_sections(random: Random) -> Sections:
    """Return two sections for each chapter. A file has one step, before or after those of the daemons that watch it."""
    steps: list[FactStep] = random.sample(list(WRITERS.values()), random.randint(1, 4))
    for daemon in random.choice([[SLAVE], [SLAVE], [MASTER], [SLAVE, MASTER]]):
        watched = tuple(random.sample(list(WRITERS), random.randint(1, 3)))
        position = random.choice([len(steps), random.randint(0, len(steps))])
        steps.insert(position, Service(daemon, restart_if_newer=watched))
    sections: list[list[FactStep]] = [[] for _ in range(2 * len(NUMBERS))]
    for index, step in zip(sorted(random.choices(range(len(sections)), k=len(steps))), steps, strict=True):
        sections[index].append(step)
    return sections


def define_chapter(key: str, sections: Sections) -> tuple[type[Chapter], tuple[str, ...]]:
    """Return the chapter with this number, and its methods in the order of its cells."""
    position = 2 * NUMBERS.index(key)

    class Own(Chapter):
        number, title = key, "Own"

        @section(f"{key}.1", "First")
        def first(self) -> None:
            self.hosts().apply(sections[position])

        @section(f"{key}.2", "Second")
        def second(self) -> None:
            self.hosts().apply(sections[position + 1])

    return Own, ("first", "second")


def plan_and_apply(seed: int, *defects: Patching) -> None:
    """Plan the chapters of a seed, and apply that plan. Raises Violation."""
    random = Random(seed)
    sections = draw_sections(random)
    with simulated(*defects), pytest.MonkeyPatch.context() as patch:
        simulation = Simulation(Setup(NUMBERS, Parameters(marathons="1"), web=3), Counter())
        cluster, parameters = simulation.cluster, simulation.parameters
        is_gated = random.choice([True, False])  # after a restart has ended tasks, the next one needs a gate
        for host in (cluster.hosts[name] for name in parameters.hosts):
            for path in [*list(WRITERS)[1:], *[ENDED_TASKS] * is_gated]:
                host.files[path], host.modified[path] = "a=1\n", 0.0
        cluster.settle()
        patch.setattr(commands, "_cells", lambda notebook, runs_tests: define_chapter(notebook.name[1], sections))
        plan = Run(cluster, Command(mode="plan", approval=""), Counter(), None, None)
        assert plan.execute(NUMBERS, parameters, _file(parameters)), plan.error
        apply = Run(cluster, Command(approval="--plan"), Counter(), None, plan.record)
        apply.execute(NUMBERS, parameters, _file(parameters))
    shown = {(entry["host"], entry["step"]) for entry in plan.record.entries if entry.get("status") == "would change"}
    require(apply.error is None, "planned", f"the apply of a new plan stops: {apply.error}")
    hidden = [change for change in apply.judge.changes if change not in shown and change[1] != _OWN_STATE]
    require(not hidden, "planned", f"the plan does not show {hidden}")


@pytest.mark.parametrize("seed", [*range(5), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(5, 30))])
def test_the_apply_of_a_plan_stays_within_it(seed: int) -> None:
    plan_and_apply(seed)


def _forget_earlier_sections(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(ChapterRun, "_runs_own_code", lambda run: False)


def _forget_earlier_chapters(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(connections, "_expect_earlier_chapters", lambda hosts, chapter: None)


@pytest.mark.parametrize(("defect", "seed"), [(_forget_earlier_sections, 0), (_forget_earlier_chapters, 1)])
def test_a_plan_that_hides_a_restart_is_found(defect: Patching, seed: int) -> None:
    with pytest.raises(Violation, match=r"(?s)^planned: .*service mesos-slave"):
        plan_and_apply(seed, defect)
