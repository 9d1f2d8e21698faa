"""Identify processes, so that it can be determined later whether one ended."""

import os
import socket
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Self


@dataclass(frozen=True)
class ProcessIdentity:
    """A process on one machine.

    Process ids are reused, so `machine` (hostname, boot id, PID namespace) and `started` (start time of the process in
    clock ticks since boot) are needed to identify the process. They are empty or 0 if unknown.
    """

    pid: int
    machine: str = ""
    started: int = 0

    @classmethod
    def here(cls) -> Self:
        pid = os.getpid()
        return cls(pid, machine(), start_time(pid) or 0)

    def row(self) -> dict[str, Any]:
        """Return the identity as the journal stores it."""
        return asdict(self)

    def ended(self) -> str | None:
        """Return the evidence that the process ended; None if it runs, or if that cannot be determined from here."""
        here, there = machine().split(), self.machine.split()
        if len(here) != 3 or len(there) != 3 or here[0] != there[0]:
            return None
        if here[1] != there[1]:
            return f"{here[0]} was restarted after process {self.pid} began: its boot id changed"
        if here[2] != there[2] or start_time(self.pid) == self.started:
            return None
        return f"process {self.pid} ended"


def machine() -> str:
    """Return an identifier of this machine, its current boot and this container; empty on systems other than Linux."""
    try:
        boot = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
        return f"{socket.gethostname()} {boot} {os.readlink('/proc/self/ns/pid')}"
    except OSError:  # not Linux
        return ""


def start_time(process: int) -> int | None:
    """Return when a process was started, in clock ticks since boot; None if it has ended, or is a zombie."""
    try:
        stat = Path(f"/proc/{process}/stat").read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError, ProcessLookupError:
        return None
    fields = stat.rpartition(")")[2].split()  # proc(5): the state is field 3, the start time field 22
    return None if fields[0] in "ZX" else int(fields[19])
