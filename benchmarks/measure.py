"""Time one run of a tool, and check that it did the work."""

import os
import re
import resource
import select
import signal
import subprocess
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal

import psutil

from benchmarks.fleet import BenchmarkError, Fleet
from benchmarks.tools import Tool
from rehearsal.doubles.mesos.executor import pidfd_open
from runbook._util.concurrency import poll

DEADLINE = 1800.0
"""Seconds after which a run is aborted."""

Kind = Literal["first", "again"]
"""On bare hosts, or on hosts that are in the desired state."""


@dataclass(frozen=True)
class Run:
    """The cost of one run: elapsed seconds, CPU seconds of the client and of sshd with its child processes.

    `others` is the number of cores that were busy with other work, on average. `memory` is the client's peak in MB.
    """

    tool: str
    hosts: int
    kind: Kind
    wall: float
    client: float
    served: float
    others: float
    memory: float


def converge(tool: Tool, fleet: Fleet) -> tuple[Run, Run]:
    """Run the tool on bare hosts, then on the converged ones.

    Raises BenchmarkError if the tool fails, if the first run does not reach the desired state, or if the second run
    writes anything on a host.
    """
    fleet.reset()
    tool.prepare(fleet)
    first = _timed(tool, fleet, "first")
    fleet.check()
    return first, again(tool, fleet)


def again(tool: Tool, fleet: Fleet) -> Run:
    """Run the tool on a fleet that is in the desired state. Raises BenchmarkError if it fails or writes anything."""
    tool.prepare(fleet)
    before = fleet.snapshot()
    run = _timed(tool, fleet, "again")
    if fleet.snapshot() != before:
        raise BenchmarkError(f"{tool.title} changed hosts that were in the desired state")
    return run


@dataclass(frozen=True)
class Process:
    """A command that has ended: elapsed seconds, peak memory in MB (without its children), and its output."""

    wall: float
    memory: float
    output: str


def execute(title: str, command: Sequence[str], environment: Mapping[str, str], status: int = 0) -> Process:
    """Run a command with additional variables. Raises BenchmarkError unless it ends with `status` within DEADLINE."""
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        started = time.monotonic()
        process = subprocess.Popen(
            command,
            env={**os.environ, **environment},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
        ended, memory = pidfd_open(process.pid), 0.0  # Popen.wait with a timeout notices the end up to 50 ms late
        try:
            while not select.select([ended], [], [], 0.02)[0]:
                # ru_maxrss would include this process, of which the command is a fork.
                if peak := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                    memory = int(peak[1]) * 1024 / 1e6
                if time.monotonic() - started > DEADLINE:
                    raise BenchmarkError(f"{title} took longer than {DEADLINE:.0f} s")
            wall = time.monotonic() - started
        finally:
            os.close(ended)
            if process.poll() is None:  # aborted: end its forks as well
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        log.seek(0)
        output = log.read()
    if process.returncode != status:
        raise BenchmarkError(f"{title} ended with status {process.returncode}:\n{output[-2000:]}")
    return Process(wall, memory, output)


def _timed(tool: Tool, fleet: Fleet, kind: Kind) -> Run:
    command, environment = tool.command(fleet), tool.environment(fleet)
    before = _Cpu.now(fleet)
    try:
        done = execute(f"{tool.title} on {fleet.count} hosts", command, environment)
        spent = _Cpu.now(fleet) - before
    finally:
        tool.finish(fleet)
    # sshd counts the time of a connection when its process has ended.
    poll(lambda: not psutil.Process(fleet.sshd).children(), seconds=5, interval=0.02)
    spent = replace(spent, served=_Cpu.now(fleet).served - before.served)
    others = spent.others / done.wall
    return Run(tool.title, fleet.count, kind, done.wall, spent.client, spent.served, others, done.memory)


@dataclass(frozen=True)
class _Cpu:
    """CPU seconds of the processes started here, of sshd with its ended sessions, and of the whole machine."""

    client: float
    served: float
    all: float

    @classmethod
    def now(cls, fleet: Fleet) -> _Cpu:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        # proc(5): fields 14 to 17 of /proc/PID/stat are utime, stime, cutime and cstime. In /proc/stat, idle and iowait
        # are the fourth and fifth; the values from the eighth on are time of other machines, or counted twice.
        sshd = Path(f"/proc/{fleet.sshd}/stat").read_text().rpartition(")")[2].split()[11:15]
        user, nice, system, _, _, irq, softirq, *_ = Path("/proc/stat").read_text().split()[1:9]
        return cls(
            children.ru_utime + children.ru_stime,
            sum(map(int, sshd)) / _HERTZ,
            sum(map(int, (user, nice, system, irq, softirq))) / _HERTZ,
        )

    def __sub__(self, earlier: _Cpu) -> _Cpu:
        return _Cpu(self.client - earlier.client, self.served - earlier.served, self.all - earlier.all)

    @property
    def others(self) -> float:
        """CPU seconds of all other processes."""
        return max(0.0, self.all - self.client - self.served)


_HERTZ = os.sysconf("SC_CLK_TCK")
