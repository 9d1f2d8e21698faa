"""The way back from a restore that took several runs."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from msgspec.structs import replace

from runbook.errors import BackupError
from runbook.operations.backup import undo
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.undo_order import SavedRun, UndoOrder
from runbook.site import Site
from runbook.store import Store
from runbook.store.attempts import FORMAT, ItemChange, RestoreAttempt, unfinished_restores
from tests.support.samples.backups import made

NOTES = Store(Path(__file__).parents[3] / "payloads/backups/attempts")


def order_of(runs: list[SavedRun], selection: BackupSelection | None = None) -> UndoOrder:
    return UndoOrder(runs, selection or BackupSelection(), ["database"], lambda root: "restore")


def run_of(store: Store, name: str, changes: str) -> SavedRun:
    """Return a run with the copy `name`. `changes` has words TABLE=CHANGE; `old` is that of a note of format 1."""
    items = {f"table d.{word[0]}": word[2:] for word in changes.split()}
    holds = [item for item, change in items.items() if change != "created"]
    copy = replace(made(store, 1, database={"holds": ["database d", *holds]}).manifest, id=name)
    attempt = RestoreAttempt("test", "SOURCE", datetime.now(UTC), {"database": ()}, (name,))
    if "old" not in changes:
        attempt = replace(attempt, items={item: ItemChange(change) for item, change in items.items()})
    return SavedRun(store.root, attempt, [copy])


@pytest.mark.parametrize(
    ("runs", "steps", "beside"),
    [
        (["x=unchanged"], [], ""),
        (["x=replaced y=unchanged"], ["A --tables d.x"], ""),
        (["x=unchanged", "x=replaced"], ["B"], ""),
        (["x=replaced y=unchanged", "y=replaced"], ["B", "A --tables d.x"], ""),
        (["x=replaced y=replaced", ""], ["A"], ""),
        (["x=replaced y=replaced", "x=replaced"], ["B"], "A"),
        (["x=replaced", "x=unchanged"], [], "A"),
        (["x=created", "x=replaced"], ["B"], ""),
        (["x=unknown", "x=replaced"], ["B"], "A"),
        (["x=unknown", ""], ["A"], ""),
        (["x=unknown", "x=created"], ["B", "A"], ""),
        (["x=unknown y=unknown", "x=created y=replaced"], ["B", "A --tables d.x"], "A"),
        (["x=old", "x=replaced"], ["B"], "A"),
        (["x=old", "y=replaced"], ["B", "A"], ""),
        (["x=unchanged", "x=unchanged", "x=replaced"], ["C"], ""),
        (["x=unchanged", "x=replaced", "y=replaced"], ["C", "B"], ""),
        (["x=replaced", "x=unknown", "x=created"], ["C", "B"], "A"),
        (["x=replaced", "y=replaced", "y=replaced"], ["C"], "BA"),
    ],
    ids=str,
)
def test_no_copy_overwrites_newer_rows(tmp_path: Path, runs: list[str], steps: list[str], beside: str) -> None:
    store = Store.create(tmp_path / "store")
    saved = [run_of(store, name, changes) for name, changes in zip("ABC", runs, strict=False)]
    order = order_of(saved)
    assert order.steps == [f"restore --backup {step}" for step in steps]
    assert "".join(remark.partition("--backup ")[2][0] for remark in order.remarks) == beside


def test_an_interrupted_restore_of_other_tables_is_not_undone(tmp_path: Path) -> None:
    store = Store.create(tmp_path / "store")
    runs = [run_of(store, "A", "x=replaced"), run_of(store, "B", "y=replaced")]
    assert order_of(runs, BackupSelection(tables=("d.y",))).steps == ["restore --backup B"]


def test_a_copy_that_is_gone_is_named() -> None:
    run = SavedRun.read(NOTES.root, unfinished_restores(NOTES)[0])
    [line] = order_of([run]).describe()
    assert line == "The undo backup COPY of an interrupted run cannot be read."


def test_no_command_undoes_a_table_in_doubt_before_a_comparison(tmp_path: Path) -> None:
    order = order_of([run_of(Store.create(tmp_path / "store"), "A", "x=unknown")])
    assert order.describe() == ["The earlier state is saved in the backup A."]
    [line] = order.describe(is_compared=True)
    assert "`restore --backup A`. Undoing discards the newer rows of d.x, even if" in line


def test_notes_of_both_formats_open_and_a_later_one_is_refused(tmp_path: Path) -> None:
    attempts = unfinished_restores(NOTES)
    assert [(attempt.format, attempt.has_changed("database")) for attempt in attempts] == [(1, True), (2, False)]
    store = Store.create(tmp_path / "store")
    replace(attempts[1], format=FORMAT + 1).keep(store)
    with pytest.raises(BackupError, match="cannot be read"):
        unfinished_restores(store)


@pytest.mark.parametrize(("days_after", "is_undone"), [(1, True), (-1, False)])
def test_a_run_from_before_the_restored_backup_is_not_undone(tmp_path: Path, days_after: int, is_undone: bool) -> None:
    store = Store.create(tmp_path / "store")
    site = Site.parse("name: test\nhosts: [{name: a, address: 192.0.2.1, roles: [docker]}]", tmp_path / "site.yml")
    copy, backup = (made(store, days, database={"holds": ["table d.x"]}) for days in (1, 0))
    started = backup.manifest.finished + timedelta(days=days_after)
    items = {"table d.x": ItemChange.REPLACED}
    RestoreAttempt("test", "SOURCE", started, {"database": ()}, (copy.id,), items=items).keep(store)
    steps = undo.Undo(store.root, site, backup, BackupSelection(), ["database"]).order.steps
    assert any(step.endswith(f"--backup {copy.id}") for step in steps) == is_undone
