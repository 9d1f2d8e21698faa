"""The formats of the store: compression, several in one directory, and reading without the runbook."""

import gzip
import io
import json
import random
import re
import shutil
import subprocess
import tarfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import msgspec
import pyrage
import pytest

from runbook._util.hashing import sha256
from runbook.errors import BackupError
from runbook.operations.backup.data.proof import prove_sqlite
from runbook.operations.backup.data.summary import TreeSummary
from runbook.store import Entry, Identities, PartHealth, Recipients, Store, compression
from runbook.store.proofs import ProofResult, proofs_of
from tests.support.needs import needs_program
from tests.support.samples.backups import DEAD, command, made

PAYLOADS = Path(__file__).parents[2] / "payloads" / "backups"
PAGE = Path(__file__).parents[3] / "docs" / "backup-format.md"
ROWS = b"".join(b"(%d,'a row'),\n" % number for number in range(10_000))
NOISE = random.Random(0).randbytes(100_000)
ARCHIVE = bytes(257) + b"ustar" + NOISE + ROWS
LOST_IMAGE = {"image web:1": "the registry lacks a blob of it"}


@pytest.fixture
def store(tmp_path: Path) -> Store:
    return Store.create(tmp_path / "backups")


@pytest.fixture
def old_store(tmp_path: Path) -> Store:
    root = shutil.copytree(PAYLOADS / "format-1", tmp_path / "old")
    root.chmod(0o700)
    return Store.open(root)


@pytest.mark.parametrize(
    ("content", "expected"),
    [(ROWS, "gzip"), (ROWS[:100], ""), (b"", ""), (NOISE, ""), (gzip.compress(ROWS, 0), ""), (ARCHIVE, "gzip")],
    ids=["rows", "short", "empty", "noise", "gzip", "tar"],
)
def test_only_what_can_shrink_is_compressed(store: Store, content: bytes, expected: str) -> None:
    with store.writer("test", Recipients()) as writer:
        entry = writer.add("content", content.splitlines(keepends=True))
        assert writer.finish().read("content") == content
    stored = store.blobs.path(entry.stored).read_bytes()
    assert (entry.compression, entry.size, entry.sha256) == (expected, len(content), sha256(content))
    assert (gzip.decompress(stored) if expected else stored) == content
    assert (len(stored) < len(content)) == bool(expected)


@pytest.mark.parametrize("step", [1, 7, 8192, 1 << 30])
def test_a_content_is_decompressed_in_small_pieces_however_it_arrives(step: int) -> None:
    content = ROWS[:9999] + bytes(5 * compression.PIECE - 9999)
    packed = b"".join(compression.compressed([b"", content]))
    chunks = (packed[start : start + step] for start in range(0, len(packed), step))
    pieces = list(compression.decompressed(chunks, len(content)))
    assert sha256(b"".join(pieces)) == sha256(content)
    assert max(map(len, pieces)) <= compression.PIECE


def test_a_stream_that_is_cut_longer_or_no_gzip_is_refused() -> None:
    packed = gzip.compress(ROWS)
    for chunks in ([packed[:-1]], [packed + b"x"], [packed, b"x"], [ROWS], [], [gzip.compress(ROWS * 2)]):
        with pytest.raises(BackupError, match="cannot be decompressed"):
            list(compression.decompressed(chunks, len(ROWS)))


def test_an_index_that_has_lost_the_compression_is_not_believed(store: Store) -> None:
    with store.writer("test", Recipients()) as writer:
        entry = writer.add("content", [ROWS])
        (index,) = store.root.glob("index/*/*/*")
        assert index.name != entry.sha256, "a writer of format 1 would find it"
        index.write_text(index.read_text().replace("compression", "comprassion"))
        assert writer.reuse("again", entry.sha256) is None


def test_a_store_of_format_1_is_continued_with_its_files_and_index(old_store: Store) -> None:
    (old,) = old_store.backups()[0]
    digest = sha256(ROWS)
    indexed = json.dumps({"sha256": digest, "size": len(ROWS), "stored": digest}).encode()
    for directory, content in (("files", ROWS), ("index/plain", indexed)):
        (old_store.root / directory / digest[:2]).mkdir(parents=True, exist_ok=True)
        (old_store.root / directory / digest[:2] / digest).write_bytes(content)
    with old_store.writer("example", Recipients()) as writer:
        assert json.loads((old_store.root / "store.json").read_text()) == {"format": 4}
        assert writer.add("same", [ROWS]).stored == digest
        writer.add("new", [ROWS, ROWS])
        new = writer.finish()
    assert (new.read("same") + ROWS == new.read("new"), old.faults()) == (True, {})


