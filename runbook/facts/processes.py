"""The processes of a host, also those in its containers. Source: proc(5)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Self

from runbook.facts.fact import Fact, FactAnswer, Fetched, Found
from runbook.facts.files import FETCH_FILES, FetchedFiles

TASK_ID = "MESOS_TASK_ID"
"""The variable in which Marathon gives a task's processes and container its id ('Task Environment Variables')."""


@dataclass(frozen=True)
class HostProcess:
    """A process. `environment` is the one with which it started; it is empty if it may not be read (`ReaderId`)."""

    pid: int
    parent: int
    environment: Mapping[str, str] = field(repr=False)


@dataclass(frozen=True)
class ProcessTable:
    """All processes, by their ids."""

    processes: Mapping[int, HostProcess]

    def lineage(self, pid: int) -> Iterator[HostProcess]:
        """Yield a process and its ancestors, the nearest first."""
        seen = set()  # the files are not read at one moment, so reused ids can form a circle
        while pid in self.processes and pid not in seen:
            seen.add(pid)
            yield self.processes[pid]
            pid = self.processes[pid].parent


@dataclass(frozen=True)
class Processes(Fact[ProcessTable]):
    """The table of processes. One that ends while it is read may be left out."""

    program = "/proc"
    script = f"set -- /proc/[0-9]*/stat /proc/[0-9]*/environ\n{FETCH_FILES}"

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[ProcessTable]]:
        files = FetchedFiles.of(fetched)
        pids = [int(path.split("/")[2]) for path in files.parts if path.endswith("/stat")]
        return dict.fromkeys(asked, Found(ProcessTable({pid: _process(pid, files) for pid in pids})))


def _process(pid: int, files: FetchedFiles) -> HostProcess:
    # The name before the parenthesis may contain anything.
    _, parent, *_ = files.parts[f"/proc/{pid}/stat"][0].rpartition(") ")[2].split()
    return HostProcess(pid, int(parent), variables(files.parts.get(f"/proc/{pid}/environ", ())))


def variables(assignments: Iterable[str]) -> dict[str, str]:
    """Return the variables in texts of the form `NAME=value`."""
    return dict(text.split("=", 1) for text in assignments if "=" in text)
