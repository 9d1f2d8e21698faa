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

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import pandas as pd

from runbook.concurrency import run_concurrently
from runbook.errors import RunbookError, StepFailed
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts, Output
from runbook.remote.ssh.shell import Facts, decoded, facts, quote
from runbook.remote.ssh.state_directory import state_path
from runbook.services.common.daemon.fitting import RefusedSettings, desired_flags, fitted, seen_from
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.start_script import UNKNOWN
from runbook.services.common.logs import as_extended
from runbook.services.common.versions import version_numbers
from runbook.services.mesos.checks import Registrations
from runbook.services.mesos.client import MesosSlave, State
from runbook.services.mesos.configuration import daemon, slave_settings
from runbook.services.mesos.diagnose import DESTROYED, UNIFIED_CGROUP
from runbook.services.mesos.flags import DEFAULT_WORK_DIR, SLAVE, directories, flag_source, same_value
from runbook.services.mesos.reset import PROBE_EXECUTORS, describe_loss, running_executors
from runbook.services.mesos.slave_info import Incompatibility, Machine, SlaveInfo, incompatibilities
from runbook.services.mesos.slave_tasks import SlaveTask, live_tasks
from runbook.services.versions.order import awaiting_mesos
from runbook.site import HostParameters, Site
from runbook.views.tables import Table

ID_SURVIVES_BOOT = (1, 4)
"""The first Mesos version in which a slave keeps its id, and compares its settings, after a reboot of its host."""

_READS_CGROUP_V2: dict[tuple[int, ...], tuple[int, ...]] = {(1, 2): (1, 2, 3), (1, 3): (1, 3, 2), (1, 4): (1, 4, 1)}
"""The first patch releases before 1.5 that skip the cgroup line `0::`. Source: src/linux/cgroups.cpp at their tags."""

_REGISTERED = ("hostname", "port", "resources", "attributes", "default_role")
"""The flags that make up a registration."""

ENDED_TASKS = state_path("slave-restart")
"""The file on a host that lists the tasks which a restart of its slave ended, until a restart keeps all its tasks."""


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
    slave, because they are in the cgroup of its unit (KillMode in systemd.kill(5)).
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
    live: tuple[SlaveTask, ...] = ()
    unified_cgroup: bool = False
    has_destroyed: bool = False
    executors: tuple[str, ...] = ()
    flags: Flags | None = field(default=None, compare=False, repr=False)
    unit_ends_tasks: bool = False

    @property
    def abandons_tasks(self) -> bool:
        """Whether a start would register the slave under a new id while tasks of its host run, or may run."""
        return not self.slave_id and self.tasks != ()

    def endangered(self, destructive: bool = False) -> tuple[SlaveTask, ...]:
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

    @property
    def needs_reset(self) -> bool:
        """Whether the slave will be started with settings that Mesos refuses for its current registration."""
        return bool(self.slave_id and self.differences and self.restarts)

    @property
    def outcome(self) -> str:
        """What will happen, in a few words."""
        if self.problem:
            return f"unknown: {self.problem}"
        if self.needs_reset:
            return f"⚠ reset: {describe_loss(self.tasks)}"
        if not self.restarts:
            refused = "; ".join(map(str, self.differences))
            return f"– unchanged (Mesos would refuse a restart: {refused})" if refused else "– unchanged"
        if self.abandons_tasks:
            return f"⚠ its registration is missing in its work_dir: {describe_loss(self.tasks, self.executors)}"
        if not self.slave_id:
            return "✓ registers for the first time"
        if interruption := self.interruption():
            return f"⚠ {interruption}"
        if self.has_destroyed:
            return "⚠ restarts; its last restart ended tasks"
        if self.known_from and self.docker and self.unified_cgroup:
            return f"⚠ restarts; {UNIFIED_CGROUP}"
        return "✓ restarts, its tasks continue" if self.known_from else "⚠ unknown until it is started"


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
            "Docker": "yes" if forecast.docker else "not installed",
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
    leader = Registrations.ask(site).state
    live = {} if leader is None else live_tasks(leader)
    tasks = _described(live)
    outputs = directories(site, SLAVE, "work_dir", "log_dir").run_probe(hosts, partial(probe_of, site))
    running = [host for host in hosts if _runs(facts(outputs[host.name].stdout))]
    states = slave_states(site, running)
    made = (forecast_host(site, host, outputs[host.name], states.get(host.name), tasks) for host in hosts)
    upgraded = awaiting_mesos(hosts)
    return {
        item.host: replace(item, live=live.get(item.slave_id, ()), restarts=item.restarts or item.host in upgraded)
        for item in made
    }


