"""Marks by which the apply of a plan recognises the files that the plan saw."""

from __future__ import annotations

from collections.abc import Iterable

from runbook.facts import Found, HostFacts, Missing
from runbook.facts.files import FileText, PathStatus
from runbook.remote.engine.step import Step
from runbook.remote.gates.limit import FileMarks, short_hash
from runbook.secrets import mask


def marks_of_step(step: Step, host: HostFacts | None, *, contents: bool = True) -> FileMarks:
    """Return the marks of the files that a step writes or watches, as far as its facts have them."""
    paths = step.touches | step.activates
    if not paths or host is None:
        return {}
    facts = [fact for fact in step.needed_facts if isinstance(fact, FileText | PathStatus) and fact.path in paths]
    return _marks(host, facts, contents)


def read_marks(host: HostFacts, paths: Iterable[str]) -> FileMarks:
    """Fetch the marks of files in one execution. Directories and unknown files are left out."""
    facts = [PathStatus(path) for path in sorted(paths)]
    host.load(facts)
    return _marks(host, facts, contents=False)


def _marks(host: HostFacts, facts: Iterable[FileText | PathStatus], contents: bool) -> FileMarks:
    """One mark has the time of a file. Another has its content, unless a secret could be guessed from that hash."""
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
