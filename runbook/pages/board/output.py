"""The output of a task, read from its sandbox on the slave's host over SSH.

Mesos keeps standard output and error of a task in files of its sandbox, also for containers of Docker. Source: Mesos'
documentation, 'Sandbox'; `src/slave/paths.cpp`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Literal

from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.logs import LogEnd
from runbook.secrets.logs import mask_log
from runbook.services.mesos.slave.sandbox import output_file

if TYPE_CHECKING:
    from runbook.engine.hosts import Hosts

Stream = Literal["stdout", "stderr"]
ReadOutput = Callable[[str, str, Stream, Collection[str]], str]
"""Returns the output of a task, given its host, its id, the stream and the secrets of its environment."""

BYTES = 32_768
"""Number of bytes at the end of the output that are shown."""


def tail(hosts: Hosts, host: str, task: str, stream: Stream, secrets: Collection[str]) -> str:
    """Return the end of what a task has printed, without secrets. Raises StepFailed, and HostUnreachable."""

    def read(facts: HostFacts) -> str | None:
        path = output_file(hosts.site, facts, task, stream)
        end = facts.value(LogEnd(path, BYTES)) if path else None
        return None if end is None else "".join(f"{line}\n" for line in end.lines)

    output = hosts.only(host).examine_checked(read)[host]
    if output is None:
        raise StepFailed(f"{host}: no output of {task}: the sandbox has been removed", "select a running task")
    return mask_log(output, secrets)
