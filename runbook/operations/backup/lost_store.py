"""Detect from the records that a store of backups is gone, as when its disk is not mounted."""

from contextlib import suppress
from pathlib import Path

from runbook.errors import RecordError
from runbook.records import index, record
from runbook.records.history import History

OPERATION = "backup"
STORE = "store"
"""The name under which the record of a backup has the absolute path of its store."""


def find_last_record(outputs: Path, site: str, root: Path) -> str | None:
    for row in reversed(index.rows(outputs)):
        if (row.site, row.mode, row.chapters) == (site, "apply", (OPERATION,)):
            with suppress(RecordError):  # `record verify` reports a damaged record
                if _find_store(record.history_of(outputs / row.record)) == root.absolute():
                    return row.record
    return None


def _find_store(history: History) -> Path | None:
    """Return the path of the store to which a record's run saved a backup; None if it saved none."""
    if path := history.stored.get((OPERATION, STORE)):
        return Path(path)
    if (OPERATION, "backup") not in history.stored:
        return None
    # Records before format 7 have only what was asked for.
    path = history.arguments.get("directory") or (history.opened["parameters"].get("backups") or {}).get("store")
    return Path(path).expanduser().absolute() if path else None
