"""For `status`: the apply that runs now, and the changes that earlier ones have left open."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from runbook.errors import RunbookError
from runbook.facts import HostFacts
from runbook.remote.engine import host_note
from runbook.remote.engine.life_cycle import HostUndo
from runbook.remote.engine.reconciling import Observation, read_observation, reconcile
from runbook.remote.engine.restartable import Restartable, as_daemon
from runbook.rollout.locks.holder import Holder
from runbook.rollout.locks.lock_files import holder_of
from runbook.services.overview.parts import WELL, PartStatus
from runbook.site import HostParameters, Site

_TIMEOUT = 2.0
"""Seconds to wait for a session with ZooKeeper."""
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
    def read(cls, site: Site, facts: HostFacts) -> OpenChanges:
        """Read a host. Raises what `host_note.read` raises."""
        state = host_note.read(facts) or HostUndo()
        daemons = _list_daemons(site, site.host(facts.name)) if state.restarts else ()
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


def _list_daemons(site: Site, host: HostParameters) -> Iterator[Restartable]:
    """Return the steps of the restartable daemons that the roles of a host have."""
    # These import the steps of five chapters, which a cluster without an open change does not need.
    from runbook.services.docker import steps as docker
    from runbook.services.zookeeper import steps as zookeeper
    from runbook.services.zookeeper.connection import readers

    steps = list(readers(site, host))
    if "zookeeper" in host.roles:
        steps.append(zookeeper.service(site.on(host)))
    if "docker" in host.roles:
        steps.append(docker.service(site.on(host)))
    return filter(None, map(as_daemon, steps))


def find_running_apply(site: Site, members: Mapping[str, str]) -> Holder | None:
    """Return who holds the lock of the cluster; None if no one does, or if ZooKeeper cannot tell.

    The lock files show an apply on this machine. For any other, one of the `members` of ZooKeeper must serve; they
    are given with their states.
    """
    if holder := holder_of(site):
        return holder
    serving = [name for name, state in members.items() if state in WELL]
    if not serving or site.zookeeper.lock_path is None:
        return None
    from runbook.rollout.locks.ensemble_lock import NODE, znode  # these import kazoo
    from runbook.services.common.zookeeper_session import read_children, session

    addresses = ",".join(f"{site.host(name).address}:{site.zookeeper.client_port}" for name in serving)
    try:
        digests = [site.zookeeper.lock_digest.resolve()] if site.zookeeper.lock_digest else []
        with session(addresses, _TIMEOUT, digests=digests) as client:
            contenders = read_children(client, znode(site, NODE))
    except RunbookError:
        return None
    names = sorted(contenders, key=lambda name: name.rpartition("__")[2])  # by kazoo's sequence number
    holders = (Holder.of(contenders[name].decode(errors="replace")) for name in names)
    return next((holder for holder in holders if holder and holder.running is not False), None)
