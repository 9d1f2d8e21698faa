"""The notebooks of the first release, unchanged, on the cluster."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from runbook.records.record import all_of, history_of
from tests.releases import RELEASES

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long(part="readings"),
    pytest.mark.usefixtures("operate"),
    pytest.mark.timeout(1800),
]


def test_the_first_notebooks_roll_out_all_chapters(site_file: Path, tmp_path: Path) -> None:
    places = ("--notebooks", RELEASES / "d4c210d" / "notebooks", "--outputs", tmp_path)
    command = [sys.executable, "-c", "from runbook.cli import main; main()", "rollout", site_file, *places]
    ended = subprocess.run([*command, "--mode", "apply", "--yes"], capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    [directory] = all_of(tmp_path)
    assert [chapter.number for chapter in history_of(directory).chapters] == list("012345678")
    assert "use ZooKeeper.open(site_file)" in (directory / "01_zookeeper.ipynb").read_text()
