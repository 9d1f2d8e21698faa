"""The field `failure` of the event `section_finished`: the parts of the error that ended the section."""

from collections.abc import Iterable, Sequence
from dataclasses import asdict

from runbook.engine.modes import Status
from runbook.engine.undone import ROLLBACK
from runbook.errors import RunbookError
from runbook.records.journal import Entry
from runbook.records.section_history import SectionHistory
from runbook.site import Site
from runbook.site.suspects import suspects
from runbook.views.excerpts import evidence
from runbook.views.findings import Finding, Findings


def failure_parts(error: Exception, site: Site, sections: Sequence[SectionHistory]) -> Entry:
    """Return a section's error as journal fields: message, hint, gate, host states, logs, findings, parameters."""
    if not isinstance(error, RunbookError):
        return {"message": f"{type(error).__name__}: {error}".removesuffix(": ")}
    parts = error.parts
    passages = list(parts.recorded)
    findings: list[Entry] = []
    diagnosis = parts.diagnosis or getattr(error, "result", None)
    if isinstance(diagnosis, Findings):
        passages.insert(0, str(diagnosis))
        findings = list(map(_convert_finding, diagnosis))
    optional = {
        "hint": error.hint,
        "gate": parts.gate,
        "is_way_on": parts.is_way_on,
        "state": [{"host": host, "text": text} for host, text in parts.state],
        "logs": [{"host": host, "text": text} for host, text in parts.logs],
        "findings": findings,
        "parameters": _find_suspected_parameters(error, site, sections),
    }
    return {
        "message": _remove_passages(error.message, passages),
        **{name: value for name, value in optional.items() if value},
    }


def _convert_finding(finding: Finding) -> Entry:
    """Return a finding as a JSON row, with the chapter that its command applies, if any."""
    row = {**asdict(finding), "involves": list(finding.involves)}
    if finding.offered_chapter:
        row["offered_chapter"] = finding.offered_chapter
    return row


def _remove_passages(message: str, passages: Iterable[str]) -> str:
    """Return `message` without the first occurrence of each passage, empty lines and a trailing colon."""
    for passage in passages:
        message = message.replace(passage, "", 1)
    return "\n".join(filter(None, message.split("\n"))).removesuffix(": ")


def _find_suspected_parameters(error: RunbookError, site: Site, sections: Sequence[SectionHistory]) -> list[Entry]:
    """Return the parameters that may have caused an error: those it mentions, and changed ones if it has logs."""
    failed = [step for step in sections[-1].steps if step.status == Status.FAILED]
    logs = error.parts.logs
    hosts = {step.host for step in failed} | {host for host, _ in logs}
    apps = {word for step in failed for word in step.step.split() if word.startswith("/")}
    changed = [step for section in sections for step in section.steps if step.status == Status.CHANGED]
    steps = [step for step in (*changed, *failed) if step.host in hosts]
    diffs = [step.attempted or step.diff for step in steps if not step.step.startswith(ROLLBACK)]
    texts = [evidence(step.output) or step.summary for step in failed]
    texts += [evidence(log) for _, log in logs]
    candidates = suspects(site, hosts | apps, filter(None, diffs), "\n".join(dict.fromkeys(texts)))
    return [asdict(suspect) for suspect in candidates if suspect.mentioned or logs]
