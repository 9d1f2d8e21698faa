"""Count what a tool starts on a node of the lab, with perf(1). Unlike strace, it does not slow the node down."""

import re
import shutil
import subprocess
import tempfile
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from subprocess import PIPE

import psutil

from benchmarks.fleet import BenchmarkError
from rehearsal import Lab, Node

_EVENT = re.compile(
    r"PERF_RECORD_FORK\((?P<child>\d+):(?P=child)\):\((?P<parent>\d+):"
    r"|PERF_RECORD_COMM exec: (?P<name>.*):(?P<pid>\d+)/"
)
"""A new process, whose first thread has its id; or the start of a program in a process."""


@dataclass
class _TracedProcess:
    """A process below sshd, and the names of the programs that it ran one after the other."""

    parent: _TracedProcess | None = None
    programs: list[str] = field(default_factory=list)

    @property
    def is_execution(self) -> bool:
        """Whether it is a login shell that was replaced by /bin/sh."""
        return self.parent is not None and self.parent.programs == ["sshd"] and self.programs == ["bash", "sh"]


@dataclass(frozen=True)
class HostWork:
    """The work of one host.

    executions: the shells that its sshd started; a kept one runs many scripts.
    processes: all forks below its sshd, also subshells and those of the shims.
    programs: the processes that started a program, by the name of their last one.
    """

    executions: int
    processes: int
    programs: Counter[str]

    @classmethod
    def read(cls, trace: str) -> HostWork:
        """Parse the result of `traced`."""
        processes: list[_TracedProcess] = []
        by_id: dict[str, _TracedProcess] = {}  # ids are reused
        for event in _EVENT.finditer(trace):
            if event["child"]:
                processes.append(_TracedProcess(by_id.get(event["parent"])))
                by_id[event["child"]] = processes[-1]
            elif event["pid"] in by_id:
                by_id[event["pid"]].programs.append(event["name"])
        programs = Counter(process.programs[-1] for process in processes if process.programs)
        return cls(sum(process.is_execution for process in processes), len(processes), programs)


def traced(lab: Lab, node: Node, work: Callable[[], object]) -> str:
    """Call `work`, and return the forks and programs below the sshd of a node meanwhile. Raises BenchmarkError."""
    if not shutil.which("perf"):
        raise BenchmarkError("counting processes needs perf: install linux-perf, or pass --no-counts")
    with tempfile.TemporaryDirectory() as directory:
        data = Path(directory, "perf.data")
        record = ["perf", "record", "--event=dummy", "--no-buildid", f"--output={data}", f"--pid={_sshd_of(lab, node)}"]
        # perf starts this command when it is recording, and ends with it.
        command = [*record, "--", "sh", "-c", "echo; cat"]
        with subprocess.Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as perf:
            assert perf.stdout is not None
            if not perf.stdout.readline():
                raise BenchmarkError(f"could not trace the sshd of {node.name}: {perf.communicate()[1]}")
            work()
            perf.communicate()
        script = ["perf", "script", f"--input={data}", "--show-task-events", "--show-lost-events"]
        trace = subprocess.check_output(script, text=True)
    if "PERF_RECORD_LOST" in trace:
        raise BenchmarkError("perf lost events: run this again when the machine is idle")
    return trace


def _sshd_of(lab: Lab, node: Node) -> int:
    """Return the id of a node's SSH server among the processes of this machine."""
    init = psutil.Process(lab.engine.client.containers.get(node.container).attrs["State"]["Pid"])
    return min(int(child.pid) for child in init.children() if "[listener]" in " ".join(child.cmdline()))
