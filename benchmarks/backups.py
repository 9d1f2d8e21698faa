"""What the benchmarks of backups share: timed runs of one part, and their table."""

from __future__ import annotations

import statistics
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import click
import pyrage

from benchmarks import measure, report
from benchmarks.report import Sheet
from runbook.remote.shell import facts

ROUNDS = click.option("--rounds", type=click.IntRange(min=1), default=3, help="Runs of each tool.")
ENCRYPTED = f"{report.CORE}, encrypted"
RECIPIENTS = {report.CORE: (), ENCRYPTED: (str(pyrage.x25519.Identity.generate().to_public()),)}
"""The recipients of each row of the runbook. The other tools do not encrypt."""


@dataclass(frozen=True)
class Timing:
    """One run: the seconds of the whole process, those of its `work` without Python's start, and its peak in MB."""

    wall: float
    work: float
    memory: float

    @classmethod
    def of(cls, title: str, command: Sequence[str]) -> Timing:
        """Run a command. Raises BenchmarkError."""
        done = measure.execute(title, command, {})
        return cls(done.wall, float(facts(done.output).get("seconds", done.wall)), done.memory)

    @classmethod
    def of_part(cls, tool: str, site_file: Path, part: str, store: Path) -> Timing:
        """Save a part as the row `tool` of RECIPIENTS does."""
        arguments = (str(site_file), part, str(store), *RECIPIENTS[tool])
        return cls.of(tool, [sys.executable, "-m", "benchmarks.run_part", *arguments])

    @classmethod
    def summary(cls, runs: Sequence[Timing]) -> Timing:
        """Return the medians of the times, and the largest peak."""
        wall, work = statistics.median(run.wall for run in runs), statistics.median(run.work for run in runs)
        return cls(wall, work, max(run.memory for run in runs))


def sheet(title: str, runs: Mapping[str, Sequence[Timing]]) -> Sheet:
    """Return the table of the runs of each tool. `work` is the time without the start of Python."""
    rows, core = [], Timing.summary(runs[report.CORE])
    for tool, own in runs.items():
        usual = Timing.summary(own)
        times = (usual.wall, usual.wall / core.wall, usual.work, usual.work / core.work)
        rows.append((tool, str(len(own)), *(f"{number:.2f}" for number in times), f"{usual.memory:.0f}"))
    ratio = f"÷ {report.CORE}"
    return Sheet(title, ("tool", "rounds", "seconds", ratio, "work", ratio, "peak MB"), rows)
