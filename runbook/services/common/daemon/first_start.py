"""Evidence that a daemon has never run, for `Hosts.rolling`. Being down is not enough: a power cut does that too."""

from collections.abc import Callable

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.units import Unit
from runbook.services.common.daemon.flag_source import FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.steps import AllowUnitStart
from runbook.site import Role


def holds_on_all(hosts: Hosts, role: Role, is_unused: Callable[[HostFacts], bool]) -> bool:
    """Return whether `is_unused` holds on every host of the site with a role, selected or not.

    It does not hold on a host that cannot be read.
    """
    answers = hosts.whole_site().having(role).examine(is_unused)
    return all(answer is True for answer in answers.values())


def is_blocked_since_installation(host: HostFacts, unit: str) -> bool:
    """Return whether a unit still has the drop-in of `BlockUnitStart`. Raises FactUnknown."""
    return AllowUnitStart(unit).exists_on(host)


def has_started_since_boot(host: HostFacts, unit: str, source: FlagSource) -> bool:
    """Return whether a daemon runs, in its unit or not, or systemd remembers a start. Raises StepFailed."""
    state = host.value(Unit(unit))
    if state is not None and int(state.properties.get("ExecMainStartTimestampMonotonic", 0)):
        return True
    launch = Flags.read(source, host).launch
    launch.require_known()
    return launch.process is not None
