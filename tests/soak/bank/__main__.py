"""`python -m tests.soak.bank`, which `make soak-bank` runs."""

import itertools
import logging
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import click
import pytest

from . import host, report, schedule
from .driver import Driver
from .judge import judge
from .observations import Observations, Played

CHECKOUT = Path(__file__).resolve().parents[3]
DIRECTORY = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)

DEFECTIVE = "015ec82d"
"""A commit with all of `DEFECTS`."""
DEFECTS = {
    "a half restored database has no mark": ("forgotten", "sums_agree"),
    "rows that are committed during a restore are in no copy": ("late", "acknowledged_rows_are_kept"),
    "a restored table gives out the ids of lost parents again": ("parents", "children_keep_their_parents"),
    "a backup has a table twice that was renamed meanwhile": ("bystanders", "swapped_tables_stay_apart"),
}
"""For each defect, a plot that can show it and the rule that it violates."""
_TRIES = 20
"""The rounds within which a defect must show. The renamed table does so in about every second one."""


@click.command()
@click.option("--seed", type=int, default=lambda: int(time.time()) % 100_000, help="[default: from the time]")
@click.option(
    "--minutes",
    type=click.FloatRange(0),
    default=10,
    show_default=True,
    help="Time in which rounds begin. Each plot is played at least once.",
)
@click.option("--round", "only", type=click.IntRange(1), multiple=True, help="Run only this round; may be repeated.")
@click.option("--plot", "plots", type=click.Choice(list(schedule.PLOTS)), multiple=True, help="Draw only this plot.")
@click.option("--server", "servers", type=click.Choice(host.SERVERS), multiple=True, default=host.SERVERS)
@click.option("--checkout", type=DIRECTORY, default=CHECKOUT, help="The product to test.  [default: this checkout]")
@click.option(
    "--defects", is_flag=True, help=f"Search commit {DEFECTIVE} for its known defects; fail if one is missed."
)
@click.option("--judge", "earlier", type=DIRECTORY, help="Run nothing: judge the soak that left this directory.")
def main(
    seed: int,
    minutes: float,
    only: tuple[int, ...],
    plots: tuple[str, ...],
    servers: tuple[str, ...],
    checkout: Path,
    defects: bool,
    earlier: Path | None,
) -> None:
    """Back up and restore real database servers among clients, and judge the data.

    Backups, records, logs and observations stay in build/soak/. The exit status is 1 after a violation.
    """
    if earlier:
        sys.exit(_conclude(earlier))
    (CHECKOUT / "build" / "soak").mkdir(parents=True, exist_ok=True)
    prefix = f"{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}-bank-seed-{seed}-"
    directory = Path(tempfile.mkdtemp(prefix=prefix, dir=CHECKOUT / "build" / "soak"))
    click.echo(f"seed {seed}, in {directory}")
    logging.getLogger("paramiko").setLevel(logging.CRITICAL)  # it reports the connections of killed commands
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stop the servers, as after Ctrl-C
    seen = Observations(seed, whole=not (only or plots or defects))
    with ExitStack() as stack:
        try:
            hosts = [stack.enter_context(host.running(server)) for server in servers]
        except pytest.skip.Exception as error:
            raise click.ClickException(str(error)) from error
        stack.callback(seen.save, directory / "observations.json")
        if defects:
            old = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bank-checkout-")))
            _export(DEFECTIVE, old)
            missed = [_misses(defect, target, old, directory, seen) for target in hosts for defect in DEFECTS]
            sys.exit(1 if any(missed) else 0)
        for number, planned in _chosen(seed, minutes, only, plots):
            for target in hosts:
                _play(target, checkout, directory, seen, number, planned)
        seen.complete = True
    sys.exit(_conclude(directory))


def _chosen(
    seed: int, minutes: float, only: tuple[int, ...], plots: tuple[str, ...]
) -> Iterator[tuple[int, schedule.Round]]:
    deadline = time.monotonic() + 60 * minutes
    for number, planned in enumerate(schedule.rounds(seed, plots), 1):
        if only and number > max(only):
            return
        if not only and number > len(plots or schedule.PLOTS) and time.monotonic() > deadline:
            return
        if not only or number in only:
            yield number, planned


def _play(
    target: host.Host, checkout: Path, directory: Path, seen: Observations, number: int, planned: schedule.Round
) -> None:
    played = Played(target.server, number, planned.plot)
    seen.rounds.append(played)
    Driver(target, checkout, directory / f"{number:03}-{planned.plot}-{target.server}", played).play(planned)
    violations = judge(Observations(whole=False, rounds=[played]))
    click.echo("\n  ".join([report.round_line(played), *map(report.violation_line, violations)]))


def _conclude(directory: Path) -> int:
    """Write and print the report, and return the exit status."""
    seen = Observations.load(directory / "observations.json")
    violations = judge(seen)
    ending = "" if seen.complete else " until it broke off"
    summary = [*report.counts(seen), "", *map(report.violation_line, violations)]
    summary.append(f"seed {seen.seed}: {len(violations) or 'no'} violations{ending}")
    (directory / "report.txt").write_text("\n".join([*map(report.round_line, seen.rounds), "", *summary, ""]))
    click.echo("\n".join(["", *summary, str(directory)]))
    return 1 if violations or not seen.complete else 0


def _export(commit: str, directory: Path) -> None:
    """Write the product of a commit into a directory."""
    command = ["git", "archive", commit]
    archive = subprocess.run(command, cwd=CHECKOUT, capture_output=True)
    if archive.returncode:
        raise click.ClickException(f"--defects needs a clone with commit {commit}: {archive.stderr.decode().strip()}")
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)
    # Its entry points for papermill and Jupyter must hide those of the installed package.
    options = ["-q", "--no-deps", "--no-build-isolation", "--ignore-requires-python", "--upgrade"]
    subprocess.run([sys.executable, "-m", "pip", "install", *options, "--target", directory, directory], check=True)


def _misses(defect: str, target: host.Host, checkout: Path, directory: Path, seen: Observations) -> bool:
    """Play rounds until one on this server has shown a defect, and return whether none did."""
    plot, rule = DEFECTS[defect]

    def is_found() -> bool:
        own = [played for played in seen.rounds if played.server == target.server]
        return any(violation.rule == rule for violation in judge(Observations(whole=False, rounds=own)))

    for number, planned in enumerate(itertools.islice(schedule.rounds(seen.seed, (plot,)), _TRIES), 1):
        if is_found():
            break
        _play(target, checkout, directory, seen, number, planned)
    click.echo(f"{'found' if is_found() else 'MISSED'} on {target.server}: {defect}")
    return not is_found()


if __name__ == "__main__":
    main()
