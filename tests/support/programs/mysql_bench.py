"""The part `database` on a real server, over SSH. A double of `docker exec` runs the server's programs in place."""

import os
import re
import subprocess
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pymysql

from rehearsal.waiting import until
from runbook.engine.hosts import Hosts
from runbook.operations.backup.database.part import DatabasePart
from runbook.operations.backup.selection import BackupSelection
from runbook.secrets import Secret
from runbook.services.mysql.client import Account
from runbook.store import Backup, Recipients, Store
from tests.support.hosts.ssh_server import SshServer
from tests.support.programs.mysql import Mysqld
from tests.support.running.backup_parts import saved

ROOT = Account("root", Secret("heron's $ice, 冰"))
_FAST = (
    "--innodb-flush-log-at-trx-commit=2",
    "--innodb-flush-method=nosync",
    "--sync-binlog=0",
    "--skip-innodb-doublewrite",
    "--skip-innodb-buffer-pool-load-at-startup",
)
OPTIONS = {
    "5.7": (*_FAST, "--log-bin=log", "--server-id=1", "--gtid-mode=ON", "--enforce-gtid-consistency", "--federated"),
    "8.4": _FAST,
    "mariadb": _FAST,
}
"""The options of each flavor of server."""
_SYSTEM = ("information_schema", "mysql", "performance_schema", "sys")


def quoted(*names: str) -> str:
    return ".".join("`" + name.replace("`", "``") + "`" for name in names)


@dataclass
class Bench:
    flavor: str
    mysqld: Mysqld
    hosts: Hosts
    host: SshServer
    store: Path

    def part(self, **selection: Any) -> DatabasePart:
        return DatabasePart(self.hosts, BackupSelection(**selection))

    def save(self) -> Backup:
        return saved(self.part(lock_tables=True), self.store)

    def save_overwritten(self, backup: Backup) -> Backup:
        """Return the backup that undoes a restore of `backup`."""
        with Store.open(self.store).writer("test", Recipients()) as writer:
            writer.parts["database"] = self.part().save_overwritten(writer, self.part().plan(backup))
            return writer.finish()

    def save_format_1(self) -> Backup:
        """Return a backup with mysqldump's output, with the options of format 1."""
        options = "--routines --events --triggers --hex-blob --add-drop-database --no-tablespaces --skip-dump-date"
        gtid = [] if self.flavor == "mariadb" else ["--set-gtid-purged=OFF"]
        dump = self.program("mysqldump", *options.split(), *gtid, "--databases", "--", *self.databases())
        with Store.create(self.store).writer(self.hosts.site.name, Recipients()) as writer:
            writer.add("database/dump.sql", [dump])
            writer.add_json("database/accounts.json", {})
            writer.parts["database"] = {"text": ""}
            return writer.finish()

    def restore(self, backup: Backup, **selection: Any) -> dict[str, str]:
        """Restore, and return the failures."""
        part = self.part(**selection)
        return dict(part.restore(backup, part.plan(backup)))

    def program(self, name: str, *options: str, given: bytes = b"") -> bytes:
        login = ("--no-defaults", "-h127.0.0.1", f"-P{self.mysqld.port}", "-uroot", "--default-character-set=utf8mb4")
        environment = {**os.environ, "MYSQL_PWD": ROOT.password.reveal()}
        command = [str(self.mysqld.programs / name), *login, *options]
        done = subprocess.run(command, input=given, env=environment, capture_output=True, timeout=240)
        assert done.returncode == 0, done.stderr[-500:]
        return done.stdout

    def connect(self, **options: Any) -> Any:
        """Without TLS: for each connection, PyMySQL would load all certificates of the system."""
        login: dict[str, Any] = {"user": "root", "password": ROOT.password.reveal().encode(), **options}
        return pymysql.connect(host="127.0.0.1", port=self.mysqld.port, autocommit=True, ssl_disabled=True, **login)

    def sql(self, *statements: str | bytes, **options: Any) -> list[tuple[Any, ...]]:
        """Return the rows of the last statement."""
        with self.connect(**options) as connection, connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            return list(cursor.fetchall())

    def databases(self) -> list[str]:
        return sorted(name for (name,) in self.sql("SHOW DATABASES") if name not in _SYSTEM)

    def clear(self) -> None:
        users = self.sql("SELECT user, host FROM mysql.user WHERE user NOT REGEXP '^(root$|mysql[.][si]|mariadb[.])'")
        self.sql(
            "SET foreign_key_checks = 0",
            *(f"DROP DATABASE {quoted(name)}" for name in self.databases()),
            *(f"DROP USER '{user}'@'{host}'" if host else f"DROP ROLE '{user}'" for user, host in users),
        )

    def shut_down(self) -> None:
        """Stop the server with all pages written. The part's next search for it starts it again."""
        self.sql("SET GLOBAL innodb_fast_shutdown = 0, GLOBAL innodb_buffer_pool_dump_at_shutdown = 0", "SHUTDOWN")
        until(lambda: not self.mysqld.runs(), seconds=240)

    def changed_since(self, before: dict[Any, Any]) -> dict[Any, Any]:
        """Return the earlier and the present value of what differs from these `contents`."""
        now = self.contents()
        return {key: (before.get(key), now.get(key)) for key in {*before, *now} if before.get(key) != now.get(key)}

    def contents(self) -> dict[Any, Any]:
        """Return all that the server has, through PyMySQL and statements that the product does not use for rows.

        CHECKSUM TABLE sees every bit of a stored row. In MySQL 5.7 it is unsteady with JSON and generated columns.
        """
        found: dict[Any, Any] = {}
        with self.connect(use_unicode=False, conv={}) as connection, connection.cursor() as cursor:

            def rows(statement: str) -> list[tuple[bytes, ...]]:
                cursor.execute(statement)
                return list(cursor.fetchall())

            rows("SET character_set_results = NULL")
            for database in self.databases():
                rows(f"USE {quoted(database)}")
                found[database] = rows("SELECT @@collation_database")
                for name, kind in rows("SHOW FULL TABLES"):
                    table = quoted(name.decode())
                    definition = rows(f"SHOW CREATE TABLE {table}")[0][1]
                    found[database, name] = re.sub(rb" CHARACTER SET \w+(?= COLLATE)", b"", definition)
                    found[database, name, "rows"] = Counter(rows(f"SELECT * FROM {table}"))
                    if kind != b"VIEW" and not re.search(rb"` json|GENERATED", definition):
                        found[database, name, "bits"] = rows(f"CHECKSUM TABLE {table}")
                found[database, "triggers"] = [row[:5] + row[6:] for row in rows("SHOW TRIGGERS")]
                found[database, "events"] = rows("SHOW EVENTS")
                routines = "SELECT routine_type, routine_name FROM information_schema.routines"
                for kind, name in rows(f"{routines} WHERE routine_schema = DATABASE()"):
                    found[database, kind, name] = rows(f"SHOW CREATE {kind.decode()} {quoted(name.decode())}")
        return found
