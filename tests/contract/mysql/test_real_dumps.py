"""The part `database` against MySQL 5.7.20 and 8.4 and MariaDB, with their own programs.

RUNBOOK_CONTRACT_SEEDS=N draws N schemas for each server instead of one. It also runs on all servers the tests that
otherwise run on 5.7 alone.
"""

import hashlib
import itertools
import json
import os
import re
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import pymysql
import pytest

from rehearsal.waiting import until
from runbook.errors import BackupError, HostUnreachable, NotReady
from runbook.hosts.ssh.streams import Dialogue
from runbook.operations.backup.database import part as database
from runbook.operations.backup.database import saving as database_saving
from runbook.secrets import Secret
from runbook.services.mysql import console, rows
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account
from runbook.services.mysql.dumps import ContainedServer
from runbook.services.mysql.leftovers import lifted
from runbook.services.mysql.logins import list_other_passwords
from runbook.services.mysql.orphans import orphaned_tables
from runbook.store import Identities, Store
from tests.support.programs.mysql_bench import OPTIONS, ROOT, Bench
from tests.support.running.backup_parts import restored, saved, summaries
from tests.support.samples.drawn_schemas import DrawnSchema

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
COUNTER = re.compile(rb" AUTO_INCREMENT=(\d+)")
SEEDS = int(os.environ.get("RUNBOOK_CONTRACT_SEEDS", "0"))
on_5_7 = pytest.mark.parametrize("flavor", list(OPTIONS) if SEEDS else ["5.7"], indirect=True)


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
    undo = bench.save_overwritten(backup)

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
    assert [item.subject for item in plan.differences if item.drops] == ["table shop.later"]
    locked, kept = plan.notes
    assert locked.endswith("wait too during the last comparison and the switch: shop.odd `name, shop.sale")
    assert kept == "databases that are not in the backup are kept: other"
    assert {key: value for key, value in bench.contents().items() if "other" not in key} == before
    assert bench.sql("SHOW GRANTS FOR reader") == grants
    assert "table shop.sale" not in undo.manifest.parts["database"]["holds"]
    restored(bench.part(), undo)
    assert bench.contents() == damaged
    assert "heron" not in (bench.host.home / "arguments").read_text() + json.dumps(backup.manifest.parts)


@pytest.mark.long(part="servers")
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


def test_backup_that_c3f020c_wrote_restores(empty: Bench, tmp_path: Path) -> None:
    """It is one of MariaDB. MySQL refuses its account or its modes, which fail alone."""
    fixture = shutil.copytree(Path(__file__).parents[2] / "payloads/backups/c3f020c", tmp_path / "fixture")
    store = Store.open(fixture / "store", Identities.of([fixture / "identity.txt"]))
    backup = store.backup(store.ids()[0])
    if empty.flavor == "mariadb":
        restored(empty.part(), backup)
        assert empty.sql("SELECT fixture.twice(2)") == [(4,)]
        assert empty.sql("SELECT 1", user="fixture", password="fixture-password")
    else:
        empty.restore(backup)
    assert (1, "plain", 1.5, b"\x00\xff") in empty.sql("SELECT * FROM fixture.orders")


def test_backup_that_015ec82d_wrote_restores(empty: Bench, tmp_path: Path) -> None:
    """It is one of MySQL 5.7. Another server may refuse its accounts or its modes, which fail alone."""
    fixture = shutil.copytree(Path(__file__).parents[2] / "payloads/backups/015ec82d", tmp_path / "fixture")
    store = Store.open(fixture / "store", Identities.of([fixture / "identity.txt"]))
    empty.restore(store.backup(store.ids()[0]))
    rows = empty.sql("SELECT id, name, weight + 0e0, raw FROM fixture.orders ORDER BY id")
    assert rows == [(1, "plain", 1.5, b"\x00\xff"), (2, "订单", 1234567, None)]
    assert empty.sql("SELECT COUNT(*) FROM fixture.lines_of_text") == [(1000,)]


@pytest.mark.long(part="servers")
@pytest.mark.parametrize("seed", range(SEEDS or 1))
def test_drawn_schema_comes_back_bit_for_bit(empty: Bench, seed: int) -> None:
    schema = DrawnSchema(seed, empty.flavor)
    empty.sql(*schema.statements())
    before, backup = empty.contents(), empty.save()
    summary = backup.manifest.parts["database"]
    assert (summary["lacks"], backup.manifest.uncovered) == ({}, ())
    empty.sql(*schema.damage())
    assert empty.restore(backup) == {}
    for saved_text, text in empty.changed_since(before).values():  # only a counter may stay ahead
        assert COUNTER.sub(b"", text) == COUNTER.sub(b"", saved_text)
        assert int(COUNTER.findall(text)[0]) > int(COUNTER.findall(saved_text)[0])
    assert empty.part().compare(backup) == ()

    empty.clear()
    by_hand = b"".join(map(backup.read, summary["joined"]["dump.sql"]))
    empty.program("mysql", "--binary-mode", "--comments", given=by_hand)
    assert empty.changed_since(before) == {}


