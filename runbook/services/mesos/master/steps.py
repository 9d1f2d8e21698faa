"""The desired state of a host that runs a mesos-master (2016 guide, 2.2.3 to 2.2.6). `mesos.steps` explains the order.

Source: 'Operational Guide' of Mesos' documentation (changing the master quorum).
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from runbook._util.shell_text import quote
from runbook.cluster.cluster import Afresh, Cluster
from runbook.engine.change import Change
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import text_of
from runbook.services.common.daemon.flag_source import Edit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.steps import AllowUnitStart, ConfiguredDaemon
from runbook.services.common.daemon.writing import edits_for
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.mesos.configuration import daemon, desired_master, written
from runbook.services.mesos.ensemble import has_replica, is_one_step
from runbook.services.mesos.flags import MASTER
from runbook.services.mesos.master.guards import MasterGuard, before_stop_of_master, require_quorum_of_read_only
from runbook.services.mesos.steps import drift, stopped, without_slave
from runbook.services.versions.order import UpgradeOrder
from runbook.site import HostParameters, Site
from runbook.steps import File, Service

SECTIONS = {
    "2.2.3": ("quorum",),
    "2.2.4": ("ip", "hostname"),
    "2.2.5": ("zk", "port", "log_dir", "work_dir", "cluster"),
}
"""The flags of a master that each section of the 2016 guide writes."""

QUORUM_FILE = f"/etc/{MASTER}/quorum"
QUORUM = "change-quorum"
"""The gate for changing the quorum of masters that have already run."""
_MOVED_LOG = "the master's log has moved"
_NEW_QUORUM = "the quorum changes"


def without_master(host: HostParameters, site: Site | None = None) -> tuple[FactStep, ...]:
    """Return the steps that stop and disable mesos-master on a host without the role; none if the host has the role.

    An extra master can corrupt the replicated log. It is stopped only if the masters of `site` keep their quorum.
    """
    if "mesos_master" in host.roles:
        return ()
    guard = partial(before_stop_of_master, site)
    return stopped(Service, MASTER, "one replica of the registry's log stops with it", guard)


def quorum_consequence(before: int, after: int) -> str:
    """Return the consequence of changing the quorum of masters that have already run, as text for the gate.

    Raises StepFailed if Mesos does not support the change.
    """
    if 1 in (before, after):
        raise StepFailed(
            f"this master has run with quorum {before}, expected {after}: switching to or from single-master mode "
            "loses the registry, and masters with different logs corrupt it",
            "if you accept losing the Mesos registry (slaves register again; "
            "maintenance schedules and quotas are lost), stop all "
            "masters, move replicated_log away from the work_dir of each, then repeat this command",
        )
    if abs(before - after) > 1:
        raise StepFailed(
            f"the quorum is {before}, expected {after}: Mesos can change it only by one at a time",
            "add or remove only two masters in `hosts`, and apply that; repeat until the site has the masters that "
            "you want",
        )
    if after > before:
        return (
            f"quorum {before} -> {after}: the running masters are restarted before any new master starts, because "
            f"more than {2 * before - 1} masters with a quorum of {before} can corrupt the log; writes to the registry "
            "may pause during a restart"
        )
    return (
        f"quorum {before} -> {after}: safe only after the masters that leave are stopped for good, because more than "
        f"{2 * after - 1} masters can corrupt the log; writes to the registry wait during each restart"
    )


@dataclass(frozen=True)
class Quorum(File):
    """The file with the quorum of a master. Once the master has run, a change needs the gate `change-quorum`.

    If masters run with a wrong quorum, the replicated log can split or cannot be written ('Operational Guide').
    """

    work_dir: str = field(kw_only=True)
    in_force: str = field(default="", kw_only=True)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the file's change, gated if the master ran with another quorum. Raises StepFailed if unsupported."""
        change = super().plan_on(host, pending)
        written = re.sub("[^0-9]", "", (text_of(host, self.path) or "")[:20])
        desired = int(self._bytes)
        before = self.in_force or written
        if not before or int(before) == desired:
            return change
        if not has_replica(host, self.work_dir):  # there is no log that another quorum could corrupt
            return change
        # This refuses an unsupported change, also if the file has it already.
        consequence = quorum_consequence(int(before), desired)
        if change is None:
            return None
        return replace(change, gate=QUORUM, consequence=consequence).as_irreversible(_NEW_QUORUM).keeping_copies()


