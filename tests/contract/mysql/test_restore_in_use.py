"""A restore while clients use the server, on MySQL 5.7.20 and 8.4 and MariaDB, in the order of a whole run."""

import re
import shlex
import subprocess
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pymysql
import pytest

from rehearsal.waiting import until
from runbook import events
from runbook.engine.gates.request import GateRequest
from runbook.engine.modes import Mode
from runbook.errors import CheckFailed, HostUnreachable, StepFailed
from runbook.operations.backup.database.holding import HeldTables
from runbook.operations.backup.database.restoring import DatabaseRestore
from runbook.operations.backup.database.saved import SavedDatabase
from runbook.operations.backup.database.saving import DatabaseSaver
from runbook.operations.backup.database.staging import Staging
from runbook.operations.backup.database.switch import TableSwitch
from runbook.operations.backup.restore_run import RestoreRun
from runbook.operations.backup.standing import RestoreAdvice
from runbook.operations.backup.undo import Undo
from runbook.services.mysql import console, leftovers, locks
from runbook.services.mysql.connections import ClientNames
from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.dumps import ContainedServer
from runbook.services.mysql.items import SqlItem
from runbook.store import Backup, Store
from tests.support.programs.mysql_bench import OPTIONS, Bench
from tests.support.running.backup_parts import summaries
from tests.support.samples.backups import last_standing, options_of, way_back

pytestmark = pytest.mark.timeout(600, func_only=True)  # the download has a limit of its own
on_5_7 = pytest.mark.parametrize("flavor", ["5.7"], indirect=True)

BANK = (
    "CREATE DATABASE bank",
    "USE bank",
    "CREATE TABLE customers (id INT PRIMARY KEY AUTO_INCREMENT, name TEXT)",
    "CREATE TABLE orders (id INT PRIMARY KEY, customer INT, stamp INT,"
    " FOREIGN KEY (customer) REFERENCES customers (id))",
    "create trigger bank.stamped before insert on bank.orders for each row set NEW.stamp = 7",
    "CREATE TABLE ledger (amount INT)",
    "INSERT INTO customers (name) VALUES ('Ann')",
    "INSERT INTO orders (id, customer) VALUES (1, 1)",
    "INSERT INTO ledger VALUES (100)",
)


@dataclass
class Bank:
    """A server with its backup, and the notes and questions of the restores so far."""

    bench: Bench
    backup: Backup
    notes: list[str] = field(default_factory=list)
    asked: list[GateRequest] = field(default_factory=list)
    standings: list[dict[str, Any]] = field(default_factory=list)

    def sql(self, *statements: str) -> list[tuple[Any, ...]]:
        return self.bench.sql("USE bank", *statements)

    def values(self, query: str) -> set[Any]:
        return {value for (value,) in self.sql(query)}

    def restore(self, backup: Backup | None = None, **selection: Any) -> None:
        """Run a restore that is approved at every gate."""

        def agree(plan: Callable[[], Sequence[GateRequest]], requests: object) -> None:
            self.asked += plan()

        def listen(event: dict[str, Any]) -> None:
            if event["event"] == "note":
                self.notes.append(event["text"])
            elif event["event"] == "standing":
                self.standings.append(event)

        bench, backup, part = self.bench, backup or self.backup, self.bench.part(**selection)
        operation: Any = SimpleNamespace(
            mode=Mode.APPLY, directory=Path("record"), agree=agree, hosts=lambda: bench.hosts
        )
        undo = Undo(bench.store, bench.hosts.site, backup, part.selection, ["database"])
        unsubscribe = events.subscribe(listen)
        try:
            RestoreRun(operation, backup, [part], undo, [part]).apply()
        finally:
            unsubscribe()

    def undo(self) -> None:
        """Follow the last sentence on undoing."""
        for step in way_back(self.standings):
            self.follow(step)

    def follow(self, options: dict[str, str]) -> None:
        """Apply a restore with the options of an advised command."""
        backup = Store.open(self.bench.store).backup(options.pop("backup"))
        names = {name: tuple(options[name].split(",")) for name in ("tables", "databases") if name in options}
        self.restore(backup, **names)

    def compare(self) -> RestoreAdvice | None:
        """Return the advice of `--mode verify`."""
        part = self.bench.part()
        undo = Undo(self.bench.store, self.bench.hosts.site, self.backup, part.selection, ["database"])
        return undo.advise_on_earlier({"database": part.compare(self.backup)})

    def clean(self, sentence: str) -> None:
        """Run the statements and the command that a sentence quotes."""
        statements, command = re.findall(r"`(.*?)`", sentence)
        self.sql(*filter(None, statements.split(";")))
        subprocess.run(shlex.split(command), check=True)

    @property
    def standing(self) -> str:
        return last_standing(self.standings)

    def interrupt(self, kind: type, method: str, **selection: Any) -> str:
        """Press Ctrl-C before a method of a restore. Return what the rollout then prints."""

        def press(_: object) -> None:
            raise KeyboardInterrupt

        with pytest.MonkeyPatch.context() as patch:
            before(patch, kind, method, press)
            with pytest.raises(KeyboardInterrupt):
                self.restore(**selection)
        return self.standing

    def noted(self, words: str) -> str:
        return "\n".join(note for note in self.notes if words in note)

    @property
    def marked(self) -> Sequence[str]:
        return self.bench.part().half_restored(self.backup)