@pytest.mark.long(part="servers")
def test_definitions_that_the_server_prints_inexactly(empty: Bench) -> None:
    empty.sql(
        "CREATE DATABASE d CHARSET utf8mb4",
        "USE d",
        "CREATE TABLE t (a CHAR(1) DEFAULT '🦆', b BINARY(2) DEFAULT x'ff80', c FLOAT DEFAULT 1234567,"
        " d INT UNIQUE, e INT, FOREIGN KEY (e) REFERENCES t (d))",
        "CREATE TABLE `end\\` (`new\nline` SET('🦆', 'b') DEFAULT '🦆,b', KEY (`new\nline`))",
        "CREATE FUNCTION duck() RETURNS TEXT NO SQL RETURN '🦆'",
        "CREATE VIEW v AS SELECT '🦆' AS a",
        "CREATE TABLE g (a INT, b CHAR(5) AS (CONCAT(a, '🦆')))",
        "INSERT INTO g (a) VALUES (1)",
        "SET NAMES gbk",
        b"CREATE FUNCTION old() RETURNS TEXT NO SQL RETURN HEX('\x95\x5c')",
    )
    outcome = empty.part().prove(empty.save())
    assert outcome.holds, outcome.text
    empty.sql("INSERT INTO d.t VALUES ()", "INSERT INTO d.`end\\` VALUES ()")
    found = empty.sql("SELECT a, b, c = 1234567, `new\nline`, d.duck(), d.old() FROM d.t, d.`end\\`")
    assert found == [("🦆", b"\xff\x80", 1, "🦆,b", "🦆", "955C")]
    assert empty.sql("SELECT a FROM d.v") == [("🦆",)] or "view d.v" in outcome.text
    assert empty.sql("SELECT b FROM d.g") == [("1🦆",)] or "table d.g" in outcome.text


@pytest.mark.long(part="servers")
def test_schema_with_a_history_shows_no_drift_after_a_restore(empty: Bench) -> None:
    empty.sql(
        "SET NAMES latin1, time_zone = '+08:00'",
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE a (id INT PRIMARY KEY, b INT, t TEXT, at TIMESTAMP DEFAULT NOW() ON UPDATE NOW(), FULLTEXT (t))",
        "CREATE TABLE b (id INT PRIMARY KEY, a INT, c CHAR(3) COMMENT 'é', FOREIGN KEY (a) REFERENCES a (id))",
        "ALTER TABLE a ADD FOREIGN KEY (b) REFERENCES b (id) ON DELETE SET NULL, ADD UNIQUE (t(5)), ADD z INT FIRST",
        "ALTER TABLE b ADD CONSTRAINT known CHECK (c <> 'x'), ROW_FORMAT = COMPRESSED",
        "CREATE TABLE old (a DATE, b DOUBLE DEFAULT 0.1) PARTITION BY RANGE COLUMNS (a)"
        " (PARTITION p VALUES LESS THAN ('2020-01-01'), PARTITION q VALUES LESS THAN (MAXVALUE))",
        "create trigger d.t after delete on d.old for each row begin delete from b where c = 'é'; end",
        "RENAME TABLE old TO log",
        "CREATE VIEW u AS SELECT id, 'é' AS e FROM a UNION SELECT COUNT(*), MAX(c) FROM b JOIN log GROUP BY b.a",
        "CREATE EVENT e ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO BEGIN DELETE FROM log; END",
        "INSERT INTO a (id, t) VALUES (1, 'one word')",
    )
    view = empty.sql("SELECT * FROM d.u")
    for backup in (empty.save_format_1(), empty.save()):
        empty.clear()
        restored(empty.part(), backup)
        assert empty.sql("SELECT * FROM d.u") == view
        assert summaries(empty.part().plan(backup)) == {}


