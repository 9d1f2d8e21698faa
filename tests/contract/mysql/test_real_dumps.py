"""The part `database` against MySQL 5.7.20 and 8.4 and MariaDB, with their own programs.

RUNBOOK_CONTRACT_SEEDS=N draws N schemas for each server instead of one.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import real_mariadb
from backup_parts import restored, summaries
from fleet import keep_state_at_home, running
from mysql_bench import ROOT, Bench
from real_mysql import Mysqld, installation

from runbook.operations.backup import database
from runbook.remote.hosts import Hosts
from runbook.services.mysql.dumps import ContainedServer
from runbook.store import Recipients, Store

pytestmark = pytest.mark.timeout(600, func_only=True)  # the download has a limit of its own

SHOP = (
    "CREATE DATABASE shop",
    "USE shop",
    "CREATE TABLE item (id INT PRIMARY KEY AUTO_INCREMENT, name TEXT COLLATE utf8mb4_bin, picture LONGBLOB)",
    r"INSERT INTO item VALUES (1, 'a),(b\nUNLOCK TABLES;\n''\\', x'00ff27'), (2, '冰🦆', NULL)",
    "CREATE TABLE sale (item INT, price FLOAT, FOREIGN KEY (item) REFERENCES item (id) ON DELETE CASCADE)",
    "INSERT INTO sale VALUES (1, 1234567)",
    "CREATE TABLE `odd ``name` (a INT, b INT)",
    "INSERT INTO `odd ``name` (a) VALUES (1), (1)",
    "CREATE TRIGGER doubled BEFORE INSERT ON `odd ``name` FOR EACH ROW SET NEW.a = NEW.a * 2 -- comment",
    "CREATE PROCEDURE fill() BEGIN\n-- Table structure for table `x`\nINSERT INTO `item` VALUES (9, 'x', NULL);\nEND",
    "CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM item -- comment",
    "CREATE USER reader IDENTIFIED BY 'otter'",
    "GRANT SELECT ON shop.item TO reader",
    "GRANT EXECUTE ON PROCEDURE shop.fill TO reader",
    "CREATE DEFINER = reader VIEW names AS SELECT name FROM item",
    "CREATE DATABASE `-empty`",
)
_FAST = ("--innodb-flush-log-at-trx-commit=2", "--innodb-flush-method=nosync", "--sync-binlog=0")
_OPTIONS = {
    "5.7": (*_FAST, "--log-bin=log", "--server-id=1", "--gtid-mode=ON", "--enforce-gtid-consistency", "--federated"),
    "8.4": _FAST,
    "mariadb": _FAST,
}


@pytest.fixture(scope="module", params=_OPTIONS)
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
        server.start(*_OPTIONS[flavor])
        yield server
    finally:
        server.kill()
        shutil.rmtree(directory)


@pytest.fixture
def empty(flavor: str, mysqld: Mysqld, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Bench]:
    """The server is started again after a crash, as by Marathon. Emptied, it stands in for the scratch container."""

    def find(hosts: Hosts) -> ContainedServer:
        if not mysqld.runs():
            mysqld.start(*_OPTIONS[flavor])
        return ContainedServer(hosts.session("node1"), "c", mysqld.port, ROOT)

    @contextmanager
    def emptied(hosts: Hosts, room: int) -> Iterator[ContainedServer]:
        bench.clear()
        yield find(hosts)

    keep_state_at_home(monkeypatch)
    monkeypatch.setattr(ContainedServer, "of", find)
    monkeypatch.setattr(database, "scratch_server", emptied)
    with running(tmp_path, 1) as fleet, fleet.hosts() as hosts:
        run = f'echo "$*" >> ~/arguments; shift 3; PATH=$HOME/bin:{mysqld.programs}:$PATH exec "$@"'
        fleet["node1"].program("docker", run)
        bench = Bench(flavor, mysqld, hosts, fleet["node1"], tmp_path / "store")
        find(hosts)
        bench.clear()
        yield bench


@pytest.fixture
def bench(empty: Bench) -> Bench:
    empty.sql(*SHOP)
    return empty


def test_damage_is_named_restored_and_undone(bench: Bench) -> None:
    backup, before = bench.save(), bench.contents()
    assert backup.manifest.parts["database"]["text"] == "4 tables in 2 databases, in one transaction"
    assert bench.part().compare(backup) == ()
    bench.sql(
        "USE shop",
        "UPDATE item SET picture = x'00' WHERE id = 1",
        "DROP TRIGGER doubled",
        "DROP EVENT tidy",
        "ALTER PROCEDURE fill COMMENT 'other'",
        "CREATE TABLE later (a INT)",
        "CREATE DATABASE other",
    )
    damaged, grants = bench.contents(), bench.sql("SHOW GRANTS FOR reader")
    with Store.open(bench.store).writer("test", Recipients()) as writer:
        writer.parts["database"] = bench.part().save_overwritten(writer, bench.part().plan(backup))
        undo = writer.finish()

    plan = restored(bench.part(), backup)
    assert summaries(plan) == {
        "event shop.tidy": "missing",
        "procedure shop.fill": "definition differs",
        "table shop.item": "rows have other values",
        "table shop.later": "not in the backup",
        "trigger shop.doubled": "missing",
    }
    assert {row["item"]: row["will be"] for row in plan.requests[0].rows} == {
        "procedure shop.fill": "replaced",
        "table shop.item": "replaced",
        "table shop.later": "dropped",
    }
    assert plan.notes == ("databases that are not in the backup are kept: other",)
    assert {key: value for key, value in bench.contents().items() if "other" not in key} == before
    assert bench.sql("SHOW GRANTS FOR reader") == grants
    assert "table shop.sale" not in undo.manifest.parts["database"]["holds"]
    restored(bench.part(), undo)
    assert bench.contents() == damaged
    assert "heron" not in (bench.host.home / "arguments").read_text() + json.dumps(backup.manifest.parts)


def test_proof_loads_databases_and_accounts_into_an_empty_server(bench: Bench) -> None:
    """The blob is larger than the server accepts, when it is saved and when it is loaded."""
    bench.sql("INSERT INTO shop.item VALUES (3, 'large', REPEAT(x'00', 1500000))")
    before = bench.contents()
    bench.sql("SET GLOBAL max_allowed_packet = 1048576")
    try:
        outcome = bench.part().prove(bench.save())
        assert bench.sql("SELECT @@GLOBAL.max_allowed_packet") == [(1048576,)]
    finally:
        bench.sql("SET GLOBAL max_allowed_packet = DEFAULT")
    assert outcome.text == "a scratch server loaded 3 tables with 6 rows, equal by the server's checksums"
    assert outcome.holds
    assert bench.contents() == before
    assert bench.sql("SELECT COUNT(*) FROM shop.item", user="reader", password="otter") == [(3,)]


def test_format_1_restores_by_item_and_names_its_limits(bench: Bench) -> None:
    backup, before = bench.save_format_1(), bench.contents()
    assert bench.part().compare(backup) == ()
    bench.sql("USE shop", "UPDATE item SET name = ''", "DROP TABLE `odd ``name`", "DROP EVENT tidy")
    bench.sql("USE shop", "DROP VIEW names", "DROP PROCEDURE fill")
    assert summaries(restored(bench.part(tables=("shop.item",)), backup)) == {
        "table shop.item": "rows have other values"
    }
    plan = restored(bench.part(), backup)
    assert "only six digits of each FLOAT, and a restore rounds them: shop.sale" in plan.notes[-1]
    assert bench.contents() == before

    bench.sql("DROP VIEW shop.names")  # this backup has no accounts
    outcome = bench.part().prove(bench.save_format_1())
    assert outcome.holds, outcome.text
    assert "FLOAT" in outcome.text
    assert "equal" not in outcome.text
