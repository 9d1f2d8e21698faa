"""What `backup prune` keeps, names and asks."""

import errno
import os
import random
import weakref
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import click
import pytest

from runbook.errors import BackupError
from runbook.operations.backup.saving import BackUp
from runbook.operations.backup.software.harvest import Harvest
from runbook.store import Backup, Recipients, Store
from runbook.store.attempts import RestoreAttempt
from runbook.store.proofs import ProofResult, keep_proofs
from tests.support.samples.backups import CORRUPT, DEAD, DROPPED, ORDERS, USERS, WHOLE, command, made


@pytest.fixture
def store(tmp_path: Path) -> Store:
    return Store.create(tmp_path / "backups")


def prune(store: Store, *options: str, typed: str = "") -> str:
    result = command("prune", store, "--keep", "12h", *options, typed=typed)
    assert result.exit_code == 0, result.output
    return result.output


def test_while_a_host_is_dead_the_newest_whole_copy_of_each_part_stays(store: Store) -> None:
    _, whole = (made(store, days, database=WHOLE, software={}) for days in (50, 40))
    _, newest = (made(store, days, database=WHOLE, software=DEAD) for days in (20, 10))
    output = prune(store, "--yes", "--last-copies")
    assert store.ids() == [whole.id, newest.id]
    assert f"{whole.id} is kept: it has the newest whole copy of software" in output
    assert f"{newest.id} is kept: it has the newest whole copy of database" in output


@pytest.mark.parametrize(
    "later",
    [
        {"database": CORRUPT},
        {"database": WHOLE | {"unfinished": True}},
        {"database": WHOLE | {"empty": [ORDERS, USERS]}},
        {"database": {"holds": ["account app", "database shop"]}},
        {"database": {"holds": [ORDERS, "view shop.sums"], "empty": [ORDERS]}},
        {"database": WHOLE, "days": -400},
        {"database": WHOLE, "before": "another"},
        {"database": WHOLE, "site": "other"},
    ],
    ids=["lacking", "unfinished", "truncated", "new server", "new schema", "future", "undo", "other site"],
)
def test_copies_that_replace_none(store: Store, later: dict[str, Any]) -> None:
    _, good = (made(store, days, database=WHOLE) for days in (10, 9))
    made(store, **{"days": 1} | later)
    output = prune(store, "--yes", "--last-copies")
    assert store.ids()[0] == good.id
    assert ("dated in the future" in output) == ("days" in later)


@pytest.mark.parametrize("result", ProofResult)
def test_only_the_part_that_differed_in_its_proof_replaces_none(store: Store, result: ProofResult) -> None:
    made(store, 3, znodes={})
    older, newer = made(store, 2, database=WHOLE), made(store, 1, database=WHOLE, znodes={})
    keep_proofs(newer, "record", {"database": result})
    retention = store.retention(store.backups()[0])
    kept = {*retention.protected, *retention.last_copies}
    assert kept == ({older.id, newer.id} if result is ProofResult.DIFFERS else {newer.id})


def test_the_last_backup_that_restores_all_parts_together_stays(store: Store) -> None:
    both, *_ = made(store, 3, database=WHOLE, apps={}), made(store, 2, database=WHOLE), made(store, 1, apps={})
    prune(store, "--yes", "--last-copies")
    assert store.find(parts=["apps", "database"]).id == both.id


@pytest.mark.parametrize("now", [DROPPED, WHOLE | {"empty": [ORDERS]}], ids=["dropped", "truncated"])
@pytest.mark.parametrize(
    ("options", "typed", "removed"),
    [
        ("--yes", "", 1),
        ("--yes --last-copies", "", 2),
        ("", "n\nlose\n", 0),
        ("", "y\n", 1),
        ("", "y\ny\n", 1),
        ("", "y\nlose\n", 2),
        ("--last-copies", "n\n", 0),
    ],
)
def test_a_last_copy_is_named_and_needs_consent(
    store: Store, now: dict[str, Any], options: str, typed: str, removed: int
) -> None:
    names = [made(store, days, database=summary).id for days, summary in ((3, WHOLE), (2, WHOLE), (1, now))]
    output = prune(store, *options.split(), typed=typed)
    assert f"{names[1]} has the last copy of:\n  database: {ORDERS}" in output
    assert store.ids() == names[removed:]


