"""Forecast, before any change, what a slave will do with new settings: continue, register, or refuse to start.

A registered slave starts only if its settings match its registration (slave_info.py). The runbook reads the registered
settings from the first available source:

1. the running slave (`/slave(1)/state`);
2. the log of its last refusal to start, which shows the registered and the new settings;
3. its flag files, if they are older than the registration.

Mesos stores the settings in `slave.info`, a protobuf message that the runbook does not parse. If none of the three
sources is available, the forecast is unknown: the slave is started, and if it refuses, the next run finds the reason in
its log.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import pandas as pd

from runbook._util.concurrency import run_concurrently
from runbook.errors import RunbookError, StepFailed
from runbook.facts import Found, HostFacts, Unknown
from runbook.facts.files import FileText, FileTree, LinkStatus, PathStatus, text_of
from runbook.facts.logs import JournalLines
from runbook.facts.system import BOOT_ID, OWN_CGROUPS, ProgramPath
from runbook.facts.units import NO_UNIT, Unit, UnitState
from runbook.remote.engine.change import Change
from runbook.remote.engine.probing import plan_alone
from runbook.remote.gates.tasks import AffectedTask, TaskListing, app_of
from runbook.remote.hosts import Hosts
from runbook.remote.ssh.state_directory import state_path
from runbook.services.common.daemon.desired import seen_from
from runbook.services.common.daemon.flag_source import Edit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.start_script import UNKNOWN
from runbook.services.common.daemon.steps import package_mark
from runbook.services.common.daemon.writing import edits_for
from runbook.services.common.logs import logged_lines, output_of
from runbook.services.common.versions import version_numbers
from runbook.services.mesos.client import MesosSlave, State
from runbook.services.mesos.configuration import daemon, desired_slave
from runbook.services.mesos.flags import DEFAULT_WORK_DIR, REGISTERED, SLAVE, directories, flag_source
from runbook.services.mesos.log_lines import DESTROYED, UNIFIED_CGROUP
from runbook.services.mesos.model import TaskRecord
from runbook.services.mesos.slave.checks import Registrations
from runbook.services.mesos.slave.info import Incompatibility, Machine, SlaveInfo, incompatibilities
from runbook.services.mesos.slave.reset import describe_loss, latest_path, registered_id
from runbook.services.mesos.slave.tasks import live_tasks
from runbook.services.mesos.workload import WORKLOAD_FACTS, MesosWorkload
from runbook.services.mesos.wrapper import same_value
from runbook.services.versions.order import awaiting_mesos
from runbook.site import HostParameters, Site
from runbook.views.tables import Table

ID_SURVIVES_BOOT = (1, 4)
"""The first Mesos version in which a slave keeps its id, and compares its settings, after a reboot of its host."""

_READS_CGROUP_V2: dict[tuple[int, ...], tuple[int, ...]] = {(1, 2): (1, 2, 3), (1, 3): (1, 3, 2), (1, 4): (1, 4, 1)}
"""The first patch releases before 1.5 that skip the cgroup line `0::`. Source: src/linux/cgroups.cpp at their tags."""

ENDED_TASKS = state_path("slave-restart")
"""The file on a host that lists the tasks which a restart of its slave ended, until a restart keeps all its tasks."""

_DOCKER = ProgramPath("docker")
_HOST_FACTS = (_DOCKER, BOOT_ID, OWN_CGROUPS, PathStatus(ENDED_TASKS))


@dataclass(frozen=True)
class Forecast:
    """The effect of a configuration change on the slave of one host.

    `slave_id`: the id of its current registration; empty if there is none to lose. `restarts`: whether the slave will
    be started or restarted. `known_from`: where its registered settings were read from; empty if they are
    unknown. `differences`: the changes that Mesos would refuse. `work_dir`: the current work_dir. `docker`: whether
    Docker is installed. `tasks`: the tasks on the slave; None if no leader can list them. `problem`: why there is no
    forecast. `live`: the same tasks as data. `unified_cgroup`: whether its kernel has the cgroup line `0::`, and
    its Mesos is one that then ends Docker tasks.
    `has_destroyed`: whether the last start of the slave ended a task. `executors`: what the host shows to be running.
    `flags`: its flags, if they were read. `unit_ends_tasks`: whether systemd would end executors together with the
    slave, because they are in the cgroup of its unit (KillMode in systemd.kill(5)). `start`: the planned start, with
    the gates of its settings. `refusal`: why that start is refused. `destructive`: whether the last start of any slave
    ended a task. `executor_listings`: the apps of `executors`.
    """

    host: str
    slave_id: str = ""
    restarts: bool = True
    known_from: str = ""
    differences: tuple[Incompatibility, ...] = ()
    work_dir: str = DEFAULT_WORK_DIR
    docker: bool = False
    tasks: tuple[str, ...] | None = None
    problem: str = ""
    live: tuple[TaskRecord, ...] = ()
    unified_cgroup: bool = False
    has_destroyed: bool = False
    executors: tuple[str, ...] = ()
    flags: Flags | None = field(default=None, compare=False, repr=False)
    unit_ends_tasks: bool = False
    start: Change | None = field(default=None, compare=False, repr=False)
    refusal: str = ""
    destructive: bool = False
    executor_listings: tuple[TaskListing, ...] = field(default=(), repr=False, compare=False, kw_only=True)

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
        return tuple(
            task
            for task in self.live
            if destructive or self.unit_ends_tasks or not task.checkpointed or (self.unified_cgroup and task.in_docker)
        )

    def interruption(self, destructive: bool = False) -> str:
        """Describe the tasks that a start with the current registration may end, and why; empty if there are none."""
        if self.slave_id and self.tasks is None and self.executors:
            # The leader tells a slave that it has removed to shut down ('Slave Recovery').
            return f"no leader lists this slave, so its start may end: {'; '.join(self.executors)}"
        tasks = "; ".join(map(str, self.endangered(destructive)))
        if destructive:
            return tasks and f"the restart of a slave has ended tasks on this cluster, and may end: {tasks}"
        if self.unit_ends_tasks:
            return tasks and f"its unit lacks KillMode=process, so the restart may end: {tasks}"
        if self.unified_cgroup and any(task.in_docker for task in self.live):
            return f"{UNIFIED_CGROUP}; this start may end: {tasks}"
        return tasks and f"the restart ends the tasks of frameworks without checkpointing: {tasks}"

    def listings(self, destructive: bool = False) -> tuple[TaskListing, ...]:
        """Return the tasks that `describe_loss` and `interruption` may name."""
        endangered = self.endangered(destructive)
        return (
            TaskListing(describe_loss(self.tasks), _affected(self.live), "the tasks below are lost"),
            TaskListing("; ".join(map(str, endangered)), _affected(endangered)),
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
        interruption = self.interruption(self.destructive)
        if self.start and self.start.gates:
            consequences = "; ".join(filter(None, [self.start.consequence, interruption]))
            return f"⚠ asks at {', '.join(self.start.gates)}: {consequences}"
        if interruption:
            return f"⚠ {interruption}"
        if self.has_destroyed:
            return "⚠ restarts; its last restart ended tasks"
        if self.known_from and self.docker and self.unified_cgroup:
            return f"⚠ restarts; {UNIFIED_CGROUP}"
        return "✓ restarts, its tasks continue" if self.known_from else "⚠ unknown until it is started"


def _affected(tasks: Iterable[TaskRecord]) -> tuple[AffectedTask, ...]:
    return tuple(AffectedTask(task.id, app_of(task.id), task.data) for task in tasks)


def table(forecasts: Iterable[Forecast]) -> Table:
    """Return the forecasts as a table."""
    rows = [
        {
            "host": forecast.host,
            "outcome": forecast.outcome,
            "slave id": forecast.slave_id,
            "known from": forecast.known_from,
            "differences": "\n".join(map(str, forecast.differences)),
            "tasks": "unknown" if forecast.tasks is None else len(forecast.tasks),
            "Docker": "yes" if forecast.docker else "unknown" if forecast.problem else "not installed",
        }
        for forecast in forecasts
    ]
    columns = ["host", "outcome", "slave id", "known from", "differences", "tasks", "Docker"]
    frame = pd.DataFrame(rows, columns=columns, dtype=object)
    caption = "effect of the new settings on each slave"
    return Table(frame, caption, states=("outcome",), literal=("differences",))


def forecasts(site: Site, hosts: Hosts) -> dict[str, Forecast]:
    """Return the forecast for each of these hosts, by host name.

    A plan also foresees the restart for a package that is still to be replaced.
    Queries the hosts, their slaves and the leader. Raises no error if one of them does not answer.
    """
    leader = Registrations.ask(site).cluster
    live = {} if leader is None else live_tasks(leader)
    tasks = {slave_id: tuple(map(str, on_slave)) for slave_id, on_slave in live.items()}
    members = {host.name: host for host in hosts}
    upgraded = awaiting_mesos(hosts)

    def foresee(facts: HostFacts) -> Forecast:
        host = members[facts.name]
        facts.load([*daemon(site, SLAVE, host).needed_facts, *WORKLOAD_FACTS, *_HOST_FACTS])
        state = _slave_state(site, host) if _runs(site, facts) else None
        return forecast_host(site, host, facts, state, tasks, upgraded=host.name in upgraded)

    made = [
        Forecast(name, problem=str(forecast)) if isinstance(forecast, Unknown) else forecast
        for name, forecast in hosts.examine(foresee).items()
    ]
    destructive = any(item.has_destroyed for item in made)
    return {item.host: replace(item, live=live.get(item.slave_id, ()), destructive=destructive) for item in made}


def _unit(facts: HostFacts) -> UnitState:
    return facts.value(Unit(SLAVE)) or NO_UNIT


def _runs(site: Site, facts: HostFacts) -> bool:
    return _unit(facts).active == "active" or Flags.read(flag_source(SLAVE, site), facts).launch.process is not None


def _slave_state(site: Site, host: HostParameters) -> State | None:
    with MesosSlave.of(site, host) as slave:
        try:
            return slave.state()
        except RunbookError:
            return None


def slave_states(site: Site, hosts: Sequence[HostParameters]) -> dict[str, State]:
    """Return the state of the slave on each host, by host name. Slaves that do not answer are left out.

    The slaves are queried concurrently.
    """
    states = run_concurrently(partial(_slave_state, site), hosts, name="slave")
    return {host.name: answer for host, answer in zip(hosts, states, strict=True) if answer is not None}


def forecast_host(
    site: Site,
    host: HostParameters,
    facts: HostFacts,
    state: State | None,
    tasks: Mapping[str, tuple[str, ...]] | None,
    *,
    upgraded: bool = False,
) -> Forecast:
    """Return the forecast for the slave of one host.

    `facts`: a reading of the host. `state`: the state that the slave reports; None if it does not
    answer. `tasks`: the descriptions of the tasks on each slave, by slave id; None if no master leads.
    `upgraded`: whether its package will be replaced.
    """
    flags = None
    try:
        flags = Flags.read(flag_source(SLAVE, site), facts)
        return _forecast(site, host, facts, state, tasks, flags, upgraded)
    except RunbookError as error:
        return Forecast(host.name, docker=isinstance(facts[_DOCKER], Found), problem=error.message, flags=flags)


def _forecast(
    site: Site,
    host: HostParameters,
    facts: HostFacts,
    state: State | None,
    tasks: Mapping[str, tuple[str, ...]] | None,
    read: Flags,
    upgraded: bool,
) -> Forecast:
    site = site.on(host)
    (work_dir,) = directories(site, SLAVE, "work_dir").of(read)
    boot_file = f"{work_dir}/meta/boot_id"
    facts.load([LinkStatus(latest_path(work_dir)), FileText(boot_file)])
    docker, workload = facts.value(_DOCKER) is not None, MesosWorkload.read(facts)
    slave_id = latest = registered_id(facts, work_dir)
    has_booted = (text_of(facts, boot_file) or "").strip() != facts.need(BOOT_ID).text.strip()
    if has_booted and version_numbers(site.mesos.version) < ID_SURVIVES_BOOT:
        slave_id = ""  # after a reboot it registers under a new id in any case
    stored, known_from = _registration(site, facts, read, work_dir, state) if slave_id else (None, "")
    read = replace(seen_from(site, host, read), hostname=stored.hostname if stored else None)
    try:
        edits, refusal = edits_for({**desired_slave(site, host, docker=docker), **read.declared}, read), ""
    except StepFailed as error:  # nothing is written, but a drain may still start the slave as it is
        edits, refusal = (), error.message
    files, flags = _values(read), _values(read.after(edits))
    written = [edit for edit in edits if files.get(edit.name) != flags.get(edit.name)]
    restarts = _unit(facts).load != "loaded" and not read.elsewhere
    if not restarts and not refusal:
        service = daemon(site, SLAVE, host)
        change = plan_alone(service, facts)
        restarts = bool(written) or (change is not None and not change.kept)
    restarts = restarts or upgraded
    if not slave_id:
        # A slave whose work_dir was cleared still runs under its id, and loses its tasks when it restarts.
        running_as = state.get("id") if state is not None and not latest else None
        lost = (tasks or {}).get(running_as) if running_as else ()
        executors = workload.running()
        if executors and not lost:  # the slave is stopped or does not answer, but its executors outlive it
            lost = None
        return Forecast(
            host.name,
            "",
            restarts,
            work_dir=work_dir,
            docker=docker,
            tasks=lost,
            executors=executors,
            executor_listings=workload.listings(),
            flags=read,
        )
    lost = None if tasks is None else tasks.get(slave_id)  # a slave that is not listed may still run tasks
    if _is_computed(flags):
        stored, known_from = None, ""
    differences = _incompatibilities(facts, read, flags, stored, work_dir)
    forecast = Forecast(
        host.name,
        slave_id,
        restarts,
        known_from,
        tuple(differences),
        work_dir,
        docker,
        lost,
        unified_cgroup=_misreads_cgroups(site) and _has_unified_cgroup(facts),
        has_destroyed=_has_destroyed(site, facts),
        executors=workload.running(slave_id),
        executor_listings=workload.listings(slave_id),
        flags=read,
        unit_ends_tasks=workload.has_executor_in(SLAVE) and _kills_cgroup(read),
        refusal=refusal,
    )
    if refusal or not restarts or _unit(facts).load != "loaded":
        return forecast
    try:
        return replace(forecast, start=_planned_start(site, host, facts, written))
    except StepFailed as error:
        return replace(forecast, refusal=error.message)


def _planned_start(site: Site, host: HostParameters, facts: HostFacts, edits: Sequence[Edit]) -> Change | None:
    """Plan the start or restart of a slave after these edits, with the step that will make it. Raises StepFailed."""
    service = daemon(site, SLAVE, host, edits)
    pending = frozenset({package_mark(service.package), *(edit.path for edit in edits)})  # the mark makes it due
    return plan_alone(service, facts, pending)


def _incompatibilities(
    facts: HostFacts, read: Flags, flags: Mapping[str, str], stored: SlaveInfo | None, work_dir: str
) -> list[Incompatibility]:
    """Return what keeps a slave from continuing its registration with `flags`."""
    files = _values(read)
    differences = []
    if stored is not None:
        differences = incompatibilities(stored, SlaveInfo.desired(flags, Machine.read(facts, work_dir)))
    not_stored = ["domain"]
    if stored is None:
        not_stored.append("default_role")
    for name in not_stored:
        before, after = (read.running_value(name) if read.running else files.get(name)), flags.get(name)
        default = "*" if name == "default_role" else ""
        if not same_value(name, before or default, after or default) and UNKNOWN not in (after or ""):
            differences.append(Incompatibility(name, before or "", after or ""))
    next_work_dir = flags.get("work_dir", DEFAULT_WORK_DIR)
    if not same_value("work_dir", work_dir, next_work_dir):
        # in another work_dir a slave finds no registration and registers under a new id: its tasks are lost too
        differences.insert(0, Incompatibility("work_dir", work_dir, next_work_dir))
    return differences


def _values(flags: Flags) -> dict[str, str]:
    return {name: setting.value for name, setting in flags.upcoming.items()}


def _has_unified_cgroup(facts: HostFacts) -> bool:
    return re.search("(?m)^0::", facts.need(OWN_CGROUPS).text) is not None


def _has_destroyed(site: Site, facts: HostFacts) -> bool:
    if facts.value(PathStatus(ENDED_TASKS)) is not None:
        return True
    return bool(logged_lines(facts, directories(site, SLAVE, "log_dir"), site.mesos.slave_program, [DESTROYED]))


def _is_computed(flags: Mapping[str, str]) -> bool:
    """Return whether only a run of the slave's wrapper would show its registration."""
    return any(UNKNOWN in flags.get(name, "") for name in REGISTERED)


