"""The replay in docs/how-to/restore.md, by its own blocks, on the real MySQL 5.7."""

import re
from datetime import datetime
from pathlib import Path

import pytest
import yaml

from rehearsal import Lab
from rehearsal.waiting import next_second
from tests.lab.nightly import mysql57
from tests.support import guide
from tests.support.lab.asking import Ask
from tests.support.lab.restore_desk import Desk

pytestmark = pytest.mark.long(part="backups")

PAGE = "restore"
ORDERS = "SELECT * FROM {}.orders ORDER BY id"
ACCOUNTS = "SELECT user, host FROM mysql.user ORDER BY 1, 2"


@pytest.mark.usefixtures("operate")
def test_rows_written_after_the_backup_come_back(lab: Lab, ask: Ask, tmp_path: Path) -> None:
    node = lab.node(mysql57.HOST)
    with mysql57.running(lab, tmp_path) as server:
        desk = Desk.create(tmp_path / "desk", server.site_file)
        server.sql(*mysql57.SHOP, "CREATE DATABASE blog", "CREATE TABLE blog.posts (id INT)", "CREATE USER replay")
        desk.state(yaml.safe_load(*guide.blocks(PAGE, "Turn the log on", "yaml")))
        desk.run(*guide.blocks(PAGE, "Turn the log on"))
        assert server.sql("SELECT @@log_bin, @@binlog_format, @@expire_logs_days") == [(1, "ROW", 7)]

        with mysql57.writing(server) as writers:
            desk.run("runbook backup parameters/mine.yml --only database")
            for statement in ("UPDATE orders SET item = 'changed' WHERE id = 7", "INSERT INTO blog.posts VALUES (1)"):
                server.sql("FLUSH BINARY LOGS", "USE shop", statement)
                writers.wait_for_more()
        server.sql("USE shop", "ALTER TABLE customers ADD city TEXT")
        earlier = server.sql(ORDERS.format("shop"))
        accident = next_second()
        server.sql("DELETE FROM shop.orders WHERE id = 7 OR id > 900")

        with mysql57.writing(server) as later:
            output = desk.run(*guide.blocks(PAGE, "Load the backup"), accident)
            [(file, position)] = re.findall(r"in the binary log from (\S+), position (\d+)", output)
            values, script = guide.blocks(PAGE, "Replay")

            def replay(stop: datetime = accident) -> tuple[int, str]:
                own = f"image={mysql57.TAG} file={file} position={position} stop='{stop:%Y-%m-%d %H:%M:%S}'"
                done = lab.exec(node, f"{values}{own}\n{script}")
                print(done.stdout, done.stderr)
                return done.status, done.stdout + done.stderr

            loaded, accounts = server.sql(ORDERS.format("shop_before")), server.sql(ACCOUNTS)
            assert 1000 < len(loaded) < len(earlier)
            middle = f"{mysql57.VOLUME}/binlog.{int(file.partition('.')[2]) + 1:06}"
            ask(node, f"mv {middle} {middle}.away")
            assert replay() == (1, f"the log has a gap: {Path(middle).name} is missing\n")
            ask(node, f"mv {middle}.away {middle}")
            status, output = replay(next_second())  # after the CREATE DATABASE of the copy
            assert (status, "these statements name the database" in output) == (1, True)
            assert server.sql(ORDERS.format("shop_before")) == loaded

            assert replay()[0] == 0
            assert server.sql(ORDERS.format("shop_before")) == earlier
            assert server.sql("SELECT city FROM shop_before.customers") == [(None,), (None,)]
            status, output = replay()
            assert (status, "Duplicate entry" in output) == (1, True)
            assert server.sql("SELECT * FROM blog.posts") == [(1,)]
            assert server.sql("SELECT * FROM shop.orders WHERE id = 7") == []
            assert server.sql(ACCOUNTS) == accounts
            [copy_back] = guide.blocks(PAGE, "Bring deleted rows back", "sql")
            server.sql(*copy_back.split(";")[:-1])
        assert server.sql(ORDERS.format("shop")) == [*earlier, *sorted(later.committed)]

        # A statement that ran in shop, and changed another database, must not run again.
        desk.run("runbook backup parameters/mine.yml --only database")
        server.sql("USE shop", "TRUNCATE blog.posts", "INSERT INTO blog.posts VALUES (2)")
        accident = next_second()
        output = desk.run(*guide.blocks(PAGE, "Load the backup"), accident)
        [(file, position)] = re.findall(r"in the binary log from (\S+), position (\d+)", output)
        status, output = replay(accident)
        assert (status, "command denied" in output) == (1, True)
        assert server.sql("SELECT * FROM blog.posts") == [(2,)]
