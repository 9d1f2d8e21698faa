"""Read a cluster, write its parameters, and compare them with the hosts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from runbook.errors import HostUnreachable, ParameterError, Problem, RunbookError
from runbook.findings import Finding, Findings, Severity
from runbook.operations.adopt import writing
from runbook.operations.adopt.apps import mysql_id, omitted_pods
from runbook.operations.adopt.differences import differences
from runbook.operations.adopt.discovery import Access, Discovery, discover
from runbook.operations.adopt.draft import Draft, Section
from runbook.operations.adopt.mistakes import left_behind, mistakes
from runbook.operations.adopt.parameters import parameters
from runbook.operations.adopt.protection import protected
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode
from runbook.services.common.daemon.protection import Protection
from runbook.services.marathon.apps import App
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.steps import PORT
from runbook.site import Site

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

    @property
    def expressed(self) -> bool:
        """Whether `verify` finds no difference with these parameters."""
        return not any(finding.severity is Severity.PROBLEM for finding in self.findings)


def adopt(addresses: Sequence[str], access: Access, path: Path) -> Adoption:
    """Read the cluster to which the hosts at `addresses` belong. Changes nothing, and does not write the file.

    `path` is the future parameter file; the cluster is named after it. Raises HostUnreachable if none of the
    hosts answers, RunbookError if they run nothing, ParameterError if they cannot be described as a cluster, and
    SecretError if a secret of a protected cluster is missing.
    """
    discovery = discover(addresses, access)
    if not discovery.surveys:
        reasons = "\n".join(f"{address}: {reason}" for address, reason in discovery.unreachable.items())
        raise HostUnreachable(
            f"no host answered\n{reasons}", "correct the addresses, or --user, --key and --known-hosts"
        )
    apps, pods, problems = _workload(discovery, access)
    draft = parameters(discovery, access, path.stem, apps)
    if not draft.hosts:
        message = f"{', '.join(addresses)}: neither ZooKeeper nor Mesos, Marathon or Docker runs there"
        raise RunbookError(message, "name a host of the cluster")
    text, site = accepted(draft, path)
    findings = [*_unanswered(discovery, problems), *draft.findings, *omitted_pods(pods)]
    silent = {host.name for host in draft.hosts if host.survey is None}
    with Hosts.of(site, mode=Mode.VERIFY) as hosts:
        answering = hosts.only(*(host.name for host in site.hosts if host.name not in silent))
        findings += differences(site, answering)
        findings += [*mistakes(draft), *left_behind(site, answering)]
    findings += _missing(site)
    table = Findings(f"{site.name}: differences and mistakes", tuple(findings))
    return Adoption(text, site, table, not discovery.unreachable, writing.files(draft.data, draft.notes, path))


def accepted(draft: Draft, path: Path) -> tuple[str, Site]:
    """Return the text of the parameter file and its site. Invalid values are removed and become findings.

    Raises ParameterError if the hosts or their roles are refused.
    """
    while True:
        text = writing.text(draft.data, draft.notes)
        try:
            return text, Site.parse(text, path)
        except ParameterError as error:
            removed = [problem for problem in error.problems if _removed(draft.data, problem)]
            if not removed:
                raise
            for problem in removed:
                evidence = f"{problem.field}: {problem.message}"
                draft.findings.append(Finding("", "a value that parameters cannot express", evidence, problem.hint))


def _removed(data: Section, problem: Problem) -> bool:
    """Remove the invalid value from the data; for an app, image or artifact, remove the whole entry."""
    parent: Any = data
    rest, depth = problem.field, 0
    while True:
        keys = range(len(parent)) if isinstance(parent, list) else parent
        names = {f"[{key}]" if isinstance(key, int) else key: key for key in keys}
        name = max((name for name in names if f"{rest}.".startswith((f"{name}.", f"{name}["))), key=len, default=None)
        if name is None:
            return False
        rest, depth = rest.removeprefix(name).removeprefix("."), depth + 1
        entry = depth == 2 and problem.field.startswith(ENTRIES)
        if entry or not rest:
            if isinstance(parent, list) or name in ("hosts", "roles", "name", "address"):
                return False
            del parent[names[name]]
            return True
        parent = parent[names[name]]
        if not isinstance(parent, dict | list):
            return False


def _workload(discovery: Discovery, access: Access) -> tuple[Sequence[App], Sequence[App], list[str]]:
    """Return the apps and the pods of Marathon, or none and the reason."""
    hosts = [host for host in discovery.surveys if host.daemon("marathon").running]
    if not hosts:
        return (), (), []
    site = protected(access.site([host.login for host in hosts]), discovery.surveys, access.ca)
    protection = Protection.of_marathon(site)
    ports = {host.login: site.marathon.https_port or host.daemon("marathon").flag("http_port") for host in hosts}
    instances = {address: protection.url(f"{address}:{port or PORT}") for address, port in ports.items()}
    try:
        with Marathon(instances, protection=protection) as marathon:
            apps = marathon.apps()
            database = mysql_id(apps)
            # the list has no tasks, and MySQL's data is where its task runs
            apps = [marathon.app(app["id"]) if app["id"] == database else app for app in apps]
            return apps, marathon.pods(), []
    except RunbookError as error:
        return (), (), [error.message]


def _unanswered(discovery: Discovery, problems: Sequence[str]) -> Iterator[Finding]:
    for address, reason in discovery.unreachable.items():
        hint = "make it reachable, then run `adopt` again: its roles were taken from what other hosts report"
        yield Finding(address, "the host did not answer", reason, hint)
    for host in discovery.surveys:
        if host.containers.problem:
            hint = "repair Docker, then run `adopt` again: the registry or its web UI may be missing"
            yield Finding(host.login, "the containers could not be read", host.containers.problem, hint)
    for problem in (*discovery.problems, *problems):
        hint = "give this machine access to the service, then run `adopt` again: hosts or apps may be missing"
        yield Finding("", "a service did not answer", problem, hint)


def _missing(site: Site) -> Iterator[Finding]:
    """Yield the secrets and files that a rollout needs from this machine."""
    for cause, problems in (
        ("a secret is not on this machine", site.missing_secrets()),
        ("a file is not on this machine", site.missing_files()),
    ):
        for problem in problems:
            yield Finding("", cause, f"{problem.field}: {problem.message}", problem.hint, Severity.WARNING)
