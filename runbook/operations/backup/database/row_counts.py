"""Count the rows that each backup has of a table."""

from collections.abc import Mapping, Sequence

from runbook._util.wording import first
from runbook.errors import BackupError
from runbook.operations.backup.database.saved import SavedDatabase
from runbook.site.errors import did_you_mean
from runbook.store import Backup

_ABSENT = "no such table"
_NOT_SAVED = "not saved"


def row_counts(backups: Sequence[Backup], tables: Sequence[str]) -> dict[str, dict[str, int | str]]:
    """Return for each backup and table the number of rows, or why there is none.

    Raises BackupError for a table that is known to be in none of the backups.
    """
    counts = {backup.id: _count_rows(backup, tables) for backup in backups}
    healths = [backup.manifest.health("database") for backup in backups]
    items = {item for health in healths for item in (*health.holds, *health.lacks)}
    known = sorted(item.removeprefix("table ") for item in items if item.startswith("table "))
    for table in tables:
        if table not in known and {own[table] for own in counts.values()} - {_NOT_SAVED} == {_ABSENT}:
            hint = did_you_mean(table, known) or f"the manifests name {first(known, 10) or 'no table'}"
            raise BackupError(f"no backup holds the table {table}", hint)
    return counts


def _count_rows(backup: Backup, tables: Sequence[str]) -> dict[str, int | str]:
    """Return, by table, the number of rows in one backup, or why there is no number."""
    health = backup.manifest.health("database")
    if health.failure:
        return dict.fromkeys(tables, _NOT_SAVED)
    known, unknown = _read_saved_counts(backup)
    counts: dict[str, int | str] = {}
    for table in tables:
        item = f"table {table}"
        if table in known:
            counts[table] = known[table]
        elif unknown and health.may_hold(item):
            counts[table] = unknown
        elif item in health.holds or f"view {table}" in health.holds:
            counts[table] = "stores no rows"
        elif item in health.lacks or backup.manifest.before_restore:
            counts[table] = _NOT_SAVED
        else:
            counts[table] = _ABSENT
    return counts


def _read_saved_counts(backup: Backup) -> tuple[Mapping[str, int], str]:
    """Return the row counts by table, and why they are unknown, if so. Older manifests lack them: read the catalog."""
    summary = backup.manifest.parts["database"]
    if "rows" in summary:
        return summary["rows"], ""
    if backup.manifest.recipients and not backup.identities.keys:
        return {}, "needs --identity"
    try:
        items = SavedDatabase.of(backup).items
    except BackupError as error:
        return {}, f"unknown: {error.message}"
    return {item.path: state.total.rows for item, state in items.items() if state.total}, ""
