"""The output of a task, read from its sandbox on the slave's host over SSH.

Mesos keeps standard output and error of a task in files of its sandbox, also for containers of Docker. Source: Mesos'
documentation, 'Sandbox'; `src/slave/paths.cpp`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Literal

from runbook.errors import StepFailed
from runbook.remote.ssh.shell import decoded, facts, quote
from runbook.secrets import mask
from runbook.services.docker.client import failure
from runbook.services.mesos.flags import SLAVE, directories

if TYPE_CHECKING:
    from runbook.remote.hosts import Hosts

Stream = Literal["stdout", "stderr"]
ReadOutput = Callable[[str, str, Stream], str]
"""Returns the output of a task, given its host, its id and the stream."""

BYTES = 32_768
"""Number of bytes at the end of the output that are shown."""

_TAIL = """\
f=
for d in {work_dir}/slaves/*/frameworks/*/executors/{task}/runs/latest; do
  if [ -f "$d"/{stream} ]; then f=$d/{stream}; fi
done
[ -n "$f" ] || {{ echo 'the sandbox has been removed' >&2; exit 1; }}
echo "output=$(tail -c {count} "$f" | base64 | tr -d '\\n')"
"""


def tail(hosts: Hosts, host: str, task: str, stream: Stream) -> str:
    """Return the end of what a task has printed, without secrets. Raises StepFailed, and HostUnreachable."""

    def script(work_dir: str) -> str:
        return _TAIL.format(work_dir=quote(work_dir), task=quote(task), stream=stream, count=BYTES)

    output = directories(hosts.site, SLAVE, "work_dir").run(hosts.only(host), script, deadline=20.0)[host]
    if output.error is not None:
        raise output.error
    if not output.ok:
        raise StepFailed(f"{host}: no output of {task}: {failure(output)}", "select a running task")
    return mask(decoded(facts(output.stdout).get("output", "")))