def test_a_copy_that_becomes_the_last_during_the_question_stays(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    old, newer = made(store, 3, database=WHOLE), made(store, 0.2, database=WHOLE)
    made(store, 0.1, database=DROPPED)

    def confirm(*_: object, **__: object) -> bool:
        keep_proofs(newer, "record", {"database": ProofResult.DIFFERS})
        return True

    monkeypatch.setattr(click, "confirm", confirm)
    result = command("prune", store, "--keep", "12h", "--last-copies")
    assert f"{old.id} has the last copy of database: {ORDERS}" in result.output
    assert (result.exit_code, len(store.ids())) == (1, 3)


def test_a_table_that_was_saved_only_during_an_unfinished_restore_is_a_last_copy(store: Store) -> None:
    _, only = (made(store, days, database=WHOLE | {"unfinished": True}) for days in (3, 2))
    last = made(store, 1, database=DROPPED)
    assert f"{only.id} has the last copy of:\n  database: {ORDERS}" in prune(store, "--yes")
    assert store.ids() == [only.id, last.id]


def test_a_maintenance_that_has_ended_does_not_keep_a_backup_for_ever(store: Store) -> None:
    _, last = made(store, 400, mesos={"holds": ["maintenance of node1"]}), made(store, 1, mesos={})
    prune(store, "--yes", "--last-copies")
    assert store.ids() == [last.id]


def test_a_damaged_last_copy_replaces_none(store: Store) -> None:
    old, newer, _ = made(store, 3, database=WHOLE), made(store, 2, database=WHOLE), made(store, 1, database=DROPPED)
    store.blobs.path(newer.entry("database/content").stored).unlink()
    with pytest.raises(BackupError, match="is damaged: database/content"):
        store.remove([old.id])


def test_what_a_restore_saved_is_a_last_copy_only_of_items_that_no_other_backup_has(store: Store) -> None:
    source = made(store, 3, database=DROPPED)
    undo = made(store, 2, database=WHOLE, before=source.id)
    assert store.retention([source, undo]).last_copies[undo.id] == [f"database: {ORDERS}"]


def test_the_backups_of_an_unfinished_restore_stay(store: Store) -> None:
    source = made(store, 3, database=WHOLE)
    undo, last = made(store, 2, database=WHOLE, before=source.id), made(store, 1, database=WHOLE)
    attempt = RestoreAttempt("test", source.id, datetime.now(UTC), {"database": ()}, (undo.id,))
    attempt.keep(store)
    assert "nothing to remove" in prune(store, "--yes", "--last-copies")
    attempt.path(store).unlink()
    assert f"once {undo.id} is removed, the restore of {source.id} can no longer be undone" in prune(store, "--yes")
    assert store.ids() == [last.id]


@pytest.mark.parametrize("seed", range(10))
def test_pruning_changes_nothing_about_what_a_restore_finds(store: Store, seed: int) -> None:
    def found(parts: list[str], item: str) -> str | None:
        try:
            return store.find(parts=parts, wanted={parts[0]: item.__eq__} if item else None).id
        except BackupError:
            return None

    draw = random.Random(seed)
    summaries = WHOLE, DROPPED, CORRUPT, DEAD, {"holds": [ORDERS]}, WHOLE | {"unfinished": True}
    for days in range(8, 0, -1):
        made(store, days, **{part: draw.choice(summaries) for part in draw.sample("ab", draw.randint(1, 2))})
    questions = [([part], item) for part in "ab" for item in ("", ORDERS, USERS)]
    before = [found(*question) for question in questions]
    prune(store, "--yes")
    assert [found(*question) for question in questions] == before


def test_stray_files_confuse_nothing_and_stay(tmp_path: Path) -> None:
    (tmp_path / ".DS_Store").touch()
    store = Store.create(tmp_path)
    old, _ = made(store, 3, database=WHOLE), made(store, 0.2, database=WHOLE)
    own = [path for path in tmp_path.rglob("*") if old.directory not in (path, path.parent)]
    strays = [path.with_name(f"._{path.name}") for path in own]
    strays += [path / name for path in own if path.is_dir() for name in (".DS_Store", "@eaDir/thumbnail")]
    for path in strays:
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(b"\xff")
    last = made(store, 0.1, database=WHOLE)
    assert "1 of 3 backups" in prune(store, "--yes", "--damaged")
    assert (store.find().id, command("verify", store).exit_code) == (last.id, 0)
    assert [path for path in strays if not path.exists()] == []


@pytest.mark.parametrize("directory", ["backups", "restores"])
@pytest.mark.parametrize("number", [errno.EIO, errno.EACCES])
def test_nothing_is_removed_if_a_directory_cannot_be_listed(
    tmp_path: Path, directory: str, number: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, scandir = Store.create(tmp_path / "store"), os.scandir
    with store.writer("test", Recipients.of([])) as writer:
        writer.add("mysql/dump.sql", [b"rows"])
        writer.parts["mysql"] = {}
        writer.finish()
    (store.root / directory).mkdir(exist_ok=True)

    def fail(path):
        if str(path).rstrip("/") == str(store.root / directory):
            raise OSError(number, os.strerror(number), str(path))
        return scandir(path)

    with monkeypatch.context() as patch, pytest.raises(BackupError, match=f"{directory}: cannot be read"):  # noqa: PT012
        patch.setattr(os, "scandir", fail)
        store.remove([])
    assert not store.find().faults(["mysql/dump.sql"])


def test_no_backup_appears_if_its_files_cannot_be_synced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store, scandir = Store.create(tmp_path / "store"), os.scandir

    def fail(path):
        if str(path).rstrip("/") == str(store.root / "files"):
            raise OSError(errno.EIO, os.strerror(errno.EIO), str(path))
        return scandir(path)

    with store.writer("test", Recipients.of([])) as writer:
        writer.add("mysql/dump.sql", [b"rows"])
        monkeypatch.setattr(os, "scandir", fail)
        with pytest.raises(BackupError, match="files: cannot be read"):
            writer.finish()
    assert store.ids() == []


def test_a_renamed_backup_keeps_its_files(store: Store) -> None:
    old, last = made(store, 2, database=WHOLE), made(store, 1, database=WHOLE)
    old.directory.rename(old.directory.with_name("keep-this"))
    assert command("prune", store, "--keep", "12h", "--yes", "--damaged").exit_code == 1
    assert (store.find().id, old.faults()) == (last.id, {})


def test_an_unreadable_backup_is_removed_only_after_a_later_one(store: Store) -> None:
    _, last, _ = (made(store, days, database=WHOLE) for days in (3, 2, -400))
    (last.directory / "manifest.dsse.json").unlink()
    made(store, 1.5, apps={})
    with pytest.raises(BackupError, match="may be the last complete backup"):
        store.remove([last.id])
    assert last.faults() == {}
    made(store, 1, database=WHOLE)
    store.remove([last.id])
    assert (len(store.ids()), store.backups()[1]) == (4, {})


@pytest.mark.parametrize(("app", "holds"), [("/wiki", True), ("/shop", False)])
def test_verify_requires_the_data_of_the_named_apps(tmp_path: Path, app: str, holds: bool) -> None:
    store = Store.create(tmp_path / "backups")
    made(store, 1, site="site", data={"apps": ["/wiki"]})
    operation = Mock(_root=store.root, _chosen=["data"], _recipients=Recipients(), arguments=Mock(data=(app,)))
    operation.site.name = "site"
    assert BackUp._check_last_backup(operation).holds is holds


def test_a_backup_does_not_hold_all_earlier_ones_in_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store, original, read, alive = Store.create(tmp_path / "backups"), Store.backup, [], []
    names = [made(store, 5 - day, software={}).id for day in range(5)]
    (store.root / "backups" / names[-1] / "manifest.json").unlink()

    def backup(*arguments: Any) -> Backup:
        alive.append(sum(reference() is not None for reference in read))
        read.append(weakref.ref(result := original(*arguments)))
        return result

    with store.writer("site", Recipients()) as writer:
        monkeypatch.setattr(Store, "backup", backup)
        entry = Harvest(writer).reuse("content", "same")
    assert (len(alive), max(alive) <= 1) == (5, True)
    assert entry == original(store, names[-2]).entry("software/content")


def test_the_last_proved_copy_stays_until_a_later_one_is_proved(store: Store) -> None:
    older, newer = made(store, 3, database=WHOLE), made(store, 2, database=WHOLE)
    keep_proofs(older, "record", {"database": ProofResult.EQUAL})
    assert f"{older.id} has the last copy of:\n  database that is proved" in prune(store, "--yes")
    assert store.ids() == [older.id, newer.id]
    keep_proofs(newer, "record", {"database": ProofResult.EQUAL})
    prune(store, "--yes")
    assert store.ids() == [newer.id]


def test_no_loss_is_announced_for_a_backup_that_stays(store: Store) -> None:
    source = made(store, 3, database=DROPPED)
    made(store, 2, database=WHOLE, before=source.id)
    assert "undone" not in prune(store, "--yes")
    assert "undone" in prune(store, "--yes", "--last-copies")
