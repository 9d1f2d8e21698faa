"""A host for tests of drift: its files are in a directory of the test, with doubles of systemctl and rpm."""

from __future__ import annotations

import os
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from local_host import LocalHost, write_program

from rehearsal.waiting import until
from runbook.facts import FactAnswer, HostFacts
from runbook.facts.fact import AnyFact
from runbook.facts.files import FileText
from runbook.remote.engine.step import Change, ProbedState, Step
from runbook.remote.ssh.shell import Piece

_SYSTEMCTL = """\
case $1 in
  (show) grep -E "^($(echo "$3" | sed 's/,/|/g; s/EnvironmentFiles/EnvironmentFile/'))=" {root}/properties;;
  (show-environment) cat {root}/manager 2>/dev/null;;
  (*) echo "$@" >> {root}/calls;;
esac
"""
_RPM = """\
case $1 in
  (-qf) grep -qxF "$2" {root}/owned;;
  (-ql) cat {root}/owned;;
  (-V) cat {root}/verify 2>/dev/null; exit 1;;
  (-q) echo 1;;
esac
"""


class Rooted(Step):
    """A step on a host whose root directory is one of the test, except for its programs."""

    def __init__(self, step: Step, root: Path) -> None:
        self.step = step
        self.root = root

    @property
    def label(self) -> str:
        return self.step.label

    def probe(self) -> str:
        return moved(self.step.probe(), self.root)

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        def below_root(fact: AnyFact) -> FactAnswer:
            return state.host[FileText(moved(fact.path, self.root)) if isinstance(fact, FileText) else fact]

        host = HostFacts(lambda batches: {}, below_root)
        return self.step.plan(ProbedState(state.replace(f"{self.root}/", "/"), host), pending)

    def script(self, change: Change) -> str:
        return moved(self.step.script(change), self.root)


def moved(script: str, root: Path) -> str:
    """Return a script with its absolute paths below `root`."""
    return re.sub(r"(?<![\w/.])/(?=(?:etc|run|usr|var)/)", f"{root}/", script)


def _await_later_than_start(pid: int) -> None:
    """Return when the clock is beyond the resolution with which the start of a process is known (`man 5 proc`)."""
    tick = 1 / os.sysconf("SC_CLK_TCK")
    started = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19]) * tick
    # The start is rounded down to a tick, and so is the uptime with which the probe converts it to the host's time. The
    # times of files come from a clock that advances with the kernel's timer, perhaps at 100 Hz.
    until(lambda: time.clock_gettime(time.CLOCK_BOOTTIME) >= started + 10 * tick, seconds=10, pause=tick)


@dataclass
class DriftHost:
    """A host with at most one unit.

    `properties` are what `systemctl show` prints, beside what follows from the unit's files. `owned` are the paths that
    packages contain.
    """

    shell: LocalHost
    root: Path
    properties: dict[str, str] = field(default_factory=dict)
    owned: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        for name, text in {"systemctl": _SYSTEMCTL, "rpm": _RPM}.items():
            write_program(self.root / "bin", name, text.format(root=self.root))
        self.shell.environment["PATH"] = f"{self.root}/bin:{os.environ['PATH']}"

    def file(self, path: str, text: str, *, owned: bool = False) -> Path:
        """Write a file of the host; `owned` if a package contains it."""
        target = self.root / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)
        if owned:
            self.owned.append(str(target))
        return target

    def _loaded(self) -> dict[str, str]:
        """Return the properties that systemd derives from the files of the unit."""
        directories = [self.root / path / "systemd/system" for path in ("etc", "run", "usr/lib")]
        fragments = [file for directory in directories for file in directory.glob("*.service")]
        dropins = [file for directory in directories for file in directory.glob("*.service.d/*.conf")]
        masked = bool(fragments) and fragments[0].resolve() == Path("/dev/null")
        return {
            "LoadState": "masked" if masked else "loaded",
            "FragmentPath": str(fragments[0].resolve()) if fragments else "",
            "DropInPaths": " ".join(str(file) for file in dropins if file.resolve() != Path("/dev/null")),
        }

    def output(self, script: str) -> str:
        """Return what a script prints, with its paths below the directory of the test."""
        properties = self._loaded() | self.properties
        (self.root / "properties").write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        (self.root / "owned").write_text("".join(f"{path}\n" for path in self.owned))
        frame = self.shell.run(Piece("probe", moved(script, self.root), short=True))["probe"]
        assert (frame.status, frame.err) == (0, ""), frame
        return frame.out.replace(f"{self.root}/", "/")

    def state(self, step: Step) -> str:
        """Return what the probe of a step prints."""
        return self.output(step.probe())

    def plan(self, step: Step) -> Change | None:
        """Return what a step plans now."""
        return step.plan(self.state(step))

    @contextmanager
    def running(self, *words: str, **environment: str) -> Iterator[None]:
        """Run the unit's process, with these words at the end of its command line, and this environment.

        It is younger than the existing files, and older than those that are written within.
        """
        for path in (self.root / "etc").rglob("*"):
            os.utime(path, (0, 0))
        variables = {"PATH": os.environ["PATH"], **environment}
        with subprocess.Popen(["sh", "-c", "sleep 120; :", *words], env=variables) as process:
            self.properties["MainPID"] = str(process.pid)
            _await_later_than_start(process.pid)
            try:
                yield
            finally:
                self.properties["MainPID"] = "0"
                process.kill()
