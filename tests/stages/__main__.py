"""`python -m tests.stages STAGE…`, which `make test-all` runs."""

import os
import shlex
import subprocess
import sys
import time
from pathlib import Path

import click
from filelock import FileLock, Timeout

from .results import WHOLE, Result, Stage, git

DROPPED = ("MAKEFLAGS", "GNUMAKEFLAGS", "PYTEST_ADDOPTS")
"""Variables with which a stage could succeed without all its tests: `make -i`, `pytest -k`."""


@click.command()
@click.argument("names", metavar="STAGE...", nargs=-1, required=True)
@click.option("--before", metavar="TARGET", multiple=True, help="Make this target before each stage that runs.")
def main(names: tuple[str, ...], before: tuple[str, ...]) -> None:
    """Make each STAGE, a target with its variables, unless it has passed on this commit. Then print one table.

    Test files that have passed are left out. The exit status is 0 only if all stages have passed.
    """
    checkout = Path.cwd()
    try:
        commit = git(checkout, "rev-parse", "HEAD")
    except (OSError, subprocess.CalledProcessError) as error:
        raise click.ClickException("results belong to a commit: run this in a clone, with git installed") from error
    if changes := git(checkout, "status", "--porcelain"):
        raise click.ClickException(f"results belong to a commit: commit or remove these changes\n{changes}")
    stages = [Stage(checkout, commit, name) for name in names]
    try:
        for stage in stages:
            _take(stage, before)
    finally:
        click.echo("\n".join(["", f"commit {commit}", *_table(stages), f"results: {stages[0].file.parent}"]))
    sys.exit(0 if all(WHOLE in stage.passed() for stage in stages) else 1)


def _take(stage: Stage, before: tuple[str, ...]) -> None:
    """Run a stage, unless it has passed or another run in this checkout has taken it."""
    try:
        with FileLock(stage.file.with_suffix(".lock"), blocking=False):
            if WHOLE not in stage.passed():
                _run(stage, before)
    except Timeout:
        click.echo(f"make {stage.name}: left to the run that has begun it")


def _run(stage: Stage, before: tuple[str, ...]) -> None:
    click.echo(f"make {stage.name}")
    flags = shlex.join(
        ["-p", "tests.support.no_skips", "-p", "tests.stages.plugin", f"--stage={stage.commit}:{stage.name}"]
    )
    environment = {name: value for name, value in os.environ.items() if name not in DROPPED}
    began = time.monotonic()
    status = subprocess.call(["make", *before, *stage.name.split(), f"PYTEST_FLAGS={flags}"], env=environment)
    if not stage.is_checked_out():
        raise click.ClickException(f"the checkout was modified during `make {stage.name}`: see `git status`")
    stage.add(Result(WHOLE, status == 0, round(time.monotonic() - began, 1)))


def _table(stages: list[Stage]) -> list[str]:
    """Return a row for each stage, and below them the files that have failed in any run."""
    rows = [("stage", "result", "failed runs", "files passed", "their tests", "minutes"), *map(_row, stages)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = ["  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows]
    for stage in stages:
        failed = {result.name for result in stage.results() if not result.passed} - {WHOLE}
        for file in sorted(failed):
            verdict = "passed only when repeated" if file in stage.passed() else "failed"
            lines.append(f"{stage.name}: {file} {verdict}")
    return lines


def _row(stage: Stage) -> tuple[str, ...]:
    """Return the cells of a stage. Its minutes are those of the runs that were not interrupted."""
    runs = [result for result in stage.results() if result.name == WHOLE]
    files = [result for name, result in stage.latest().items() if name != WHOLE and result.passed]
    outcome = "unfinished"
    if runs:
        outcome = "passed" if runs[-1].passed else "failed"
    return (
        stage.name,
        outcome,
        str(sum(not run.passed for run in runs)),
        str(len(files) or "-"),
        str(sum(file.tests for file in files) or "-"),
        f"{sum(run.seconds for run in runs) / 60:.1f}" if runs else "-",
    )


if __name__ == "__main__":
    main()
