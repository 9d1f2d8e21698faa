"""Adopt the settings without a parameter of their own as `flags` and `settings`, or else list them as allowed.

A value is written for the site if every host with the role has it, and otherwise for each host that has it. So no
rollout changes a host, not even one that could not be read. A setting that waits for a restart is only reported: to
declare or allow it would make that restart due.
"""

from operator import attrgetter
from typing import Any

from runbook.operations.adopt.draft import ClusterHost, Draft, Section
from runbook.secrets.recognition import may_hold_secret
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
    usual = attrgetter(".".join((*place, f"allowed_{field}")))(SiteParameters.model_construct())
    peers = [host.known.of(role) for host in draft.hosts]
    undeclared = {
        name for host in hosts for name in host.known.of(role).list_undeclared(values[host.name], usual, peers)
    }
    waiting = {name for host in hosts for name in host.known.of(role).waiting}
    allowed += sorted(undeclared - waiting - set(allowed))
    draft.findings += [_build_pending_warning(host, role) for host in hosts if host.known.of(role).waiting]
    if allowed:
        section[f"allowed_{field}"] = [*usual, *allowed]
        draft.notes[(*place, f"allowed_{field}")] = _NOTE
    values = {host: {name: own[name] for name in sorted(own) if name not in allowed} for host, own in values.items()}
    section[field] = _select_shared_settings(values)
    for host, own in values.items():
        if rest := {name: value for name, value in own.items() if name not in section[field]}:
            _ensure_section(draft.entry(host), DECLARED_IN[role][1].split(".")[:-1])[field] = rest


def _select_shared_settings(values: dict[str, Section]) -> Section:
    first: Section = next(iter(values.values()), {})
    return {name: value for name, value in first.items() if all(own.get(name) == value for own in values.values())}


def _build_pending_warning(host: ClusterHost, role: DaemonRole) -> Finding:
    evidence = f"{role}: the next start activates {', '.join(host.known.of(role).waiting)}"
    hint = f"undo the edit on the host, or declare the value in {DECLARED_IN[role][0]} and read the plan"
    return Finding(host.name, "a setting is not in force", evidence, hint, Severity.WARNING)


def _ensure_section(data: Section, names: list[str]) -> Section:
    for name in names:
        data = data.setdefault(name, {})
    return data


def _select_declarable_values(host: ClusterHost, role: DaemonRole) -> dict[str, Any]:
    """Return a daemon's settings that a parameter file may declare. Paths in a container become the host's paths."""
    daemon = host.known.of(role)
    process, values = daemon.process, {}
    for name, value in daemon.settings.items():
        if may_hold_secret(name, value) or name in daemon.waiting:
            continue
        is_path = isinstance(value, str) and value.startswith("/")
        on_host = process.host_path(value) if process and is_path else value
        if on_host is not None and name not in _DESCRIBED and not why_refused(role, name, on_host):
            values[name] = on_host
    return values
