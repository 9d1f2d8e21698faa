"""The part `database` against a real MySQL and its programs, over SSH. A double of `docker exec` runs them in place."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
from backup_parts import restored, saved, summaries
from fleet import keep_state_at_home, running
from real_mysql import Mysqld, installation
from sshserver import SshServer

from runbook.errors import BackupError, StepFailed
from runbook.operations.backup import database
from runbook.operations.backup.database import DUMP, DatabasePart
from runbook.operations.backup.selection import BackupSelection
from runbook.remote.hosts import Hosts
from runbook.secrets import Secret
from runbook.services.mysql.client import Account, MySqlServer
from runbook.services.mysql.dumps import ContainedServer
from runbook.store import Store

pytestmark = pytest.mark.timeout(600, func_only=True)  # the download has a limit of its own

ROOT = Account("root", Secret("heron's $ice, 冰"))
SHOP = (
    "CREATE DATABASE shop",
    "USE shop",
    "CREATE TABLE item (id INT PRIMARY KEY AUTO_INCREMENT, name TEXT COLLATE utf8mb4_bin, picture LONGBLOB)",
    r"INSERT INTO item VALUES (1, 'a),(b\nUNLOCK TABLES;\n''\\', x'00ff27'), (2, '冰🦆', NULL)",
    "CREATE TABLE `odd ``name` (a INT, b INT AS (a + 1))",
    "INSERT INTO `odd ``name` (a) VALUES (1), (1)",
    "CREATE TRIGGER doubled BEFORE INSERT ON `odd ``name` FOR EACH ROW SET NEW.a = NEW.a * 2",
    "CREATE PROCEDURE fill() BEGIN\n-- Table structure for table `x`\nINSERT INTO `item` VALUES (9, 'x', NULL);\nEND",
    "CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM item",
    "CREATE USER reader IDENTIFIED BY 'otter'",
    "GRANT SELECT ON shop.item TO reader",
    "CREATE DEFINER = reader VIEW names AS SELECT name FROM item",
    "CREATE DATABASE `-empty`",
)


@dataclass
class Bench:
    hosts: Hosts
    host: SshServer
    server: ContainedServer
    sql: Callable[..., list[tuple[Any, ...]]]

    def part(self, **selection: Any) -> DatabasePart:
        return DatabasePart(self.hosts, BackupSelection(**selection))


@pytest.fixture(scope="module")
def mysqld(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mysqld]:
    directory = tmp_path_factory.mktemp("mysql")
    password = ROOT.password.reveal().replace("'", "''")
    (directory / "init.sql").write_text(
        f"SET NAMES utf8mb4;\nCREATE USER root IDENTIFIED BY '{password}';\n"
        "GRANT ALL ON *.* TO root WITH GRANT OPTION;\nDROP USER root@localhost;\n",
        encoding="utf-8",
    )
    server = Mysqld(installation(), directory / "data")
    done = server.run("--initialize-insecure", f"--init-file={directory / 'init.sql'}")
    assert done.returncode == 0, done.stderr
    try:
        server.start()
        yield server
    finally:
        server.kill()
        shutil.rmtree(directory)


@pytest.fixture
def bench(mysqld: Mysqld, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Bench]:
    keep_state_at_home(monkeypatch)
    with (
        running(tmp_path, 1) as fleet,
        fleet.hosts() as hosts,
        MySqlServer("127.0.0.1", mysqld.port).session(ROOT) as session,
    ):
        run = f'echo "$*" >> ~/arguments; shift 3; PATH=$HOME/bin:{mysqld.programs}:$PATH exec "$@"'
        fleet["node1"].program("docker", run)
        server = ContainedServer(hosts.session("node1"), "c", mysqld.port, ROOT)
        monkeypatch.setattr(ContainedServer, "of", lambda hosts: server)
        for name in ("shop", "`-empty`", "other"):
            session.rows(f"DROP DATABASE IF EXISTS {name}")
        for statement in ("DROP USER IF EXISTS reader", *SHOP):
            session.rows(statement)
        yield Bench(hosts, fleet["node1"], server, session.rows)


def test_damage_is_named_and_undone(bench: Bench, tmp_path: Path) -> None:
    backup, rows = saved(bench.part(), tmp_path / "store"), bench.sql("SELECT * FROM item")
    assert backup.manifest.parts["database"]["text"] == "3 tables in 2 databases, in one transaction"
    assert bench.part().compare(backup) == ()
    assert saved(bench.part(), tmp_path / "store").entry(DUMP) == backup.entry(DUMP)
    for statement in (
        "UPDATE item SET picture = x'00' WHERE id = 1",
        "DROP TRIGGER doubled",
        "DROP EVENT tidy",
        "CREATE TABLE later (a INT)",
        "CREATE DATABASE other",
    ):
        bench.sql(statement)

    plan = restored(bench.part(), backup)
    assert summaries(plan) == {
        "events of shop": "missing",
        "table shop.item": "rows have other values",
        "table shop.later": "not in the backup",
        "table shop.odd `name": "definition differs",
    }
    assert {row["table"]: row["will be"] for row in plan.requests[0].rows} == {
        **dict.fromkeys(("shop.item", "shop.names", "shop.odd `name"), "replaced"),
        "shop.later": "dropped",
    }
    assert plan.notes == ("databases that are not in the backup are kept: other",)
    assert bench.sql("SELECT * FROM shop.item") == rows
    assert bench.part().compare(backup) == ()  # with the definitions
    assert "heron" not in (bench.host.home / "arguments").read_text() + json.dumps(backup.manifest.parts)


def test_empty_server_gets_databases_and_accounts(bench: Bench, mysqld: Mysqld, tmp_path: Path) -> None:
    """In the dump, the blob is larger than the server accepts."""
    bench.sql("INSERT INTO item VALUES (3, 'large', REPEAT('x', 700000))")
    backup = saved(bench.part(), tmp_path / "store")
    for statement in ("DROP DATABASE shop", "DROP DATABASE `-empty`", "DROP USER reader"):
        bench.sql(statement)
    bench.sql("SET GLOBAL max_allowed_packet = 1048576")

    assert restored(bench.part(), backup).requests == ()
    assert bench.sql("SELECT @@GLOBAL.max_allowed_packet") == [(1048576,)]
    with MySqlServer("127.0.0.1", mysqld.port).session(Account("reader", Secret("otter"))) as session:
        assert session.rows("SELECT LENGTH(picture) FROM shop.item WHERE id = 3") == [(700000,)]


def test_table_without_transactions_needs_a_lock(bench: Bench, tmp_path: Path) -> None:
    bench.sql("CREATE TABLE old (a INT) ENGINE = MyISAM")
    with pytest.raises(BackupError, match=r"not InnoDB: shop\.old \(MyISAM\)"):
        saved(bench.part(), tmp_path / "store")
    assert "locked" in saved(bench.part(lock_tables=True), tmp_path / "store").manifest.parts["database"]["text"]
    assert "--lock-all-tables" in (bench.host.home / "arguments").read_text()


def test_invalid_view_prevents_neither_backup_nor_restore(bench: Bench, tmp_path: Path) -> None:
    backup = saved(bench.part(), tmp_path / "store")
    bench.sql("DROP TABLE item")
    assert saved(bench.part(), tmp_path / "store").manifest.uncovered == ("MySQL's view shop.names: it is invalid",)
    assert summaries(restored(bench.part(), backup)) == {"table shop.item": "missing", "view shop.names": "missing"}


def test_dump_that_ends_early_never_counts(bench: Bench, mysqld: Mysqld, tmp_path: Path) -> None:
    bench.host.program("mysqldump", f'{mysqld.programs}/mysqldump "$@" | head -n -3')
    with pytest.raises(BackupError, match="ends before its last line"):
        saved(bench.part(), tmp_path / "store")
    assert Store.open(tmp_path / "store").ids() == []


def test_failures_name_the_error_and_no_statement(bench: Bench) -> None:
    with pytest.raises(StepFailed, match=r"ERROR 1064 .* syntax") as failure:
        bench.server.load([b"NOT SQL 'private';\n"], 0, 0)
    assert "private" not in failure.value.message
    with pytest.raises(StepFailed, match="Access denied"):
        replace(bench.server, account=Account("root", Secret("wrong one"))).tables()


def test_proof_compares_what_was_loaded(bench: Bench, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The emptied server stands in for the scratch container. The second time, it loses a row."""
    backup = saved(bench.part(), tmp_path / "store")

    @contextmanager
    def emptied(hosts: Hosts, room: int) -> Iterator[ContainedServer]:
        bench.sql("DROP DATABASE shop")
        bench.sql("DROP USER reader")
        yield bench.server

    monkeypatch.setattr(database, "scratch_server", emptied)
    outcome = bench.part().prove(backup)
    assert (outcome.holds, outcome.text) == (True, "a scratch server loaded the dump: 2 tables with 4 rows, equal")

    load = ContainedServer.load
    lost = b"DELETE FROM shop.item WHERE id = 2;\n"
    monkeypatch.setattr(ContainedServer, "load", lambda self, chunks, *sizes: load(self, [*chunks, lost], *sizes))
    outcome = bench.part().prove(backup)
    assert not outcome.holds
    assert "table shop.item: number of rows is 1, in the backup 2" in outcome.text
