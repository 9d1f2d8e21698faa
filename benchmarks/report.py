"""Show measurements as tables in the terminal, and save them with machine and versions as a page of results/."""

import os
import platform
import statistics
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import click
from rich.console import Console
from rich.table import Table

from benchmarks.measure import Kind, Run

CORE = "runbook"
KINDS: tuple[Kind, Kind] = ("first", "again")
RESULTS = Path(__file__).parent / "results"
SAVE = click.option("--save/--no-save", default=True, help="Rewrite the page in benchmarks/results/.")
RIVALS = click.option(
    "--rivals", type=click.Path(path_type=Path, resolve_path=True), default=".venv-bench", help="Their environment."
)
ANSIBLE = click.option("--ansible/--no-ansible", default=True, help="Compare with Ansible.")


@dataclass(frozen=True)
class Sheet:
    """A table of texts. The first `names` columns are left-aligned, the others hold numbers."""

    title: str
    columns: Sequence[str]
    rows: Sequence[Sequence[str]]
    names: int = 1

    def __rich__(self) -> Table:
        table = Table(title=self.title, title_justify="left")
        for index, column in enumerate(self.columns):
            table.add_column(column, justify="left" if index < self.names else "right")
        for row in self.rows:
            table.add_row(*row)
        return table

    def markdown(self) -> str:
        """Return the table as GitHub-flavoured Markdown."""
        head = [list(self.columns), [*["---"] * self.names, *["---:"] * (len(self.columns) - self.names)]]
        lines = [f"| {' | '.join(row)} |" for row in [*head, *self.rows]]
        return "\n".join([f"## {self.title}", "", *lines, ""])


def select(runs: Iterable[Run], tool: str, hosts: int, kind: Kind) -> list[Run]:
    """Return the runs of one tool, number of hosts and kind."""
    return [run for run in runs if (run.tool, run.hosts, run.kind) == (tool, hosts, kind)]


def wall(runs: Sequence[Run]) -> float:
    """Return the median of the elapsed seconds."""
    return statistics.median(run.wall for run in runs)


def comparison(runs: Sequence[Run], hosts: int) -> Sheet:
    """Compare all tools on `hosts` hosts, by the medians of their second runs."""
    core = select(runs, CORE, hosts, "again")
    rows = []
    for tool in dict.fromkeys(run.tool for run in runs if run.hosts == hosts):
        first, again = (select(runs, tool, hosts, kind) for kind in KINDS)
        rows.append(
            (
                tool,
                str(len(again)),
                f"{wall(first):.2f}" if first else "",
                f"{wall(again):.2f}",
                f"{min(run.wall for run in again):.2f} to {max(run.wall for run in again):.2f}",
                f"{wall(again) / wall(core):.2f}" if core else "",
                f"{statistics.median(run.client for run in again):.2f}",
                f"{statistics.median(run.served for run in again):.2f}",
                f"{statistics.median(run.others for run in again):.1f}",
            )
        )
    measures = ("rounds", "first", "again", "from, to", f"÷ {CORE}", "client", "hosts", "others")
    return Sheet(f"{hosts} hosts", ("tool", *measures), rows)


def times(title: str, seconds: Mapping[str, Sequence[float]]) -> Sheet:
    """Compare the medians of the seconds that each tool took with that of the first tool."""
    medians = [statistics.median(values) for values in seconds.values()]
    rows = [
        (
            tool,
            str(len(values)),
            f"{median:.1f}",
            f"{min(values):.1f} to {max(values):.1f}",
            f"{median / medians[0]:.2f}",
        )
        for (tool, values), median in zip(seconds.items(), medians, strict=True)
    ]
    return Sheet(title, ("tool", "rounds", "seconds", "from, to", "÷ first row"), rows)


def growth(runs: Sequence[Run]) -> Sheet:
    """Return time, client CPU and peak memory by number of hosts, and the cost of each additional host."""
    measures = {"wall": ("s", "ms"), "client": ("s of client CPU", "ms"), "memory": ("MB", "kB")}
    rows = []
    for tool in dict.fromkeys(run.tool for run in runs):
        for field, (unit, thousandth) in measures.items():
            medians = _medians(runs, tool, field)
            costs = _per_host(medians).values()
            rows += [
                (f"{tool}, {unit}", *(f"{value:.2f}" for value in medians.values())),
                (f"… {thousandth} per additional host", "", *(f"{1000 * cost:.1f}" for cost in costs)),
            ]
    title = "Cost per host, nothing to change (separate rounds)"
    return Sheet(title, ("hosts", *map(str, sorted({run.hosts for run in runs}))), rows)


def _medians(runs: Sequence[Run], tool: str, field: str) -> dict[int, float]:
    """Return the median of a field of the second runs, by number of hosts."""
    counts = sorted({run.hosts for run in runs if run.tool == tool})
    return {n: statistics.median(getattr(run, field) for run in select(runs, tool, n, "again")) for n in counts}


def _per_host(medians: Mapping[int, float]) -> dict[int, float]:
    """Return the excess over the run with the fewest hosts, per additional host."""
    fewest = min(medians, default=0)
    return {count: (value - medians[fewest]) / (count - fewest) for count, value in medians.items() if count > fewest}


def machine(versions: Mapping[str, str]) -> dict[str, str]:
    """Describe the machine, and the versions of what was measured."""
    names = (line.partition(":") for line in Path("/proc/cpuinfo").read_text().splitlines())
    cpu = next((value.strip() for name, _, value in names if name.strip() == "model name"), platform.machine())
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    release = platform.freedesktop_os_release()
    ssh = subprocess.run(["ssh", "-V"], capture_output=True, text=True).stderr.strip()
    commit = subprocess.run(["git", "rev-parse", "--short", "HEAD"], capture_output=True, text=True, cwd=RESULTS).stdout
    return {
        "date": f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC",
        "commit": commit.strip() or "unknown",
        "processor": f"{cpu}, {os.cpu_count()} cores, shared by the clients and the hosts",
        "memory": f"{memory:.0f} GiB",
        "system": f"{release['PRETTY_NAME']}, Linux {platform.release()}",
        "Python": platform.python_version(),
        "ssh": ssh,
        **versions,
    }


def page(title: str, facts: Mapping[str, str], sheets: Iterable[Sheet], failures: Sequence[str]) -> str:
    """Return the whole page as Markdown."""
    lines = [
        f"# {title}",
        "",
        *(f"- {name}: {value}" for name, value in facts.items()),
        "",
        *(sheet.markdown() for sheet in sheets),
    ]
    if failures:
        lines += ["## Failed runs (not counted)", "", *(f"- {text}" for text in failures), ""]
    return "\n".join(lines)


def publish(
    subject: str,
    title: str,
    versions: Mapping[str, str],
    sheets: Sequence[Sheet],
    failures: Sequence[str] = (),
    *,
    save: bool,
    chart: str = "",
) -> None:
    """Print the results, and with `save` rewrite results/SUBJECT.md. `chart` is an SVG picture for its end."""
    console = Console()
    for part in (*sheets, *failures):
        console.print(part, markup=False)
    if not save:
        return
    path = RESULTS / f"{subject}.md"
    text = page(title, machine(versions), sheets, [failure.splitlines()[0] for failure in failures])
    if chart:
        path.with_suffix(".svg").write_text(chart)
        text += f"\n![Where the time goes]({subject}.svg)\n"
    path.write_text(text)
    console.print(f"saved {path}")
