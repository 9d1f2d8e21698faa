"""The causes that any daemon can have, on models of a master's host."""

from dataclasses import replace
from pathlib import Path

import pytest

from runbook.cluster.causes import KnownCause
from runbook.hosts.facts import FactUnknown, Unknown
from runbook.hosts.facts.containers import ContainerLog, InspectedContainer
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.firewall import FilterRules
from runbook.hosts.facts.logs import JournalLines, LogEnd, LogLines
from runbook.hosts.facts.processes import OpenFiles, Processes
from runbook.hosts.facts.reaching import ConnectionFault
from runbook.hosts.facts.system import HostPlatform
from runbook.services.common.logs import journal_drops
from runbook.services.common.rules.log import log_rule
from runbook.services.common.rules.network import obstacles
from runbook.services.common.rules.shared import rules_of
from runbook.services.mesos.rules import daemons
from runbook.site import Site
from runbook.views.findings import Finding
from tests.support.models.cluster import ModelCluster
from tests.support.models.docker import run_in_container, running_docker
from tests.support.models.host import ModelHost

HOSTS = ", ".join(f"{{name: node{n}, address: 198.51.100.1{n}, roles: [zookeeper, mesos_master]}}" for n in (1, 2, 3))
SITE = Site.parse(f"name: test\nhosts: [{HOSTS}]\n", Path("test.yml"))
PROGRAM, UNIT = "/usr/sbin/mesos-master", "mesos-master"
BAD_FLAG = KnownCause("x.flag", "a flag", hint="remove {flag}", source="x", pattern=r"flag '(?P<flag>\w+)'")
START = "systemctl start mesos-master"


class MasterOnHost(daemons.MasterOnHost):
    """Stands for any daemon whose start does no harm."""

    guard_needs_files = False

    def require_former_state(self) -> None:
        pass


def journal(host: ModelHost, *lines: tuple[float, str]) -> ModelHost:
    host.given[JournalLines] = LogLines(tuple(f"[{time:12.6f}] node1 {UNIT}[7]: {text}" for time, text in lines))
    return host


def running(*flags: str, address: str = "*", port: int = 8150, properties: dict | None = None, **details) -> ModelHost:
    host = ModelHost().unit(UNIT, 7, properties=properties or {}).run(7, PROGRAM, *flags, **details)
    return journal(host.listen(port, 7, address))


def down(active: str = "inactive", load: str = "loaded", **properties: str) -> ModelHost:
    properties = {"ExecStart": f"{{ path={PROGRAM} ; }}", "ExecMainStartTimestampMonotonic": "100000000", **properties}
    host = ModelHost().unit(UNIT, active=active, load=load, properties=properties)
    return journal(host.write(PROGRAM, "", mode=0o755))


def ended(status: int, active: str = "failed", **properties: str) -> ModelHost:
    return down(active, Result="exit-code", ExecMainCode="1", ExecMainStatus=str(status), **properties)


def killed(**properties: str) -> ModelHost:
    return down("failed", Result="signal", ExecMainCode="2", ExecMainStatus="9", **properties)


def found(host: ModelHost, others: ModelHost | None = None, works: bool = True) -> list[Finding]:
    cluster = ModelCluster(SITE, dict.fromkeys(("node2", "node3"), others or running()) | {"node1": host})
    rules = (*rules_of(MasterOnHost), log_rule(MasterOnHost, [BAD_FLAG], works=lambda _: works))
    return [finding for rule in rules for finding in cluster.found(rule, "node1")]


def upstart() -> ModelHost:
    host = ModelHost(platform=HostPlatform("Ubuntu", "dpkg", False)).write(f"/etc/init/{UNIT}.conf", "")
    host.given[LogEnd] = None
    return host


