"""An instance of Marathon as a daemon."""

from typing import ClassVar

from runbook.cluster.causes import Area, KnownCause
from runbook.services.common.rules.daemon import HostDaemon
from runbook.services.common.rules.shared import guards_of, rules_of
from runbook.services.marathon.instances import restore_guard, steps
from runbook.steps.services import Guard

RESTORING = KnownCause(
    "daemon.restore-unfinished",
    "a restore of Marathon's znodes has not finished, and blocks its start",
    hint=f"unless the restore is still running, {restore_guard.HINT}. Do not remove the drop-in: "
    "on half of its state, Marathon "
    "kills tasks",
    on_host="cat {path}",
    source="systemd.unit(5), AssertPathExists=",
)


class MarathonOnHost(HostDaemon):
    """An instance of Marathon."""

    role, area, chapter = "marathon", Area.MARATHON, "4"
    callers = ("marathon",)
    port_flag = "https?_port"
    start_by_hand = (
        "Check that no restore of its znodes is unfinished: with a half-restored state, Marathon kills tasks"
    )
    guard_needs_files = False
    blocks: ClassVar = {restore_guard.DROP_IN: RESTORING}

    @property
    def ports(self) -> tuple[int, ...]:
        return tuple(filter(None, [self.site.marathon.api_port, self.site.marathon.libprocess_port]))

    def guard(self) -> Guard | None:
        return steps.service(self.site, self.site.host(self.host.name), self.cluster.afresh).guard


RULES = rules_of(MarathonOnHost)
GUARDS = guards_of(MarathonOnHost)
