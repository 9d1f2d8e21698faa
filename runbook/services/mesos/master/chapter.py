"""Chapter 2: the masters of a site."""

import pandas as pd

from runbook._util import wording
from runbook.cluster.causes import Area
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome, CheckResult
from runbook.engine.results import ApplyResult
from runbook.run.chapter import section
from runbook.services.common import logs
from runbook.services.common.daemon.reverting import name_leftover
from runbook.services.common.sections import if_available, selected_for, with_systemd
from runbook.services.mesos.chapter import MesosChapter
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.log_lines import ELECTION
from runbook.services.mesos.master.checks import masters_complete
from runbook.services.mesos.master.daemon import MasterDaemon
from runbook.services.mesos.questions import master_ensemble
from runbook.services.mesos.tables import metrics_table, resources_table
from runbook.services.syslog import steps as syslog
from runbook.views.cells import NO_AMOUNT, Cell, to_cells
from runbook.views.tables import Table

_LINES = 4
"""The default number of lines that section `2.2.7 lines` shows."""
_NO_ROTATION = CheckOutcome.not_applicable("improvements.log_rotation is false")


class MesosMasters(MesosChapter):
    """Chapter 2: mesos-master, from the installation to an elected leader with standbys."""

    number = "2"
    areas = (Area.HOST, Area.ZOOKEEPER, Area.MASTERS)
    title = "mesos-master"
    needs = ("mesos_master",)
    parameters = MesosChapter.parameters | {"active_checks"}
    daemon = MasterDaemon

    @section("2.1", "Install with yum")
    def install(self) -> ApplyResult:
        """Install the package from the hosts' yum repository; neither service can start before it is configured.

        Another version is an upgrade behind the gate `upgrade`: each master gets the package and restarts as in 2.2.6.
        """
        return MasterDaemon(self.members).install()

    @section("2.1 versions", "Installed versions")
    def show_versions(self) -> Table:
        """Return the versions of the package and of mesos-master on each host, and which services start at boot."""
        return self._tabulate_versions()

    @section("2.2.3", "Quorum of {site.quorum}")
    def set_quorum(self) -> ApplyResult:
        """Set the quorum.

        If masters have already run with another quorum, the change needs the gate `change-quorum`. It fails if Mesos
        does not support it.
        """
        return MasterDaemon(self.members).write_flags("2.2.3", "quorum")

    @section("2.2.4", "IP and hostname of each master")
    def set_addresses(self) -> ApplyResult:
        """Set the ip and hostname of each master."""
        return MasterDaemon(self.members).write_flags("2.2.4", "ip and hostname")

    @section("2.2.5", "Port and directories")
    def set_flags(self) -> ApplyResult:
        """Set the port, the address of ZooKeeper, and the directories of the masters."""
        return MasterDaemon(self.members).write_flags("2.2.5", "settings")

    @section("2.2.6", "Start, one master at a time")
    def start(self) -> ApplyResult:
        """Start stopped masters and restart those with outdated settings, one at a time, the leader after the standbys.

        Declared flags (`mesos.master.flags`) are written just before the start of their master.
        A master is stopped only if the log replicas of the others form a quorum. Its replica must be online again
        before the next master is stopped. On hosts without the role `mesos_slave`, mesos-slave is stopped and disabled.
        Raises ApplyFailed or CheckFailed with the cause from the logs.
        """
        return MasterDaemon(self.members).start()

    @section("2.2.7 files", "Log files")
    def show_log_files(self) -> Table:
        """Return the files to which mesos-master.INFO, WARNING and ERROR link."""
        return logs.links(self.members, self._logs, self.program)

    @section("2.2.7", "One log file per program")
    def configure_syslog(self) -> ApplyResult | CheckResult:
        """Configure rsyslog and logrotate to keep one file per program, on all hosts whose daemons log to syslog."""
        hosts = self.hosts().only(*(host.name for host in self.site.hosts if syslog.ROLES.intersection(host.roles)))
        if not self.site.improvements.log_rotation:
            way = f"to end the rotation, remove it and {syslog.rotation_path(self.site)}, and restart rsyslog"
            name_leftover(hosts, self.site.syslog.config, syslog.HEADER, "improvements.log_rotation", way)
            return self.check("each daemon has a rotated log file", lambda: _NO_ROTATION)
        return hosts.for_daemons().apply(syslog.steps(self.site), name="rsyslog")

    @section("2.2.7 delivery", "Log lines reach their files")
    def check_log_delivery(self) -> CheckResult:
        """Check that a line logged under the tag of each daemon reaches its file.

        An active check: it writes a line to each log.
        """
        if not self.site.improvements.log_rotation:
            return self.check("lines of each daemon reach its file", lambda: _NO_ROTATION)
        hosts = self.hosts().only(*(host.name for host in self.site.hosts if syslog.daemons(self.site, host)))
        hosts = with_systemd("log lines reach their files", hosts)

        hosts = hosts.only(*(host.name for host in hosts if not host.read_only))  # a `verify` includes them
        if hosts.selected():
            syslog.TEST_LINES.foresee(self.mode)

        def delivered() -> CheckOutcome:
            if not hosts:
                return CheckOutcome.not_applicable("no host is selected")
            if self.may_act:
                return syslog.delivered(self.site, hosts.selected())
            text = "the check writes to each log, so it needs mode apply, or verify with --active-checks"
            return CheckOutcome.not_evaluated(text, routine=True)

        return self.check("lines of each daemon reach its file", delivered, deadline=20.0)

    @section("2.2.7 lines", "Last lines of each log")
    def show_logs(self, lines: int = _LINES) -> Table:
        """Return the last lines of each program's log on each master. `lines`: how many."""
        return logs.last_lines(self.members, self.site.syslog.log_dir, syslog.programs_of(self.site), lines)

    @section("2.2.7 election", "Log lines of the election")
    def check_election_log(self) -> CheckResult:
        """Check that every master's current log names the leader, and that one log shows the registry's recovery."""
        masters = "every master"
        if any(host.read_only for host in self.members):
            masters += " that the runbook manages"
        return self.check(f"the log of {masters} shows the election", self._check_election_logs, deadline=150.0)

    def _check_election_logs(self) -> CheckOutcome:
        """Check that each managed master's log names the leader, and that one shows the registry's recovery."""
        if not (managed := self.members.managed()):
            return CheckOutcome.not_applicable("no master is selected")
        reached = logs.reached_milestones(managed, self._logs, self.program, ELECTION)
        logged = {host: log for host, log in reached.items() if log.is_logged}
        why_unlogged = logs.not_logged(reached)
        named_leaders = {host: log.details.get("names the leader") for host, log in reached.items()}
        problems = []
        # In later versions of Mesos, the elected master does not name itself.
        unaware = [host for host, log in logged.items() if not named_leaders[host] and "is elected" not in log.details]
        if unaware:
            problems.append(f"the log of {', '.join(unaware)} names no leader")
        has_all_logs = not why_unlogged and len(managed) == len(self.members)
        blamed = unaware
        if has_all_logs and not any("has the registry" in log.details for log in reached.values()):
            blamed = []
            problems.append("no log shows a master that was elected and recovered the registry")
        if why_unlogged and not problems:
            return CheckOutcome.not_applicable(f"{why_unlogged}; section 2.3 asks the masters instead")
        leaders = dict.fromkeys(filter(None, named_leaders.values()))
        frame = logs.draw_milestones(reached, self.program, ELECTION).cells
        hint = "wait for the election; then read mesos-master.WARNING and ERROR"
        text = "; ".join(problems) or f"they name {', '.join(leaders) or 'the only master'}"
        return CheckOutcome(not problems, text, frame, hint).blaming(*blamed)

    @section("2.3", "One master leads")
    def check_leader(self) -> CheckResult:
        """Check that ZooKeeper and all masters that answer name the same leader, and that the leader works."""
        return self.check(
            "one master leads and works", lambda: master_ensemble(Cluster(self.site)).led(), deadline=150.0
        )

    @section("2.3 masters", "Every master answers")
    def check_masters(self) -> CheckResult:
        """Check that every master answers, has its log replica online, and runs with the desired flags."""
        selected = tuple(selected_for("the master runs with the desired flags", self.members))
        name = "every master answers and holds its log replica"
        return self.check(name, lambda: masters_complete(self.site, selected))

    @section("2.3 state", "State of the masters")
    def show_masters(self) -> Table:
        """Return a table of all masters: role, address, version, election, uptime and log replica."""
        return self._live("masters", if_available(self.mode, lambda: master_ensemble(Cluster(self.site)).table()))

    @section("2.3 resources", "Resources of the cluster")
    def show_resources(self) -> Table:
        """Return the CPUs, memory, disk and ports of all active slaves, summed from the state of the leader."""
        with masters_of(self.site) as masters:
            return if_available(
                self.mode, lambda: _format_table(resources_table(masters.cluster()), "resources of the active slaves")
            )

    @section("2.3 metrics", "Metrics of the leader")
    def show_metrics(self) -> Table:
        """Return the key metrics of the leader and their meaning."""

        def table() -> Table:
            leader = masters.leader()
            return _format_table(metrics_table(leader.metrics()).dropna(subset="value"), f"metrics of {leader.name}")

        with masters_of(self.site) as masters:
            return if_available(self.mode, table)


def _format_table(frame: pd.DataFrame, caption: str) -> Table:
    """Return `frame` as a table, with numbers written like 20,656,316,416 and 0.25."""
    numbers = frame.select_dtypes("number").columns
    shown = frame.assign(**{name: to_cells(frame[name], _format_amount) for name in numbers})
    return Table(shown, caption, headings={"used_share": "share used (0 to 1)"})


def _format_amount(amount: float | None) -> Cell:
    if amount is None:
        return NO_AMOUNT
    return Cell(wording.number(amount), amount, "float64")