def test_unknown_items_of_format_1_are_looked_for_and_not_pruned_unasked(
    old_store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("runbook.store.manifest.CLOCK_SKEW", timedelta(days=36500))  # whatever this machine's date is
    (old,) = old_store.backups()[0]
    days = (datetime.now(UTC) - old.manifest.started).days - 1
    made(old_store, days, site="example", apps={"holds": ["app /new"]}, mesos={}, znodes={"holds": ["znodes"]})
    assert old_store.find(wanted={"apps": "app /web".__eq__}).id == old.id
    assert "apps: possibly items" in command("prune", old_store, "--keep", "9999-01-01", "--yes").output
    assert old.id in old_store.ids()
    command("prune", old_store, "--keep", "9999-01-01", "--yes", "--last-copies")
    assert old.id not in old_store.ids()


@pytest.mark.parametrize(
    ("part", "summary", "entries", "expected"),
    [
        ("apps", {"text": "10 apps"}, ["apps.json"], {"unlisted": "D"}),
        ("apps", {"text": "0 apps"}, ["apps.json"], {}),
        ("database", {"text": "2 tables in 1 database"}, ["dump.sql"], {"unlisted": "D"}),
        ("database", {"text": "0 tables", "databases": ["shop"]}, ["dump.sql"], {"holds": ["database shop"]}),
        ("configuration", {"hosts": ["node1"]}, [], {"holds": ["host node1"]}),
        ("data", {}, ["node1/srv/a.tar.tar"], {"holds": ["data node1:/srv/a.tar"]}),
        ("registry", {}, ["images.json"], {"lacks": LOST_IMAGE}),
        ("registry", {}, ["images.json", "manifests/sha256/0"], {"lacks": LOST_IMAGE, "unlisted": "D"}),
        ("software", {}, ["contents.json"], {"lacks": {"package mesos": "is not installed"}, "unlisted": "D"}),
        ("znodes", {"unfinished": True}, ["znodes.jsonl"], {"holds": ["znodes"], "unfinished": True}),
        ("znodes", {}, [], {"holds": ["znodes"], "empty": ["znodes"]}),
        ("parameters", {}, ["site.yml"], {}),
    ],
)
def test_the_health_of_format_1(
    part: str, summary: dict[str, Any], entries: list[str], expected: dict[str, Any]
) -> None:
    (old,) = Store.open(PAYLOADS / "format-1").backups()[0]
    uncovered = (
        "image web:1: the registry lacks a blob of it",
        "node1, node2: package mesos, which is not installed",
        "MySQL's view shop.v: it is invalid",
    )
    named = {f"{part}/{name}": Entry("D", 1, "D") for name in entries}
    manifest = msgspec.structs.replace(old.manifest, parts={part: summary}, entries=named, uncovered=uncovered)
    assert manifest.health(part) == msgspec.convert(expected, PartHealth)


def test_a_backup_of_format_2_is_read() -> None:
    """tests/payloads/README.md describes it."""
    backup = Store.open(PAYLOADS / "format-2").find(parts=["apps"])
    backup.require()
    assert backup.entry("apps/apps.json").compression == "gzip"
    assert backup.manifest.health("apps").holds == {f"app {name}" for name in backup.json("apps/apps.json")["apps"]}
    assert backup.manifest.shortcomings == {"registry": "lacks image web:1 (a blob is lost)", "software": DEAD}
    assert proofs_of(backup)["znodes"].result is ProofResult.NOT_TRIED


def test_backups_of_format_3_are_read() -> None:
    """tests/payloads/README.md describes them."""
    store = Store.open(PAYLOADS / "format-3/store", Identities.of([PAYLOADS / "format-3/identity.txt"]))
    first, second = store.backups()[0]
    assert first.stored_files() & second.stored_files()
    for backup, night in ((first, b"first"), (second, b"second")):
        with tarfile.open(fileobj=io.BytesIO(backup.read("data/node1/srv/wiki.tar"))) as archive:
            assert [archive.extractfile(member).read() for member in archive] == [b"a" * 200_000, night, b"z" * 200_000]


def test_a_backup_of_format_4_is_read() -> None:
    """tests/payloads/README.md describes it."""
    backup = Store.open(PAYLOADS / "format-4").find()
    summaries = {name: TreeSummary.read(backup.chunks(name), name) for name in backup.names("data/")}
    assert {name: (summary.files, summary.links) for name, summary in summaries.items()} == {
        "data/node3/@container_fixture/@layer.tar": (1, 0),
        "data/node3/@container_fixture/volume.tar": (1, 0),
        "data/node3/srv/fixture.tar": (3, 1),
    }
    assert (backup.manifest.data_apps, prove_sqlite(backup).holds) == ({"container:fixture"}, True)


@needs_program("age", "jq")
@pytest.mark.parametrize("is_encrypted", [True, False])
def test_the_commands_of_the_page_read_a_backup(
    store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_encrypted: bool
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    key = pyrage.x25519.Identity.generate()
    (tmp_path / "key").write_text(f"{key}\n")
    archive = subprocess.run(["tar", "-c", "store.json"], cwd=store.root, capture_output=True, check=True).stdout
    pieces = {"database/z": b"-- head\n", "database/a \\ 订单": ROWS}
    with store.writer("test", Recipients.of([str(key.to_public())] if is_encrypted else [])) as writer:
        for name, content in {"apps/apps.json": b"{}\n", "configuration/node1.tar": archive, **pieces}.items():
            entry = writer.add(name, [content])
        previous = None
        (tmp_path / "noise").write_bytes(NOISE * 20)
        for night in ("first", "second"):
            (tmp_path / "page").write_text(night)
            packed = subprocess.check_output(["tar", "-c", "./noise", "./page", "./key"], cwd=tmp_path)
            previous = writer.add_archive("data/node1/srv/wiki.tar", [packed], previous)
        writer.parts["database"] = {"joined": {"dump.sql": list(pieces)}}
        backup = writer.finish()
    store.blobs.path(entry.stored).with_name("@eaDir").mkdir()
    (script,) = re.findall(r"```sh\n(.*?)```", PAGE.read_text(), re.DOTALL)
    script = script.replace("NAME", backup.id).replace("KEY", "../key")
    done = subprocess.run(["sh", "-ec", script], cwd=store.root, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, b"")
    assert done.stdout == b"{}\nstore.json\n./noise\n./page\n./key\n-- head\n" + ROWS
