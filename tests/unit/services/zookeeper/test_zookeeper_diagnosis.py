"""Why a ZooKeeper does not start: the findings for reports of members, and the reading of real files.

Most tests change single things on the model of a healthy member.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from local_host import PRESENT, LocalHost
from model_host import ModelHost
from zookeeper_payloads import PAYLOADS, recorded, site, site_in

from runbook.errors import HostUnreachable
from runbook.facts import Found, Unknown
from runbook.facts.disks import Disk, DiskSpace
from runbook.facts.listeners import ListeningSocket, ListeningSockets
from runbook.facts.logs import LogEnd, LogLines
from runbook.facts.processes import CommandLines, ProcessWords
from runbook.facts.system import SystemName, Uname
from runbook.findings import Finding
from runbook.remote.hosts import Output
from runbook.services.zookeeper.config import PROCESS, server_lines
from runbook.services.zookeeper.diagnose import diagnose
from runbook.services.zookeeper.report import MemberReport
from runbook.services.zookeeper.report import complaints as complaints_in
from runbook.site import Site

JAVA = f"java -cp /etc/zookeeper/conf:/usr/share/zookeeper.jar org.apache.zookeeper.server.quorum.{PROCESS} zoo.cfg"
LOGS = PAYLOADS / "zookeeper-3.8" / "logs"


DISK = DiskSpace("/", "xfs", 1 << 40, 0, 1 << 40, 10_000, 10_000)


def report_of(site: Site, host: ModelHost, name: str = "node3") -> MemberReport:
    return MemberReport.read(site, replace(host, name=name).facts())


class Member:
    """The third of three members, and its report."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.site = site_in(root)
        self.data = f"{root}/data"
        self.zoo_cfg = root / "conf/zoo.cfg"
        self.lines = [f"{key}={value}" for key, value in server_lines(self.site).items()]
        self.zoo_cfg.write_text("\n".join([f"dataDir={self.data}", "clientPort=2181", *self.lines, ""]))
        (root / "data/myid").write_text("3\n")
        shutil.copytree(PAYLOADS / "zookeeper-3.8" / "version-2", root / "data/version-2")

    @property
    def report(self) -> ModelHost:
        """The host of the stopped member, with the files below `root`."""
        host = ModelHost().mkdir(f"{self.root}/logs")
        for path in filter(Path.is_file, self.root.rglob("*")):
            host.write(str(path), path.read_bytes())
        host.given |= {Uname: SystemName("node3.example"), ListeningSockets: (), Disk: DISK}
        return host

    def changed(self, **values: Any) -> ModelHost:
        """Return the host with the things that are named changed; a list gives any number of them."""
        host, conf = self.report, f"{self.root}/conf"

        def several(key: str) -> list[Any]:
            value = values.get(key, [])
            return value if isinstance(value, list) else [value]

        def start(pid: int, command: str, **details: Any) -> None:
            host.run(pid, *command.split(), directory=conf, **details)

        def remove(prefix: str) -> None:
            host.files = {path: file for path, file in host.files.items() if not path.startswith(prefix)}

        for pid in several("pidfile"):
            host.write(f"{self.data}/zookeeper_server.pid", pid)
        if "runs" in values:
            start(int(values["runs"]), JAVA.replace("zoo.cfg", values.get("runswith", "zoo.cfg")))
        if "pidprocess" in values:
            start(int(values["pidfile"]), values["pidprocess"], in_container="pidcontained" in values)
        for port, pid, command in (line.split(" ", 2) for line in several("listen")):
            start(int(pid), command, in_container=pid == values.get("contained"))
            host.given[ListeningSockets] += (ListeningSocket("tcp", "*", int(port), {int(pid): "java"}),)
        for pid, path in map(str.split, several("neighbour")):
            start(int(pid), JAVA.replace("zoo.cfg", path))
            host.write(path, "")
        if "txns" in values:
            host.mkdir(values["txns"])
            host.write(str(self.zoo_cfg), f"{self.zoo_cfg.read_text()}dataLogDir={values['txns']}\n")
        for key, prefix in {"file": "version-2", "myid": "myid", "nodata": ""}.items():
            if key in values:
                remove(f"{self.data}/{prefix}")
        if "nocfg" in values:
            remove(str(self.zoo_cfg))
        for key, directory in {"file": self.data, "txnfile": values.get("txns")}.items():
            for name, content, owner in several(key):
                host.write(f"{directory}/version-2/{name}", content, owner=owner)
        for directory, content in (line.split(" ", 1) for line in several("myid")):
            host.write(f"{directory}/myid", content)
        texts = {"cfg": self.zoo_cfg, "dynamic": "/etc/zoo.cfg.dynamic", "hosts": "/etc/hosts"}
        for key, path in (texts | {"zookeeper_env": f"{conf}/zookeeper-env.sh"}).items():
            if key in values:
                host.write(str(path), "\n".join(several(key)).encode("latin-1"))
        if "complaint" in values:
            host.write(f"{self.root}/logs/zookeeper.log", "").given[LogEnd] = LogLines(tuple(several("complaint")))
        host.given[Disk] = values.get("disk", DISK)
        return host

    def with_cfg(self, text: str, **values: Any) -> ModelHost:
        """Return the host with another zoo.cfg."""
        return self.changed(cfg=text, **values)

    def findings(self, report: ModelHost, *serving: str, others: ModelHost | None = None) -> list[Finding]:
        """Return the findings about this member; `others` is the state of the other two."""
        reports = {name: report_of(self.site, others, name) for name in ("node1", "node2") if others}
        reports["node3"] = report_of(self.site, report)
        modes = dict(zip(serving, ("leader", "follower", "follower"), strict=False))
        return list(diagnose(self.site, reports, modes, {}).of("node3"))

    def read(self, shell: str = "dash") -> MemberReport:
        """Return the report from the real files, without the ZooKeepers and the ports of this machine."""
        facts = LocalHost(shell, self.root / "state").facts()
        facts.name = "node3"
        facts._answers |= {CommandLines(): Found(ProcessWords({})), ListeningSockets(): Found(())}
        return MemberReport.read(self.site, facts)

    def finding(self, report: ModelHost, *serving: str, others: ModelHost | None = None) -> Finding:
        (finding,) = self.findings(report, *serving, others=others)
        return finding

    def running(self, **values: Any) -> ModelHost:
        """Return the host of a member that runs."""
        return self.changed(runs="7", pidfile="7", **values)


