"""Why a ZooKeeper does not start: the findings for reports of members, and the reading of real files.

Most tests change single things on the model of a healthy member.
"""

import os
import re
import shutil
import signal
import subprocess
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from runbook.cluster.causes import Area
from runbook.cluster.causes.diagnosis import find_causes
from runbook.hosts.facts import Found, Missing, Unknown
from runbook.hosts.facts.containers import RunningContainers
from runbook.hosts.facts.files import FileEnds
from runbook.hosts.facts.listeners import ListeningSocket, ListeningSockets
from runbook.hosts.facts.logs import LogEnd, LogLines
from runbook.hosts.facts.processes import CommandLines, ProcessWords
from runbook.hosts.facts.reaching import ConnectionFault
from runbook.hosts.facts.system import ProgramPath, SystemName, Uname
from runbook.hosts.facts.users import DeniedPaths
from runbook.services.common.rules.guarded import refused_apply, refused_start
from runbook.services.zookeeper.client import parse_srvr
from runbook.services.zookeeper.config import PROCESS, server_lines
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember
from runbook.services.zookeeper.questions import divergence, member_loads, zookeeper_ensemble
from runbook.services.zookeeper.report import complaints as complaints_in
from runbook.services.zookeeper.rules import configuration, data, process
from runbook.views.findings import Finding, Severity
from tests.support.hosts.local import PRESENT, LocalHost
from tests.support.models.cluster import ModelCluster
from tests.support.models.host import ModelHost, on_models
from tests.support.paths import PAYLOADS
from tests.support.recorded.zookeeper import recorded, site_in

JAVA = f"java -cp /etc/zookeeper/conf:/usr/share/zookeeper.jar org.apache.zookeeper.server.quorum.{PROCESS} zoo.cfg"
LOGS = PAYLOADS / "zookeeper-3.8" / "logs"


STATS = replace(parse_srvr(recorded("zookeeper-3.8/leader.srvr.txt")), znodes=100)


def reported(modes: Mapping[str, str], running: Collection[str] = ()) -> Ensemble:
    """Return the ensemble in which the members of `modes` serve, and those of `running` answer without serving."""
    members = [EnsembleMember(name, runs=name in running, problem="it does not serve") for name in ALL]
    count = len(modes) - 1
    serving = {
        name: EnsembleMember(name, replace(STATS, mode=mode), True, count, count) for name, mode in modes.items()
    }
    return Ensemble(tuple(serving.get(member.host, member) for member in members))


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
        host.given |= {Uname: SystemName("node3.example"), ListeningSockets: (), ProgramPath: "/usr/bin/java"}
        host.write(f"{self.site.zookeeper.home}/bin/zkServer.sh", "", mode=0o755)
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
            if "pidfile" not in values:  # a start that fails leaves its pid file
                host.write(f"{self.data}/zookeeper_server.pid", "4711")
            host.write(f"{self.root}/logs/zookeeper.log", "").given[LogEnd] = LogLines(tuple(several("complaint")))
        return host

    def with_cfg(self, text: str, **values: Any) -> ModelHost:
        """Return the host with another zoo.cfg."""
        return self.changed(cfg=text, **values)

    def cluster(self, report: ModelHost, modes: Mapping[str, str], others: ModelHost | None = None) -> ModelCluster:
        """Return the cluster of this member; `others` is the state of the other two."""
        hosts = dict.fromkeys(QUORUM, others or self.report) | {"node3": report}
        running = [name for name, host in hosts.items() if isinstance(host, ModelHost) and 7 in host.processes]
        return ModelCluster(self.site, hosts, {zookeeper_ensemble: reported(modes, running), member_loads: {}})

    def findings(self, report: ModelHost, *serving: str, others: ModelHost | None = None) -> list[Finding]:
        """Return the roots and risks of this member. That it is stopped or was killed counts only if that is all."""
        modes = dict(zip(serving, ("leader", "follower", "follower"), strict=False))
        if "node3" in serving and not report.processes:
            report = replace(report).run(7, *JAVA.split(), directory=f"{self.root}/conf")
            report.write(f"{self.data}/zookeeper_server.pid", "7")
        diagnosis = find_causes(self.cluster(report, modes, others), [Area.ZOOKEEPER], ["node3"])
        findings = [item for item in (*diagnosis.roots, *diagnosis.risks) if item.subject == "node3"]
        return [item for item in findings if item.id not in ("daemon.stopped", "daemon.killed")] or findings

    def read(self, shell: str = "dash") -> list[Finding]:
        """Return the findings about the real files, without the ZooKeepers and the ports of this machine."""
        facts = LocalHost(shell, self.root / "state").facts()
        facts.name = "node3"
        facts._answers |= {
            CommandLines(): Found(ProcessWords({})),
            ListeningSockets(): Found(()),
            RunningContainers(): Missing(),
        }
        cluster = self.cluster(facts, dict.fromkeys(ALL, "follower"))
        rules = (process.pid_file_of, process.paths, configuration.zoo_cfg, configuration.myid, data.data_files)
        return [finding for rule in rules for finding in cluster.found(rule, "node3")]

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
    assert member.finding(member.report, *QUORUM).id == "daemon.stopped"


