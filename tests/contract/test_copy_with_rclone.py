"""The off-site blocks of docs/how-to/nightly-backups.md with the real rclone. The remote is a directory.

Each test runs with the system's rclone, which is 1.60.1 on Debian 12, and with a current one from conda-forge.
"""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from rehearsal.waiting import until
from runbook.store import Recipients, Store
from runbook.store.ledger import LossLedger
from runbook.store.proofs import ProofResult, keep_proofs, refuted
from tests.support import guide
from tests.support.programs import conda_forge
from tests.support.samples.backups import CORRUPT, WHOLE, made

PAGE = "nightly-backups"
COPY = guide.blocks(PAGE, "Copy the store off site")[0]
LIST, REMOVE = guide.blocks(PAGE, "Remove old backups from the copy")


@pytest.fixture
def store(tmp_path: Path) -> Store:
    return Store.create(tmp_path / "store")


@pytest.fixture(autouse=True, params=["system", "conda-forge"])
def rclone(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "conda-forge":
        monkeypatch.setenv("PATH", str(conda_forge.programs("rclone", "rclone")), prepend=":")
    elif not shutil.which("rclone"):
        pytest.skip("rclone is not installed")


def start(store: Store, block: str, **variables: str) -> subprocess.Popen[str]:
    home = store.root.parent
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    return subprocess.Popen(
        ["bash", "-o", "pipefail", "-c", block.replace("/srv/backups", str(store.root))],
        cwd=home,
        env={"HOME": str(home), "PATH": path, "RCLONE_CONFIG_OFFSITE_TYPE": "local", **variables},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )


def run(store: Store, block: str, status: int = 0) -> str:
    with start(store, block) as process:
        output, errors = process.communicate()
    assert process.returncode == status, output + errors
    return output


def copy_of(store: Store) -> Store:
    return Store.open(store.root.with_name("backups"))


@pytest.mark.long(part="servers")
def test_a_rerun_completes_a_copy_that_was_interrupted_within_a_file(store: Store) -> None:
    with store.writer("test", Recipients()) as writer:
        writer.add("database/content", [os.urandom(8 << 20)])
        writer.parts["database"] = WHOLE
        backup = writer.finish()
    remote = store.root.with_name("backups")
    with start(store, COPY, RCLONE_BWLIMIT="200k") as process:
        try:
            until(lambda: any(path.stat().st_size for path in remote.glob("files/*/*")), seconds=60)
        finally:
            os.killpg(process.pid, signal.SIGTERM)
        process.communicate()
    assert not list(remote.glob("backups/*"))
    run(store, COPY)
    assert copy_of(store).backup(backup.id).faults() == {}


@pytest.mark.long(part="servers")
def test_a_truncated_file_of_any_kind_is_replaced_even_beside_a_partial_backup(store: Store) -> None:
    made(store, 2, database=CORRUPT)
    keep_proofs(made(store, 1, database=WHOLE), "first", {"database": ProofResult.EQUAL})
    run(store, COPY)
    copied = {path: path.read_bytes() for path in copy_of(store).root.rglob("*") if path.is_file()}
    for path, content in copied.items():
        path.write_bytes(content[: len(content) // 2])
    run(store, COPY)
    assert {path: path.read_bytes() for path in copied} == copied


@pytest.mark.long(part="servers")
def test_the_ledger_of_losses_and_its_changes_reach_the_copy(store: Store) -> None:
    backup = made(store, 1, database=WHOLE)
    for volatile in (("shop.jobs",), ("shop.jobs", "shop.cache")):
        LossLedger.read(store, "test", [backup], volatile).keep(store)
        run(store, COPY)
        assert LossLedger.read(copy_of(store), "test", []).volatile == volatile


@pytest.mark.long(part="servers")
def test_a_later_proof_reaches_the_copy_and_later_damage_does_not(store: Store) -> None:
    backup = made(store, 1, database=WHOLE)
    keep_proofs(backup, "first", {"database": ProofResult.EQUAL})
    run(store, COPY)
    keep_proofs(backup, "second", {"database": ProofResult.DIFFERS})
    run(store, COPY)
    for path in [*store.root.glob("files/*/*"), *backup.directory.glob("manifest*")]:
        path.write_text("damaged")
    run(store, COPY, status=1)
    copied = copy_of(store).backup(backup.id)
    assert (copied.faults(), refuted(copied)) == ({}, {"database"})


def test_damage_does_not_reach_the_copy_of_a_store_without_proofs(store: Store) -> None:
    backup = made(store, 1, database=WHOLE)
    run(store, COPY)
    (backup.directory / "manifest.json").write_text("damaged")
    run(store, COPY, status=1)
    assert copy_of(store).backup(backup.id).faults() == {}


def test_a_damaged_file_that_no_backup_here_uses_does_not_replace_its_copy(store: Store) -> None:
    old = made(store, 2, database=WHOLE)
    made(store, 1, database=WHOLE)
    run(store, COPY)
    store.blobs.path(old.entry("database/content").stored).write_text("damaged")
    shutil.rmtree(old.directory)
    run(store, COPY, status=1)
    assert copy_of(store).backup(old.id).faults() == {}


def test_the_copy_loses_what_is_listed_and_nothing_while_any_site_lacks_a_file(store: Store) -> None:
    other = made(store, 3, site="other", database=WHOLE)
    old, new = (made(store, days, database=WHOLE) for days in (2, 1))
    run(store, COPY)
    store.remove([old.id])
    assert run(store, LIST) == f"{old.id}/\n"
    file = store.blobs.path(other.entry("database/content").stored)
    away = file.rename(store.root.with_name("away"))
    run(store, REMOVE, status=1)
    assert copy_of(store).ids() == [other.id, old.id, new.id]
    away.rename(file)
    run(store, REMOVE)
    assert copy_of(store).ids() == [other.id, new.id]
