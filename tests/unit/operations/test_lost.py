"""A host counts as lost only if it accepts no connection, and every leader confirms that it is gone."""

import socket
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import paramiko
import pytest

from runbook.errors import EndpointUnreachable, HostUnreachable, NoLeader, ParameterError
from runbook.hosts.ssh import routes
from runbook.hosts.ssh.connection import Gateway
from runbook.operations.lost import LostHosts
from runbook.operations.members.transition import Transition
from runbook.operations.move_registry import MoveRegistry
from runbook.services.common.daemon import addresses
from runbook.services.marathon.client import InstanceView, Marathon
from runbook.services.mesos.election import Election, MasterRecord, MasterView
from runbook.services.mesos.ensemble import MasterEnsemble
from runbook.services.mesos.questions import master_ensemble, slave_registrations
from runbook.services.mesos.registrations import Registrations
from runbook.services.zookeeper.client import parse_srvr
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Site
from runbook.site.roles import ROLES
from tests.support.hosts.loopback import Fleet, running

SRVR = (Path(__file__).parents[2] / "payloads" / "zookeeper-3.8" / "leader.srvr.txt").read_text()
FEW = "zookeeper: {allow_even: true}\nmesos: {master: {allow_even: true}}"
LOST = "198.51.100.3"
QUORUMS = ["zookeeper", "mesos_master", "mesos_slave", "marathon", "docker"]


def text_of(hosts: dict[int, list[str]], more: str = "", network: str = "198.51.100") -> str:
    entries = [
        f"- {{name: node{n}, address: {network}.{n}, roles: [{', '.join(roles)}]}}" for n, roles in hosts.items()
    ]
    return "\n".join(["name: test", FEW, more, "hosts:", *entries])


def losses(more: str = "") -> LostHosts:
    """node4 succeeds node3, which had every role."""
    before = Site.parse(text_of({1: QUORUMS, 2: QUORUMS, 3: list(ROLES)}, more), Path("old.yml"))
    after = Site.parse(text_of({1: QUORUMS, 2: QUORUMS, 4: list(ROLES)}, more), Path("new.yml"))
    return LostHosts(before, after, frozenset({"node3"}))


def member(host: str, mode: str, followers: int | None = None) -> EnsembleMember:
    return EnsembleMember(host, replace(parse_srvr(SRVR), mode=mode), followers=followers, synced=followers)


@dataclass
class Cluster:
    """What the ports and the leaders answer. At first node3 is switched off, and all leaders have noticed."""

    closed: type[OSError] = TimeoutError
    open_ports: set[int] = field(default_factory=set)
    members: tuple[EnsembleMember, ...] = (member("node1", "leader", 1), member("node2", "follower"))
    election: Election = field(default_factory=Election)
    slaves: list[dict[str, Any]] | None = field(default_factory=list)
    marathon: str | None = "198.51.100.1:8080"


@pytest.fixture(autouse=True)
def _own_routes() -> Iterator[None]:
    yield
    routes.forget()


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster()

    def directly(address: str, port: int, timeout: float) -> Mock:
        if address != LOST or port not in cluster.open_ports:
            raise cluster.closed
        return Mock()

    def registrations(site: Site) -> Registrations:
        if cluster.slaves is None:
            return Registrations({}, problem=NoLeader("no master leads"))
        return Registrations.of({}, {"slaves": cluster.slaves})

    def apps(marathon: Marathon) -> list[dict[str, Any]]:
        if cluster.marathon is None:
            raise EndpointUnreachable("no instance answers")
        images = {"/shop": f"{LOST}:8600/shop:1", "/other": "mysql:5"}
        return [{"id": app, "container": {"docker": {"image": image}}} for app, image in images.items()]

    names = {"one.test": ["198.51.100.1"], "three.test": [LOST]}
    monkeypatch.setattr(addresses, "machine_of", lambda *_: Mock(resolve=lambda name: names.get(name, [])))
    monkeypatch.setattr(routes, "_connect_directly", directly)
    monkeypatch.setattr(zookeeper_ensemble, "ask", lambda site: Ensemble(cluster.members))
    monkeypatch.setattr(master_ensemble, "ask", lambda site: MasterEnsemble({}, cluster.election, {}, 2))
    monkeypatch.setattr(slave_registrations, "ask", registrations)
    monkeypatch.setattr(
        Marathon, "views", lambda _: [InstanceView("node1", "198.51.100.1:8080", leader=cluster.marathon)]
    )
    monkeypatch.setattr(Marathon, "tasks", lambda _: [{"host": LOST, "ports": [8645]}])
    monkeypatch.setattr(Marathon, "apps", apps)
    return cluster


