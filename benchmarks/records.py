"""Time the commands that read all records: `python -m benchmarks.records [RECORDS] [--like RECORD]`.

The records are copies of one, each with its own name, journal chain, statements and link to the record before it. All
times are CPU seconds; those of commands include their imports.
"""

import json
import os
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from itertools import cycle
from pathlib import Path

import click
import msgspec

from benchmarks import report
from benchmarks.fleet import BenchmarkError
from benchmarks.report import Sheet
from runbook._util.hashing import sha256
from runbook.engine.modes import Mode
from runbook.records import closing, files, index, journal, record, record_json, statement
from runbook.records.journal import Entry
from runbook.records.record import RECORD, SEAL
from runbook.signing.envelope import Envelope
from runbook.site import Site

SITE = Path(__file__).parent.parent / "parameters" / "production.yml"
"""Only the parameters are recorded: no host is contacted."""
CHAPTERS, SECTIONS, STEPS, CHECKS = 9, 13, 4, 1
"""The made-up rollout: chapters, sections of each, and steps and checks of each section."""
NOTEBOOK = 75_000
"""Bytes of output in each of its notebooks."""
RUNBOOK = str(Path(sys.executable).with_name("runbook"))


def made_up(outputs: Path) -> Path:
    """Write and return the record of a `verify` with the size of one on the lab."""
    directory = record.begin(outputs, Site.load(SITE), Mode.VERIFY)
    with record.journal_of(directory) as file:
        for number in range(CHAPTERS):
            for event in _events(str(number)):
                file.append({"chapter": str(number), **event})
            cell = {"id": "text", "cell_type": "markdown", "metadata": {}, "source": "x" * NOTEBOOK}
            notebook = {"nbformat": 4, "nbformat_minor": 5, "metadata": {}, "cells": [cell]}
            (directory / f"{number:02}_chapter.ipynb").write_text(json.dumps(notebook))
    closing.close(directory)
    return directory


def _events(chapter: str) -> Iterator[Entry]:
    yield {"event": "chapter_started", "section": None, "title": f"Chapter {chapter}", "mode": Mode.VERIFY}
    for number in range(SECTIONS):
        at = {"section": f"{chapter}.{number + 1}"}
        yield {"event": "section_started", **at, "title": "Configure the service", "call": "0123456789ab"}
        for step in range(STEPS):
            where = {"host": f"node{step % 3 + 1}", "step": f"/etc/service/conf/setting-{step // 3}"}
            yield {"event": "step", **at, "seconds": 0.123, **where, "status": "ok", "summary": "", "diff": ""}
        for _ in range(CHECKS):
            claim = {"name": "every member answers on its client port", "evidence": "3 of 3 members answered in time"}
            yield {"event": "check", **at, **claim, "holds": True, "evaluated": True, "seconds": 0.123}
        yield {"event": "section_finished", **at, "outcome": "ok", "error": None, "drift": None, "seconds": 0.456}
    yield {"event": "chapter_finished", "section": None, "outcome": "ok", "seconds": 4.56, "not_run": []}


def multiply(originals: Sequence[Path], outputs: Path, count: int) -> None:
    """Fill `outputs` with a chain of `count` intact records like the `originals` in turn, and write their index.

    Notebooks and reports are hard links, to save disk space: they are still read once for each record.
    """
    read = {}
    for original in set(originals):
        shared = {*files.names(original)} - {journal.NAME, RECORD, SEAL, *statement.STATEMENTS}
        read[original] = journal.read(original / journal.NAME), {name: files.digest(original / name) for name in shared}
    previous = None
    for number, original in zip(range(count), cycle(originals)):
        (first, *rest), hashes = read[original]
        began = datetime(2020, 1, 1, tzinfo=UTC) + timedelta(hours=number)
        directory = outputs / f"{began:%Y%m%dT%H%M%SZ}-{first['site']}-{number:06x}"
        for name in hashes:
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            os.link(original / name, directory / name)
        entries = [first | {"record": directory.name}, *rest]
        text = _chained(entries)
        history = record.history_from(directory, entries)
        data = record_json.derive(history, text, {**hashes, journal.NAME: sha256(text)}, previous)
        envelopes = {name: Envelope(payload).serialize() for name, payload in statement.derive(data).items()}
        for name, content in {journal.NAME: text, SEAL: record_json.seal(data), **envelopes, RECORD: data}.items():
            (directory / name).write_bytes(content)
        envelope = sha256(envelopes[statement.PROVENANCE])
        previous = {"record": directory.name, "sha256": sha256(data), "envelope": envelope}
    index.write(outputs)


def _chained(entries: Sequence[Entry]) -> bytes:
    lines, before = [], journal.GENESIS
    for entry in entries:
        lines.append(json.dumps(entry | {"prev": before}, ensure_ascii=False).encode())
        before = sha256(lines[-1])
    return b"\n".join([*lines, b""])