FREEZER = "/sys/fs/cgroup/freezer/x/freezer.state"
CASES = [
    (down(), "stopped", START),
    (ended(143), "stopped", f"systemctl reset-failed {UNIT} && {START}"),
    (upstart(), "stopped", f"initctl start {UNIT}"),
    (killed(), "killed", START),
    (down(load="masked"), "masked", f"systemctl unmask {UNIT} && {START}"),
    (ModelHost(), "not-installed", "--chapters 2 --hosts node1"),
    (down(ConditionResult="no", ConditionTimestampMonotonic="5"), "unit-broken", f"systemctl cat {UNIT}"),
    (down(ConditionResult="no", ConditionTimestampMonotonic="0"), "stopped", START),
    (ended(217), "unit-broken", f"systemctl cat {UNIT}"),
    (replace(ended(203), files={}), "program-missing", f"rpm -qf {PROGRAM}"),
    (ended(203).write(PROGRAM, ""), "not-executable", f"chmod +x {PROGRAM} && systemctl"),
    (killed(MemoryLimit="4194304"), "out-of-memory", START),
    (killed(MemoryLimit=str(2**64 - 1)), "killed", START),
    (ended(1), "failed", "journalctl -n 50"),
    (ended(1, ExecMainExitTimestampMonotonic="101000000"), "failed", "journalctl -n 50"),
    (ended(1, ExecMainExitTimestampMonotonic="900000000"), "failed", START),
    (ended(1, "activating"), "keeps-ending", "journalctl -n 50"),
    (journal(ended(1), (101, "accept: Too many open files")), "open-files", "systemctl cat"),
    (running(state="T"), "suspended", "kill -CONT 7"),
    (running(cgroups="4:freezer:/x\n").write(FREEZER, "FROZEN\n"), "suspended", f"echo THAWED > {FREEZER}"),
    (replace(running(open_files="64"), given={OpenFiles: 64}), "open-files", "prlimit --pid 7 --nofile=8192"),
    (running(properties={"TasksCurrent": "9", "TasksMax": "9"}), "process-limit", "TasksMax=infinity"),
    (running(properties={"CPUQuotaPerSecUSec": "10ms"}), "throttled", "CPUQuota="),
    (ended(1).run(9, "nc", "-l").listen(8150, 9), "port-taken", "ps -ww -fp 9"),
    (running(address="127.0.0.1"), "only-loopback", "--chapters 2"),
    (running(address="[::ffff:127.0.1.1]"), "only-loopback", "--chapters 2"),
    (running("--port=8155", port=8155), "other-port", "--chapters 2"),
    (running().unit(UNIT, 7, enablement="disabled"), "not-at-boot", f"systemctl enable {UNIT}"),
]


@pytest.mark.parametrize(("host", "name", "command"), CASES, ids=[case[1] for case in CASES])
def test_each_state_has_its_cause_first_and_a_command(host: ModelHost, name: str, command: str) -> None:
    finding, *others = found(host)
    assert (finding.id, finding.subject) == (f"daemon.{name}", "node1")
    assert command in finding.command
    assert {other.id for other in others} <= {"daemon.failed"}  # which every root explains


def test_a_start_that_has_failed_is_left_for_after_the_repair() -> None:
    (finding,) = found(ended(1))
    assert START not in finding.command
    assert finding.hint.endswith(f"{START}`")


def test_a_healthy_daemon_has_no_finding_whatever_it_has_logged() -> None:
    host = journal(running(open_files="8192"), (600, "unknown flag 'x'"))
    assert found(host) == []
    assert [finding.hint for finding in found(host, works=False)] == ["remove x"]


def test_a_daemon_that_has_not_opened_its_port_yet_is_not_at_another() -> None:
    assert found(running(port=40_000)) == []


def test_only_the_lines_since_the_last_start_count() -> None:
    lines = (50, "unknown flag 'old'"), (101, "F0101 it is odd"), (102, "  usage"), (103, "goodbye")
    (finding,) = found(journal(ended(1), *lines))
    assert finding.evidence == f"{UNIT}.service is failed (exit-code, status 1); its log ends with: F0101 it is odd"


def test_lines_that_journald_dropped_are_mentioned_if_the_log_reveals_nothing() -> None:
    dropped = f"Suppressed 4321 messages from /system.slice/{UNIT}.service"
    host = running()
    host.given[journal_drops("3 min ago")] = LogLines((dropped, dropped.replace(UNIT, "sshd")))
    assert [(finding.id, finding.evidence) for finding in found(host, works=False)] == [("daemon.log-dropped", dropped)]