@pytest.mark.parametrize("closed", [TimeoutError, ConnectionRefusedError])
def test_host_that_is_switched_off_is_lost(cluster: Cluster, closed: type[OSError]) -> None:
    cluster.closed = closed
    cluster.slaves = [{"id": "S3", "pid": f"slave(1)@{LOST}:5051", "active": False}]
    assert losses().do_not_run().holds


def test_marathon_without_a_leader_is_not_cited_as_a_witness(cluster: Cluster, emitted) -> None:
    assert losses().do_not_run().text == "node3: no port is open, and no leader counts on it"
    cluster.marathon = None
    outcome = losses().do_not_run()
    assert outcome.holds
    (warning,) = (event["text"] for event in emitted if event.get("level") == "warning")
    for text in (outcome.text, warning):
        assert text.endswith("it is unknown whether it leads Marathon and whether its tasks listen")


def test_ports_of_tasks_that_were_not_tried_are_not_called_closed(cluster: Cluster) -> None:
    cluster.marathon = None
    before = Site.parse(text_of({1: QUORUMS, 3: ["mesos_slave", "docker"]}), Path("old.yml"))
    after = Site.parse(text_of({1: QUORUMS}), Path("new.yml"))
    outcome = LostHosts(before, after, frozenset({"node3"})).do_not_run()
    assert outcome.holds
    assert outcome.text.endswith("it is unknown whether its tasks listen")


def test_a_surviving_marathon_may_lead_under_a_name(cluster: Cluster) -> None:
    cluster.marathon = "one.test:8080"
    assert losses().do_not_run().holds


@pytest.mark.parametrize("port", [22, 8645, *losses().previous.listening(losses().hosts[0]).values()])
def test_any_open_port_of_ssh_a_role_or_a_task_refuses_at_once(cluster: Cluster, port: int) -> None:
    cluster.open_ports = {port}
    outcome = losses().do_not_run()
    assert (outcome.holds, outcome.final) == (False, True)
    assert outcome.text == f"node3 is declared lost, but answers at port {port}"


def test_ssh_server_that_allows_no_login_proves_that_the_host_runs() -> None:
    with socket.create_server(("127.0.9.3", 0)) as server:
        ssh = f"ssh: {{port: {server.getsockname()[1]}}}"
        before, after = (text_of({n: ["docker"] for n in hosts}, ssh, "127.0.9") for hosts in ((1, 3), (1,)))
        hosts = LostHosts(Site.parse(before, Path("old.yml")), Site.parse(after, Path("new.yml")), frozenset({"node3"}))
        assert not hosts.do_not_run().holds
    assert hosts.do_not_run().holds


@pytest.mark.parametrize(
    ("answers", "sign"),
    [
        ({"members": (member("node1", "leader", 2), member("node2", "follower"))}, "2 followers, of which 1 answer"),
        ({"election": Election(replicas=(f"{LOST}:8150",))}, "the master on node3 has a session"),
        ({"election": Election((MasterRecord(1, f"{LOST}:8150", ""),))}, "the master on node3 has a session"),
        (
            {"slaves": [{"id": "S3", "pid": f"slave(1)@{LOST}:5051", "active": True}]},
            "lists the slave on node3 as active",
        ),
        (
            {"slaves": [{"id": "S3", "pid": f"slave(1)@{LOST}:5051", "active": False, "deactivated": True}]},
            "the slave on node3",
        ),
        ({"marathon": f"{LOST}:8080"}, "Marathon's leader is on node3"),
        ({"marathon": "three.test:8080"}, "it may be on node3"),
        ({"marathon": "unknown.test:8080"}, "it may be on node3"),
    ],
)
def test_host_behind_a_firewall_is_not_lost(cluster: Cluster, answers: dict[str, Any], sign: str) -> None:
    vars(cluster).update(answers)
    outcome = losses().do_not_run()
    assert (outcome.holds, outcome.final, sign in outcome.text) == (False, False, True), outcome.text


