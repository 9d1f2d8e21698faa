"""Compare the findings of one section with those of the last check, and with the warnings that the site accepts.

A finding is followed by its id, its subject and each of its items. What the next check needs is a `SectionMemory`,
which the record stores. A section that does not reach its end stores none, so the next check reads an earlier one.
"""

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

import msgspec

from runbook._util.hashing import sha256
from runbook.secrets import mask
from runbook.site.schema import AcceptedWarning
from runbook.views.findings import ComparedFinding, Finding, News, Severity

CLEAR_GROWTH = 1.5
"""The factor by which the measure of a finding must grow to be worse."""

_RANK = {Severity.NOTE: 0, Severity.UNKNOWN: 1, Severity.WARNING: 2, Severity.PROBLEM: 3}
_EVENTS = re.compile(r".*\.new-errors|host\.rebooted|host\.process-crashed|app\.orphan-container")
"""The ids of one-off events. Their times and ids tell one from another."""
_EXACT = re.compile(r"version\.\w+-differs?|master\.replicas?-\w+|mysql\.recovery-left-on")
"""The ids whose numbers are versions, addresses or levels. These do not vary while the trouble stays the same."""
_UNACCEPTABLE = {
    "zookeeper.data-gone": "lost data cannot be accepted",
    "zookeeper.no-data-directory": "lost data cannot be accepted",
    "zookeeper.data-damaged": "damaged data cannot be accepted",
    "backup.losses-unreadable": "it cannot be accepted, because it hides every further loss",
}
"""The warnings that no entry accepts, with the refusal. ZooKeeper's are warnings only while the member serves."""
_COUNTED = re.compile(r"(\d (?:[a-z]+ )??[a-z]+)s\b")
"""A plural after its number: `2 backups` is the same item as `1 backup`."""
_VARYING = re.compile(r"\S*\d\S*(?: (?:[kMGT]i?B|bytes?|seconds?|minutes?|hours?|days?|min|[shd])\b)?")
"""A word with a digit, such as a time, an id or a count, and its unit."""


class Sighting(msgspec.Struct, frozen=True):
    """One item of a finding. `since`: when it was first found. `measure`: its value when it was last reported."""

    id: str
    subject: str
    item: str
    title: str
    severity: Severity
    measure: float | None
    last_measure: float | None
    since: float
    is_accepted: bool = False


class SectionMemory(msgspec.Struct, frozen=True):
    """What a section passes to the next check: its items, and by acceptance the measure of each covered item."""

    sightings: list[Sighting] = []
    accepted: dict[str, dict[str, float | None]] = {}


@dataclass(frozen=True)
class SectionReading:
    """The findings of a section, with the rules for comparing them with the last check.

    counts: whether a finding raises the alarm unless it is accepted.
    is_unseen: whether a finding with this id and subject may have been missed.
    hiding: the warnings that explain a problem, other than a planned one.
    """

    findings: Sequence[Finding]
    counts: Callable[[Finding], bool]
    is_unseen: Callable[[str, str], bool]
    hiding: Collection[Finding] = ()


