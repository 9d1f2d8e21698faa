"""Chapter 1: join the ZooKeeper servers, from Hadoop's distribution or from Apache's archive, into one ensemble."""

from collections.abc import Mapping
from functools import partial

import pandas as pd
from IPython.display import display

from runbook.cluster.causes import Area
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome, CheckResult
from runbook.engine.first_pass import FreshFactsNeeded
from runbook.engine.hosts import DEADLINE, UPLOAD_DEADLINE, Hosts
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult
from runbook.engine.step import FactStep
from runbook.errors import ApplyFailed, CheckFailed, DriftFound
from runbook.events import Note, emit_note
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.logs import LogEnd
from runbook.records import record
from runbook.run.chapter import Chapter, section
from runbook.secrets import mask
from runbook.services.common.daemon.addresses import CONNECTION_ROLES
from runbook.services.common.daemon.containers import refuse_containers
from runbook.services.common.daemon.reverting import name_leftover
from runbook.services.common.typed_table import whole_numbers
from runbook.services.zookeeper import data_first, install
from runbook.services.zookeeper.checks import declare_test_znodes, read_alike, written_and_read
from runbook.services.zookeeper.connection import connection_steps, readers
from runbook.services.zookeeper.daemon import ZooKeeperDaemon
from runbook.services.zookeeper.foreign import foreign_findings
from runbook.services.zookeeper.guard import FILES_FIRST
from runbook.services.zookeeper.marathon import WORKS, before_restart, canary, foresee_canary, without_restart
from runbook.services.zookeeper.member import newest_log
from runbook.services.zookeeper.process import OWN_UNIT, UNIT, UNIT_FILE
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.services.zookeeper.running import (
    RunningMember,
    ensemble_of,
    refuse_other_port,
    refuse_partial_list,
    refuse_split,
    running_members,
)
from runbook.services.zookeeper.steps import identity, settings
from runbook.site import HostParameters
from runbook.views.findings import Findings
from runbook.views.tables import Table

_LINES = 5
"""The default number of lines that section `1.2 logs` shows."""
_LONGEST_LINE = 16384
"""The bytes that are fetched for each of them: ZooKeeper logs its whole class path in one line."""


