"""Which read-only hosts a `verify` can compare with the parameters. Comparing only reads, so it includes all others."""

from __future__ import annotations

from runbook.engine.guarding import daemon_support
from runbook.engine.hosts import Hosts
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.contained import contained_processes
from runbook.hosts.facts.daemons import own_processes
from runbook.hosts.facts.system import SupportLevel
from runbook.secrets import mask
from runbook.site import Site
from runbook.site.roles import CLUSTER_ROLES, ROLES


def find_incomparable(hosts: Hosts) -> dict[str, str]:
    """Read the read-only hosts, and return the reason for each one whose daemons no step can describe."""
    answers = hosts.only(*hosts.targets.read_only).examine(lambda host: _find_obstacle(hosts.site, host))
    reasons = {name: answer.cause if isinstance(answer, Unknown) else answer for name, answer in answers.items()}
    return {name: f"{name} is read-only, and cannot be compared: {mask(why)}" for name, why in reasons.items() if why}


def _find_obstacle(site: Site, host: HostFacts) -> str:
    """Return why a host cannot be compared; empty if it can. Raises FactUnknown."""
    parameters = site.host(host.name)
    support = daemon_support(site, parameters, host)
    if support.level < SupportLevel.CHANGE:
        return support.cause
    for role in filter(CLUSTER_ROLES.__contains__, parameters.roles):
        if not own_processes(host, role) and contained_processes(host, *ROLES[role].process_patterns):
            return f"{ROLES[role].unit} runs in a container"
    return ""
