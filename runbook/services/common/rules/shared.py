"""The rules that every daemon gets. Each service adds the `log_rule` of its daemon."""

from runbook.cluster.causes.rule import ChapterGuard, Rule
from runbook.services.common.rules import limits, network, ports, starting
from runbook.services.common.rules.daemon import DockerOnHost, HostDaemon


def rules_of(kind: type[HostDaemon]) -> tuple[Rule, ...]:
    """Return the rules for one kind of daemon. What would make a start fail comes before the advice to start it."""
    of_ports = (ports.ports, network.reachable) if kind.callers else ()
    makers = (
        limits.suspended,
        limits.memory,
        limits.limits,
        *of_ports,
        starting.down,
        starting.dying,
        starting.at_boot,
    )
    return tuple(make(kind) for make in makers)


def guards_of(*kinds: type[HostDaemon]) -> dict[str, ChapterGuard]:
    """Return, by chapter, the function that removes an offered apply from a finding if it would be refused."""
    return {kind.chapter: kind.unless_refused for kind in kinds}


RULES = rules_of(DockerOnHost)
"""Those of the other daemons are in their own packages, with the guards of their starts."""
GUARDS = guards_of(DockerOnHost)