@pytest.fixture
def bank(empty: Bench) -> Bank:
    empty.sql(*BANK)
    return Bank(empty, empty.save())


def before(monkeypatch: pytest.MonkeyPatch, kind: type, method: str, action: Callable[..., object]) -> None:
    """Call `action` with the object, before the first call of a method."""
    original, pending = getattr(kind, method), [action]

    def wrapped(self: object, *arguments: Any) -> Any:
        if pending:
            pending.pop()(self)
        return original(self, *arguments)

    monkeypatch.setattr(kind, method, wrapped)


@contextmanager
def repeating(bench: Bench, statement: str, first_id: int) -> Iterator[list[int]]:
    """Let a client run a statement with rising ids, and yield those that the server has acknowledged."""
    acknowledged: list[int] = []
    stop = threading.Event()

    def write() -> None:
        with bench.connect(database="bank") as connection:
            for number in count(first_id):
                if stop.wait(0.02):
                    return
                try:
                    connection.query(statement.format(number))
                except pymysql.MySQLError:
                    continue
                acknowledged.append(number)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield acknowledged
    finally:
        stop.set()
        thread.join()


@pytest.fixture
def slow_switch(monkeypatch: pytest.MonkeyPatch) -> None:
    """The server pauses after each step of the switch, so that clients find any gap."""
    until_failure = SqlConsole.until_failure

    def slowly(self: SqlConsole, steps: list[str]) -> object:
        return until_failure(self, [f"{sql}\nDO SLEEP(0.2);" for sql in steps])

    monkeypatch.setattr(SqlConsole, "until_failure", slowly)


@pytest.mark.usefixtures("slow_switch")
def test_no_commit_is_lost_and_none_gets_past_a_key_or_a_trigger(bank: Bank) -> None:
    bank.sql("UPDATE customers SET name = 'oops'", "CREATE TABLE later (id INT)")
    with (
        repeating(bank.bench, "INSERT INTO orders (id, customer) VALUES ({}, 1)", 2) as orders,
        repeating(bank.bench, "INSERT INTO orders (id, customer) VALUES (-{}, 99)", 1) as without_parent,
        repeating(bank.bench, "INSERT INTO later VALUES ({})", 1) as extra,
    ):
        until(lambda: orders and extra, seconds=60)
        bank.restore()
        so_far = len(orders)
        until(lambda: len(orders) > so_far, seconds=60)
    assert without_parent == []
    assert bank.values("SELECT stamp FROM orders") == {7}
    assert bank.values("SELECT name FROM customers") == {"Ann"}
    assert "of root from 127.0.0.1" in bank.noted("may write")
    assert "of root from 127.0.0.1" in bank.noted("wait for the switch")
    assert bank.noted("clients have written to these tables").endswith(": bank.orders")
    assert summaries(bank.bench.part().plan(bank.backup)).keys() == {"table bank.orders"}

    in_table = bank.values("SELECT id FROM orders")
    bank.undo()
    in_copy = bank.values("SELECT id FROM orders")
    assert in_table & in_copy == {1}
    assert in_table | in_copy == {1, *orders}
    assert bank.values("SELECT id FROM later") == set(extra)