def test_a_log_that_cannot_be_read_rules_nothing_out() -> None:
    host = ended(1)
    host.given[JournalLines] = Unknown("broken")
    with pytest.raises(FactUnknown, match="broken"):
        found(host)


@pytest.mark.parametrize("shown", [{"MemoryMax": "4194304"}, {}])
def test_the_limit_of_memory_is_traced_to_its_drop_in(shown: dict) -> None:
    host = killed(**shown).write("/etc/x.conf", "[Service]\nMemoryMax=4M\n")
    host.units[UNIT] = replace(host.units[UNIT], drop_ins=("/etc/x.conf",))
    finding, *_ = found(host)
    assert (finding.command, "/etc/x.conf" in finding.hint) == (f"systemctl cat {UNIT}", True)


@pytest.mark.parametrize(
    ("state", "name", "command"),
    [
        ({"Running": True, "Paused": True, "Pid": 40}, "suspended", "docker unpause box"),
        ({"Running": False, "ExitCode": 137}, "stopped", "docker start box"),
        ({"Running": False, "ExitCode": 137, "OOMKilled": True}, "out-of-memory", "docker start box"),
        ({"Running": False, "ExitCode": 1}, "failed", "docker logs --tail 50 box"),
        ({"Running": True, "Restarting": True}, "keeps-ending", "docker logs --tail 50 box"),
    ],
)
def test_the_states_of_a_container(state: dict, name: str, command: str) -> None:
    host, fact = run_in_container(running_docker(), "box", 40, UNIT, image=f"x/{UNIT}:1"), InspectedContainer("id-box")
    state = {"Pid": 0, "StartedAt": "2026-01-02T00:00:00.1Z", **state}
    host.given[fact] = replace(host.given[fact], inspected={**host.given[fact].inspected, "State": state})
    host.given[ContainerLog] = LogLines(("2026-01-01T00:00:00.0Z unknown flag 'old'", "2026-01-02T00:00:01.0Z odd"))
    if not state["Pid"]:
        del host.processes[40]
    assert [(finding.id, finding.command) for finding in found(host)] == [(f"daemon.{name}", command)]


@pytest.mark.parametrize(
    ("pid", "command", "environment"),
    [
        (9, "java org.apache.zookeeper.server.quorum.QuorumPeerMain", {}),
        (9, "python app.py", {"MESOS_TASK_ID": "web.1"}),
        (9, "/usr/sbin/sshd -D", {}),
        (1, "/usr/lib/systemd/systemd", {}),
    ],
)
def test_no_command_kills_a_daemon_a_task_or_the_system(pid: int, command: str, environment: dict) -> None:
    finding, *_ = found(ended(1).run(pid, *command.split(), environment=environment).listen(8150, pid))
    assert (finding.id, finding.command.split()[0]) == ("daemon.port-taken", "ps")


@pytest.mark.parametrize(("unit", "is_taken"), [("mesos-master", False), ("other-mesos-master", True)])
def test_a_daemon_that_systemd_restarts_during_the_reading_does_not_take_its_own_port(unit: str, is_taken: bool):
    """With systemd 219 and Mesos 0.28.0, the master came back between the reading of its unit and of the sockets."""
    host = ended(1, "activating").run(9, PROGRAM, cgroups=f"9:name=systemd:/system.slice/{unit}.service\n")
    host.given[Processes()] = ModelHost().facts().need(Processes())
    assert ("daemon.port-taken" in [finding.id for finding in found(host.listen(8150, 9))]) is is_taken


@pytest.mark.parametrize(
    ("text", "is_manual"), [("manual\n", True), ("# manual\n", False), ("manual\nstart on x\n", False)]
)
def test_a_job_of_upstart_is_manual_by_its_override(text: str, is_manual: bool) -> None:
    host = upstart().run(7, PROGRAM).write(f"/etc/init/{UNIT}.override", text)
    assert [finding.id for finding in found(host)] == ["daemon.not-at-boot"] * is_manual


# the firewall