QUORUM = ("node1", "node2")
ALL = (*QUORUM, "node3")


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Member:
    return Member(tmp_path_factory.mktemp("member"))


def test_a_healthy_member_has_no_findings(member: Member) -> None:
    ports = [f"2181 7 {JAVA}", f"3888 7 {JAVA}"]
    assert member.findings(member.running(listen=ports), *ALL) == []
    assert member.finding(member.report, *QUORUM).cause == "ZooKeeper does not run"


# processes and ports


def test_a_pid_file_without_a_process_is_stale(member: Member) -> None:
    finding = member.finding(member.changed(pidfile="4711"), *QUORUM)
    assert finding.cause == "stale pid file: its process is gone"
    assert "4711" in finding.evidence


def test_a_pid_file_of_another_process_is_stale(member: Member) -> None:
    finding = member.finding(member.changed(pidfile="4711", pidprocess="sleep 600"), *QUORUM)
    assert finding.cause == "stale pid file: another process now has that pid"
    assert "4711, which is `sleep 600`" in finding.evidence
    assert finding.hint.startswith(f"rm {member.data}/zookeeper_server.pid ")
    assert "do not run zkServer.sh stop" in finding.hint


@pytest.mark.parametrize("pidfile", [[], "4711", ""])
def test_a_running_zookeeper_without_its_pid_file(member: Member, pidfile: str | list[str]) -> None:
    finding = member.finding(member.changed(runs="7", pidfile=pidfile), *ALL)
    assert finding.cause == "the pid file does not name the running ZooKeeper"
    assert finding.hint == f"echo 7 > {member.data}/zookeeper_server.pid"


