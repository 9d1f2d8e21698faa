"""The preconditions of every start, restart and stop of a master."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import permutations

from runbook.cluster.cluster import Afresh, Cluster
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.targets import READ_ONLY_HINT
from runbook.errors import ServiceError, StepFailed
from runbook.hosts.presence import Presence
from runbook.services.common.deployments import before_interruption
from runbook.services.common.links import Route, check_routes
from runbook.services.mesos.configuration import HostSettings, settings_in_place
from runbook.services.mesos.ensemble import MasterEnsemble
from runbook.services.mesos.flags import MASTER
from runbook.services.mesos.master.checks import catching_up
from runbook.services.mesos.model import SlaveRecord
from runbook.services.mesos.questions import flags_in_use, leader_state, master_ensemble, slave_hosts
from runbook.site import Site
from runbook.site.as_found import found_flags
from runbook.steps.services import interrupts, starts


def with_votes(site: Site, ensemble: MasterEnsemble, afresh: Afresh = Cluster) -> MasterEnsemble:
    """Return `ensemble` with `catching_up` set from the standbys' logs. Needed before a running master is stopped.

    The working leader is not asked: it has recovered the registry from its own replica.
    """
    with afresh(site) as cluster:
        standbys = cluster.hosts.only(*(ensemble.answering.keys() - {ensemble.leader}))
        return replace(ensemble, catching_up=catching_up(site, standbys))


def can_rejoin(site: Site, host: str, afresh: Afresh = Cluster) -> CheckOutcome:
    """Check that a new master on `host` reaches ZooKeeper, and the masters each other. Pass if `host` has none now.

    If it leads, each master that may follow it also needs its connections with the slaves and with Marathon.
    """
    with afresh(site) as cluster:
        ensemble = master_ensemble(cluster, probes=True)
        if host not in ensemble.answering:
            return CheckOutcome(True, f"{host} has no connection to lose")
        ports = {master: site.on(master).mesos.master.port for master in ensemble.answering}
        routes = [(caller, master, ports[master]) for caller, master in permutations(ports, 2)]
        of_leader = []
        if host == ensemble.leader:
            of_leader = _list_routes_of_leader(site, ports, leader_state(cluster).slaves, slave_hosts(cluster))
        return check_routes(cluster.hosts, routes, host, if_up=of_leader)


def _list_routes_of_leader(
    site: Site, masters: Mapping[str, int], slaves: Sequence[SlaveRecord], names: Mapping[str, str]
) -> list[Route]:
    """Return the routes that each of these masters needs as the leader. `masters` has their ports.

    Each slave and framework connects to a new leader, which opens its own connection to them (`link` in Mesos 0.28,
    src/master/master.cpp). Without `libprocess_port`, Marathon's port is not known in advance.
    """
    peers = [(host.name, site.on(host.name).marathon.libprocess_port) for host in site.having("marathon")]
    for slave in slaves:
        if slave.active and slave.hostname in names:
            peers.append((names[slave.hostname], int(slave.pid.rpartition(":")[2] or 0)))
    to_master = [(peer, master, port) for peer, _ in peers for master, port in masters.items()]
    return to_master + [(master, peer, port) for peer, port in peers for master in masters if port]


@dataclass(frozen=True)
class MasterGuard:
    """Called with a host's name and a change of its master, it returns the preconditions of that change."""

    site: Site
    settings: HostSettings
    afresh: Afresh = Cluster
    leaderless: bool = False

    def __call__(self, host: str, change: Change) -> Sequence[Precondition]:
        """Return the preconditions: a stop must keep the quorum; a start also needs its files, unless a rollback."""
        if "stop" in change.actions:
            return before_stop_of_master(self.site, host, change)
        configured = Precondition(f"{MASTER} on {host} has its settings", partial(self._check_settings, host, change))
        if not starts(change):
            return (configured,)
        spared = Precondition(f"the cluster can do without {host}", partial(self._check_can_spare, host))
        if change.undo.is_rollback:
            return (replace(spared, probe=partial(self._check_rollback, host)),)
        if interrupts(change):
            spared = replace(spared, probe=partial(self._check_restart, host))
        return configured, *before_interruption(self.site, change), spared

    def _check_restart(self, host: str) -> CheckOutcome:
        """Check that the cluster can spare the master on `host`, and that its new process gets its connections."""
        spared = self._check_can_spare(host)
        if spared.holds and not (rejoins := can_rejoin(self.site, host, self.afresh)).holds:
            return rejoins
        return spared

    def _check_settings(self, host: str, change: Change) -> CheckOutcome:
        """Check that `host` has the role, keeps no other quorum in `as_found`, and has the master's files in place."""
        if all(member.name != host for member in self.site.having("mesos_master")):
            return CheckOutcome(False, f"{host} does not have the role mesos_master", final=True)
        quorum = found_flags(self.site, host, "mesos_master").get("quorum")
        if quorum not in (None, str(self.site.quorum)):  # whether the others can spare it is judged by the majority
            text = f"as_found keeps its quorum at {quorum}, but the site's masters need a quorum of {self.site.quorum}"
            hint = "add the missing masters to `hosts`, or remove mesos_master.quorum from as_found"
            return CheckOutcome(False, text, hint=hint, final=True)
        return settings_in_place(self.site, self.afresh, host, self.settings, change, MASTER)

    def _check_rollback(self, host: str) -> CheckOutcome:
        """Check that a failed master may restart for a rollback. If it hangs, the others must keep the quorum."""
        with self.afresh(self.site) as cluster:
            ensemble = master_ensemble(cluster, probes=True)
            if ensemble.presence(host) is not Presence.UNKNOWN:
                return self._check_can_spare(host)
            return with_votes(self.site, ensemble, cluster.afresh).can_spare_silent(host)

    def _check_can_spare(self, host: str) -> CheckOutcome:
        """Ask the masters and ZooKeeper, and check that the master on `host` may be started or restarted."""
        with self.afresh(self.site) as cluster:
            ensemble = master_ensemble(cluster, probes=True)
            if host in ensemble.answering:
                ensemble = with_votes(self.site, ensemble, cluster.afresh)
            return ensemble.can_spare(host, leaderless=self.leaderless)


def before_stop_of_master(site: Site | None, host: str, change: Change) -> Sequence[Precondition]:
    """Return what must hold before the master on `host` is stopped for good, whatever the roles of the host."""
    if "stop" not in change.actions:
        return []
    keeps_quorum = Precondition(f"the other masters keep their quorum without {host}", partial(_check_stop, site, host))
    if site is None:
        return [keeps_quorum]
    return [*before_interruption(site, change), keeps_quorum]


def _check_stop(site: Site | None, host: str) -> CheckOutcome:
    """Ask the masters and ZooKeeper, and check that the others keep their quorum if that on `host` stops for good."""
    if site is None:
        return CheckOutcome(False, "the other masters are unknown", hint="pass the site to the step", final=True)
    ensemble = master_ensemble(Cluster(site), also=host)
    return with_votes(site, ensemble).can_stop(host)


def require_quorum_of_read_only(site: Site) -> None:
    """Raise StepFailed unless each read-only master runs with the quorum of the site: all masters need the same."""
    for host in (host for host in site.having("mesos_master") if host.read_only):
        try:
            quorum = flags_in_use(Cluster(site), host.name).get("quorum")
        except ServiceError as error:
            quorum = f"unknown ({error.message})"
        if quorum != str(site.quorum):
            message = f"all masters need the quorum {site.quorum}, but that of the read-only {host.name} is {quorum}"
            raise StepFailed(message, READ_ONLY_HINT)
