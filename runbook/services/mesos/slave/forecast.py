"""Forecast, before any change, what a Mesos slave will do with new settings: continue, register, or refuse to start.

A slave stores its *registration* in its work_dir: its id, and the resources, attributes and name that the masters know.
It refuses to start with settings that differ from these. Without a registration it gets a new id, and abandons the
tasks of the old one.

Begin with `forecasts`. For each host it finds the registration, the *edits* of files that the new settings need,
whether they need a restart, and the tasks at stake. The result is a `Forecast` (`effect.py`). The functions here read
hosts, slaves and the leading master, and change nothing.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from runbook._util.concurrency import poll, run_concurrently
from runbook.cluster.cluster import Cluster
from runbook.engine.change import Change
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.engine.step import plan_alone
from runbook.errors import RunbookError, StepFailed
from runbook.hosts.facts import Found, HostFacts, Unknown
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.system import BOOT_ID, OWN_CGROUPS, ProgramPath
from runbook.hosts.facts.units import NO_UNIT, Unit, UnitState
from runbook.hosts.ssh.state_directory import state_path
from runbook.services.common.daemon.desired import seen_from
from runbook.services.common.daemon.flag_source import Edit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.steps import package_mark
from runbook.services.common.daemon.writing import edits_for
from runbook.services.common.logs import logged_lines
from runbook.services.common.versions import version_numbers
from runbook.services.mesos.client import MesosSlave, State
from runbook.services.mesos.configuration import daemon, desired_slave
from runbook.services.mesos.flags import SLAVE, directories, flag_source
from runbook.services.mesos.log_lines import DESTROYED
from runbook.services.mesos.questions import slave_registrations
from runbook.services.mesos.registrations import Registrations
from runbook.services.mesos.slave.effect import Forecast
from runbook.services.mesos.slave.registration import (
    StoredRegistration,
    is_computed,
    upcoming_values,
)
from runbook.services.mesos.slave.tasks import live_tasks
from runbook.services.mesos.workload import WORKLOAD_FACTS, MesosWorkload
from runbook.services.versions.order import awaiting_mesos
from runbook.site import HostParameters, Site

_READS_CGROUP_V2: dict[tuple[int, ...], tuple[int, ...]] = {(1, 2): (1, 2, 3), (1, 3): (1, 3, 2), (1, 4): (1, 4, 1)}
"""The first patch releases before 1.5 that skip the cgroup line `0::`. Source: src/linux/cgroups.cpp at their tags."""

ENDED_TASKS = state_path("slave-restart")
"""The file on a host that lists the tasks which a restart of its slave ended, until a restart keeps all its tasks."""

RETURN_TIMEOUT = 15.0
"""Seconds for which an apply waits until a running slave has registered with a new leader."""

_DOCKER = ProgramPath("docker")
_HOST_FACTS = (_DOCKER, BOOT_ID, OWN_CGROUPS, PathStatus(ENDED_TASKS))


def forecasts(site: Site, hosts: Hosts) -> dict[str, Forecast]:
    """Return the forecast for each of these hosts, by host name.

    A plan also foresees the restart for a package that is still to be replaced.
    Queries the hosts, their slaves and the leader. Raises no error if one of them does not answer.
    """
    leader = _await_returning_slaves(site, hosts).cluster
    live = {} if leader is None else live_tasks(leader)
    tasks = {slave_id: tuple(map(str, on_slave)) for slave_id, on_slave in live.items()}
    members = {host.name: host for host in hosts}
    upgraded = awaiting_mesos(hosts)

    def foresee(facts: HostFacts) -> Forecast:
        """Return the forecast of one host, from its facts and, if its slave runs, from the state that it reports."""
        host = members[facts.name]
        facts.load([*daemon(site, SLAVE, host).needed_facts, *WORKLOAD_FACTS, *_HOST_FACTS])
        state = _fetch_slave_state(site, host) if _is_slave_running(site, facts) else None
        return forecast_host(site, host, facts, state, tasks, upgraded=host.name in upgraded)

    results = []
    for name, answer in hosts.examine(foresee).items():
        if isinstance(answer, Unknown):
            results.append(Forecast(name, problem=str(answer)))
        else:
            results.append(answer)
    destructive = any(forecast.has_destroyed for forecast in results)
    return {
        forecast.host: replace(forecast, live=live.get(forecast.slave_id, ()), destructive=destructive)
        for forecast in results
    }


def _await_returning_slaves(site: Site, hosts: Hosts) -> Registrations:
    """Return the leader's list of slaves. An apply first waits for those that run with an id, but are not listed.

    A new leader lists no slave at first. Right after a restart of the masters, each restart of a slave would otherwise
    need a gate that its plan could not show.
    """
    registrations = slave_registrations(Cluster(site))
    if hosts.mode is not Mode.APPLY or registrations.cluster is None:
        return registrations
    unlisted = [host for host in hosts.having("mesos_slave") if host.name not in registrations.slaves]
    returning = {name for name, state in slave_states(site, unlisted).items() if state.get("id")}
    if not returning:
        return registrations
    return poll(
        lambda: slave_registrations(Cluster(site)),
        until=lambda now: returning <= now.slaves.keys(),
        seconds=RETURN_TIMEOUT,
    )


def _read_unit(facts: HostFacts) -> UnitState:
    """Return the state of the slave's systemd unit; `NO_UNIT` if the host has none."""
    return facts.value(Unit(SLAVE)) or NO_UNIT


