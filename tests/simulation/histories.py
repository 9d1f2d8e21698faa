"""Histories: many runs about one daemon, between which people restart, reboot and edit, and parts of the cluster fail.

`history_judge.py` has the invariants that hold after each run.
"""

from collections import Counter
from collections.abc import Iterator
from random import Random

from .commands import Run
from .history_judge import HistoryJudge
from .invariants import require
from .model import EXITS, HANGS, MASTER, SLAVE, ZOOKEEPER
from .moves import Command, Edit, HandEdit, Incident, Move, Setup
from .parameters import Parameters
from .settings import Setting, select_settings
from .simulation import Simulation

DAEMONS = {"1": ZOOKEEPER, "2": MASTER, "3": SLAVE}
RUNS, APPLIES = 6, 4
"""A history has at least this many runs, and this many applies among them."""
_HARMLESS = (6, 7, 8)
"""So few, that the operator and other people often choose the same."""


class History(Simulation):
    """A simulation that also judges each run by what the earlier ones, and other people, have left."""

    def __init__(self, setup: Setup, counts: Counter[str]) -> None:
        super().__init__(setup, counts)
        self.daemon = DAEMONS[setup.subject]
        self._judge = HistoryJudge(self.cluster, self.daemon, self.parameters.hosts)
        self._planned: Parameters | None = None
        self._is_plan_current = False

    @property
    def has_plan(self) -> bool:
        """Whether `--plan` would accept the last plan: it has succeeded, with the present parameters."""
        return self._plan is not None and self._planned == self.parameters

    def play(self, move: Move) -> None:
        if isinstance(move, HandEdit):
            self._judge.note_edit(move)
        super().play(move)
        self._is_plan_current = isinstance(move, Command) and move.mode == "plan" and self.has_plan

    def run(self, command: Command) -> bool:
        is_refused = command.approval == "--plan" and not self.has_plan
        if is_refused or (command.again and self.record is None):
            return False
        before = self._judge.read_hosts()
        succeeded = super().run(command)
        run = self.runs[-1]
        if command.mode == "plan":
            self._planned = self.parameters
        elif command.mode == "apply":
            is_plan_current = self._is_plan_current and not command.again
            plan = run.record.plan or (self._plan if is_plan_current else None)
            self._judge.judge_apply(run, self.parameters, before, plan, succeeded=succeeded)
            self.counts[f"applies {'killed' if run.crashed else 'succeeded' if succeeded else 'failed'}"] += 1
        return succeeded

    def _prepare(self, run: Run) -> None:
        run.runs_tests = bool(self.parameters.marathons)
        if self._is_plan_current and run.command.mode == "apply" and not run.command.again:
            run.preceding_plan = self._plan

    def _judge_rollout(self, run: Run, succeeded: bool) -> None:
        """If `verify` passes, every process runs with the desired values. So it does after a whole apply."""
        command = run.command
        if succeeded and command.mode != "plan" and not (command.again or command.hosts):
            differences = "; ".join(self.parameters.differences(self.cluster, self.setup.subject))
            require(not differences, "verified", f"{command.mode} succeeds, although {differences}")

    def finish(self) -> None:
        """A history ends with its last run."""


def draw_setup(random: Random) -> Setup:
    """Return the beginning of a history."""
    subject = random.choice(list(DAEMONS))
    if subject == "1":  # a restart of ZooKeeper is followed by a test of Marathon
        return Setup(subject, Parameters(marathons="1"), web=1, is_history=True)
    return Setup(subject, Parameters(), web=3 * (subject == "3"), is_history=True)


def draw_moves(random: Random, history: History) -> Iterator[Move]:
    """Yield the moves of a history. Each must be played before the next is drawn."""
    applies = 0
    while len(history.runs) < RUNS or applies < APPLIES:
        for _ in range(random.choice([0, 1, 1, 2] if history.record else [0, 0, 1])):
            yield from _draw_handwork(random, history)
        yield from _draw_apply(random, history)
        applies += 1
        if random.random() < 0.25:
            yield from _draw_verify(random, history)