class ZooKeeper(Chapter):
    """Chapter 1: the ensemble of a site."""

    number = "1"
    title = "ZooKeeper"
    needs = ("zookeeper",)
    areas = (Area.HOST, Area.ZOOKEEPER)
    parameters = Chapter.parameters | {"active_checks"}

    _restarted = False

    @property
    def _members(self) -> Hosts:
        return self.hosts("zookeeper").for_daemons()

    def examine_site(self) -> None:
        """Refuse containers, missing archives, and member lists or ports that would break the ensemble.

        The run then reverts deleted settings. No host is changed.
        """
        refuse_containers(self._members.selected(), "zookeeper")
        self._chapter_run.use_site(ZooKeeperDaemon(self._members).site_with_reverted)
        if self.mode is not Mode.VERIFY and install.is_declared(self.site):  # an installation is verified without it
            self.site.check_files(["zookeeper"])
        # In verify mode a different member list is drift. `change_members` runs this chapter between two of its stages.
        if self.mode is not Mode.VERIFY and not self._chapter_run.is_included:
            running = self._read_running_members()
            refuse_partial_list(self.site, running)
            refuse_split(self.site, running)
            refuse_other_port(self.site, running)

    @section("1.1", "Address of the ensemble")
    def write_connection_string(self) -> ApplyResult:
        """Write /etc/mesos/zk on every host that is a member or looks up a leader.

        Another znode is refused on all hosts while a daemon runs on the former one.
        """
        names = [host.name for host in self.site.hosts if CONNECTION_ROLES.intersection(host.roles)]
        hosts = self.hosts().only(*names).for_daemons()
        return hosts.apply(connection_steps(hosts), name="/etc/mesos/zk", read_by=partial(readers, hosts))

    @section("2.2.1", "Ids of the members")
    def write_member_ids(self) -> ApplyResult:
        """Write myid to the dataDir of every member. If `artifacts` has Apache's archive, install ZooKeeper first."""
        return self._members.apply(
            lambda host: (*install.installation(self.site.on(host)), *identity(self.site, host)),
            name="myid",
            deadline=UPLOAD_DEADLINE if install.is_declared(self.site) else DEADLINE,
            read_by=self._list_daemon_steps,
        )

    @section("2.2.2", "List of members")
    def write_member_list(self) -> ApplyResult:
        """Write the settings and the member list to zoo.cfg, so that the ZooKeeper servers form an ensemble.

        A running member gets `zookeeper.settings` only with its restart (1.2): a value with which ZooKeeper does not
        start must not reach the files of a quorum.
        """
        defers = self.mode is not Mode.VERIFY
        steps = partial(settings, self.site, defers=defers)
        return self._members.apply(steps, name="zoo.cfg", read_by=self._list_daemon_steps)

    def _list_daemon_steps(self, host: HostParameters) -> list[FactStep]:
        return [ZooKeeperDaemon(self._members).service(host)]

    @section("2.2.2 foreign", "Foreign settings")
    def check_foreign_settings(self) -> Findings:
        """Return findings for zoo.cfg keys and Java properties that no parameter names, and for edits of other files.

        Nothing is changed, because their purpose is unknown. In verify mode they are drift: raises DriftFound.
        """
        foreign = foreign_findings(self.site, self._members.managed())
        findings = Findings("ZooKeeper: foreign settings", tuple(foreign))
        if findings and self.mode is Mode.VERIFY:
            hint = "accept them in zookeeper.allowed_settings, or undo them"
            raise DriftFound(str(findings), hint, result=findings)
        if self.mode is Mode.PLAN:
            for finding in foreign:
                emit_note(Note(f"{finding.subject} keeps {finding.evidence}; {finding.hint}"))
        return findings

    def _read_running_members(self) -> dict[str, RunningMember]:
        """Return the process and the zoo.cfg of each host that answers."""
        return running_members(self.site, self._members)

    @section("1.2", "Start, one host at a time")
    def start(self) -> ApplyResult:
        """Start members that do not run, and restart those with outdated settings: one at a time, the leader last.

        A member is stopped only if the others keep a quorum, and must serve again before the next one is stopped.
        Raises ApplyFailed and CheckFailed with the findings of the diagnosis (1.3).
        """
        daemon = ZooKeeperDaemon(self._members)
        running = daemon.before
        manual = [host.name for host in self._members if not self.site.on(host).zookeeper.start_at_boot]
        way = f"`systemctl disable {UNIT}` ends its starts at boot"
        name_leftover(self._members.only(*manual), UNIT_FILE, OWN_UNIT, "zookeeper.start_at_boot", way)
        if self.mode is Mode.PLAN:
            self._fail_if_data_hosts_unselected(running)
        if self.mode is Mode.APPLY:
            self.store("marathon", lambda: _summarize_marathon(before_restart(self.site)))
        return self._start_in_turn(daemon)

    def _start_in_turn(self, daemon: ZooKeeperDaemon) -> ApplyResult:
        """Run the rolling start. Set `_restarted` if a member was, may have been, or would be restarted."""
        earlier = self._restarted
        self._restarted = True  # a call that fails may have restarted members
        try:
            result = daemon.start()
        except FreshFactsNeeded:  # it comes before any change
            self._restarted = earlier
            raise
        self._restarted = earlier or result.changed
        return result

    def _fail_if_data_hosts_unselected(self, running: Mapping[str, RunningMember]) -> None:
        """Record and display a failed check if `--hosts` would start a member before a stopped one with more data."""
        selected = [host.name for host in self._members.selected()]
        stopped = [host for host in selected if host in running and not running[host].pid]
        if not stopped or len(selected) == len(self._members):
            return
        ensemble = ensemble_of(self.site, running)
        outcomes = (data_first.waits_for_none(ensemble, host, selected) for host in stopped)
        if refusals := [outcome for outcome in outcomes if not outcome.holds]:
            display(self.check(data_first.CLAIM, lambda: refusals[0], required=True))

    @section("1.2 state", "State of the members")
    def show_state(self) -> Table:
        """Return a table of each member's mode and statistics."""
        return zookeeper_ensemble(Cluster(self.site)).table()

    @section("1.2 members", "Every member serves")
    def check_members(self) -> CheckResult:
        """Check that every member answers and is part of the quorum."""
        return self.check("every member serves", lambda: zookeeper_ensemble(Cluster(self.site)).complete())

    @section("1.2 leader", "One member leads")
    def check_leader(self) -> CheckResult:
        """Check that exactly one member leads, and that its followers are in sync."""
        return self.check("one member leads", lambda: zookeeper_ensemble(Cluster(self.site)).led())

    @section("1.2 znodes", "All members have the same data")
    def check_replication(self) -> CheckResult:
        """Check that a znode written through one member is read through another.

        In plan mode, and in verify mode without active checks, nothing is written. Then the check is that all members
        show the same data.
        """
        declare_test_znodes(self.site).foresee(self.mode)
        if not self.may_act:
            return self.check("all members have the same data", lambda: read_alike(self.site))
        name = "a znode written through one member is read through another"
        return self.check(name, lambda: written_and_read(self.site))

    @section("1.2 Marathon", "Marathon after a restart of ZooKeeper")
    def check_marathon(self) -> CheckResult:
        """Check that Marathon's framework is active in Mesos, that a deployment ends, and that offers arrive.

        After a restart of ZooKeeper the leader of Marathon 1.1 may receive no offers (d2iq-archive/marathon#4227). In
        apply mode this is tried only if this chapter restarted a member and Marathon worked before the restart: other
        causes belong to chapters 2 to 4. Without a restart, only the framework is checked. The deployment and the
        offers are an active check with a temporary app, which a plan and its apply list as a test. Raises CheckFailed,
        and GateRefused if the leader would have to abdicate.
        """
        before = self.stored("marathon") or {}
        if self.mode is Mode.APPLY and not (self._restarted or self._has_restarted_earlier()):
            return without_restart(self.site)
        if self.mode is Mode.APPLY and before.get("absent"):
            return self.check(WORKS, lambda: CheckOutcome.not_applicable(before["problem"]))
        if self.mode is Mode.APPLY and before.get("problem"):
            text = f"it did not work before the restart either: {before['problem']}"
            return self.check(WORKS, lambda: CheckOutcome.not_evaluated(text, routine=True))
        if self._restarted:
            foresee_canary(self.site, self.mode)
        return canary(self.site, self.mode, self.hosts().approval, active=self.may_act, ran=before.get("ran", False))

    def _has_restarted_earlier(self) -> bool:
        """Return whether an earlier attempt of this rollout has begun a change in section 1.2."""
        if self._chapter_run.scope.attempt == 1:
            return False
        runs = [run for run in record.history_of(self.directory).chapters if run.number == self.number]
        starts = [part for run in runs for part in run.sections if part.number == "1.2"]
        return any(start.begun or start.has_changed for start in starts)

    @section("1.2 logs", "Last lines of each log")
    def show_logs(self, lines: int = _LINES) -> Table:
        """Return the newest log of each member, and its last lines."""
        newest = self._members.examine(
            lambda host: _read_newest_log(host, self.site.on(host.name).zookeeper.log_dir, lines)
        )
        rows = []
        for host, log in newest.items():
            rows.append((host, "", "", str(log)) if isinstance(log, Unknown) else (host, *log))
        frame = pd.DataFrame(rows, columns=["host", "log", "bytes", "last lines"])
        frame["bytes"] = whole_numbers(frame["bytes"])
        return Table(
            frame,
            f"the newest log in {' or '.join(self.site.values_in_use('zookeeper.log_dir'))}",
            logs=("last lines",),
        )

    @section("1.3", "Why ZooKeeper does not start")
    def show_diagnosis(self) -> Findings:
        """Return why ZooKeeper does not start or serve on each host. Changes nothing."""
        return self.find_causes()

    def explain_failure(self, section: str, error: ApplyFailed | CheckFailed) -> Findings | None:
        """Return the diagnosis if the start or a check of members or leader failed, unless a section was skipped."""
        if (error.hint or "").startswith(FILES_FIRST):  # findings about each member would hide the skipped section
            return None
        return self.find_causes() if section in ("1.2", "1.2 members", "1.2 leader") else None


def _summarize_marathon(marathon: CheckOutcome) -> dict[str, object]:
    """Return Marathon's state before a restart: its `problem`, whether it `ran`, and whether it is `absent`."""
    problem = "" if marathon.holds else marathon.text
    return {"problem": problem, "ran": marathon.applies and marathon.evaluated, "absent": not marathon.applies}


def _read_newest_log(host: HostFacts, directory: str, lines: int) -> tuple[str, str, str]:
    """Return the path and the size of a member's newest log, and its last lines."""
    log = newest_log(host, directory)
    if log is None:
        return "", "", f"no log in {directory} yet"
    end = host.need(LogEnd(log.path, lines * _LONGEST_LINE)).lines
    return log.path, str(log.size), mask("\n".join(end[-lines:]).rstrip())
