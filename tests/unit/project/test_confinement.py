"""The quick tests of root cannot write outside their directories."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.confinement import can_confine, confine_writes

SCRIPT = """
mkdir inside/a; echo new > inside/a/file; ln inside/a/file inside/link
mkdir outside/a; echo new > outside/new; echo new > outside/old; rm outside/old
"""


def test_a_confined_script_writes_only_in_its_directory(tmp_path: Path) -> None:
    for name in ("inside", "outside"):
        (tmp_path / name).mkdir()
    (tmp_path / "outside/old").write_text("old")
    with ThreadPoolExecutor(1, initializer=confine_writes, initargs=(tmp_path / "inside",)) as thread:
        thread.submit(subprocess.run, ["sh", "-c", SCRIPT], cwd=tmp_path, capture_output=True).result()
    assert (tmp_path / "inside/link").read_text() == "new\n"
    assert sorted(os.listdir(tmp_path / "outside")) == (["old"] if can_confine() else ["a", "new"])