def _runs(current: Facts) -> bool:
    return current.get("ActiveState") == "active" or "launch_pid" in current


def slave_states(site: Site, hosts: Sequence[HostParameters]) -> dict[str, State]:
    """Return the state of the slave on each host, by host name. Slaves that do not answer are left out.

    The slaves are queried concurrently.
    """

    def state(host: HostParameters) -> State | None:
        with MesosSlave.of(site, host) as slave:
            try:
                return slave.state()
            except RunbookError:
                return None

    states = run_concurrently(state, hosts, name="slave")
    return {host.name: answer for host, answer in zip(hosts, states, strict=True) if answer is not None}


def running_tasks(leader: State) -> dict[str, tuple[str, ...]]:
    """Return a description of each task that has not ended, grouped by slave id. `leader`: the state of the leader."""
    return _described(live_tasks(leader))


def _described(live: Mapping[str, Sequence[SlaveTask]]) -> dict[str, tuple[str, ...]]:
    return {slave_id: tuple(map(str, tasks)) for slave_id, tasks in live.items()}


def _service(site: Site, host: HostParameters) -> Step:
    return daemon(site, SLAVE, slave_settings(site, host, docker=True))


def probe_of(site: Site, work_dir: str = "", log_dir: str = "") -> str:
    """Return the sh text that prints what `forecast_host` reads. The directories default to the parameters."""
    program = site.mesos.slave_program
    directory = quote(f"/etc/{program}")
    # the probe of the service does not depend on the host
    service = _service(site, site.having("mesos_slave")[0]).probe()
    settings = _PROBE.format(
        directory=directory,
        unit=SLAVE,
        program=program,
        work_dir=quote(work_dir or site.mesos.slave.work_dir),
        machine=Machine.probe('"$w"'),
        log=quote(f"{log_dir or site.mesos.master.log_dir}/{program}.INFO"),
        destroyed=quote(as_extended(DESTROYED.pattern)),
        ended=quote(ENDED_TASKS),
    )
    return service + PROBE_EXECUTORS + settings


_PROBE = """\
w={work_dir}
echo "work_dir=$w"
link=$w/meta/slaves/latest
latest=$(readlink "$link" 2>/dev/null)
echo "latest=${{latest##*/}}"
echo "boot=$(cat /proc/sys/kernel/random/boot_id)"
echo "booted=$(cat "$w/meta/boot_id" 2>/dev/null)"
[ -z "$latest" ] || echo "registered_at=$(stat -c %.Y "$link")"
touched=$(stat -c %.Y {directory} {directory}/* {directory}/*/* 2>/dev/null | sort -n | tail -n 1)
echo "touched_at=${{touched:-0}}"
for f in $(grep -lF /{unit}.service /proc/[0-9]*/cgroup 2>/dev/null); do
  if grep -qsz '^MESOS_SLAVE_ID=' "${{f%/*}}/environ"; then echo executor_in_unit=yes; break; fi
done
command -v docker >/dev/null 2>&1 && echo docker=yes
grep -qs '^0::' /proc/self/cgroup && echo unified_cgroup=yes
grep -qsaE {destroyed} {log} && echo destroyed=yes
[ ! -e {ended} ] || echo destroyed=yes
printf 'machine='; ( {machine} ) | tr '\\n' ' '; echo
systemctl is-active -q {unit} || {{
  printf 'refusal='
  journalctl -q -o cat --no-pager -n 2000 _SYSTEMD_UNIT={unit}.service + SYSLOG_IDENTIFIER={program} 2>/dev/null |
    sed -n '/Incompatible [a-z]* info detected/,$p' | tail -n 400 | base64 -w 0; echo
}}
exit 0
"""


def forecast_host(
    site: Site,
    host: HostParameters,
    output: Output,
    state: State | None,
    tasks: Mapping[str, tuple[str, ...]] | None,
) -> Forecast:
    """Return the forecast for the slave of one host.

    `output`: the output of `probe_of` on the host. `state`: the state that the slave reports; None if it does not
    answer. `tasks`: the tasks on each slave, by slave id (`running_tasks`); None if no master leads.
    """
    if not output.ok:
        return Forecast(host.name, problem=output.failure())
    flags = Flags.read(flag_source(SLAVE, site), output.stdout)
    try:
        return _forecast(site, host, output, state, tasks, flags)
    except StepFailed as error:
        return Forecast(host.name, docker="docker" in facts(output.stdout), problem=error.message, flags=flags)


