"""Directories for Unix sockets if TMPDIR is a long path, as batch systems set it."""

import os
import socket
import tempfile
from pathlib import Path

import pytest

from runbook._util import sockets
from runbook.errors import RunbookError


@pytest.fixture
def long(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A TMPDIR that is too long for any socket."""
    directory = tmp_path / ("a-job-of-a-batch-system-" * 4)
    directory.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(directory))
    monkeypatch.delenv("XDG_RUNTIME_DIR", raising=False)
    return directory


def bind(path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as bound:
        bound.bind(str(path))


@pytest.mark.parametrize("place", ["TMPDIR", "XDG_RUNTIME_DIR", "/tmp"])
def test_the_first_directory_with_a_short_path_is_used(long: Path, monkeypatch: pytest.MonkeyPatch, place: str) -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as short:
        if place == "TMPDIR":
            monkeypatch.setattr(tempfile, "tempdir", short)
        if place == "XDG_RUNTIME_DIR":
            monkeypatch.setenv("XDG_RUNTIME_DIR", short)
        with sockets.directory("kernel-ipc-99") as directory:
            assert Path(directory).parent == Path("/tmp" if place == "/tmp" else short)
            assert Path(directory).stat().st_mode & 0o777 == 0o700
            bind(Path(directory, "kernel-ipc-99"))
        assert not Path(directory).exists()


def test_the_limit_is_that_of_the_kernel(long: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as short:
        monkeypatch.setattr(tempfile, "tempdir", short)
        room = sockets.LIMIT - len(f"{short}/")
        assert sockets.root("é" * (room // 2)) == Path(short)
        bind(Path(short, "s" * room))
        with pytest.raises(OSError, match="too long"):
            bind(Path(short, "s" * (room + 1)))
        with pytest.raises(RunbookError, match="limited to 107 bytes") as refused:
            sockets.root("s" * sockets.LIMIT)
        assert "TMPDIR" in str(refused.value.hint)


def test_missing_directories_are_skipped(long: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for value in ("/nowhere", "relative", ""):
        monkeypatch.setenv("XDG_RUNTIME_DIR", value)
        assert sockets.root("s" * 40) == Path("/tmp")
    assert os.access("/tmp", os.W_OK)