def test_a_port_that_another_process_uses(member: Member) -> None:
    ports = ["2181 99 python3 -m http.server 2181", "8080 5 java -jar marathon.jar"]
    finding = member.finding(member.changed(listen=ports, complaint="Address already in use"), *QUORUM)
    assert finding.cause == "another process uses its port"
    assert "pid 99 (python3 -m http.server 2181) listens at port 2181" in finding.evidence


def test_a_zookeeper_in_a_container_is_not_the_member(member: Member) -> None:
    finding = member.finding(member.changed(pidfile="8", pidprocess=JAVA, pidcontained="yes"), *QUORUM)
    assert (finding.hint[:3], "in a container" in finding.evidence) == ("rm ", True)
    finding = member.finding(member.changed(listen=f"2181 8 {JAVA}", contained="8"), *QUORUM)
    assert (finding.cause, "in a container" in finding.evidence) == ("another process uses its port", True)


def test_another_zookeeper_of_the_host_is_not_the_member(member: Member) -> None:
    finding = member.finding(member.changed(neighbour="8 /opt/kafka/zk.cfg", listen=f"2181 8 {JAVA}"), *QUORUM)
    assert (finding.cause, "/opt/kafka/zk.cfg" in finding.evidence) == ("another process uses its port", True)


def test_a_zookeeper_with_another_zoo_cfg(member: Member) -> None:
    finding = member.finding(member.running(runswith="other.cfg"), *ALL)
    assert finding.cause == "ZooKeeper runs with another zoo.cfg"
    assert "process 7 was started with other.cfg" in finding.evidence


def test_a_member_whose_own_name_is_the_loopback(member: Member) -> None:
    # only the name in zoo.cfg matters
    finding = member.finding(member.changed(hosts=["", "127.0.1.1 node3.example", "127.0.0.1 198.51.100.13"]), *ALL)
    assert finding.cause == "its own name resolves to a loopback address"
    assert "line 3 maps 198.51.100.13 to 127.0.0.1" in finding.evidence


def test_zookeeper_env_may_set_other_paths(member: Member) -> None:
    variables = ["ZOO_LOG_DIR=/var/log/zookeeper", "ZOOPIDFILE=/var/run/zookeeper/zookeeper_server.pid"]
    pids, logs = member.findings(member.changed(zookeeper_env=variables), *QUORUM)
    assert pids.cause == "zkServer.sh writes another pid file"
    assert f"ZOOPIDFILE=/var/run/zookeeper/zookeeper_server.pid, expected {member.data}" in pids.evidence
    assert pids.hint == "set zookeeper.pid_dir to /var/run/zookeeper"
    assert logs.hint == "set zookeeper.log_dir to /var/log/zookeeper"
    same = [f"ZOO_LOG_DIR={member.root}/logs/", f'ZOOPIDFILE="{member.data}/zookeeper_server.pid"']
    assert member.findings(member.changed(zookeeper_env=same), *ALL) == []


# myid


def test_a_missing_myid(member: Member) -> None:
    finding = member.finding(member.changed(myid=[]), *QUORUM)
    assert finding.cause == "myid is missing"
    assert f"echo 3 > {member.data}/myid" in finding.hint
    # where the document writes it (2.2.1)
    finding = member.finding(member.changed(myid=f"{member.root}/conf 3 "), *QUORUM)
    assert finding.cause == "myid is in the wrong directory"
    assert f"{member.root}/conf/myid contains 3, but ZooKeeper reads {member.data}/myid" in finding.evidence


