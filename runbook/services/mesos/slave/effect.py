"""The effect of new settings on one slave: whether it needs a reset, and which tasks it may lose."""

from collections.abc import Iterable
from dataclasses import dataclass, field

lazy import pandas as pd

from runbook.engine.change import Change
from runbook.engine.gates.tasks import AffectedTask, TaskListing, app_of
from runbook.services.common.daemon.flags import Flags
from runbook.services.mesos.flags import DEFAULT_WORK_DIR
from runbook.services.mesos.log_lines import UNIFIED_CGROUP
from runbook.services.mesos.model import TaskRecord
from runbook.services.mesos.slave.info import Incompatibility
from runbook.services.mesos.slave.reset import describe_loss
from runbook.views.cells import Cell, flag_cell
from runbook.views.tables import Table


@dataclass(frozen=True)
class Forecast:
    """The effect of a configuration change on the slave of one host."""

    host: str
    slave_id: str = ""
    """The id of its current registration; empty if there is none to lose."""
    restarts: bool = True
    """Whether the slave will be started or restarted."""
    known_from: str = ""
    """Where its registered settings were read from; empty if they are unknown."""
    differences: tuple[Incompatibility, ...] = ()
    """The changes that Mesos would refuse."""
    work_dir: str = DEFAULT_WORK_DIR
    """Its work_dir before the change."""
    docker: bool = False
    """Whether Docker is installed."""
    tasks: tuple[str, ...] | None = None
    """The descriptions of its tasks; None if no leader can list them."""
    problem: str = ""
    """Why there is no forecast."""
    live: tuple[TaskRecord, ...] = ()
    """The tasks that the leader lists for `slave_id`."""
    unified_cgroup: bool = False
    """Whether its kernel has the cgroup line `0::`, and its Mesos is one that then ends Docker tasks."""
    has_destroyed: bool = False
    """Whether the last start of this slave ended a task."""
    executors: tuple[str, ...] = ()
    """The executors that run on the host, whether or not a leader lists them."""
    flags: Flags | None = field(default=None, compare=False, repr=False)
    """Its flags, if they were read."""
    unit_ends_tasks: bool = False
    """Whether systemd would end the executors in the cgroup of its unit with it (KillMode in systemd.kill(5))."""
    start: Change | None = field(default=None, compare=False, repr=False)
    """The planned start, with the gates of its settings."""
    refusal: str = ""
    """Why that start is refused."""
    destructive: bool = False
    """Whether the last start of any slave ended a task."""
    executor_listings: tuple[TaskListing, ...] = field(default=(), repr=False, compare=False, kw_only=True)
    """The apps of `executors`."""

    @property
    def abandons_tasks(self) -> bool:
        """Whether a start would register the slave under a new id while tasks of its host run, or may run."""
        return not self.slave_id and self.tasks != ()

    @property
    def may_be_removed(self) -> bool:
        """Whether no leader lists its id. The leader shuts down a removed slave; its next start gets a new id."""
        return bool(self.slave_id) and self.tasks is None and not self.needs_reset

    def endangered(self, destructive: bool = False) -> tuple[TaskRecord, ...]:
        """Return the listed tasks that a start may end. `destructive`: restarts have ended tasks on this cluster."""
        if destructive or self.unit_ends_tasks:
            return tuple(self.live)
        return tuple(task for task in self.live if not self._can_recover(task))

    def _can_recover(self, task: TaskRecord) -> bool:
        if self.unified_cgroup and task.in_docker:
            return False
        return task.checkpointed

    def interruption(self, destructive: bool = False) -> str:
        """Describe the tasks that a start with the current registration may end, and why; empty if there are none."""
        if self.slave_id and self.tasks is None and self.executors:
            # The leader tells a slave that it has removed to shut down ('Slave Recovery').
            return f"no leader lists this slave, so its start may end: {'; '.join(self.executors)}"
        endangered = self.endangered(destructive)
        if not endangered:
            return ""
        tasks = "; ".join(map(str, endangered))
        if destructive:
            return f"the restart of a slave has ended tasks on this cluster, and may end: {tasks}"
        if self.unit_ends_tasks:
            return f"its unit lacks KillMode=process, so the restart may end: {tasks}"
        if self.unified_cgroup and any(task.in_docker for task in self.live):
            return f"{UNIFIED_CGROUP}; this start may end: {tasks}"
        return f"the restart ends the tasks of frameworks without checkpointing: {tasks}"

    def listings(self, destructive: bool = False) -> tuple[TaskListing, ...]:
        """Return the tasks that `describe_loss` and `interruption` name, so that a gate can list them by app."""
        endangered = self.endangered(destructive)
        return (
            TaskListing(describe_loss(self.tasks), _as_affected_tasks(self.live), "the tasks below are lost"),
            TaskListing("; ".join(map(str, endangered)), _as_affected_tasks(endangered)),
            *self.executor_listings,
        )

    @property
    def needs_reset(self) -> bool:
        """Whether the slave will be started with settings that Mesos refuses for its current registration."""
        return bool(self.slave_id and self.differences and self.restarts)

    @property
    def outcome(self) -> str:
        """What will happen, in a few words."""
        if self.problem:
            return f"unknown: {self.problem}"
        if self.refusal:
            return f"✗ refused: {self.refusal}"
        if self.needs_reset:
            return f"⚠ reset: {describe_loss(self.tasks)}"
        if not self.restarts:
            refused = "; ".join(map(str, self.differences))
            return f"– unchanged (Mesos would refuse a restart: {refused})" if refused else "– unchanged"
        if self.abandons_tasks:
            return f"⚠ its registration is missing in its work_dir: {describe_loss(self.tasks, self.executors)}"
        if not self.slave_id:
            return "✓ registers for the first time"
        return self._describe_restart()

    def _describe_restart(self) -> str:
        interruption = self.interruption(self.destructive)
        if self.start and self.start.gates:
            consequences = "; ".join(filter(None, [self.start.consequence, interruption]))
            return f"⚠ asks at {', '.join(self.start.gates)}: {consequences}"
        if interruption:
            return f"⚠ {interruption}"
        if self.has_destroyed:
            return "⚠ restarts; its last restart ended tasks"
        if not self.known_from:
            return "⚠ unknown until it is started"
        if self.docker and self.unified_cgroup:
            return f"⚠ restarts; {UNIFIED_CGROUP}"
        return "✓ restarts, its tasks continue"


def _as_affected_tasks(tasks: Iterable[TaskRecord]) -> tuple[AffectedTask, ...]:
    return tuple(AffectedTask(task.id, app_of(task.id), task.data) for task in tasks)


def table(forecasts: Iterable[Forecast]) -> Table:
    rows = [
        {
            "host": forecast.host,
            "outcome": forecast.outcome,
            "slave id": forecast.slave_id,
            "known from": forecast.known_from,
            "differences": "\n".join(map(str, forecast.differences)),
            "tasks": Cell("unknown", None, "Int64") if forecast.tasks is None else len(forecast.tasks),
            "Docker": _describe_docker(forecast),
        }
        for forecast in forecasts
    ]
    columns = ["host", "outcome", "slave id", "known from", "differences", "tasks", "Docker"]
    frame = pd.DataFrame(rows, columns=columns, dtype=object)
    caption = "effect of the new settings on each slave"
    return Table(frame, caption, states=("outcome",), literal=("differences",))


def _describe_docker(forecast: Forecast) -> Cell:
    if forecast.problem and not forecast.docker:
        return Cell("unknown", None, "boolean")
    return flag_cell(bool(forecast.docker), no="not installed")