def test_a_member_that_serves_without_files_is_named(member: Member) -> None:
    finding = member.finding(member.running(file=[]), *ALL)
    assert (finding.id, finding.severity) == ("zookeeper.data-gone", Severity.WARNING)
    assert "copies the leader's data" in finding.hint


# processes and ports


def test_a_pid_file_without_a_process_is_stale(member: Member) -> None:
    finding = member.finding(member.changed(pidfile="4711"), *QUORUM)
    assert finding.id == "daemon.killed"
    assert "4711" in finding.evidence


def test_a_pid_file_of_another_process_is_stale(member: Member) -> None:
    finding = member.finding(member.changed(pidfile="4711", pidprocess="sleep 600"), *QUORUM)
    assert finding.cause == "stale pid file: another process now has that pid"
    assert "4711, which is `sleep 600`" in finding.evidence
    assert finding.command.startswith(f"rm {member.data}/zookeeper_server.pid && ")
    assert "do not run zkServer.sh stop" in finding.hint


@pytest.mark.parametrize("pidfile", [[], "4711", ""])
def test_a_running_zookeeper_without_its_pid_file(member: Member, pidfile: str | list[str]) -> None:
    finding = member.finding(member.changed(runs="7", pidfile=pidfile), *ALL)
    assert finding.cause == "the pid file does not name the running ZooKeeper"
    assert finding.command == f"echo 7 > {member.data}/zookeeper_server.pid"


def test_a_port_that_another_process_uses(member: Member) -> None:
    ports = ["2181 99 python3 -m http.server 2181", "8080 5 java -jar marathon.jar"]
    finding = member.finding(member.changed(listen=ports, complaint="Address already in use"), *QUORUM)
    assert finding.cause == "another process uses the port of the daemon"
    assert "pid 99 (python3 -m http.server 2181) listens at port 2181" in finding.evidence


def test_a_zookeeper_in_a_container_is_not_the_member(member: Member) -> None:
    finding = member.finding(member.changed(pidfile="8", pidprocess=JAVA, pidcontained="yes"), *QUORUM)
    assert (finding.command[:3], "in a container" in finding.evidence) == ("rm ", True)
    finding = member.finding(member.changed(listen=f"2181 8 {JAVA}", contained="8"), *QUORUM)
    assert (finding.cause, "in a container" in finding.evidence) == (
        "another process uses the port of the daemon",
        True,
    )


def test_another_zookeeper_of_the_host_is_not_the_member(member: Member) -> None:
    finding = member.finding(member.changed(neighbour="8 /opt/kafka/zk.cfg", listen=f"2181 8 {JAVA}"), *QUORUM)
    assert (finding.cause, "/opt/kafka/zk.cfg" in finding.evidence) == (
        "another process uses the port of the daemon",
        True,
    )
    assert "kill" not in finding.command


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
    assert pids.id == "zookeeper.other-path"
    assert f"ZOOPIDFILE=/var/run/zookeeper/zookeeper_server.pid, expected {member.data}" in pids.evidence
    assert pids.hint == "set zookeeper.pid_dir to /var/run/zookeeper"
    assert logs.hint == "set zookeeper.log_dir to /var/log/zookeeper"
    same = [f"ZOO_LOG_DIR={member.root}/logs/", f'ZOOPIDFILE="{member.data}/zookeeper_server.pid"']
    assert member.findings(member.changed(zookeeper_env=same), *ALL) == []


