"""A host counts as lost only if it accepts no connection, and every leader confirms that it is gone."""

from __future__ import annotations

import socket
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import paramiko
import pytest

from runbook.errors import EndpointUnreachable, HostUnreachable, NoLeader, ParameterError
from runbook.operations import lost
from runbook.operations.lost import LostHosts
from runbook.operations.members.transition import Transition
from runbook.operations.move_registry import MoveRegistry
from runbook.remote.connection import Gateway
from runbook.remote.presence import Presence
from runbook.services.marathon.client import InstanceView, Marathon
from runbook.services.mesos.checks import MasterEnsemble, Registrations
from runbook.services.mesos.election import Election, MasterRecord
from runbook.services.zookeeper.checks import Ensemble, EnsembleMember
from runbook.services.zookeeper.client import parse_srvr
from runbook.site import Site
from runbook.site.roles import ROLES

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

    closed: Presence = Presence.UNKNOWN
    open_ports: set[int] = field(default_factory=set)
    members: tuple[EnsembleMember, ...] = (member("node1", "leader", 1), member("node2", "follower"))
    election: Election = field(default_factory=Election)
    slaves: list[dict[str, Any]] | None = field(default_factory=list)
    marathon: str | None = "198.51.100.1:8080"


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster()

    def listening(address: str, port: int, timeout: float) -> Presence:
        return Presence.PRESENT if address == LOST and port in cluster.open_ports else cluster.closed

    def registrations(site: Site) -> Registrations:
        if cluster.slaves is None:
            return Registrations({}, problem=NoLeader("no master leads"))
        return Registrations({}, {"slaves": cluster.slaves})

    def apps(marathon: Marathon) -> list[dict[str, Any]]:
        if cluster.marathon is None:
            raise EndpointUnreachable("no instance answers")
        images = {"/shop": f"{LOST}:8600/shop:1", "/other": "mysql:5"}
        return [{"id": app, "container": {"docker": {"image": image}}} for app, image in images.items()]

    monkeypatch.setattr(lost, "listening", listening)
    monkeypatch.setattr(Ensemble, "ask", lambda site: Ensemble(cluster.members))
    monkeypatch.setattr(MasterEnsemble, "ask", lambda site: MasterEnsemble({}, cluster.election, {}, 2))
    monkeypatch.setattr(Registrations, "ask", registrations)
    monkeypatch.setattr(
        Marathon, "views", lambda _: [InstanceView("node1", "198.51.100.1:8080", leader=cluster.marathon)]
    )
    monkeypatch.setattr(Marathon, "tasks", lambda _: [{"host": LOST, "ports": [8645]}])
    monkeypatch.setattr(Marathon, "apps", apps)
    return cluster


@pytest.mark.parametrize("closed", [Presence.UNKNOWN, Presence.ABSENT])
def test_host_that_is_switched_off_is_lost(cluster: Cluster, closed: Presence) -> None:
    cluster.closed = closed
    cluster.slaves = [{"pid": f"slave(1)@{LOST}:5051", "active": False}]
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
        ({"slaves": [{"pid": f"slave(1)@{LOST}:5051", "active": True}]}, "lists the slave on node3 as active"),
        ({"slaves": [{"pid": f"slave(1)@{LOST}:5051", "active": False, "deactivated": True}]}, "the slave on node3"),
        ({"marathon": f"{LOST}:8080"}, "Marathon's leader is on node3"),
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


@pytest.fixture
def forwarding(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> list[Exception]:
    """The error with which a gateway answers the request for a connection; none if it connects."""
    errors: list[Exception] = []

    def open_channel(*_: object, timeout: float) -> SimpleNamespace:
        if errors:
            raise errors[0]
        return SimpleNamespace(close=lambda: None)

    session = SimpleNamespace(close=lambda: None)
    transport = SimpleNamespace(open_channel=open_channel, open_session=lambda timeout: session)
    monkeypatch.setattr(Gateway, "connection", lambda *_: SimpleNamespace(transport=transport))
    return errors


def test_ssh_port_behind_a_gateway_is_tried_from_there(forwarding: list[Exception]) -> None:
    hosts = losses("ssh: {gateway: {address: 198.51.100.9}}")
    assert not hosts.do_not_run().holds
    for silence in (paramiko.ChannelException(2, "Connect failed"), paramiko.SSHException("Timeout opening channel.")):
        forwarding[:] = [silence]
        assert hosts.do_not_run().holds
    forwarding[:] = [paramiko.ChannelException(1, "Administratively prohibited")]
    with pytest.raises(HostUnreachable, match="did not try"):
        hosts.do_not_run()


@pytest.mark.parametrize("error", [EOFError(), paramiko.SSHException("Timeout opening channel.")], ids=repr)
def test_gateway_that_falls_silent_proves_nothing(cluster, monkeypatch, error):
    def fail(*_, timeout):
        raise error

    transport = SimpleNamespace(open_channel=fail, open_session=fail, is_active=lambda: True)
    monkeypatch.setattr(Gateway, "connection", lambda *_: SimpleNamespace(transport=transport))
    with pytest.raises(HostUnreachable, match="did not try"):
        losses("ssh: {gateway: {address: 198.51.100.9}}").do_not_run()


def test_port_that_accepted_counts_even_if_the_gateway_then_breaks(cluster, monkeypatch):
    def close():
        raise EOFError

    channel = SimpleNamespace(close=close, get_transport=lambda: transport)
    transport = SimpleNamespace(open_channel=lambda *_, timeout: channel, is_active=lambda: True, close=lambda: None)
    monkeypatch.setattr(Gateway, "connection", lambda *_: SimpleNamespace(transport=transport))
    assert not losses("ssh: {gateway: {address: 198.51.100.9}}").do_not_run().holds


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
