"""Why a ZooKeeper does not start, or does not serve (document 1.3).

The document advises never to kill ZooKeeper, and otherwise to correct `myid` according to the log. That is doubtful:
`zkServer.sh stop` is itself a `kill -9`, and a wrong myid is only one of the causes. So each host is read
(report.py), and the functions of this module find the cause in that. Nothing is changed and no process is killed: the
hints are for operators.

Sources: zkServer.sh of 3.4.6; FileTxnLog, FileSnap and QuorumPeerConfig of 3.4.6 and 3.8.0; the logs of 3.8.0 when each
of these failures was provoked (tests/payloads/zookeeper-3.8).
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeVar

from runbook.errors import RunbookError
from runbook.facts import Unknown
from runbook.facts.files import PathStatus, text_of
from runbook.facts.listeners import listeners, shortened
from runbook.facts.processes import Process, Processes
from runbook.facts.system import loopback_names
from runbook.facts.users import DeniedPaths
from runbook.findings import Finding, Findings
from runbook.remote.hosts import Output
from runbook.remote.probes import ahead
from runbook.remote.ssh.shell import quote
from runbook.secrets import mask
from runbook.services.zookeeper.config import BOM, PROCESS, member_differences, pid_file, server_lines, zoo_cfg_path
from runbook.services.zookeeper.known_failures import (
    DAMAGED_DATA,
    NO_SNAPSHOT,
    NOT_SERVING,
    NOT_STARTING,
    SNAPSHOTS_AMONG_TXNS,
    TXNS_AMONG_SNAPSHOTS,
)
from runbook.services.zookeeper.member import config_of, is_directory, is_server
from runbook.services.zookeeper.report import MemberReport, moved
from runbook.site import Site

PREALLOCATED = 64 << 20
"""Bytes that ZooKeeper reserves for a transaction log (preAllocSize), and that must be free to write one."""

SKEW = 5
"""Seconds by which clocks may differ, in addition to the uncertainty of the measurement."""

_UNREAD = "a part of the member could not be read"

Reports = Mapping[str, MemberReport]
T = TypeVar("T")


def diagnose(
    site: Site, answers: Mapping[str, MemberReport | Unknown], serving: Mapping[str, str], clocks: Mapping[str, Output]
) -> Findings:
    """Return why members do not serve.

    By host, `answers` has the report, `serving` the mode of each member that serves, and `clocks` the output of a
    `timed` script. Log lines are considered only for members that do not serve, and only if no other cause was found.
    What cannot be read is a finding of its own.
    """
    reports = {name: answer for name, answer in answers.items() if isinstance(answer, MemberReport)}
    quorum = any(mode != "standalone" for mode in serving.values())  # other modes do not serve without a quorum
    searches: list[Callable[[MemberReport], Iterable[Finding]]] = [
        _other_paths,
        _pid_file,
        partial(_configuration, reports=reports),
        _myid,
        _other_zoo_cfg,
        _loopback_name,
        partial(_data, quorum=quorum),
        _ports,
        _disk,
    ]
    findings: list[Finding] = []
    for name, report in answers.items():
        if isinstance(report, Unknown):
            hint = (report.error and report.error.hint) or "make it reachable, then run this again"
            findings.append(Finding(name, "the host did not send a report", str(report), hint))
            continue
        causes = [cause for search in searches for cause in _searched(search, report)]
        if name not in serving and all(cause.cause == _UNREAD for cause in causes):
            causes += _searched(partial(_explanation, reports=reports), report)
        findings += [cause for number, cause in enumerate(causes) if cause not in causes[:number]]
    return Findings("ZooKeeper: why members do not serve", (*findings, *_clocks(clocks)))


def _searched(search: Callable[[MemberReport], Iterable[Finding]], report: MemberReport) -> Iterator[Finding]:
    try:
        yield from search(report)
    except RunbookError as error:
        yield report.finding(_UNREAD, error.message, error.hint or "run this again")


def _of_others(reports: Reports, read: Callable[[MemberReport], T]) -> dict[str, T]:
    """Return a part of each report, by host. One that cannot be read is left out: its own findings show that."""
    parts = {}
    for name, report in reports.items():
        with suppress(RunbookError):
            parts[name] = read(report)
    return parts


# causes that the host itself shows


def _other_paths(report: MemberReport) -> Iterator[Finding]:
    text = text_of(report.facts, f"{report.site.zookeeper.conf_dir}/zookeeper-env.sh")
    return (report.finding(*cause) for cause in moved(report.site, text or ""))


def _pid_file(report: MemberReport) -> Iterator[Finding]:
    path, pid = pid_file(report.site), report.noted_pid
    process = report.facts.value(Process(int(pid))) if pid else None
    if process is not None and is_server(process):
        return
    if pid and (process is not None or int(pid) in report.facts.need(Processes()).processes):
        command = shortened(process.command) if process else "(a process of the kernel)"
        place = " in a container" if process and process.in_container else ""
        yield report.finding(
            "stale pid file: another process now has that pid",
            f"{path} contains {pid}, which is `{command}`{place}; "
            "`zkServer.sh start` reports 'already running', exits with 0 and starts nothing",
            f"rm {quote(path)}   (do not run zkServer.sh stop or restart first: it would kill -9 that process)",
        )
    elif report.running and not report.member.unit:
        state = "does not exist" if pid is None else f"contains {pid or 'nothing'}, which is gone"
        yield report.finding(
            "the pid file does not name the running ZooKeeper",
            f"process {report.running[0]} is ZooKeeper, and {path} {state}: zkServer.sh cannot stop it, and would "
            "start a second one",
            f"echo {report.running[0]} > {quote(path)}",
        )


def _configuration(report: MemberReport, reports: Reports) -> Iterator[Finding]:
    """Yield what is wrong in zoo.cfg and its dynamic file."""
    site, config, files = report.site, report.member.config, report.member.files
    path, hint = zoo_cfg_path(site), "apply section 2.2.2, then restart (section 1.2)"
    if files.static is None:
        yield report.finding("zoo.cfg is missing", f"{path} does not exist", "apply section 2.2.2")
        return
    if config.text.startswith(BOM):
        evidence = f"{path} begins with EF BB BF, so ZooKeeper does not recognise the setting in its first line"
        yield report.finding("zoo.cfg begins with a byte order mark", evidence, hint)
    place = path
    if files.dynamic_path is not None:
        place = files.dynamic_path
        hint = "change the members with `zkCli.sh reconfig`, or correct the parameters"
        if files.dynamic is None:
            evidence = f"{path} names {place} (dynamicConfigFile), which cannot be read"
            restore = "restore it from another member, then start (section 1.2)"
            yield report.finding("the dynamic file is missing", evidence, restore)
            return
    differences = member_differences(config.servers, server_lines(site), site.zookeeper.client_port, config.machine)
    wrong, lists = [], _of_others(reports, lambda other: other.member.config.servers)
    for key, (current, desired) in differences.items():
        others = [name for name, servers in lists.items() if current and servers.get(key) != current]
        place_of_others = f" (as on {', '.join(others)})" if others else ""
        wrong.append(f"{key}={current}, expected {desired or 'none'}{place_of_others}" if current else f"no {key}")
    if wrong:
        yield report.finding("the list of members is wrong", f"{place} has {'; '.join(wrong)}", hint)
    hint = "apply section 2.2.2, or correct the parameters"
    if not report.same_data_dir:
        evidence = f"{path} has dataDir={config.values.get('dataDir', '')}, expected {site.zookeeper.data_dir}"
        yield report.finding("dataDir differs from the parameters", evidence, hint)
    if report.client_port != str(site.zookeeper.client_port):
        evidence = f"{path} has clientPort={report.client_port}, expected {site.zookeeper.client_port}"
        yield report.finding("clientPort differs from the parameters", evidence, hint)


def _other_zoo_cfg(report: MemberReport) -> Iterator[Finding]:
    """Yield a finding if ZooKeeper was started with another zoo.cfg, so that the expected file has no effect."""
    process = report.member.process
    if process is not None and not report.member.is_config(config_of(report.facts, process)):
        path = mask(process.arguments[-1])
        evidence = f"process {process.pid} was started with {path}, expected {zoo_cfg_path(report.site)}"
        hint = "set zookeeper.conf_dir to the directory that zkServer.sh uses (ZOOCFGDIR), or restart it (section 1.2)"
        yield report.finding("ZooKeeper runs with another zoo.cfg", evidence, hint)


def _loopback_name(report: MemberReport) -> Iterator[Finding]:
    """Yield a finding if the member's name in zoo.cfg resolves to a loopback address on its own host.

    ZooKeeper then binds its quorum and election ports to that address.
    """
    for name, address, line in loopback_names(report.facts, report.host.address):
        if name == report.host.address:
            evidence = (
                f"/etc/hosts line {line} maps {name} to {address}: ZooKeeper binds its quorum and election ports "
                "there, where no other member reaches them"
            )
            hint = f"remove {name} from that line, map it to the host's address, then restart (section 1.2)"
            yield report.finding("its own name resolves to a loopback address", evidence, hint)


def _myid(report: MemberReport) -> Iterator[Finding]:
    if not is_directory(report.facts, report.data):  # reported by _data
        return
    conf, path, expected = report.site.zookeeper.conf_dir, f"{report.data}/myid", str(report.host.myid)
    current, misplaced = report.myids.get(report.data), report.myids.get(conf)
    hint = f"apply section 2.2.1 (echo {expected} > {quote(path)}), then start (section 1.2)"
    if current is None and misplaced is not None:
        evidence = f"{conf}/myid contains {misplaced}, but ZooKeeper reads {path}, which does not exist"
        yield report.finding("myid is in the wrong directory", evidence, hint)
    elif current is None:
        yield report.finding("myid is missing", f"{path} does not exist", hint)
    elif current != expected:
        line = report.member.config.servers.get(f"server.{current}")
        whose = f"the id of {line.split(':')[0]}" if line else "the id of no member in zoo.cfg"
        evidence = f"{path} contains {current or 'nothing'}, {whose}; expected {expected}"
        yield report.finding("myid is wrong", evidence, hint)


def _data(report: MemberReport, quorum: bool) -> Iterator[Finding]:
    """Yield what is wrong with the data directory and the files in it.

    `quorum`: a majority of the members serves.
    """
    directory = report.data
    if not is_directory(report.facts, report.data):
        hint = f"mkdir -p {quote(directory)}; chown {quote(report.member.user)} {quote(directory)}; apply section 2.2.1"
        yield report.finding("the data directory is missing", f"{directory} does not exist", hint)
        return
    if report.facts.need(DeniedPaths("", (directory,))):
        evidence = f"{directory} cannot be written (owner {report.facts.need(PathStatus(directory)).owner})"
        yield report.finding("the data directory cannot be written", evidence, "check its file system and its owner")
    files = (*report.files, *report.txn_files)
    owners = Counter(file.owner for file in files)
    if len(owners) > 1:
        stores = " ".join(map(quote, report.stores))
        evidence = f"files in {stores} belong to {', '.join(sorted(owners))}: several users started it"
        hint = (
            f"chown -R {quote(report.member.user)} {stores}; if it must run as another user, set zookeeper.user first"
        )
        yield report.finding("data files have different owners", evidence, hint)
    # A damaged snapshot matters only if none is intact: ZooKeeper uses the newest intact one, and the logs after it.
    snapshots = [file for file in report.files if file.name.startswith("snapshot.")]
    damaged = [damage for file in report.files if file not in snapshots and (damage := file.damage())]
    if snapshots and all(file.damage() for file in snapshots):
        damaged += [str(file.damage()) for file in snapshots]
    damaged_txns = [damage for file in report.txn_files if (damage := file.damage())]
    if damaged or damaged_txns:
        places = ((damaged, report.stores[0]), (damaged_txns, report.stores[-1]))
        evidence = "; ".join(f"{'; '.join(damages)} (in {store})" for damages, store in places if damages)
        # Snapshots are valid without the logs after them, but logs are not without their snapshots.
        hint = _restore(report.stores if damaged else report.stores[-1:], quorum)
        yield report.finding("the data on disk are damaged", evidence + _last_complaint(report), hint)
    elif not report.running and (logged := next(filter(DAMAGED_DATA.search, report.complaints), None)):
        hint = _restore(report.stores, quorum)
        if NO_SNAPSHOT in logged:
            hint += (
                "; if ZooKeeper 3.4 was replaced by a newer version before it had written a snapshot: start it once "
                "with snapshot.trust.empty=true in zoo.cfg"
            )
        yield report.finding("the data on disk are damaged", f"log: {logged}", hint)


def _restore(stores: Sequence[str], quorum: bool) -> str:
    """Return how to replace the damaged data in these directories."""
    move = f"{' && '.join(f'mv {store} {store}.damaged' for store in map(quote, stores))}, then start (section 1.2)"
    if quorum:
        return f"the others have a quorum, so the member can copy all data from them: {move}"
    return (
        "no quorum serves, so this may be the only copy of some data: copy version-2 first; start the members with "
        f"intact data, and only when they serve: {move}"
    )


def _ports(report: MemberReport) -> Iterator[Finding]:
    for name in ("client_port", "quorum_port", "election_port"):
        port = getattr(report.site.zookeeper, name)
        for listener in listeners(report.facts, [port]):
            config = report.neighbours.get(listener.pid or 0)
            if config or not listener.is_daemon(PROCESS):
                hint = "move it to another port, or stop it if it is unused; then start ZooKeeper (section 1.2)"
                evidence = f"{listener} listens at port {port} (zookeeper.{name})"
                if config:
                    evidence += f", with {config}"
                    hint = f"if it is the member, correct zookeeper.conf_dir and zookeeper.pid_dir; otherwise {hint}"
                yield report.finding("another process uses its port", evidence, hint)


def _disk(report: MemberReport) -> Iterator[Finding]:
    for directory, disk in report.disks.items():
        if disk.available < PREALLOCATED:
            files = report.txn_files if directory == report.txns != report.data else report.files
            used = sum(file.size for file in files) // (1 << 20)
            evidence = (
                f"{disk.available >> 20} MB free at {directory}, a transaction log needs 64 (version-2: {used} MB)"
            )
            hint = (
                "free space; zkCleanup.sh, or autopurge.purgeInterval in zoo.cfg, removes old snapshots and logs. "
                "Delete nothing in version-2 by hand: its log.* files are the data"
            )
            yield report.finding("the disk is full", evidence, hint)
        if disk.inodes and disk.free_inodes < 100:
            hint = "remove small files on it, but none in version-2: those are the data"
            yield report.finding("the disk is full", f"{disk.free_inodes} inodes free at {directory}", hint)


# why a member does not serve, if nothing above explains it


def _explanation(report: MemberReport, reports: Reports) -> Iterator[Finding]:
    explanations = _waiting(report, reports) if report.running else _not_starting(report)
    yield next(explanations, None) or _unexplained(report)


def _not_starting(report: MemberReport) -> Iterator[Finding]:
    """Yield the known failures in the logs of a member that does not run, the most specific first."""
    directories = {
        "data": report.data,
        "txns": report.txns,
        "conf": report.site.zookeeper.conf_dir,
        "logs": report.site.zookeeper.log_dir,
    }
    directories = {name: quote(path) for name, path in directories.items()}  # the hints are commands
    for failure in NOT_STARTING:
        if line := next((line for line in report.complaints if failure.pattern.search(line)), None):
            yield report.finding(failure.cause, f"log: {line}", failure.hint.format_map(directories))
    if len(report.stores) == 1:
        return
    # ZooKeeper detects these only from 3.4.13 on
    for failure, directory, prefix, files in (
        (TXNS_AMONG_SNAPSHOTS, report.data, "log.", report.files),
        (SNAPSHOTS_AMONG_TXNS, report.txns, "snapshot.", report.txn_files),
    ):
        if names := [file.name for file in files if file.name.startswith(prefix)]:
            evidence = f"{', '.join(names[:3])} in {directory}/version-2"
            yield report.finding(failure.cause, evidence, failure.hint.format_map(directories))


def _waiting(report: MemberReport, reports: Reports) -> Iterator[Finding]:
    """Yield why a running member does not serve: too few others run, or they cannot reach each other."""
    site = report.site
    voters = [host.name for host in site.having("zookeeper") if not host.observer]
    processes = _of_others(reports, lambda other: other.running)
    running = [name for name in voters if processes.get(name)]
    majority = len(voters) // 2 + 1
    if len(running) + len(reports.keys() - processes.keys()) < majority:
        evidence = f"running: {', '.join(running) or 'none'}; a quorum needs {majority} of {len(voters)}"
        yield report.finding("too few members run", evidence, "start the others (section 1.2)")
    for failure in NOT_SERVING:
        if line := next((line for line in report.complaints if failure.pattern.search(line)), None):
            yield report.finding(failure.cause, f"log: {line}", failure.hint)
    names = {str(other.host.myid): name for name, other in reports.items()}
    channels = (re.search(r"Cannot open channel to (\d+) at", line) for line in report.complaints)
    ids = sorted({match[1] for match in channels if match})
    if unreached := [names[myid] for myid in ids if names.get(myid) in running]:
        evidence = f"its log has 'Cannot open channel' to {', '.join(unreached)}, where ZooKeeper runs"
        hint = f"open ports {site.zookeeper.quorum_port} and {site.zookeeper.election_port} between the hosts"
        yield report.finding("members cannot reach each other", evidence, hint)


def _unexplained(report: MemberReport) -> Finding:
    last = _last_complaint(report)
    if report.running:
        evidence = f"process {report.running[0]} runs but does not serve{last}"
        return report.finding("unknown cause", evidence, "read its log (section 1.2), from 'Reading configuration' on")
    if pid := report.noted_pid:
        evidence = (
            f"{pid_file(report.site)} contains {pid}, but there is no such process: ZooKeeper ended without "
            f"zkServer.sh stop (it was killed, it crashed, or the host restarted){last}"
        )
        hint = "start it (section 1.2), which writes a new pid file; if it ends again, read its log"
        return report.finding("stale pid file: its process is gone", evidence, hint)
    return report.finding("ZooKeeper does not run", f"no process{last}", "start it (section 1.2)")


def _last_complaint(report: MemberReport) -> str:
    return f"; last warning in its log: {report.complaints[-1]}" if report.complaints else ""


def _clocks(outputs: Mapping[str, Output]) -> Iterator[Finding]:
    """Yield a finding for each clock that differs from the median clock by more than `SKEW` seconds.

    Each clock's offset is measured as an interval; a clock is reported only if the whole interval exceeds that limit.
    """
    bounds = {name: ahead(output) for name, output in outputs.items() if output.ok}
    if not bounds:
        return
    least, most = (sorted(side)[len(bounds) // 2] for side in zip(*bounds.values(), strict=True))
    for name, (at_least, at_most) in bounds.items():
        for seconds, direction in ((at_least - most, "ahead of"), (least - at_most, "behind")):
            if seconds > SKEW:
                evidence = f"{seconds:.0f} s {direction} the other hosts"
                yield Finding(name, "the clock is wrong", evidence, "start chronyd or ntpd, and check its state")