def _draw_apply(random: Random, history: History) -> Iterator[Move]:
    """Yield edits of the parameters, perhaps a plan, and an apply, which an outage may surround.

    An apply that did not succeed is more often followed by trouble, and one that did by a kill.
    """
    is_open = history.record is not None
    resumes = is_open and random.random() < 0.2
    has_outage = random.random() < (0.35 if is_open else 0.1)
    outage, recovery = _draw_outage(random, history) if has_outage else ([], [])
    for _ in range(random.choice([0, 0, 1] if resumes or (is_open and has_outage) else [1, 1, 2])):
        yield _draw_edit(random, history)
    is_late = random.random() < 0.6
    if not is_late:
        yield from outage
    if not resumes and random.random() < (0.8 if outage else 0.4):
        yield Command(mode="plan", approval="")
    if is_late:
        yield from outage
    if random.random() < 0.1:
        yield from _draw_handwork(random, history)
    has_new_plan = history.has_plan and history.runs[-1].command.mode == "plan"
    keeps_plan = resumes and history.has_plan and history.record.plan is not None
    approval = "--plan" if keeps_plan or (has_new_plan and random.random() < 0.75) else "--yes"
    hosts = random.choice(["1", "23"]) if not resumes and random.random() < 0.05 else ""
    yield Command(again="resume" * resumes, approval=approval, hosts=hosts, **_draw_stop(random, is_open=is_open))
    yield from recovery


def _draw_stop(random: Random, *, is_open: bool) -> dict[str, object]:
    ways = {
        "": 0,
        "crash_after": random.choice([1, 2, 2, 3, 4, 4, 5, 6, 6, 7]),
        "crash": random.randint(20, 130),
        "no_rollback": True,
    }
    (way,) = random.choices(list(ways), weights=[65, 22, 5, 8] if is_open else [20, 60, 8, 12])
    return {way: ways[way]} if way else {}


def _draw_edit(random: Random, history: History) -> Edit:
    parameters = history.parameters
    named, line, *_ = select_settings(history.daemon)
    for setting in (named, line):
        value = str(getattr(parameters, setting.field))
        if (EXITS in value or HANGS in value) and random.random() < 0.7:
            return _edit(setting, 0 if setting.is_line and random.random() < 0.5 else random.choice(_HARMLESS))
    if history.daemon == SLAVE and random.random() < 0.08:
        return Edit("cpus", 5 - parameters.cpus)
    if getattr(parameters, line.field) and random.random() < 0.4:
        return _edit(line, 0)
    is_bad = random.random() < (0.6 if history.record else 0.2)
    return _edit(random.choice([named, line]), random.choice([int(EXITS), int(HANGS)] if is_bad else _HARMLESS))


def _edit(setting: Setting, number: int) -> Edit:
    is_number = isinstance(getattr(Parameters(), setting.field), int)
    return Edit(setting.field, number if is_number else setting.form.format(number))


def _draw_handwork(random: Random, history: History) -> Iterator[Move]:
    """Yield what an administrator does: mostly on the host that the last apply changed last."""
    names, daemon = history.parameters.hosts, history.daemon
    changed = [host for run in history.runs for host, _ in run.judge.changes]
    name = changed[-1] if changed and random.random() < 0.6 else random.choice(names)
    kind = random.choice(["restart", "restart all", "reboot", "edit", "edit and restart", "edit and restart"])
    if "edit" in kind:
        named, line, unnamed, *_ = select_settings(daemon)
        yield HandEdit(name, random.choice([named, named, line, line, unnamed]).name, random.choice([*_HARMLESS, 9]))
    if kind == "restart all":
        yield from (Incident("restart", other, daemon) for other in names)
    elif kind != "edit":
        yield Incident("reboot", name) if kind == "reboot" else Incident("restart", name, daemon)


def _draw_outage(random: Random, history: History) -> tuple[list[Incident], list[Incident]]:
    """Return the incidents that begin an outage, and those that end it."""
    names, daemon = history.parameters.hosts, history.daemon
    name, needed = random.choice(names), MASTER if daemon == SLAVE else ZOOKEEPER
    match random.choice(["silent", "silent", "all silent", "firewall", "one down", "all down"]):
        case "silent":
            return [Incident(random.choice(["timeout", "cut"]), name, daemon)], [Incident("reconnect")]
        case "all silent":
            return [Incident("timeout", other, needed) for other in names], [Incident("reconnect")]
        case "firewall":
            return [Incident("firewall", name)], [Incident("reconnect")]
        case "one down":
            return [Incident("kill", name, daemon)], [Incident("revive", name, daemon)] * random.randint(0, 1)
    return [Incident("kill", other, needed) for other in names], [Incident("revive", other, needed) for other in names]


def _draw_verify(random: Random, history: History) -> Iterator[Move]:
    """Yield a `verify` that must fail. It is most likely to pass if the parameters have what the files have."""
    files = history.cluster.hosts[random.choice(history.parameters.hosts)].files
    for setting in select_settings(history.daemon)[:2]:
        digits = "".join(filter(str.isdigit, setting.read(files) or "0"))
        if digits and (edit := _edit(setting, int(digits))).value != getattr(history.parameters, edit.name):
            yield edit
    if any(history.parameters.differences(history.cluster, history.setup.subject)):
        yield Command(mode="verify", approval="")
