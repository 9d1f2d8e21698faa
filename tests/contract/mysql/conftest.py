"""An empty server of each flavor, as a `Bench`. All tests share these servers."""

import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from runbook.engine.hosts import Hosts
from runbook.operations.backup.database import part as database
from runbook.services.mysql import console
from runbook.services.mysql.dumps import ContainedServer
from tests.support.hosts.loopback import keep_state_at_home, running
from tests.support.programs import mariadb as real_mariadb
from tests.support.programs.mysql import Mysqld, installation
from tests.support.programs.mysql_bench import OPTIONS, ROOT, Bench


class SharedServers:
    """At most one server of each flavor, on a copy of a data directory that is initialized once."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._running: dict[str, Mysqld] = {}

    def get(self, flavor: str) -> Mysqld:
        if flavor not in self._running:
            server = self._server(flavor, "data")
            shutil.copytree(self._initialized(flavor), server.data)
            self._running[flavor] = server
            server.start(*OPTIONS[flavor])
        return self._running[flavor]

    def discard(self, flavor: str) -> None:
        server = self._running.pop(flavor)
        server.kill()
        shutil.rmtree(server.data)

    def close(self) -> None:
        for flavor in list(self._running):
            self.discard(flavor)
        shutil.rmtree(self._directory)

    def _server(self, flavor: str, name: str) -> Mysqld:
        data = self._directory / flavor / name
        data.parent.mkdir(exist_ok=True)
        if flavor == "mariadb":
            return real_mariadb.Mariadbd(real_mariadb.installation(), data)
        return Mysqld(installation(flavor), data)

    def _initialized(self, flavor: str) -> Path:
        server = self._server(flavor, "initialized")
        if not server.data.exists():
            password = ROOT.password.reveal().replace("'", "''")
            server.initialize(
                f"SET NAMES utf8mb4;\nCREATE USER root IDENTIFIED BY '{password}';\n"
                "GRANT ALL ON *.* TO root WITH GRANT OPTION;\n"
            )
        return server.data


@pytest.fixture(scope="session")
def shared_servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SharedServers]:
    with closing(SharedServers(tmp_path_factory.mktemp("mysql"))) as servers:
        yield servers


@pytest.fixture(params=list(OPTIONS))
def flavor(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def mysqld(flavor: str, shared_servers: SharedServers, request: pytest.FixtureRequest) -> Iterator[Mysqld]:
    """The next test gets a new server if this one fails, stops the server, or asks for `Mysqld.files`."""
    server, failures = shared_servers.get(flavor), request.session.testsfailed
    yield server
    if not server.is_untouched or request.session.testsfailed > failures:
        shared_servers.discard(flavor)


@pytest.fixture
def empty(flavor: str, mysqld: Mysqld, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Bench]:
    """The server is started again after a crash, as by Marathon. Emptied, it stands in for the scratch container."""

    def find(hosts: Hosts) -> ContainedServer:
        if not mysqld.runs():
            mysqld.start(*OPTIONS[flavor])
        return ContainedServer(hosts.session("node1"), "c", mysqld.port, ROOT)

    @contextmanager
    def emptied(hosts: Hosts, room: int) -> Iterator[ContainedServer]:
        bench.clear()
        yield find(hosts)

    keep_state_at_home(monkeypatch)
    monkeypatch.setattr(console, "SILENCE", 240.0)
    monkeypatch.setattr(ContainedServer, "of", find)
    monkeypatch.setattr(database, "scratch_server", emptied)
    with running(tmp_path, 1) as fleet, fleet.hosts() as hosts:
        run = f'echo "$*" >> ~/arguments; shift 3; PATH=$HOME/bin:{mysqld.programs}:$PATH exec "$@"'
        inspect = """[ "$1" != inspect ] || exec echo '[{"Id": "c", "Name": "/c"}]'"""
        fleet["node1"].program("docker", f"{inspect}\n{run}")
        bench = Bench(flavor, mysqld, hosts, fleet["node1"], tmp_path / "store")
        bench.clear()
        yield bench
