"""Run the rules of the catalogue on a reading."""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import TYPE_CHECKING, Any

from runbook.causes.areas import ROLE, Area, only_runs_tasks
from runbook.causes.catalogue import all_rules
from runbook.causes.cause import Kind, KnownCause
from runbook.causes.deferring import NotReadYet, deferred, read_together
from runbook.causes.reading import ClusterReading
from runbook.causes.roots import PlacedFinding, with_consequences
from runbook.causes.rule import CannotTell, Rule
from runbook.errors import RunbookError
from runbook.facts.cache import cache
from runbook.findings import Finding, Findings, Severity
from runbook.site import Role, Site
from runbook.views.headroom import Gauge
from runbook.wording import first

if TYPE_CHECKING:
    from runbook.remote.hosts import Hosts

NOT_EXAMINED = KnownCause(
    "runbook.not-examined",
    "something could not be examined",
    hint="{hint}",
    source="a rule whose facts are unknown neither finds nor excludes its causes",
    kind=Kind.SYMPTOM,
    severity=Severity.UNKNOWN,
)

WORKERS_EXAMINED = 16
"""In the search for a cause: the most hosts that are examined among those that only run tasks."""


@dataclass(frozen=True)
class Diagnosis:
    """What the rules found.

    roots: the findings that no other explains, in the order in which to fix them, each with its consequences.
    risks: what has broken nothing yet, the most serious first.
    ruled_out: by area, the titles of the rules that found nothing wherever they ran.
    skipped: the hosts that were not examined, of which `ruled_out` says nothing.
    """

    roots: Mapping[Finding, tuple[Finding, ...]] = field(default_factory=dict)
    risks: tuple[Finding, ...] = ()
    has_cause: bool = False
    """Whether a root tells more than that something does not work."""
    ruled_out: Mapping[Area, tuple[str, ...]] = field(default_factory=dict)
    skipped: tuple[str, ...] = ()
    gauges: tuple[Gauge, ...] = ()

    def __iter__(self) -> Iterator[Finding]:
        """Yield all findings: the roots, then their consequences, then the risks."""
        consequences = (finding for findings in self.roots.values() for finding in findings)
        return iter(dict.fromkeys((*self.roots, *consequences, *self.risks)))

    def findings(self, subject: str) -> Findings:
        """Return the roots and the risks, under a heading. The evidence of a root ends with what it explains."""
        roots = (
            replace(root, evidence=f"{root.evidence}\n{explains(consequences)}") if consequences else root
            for root, consequences in self.roots.items()
        )
        return Findings(subject, (*roots, *self.risks))

    def as_data(self) -> dict[str, Any]:
        """Return the diagnosis for JSON. `explained_by` has the positions of a finding's roots in `findings`."""
        explained_by: dict[Finding, list[int]] = {}
        for position, consequences in enumerate(self.roots.values()):
            for finding in consequences:
                explained_by.setdefault(finding, []).append(position)
        findings = [{**asdict(finding), "explained_by": explained_by.get(finding, [])} for finding in self]
        return {"findings": findings, "ruled_out": dict(self.ruled_out), "not_examined": self.skipped}


def check_everything(cluster: ClusterReading) -> Diagnosis:
    """Run all rules, also those that foresee, on all hosts. Raises nothing."""
    return run_rules(cluster, all_rules(), [host.name for host in cluster.site.hosts])


def run_rules(cluster: ClusterReading, rules: Iterable[Rule], hosts: Collection[str]) -> Diagnosis:
    """Run some rules for the cluster as a whole and for the hosts with these names. Raises nothing."""
    run = _Run(cluster, list(rules))
    run.examine([None, *hosts])
    return run.diagnosis()


def find_causes(
    cluster: ClusterReading, areas: Iterable[Area] = Area, hosts: Collection[str] | None = None
) -> Diagnosis:
    """Search some areas for the cause of a trouble. Raises nothing.

    Without `hosts`, all hosts of a small cluster are examined. Of a large one's hosts that only run tasks, those are
    examined that a finding names, up to `WORKERS_EXAMINED`.
    """
    areas = set(areas)
    run = _Run(cluster, [rule for rule in all_rules() if rule.area in areas and not rule.foresees])
    chosen = [host for host in cluster.site.hosts if hosts is None or host.name in hosts]
    workers = [host.name for host in chosen if only_runs_tasks(host)]
    if len(workers) <= WORKERS_EXAMINED:
        run.examine([None, *(host.name for host in chosen)])
    else:
        run.examine([None, *(host.name for host in chosen if host.name not in workers)])
        named = {name for item in run.placed for name in (item.finding.subject, *item.finding.involves)}
        run.examine([name for name in workers if name in named][:WORKERS_EXAMINED])
    return run.diagnosis()


def confirmed_causes(
    site: Site, hosts: Hosts, areas: Collection[Area], names: Collection[str] | None = None
) -> Diagnosis:
    """Like `find_causes`, on the connections of a chapter. A trouble that kept facts show is searched afresh."""

    def search() -> Diagnosis:
        with ClusterReading(site, hosts, patience=None) as cluster:
            return find_causes(cluster, areas, names)

    return cache.confirmed(search, lambda diagnosis: not diagnosis.roots)