@pytest.mark.parametrize(
    ("content", "evidence"),
    [
        ("1 ", "contains 1, the id of 198.51.100.11; expected 3"),
        ("9 ", "contains 9, the id of no member in zoo.cfg"),
        ("abc", "contains abc, the id of no member in zoo.cfg"),
        ("", "contains nothing"),
    ],
)
def test_a_wrong_myid(member: Member, content: str, evidence: str) -> None:
    finding = member.finding(member.changed(myid=f"{member.data} {content}"), *QUORUM)
    assert finding.cause == "myid is wrong"
    assert evidence in finding.evidence


# zoo.cfg


def test_a_missing_zoo_cfg(member: Member) -> None:
    assert member.finding(member.changed(nocfg="yes"), *QUORUM).cause == "zoo.cfg is missing"


@pytest.mark.parametrize(
    "rewrite",
    [
        lambda text, data: text.replace("\n", "\r\n"),
        lambda text, data: text.replace("\n", "  \t\n"),
        lambda text, data: text.replace("=", " = "),
        lambda text, data: text.replace("=", ": "),
        lambda text, data: text + "server.4=198.51.100.14:2888:3888:observer\ngroup.1=1:2:3\n",
        lambda text, data: text.replace(":3888", ":3888:participant;0.0.0.0:2181"),
        lambda text, data: text.replace(":3888\n", ":3888:participant;2181\n"),
    ],
)
def test_zoo_cfg_may_have_any_notation(member: Member, rewrite: Callable[[str, str], str]) -> None:
    assert member.findings(member.with_cfg(rewrite(member.zoo_cfg.read_text(), member.data)), *ALL) == []


def test_a_byte_order_mark_hides_the_first_setting(member: Member) -> None:
    text = member.zoo_cfg.read_text().replace("clientPort=2181\n", "")
    findings = member.findings(member.with_cfg(f"\xef\xbb\xbfclientPort=2181\n{text}"), *QUORUM)
    assert [finding.cause for finding in findings] == [
        "zoo.cfg begins with a byte order mark",
        "clientPort differs from the parameters",
    ]


def test_members_that_differ_are_listed(member: Member) -> None:
    text = member.zoo_cfg.read_text()
    other = text.replace("server.2=198.51.100.12", "server.2=198.51.100.99")
    finding = member.finding(member.with_cfg(other), *ALL, others=member.report)
    assert finding.cause == "the list of members is wrong"
    expected = "has server.2=198.51.100.99:2888:3888, expected 198.51.100.12:2888:3888 (as on node1, node2)"
    assert expected in finding.evidence
    fewer = text.replace("server.3=198.51.100.13:2888:3888\n", "") + "server.4=198.51.100.14:2888:3888\n"
    finding = member.finding(member.with_cfg(fewer), *QUORUM)
    assert "has no server.3; server.4=198.51.100.14:2888:3888, expected none" in finding.evidence


def test_members_may_be_in_a_dynamic_file(member: Member) -> None:
    path = "/etc/zoo.cfg.dynamic"
    static = f"dataDir={member.data}\ndynamicConfigFile={path}\n"
    dynamic = "\n".join(f"{line}:participant;0.0.0.0:2181" for line in member.lines)
    assert member.findings(member.with_cfg(static, dynamic=dynamic), *ALL) == []
    other = dynamic.replace("100.12", "100.99")
    finding = member.finding(member.with_cfg(static, dynamic=other), *ALL)
    assert finding.evidence.startswith(f"{path} has server.2=198.51.100.99")
    assert "reconfig" in finding.hint
    missing = member.with_cfg(static)
    assert member.finding(missing, *QUORUM).cause == "the dynamic file is missing"


# data


def file(
    name: str, size: int = 589, owner: str = "root", begin: str = "5a4b4c47", end: str = "0000000000"
) -> tuple[str, bytes, str]:
    """Return the name, content and owner of a data file whose first and last bytes are given in hex."""
    return name, (bytes.fromhex(begin).ljust(size - 5, b"x") + bytes.fromhex(end))[:size], owner


SNAPSHOT = file("snapshot.0", begin="5a4b534e", end="000000012f")