@pytest.mark.long(part="servers")
@pytest.mark.usefixtures("slow_switch")
@pytest.mark.parametrize("flavor", ["5.7", "8.4"], indirect=True)
def test_waiting_clients_that_keep_their_transactions_open_do_not_stop_the_switch(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They write to the parent and to a child of the replaced table."""
    monkeypatch.setattr(console, "LOCK_WAIT", 5)
    bank.sql("CREATE TABLE items (of_order INT, FOREIGN KEY (of_order) REFERENCES orders (id))")
    backup = bank.bench.save()
    bank.sql("DELETE FROM orders")
    waiting = "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE '%metadata lock'"
    with bank.bench.connect() as one, bank.bench.connect() as other, ThreadPoolExecutor() as pool:
        writes = []

        def write(_: object) -> None:
            for client, values in ((one, "customers VALUES (2, 'Bob')"), (other, "items VALUES (NULL)")):
                client.begin()
                writes.append(pool.submit(client.query, f"INSERT INTO bank.{values}"))
            until(lambda: bank.values(waiting) == {2}, seconds=60)

        before(monkeypatch, TableSwitch, "run", write)
        bank.restore(backup)
        assert [future.result() for future in writes] == [1, 1]
    assert bank.values("SELECT id FROM orders") == {1}


@pytest.mark.long(part="servers")
@on_5_7
@pytest.mark.parametrize("save", [Bench.save, Bench.save_format_1])
def test_equal_table_goes_back_with_its_siblings_if_it_changes_during_the_load(
    bank: Bank, monkeypatch: pytest.MonkeyPatch, save: Callable[[Bench], Backup]
) -> None:
    backup = save(bank.bench)
    bank.sql("UPDATE customers SET name = 'oops'")
    booking = ("BEGIN", "INSERT INTO customers (name) VALUES ('Bob')", "INSERT INTO ledger VALUES (50)", "COMMIT")
    before(monkeypatch, Staging, "_stage_table", lambda _: bank.sql(*booking))
    bank.restore(backup)
    assert bank.sql("SELECT name, amount FROM customers, ledger") == [("Ann", 100)]
    assert [[row["table"] for row in request.rows] for request in bank.asked] == [
        ["bank.customers"],
        ["bank.customers", "bank.ledger"],
    ]
    *outdated, latest = re.findall(r" as (\S+)", bank.noted("overwrites is saved"))
    assert outdated
    assert [step["backup"] for step in way_back(bank.standings)] == [latest]
    bank.undo()
    assert bank.values("SELECT name FROM customers") == {"oops", "Bob"}
    assert bank.values("SELECT amount FROM ledger") == {100, 50}


@pytest.mark.long(part="servers")
@on_5_7
def test_table_that_is_renamed_during_the_load_is_planned_again(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    bank.sql("INSERT INTO ledger VALUES (50)")
    before(monkeypatch, Staging, "_stage_table", lambda _: bank.sql("RENAME TABLE ledger TO moved"))
    bank.restore()
    assert bank.values("SHOW TABLES") == {"customers", "ledger", "orders"}
    bank.undo()
    assert bank.values("SELECT amount FROM moved") == {100, 50}


def test_open_transaction_is_named_before_any_change(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    """It has only read a table that equals the backup."""
    monkeypatch.setattr(locks, "HOLD_WAIT", 1)
    bank.sql("UPDATE customers SET name = 'oops'")
    changed = bank.bench.contents()
    with bank.bench.connect() as other:
        other.begin()
        other.query("SELECT * FROM bank.ledger")
        named = rf"^bank\.ledger could not be locked; .* or more: connection {other.thread_id()} of root from 127"
        with pytest.raises(CheckFailed, match=named):
            bank.restore()
        assert (bank.asked, bank.bench.changed_since(changed)) == ([], {})
        bank.restore(tables=("bank.customers",))


@pytest.mark.long(part="servers")
@on_5_7
def test_lock_that_is_taken_during_the_load_refuses_too(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(locks, "HOLD_WAIT", 1)
    bank.sql("UPDATE customers SET name = 'oops'", "DELETE FROM ledger")
    changed = bank.bench.contents()
    with bank.bench.connect() as other:
        before(monkeypatch, Staging, "_stage_table", lambda _: other.query("LOCK TABLES bank.ledger READ"))
        with pytest.raises(
            CheckFailed, match=rf"^bank\.ledger .*other clients: connections? .*\b{other.thread_id()}\b"
        ):
            bank.restore()
    assert bank.bench.changed_since(changed) == {}


@pytest.mark.long(part="servers")
@pytest.mark.parametrize("flavor", ["8.4"], indirect=True)
def test_server_that_records_locks_names_only_the_holder(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(locks, "HOLD_WAIT", 1)
    bench, tables = bank.bench, [SqlItem("table", "bank", "ledger")]
    bench.shut_down()
    bench.mysqld.start(*OPTIONS["8.4"], "--performance-schema=ON")
    with (
        bench.connect() as holder,
        bench.connect() as other,
        SqlConsole(lambda: ContainedServer.of(bench.hosts)) as own,
    ):
        for connection, table in ((holder, "ledger"), (other, "orders")):
            connection.begin()
            connection.query(f"SELECT * FROM bank.{table}")
        for probe in (locks.look_for_locks, locks.try_locks):
            outcome = probe(own, tables, ClientNames(bench.hosts.site))
            assert not outcome.holds
            assert outcome.text.endswith(f" by connection {holder.thread_id()} of root from 127.0.0.1 (node1)")


@pytest.mark.long(part="servers")
@on_5_7
def test_plan_names_open_transactions_without_taking_a_lock(bank: Bank) -> None:
    bench, tables = bank.bench, [SqlItem("table", "bank", "ledger")]
    names, locks_so_far = ClientNames(bench.hosts.site), bench.sql("SHOW GLOBAL STATUS LIKE 'Com_lock_tables'")
    with bench.connect() as other, SqlConsole(lambda: ContainedServer.of(bench.hosts)) as own:
        assert locks.look_for_locks(own, tables, names).holds
        other.begin()
        other.query("SELECT * FROM bank.ledger")
        until(lambda: not locks.look_for_locks(own, tables, names).holds, seconds=60)
        assert f"connection {other.thread_id()} of root" in locks.look_for_locks(own, tables, names).text
    assert bench.sql("SHOW GLOBAL STATUS LIKE 'Com_lock_tables'") == locks_so_far


@on_5_7
@pytest.mark.parametrize(("kind", "method"), [(HeldTables, "is_copied"), (TableSwitch, "run")])
def test_nothing_is_switched_after_the_locks_are_lost(
    bank: Bank, monkeypatch: pytest.MonkeyPatch, kind: type, method: str
) -> None:
    def end_session(owner: Any) -> None:
        holder = owner.holder if kind is HeldTables else owner._console
        [[number]] = holder.rows("SELECT CONNECTION_ID();")
        bank.sql(f"KILL {number}", "INSERT INTO ledger VALUES (3)")

    bank.sql("INSERT INTO ledger VALUES (50)")
    before(monkeypatch, kind, method, end_session)
    with pytest.raises(StepFailed):
        bank.restore()
    assert bank.values("SELECT amount FROM ledger") == {100, 50, 3}
    assert bank.bench.databases() == ["bank"]
    assert "has replaced no table" in bank.standing
    assert "undo" not in bank.standing


LEDGER = "SELECT amount FROM ledger"


@on_5_7
def test_the_advised_statements_give_up_a_restore_that_was_killed_during_the_load(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    bank.sql("INSERT INTO ledger VALUES (1)", "SET GLOBAL max_allowed_packet = 1048576")
    with monkeypatch.context() as patch:  # a run that is killed tidies nothing up
        patch.setattr(leftovers, "_reset_globals", lambda console: None)
        patch.setattr(DatabaseRestore, "_drop_staging", lambda restore: None)
        [sentence] = re.findall("If you want to give up.*", bank.interrupt(SavedDatabase, "rows"))
    assert len(bank.bench.databases()) > 1
    bank.clean(sentence)
    assert (bank.bench.databases(), bank.values("SELECT @@GLOBAL.max_allowed_packet")) == (["bank"], {1048576})
    assert (bank.compare(), bank.values(LEDGER)) == (None, {100, 1})


@on_5_7
def test_the_comparison_finishes_a_restore_without_discarding_newer_rows(bank: Bank) -> None:
    bank.sql("INSERT INTO ledger VALUES (1)", "CREATE VIEW later AS SELECT 1")
    bank.interrupt(DatabaseRestore, "_create_accounts")
    bank.sql("INSERT INTO ledger VALUES (2)", "INSERT INTO customers (name) VALUES ('Bob')")
    advice = bank.compare()
    assert advice is not None
    assert "Clients have written to bank.customers, bank.ledger since the restore." in advice.lines
    bank.clean(advice.hint)
    assert (bank.compare(), bank.bench.databases(), bank.values(LEDGER)) == (None, ["bank"], {100, 2})


@on_5_7
def test_the_comparison_selects_only_the_view_that_is_left(bank: Bank) -> None:
    bank.sql("CREATE VIEW total AS SELECT SUM(amount) FROM ledger")
    bank.backup = bank.bench.save()
    bank.sql("INSERT INTO ledger VALUES (1)", "DROP VIEW total")
    bank.interrupt(DatabaseRestore, "_create_accounts")
    bank.sql("INSERT INTO ledger VALUES (2)")
    advice = bank.compare()
    assert advice is not None
    bank.follow(options_of(advice.command))
    assert bank.values("SELECT * FROM total") == {102}


@pytest.mark.long(part="servers")
def test_undoing_a_third_run_keeps_all_commits_if_the_first_two_replaced_nothing(bank: Bank) -> None:
    """The second one cannot know that."""
    bank.sql("INSERT INTO ledger VALUES (1)")
    output = bank.interrupt(Staging, "_stage_table")
    assert "has replaced no table" in output
    assert "to undo" not in output
    bank.sql("INSERT INTO ledger VALUES (2)")
    output = bank.interrupt(TableSwitch, "run")
    assert "may have changed table bank.ledger" in output
    assert "to undo" not in output
    bank.sql("INSERT INTO ledger VALUES (3)")
    bank.restore()
    assert bank.values(LEDGER) == {100}
    bank.undo()
    assert bank.values(LEDGER) == {100, 1, 2, 3}


@pytest.mark.long(part="servers")
def test_undoing_a_rerun_keeps_the_commits_to_a_table_that_the_first_run_replaced(bank: Bank) -> None:
    bank.sql("INSERT INTO ledger VALUES (1)", "CREATE TABLE later (id INT)")
    output = bank.interrupt(DatabaseRestore, "_create_accounts")
    assert "has replaced table bank.ledger.\nIn MySQL, this run has dropped table bank.later.\n" in output
    bank.sql("INSERT INTO ledger VALUES (2)")
    bank.restore()
    [earlier] = re.findall(r"--backup (\S+) --tables bank.later,bank.ledger --into bank_before", bank.standing)
    bank.undo()
    assert bank.values(LEDGER) == {100, 2}
    bank.restore(Store.open(bank.bench.store).backup(earlier))
    assert bank.values(LEDGER) == {100, 1}


@pytest.mark.long(part="servers")
@on_5_7
def test_undoing_a_wider_rerun_takes_each_table_from_the_run_that_replaced_it(bank: Bank) -> None:
    bank.sql("INSERT INTO ledger VALUES (1)")
    bank.interrupt(DatabaseRestore, "_create_accounts", tables=("bank.ledger",))
    bank.sql("INSERT INTO customers (name) VALUES ('Bob')")
    bank.restore()
    bank.undo()
    assert bank.values(LEDGER) == {100, 1}
    assert bank.values("SELECT name FROM customers") == {"Ann", "Bob"}


@pytest.mark.long(part="servers")
@on_5_7
def test_undoing_leaves_out_a_database_that_did_not_load(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    bank.sql("CREATE DATABASE other", "CREATE TABLE other.t (a INT)")
    backup = bank.bench.save()
    bank.sql("INSERT INTO ledger VALUES (1)", "INSERT INTO other.t VALUES (1)")
    with monkeypatch.context() as patch:
        patch.setattr(SavedDatabase, "rows", lambda *_: iter(()))
        with pytest.raises(StepFailed, match=r"^table bank\.ledger: still different"):
            bank.restore(backup)
    bank.sql("INSERT INTO ledger VALUES (2)")
    bank.undo()
    assert bank.values(LEDGER) == {100, 1, 2}
    assert bank.values("SELECT a FROM other.t") == {1}


@pytest.mark.long(part="servers")
@on_5_7
def test_switch_that_is_cut_in_the_middle_stays_marked_and_is_continued(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    until_failure, saved = SqlConsole.until_failure, bank.bench.contents()

    def cut(self: SqlConsole, steps: list[str]) -> None:
        until_failure(self, steps[:-1])
        raise HostUnreachable("cut")

    bank.sql("DELETE FROM orders", "DELETE FROM ledger")
    with monkeypatch.context() as patch:
        patch.setattr(SqlConsole, "until_failure", cut)
        with pytest.raises(HostUnreachable):
            bank.restore()
    assert bank.marked == ["table bank.ledger", "table bank.orders"]
    bank.restore()
    assert bank.bench.changed_since(saved) == {}
    bank.undo()
    assert bank.values(LEDGER) == bank.values("SELECT id FROM orders") == set()


@pytest.mark.long(part="servers")
@on_5_7
def test_database_stays_marked_if_one_table_cannot_take_its_place(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    """A client creates the missing table at the last moment."""
    bank.sql("UPDATE customers SET name = 'oops'", "DROP TABLE ledger")
    before(
        monkeypatch,
        TableSwitch,
        "run",
        lambda _: bank.sql("CREATE TABLE ledger (amount INT)", "INSERT ledger SET amount = 3"),
    )
    with pytest.raises(StepFailed, match=r"table bank\.ledger: still different"):
        bank.restore()
    assert bank.sql("SELECT name, amount FROM customers, ledger") == [("Ann", 3)]
    assert bank.marked == ["table bank.ledger"]
    assert not bank.bench.save().manifest.complete
    bank.restore()
    assert bank.marked == []


@pytest.mark.long(part="servers")
@pytest.mark.parametrize(
    ("flavor", "definition", "file"),
    [
        ("5.7", "(customer INT) ENGINE = MyISAM", "audit.MYI"),
        ("mariadb", "(customer INT, FOREIGN KEY (customer) REFERENCES customers (id) ON DELETE CASCADE)", "audit.frm"),
    ],
    indirect=["flavor"],
    ids=["trigger", "cascade"],
)
def test_damaged_table_that_another_one_uses_is_restored(bank: Bank, definition: str, file: str) -> None:
    """The server refuses to lock the other one."""
    bank.sql(f"CREATE TABLE audit {definition}", "INSERT INTO audit VALUES (1)")
    if file == "audit.MYI":
        bank.sql("CREATE TRIGGER audited AFTER DELETE ON customers FOR EACH ROW INSERT INTO audit VALUES (OLD.id)")
    saved, backup = bank.bench.contents(), bank.bench.save()
    bank.sql("UPDATE customers SET name = 'oops'", "FLUSH TABLES")
    (bank.bench.mysqld.files() / "bank" / file).write_bytes(b"x" * 1024)
    bank.restore(backup)
    assert bank.bench.changed_since(saved) == {}
    assert not bank.noted("clients have changed")
    assert bank.noted("readers and writers wait too").endswith(": bank.ledger, bank.orders")


@pytest.mark.long(part="servers")
@on_5_7
def test_damaged_table_that_was_added_after_the_backup_is_dropped(bank: Bank) -> None:
    saved = bank.bench.contents()
    bank.sql(
        "CREATE TABLE audit (customer INT) ENGINE = MyISAM",
        "CREATE TRIGGER audited AFTER DELETE ON customers FOR EACH ROW INSERT INTO audit VALUES (OLD.id)",
        "FLUSH TABLES",
    )
    (bank.bench.mysqld.files() / "bank/audit.MYI").write_bytes(b"x" * 1024)
    bank.restore()
    assert bank.bench.changed_since(saved) == {}


@pytest.mark.long(part="servers")
@on_5_7
def test_empty_database_stays_marked_if_no_table_loads(empty: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    """As on a new server, whose image has created the database, with a full disk. Apps must not start on it."""
    empty.sql("CREATE DATABASE bank", "CREATE TABLE bank.ledger (amount INT)", "INSERT INTO bank.ledger VALUES (100)")
    bank = Bank(empty, empty.save())
    bank.sql("DROP TABLE ledger")
    with monkeypatch.context() as patch:
        patch.setattr(SavedDatabase, "rows", lambda *_: iter(()))
        with pytest.raises(StepFailed, match="still different from the backup"):
            bank.restore()
    assert bank.marked == ["table bank.ledger"]
    bank.restore()
    assert bank.marked == []


@pytest.mark.long(part="servers")
@on_5_7
def test_table_in_a_tablespace_keeps_its_counter_and_its_exact_default(empty: Bench) -> None:
    empty.sql(
        "CREATE DATABASE bank",
        "CREATE TABLE bank.t (id INT PRIMARY KEY AUTO_INCREMENT, a CHAR(1) CHARSET utf8mb4 DEFAULT '🦆')"
        " TABLESPACE innodb_system",
    )
    bank = Bank(empty, empty.save())
    bank.sql("INSERT INTO t (id) VALUES (40)")
    bank.restore()
    assert bank.sql("INSERT INTO t VALUES ()", "SELECT * FROM t") == [(41, "🦆")]


@pytest.mark.long(part="servers")
@on_5_7
def test_locks_of_a_backup_end_if_its_machine_falls_silent(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    limits = []
    query = "SELECT @@wait_timeout, @@net_write_timeout;"
    before(monkeypatch, DatabaseSaver, "_save_table", lambda saver: limits.extend(saver._console.rows(query)))
    bank.bench.save()
    assert limits == [["600", "600"]]


@pytest.mark.long(part="servers")
def test_ids_are_not_used_twice_and_orphans_are_counted(bank: Bank) -> None:
    bank.sql("INSERT INTO customers (name) VALUES ('Bob'), ('Eve')", "INSERT INTO orders (id, customer) VALUES (2, 2)")
    bank.restore(tables=("bank.customers",))
    [request] = bank.asked
    assert "discards all rows written to these tables since the backup" in request.question
    assert request.rows == [
        {
            "item": "table bank.customers",
            "will be": "replaced",
            "table": "bank.customers",
            "referred to by": "bank.orders",
        }
    ]
    assert bank.noted("bank.customers is referred to by bank.orders")
    assert bank.noted("bank.orders has 1 row without a parent in bank.customers")
    assert bank.bench.part(tables=("bank.customers",)).compare(bank.backup) == ()
    assert bank.sql("INSERT INTO customers (name) VALUES ('Carol')", "SELECT LAST_INSERT_ID()") == [(4,)]

    bank.sql("SET foreign_key_checks = 0", "DROP TABLE customers")
    bank.restore(tables=("bank.customers",))
    assert bank.sql("INSERT INTO customers (name) VALUES ('Carol')", "SELECT LAST_INSERT_ID()") == [(3,)]


@pytest.mark.long(part="servers")
def test_counter_survives_the_keys_and_triggers_of_its_table(empty: Bench) -> None:
    """The second table has outgrown the saved type of its id."""
    empty.sql(
        "CREATE DATABASE bank",
        "USE bank",
        "CREATE TABLE tree (id INT PRIMARY KEY AUTO_INCREMENT, up INT, FOREIGN KEY (up) REFERENCES tree (id))",
        "CREATE TRIGGER rooted BEFORE INSERT ON tree FOR EACH ROW SET NEW.up = NULLIF(NEW.up, 0)",
        "CREATE TABLE small (id TINYINT PRIMARY KEY AUTO_INCREMENT)",
    )
    bank = Bank(empty, empty.save())
    bank.sql("INSERT INTO tree VALUES (40, 0)", "ALTER TABLE small MODIFY id INT AUTO_INCREMENT")
    bank.sql("INSERT INTO small VALUES (500)")
    bank.restore()
    inserts = ("INSERT INTO tree (up) VALUES (0)", "INSERT INTO small VALUES ()")
    assert bank.sql(*inserts, "SELECT * FROM tree, small") == [(41, None, 1)]
    with pytest.raises(pymysql.IntegrityError):
        bank.sql("INSERT INTO tree (up) VALUES (99)")


@pytest.mark.long(part="servers")
@pytest.mark.parametrize("flavor", ["mariadb"], indirect=True)
def test_sequence_does_not_go_back(empty: Bench) -> None:
    empty.sql(
        "CREATE DATABASE bank", "USE bank", "CREATE SEQUENCE s NOCACHE", "CREATE TABLE t (a INT DEFAULT NEXTVAL(s))"
    )
    bank = Bank(empty, empty.save())
    bank.sql("INSERT INTO t VALUES (), ()")
    bank.restore()
    assert bank.sql("INSERT INTO t VALUES ()", "SELECT a FROM t") == [(3,)]


@pytest.mark.long(part="servers")
def test_existing_account_gets_the_grants_that_it_lacks(bank: Bank) -> None:
    bench = bank.bench
    bank.sql(
        "CREATE USER app IDENTIFIED BY 'otter'",
        "GRANT PROCESS ON *.* TO app",
        "GRANT SELECT, INSERT ON bank.* TO app WITH GRANT OPTION",
        "GRANT UPDATE (name), DELETE ON customers TO app",
        "CREATE PROCEDURE Book() SELECT 1",
        "GRANT EXECUTE ON PROCEDURE Book TO app",
        *(() if bench.flavor == "5.7" else ("CREATE ROLE staff", "GRANT staff TO app")),
    )
    backup = bench.save()
    further = ("GRANT SELECT, DROP ON bank.* TO app", "GRANT ALL ON customers TO app")
    bank.sql("ALTER USER app IDENTIFIED BY 'polecat'", *further)
    grants = bench.sql("SHOW GRANTS FOR app")
    assert bench.part().compare(backup) == ()
    bank.sql("DROP USER app", "CREATE USER app IDENTIFIED BY 'polecat'", further[0])
    [drift] = bench.part().compare(backup)
    assert (drift.subject, "INSERT ON `bank`.*" in drift.summary) == ("account 'app'@'%'", True)

    bank.restore(backup)
    assert "given UPDATE (`name`) ON `bank`.`customers`" in [row["will be"] for row in bank.asked[0].rows]
    assert bench.part().compare(backup) == ()
    assert bench.sql("UPDATE bank.customers SET name = ''", "CALL bank.Book()", user="app", password="polecat")
    bank.sql(further[1])
    kept = [re.sub(r"(?i)book", "book", line) for (line,) in bench.sql("SHOW GRANTS FOR app")]
    assert sorted(kept) == sorted(re.sub(r"(?i)book", "book", line) for (line,) in grants)
