"""Run the rules of the catalogue on a reading."""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from runbook._util.wording import first
from runbook.cluster.causes.areas import ROLE, Area, only_runs_tasks
from runbook.cluster.causes.catalogue import all_rules, chapter_guards
from runbook.cluster.causes.cause import Kind, KnownCause
from runbook.cluster.causes.commands import for_platform
from runbook.cluster.causes.deferring import NotReadYet, deferred, read_together
from runbook.cluster.causes.doubts import NO_ACCESS, Doubts, RuleFinding
from runbook.cluster.causes.examined_cluster import ExaminedCluster
from runbook.cluster.causes.gaps import Contacts, note_failure, noting
from runbook.cluster.causes.roots import PlacedFinding, with_consequences
from runbook.cluster.causes.rule import CannotTell, Rule
from runbook.errors import RunbookError
from runbook.hosts.facts.cache import cache
from runbook.hosts.ssh import silence
from runbook.site import Role, Site
from runbook.views.findings import ApplyCommand, Finding, Findings, Severity
from runbook.views.headroom import Gauge
from runbook.views.next_action import fill_in_site
lazy from runbook.engine.hosts import Hosts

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
    """The findings of the rules, sorted into root causes, their consequences, and risks.

    roots: the findings that no other explains, in the order in which to fix them, each with its consequences.
    risks: what has broken nothing yet, the most serious first.
    ruled_out: by area, the titles of the rules that found nothing wherever they ran.
    skipped: the hosts that were not examined, of which `ruled_out` says nothing.
    without_login: the hosts that could not be read. A failed access is the first of the roots.
    unanswered: the ids that a rule could neither find nor exclude, each with its host; None is the whole cluster.
    """

    roots: Mapping[Finding, tuple[Finding, ...]] = field(default_factory=dict)
    risks: tuple[Finding, ...] = ()
    has_cause: bool = False
    """Whether a root tells more than that something does not work."""
    ruled_out: Mapping[Area, tuple[str, ...]] = field(default_factory=dict)
    skipped: tuple[str, ...] = ()
    gauges: tuple[Gauge, ...] = ()
    without_login: tuple[str, ...] = ()
    unanswered: frozenset[tuple[str, str | None]] = frozenset()

    def __iter__(self) -> Iterator[Finding]:
        """Yield all findings: the roots, then their consequences, then the risks."""
        consequences = (finding for findings in self.roots.values() for finding in findings)
        return iter(dict.fromkeys((*self.roots, *consequences, *self.risks)))

    def findings(self, subject: str) -> Findings:
        """Return the roots and the risks, under a heading. The evidence of a root ends with what it explains."""
        roots = (
            replace(root, evidence=f"{root.evidence}\neffects: {name_effects(consequences)}") if consequences else root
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
        not_examined = tuple(dict.fromkeys((*self.without_login, *self.skipped)))
        return {"findings": findings, "ruled_out": dict(self.ruled_out), "not_examined": not_examined}


def check_everything(cluster: ExaminedCluster) -> Diagnosis:
    """Run all rules, including those that only find risks, on all hosts. Raises nothing."""
    return run_rules(cluster, all_rules(), [host.name for host in cluster.site.hosts])


def run_rules(cluster: ExaminedCluster, rules: Iterable[Rule], hosts: Collection[str]) -> Diagnosis:
    """Run some rules for the cluster as a whole and for the hosts with these names. Raises nothing."""
    run = _Run(cluster, list(rules))
    run.examine([None, *hosts])
    return run.diagnosis()


def find_causes(
    cluster: ExaminedCluster, areas: Iterable[Area] = Area, hosts: Collection[str] | None = None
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
        hosts_in_findings = {name for finding in run.findings for name in (finding.subject, *finding.involves)}
        run.examine([name for name in workers if name in hosts_in_findings][:WORKERS_EXAMINED])
    return run.diagnosis()


def confirmed_causes(
    site: Site, hosts: Hosts, areas: Collection[Area], names: Collection[str] | None = None
) -> Diagnosis:
    """Search `areas` for the cause of a trouble (`find_causes`), over the open connections `hosts`.

    If cached facts show a trouble, the search is repeated with fresh ones, unless it only concerns silent hosts.
    """

    def search() -> Diagnosis:
        with ExaminedCluster(site, hosts, patience=None) as cluster:
            return find_causes(cluster, areas, names)

    return cache.confirmed(search, _blames_only_silent_hosts)


def _blames_only_silent_hosts(diagnosis: Diagnosis) -> bool:
    return {root.subject for root in diagnosis.roots} <= silence.list_silent_hosts()


@dataclass
class _RuleResult:
    """The findings and gauges of one rule on one host or the cluster, up to its `error`, and its requests."""

    rule: Rule
    place: str | None
    contacts: Contacts
    findings: list[Finding] = field(default_factory=list)
    gauges: list[Gauge] = field(default_factory=list)
    error: Exception | None = None


class _Run:
    """One run of some rules, with the results so far."""

    def __init__(self, cluster: ExaminedCluster, rules: Sequence[Rule]) -> None:
        self._cluster = cluster
        self._rules = rules
        self._examined: set[str | None] = set()
        self._results: list[_RuleResult] = []

    @property
    def findings(self) -> list[Finding]:
        """All findings that the rules have yielded, proven or not."""
        return [finding for result in self._results for finding in result.findings]

    def examine(self, places: Sequence[str | None]) -> None:
        """Run the rules for these hosts, and add the results to this run. None stands for the whole cluster."""
        self._examined.update(places)
        roles: dict[str | None, set[Role]] = {host.name: set(host.roles) for host in self._cluster.site.hosts}
        roles[None] = set().union(*roles.values())
        jobs = [(rule, place) for rule in self._rules for place in places if _is_applicable(rule, place, roles[place])]
        results: dict[tuple[Rule, str | None], _RuleResult] = {}
        while pending := [job for job in jobs if job not in results]:
            needs = []
            for job in pending:
                try:
                    results[job] = self._run_rule(*job)
                except NotReadYet as need:
                    needs.append(need)
            read_together(needs)
        self._results += (results[job] for job in jobs)

    def _run_rule(self, rule: Rule, place: str | None) -> _RuleResult:
        """Run one rule for a host or (None) the cluster, and return its result. Raises only NotReadYet."""
        with deferred(), noting() as contacts:
            result = _RuleResult(rule, place, contacts)
            try:
                hosts = [] if place is None else [self._cluster.host(place)]
                follows_finding = False
                for item in rule.function(self._cluster, *hosts):
                    if isinstance(item, Finding):
                        result.findings.append(_drop_refused_apply(self._cluster, item))
                    else:
                        result.gauges.append(item)
                        if follows_finding and item.severity == result.findings[-1].severity:
                            result.findings[-1] = _attach_gauge(result.findings[-1], item)
                    follows_finding = isinstance(item, Finding)
            except Exception as error:  # noqa: BLE001 - a broken cluster gives odd answers; the other rules still help
                result.error = error
                note_failure(error)
        return result

    def diagnosis(self) -> Diagnosis:
        """Return the results as a diagnosis: drop unproven findings, and sort the rest into roots and risks."""
        contacts = Contacts()
        for result in self._results:
            contacts.add(result.contacts)
        yielded = [item for result in self._results for item in self._classify_findings(result)]
        doubts = Doubts(contacts, yielded)
        proven = [item.placed for item in yielded if doubts.allows(item)]
        consequences = with_consequences([*proven, *doubts.silent_services(), *self._report_failed_rules(doubts)])
        site = self._cluster.site
        roots: dict[Finding, tuple[Finding, ...]] = {for_site(finding, site): () for finding in doubts.failed_access()}
        # A silent service may follow from a cause that was seen. It comes after those, and before other symptoms.
        for root in sorted(consequences, key=lambda root: (root.kind, root.finding.id != NO_ACCESS.id)):
            if root.kind is not Kind.RISK:
                roots[root.finding] = tuple(
                    item.finding for item in consequences[root] if item.finding.id != NOT_EXAMINED.id
                )
        return Diagnosis(
            roots,
            risks=tuple(dict.fromkeys(root.finding for root in consequences if root.kind is Kind.RISK)),
            has_cause=any(root.kind < Kind.SYMPTOM for root in consequences),
            ruled_out=self._list_ruled_out(contacts),
            skipped=tuple(host.name for host in site.hosts if host.name not in self._examined),
            gauges=tuple(gauge for result in self._results for gauge in result.gauges),
            without_login=tuple(sorted(doubts.without_login)),
            unanswered=frozenset(
                (cause.id, result.place)
                for result in self._results
                if result.error or not result.contacts.is_complete
                for cause in result.rule.causes
            ),
        )

    def _classify_findings(self, result: _RuleResult) -> Iterator[RuleFinding]:
        """Yield each finding of a result with its area, kind and basis, and commands fit for the site and host."""
        causes = {cause.id: cause for cause in result.rule.causes}
        for finding in result.findings:
            cause = causes[finding.id]
            filled = for_site(finding, self._cluster.site)
            if finding.command_host in self._examined:
                filled = for_platform(filled, self._cluster.host(finding.command_host))
            placed = PlacedFinding(filled, result.rule.area, cause.kind, cause.is_planned, cause.follows, cause.despite)
            yield RuleFinding(placed, cause.basis, result.contacts)

    def _list_ruled_out(self, contacts: Contacts) -> dict[Area, tuple[str, ...]]:
        """Return the titles of the rules that got all their answers, and found nothing."""
        if contacts.gaps and not contacts.answered:
            return {}
        is_clear: dict[tuple[Area, str], bool] = {}
        for result in self._results:
            key = result.rule.area, result.rule.title
            is_clear[key] = is_clear.get(key, True) and result.contacts.is_complete and not result.findings
        ruled_out: dict[Area, tuple[str, ...]] = {}
        for rule in self._rules:
            if is_clear.get((rule.area, rule.title)):
                ruled_out[rule.area] = (*ruled_out.get(rule.area, ()), rule.title)
        return ruled_out

    def _report_failed_rules(self, doubts: Doubts) -> list[PlacedFinding]:
        """Return a `not examined` finding per host and error of failed rules, unless failed access explains it."""
        merged: dict[tuple[str, str, str], tuple[Area, list[str]]] = {}
        for result in self._results:
            error, rule = result.error, result.rule
            if error is None or isinstance(error, CannotTell) or doubts.covers(error, result.contacts):
                continue
            key = (result.place or "", *_describe_rule_error(error))
            _, earlier = merged.get(key, (rule.area, []))
            merged[key] = rule.area, [*earlier, rule.title]
        placed = []
        for (subject, message, hint), (area, titles) in merged.items():
            finding = NOT_EXAMINED.finding(subject, f"{first(titles, 3)}: {message}", hint=hint)
            placed.append(PlacedFinding(for_site(finding, self._cluster.site), area, NOT_EXAMINED.kind))
        return placed


def name_effects(consequences: Iterable[Finding]) -> str:
    """Name the first consequences of a root."""
    titles = list(dict.fromkeys(finding.title for finding in consequences))
    if len(titles) > 2:
        titles[2:] = [f"and {len(titles) - 2:,} more"]
    return "; ".join(titles)


def for_site(finding: Finding, site: Site) -> Finding:
    """Return a finding with the site's parameter file in place of `SITE` in its hint and its command.

    A rollout that names a read-only host would be refused, so it is not offered.
    """
    hosts_option = re.fullmatch(r"runbook (?:plan|apply|verify|rollout) .* --hosts (\S+)", finding.command)
    if hosts_option and any(host.read_only and host.name == hosts_option[1] for host in site.hosts):
        finding = replace(finding, hint=f"{finding.hint}. {hosts_option[1]} is read-only: do that by hand", command="")

    file = shlex.quote(str(site.file))
    command = fill_in_site(finding.command, file)
    if isinstance(finding.command, ApplyCommand):
        command = ApplyCommand(finding.command.chapter, finding.command.host, file)
    return replace(finding, hint=fill_in_site(finding.hint, file), command=command)


def _attach_gauge(finding: Finding, gauge: Gauge) -> Finding:
    """Return a copy of a finding with the gauge's name and share of its limit, unless it has such values already."""
    if finding.items or finding.measure is not None:
        return finding
    return replace(finding, items=(gauge.name,), measure=min(gauge.share, 1e9))  # JSON has no infinity


def _drop_refused_apply(cluster: ExaminedCluster, finding: Finding) -> Finding:
    """Return `finding`; without its apply command if the guard of that chapter would refuse it."""
    offer = finding.command
    if not isinstance(offer, ApplyCommand) or offer.chapter not in chapter_guards():
        return finding
    return chapter_guards()[offer.chapter](cluster, finding, offer.host or finding.subject, bool(offer.host))


def _is_applicable(rule: Rule, place: str | None, roles: Collection[Role]) -> bool:
    return rule.is_for_each_host == (place is not None) and ROLE[rule.area] in (None, *roles)


def _describe_rule_error(error: Exception) -> tuple[str, str]:
    """Return why a rule has no result, and a hint."""
    if isinstance(error, RunbookError):
        return error.message, error.hint or "fix this error, then repeat this command"
    # The text of another error may quote what was read, which may be a secret.
    return f"the rule failed with {type(error).__name__}", "report this as a defect of runbook"
