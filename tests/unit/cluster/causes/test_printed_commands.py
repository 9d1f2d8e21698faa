"""A printed command is as safe as a step: what the rules may print, and when they print a start."""

import ast
import re
from collections.abc import Iterator
from contextlib import nullcontext
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook.cluster.causes import logged
from runbook.cluster.causes.catalogue import causes_of, chapter_guards
from runbook.cluster.causes.cause import in_general
from runbook.cluster.causes.commands import for_platform, without_systemd
from runbook.engine.checks import CheckOutcome
from runbook.errors import NoLeader
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.firewall import FilterRules, Packet
from runbook.hosts.facts.system import HostPlatform
from runbook.services.common.rules import starting
from runbook.services.common.rules.daemon import DockerOnHost, HostDaemon
from runbook.services.common.rules.docker_restart import with_restart
from runbook.services.common.rules.guarded import refused_apply, refused_start
from runbook.services.docker.chapter import DockerHosts
from runbook.services.docker.rules.network import CHAINS_GONE
from runbook.services.docker.rules.published import blocked
from runbook.services.marathon import task_failures
from runbook.services.marathon.instances import restore_guard
from runbook.services.marathon.rules.daemon import MarathonOnHost
from runbook.services.mesos.master.guards import MasterGuard
from runbook.services.mesos.rules.daemons import MasterOnHost
from runbook.services.mesos.steps import UpgradeOrder
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost
from runbook.site import Site
from runbook.views.findings import Finding
from tests.support.models.cluster import ModelCluster
from tests.support.models.daemons import install_mesos
from tests.support.models.docker import run_in_container, running_docker, stop_container
from tests.support.models.host import STARTED, ModelHost, on_models

SERVICES = Path(__file__).parents[4] / "runbook" / "services"
ROLES = "[zookeeper, mesos_master, mesos_slave, marathon, docker]"
HOSTS = ", ".join(f"{{name: node{n}, address: 127.0.0.{n}, roles: {ROLES}}}" for n in (1, 2, 3))
SITE = Site.parse(f"name: test\nhosts: [{HOSTS}]\n", Path("test.yml"))
UPSTART = HostPlatform("Ubuntu", "dpkg", False)

NEVER = re.compile(
    r"(?:^|[;&|] )(?:(?:systemctl|initctl|docker|service \S+|\S*zkServer.sh) (?:restart|try-restart|stop|kill|rmi?)\b"
    r"|iptables -[DFXP]|firewall-cmd|sed .*-i|p?kill (?:-9 )?[{A-Z]|rm -\w*[rf]|ip route del|u?mount -|reboot$)"
    r"|^runbook .*(?:--yes|--approve|return_slaves .*apply)"
)
"""What interrupts, opens, rewrites or approves. A hint may describe that, with its harm; no `next` command does it."""
NEEDS_A_REASON = re.compile(r"\b(?:start|rm|mv|truncate|chown|DELETE)\b|(?<!>)> ")
REASONS = {
    "the step that starts it has no precondition": "container.stopped container.out-of-memory docker.no-socket-unit",
    "the file is kept": "docker.another-daemon docker.key-damaged registry.blob-empty "
    "zookeeper.logs-among-snapshots zookeeper.snapshots-among-logs",
    "the file was read, and holds no data": "zookeeper.pid-reused zookeeper.pid-unnamed registry.link-empty",
    "the new owner is the user of the server": "zookeeper.several-owners mysql.data-denied",
    "all tasks of the deployment are new and healthy": "app.deployment-lost-count",
}


def test_no_command_of_the_catalogue_does_harm() -> None:
    commands = {cause.id: in_general(cause.command or cause.on_host) for cause in causes_of()}
    assert [name for name, command in commands.items() if NEVER.search(command)] == []
    changing = {name for name, command in commands.items() if NEEDS_A_REASON.search(command)}
    assert changing == set(" ".join(REASONS.values()).split())


