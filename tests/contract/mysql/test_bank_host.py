"""Whole commands on the host of `make soak-bank`."""

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from rehearsal.waiting import until
from tests.soak.bank import host
from tests.soak.bank.driver import Driver
from tests.soak.bank.judge import judge, outcome
from tests.soak.bank.observations import Observations, Played
from tests.soak.bank.schedule import Restore, Round

pytestmark = pytest.mark.long(part="servers")

CHECKOUT = Path(__file__).parents[3]
WITH_CTRL_C = ("env", "--default-signal=INT")
"""If the tests run in the background, their commands would ignore SIGINT."""


@pytest.fixture(scope="module")
def bank() -> Iterator[host.Host]:
    with host.running("5.7") as running:
        yield running


def test_a_round_without_clients_backs_up_and_restores(bank: host.Host, tmp_path: Path) -> None:
    """The host still answers what the product asks. The soak itself runs too seldom to show that."""
    played = Played(bank.server, 1, "calm")
    Driver(bank, CHECKOUT, tmp_path / "round", played).play(Round(played.plot, (), Restore()))
    assert judge(Observations(whole=False, rounds=[played])) == []
    assert list(map(outcome, played.runs)) == ["complete", "restored"]


def test_a_restore_that_a_signal_ends_names_what_it_has_replaced(bank: host.Host, tmp_path: Path) -> None:
    """A client's lock stops the first run before its load, and the second one at a view, after the switch."""

    def start(*words: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [*WITH_CTRL_C, str(Path(sys.executable).with_name("runbook")), *words],
            cwd=tmp_path,
            env=os.environ | {host.PASSWORD: bank.password},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
        )

    def sql(*statements: str) -> int:
        with bank.connect() as connection:
            return [connection.query(statement) for statement in statements][-1]

    def interrupted(number: int, locked: str) -> str:
        waiting = "SELECT 1 FROM information_schema.processlist WHERE state LIKE '%metadata lock'"
        options = ["--directory", "store", "--databases", "shop", "--mode", "apply", "--yes"]
        with bank.connect() as client:
            client.begin()
            client.query(f"SELECT * FROM {locked}")
            with start("restore", str(bank.site), *options) as process:
                until(lambda: sql(waiting) or process.poll() is not None, seconds=120)
                process.send_signal(number)
                output = process.communicate()[0]
        until(bank.is_idle, seconds=60)
        assert process.returncode == 128 + number
        assert "result unknown" not in output
        return output

    (tmp_path / "notebooks").symlink_to(CHECKOUT / "notebooks")
    sql("CREATE DATABASE shop", "CREATE TABLE shop.t (a INT)", "CREATE VIEW shop.v AS SELECT 1 AS a")
    start("backup", "make", str(bank.site), "--directory", "store", "--unencrypted", "--only", "database").communicate()
    sql("INSERT INTO shop.t VALUES (1)", "ALTER VIEW shop.v AS SELECT 2 AS a")
    sql("CREATE DATABASE runbook_restore_staging_old", "CREATE TABLE runbook_restore_staging_old.t (a INT)")

    assert "has replaced no table" in interrupted(signal.SIGINT, "runbook_restore_staging_old.t")
    assert sql("SELECT * FROM shop.t") == 1

    output = interrupted(signal.SIGTERM, "shop.v")
    assert sql("SELECT * FROM shop.t") == 0
    record = tmp_path / output.splitlines()[-1]
    for text in (output, (record / "report.html").read_text(), start("record", "show", str(record)).communicate()[0]):
        assert "has replaced table shop.t" in text
        assert "may have changed view shop.v" in text

    sql("INSERT INTO shop.t VALUES (2)")
    [command] = re.findall(r"runbook (restore .* --mode verify)", output)
    comparison = start(*shlex.split(command)).communicate()[0]
    assert "number of rows is 1, in the backup 0" in comparison
    assert "Clients have written to shop.t since the restore." in comparison
