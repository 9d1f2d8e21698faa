"""Decide which findings are unproven because a request got no answer (a *gap*), and which gaps to report instead."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from runbook._util.wording import first
from runbook.cluster.causes.areas import NEEDS_IN_PLACE, Area
from runbook.cluster.causes.cause import Basis, Kind, KnownCause
from runbook.cluster.causes.gaps import Contacts, Gap, Obstacle
from runbook.cluster.causes.roots import PlacedFinding
from runbook.errors import RunbookError, ServiceError
from runbook.secrets import mask
from runbook.views.findings import NO_ACCESS_ID, Finding, Severity

NO_ACCESS = KnownCause(
    NO_ACCESS_ID,
    "access from this machine failed",
    hint="{hint}",
    source="what could not be asked neither proves nor excludes a cause",
    kind=Kind.SYMPTOM,
    severity=Severity.UNKNOWN,
)


@dataclass(frozen=True)
class RuleFinding:
    """A finding as its rule has yielded it, with the requests of that rule."""

    placed: PlacedFinding
    basis: Basis
    contacts: Contacts


class Doubts:
    """The unanswered requests (gaps) of all rules that have run. A gap is *open* if no observed fault explains it."""

    def __init__(self, contacts: Contacts, findings: Sequence[RuleFinding]) -> None:
        """Work out which hosts are dead, which faults were observed, and which gaps remain open."""
        self._heard = {host for _, host in contacts.answered}
        self._logged_in = {host for area, host in contacts.answered if area is Area.HOST}
        self._failed_logins = {gap.host: gap.obstacle for gap in contacts.gaps if gap.area is Area.HOST and gap.host}
        silent = {item.placed.finding.subject for item in findings if item.basis is Basis.SILENCE}
        self._dead = silent - self._heard if self._does_silence_prove_outage() else set()
        faults = [item.placed for item in findings if _is_seen_fault(item)]
        self._troubled = {(fault.area, fault.finding.subject) for fault in faults}
        self._broken = {(fault.area, fault.finding.subject) for fault in faults if fault.kind is Kind.ROOT}
        self._open = set(filter(self._is_open, contacts.gaps))

    @property
    def without_login(self) -> set[str]:
        """The hosts that could not be read."""
        return set(self._failed_logins)

    def allows(self, item: RuleFinding) -> bool:
        """Return whether a finding holds whatever the missing answers would have been."""
        finding, area, kind = item.placed.finding, item.placed.area, item.placed.kind
        if item.basis is Basis.SILENCE:
            return finding.subject in self._dead
        if any(_only_restates_gap(item.placed, gap) for gap in item.contacts.gaps & self._open):
            return False
        if finding.subject or item.basis is Basis.ANSWER or kind in (Kind.ROOT, Kind.RISK):
            return True
        return all(self._is_down(gap) for gap in item.contacts.gaps if gap.area is area)

    def covers(self, error: Exception, contacts: Contacts) -> bool:
        """Return whether a rule's error needs no finding, because a reported gap or a dead host explains it."""
        if not isinstance(error, RunbookError):
            return False
        gaps = [gap for gap in contacts.gaps if gap in self._open or gap.host in self._dead]
        if isinstance(error, ServiceError):
            unasked = {gap.area for gap in gaps} - {area for area, _ in contacts.answered}
            if unasked:
                return True
        return any(gap.message == error.message for gap in gaps)

    def failed_access(self) -> list[Finding]:
        """Return one finding per hint for failed logins, tunnels and credentials, SSH first."""
        by_hint: dict[str, list[Gap]] = {}
        for gap in filter(_is_access_failure, self._sort_open_gaps()):
            by_hint.setdefault(gap.hint, []).append(gap)
        return [_build_no_access_finding(gaps) for gaps in by_hint.values()]

    def silent_services(self) -> Iterator[PlacedFinding]:
        """Yield a finding for each service with silent daemons, unless SSH to their host fails in the same way."""
        silent = [
            gap for gap in self._sort_open_gaps() if not _is_access_failure(gap) and not self._fails_like_login(gap)
        ]
        for area in Area:
            if gaps := [gap for gap in silent if gap.area is area]:
                yield PlacedFinding(
                    _build_no_access_finding([_drop_advice_to_start(gap) for gap in gaps]), area, NO_ACCESS.kind
                )

    def _sort_open_gaps(self) -> list[Gap]:
        return sorted(self._open, key=lambda gap: (not gap.host, list(Area).index(gap.area), gap.host, gap.message))

    def _does_silence_prove_outage(self) -> bool:
        """Return False if several hosts were tried and all are silent: then this machine is probably cut off."""
        if self._logged_in or len(self._failed_logins) <= 1:
            return True
        return set(self._failed_logins.values()) != {Obstacle.SILENCE}

    def _is_cut_off(self, host: str) -> bool:
        """Return whether neither a login nor any daemon of a host has answered."""
        return host not in self._heard and host in self._failed_logins

    def _fails_like_login(self, gap: Gap) -> bool:
        """Return whether nothing on the gap's host answers, and SSH to it meets the same obstacle."""
        return self._is_cut_off(gap.host) and self._failed_logins[gap.host] is gap.obstacle

    def _is_open(self, gap: Gap) -> bool:
        """Return whether a gap must be reported, because neither a dead host nor an observed fault explains it."""
        if gap.area is Area.HOST:
            return gap.host not in self._dead
        if self._is_down(gap):
            return False
        if gap.obstacle is not Obstacle.BARRED:
            return self._troubled.isdisjoint((area, gap.host) for area in (gap.area, *NEEDS_IN_PLACE[gap.area]))
        return True

    def _is_down(self, gap: Gap) -> bool:
        """Return whether the daemon behind a gap is down for all: dead host, closed port, or a root cause on it."""
        if gap.host in self._dead:
            return bool(self._heard)
        if gap.obstacle is Obstacle.CLOSED_PORT:
            return not self._is_cut_off(gap.host)
        return gap.obstacle is not Obstacle.BARRED and (gap.area, gap.host) in self._broken


