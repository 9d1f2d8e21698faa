"""What a step for a daemon tells the engine, so that a restart which fails can be rolled back."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from runbook.facts import HostFacts
from runbook.facts.files import PathStatus
from runbook.remote.engine.change import Change
from runbook.remote.engine.fact_step import FactStep
from runbook.remote.engine.step import Step


@dataclass(frozen=True)
class DaemonReading:
    """A daemon on one host at one moment. The journal stores it, so it contains no secret.

    instance: identifies the running process or container; empty if there is none.
    settings: the files that it reads when it starts, and directories of such files.
    costly: those of the files whose content can cost tasks, data or a quorum. They return only as the daemon read them.
    shared: files that belong to its settings, but that any host of the site may have, such as its address.
    started: when it started, in seconds since 1970 by the host's clock. 0 if that is unknown.
    details: what else the step needs to start it in the same way again, such as its user.
    """

    instance: str
    settings: tuple[str, ...]
    costly: tuple[str, ...] = ()
    shared: tuple[str, ...] = ()
    started: float = 0.0
    details: dict[str, str] = field(default_factory=dict)

    def reads(self, paths: Iterable[str]) -> bool:
        """Return whether one of these paths is among the settings."""
        prefixes = tuple(f"{setting}/" for setting in self.settings)
        return any(f"{path}/".startswith(prefixes) for path in paths)


class Restartable(FactStep):
    """A step that may start or restart a daemon. The methods that read `host` raise FactUnknown."""

    @property
    def keeps_running(self) -> bool:
        """Whether the desired state is a running daemon. Otherwise the engine calls none of the methods below."""
        return True

    @abstractmethod
    def read_daemon(self, host: HostFacts) -> DaemonReading:
        """Return the daemon as it is now."""

    @abstractmethod
    def plan_rollback(self, host: HostFacts, former: DaemonReading) -> Change:
        """Return the change that starts the daemon as the `former` one ran. Its files are back by then.

        The change goes to `preconditions` and `script` like any other, with `Change.is_rollback` set.
        """

    def drift_in(self, host: HostFacts, path: str) -> Mapping[str, bool]:
        """Return what one of its files has now that the running daemon has not loaded; nothing if it runs with it.

        Each key describes a setting, without a secret. Its value tells whether that can cost tasks, data or a quorum.
        By default, only the time of a `costly` file shows that.
        """
        daemon = self.read_daemon(host)
        file = host.value(PathStatus(path)) if path in daemon.costly else None
        if file is not None and file.modified > daemon.started:
            return drift_by_time(file.modified, is_costly=True)
        return {}

    def files_at_restart(self, host: HostFacts) -> Sequence[str]:
        """Return the files, and directories of files, that a restart of the running daemon would read.

        The apply of a plan asks if one of them was edited, created or removed since the plan.
        """
        return ()

    def has_returned(self, host: HostFacts, former: DaemonReading, failed: str) -> bool:
        """Return whether a rollback has nothing left to start. `failed` is the instance that must not stay."""
        instance = self.read_daemon(host).instance
        return instance == former.instance or instance not in ("", failed)

    def last_log_lines(self, host: HostFacts) -> Sequence[str]:
        """Return what a daemon that did not come back has logged. Its next start may overwrite that."""
        return ()

    def discard_script(self, former: DaemonReading) -> str:
        """Return the sh text that removes what a change with `Change.keeps_former` has kept."""
        return ""


def drift_by_time(modified: float, *, is_costly: bool) -> dict[str, bool]:
    """Return `Restartable.drift_in` of a daemon that does not show its settings: the time of a newer file."""
    return {f"modified at {modified}": is_costly}


def as_daemon(step: Step) -> Restartable | None:
    """Return the step if it keeps a daemon running."""
    if isinstance(step, Restartable) and step.keeps_running:
        return step
    return None
