"""The store of backups: what appears, what is reused, what is found damaged, and what is never removed."""

import errno
import hashlib
import os
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pyrage
import pytest

from runbook._util.wording import size
from runbook.cli.common import showing_progress
from runbook.errors import BackupError, ConnectionCut, StoreFull
from runbook.store import Backup, Identities, Recipients, Store, blobs

CONTENT = b"a row of the database\n" * 200_000
DIGEST = hashlib.sha256(CONTENT).hexdigest()


@pytest.fixture
def key(tmp_path: Path) -> Path:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"], check=True)
    return tmp_path / "key"


@pytest.fixture(params=["plain", "encrypted"])
def recipients(request: pytest.FixtureRequest, key: Path) -> Recipients:
    return Recipients.of([f"{key}.pub"] if request.param == "encrypted" else [])


@pytest.fixture
def store(tmp_path: Path, key: Path) -> Store:
    return Store.open(Store.create(tmp_path / "backups").root, Identities.of([key]))


def save(
    store: Store, recipients: Recipients, content: bytes = CONTENT, part: str = "mysql", **failures: str
) -> Backup:
    with store.writer("test", recipients) as writer:
        writer.add("mysql/dump.sql", [content[:5], b"", content[5:]], tables=2)
        writer.add_json("apps.json", {"apps": []})
        writer.parts[part] = {}
        writer.failures |= failures
        return writer.finish()


def damage(backup: Backup) -> None:
    path = backup.blobs.path(backup.entry("mysql/dump.sql").stored)
    path.write_bytes(path.read_bytes()[:-1])


def test_a_backup_is_read_back_and_each_file_is_named_by_its_digest(store: Store, recipients: Recipients) -> None:
    save(store, recipients)
    backup = store.find()
    backup.require()
    assert (backup.read("mysql/dump.sql") == CONTENT, backup.json("apps.json")) == (True, {"apps": []})
    assert backup.entry("mysql/dump.sql").facts == {"tables": 2}
    stored = {path.name: path.read_bytes() for path in store.root.glob("files/*/*")}
    assert [hashlib.sha256(data).hexdigest() for data in stored.values()] == list(stored)
    assert any(b"apps" in data for data in stored.values()) == (not recipients.keys)


def test_a_second_backup_stores_only_what_is_new_or_has_decayed(store: Store, recipients: Recipients) -> None:
    first = save(store, recipients)
    with store.writer("test", recipients) as writer:
        assert writer.reuse("dump", DIGEST)
        writer.add("again", [CONTENT])
        assert writer.new_bytes == 0
        damage(first)
        assert writer.reuse("dump", DIGEST) is None
        writer.add("dump", [CONTENT])
        assert writer.new_bytes == len(CONTENT)


def test_a_file_for_other_recipients_is_not_reused(store: Store, key: Path) -> None:
    save(store, Recipients())
    with store.writer("test", Recipients.of([f"{key}.pub"])) as writer:
        assert writer.reuse("dump", DIGEST) is None


def test_a_backup_whose_source_fails_does_not_appear_and_is_continued(store: Store, recipients: Recipients) -> None:
    def cut() -> Iterator[bytes]:
        yield CONTENT[:100_000]
        raise ConnectionCut("the host went down")

    with store.writer("test", recipients) as writer:
        writer.add("whole", [CONTENT])
        with pytest.raises(ConnectionCut):
            writer.add("cut", cut())
        with pytest.raises(BackupError, match="arrived with SHA-256"):
            writer.add("wrong", [b"other"], digest=DIGEST)
    assert (store.ids(), len(list(store.root.glob("files/*/*"))), list(store.root.glob("tmp/*"))) == ([], 1, [])
    with store.writer("test", recipients) as writer:
        assert writer.reuse("whole", DIGEST)