@pytest.mark.long(part="servers")
def test_what_is_not_carried_is_named(bench: Bench) -> None:
    tablespace = ("CREATE TABLESPACE space ADD DATAFILE 'space.ibd'", "CREATE TABLE placed (a INT) TABLESPACE space")
    special = {
        "5.7": {
            "table shop.placed": tablespace,
            "table shop.far": (
                f"CREATE TABLE far (id INT) ENGINE = FEDERATED CONNECTION 'mysql://x@127.0.0.1:{bench.mysqld.port}/a/b'",
            ),
        },
        "8.4": {"table shop.placed": tablespace},
        "mariadb": {
            "table shop.past": ("CREATE TABLE past (a INT) WITH SYSTEM VERSIONING", "INSERT INTO past VALUES (1)"),
            "package shop.p": ("SET sql_mode = ORACLE", "CREATE PACKAGE p AS PROCEDURE a; END"),
        },
    }[bench.flavor]
    special["account 'reader'@'%'"] = ("GRANT PROXY ON root TO reader",)
    special["view shop.v"] = ("CREATE TABLE gone (a INT)", "CREATE VIEW v AS SELECT a FROM gone", "DROP TABLE gone")
    if bench.flavor != "mariadb":
        special["table shop.dated"] = ("CREATE TABLE dated (a JSON)", "INSERT INTO dated VALUES (JSON_ARRAY(NOW()))")
    for statements in special.values():
        bench.sql("USE shop", *statements)
    bench.sql(
        "USE shop",
        "SET innodb_strict_mode = 0",
        "CREATE TABLE fixed (a INT) ROW_FORMAT = FIXED",
        "CREATE TABLE piece (a INT) ENGINE = MyISAM",
        "CREATE TABLE merged (a INT) ENGINE = MERGE UNION = (piece) INSERT_METHOD = LAST",
        "CREATE TABLE listed (a INT NOT NULL) ENGINE = CSV",
        "CREATE TABLE fleeting (a INT) ENGINE = MEMORY",
        *(f"INSERT INTO {table} VALUES (1)" for table in ("merged", "listed", "fleeting")),
    )
    if bench.flavor != "5.7":
        default = f"SET DEFAULT ROLE staff {'FOR' if bench.flavor == 'mariadb' else 'TO'} reader"
        bench.sql("CREATE ROLE staff", "GRANT SELECT ON shop.sale TO staff", "GRANT staff TO reader", default)
    if bench.flavor == "mariadb":
        bench.sql("USE shop", "CREATE SEQUENCE s", "CREATE TABLE n (a INT DEFAULT NEXTVAL(s))", "INSERT n VALUES ()")
    with pytest.raises(BackupError, match=r"not InnoDB: .*shop\.piece \(MyISAM\)"):
        bench.part().preview()

    backup = bench.save()
    plan, outcome = bench.part().plan(backup), bench.part().prove(backup)
    assert (backup.manifest.parts["database"]["lacks"], plan.differences) == ({}, ())
    assert outcome.holds, outcome.text
    for text in (" ".join(backup.manifest.uncovered), " ".join(plan.notes), outcome.text):
        assert [item for item in special if f"{item}:" not in text] == []
    assert bench.sql("SELECT * FROM shop.merged, shop.listed, shop.fleeting") == [(1, 1, 1)]
    if bench.flavor != "5.7":
        assert bench.sql("SELECT item FROM shop.sale", user="reader", password="otter") == [(1,)]
    if bench.flavor == "mariadb":
        assert bench.sql("SELECT NEXTVAL(shop.s) > 1") == [(1,)]


@pytest.mark.long(part="servers")
@on_5_7
def test_stale_trigger_fails_alone(bench: Bench) -> None:
    bench.sql("ALTER TABLE shop.`odd ``name` CHANGE a c INT")
    for backup in (bench.save_format_1(), bench.save()):
        bench.sql("DELETE FROM shop.`odd ``name`", "DROP EVENT shop.tidy")
        assert bench.restore(backup) == {
            "trigger shop.doubled": "it cannot be created: Unknown column 'a' in 'NEW' (error 1054)"
        }
        assert summaries(bench.part().plan(backup)) == {"trigger shop.doubled": "missing"}
        assert bench.sql("SELECT c FROM shop.`odd ``name`") == [(1,), (1,)]


@pytest.mark.long(part="servers")
@on_5_7
def test_damaged_files_fail_alone_and_are_restored(bench: Bench) -> None:
    bench.sql("CREATE TABLE shop.old (a INT, KEY (a)) ENGINE = MyISAM", "INSERT INTO shop.old VALUES (1)")
    before, backup = bench.contents(), bench.save()
    bench.shut_down()
    (bench.mysqld.files() / "shop/old.MYI").write_bytes(b"x" * 1024)
    (bench.mysqld.files() / "shop/item.ibd").unlink()

    partial = bench.save()
    summary = partial.manifest.parts["database"]
    assert summary["lacks"].keys() - {"view shop.names"} == {"table shop.item", "table shop.old"}
    assert "table shop.sale" in summary["holds"]
    plan = restored(bench.part(), backup)
    assert {item.subject for item in plan.differences if item.unreadable} == {*summary["lacks"], "view shop.names"}
    assert bench.changed_since(before) == {}
    assert bench.part().compare(partial) == ()


