"""Ensembles of ZooKeeper whose members serve, wait, refuse or stay silent."""

from dataclasses import replace

from runbook.services.zookeeper.client import ServerStats
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember


def serving(mode: str, synced: int | None = None, znodes: int = 5, listed: int = 0) -> EnsembleMember:
    stats = ServerStats("3.4.6", mode, 1 << 32, 1, znodes, (0, 0, 0))
    return EnsembleMember("", stats, followers=synced, synced=synced, listed=listed)


FOLLOWER = serving("follower")
WAITING = EnsembleMember("", problem="it is not part of a quorum")
REFUSING = EnsembleMember("", runs=False, problem="it does not listen")
SILENT = EnsembleMember("", runs=False, silent=True, problem="it did not answer")


def ensemble(*members: EnsembleMember) -> Ensemble:
    return Ensemble(tuple(replace(member, host=f"node{n}", myid=n) for n, member in enumerate(members, start=1)))


STOPPED = replace(REFUSING, has_process=False)
OBSERVER = replace(serving("observer"), votes=False)


def led(voters: int, up: int, *more: EnsembleMember) -> Ensemble:
    """node1 leads, the next ones follow until `up` members serve, and the other voters are stopped."""
    return ensemble(serving("leader", up - 1), *[FOLLOWER] * (up - 1), *[STOPPED] * (voters - up), *more)
