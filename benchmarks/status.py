"""Time `runbook status` on the lab, well and in trouble: `python -m benchmarks.status`.

It is compared with `runbook --help`, which only starts the command. Each trouble is undone afterwards.
"""

import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path

import click

from benchmarks import lab, report
from benchmarks.fleet import BenchmarkError
from rehearsal import Lab
from runbook._util.concurrency import poll

RUNBOOK = str(Path(sys.executable).with_name("runbook"))
RECOVERY = 300.0
"""Seconds within which the lab must be well again."""

_STOP_SLAVE, _START_SLAVE = "systemctl stop mesos-slave", "systemctl start mesos-slave"
_SIGNAL_DOCKER = "systemctl kill --kill-who=main -s {} docker"


@contextmanager
def broken(cluster: Lab, plant: str, undo: str) -> Iterator[None]:
    """Run one script on the last node before the block, and another after it."""
    if (output := cluster.exec(cluster.nodes[-1], plant)).status:
        raise BenchmarkError(f"`{plant}` failed: {output.stderr}")
    try:
        yield
    finally:
        cluster.exec(cluster.nodes[-1], undo)


@contextmanager
def frozen(cluster: Lab) -> Iterator[None]:
    """Freeze the last node: it accepts connections, and answers nothing."""
    container = cluster.engine.client.containers.get(cluster.nodes[-1].container)
    container.pause()
    try:
        yield
    finally:
        container.unpause()


def run(*words: str) -> subprocess.CompletedProcess[str]:
    """Run `runbook` with these arguments."""
    return subprocess.run([RUNBOOK, *words], capture_output=True, text=True, check=False)


def seconds(expected: str, *words: str) -> float:
    """Return how long a command takes. Raises BenchmarkError unless it prints `expected`."""
    started = time.monotonic()
    done = run(*words)
    elapsed = time.monotonic() - started
    if expected not in done.stdout:
        raise BenchmarkError(f"runbook {words[0]} did not print {expected!r}:\n{done.stdout}{done.stderr}")
    return elapsed


@click.command()
@click.option("--rounds", type=click.IntRange(1), default=3, show_default=True, help="Runs of each trouble.")
@report.SAVE
def main(rounds: int, save: bool) -> None:
    """Measure how long an operator waits for the state of the lab, and for the cause of a trouble."""
    cluster, status = lab.running(), ("status", str(lab.site().file))
    times: dict[str, list[float]] = {"runbook --help": [], "status, all is well": []}
    for _ in range(3 * rounds):
        times["runbook --help"].append(seconds("Usage", "--help"))
        times["status, all is well"].append(seconds(": ok\n", *status))
    hang, resume = f"{_SIGNAL_DOCKER.format('STOP')}; {_STOP_SLAVE}", f"{_SIGNAL_DOCKER.format('CONT')}; {_START_SLAVE}"
    troubles: dict[str, tuple[str, Callable[[], AbstractContextManager[None]]]] = {
        "a slave is stopped": ("[daemon.stopped]", partial(broken, cluster, _STOP_SLAVE, _START_SLAVE)),
        "and its Docker hangs": ("[daemon.suspended]", partial(broken, cluster, hang, resume)),
        "a host hangs": ("[host.unreachable]", partial(frozen, cluster)),
    }
    for name, (cause, trouble) in troubles.items():
        with trouble():
            poll(lambda: run(*status).returncode, seconds=RECOVERY)
            times[f"status, {name}"] = [seconds(cause, *status) for _ in range(rounds)]
        if not poll(lambda: run(*status).returncode == 0, seconds=RECOVERY):
            raise BenchmarkError(f"the lab has not recovered from this: {name}")
    report.publish(
        "status",
        "The state of the lab, and the cause of a trouble",
        {},
        [report.times("runbook status", times)],
        save=save,
    )


if __name__ == "__main__":
    main()
