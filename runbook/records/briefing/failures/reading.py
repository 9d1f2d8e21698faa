"""Find the failures in a record: one for each occurrence."""

import re
import textwrap
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import takewhile

from runbook._util.numbering import is_chapter_number
from runbook._util.wording import chapter_name
from runbook.engine import outcomes
from runbook.engine.modes import Mode, Status
from runbook.engine.outcomes import Outcome
from runbook.engine.typed_events import CheckEvent, StepEvent
from runbook.errors import HINT, RERUN, RUN_AGAIN
from runbook.records import upgrade
from runbook.records.briefing.failures.failure import Failure
from runbook.records.briefing.shown import ShownRecord
from runbook.records.changes import Result
from runbook.records.history import NO_END, ChapterHistory
from runbook.records.section_history import SectionHistory
from runbook.views.excerpts import SHORT, evidence
from runbook.views.findings import DEAD_HOST_ID, Finding, Severity
from runbook.views.next_action import NextAction

_CELL = re.compile(r"^cell \d+ \(.*?\): ")
"""How older records begin the reason why a chapter died."""


def failures_of(record: ShownRecord) -> Iterator[Failure]:
    """Yield the failures of the chapters in their order, then why the rollout was stopped, if it was."""
    history = record.history
    for chapter in history.chapters:
        if chapter.outcome.is_failure:
            yield from read_chapter_failures(record, chapter)
    for reason in dict.fromkeys(filter(None, [history.interruption, history.stopped])):
        yield _parse_error_text(reason)


def read_chapter_failures(record: ShownRecord, chapter: ChapterHistory) -> Iterator[Failure]:
    for section in chapter.counted:
        yield from read_section_failures(record, chapter, section)
    yield from _read_chapter_ending(record, chapter)


def _parse_error_text(text: str) -> Failure:
    """Split an error's text into a Failure's message and hint. A text with several hints stays one message."""
    if text.count(HINT) != 1:
        return Failure(text)
    message, _, hint = text.partition(HINT)
    return Failure(message, _drop_generic_hint(hint))


def _drop_generic_hint(hint: str | None) -> str:
    """Return a hint, or "" if it only advises another run: the briefing ends with that command."""
    if hint in (RERUN, RUN_AGAIN):
        return ""
    return hint or ""


def _name_place(chapter: ChapterHistory, section: SectionHistory | None = None) -> str:
    """Return `section N` for a numbered section of a chapter, else the section's title, else the chapter's name."""
    if section is not None and section.number and is_chapter_number(chapter.number):
        return f"section {section.number}"
    if section is not None and section.title:
        return section.title
    return chapter_name(chapter.number, chapter.title)


def _read_chapter_ending(record: ShownRecord, chapter: ChapterHistory) -> Iterator[Failure]:
    """Yield a failure with the reason why a chapter was cut short, unless a section's error states it."""
    stopped = record.history.stopped
    cut_short_sections = [section for section in chapter.counted if section.outcome is Outcome.DIED]
    reason = _CELL.sub("", chapter.reason or "")
    if any(reason == section.error for section in chapter.counted):
        reason = ""
    if stopped and reason == NO_END:
        reason = stopped
    if cut_short_sections:
        reason = reason.removeprefix(f"section {cut_short_sections[-1].number}: ") or "stopped before its end"
    if reason:
        failure = _parse_error_text(reason)
        failure.places = [_name_place(chapter, section) for section in cut_short_sections] or [_name_place(chapter)]
        yield failure


def read_section_failures(record: ShownRecord, chapter: ChapterHistory, section: SectionHistory) -> list[Failure]:
    """Return a section's failures, from its steps, checks, error and findings, each with its place."""
    failures = list(_read_event_failures(section, set(record.history.hosts)))
    if section.outcome is Outcome.FAILED and (error := _build_error_failure(section, failures)):
        failures.append(error)
    if not failures:
        return []
    _attach_error_parts(section, failures)
    section_place = _name_place(chapter, section)
    if any(change.result is not Result.ROLLED_BACK for change in record.changes):  # otherwise that holds for all
        failures[-1].state += _list_unchanged_hosts(chapter, section, set(record.history.hosts))
    for failure in failures:
        failure.places = [section_place]
        if not chapter.traits.names_blamed_hosts:
            failure.is_of_old_format = True
            failure.blamed = upgrade.find_blamed(failure, record.history.hosts)
    findings = _read_diagnosis(record, chapter, section)
    sequels = []
    if not record.verbose and _has_only_earlier_causes(record, chapter, findings):
        sequels = [failure for failure in failures if _may_be_sequel(failure, record.history.hosts)]
    failures = _add_related_findings(
        record, [failure for failure in failures if failure not in sequels], findings, section_place
    )
    if sequels:
        failures[-1].sequels += [name for failure in sequels for name in (*failure.claims, *failure.steps)]
    return failures