def _is_slave_running(site: Site, facts: HostFacts) -> bool:
    """Return whether the slave's unit is active, or a slave process runs in some other way."""
    return (
        _read_unit(facts).active == "active" or Flags.read(flag_source(SLAVE, site), facts).launch.process is not None
    )


def _fetch_slave_state(site: Site, host: HostParameters) -> State | None:
    """Ask the slave of a host for its state over HTTP; return None if that fails."""
    with MesosSlave.of(site, host) as slave:
        try:
            return slave.state()
        except RunbookError:
            return None


def slave_states(site: Site, hosts: Sequence[HostParameters]) -> dict[str, State]:
    """Return the state of the slave on each host, by host name. Slaves that do not answer are left out.

    The slaves are queried concurrently.
    """
    states = run_concurrently(partial(_fetch_slave_state, site), hosts, name="slave")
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
    """Return the forecast for the slave of one host. An error in reading it becomes the forecast's `problem`.

    facts: a reading of the host.
    state: the state that the slave reports; None if it does not answer.
    tasks: the descriptions of the tasks on each slave, by slave id; None if no master leads.
    upgraded: whether its package will be replaced.
    """
    flags = None
    try:
        flags = Flags.read(flag_source(SLAVE, site), facts)
        return _build_forecast(site.on(host), host, facts, state, tasks or {}, flags, upgraded)
    except RunbookError as error:
        return Forecast(host.name, docker=isinstance(facts[_DOCKER], Found), problem=error.message, flags=flags)


def _build_forecast(
    site: Site,
    host: HostParameters,
    facts: HostFacts,
    state: State | None,
    tasks: Mapping[str, tuple[str, ...]],
    flags: Flags,
    upgraded: bool,
) -> Forecast:
    """Compare a slave's registration with its new settings, and return the forecast. Raises RunbookError.

    The arguments are those of `forecast_host`. `flags` has the slave's current settings.
    """
    (work_dir,) = directories(site, SLAVE, "work_dir").of(flags)
    facts.load(StoredRegistration.needed_facts(work_dir))
    docker = facts.value(_DOCKER) is not None
    workload = MesosWorkload.read(facts)
    registration = StoredRegistration.read(site, facts, flags, work_dir, state)

    flags = replace(seen_from(site, host, flags), hostname=registration.hostname)
    settings = _plan_new_settings(site, host, flags, docker)
    restarts = _needs_start(site, host, facts, flags, settings) or upgraded

    slave_id = registration.slave_id
    forecast = Forecast(host.name, slave_id, restarts, work_dir=work_dir, docker=docker, flags=flags)
    if not slave_id:
        abandoned = _find_abandoned_tasks(registration, state, tasks, workload)
        return replace(forecast, tasks=abandoned, executors=workload.running(), executor_listings=workload.listings())

    if is_computed(settings.values):  # there is nothing to compare the registered settings with
        registration = replace(registration, info=None, known_from="")
    forecast = replace(
        forecast,
        known_from=registration.known_from,
        differences=registration.conflicts(facts, flags, settings.values),
        tasks=tasks.get(slave_id),  # a slave that is not listed may still run tasks
        unified_cgroup=_misreads_cgroups(site) and _has_unified_cgroup(facts),
        has_destroyed=_has_restart_ended_tasks(site, facts),
        executors=workload.running(slave_id),
        executor_listings=workload.listings(slave_id),
        unit_ends_tasks=workload.has_executor_in(SLAVE) and _kills_cgroup(flags),
        refusal=settings.refusal,
    )
    if settings.refusal or not restarts or _read_unit(facts).load != "loaded":
        return forecast
    try:
        return replace(forecast, start=_plan_start(site, host, facts, settings.edits))
    except StepFailed as error:
        return replace(forecast, refusal=error.message)