def _kills_cgroup(flags: Flags) -> bool:
    start = flags.launch.next_start
    return start is not None and start.kill_mode in ("control-group", "mixed")


def _misreads_cgroups(site: Site) -> bool:
    """Return whether the site's slaves fail on the cgroup line `0::`, as 0.28.0 was seen to."""
    version = version_numbers(site.mesos.version)
    return version < _READS_CGROUP_V2.get(version[:2], (1, 5)) and not site.mesos.slave.allow_cgroup_v2


def _registration(
    site: Site, facts: HostFacts, flags: Flags, work_dir: str, state: State | None
) -> tuple[SlaveInfo | None, str]:
    """Return the settings with which a slave registered, and their source; `(None, "")` if they are unknown."""
    slave_id = registered_id(facts, work_dir)
    if state is not None and state.get("id") == slave_id:
        return SlaveInfo.of_state(state), "the slave"
    if _unit(facts).active != "active":
        log = facts.need(JournalLines(("-n", "2000", *output_of(SLAVE, site.mesos.slave_program)), 2000))
        refusal = SlaveInfo.of_log("\n".join(log.lines))
        if refusal is not None and refusal[0].id == slave_id:
            return refusal[0], "its refusal to start"
    places = {flag.path for flag in flags.upcoming.values() if flag.name in REGISTERED}
    directory = flags.source.directory
    settings = (*facts.existing([PathStatus(directory)]), *(facts.value(FileTree(directory)) or ()))
    changes = [file.modified for file in settings] + [flags.launch.changed.get(place, 0.0) for place in places]
    registered = facts.need(LinkStatus(latest_path(work_dir))).modified
    files = _values(flags)
    if max(changes, default=0.0) < registered and not _is_computed(files):
        machine = Machine.read(facts, work_dir)
        return replace(SlaveInfo.desired(files, machine), id=slave_id), "its files, older than its registration"
    return None, ""
