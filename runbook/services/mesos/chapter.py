"""Chapters 2 and 3: the masters and the slaves of a site."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import ClassVar

import pandas as pd
from IPython.display import display

from runbook._util.concurrency import poll
from runbook._util.interactive import is_batch
from runbook.causes import Area
from runbook.chapter import Chapter, section
from runbook.errors import RunbookError, StepFailed
from runbook.facts import HostFacts, Unknown
from runbook.facts.packages import InstalledPackage
from runbook.facts.system import ProgramVersion
from runbook.facts.units import NO_UNIT, Unit
from runbook.remote.checks import CheckOutcome, CheckResult
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode
from runbook.remote.results import ApplyResult
from runbook.services.common import logs
from runbook.services.common.daemon.containers import refuse_containers
from runbook.services.common.daemon.directories import DaemonDirectories
from runbook.services.common.daemon.flags import Flags, FlagSource, OwnUnit
from runbook.services.common.daemon.writing import RefusedSettings, steps_by_host
from runbook.services.common.sections import check_selected, if_available, record_unavailable, selected_for, unavailable
from runbook.services.common.systems import with_systemd
from runbook.services.mesos import forecast, slaves, steps
from runbook.services.mesos.checks import MasterEnsemble, Registrations, masters_complete, masters_of
from runbook.services.mesos.flags import DEFAULT_WORK_DIR, MASTER, SLAVE, directories, flag_source, program_of
from runbook.services.mesos.guards import HostSettings, MasterGuard
from runbook.services.mesos.host_names import host_names
from runbook.services.mesos.log_lines import ELECTION, REGISTRATION
from runbook.services.mesos.reset import EndLeftoverTasks
from runbook.services.mesos.resources import readable
from runbook.services.mesos.tables import metrics_table, resources_table, slaves_table
from runbook.services.syslog import steps as syslog
from runbook.services.versions.order import UpgradeOrder, review_route, upgrades_daemons
from runbook.site import HostParameters, Role
from runbook.views.tables import Table
from runbook.views.usage import Usage

FAILOVER = 30.0
"""Seconds after which masters without a leader count as down. A failover takes 9 to 12 s on Mesos 0.28.0."""
_LINES = 4
"""The default number of lines that section `2.2.7 lines` shows."""
_NO_ROTATION = CheckOutcome.not_applicable("improvements.log_rotation is false")


class MesosChapter(Chapter):
    """The base class of the chapters about mesos-master and mesos-slave. `program` is the name of one of them."""

    program: ClassVar[str]

    @property
    def members(self) -> Hosts:
        """The hosts with the role of `program`."""
        return self.hosts(steps.ROLES[self.program]).for_daemons()

    @property
    def log_dir(self) -> str:
        """The log directory, which mesos-master and mesos-slave share."""
        return self.site.mesos.master.log_dir

    @property
    def _logs(self) -> DaemonDirectories:
        return directories(self.site, self.program, "log_dir")

    @property
    def log_name(self) -> str:
        """The name under which the program logs: Apache's package runs the slave as mesos-agent."""
        return program_of(self.site, self.program)

    def examine_site(self) -> None:
        refuse_containers(self.members.selected(), *self.needs)

    def _install(self, role: Role, upgrade: Callable[[], ApplyResult]) -> ApplyResult:
        """Install the package, or call `upgrade` if it replaces another version while daemons of `role` run."""
        if upgrades_daemons(review_route(self.hosts(), role), role):
            return upgrade()
        order = UpgradeOrder(self.site, role, self.members)
        command = "rpm -Uvh" if self.site.saved_software else "yum install"
        return self.members.apply(
            lambda host: steps.install(self.site.on(host), order), name=f"{command} {self.site.mesos.package}"
        )

    def _versions(self) -> Table:
        """Return the installed versions, and record them."""
        package, rows = self.site.mesos.package, []
        for host, row in self.members.examine(self._installed).items():
            installed, version, units = (f"unknown: {row}", "", "") if isinstance(row, Unknown) else row
            rows.append((host, installed, version, units))
            if version and not version.startswith("unknown"):
                self.versions(host, {self.program: version.removeprefix("mesos ")})
        columns = ["host", f"package {package}", f"{self.program} --version", "started at boot"]
        return Table(pd.DataFrame(rows, columns=columns), "installed", states=(columns[1],))

    def _installed(self, host: HostFacts) -> tuple[str, str, str]:
        """Return the versions of the package and of the program, and the units that start at boot."""
        installed, program = InstalledPackage(self.site.mesos.package), ProgramVersion(self.program)
        host.load([installed, program, *map(Unit, steps.ROLES)])
        package, version = host.value(installed), host[program]
        if package is None:
            return "not installed", "", ""
        units = []
        for unit in steps.ROLES:
            if isinstance(host[Unit(unit)], Unknown):
                units.append(f"{unit} (unknown)")
            elif (host.value(Unit(unit)) or NO_UNIT).enablement.startswith("enabled"):
                units.append(unit)
        if isinstance(version, Unknown):
            return package.version, f"unknown: {version}", " ".join(units)
        return package.version, host.value(program) or "", " ".join(units)


