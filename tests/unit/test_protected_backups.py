"""A backup stands for another only if it has the same data, and is not known to be bad."""

import weakref
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from fake_marathon import parameters

from runbook.errors import BackupError
from runbook.operations.backup.saving import BackUp
from runbook.operations.backup.software.harvest import Harvest
from runbook.operations.backup.software.inventory import HostSoftware
from runbook.services.mysql.dumps import ServerTable, ServerTables
from runbook.site import Site
from runbook.store import Backup, Recipients, Store
from runbook.store.proofs import RestoreProof
from runbook.wording import plural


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


def daily(store: Store, part: str, text: str = "", uncovered: tuple[str, ...] = ()) -> str:
    with store.writer("site", Recipients()) as writer:
        writer.started = datetime(2016, 5, 1 + len(store.ids()), tzinfo=UTC)
        writer.add_json(f"{part}/content", text, identity="same")
        writer.parts[part] = {"text": text}
        writer.uncovered += uncovered
        return writer.finish().id


@pytest.mark.parametrize("part", ["database", "apps"])
def test_a_server_that_has_started_anew_does_not_replace_its_data(tmp_path: Path, part: str) -> None:
    """The image of MySQL creates the database, so the dump is not empty."""

    def text(count: int) -> str:
        tables = tuple(ServerTable("shop", f"t{number}", "InnoDB") for number in range(count))
        return plural(count, "app") if part == "apps" else str(ServerTables(("shop",), tables))

    store = Store.create(tmp_path / "backups")
    names = [daily(store, part, text(count)) for count in (20, 10, 0, 0)]
    assert store.protected() == {names[1], names[3]}


def test_a_host_that_has_lost_its_software_does_not_replace_the_only_copy(tmp_path: Path) -> None:
    site = Site.parse(parameters(5), Path("test.yml"))
    lacks = HostSoftware.read(site, site.hosts[0], "").lacks
    assert {text.split()[0] for text in lacks} == {"package", "ZooKeeper's"}
    for number, text in enumerate([*lacks, "Java, which belongs to no package (it is not in PATH)"]):
        store = Store.create(tmp_path / str(number))
        days = (), (f"node1: {text}",), (f"node1, node2: {text}",)
        names = [daily(store, "software", uncovered=uncovered) for uncovered in days]
        assert store.protected() == {names[0], names[2]}, text


def test_an_unreadable_backup_is_removed_only_after_a_later_one(tmp_path: Path) -> None:
    store = Store.create(tmp_path / "backups")
    saved(store, "/wiki")
    last = saved(store, "/wiki", "/shop")
    (last.directory / "manifest.dsse.json").unlink()
    (store.root / "backups" / "stray").touch()
    with pytest.raises(BackupError, match="may be the last complete backup"):
        store.remove([last.id, "stray"])
    assert last.faults() == {}
    saved(store, "/wiki")
    store.remove([last.id, "stray"])
    assert (len(store.ids()), store.backups()[1]) == (2, {})


def test_a_backup_does_not_hold_all_earlier_ones_in_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store, original, read, alive = Store.create(tmp_path / "backups"), Store.backup, [], []
    names = [daily(store, "software", f"day {day}") for day in range(5)]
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