class _Run:
    """The results of some rules, as far as they have run."""

    def __init__(self, cluster: ClusterReading, rules: Sequence[Rule]) -> None:
        self.placed: list[PlacedFinding] = []
        self._cluster = cluster
        self._rules = rules
        self._examined: set[str | None] = set()
        self._gauges: list[Gauge] = []
        self._is_clear: dict[Rule, bool] = {}
        self._failed: dict[tuple[str, Area, str, str], list[str]] = {}

    def examine(self, places: Sequence[str | None]) -> None:
        """Run the rules for these hosts; None stands for the cluster as a whole."""
        self._examined.update(places)
        roles: dict[str | None, set[Role]] = {host.name: set(host.roles) for host in self._cluster.site.hosts}
        roles[None] = set().union(*roles.values())
        jobs = [(rule, place) for rule in self._rules for place in places if _applies(rule, place, roles[place])]
        results: dict[tuple[Rule, str | None], list[Finding | Gauge] | Exception] = {}
        while pending := [job for job in jobs if job not in results]:
            needs = []
            for job in pending:
                try:
                    results[job] = self._judged(*job)
                except NotReadYet as need:
                    needs.append(need)
            read_together(needs)
        for job in jobs:
            self._keep(*job, results[job])

    def _judged(self, rule: Rule, place: str | None) -> list[Finding | Gauge] | Exception:
        try:
            with deferred():
                hosts = [] if place is None else [self._cluster.host(place)]
                return list(rule.function(self._cluster, *hosts))
        except Exception as error:  # noqa: BLE001 - a broken cluster gives odd answers; the other rules still help
            return error

    def _keep(self, rule: Rule, place: str | None, result: list[Finding | Gauge] | Exception) -> None:
        if isinstance(result, Exception):
            self._is_clear[rule] = False
            if not isinstance(result, CannotTell):
                self._failed.setdefault((place or "", rule.area, *_reason(result)), []).append(rule.title)
            return
        causes = {cause.id: cause for cause in rule.causes}
        findings = [item for item in result if isinstance(item, Finding)]
        self._is_clear[rule] = self._is_clear.get(rule, True) and not findings
        self._gauges += (item for item in result if isinstance(item, Gauge))
        for finding in findings:
            cause = causes[finding.id]
            placed = PlacedFinding(for_site(finding, self._cluster.site), rule.area, cause.kind, cause.is_planned)
            self.placed.append(placed)

    def diagnosis(self) -> Diagnosis:
        consequences = with_consequences(self.placed + self._not_examined())
        roots = {
            root.finding: tuple(item.finding for item in items if item.finding.id != NOT_EXAMINED.id)
            for root, items in consequences.items()
            if root.kind is not Kind.RISK
        }
        ruled_out: dict[Area, tuple[str, ...]] = {}
        for rule in (rule for rule in self._rules if self._is_clear.get(rule)):
            ruled_out[rule.area] = (*ruled_out.get(rule.area, ()), rule.title)
        return Diagnosis(
            roots,
            risks=tuple(dict.fromkeys(root.finding for root in consequences if root.kind is Kind.RISK)),
            has_cause=any(root.kind < Kind.SYMPTOM for root in consequences),
            ruled_out=ruled_out,
            skipped=tuple(host.name for host in self._cluster.site.hosts if host.name not in self._examined),
            gauges=tuple(self._gauges),
        )

    def _not_examined(self) -> list[PlacedFinding]:
        """Return one finding for each place and reason, in the highest area that it has affected."""
        merged: dict[tuple[str, str, str], tuple[Area, list[str]]] = {}
        for (subject, area, message, hint), titles in self._failed.items():
            _, earlier = merged.get((subject, message, hint), (area, []))
            merged[subject, message, hint] = area, [*earlier, *titles]
        placed = []
        for (subject, message, hint), (area, titles) in merged.items():
            finding = NOT_EXAMINED.finding(subject, f"{first(titles, 3)}: {message}", hint=hint)
            placed.append(PlacedFinding(for_site(finding, self._cluster.site), area, NOT_EXAMINED.kind))
        return placed


def explains(consequences: Iterable[Finding]) -> str:
    """Return the line that names the first consequences of a root."""
    titles = list(dict.fromkeys(finding.title for finding in consequences))
    if len(titles) > 2:
        titles[2:] = [f"and {len(titles) - 2:,} more"]
    return f"explains: {'; '.join(titles)}"


def for_site(finding: Finding, site: Site) -> Finding:
    """Return a finding with the site's parameter file in place of `SITE` in its hint and its command.

    A rollout that names a read-only host would be refused, so it is not offered.
    """
    named = re.fullmatch(r"runbook (?:plan|apply|verify|rollout) .* --hosts (\S+)", finding.command)
    if named and any(host.read_only and host.name == named[1] for host in site.hosts):
        finding = replace(finding, hint=f"{finding.hint}. {named[1]} is read-only: do that by hand", command="")

    def filled(text: str) -> str:
        return re.sub(r"(?<= )SITE\b", lambda _: shlex.quote(str(site.file)), text)

    return replace(finding, hint=filled(finding.hint), command=filled(finding.command))


def _applies(rule: Rule, place: str | None, roles: Collection[Role]) -> bool:
    return rule.is_for_each_host == (place is not None) and ROLE[rule.area] in (None, *roles)


def _reason(error: Exception) -> tuple[str, str]:
    """Return why a rule has no result, and a hint."""
    if isinstance(error, RunbookError):
        return error.message, error.hint or "repair that, then run this again"
    # The text of another error may quote what was read, which may be a secret.
    return f"the rule failed with {type(error).__name__}", "report this as a defect of runbook"
