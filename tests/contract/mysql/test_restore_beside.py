"""`restore --into`, and the position of a backup in the binary log, on real servers."""

import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from rehearsal.waiting import until
from runbook.errors import BackupError, StepFailed
from runbook.operations.backup.database.beside import DatabaseBeside
from runbook.operations.backup.database.saved import SavedDatabase
from runbook.operations.backup.selection import BackupSelection
from runbook.services.mysql import binary_log
from runbook.site.mysql_additions import binary_log_options
from runbook.store import Backup
from tests.support import guide
from tests.support.programs.mysql_bench import ROOT, Bench
from tests.support.running.backup_parts import restored, saved, summaries

pytestmark = pytest.mark.timeout(600, func_only=True)  # the download has a limit of its own
on_5_7 = pytest.mark.parametrize("flavor", ["5.7"], indirect=True)

SHOP = (
    "CREATE DATABASE shop",
    "USE shop",
    "CREATE TABLE customers (id INT PRIMARY KEY)",
    "CREATE TABLE audit (id INT)",
    "CREATE TABLE orders (id INT PRIMARY KEY AUTO_INCREMENT, customer INT,"
    " FOREIGN KEY (customer) REFERENCES shop.customers (id) ON DELETE CASCADE)",
    "INSERT INTO customers VALUES (1)",
    "INSERT INTO orders VALUES (1, 1), (2, 1)",
    "CREATE TRIGGER noted AFTER DELETE ON orders FOR EACH ROW INSERT INTO shop.audit VALUES (OLD.id)",
    "CREATE VIEW recent AS SELECT * FROM shop.orders",
    "CREATE PROCEDURE wipe() DELETE FROM shop.orders",
    "CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM shop.orders",
)


@pytest.fixture
def shop(empty: Bench) -> Bench:
    empty.sql(*SHOP)
    return empty


def beside(bench: Bench, into: str = "copy", **selection: Any) -> DatabaseBeside:
    return DatabaseBeside(bench.hosts, BackupSelection(**(selection or {"databases": ("shop",)})), into)


@pytest.mark.long(part="servers")
def test_the_copy_has_the_saved_rows_and_nothing_that_reaches_the_live_tables(shop: Bench) -> None:
    if shop.flavor == "mariadb":
        shop.sql("USE shop", "CREATE SEQUENCE ids", "ALTER TABLE audit MODIFY id INT DEFAULT NEXTVAL(ids)")
    backup = shop.save()
    shop.sql("DELETE FROM shop.orders WHERE id = 1", "INSERT INTO shop.orders VALUES (3, 1)")
    live = shop.contents()
    with shop.connect() as client:
        client.query("BEGIN")
        client.query("SELECT * FROM shop.orders FOR UPDATE")
        plan = restored(beside(shop), backup)
    assert summaries(plan)["table copy.orders"] == "load 2 rows of shop.orders"
    assert not plan.requests
    assert shop.databases() == ["copy", "shop"]
    assert shop.sql("SELECT id FROM copy.orders ORDER BY id") == [(1,), (2,)]
    assert shop.sql("SHOW TABLES FROM copy") == [("audit",), ("customers",), ("orders",)]
    for kind, column in {"triggers": "trigger", "events": "event", "routines": "routine"}.items():
        assert not shop.sql(f"SELECT 1 FROM information_schema.{kind} WHERE {column}_schema = 'copy'")
    shop.sql("USE copy", "DELETE FROM orders", "INSERT INTO orders VALUES (9, 99)", "INSERT INTO audit () VALUES ()")
    assert {key: value for key, value in shop.contents().items() if key in live} == live
    assert len(beside(shop).compare(backup)) == 2


@pytest.mark.long(part="servers")
@on_5_7
def test_the_notes_lead_past_generated_columns_and_cascades(shop: Bench) -> None:
    shop.sql("ALTER TABLE shop.customers ADD twice INT AS (id * 2), ADD `full name` TEXT")
    shop.sql("CREATE TABLE shop.items (id INT, FOREIGN KEY (id) REFERENCES shop.orders (id) ON DELETE CASCADE)")
    backup = shop.save()
    shop.sql("DELETE FROM shop.customers")
    notes = restored(beside(shop, tables=("shop.customers", "shop.audit")), backup).notes
    assert any("not selected: shop.items, shop.orders;" in note for note in notes)
    (statement,) = (note.partition("back: ")[2] for note in notes if "INSERT" in note)
    shop.sql(statement.replace("…", "id = 1"))
    assert shop.sql("SELECT id, twice FROM shop.customers") == [(1, 2)]


