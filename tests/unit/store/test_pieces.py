"""Archives in pieces. The limits are scaled down, so that a few MB have many pieces and stretches."""

import hashlib
import io
import random
import shutil
import tarfile
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace

import pyrage
import pytest

from runbook.errors import BackupError, StoreFull
from runbook.events import Event
from runbook.store import Backup, Identities, Recipients, Store, pieces
from runbook.store.extraction import extract

NAME = "data/node1/srv/wiki.tar"
KEY = pyrage.x25519.Identity.generate()
RECIPIENTS = Recipients((str(KEY.to_public()),))


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Store:
    """A store without the private key."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    for name in ("SPAN", "PIECE", "STRETCH", "SMALLEST", "_MOST_READ"):
        monkeypatch.setattr(pieces, name, getattr(pieces, name) // 64)
    return Store.create(tmp_path / "store")


def make_files(count: int, size: int) -> dict[str, bytes]:
    return {f"file{number}": random.Random(number).randbytes(size) for number in range(count)}


def pack(files: Mapping[str, bytes]) -> bytes:
    with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w", format=tarfile.PAX_FORMAT) as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size, member.mtime = len(content), 1.5
            archive.addfile(member, io.BytesIO(content))
    return packed.getvalue()


def back_up(store: Store, files: Mapping[str, bytes], recipients: Recipients = RECIPIENTS) -> Backup:
    """Save the files, and check that they are read back."""
    earlier = store.backups()[0]
    with store.writer("site", recipients) as writer:
        writer.add_archive(NAME, [pack(files)], earlier[-1].entry(NAME) if earlier else None)
        writer.parts["data"] = {"text": ""}
        backup = writer.finish()
    assert with_key(backup).read(NAME) == pack(files)
    return backup


def with_key(backup: Backup) -> Backup:
    return Store.open(backup.blobs.root, Identities((KEY,))).backup(backup.id)


def measure(store: Store) -> int:
    return sum(path.stat().st_size for path in store.root.rglob("*") if path.is_file())


@pytest.mark.parametrize(("count", "size"), [(2000, 900), (100, 50_000)])
def test_a_change_of_one_file_in_100_stores_little(store: Store, count: int, size: int) -> None:
    files = make_files(count, size)
    back_up(store, files)
    before = measure(store)
    files |= {name: content[::-1] for name, content in list(files.items())[50::100]}
    del files["file1"]
    back_up(store, {"first": b"added", **files})
    assert measure(store) - before < 0.05 * before


def test_prune_frees_only_the_pieces_that_no_backup_uses(store: Store) -> None:
    files = make_files(40, 50_000)
    old = back_up(store, files)
    files |= {name: files[name][::-1] for name in list(files)[:20]}
    between, new = back_up(store, files), back_up(store, files)  # the first still uses the old headers
    assert store.remove([old.id, between.id]) > 800_000
    assert with_key(new).faults() == {}
    assert {path.name for path in store.root.glob("files/*/*")} == new.stored_files()
    assert {path.stem for path in store.root.glob("index/*/*/*.spans")} < new.stored_files()


def test_a_piece_that_is_mostly_outdated_is_given_up(store: Store) -> None:
    files = make_files(1000, 900)
    old = back_up(store, files)
    files = dict(list(files.items())[::5])
    assert back_up(store, files).stored_files() & old.stored_files()
    assert not back_up(store, files).stored_files() & old.stored_files()


@pytest.mark.parametrize("is_list", [False, True])
def test_damage_is_found_without_a_key_and_not_inherited(store: Store, is_list: bool) -> None:
    files = make_files(20, 50_000)
    backup = back_up(store, files)
    entry = backup.entry(NAME)
    victim = entry.stored if is_list else next(pieces.read_list(store.blobs, entry)).piece
    store.blobs.path(victim).write_bytes(b"decayed")
    assert victim in backup.faults()[NAME]
    with pytest.raises(BackupError, match="another SHA-256"):
        with_key(backup).read(NAME)
    assert back_up(store, files).faults() == {}


def test_nothing_is_pruned_while_a_list_that_stays_is_damaged(store: Store) -> None:
    files = make_files(20, 50_000)
    old, kept, _ = (back_up(store, files | {"file0": bytes(night)}) for night in range(3))
    store.blobs.path(kept.entry(NAME).stored).unlink()
    with pytest.raises(BackupError, match=kept.id):
        store.remove([old.id])
    assert old.id in store.ids()


def test_a_damaged_index_and_other_keys_reuse_nothing(store: Store) -> None:
    files = make_files(20, 50_000)
    back_up(store, files)
    for path in store.root.glob("index/*/*/*.spans"):
        indexed = path.read_bytes()
        path.write_bytes(indexed[:32] + indexed[52:])  # shifts all offsets
    encrypted = back_up(store, files)
    assert not back_up(store, files, Recipients()).stored_files() & encrypted.stored_files()


def test_an_encrypted_store_has_no_digest_that_confirms_a_guess(store: Store) -> None:
    files = make_files(20, 50_000)
    backup = back_up(store, files)
    used = {extent.piece for extent in pieces.read_list(store.blobs, backup.entry(NAME))}
    guesses = [*pieces.split_archive([pack(files)])]
    guesses += [store.blobs.read_piece(piece, Identities((KEY,)), 1 << 20) for piece in used]
    visible = b"".join(bytes(path) + path.read_bytes() for path in store.root.rglob("*") if path.is_file())
    digests = [hashlib.sha256(guess).digest()[:16] for guess in guesses]
    assert not [digest for digest in digests if digest in visible or digest.hex().encode() in visible]


def test_the_key_of_the_index_is_private_and_needed_only_for_reuse(store: Store, tmp_path: Path) -> None:
    files = make_files(20, 50_000)
    first = back_up(store, files)
    key = tmp_path / "config/runbook/index.key"
    assert key.stat().st_mode & 0o777 == 0o600
    key.unlink()
    assert with_key(first).read(NAME) == pack(files)
    second = back_up(store, files)
    assert not second.stored_files() & first.stored_files()
    third = back_up(store, files)
    assert third.stored_files() - second.stored_files() <= {third.entry(NAME).stored}


def test_a_key_that_cannot_be_kept_costs_only_room(store: Store, tmp_path: Path, emitted: list[Event]) -> None:
    (tmp_path / "config").touch()
    files = make_files(3, 50_000)
    assert not back_up(store, files).stored_files() & back_up(store, files).stored_files()
    assert "index.key" in str(emitted)


def test_a_full_store_keeps_the_pieces_of_earlier_backups(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without the index, the same pieces are written again under the same names."""
    files = make_files(20, 50_000)
    earlier = back_up(store, files, Recipients())
    shutil.rmtree(store.root / "index")
    free = iter([10**10, 10**10, 0])
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=next(free)))
    with pytest.raises(StoreFull):
        back_up(store, files, Recipients())
    assert earlier.faults() == {}


def test_extract_joins_the_pieces(store: Store, tmp_path: Path) -> None:
    files = make_files(30, 50_000)
    extract(with_key(back_up(store, files)), "data", tmp_path / "out")
    assert (tmp_path / "out/node1/srv/wiki.tar").read_bytes() == pack(files)


@pytest.mark.parametrize("content", [b"", b"7" * 5000, pack(make_files(3, 70_000))[:-30_000]], ids=range(3))
def test_spans_add_up_to_any_input(content: bytes) -> None:
    assert b"".join(pieces.split_archive([content[:700], b"", content[700:]])) == content
