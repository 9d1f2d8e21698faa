"""The baseline: the numbers measured by the site's previous check, for comparison with the current ones."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from runbook.errors import RecordError
lazy from runbook.records import journal, record  # `runbook status` has no baseline

CHAPTER, NAME = "cluster_check", "measured"
"""The name of the operation, and the name under which its records store the numbers."""
SEARCHED = 200
"""Number of records that are searched for the last check, the newest first."""
DAY = 86400.0


@dataclass(frozen=True)
class Baseline:
    """The numbers of a check: `time` in seconds since 1970, and the numbers of each host (`measured`)."""

    time: float = 0.0
    hosts: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)

    @classmethod
    def before(cls, directory: Path, site: str, time: float) -> Baseline:
        """Return the numbers of the last check of `site` up to `time`; an empty baseline if there is none.

        `directory` is the record of the current check; earlier records are in the same parent directory.
        """
        for values in read_earlier_checks(directory, site):
            stored = values.get(NAME)
            if stored and stored["time"] <= time:
                return cls(stored["time"], stored["hosts"])
        return cls()

    @property
    def moment(self) -> str:
        """The time of the check, for messages."""
        return in_utc(self.time)

    def growth(self, host: str, kind: str, name: str, value: float, time: float) -> float | None:
        """Return the growth per day from the baseline to `value`, measured at `time`; None without a baseline value."""
        earlier = self.hosts.get(host, {}).get(kind, {}).get(name)
        if earlier is None or time <= self.time:
            return None
        return float(value - earlier) * DAY / (time - self.time)


def read_earlier_checks(directory: Path, site: str) -> Iterator[dict[str, Any]]:
    """Yield the values that each check of `site` has stored, by name, the newest check first.

    `directory` is the record of the current check, which is left out.
    """
    own = re.compile(rf"\d+T\d+Z-{re.escape(site)}-[0-9a-f]{{6}}")  # as `record.new_name` writes it
    records = [path for path in record.all_of(directory.parent) if own.fullmatch(path.name) and path != directory]
    for path in reversed(records[-SEARCHED:]):
        try:
            if CHAPTER.encode() not in (path / journal.NAME).read_bytes():
                continue  # parsing the journal of a large rollout takes a second
            stored = record.history_of(path).stored
        except RecordError, OSError:
            continue  # damaged records are reported by `runbook record verify`
        yield {name: value for (chapter, name), value in stored.items() if chapter == CHAPTER}


def in_utc(seconds: float) -> str:
    """Return a time in seconds since 1970 as date, hour and minute."""
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d %H:%M} UTC"
