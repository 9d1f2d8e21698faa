"""Rules about a member's data: its directories, who may write them, and whether its files are intact."""

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace

from runbook._util.wording import first
from runbook.cluster.causes import Kind, KnownCause
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.system import Clock
from runbook.hosts.facts.users import DeniedPaths, reader_name
from runbook.services.common.rules.log_causes import CANNOT_WRITE
from runbook.services.zookeeper.lost_data import DataFileNames
from runbook.services.zookeeper.member import is_directory
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.services.zookeeper.report import MemberReport
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost, member_rule
from runbook.services.zookeeper.rules.log_causes import NO_ACCESS, NO_DATA_DIRECTORY
from runbook.views.findings import Finding, Severity

_NO_SNAPSHOT = "No snapshot found, but there are log entries"
_IN_A_RECORD = re.compile(r"CRC check failed|Unreasonable length")
_WAY_OUT = (
    "{why}; move {stores} aside while the member is stopped and the others have a quorum, then start it. Do that on "
    "one member at a time: empty members can form a quorum that has lost all znodes"
)

# A record length below 100 MB is no damage: the record may be intact, and jute.maxbuffer too small.
DAMAGED = KnownCause(
    "zookeeper.data-damaged",
    "the data on disk are damaged",
    hint=_WAY_OUT,
    on_host="ls -l {stores}",
    source="recorded from ZooKeeper 3.8.0: log-crc.log, no-snapshot.log",
    pattern=rf"CRC check failed|invalid magic number|{_NO_SNAPSHOT}|Unreasonable length = (-\d|\d{{9}})|"
    r"Last transaction was partial|(transaction|snapshot).*(EOFException|corrupt)",
)
GONE = KnownCause(
    "zookeeper.data-gone",
    "the data files of the running member are gone",
    hint="{how}. Until that is done, do not stop another member: this one may exit at the next election",
    on_host="ls -la {stores}",
    source="4paradigm/OpenMLDB#2121; provoked with ZooKeeper 3.8.0",
)
SEVERAL_OWNERS = KnownCause(
    "zookeeper.several-owners",
    "data files have different owners",
    hint="change their owner to {user}; if ZooKeeper must run as another user, set zookeeper.user first",
    on_host="chown -R {user} {stores}",
    source="the owners of the data files",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)


@member_rule("data directory", NO_DATA_DIRECTORY, NO_ACCESS, CANNOT_WRITE, SEVERAL_OWNERS)
def directory(member: ZooKeeperOnHost) -> Iterator[Finding]:
    """Find a data directory that is missing, that the member's user cannot use, or whose files have several owners."""
    report, host = member.report, member.host
    if not is_directory(host, report.data):
        yield member.finding(NO_DATA_DIRECTORY, f"{report.data} does not exist")
        return
    directories = host.existing(map(PathStatus, dict.fromkeys([report.data, *report.stores])))
    denied = _list_denied_files(member, directories)
    owners = sorted({file.owner for file in (*report.files, *report.txn_files)})
    if foreign := [item for item in denied if item.owner != member.user or not item.mode & 0o200]:
        item, paths = foreign[0], shlex.join(item.path for item in directories)
        evidence = f"{member.user} has no access to {item.path} (owner {item.owner}, mode {item.mode:o})"
        repair = f"chown -R {shlex.quote(member.user)} {paths} && chmod -R u+rwX {paths}"
        yield member.then_start(member.finding(NO_ACCESS, evidence), repair)
    elif unwritable := [item.path for item in denied if item.kind == "directory"]:
        finding = member.finding(CANNOT_WRITE, f"{unwritable[0]} cannot be written, although {member.user} owns it")
        yield replace(finding, command=f"lsattr -d {shlex.quote(unwritable[0])}; cat /proc/mounts")
    elif len(owners) > 1:
        evidence = f"files in {' '.join(report.stores)} belong to {', '.join(owners)}: several users started it"
        yield member.finding(SEVERAL_OWNERS, evidence, user=member.user, stores=report.stores)


def _list_denied_files(member: ZooKeeperOnHost, directories: Sequence[HostFile]) -> list[HostFile]:
    """Return the directories that the member's user cannot write, and the data files that it cannot read."""
    report, host = member.report, member.host
    files = host.existing(PathStatus(f"{report.stores[0]}/{file.name}") for file in report.files)
    written = tuple(item.path for item in directories if item.path != report.data or len(directories) == 1)
    user = "" if member.user == reader_name(host) else member.user
    denied = host.need(DeniedPaths(user, written, tuple(file.path for file in files)))
    # ZooKeeper may just have purged a file, which then counts as denied.
    return [item for item in (*directories, *files) if item.path in denied]


