"""Fixtures of the tests of the SSH core: hosts on the loopback, and this machine's shells as a host."""

import errno
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from functools import cache
from pathlib import Path

import paramiko
import pytest

from runbook import cli
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.session import SshSession
from runbook.records import record
from runbook.run import anchors
from runbook.run.locks.cluster_lock import ClusterLock
from runbook.secrets import redaction
from runbook.services.common.daemon import addresses
from runbook.services.common.machines import is_relative
from runbook.services.marathon.apps import watch
from runbook.services.mesos import host_names
from runbook.site import Site
from tests.support.hosts.local import PRESENT, LocalHost, write_program
from tests.support.hosts.loopback import Fleet, keep_state_at_home, running
from tests.support.hosts.ssh_server import SshServer
from tests.support.loopback_only import guarded
from tests.support.running.notebook_runs import kernel_environment, shared_server


@pytest.fixture(autouse=True, scope="session")
def no_system_logs() -> Iterator[None]:
    """Write to no system log: hosts of tests are addresses on which nothing, or something else, listens."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(anchors, "log", lambda site, names, anchor: {})
        yield


@pytest.fixture(autouse=True, scope="module")
def no_waiting_for_the_disk() -> Iterator[None]:
    """Let fsync only check its descriptor. No test cuts the power, and each line of a journal would wait."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", os.fstat)
        yield


@pytest.fixture(autouse=True, scope="module")
def new_tasks_are_watched_once() -> Iterator[None]:
    """Read new tasks once: those of a double do not fail later."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(watch, "poll", lambda read, **_: read())
        yield


@pytest.fixture(autouse=True, scope="session")
def plugins_are_searched_once() -> Iterator[None]:
    """Keep each call of the command from reading the metadata of all installed packages."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cli, "entry_points", cache(cli.entry_points))
        yield


@pytest.fixture(autouse=True)
def no_ssh_to_foreign_addresses(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Fail a test that opens SSH to an IP address outside the loopback network, also if a thread hides the failure."""
    refused: list[str] = []
    monkeypatch.setattr(paramiko.SSHClient, "connect", guarded(paramiko.SSHClient.connect, refused))
    yield
    assert not refused, f"the test opened SSH to {', '.join(sorted(set(refused)))}"


@pytest.fixture(autouse=True)
def no_lock_on_made_up_hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lock a site's hosts only if they are servers of the test. For any other, the lock files of this machine do."""

    def on_own_servers(method: Callable[..., None]) -> Callable[..., None]:
        def call(lock: ClusterLock, *arguments: object, **options: object) -> None:
            if all(host.address.startswith("127.") and host.ssh.port != 22 for host in lock._site.hosts):
                method(lock, *arguments, **options)

        return call

    for name in ("take", "check"):
        monkeypatch.setattr(ClusterLock, name, on_own_servers(getattr(ClusterLock, name)))


@pytest.fixture(autouse=True)
def no_tcp_to_foreign_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Send nothing to the made-up addresses of a site, which the search for a failure's cause would ask."""
    connect = socket.socket.connect

    def connect_locally(self: socket.socket, address: object) -> None:
        if self.family == socket.AF_INET and self.type == socket.SOCK_STREAM:
            with socket.socket() as probe:
                try:
                    probe.bind((address[0], 0))
                except OSError:
                    raise OSError(errno.ENETUNREACH, "Network is unreachable") from None
        connect(self, address)

    monkeypatch.setattr(socket.socket, "connect", connect_locally)


@pytest.fixture(autouse=True)
def only_loopback_hosts_explain_names(monkeypatch: pytest.MonkeyPatch) -> None:
    """Treat hosts and masters at made-up addresses as silent, and keep no machine's report for the next test."""
    report, state = addresses._read_machine_report, host_names._fetch_registered_slaves

    def local_report(resolver: str, login: Login, names: tuple[str, ...]) -> object:
        return report(resolver, login, names) if is_relative(login.address) else None

    def local_state(site: Site) -> object:
        return state(site) if all(is_relative(host.address) for host in site.hosts) else []

    monkeypatch.setattr(addresses, "_read_machine_report", local_report)
    monkeypatch.setattr(addresses, "_machines", {})
    monkeypatch.setattr(addresses, "_silent_until", {})
    monkeypatch.setattr(host_names, "_fetch_registered_slaves", local_state)


@pytest.fixture(autouse=True, scope="module")
def no_git() -> Iterator[None]:
    """Begin records without a commit, which would take three git processes for each."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(record, "source", lambda: (None, None))
        yield


@pytest.fixture
def fleet(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Fleet]:
    """One host, or as many as the test module's HOSTS."""
    keep_state_at_home(monkeypatch)
    with running(tmp_path, getattr(request.module, "HOSTS", 1)) as fleet:
        yield fleet


@pytest.fixture
def server(fleet: Fleet) -> SshServer:
    """The first host."""
    return fleet["node1"]


@pytest.fixture
def session(fleet: Fleet) -> Iterator[SshSession]:
    """A session with the first host."""
    with fleet.session() as session:
        yield session


@pytest.fixture(params=PRESENT)
def host(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LocalHost:
    """This machine as a host, with each of its shells."""
    monkeypatch.setattr("runbook.hosts.ssh.state_directory.STATE_DIR", str(tmp_path / "state"))
    return LocalHost(request.param, tmp_path / "state")


@pytest.fixture
def program(host: LocalHost, tmp_path: Path) -> Callable[[str, str], None]:
    """Puts the double of a program on the host's PATH: `program(name, text)`."""
    host.environment["PATH"] = f"{tmp_path}/bin:{os.environ['PATH']}"
    return lambda name, text: write_program(tmp_path / "bin", name, text)


@pytest.fixture
def shared_site_server(locks: Path) -> Iterator[None]:
    """Let the workers of a fleet that run in this process fork their sites from one server."""
    with kernel_environment(locks) as patch:
        patch.setattr("runbook.fleet.station.ForkServer", lambda program: nullcontext(shared_server(program)))
        yield


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """A directory whose name needs quoting."""
    directory = tmp_path / "it's a tree"
    directory.mkdir()
    return directory


@pytest.fixture(autouse=True, scope="module")
def no_secrets_remain() -> Iterator[None]:
    """Forget the secrets of other modules, which would be masked or not depending on the order of the tests."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(redaction._redactor, "_known", frozenset())
        patch.setattr(redaction._redactor, "_longest_first", ())
        yield
