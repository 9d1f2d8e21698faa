"""Verify many simulated sites: `runbook fleet` against `xargs -P` over `runbook rollout`."""

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import chdir, contextmanager
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path

import click
import nbformat
import psutil
from nbformat.v4 import new_code_cell, new_notebook

from benchmarks import fleet as fleets
from benchmarks import report
from benchmarks.fleet import FILES, BenchmarkError, Fleet
from benchmarks.measure import execute
from benchmarks.report import Sheet
from runbook.records import index

HOSTS = 3
RUNBOOK = str(Path(sys.executable).with_name("runbook"))
ENVIRONMENT = {"PYTHONPATH": str(Path(__file__).parents[1])}
CELLS = (
    "from benchmarks.site_chapter import Agents\n\nchapter = Agents.open(site_file, mode, approve_all=approve_all)",
    "chapter.converge()",
    "chapter.finish()",
)
COLUMNS = ("tool", "sites", "s", "s per site", "÷ xargs", "command, MB", "its CPU s", "scheduler, MB", "its CPU s")


@dataclass(frozen=True)
class Timing:
    """One run. `command` and `scheduler` are the peak memory in MB and the CPU seconds of these processes alone."""

    tool: str
    sites: int
    wall: float
    command: tuple[float, float] | None = None
    scheduler: tuple[float, float] | None = None


