"""What `prune` keeps and frees by default: after accidents, ordinary deletions and kills, and on a full disk."""

import errno
import json
import os
import shutil
from datetime import date, timedelta
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.errors import BackupError
from runbook.operations.cluster_check.backups import report_space
from runbook.records import files
from runbook.store import Backup, Recipients, Store
from runbook.store.attempts import RestoreAttempt
from runbook.store.ledger import LossLedger
from runbook.store.readers import reading
from runbook.store.rotation import name_series
from tests.support.needs import needs_root
from tests.support.samples.backups import command, made


@pytest.fixture
def store(tmp_path: Path) -> Store:
    return Store.create(tmp_path / "store")


def back_up(store: Store, days: float, **rows: int) -> Backup:
    counts = {f"shop.{table}": count for table, count in {"users": 500, "orders": 500, **rows}.items()}
    return made(store, days, database={"holds": sorted(f"table {name}" for name in counts), "rows": counts})


def prune(store: Store, **backups: Any) -> Result:
    site = store.root.parent / "test.yml"
    hosts = [{"name": "node1", "address": "127.0.0.1", "roles": ["docker"]}]
    site.write_text(json.dumps({"name": "test", "hosts": hosts, "backups": {"store": str(store.root), **backups}}))
    return CliRunner().invoke(main, ["backup", "prune", str(site), "--yes"])


def list_lost(store: Store) -> list[str]:
    return sorted(loss.name for loss in LossLedger.read(store, "test", store.backups()[0]).unaccepted)


def logs(first: int, end: int, rows: int = 5_000) -> dict[str, int]:
    return {f"log_{date(2026, 1, 1) + timedelta(day):%Y%m%d}": rows for day in range(first, end)}


@pytest.mark.parametrize(
    ("keep", "left"), [({"last": 1}, 2), ({"last": 1, "within": "0d"}, 1), ({}, 3), ({"within": None}, 3)]
)
def test_the_last_week_stays_beside_any_rule_but_is_no_rule_itself(store: Store, keep: Any, left: int) -> None:
    for days in (9, 0.4, 0.01):
        back_up(store, days)
    assert prune(store, keep=keep).exit_code == (0 if "last" in keep else 2)
    assert len(store.ids()) == left


@pytest.mark.parametrize("rows", [50, 5_000])
def test_rotated_tables_expire_and_a_dropped_one_does_not(store: Store, rows: int) -> None:
    with_settings = back_up(store, 60, settings=3, **logs(0, 10, rows))
    for night in range(1, 60):
        back_up(store, 60 - night, **logs(night, night + 10, rows))
        if night > 50:
            assert prune(store, keep={"daily": 7}).exit_code == 0
    assert list_lost(store) == []
    assert store.ids()[0] == with_settings.id
    assert len(store.ids()) <= 37


@pytest.mark.parametrize(
    ("tables", "lost"),
    [(logs(4, 14), 0), (logs(7, 14), 4), (logs(3, 5) | logs(6, 14), 1), (logs(4, 13), 1)],
    ids=["as always", "too many", "not the oldest", "no successor"],
)
def test_an_accident_among_rotated_tables_is_a_loss(store: Store, tables: dict[str, int], lost: int) -> None:
    for night in range(4):
        back_up(store, 9 - night, **logs(night, night + 10))
    back_up(store, 1, **tables)
    assert len(list_lost(store)) == lost


def test_the_first_drop_of_a_dated_table_is_a_loss(store: Store) -> None:
    back_up(store, 2, invoices_2025=900, invoices_2026=900)
    back_up(store, 1, invoices_2026=900, invoices_2027=900)
    assert list_lost(store) == ["shop.invoices_2025"]


@pytest.mark.parametrize(
    ("image", "later", "stays"),
    [
        ("image web:1", {}, False),
        ("image web:1", {"needed": ["image web:1"]}, True),
        ("image web:1", {"lacks": {"image web:1": "damaged"}}, True),
        ("image other:1", {}, True),
    ],
    ids=["old tag", "an app uses it", "damaged", "whole repository"],
)
def test_only_an_old_tag_expires(store: Store, image: str, later: dict[str, Any], stays: bool) -> None:
    others = ["image web:2", "image web:3"]
    old = made(store, 50, registry={"holds": [image, *others]})
    made(store, 40, registry={"holds": others})
    made(store, 1, registry={"holds": others, **later})
    assert command("prune", store, "--keep-last", 1, "--yes").exit_code == 0
    assert (old.id in store.ids()) == stays


@pytest.mark.parametrize(("part", "item"), [("software", "image web:1"), ("apps", "app /review")])
@pytest.mark.parametrize(("days", "left"), [(30, 2), (40, 1)])
def test_what_a_deployment_replaces_expires(store: Store, part: str, item: str, days: int, left: int) -> None:
    others = ["app /a", "app /b"]
    made(store, days, **{part: {"holds": [item, *others]}})
    made(store, 1, **{part: {"holds": others}})
    assert command("prune", store, "--keep-last", 1, "--yes").exit_code == 0
    assert len(store.ids()) == left


