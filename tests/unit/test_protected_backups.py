"""A backup stands for another only if it has the same data, and is not known to be bad."""

from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import pytest

from runbook.errors import BackupError
from runbook.operations.backup.saving import BackUp
from runbook.store import Backup, Recipients, Store
from runbook.store.proofs import RestoreProof


def saved(store: Store, *apps: str) -> Backup:
    with store.writer("site", Recipients()) as writer:
        writer.started = datetime(2016, 5, 1 + len(store.ids()), tzinfo=UTC)
        writer.add_json("data/content", apps)
        writer.parts["data"] = {"apps": list(apps)}
        return writer.finish()


def test_the_data_of_one_app_does_not_replace_that_of_another(tmp_path: Path) -> None:
    store = Store.create(tmp_path / "backups")
    wiki, _ = saved(store, "/wiki"), saved(store, "/shop")
    with pytest.raises(BackupError, match="last complete backup"):
        store.remove([wiki.id])
    both = saved(store, "/shop", "/wiki")
    assert store.protected() == {both.id}


@pytest.mark.parametrize("holds", [True, False])
def test_a_backup_whose_proof_failed_replaces_none(tmp_path: Path, holds: bool) -> None:
    store = Store.create(tmp_path / "backups")
    older, newer = saved(store, "/wiki"), saved(store, "/wiki")
    RestoreProof(datetime.now(UTC), "record", ("data",), holds).keep(newer)
    assert store.protected() == ({newer.id} if holds else {older.id, newer.id})


@pytest.mark.parametrize(("app", "holds"), [("/wiki", True), ("/shop", False)])
def test_verify_requires_the_data_of_the_named_apps(tmp_path: Path, app: str, holds: bool) -> None:
    store = Store.create(tmp_path / "backups")
    saved(store, "/wiki")
    operation = Mock(_root=store.root, _chosen=["data"], _recipients=Recipients(), arguments=Mock(data=(app,)))
    operation.site.name = "site"
    assert BackUp._is_intact(operation).holds is holds


def test_a_backup_of_a_damaged_registry_does_not_replace_that_of_the_whole_one(tmp_path: Path) -> None:
    store, lost, names = Store.create(tmp_path / "backups"), ["image web:1: the registry lacks a blob of it"], []
    for day, uncovered in enumerate([[], lost, lost], 1):
        with store.writer("site", Recipients()) as writer:
            writer.started = datetime(2016, 5, day, tzinfo=UTC)
            writer.add_json("registry/images.json", {})
            writer.parts["registry"] = {}
            writer.uncovered += uncovered
            names.append(writer.finish().id)
    assert store.protected() == {names[0], names[2]}


@pytest.mark.parametrize("entry", ["database/dump.sql", "registry/manifests/sha256/0", "znodes/znodes.jsonl"])
def test_a_backup_of_an_empty_server_does_not_replace_that_of_its_data(tmp_path: Path, entry: str) -> None:
    store, names = Store.create(tmp_path / "backups"), []
    for day, content in enumerate([b"old", b"new", b"", b""], 1):
        with store.writer("site", Recipients()) as writer:
            writer.started = datetime(2016, 5, day, tzinfo=UTC)
            writer.add(entry, [content])
            writer.parts[entry.partition("/")[0]] = {}
            names.append(writer.finish().id)
    assert store.protected() == {names[1], names[3]}
