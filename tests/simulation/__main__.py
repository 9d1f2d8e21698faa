"""The long run: `python -m tests.simulation --scenarios 100000 --seed 1`."""

import gc
import multiprocessing
import sys
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from functools import partial

import click

from . import drawing, search
from .defects import DEFECTS, hunt
from .simulation import simulated

BATCH = 250
"""Scenarios between two lines of progress."""


def _workers(jobs: int) -> ProcessPoolExecutor:
    """Return a pool that reports the end of a worker. `multiprocessing.Pool` would wait for its result for ever."""
    return ProcessPoolExecutor(jobs, multiprocessing.get_context("fork"))


def _batch(seed: int, subjects: tuple[str, ...], numbers: range) -> tuple[Counter[str], dict[str, str]]:
    """Play some scenarios. Return the counts, and a reduced example of each kind of violation."""
    counts: Counter[str] = Counter()
    examples: dict[str, str] = {}
    began = time.process_time()
    with simulated():
        for number in numbers:
            if example := search.scenario(seed, number, counts, subjects):
                counts["violations"] += 1
                if example.kind not in examples:
                    examples[example.kind] = f"seed {seed}, scenario {number}: {search.shrunk(example)}"
    counts["ms of CPU"] = round(1000 * (time.process_time() - began))
    return counts, examples


def _search(seed: int, subjects: tuple[str, ...], numbers: range, jobs: int) -> bool:
    total: Counter[str] = Counter(scenarios=0, violations=0)
    shown: set[str] = set()
    batches = [numbers[start : start + BATCH] for start in range(0, len(numbers), BATCH)]
    with _workers(jobs) as pool:
        for counts, examples in pool.map(partial(_batch, seed, subjects), batches):
            total.update(counts)
            for kind in examples.keys() - shown:
                click.echo(examples[kind])
            shown |= examples.keys()
            click.echo(f"{total['scenarios']:,} scenarios, {total['violations']} violations", err=True)
    click.echo("\n".join(f"{count:>12,} {name}" for name, count in sorted(total.items())))
    return not total["violations"]


def _hunt_one(seed: int, limit: int, name: str) -> tuple[bool, str]:
    """Search for one defect. Return whether it was found, and a report with a reduced example."""
    began = time.process_time()
    number, example = hunt(DEFECTS[name], seed, limit)
    cost = f"{time.process_time() - began:.1f} s of CPU"
    if example is None:
        return False, f"{name}: NOT FOUND in {limit} scenarios, {cost}\n"
    with simulated(DEFECTS[name].put_back):
        return True, f"{name}: found by scenario {number}, {cost}\n{search.shrunk(example)}\n"


def _hunt(seed: int, limit: int, jobs: int) -> bool:
    all_found = True
    with _workers(jobs) as pool:
        for found, report in pool.map(partial(_hunt_one, seed, limit), DEFECTS):
            click.echo(report)
            all_found &= found
    return all_found


@click.command()
@click.option("--scenarios", default=2000, show_default=True, envvar="SCENARIOS", help="How many scenarios to play.")
@click.option("--seed", default=1, show_default=True, envvar="SEED", help="The same seed gives the same scenarios.")
@click.option("--first", default=1, show_default=True, help="The number of the first scenario.")
@click.option(
    "--subject", type=click.Choice(sorted({*drawing.SUBJECTS, search.HISTORY})), help="Only scenarios about this."
)
@click.option("--jobs", default=1, show_default=True, help="How many processes search.")
@click.option("--defects", is_flag=True, help="Put known defects back, one at a time, and search for each.")
def main(scenarios: int, seed: int, first: int, subject: str | None, jobs: int, defects: bool) -> None:
    """Search for violations of the invariants. Exit with 1 if there is one, or if a known defect is not found."""
    gc.freeze()
    gc.set_threshold(50_000)
    subjects = (subject,) if subject else drawing.SUBJECTS
    ok = _hunt(seed, scenarios, jobs) if defects else _search(seed, subjects, range(first, first + scenarios), jobs)
    sys.exit(not ok)


main()