@pytest.mark.parametrize(
    ("earlier", "later", "files", "expires"),
    [
        ("node1:/@wiki/db+", "node2:/@wiki/db", 20, True),
        ("node1:/srv/wiki", "node2:/srv/wiki", 20, True),
        (f"node1:/roles/web/wiki#db#{UUID(int=1)}", f"node1:/roles/web/wiki#db#{UUID(int=2)}", 20, True),
        ("node1:/srv/wiki", "node2:/srv/wiki", 1, False),
        ("node1:/srv/wiki", "node2:/srv/shop", 20, False),
        ("node1:/srv/data", "shop1:/srv/data", 20, False),
    ],
)
def test_data_expires_if_its_successor_has_the_size(
    store: Store, earlier: str, later: str, files: int, expires: bool
) -> None:
    for days, name, count in ((40, earlier, 20), (1, later, files)):
        host, path = name.split(":")
        app = "/shop" if host == "shop1" else "/wiki"
        with store.writer("test", Recipients()) as writer:
            writer.started -= timedelta(days=days)
            writer.add(f"data/{host}{path}.tar", [b"files"], host=host, path=path, apps=[app])
            writer.parts["data"] = {"holds": [f"data {name}"], "sizes": {f"data {name}": {"files": count}}}
            writer.finish()
    assert command("prune", store, "--keep-last", 1, "--yes").exit_code == 0
    assert len(store.ids()) == (1 if expires else 2)


@pytest.fixture
def full_disk(store: Store, monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """Fail each write of a small file while the store has all files of the returned list, if there are any."""
    filling: list[Path] = []
    replace = files.replace

    def write(path: Path, content: bytes) -> None:
        if filling and all(map(Path.exists, filling)):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        replace(path, content)

    monkeypatch.setattr(files, "replace", write)
    return filling


def leave_file(store: Store) -> Path:
    path = store.blobs.path("f" * 64)
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(b"of a killed backup")
    return path


def test_a_full_disk_is_pruned_and_gets_its_ledger(store: Store, full_disk: list[Path]) -> None:
    backups = [back_up(store, days) for days in (3, 2, 1)]
    full_disk += store.root.glob("files/*/*")
    assert command("prune", store, "--keep-last", 1, "--yes").exit_code == 0
    assert store.ids() == [backups[-1].id]
    assert LossLedger.read(store, "test", []).ranges["database"]["database"].first_seen == backups[0].manifest.started


def test_a_loss_is_accepted_on_a_disk_that_a_failed_backup_filled(store: Store, full_disk: list[Path]) -> None:
    back_up(store, 2)
    back_up(store, 1, orders=1)
    full_disk.append(leave_file(store))
    assert command("prune", store, "--accept-loss", "shop.orders").exit_code == 0
    assert list_lost(store) == []


def test_a_prune_that_frees_too_little_does_not_recommend_itself(store: Store, full_disk: list[Path]) -> None:
    for days in (2, 1):
        back_up(store, days)
    full_disk.append(store.root)
    result = command("prune", store, "--keep-last", 1, "--yes")
    assert (result.exit_code, "backup prune" in result.output) == (1, False)


def test_files_of_a_killed_run_go_although_no_backup_does(store: Store) -> None:
    back_up(store, 1)
    left = leave_file(store)
    assert "freed" in command("prune", store, "--keep-last", 1, "--yes").output
    assert not left.exists()


def test_a_backup_stays_while_a_restore_reads_it(store: Store) -> None:
    old, *_ = (back_up(store, days) for days in (3, 2, 1))
    with reading(old):
        assert "a restore is reading it" in command("prune", store, "--keep-last", 1, "--yes").output
        with pytest.raises(BackupError, match="a restore is reading it"):
            store.remove([old.id])
        assert len(store.ids()) == 2
    store.remove([old.id])
    assert len(store.ids()) == 1


@pytest.mark.parametrize(("total", "free", "warns"), [(100, 50, False), (100, 4, True), (10, 2, True)])
def test_a_disk_that_fills_up_is_reported(
    store: Store, monkeypatch: pytest.MonkeyPatch, total: int, free: int, warns: bool
) -> None:
    backups = [back_up(store, days) for days in (2, 1)]
    added = store.blobs.path(backups[1].entry("database/content").stored).stat().st_size
    usage = shutil.disk_usage(store.root)._replace(total=total * added / 4, free=free * added / 4)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    assert [finding.id for finding in report_space(store, backups)] == ["backup.store-filling"] * warns


def test_the_growth_of_a_store_includes_the_pieces_of_archives(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    backups = [back_up(store, days) for days in (2, 1)]
    piece = leave_file(store)
    monkeypatch.setattr(Backup, "stored_files", lambda backup: {piece.name} if backup is backups[1] else set())
    usage = shutil.disk_usage(store.root)._replace(total=20, free=piece.stat().st_size - 1)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    assert [finding.id for finding in report_space(store, backups)] == ["backup.store-filling"]


@needs_root
def test_root_leaves_everything_to_the_owner_of_the_store(tmp_path: Path) -> None:
    os.chown(tmp_path, 65534, 65534)
    store = Store.create(tmp_path / "new/store")
    backup = back_up(store, 1)
    backup.annotate("proof", {})
    RestoreAttempt("test", backup.id, backup.manifest.started, {"database": ()}).keep(store)
    assert {path.stat().st_uid for path in (tmp_path / "new", *store.root.rglob("*"))} == {65534}


@pytest.mark.parametrize(
    ("table", "is_dated"),
    [
        *((name, True) for name in ("log_202612", "log_2026_12_31", "t20261231235959", "w_2026w05", "at_1767225600")),
        *((name, False) for name in ("customer_1001", "customer_2014", "shard_0003", "order_20261399", "v2")),
    ],
)
def test_only_a_date_makes_a_series(table: str, is_dated: bool) -> None:
    assert bool(name_series(f"table shop.{table}")) == is_dated