# myid


def test_a_missing_myid(member: Member) -> None:
    finding = member.finding(member.changed(myid=[]), *QUORUM)
    assert finding.cause == "myid is missing"
    assert f"echo 3 > {member.data}/myid && " in finding.command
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
    also_wrong = member.with_cfg(text.replace("server.2=198.51.100.12", "server.2=198.51.100.98"))
    assert "(as on" not in member.finding(member.with_cfg(other), *ALL, others=also_wrong).evidence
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
    assert f"mv -T {member.data}/version-2 {member.data}/version-2.damaged" in finding.command
    assert finding.hint.startswith("the others have a quorum")
    alone = member.finding(member.changed(**values))
    assert alone.hint.startswith("no quorum serves without it, so this may be the only copy")
    assert alone.command.startswith("ls ")


def test_standalone_servers_are_no_quorum_to_copy_data_from(member: Member) -> None:
    report = member.changed(complaint="java.io.IOException: CRC check failed")
    modes = dict.fromkeys(QUORUM, "standalone")
    (finding,) = member.cluster(report, modes).found(data.data_files, "node3")
    assert finding.hint.startswith("no quorum serves")


def test_the_hint_moves_the_directory_with_the_damage(member: Member) -> None:
    apart = {"txns": "/txns"}
    finding = member.finding(member.changed(file=SNAPSHOT, txnfile=file("log.1", 0), **apart), *QUORUM)
    assert finding.evidence == "log.1 is empty (in /txns/version-2)"
    assert ("mv -T /txns/version-2 " in finding.command, member.data in finding.command) == (True, False)
    # ZooKeeper does not start from logs without a snapshot
    finding = member.finding(member.changed(file=file("snapshot.0", 0), txnfile=file("log.1"), **apart), *QUORUM)
    assert all(f"mv -T {store}/version-2 " in finding.command for store in ("/txns", member.data))


def test_one_intact_snapshot_is_enough(member: Member) -> None:
    report = member.changed(file=[file("snapshot.1", 0), SNAPSHOT, file("log.1")])
    assert member.finding(report, *QUORUM).id == "daemon.stopped"


@pytest.mark.parametrize(
    ("values", "cause", "evidence"),
    [
        ({"nodata": "yes"}, "a data directory is missing", "does not exist"),
        ({"file": [SNAPSHOT, file("log.1", owner="zookeeper")]}, "data files have different owners", "root, zookeeper"),
    ],
)
def test_directories_and_owners(member: Member, values: dict[str, Any], cause: str, evidence: str) -> None:
    finding = member.finding(member.changed(**values), *QUORUM)
    assert (finding.cause, evidence in finding.evidence) == (cause, True)


def test_logs_and_snapshots_in_the_wrong_directory_are_found_without_a_log(member: Member) -> None:
    report = member.changed(txns="/txns", pidfile="4711")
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
        ("port-taken", "another process used its port when it started", "the port is free now"),
        ("snapshots-folder-has-logs", "transaction logs are in the snapshots' directory", "move log.* from "),
        ("logs-folder-has-snapshots", "snapshots are in the transaction logs' directory", "move snapshot.* from "),
        ("no-such-id", "no server line has the id in myid", "write myid and the server lines"),
        ("myid-blank", "myid is not a number", "without blanks"),
        ("epochs", "the files on disk do not match each other", "copy version-2; then"),
        ("members-beside-dynamic", "zoo.cfg has both server lines and dynamicConfigFile", "remove the lines server.N"),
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
        ("java.io.IOException: No space left on device", "the daemon could not write to a disk"),
        ("java.lang.UnsupportedClassVersionError: org/apache/zookeeper", "Java is too old for the daemon"),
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


TOO_LONG = "java.io.IOException: Unreasonable length = 6584954"


