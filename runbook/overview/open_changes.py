"""For `status`: the apply that runs now, and the changes that earlier ones have left open."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from runbook.cluster.daemon import DAEMON_ROLES, daemon_of
from runbook.engine.hosts import Hosts
from runbook.engine.restartable import Restartable, as_daemon
from runbook.engine.undo import host_note
from runbook.engine.undo.life_cycle import HostUndo
from runbook.engine.undo.reconciling import Observation, read_observation, reconcile
from runbook.errors import RunbookError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import text_of
from runbook.hosts.facts.processes import Processes
from runbook.overview.parts import WELL, PartStatus
from runbook.run.locks.holder import HOST_FILE, Holder
from runbook.run.locks.lock_files import holder_of
from runbook.site import HostParameters, Site

_ROWS = {
    "service zookeeper": "ZooKeeper",
    "service mesos-master": "masters",
    "service mesos-slave": "slaves",
    "service marathon": "Marathon",
    "service docker": "hosts",
}
"""By the label of a daemon's step, the row of `status` that shows whether it is healthy."""


@dataclass(frozen=True)
class OpenChanges:
    """The state file of one host, and what the host shows of the cluster's daemons that it names."""

    host: str
    state: HostUndo
    observations: Sequence[Observation]

    @classmethod
    def read(cls, hosts: Hosts, facts: HostFacts) -> OpenChanges:
        """Read a host. Raises what `host_note.read` raises."""
        state = host_note.read(facts) or HostUndo()
        daemons = _list_daemons(hosts, hosts.site.host(facts.name)) if state.restarts else ()
        observations = [read_observation(daemon, facts, state) for daemon in daemons if state.restart_by(daemon.label)]
        return cls(facts.name, state, observations)

    def describe(self, rows: Sequence[PartStatus], running: str | None) -> list[str]:
        """Return a line for each change left open, given the health in `rows`, except those of the record `running`."""
        members = {row.part: row.members for row in rows}
        state = self.state
        for observed in self.observations:
            is_healthy = members.get(_ROWS[observed.label], {}).get(self.host) in WELL
            state = reconcile(state, observed, is_healthy=is_healthy)
        return [f"unfinished on {self.host}: {text}" for text in state.unfinished(apart_from=running)]


def _list_daemons(hosts: Hosts, host: HostParameters) -> Iterator[Restartable]:
    """Return the steps of the restartable daemons that the roles of a host have."""
    steps = [daemon_of(role, hosts).service(host) for role in DAEMON_ROLES if role in host.roles]
    return filter(None, map(as_daemon, steps))


def find_running_apply(site: Site, hosts: Iterable[HostFacts]) -> Holder | None:
    """Return who holds the lock of the cluster, as this machine or one of the hosts shows; None if no one does."""
    if holder := holder_of(site):
        return holder
    for host in hosts:
        with suppress(RunbookError):  # the row of the hosts names one that cannot be read
            shell, _, name = (text_of(host, HOST_FILE) or "").partition(" ")
            if shell.isdecimal() and int(shell) in host.need(Processes()).processes:
                return Holder.of(name)
    return None
