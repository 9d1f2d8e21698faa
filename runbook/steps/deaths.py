"""List the deaths of a service or a container: the ends after which systemd or Docker has started it again.

Only those since the last requested start count. systemd 219 counts no restarts, so its journal decides.
Sources: systemd 219, src/core/service.c (`service_enter_restart`); docker-events(1).
"""

import re
from datetime import datetime
from itertools import pairwise

from runbook.engine.staying_up import PROVEN, Life
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import ContainerDetails, ContainerEvents
from runbook.hosts.facts.logs import JournalLines
from runbook.hosts.facts.system import Clock
from runbook.hosts.facts.units import UnitState

_LINES = 60
"""How many of systemd's own messages about a unit are read. It writes up to seven for each restart."""
_RESTARTS = re.compile(r"scheduling restart|Scheduled restart job")


def list_unit_deaths(host: HostFacts, unit: UnitState, least: int = 1) -> list[Life]:
    """Return the latest deaths of a service, the last one last; none if it counts fewer than `least`.

    Raises FactUnknown.
    """
    if unit.properties.get("Restart", "no") == "no" or int(unit.properties.get("NRestarts", least)) < least:
        return []
    clock = host.need(Clock())
    if unit.is_stopped or clock.uptime - unit.active_since > PROVEN:
        return []
    selection = ("-b", "-n", str(_LINES), "_PID=1", f"UNIT={unit.id}")
    deaths: list[Life] = []
    began, is_scheduled = None, False
    for uptime, message in host.need(JournalLines(selection, _LINES, "short-monotonic")).entries:
        if message.startswith("Started "):
            if not is_scheduled:  # so it was requested
                deaths.clear()
            began, is_scheduled = clock.booted + uptime, False
        elif message.startswith("Failed to start "):
            is_scheduled = False
        elif _RESTARTS.search(message):
            if began is not None:
                deaths.append(Life(began, clock.booted + uptime))
            began, is_scheduled = None, True
    return deaths


def list_container_deaths(host: HostFacts, container: ContainerDetails) -> list[Life]:
    """Return the latest deaths of a container, the last one last. Raises FactUnknown."""
    restarts = container.inspected.get("RestartCount")  # a requested start sets it to 0
    if not restarts or not container.is_running or host.need(Clock()).now - container.started > PROVEN:
        return []
    # Docker 1.11 may report no start after a death. The end of the former process then stands for it.
    events = pairwise(host.need(ContainerEvents(container.id)))
    deaths = [Life(former.time, event.time) for former, event in events if event.action == "die"][-restarts:]
    # A busy Docker has forgotten when that process began.
    return deaths or [Life(datetime.fromisoformat(container.inspected["Created"]).timestamp(), container.started)]