@pytest.mark.parametrize(
    ("logs", "named"), [(("1", "f"), "in DATA/log.f"), (("1", "f", "11"), "in one of DATA/log.f, DATA/log.11")]
)
def test_an_unreadable_record_is_in_the_logs_that_a_start_replays(member: Member, logs: list[str], named: str) -> None:
    store = member.root / "data/version-2"
    shutil.rmtree(store)
    store.mkdir()
    (store / "snapshot.10").write_bytes(b"ZKSN\0\0\0\1/")
    for zxid in logs:
        (store / f"log.{zxid}").write_bytes(b"ZKLG")
    finding = member.finding(member.changed(complaint=TOO_LONG, pidfile="4711"), *QUORUM)
    assert finding.id == "zookeeper.record-too-long"
    assert finding.evidence.endswith(named.replace("DATA", str(store)))
    assert "one member at a time" in finding.hint
    assert finding.command.startswith(f"mv -T {store} ")


def test_an_unreadable_record_is_not_moved_aside_without_a_quorum(member: Member) -> None:
    finding = member.finding(member.changed(complaint=TOO_LONG, pidfile="4711"))
    assert "may be the only copy" in finding.hint
    assert "mv " not in finding.command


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
        ("unresolved", "a host name in zoo.cfg cannot be resolved", "getent hosts NAME"),
    ],
)
def test_a_running_member_that_does_not_serve(
    member: Member, complaints: Mapping[str, list[str]], line: str, cause: str, hint: str
) -> None:
    report = member.running(complaint=complaints.get(line, [line]))
    finding = member.finding(report, *QUORUM, others=member.running())
    assert (finding.cause, hint in finding.hint) == (cause, True)


def test_too_few_running_members(member: Member) -> None:
    cluster = member.cluster(member.running(), {})
    cluster.models |= {name: member.changed(myid=f"{member.data} {name[-1]}") for name in QUORUM}
    diagnosis = find_causes(cluster, [Area.ZOOKEEPER])
    assert [(root.subject, root.id) for root in diagnosis.roots] == [(name, "daemon.stopped") for name in QUORUM]
    for (lost,) in diagnosis.roots.values():
        assert (lost.id, lost.evidence) == ("zookeeper.no-quorum", "answering: node3; a quorum needs 2 of 3 voters")


def test_members_that_cannot_reach_each_other(member: Member, complaints: Mapping[str, list[str]]) -> None:
    report = member.running(complaint=complaints["no-channel"], listen=f"3888 7 {JAVA}")
    others = member.running()
    assert member.finding(report, *QUORUM, others=others).id == "zookeeper.not-serving"
    others.given[ConnectionFault("198.51.100.13", 3888)] = "no answer"
    finding = member.finding(report, *QUORUM, others=others)
    assert (finding.id, "open port 3888 of node3 for node1, node2" in finding.hint) == ("daemon.unreachable", True)
    assert member.findings(report, *ALL, others=others) == [], "ZooKeeper logs each attempt, so none is made"


def test_a_member_that_runs_alone(member: Member) -> None:
    modes = {"node1": "leader", "node2": "follower", "node3": "standalone"}
    diagnosis = find_causes(member.cluster(member.running(), modes, member.running()), [Area.ZOOKEEPER], ["node3"])
    assert [(finding.subject, finding.id) for finding in diagnosis] == [("node3", "zookeeper.standalone")]


def test_an_unknown_ending_is_shown_by_its_last_error(member: Member) -> None:
    finding = member.finding(member.changed(complaint="2026-01-01 - ERROR [main] - it is odd"), *QUORUM)
    assert (finding.id, finding.evidence.endswith("it is odd")) == ("daemon.failed", True)


def test_what_would_break_the_next_start_of_a_serving_member_is_a_warning(member: Member) -> None:
    finding = member.finding(member.running(myid=[]), *ALL)
    assert (finding.severity, finding.command) == (Severity.WARNING, f"echo 3 > {member.data}/myid")


def test_data_that_the_user_of_the_unit_may_not_write(member: Member) -> None:
    host = member.report.unit("zookeeper", user="zk")
    host.given[DeniedPaths] = lambda fact: fact.written if fact.user == "zk" else ()
    finding = member.finding(host, *QUORUM)
    assert finding.evidence == f"zk has no access to {member.data}/version-2 (owner root, mode 755)"
    assert re.fullmatch("chown -R zk .* && systemctl start zookeeper", finding.command)


def test_a_stopped_member_without_java(member: Member) -> None:
    host = member.report
    host.given[ProgramPath] = None
    assert member.finding(host, *QUORUM).id == "daemon.java-missing"