class MesosMasters(MesosChapter):
    """Chapter 2: mesos-master, from the installation to an elected leader with standbys."""

    number = "2"
    areas = (Area.HOST, Area.ZOOKEEPER, Area.MASTERS)
    title = "mesos-master"
    needs = ("mesos_master",)
    parameters = MesosChapter.parameters | {"active_checks"}
    program = MASTER

    @section("2.1", "Install with yum")
    def install(self) -> ApplyResult:
        """Install the package from the hosts' yum repository; neither service can start before it is configured.

        Another version is an upgrade behind the gate `upgrade`: each master gets the package and restarts as in 2.2.6.
        """
        return self._install("mesos_master", lambda: self._roll(upgrade=True))

    @section("2.1 versions", "Installed versions")
    def installed(self) -> Table:
        """Return the versions of the package and of mesos-master on each host, and which services start at boot."""
        return self._versions()

    @section("2.2.3", "Quorum of {site.quorum}")
    def quorum(self) -> ApplyResult:
        """Set the quorum.

        If masters have already run with another quorum, the change needs the gate `change-quorum`. It fails if Mesos
        does not support it.
        """
        return self._write("2.2.3", "quorum")

    @section("2.2.4", "IP and hostname of each master")
    def identities(self) -> ApplyResult:
        """Set the ip and hostname of each master."""
        return self._write("2.2.4", "ip and hostname")

    @section("2.2.5", "Port and directories")
    def settings(self) -> ApplyResult:
        """Set the port, the address of ZooKeeper, and the directories of the masters."""
        return self._write("2.2.5", "settings")

    def _write(self, number: str, name: str) -> ApplyResult:
        settings = partial(steps.master_settings, self.site, names=steps.SECTIONS[number])
        return self.members.apply(self._by_host(settings), name=name)

    def _by_host(self, settings: HostSettings) -> Callable[[HostParameters], Sequence[Step]]:
        slave: dict[Role, FlagSource] = {"mesos_slave": flag_source(SLAVE, self.site)}
        return steps_by_host(flag_source(MASTER, self.site), self.members, settings, slave)

    @section("2.2.6", "Start, one master at a time")
    def start(self) -> ApplyResult:
        """Start stopped masters and restart those with outdated settings, one at a time, the leader after the standbys.

        Declared flags (`mesos.master.flags`) are written just before the start of their master.
        A master is stopped only if the log replicas of the others form a quorum. Its replica must be online again
        before the next master is stopped. On hosts without the role `mesos_slave`, mesos-slave is stopped and disabled.
        Raises ApplyFailed or CheckFailed with the cause from the logs.
        """
        return self._roll()

    def _roll(self, upgrade: bool = False) -> ApplyResult:
        leaderless = False
        try:
            leaderless = poll(
                lambda: MasterEnsemble.ask(self.site, self.members),
                until=lambda ensemble: not ensemble.may_be_electing,
                seconds=FAILOVER if self.mode is Mode.APPLY else 0.0,
            ).leaderless
        except RunbookError as error:
            display(replace(unavailable(self.mode, error), caption="the current leader, which is restarted last"))
        return self.members.rolling(
            self._by_host(partial(self._start_steps, leaderless=leaderless, upgrade=upgrade)),
            until=lambda host: MasterEnsemble.ask(self.site).is_back(host.name),
            order=lambda hosts: MasterEnsemble.ask(self.site, self.members).order(hosts),
            name="service mesos-master start",
        )

    def _start_steps(self, host: HostParameters, flags: Flags, leaderless: bool, upgrade: bool) -> Sequence[Step]:
        site = self.site.on(host)
        configures = upgrade or self.mode is Mode.PLAN  # a plan includes restarts for pending packages and settings
        can_spare = MasterGuard(site, lambda *_: (), self.members, leaderless)  # the settings follow the package
        return (
            *([OwnUnit(flags.source)] if upgrade else []),
            *(steps.install(site, UpgradeOrder(site, "mesos_master", self.members, can_spare)) if configures else ()),
            *steps.master_start(site, host, flags, hosts=self.members, leaderless=leaderless, configures=configures),
        )

    @section("2.2.7 files", "Log files")
    def log_files(self) -> Table:
        """Return the files to which mesos-master.INFO, WARNING and ERROR link."""
        return logs.links(self.members, self._logs, self.program)

    @section("2.2.7", "One log file per program")
    def syslog(self) -> ApplyResult | CheckResult:
        """Configure rsyslog and logrotate to keep one file per program, on all hosts whose daemons log to syslog."""
        if not self.site.improvements.log_rotation:
            return self.check("each daemon has a rotated log file", lambda: _NO_ROTATION)
        names = [host.name for host in self.site.hosts if syslog.ROLES.intersection(host.roles)]
        return self.hosts().only(*names).for_daemons().apply(syslog.steps(self.site), name="rsyslog")

    @section("2.2.7 delivery", "Log lines reach their files")
    def delivery(self) -> CheckResult:
        """Check that a line logged under the tag of each daemon reaches its file.

        An active check: it writes a line to each log.
        """
        if not self.site.improvements.log_rotation:
            return self.check("lines of each daemon reach its file", lambda: _NO_ROTATION)
        hosts = self.hosts().only(*(host.name for host in self.site.hosts if syslog.daemons(self.site, host)))
        hosts = with_systemd("log lines reach their files", hosts)

        def delivered() -> CheckOutcome:
            if not hosts.managed():
                return CheckOutcome.not_applicable("no host is selected")
            if self.may_act:
                return syslog.delivered(self.site, hosts.selected())
            text = "the check writes to each log, so it needs mode apply, or verify with --active-checks"
            return CheckOutcome.not_evaluated(text, routine=True)

        return self.check("lines of each daemon reach its file", delivered, deadline=20.0)

    @section("2.2.7 lines", "Last lines of each log")
    def last_lines(self, lines: int = _LINES) -> Table:
        """Return the last lines of each program's log on each master. `lines`: how many."""
        return logs.last_lines(self.members, self.site.syslog.log_dir, syslog.programs_of(self.site), lines)

    @section("2.2.7 election", "Log lines of the election")
    def election_lines(self) -> CheckResult:
        """Check that every master's current log names the leader, and that one log shows the registry's recovery."""
        masters = "every master"
        if any(host.read_only for host in self.members):
            masters += " that the runbook manages"
        return self.check(f"the log of {masters} shows the election", self._election, deadline=150.0)

    def _election(self) -> CheckOutcome:
        if not (managed := self.members.managed()):
            return CheckOutcome.not_applicable("no master is selected")
        reached = logs.reached_milestones(managed, self._logs, self.program, ELECTION)
        logged = {host: log for host, log in reached.items() if log.is_logged}
        silent = logs.not_logged(reached)
        named = {host: log.details.get("names the leader") for host, log in reached.items()}
        problems = []
        # In later versions of Mesos, the elected master does not name itself.
        if unaware := [host for host, log in logged.items() if not named[host] and "is elected" not in log.details]:
            problems.append(f"the log of {', '.join(unaware)} names no leader")
        has_all_logs = not silent and len(managed) == len(self.members)
        if has_all_logs and not any("has the registry" in log.details for log in reached.values()):
            problems.append("no log shows a master that was elected and recovered the registry")
        if silent and not problems:
            return CheckOutcome.not_applicable(f"{silent}; 2.3 asks the masters")
        leaders = dict.fromkeys(filter(None, named.values()))
        frame = logs.draw_milestones(reached, self.program, ELECTION).frame
        hint = "wait for the election; then read mesos-master.WARNING and ERROR"
        return CheckOutcome(
            not problems, "; ".join(problems) or f"they name {', '.join(leaders) or 'the only master'}", frame, hint
        )

    @section("2.3", "One master leads")
    def one_leader(self) -> CheckResult:
        """Check that ZooKeeper and all masters that answer name the same leader, and that the leader works."""
        return self.check("one master leads and works", lambda: MasterEnsemble.ask(self.site).led(), deadline=150.0)

    @section("2.3 masters", "Every master answers")
    def every_master(self) -> CheckResult:
        """Check that every master answers, has its log replica online, and runs with the desired flags."""
        selected = tuple(selected_for("the master runs with the desired flags", self.members))
        name = "every master answers and holds its log replica"
        return self.check(name, lambda: masters_complete(self.site, selected))

    @section("2.3 state", "State of the masters")
    def masters(self) -> Table:
        """Return a table of all masters: role, address, version, election, uptime and log replica."""
        return if_available(self.mode, lambda: MasterEnsemble.ask(self.site).table())

    @section("2.3 resources", "Resources of the cluster")
    def resources(self) -> Table:
        """Return the CPUs, memory, disk and ports of all active slaves, summed from the state of the leader."""
        with masters_of(self.site) as masters:
            return if_available(
                self.mode, lambda: _formatted(resources_table(masters.cluster()), "resources of the active slaves")
            )

    @section("2.3 metrics", "Metrics of the leader")
    def metrics(self) -> Table:
        """Return the key metrics of the leader and their meaning."""

        def table() -> Table:
            leader = masters.leader()
            return _formatted(metrics_table(leader.metrics()).dropna(subset="value"), f"metrics of {leader.name}")

        with masters_of(self.site) as masters:
            return if_available(self.mode, table)