@pytest.mark.parametrize("content", [b"short", CONTENT], ids=["short", "long"])
def test_a_full_disk_is_named(
    store: Store, recipients: Recipients, monkeypatch: pytest.MonkeyPatch, content: bytes
) -> None:
    def full(file: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    earlier = save(store, recipients, b"earlier")
    monkeypatch.setattr(blobs, "sync_file", full)
    with pytest.raises(StoreFull, match="No space left"):
        save(store, recipients, content)
    assert (store.ids(), earlier.faults()) == ([earlier.id], {})


def test_a_disk_without_room_for_the_manifest_is_full(
    store: Store, recipients: Recipients, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(handle: int) -> None:
        raise OSError(errno.EDQUOT, os.strerror(errno.EDQUOT))

    with store.writer("test", recipients) as writer:
        writer.add("whole", [b"short"])
        monkeypatch.setattr(os, "fsync", full)
        with pytest.raises(StoreFull, match="quota exceeded"):
            writer.finish()


def test_damage_is_found_with_and_without_a_key_before_the_last_chunk(store: Store, recipients: Recipients) -> None:
    backup, read = save(store, recipients), bytearray()
    damage(backup)
    assert list(backup.faults()) == list(Store.open(store.root).find().faults()) == ["mysql/dump.sql"]
    with pytest.raises(BackupError):  # noqa: PT012
        for chunk in backup.chunks("mysql/dump.sql"):
            read += chunk
    assert len(read) < len(CONTENT) - 1


def test_a_reader_that_stops_early_leaves_no_thread(store: Store, recipients: Recipients) -> None:
    chunks = save(store, recipients).chunks("mysql/dump.sql")
    next(chunks)
    chunks.close()
    assert "decrypt" not in [thread.name for thread in threading.enumerate()]


def test_a_missing_or_wrong_key_is_named(store: Store, key: Path, tmp_path: Path) -> None:
    save(store, Recipients.of([f"{key}.pub"]))
    (tmp_path / "other").write_text(f"# created\n{pyrage.x25519.Identity.generate()}\n")
    with pytest.raises(BackupError, match="is encrypted"):
        Store.open(store.root).find().require()
    with pytest.raises(BackupError, match="none of the given keys"):
        Store.open(store.root, Identities.of([tmp_path / "other"])).find().require()
    with pytest.raises(BackupError, match="not a public key") as refused:
        Recipients.of([key])
    assert "PRIVATE" not in str(refused.value)


@pytest.mark.parametrize("kind", [Recipients, Identities])
def test_a_private_key_in_place_of_its_file_is_not_shown(kind: type[Recipients | Identities], key: Path) -> None:
    for text in (str(pyrage.x25519.Identity.generate()), key.read_text()):
        with pytest.raises(BackupError, match="instead of a file's path") as refused:
            kind.of([text])
        assert max(text.split(), key=len) not in str(refused.value)


def test_last_is_the_last_complete_backup_and_passes_over_no_damaged_one(store: Store) -> None:
    complete, partial = save(store, Recipients()), save(store, Recipients(), registry="node1 does not answer")
    assert (store.find().id, store.find(partial.id[:-1]).manifest.complete) == (complete.id, False)
    manifest = partial.directory / "manifest.json"
    manifest.write_text(manifest.read_text().replace('"registry": "node1 does not answer"', ""))
    with pytest.raises(BackupError, match="was modified"):
        store.find()


@pytest.mark.parametrize("name", ["../x", "/etc/passwd", "a/../../b", "a/..", "", "a//b", "a\n"])
def test_no_name_leads_outside(store: Store, name: str) -> None:
    with store.writer("test", Recipients()) as writer, pytest.raises(BackupError, match="invalid entry name"):
        writer.add(name, [b""])


def test_removing_keeps_shared_files_and_the_last_complete_backup_of_each_part(store: Store) -> None:
    plain = Recipients()
    old, whole, other = save(store, plain, b"old dump"), save(store, plain), save(store, plain, part="registry")
    for backup in (whole, other):
        with pytest.raises(BackupError, match="newest whole copy"):
            store.remove([old.id, backup.id])
    assert store.remove([old.id]) == len(b"old dump")
    assert (set(store.ids()), whole.faults()) == ({whole.id, other.id}, {})


def test_nothing_is_removed_while_the_last_backup_is_damaged(store: Store) -> None:
    old, last = save(store, Recipients(), b"old dump"), save(store, Recipients())
    damage(last)
    with pytest.raises(BackupError, match="is damaged"):
        store.remove([old.id])
    assert old.faults() == {}


def test_directories_that_are_not_safe_are_refused(store: Store, tmp_path: Path) -> None:
    with pytest.raises(BackupError, match="is not empty"):
        Store.create(tmp_path)
    with store.writer("test", Recipients()), pytest.raises(BackupError, match="another command"):
        store.remove([])
    store.root.chmod(0o755)
    with pytest.raises(BackupError, match="other users could read the unencrypted backup"):
        save(store, Recipients())
    (store.root / "store.json").write_text('{"format": 5}')
    with pytest.raises(BackupError, match="format 5"):
        Store.open(store.root)


def test_every_directory_on_the_way_to_a_backup_is_synced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A name lasts through a power cut only if its directory is synced after it has appeared."""
    durable: set[Path] = set()

    def sync(handle: int) -> None:
        path = Path(f"/proc/self/fd/{handle}").readlink()
        durable.update(path.iterdir() if path.is_dir() else ())

    monkeypatch.setattr(os, "fsync", sync)
    backup = save(Store.create(tmp_path / "new" / "backups"), Recipients())
    needed = backup.directory, backup.blobs.path(backup.entry("mysql/dump.sql").stored)
    assert {path for end in needed for path in (end, *end.parents) if tmp_path in path.parents} <= durable


@pytest.mark.parametrize("is_terminal", [True, False])
def test_a_long_check_shows_its_progress_in_a_terminal(
    store: Store, key: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], is_terminal: bool
) -> None:
    backup = save(store, Recipients.of([f"{key}.pub"]))
    lengths = {"read": len(CONTENT), "check": backup.blobs.path(backup.entry("mysql/dump.sql").stored).stat().st_size}
    monkeypatch.setattr("runbook.events.REPORT_INTERVAL", 0)
    monkeypatch.setenv("TTY_COMPATIBLE", str(int(is_terminal)))
    monkeypatch.setenv("TERM", "xterm")
    for verb, checked in (("read", backup), ("check", Store.open(store.root).find())):
        with showing_progress():
            checked.require_intact(["mysql/dump.sql"])
        shown = capsys.readouterr().err
        assert f"{verb} mysql/dump.sql: {size(lengths[verb])}" in shown if is_terminal else not shown


@pytest.mark.parametrize("encoding", ["PKCS8", "PEM", "RFC4716"])
def test_an_rsa_key_decrypts_in_every_format_of_ssh_keygen(store: Store, tmp_path: Path, encoding: str) -> None:
    key = tmp_path / "rsa"
    subprocess.run(["ssh-keygen", "-q", "-t", "rsa", "-b", "2048", "-m", encoding, "-N", "", "-f", key], check=True)
    save(store, Recipients.of([f"{key}.pub"]), b"rows")
    assert Store.open(store.root, Identities.of([key])).find().read("mysql/dump.sql") == b"rows"
    key.write_text(key.read_text()[:200])
    with pytest.raises(BackupError, match="not a private key"):
        Identities.of([key])