@pytest.mark.parametrize(
    "answers", [{"members": (member("node1", "follower"), member("node2", "follower"))}, {"slaves": None}]
)
def test_loss_that_no_leader_confirms_is_refused(cluster: Cluster, answers: dict[str, Any]) -> None:
    vars(cluster).update(answers)
    with pytest.raises(NoLeader):
        losses().do_not_run()


def test_observer_that_no_file_names_matters_only_if_an_observer_is_lost(cluster: Cluster) -> None:
    cluster.members = (replace(member("node1", "leader", 1), followers=2), member("node2", "follower"))
    hosts = losses()
    assert hosts.do_not_run().holds
    former = (*hosts.previous.hosts[:2], hosts.hosts[0].model_copy(update={"observer": True}))
    assert not replace(hosts, previous=hosts.previous.model_copy(update={"hosts": former})).do_not_run().holds


def test_observer_that_answers_does_not_account_for_a_voter(cluster: Cluster) -> None:
    cluster.members = (member("node1", "leader", 2), member("node2", "follower"), member("node4", "observer"))
    assert "2 followers, of which 1 answer" in losses().do_not_run().text


def test_election_at_another_znode_confirms_no_loss(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    leader = MasterView("198.51.100.1:8150", "0.28.0", "198.51.100.1:8150", datetime.now(UTC), 2, True, None)
    monkeypatch.setattr(master_ensemble, "ask", lambda site: MasterEnsemble({"node1": leader}, Election(), {}, 2))
    assert "not at mesos.zk_path" in losses().do_not_run().text


@pytest.mark.parametrize("error", [EOFError(), paramiko.SSHException("Timeout opening channel.")], ids=repr)
@pytest.mark.parametrize("stalled", [True, False])
def test_silence_counts_only_if_the_gateway_still_answers(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, error: Exception, stalled: bool
) -> None:
    transport = Mock(forward=Mock(side_effect=error), open_session=Mock(side_effect=error if stalled else None))
    monkeypatch.setattr(Gateway, "connection", lambda *_: Mock(transport=transport))
    monkeypatch.setattr(Gateway, "connect", Mock(side_effect=HostUnreachable("no answer")))
    outcome = losses("ssh: {gateway: {address: 198.51.100.9}}").do_not_run()
    assert (outcome.holds, "it is unknown whether node3 answers" in outcome.text) == (not stalled, stalled)


# through SSH servers on loopback: node1 is lost and had the registry, node2 remains, and node3 is the gateway


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with running(tmp_path, 3) as started:
        yield started


@pytest.fixture
def ports() -> Iterator[list[socket.socket]]:
    """The ports of SSH and of the registry on node1. They refuse connections until they listen."""
    with socket.socket() as ssh, socket.socket() as registry:
        for reserved in (ssh, registry):
            reserved.bind(("127.0.0.1", 0))
        yield [ssh, registry]


def lost_registry(fleet: Fleet, ports: list[socket.socket], ssh: dict[str, Any]) -> LostHosts:
    own, registry = (reserved.getsockname()[1] for reserved in ports)
    first = {"name": "node1", "address": "127.0.0.1", "roles": ["docker", "registry"], "ssh": {"port": own}}
    second = {"name": "node2", "address": "127.0.0.2", "roles": ["docker"], "ssh": {"port": fleet["node2"].port}}
    before = fleet.site(ssh, hosts=[first, second], registry={"port": registry}, open_ports="1-65535")
    return LostHosts(before, fleet.site(ssh, hosts=[second]), frozenset({"node1"}))


def gateway(fleet: Fleet) -> dict[str, Any]:
    return {"gateway": {"address": fleet["node3"].address, "port": fleet["node3"].port, "key": "id"}}


@pytest.mark.parametrize("listening", [None, 0, 1], ids=["off", "SSH", "registry"])
def test_ports_behind_a_gateway_are_tried_from_there(
    fleet: Fleet, ports: list[socket.socket], listening: int | None
) -> None:
    if listening is not None:
        ports[listening].listen()
    outcome = lost_registry(fleet, ports, gateway(fleet)).do_not_run()
    assert (outcome.holds, outcome.final) == (listening is None, listening is not None), outcome.text


@pytest.mark.parametrize("forbidden", [0, 1], ids=["SSH", "registry"])
def test_port_that_no_server_tries_is_unknown(fleet: Fleet, ports: list[socket.socket], forbidden: int) -> None:
    for name in ("node2", "node3"):
        fleet[name].refused_destinations.add(ports[forbidden].getsockname())
    outcome = lost_registry(fleet, ports, gateway(fleet)).do_not_run()
    assert not outcome.holds
    assert f"unknown whether node1 answers at port {ports[forbidden].getsockname()[1]}" in outcome.text


@pytest.mark.parametrize(
    ("broken", "tunnel", "holds"),
    [
        ("127.0.0.*", "auto", False),
        ("127.0.0.1", "auto", False),
        ("127.0.0.1", "never", False),
        ("127.0.0.1", "always", True),
    ],
)
def test_failed_proxy_command_counts_only_if_another_host_tries(
    fleet: Fleet, ports: list[socket.socket], broken: str, tunnel: str, holds: bool
) -> None:
    (fleet.directory / "config").write_text(f"Host {broken}\n  ProxyCommand false\n")
    outcome = lost_registry(fleet, ports, {"config": "config", "tunnel": tunnel}).do_not_run()
    assert (outcome.holds, "it is unknown" in outcome.text) == (holds, not holds), outcome.text


def test_gate_names_the_apps_that_lose_their_image(cluster: Cluster) -> None:
    request = losses().abandonment()
    assert (request.name, [row["subject"] for row in request.rows]) == ("abandon-registry", ["the registry", "/shop"])
    cluster.marathon = None
    assert losses().abandonment().rows[-1]["consequence"].startswith("unknown")


# every role against both operations


@pytest.mark.parametrize("successor", [2, 4])
@pytest.mark.parametrize("role", ROLES)
def test_every_role_of_a_lost_host_can_be_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, role: str, successor: int
) -> None:
    """The lost host has the role, and a new host or, if it lacks the role, a remaining one takes it."""
    monkeypatch.setattr(Site, "check_files", lambda *_: None)
    if role in ("zookeeper", "mesos_master"):
        others = {1: QUORUMS, 2: ["docker"], 5: QUORUMS}
    else:
        others = {1: [*QUORUMS, *["registry"] * (role != "registry")], 2: ["docker"]}
    roles = list(dict.fromkeys([role, "docker"]))
    old, new = tmp_path / "old.yml", tmp_path / "new.yml"
    old.write_text(text_of({1: others[1], 3: roles} | others))
    new.write_text(text_of({1: others[1], successor: roles} | others | {successor: roles}))
    site = Site.load(new)

    transition = Transition.of(site, str(old), "node3")
    assert ("node3", role) in set(zip(*(transition.table()[name] for name in ("host", "role")), strict=True))
    assert transition.losses.had_registry == (role == "registry")
    if role == "registry":
        MoveRegistry(site).configure(str(old), lost="node3")
    else:
        with pytest.raises(ParameterError, match="has no registry on another host"):
            MoveRegistry(site).configure(str(old), lost="node3")
    if role.startswith("registry"):
        with pytest.raises(ParameterError, match="move it first"):
            Transition.of(site, str(old), "")