FIREWALLD = """\
-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A INPUT -i lo -j ACCEPT
-A INPUT -j IN_public
-A INPUT -p icmp -j ACCEPT
-A INPUT -j REJECT --reject-with icmp-host-prohibited
-A IN_public -p tcp -m tcp --dport 22 -m conntrack --ctstate NEW -j ACCEPT"""
REQUESTS = "iptables -I INPUT -s {} -d 198.51.100.11 -p tcp --dport 8150 -j ACCEPT"
REPLIES = "iptables -I OUTPUT -s 198.51.100.11 -d {} -p tcp --sport 8150 '!' --syn -j ACCEPT"


def filtering(rules: str, fault: str | None = None) -> ModelHost:
    host = running()
    table = FilterRules().read(Fetched(0, f"-P INPUT ACCEPT\n-P OUTPUT ACCEPT\n{rules}\n"))
    host.given |= {FilterRules: table, ConnectionFault: fault}
    return host


@pytest.mark.parametrize(
    ("rules", "command"),
    [
        ("-A INPUT -p tcp -m multiport --dports 80,8100:8200 -j DROP", REQUESTS),
        ("-A INPUT -p tcp -m tcp --dport 8150 -m comment --comment 'for now' -j REJECT", REQUESTS),
        ("-A OUTPUT -p tcp -m tcp --sport 8150 -j DROP", REPLIES),
        ("-A INPUT -s 198.51.100.0/24 -j DROP", REQUESTS),
        (FIREWALLD, REQUESTS),
    ],
)
def test_the_rule_that_blocks_is_named_and_gets_narrow_exceptions(rules: str, command: str) -> None:
    (finding,) = found(filtering(rules), filtering("", "no answer"))
    assert (finding.id, finding.command_host) == ("daemon.blocked", "node1")
    assert finding.command.split(" && ") == [command.format(f"198.51.100.1{n}") for n in (2, 3)]


def test_a_blocked_port_that_the_daemon_opens_later_is_admitted_too() -> None:
    host = filtering("-A INPUT -p tcp -m multiport --dports 8150,2888 -j DROP")
    cluster = ModelCluster(SITE, dict.fromkeys(("node2", "node3"), filtering("", "no answer")) | {"node1": host})
    (finding,) = obstacles(MasterOnHost(cluster, cluster.host("node1")), [8150, 2888, 2999], ["mesos_master"])
    assert [f"--dport {port}" in finding.command for port in (8150, 2888, 2999)] == [True, True, False]


@pytest.mark.parametrize(("target", "count"), [("REJECT --reject-with tcp-reset", 1), ("DROP", 0)])
def test_a_port_without_a_listener_is_reported_if_a_rule_explains_its_refusal(target: str, count: int) -> None:
    host = filtering(f"-A INPUT -p tcp -m tcp --dport 2888 -j {target}")
    callers = dict.fromkeys(("node2", "node3"), filtering("", "Connection refused"))
    cluster = ModelCluster(SITE, callers | {"node1": host})
    daemon = MasterOnHost(cluster, cluster.host("node1"))
    findings = obstacles(daemon, [8150, 2888], ["mesos_master"], only_filtered=True)
    assert ["--dport 2888" in finding.command for finding in findings] == [True] * count


def test_a_rule_on_the_calling_host_is_reported_there() -> None:
    findings = found(running(), filtering("-A OUTPUT -p tcp -m tcp --dport 8150 -j DROP", "no answer"))
    assert [(finding.id, finding.subject) for finding in findings] == [("daemon.blocked", f"node{n}") for n in (2, 3)]


def test_a_rule_is_no_finding_while_connections_pass() -> None:
    assert found(filtering(FIREWALLD)) == []


@pytest.mark.parametrize(
    "rules", ["-A INPUT ! -s 198.51.100.0/24 -j DROP", f"-A INPUT -p tcp -m tcp --dport 8150 -j ACCEPT\n{FIREWALLD}"]
)
def test_a_rule_that_lets_the_connection_pass_is_not_blamed(rules: str) -> None:
    (finding,) = found(filtering(rules), filtering("", "no answer"))
    assert (finding.id, finding.involves) == ("daemon.unreachable", ("node2", "node3"))
