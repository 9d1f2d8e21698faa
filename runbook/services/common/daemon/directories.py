"""The directories that a daemon really uses, which may differ from host to host."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from runbook.facts import HostFacts
from runbook.services.common.daemon.flags import Flags, FlagSource


@dataclass(frozen=True)
class DaemonDirectories:
    """Directories that flags of a daemon name.

    `expected`: the value that stands for each flag if it is set nowhere and has no default.
    """

    source: FlagSource
    expected: Mapping[str, str]

    def of(self, flags: Flags) -> tuple[str, ...]:
        """Return a daemon's directories, as paths of its host. Raises StepFailed if they are unknown."""
        unset = {**self.expected, **self.source.implied}
        paths = [(flags.value(name) or unset[name]).rstrip("/") for name in self.expected]
        if (process := flags.launch.process) is None:
            return tuple(paths)
        return tuple(process.host_path(path) or f"/proc/{process.pid}/root{path}" for path in paths)

    def on(self, host: HostFacts) -> tuple[str, ...]:
        """Return the directories of the daemon on a host. Raises StepFailed if they are unknown."""
        return self.of(Flags.read(self.source, host))
