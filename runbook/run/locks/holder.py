"""The holder of a cluster's lock, identified by its process."""

import json
import re
from dataclasses import asdict, dataclass

from runbook._util.interactive import operator
from runbook.errors import LockHeld
from runbook.records import journal
from runbook.records.process import ProcessIdentity, machine, start_time

HOST_FILE = "/run/runbook/cluster.lock"
"""The lock on a host. While it is held, it has the id of the shell that holds it, a blank, and `Holder.data`."""
_RECORD = re.compile(r"\d{8}T\d{6}Z-(.+)-[0-9a-f]{6}")


@dataclass(frozen=True)
class Holder:
    """The holder of a lock: the operator (user@machine), the name of the record, the process id, and since when (UTC).

    `machine` and `started` identify the process as in `ProcessIdentity`. `chapter` is the number and title of a chapter
    that holds the lock by itself, outside a rollout.
    """

    operator: str
    record: str
    process: int
    since: str
    machine: str = ""
    started: int = 0
    chapter: str = ""

    @classmethod
    def here(cls, name: str, chapter: str = "") -> Holder:
        """Return this process as the holder of a lock that is taken now. `name` is the name of its record."""
        process = ProcessIdentity.here()
        who = (operator(), name, process.pid, journal.utc_now(), process.machine, process.started)
        return cls(*who, chapter)

    @classmethod
    def of(cls, data: str) -> Holder | None:
        """Return the holder from the content of a lock (see `data`); None if no holder has been written yet."""
        try:
            return cls(**json.loads(data))
        except ValueError, TypeError:
            return None

    def data(self) -> str:
        return json.dumps(asdict(self))

    @property
    def running(self) -> bool | None:
        """Whether the process is running; None if that cannot be determined, because it is on another machine."""
        if not self.machine or self.machine != machine():
            return None
        return start_time(self.process) == self.started

    @property
    def may_be_running(self) -> bool:
        """Whether a process with this pid exists on this machine and is not known to be a different one."""
        return self.running is not False and start_time(self.process) is not None

    def __str__(self) -> str:
        return f"{self.operator} (process {self.process}) since {self.since}, record {self.record}"


def lock_held(site: str, holder: Holder | None, place: str) -> LockHeld:
    """Return the error for a lock that another rollout of the site, or an open chapter, holds at `place`."""
    if holder is not None and (named := _RECORD.fullmatch(holder.record)):
        site = named[1]  # two parameter files may have the same hosts
    if holder is not None and holder.chapter:
        return LockHeld(
            f"chapter {holder.chapter} of site {site} is still open in mode apply: {holder} ({place})",
            "run the last cell of its notebook, or shut down its kernel; then run this cell again",
        )
    return LockHeld(
        f"another rollout of site {site} is running: {holder or 'its lock does not name the holder'} ({place})",
        "wait until it ends, then repeat this command. To stop it safely, send its process SIGTERM; if it is a "
        "notebook in JupyterLab, run its last cell",
    )
