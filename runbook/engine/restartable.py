"""`Restartable`: what the engine needs from the step of a daemon in order to roll back a restart that fails.

Before a restart, the engine stores `read_daemon` as the *former* daemon. If the daemon does not come back healthy, the
engine restores its files, and applies `plan_rollback`. An *instance* identifies one process or container, so it changes
with each restart. *Drift* is what a file contains that the running daemon has not loaded. A setting is *costly* if
loading it can cost tasks, data or a quorum.
"""

from abc import abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from runbook.engine.change import Change
from runbook.engine.staying_up import Life
from runbook.engine.step import FactStep
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import PathStatus


@dataclass(frozen=True)
class DaemonReading:
    """A daemon on one host at one moment. The journal stores it, so it contains no secret.

    instance: identifies the running process or container; empty if there is none.
    settings: the files that it reads when it starts, and directories of such files.
    costly: those of the files that can cost tasks, data or a quorum. A rollback restores only what the daemon had read.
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
        """Return whether the daemon reads any of these paths: one is in `settings`, or below a directory in it."""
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
        """Return the change that starts the daemon as the `former` one ran. Its files are restored before that.

        The change goes to `preconditions` and `script` like any other, with `ChangeUndo.is_rollback` set.
        """

    def drift_in(self, host: HostFacts, path: str) -> Mapping[str, bool]:
        """Return the settings in the file `path` that the running daemon has not loaded; empty if there are none.

        Each key describes a setting, without a secret. Its value is whether the setting is costly. This default cannot
        see single settings: it returns one entry if the file is `costly` and newer than the process.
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
        """Return whether the daemon needs no start in a rollback, because an acceptable instance is running.

        That is the `former` instance, or any other except the one that `failed`.
        """
        instance = self.read_daemon(host).instance
        return instance == former.instance or instance not in ("", failed)

    def list_deaths(self, host: HostFacts) -> Sequence[Life]:
        """Return the ends after which the daemon was started again unasked, the last one last; by default none."""
        return ()

    def last_log_lines(self, host: HostFacts) -> Sequence[str]:
        """Return the end of a failed daemon's log; by default nothing. The next start may overwrite that log."""
        return ()

    def discard_script(self, former: DaemonReading) -> str:
        """Return sh text that removes what `ChangeUndo.keeps_former` kept for a rollback, such as a container.

        The default is an empty script.
        """
        return ""


def drift_by_time(modified: float, *, is_costly: bool) -> dict[str, bool]:
    """Return a result for `Restartable.drift_in` whose one entry is the time at which a file was `modified`.

    It is for a daemon that does not show its settings, so that only a file newer than the process indicates drift.
    """
    return {f"modified at {modified}": is_costly}


def as_daemon(step: FactStep) -> Restartable | None:
    """Return the step itself if it is a `Restartable` that keeps its daemon running; otherwise None."""
    if isinstance(step, Restartable) and step.keeps_running:
        return step
    return None