def cpu(command: Sequence[str], directory: Path, expected: str, times: int) -> float:
    """Run a command in a directory, and return its CPU seconds with those of its children.

    Raises BenchmarkError if it fails, or its output does not contain `expected` so many `times`.
    """
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if done.returncode or done.stdout.count(expected) != times:
        message = f"{' '.join(command)}: status {done.returncode}, expected {times} times {expected!r}"
        raise BenchmarkError(f"{message}\n{(done.stdout + done.stderr)[-2000:]}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def record_nothing(outputs: Path) -> float:
    """Return the CPU seconds, in this process, of what each rollout does with the directory of records."""
    site = Site.load(SITE)
    started = time.process_time()
    list(closing.close_dead(outputs, site))
    directory = record.begin(outputs, site, Mode.VERIFY)
    closing.close(directory)
    seconds = time.process_time() - started
    shutil.rmtree(directory)
    return seconds


def each_file(name: str, *command: str) -> list[str]:
    """Return a command line that passes all files of records whose name matches a pattern to a command."""
    return ["find", "outputs", "-mindepth", "2", "-type", "f", "-name", name, "-exec", *command, "{}", "+"]


def measure(place: Path, count: int, files_each: int) -> dict[str, dict[str, float]]:
    """Run each command once on the records in `place/outputs`. Return the CPU seconds by subject and command."""
    outputs = place / "outputs"
    page = (outputs / index.INDEX).read_bytes()
    fields = "[.record, .mode, .outcome, .changed, .failed, .checks, .operator] | @tsv"
    listing = {
        "jq over each record.json": cpu(each_file(RECORD, "jq", "-r", fields), place, "\n", count),
        "runbook record list": cpu([RUNBOOK, "record", "list"], place, "\n", count + 1),
        "runbook record list --json": cpu([RUNBOOK, "record", "list", "--json"], place, '"closed": true', count),
    }
    (outputs / index.INDEX).unlink()
    listing["runbook record list, without index.html"] = cpu([RUNBOOK, "record", "list"], place, "\n", count + 1)
    (outputs / index.INDEX).write_bytes(page)
    verifying = {
        "sha256sum of the same files": cpu(each_file("*", "sha256sum"), place, "\n", count * files_each),
        "runbook record verify": cpu([RUNBOOK, "record", "verify"], place, ": intact", count),
    }
    recording = {
        "in an empty directory": record_nothing(place / "empty"),
        "beside the records": record_nothing(outputs),
    }
    return {"List": listing, "Verify": verifying, "Begin and close a record without chapters": recording}


def sheet(title: str, rounds: Sequence[Mapping[str, float]]) -> Sheet:
    """Compare the median of each command with that of the first."""
    seconds = {command: [measured[command] for measured in rounds] for command in rounds[0]}
    medians = [statistics.median(values) for values in seconds.values()]
    rows = [
        (command, f"{median:.3f}", f"{min(values):.3f} to {max(values):.3f}", f"{median / medians[0]:.2f}")
        for (command, values), median in zip(seconds.items(), medians, strict=True)
    ]
    return Sheet(title, ("command", "CPU seconds", "from, to", "÷ first row"), rows)


@click.command()
@click.argument("count", metavar="[RECORDS]", type=click.IntRange(min=1), default=1_000)
@click.option(
    "--like",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Copy this closed record of one attempt, instead of a made-up one.",
)
@click.option("--rounds", type=click.IntRange(min=1), default=3, show_default=True)
@report.SAVE
def main(count: int, like: Path | None, rounds: int, save: bool) -> None:
    """Measure `runbook record list` against jq, `record verify` against sha256sum, and the cost to a rollout."""
    if shutil.which("jq") is None:
        raise click.ClickException("jq is not installed")
    with tempfile.TemporaryDirectory(prefix="runbook-records-") as name:
        place = Path(name)
        original = shutil.copytree(like, place / "original") if like else made_up(place / "original")
        sizes = [(original / name).stat().st_size for name in files.names(original)]
        lines = len(journal.read(original / journal.NAME))
        multiply([original], place / "outputs", count)
        record_nothing(place / "empty")  # imports modules and compiles templates, which is not to be timed
        measured = [measure(place, count, len(sizes)) for _ in range(rounds)]
    size = f"{len(sizes)} files, {sum(sizes) / 1e6:.1f} MB and {lines} journal lines"
    facts = {
        "records": f"{count} copies of a {'real' if like else 'made-up'} record with {size}",
        "rounds": str(rounds),
        "msgspec": msgspec.__version__,
        "jq": _version("jq"),
        "sha256sum": _version("sha256sum"),
    }
    sheets = [sheet(f"{subject}, {count} records", [each[subject] for each in measured]) for subject in measured[0]]
    report.publish("records", "Many records", facts, sheets, save=save)


def _version(program: str) -> str:
    return subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout.splitlines()[0]


if __name__ == "__main__":
    main()
