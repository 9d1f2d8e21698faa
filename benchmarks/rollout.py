"""Verify all chapters on the lab, and check the same steps with Ansible: `python -m benchmarks.rollout`.

The lab must be rolled out (`make rollout`). The playbook is generated from the steps of the notebooks, so that both
tools always check the same ones. See README.md in this directory.
"""

import contextlib
import io
import re
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest import mock

import click
import nbformat
import psutil
from markupsafe import Markup

from benchmarks import lab, measure, report
from benchmarks.distance import from_afar
from benchmarks.fleet import BenchmarkError
from benchmarks.lab import Task
from benchmarks.report import Sheet
from benchmarks.tools import all_tools
from benchmarks.tracing import HostWork, traced
from rehearsal.directory import site_file
from runbook.engine.applying.fetching import script_of
from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.hosts.facts.host import batches_of
from runbook.records import journal
from runbook.run.notebooks import notebooks_in
from runbook.steps import Absent, Directory, File, Service
from runbook.views import svg

NOTEBOOKS = Path(__file__).parent.parent / "notebooks"
WIDTH, ROW = 1200, 22
COLOURS = ("#d9d9d9", "#f4a259", "#f9dc8c")


# the playbook


def steps_of_notebooks() -> list[dict[str, FactStep]]:
    """Run the code of all chapters in mode verify. Return their SSH steps in order, each by the name of its hosts."""
    steps: list[dict[str, FactStep]] = []
    plan = Hosts._probe_and_plan  # which both `apply` and `rolling` call

    def recording(hosts: Hosts, given: Any, *arguments: Any, **options: Any) -> Any:
        labelled: dict[str, dict[str, FactStep]] = defaultdict(dict)
        for host in hosts:
            for step in given(host) if callable(given) else given:
                labelled[step.label][host.name] = step
        steps.extend(labelled.values())
        return plan(hosts, given, *arguments, **options)

    parameters = {"site_file": str(site_file()), "mode": "verify"}
    with (
        tempfile.TemporaryDirectory() as directory,
        contextlib.chdir(directory),
        contextlib.redirect_stdout(io.StringIO()),
        mock.patch.object(Hosts, "_probe_and_plan", recording),
    ):
        Path("outputs").mkdir()
        for notebook in notebooks_in(NOTEBOOKS):
            names: dict[str, Any] = {}
            for cell in nbformat.read(notebook.path, 4).cells:
                if cell.cell_type == "code":
                    exec(cell.source, names)
                    names |= parameters
    return steps


def module_of(step: FactStep) -> tuple[str, dict[str, Any]]:
    """Return the module of Ansible that checks a step, and its arguments. Else `command` fetches its first facts."""
    if type(step) is File and isinstance(step.content, str) and not step.secret:
        attributes = {"mode": step.mode, "owner": step.owner, "group": step.group}
        return "copy", {"dest": step.path, "content": _literal(step.content), **attributes}
    if type(step) is Directory:
        attributes = {"mode": step.mode, "owner": step.owner, "group": step.group}
        return "file", {"path": step.path, "state": "directory", **attributes}
    if type(step) is Absent:
        return "file", {"path": step.path, "state": "absent"}
    if type(step) is Service and not step.restart_if_newer:
        state = "started" if step.running else "stopped"
        return "systemd_service", {"name": step.name, "state": state, "enabled": step.enabled}
    scripts = "".join(f"({script_of(batch)})\n" for batch in batches_of(step.needed_facts))
    return "command", {"cmd": "/bin/sh -s", "stdin": _literal(scripts)}


def _literal(text: str) -> dict[str, str]:
    """Return a text as Ansible's JSON marks one that is no template."""
    return {"__ansible_unsafe": text}


def playbook(steps: Sequence[dict[str, FactStep]]) -> tuple[list[Task], dict[str, dict[str, Any]]]:
    """Return a task for each step, which its hosts run at the same time, and the variables of each host."""
    tasks: dict[str, Task] = {}
    variables: dict[str, dict[str, Any]] = defaultdict(dict)
    for number, hosts in enumerate(steps):
        for host, step in hosts.items():
            module, arguments = module_of(step)
            name = f"{module}_{number}"
            variables[host][name] = arguments
            tasks[name] = {
                "name": step.label,
                f"ansible.builtin.{module}": {key: f"{{{{ {name}.{key} }}}}" for key in arguments},
                "when": f"{name} is defined",
                **({"check_mode": False, "changed_when": False} if module == "command" else {}),
            }
    return list(tasks.values()), variables


