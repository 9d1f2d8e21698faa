"""Whether a member serves only from memory, because its files were removed.

Not every healthy member has a snapshot: a fresh leader of 3.4.6 has none, nor has a standalone server. But a member of
a quorum writes currentEpoch when it starts (QuorumPeer.loadDataBase), and each voter logs what clients write.
A start loads the newest snapshot and replays the logs (FileTxnSnapLog.restore). Without logs, it silently returns to
that snapshot.
"""

import re
from dataclasses import dataclass
from typing import Self

from runbook.hosts.facts.processes import ProcessDetails
from runbook.hosts.facts.system import Clock
from runbook.services.zookeeper.config import ZooCfg
from runbook.services.zookeeper.ensemble import EnsembleMember
from runbook.services.zookeeper.member import HostMember, entries

STARTING = 30.0
"""Seconds for which a process may not have written its first files."""
_COUNTER = 0xFFFFFFFF
"""The bits of a zxid that count the transactions of its epoch."""


@dataclass(frozen=True)
class DataFileNames:
    """The names of the files in version-2 of a running member's dataDir and dataLogDir."""

    names: frozenset[str]

    @classmethod
    def read(cls, member: HostMember, process: ProcessDetails, config: ZooCfg) -> Self | None:
        """List the data directories that `config` names. Raises FactUnknown.

        Return None if it has no dataDir, or if the process is too young to have written its files.
        """
        clock = member.host.need(Clock())
        if "dataDir" not in config.values or clock.now - clock.time_of(process.started) < STARTING:
            return None
        directories = filter(None, map(config.values.get, ("dataDir", "dataLogDir")))
        stores = [f"{member.files.absolute(directory).rstrip('/')}/version-2" for directory in directories]
        return cls(frozenset(file.name for store in stores for file in entries(member.host, store)))

    def are_lost(self, answer: EnsembleMember) -> bool:
        """Return whether files are missing that the member must have written, given its mode and data (`answer`)."""
        kinds = {name.partition(".")[0] for name in self.names}
        if answer.stats is None:
            return False
        if "snapshot" in kinds:
            return "log" not in kinds and answer.mode != "observer" and self._are_older_than(answer.stats.zxid)
        if answer.mode != "standalone" and "currentEpoch" not in kinds:
            return True
        return answer.has_data and answer.mode != "observer" and "log" not in kinds

    def _are_older_than(self, zxid: int) -> bool:
        """Return whether the transaction `zxid` is in no snapshot. A new epoch alone is no transaction."""
        matches = (re.match(r"snapshot\.([0-9a-f]+)", name) for name in self.names)
        newest = max((int(match[1], 16) for match in matches if match), default=0)
        return zxid > newest and bool(zxid & _COUNTER)
