"""Run 12 steps per host with this core and with other tools, on the same SSH hosts: `python -m benchmarks.converge`.

Each tool is a separate process that runs once on bare hosts, then on converged ones. The tools take turns in every
round, so that other load on the machine affects all of them alike. See README.md in this directory.
"""

import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import click
from rich.console import Console
from rich.progress import Progress, SpinnerColumn, TimeElapsedColumn

from benchmarks import fleet, measure, report
from benchmarks.fleet import BenchmarkError, Fleet
from benchmarks.measure import Run
from benchmarks.tools import Floor, Tool, all_tools

GROWTH_TOOLS = ("core", "libssh2")


def _counts(context: click.Context, option: click.Parameter, text: str) -> tuple[int, ...]:
    try:
        counts = tuple(sorted({int(word) for word in text.split(",") if word}))
    except ValueError as error:
        raise click.BadParameter(f"{text!r} is not a list of numbers like 3,50") from error
    if any(not 1 <= count <= fleet.MAX_HOSTS for count in counts):
        raise click.BadParameter(f"the number of hosts must be between 1 and {fleet.MAX_HOSTS}")
    return counts


@click.command()
@click.option("--hosts", callback=_counts, default="3,50", show_default=True, help="Fleet sizes for the comparison.")
@click.option(
    "--tools", default="core,libssh2,floor,pyinfra,mitogen,ansible", show_default=True, help="Tools to compare."
)
@click.option("--growth", callback=_counts, default="1,50,200,500", show_default=True, help="For the cost per host.")
@click.option("--rounds", type=click.IntRange(min=1), default=3, show_default=True)
@click.option("--once-over", default=120.0, show_default=True, help="A tool slower than this (seconds) runs only once.")
@click.option("--first/--no-first", default=True, help="Also time each tool on bare hosts, in the first round.")
@report.RIVALS
@report.SAVE
def main(
    hosts: tuple[int, ...],
    tools: str,
    growth: tuple[int, ...],
    rounds: int,
    once_over: float,
    first: bool,
    rivals: Path,
    save: bool,
) -> None:
    """Measure how long a user of each tool waits; save the results with the machine and the versions."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # like Ctrl-C, so that sshd is stopped as well
    console = Console()
    try:
        known = all_tools(rivals)
        chosen = {name: known[name] for name in tools.split(",") if name in known}
        if unknown := sorted(set(tools.split(",")) - set(known)):
            raise BenchmarkError(f"unknown tool {', '.join(unknown)}: choose from {', '.join(known)}")
        versions = {name: version for tool in chosen.values() for name, version in tool.versions().items()}
        with fleet.start(max(*hosts, *growth, 1)) as all_hosts, _progress(console) as show:
            compared, failures = _compare(all_hosts, list(chosen.values()), hosts, rounds, once_over, first, show)
            measured = [tool for name, tool in chosen.items() if name in GROWTH_TOOLS]
            grown = _measure_growth(all_hosts, measured, growth, rounds, show)
    except BenchmarkError as error:
        raise click.ClickException(str(error)) from error
    sheets = [report.comparison(compared, count) for count in hosts]
    if grown:
        sheets.append(report.growth(grown))
    report.publish("converge", "Twelve steps on simulated hosts", versions, sheets, failures, save=save)


def _compare(
    all_hosts: Fleet,
    tools: list[Tool],
    counts: tuple[int, ...],
    rounds: int,
    once_over: float,
    first: bool,
    show: Callable[[str], None],
) -> tuple[list[Run], list[str]]:
    """Return the successful runs, and the error messages of the failed ones."""
    runs: list[Run] = []
    failures: list[str] = []
    for count in counts:
        hosts = all_hosts.sized(count)
        for number in range(1, rounds + 1):
            for tool in tools:
                if any(run.wall > once_over for run in report.select(runs, tool.title, count, "again")):
                    continue
                show(f"{count} hosts, round {number} of {rounds}: {tool.title}")
                try:
                    if first and number == 1 and not isinstance(tool, Floor):
                        runs += measure.converge(tool, hosts)
                    else:
                        hosts.fill()
                        runs.append(measure.again(tool, hosts))
                except BenchmarkError as error:
                    failures.append(f"round {number}: {error}")
    return runs, failures


def _measure_growth(
    all_hosts: Fleet, tools: list[Tool], counts: tuple[int, ...], rounds: int, show: Callable[[str], None]
) -> list[Run]:
    if not counts or not tools:
        return []
    show(f"bringing {counts[-1]} hosts to the desired state")
    all_hosts.sized(counts[-1]).fill()
    runs = []
    for number in range(1, rounds + 1):
        for count in counts:
            for tool in tools:
                show(f"cost per host, round {number} of {rounds}: {tool.title} on {count}")
                runs.append(measure.again(tool, all_hosts.sized(count)))
    return runs


@contextmanager
def _progress(console: Console) -> Iterator[Callable[[str], None]]:
    with Progress(
        SpinnerColumn(), "{task.description}", TimeElapsedColumn(), console=console, transient=True
    ) as progress:
        task = progress.add_task("starting sshd", total=None)
        yield lambda text: progress.update(task, description=text)


if __name__ == "__main__":
    main()