def by_ansible(rivals: Path, steps: Sequence[dict[str, FactStep]]) -> float:
    """Return the seconds of the playbook. Raises BenchmarkError unless it finds every step unchanged."""
    done = lab.play(rivals, lab.site(), *playbook(steps), "--check")
    if sum(map(int, re.findall(r"ok=(\d+) +changed=0 ", done.output))) != sum(map(len, steps)):
        raise BenchmarkError(f"Ansible did not find all steps in the desired state:\n{done.output[-2000:]}")
    return done.wall


# the rollout


@dataclass
class Span:
    """A rollout, a chapter or a section, with its parts. Times are seconds since the command started."""

    name: str
    start: float
    end: float = 0.0
    parts: list[Span] = field(default_factory=list)
    cpu: float = 0.0

    @property
    def seconds(self) -> float:
        return self.end - self.start

    @property
    def in_parts(self) -> float:
        return covered(self.parts)

    @property
    def overhead(self) -> float:
        """Of a rollout: the seconds in which no section of any chapter runs."""
        return self.seconds - covered(section for chapter in self.parts for section in chapter.parts)


def covered(spans: Iterable[Span]) -> float:
    """Return the seconds in which at least one of the spans runs."""
    seconds = reached = 0.0
    for span in sorted(spans, key=lambda span: span.start):
        seconds += max(0.0, span.end - max(span.start, reached))
        reached = max(reached, span.end)
    return seconds


def busy() -> float:
    """Return the CPU seconds of this machine since its start. They include those of the lab's nodes."""
    times = psutil.cpu_times()
    return float(times.user + times.nice + times.system + times.irq + times.softirq)


def by_runbook(*options: str) -> Span:
    """Verify the lab, and return the times in its journal. Raises BenchmarkError if it fails or finds drift."""
    with tempfile.TemporaryDirectory() as outputs:
        command = [str(Path(sys.executable).with_name("runbook")), "rollout", str(site_file()), "--mode", "verify"]
        command += ["--outputs", outputs, "--notebooks", str(NOTEBOOKS), *options]
        started, before = time.time(), busy()
        done = measure.execute("the rollout", command, {})
        rollout = Span("runbook rollout --mode verify", 0.0, done.wall, cpu=busy() - before)
        (path,) = Path(outputs).glob(f"*/{journal.NAME}")
        rollout.parts = chapters_of(journal.read(path), started)
    return rollout


def chapters_of(entries: Iterable[journal.Entry], started: float) -> list[Span]:
    """Return the chapters of a journal, whose entries may alternate. `started`: the command's time since 1970."""
    chapters: dict[str, Span] = {}
    for entry in entries:
        moment = datetime.fromisoformat(entry["time"]).timestamp() - started
        match entry["event"]:
            case "chapter_started":
                chapters[entry["chapter"]] = Span(f"{entry['chapter']} {entry['title']}", moment)
            case "section_started":
                chapters[entry["chapter"]].parts.append(Span(f"{entry['section']} {entry['title']}", moment))
            case "section_finished":
                chapters[entry["chapter"]].parts[-1].end = moment
            case "chapter_finished":
                chapters[entry["chapter"]].end = moment
    return list(chapters.values())


def lanes_of(chapters: Iterable[Span]) -> list[list[Span]]:
    """Distribute chapters, in the order of their start, over as few lanes as possible without an overlap."""
    lanes: list[list[Span]] = []
    for chapter in chapters:
        if free := next((lane for lane in lanes if lane[-1].end <= chapter.start), None):
            free.append(chapter)
        else:
            lanes.append([chapter])
    return lanes


def flame_chart(rollout: Span) -> Markup:
    """Return an SVG picture of the rollout over time: a row of chapters and a row of their sections for each lane."""
    scale = WIDTH / rollout.seconds

    def bar(span: Span, row: int, colour: str) -> Markup:
        left, width, title = span.start * scale, span.seconds * scale, f"{span.name}: {span.seconds:.2f} s"
        label = svg.text(left + 2, row * ROW + 15, title[: int(width / 7.5)] if width > 22 else "", fill="#000")
        return svg.group(title, svg.bar(left, row * ROW, max(width - 0.5, 0.5), ROW - 2, colour), label)

    lanes, bars = lanes_of(rollout.parts), [bar(rollout, 0, COLOURS[0])]
    for position, lane in enumerate(lanes):
        bars += [bar(chapter, 2 * position + 1, COLOURS[1]) for chapter in lane]
        bars += [bar(section, 2 * position + 2, COLOURS[2]) for chapter in lane for section in chapter.parts]
    return svg.picture("Where the time of a rollout goes", WIDTH, (2 * len(lanes) + 1) * ROW, bars)


