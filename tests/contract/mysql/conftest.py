"""An empty server of each flavor, as a `Bench`."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import real_mariadb
from fleet import keep_state_at_home, running
from mysql_bench import OPTIONS, ROOT, Bench
from real_mysql import Mysqld, installation

from runbook.operations.backup.database import part as database
from runbook.remote.hosts import Hosts
from runbook.services.mysql import console
from runbook.services.mysql.dumps import ContainedServer


@pytest.fixture(scope="module", params=list(OPTIONS))
def flavor(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def mysqld(flavor: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mysqld]:
    directory = tmp_path_factory.mktemp("mysql")
    if flavor == "mariadb":
        server: Mysqld = real_mariadb.Mariadbd(real_mariadb.installation(), directory / "data")
    else:
        server = Mysqld(installation(flavor), directory / "data")
    password = ROOT.password.reveal().replace("'", "''")
    server.initialize(
        f"SET NAMES utf8mb4;\nCREATE USER root IDENTIFIED BY '{password}';\n"
        "GRANT ALL ON *.* TO root WITH GRANT OPTION;\n"
    )
    try:
        server.start(*OPTIONS[flavor])
        yield server
    finally:
        server.kill()
        shutil.rmtree(directory)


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
        fleet["node1"].program("docker", run)
        bench = Bench(flavor, mysqld, hosts, fleet["node1"], tmp_path / "store")
        find(hosts)
        bench.clear()
        yield bench