def texts_of(path: Path) -> Iterator[str]:
    """Yield the strings, the formatted strings and the lists of words in a module."""
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Constant):
            yield str(node.value)
        elif isinstance(node, ast.JoinedStr | ast.TemplateStr):
            yield "".join(part.value if isinstance(part, ast.Constant) else "{}" for part in node.values)
        elif isinstance(node, ast.List):
            yield " ".join(str(word.value) for word in node.elts if isinstance(word, ast.Constant))


def test_no_rule_builds_a_command_that_does_harm() -> None:
    texts = [text for path in SERVICES.glob("*/rules/*.py") for text in texts_of(path)]
    assert [text for text in texts if NEVER.search(text)] == []


def test_a_hint_that_restarts_docker_asks_for_a_drain() -> None:
    restarting = [cause for cause in causes_of() if re.search("restart [Dd]ocker", cause.hint)]
    assert [cause.id for cause in restarting if "drain" not in cause.hint] == []


def test_each_command_has_a_form_without_systemd() -> None:
    texts = {cause.id: without_systemd(in_general(f"{cause.hint}\n{cause.on_host}")) for cause in causes_of()}
    left = {name for name, text in texts.items() if re.search("systemctl|journalctl|timedatectl|--inodes", text)}
    assert left == {"daemon.masked", "daemon.throttled", "daemon.not-at-boot"}  # printed only for a unit
    finding = CHAINS_GONE.finding("node1", "")
    assert "`service docker restart`" in for_platform(finding, ModelHost(platform=UPSTART).facts()).hint
    assert for_platform(finding, ModelHost().facts()) == finding


def test_a_published_port_is_opened_for_one_host() -> None:
    table = FilterRules().read(Fetched(0, "-P INPUT ACCEPT\n-A FORWARD -p tcp --dport 5000 -j DROP\n"))
    host = ModelHost(given={FilterRules: table}).facts()
    assert blocked(host, 8600, 5000, Packet("192.0.2.2", "192.0.2.1", 8600)).command == (
        "iptables -I FORWARD -s 192.0.2.2 -p tcp -m conntrack --ctorigdst 192.0.2.1 --ctorigdstport 8600 -j ACCEPT"
    )


# starts


def contained(image: str, *names: str) -> ModelHost:
    host = running_docker()
    for name in names:
        stop_container(run_in_container(host, name, 20, "java", image=image), name)
    return host


def judged_by_guard(kind: type[HostDaemon], host: ModelHost, patch: pytest.MonkeyPatch) -> Finding:
    on_models(patch, lambda _: host)
    patch.setattr(UpgradeOrder, "_check_start", lambda *_: CheckOutcome(True, ""))
    with ModelCluster(SITE, {"node1": host}, derived=(refused_start,), patience=None) as cluster:
        (finding,) = cluster.found(starting.down(kind), "node1")
    return finding


@pytest.mark.parametrize("is_restoring", [False, True])
@pytest.mark.parametrize(
    "host", [contained("marathon", "box"), ModelHost(platform=UPSTART).write("/etc/init/marathon.conf", "")]
)
def test_marathon_starts_only_on_a_whole_state(
    host: ModelHost, is_restoring: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        restore_guard, "session_of", lambda _: nullcontext(SimpleNamespace(exists=lambda _: is_restoring))
    )
    finding = judged_by_guard(MarathonOnHost, host, monkeypatch)
    assert (" start " in finding.command, restore_guard.HINT in finding.hint) == (not is_restoring, is_restoring)


def test_a_master_with_another_quorum_is_left_to_its_chapter(monkeypatch: pytest.MonkeyPatch) -> None:
    host = install_mesos(ModelHost(), "mesos-master", {"quorum": "1", "work_dir": "/w"}).mkdir("/w/replicated_log")
    finding = judged_by_guard(MasterOnHost, host, monkeypatch)
    assert "quorum" in finding.hint
    assert finding.command == "runbook plan SITE --chapters 2 --hosts node1"


