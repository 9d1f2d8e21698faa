"""Write the git commit into built distributions, for records (runbook/records/record.py). See pyproject.toml."""

import json
import subprocess
from contextlib import suppress
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

STAMP = "runbook/records/commit.json"


def git(*command: str) -> str:
    return subprocess.run(["git", *command], capture_output=True, text=True, check=True).stdout.strip()


def stamp(root: str) -> None:
    """Write the stamp below `root`. Outside git there is none, unless it came with a source distribution."""
    with suppress(FileNotFoundError, subprocess.CalledProcessError):
        git("ls-files", "--error-unmatch", "runbook/__init__.py")
        dirty = bool(git("status", "--porcelain", "--", "runbook", "notebooks", "parameters", "pyproject.toml"))
        Path(root, STAMP).write_text(json.dumps({"commit": git("rev-parse", "HEAD"), "dirty": dirty}))


class Build(build_py):
    def run(self) -> None:
        super().run()
        if not self.editable_mode:
            stamp(self.build_lib)


class Source(sdist):
    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        super().make_release_tree(base_dir, files)
        stamp(base_dir)


setup(cmdclass={"build_py": Build, "sdist": Source})