@pytest.mark.parametrize(
    ("values", "evidence"),
    [
        ({"file": [file("log.1", 0), SNAPSHOT]}, "log.1 is empty"),
        ({"file": [file("log.1", begin="67617262"), SNAPSHOT]}, "log.1 is not a transaction log"),
        ({"file": [file("snapshot.0", begin="5a4b534e")]}, "snapshot.0 is not a complete snapshot"),
        ({"file": [file("acceptedEpoch", 0), SNAPSHOT]}, "acceptedEpoch is empty"),
        ({"complaint": "java.io.IOException: CRC check failed"}, "CRC check failed"),
        ({"complaint": "No snapshot found, but there are log entries. x"}, "No snapshot found, but there are log"),
    ],
)
def test_damaged_data(member: Member, values: dict[str, Any], evidence: str) -> None:
    finding = member.finding(member.changed(**values), *QUORUM)
    assert finding.cause == "the data on disk are damaged"
    assert evidence in finding.evidence
    assert f"mv {member.data}/version-2 {member.data}/version-2.damaged" in finding.hint
    assert finding.hint.startswith("the others have a quorum")
    alone = member.finding(member.changed(**values))
    assert alone.hint.startswith("no quorum serves, so this may be the only copy")


def test_standalone_servers_are_no_quorum_to_copy_data_from(member: Member) -> None:
    report = member.changed(complaint="java.io.IOException: CRC check failed")
    modes = dict.fromkeys(QUORUM, "standalone")
    (finding,) = diagnose(member.site, {"node3": report_of(member.site, report)}, modes, {}).of("node3")
    assert finding.hint.startswith("no quorum serves")


def test_the_hint_moves_the_directory_with_the_damage(member: Member) -> None:
    apart = {"txns": "/txns"}
    finding = member.finding(member.changed(file=SNAPSHOT, txnfile=file("log.1", 0), **apart), *QUORUM)
    assert finding.evidence == "log.1 is empty (in /txns/version-2)"
    assert ("mv /txns/version-2 " in finding.hint, member.data in finding.hint) == (True, False)
    # ZooKeeper does not start from logs without a snapshot
    finding = member.finding(member.changed(file=file("snapshot.0", 0), txnfile=file("log.1"), **apart), *QUORUM)
    assert ("mv /txns/version-2 " in finding.hint, f"mv {member.data}/version-2 " in finding.hint) == (True, True)


def test_one_intact_snapshot_is_enough(member: Member) -> None:
    report = member.changed(file=[file("snapshot.1", 0), SNAPSHOT, file("log.1")])
    assert member.finding(report, *QUORUM).cause == "ZooKeeper does not run"


@pytest.mark.parametrize(
    ("values", "cause", "evidence"),
    [
        ({"nodata": "yes"}, "the data directory is missing", "does not exist"),
        ({"file": [SNAPSHOT, file("log.1", owner="zookeeper")]}, "data files have different owners", "root, zookeeper"),
        ({"disk": replace(DISK, available=2 << 20)}, "the disk is full", "2 MB free"),
        ({"disk": replace(DISK, free_inodes=3)}, "the disk is full", "3 inodes free"),
    ],
)
def test_directories_and_disks(member: Member, values: dict[str, Any], cause: str, evidence: str) -> None:
    # the directories for data and logs are on the same disk
    findings = member.findings(member.changed(**values), *ALL)
    (finding,) = [finding for finding in findings if f"{member.root}/logs" not in finding.evidence]
    assert (finding.cause, evidence in finding.evidence) == (cause, True)


def test_logs_and_snapshots_in_the_wrong_directory_are_found_without_a_log(member: Member) -> None:
    report = member.changed(txns="/txns")
    finding = member.finding(report, *QUORUM)
    assert finding.cause == "transaction logs are in the snapshots' directory"
    assert f"log.100000001 in {member.data}/version-2" in finding.evidence


# logs