def chapters_sheet(rollout: Span) -> Sheet:
    """Return when each chapter ran, and its seconds in its sections and between them."""
    rows = []
    for chapter in rollout.parts:
        slowest = max(chapter.parts, key=lambda section: section.seconds)
        seconds = (chapter.start, chapter.end, chapter.in_parts, chapter.seconds - chapter.in_parts)
        rows.append((chapter.name, f"{slowest.name} ({slowest.seconds:.2f})", *(f"{value:.2f}" for value in seconds)))
    columns = ("chapter", "slowest section", "start", "end", "in sections", "between sections")
    return Sheet("Seconds of the median rollout", columns, rows, names=2)


def overhead_sheet(rollouts: Mapping[str, Span]) -> Sheet:
    """Return the overhead of each rollout, and the CPU seconds that the machine spent meanwhile."""
    rows = []
    for name, rollout in rollouts.items():
        closing = rollout.end - max(chapter.end for chapter in rollout.parts)
        seconds = (rollout.seconds, rollout.overhead, rollout.parts[0].start, closing, rollout.cpu)
        rows.append((name, *(f"{value:.1f}" for value in seconds)))
    columns = ("round trip", "seconds", "overhead", "before the first", "after the last", "CPU, with the nodes")
    return Sheet("Overhead and CPU", columns, rows)


def work_sheet(node: str, work: HostWork) -> Sheet:
    """Return what one verify starts on a node."""
    counts = [("SSH executions", work.executions), ("processes", work.processes), ("programs", work.programs.total())]
    counts += [(f"… {name}", count) for name, count in work.programs.most_common(8)]
    return Sheet(f"Work of {node}", ("what is started", "count"), [(name, str(count)) for name, count in counts])


@dataclass
class Rounds:
    """The rounds of each tool on one network."""

    rollouts: list[Span] = field(default_factory=list)
    sequential: list[Span] = field(default_factory=list)
    plays: list[float] = field(default_factory=list)

    @property
    def median(self) -> Span:
        """The rollout of the median duration; of two, the slower one."""
        return sorted(self.rollouts, key=lambda rollout: rollout.seconds)[len(self.rollouts) // 2]

    def sheet(self, title: str) -> Sheet:
        """Return the seconds of the tools that ran."""
        seconds = {
            "runbook: steps, checks, tables, record": [rollout.seconds for rollout in self.rollouts],
            "runbook --sequential": [rollout.seconds for rollout in self.sequential],
            "Ansible: the steps only": self.plays,
        }
        return report.times(title, {tool: values for tool, values in seconds.items() if values})


@click.command()
@click.option("--rounds", type=click.IntRange(min=1), default=3, show_default=True)
@click.option("--ansible-rounds", type=click.IntRange(min=1), help="Run Ansible only in the first of the rounds.")
@click.option("--sequential", is_flag=True, help="Also measure rollouts with one chapter at a time.")
@click.option(
    "--rtt",
    "rtts",
    type=click.IntRange(min=0),
    multiple=True,
    default=(0, 40),
    show_default=True,
    help="Milliseconds that are added to each round trip. May be repeated.",
)
@click.option("--counts/--no-counts", default=True, help="Count executions and processes in one more rollout.")
@report.ANSIBLE
@report.RIVALS
@report.SAVE
def main(
    *,
    rounds: int,
    ansible_rounds: int | None,
    sequential: bool,
    rtts: tuple[int, ...],
    counts: bool,
    ansible: bool,
    rivals: Path,
    save: bool,
) -> None:
    """Measure a rollout that changes nothing, from the command to the closed record."""

    def compare() -> Rounds:
        measured = Rounds()
        for turn in range(rounds):
            measured.rollouts.append(by_runbook())
            if sequential:
                measured.sequential.append(by_runbook("--sequential"))
            if ansible and turn < (ansible_rounds or rounds):
                measured.plays.append(by_ansible(rivals, steps))
        return measured

    try:
        versions = all_tools(rivals)["ansible"].versions() if ansible else {}
        with lab.running() as cluster:
            steps, node = steps_of_notebooks(), cluster.nodes[0]
            work = [work_sheet(node.name, HostWork.read(traced(cluster, node, by_runbook)))] if counts else []
            networks = {rtt: from_afar(cluster, rtt / 1000, compare) if rtt else compare() for rtt in rtts}
    except BenchmarkError as error:
        raise click.ClickException(str(error)) from error
    median = networks[rtts[0]].median
    title = f"{len(median.parts)} chapters, {sum(map(len, steps))} SSH steps on {len(lab.site().hosts)} nodes"
    sheets = [
        *(measured.sheet(f"{title}, round trip {rtt} ms") for rtt, measured in networks.items()),
        *work,
        overhead_sheet({f"{rtt} ms": measured.median for rtt, measured in networks.items()}),
        chapters_sheet(median),
    ]
    heading = "A whole rollout on the lab, nothing to change"
    report.publish("rollout", heading, versions, sheets, save=save, chart=flame_chart(median))


if __name__ == "__main__":
    main()
