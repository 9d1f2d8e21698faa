"""Save the parameter files that a release's `adopt` writes in that release's unit tests.

Run this in a checkout of the release: `python PATH/TO/tests/adopted_files.py TARGET`. A file is left
out if that release does not load it, or if it differs only in comments from one that any release has saved.
"""

import contextlib
import importlib
import json
import lzma
import re
import sys
import tempfile
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

NAME = "adopted.json.xz"
PATH = Path("/srv/test.yml")
"""The path under which the files are loaded."""


def read_files(release: Path) -> dict[str, str]:
    """Return the saved files of a release, by the test that made them."""
    return json.loads(lzma.decompress((release / NAME).read_bytes()))


class Recorder:
    """A plugin of pytest that keeps the last text of each draft. Every release writes it with `writing.text`."""

    def __init__(self) -> None:
        self.files: dict[str, str] = {}

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        writing = importlib.import_module("runbook.operations.adopt.writing")
        write = writing.text
        drafts: dict[int, tuple[object, str]] = {}  # the reference keeps the id from being used again

        def record(data: object, *arguments: Any) -> str:
            text = write(data, *arguments)
            drafts[id(data)] = data, text
            return text

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(writing, "text", record)
            result = yield
        for number, (_, text) in enumerate(drafts.values()):
            self.files[f"{item.path.stem}::{item.name} {number}"] = text
        return result


def record_files() -> dict[str, str]:
    """Run the unit tests of `adopt`, and return the files that it wrote. Exits if a test fails."""
    tests = [str(path) for path in sorted(Path("tests/unit").rglob("test_*.py")) if "adopt" in str(path)]
    recorder = Recorder()
    with tempfile.TemporaryDirectory() as directory:
        if status := pytest.main(["-q", "--basetemp", directory, *tests], plugins=[recorder]):
            sys.exit(status)
    return {name: text.replace(directory, str(PATH.parent)) for name, text in recorder.files.items()}


def strip_comments(text: str) -> str:
    return re.sub(r"(?m)(^|\s+)# .*|\n#$", "", text).strip()


def save_files(target: Path) -> None:
    """Write the files of the checkout in the current directory to its snapshot."""
    from runbook.errors import ParameterError
    from runbook.site import Site

    others = (path.parent for path in target.parent.glob(f"*/{NAME}") if path.parent != target)
    known = {strip_comments(text) for release in others for text in read_files(release).values()}
    files = {}
    for name, text in record_files().items():
        if strip_comments(text) not in known:
            with contextlib.suppress(ParameterError):  # `adopt` gave up, or the text needs further files
                Site.parse(text, PATH)
                known.add(strip_comments(text))
                files[name] = text
    (target / NAME).write_bytes(lzma.compress(json.dumps(files, ensure_ascii=False, indent=0).encode()))


if __name__ == "__main__":
    sys.path[:1] = [str(Path.cwd()), str(Path.cwd() / "rehearsal" / "src")]
    save_files(Path(sys.argv[1]))
