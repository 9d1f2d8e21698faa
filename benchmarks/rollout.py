"""Verify all chapters on the lab, and check the same steps with Ansible: `python -m benchmarks.rollout`.

The lab must be rolled out (`make rollout`). The playbook is generated from the steps of the notebooks, so that both
tools always check the same ones. See README.md in this directory.
"""

from __future__ import annotations

import contextlib
import io
import json
import re
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest import mock

import click
import nbformat

from benchmarks import lab, measure, report
from benchmarks.fleet import BenchmarkError
from benchmarks.lab import Task
from benchmarks.report import Sheet
from benchmarks.tools import all_tools
from rehearsal.directory import site_file
from runbook.records import journal
from runbook.remote.hosts import Hosts
from runbook.remote.step import Step
from runbook.rollout.notebooks import notebooks_in
from runbook.steps import Absent, Directory, File, Service
from runbook.views import svg

NOTEBOOKS = Path(__file__).parent.parent / "notebooks"
WIDTH, ROW = 1200, 22
COLOURS = ("#d9d9d9", "#f4a259", "#f9dc8c")


# the playbook


def steps_of_notebooks() -> list[dict[str, Step]]:
    """Run the code of all chapters in mode verify. Return their SSH steps in order, each by the name of its hosts."""
    steps: list[dict[str, Step]] = []
    apply = Hosts.apply

    def recording(hosts: Hosts, given: Any, *arguments: Any, **options: Any) -> Any:
        labelled: dict[str, dict[str, Step]] = defaultdict(dict)
        for host in hosts:
            for step in given(host) if callable(given) else given:
                labelled[step.label][host.name] = step
        steps.extend(labelled.values())
        return apply(hosts, given, *arguments, **options)

    parameters = {"site_file": str(site_file()), "mode": "verify"}
    with (
        tempfile.TemporaryDirectory() as directory,
        contextlib.chdir(directory),
        contextlib.redirect_stdout(io.StringIO()),
        mock.patch.object(Hosts, "apply", recording),
    ):
        Path("outputs").mkdir()
        for notebook in notebooks_in(NOTEBOOKS):
            names: dict[str, Any] = {}
            for cell in nbformat.read(notebook.path, 4).cells:
                if cell.cell_type == "code":
                    exec(cell.source, names)
                    names |= parameters
    return steps


def module_of(step: Step) -> tuple[str, dict[str, Any]]:
    """Return the module of Ansible that checks a step, and its arguments. If none does, `command` runs the probe."""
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
    return "command", {"cmd": "/bin/sh -s", "stdin": _literal(step.probe())}


def _literal(text: str) -> dict[str, str]:
    """Return a text as Ansible's JSON marks one that is no template."""
    return {"__ansible_unsafe": text}


def playbook(steps: Sequence[dict[str, Step]]) -> tuple[list[Task], dict[str, dict[str, Any]]]:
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


def by_ansible(rivals: Path, steps: Sequence[dict[str, Step]]) -> float:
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

    @property
    def seconds(self) -> float:
        return self.end - self.start

    @property
    def in_parts(self) -> float:
        return sum(part.seconds for part in self.parts)


def by_runbook() -> Span:
    """Verify the lab, and return the times in its journal. Raises BenchmarkError if it fails or finds drift."""
    with tempfile.TemporaryDirectory() as outputs:
        command = [str(Path(sys.executable).with_name("runbook")), "rollout", str(site_file()), "--mode", "verify"]
        started = time.time()
        done = measure.execute("the rollout", [*command, "--outputs", outputs, "--notebooks", str(NOTEBOOKS)], {})
        (path,) = Path(outputs).glob(f"*/{journal.NAME}")
        entries = map(json.loads, path.read_text().splitlines())
    stack = [Span("runbook rollout --mode verify", 0.0, done.wall)]
    for entry in entries:
        moment = datetime.fromisoformat(entry["time"]).timestamp() - started
        if entry["event"] in ("chapter_started", "section_started"):
            span = Span(f"{entry['section'] or entry['chapter']} {entry['title']}", moment)
            stack[-1].parts.append(span)
            stack.append(span)
        elif entry["event"] in ("chapter_finished", "section_finished"):
            stack.pop().end = moment
    return stack[0]


def flame_chart(rollout: Span) -> str:
    """Return an SVG picture of the rollout, its chapters and their sections over time. Gaps are overhead."""
    scale = WIDTH / rollout.seconds

    def bars(span: Span, depth: int) -> Iterator[str]:
        left, width, title = span.start * scale, span.seconds * scale, f"{span.name}: {span.seconds:.2f} s"
        label = svg.text(left + 2, depth * ROW + 15, title[: int(width / 7.5)] if width > 22 else "", fill="#000")
        yield svg.group(title, svg.bar(left, depth * ROW, max(width - 0.5, 0.5), ROW - 2, COLOURS[depth]), label)
        for part in span.parts:
            yield from bars(part, depth + 1)

    return svg.picture("Where the time of a rollout goes", WIDTH, len(COLOURS) * ROW, bars(rollout, 0))


def chapters_sheet(rollout: Span) -> Sheet:
    """Return the seconds of each chapter: before it (kernel, parameters), in its sections, and between them."""
    rows, previous = [], 0.0
    for chapter in rollout.parts:
        slowest = max(chapter.parts, key=lambda section: section.seconds)
        seconds = (chapter.start - previous, chapter.in_parts, chapter.seconds - chapter.in_parts)
        rows.append((chapter.name, f"{slowest.name} ({slowest.seconds:.2f})", *(f"{value:.2f}" for value in seconds)))
        previous = chapter.end
    rows.append(("exit, with the record closed", "", f"{rollout.end - previous:.2f}", "", ""))
    columns = ("chapter", "slowest section", "before it", "in sections", "between sections")
    return Sheet("Seconds of the median rollout", columns, rows, names=2)


@click.command()
@click.option("--rounds", type=click.IntRange(min=1), default=3, show_default=True)
@report.ANSIBLE
@report.RIVALS
@report.SAVE
def main(rounds: int, ansible: bool, rivals: Path, save: bool) -> None:
    """Measure a rollout that changes nothing, from the command to the closed record."""
    rollouts, plays = [], []
    try:
        versions = all_tools(rivals)["ansible"].versions() if ansible else {}
        nodes = len(lab.site().hosts)
        steps = steps_of_notebooks()
        for _ in range(rounds):
            rollouts.append(by_runbook())
            if ansible:
                plays.append(by_ansible(rivals, steps))
    except BenchmarkError as error:
        raise click.ClickException(str(error)) from error
    own = [rollout.seconds for rollout in rollouts]
    median = rollouts[own.index(statistics.median_high(own))]
    title = f"{len(median.parts)} chapters, {sum(map(len, steps))} SSH steps on {nodes} nodes, nothing to change"
    seconds = {"runbook: steps, checks, tables, record": own} | ({"Ansible: the steps only": plays} if ansible else {})
    sheets = [report.times(title, seconds), chapters_sheet(median)]
    report.publish("rollout", "A whole rollout on the lab", versions, sheets, save=save, chart=flame_chart(median))


if __name__ == "__main__":
    main()