def _forecast(
    site: Site,
    host: HostParameters,
    output: Output,
    state: State | None,
    tasks: Mapping[str, tuple[str, ...]] | None,
    read: Flags,
) -> Forecast:
    current = facts(output.stdout)
    docker, work_dir = "docker" in current, current["work_dir"]
    if directories(site, SLAVE, "work_dir").of(read) != (work_dir,):
        raise StepFailed(f"{SLAVE} does not use {work_dir}, where its registration was looked for")
    slave_id = current["latest"]
    if current["booted"] != current["boot"] and version_numbers(site.mesos.version) < ID_SURVIVES_BOOT:
        slave_id = ""  # after a reboot it registers under a new id in any case
    machine = Machine.parse(current["machine"])
    stored, known_from = _registration(current, read, machine, slave_id, state) if slave_id else (None, "")
    read = seen_from(host, read, stored.hostname if stored else None)
    files = {name: flag.value for name, flag in read.upcoming.items()}
    settings = fitted(slave_settings(site, host, docker=docker), read)
    # With refused settings nothing is written, but a drain may still start the slave as it is.
    is_refused = any(isinstance(step, RefusedSettings) for step in settings)
    desired = desired_flags(settings, read.source)
    flags = {name: text for name, text in {**files, **desired}.items() if text is not None}
    is_written = any(files.get(name) != text for name, text in desired.items())
    restarts = current.get("LoadState") != "loaded" and not read.elsewhere
    if not restarts and not is_refused:
        change = _service(site, host).plan(output.stdout)
        restarts = is_written or (change is not None and not change.kept)
    if not slave_id:
        # A slave whose work_dir was cleared still runs under its id, and loses its tasks when it restarts.
        running_as = state.get("id") if state is not None and not current["latest"] else None
        lost = (tasks or {}).get(running_as) if running_as else ()
        executors = running_executors(output.stdout)
        if executors and not lost:  # the slave is stopped or does not answer, but its executors outlive it
            lost = None
        return Forecast(
            host.name, "", restarts, work_dir=work_dir, docker=docker, tasks=lost, executors=executors, flags=read
        )
    lost = None if tasks is None else tasks.get(slave_id)  # a slave that is not listed may still run tasks
    if _is_computed(flags):
        stored, known_from = None, ""
    differences = incompatibilities(stored, SlaveInfo.desired(flags, machine)) if stored is not None else []
    next_work_dir = flags.get("work_dir", DEFAULT_WORK_DIR)
    if not same_value("work_dir", work_dir, next_work_dir):
        # in another work_dir a slave finds no registration and registers under a new id: its tasks are lost too
        differences.insert(0, Incompatibility("work_dir", work_dir, next_work_dir))
    return Forecast(
        host.name,
        slave_id,
        restarts,
        known_from,
        tuple(differences),
        work_dir,
        docker,
        lost,
        unified_cgroup="unified_cgroup" in current and _misreads_cgroups(site),
        has_destroyed="destroyed" in current,
        executors=running_executors(output.stdout, slave_id),
        flags=read,
        unit_ends_tasks="executor_in_unit" in current and _kills_cgroup(read),
    )


def _is_computed(flags: Mapping[str, str]) -> bool:
    """Return whether only a run of the slave's wrapper would show its registration."""
    return any(UNKNOWN in flags.get(name, "") for name in _REGISTERED)


def _kills_cgroup(flags: Flags) -> bool:
    start = flags.launch.next_start
    return start is not None and start.kill_mode in ("control-group", "mixed")


def _misreads_cgroups(site: Site) -> bool:
    """Return whether the site's slaves fail on the cgroup line `0::`, as 0.28.0 was seen to."""
    version = version_numbers(site.mesos.version)
    return version < _READS_CGROUP_V2.get(version[:2], (1, 5)) and not site.mesos.slave.allow_cgroup_v2


def _registration(
    current: Facts, flags: Flags, machine: Machine, slave_id: str, state: State | None
) -> tuple[SlaveInfo | None, str]:
    """Return the settings with which a slave registered, and their source; `(None, "")` if they are unknown."""
    if state is not None and state.get("id") == slave_id:
        return SlaveInfo.of_state(state), "the slave"
    refusal = SlaveInfo.of_log(decoded(current.get("refusal", "")))
    if refusal is not None and refusal[0].id == slave_id:
        return refusal[0], "its refusal to start"
    places = {flag.source.rpartition(" in ")[2] for flag in flags.upcoming.values() if flag.name in _REGISTERED}
    changes = (float(current["touched_at"]), *(flags.launch.changed.get(place, 0.0) for place in places))
    files = {name: flag.value for name, flag in flags.upcoming.items()}
    if max(changes) < float(current["registered_at"]) and not _is_computed(files):
        return replace(SlaveInfo.desired(files, machine), id=slave_id), "its files, older than its registration"
    return None, ""
