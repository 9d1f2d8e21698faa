"""Archives for images and containers, which depend only on names and content."""

import io
import tarfile
from pathlib import Path

import pytest

from rehearsal.archive import Entry, digest, pack, tree


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "start").write_text("#!/bin/sh\nexit 0\n")
    (tmp_path / "zoo.cfg").write_text("tickTime=2000\n")
    return tmp_path


def test_the_modes_of_the_checkout_have_no_effect(directory: Path) -> None:
    before = pack(tree(directory))
    (directory / "bin").chmod(0o700)
    (directory / "bin" / "start").chmod(0o600)
    (directory / "zoo.cfg").chmod(0o777)

    assert pack(tree(directory)) == before
    assert {name: entry.mode for name, entry in tree(directory).items()} == {
        "bin": 0o755,
        "bin/start": 0o755,
        "zoo.cfg": 0o644,
    }


def test_compiled_python_is_left_out(directory: Path) -> None:
    before = tree(directory)
    (directory / "bin" / "__pycache__").mkdir()
    (directory / "bin" / "__pycache__" / "start.pyc").write_bytes(b"compiled")

    assert tree(directory) == before


def test_an_archive_has_names_content_modes_owners_and_links() -> None:
    entries = {
        ".ssh": Entry(None, 0o700, 1000),
        ".ssh/authorized_keys": Entry(b"ssh-ed25519 A", 0o600, 1000),
        "sh": Entry(None, 0o777, link="bash"),
    }

    with tarfile.open(fileobj=io.BytesIO(pack(entries))) as tar:
        directory, file, link = tar.getmembers()
        assert (directory.name, directory.isdir(), directory.mode, directory.uid) == (".ssh", True, 0o700, 1000)
        assert (file.name, file.mode, file.uid, file.gid) == (".ssh/authorized_keys", 0o600, 1000, 1000)
        assert (link.issym(), link.linkname) == (True, "bash")
        content = tar.extractfile(file)
        assert content is not None
        assert content.read() == b"ssh-ed25519 A"


def test_another_name_or_content_gives_another_archive(directory: Path) -> None:
    before = pack(tree(directory))
    (directory / "zoo.cfg").write_text("tickTime=2001\n")
    changed = pack(tree(directory))
    (directory / "zoo.cfg").rename(directory / "zoo2.cfg")

    assert len({before, changed, pack(tree(directory))}) == 3


def test_a_digest_depends_on_the_borders_of_its_parts() -> None:
    assert digest([b"ab", b"c"]) != digest([b"a", b"bc"])
    assert digest([b"ab", b"c"]) == digest(iter([b"ab", b"c"]))
