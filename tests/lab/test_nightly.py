"""The guides to backing up and restoring, word for word: systemd's timers save MySQL 5.7 among clients that write."""

import shutil
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from rehearsal import Lab
from tests.lab.nightly import mysql57, workstation
from tests.lab.nightly.mysql57 import Server
from tests.lab.nightly.workstation import GUIDE, HOME, Workstation
from tests.support import guide
from tests.support.lab.asking import wait_for
from tests.support.lab.backup_commands import Operator
from tests.support.lab.chapters import Operate
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.long(part="backups")

ORDERS = "SELECT * FROM shop.orders ORDER BY id"
DELETED = "FROM shop.orders WHERE id BETWEEN 901 AND 1010"
"""A hundred old rows, and ten that the clients have written."""


@pytest.fixture
def server(operate: Operate, lab: Lab, tmp_path: Path) -> Iterator[Server]:
    """An empty MySQL 5.7 on a lab that is rolled out."""
    with mysql57.running(lab, tmp_path) as running:
        yield running


def outcomes(machine: Workstation) -> list[tuple[str, str]]:
    return [(notice["mode"], notice["outcome"]) for notice in machine.new_notices()]


def install_timers(machine: Workstation) -> None:
    """Follow the guide. Then stop the timers, so that only `Workstation.elapse` lets them elapse."""
    assert "warning" not in machine.follow(GUIDE, "Run it every night")
    (other_time,) = guide.blocks(GUIDE, "Run it every night", "ini")
    machine.put({f"/etc/systemd/system/runbook-{machine.name}-backup.timer.d/hour.conf": other_time}, 0o644)
    timers = machine.run("systemctl daemon-reload; systemctl list-timers -q 'runbook-*'; systemctl stop 'runbook-*'")
    times = {line.split()[-1].rpartition("-")[2]: line.split()[2] for line in timers.splitlines()}
    expected = {"backup": "23:30:00", "proof": "04:45:00", "prune": "05:15:00", "check": "07:45:00"}
    assert times == {f"{job}.service": time for job, time in expected.items()}
    assert machine.run("systemd-analyze verify /etc/systemd/system/runbook-*.{service,timer}") == ""
    assert machine.run("systemd-analyze verify timers/*") == ""


def bring_rows_back(machine: Workstation, server: Server, accident: datetime) -> None:
    heading = "Bring deleted rows back"
    machine.run("".join(guide.blocks("restore", heading)).replace("today 14:05", f"{accident:%Y-%m-%d %H:%M:%S}"))
    host, port = server.address()
    client = f"[client]\nuser=root\npassword={server.password}\nhost={host}\nport={port}\n"
    machine.put({"/root/.my.cnf": client, "/root/rows.sql": "".join(guide.blocks("restore", heading, "sql"))})
    assert machine.run("mysql --skip-column-names </root/rows.sql") == "110\n"


def test_deleted_rows_come_back_from_the_backups_of_the_timers(lab: Lab, server: Server) -> None:
    server.sql(*mysql57.SHOP)
    old = server.sql(ORDERS)
    with workstation.started(lab) as machine, mysql57.writing(server) as writers:
        machine.take_over(server.site_file)
        install_timers(machine)

        assert machine.elapse("check") == {"check": "exit-code"}
        missed, check = machine.new_notices()
        assert (missed["outcome"], missed["stopped"].startswith("no backup of")) == ("failed", True)
        assert check["outcome"] == "drift"

        assert set(machine.elapse("backup", "proof", "prune").values()) == {"success"}
        assert outcomes(machine) == [("apply", "changed"), ("verify", "ok")]
        assert "proved" in machine.run("runbook backup list parameters/mine.yml")

        accident = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=1)
        wait_for(lambda: datetime.now(UTC) > accident)
        assert server.sql(f"DELETE {DELETED}", "SELECT ROW_COUNT()") == [(110,)]
        writers.wait_for_more()

        assert machine.elapse("backup", "check")["backup"] == "success"  # the last backup contains the accident
        assert [mode for mode, _ in outcomes(machine)] == ["apply", "verify"]  # no night is missed
        assert "0 of 2 backups to remove" in machine.follow(GUIDE, "See what is pruned")

        bring_rows_back(machine, server, accident)
        writers.wait_for_more()

        machine.new_notices()
        machine.run(f"echo 'bakcups: {{}}' >>{HOME}/parameters/mine.yml")
        assert machine.elapse("backup") == {"backup": "exit-code"}
        (refused,) = machine.new_notices()
        assert (refused["outcome"], "bakcups: unknown parameter" in refused["stopped"]) == ("failed", True)
    assert server.sql(ORDERS) == [*old, *sorted(writers.committed)]


def test_the_database_that_015ec82d_saved_comes_back(server: Server, tmp_path: Path) -> None:
    fixture = shutil.copytree(CHECKOUT / "tests/payloads/backups/015ec82d", tmp_path / "old")
    operator = Operator(server.site_file, fixture)
    selection = "--backup", "20261231T", "--of-site", "lab", "--only", "database"
    assert operator.restore(*selection, "--yes").status == 0
    assert server.sql("SELECT id, fixture.twice(id) FROM fixture.heavy") == [(2, 4)]
    assert "GRANT SELECT ON `fixture`.*" in str(server.sql("SHOW GRANTS FOR fixture"))
    assert operator.restore(*selection, mode="verify").status == 0
    audited = server.sql("INSERT INTO fixture.orders (id) VALUES (3)", "SELECT id FROM fixture.audit ORDER BY id")
    assert audited == [(1,), (2,), (3,)]
