"""The output of a task, read from its sandbox over SSH.

Mesos keeps both streams in files of the sandbox, also for Docker. A slave's `/files/read` serves only the executors
that it remembers, and only while it runs; the files stay for `gc_delay`.

Source: Mesos' documentation, 'Sandbox'; `src/slave/paths.cpp`.
"""

import glob
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import matching_files
from runbook.hosts.facts.logs import LogEnd
from runbook.secrets.logs import mask_log
from runbook.services.mesos.flags import SLAVE, directories
from runbook.site import Site


@dataclass(frozen=True)
class TaskOutput:
    """The last lines of a file of `size` bytes, in the sandbox of the container `run`. `unmasked` may have secrets."""

    unmasked: tuple[str, ...] = field(repr=False)
    size: int
    run: str
    is_cut: bool

    def mask(self, secrets: Iterable[str]) -> list[str]:
        """Return the lines without secrets. A cut may have left the rest of one, so the first line is dropped then."""
        lines = mask_log("\n".join(self.unmasked), secrets).splitlines()
        if not self.is_cut:
            return lines
        return lines[1:] or [line[len(line) // 2 :] for line in lines]


def read_output(
    site: Site, host: HostFacts, task: str, stream: str, most: int, executor: str = "", slave_id: str = ""
) -> TaskOutput | None:
    """Return the last `most` bytes of `stdout` or `stderr` of a task's last run; None if its sandbox is gone.

    `executor`: its id, if it is not that of the task. `slave_id` shortens the search. Raises StepFailed.
    """
    (work_dir,) = directories(site, SLAVE, "work_dir").on(host)
    slave = f"{glob.escape(work_dir)}/slaves/{glob.escape(slave_id) or '*'}"
    # In a container, the link `runs/latest` has a path of that container.
    run = f"{slave}/frameworks/*/executors/{glob.escape(executor or task)}/runs/*"
    of_pod = matching_files(host, f"{run}/tasks/{glob.escape(task)}/{stream}") if executor else []
    files = [file for file in of_pod or matching_files(host, f"{run}/{stream}") if file.kind == "file"]
    if not files:
        return None
    file = max(files, key=lambda file: (file.modified, "/runs/latest/" not in file.path))
    if (end := host.value(LogEnd(file.path, most))) is None:
        return None
    received = sum(len(re.sub(r"\\x[0-9a-f]{2}", "?", line).encode()) + 1 for line in end.lines)  # \xNN was one byte
    is_cut = file.size > most or received >= most  # it may have grown
    return TaskOutput(end.lines, file.size, PurePosixPath(file.path).parent.name, is_cut)
