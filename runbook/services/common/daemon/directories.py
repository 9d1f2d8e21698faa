"""The directories that a daemon really uses, which may differ from host to host."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from runbook.hosts.facts import HostFacts
from runbook.services.common.daemon.flag_source import FlagSource
from runbook.services.common.daemon.flags import Flags


@dataclass(frozen=True)
class DaemonDirectories:
    """Directories that flags of a daemon name.

    `expected`: the value that stands for each flag if it is set nowhere and has no default.
    `expected_on`: returns these values for the host of a name, which may override them.
    """

    source: FlagSource
    expected: Mapping[str, str]
    expected_on: Callable[[str], Mapping[str, str]] | None = field(default=None, compare=False, repr=False)

    def of(self, flags: Flags, host: str = "") -> tuple[str, ...]:
        """Return a daemon's directories, as paths of its `host`. Raises StepFailed if they are unknown."""
        expected = self.expected_on(host) if self.expected_on and host else self.expected
        unset = {**expected, **self.source.implied}
        paths = [(flags.value(name) or unset[name]).rstrip("/") for name in self.expected]
        if (process := flags.launch.process) is None:
            return tuple(paths)
        return tuple(process.host_path(path) or f"/proc/{process.pid}/root{path}" for path in paths)

    def on(self, host: HostFacts) -> tuple[str, ...]:
        """Return the directories of the daemon on a host. Raises StepFailed if they are unknown."""
        return self.of(Flags.read(self.source, host), host.name)
