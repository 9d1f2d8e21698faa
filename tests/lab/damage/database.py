"""A database, judged by CHECKSUM TABLE and the catalog, through the server's port."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pymysql

from tests.support.lab.asking import wait_for

from .target import HOME, Target

FILES = "/opt/mysql/damage"
VIEWS = 20
SCHEMA = (
    "CREATE DATABASE damage CHARACTER SET utf8mb4",
    "USE damage",
    "CREATE TABLE places (id INT PRIMARY KEY, name TEXT, longitude FLOAT, points FLOAT, picture BLOB)",
    r"INSERT INTO places VALUES (1, 'a),\n(b', 116.407395, 1234567, x'00ff27'), (2, '冰🦆', -0.1, 16777215, NULL)",
    "CREATE TABLE orders (id INT PRIMARY KEY, place INT, text TEXT, FOREIGN KEY (place) REFERENCES places (id))",
    "INSERT INTO orders VALUES " + ", ".join(f"({number}, 1, SHA2({number}, 512))" for number in range(1, 10001)),
    "CREATE TABLE visits (day INT, KEY (day)) ENGINE=MyISAM",
    "INSERT INTO visits VALUES (1), (2)",
    "CREATE TABLE notes AS SELECT 'a note' AS text",
    "CREATE TRIGGER ordered BEFORE INSERT ON orders FOR EACH ROW SET NEW.text = 'triggered'",
    "CREATE PROCEDURE nothing() BEGIN\n-- a comment\nSELECT 1;\nEND",
    *(f"CREATE VIEW view_{number} AS SELECT name AS saved FROM places" for number in range(VIEWS)),
    "CREATE USER damage IDENTIFIED BY 'of-the-test'",
    "GRANT SELECT ON damage.* TO damage",
)
QUESTIONS = (
    "SHOW DATABASES",
    "SHOW TABLES FROM damage",
    "SHOW GRANTS FOR damage",
    "SHOW CREATE PROCEDURE damage.nothing",
    "SELECT name, longitude + 0e0, points + 0e0, picture FROM damage.places ORDER BY id",
    "SELECT trigger_name, action_statement FROM information_schema.triggers WHERE trigger_schema = 'damage'",
    "SELECT table_name, view_definition FROM information_schema.views WHERE table_schema = 'damage' ORDER BY 1",
    *(
        f"{verb} TABLE damage.{table}"
        for table in ("places", "orders", "visits", "notes")
        for verb in ("CHECKSUM", "SHOW CREATE")
    ),
)


class Database(Target):
    def connect(self) -> pymysql.Connection:
        """Return a connection as root, as soon as the server accepts one."""

        def attempt() -> pymysql.Connection | None:
            for task in (self.cluster.marathon("/v2/apps/mysql/tasks") or {}).get("tasks", ()):
                account = {"user": "root", "password": self.cluster.mysql_password}
                try:
                    return pymysql.connect(host=task["host"], port=task["ports"][0], autocommit=True, **account)
                except pymysql.OperationalError:
                    continue
            return None

        return wait_for(attempt)

    def sql(self, *statements: str) -> list[tuple[Any, ...]]:
        """Return the rows of the last statement."""
        with self.connect() as connection, connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            return list(cursor.fetchall())

    def fill(self) -> None:
        self.sql(*SCHEMA)

    def remove(self) -> None:
        names = ["damage", *(name for (name,) in self.sql("SHOW DATABASES LIKE 'runbook_restore%'"))]
        drops = (f"DROP DATABASE IF EXISTS {name}" for name in names)
        self.sql("SET foreign_key_checks = 0", *drops, "DROP USER IF EXISTS damage")

    def read(self) -> dict[str, Any]:
        answers = {}
        with self.connect() as connection, connection.cursor() as cursor:
            for question in QUESTIONS:
                try:
                    cursor.execute(question)
                    answers[question] = cursor.fetchall()
                except pymysql.DatabaseError:
                    answers[question] = "fails"
        return answers

    def change_rows_and_views(self) -> None:
        self.sql(
            "USE damage",
            "UPDATE places SET points = 1234568 WHERE id = 1",  # the same in six digits
            "DELETE FROM orders WHERE id > 9000",
            "ALTER TABLE visits ADD hour INT",
            *(f"ALTER VIEW view_{number} AS SELECT id AS later FROM places" for number in range(VIEWS)),
        )

    def overwrite_table_files(self) -> None:
        self.sql("FLUSH TABLES")
        self.cluster.run(HOME, f"printf %1024s x | tee {FILES}/visits.MYI > {FILES}/notes.frm")

    def is_loading(self) -> bool:
        return bool(self.sql("SELECT 1 FROM information_schema.tables WHERE table_schema LIKE 'runbook%staging%'"))

    def has_switched_a_table(self) -> bool:
        added = "SELECT 1 FROM information_schema.columns WHERE table_schema = 'damage' AND column_name = 'hour'"
        return not self.sql(added)

    def has_some_views(self) -> bool:
        views = (
            "SELECT 1 FROM information_schema.views WHERE table_schema = 'damage' AND view_definition LIKE '%saved%'"
        )
        return 0 < len(self.sql(views)) < VIEWS

    @contextmanager
    def in_use(self) -> Iterator[None]:
        """Keep a transaction open that has read a table, so that the table cannot be replaced."""
        with self.connect() as connection, connection.cursor() as cursor:
            cursor.execute("BEGIN")
            cursor.execute("SELECT * FROM damage.places")
            yield