def _formatted(frame: pd.DataFrame, caption: str) -> Table:
    """Return `frame` as a table, with numbers written like 20,656,316,416 and 0.25."""
    numbers = frame.select_dtypes("number").columns
    texts = frame[numbers].map(lambda value: "" if pd.isna(value) else readable(value))
    shown = frame.astype(object).assign(**{name: texts[name] for name in numbers})
    return Table(shown, caption, headings={"used_share": "share used (0 to 1)"})


class MesosSlaves(MesosChapter):
    """Chapter 3: mesos-slave, from the installation to registered slaves that offer their resources."""

    number = "3"
    areas = (Area.HOST, Area.ZOOKEEPER, Area.MASTERS, Area.SLAVES)
    title = "mesos-slave"
    needs = ("mesos_slave",)
    program = SLAVE
    _foreseen: Mapping[str, forecast.Forecast] | None = None

    @section("3.1", "Install")
    def install(self) -> ApplyResult:
        """Install the package on slaves that do not have it yet. It contains both mesos-master and mesos-slave.

        Another version is an upgrade behind the gate `upgrade`: once all masters run it, each slave gets the package
        and restarts as in 3.2.
        """
        return self._install("mesos_slave", lambda: slaves.roll_out(self.site, self.members, upgrade=True))

    @section("3.1 versions", "Installed versions")
    def installed(self) -> Table:
        """Return the versions of the package and of mesos-slave on each host, and which services start at boot."""
        return self._versions()

    @section("3.2 forecast", "Effect of the new settings on each slave")
    def foresee(self) -> Table:
        """Return what the new settings will do to each slave: nothing, a restart, a first registration, or a reset."""
        self._foreseen = forecast.forecasts(self.site, self.members.managed())
        return forecast.table(self._foreseen.values())

    @section("3.2", "Configure and start, one slave at a time")
    def start(self) -> ApplyResult:
        """Write the configuration of each slave and start or restart the slave, one host at a time (3.2 and 3.3).

        If Mesos would refuse the new settings, the slave must be reset. The gate `reset-slave-metadata` then lists the
        tasks that will be lost, before anything on the host is changed. The next host follows when the slave is
        registered and its tasks still run. Raises ApplyFailed, CheckFailed and GateRefused.
        """
        foreseen, self._foreseen = self._foreseen, None
        is_recent = is_batch() and self._called[-2:-1] == ["3.2 forecast"]  # a person may wait between two cells
        return slaves.roll_out(self.site, self.members, recent=foreseen if is_recent else None)

    @section("3.2 registration", "Every slave is registered")
    def registered(self) -> CheckResult:
        """Check that the leader lists every slave as active, and that the log of each slave confirms this."""
        return self.check("every slave is registered", lambda: slaves.registration(self.members), deadline=90.0)

    @section("3.2 files", "Log files")
    def log_files(self) -> Table:
        """Return the files to which mesos-slave.INFO, WARNING and ERROR link."""
        return logs.links(self.members, self._logs, self.log_name)

    @section("3.2 log", "Log lines of the registration")
    def registration_lines(self) -> Table:
        """Return the log lines about the registration that the document shows, from the current log of each slave."""
        return logs.milestones_table(self.members, self._logs, self.log_name, REGISTRATION)

    @section("3.3 leftovers", "Executors of earlier slaves")
    def leftovers(self) -> ApplyResult:
        """End executors and tasks that kept running after their slave registered under a new id.

        Mesos no longer manages them. Ending them needs the gate `reset-slave-metadata`.
        """
        work_dir = directories(self.site, SLAVE, "work_dir")
        flags = Flags.ask(work_dir.source, self.members)

        def end(host: HostParameters) -> list[Step]:
            try:
                work_dirs = (*work_dir.of(flags[host.name]), self.site.on(host).mesos.slave.work_dir, DEFAULT_WORK_DIR)
            except StepFailed as error:
                return [RefusedSettings.because(SLAVE, error)]
            return [EndLeftoverTasks(tuple(dict.fromkeys(work_dirs)))]

        return self.members.apply(end, name="executors of earlier slaves")

    @section("3.3", "Resources that the slaves offer")
    def offers(self) -> CheckResult:
        """Check that every slave offers the ports in the parameters and runs with the configured flags.

        Settings that would make the tasks of chapters 5 and 6 fail are shown as warnings.
        """
        offered = partial(slaves.offered, self.site)
        return check_selected("slave", "offers its resources", self.members, offered, deadline=10)

    @section("3.4", "State of the slaves")
    def slaves(self) -> Table:
        """Return the slaves with their total, used and free resources, as the web UI of the leader shows them."""
        registrations = Registrations.ask(self.site)
        if registrations.problem is not None:
            return replace(registrations.table(), caption=record_unavailable(self.mode, registrations.problem))
        return registrations.table()

    @section("3.4 usage", "Used and free resources")
    def usage(self) -> Usage:
        """Return a chart of the used and free resources of the slaves, readable for a few slaves or a thousand."""
        with masters_of(self.site) as masters:
            try:
                state = masters.cluster()
                names, table = host_names(self.site, state), slaves_table(state)
                return Usage(table.assign(host=[names.get(host, host) for host in table["host"]]))
            except RunbookError as error:
                return Usage(slaves_table({"slaves": [], "frameworks": []}), record_unavailable(self.mode, error))
