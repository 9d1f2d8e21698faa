"""Report the paths of a daemon that every user of the host may write to."""

from collections.abc import Sequence
from dataclasses import dataclass

from runbook.engine.change import Change
from runbook.engine.diff import before_after
from runbook.engine.step import check_path
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import PathStatus
from runbook.steps.units import ReportOnlyStep


@dataclass(frozen=True)
class ClosedToOthers(ReportOnlyStep):
    """Reports data directories and sockets that every user may write to. Absent paths are ignored.

    Unlike `SafePaths` it changes nothing: a container or a client that runs as another user may depend on the mode.
    """

    name: str
    paths: tuple[str, ...]

    def __post_init__(self) -> None:
        for path in self.paths:
            check_path(path)

    @property
    def label(self) -> str:
        return f"access to {self.name}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return [PathStatus(path) for path in self.paths]

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return a report-only change for the world-writable paths that are not kept as found, or None."""
        modes = {file.path: file.mode for file in host.existing(self.needed_facts) if file.kind != "link"}
        writable = [path for path, mode in modes.items() if mode & 0o002]
        writable = [path for path in writable if not host.as_found.accepts(f"mode of {path}", f"{modes[path]:o}")]
        if not writable:
            return None
        return Change(
            f"every user may write to {', '.join(writable)}: give it to the user or group that needs it (chown), then "
            "run `chmod o-w` on it",
            before_after({f"mode of {path}": (f"{modes[path]:o}", f"{modes[path] & ~0o002:o}") for path in writable}),
            kept=True,
        )