@pytest.fixture(scope="module")
def complaints(tmp_path_factory: pytest.TempPathFactory) -> Mapping[str, list[str]]:
    """The warnings in each recorded log, by case."""
    found = {}
    for case in {path.stem for path in LOGS.iterdir()}:
        directory = tmp_path_factory.mktemp(case)
        for path in LOGS.glob(f"{case}.*"):
            shutil.copy(path, directory / f"zookeeper-root-server-node3{path.suffix}")
        found[case] = list(complaints_in(LocalHost("dash", directory).facts(), str(directory)))
    return found


@pytest.mark.parametrize(
    ("case", "cause", "hint"),
    [
        ("own-address-elsewhere", "its own server line has an address that the host does not have", "correct the addr"),
        ("bad-server-line", "zoo.cfg is invalid", "correct zoo.cfg"),
        ("no-java", "Java is missing", "install Java"),
        ("port-taken", "another process uses its port", "the port is free now"),
        ("snapshots-folder-has-logs", "transaction logs are in the snapshots' directory", "/data/version-2/log.* "),
        ("logs-folder-has-snapshots", "snapshots are in the transaction logs' directory", "/version-2/snapshot.* "),
        ("no-such-id", "no server line has its id", "apply sections 2.2.1 and 2.2.2"),
        ("myid-blank", "myid is not a number", "without blanks"),
        ("epochs", "the files on disk do not match each other", "copy version-2; then"),
        ("members-beside-dynamic", "zoo.cfg has members beside dynamicConfigFile", "remove the lines server.N"),
        ("not-in-a-group", "the groups of zoo.cfg do not contain each voting member once", "correct group.N"),
        ("observers-alone", "there are observers and too few voting members", "at least two members"),
        ("permission", "ZooKeeper has no access to its files", "chown -R"),
        ("log-crc", "the data on disk are damaged", "a quorum"),
        ("no-snapshot", "the data on disk are damaged", "snapshot.trust.empty"),
    ],
)
def test_recorded_logs_explain_more_than_a_stale_pid_file(
    member: Member, complaints: Mapping[str, list[str]], case: str, cause: str, hint: str
) -> None:
    finding = member.finding(member.changed(complaint=complaints[case], pidfile="4711"), *QUORUM)
    assert finding.cause == cause
    assert hint in finding.hint
    assert finding.evidence.startswith("log: ")


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        # BinaryInputArchive.checkLength of 3.4.6 and 3.8; the second is of InvalidSnapshotTest
        ("java.io.IOException: Unreasonable length = 4194304", "a record on disk is longer than jute.maxbuffer"),
        ("java.io.IOException: Unreasonable length = 977468229", "the data on disk are damaged"),
        ("java.io.IOException: Unreasonable length = -17", "the data on disk are damaged"),
        # QuorumPeerConfig.parseProperties of 3.4.6
        ("java.lang.IllegalArgumentException: dataLogDir /srv/x is missing.", "a data directory is missing"),
        ("java.io.FileNotFoundException: /x/log.1 (Permission denied)", "ZooKeeper has no access to its files"),
        ("java.io.IOException: No space left on device", "the disk was full"),
        ("java.lang.UnsupportedClassVersionError: org/apache/zookeeper", "Java is too old for this ZooKeeper"),
        ("Error: Could not find or load main class org.apache.zookeeper.x", "Java does not find ZooKeeper's classes"),
        # QuorumPeerConfig, QuorumPeerMain, ServerCnxnFactory and Learner of 3.8.4
        ("java.lang.IllegalArgumentException: initLimit is not set", "zoo.cfg lacks a required setting"),
        ("java.lang.IllegalArgumentException: Missing election port for server: 2", "a server line has wrong ports"),
        ("Could not configure server because SASL configuration did not", "ZooKeeper cannot log in with its JAAS file"),
        ("java.io.IOException: Cannot boot MetricsProvider org.x", "the metrics provider does not start"),
        ("Not able to truncate the log 0x100000002", "its transaction log cannot be brought to the leader's state"),
        ("Invalid maximum heap size: -Xmx1Q", "Java refuses its options"),
        ("AdminServer$AdminServerException: Problem starting AdminServer", "the port of the AdminServer is in use"),
    ],
)
def test_documented_log_lines(member: Member, line: str, cause: str) -> None:
    assert member.finding(member.changed(complaint=line), *QUORUM).cause == cause