def prepare(hosts: Fleet, count: int) -> list[str]:
    """Write the notebook and `count` parameter files, which all name the same hosts. Return the files."""
    for name in ("sites", "notebooks"):
        (hosts.directory / name).mkdir()
    parameters = new_code_cell('site_file = ""\nmode = "plan"\napprove_all = False', metadata={"tags": ["parameters"]})
    kernel = {"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}}
    notebook = new_notebook(cells=[parameters, *map(new_code_cell, CELLS)], metadata=kernel)
    nbformat.write(notebook, hosts.directory / "notebooks" / "00_agents.ipynb")
    files = [f"sites/site{number:05}.yml" for number in range(count)]
    for file in files:
        (hosts.directory / file).write_text(hosts.site_file.read_text().replace("bench\n", f"{Path(file).stem}\n", 1))
    return files


def require_verified(outputs: Path, sites: int) -> None:
    """Raise BenchmarkError unless each site has one closed record, with the outcome `ok` for all its hosts."""
    rows = [row for directory in (outputs / "sites").glob("site*") for row in index.rows(directory)]
    good = {row.site for row in rows if row.closed and row.outcome == "ok" and len(row.hosts) == HOSTS}
    if (len(rows), len(good)) != (sites, sites):
        raise BenchmarkError(f"{outputs}: {len(good)} of {sites} sites are verified, in {len(rows)} records")


def by_xargs(files: Sequence[str], parallel: int) -> Timing:
    outputs = Path(f"xargs-{len(files)}")
    rollout = f"{shlex.quote(RUNBOOK)} rollout sites/{{}}.yml --mode verify --outputs {outputs}/sites/{{}}"
    names = " ".join(Path(file).stem for file in files)
    done = execute(
        "xargs", ["sh", "-c", f"printf '%s\\n' {names} | xargs -P {parallel} -I {{}} {rollout}"], ENVIRONMENT
    )
    require_verified(outputs, len(files))
    return Timing("xargs -P over runbook rollout", len(files), done.wall)


def by_fleet(tool: str, files: Sequence[str], outputs: Path, *options: str) -> Timing:
    before = os.times()
    done = execute(tool, [RUNBOOK, "fleet", "verify", *files, "--outputs", str(outputs), *options], ENVIRONMENT)
    after = os.times()
    require_verified(outputs, len(files))
    cpu = after.children_user + after.children_system - before.children_user - before.children_system
    return Timing(tool, len(files), done.wall, (done.memory, cpu))


@contextmanager
def serving(*words: str, ready: str) -> Iterator[tuple[psutil.Process, str]]:
    """Run `runbook fleet WORDS`, and yield it with the first match of `ready` in its output."""
    command = [RUNBOOK, "fleet", *words]
    with subprocess.Popen(command, env=os.environ | ENVIRONMENT, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            if (match := next(filter(None, (re.search(ready, line) for line in process.stdout)), None)) is None:
                raise BenchmarkError(f"the {words[0]} did not start")
            yield psutil.Process(process.pid), match[0]
        finally:
            process.terminate()


def on_warm_workers(files: Sequence[str], counts: Sequence[int], parallel: int) -> Iterator[Timing]:
    """Yield a run for each number of sites, on a worker that has run one site before."""
    certify = "openssl req -x509 -newkey rsa:3072 -nodes -subj /CN=benchmark -keyout key.pem -out cert.pem"
    subprocess.run(certify.split(), check=True, capture_output=True)
    tls = ("--tls-ca", "cert.pem", "--tls-cert", "cert.pem", "--tls-key", "key.pem")
    with (
        serving("scheduler", "tls://127.0.0.1:0", *tls, ready=r"tls://\S+") as (scheduler, address),
        serving("worker", address, "--parallel", str(parallel), "--outputs", "worker", *tls, ready="has joined"),
    ):
        for number, count in enumerate((1, *counts)):
            options = ("--scheduler", address, "--store", f"store-{number}", *tls)
            before = sum(scheduler.cpu_times()[:2])
            run = by_fleet("runbook fleet, warm worker", files[:count], Path(f"warm-{number}"), *options)
            peak = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{scheduler.pid}/status").read_text())
            used = int(peak[0]) * 1024 / 1e6, sum(scheduler.cpu_times()[:2]) - before
            if number:
                yield Timing(run.tool, count, run.wall, run.command, used)


def sheet(timings: Sequence[Timing], parallel: int) -> Sheet:
    """Return the table. Each run is compared with the run of xargs that has the most sites."""
    xargs = max((timing for timing in timings if timing.tool.startswith("xargs")), key=lambda timing: timing.sites)

    def row(timing: Timing) -> tuple[str, ...]:
        each = timing.wall / timing.sites
        used = (text for pair in (timing.command, timing.scheduler) for text in _texts(pair))
        ratio = each / (xargs.wall / xargs.sites)
        return timing.tool, str(timing.sites), f"{timing.wall:.1f}", f"{each:.3f}", f"{ratio:.2f}", *used

    title = f"Sites of {HOSTS} hosts with {FILES + 2} steps each, {parallel} sites at once"
    return Sheet(title, COLUMNS, list(map(row, timings)))


def _texts(pair: tuple[float, float] | None) -> tuple[str, str]:
    return (f"{pair[0]:.0f}", f"{pair[1]:.1f}") if pair else ("", "")


@click.command()
@click.option("--sites", default="30,300", show_default=True, help="Numbers of sites.")
@click.option("--xargs-up-to", default=30, show_default=True, help="Run xargs only for so many sites, and the first.")
@click.option("--parallel", default=2 * (os.cpu_count() or 1), show_default=True, help="Sites at the same time.")
@report.SAVE
def main(sites: str, xargs_up_to: int, parallel: int, save: bool) -> None:
    """Measure the time per site, and what the scheduler and the command need."""
    counts = sorted(map(int, sites.split(",")))
    with fleets.start(HOSTS) as hosts, chdir(hosts.directory):
        hosts.fill()
        files = prepare(hosts, counts[-1])
        timings = [by_xargs(files[:count], parallel) for count in counts if count <= max(xargs_up_to, counts[0])]
        local = by_fleet("runbook fleet, no scheduler", files[: counts[0]], Path("local"), "--parallel", str(parallel))
        timings += [Timing(local.tool, local.sites, local.wall), *on_warm_workers(files, counts, parallel)]
    versions = {"distributed": version("distributed")}
    report.publish("many-sites", "Many sites", versions, [sheet(timings, parallel)], save=save)


if __name__ == "__main__":
    main()
