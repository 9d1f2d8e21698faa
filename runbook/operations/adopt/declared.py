"""Adopt the settings without a parameter of their own as `flags` and `settings`, or else list them as allowed.

A value is written for the site if every host with the role has it, and otherwise for each host that has it. So no
rollout changes a host, not even one that could not be read. A setting that waits for a restart is only reported: to
declare or allow it would make that restart due.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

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
from runbook.views.findings import Finding, Severity

_DESCRIBED = ("https_port", "disable_http")
"""The flags of Marathon that parameters of the same name describe, and that the runbook leaves to others."""
_NOTE = "found, but their values are not written: secret, computed on the host, or unknown to the runbook"


def declare(draft: Draft, role: DaemonRole) -> None:
    """Add a role's settings that have no parameter to `draft`: shared ones to its section, others to the hosts. List
    those that cannot be declared as allowed, and add a warning for those that await a restart.
    """
    hosts = [host for host in draft.hosts if role in host.roles]
    values = {host.name: _select_declarable_values(host, role) for host in hosts}
    *place, field = DECLARED_IN[role][0].split(".")
    section = _ensure_section(draft.data, place)
    allowed = list(section.get(f"allowed_{field}", ()))
    undeclared = {name for host in hosts for name in _list_undeclared_settings(draft, host, role, values[host.name])}
    waiting = {name for host in hosts for name in _list_pending_settings(host, role)}
    allowed += sorted(undeclared - waiting - set(allowed))
    draft.findings += [_build_pending_warning(host, role) for host in hosts if _list_pending_settings(host, role)]
    if allowed:
        usual = _get_default_allowed_settings() if role == "zookeeper" else ()
        section[f"allowed_{field}"] = [*usual, *allowed]
        draft.notes[(*place, f"allowed_{field}")] = _NOTE
    values = {host: {name: own[name] for name in sorted(own) if name not in allowed} for host, own in values.items()}
    section[field] = _select_shared_settings(values)
    for host, own in values.items():
        if rest := {name: value for name, value in own.items() if name not in section[field]}:
            _ensure_section(draft.entry(host), DECLARED_IN[role][1].split(".")[:-1])[field] = rest


def _select_shared_settings(values: dict[str, Section]) -> Section:
    """Return the settings that have the same value on every host."""
    first: Section = next(iter(values.values()), {})
    return {name: value for name, value in first.items() if all(own.get(name) == value for own in values.values())}


def _list_pending_settings(host: ClusterHost, role: DaemonRole) -> tuple[str, ...]:
    """Return the names of the settings without a parameter that are in a daemon's files, but not yet in its process."""
    if role != "zookeeper":
        return host.daemon(role).waiting
    member = host.member
    reported = member.report.flags if member.report else {}
    written = foreign_settings(member.config, DIRECTORIES, member.config.servers)
    return tuple(key for key, value in written.items() if value.isdecimal() and reported.get(key, value) != value)


def _build_pending_warning(host: ClusterHost, role: DaemonRole) -> Finding:
    evidence = f"{role}: the next start activates {', '.join(_list_pending_settings(host, role))}"
    hint = f"undo the edit on the host, or declare the value in {DECLARED_IN[role][0]} and read the plan"
    return Finding(host.name, "a setting is not in force", evidence, hint, Severity.WARNING)


def _ensure_section(data: Section, names: list[str]) -> Section:
    """Return the nested section at the path `names`, and create it in `data` if it is missing."""
    for name in names:
        data = data.setdefault(name, {})
    return data


def _get_default_allowed_settings() -> tuple[str, ...]:
    return SiteParameters.model_construct().zookeeper.allowed_settings


def _select_declarable_values(host: ClusterHost, role: DaemonRole) -> dict[str, Any]:
    """Return a daemon's settings that a parameter file may declare. Paths in a container become the host's paths."""
    found = zookeeper.declarable(host.member.config) if role == "zookeeper" else _collect_settings(host.daemon(role))
    process, values = host.process(role), {}
    for name, value in found.items():
        if may_hold_secret(name, value) or name in _list_pending_settings(host, role):
            continue
        is_path = isinstance(value, str) and value.startswith("/")
        on_host = process.host_path(value) if process and is_path else value
        if on_host is not None and name not in _DESCRIBED and not why_refused(role, name, on_host):
            values[name] = on_host
    return values


def _collect_settings(daemon: DaemonSurvey) -> dict[str, Any]:
    """Return a daemon's `declarable` settings, plus the known, non-secret flags of a process that no unit started.

    A variable is a flag only if the daemon reports it: an image may set others.
    """
    settings = {}
    for flag in daemon.unfiled:
        is_accepted = not flag.variable or daemon.reported.get(flag.name) == flag.value
        if is_accepted and flag.is_known and shown(flag.value) == flag.value:
            settings[flag.name] = flag.value
    return {**settings, **daemon.declarable}


def _list_undeclared_settings(
    draft: Draft, host: ClusterHost, role: DaemonRole, declared: Mapping[str, Any]
) -> Iterator[str]:
    """Yield the names of the settings that `verify` would still report on a host with these `declared` values."""
    if role == "docker":
        yield from (key for key in host.daemon(role).keys if key not in declared)
        return
    if role != "zookeeper":
        if flags := host.daemon(role).flags:
            unfiled = (flag for flag in host.daemon(role).unfiled if flag.name not in declared)
            yield from (flag.variable or flag.name for flag in (*foreign_flags(flags, frozenset(declared)), *unfiled))
        return
    member, known = host.member, (*_get_default_allowed_settings(), *declared)
    servers = {key: line for other in draft.hosts for key, line in other.member.config.servers.items()}
    yield from foreign_settings(member.config, known, servers)
    yield from foreign_properties(member.command, _get_default_allowed_settings())
