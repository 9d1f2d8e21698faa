"""Parse the time of `--before`, select the backups before it, and describe a backup's age."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, tzinfo

from runbook._util.wording import plural
from runbook.errors import BackupError
from runbook.site.times import NotATime, read_time
from runbook.store import Backup, Store
from runbook.store.layout import BACKUP_NAME, TIME

_HINT = 'write it like "today 14:05", "yesterday 18:00", "2026-11-30 14:05", "14:05 UTC" or "2 hours ago"'
_HOURS = 48
"""Up to this age, a backup's age is given in hours."""


@dataclass(frozen=True)
class TypedMoment:
    """A moment in the zone in which it was read. `is_assumed`: the text had no zone, so it is this machine's."""

    time: datetime
    is_assumed: bool = False

    def __str__(self) -> str:
        text = f"{self.time:%Y-%m-%d %H:%M:%S} {self.time.tzname()}"
        if self.is_assumed:
            text += " (the time zone of this machine)"
        if self.time.utcoffset():
            text += f", which is {self.time.astimezone(UTC):%Y-%m-%d %H:%M:%S} UTC"
        return text

    @classmethod
    def parse(cls, text: str, now: datetime) -> TypedMoment:
        """Read a day, a time of today, both, or an age. A day alone is its beginning. Raises BackupError."""
        try:
            return cls(*read_time(text, now, None))
        except NotATime as error:
            raise BackupError(error.message, error.hint or _HINT) from error


@dataclass(frozen=True)
class EarlierBackups(Store):
    """A store for reading, in which `last` is chosen among the backups that had ended at the `moment`.

    One that had only begun may have taken its snapshot after an accident at that moment.
    """

    moment: datetime = field(kw_only=True)

    def readable(self, site: str) -> Iterator[Backup]:
        return filter(self._has_ended, super().readable(site))

    def backups(self) -> tuple[list[Backup], dict[str, BackupError]]:
        readable, damaged = super().backups()
        earlier = {name: error for name, error in damaged.items() if self._may_have_ended(name)}
        return list(filter(self._has_ended, readable)), earlier

    def _has_ended(self, backup: Backup) -> bool:
        return backup.manifest.finished <= self.moment

    def _may_have_ended(self, name: str) -> bool:
        match = BACKUP_NAME.fullmatch(name)
        return match is None or match["time"] <= f"{self.moment.astimezone(UTC):{TIME}}"


def printed_end(backup: Backup) -> datetime:
    """Return the end of a backup, rounded up to the second: as `--before`, that time includes the backup."""
    return (backup.manifest.finished + timedelta(microseconds=999_999)).replace(microsecond=0)


def span(backup: Backup, zone: tzinfo | None = UTC) -> str:
    """Return when a backup began and ended. `--before` goes by the end, and its age by the beginning."""
    began, ended = backup.manifest.started.astimezone(zone), printed_end(backup).astimezone(zone)
    end = f"{ended:%H:%M:%S}"
    if ended.date() != began.date():
        end = f"{ended:%Y-%m-%d} {end}"
    return f"from {began:%Y-%m-%d %H:%M:%S} to {end} {ended.tzname()}"


def ages(age: timedelta) -> list[str]:
    """Return the words for each age that a backup has had so far. The last one is its present `age`."""
    hours = age // timedelta(hours=1)
    return [
        "less than an hour old",
        *(f"{plural(count, 'hour')} old" for count in range(1, min(hours + 1, _HOURS))),
        *(f"{count} days old" for count in range(_HOURS // 24, age.days + 1)),
    ]
