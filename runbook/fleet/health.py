"""Read a cluster's health: for `fleet check` and `fleet status`, and before and after a change."""

from collections.abc import Mapping

from runbook._util.concurrency import poll
from runbook.fleet.results import SiteResult
from runbook.overview import preflight
from runbook.overview.parts import PartStatus
from runbook.overview.status import ClusterStatus
from runbook.site import Site
from runbook.views.findings import Severity

SETTLING = 90.0
"""Seconds in which a cluster must work as well as before a change: a leader is elected, or an app deployed.

After an election, Marathon knows the health of no task until the next check, which is 60 s later by default."""
_RANKS: Mapping[str, int] = {Severity.OK: 0, Severity.WARNING: 1, Severity.UNKNOWN: 2, Severity.PROBLEM: 2}


def status(site: Site) -> SiteResult:
    """Query the cluster as `runbook status` does, and return the result for the site. Raises SecretError."""
    result = ClusterStatus.ask(site)
    ill = [part for part in result.parts if part.is_unwell]
    causes = tuple(f"{part.part}: {part.state}" for part in ill)
    unseen = [f"{part.part}: {part.summary}" for part in result.parts if not part.is_seen]
    limits = (*unseen, *(f"not seen: {gap}" for gap in result.not_seen))
    reason = "; ".join([f"{part.part}: {part.summary}" for part in ill] or limits)
    return SiteResult(result.state.value, result.exit_status, reason, causes=causes, limits=limits)


def check(site: Site) -> SiteResult:
    """Check the site's files and hosts as `runbook check` does, and return the result with all findings."""
    result = preflight.run(site)
    found = [(problem.field, str(problem)) for problem in result.problems]
    for severity in (Severity.PROBLEM, Severity.WARNING):
        for name, findings in result.checks.items():
            found += [(f"{name}: {severity}", f"{name}: {item}") for item in findings if item.severity is severity]
    for name, findings in result.checks.items():
        found += [(f"{name}: unknown", f"{name}: {item}") for item in findings if item in result.unevaluated]
    found += [(f"{problem.field}: no effect", str(problem)) for problem in result.unused]
    outcome = Severity.WARNING if found else Severity.OK
    if not result.ok:
        outcome = Severity.PROBLEM
    texts = tuple(text for _, text in found)
    reason = texts[0].partition("\n")[0] if texts else ""
    if len(texts) > 1:
        reason += f" (and {len(texts) - 1:,} more)"
    return SiteResult(outcome.value, int(not result.ok), reason, causes=tuple(dict(found)), findings=texts)


def states(site: Site) -> dict[str, str]:
    """Return the state of each part of the cluster, and as `PART: NAME` of each unhealthy host or app."""
    parts = ClusterStatus.ask(site).parts
    ill = {f"{part.part}: {name}": state for part in parts for name, state in part.ill.items()}
    return {part.part: part.state.value for part in parts if part.is_seen} | ill


def worsened(site: Site, before: Mapping[str, str], *, may_reduce: bool) -> tuple[str, ...]:
    """Query the cluster for up to `SETTLING` seconds; return a line for each part that stays worse than `before`.

    So a member that was down already, or a chapter that was never rolled out, does not count; a further one does.
    `may_reduce` accepts a part that works with less than it should have: that is the purpose of a drain, for instance.
    """
    accepted = Severity.WARNING if may_reduce else Severity.OK

    def is_worse(part: PartStatus) -> bool:
        """Return whether a part is in a worse state than before, or has a further unhealthy host or app."""
        # A row that is new, or was not seen, must work now. With less than it should have, it may have done so before.
        if part.part not in before:
            return part.state is Severity.PROBLEM
        earlier = before[part.part]
        if _RANKS[part.state] > max(_RANKS[earlier], _RANKS[accepted]):
            return True
        further = any(f"{part.part}: {name}" not in before for name in part.ill)
        return further and not may_reduce and earlier != Severity.UNKNOWN

    def list_worse_parts() -> tuple[str, ...]:
        result = ClusterStatus.ask(site)
        worse = [f"{part.part} is worse than before: {part.summary}" for part in filter(is_worse, result.parts)]
        if "hosts" in before and all(part.part != "hosts" for part in result.parts):
            worse.append(f"the hosts can no longer be read: {'; '.join(result.not_seen)}")
        return tuple(worse)

    return poll(list_worse_parts, until=lambda worse: not worse, seconds=SETTLING, interval=2.0)