# what cannot be read


def test_a_part_that_cannot_be_read_hides_no_other(member: Member) -> None:
    host = member.changed(myid=[])
    host.given[FileEnds] = Unknown("it hangs")
    cluster = member.cluster(host, {"node1": "leader", "node2": "follower"})
    diagnosis = find_causes(cluster, [Area.ZOOKEEPER], ["node3"])
    assert next(iter(diagnosis)).cause == "myid is missing"
    assert "data files" not in diagnosis.ruled_out[Area.ZOOKEEPER]


def test_a_member_whose_processes_are_unknown_is_not_called_stopped(member: Member) -> None:
    host = member.report
    host.given[CommandLines] = Unknown("it hangs")
    symptom, unread = member.findings(host, *QUORUM)
    assert (symptom.id, unread.evidence.endswith(": could not ask /proc: it hangs")) == ("zookeeper.not-serving", True)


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
    findings = fresh.read(shell)
    stale = "stale pid file: another process now has that pid"
    assert stale in [finding.cause for finding in findings]
    assert [(finding.cause, finding.evidence.partition(" (")[0]) for finding in findings if finding.cause != stale] == [
        (
            "the pid file or log directory in zookeeper-env.sh differs from the parameters",
            f"{fresh.root}/conf/zookeeper-env.sh has ZOO_LOG_DIR=/x, expected {fresh.root}/logs",
        ),
        ("the data on disk are damaged", "log.5 is empty"),
    ]
    assert "zookeeper_server.pid contains 1, " in findings[0].evidence


@pytest.fixture
def started(fresh: Member) -> Iterator[Callable[[str], str]]:
    """Start a process that looks like a ZooKeeper with this zoo.cfg, and return the evidence of the findings."""
    processes = []

    def start(zoo_cfg: str) -> str:
        command = ["sh", "-c", "sleep 60; :", PROCESS, zoo_cfg]
        processes.append(subprocess.Popen(command, cwd=fresh.root, start_new_session=True))
        (fresh.root / "data/zookeeper_server.pid").write_text(str(processes[-1].pid))
        findings = fresh.read()
        return "\n".join(finding.evidence for finding in findings)

    yield start
    for child in processes:
        os.killpg(child.pid, signal.SIGKILL)
        child.wait()


def test_the_report_shows_with_which_zoo_cfg_a_process_runs(started: Callable[[str], str]) -> None:
    assert "was started with" not in started("conf/zoo.cfg")
    assert "was started with other.cfg," in started("other.cfg")


