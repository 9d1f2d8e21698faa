"""`python -m tests.soak`, which `make soak` runs."""

import itertools
import logging
import signal
import sys
import time
from pathlib import Path

import click

import rehearsal

from . import report, schedule
from .cluster import Cluster
from .driver import Driver, NotReady
from .judge import judge
from .observations import Observations

CHECKOUT = Path(__file__).resolve().parents[2]
DIRECTORY = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)


@click.command()
@click.option("--seed", type=int, default=lambda: int(time.time()) % 100_000, help="[default: from the time]")
@click.option("--minutes", type=click.FloatRange(0), default=10, show_default=True, help="Time in which rounds begin.")
@click.option("--round", "only", type=click.IntRange(1), multiple=True, help="Run only this round; may be repeated.")
@click.option("--kind", type=click.Choice(["drain", "look", "move", "restore"]), help="Draw only rounds of this kind.")
@click.option("--checkout", type=DIRECTORY, default=CHECKOUT, help="The product to test.  [default: this checkout]")
@click.option("--judge", "earlier", type=DIRECTORY, help="Run nothing: judge the soak that left this directory.")
def main(
    seed: int, minutes: float, only: tuple[int, ...], kind: str | None, checkout: Path, earlier: Path | None
) -> None:
    """Run random commands and faults on the lab, and judge what an independent observer saw.

    Records, logs and observations stay in build/soak/. The exit status is 1 after a violation.
    """
    directory = earlier or _soak(seed, minutes, only, kind, checkout)
    seen = Observations.load(directory / "observations.json")
    violations = judge(seen)
    lines = [*report.timeline(seen), "", *report.counts(seen), "", *(report.violation(seen, v) for v in violations)]
    lines.append(
        f"seed {seen.seed}: {len(violations) or 'no'} violations{'' if seen.complete else ' until it broke off'}"
    )
    (directory / "report.txt").write_text("\n".join(lines) + "\n")
    click.echo("\n".join(["", *lines, str(directory)]))
    sys.exit(1 if violations or not seen.complete else 0)


def _soak(seed: int, minutes: float, only: tuple[int, ...], kind: str | None, checkout: Path) -> Path:
    lab = rehearsal.attach()
    if lab is None or tuple(node.name for node in lab.nodes) != schedule.HOSTS:
        raise click.ClickException("the soak needs a lab of three nodes: run `make lab`")
    directory = CHECKOUT / "build" / "soak" / f"{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}-seed-{seed}"
    directory.mkdir(parents=True)
    click.echo(f"seed {seed}, {minutes:g} minutes, in {directory}")
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)  # it reports each lost connection
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # heal the faults, as after Ctrl-C
    rounds = enumerate(schedule.rounds(seed, kind), 1)
    chosen = (pair for pair in itertools.islice(rounds, max(only)) if pair[0] in only) if only else rounds
    with lab:
        driver = Driver(Cluster(lab), checkout, directory, seed)
        try:
            driver.prepare()
        except NotReady as error:
            raise click.ClickException(str(error)) from error
        driver.soak(chosen, 60 * minutes)
    return directory


if __name__ == "__main__":
    main()