def _read_event_failures(section: SectionHistory, hosts: Collection[str]) -> Iterator[Failure]:
    """Yield a failure for each failed step and check, unless the section's error already quotes it."""
    error_texts = [item["text"] for item in section.failure.get("state", ())]
    if section.error and not section.failure:
        error_texts = [section.error]
    for event in section.results:
        if outcomes.of_event(event, section.mode) is not Outcome.FAILED:
            continue
        text = event.text or "failed"
        may_be_quoted = not section.failure or "rollback" in event.name
        if may_be_quoted and any(text in longer for longer in error_texts):
            continue
        if isinstance(event, StepEvent):
            yield _build_step_failure(event, text, section)
        else:
            yield from _build_check_failures(event, text, hosts)


def _build_step_failure(step: StepEvent, text: str, section: SectionHistory) -> Failure:
    """Return the failure of a step whose summary is `text`. A long output moves from the message to `logs`."""
    if section.error and section.failure.get("message"):  # a step of an API raises its own error, with findings
        text = text.replace(section.error, section.failure["message"])
    failure = _parse_error_text(text)
    failure.hosts = [step.host]
    failure.steps = [step.step]
    failure.blamed = frozenset(step.blamed)
    failure.is_unanswered = step.status == Status.UNREACHABLE
    if log := _get_long_output(step):
        failure.message = failure.message.replace(f": {log}", " failed")
        failure.logs = [log]
    return failure


def _get_long_output(step: StepEvent) -> str:
    """Return the output of a step's script if it is too long for a message; otherwise ""."""
    output: str = step.output
    return output if len(output.splitlines()) > SHORT else ""


def _build_check_failures(check: CheckEvent, text: str, hosts: Collection[str]) -> Iterator[Failure]:
    """Yield a failure for each host if the evidence is a list of `HOST: PROBLEM`, and otherwise one."""
    hint = check.hint or ""
    blamed = frozenset(check.blamed)
    of_check = partial(Failure, hint=hint, keeps_hint=check.keeps_hint)
    clauses = [clause.partition(": ") for clause in text.split("; ")]
    if all(host in hosts for host, _, _ in clauses):
        for host, _, problem in clauses:
            yield of_check(problem, hosts=[host], claims=[check.name], blamed=blamed & {host})
    else:
        yield of_check(text, claims=[check.name], blamed=blamed)


def _build_error_failure(section: SectionHistory, failures: Sequence[Failure]) -> Failure | None:
    """Return a failure for a section's error or refused gate; None if `failures` already state it."""
    parts = section.failure
    message = parts.get("message", "")
    if refused := [gate for gate in section.gates if gate.name == parts.get("gate")]:
        return Failure(f"gate '{parts['gate']}' was not approved\n{message}".strip(), gate=refused[-1])
    first_line, _, output = message.partition("\n")
    if output and (same := [failure for failure in failures if failure.message == first_line]):
        same[0].logs.append(textwrap.dedent(output))  # the step has the first line, and its error what was printed
        return None
    if message and not any(message in failure.message for failure in failures):
        return Failure(message)
    if not failures or (section.error and not parts):
        return _parse_error_text(section.error or "failed")
    return None


def _attach_error_parts(section: SectionHistory, failures: Sequence[Failure]) -> None:
    """Add each log of the error to the failure on its host, and its state, parameters and hint to the last one."""
    parts, last = section.failure, failures[-1]
    for log in parts.get("logs", ()):
        failure = next((failure for failure in failures if log["host"] in failure.hosts), last)
        if not parts.get("is_way_on"):
            failure.hosts = failure.hosts or [log["host"]]
        failure.logs.append(log["text"])
        if parts.get("state") and not parts.get("is_way_on") and _drop_generic_hint(parts.get("hint")):
            failure.hint = ""  # a rollback has overtaken the hint of the symptom
    logs = set(filter(None, map(_get_long_output, section.steps)))
    for item in parts.get("state", ()):
        text = item["text"]
        for log in logs:
            text = text.replace(log, evidence(log))
        last.state.append((item["host"], text))
    last.is_way_on = parts.get("is_way_on", False)
    last.parameters += parts.get("parameters", ())
    last.error_hints.append(_drop_generic_hint(parts.get("hint")))


def _list_unchanged_hosts(chapter: ChapterHistory, section: SectionHistory, hosts: set[str]) -> list[tuple[str, str]]:
    """Return (host, state text) for each host that an apply skipped, and on which the chapter began no change."""
    if section.mode is not Mode.APPLY:
        return []
    skipped = {step.host for step in section.steps if step.status == Status.SKIPPED}
    touched = {item["host"] for item in section.failure.get("state", ())}
    for run in chapter.sections:
        touched |= run.begun
        touched |= {step.host for step in run.steps if step.status == Status.CHANGED}
        if not section.failure:  # the oldest records do not show when a change began
            touched |= {step.host for step in run.steps if step.status in (Status.FAILED, Status.UNREACHABLE)}
    return [(host, "not changed by this section") for host in sorted((skipped & hosts) - touched)]


