"""How a failure is declared."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

lazy from tests.lab.failures.desk import Desk

type Action = Callable[[Desk], object]

SITE = "parameters/lab.yml"


@dataclass(frozen=True)
class Notebook:
    """A notebook in JupyterLab, in which a person sets `values` in the first cell, and runs all cells."""

    name: str
    values: Mapping[str, object] = field(default_factory=dict)

    def __str__(self) -> str:
        values = ", ".join(f"{name} = {value!r}" for name, value in self.values.items())
        return f"JupyterLab, notebooks/{self.name}.ipynb{values and f' with {values}'}: Run All Cells"


def nothing(desk: Desk) -> None:
    pass


@dataclass(frozen=True, kw_only=True)
class Scene:
    """One row of the table.

    cause, state: the answer key: what is wrong, and how things are after the failure.
    run: the command line or the notebook that fails. `{node1}` is that node's address, `{record}` the newest record.
    approves: the person's answer at the gates of that run. All later gates are approved.
    meanwhile: what the person does during that run; it is called again and again.
    stop_when: once it holds, the person presses Ctrl-C or the stop button; `after_stop` follows.
    reports: the run only tells of an earlier failure, so its exit status may be 0.
    correct: what the next action leaves to the person. It comes before the printed commands.
    again: the command as the person repeats it, if the correction is part of it.
    is_gone: whether the trouble is gone. By default, the run must succeed when it is repeated.
    good: the exit statuses of a success.
    undo: runs in any case, so it must also work after a part of `provoke`.
    """

    name: str
    cause: str
    state: str
    provoke: Action = nothing
    run: str | Notebook
    approves: bool = True
    meanwhile: Action = nothing
    stop_when: Action | None = None
    after_stop: Action = nothing
    reports: bool = False
    correct: Action = nothing
    again: str | None = None
    is_gone: Action | None = None
    good: tuple[int, ...] = (0,)
    undo: Action = nothing


def declare(**values: object) -> Action:
    """Write the lab's parameters with other values, by their dotted names; `__` stands for the dot."""
    return lambda desk: desk.declare({name.replace("__", "."): value for name, value in values.items()})


def enter(line: str) -> Action:
    """Run a command that must succeed."""
    return lambda desk: desk.must(line)


def on(host: str, script: str) -> Action:
    return lambda desk: desk.cluster.run(host, script)


def in_turn(*actions: Action) -> Action:
    return lambda desk: [action(desk) for action in actions]


def is_whole(desk: Desk) -> bool:
    return not desk.cluster.defect()


def papermill(name: str, options: str = "") -> str:
    return f"papermill notebooks/{name}.ipynb out.ipynb {options}".strip()