@pytest.mark.parametrize(
    ("kind", "host", "reason"),
    [
        (MarathonOnHost, contained("marathon", "old", "new"), "several containers match: old, new"),
        (MasterOnHost, contained("mesos-master", "box"), "in a container"),
        (ZooKeeperOnHost, contained("zookeeper", "box"), "in a container"),
        (MarathonOnHost, ModelHost().unit("marathon", load="masked"), "not known to be safe: silence"),
    ],
)
def test_no_start_is_printed_that_cannot_be_checked(kind: type[HostDaemon], host: ModelHost, reason: str) -> None:
    cluster = ModelCluster(SITE, {"node1": host}, {refused_start: NoLeader("silence")})
    (finding,) = cluster.found(starting.down(kind), "node1")
    assert reason in finding.hint
    assert finding.command.startswith(("docker ps", "runbook plan"))


# applies

APPLY = Finding("node1", "a cause", "", "a hint", command="runbook apply SITE --chapters 2 --hosts node1")


def test_each_chapter_of_a_daemon_judges_the_applies_of_findings() -> None:
    assert sorted(chapter_guards()) == ["1", "2", "3", "4", "5"]
    assert DockerOnHost.chapter == DockerHosts.number


@pytest.mark.parametrize(
    ("spared", "is_alone", "is_offered"),
    [
        (CheckOutcome(True, ""), True, True),
        (CheckOutcome(False, "no quorum", hint="start node2"), True, False),
        (CheckOutcome(False, "no quorum", hint="start node2"), False, True),  # that apply starts node2 first
        (CheckOutcome(False, "no quorum", hint="start node2", final=True), False, False),
    ],
)
def test_an_apply_is_not_withheld_for_what_it_repairs(
    spared: CheckOutcome, is_alone: bool, is_offered: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = install_mesos(ModelHost(), "mesos-master", {"quorum": "1", "work_dir": "/w"})
    on_models(monkeypatch, lambda _: host)
    monkeypatch.setattr(UpgradeOrder, "_check_start", lambda *_: CheckOutcome(True, ""))
    monkeypatch.setattr(MasterGuard, "_check_can_spare", lambda *_: spared)
    with ModelCluster(SITE, {"node1": host}, derived=(refused_apply,), patience=None) as cluster:
        finding = MasterOnHost.unless_refused(cluster, APPLY, "node1", is_alone)
    if is_offered:
        assert finding == APPLY
    else:
        assert (finding.command, finding.hint.endswith("refused: no quorum; start node2")) == ("", True)


@pytest.mark.parametrize(
    ("host", "reason"), [(contained("mesos-master", "box"), "in a container"), (ModelHost(platform=UPSTART), "by hand")]
)
def test_no_apply_is_offered_for_a_daemon_that_no_chapter_changes(host: ModelHost, reason: str) -> None:
    finding = MasterOnHost.unless_refused(ModelCluster(SITE, {"node1": host}), APPLY, "node1", True)
    assert (finding.command, reason in finding.hint) == ("", True)


# evidence


@pytest.mark.parametrize(("seconds", "is_restart"), [(-12, True), (5, True), (600, False)])
def test_a_kill_at_the_start_of_docker_is_not_blamed_on_memory(seconds: int, is_restart: bool) -> None:
    cluster = ModelCluster(SITE, {"node1": running_docker()})
    killed = task_failures.KILLED.finding("node1", "status 137", app="/a", mem=16)
    ended = datetime.fromtimestamp(STARTED + seconds, UTC).isoformat()
    assert ("raise mem" not in with_restart(cluster, cluster.host("node1"), killed, ended).hint) == is_restart


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("Framework F (marathon) already subscribed, resending acknowledgement", "mesos.answers-lost"),
        ("Failed to chown directory to 'shop': No such user 'shop'", "app.user-missing"),
    ],
)
def test_other_wordings_of_mesos_are_recognised(line: str, name: str) -> None:
    assert [cause.id for cause, _ in logged([line] * 3, causes_of())] == [name]
