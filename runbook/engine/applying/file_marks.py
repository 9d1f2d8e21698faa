"""Compute *marks*: hashes of file states, by which the apply of a plan detects edits since that plan."""

from collections.abc import Iterable

from runbook.engine.gates.limit import LISTING, FileMarks, short_hash
from runbook.engine.restartable import as_daemon
from runbook.engine.step import FactStep
from runbook.errors import RunbookError
from runbook.hosts.facts import Found, HostFacts, Missing
from runbook.hosts.facts.files import DirectoryEntries, FileText, PathStatus
from runbook.secrets import mask


def marks_of_step(step: FactStep, host: HostFacts | None, *, contents: bool = True) -> FileMarks:
    """Return the marks of the files that a step writes or watches, and of all that its running daemon would read. This
    may fetch facts from the host.
    """
    if host is None:
        return {}
    paths = step.touches | step.activates
    facts = [fact for fact in step.needed_facts if isinstance(fact, FileText | PathStatus) and fact.path in paths]
    return {**_read_daemon_marks(step, host), **_compute_marks(host, facts, contents)}


def _read_daemon_marks(step: FactStep, host: HostFacts) -> FileMarks:
    """Fetch the marks of the files that a restart would load, and their list; empty if the step is no daemon."""
    daemon = as_daemon(step)
    try:
        paths = daemon.files_at_restart(host) if daemon else ()
    except RunbookError:  # the step cannot plan a restart either
        return {}
    if not paths:
        return {}
    marks = read_marks(
        host, _expand_directories(host, _expand_directories(host, paths))
    )  # a flag may be a directory of values
    existing = {path: mark for path, mark in marks.items() if mark != ["absent"]}
    return {**existing, f"{LISTING}{step.label}": list(existing)}


def _expand_directories(host: HostFacts, paths: Iterable[str]) -> set[str]:
    """Return the paths, and the entries of the directories among them, which are fetched from the host."""
    statuses = [PathStatus(path) for path in paths]
    host.load(statuses)
    found = (answer.value for fact in statuses if isinstance(answer := host[fact], Found))
    listings = [DirectoryEntries(file.path) for file in found if file.kind == "directory"]
    host.load(listings)
    entries = (file for listing in listings if isinstance(listed := host[listing], Found) for file in listed.value)
    return {*(fact.path for fact in statuses), *(file.path for file in entries)}


def read_marks(host: HostFacts, paths: Iterable[str]) -> FileMarks:
    """Fetch the marks of files in one execution. Directories and unknown files are left out."""
    facts = [PathStatus(path) for path in sorted(paths) if path.startswith("/")]
    host.load(facts)
    return _compute_marks(host, facts, contents=False)


def _compute_marks(host: HostFacts, facts: Iterable[FileText | PathStatus], contents: bool) -> FileMarks:
    """Return for each file a hash of its mode, owner and time, or `absent`. With `contents`, add a hash of its text,
    unless that has a secret. Directories and unknown files are left out.
    """
    marks: dict[str, list[str]] = {}
    for fact in facts:
        match host[fact]:
            case Missing():
                marks[fact.path] = ["absent"]
            case Found(file) if file.kind != "directory":
                attributes = f"{file.kind} {file.mode:o} {file.uid} {file.gid}"
                marks.setdefault(fact.path, []).append(short_hash(f"{attributes} {file.modified}"))
                if contents and file.content is not None:
                    text = file.content.decode(errors="backslashreplace")
                    if mask(text) == text:
                        marks[fact.path].append(short_hash(f"{attributes}\n{text}"))
    return marks