@on_5_7
def test_one_table_of_format_1(shop: Bench) -> None:
    backup = shop.save_format_1()
    shop.sql("DELETE FROM shop.orders")
    restored(beside(shop, tables=("shop.orders",)), backup)
    assert shop.sql("SHOW TABLES FROM copy") == [("orders",)]
    assert shop.sql("SELECT COUNT(*) FROM copy.orders") == [(2,)]


@on_5_7
def test_a_name_in_use_is_refused(shop: Bench) -> None:
    backup = shop.save()
    plan = beside(shop).plan(backup)
    shop.sql("CREATE DATABASE copy")
    with pytest.raises(StepFailed, match="database exists"):
        beside(shop).restore(backup, plan)
    assert (shop.databases(), shop.sql("SHOW TABLES FROM copy")) == (["copy", "shop"], [])
    shop.sql(
        "SET foreign_key_checks = 0",
        "DROP DATABASE shop",
        "CREATE TABLE copy.child (id INT, FOREIGN KEY (id) REFERENCES lost.orders (id))",
    )
    messages = {
        "copy": "database copy exists",
        "COPY": "database copy, which differs from COPY only in case, exists",
        "shop": "database shop is in the backup",
        "Shop": "database shop, which differs from Shop only in case, is in the backup",
        "lost": "a foreign key of copy.child",
    }
    for name, message in messages.items():
        with pytest.raises(BackupError, match=message):
            beside(shop, name).plan(backup)
    with pytest.raises(BackupError, match="only tables that store rows"):
        beside(shop, "other", tables=("shop.recent",)).plan(backup)


@pytest.mark.long(part="servers")
@on_5_7
def test_a_table_that_does_not_load_leaves_nothing(shop: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    backup, rows = shop.save(), SavedDatabase.rows
    monkeypatch.setattr(SavedDatabase, "rows", lambda self, table: [] if table.name == "orders" else rows(self, table))
    with pytest.raises(StepFailed, match="so database copy is not created"):
        restored(beside(shop), backup)
    assert shop.databases() == ["shop"]


def position_of(backup: Backup) -> Any:
    return backup.manifest.parts["database"]["binary_log"]


@pytest.mark.long(part="servers")
@pytest.mark.parametrize("engine", ["InnoDB", "MyISAM"])
def test_the_position_is_that_of_the_snapshot_while_clients_write(shop: Bench, engine: str) -> None:
    """With the options of `mysql.binary_log_days`, each order is in the backup or after the position."""
    shop.sql(f"CREATE TABLE shop.other (id INT) ENGINE = {engine}")
    shop.shut_down()
    shop.mysqld.start(*binary_log_options(7).split())
    stop = threading.Event()

    def write() -> None:
        with shop.connect() as client:
            while not stop.is_set():
                client.query("INSERT INTO shop.orders (customer) VALUES (1)")

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write) for _ in range(3)]
        try:
            backups = [shop.save() for _ in range(2)]
        finally:
            stop.set()
    assert [writer.result() for writer in writers] == [None] * 3
    [(total,)] = shop.sql("SELECT COUNT(*) FROM shop.orders")
    for backup in backups:
        events = shop.sql("SHOW BINLOG EVENTS IN '{file}' FROM {position}".format(**position_of(backup)))
        later = sum(kind.startswith("Write_rows") for _, _, kind, *_ in events)
        assert backup.manifest.parts["database"]["rows"]["shop.orders"] + later == total
    assert backups[0].manifest.parts["database"]["rows"]["shop.orders"] < total
    assert any("are in the binary log from binlog." in note for note in beside(shop).plan(backups[0]).notes)
    shop.shut_down()