def _read_diagnosis(record: ShownRecord, chapter: ChapterHistory, section: SectionHistory) -> list[Finding]:
    """Return the findings that diagnose a section's error, and those that a verify made for the whole chapter."""
    rows = list(section.failure.get("findings", ()))
    for result in record.history.results:
        if (result["chapter"], result["title"]) == (chapter.number, "Causes"):
            rows += result["rows"]
    findings, names = [], {address: name for name, address in record.addresses.items() if address}
    for row in rows:
        finding = replace(Finding.from_row(row), involves=tuple(row.get("involves", ())))
        finding = replace(finding, subject=names.get(finding.subject, finding.subject))
        offered = row.get("offered_chapter")
        is_other_host = record.history.traits.states_way_on and record.history.request.get("hosts")
        if section.mode is Mode.APPLY and offered == chapter.number and not is_other_host:  # the way on does the same
            finding = replace(finding, command="")
        findings.append(finding)
    return findings


def _has_only_earlier_causes(record: ShownRecord, chapter: ChapterHistory, findings: Sequence[Finding]) -> bool:
    """Return whether a verify has found problems for a chapter, and all of them for an earlier one too."""
    earlier = {run.number for run in takewhile(lambda run: run is not chapter, record.history.chapters)}
    known = {
        (row.get("id"), row["subject"])
        for result in record.history.results
        if result["title"] == "Causes" and result["chapter"] in earlier
        for row in result["rows"]
    }
    problems = {(finding.id, finding.subject) for finding in findings if finding.severity == Severity.PROBLEM}
    return bool(problems) and problems <= known


def _may_be_sequel(failure: Failure, hosts: Collection[str]) -> bool:
    """Return whether a failure is that of a check or step which concerns a service as a whole, and no single host."""
    return bool(failure.claims or failure.steps) and not failure.logs and set(hosts).isdisjoint(failure.hosts)


def _add_related_findings(
    record: ShownRecord, failures: list[Failure], findings: Sequence[Finding], place: str
) -> list[Failure]:
    """Return the failures and the related findings. In a verify, a finding absorbs the checks that blame its host."""
    if record.verbose:
        return [*failures, *(_build_finding_failure(finding, finding.evidence) for finding in findings)]
    hosts = set(record.history.hosts)
    problems = [finding for finding in findings if _is_related(finding, failures, hosts)]
    causes = [_build_finding_failure(finding, finding.evidence.partition("\n")[0]) for finding in problems]
    for cause in causes:
        cause.found_in = [place]
        if hosts.intersection(cause.hosts) and _blames_parameter(failures):
            cause.action = NextAction()  # it would edit the host, which the next apply undoes
    by_host = {host: cause for cause in reversed(causes) for host in cause.hosts}
    remaining = []
    for failure in failures:
        blamed = failure.blamed
        if record.history.mode is Mode.VERIFY and failure.claims and blamed and blamed <= by_host.keys():
            for host in blamed:
                by_host[host].absorb(Failure("", places=failure.places, claims=failure.claims))
        else:
            remaining.append(failure)
    return [*remaining, *causes]


def _blames_parameter(failures: Sequence[Failure]) -> bool:
    return any(parameter["mentioned"] for failure in failures for parameter in failure.parameters)


def _is_related(finding: Finding, failures: Sequence[Failure], hosts: set[str]) -> bool:
    """Return whether a problem may explain the failures: it is not about other hosts, and repeats no shown log."""
    if finding.severity != Severity.PROBLEM:
        return False
    finding_hosts = hosts & {finding.subject, *finding.involves}
    if _blames_parameter(failures) or any(failure.is_way_on for failure in failures):
        shown = filter(None, (evidence(*failure.logs) for failure in failures))
        if any(line in finding.evidence for line in shown):
            return False
    failed = hosts & {host for failure in failures for host in failure.hosts}
    is_local = all(failure.steps or failure.logs for failure in failures)  # another check may fail because of any host
    return not (is_local and failed and finding_hosts) or bool(failed & finding_hosts)


def _build_finding_failure(finding: Finding, shown: str) -> Failure:
    message = finding.cause if finding.severity == Severity.PROBLEM else f"{finding.severity}: {finding.cause}"
    subjects = [finding.subject] if finding.subject else []
    is_dead_host = finding.id == DEAD_HOST_ID
    return Failure(message, hosts=subjects, evidence=shown, action=finding.next_action, is_dead_host=is_dead_host)