def test_a_command_in_a_hint_keeps_a_path_with_a_blank_whole(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runbook.services.zookeeper.rules.process.pid_file", lambda site: "/srv/zk data/pid")
    finding = member.finding(member.changed(pidfile="4711", pidprocess="sleep 600"), *QUORUM)
    assert finding.command.startswith("rm '/srv/zk data/pid' ")


# starts that could do harm


def test_an_empty_member_is_started_only_while_the_others_have_a_quorum(member: Member) -> None:
    wiped = member.changed(file=[], myid=[]).mkdir(member.data)
    assert "zkServer.sh start" in member.finding(wiped, *QUORUM).command
    alone = member.finding(wiped)
    assert "empty ones can form a quorum" in alone.hint
    assert "runbook plan" in alone.command


def test_chapter_1_is_offered_only_if_it_would_not_fail_for_another_member(member: Member) -> None:
    assert member.finding(member.report, *QUORUM).command.startswith("runbook apply")
    assert member.finding(member.report).command.endswith("zkServer.sh start")


@pytest.fixture
def guarded(member: Member, monkeypatch: pytest.MonkeyPatch) -> Callable[[ModelHost], dict[str, Finding]]:
    """Return the findings about a stopped member by their ids. The guard of chapter 1 judges its start."""

    def findings(host: ModelHost) -> dict[str, Finding]:
        modes = {"node1": "leader", "node2": "follower"}
        with member.cluster(host.unit("zookeeper"), modes) as cluster:
            cluster.patience, cluster.derived = None, {refused_start}
            on_models(monkeypatch, cluster.models.get)
            monkeypatch.setattr(zookeeper_ensemble, "ask", lambda _: reported(modes))
            return {item.id: item for item in find_causes(cluster, [Area.ZOOKEEPER], ["node3"])}

    return findings


def test_a_member_with_the_id_of_another_is_started_only_with_its_own(member: Member, guarded: Callable) -> None:
    findings = guarded(member.changed(myid=f"{member.data} 1"))
    assert "myid is 1, expected 3" in findings["daemon.stopped"].hint
    assert findings["daemon.stopped"].command.startswith("runbook plan")
    assert findings["zookeeper.myid-wrong"].command.endswith("/myid && systemctl start zookeeper")


def test_a_member_that_would_serve_standalone_is_not_started(member: Member, guarded: Callable) -> None:
    stopped = guarded(member.with_cfg(f"dataDir={member.data}\nclientPort=2181\n"))["daemon.stopped"]
    assert "differs from the parameters in server.1" in stopped.hint
    assert stopped.command.startswith("runbook plan")


@pytest.mark.parametrize(
    ("modes", "znodes", "refusal"),
    [
        ("leader follower standalone", 100, "move version-2 away"),
        ("leader follower standalone", 4, ""),
        ("leader follower follower", 100, ""),
        ("leader - follower", 100, "quorum needs 2"),
    ],
)
def test_no_apply_is_offered_that_the_guard_refuses(
    member: Member, modes: str, znodes: int, refusal: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    serving = {name: mode for name, mode in zip(ALL, modes.split(), strict=True) if mode != "-"}
    *others, third = reported(serving).members
    asked = Ensemble((*others, replace(third, stats=replace(third.stats, znodes=znodes))))
    host = member.with_cfg(f"dataDir={member.data}\nclientPort=2181\n", runs="7", pidfile="7")
    with member.cluster(host, serving) as cluster:
        cluster.patience, cluster.derived = None, {refused_apply}
        on_models(monkeypatch, cluster.models.get)
        monkeypatch.setattr(zookeeper_ensemble, "ask", lambda *_: asked)
        findings = [item for item in find_causes(cluster, [Area.ZOOKEEPER], ["node3"]) if "chapter 1" in item.hint]
    assert findings
    for finding in findings:
        assert (finding.command.startswith("runbook apply"), refusal in finding.hint) == (not refusal, True)


def test_diverged_members_are_a_cause(member: Member) -> None:
    modes = {"node1": "leader", "node2": "follower", "node3": "follower"}
    cluster = member.cluster(member.running(), modes, member.running())
    cluster.given[divergence] = "/mesos differ between members"
    diagnosis = find_causes(cluster, [Area.ZOOKEEPER], ["node3"])
    (finding,) = diagnosis
    assert (finding.id, finding.subject, diagnosis.has_cause) == ("zookeeper.out-of-sync", "", True)
    assert "move version-2 aside" in finding.hint


def test_a_taken_port_is_recognised_in_any_language(member: Member) -> None:
    finding = member.finding(member.changed(complaint="java.net.BindException: 地址已在使用"), *QUORUM)
    assert finding.id == "zookeeper.port-was-taken"


def test_the_hint_for_a_stale_epoch_names_each_directory_once(member: Member) -> None:
    finding = member.finding(member.changed(complaint="2026-01-01 - ERROR [main] - Unable to load database on disk"))
    assert (finding.hint.count(member.data), finding.command.count(member.data)) == (1, 1)


def test_no_id_is_written_that_zoo_cfg_gives_to_another_member(member: Member) -> None:
    text = member.zoo_cfg.read_text().replace("server.3", "server.x").replace("server.1", "server.3")
    host = member.with_cfg(text.replace("server.x", "server.1"), myid=f"{member.data} 1", runs="7", pidfile="7")
    (finding,) = member.cluster(host, dict.fromkeys(ALL, "follower")).found(configuration.myid, "node3")
    assert finding.command.startswith("runbook apply")


def test_a_quorum_that_needs_the_damaged_member_is_not_that_of_the_others(member: Member) -> None:
    cluster = member.cluster(member.running(file=file("log.1", 0)), {"node1": "leader", "node3": "follower"})
    (finding,) = cluster.found(data.data_files, "node3")
    assert finding.hint.startswith("no quorum serves without it")
