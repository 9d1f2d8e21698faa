"""Run a script on the directories that a daemon really uses, which may differ from host to host."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial

from runbook.errors import StepFailed
from runbook.remote.hosts import Hosts, Output
from runbook.services.common.daemon.flags import Flags, FlagSource

_END = "end of the flags\n"


@dataclass(frozen=True)
class DaemonDirectories:
    """Directories that flags of a daemon name.

    `expected`: the likely value of each flag. It saves a second request where it is right, and it stands for a flag
    that is set nowhere and has no default.
    """

    source: FlagSource
    expected: Mapping[str, str]

    def of(self, flags: Flags) -> tuple[str, ...]:
        """Return the directories of a daemon with these flags. Raises StepFailed if they are unknown."""
        unset = {**self.expected, **self.source.implied}
        return tuple((flags.value(name) or unset[name]).rstrip("/") for name in self.expected)

    def probe(self, script: Callable[..., str], *paths: str) -> str:
        """Return the sh text that `run` sends for these directories, by default for the expected ones."""
        return f"{self.source.probe}echo {_END}{script(*(paths or self.expected.values()))}"

    def run(self, hosts: Hosts, script: Callable[..., str], deadline: float = 60.0) -> dict[str, Output]:
        """Run the read-only sh text `script(directory, …)` on each host, as `Hosts.run` does.

        The output of a host whose directories are unknown has that as its error.
        """
        outputs = self.run_probe(hosts, partial(self.probe, script), deadline)
        return {host: replace(output, stdout=output.stdout.partition(_END)[2]) for host, output in outputs.items()}

    def run_probe(self, hosts: Hosts, probe: Callable[..., str], deadline: float = 60.0) -> dict[str, Output]:
        """Like `run`, for a text that already includes the probe of the flags."""
        expected = tuple(self.expected.values())
        outputs = dict(hosts.run(probe(*expected), deadline))
        others: dict[tuple[str, ...], list[str]] = {}
        for host, output in outputs.items():
            if output.error is None:
                try:
                    paths = self.of(Flags.read(self.source, output.stdout.partition(_END)[0]))
                except StepFailed as error:
                    outputs[host] = Output(error=error)
                else:
                    others.setdefault(paths, []).append(host)
        for paths in others.keys() - {expected}:
            outputs |= hosts.only(*others[paths]).run(probe(*paths), deadline)
        return outputs
