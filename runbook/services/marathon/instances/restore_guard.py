"""Keep Marathon from starting on half of its state, while a restore writes its znodes or after one was interrupted.

A drop-in on each of its hosts stops systemd, also after a reboot; only the restore removes it. A znode stops chapter 4,
also on a new host. Source: systemd.unit(5); an assertion (from 218 on), unlike a condition, fails `systemctl start`.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.diff import unified_diff
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.units import Unit
from runbook.services.common.daemon.steps import AllowUnitStart, BlockUnitStart
from runbook.services.common.zookeeper_session import session_of
from runbook.site import Site
from runbook.steps.services import interrupts, starts

UNFINISHED = "runbook-restoring"
"""The child of `marathon.zk_path` that exists while a restore has written only a part of the znodes."""
DROP_IN = "/etc/systemd/system/marathon.service.d/runbook-restoring.conf"
CLAIM = "Marathon's state is not half restored"
HINT = "keep Marathon stopped, and run that restore again: runbook restore SITE --directory DIR --only znodes"


@dataclass(frozen=True)
class BlockStartForRestore(BlockUnitStart):
    """Keep Marathon from starting until a restore has written all its znodes."""

    unit: str = "marathon"
    package: str = ""

    @property
    def path(self) -> str:
        return DROP_IN

    @property
    def _content(self) -> bytes:
        return (
            "# A restore of Marathon's znodes has not finished. On half of its state, Marathon kills tasks.\n"
            "# Run `runbook restore SITE --directory DIR --only znodes` again, which removes this file.\n"
            f"[Unit]\nAssertPathExists=!{self.path}\n"
        ).encode()

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (PathStatus(self.path), Unit(self.unit))

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan to write the drop-in; None if it exists, and systemd has read it or has not loaded the unit."""
        unit = host.value(Unit(self.unit))
        is_in_effect = unit is None or unit.load != "loaded" or self.path in unit.drop_ins
        if self.exists_on(host) and is_in_effect:
            return None
        return Change("until its znodes are restored", unified_diff(self.path, None, self._content))

    def script(self, change: Change) -> str:
        return super().script(change) + "sync\n"


@dataclass(frozen=True)
class AllowStartAfterRestore(AllowUnitStart):
    """Let Marathon start on its restored znodes: remove the drop-in of `BlockStartForRestore`."""

    unit: str = "marathon"

    @property
    def path(self) -> str:
        return DROP_IN


def state_is_whole(site: Site) -> CheckOutcome:
    """Check that no restore of the znodes is unfinished. Raises ServiceError if ZooKeeper does not answer.

    On half of its state, Marathon kills the tasks that it lacks, or starts all a second time under a new framework id.
    """
    with session_of(site) as zookeeper:
        if not zookeeper.exists(path := f"{site.marathon.zk_path}/{UNFINISHED}"):
            return CheckOutcome(True, "no restore of the znodes is unfinished")
    return CheckOutcome(False, f"a restore of Marathon's znodes has not finished: {path} exists", hint=HINT, final=True)


def before_start(site: Site, change: Change) -> Sequence[Precondition]:
    """Return what must hold before `change` of an instance, if that starts one which is stopped."""
    if starts(change) and not interrupts(change):
        return [Precondition(CLAIM, lambda: state_is_whole(site))]
    return []
