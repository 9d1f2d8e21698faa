"""An apply begins without the lock in ZooKeeper only on evidence that the ensemble is down."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest
from kazoo.handlers.threading import KazooTimeoutError

from runbook.errors import LockUnavailable, TunnelFailed
from runbook.events import Note
from runbook.facts import Unknown
from runbook.facts.listeners import ListeningSocket, ListeningSockets
from runbook.remote import serving
from runbook.remote.hosts import Output
from runbook.remote.presence import Presence
from runbook.remote.ssh import routed_kazoo
from runbook.rollout.locks import ensemble_lock
from runbook.rollout.locks.ensemble_lock import EnsembleLock
from runbook.rollout.locks.holder import Holder
from runbook.rollout.locks.lock import SiteLock
from runbook.site import Site
from tests.support.hosts.loopback import Fleet, running
from tests.support.models.host import ModelHost
from tests.unit.remote.test_routes import replying, service

FAILURES = {"drops": TimeoutError(), "rejects": ConnectionRefusedError(), "tunnel": TunnelFailed("no tunnel")}
FOLLOWER = "Zxid: 0x100000000\nMode: follower\nNode count: 4\n"


@pytest.fixture
def fleet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Fleet]:
    """Three members, with a network between them and this machine."""
    monkeypatch.setattr(ensemble_lock, "_is_this_machine", lambda address: False)
    monkeypatch.setattr(serving, "SILENCE", 60)
    monkeypatch.setattr(serving, "DEADLINE", 120.0)
    with running(tmp_path, 3) as started:
        for server in started.servers.values():
            server.program("ss", "echo Netid")
        yield started


@pytest.fixture
def closed() -> Iterator[int]:
    """A port that refuses connections at every address."""
    with socket.socket() as reserved:
        reserved.bind(("", 0))
        yield reserved.getsockname()[1]


def ensemble(fleet: Fleet, port: int, members: int = 3) -> Site:
    hosts = [
        {"name": name, "address": server.address, "roles": ["zookeeper"], "ssh": {"port": server.port}}
        for name, server in fleet.servers.items()
    ]
    directories = {"conf_dir": str(fleet.directory / "conf"), "data_dir": "/var/lib/runbook-test-no-data"}
    return fleet.site(hosts=hosts[:members], zookeeper={"allow_even": True, "client_port": port, **directories})


def take(fleet: Fleet, port: int, failure: str | None, members: int = 3) -> str | None:
    site = ensemble(fleet, port, members)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(routed_kazoo, "open_connection", Mock(side_effect=failure and FAILURES[failure]))
        return EnsembleLock(site, Holder.here("record"), print).take()


@pytest.mark.parametrize("failure", FAILURES)
def test_ensemble_that_serves_others_is_not_passed_over(fleet: Fleet, failure: str) -> None:
    with service(replying(FOLLOWER)) as port, pytest.raises(LockUnavailable, match="node1 serves as follower"):
        take(fleet, port, failure, members=1)


@pytest.mark.parametrize("failure", FAILURES)
def test_apply_begins_on_empty_hosts_of_which_one_is_down(fleet: Fleet, closed: int, failure: str) -> None:
    fleet["node3"].stop()
    assert str(take(fleet, closed, failure)).startswith(("no member of", "no tunnel"))


@pytest.mark.parametrize(
    ("config", "is_down", "is_warned"),
    [("tickTime=2000\n", False, False), ("server.1=node1:2888:3888\n", False, True), ("tickTime=2000\n", True, True)],
    ids=["new", "has run", "unknown"],
)
def test_only_an_ensemble_known_to_be_new_gets_no_warning(
    fleet: Fleet, closed: int, config: str, is_down: bool, is_warned: bool
) -> None:
    (fleet.directory / "conf").mkdir()
    (fleet.directory / "conf" / "zoo.cfg").write_text(config)
    if is_down:
        fleet["node3"].stop()
    notes: list[str] = []
    assert not SiteLock(ensemble(fleet, closed), Holder.here("record"), notes.append).renew()
    (note,) = map(Note.of, notes)
    assert (note.marked.startswith("⚠"), note.at_once) == (is_warned, is_warned)


def test_repair_begins_without_a_quorum(fleet: Fleet) -> None:
    with service(replying("This ZooKeeper instance is not currently serving requests\n")) as port:
        assert str(take(fleet, port, "drops", members=1)).startswith("no member of")


@pytest.mark.parametrize("failure", ["drops", "tunnel"])
def test_majority_that_cannot_be_asked_refuses(fleet: Fleet, closed: int, failure: str) -> None:
    fleet["node2"].stop()
    fleet["node3"].stop()
    with pytest.raises(LockUnavailable, match="is unknown: node2 cannot be asked over SSH") as raised:
        take(fleet, closed, failure)
    assert "lock_path: null" in str(raised.value.hint)


def test_refusal_does_not_outweigh_a_listener_on_another_interface(fleet: Fleet, closed: int) -> None:
    fleet["node1"].program("ss", f"echo Netid; echo 'tcp LISTEN 0 50 127.0.0.99:{closed} *:*'")
    with pytest.raises(LockUnavailable, match="is unknown: node1 listens at port"):
        take(fleet, closed, "rejects", members=1)


def test_lock_is_taken_after_an_election(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(EnsembleLock, "_connect_and_lock", Mock(side_effect=[KazooTimeoutError, None]))
    with service(replying(FOLLOWER)) as port:
        assert take(fleet, port, None, members=1) is None


def test_repair_of_a_hung_member_begins(fleet: Fleet) -> None:
    fleet["node1"].program("timeout", "echo connected; exit 124")
    assert str(take(fleet, 2181, "drops", members=1)).startswith("no member of")


@pytest.mark.parametrize(
    ("printed", "sockets"),
    [("", (ListeningSocket("tcp", "*", 2181, {7: "java"}),)), ("", Unknown("no ss")), ("srvr=connected\n", ())],
)
def test_member_that_may_listen_and_reports_no_mode_is_unknown(printed: str, sockets: object) -> None:
    host = ModelHost(given={ListeningSockets: sockets})
    assert serving.judge(host.facts(), 2181, Output(printed, "", 0)).presence is Presence.UNKNOWN