@dataclass(frozen=True)
class MasterService(ConfiguredDaemon):
    """The daemon of a master. A restart that changes its quorum to `quorum` needs the gate `change-quorum`.

    It may change its directory to `work_dir` if that has a replica.
    """

    quorum: int = field(kw_only=True)
    work_dir: str = field(default="", kw_only=True)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan as the base class does; a new quorum adds a gate, and it or a moved log rules out a rollback."""
        flags = Flags.read(self.flags, host)
        step = self._with_quorum_gate(flags)
        if self._follows_moved_log(host, flags):
            source = replace(self.flags, judged=self.flags.judged | {"work_dir"})
            step = replace(step, flags=source, irreversible=_MOVED_LOG)
        return super(MasterService, step).plan_on(host, pending)

    def _with_quorum_gate(self, flags: Flags) -> MasterService:
        """Return this step, gated and irreversible if the master runs with another quorum."""
        if not flags.launch.process:
            return self
        value = flags.value("quorum") or ""
        if not value.isdecimal() or int(value) == self.quorum:
            return self
        step = replace(self, irreversible=_NEW_QUORUM)
        # The guard refuses any other change of the quorum.
        if self.running and self.gate is None and is_one_step(int(value), self.quorum):
            return replace(step, gate=QUORUM, consequence=quorum_consequence(int(value), self.quorum))
        return step

    def _follows_moved_log(self, host: HostFacts, flags: Flags) -> bool:
        """Return whether a restart takes the master to a new work_dir that has a replica of the log."""
        if flags.running_value("work_dir") in (None, self.work_dir):
            return False
        return flags.next_value("work_dir") == self.work_dir and has_replica(host, self.work_dir)


@dataclass(frozen=True)
class WorkDir(File):
    """The file that sets a master's work_dir, the directory that holds its log replica.

    The step fails if the replica has not been moved to the new directory. A master that starts without its replica must
    first copy the log from a quorum of the others; if two of three masters do so at the same time, there is no quorum
    ('The Mesos Replicated Log' in the documentation of Mesos).
    """

    in_force: str = field(default="", kw_only=True)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the file's change, or None. Raises StepFailed if the log replica is only in the old directory."""
        change = super().plan_on(host, pending)
        if change is None or change.payload.content is None:
            return change
        before = self.in_force or (text_of(host, self.path) or "").partition("\n")[0]
        desired = self._bytes.decode().strip()
        if before.startswith("/") and has_replica(host, before) and not has_replica(host, desired):
            raise StepFailed(
                f"{self.path} is {before}, expected {desired}; this master's replicated log is still in {before}",
                f"on {KEEP_QUORUM}: systemctl stop {MASTER}; "
                f"mv {quote(before)}/replicated_log {quote(desired)}/; then repeat this command",
            )
        if before != desired and has_replica(host, desired):
            return change.as_irreversible(_MOVED_LOG).keeping_copies()
        return change


def master_settings(
    site: Site, host: HostParameters, flags: Flags, names: Collection[str] | None = None
) -> tuple[FactStep, ...]:
    """Return the steps that write a master's flags with parameters of their own: those with these `names`, or all.

    Raises StepFailed if they cannot be put in force.
    """
    site = site.on(host)
    desired = {name: value for name, value in desired_master(site, host).items() if names is None or name in names}
    return _build_file_steps(site, edits_for(desired, flags), flags, with_url="zk" in desired)


def _build_file_steps(site: Site, edits: Sequence[Edit], flags: Flags, *, with_url: bool) -> tuple[FactStep, ...]:
    """Return the steps that write `edits`, with guards for the quorum and the work_dir. Raises StepFailed."""
    guarded: list[FactStep] = []
    values = {edit.name: edit.value for edit in edits if edit.value is not None}
    if "quorum" in values:
        quorum, work_dir = flags.value("quorum") or "", flags.value("work_dir") or site.mesos.master.work_dir
        if quorum != values["quorum"]:
            require_quorum_of_read_only(site)
        in_force = quorum if quorum.isdecimal() else ""
        guarded.append(Quorum(QUORUM_FILE, f"{values['quorum']}\n", work_dir=work_dir, in_force=in_force))
    if "work_dir" in values:
        path = f"/etc/{MASTER}/work_dir"
        guarded.append(WorkDir(path, f"{values['work_dir']}\n", in_force=flags.value("work_dir") or ""))
    return written(site, edits, flags, *guarded, with_url=with_url)


def master_start(
    site: Site,
    host: HostParameters,
    flags: Flags,
    *,
    afresh: Afresh = Cluster,
    leaderless: bool = False,
    configures: bool = False,
) -> tuple[FactStep, ...]:
    """Return the steps that write a master's declared flags, handle `drift`, start it, and stop an unwanted slave.

    `configures`: they include those of `master_settings`. Raises StepFailed as that does. Declared flags are written in
    one wave with the restart, so that a refused gate leaves no file behind.
    """
    site = site.on(host)
    edits = edits_for({**(desired_master(site, host) if configures else {}), **flags.declared}, flags)
    return (
        *_build_file_steps(site, edits, flags, with_url=configures),
        *drift(site, flags),
        AllowUnitStart(MASTER),
        master_service(site, afresh=afresh, leaderless=leaderless, host=host, edits=edits),
        *without_slave(host),
    )


def master_service(
    site: Site,
    *,
    afresh: Afresh = Cluster,
    leaderless: bool = False,
    host: HostParameters | None = None,
    edits: Sequence[Edit] = (),
) -> ConfiguredDaemon:
    """Return the step that keeps mesos-master running with its current configuration.

    The step refuses to start a master without its settings, and to start or restart one if that could cost the quorum
    or corrupt the log (`MasterGuard`). `afresh`: makes the readings of these checks. `leaderless`: no master led before
    this change, so a missing leader does not prevent a restart. `host`: the master whose flags are declared (default:
    the first). `edits`: what earlier steps write.
    """
    host = host or site.having("mesos_master")[0]
    site = site.on(host)
    step = daemon(
        site, MASTER, host, edits, partial(MasterService, quorum=site.quorum, work_dir=site.mesos.master.work_dir)
    )
    guard = UpgradeOrder(
        site, "mesos_master", afresh, MasterGuard(site, partial(master_settings, site), afresh, leaderless)
    )
    return replace(step, guard=guard, has_guards=True)
