"""`--before`, `--since`, `--keep` and `-p around` read a time alike."""

import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from types import SimpleNamespace

import click
import pytest
from pydantic import TypeAdapter, ValidationError

from runbook.cli.common import cut_off
from runbook.errors import BackupError
from runbook.operations.backup.moments import TypedMoment, printed_end
from runbook.site.arguments import Moment


def before(text: str) -> datetime:
    return TypedMoment.parse(text, datetime.now(UTC)).time


each_reader = pytest.mark.parametrize("read", [before, cut_off, TypeAdapter(Moment).validate_python])


@pytest.fixture(autouse=True)
def berlin() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@each_reader
@pytest.mark.parametrize(
    ("text", "utc"),
    [
        ("2026-12-31 08:10:59 CET", "2026-12-31 07:10:59"),
        ("2026-10-25 02:30:00 CEST", "2026-10-25 00:30"),
        ("2026-10-25 02:30:00 CET", "2026-10-25 01:30"),
        ("2026-12-31 08:10 UTC", "2026-12-31 08:10"),
        ("2026-12-31 08:10:00 -03", "2026-12-31 11:10"),
        ("2026-12-31 08:10:00 +0545", "2026-12-31 02:25"),
        ("2026-12-31 08:10:00 UTC+08:00", "2026-12-31 00:10"),
        ("2026-12-31T07:10:00.25-08:00", "2026-12-31 15:10:00.25"),
        ("20261231T071059Z", "2026-12-31 07:10:59"),
    ],
)
def test_printed_times_are_read(read: Callable[[str], datetime], text: str, utc: str) -> None:
    assert read(text) == datetime.fromisoformat(f"{utc}Z")


@each_reader
@pytest.mark.parametrize(
    "text",
    [
        *(
            "2026-12-31-08:05",
            "2026-12-31-0800",
            "2026-12-31-08",
            "2026-12-31+08:00",
            "2026-12-31 -08:05",
            "today-08:00",
        ),
        *("2026-12-31 08-05", "2026-12-31 14.30", "2026-12-31 14:00-15:00", "08:00-09:00", "2026-12-31 8:05 pm"),
        *("2026-07-01 08:05 CET", "2026-12-31 08:05 CST", "2026-03-29 02:30 CET", "3ms", "2026", "0001-01-01 CET"),
    ],
)
def test_times_with_two_readings_or_none_are_refused(read: Callable[[str], datetime], text: str) -> None:
    with pytest.raises((BackupError, click.BadParameter, ValidationError)):
        read(text)


@pytest.mark.parametrize("text", ["20261130", "2026-W48-1", "2026-11-30T14", "2026-11-30_14:05", "20261130T1405"])
def test_a_cut_off_takes_iso_8601_in_utc(text: str) -> None:
    assert cut_off(text) == datetime.fromisoformat(text).replace(tzinfo=UTC)


@pytest.mark.parametrize("end", ["07:10:59.000001", "07:11:00"])
def test_the_printed_end_of_a_backup_is_not_before_its_end(end: str) -> None:
    backup = SimpleNamespace(manifest=SimpleNamespace(finished=datetime.fromisoformat(f"2026-12-31 {end}Z")))
    assert printed_end(backup) == before("2026-12-31 08:11:00 CET")