def _is_seen_fault(item: RuleFinding) -> bool:
    """Return whether a finding is a problem that was observed, and is more than a symptom or a host's silence."""
    is_cause = item.placed.kind < Kind.SYMPTOM and item.basis is not Basis.SILENCE
    return is_cause and item.placed.finding.severity is Severity.PROBLEM


def _is_access_failure(gap: Gap) -> bool:
    """Return whether a request failed at SSH, a tunnel or credentials, rather than at the daemon."""
    return gap.area is Area.HOST or gap.obstacle is Obstacle.BARRED


def _only_restates_gap(placed: PlacedFinding, gap: Gap) -> bool:
    """Return whether a finding only presents a failed request as a trouble of the cluster."""
    if placed.kind is not Kind.SYMPTOM and not _is_access_failure(gap):
        return False
    return mask(gap.message) in placed.finding.evidence


def _drop_advice_to_start(gap: Gap) -> Gap:
    """Return `gap` with a hint that advises no start unless it is a silence: the daemon may be running."""
    if gap.obstacle is Obstacle.SILENCE:
        return gap
    return replace(gap, hint="check on the host whether the daemon runs: a firewall may be rejecting this machine")


def _build_no_access_finding(gaps: Sequence[Gap]) -> Finding:
    hosts = list(dict.fromkeys(gap.host for gap in gaps if gap.host))
    targets = dict.fromkeys("SSH" if gap.area is Area.HOST else gap.area for gap in gaps if gap.host)
    cause = NO_ACCESS.cause
    if targets:
        cause += f" ({', '.join(targets)})"
    if len(hosts) == 1:
        finding = NO_ACCESS.finding(hosts[0], gaps[0].message, hint=gaps[0].hint)
    else:
        evidence = gaps[0].message
        if hosts:
            evidence += f"; likewise {first(hosts[1:], 4)}"
        finding = NO_ACCESS.finding("", evidence, involves=hosts, hint=gaps[0].hint)
    return replace(finding, cause=cause)