def slave_edits(site: Site, host: HostParameters, flags: Flags, *, docker: bool) -> Sequence[Edit]:
    """Return the edits that give a slave its desired settings. `docker`: whether it is installed. Raises StepFailed."""
    return edits_for({**desired_slave(site, host, docker=docker), **flags.declared}, flags)


@dataclass(frozen=True)
class _NewSettings:
    """The `values` of a slave's next start, and the `edits` that change one. `refusal`: why nothing may be written."""

    values: Mapping[str, str]
    edits: Sequence[Edit]
    refusal: str


def _plan_new_settings(site: Site, host: HostParameters, flags: Flags, docker: bool) -> _NewSettings:
    """Return the settings that the slave will have, and the edits that change a value.

    If the edits are refused, return the settings as they are, with the reason in `refusal`.
    """
    refusal = ""
    try:
        edits = slave_edits(site, host, flags, docker=docker)
    except StepFailed as error:  # nothing is written, but a drain may still start the slave as it is
        edits = ()
        refusal = error.message
    before = upcoming_values(flags)
    after = upcoming_values(flags.after(edits))
    changing = [edit for edit in edits if before.get(edit.name) != after.get(edit.name)]
    return _NewSettings(after, changing, refusal)


def _needs_start(site: Site, host: HostParameters, facts: HostFacts, flags: Flags, settings: _NewSettings) -> bool:
    """Return whether the slave will be started or restarted, apart from an upgrade. Raises StepFailed."""
    if _read_unit(facts).load != "loaded" and not flags.elsewhere:
        return True  # it is still to be installed
    if settings.refusal:
        return False
    change = plan_alone(daemon(site, SLAVE, host), facts)
    is_due_already = change is not None and not change.kept
    return is_due_already or bool(settings.edits)


def _find_abandoned_tasks(
    registration: StoredRegistration, state: State | None, tasks: Mapping[str, tuple[str, ...]], workload: MesosWorkload
) -> tuple[str, ...] | None:
    """Return the tasks that a slave without a registration loses at its start; None if they cannot be listed."""
    listed: tuple[str, ...] | None = ()
    running_id = state.get("id") if state else None
    if running_id and not registration.linked_id:  # its work_dir was cleared while it ran
        listed = tasks.get(running_id)
    if workload.running() and not listed:  # the slave is stopped or does not answer, but its executors outlive it
        return None
    return listed


def _plan_start(site: Site, host: HostParameters, facts: HostFacts, edits: Sequence[Edit]) -> Change | None:
    """Return the start or restart that the slave's step will plan after these edits, with its gates.

    Raises StepFailed if the step would refuse it.
    """
    service = daemon(site, SLAVE, host, edits)
    pending = frozenset({package_mark(service.package), *(edit.path for edit in edits)})  # the mark makes it due
    return plan_alone(service, facts, pending)


def _has_unified_cgroup(facts: HostFacts) -> bool:
    """Return whether the host's processes have the cgroup line `0::`, which shows a mounted cgroup v2 hierarchy."""
    return re.search("(?m)^0::", facts.need(OWN_CGROUPS).text) is not None


def _has_restart_ended_tasks(site: Site, facts: HostFacts) -> bool:
    """Return whether an earlier restart of this slave ended tasks, according to `ENDED_TASKS` or to its log."""
    if facts.value(PathStatus(ENDED_TASKS)) is not None:
        return True
    return bool(logged_lines(facts, directories(site, SLAVE, "log_dir"), site.mesos.slave_program, [DESTROYED]))


def _kills_cgroup(flags: Flags) -> bool:
    """Return whether the unit's KillMode makes a stop end every process in its cgroup, and not only the slave."""
    start = flags.launch.next_start
    return start is not None and start.kill_mode in ("control-group", "mixed")


def _misreads_cgroups(site: Site) -> bool:
    """Return whether the site's version of Mesos fails on the cgroup line `0::`, as 0.28.0 was seen to.

    The parameter `allow_cgroup_v2` turns this check off.
    """
    version = version_numbers(site.mesos.version)
    first_fixed = _READS_CGROUP_V2.get(version[:2], (1, 5))
    return version < first_fixed and not site.mesos.slave.allow_cgroup_v2