def test_the_complaints_are_the_warnings_since_the_last_start(tmp_path: Path) -> None:
    logs = recorded("zookeeper-3.8/logs/log-crc.log") + recorded("zookeeper-3.8/logs/bad-server-line.log")
    (tmp_path / "zookeeper-root-server-node3.log").write_text(logs)
    output = "\n".join(complaints_in(LocalHost("dash", tmp_path).facts(), str(tmp_path)))
    assert "CRC" not in output
    assert "Invalid config, exiting abnormally" in output


# members that run and do not serve


@pytest.mark.parametrize(
    ("line", "cause", "hint"),
    [
        # Follower.followLeader and Learner.registerWithLeader of 3.4.6
        (
            "java.io.IOException: Error: Epoch of leader is lower",
            "the leader's history is older than its own",
            "do not remove its data",
        ),
        (
            "java.io.IOException: Leaders epoch, 3 is less than accepted epoch, 5",
            "the leader's history is older than its own",
            "do not remove its data",
        ),
        ("unresolved", "a host name in a server line cannot be resolved", "getent hosts NAME"),
        ("no-channel", "members cannot reach each other", "open ports 2888 and 3888"),
    ],
)
def test_a_running_member_that_does_not_serve(
    member: Member, complaints: Mapping[str, list[str]], line: str, cause: str, hint: str
) -> None:
    report = member.running(complaint=complaints.get(line, [line]))
    finding = member.finding(report, *QUORUM, others=member.running())
    assert (finding.cause, hint in finding.hint) == (cause, True)


def test_too_few_running_members(member: Member) -> None:
    assert member.finding(member.running()).cause == "too few members run"


# clocks


NOW = 1_780_000_000.0


def clock(ahead: float, asked: float = 0.0, took: float = 0.2) -> Output:
    """The output of a host whose clock is ahead by some seconds, asked after NOW and answering within `took`."""
    looked = NOW + asked + took / 2 + ahead
    return Output(f"first={looked}\nlast={looked}", "", 0, sent=NOW + asked, received=NOW + asked + took)


def wrong_clocks(**outputs: Output) -> dict[str, str]:
    findings = diagnose(site(), {}, dict.fromkeys(outputs, "follower"), outputs)
    return {finding.subject: finding.evidence for finding in findings if finding.cause == "the clock is wrong"}


@pytest.mark.parametrize(("ahead", "text"), [(-3600, "3600 s behind"), (3600, "3600 s ahead of"), (-6, "6 s behind")])
def test_a_clock_that_differs_from_the_others(ahead: float, text: str) -> None:
    clocks = wrong_clocks(node1=clock(0), node2=clock(0), node3=clock(ahead))
    assert clocks == {"node3": f"{text} the other hosts"}


def test_late_answers_do_not_make_a_clock_wrong() -> None:
    assert wrong_clocks(node1=clock(0), node2=clock(0), node3=clock(0, asked=25.0)) == {}
    assert wrong_clocks(node1=clock(0), node2=clock(0), node3=clock(0, took=50.0)) == {}
    assert wrong_clocks(node1=clock(0, took=50.0), node2=clock(0, took=40.0), node3=clock(0)) == {}
    late = clock(-60, asked=25.0, took=50.0)  # it read its clock at any time within these 50 s
    assert wrong_clocks(node1=clock(0), node2=clock(0), node3=late) == {"node3": "35 s behind the other hosts"}


def test_a_host_without_a_report_is_a_finding() -> None:
    lost = Unknown("", HostUnreachable("node1 cannot be reached: No route to host", "check the network"))
    (finding,) = diagnose(site(), {"node1": lost}, {}, {})
    assert (finding.subject, finding.hint) == ("node1", "check the network")