@pytest.mark.long(part="servers")
@on_5_7
def test_a_long_statement_costs_the_position_and_not_the_backup(shop: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(binary_log, "PATIENCE", 0)
    with shop.connect() as client, ThreadPoolExecutor() as pool:
        pool.submit(client.query, "SELECT SLEEP(200) FROM shop.customers")
        try:
            long = "SELECT 1 FROM information_schema.processlist WHERE command = 'Query' AND time >= 1"
            until(lambda: shop.sql(long), seconds=60)
            backups = [saved(shop.part(), shop.store)]
            monkeypatch.setattr(binary_log, "_LONG_STATEMENTS", "SELECT 0;")  # as if it had only just begun
            pool.submit(end_after_a_wait, shop, client.thread_id())
            backups.append(saved(shop.part(), shop.store))
        finally:
            shop.sql(f"KILL QUERY {client.thread_id()}")
    for backup, cause in zip(backups, ("long-running statement", "could not be paused"), strict=True):
        assert (backup.manifest.complete, position_of(backup)) == (True, None)
        assert cause in "".join(backup.manifest.uncovered)


@pytest.mark.long(part="servers")
@on_5_7
def test_commits_are_not_paused_behind_the_statement_of_an_event(shop: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(binary_log, "PATIENCE", 0)
    report = "SELECT SLEEP(200) INTO @slept"
    shop.sql("SET GLOBAL event_scheduler = ON", f"CREATE EVENT shop.report ON SCHEDULE AT NOW() DO {report}")
    running = "SELECT id FROM information_schema.processlist WHERE info LIKE 'SELECT SLEEP%' AND time >= 1"
    try:
        until(lambda: shop.sql(running), seconds=60)
        assert "long-running statement" in "".join(saved(shop.part(), shop.store).manifest.uncovered)
    finally:
        shop.sql("SET GLOBAL event_scheduler = OFF", *(f"KILL {number}" for (number,) in shop.sql(running)))


def end_after_a_wait(bench: Bench, connection: int) -> None:
    """End a statement once a FLUSH has given up waiting for it. Until then, the server opens its table for no one."""
    flushing = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'FLUSH TABLES%'"
    until(lambda: bench.sql(flushing), seconds=60)
    until(lambda: not bench.sql(flushing), seconds=60)
    bench.sql(f"KILL QUERY {connection}")


@pytest.mark.long(part="servers")
@on_5_7
def test_the_log_of_a_server_that_was_set_up_anew_is_not_taken_for_that_of_the_backup(shop: Bench) -> None:
    backup = shop.save()
    assert any("later changes are in the binary log" in note for note in beside(shop).plan(backup).notes)
    shop.shut_down()
    (shop.mysqld.files() / "auto.cnf").unlink()  # it gets another identity, and has a file of that name and size
    assert any("cannot be replayed" in note for note in beside(shop).plan(backup).notes)


@pytest.mark.long(part="servers")
@on_5_7
def test_a_purged_log_is_named(shop: Bench) -> None:
    backup = shop.save()
    assert position_of(backup)["gtids"]
    shop.sql("FLUSH BINARY LOGS")
    [(current, *_)] = shop.sql("SHOW MASTER STATUS")
    shop.sql(f"PURGE BINARY LOGS TO '{current}'")
    assert any("cannot be replayed" in note for note in beside(shop).plan(backup).notes)


# the guides


@pytest.mark.long(part="servers")
@on_5_7
def test_copying_rows_back_waits_for_no_writer_of_other_rows(shop: Bench) -> None:
    restored(beside(shop, "shop_before"), shop.save())
    shop.sql("DELETE FROM shop.orders WHERE id = 1")
    [copy_back] = guide.blocks("restore", "Bring deleted rows back", "sql")
    with shop.connect() as client:
        client.query("BEGIN")
        client.query("SELECT * FROM shop.orders WHERE id = 2 FOR UPDATE")
        shop.sql("SET innodb_lock_wait_timeout = 1", *copy_back.split(";")[:-1])
    assert shop.sql("SELECT id FROM shop.orders ORDER BY id") == [(1,), (2,)]


@on_5_7
def test_a_replay_with_confused_names_leaves_the_live_database_alone(shop: Bench, tmp_path: Path) -> None:
    backup = shop.save()
    shop.sql("INSERT INTO shop.orders VALUES (3, 1)")
    stop = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=1)
    until(lambda: datetime.now(UTC) > stop + timedelta(milliseconds=50), seconds=5)
    shop.sql("DELETE FROM shop.orders WHERE id = 3")
    restored(beside(shop, "shop_before"), backup)

    [(directory,)] = shop.sql("SELECT @@datadir")
    (tmp_path / "MYSQL_ROOT_PASSWORD").write_text(ROOT.password.reveal())
    script = guide.blocks("restore", "Replay")[1].partition("<<'END'\n")[2].removesuffix("END\n")
    script = script.replace("/run/runbook", str(tmp_path)).replace("/var/lib/mysql", directory)
    script = script.replace("mysql -u", f"mysql --no-defaults -h127.0.0.1 -P{shop.mysqld.port} -u")
    script = script.replace("@localhost", "@127.0.0.1")  # this server has no socket

    def replay(live: str, copy: str) -> str:
        position = position_of(backup)
        values = [live, copy, position["file"], str(position["position"]), f"{stop:%Y-%m-%d %H:%M:%S}"]
        environment = {"PATH": f"{shop.mysqld.programs}:{os.environ['PATH']}"}
        done = subprocess.run(["sh", "-seu", *values], input=script, env=environment, capture_output=True, text=True)
        return done.stdout + done.stderr

    for live in ("shop_before", "shop"):
        assert "shop is not a copy" in replay(live, "shop")
    assert replay("shop", "shop_before").startswith("replayed ")
    assert shop.sql("SELECT id FROM shop_before.orders ORDER BY id") == [(1,), (2,), (3,)]
    assert shop.sql("SELECT id FROM shop.orders ORDER BY id") == [(1,), (2,)]
