"""Read a cluster, write its parameters, and compare them with the hosts."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import HostUnreachable, ParameterError, Problem, RunbookError
from runbook.hosts.facts.as_found import AsFound
from runbook.hosts.facts.cache import cache
from runbook.hosts.facts.system import SupportLevel
from runbook.operations.adopt import as_found, summary, writing
from runbook.operations.adopt.apps import omitted_pods
from runbook.operations.adopt.differences import differences
from runbook.operations.adopt.discovery import Access, Discovery, discover, unique_names
from runbook.operations.adopt.draft import Draft, Section
from runbook.operations.adopt.inventory import ServiceInventory, inventory
from runbook.operations.adopt.mistakes import left_behind, mistakes
from runbook.operations.adopt.nightly import NightlyOptions
from runbook.operations.adopt.parameters import parameters
from runbook.operations.adopt.protection import missing_secrets
from runbook.operations.adopt.survey import UnknownKey
from runbook.operations.adopt.workload import MarathonWorkload
from runbook.overview.host_report import has_loopback_as_found
from runbook.site import ROLES, Role, Site
from runbook.site.as_found import FLAG_PARAMETERS
from runbook.site.overrides import OVERRIDABLE
from runbook.views.findings import Finding, Findings, Severity

NOT_COMPARED = "not compared with the parameters"
ENTRIES = ("apps", "artifacts", "images")
"""Sections in which one invalid value causes the whole entry to be left out."""


@dataclass(frozen=True)
class Adoption:
    """The parameter file of a cluster, with findings: settings that it cannot express, and problems of the cluster."""

    text: str
    site: Site
    findings: Findings
    complete: bool
    """Whether all hosts answered."""
    files: Mapping[Path, str] = field(default_factory=dict)
    """What the command writes: `text`, or the same parameters with many apps in a JSON file of their own."""
    services: ServiceInventory = field(default_factory=ServiceInventory)
    """What was found on each host, what could not be asked, and what the runbook can do there."""
    private_files: Mapping[Path, str] = field(default_factory=dict, repr=False)
    """The secrets and the key that were asked for, which the command writes for their owner alone."""

    @property
    def expressed(self) -> bool:
        """Whether the parameters describe the whole cluster: no finding is a problem, and all was compared."""
        return not any(
            finding.severity is Severity.PROBLEM or finding.cause == NOT_COMPARED for finding in self.findings
        )

    def as_data(self) -> dict[str, Any]:
        return {
            "site": self.site.name,
            "files": [str(path) for path in self.files],
            "private_files": [str(path) for path in self.private_files],
            "hosts": [host.name for host in self.site.hosts],
            "complete": self.complete,
            "expressed": self.expressed,
            "services": [
                {**asdict(row), "support": row.support and row.support.level.name.lower()} for row in self.services.rows
            ],
            "findings": [asdict(finding) for finding in self.findings],
        }


def adopt(addresses: Sequence[str], access: Access, path: Path, nightly: NightlyOptions | None = None) -> Adoption:
    """Read the cluster to which the hosts at `addresses` belong. Changes nothing, and does not write the file.

    `path` is the future parameter file; the cluster is named after it. Raises HostUnreachable if none of the
    hosts answers, RunbookError if they run nothing, and ParameterError for an invalid address or `access`.
    """
    nightly = nightly or NightlyOptions()
    nightly.check(path)
    discovery = discover(addresses, access)
    if not discovery.surveys:
        reasons = "\n".join(f"{address}: {reason}" for address, reason in discovery.unreachable.items())
        hint = "correct the addresses, or --user, --key and --known-hosts; for a password, add --ask-password"
        hint = next((reason.hint for reason in discovery.unreachable.values() if isinstance(reason, UnknownKey)), hint)
        raise HostUnreachable(f"no host answered\n{reasons}", hint)
    workload = MarathonWorkload.ask(discovery, access)
    draft = parameters(discovery, access, unique_names([path.stem])[0], workload.apps)
    if not draft.found:
        unread = (f"\n{host.login}: {cause}" for host in discovery.surveys for cause in host.problems)
        message = f"{', '.join(addresses)}: neither ZooKeeper nor Mesos, Marathon or Docker runs there"
        raise RunbookError(message + "".join(unread), "name a host of the cluster")
    if workload.problem:
        draft.data["apps"] = {}
        draft.notes["apps",] = f"UNKNOWN, and so is MySQL: {workload.problem}. Empty, so that no rollout adds any."
    _, site = accepted(draft, path)
    services = inventory(discovery, draft, site, workload)
    draft.notes[()] = f"{services.text}\n\n{draft.notes[()]}".rstrip()
    compared = describe_hosts(draft, site, path)
    text, site = accepted(draft, path)
    secrets = missing_secrets(discovery.surveys)
    findings = [
        *_report_missing_credentials(secrets),
        *_report_unread_parts(discovery, workload),
        *draft.findings,
        *omitted_pods(workload.pods),
    ]
    findings += compared
    private = nightly.add_to(draft, site, secrets)  # last: the files that it refers to do not exist yet
    text = writing.text(draft.data, draft.notes)
    site = Site.parse(text, path)
    findings += [*private.findings, *_report_missing_inputs(site, [*secrets, *private.fields])]
    table = Findings(f"{site.name}: differences and mistakes", tuple(findings))
    files = writing.files(draft.data, draft.notes, path)
    remarks = summary.comment(findings, writing.WIDTH)
    files[path] += remarks
    return Adoption(text + remarks, site, table, not discovery.unreachable, files, services, private.contents)


def describe_hosts(draft: Draft, site: Site, path: Path) -> list[Finding]:
    """Read the hosts, add `as_found` to `draft`, and drop the parameters that it overrides. Return the differences,
    mistakes and skipped services as findings.
    """
    as_found.keep_flags(draft, site)
    _, site = accepted(draft, path)
    as_found.drop_displaced(draft, site)
    readings = as_found.first_readings(draft, site)
    findings = list(_compare_with_hosts(draft, site, readings))
    as_found.keep_readings(draft, readings)
    return findings


def _report_skipped(skipped: Mapping[Role, list[str]]) -> Iterator[Finding]:
    """Yield one finding for all services that are skipped on the same hosts."""
    titles_by_hosts: dict[str, list[str]] = {}
    for role, names in skipped.items():
        if names:
            titles_by_hosts.setdefault(", ".join(names), []).append(ROLES[role].title)
    hint = "`verify` cannot compare these services there; the comment at the top of the parameter file says why"
    for hosts, titles in titles_by_hosts.items():
        yield Finding(hosts, NOT_COMPARED, ", ".join(titles), hint, Severity.UNKNOWN)


def _compare_with_hosts(draft: Draft, site: Site, readings: Mapping[str, AsFound]) -> Iterator[Finding]:
    """Compare `site` with the hosts, which fills `readings`. Yield differences, mistakes and skipped services."""
    skipped: dict[Role, list[str]] = {role: [] for role in ROLES}
    for host in draft.hosts:
        for role in host.roles:
            if not host.allows(role, SupportLevel.CHANGE) or host.get_docker_problem(role):
                skipped[role].append(host.name)
    yield from _report_skipped(skipped)
    cache.open()  # the sections read many facts alike, and nothing is changed
    with closing(cache), Hosts.of(site, mode=Mode.VERIFY) as hosts:
        answering = replace(hosts, as_found=readings).only(*draft.having())
        yield from differences(site, answering, skipped)
        answering.managed().examine(has_loopback_as_found)  # no step reads this, but chapter 0 does
        yield from mistakes(draft)
        yield from left_behind(site, answering)


def accepted(draft: Draft, path: Path) -> tuple[str, Site]:
    """Return the text of the parameter file and its site. Remove invalid values from `draft`, and add findings."""
    while True:
        text = writing.text(draft.data, draft.notes)
        try:
            return text, Site.parse(text, path)
        except ParameterError as error:
            removed = [problem for problem in error.problems if _drop_invalid_value(draft.data, problem)]
            if not removed:
                removed = [problem for problem in error.problems if _drop_related_settings(draft.data, problem)]
            if not removed:  # not the error itself: it names lines of a file that does not exist
                causes = "; ".join(f"{problem.field}: {problem.message}" for problem in error.problems)
                message = f"the cluster cannot be described: {causes}"
                raise RunbookError(message, "write the parameters by hand: `runbook init` has an example") from error
            for problem in removed:
                _report_removal(draft, problem)


def _report_removal(draft: Draft, problem: Problem) -> None:
    """Add a finding about a removed value to `draft`. Mark hosts read-only where its default would now apply."""
    if any(name.removeprefix("mesos.") in problem.field for name in FLAG_PARAMETERS):
        return  # `as_found` gets the flag
    evidence = f"{problem.field}: {problem.message}"
    draft.findings.append(Finding("", "a value that parameters cannot express", evidence, problem.hint))
    if host_override := re.match(r"hosts\[(\d+)\]\.overrides\.(zookeeper\..*|\w+\.version)", problem.field):
        draft.mark_read_only(draft.hosts[int(host_override[1])].name, f"{host_override[2]}: {problem.message}")
    elif re.fullmatch(r"zookeeper\.\w+|\w+\.version", problem.field):
        for host in draft.hosts:
            if set(host.roles).intersection(OVERRIDABLE.get(problem.field, ())):
                draft.mark_read_only(host.name, evidence)


def _drop_related_settings(data: Section, problem: Problem) -> bool:
    """Remove settings from `data` to resolve a problem about a field that `data` does not contain.

    For a host's field, remove every `myid` and `observer`, and allow an even ensemble.
    Otherwise remove the field's section, except `name` and `ssh`. Return whether anything was removed.
    """
    section = problem.field.partition(".")[0]
    if section in ("name", "ssh"):
        return False
    if not section.startswith("hosts"):
        return data.pop(section, None) is not None
    removed = [host.pop(name, None) for host in data["hosts"] for name in ("myid", "observer")]
    data.setdefault("zookeeper", {})["allow_even"] = True
    return any(removed)


def _drop_invalid_value(data: Section, problem: Problem) -> bool:
    """Remove an invalid value from `data`, or its whole app, image or artifact. Return whether it was removed.

    Items of lists and the identifying keys `hosts`, `roles`, `name` and `address` are never removed.
    """
    parent: Any = data
    path_left, depth = problem.field, 0
    while True:
        keys = range(len(parent)) if isinstance(parent, list) else parent
        key_of_segment = {f"[{key}]" if isinstance(key, int) else key: key for key in keys}
        segment = max(
            (segment for segment in key_of_segment if f"{path_left}.".startswith((f"{segment}.", f"{segment}["))),
            key=len,
            default=None,
        )
        if segment is None:
            return False
        path_left, depth = path_left.removeprefix(segment).removeprefix("."), depth + 1
        is_whole_entry = depth == 2 and problem.field.startswith(ENTRIES)
        if is_whole_entry or not path_left:
            if isinstance(parent, list) or segment in ("hosts", "roles", "name", "address"):
                return False
            del parent[key_of_segment[segment]]
            return True
        parent = parent[key_of_segment[segment]]
        if not isinstance(parent, dict | list):
            return False


def _report_unread_parts(discovery: Discovery, workload: MarathonWorkload) -> Iterator[Finding]:
    """Yield a finding for each host or service that did not answer, and each part of a host that was not read."""
    for address, reason in discovery.unreachable.items():
        hint = "make it reachable, then run `adopt` again: its roles were taken from what other hosts report"
        yield Finding(address, "the host did not answer", reason, hint)
    for host in discovery.surveys:
        if host.containers.problem:
            hint = "repair Docker, then run `adopt` again: the registry or its web UI may be missing"
            yield Finding(host.login, "the containers could not be read", host.containers.problem, hint)
        for part, cause in host.unread.items():
            hint = "fix this error on the host, then run `adopt` again: some parameters may wrongly have their defaults"
            yield Finding(host.login, f"could not be read: {part}", cause, hint, Severity.UNKNOWN)
    for problem in filter(None, (*discovery.problems, workload.problem)):
        hint = "give this machine access to the service, then run `adopt` again: hosts or apps may be missing"
        yield Finding("", "a service did not answer", problem, hint)


def _report_missing_credentials(secrets: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding for each credential of the cluster that this machine lacks. `secrets`: causes by parameter."""
    for name, cause in secrets.items():
        hint = (
            "set the variable to `user:password` (read -rs NAME; export NAME), remove the file, and run `adopt` again: "
            "hosts or apps may be missing"
        )
        yield Finding("", "the cluster is protected, and a secret is missing", f"{name}: {cause}", hint)


def _report_missing_inputs(site: Site, reported: Collection[str]) -> Iterator[Finding]:
    """Yield a warning for each file or secret that a rollout needs and this machine lacks, unless it is `reported`."""
    for cause, problems in (
        ("a secret is not on this machine", [item for item in site.missing_secrets() if item.field not in reported]),
        ("a file is not on this machine", site.missing_files(skip_unknown=True)),
    ):
        for problem in problems:
            yield Finding("", cause, f"{problem.field}: {problem.message}", problem.hint, Severity.WARNING)
