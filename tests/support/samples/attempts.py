"""The attempts of a record that is continued after a failure."""

from pathlib import Path

from runbook.engine.modes import Mode
from runbook.records import attempts, closing, files, journal, record
from tests.support.samples.records import Event, chapter, section, step, write

INPUTS: dict[str, object] = {"site_file": "site.yml", "options": {"chapters": None}, "sources": {"site.yml": "0"}}
NOTEBOOK = "01_zookeeper.ipynb"


def run(directory: Path, second: str, *, outcome: str = "") -> None:
    """A run of chapter 1 in which section 1.1 changes something unless it did, and 1.2 ends as `second`."""
    first: list[Event] = []
    if not any(entry["event"] == "step" for entry in journal.read(directory / journal.NAME)):
        first = section("1.1", "Write", "changed", step("node1", "file /etc/conf", "changed", "content"))
    last = section("1.2", "Start", second, step("node2", "service", second, "exit status 1" * (second == "failed")))
    write(directory, *chapter("1", "ZooKeeper", Mode.APPLY, outcome or second, *first, *last))
    files.replace(directory / NOTEBOOK, b'{"cells": [], "metadata": {}, "nbformat": 4, "nbformat_minor": 5}')


def again(directory: Path, second: str = "ok", outcome: str = "changed") -> None:
    """Continue a record, and close it."""
    closing.reopen(directory, INPUTS)
    attempts.move(directory, NOTEBOOK, len(record.history_of(directory).attempts) - 1)
    run(directory, second, outcome=outcome)
    closing.close(directory)