class SectionComparison:
    """The findings of a section, the titles of those that are `gone`, and the next `memory`.

    Alarms come first, because a record keeps only the first rows. Among alarms and among the others, news come first.
    """

    def __init__(
        self, reading: SectionReading, earlier: SectionMemory, entries: Sequence[AcceptedWarning], now: float
    ) -> None:
        self._reading = reading
        self._entries = entries
        self._now = now
        self._earlier = {(seen.id, seen.subject, seen.item): seen for seen in earlier.sightings}
        self._sightings: dict[tuple[str, str, str], Sighting] = {}
        self._accepted = self._resolve_acceptances(earlier)
        compared = map(self._compare_finding, reading.findings)
        self.findings = sorted(compared, key=lambda finding: (not finding.raises_alarm, not finding.is_news))
        missing = [seen for key, seen in self._earlier.items() if key not in self._sightings]
        unseen = [seen for seen in missing if reading.is_unseen(seen.id, seen.subject)]
        self.memory = SectionMemory([*self._sightings.values(), *unseen], self._accepted)
        remaining = {(seen.id, seen.subject) for seen in self.memory.sightings}
        gone = [seen for seen in missing if (seen.id, seen.subject) not in remaining and seen.severity.is_alarming]
        self.gone = tuple(dict.fromkeys(seen.title for seen in gone))

    def _resolve_acceptances(self, earlier: SectionMemory) -> dict[str, dict[str, float | None]]:
        """Return the items and measures of each acceptance: as stored, else of the last check, else today's."""
        before: dict[tuple[str, str], dict[str, float | None]] = {}
        for seen in earlier.sightings:
            if seen.severity is Severity.WARNING:
                before.setdefault((seen.id, seen.subject), {})[seen.item] = seen.last_measure
        today: dict[tuple[str, str], dict[str, float | None]] = {}
        for finding in self._reading.findings:
            if finding.severity is Severity.WARNING:
                items = dict.fromkeys(_hash_items(finding), finding.measure)
                today.setdefault((finding.id, finding.subject), {}).update(items)
        accepted = {}
        for entry in self._entries:
            for subject in entry.subjects:
                name = _build_acceptance_key(entry, subject)
                key = entry.id, subject
                if covered := earlier.accepted.get(name) or before.get(key) or today.get(key):
                    accepted[name] = covered
        return accepted

    def _compare_finding(self, finding: Finding) -> ComparedFinding:
        """Return a finding marked as new, worse, back, still there or accepted. Store its items in `_sightings`."""
        if finding.severity is Severity.OK:
            return ComparedFinding(**vars(finding))
        is_accepted, remark = self._judge_acceptance(finding)
        keys = [(finding.id, finding.subject, item) for item in _hash_items(finding)]
        earlier = [self._earlier[key] for key in keys if key in self._earlier]
        if is_accepted:
            news = News.ACCEPTED
        elif len(earlier) < len(keys):
            news = News.NEW
        elif any(_is_worse(finding, seen) for seen in earlier):
            news = News.WORSE
        elif any(seen.is_accepted for seen in earlier):
            news = News.BACK
        else:
            news = News.STILL_THERE
        for key in keys:
            self._store_sighting(key, finding, news)
        return ComparedFinding(
            **vars(finding),
            news=news,
            age=self._now - min((seen.since for seen in earlier), default=self._now),
            remark=remark,
            raises_alarm=not is_accepted and self._reading.counts(finding),
            is_acceptable=not is_accepted and not self._explain_unacceptable(finding),
        )

    def _store_sighting(self, key: tuple[str, str, str], finding: Finding, news: News) -> None:
        """Store one item in `_sightings`, with the time of its first sighting and the measure last reported as news."""
        since, reported = self._now, finding.measure
        if seen := self._earlier.get(key):
            since = seen.since
            if news is News.STILL_THERE:  # slow growth adds up
                reported = seen.measure
        is_accepted = news is News.ACCEPTED
        title = mask(finding.title)
        self._sightings[key] = Sighting(*key, title, finding.severity, reported, finding.measure, since, is_accepted)

    def _judge_acceptance(self, finding: Finding) -> tuple[bool, str]:
        """Return (True, the entry's reason) if a finding is accepted, else (False, why its entry fails, or "")."""
        today = datetime.fromtimestamp(self._now, UTC).date()
        remark = ""
        for entry in self._entries:
            if entry.id != finding.id or finding.subject not in entry.subjects or finding.severity is Severity.NOTE:
                continue
            if refusal := self._explain_unacceptable(finding):
                return False, refusal
            covered = self._accepted.get(_build_acceptance_key(entry, finding.subject), {})
            items = _hash_items(finding)
            if entry.until and entry.until < today:
                remark = f"it was accepted until {entry.until}"
            elif not covered.keys() >= set(items):
                remark = "the accepted warning did not include this item"
            elif any(_has_grown(finding.measure, covered[item]) for item in items):
                remark = "it is worse than when it was accepted"
            else:
                return True, entry.reason
        return False, remark

    def _explain_unacceptable(self, finding: Finding) -> str:
        """Return why a finding cannot be accepted; empty if it can."""
        if finding.severity is Severity.PROBLEM:
            return "a problem cannot be accepted"
        if finding.severity is not Severity.WARNING:
            return "only a warning can be accepted"
        if finding in self._reading.hiding:
            return "it explains a problem, which cannot be accepted"
        return _UNACCEPTABLE.get(finding.id, "")


def name_items(finding: Finding) -> tuple[str, ...]:
    """Return the items or events of a finding. If its rule names none, its wording stands for its item."""
    if finding.items:
        return finding.items
    if _EVENTS.fullmatch(finding.id):
        return (finding.evidence,)
    wording = finding.evidence.partition("\n")[0]
    if not _EXACT.fullmatch(finding.id):
        wording = _VARYING.sub("", _COUNTED.sub(r"\1", wording))
    return (" ".join([finding.cause, *wording.split()]),)


def _hash_items(finding: Finding) -> list[str]:
    return [_hash_text(item) for item in name_items(finding)]


def may_hide(doubts: Iterable[Finding], subject: str) -> bool:
    """Return whether one of the failures in `doubts` may have hidden a finding about `subject`."""
    return any(not subject or doubt.subject in ("", subject) for doubt in doubts)


def _build_acceptance_key(entry: AcceptedWarning, subject: str) -> str:
    """Return the key of an acceptance. A new reason or date gives a new key, so the warning is accepted afresh."""
    return _hash_text(repr((entry.id, subject, entry.reason, str(entry.until))))


def _hash_text(text: str) -> str:
    return sha256(text.encode(errors="replace"))[:12]


def _is_worse(finding: Finding, seen: Sighting) -> bool:
    return _RANK[finding.severity] > _RANK[seen.severity] or _has_grown(finding.measure, seen.measure)


def _has_grown(measure: float | None, earlier: float | None) -> bool:
    if measure is None or earlier is None:
        return False
    return measure > earlier and measure >= CLEAR_GROWTH * earlier
