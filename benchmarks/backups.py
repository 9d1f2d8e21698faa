"""What the benchmarks of backups share: the runbook's rows, timed runs, and the page results/backup.md."""

import os
import re
import resource
import shutil
import socket
import statistics
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import click
import psutil
import pyrage
from rich.console import Console

from benchmarks import measure, report
from benchmarks.fleet import BenchmarkError
from benchmarks.report import Sheet
from runbook.hosts.facts.lines import facts
from runbook.store import Backup, Identities, Store

ROUNDS = click.option(
    "--rounds", type=click.IntRange(min=1), help="Runs of each tool.  [default: 3 up to the usual size, else 1]"
)
COMMAND = "`runbook backup`, encrypted"
ENCRYPTED = "its part alone, encrypted"
ROWS = (COMMAND, ENCRYPTED)
"""The whole command, with its notebook and its record; and one part in a process of its own, as the other tools are."""

PAGE = "backup.md"
_HEAD = "# Backups\n\n[The method](../README.md#backups) explains the rows and columns.\n"
_KEY = pyrage.x25519.Identity.generate()


def sizes(option: str, usual: int, text: str) -> Callable[[Any], Any]:
    """Return the option `sizes` of a benchmark: by default the usual size, and ten times that."""
    kind, default = click.IntRange(min=1), (usual, 10 * usual)
    text = f"{text}; may be repeated."
    return click.option(option, "sizes", type=kind, multiple=True, default=default, show_default=True, help=text)


def turns(tools: Sequence[str], rounds: int | None, is_large: bool) -> list[str]:
    """Return the tools in the order of their runs. They take turns, so that other load affects all alike."""
    return [*tools] * (rounds or (1 if is_large else 3))


@dataclass(frozen=True)
class Timing:
    """One run: the seconds of the whole process, of its `work` without Python's start, and of `cpu`; its peak in MB."""

    wall: float
    work: float
    cpu: float
    memory: float

    @classmethod
    def of(cls, title: str, *commands: Sequence[str]) -> Timing:
        """Run commands one after another. Raises BenchmarkError."""
        before = _children_cpu()
        runs = [measure.execute(title, command, {"PYTHONDONTWRITEBYTECODE": ""}) for command in commands]
        work = sum(float(facts(run.output).get("seconds", run.wall)) for run in runs)
        return cls(sum(run.wall for run in runs), work, _children_cpu() - before, max(run.memory for run in runs))

    @classmethod
    def of_part(cls, row: str, site_file: Path, part: str, store: Path) -> Timing:
        """Save a part as one of ROWS does. The command's record is written beside the store."""
        recipient = str(_KEY.to_public())
        if row != COMMAND:
            arguments = (str(site_file), part, str(store), recipient)
            return cls.of(row, [sys.executable, "-m", "benchmarks.run_part", *arguments])
        outputs = store.with_name("outputs")
        if outputs.exists() and not store.exists():  # a backup fails if its records know of a store that is gone
            shutil.rmtree(outputs)
        options = ("--only", part, "--directory", store, "--recipient", recipient, "--outputs", outputs)
        notebooks = ("--notebooks", report.RESULTS.parents[1] / "notebooks")
        words = (Path(sys.executable).with_name("runbook"), "backup", site_file, *options, *notebooks)
        with _family_memory() as samples:
            timing = cls.of(row, [str(word) for word in words])
        return replace(timing, memory=max([timing.memory, *samples]))

    @classmethod
    def summary(cls, runs: Sequence[Timing]) -> Timing:
        """Return the medians of the times, and the largest peak."""
        wall, work, cpu = (statistics.median(getattr(run, name) for run in runs) for name in ("wall", "work", "cpu"))
        return cls(wall, work, cpu, max(run.memory for run in runs))


def _children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@contextmanager
def _family_memory() -> Iterator[list[float]]:
    """Yield samples of the MB of all processes that begin in the block. Pages that they share count once (PSS)."""
    servers, ended = set(psutil.Process().children(recursive=True)), threading.Event()
    samples: list[float] = []

    def sample() -> None:
        while not ended.wait(0.25):
            with suppress(psutil.Error):  # a process has ended meanwhile
                family = set(psutil.Process().children(recursive=True)) - servers
                samples.append(sum(process.memory_full_info().pss for process in family) / 1e6)

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield samples
    finally:
        ended.set()
        thread.join()


def saved(store: Path) -> Backup:
    """Return the last backup of a store, after decrypting and checking it. Raises BackupError and BenchmarkError."""
    backup = Store.open(store, Identities((_KEY,))).find()
    if not backup.manifest.complete:
        raise BenchmarkError(f"the backup is partial: {backup.manifest.shortcomings}")
    backup.require()
    return backup


@contextmanager
def closed_ports(count: int) -> Iterator[list[int]]:
    """Yield ports of the loopback that refuse connections: for the services of a site that do not run."""
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(count)]
        for reserved in sockets:
            reserved.bind(("127.0.0.1", 0))
        yield [reserved.getsockname()[1] for reserved in sockets]


def sheet(title: str, runs: Mapping[str, Sequence[Timing]]) -> Sheet:
    """Return the table of the runs of each tool. The first tool is the one with which the others are compared."""
    summaries = {tool: Timing.summary(own) for tool, own in runs.items()}
    reference = next(iter(summaries.values()))
    rows = []
    for tool, usual in summaries.items():
        wall, ratio, cpu = (f"{number:.2f}" for number in (usual.wall, usual.wall / reference.wall, usual.cpu))
        work = f"{usual.work:.2f}" if tool == ENCRYPTED else ""
        rows.append((tool, str(len(runs[tool])), wall, ratio, work, cpu, f"{usual.memory:.0f}"))
    columns = ("tool", "rounds", "seconds", "÷ first row", "work", "CPU", "peak MB")
    return Sheet(title, columns, rows)


def publish(versions: Mapping[str, str], sheets: Sequence[Sheet], *, save: bool) -> None:
    """Print the tables, and with `save` put them on the page, in place of those with the same titles."""
    console = Console()
    for table in sheets:
        console.print(table)
    if not save:
        return
    path, machine = report.RESULTS / PAGE, report.machine(versions)
    machine["load average"] = f"{os.getloadavg()[0]:.1f}"
    shown = ("date", "commit", "processor", "load average", "Python", *versions)
    origin = "; ".join(f"{name}: {machine[name]}" for name in shown)
    earlier = re.split(r"\n(?=## )", path.read_text())[1:] if path.exists() else []
    parts = {text.splitlines()[0]: text for text in (*earlier, *(f"{item.markdown()}\n{origin}\n" for item in sheets))}
    path.write_text("\n".join([_HEAD, *(parts[title] for title in sorted(parts, key=_by_number))]))
    console.print(f"saved {path}")


def _by_number(title: str) -> str:
    return re.sub(r"\d[\d,]*", lambda number: number[0].replace(",", "").zfill(12), title)