@pytest.mark.long(part="servers")  # MySQL takes half a minute to crash
def test_corrupt_page_is_restored_even_if_it_crashes_the_server(empty: Bench) -> None:
    values = ", ".join(f"({number}, REPEAT('x', 1000))" for number in range(200))
    empty.sql("CREATE DATABASE d", "CREATE TABLE d.t (a INT PRIMARY KEY, b TEXT)", f"INSERT INTO d.t VALUES {values}")
    before, backup = empty.contents(), empty.save()
    empty.shut_down()
    with (empty.mysqld.files() / "d/t.ibd").open("r+b") as file:
        file.seek(10 * 16384 + 5000)
        file.write(b"damage")
    assert [item.unreadable for item in restored(empty.part(), backup).differences] == [True]
    assert empty.changed_since(before) == {}


@pytest.mark.long(part="servers")
@on_5_7
def test_table_that_loads_wrongly_keeps_its_database_as_it_is(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    """The backup is made to round a FLOAT, as mysqldump does."""
    select_list = rows._build_select_list
    monkeypatch.setattr(rows, "_build_select_list", lambda columns: select_list(columns).replace(" * 1e0", ""))
    bench.sql("CREATE TABLE `-empty`.t (a INT)", "INSERT INTO `-empty`.t VALUES (1)")
    backup = bench.save()
    bench.sql("USE shop", "UPDATE sale SET price = 2", "UPDATE item SET name = 'new'", "CREATE TABLE later (a INT)")
    changed = bench.contents()
    bench.sql("DELETE FROM `-empty`.t")
    failures = bench.restore(backup)
    assert sorted(failures) == ["table shop.item", "table shop.later", "table shop.sale"]
    assert failures["table shop.item"].endswith("like its whole database, because table shop.sale failed")
    assert bench.changed_since(changed) == {}
    outcome = bench.part().prove(backup)
    assert not outcome.holds
    assert "table shop.sale" in outcome.text


@pytest.mark.long(part="servers")
@on_5_7
def test_migration_of_a_foreign_key_is_undone_only_for_both_tables(bench: Bench) -> None:
    before, backup = bench.contents(), bench.save()
    bench.sql(
        "USE shop",
        "ALTER TABLE sale DROP FOREIGN KEY sale_ibfk_1",
        "ALTER TABLE item MODIFY id BIGINT",
        "ALTER TABLE sale MODIFY item BIGINT, ADD FOREIGN KEY (item) REFERENCES item (id)",
    )
    migrated = bench.contents()
    assert "restore both" in bench.restore(backup, tables=("shop.item",))["table shop.item"]
    assert bench.changed_since(migrated) == {}
    restored(bench.part(databases=("shop",)), backup)
    assert bench.changed_since(before) == {}
    with pytest.raises(BackupError, match=r"has no table shop\.items"):
        bench.part(tables=("shop.items",)).needs(backup)


@pytest.mark.long(part="servers")
@on_5_7
def test_restore_that_is_cut_is_continued(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each run loses its connection in the middle of a later request."""
    before, backup, send = bench.contents(), bench.save(), Dialogue.send
    grants = bench.sql("SHOW GRANTS FOR reader")
    bench.sql("DELETE FROM shop.item", "DELETE FROM shop.`odd ``name`", "DROP USER reader")
    last = b"DROP DATABASE IF EXISTS `runbook_restore_unfinished"
    for place in (b"(2,_binary", b"RENAME", b"ADD CONSTRAINT", b" * 2", b" IDENTIFIED", b"GRANT SELECT", last):

        def cut(self: Dialogue, data: bytes, place: bytes = place) -> bool:
            if place in data:
                send(self, data.partition(place)[0])
                raise HostUnreachable("cut")
            return send(self, data)

        with monkeypatch.context() as patch:
            patch.setattr(Dialogue, "send", cut)
            with pytest.raises(HostUnreachable):
                bench.restore(backup)
        assert len(bench.sql("SHOW TABLES FROM shop")) == 4
        if place == b"RENAME":
            summary = bench.save().manifest.parts["database"]
            assert (summary["unfinished"], summary["databases"]) == (True, ["-empty", "shop"])
            assert "table shop.item" in bench.part().half_restored(backup)
    restored(bench.part(), backup)
    assert bench.changed_since(before) == {}
    assert bench.sql("SHOW GRANTS FOR reader") == grants
    assert bench.sql("SELECT 1", user="reader", password="otter")


@on_5_7
def test_backup_is_one_snapshot_and_stores_only_changed_tables(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    earlier = bench.save()
    meanwhile = ["UPDATE shop.sale SET price = 5"]

    def row_sum(*arguments: Any) -> Any:
        if meanwhile:
            bench.sql(meanwhile.pop())
        return rows.row_sum(*arguments)

    def new_entries() -> list[str]:
        entries = bench.save().manifest.entries
        return sorted(name for name, entry in entries.items() if entry.sha256 != earlier.entry(name).sha256)

    monkeypatch.setattr(database_saving, "row_sum", row_sum)
    assert new_entries() == []
    assert new_entries() == ["database/catalog.json", "database/shop/tables/sale.sql"]


@pytest.mark.long(part="servers")
def test_table_without_transactions_fails_alone_and_survives_a_restore(bench: Bench) -> None:
    bench.sql("CREATE TABLE shop.old (a INT) ENGINE = MyISAM", "INSERT INTO shop.old VALUES (1)")
    before, backup = bench.contents(), saved(bench.part(), bench.store)
    summary = backup.manifest.parts["database"]
    assert list(summary["lacks"]) == ["table shop.old"]
    assert "MyISAM" in summary["lacks"]["table shop.old"]
    assert "--lock-tables" in summary["lacks"]["table shop.old"]
    assert (summary["locked"], backup.manifest.complete) == (False, False)
    bench.sql("DELETE FROM shop.item")
    restored(bench.part(), backup)
    assert bench.changed_since(before) == {}


PRICES = (
    "CREATE DATABASE d",
    "USE d",
    "CREATE TABLE a (id INT PRIMARY KEY AUTO_INCREMENT, v TEXT) AUTO_INCREMENT = 10",
    "CREATE TABLE m (n INT)",
    "CREATE TABLE z (id INT PRIMARY KEY AUTO_INCREMENT, v TEXT) AUTO_INCREMENT = 500",
    "INSERT INTO a VALUES (1, 'old')",
    "INSERT INTO m VALUES (1)",
)
RELOAD = ("USE d", "INSERT INTO z VALUES (2, 'new')", "RENAME TABLE a TO t, z TO a, t TO z")


def before_request(monkeypatch: pytest.MonkeyPatch, text: bytes, action: Callable[[], object], nth: int = 1) -> None:
    """Call `action` before the `nth` request that contains `text`."""
    send, count = Dialogue.send, itertools.count(1)

    def delayed(self: Dialogue, data: bytes) -> bool:
        if text in data and next(count) == nth:
            action()
        return send(self, data)

    monkeypatch.setattr(Dialogue, "send", delayed)


@pytest.mark.long(part="servers")
@pytest.mark.parametrize(
    ("statement", "request_text", "nth"),
    [
        (RELOAD[-1], b"FROM `d`.`m` USE INDEX", 1),
        ("TRUNCATE z", b"FROM `d`.`m` USE INDEX", 1),
        (RELOAD[-1], b"information_schema.schemata", 2),
        (RELOAD[-1], b"INNODB_SYS_TABLES", 1),
        ("DROP DATABASE d", b"information_schema.schemata", 2),
    ],
    ids=["swap-among-rows", "truncate-among-rows", "swap-at-catalog", "swap-at-orphans", "drop-at-catalog"],
)
def test_ddl_waits_for_the_end_of_the_dump(
    empty: Bench, monkeypatch: pytest.MonkeyPatch, statement: str, request_text: bytes, nth: int
) -> None:
    empty.sql(*PRICES, RELOAD[1])
    before = empty.contents()
    waiting = "SELECT 1 FROM information_schema.processlist WHERE state LIKE 'Waiting for % metadata lock'"
    with ThreadPoolExecutor() as clients:
        started = []

        def start() -> None:
            started.append(clients.submit(empty.sql, "USE d", statement))
            until(lambda: empty.sql(waiting) or started[0].done(), seconds=60)
            assert not started[0].done()

        before_request(monkeypatch, request_text, start, nth)
        backup = empty.save()
        started[0].result()
    assert backup.manifest.complete
    empty.clear()
    restored(empty.part(), backup)
    assert empty.changed_since(before) == {}


@pytest.mark.long(part="servers")
@on_5_7
@pytest.mark.parametrize(
    "change",
    [RELOAD, ("ALTER TABLE d.z MAX_ROWS = 9",), ("RENAME TABLE d.z TO d.y",)],
    ids=["swap", "option", "name"],
)
def test_ddl_just_before_the_locks_is_in_the_backup(
    empty: Bench, monkeypatch: pytest.MonkeyPatch, change: tuple[str, ...]
) -> None:
    empty.sql(*PRICES)
    before_request(monkeypatch, b"`d`.`a` LIMIT 0", lambda: empty.sql(*change))
    before, backup, after = empty.contents(), empty.save(), empty.contents()
    assert after != before
    assert backup.manifest.complete
    empty.clear()
    restored(empty.part(), backup)
    assert empty.changed_since(after) == {}


@pytest.mark.long(part="servers")
@pytest.mark.parametrize("flavor", ["5.7"], indirect=True)
def test_table_that_is_being_renamed_is_no_orphan(empty: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    empty.sql(*PRICES)
    listing = b"SELECT table_schema, table_name FROM information_schema.tables;"
    before_request(monkeypatch, listing, lambda: empty.sql("RENAME TABLE d.z TO d.y"))
    with console.SqlConsole(lambda: ContainedServer.of(empty.hosts)) as session:
        assert orphaned_tables(session) == set()
    assert empty.sql("SHOW TABLES FROM d LIKE 'y'")


@pytest.mark.long(part="servers")
def test_snapshot_is_taken_after_the_last_lock(empty: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    """An earlier snapshot would have the reloaded table empty."""
    empty.sql(*PRICES, "CREATE TABLE y LIKE z")
    reload = (*RELOAD[:2], "RENAME TABLE y TO t, z TO y, t TO z")
    before_request(monkeypatch, b"`d`.`y` LIMIT 0", lambda: empty.sql(*reload))
    backup = empty.save()
    assert empty.sql("SELECT v FROM d.y") == [("new",)]
    assert empty.part().compare(backup) == ()


@on_5_7
def test_refusals_name_their_cause_and_no_value(bench: Bench) -> None:
    server = ContainedServer.of(bench.hosts)
    with console.SqlConsole(lambda: server) as session:
        assert "private" not in session.attempt("NOT SQL 'private';")
        assert session.attempt("INSERT INTO shop.item (id) VALUES (1);") == "Duplicate entry (error 1062)"
    with pytest.raises(NotReady, match="Access denied"):
        console.SqlConsole(lambda: replace(server, account=Account("root", Secret("wrong one")))).rows("SELECT 1;")

    backup = bench.save()
    bench.sql("DELETE FROM shop.sale")
    bench.host.program("df", "echo disk 9 9 0")
    [room, _] = bench.part().preconditions(backup, bench.part().plan(backup))
    assert not room.probe().holds


@pytest.mark.long(part="servers")
@on_5_7
def test_plan_names_the_trigger_that_is_lost_with_an_unreadable_table(bench: Bench) -> None:
    bench.sql("CREATE TRIGGER shop.priced BEFORE INSERT ON shop.sale FOR EACH ROW SET NEW.price = 1")
    before, backup = bench.contents(), bench.save()
    bench.sql("SET foreign_key_checks = 0", "ALTER TABLE shop.sale DISCARD TABLESPACE")
    lacks = sorted(bench.save().manifest.parts["database"]["lacks"])
    assert lacks == ["table shop.sale", "trigger shop.priced"]
    assert [item.subject for item in restored(bench.part(), backup).differences if item.unreadable] == lacks
    assert bench.changed_since(before) == {}


@pytest.mark.long(part="servers")
def test_invalid_view_counts_as_unsaved_unless_the_backup_has_its_definition(bench: Bench) -> None:
    bench.sql("USE shop", "CREATE VIEW same AS SELECT price FROM sale", "CREATE VIEW edited AS SELECT item FROM sale")
    backup = bench.save()
    bench.sql(
        "USE shop",
        "ALTER VIEW edited AS SELECT price FROM sale",
        "CREATE VIEW later AS SELECT price FROM sale",
        "DROP TABLE sale",
    )
    unsaved = [item.subject for item in bench.part().plan(backup).differences if item.unreadable]
    assert unsaved == ["view shop.edited", "view shop.later"]


@pytest.mark.parametrize("flavor", ["5.7"], indirect=True)
def test_digests_of_format_2_stay_the_same(bench: Bench) -> None:
    """Stored backups have these digests and checksums. If they are computed in another way, all of those differ."""
    bench.sql("SET time_zone = '+00:00'", "ALTER EVENT shop.tidy ON SCHEDULE EVERY 1 DAY STARTS '2016-05-01'")
    items = bench.save().json("database/catalog.json")["items"]
    facts = sorted([state[key] for key in ("item", "described", "printed", "total")] for state in items)
    digest = hashlib.sha256(json.dumps(facts, sort_keys=True).encode()).hexdigest()
    assert digest == "d50457323c61f798532d16eee1bf8c3712d7e6c59319965e916c6df916892431", facts


@pytest.mark.long(part="servers")
@pytest.mark.parametrize("flavor", ["5.7", "mariadb"], indirect=True)
@pytest.mark.parametrize("damage", ["corrupt", "deleted"])
def test_table_with_a_damaged_frm_is_restored_behind_the_gates(bench: Bench, damage: str) -> None:
    bench.sql(
        "USE `-empty`",
        "CREATE TABLE `冰` (a INT) PARTITION BY HASH (a) PARTITIONS 2",
        "CREATE TABLE `écrits` (a TEXT, FULLTEXT (a))",
    )
    before, backup = bench.contents(), bench.save()
    assert backup.manifest.uncovered == ()
    bench.sql("FLUSH TABLES")
    for pattern in ("shop/sale.frm", "shop/odd*.frm", "*empty/@51b0.frm"):
        [file] = bench.mysqld.files().glob(pattern)
        if damage == "deleted":
            file.unlink()
        else:
            file.write_bytes(b"x" * 1024)
    tables = {"table shop.sale", "table shop.odd `name", "table -empty.冰"}

    manifest = bench.save().manifest
    named = " ".join([*manifest.uncovered, *manifest.parts["database"]["lacks"]])
    assert [table for table in tables if table not in named] == []
    plan = restored(bench.part(), backup)
    assert tables <= {item.subject for item in plan.differences if item.unreadable}
    assert tables <= {row["item"] for row in plan.requests[0].rows}
    assert bench.changed_since(before) == {}


@pytest.mark.long(part="servers")
@pytest.mark.parametrize("flavor", ["5.7"], indirect=True)
def test_tables_in_a_directory_with_an_invalid_name_are_named(empty: Bench) -> None:
    empty.sql("CREATE DATABASE d", "CREATE TABLE d.t (a INT) ENGINE = MyISAM", "FLUSH TABLES")
    shutil.copytree(empty.mysqld.files() / "d", empty.mysqld.files() / "d-old")
    (empty.mysqld.files() / "lost+found").mkdir()
    [text] = empty.save().manifest.uncovered
    assert "d-old" in text


@pytest.mark.long(part="servers")
@on_5_7
def test_account_is_half_restored_until_its_table_loads(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    backup, grants = bench.save(), bench.sql("SHOW GRANTS FOR reader")
    bench.clear()
    with monkeypatch.context() as patch:
        patch.setattr(database.SavedDatabase, "rows", lambda *_: iter(()))
        assert "a grant failed" in bench.restore(backup)["account 'reader'@'%'"]
    assert "table shop.item" in bench.part().half_restored(backup)
    assert summaries(restored(bench.part(), backup))["account 'reader'@'%'"] == "half restored"
    assert bench.sql("SHOW GRANTS FOR reader") == grants


@pytest.mark.long(part="servers")
def test_stale_grants_cost_no_other_privilege(empty: Bench) -> None:
    empty.sql(
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE t (`order` INT, gone INT, hidden INT)",
        "CREATE TABLE old (a INT)",
        "CREATE USER 'mysql.app' IDENTIFIED BY 'stoat'",
        "GRANT SELECT (`order`, gone), INSERT, SHOW VIEW ON t TO 'mysql.app'",
        "GRANT SELECT ON old TO 'mysql.app'",
        "ALTER TABLE t DROP gone",
        "DROP TABLE old",
    )
    outcome = empty.part().prove(empty.save())
    assert outcome.holds, outcome.text
    assert "'mysql.app'@'%' on d.old" in outcome.text
    login = {"user": "mysql.app", "password": "stoat"}
    assert empty.sql("INSERT INTO d.t VALUES (1, 2)", "SELECT `order` FROM d.t", **login) == [(1,)]
    with pytest.raises(pymysql.OperationalError, match="denied"):
        empty.sql("SELECT hidden FROM d.t", **login)


@pytest.mark.long(part="servers")
@on_5_7
def test_plan_names_an_account_with_another_password(bench: Bench) -> None:
    backup = bench.save()
    bench.sql("ALTER USER reader IDENTIFIED BY 'polecat'")
    [note] = bench.part().plan(backup).notes
    assert "'reader'@'%'" in note


@pytest.mark.long(part="servers")
@on_5_7
def test_undo_gives_a_dropped_routine_its_grants(bench: Bench) -> None:
    backup = bench.save()
    bench.sql("CREATE PROCEDURE shop.Later() SELECT 7", "GRANT EXECUTE ON PROCEDURE shop.Later TO reader")
    undo = bench.save_overwritten(backup)
    restored(bench.part(), backup)
    restored(bench.part(), undo)
    assert bench.sql("CALL shop.Later()", user="reader", password="otter") == [(7,)]
    bench.sql("DROP USER reader")
    assert bench.part().compare(undo) == ()


@pytest.mark.long(part="servers")
def test_extra_tables_give_up_their_names_and_constraints(empty: Bench) -> None:
    empty.sql(
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE p (id INT PRIMARY KEY)",
        "CREATE TABLE q (id INT PRIMARY KEY)",
        "CREATE TABLE c (a INT, CONSTRAINT positive CHECK (a > 0))",
        "CREATE TABLE f (a INT, CONSTRAINT known FOREIGN KEY (a) REFERENCES q (id))",
        "CREATE VIEW v AS SELECT 1 AS a",
    )
    before, backup = empty.contents(), empty.save()
    empty.sql(
        "USE d",
        "DROP VIEW v",
        "RENAME TABLE c TO v, f TO g",
        "CREATE VIEW f AS SELECT a FROM g",
        "ALTER TABLE p MODIFY id BIGINT",
        "CREATE TABLE wide (a BIGINT, FOREIGN KEY (a) REFERENCES p (id))",
    )
    restored(empty.part(), backup)
    assert empty.changed_since(before) == {}


@pytest.mark.long(part="servers")
@pytest.mark.parametrize("flavor", ["5.7"], indirect=True)
def test_table_with_rows_stays_if_the_saved_remote_one_cannot_be_created(empty: Bench) -> None:
    options = f"HOST '127.0.0.1', PORT {empty.mysqld.port}, USER 'x', DATABASE 'a'"
    empty.sql(
        "CREATE DATABASE d",
        f"CREATE SERVER far FOREIGN DATA WRAPPER mysql OPTIONS ({options})",
        "CREATE TABLE d.t (a INT) ENGINE = FEDERATED CONNECTION 'far'",
    )
    backup = empty.save()
    empty.sql("DROP TABLE d.t", "DROP SERVER far", "CREATE TABLE d.t (a INT)", "INSERT INTO d.t VALUES (1)")
    assert "the present one is kept" in empty.restore(backup)["table d.t"]
    assert empty.sql("SELECT a FROM d.t") == [(1,)]


@on_5_7
def test_files_that_no_dump_can_save_outlast_the_restore(empty: Bench) -> None:
    empty.sql("CREATE DATABASE `a-b`", "USE `a-b`")
    for name in ("orders", "écrits"):
        empty.sql(f"CREATE TABLE `a-b`.`{name}` (note CHAR(20)) ENGINE = MyISAM")
    before, backup = empty.contents(), empty.save()
    empty.sql(*(f"INSERT INTO `a-b`.`{name}` VALUES ('paid later')" for name in ("orders", "écrits")), "FLUSH TABLES")
    data = empty.mysqld.files()
    [lost], [corrupt] = data.glob("a@002db/*crits.frm"), data.glob("a@002db/orders.frm")
    lost.unlink()
    corrupt.write_bytes(b"x" * 1024)
    restored(empty.part(), backup)
    assert empty.changed_since(before) == {}
    assert [b"paid later" in path.read_bytes() for path in data.glob("*.MYD.before-restore-*")] == [True, True]


@pytest.mark.parametrize("since", [None, 8 << 20], ids=["untouched", "changed by a person"])
def test_the_next_restore_resets_what_a_killed_one_has_raised(bench: Bench, since: int | None) -> None:
    backup, usual = bench.save(), bench.sql("SELECT @@GLOBAL.max_allowed_packet")
    with console.SqlConsole(lambda: ContainedServer.of(bench.hosts)) as session:
        killed = lifted(session, "max_allowed_packet", 512 << 20)
        killed.__enter__()
    try:
        if since:
            bench.sql(f"SET GLOBAL max_allowed_packet = {since}")
        assert summaries(restored(bench.part(), backup)) == {"leftovers of an interrupted restore": "present"}
        assert bench.sql("SELECT @@GLOBAL.max_allowed_packet") == ([(since,)] if since else usual)
    finally:
        bench.sql(f"SET GLOBAL max_allowed_packet = {usual[0][0]}")


@pytest.mark.parametrize("flavor", ["5.7", "mariadb"], indirect=True)
def test_an_account_that_keeps_its_old_password_is_named(empty: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Account, "root", lambda site: ROOT)
    monkeypatch.setattr(Account, "of_app", lambda site: Account("reader", Secret("new")))
    place = Placement("mysql.1", "node1", "127.0.0.1", empty.mysqld.port, "healthy")
    empty.sql("CREATE USER reader IDENTIFIED BY 'new'", "CREATE USER reader@localhost IDENTIFIED BY 'old'")
    assert list_other_passwords(empty.hosts.site, place) == ["'reader'@'localhost'"]
    empty.sql("ALTER USER IF EXISTS reader@localhost IDENTIFIED BY 'new'")
    assert list_other_passwords(empty.hosts.site, place) == []
