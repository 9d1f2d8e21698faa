"""The time of `--before`, the age of a backup, and `backup list --tables`."""

import json
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from runbook.errors import BackupError
from runbook.operations.backup.moments import EarlierBackups, TypedMoment, ages
from runbook.store import Store
from tests.support.samples.backups import CORRUPT, DEAD, DROPPED, WHOLE, command, made

EARLIER = Path(__file__).parents[3] / "payloads" / "backups" / "c3f020c"
NOW = datetime(2026, 11, 30, 23, 30, tzinfo=UTC)
"""In Berlin it is already December."""


@pytest.fixture
def berlin() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("berlin")
@pytest.mark.parametrize(
    ("text", "utc"),
    [
        ("today 0:05", "2026-11-30 23:05"),
        ("00:05", "2026-11-30 23:05"),
        (" Yesterday  at 14:05:30 ", "2026-11-30 13:05:30"),
        ("yesterday", "2026-11-29 23:00"),
        ("today 14:05 UTC", "2026-11-30 14:05"),
        ("2026-07-01 14:05", "2026-07-01 12:05"),
        ("2026-07-01", "2026-06-30 22:00"),
        ("2026-07-01T14:05:00Z", "2026-07-01 14:05"),
        ("2026-07-01 14:05 +0800", "2026-07-01 06:05"),
        ("2026-10-25 02:30+01:00", "2026-10-25 01:30"),
        ("2 hours ago", "2026-11-30 21:30"),
        ("90min", "2026-11-30 22:00"),
    ],
)
def test_times_as_people_type_them(text: str, utc: str) -> None:
    assert TypedMoment.parse(text, NOW).time == datetime.fromisoformat(f"{utc}Z")


@pytest.mark.usefixtures("berlin")
def test_the_assumed_zone_is_named() -> None:
    expected = "2026-07-01 14:05:00 CEST (the time zone of this machine), which is 2026-07-01 12:05:00 UTC"
    assert str(TypedMoment.parse("2026-07-01 14:05", NOW)) == expected


@pytest.mark.usefixtures("berlin")
@pytest.mark.parametrize("text", ["2026-10-25 02:30", "2026-03-29 02:30"])
def test_a_time_at_which_the_clocks_change_needs_an_offset(text: str) -> None:
    with pytest.raises(BackupError, match="ambiguous"):
        TypedMoment.parse(text, NOW)


@pytest.mark.parametrize(
    "text", ["", "utc", "14", "3m", "25:00", "2026-02-30", "1/2/2026", "14:05 CST", "999999 weeks"]
)
def test_other_texts_are_refused(text: str) -> None:
    with pytest.raises(BackupError, match="is not a time"):
        TypedMoment.parse(text, NOW)


@pytest.mark.parametrize(
    ("hours", "words"),
    [(0.9, "less than an hour"), (1, "1 hour"), (47.9, "47 hours"), (48, "2 days"), (240, "10 days")],
)
def test_age_in_words(hours: float, words: str) -> None:
    assert ages(timedelta(hours=hours))[-1] == f"{words} old"


def test_a_damaged_backup_after_the_moment_does_not_matter(tmp_path: Path) -> None:
    store = Store.create(tmp_path / "store")
    wanted, damaged = made(store, 2, database=WHOLE), made(store, -0.001, database=WHOLE)
    (damaged.directory / "manifest.json").write_text("{")
    assert EarlierBackups(store.root, moment=datetime.now(UTC)).find().id == wanted.id
    with pytest.raises(BackupError, match="damaged"):
        EarlierBackups(store.root, moment=datetime.now(UTC) + timedelta(minutes=5)).find()


def counts(store: Store, table: str, *options: object) -> list[object]:
    result = command("list", store, "--tables", table, "--json", *options)
    assert result.exit_code == 0, result.output
    return [backup["rows"][table] for backup in json.loads(result.stdout)["backups"]]


def test_rows_of_a_table_in_each_backup(tmp_path: Path) -> None:
    store = Store.create(tmp_path / "store")
    made(store, 6, database={**WHOLE, "rows": {"shop.orders": 1200}})
    made(store, 5, database={**WHOLE, "rows": {"shop.orders": 0}})
    made(store, 4, database={**CORRUPT, "rows": {}})
    made(store, 3, database=DEAD)
    made(store, 2, database={**DROPPED, "rows": {}})
    made(store, 1, apps={})
    assert counts(store, "shop.orders") == [1200, 0, "not saved", "not saved", "no such table"]
    assert "1,200" in command("list", store, "--tables", "shop.orders").stdout
    for options, message in {
        ("--tables", "shop.order"): "Did you mean shop.orders",
        ("--tables", "orders"): "expected DATABASE.TABLE",
        ("--tables", ""): "a name is empty",
        ("--identity", "key"): "needs --tables",
    }.items():
        result = command("list", store, *options)
        assert result.exit_code
        assert message in result.output


def test_rows_in_a_backup_of_an_earlier_version_need_the_key() -> None:
    store = Store.open(EARLIER / "store")
    table = "fixture.orders"
    assert counts(store, table) == ["needs --identity"]
    assert counts(store, table, "--identity", EARLIER / "identity.txt") == [2]