def test_a_part_that_cannot_be_read_hides_no_other(member: Member) -> None:
    causes = [finding.cause for finding in member.findings(member.changed(disk=Unknown("it hangs"), myid=[]), *QUORUM)]
    assert causes == ["myid is missing", "a part of the member could not be read"]


def test_a_member_whose_processes_are_unknown_is_not_called_stopped(member: Member) -> None:
    host = member.report
    host.given[CommandLines] = Unknown("it hangs")
    assert member.finding(host, *QUORUM).evidence == "could not ask /proc: it hangs"


# real files


@pytest.fixture
def fresh(tmp_path: Path) -> Member:
    return Member(tmp_path)


@pytest.mark.parametrize("shell", PRESENT)
def test_files_are_read_however_they_are_written(fresh: Member, shell: str) -> None:
    """The data directory is a link, members are in a dynamic file, transaction logs elsewhere."""
    (fresh.root / "link").symlink_to(fresh.data)
    (fresh.root / "txns/version-2").mkdir(parents=True)
    (fresh.root / "txns/version-2/log.5").write_bytes(b"")
    (fresh.root / "conf/dynamic").write_text("\n".join(fresh.lines))
    settings = (
        f"dataDir = {fresh.data}/../link\r\ndataLogDir={fresh.root}/txns\ndynamicConfigFile={fresh.root}/conf/dynamic"
    )
    fresh.zoo_cfg.write_text(f"clientPort: 2181 \n{settings}\n")
    (fresh.root / "data/zookeeper_server.pid").write_text("1\n")
    (fresh.root / "conf/zookeeper-env.sh").write_text(
        "export JAVA_HOME=/usr/jdk64\n  export ZOO_LOG_DIR=/x\n#ZOOPIDFILE=/x\n"
    )
    report = fresh.read(shell)
    findings = diagnose(fresh.site, {"node3": report}, dict.fromkeys(ALL, "follower"), {})
    stale = "stale pid file: another process now has that pid"
    assert stale in [finding.cause for finding in findings]
    assert [(finding.cause, finding.evidence.partition(" (")[0]) for finding in findings if finding.cause != stale] == [
        (
            "ZooKeeper logs to another directory",
            f"{fresh.root}/conf/zookeeper-env.sh has ZOO_LOG_DIR=/x, expected {fresh.root}/logs",
        ),
        ("the data on disk are damaged", "log.5 is empty"),
    ]
    assert report.noted_pid == "1"


@pytest.fixture
def started(fresh: Member) -> Iterator[Callable[[str], str]]:
    """Start a process that looks like a ZooKeeper with this zoo.cfg, and return the evidence of the findings."""
    processes = []

    def start(zoo_cfg: str) -> str:
        command = ["sh", "-c", "sleep 60; :", PROCESS, zoo_cfg]
        processes.append(subprocess.Popen(command, cwd=fresh.root, start_new_session=True))
        (fresh.root / "data/zookeeper_server.pid").write_text(str(processes[-1].pid))
        findings = diagnose(fresh.site, {"node3": fresh.read()}, dict.fromkeys(ALL, "follower"), {})
        return "\n".join(finding.evidence for finding in findings)

    yield start
    for process in processes:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def test_the_report_shows_with_which_zoo_cfg_a_process_runs(started: Callable[[str], str]) -> None:
    assert "was started with" not in started("conf/zoo.cfg")
    assert "was started with other.cfg," in started("other.cfg")


def test_a_command_in_a_hint_keeps_a_path_with_a_blank_whole(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runbook.services.zookeeper.diagnose.pid_file", lambda site: "/srv/zk data/pid")
    finding = member.finding(member.changed(pidfile="4711", pidprocess="sleep 600"), *QUORUM)
    assert finding.hint.startswith("rm '/srv/zk data/pid' ")
