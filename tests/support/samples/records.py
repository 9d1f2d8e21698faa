"""Records for tests: a small one, and one with everything that a report can show, hostile values included."""

from datetime import UTC, datetime
from pathlib import Path

import nbformat
from click.testing import CliRunner, Result
from nbformat.v4 import new_code_cell, new_notebook, new_output

from runbook.cli import main
from runbook.engine.modes import Mode
from runbook.records import record
from runbook.site import Site

SITE = """
name: practice
hosts:
  - {name: node1, address: 198.51.100.11, roles: [zookeeper]}
  - {name: node2, address: 198.51.100.12, roles: [docker]}
zookeeper: {allow_even: true}
mysql: {root_password: "env:PRACTICE_SECRET"}
"""
DIFF = "--- /etc/conf\n+++ /etc/conf\n@@ -3,3 +3,3 @@\n a\n-<b>old</b>\n+<b>new</b>\n d\n"
HOSTILE = "<script>parent.document.title = 'taken over'</script>"
PIXEL = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
PICTURE = '<svg xmlns="http://www.w3.org/2000/svg" width="40" height="20"><rect width="40" height="20"/></svg>'

Event = dict[str, object]


def begin(outputs: Path, mode: Mode = Mode.APPLY, name: str | None = None) -> Path:
    """The directory of a record in which nothing has happened yet."""
    return record.begin(outputs, Site.parse(SITE, outputs / "site.yml"), mode, name)


def write(directory: Path, *events: Event) -> None:
    """Append events to the journal of a record."""
    with record.journal_of(directory) as file:
        for event in events:
            file.append(event)


def chapter(number: str, title: str, mode: Mode, outcome: str, *events: Event, **end: object) -> list[Event]:
    """The events of a chapter."""
    common: Event = {"chapter": number, "section": None, "title": title, "mode": mode}
    started: Event = {"event": "chapter_started", **common}
    return [started, *events, {"event": "chapter_finished", **common, "outcome": outcome, "seconds": 80.0, **end}]


def section(number: str, title: str, outcome: str, *events: Event, error: str | None = None) -> list[Event]:
    """The events of a section of chapter `number`."""
    place: Event = {"chapter": number.partition(".")[0], "section": number}
    end: Event = {"event": "section_finished", **place, "title": title, "outcome": outcome, "error": error}
    started: Event = {"event": "section_started", **place, "title": title}
    return [started, *({**place, **event} for event in events), {**end, "seconds": 75.0}]


def step(host: str, name: str, status: str, summary: str = "", diff: str = "") -> Event:
    """The event of a step."""
    result = {"host": host, "step": name, "status": status, "summary": summary, "diff": diff}
    return {"event": "step", **result, "seconds": 0.1}


def check(name: str, holds: bool, evidence: str, **more: object) -> Event:
    """The event of a check."""
    return {"event": "check", "name": name, "holds": holds, "evidence": evidence, "seconds": 60.0, **more}


def small(outputs: Path, *events: Event, name: str | None = None) -> Path:
    """An open record with one section, in which a file was changed and `events` followed."""
    directory = begin(outputs, name=name)
    changed = step("node1", "file /etc/conf", "changed", "content")
    write(directory, *chapter("1", "ZooKeeper", Mode.APPLY, "changed", *section("1.1", "Start", "changed", changed)))
    write(directory, *events)
    return directory


def full(outputs: Path, mode: Mode = Mode.APPLY) -> Path:
    """An open record of two chapters: one that changed things, and one that failed."""
    directory = begin(outputs, mode)
    changed = "changed" if mode is Mode.APPLY else "would change"
    outcome = "drift" if mode is Mode.VERIFY else changed
    write(directory, {"event": "note", "text": f"ann is applying {HOSTILE}"})

    versions: Event = {"event": "versions", "chapter": "1", "section": None, "host": "node1"}
    versions["versions"] = {"zookeeper": "3.4.6", "kernel": "3.10"}
    table = [{"host": "node1", "mode": "leader"}, {"host": "node2", "mode": HOSTILE}]
    events = [
        step("node2", "file /etc/conf", changed, "content differs", DIFF),
        step("node1", "file /etc/conf", changed, "content differs", DIFF),
        step("node1", f"command {HOSTILE}", "ok"),
        step("node2", f"command {HOSTILE}", "skipped"),
        check("one leader", True, "node1", hint=None, table=table),
        {"event": "gate", "name": "restart", "question": "It interrupts.", "answer": "approved", "by": "--yes"},
    ]
    began = datetime.now(UTC).isoformat()
    events = [versions, *section("1.1", "Connection string", outcome, *events)]
    write(directory, *chapter("1", "ZooKeeper", mode, outcome, *events))
    nbformat.write(_notebook(began, datetime.now(UTC).isoformat()), directory / "01_zookeeper.ipynb")

    error = f"node1: package mesos: {HOSTILE}\n  hint: look"
    events = [
        step("node1", "package mesos", "failed", "No package mesos available"),
        step("node2", "package mesos", "unreachable", "connection refused"),
        check("it runs", False, "no answer", hint="start it"),
    ]
    if mode is Mode.PLAN:
        events.append(check("one leads", False, "no answer", evaluated=False))
    events = section("2.1", "Package", "failed", *events, error=error)
    write(directory, *chapter("2", "Masters", mode, "failed", *events, reason=error))
    return directory


def _notebook(began: str, ended: str) -> nbformat.NotebookNode:
    """The executed notebook of the first chapter, whose second cell ran between these times."""

    def cell(source: str, start: str, end: str, *data: dict[str, str]) -> nbformat.NotebookNode:
        run = {"papermill": {"start_time": start, "end_time": end, "status": "completed"}}
        return new_code_cell(source, metadata=run, outputs=[new_output("display_data", output) for output in data])

    live = f'<table class="live"><tr><td>live state</td></tr></table>{HOSTILE}'
    outputs = [
        {"text/html": '<div class="runbook-result mathjax_ignore">drawn from the journal instead</div>'},
        {"text/html": f'{live}<img src="https://198.51.100.99/track.png">'},
        {"image/svg+xml": PICTURE},
        {"text/plain": "only text"},
    ]
    opening = cell("chapter.opening()", "2020-01-01T00:00:00+00:00", "2020-01-01T00:00:01+00:00", {"image/png": PIXEL})
    return new_notebook(cells=[opening, cell("chapter.write_connection_string()", began, ended, *outputs)])


def invoke(*arguments: object) -> Result:
    """Run `runbook record` with these arguments."""
    return CliRunner(env={"COLUMNS": "1000"}).invoke(main, ["record", *map(str, arguments)])