@member_rule("data of the running member", GONE)
def lost_files(member: ZooKeeperOnHost) -> Iterator[Finding]:
    """Find a member that serves from memory. A dataDir that differs from the parameters has its own finding."""
    report = member.report
    if member.process is None or not report.same_data_dir:
        return
    stored = DataFileNames.read(report.member, member.process, report.member.config)
    if stored is None or not stored.are_lost(zookeeper_ensemble(member.cluster)[member.host.name]):
        return
    if member.others_have_quorum:
        how = "stop the member, and start it with chapter 1: it copies the leader's data. If several have lost their "
        how += "files, take a backup, and do that on one at a time, the leader last"
    else:
        how = "take a backup now, and do not restart the member until the others have a quorum without it"
    lack = f"{report.stores[0]} has no snapshot"
    if any(name.startswith("snapshot.") for name in stored.names):
        lack = f"{report.stores[-1]} has no transaction log"
    yield member.finding(GONE, f"{lack}: the member serves from memory", how=how)


@member_rule("data files", DAMAGED)
def data_files(member: ZooKeeperOnHost) -> Iterator[Finding]:
    """Find damaged files by their first and last bytes, or by the log of a member that has ended."""
    report = member.report
    damaged = _describe_damaged_files(report)
    damaged_txns = [damage for file in report.txn_files if (damage := file.damage())]
    if damaged or damaged_txns:
        places = ((damaged, report.stores[0]), (damaged_txns, report.stores[-1]))
        evidence = "; ".join(f"{'; '.join(damages)} (in {store})" for damages, store in places if damages)
        # Snapshots are valid without the logs after them, but logs are not without their snapshots.
        yield _build_damage_finding(member, evidence, report.stores if damaged else report.stores[-1:])
    elif member.has_ended and (line := next(filter(DAMAGED.search, member.complaints), "")):
        finding = _build_damage_finding(member, _add_replayed_logs(report, f"log: {line}"), report.stores)
        if _NO_SNAPSHOT in line:
            hint = "If 3.4 was replaced before it had written a snapshot, start once with snapshot.trust.empty=true"
            finding = replace(finding, hint=f"{finding.hint}. {hint}")
        yield finding


def _describe_damaged_files(report: MemberReport) -> list[str]:
    """Return a text for each damaged log or epoch file in dataDir, and for the snapshots if all are damaged."""
    # A damaged snapshot matters only if none is intact: ZooKeeper uses the newest intact one, and the logs after it.
    snapshots = [file for file in report.files if file.name.startswith("snapshot.")]
    damaged = [damage for file in report.files if file not in snapshots and (damage := file.damage())]
    if snapshots and all(file.damage() for file in snapshots):
        damaged += [str(file.damage()) for file in snapshots]
    return damaged


def _build_damage_finding(member: ZooKeeperOnHost, evidence: str, stores: Sequence[str]) -> Finding:
    """Return the finding of damaged data. If the others have a quorum, its command may move `stores` aside."""
    finding = member.finding(DAMAGED, evidence, why=_describe_quorum(member), stores=stores)
    if member.others_have_quorum:
        return moved_aside(member, finding, stores)
    return finding


def add_repair_of_damage(member: ZooKeeperOnHost, finding: Finding) -> Finding:
    """Return a copy of a finding about a possibly damaged record, with the log's path and the repair."""
    report = member.report
    repair = _build_damage_finding(member, _add_replayed_logs(report, finding.evidence), report.stores)
    return replace(repair, id=finding.id, cause=finding.cause, hint=f"{finding.hint}: {repair.hint}")


def _describe_quorum(member: ZooKeeperOnHost) -> str:
    if member.others_have_quorum:
        return "the others have a quorum, so the member can copy all data from them"
    return "no quorum serves without it, so this may be the only copy of some data: first start the intact members"


def _add_replayed_logs(report: MemberReport, evidence: str) -> str:
    """Return `evidence` with the logs that may hold the unreadable record: ZooKeeper's error names no file."""
    logs = report.replayed_logs
    if not logs or not _IN_A_RECORD.search(evidence):
        return evidence
    if len(logs) == 1:
        return f"{evidence}, in {logs[0]}"
    return f"{evidence}, in one of {first(logs, 4)}"


def moved_aside(member: ZooKeeperOnHost, finding: Finding, stores: Sequence[str]) -> Finding:
    """Return `finding` with a command that renames `stores` and starts the member. Nothing is run.

    It is returned unchanged unless the member is down, has no container, and another member leads with data.
    """
    leaders = [leader for leader in zookeeper_ensemble(member.cluster).leaders if leader.host != member.host.name]
    if member.process is not None or member.container or not any(leader.has_data for leader in leaders):
        return finding
    now = int(member.host.need(Clock()).now)
    moves = (shlex.join(["mv", "-T", store, f"{store}.damaged.{now}"]) for store in stores)
    return member.then_start(finding, " && ".join(moves))
