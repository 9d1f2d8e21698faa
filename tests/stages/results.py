"""The results of one stage for one commit and one version of Python, as lines of JSON in build/test-all/."""

import json
import platform
import subprocess
from dataclasses import asdict, dataclass
from pathlib import Path

WHOLE = ""
"""The name under which the result of a stage itself is kept."""


@dataclass(frozen=True)
class Result:
    """How a test file or the WHOLE stage ended."""

    name: str
    passed: bool
    seconds: float = 0
    tests: int = 0


def git(checkout: Path, *words: str) -> str:
    """Return the output of git. Raises CalledProcessError."""
    return subprocess.check_output(["git", "--no-optional-locks", *words], cwd=checkout, text=True).rstrip()


@dataclass(frozen=True)
class Stage:
    """A make target with its variables, such as `soak-lab SEED=1`, on a commit."""

    checkout: Path
    commit: str
    name: str

    @property
    def file(self) -> Path:
        directory = self.checkout / "build" / "test-all" / f"{self.commit}-python{platform.python_version()}"
        return directory / f"{self.name.replace(' ', '_')}.jsonl"

    def is_checked_out(self) -> bool:
        """Return whether the tracked files are still those of the commit."""
        modified = git(self.checkout, "status", "--porcelain", "--untracked-files=no")
        return not modified and git(self.checkout, "rev-parse", "HEAD") == self.commit

    def results(self) -> list[Result]:
        """Return all results, the oldest first."""
        lines = self.file.read_text().splitlines() if self.file.exists() else []
        return [Result(**json.loads(line)) for line in lines]

    def latest(self) -> dict[str, Result]:
        """Return the last result for each name."""
        return {result.name: result for result in self.results()}

    def passed(self) -> set[str]:
        """Return the names whose last result is a pass."""
        return {name for name, result in self.latest().items() if result.passed}

    def add(self, result: Result) -> None:
        """Keep a result. The file is replaced, so that a killed run leaves no half line."""
        self.file.parent.mkdir(parents=True, exist_ok=True)
        staged = self.file.with_suffix(".new")
        staged.write_text("".join(f"{json.dumps(asdict(kept))}\n" for kept in (*self.results(), result)))
        staged.replace(self.file)
