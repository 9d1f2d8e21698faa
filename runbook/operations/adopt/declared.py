"""The settings that have no parameter of their own: `flags` and `settings`, and the names that are left to others.

A value is written for the site if every host with the role has it, and otherwise for each host that has it. So no
rollout changes a host, not even one that could not be read. A setting that waits for a restart is only reported: to
declare or allow it would make that restart due.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from runbook.findings import Finding, Severity
from runbook.operations.adopt.draft import ClusterHost, Draft, Section
from runbook.operations.adopt.survey import DaemonSurvey
from runbook.secrets.recognition import may_hold_secret
from runbook.services.common.daemon.foreign import foreign_flags
from runbook.services.common.daemon.hiding import shown
from runbook.services.zookeeper import settings as zookeeper
from runbook.services.zookeeper.config import DIRECTORIES, foreign_properties, foreign_settings
from runbook.site.declared import DECLARED_IN, DaemonRole
from runbook.site.declared_rules import why_refused
from runbook.site.schema import SiteParameters

_DESCRIBED = ("https_port", "disable_http")
"""The flags of Marathon that parameters of the same name describe, and that the runbook leaves to others."""
_NOTE = "found, but their values are not written: secret, computed on the host, or unknown to the runbook"


def declare(draft: Draft, role: DaemonRole) -> None:
    """Add the settings of a role's daemons to their section and to the hosts. Names that remain are allowed."""
    hosts = [host for host in draft.hosts if role in host.roles]
    values = {host.name: _values(host, role) for host in hosts}
    *place, field = DECLARED_IN[role][0].split(".")
    section = _section(draft.data, place)
    allowed = list(section.get(f"allowed_{field}", ()))
    left = {name for host in hosts for name in _left(draft, host, role, values[host.name])}
    waiting = {name for host in hosts for name in _waiting(host, role)}
    allowed += sorted(left - waiting - set(allowed))
    draft.findings += [_not_in_force(host, role) for host in hosts if _waiting(host, role)]
    if allowed:
        usual = _usual_settings() if role == "zookeeper" else ()
        section[f"allowed_{field}"] = [*usual, *allowed]
        draft.notes[(*place, f"allowed_{field}")] = _NOTE
    values = {host: {name: own[name] for name in sorted(own) if name not in allowed} for host, own in values.items()}
    section[field] = _shared_by_all(values)
    for host, own in values.items():
        if rest := {name: value for name, value in own.items() if name not in section[field]}:
            _section(draft.entry(host), DECLARED_IN[role][1].split(".")[:-1])[field] = rest


def _shared_by_all(values: dict[str, Section]) -> Section:
    """Return the settings that have the same value on every host."""
    first: Section = next(iter(values.values()), {})
    return {name: value for name, value in first.items() if all(own.get(name) == value for own in values.values())}


def _waiting(host: ClusterHost, role: DaemonRole) -> tuple[str, ...]:
    """Return the names of the further settings that a daemon's files have, and its process is known to lack."""
    if role != "zookeeper":
        return host.daemon(role).waiting
    member = host.member
    reported = member.report.flags if member.report else {}
    written = foreign_settings(member.config, DIRECTORIES, member.config.servers)
    return tuple(key for key, value in written.items() if value.isdecimal() and reported.get(key, value) != value)


def _not_in_force(host: ClusterHost, role: DaemonRole) -> Finding:
    evidence = f"{role}: the next start activates {', '.join(_waiting(host, role))}"
    hint = f"undo that edit, or declare the value in {DECLARED_IN[role][0]} and read the plan"
    return Finding(host.name, "a setting is not in force", evidence, hint, Severity.WARNING)


def _section(data: Section, names: list[str]) -> Section:
    for name in names:
        data = data.setdefault(name, {})
    return data


def _usual_settings() -> tuple[str, ...]:
    return SiteParameters.model_construct().zookeeper.allowed_settings


def _values(host: ClusterHost, role: DaemonRole) -> dict[str, Any]:
    """Return what a parameter file may declare for a daemon. A path of a container becomes that on the host."""
    found = zookeeper.declarable(host.member.config) if role == "zookeeper" else _found(host.daemon(role))
    process, values = host.process(role), {}
    for name, value in found.items():
        if may_hold_secret(name, value) or name in _waiting(host, role):
            continue
        is_path = isinstance(value, str) and value.startswith("/")
        on_host = process.host_path(value) if process and is_path else value
        if on_host is not None and name not in _DESCRIBED and not why_refused(role, name, on_host):
            values[name] = on_host
    return values


def _found(daemon: DaemonSurvey) -> dict[str, Any]:
    """Return the settings of a daemon. A variable is a flag only if the daemon reports it: an image may set others."""
    found = {}
    for flag in daemon.unfiled:
        is_accepted = not flag.variable or daemon.reported.get(flag.name) == flag.value
        if is_accepted and flag.is_known and shown(flag.value) == flag.value:
            found[flag.name] = flag.value
    return {**found, **daemon.declarable}


def _left(draft: Draft, host: ClusterHost, role: DaemonRole, declared: Mapping[str, Any]) -> Iterator[str]:
    """Yield the names that `verify` would report on a host that has these `declared` values."""
    if role != "zookeeper":
        if flags := host.daemon(role).flags:
            unfiled = (flag for flag in host.daemon(role).unfiled if flag.name not in declared)
            yield from (flag.variable or flag.name for flag in (*foreign_flags(flags, frozenset(declared)), *unfiled))
        return
    member, known = host.member, (*_usual_settings(), *declared)
    servers = {key: line for other in draft.hosts for key, line in other.member.config.servers.items()}
    yield from foreign_settings(member.config, known, servers)
    yield from foreign_properties(member.command, _usual_settings())
