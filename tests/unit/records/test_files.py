"""The list of a record's files, from which its hashes and its verification begin."""

import errno
import os
from pathlib import Path

import pytest

from runbook.errors import RecordError
from runbook.records import files


def test_the_names_are_files_links_and_empty_directories(tmp_path: Path) -> None:
    (tmp_path / "attempts/1").mkdir(parents=True)
    (tmp_path / "attempts/1/report.html").touch()
    (tmp_path / "empty").mkdir()
    (tmp_path / "link").symlink_to("attempts")
    assert files.names(tmp_path) == ["attempts/1/report.html", "empty", "link"]
    assert files.names(tmp_path / "empty") == files.names(tmp_path / "missing") == []


def test_a_directory_that_cannot_be_listed_is_not_empty(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(path):
        raise OSError(errno.EIO, os.strerror(errno.EIO), str(path))

    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", fail)
        with pytest.raises(RecordError, match="cannot be read"):
            files.names(tmp_path)
