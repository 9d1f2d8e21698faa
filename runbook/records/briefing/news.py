"""The part of the briefing that lists a check's findings compared with the last check's, new ones first."""

import json
import re
from collections.abc import Iterator, Sequence

import humanize

from runbook._util.wording import first
from runbook.records.briefing import findings
from runbook.records.briefing.shown import ShownRecord
from runbook.records.journal import Entry
from runbook.views.findings import ComparedFinding, Finding, News, Severity, by_cause
from runbook.views.lines import Line, paragraphs, plain
from runbook.views.tables import WIDEST

_ALARMS_SHOWN = 10
"""Maximum number of new findings of one cause that raise the alarm and are shown with their evidence."""
_PLAIN_WORD = re.compile(r"(?!(?:true|false|null|yes|no|on|off|y|n)$)[a-z/][\w./-]*", re.ASCII | re.IGNORECASE)
"""A string that needs no quotes in YAML."""


def read_results(record: ShownRecord) -> list[Entry]:
    """Return the last result of each section that has compared its findings."""
    return list({result["section"]: result for result in record.history.results if "gone" in result}.values())


def lines(record: ShownRecord) -> list[Line]:
    """Return new and worse findings in detail, a line for each other cause, and entries for `accepted_warnings`."""
    results = read_results(record)
    compared = _read_findings(results)
    groups = _group_findings([finding for finding in compared if record.verbose or finding.news is not News.ACCEPTED])
    shown = list(_format_groups(record, groups))
    accepted = by_cause(finding for finding in compared if finding.news is News.ACCEPTED)
    if accepted and not record.verbose:
        shown.append(Line(f"accepted: {'; '.join(_name_briefly(record, group) for group in accepted)}", style="dim"))
    if gone := [title for result in results for title in result["gone"]]:
        shown.append(Line(f"gone: {first(gone, len(gone) if record.verbose else 5)}", style="dim"))
    if more := sum(result.get("more", 0) for result in results):
        shown.append(Line(f"and {more:,} more: see the report of the record"))
    if not record.verbose and any(group[0].severity is not Severity.OK for group in groups):
        shown.append(findings.point_to_verbose(record))
    return paragraphs(shown, _offer_entries(record, compared, results[-1]["margin"]))


def headlines(record: ShownRecord) -> list[str]:
    """Return a line for each new or worse cause that raises the alarm; without any, for each known one that does."""
    groups = _group_findings([finding for finding in _read_findings(read_results(record)) if finding.raises_alarm])
    texts = []
    for group in [group for group in groups if group[0].is_news] or groups:
        evidence = group[0].evidence.partition("\n")[0]
        parts = [group[0].news, findings.name_subjects(record, group), group[0].cause, evidence]
        texts += plain([Line(" ".join(": ".join(filter(None, parts)).split()), literal=True)], WIDEST)
    return texts


def _read_findings(results: Sequence[Entry]) -> list[ComparedFinding]:
    return [ComparedFinding.from_row(row) for result in results for row in result["rows"]]


def _group_findings(compared: Sequence[ComparedFinding]) -> list[list[ComparedFinding]]:
    """Group findings by cause and news, and sort them: new, then known, each alarms first; then notes and accepted."""

    def place(finding: ComparedFinding) -> tuple[bool, ...]:
        is_accepted = finding.news is News.ACCEPTED
        return is_accepted, not finding.severity.is_alarming, not finding.is_news, not finding.raises_alarm

    groups: dict[tuple[object, ...], list[ComparedFinding]] = {}
    for position, group in enumerate(by_cause(compared)):
        for finding in group:
            groups.setdefault((position, finding.news, finding.raises_alarm), []).append(finding)
    return sorted(groups.values(), key=lambda group: place(group[0]))


def _format_groups(record: ShownRecord, groups: Sequence[Sequence[ComparedFinding]]) -> Iterator[Line]:
    """Yield the lines of each group. A new finding that raises no alarm gets details only while there is room."""
    rows = 0
    for group in groups:
        finding = group[0]
        entry = [findings.heading(record, group, _format_news_label(group))]
        if record.verbose:
            entry += _format_details(record, group, len(group))
        elif finding.is_news and finding.raises_alarm:
            entry += _format_details(record, group, _ALARMS_SHOWN)
        elif finding.is_news or finding.severity is Severity.NOTE:
            whole = [*entry, *_format_details(record, group, findings.SHOWN[finding.severity])]
            if rows + len(plain(whole, WIDEST)) <= findings.ROWS:
                entry = whole
        rows += len(plain(entry, WIDEST))
        yield from entry


def _format_news_label(group: Sequence[ComparedFinding]) -> str:
    """Return `new`, `worse`, `back`, `accepted`, or `for AGE` for known findings; "" for notes and what is ok."""
    finding = group[0]
    if finding.news is None or not finding.severity.is_alarming:
        return ""
    if finding.news is News.STILL_THERE:
        return f"for {humanize.naturaldelta(_round_age(max(item.age for item in group)), months=False)}"
    return finding.news


def _round_age(seconds: float) -> float:
    """Round an age from 0.9 days on to whole days, so that a check that starts a minute early loses no day."""
    day = 86400
    if seconds < 0.9 * day:
        return seconds
    return round(seconds / day) * day


def _format_details(record: ShownRecord, group: Sequence[ComparedFinding], most: int) -> list[Line]:
    remarks = dict.fromkeys(finding.remark for finding in group if finding.remark)
    return [*findings.details(record, group, most), *(Line(f"accepted_warnings: {remark}", 1) for remark in remarks)]


def _name_briefly(record: ShownRecord, group: Sequence[Finding]) -> str:
    """Return the id of these findings, followed by their subjects in parentheses if they have any."""
    if subjects := findings.name_subjects(record, group):
        return f"{group[0].id} ({subjects})"
    return group[0].id


def _offer_entries(record: ShownRecord, compared: Sequence[ComparedFinding], margin: str | None) -> Iterator[Line]:
    """Yield YAML lines to paste into `accepted_warnings`. Known warnings without an alarm need `--verbose`."""
    subjects: dict[str, list[str]] = {}
    for finding in compared:
        if finding.is_acceptable and (finding.raises_alarm or finding.is_news or record.verbose):
            subjects.setdefault(finding.id, []).append(finding.subject)
    if not subjects:
        return
    if margin is None:
        yield Line(f"To accept a warning until it gets worse, add its line to {record.site_argument}:", style="dim")
        yield Line("accepted_warnings:", literal=True)
        margin = "  "
    else:
        yield Line(f"To accept a warning, add its line to accepted_warnings in {record.site_argument}:", style="dim")
    # A reason that differs from an earlier entry's is a new acceptance.
    reason = _quote_for_yaml(f"see {record.directory.name}")
    for finding_id, names in subjects.items():
        words = [_quote_for_yaml(name) for name in dict.fromkeys(names)]
        subject = words[0]
        if len(words) > 1:
            subject = f"[{', '.join(words)}]"
        yield Line(f"{margin}- {{id: {finding_id}, subject: {subject}, reason: {reason}}}", literal=True)


def _quote_for_yaml(text: str) -> str:
    """Return a string as a YAML scalar: unchanged if it is a plain word, otherwise in double quotes."""
    if _PLAIN_WORD.fullmatch(text):
        return text
    return json.dumps(text, ensure_ascii=False)
