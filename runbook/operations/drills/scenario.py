"""Choose the daemons that a drill affects, and predict the longest outage from the cluster's timeouts.

A ZooKeeper follower abandons its leader after `syncLimit` ticks. The leader of Mesos or of Marathon is replaced when
its session expires, at the first tick after the session time-out. While ZooKeeper has no leader no session expires, but
its clients give up theirs. Sources: ZooKeeper's Administrator's Guide; the timelines recorded from Mesos 0.28.0.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from ipaddress import ip_address, ip_network

import pandas as pd

from runbook._util.wording import plural
from runbook.cluster.cluster import Cluster
from runbook.engine.gates.cost import GateCost
from runbook.engine.gates.request import GateRequest
from runbook.errors import NoLeader
from runbook.operations.drain.placement import DrainForecast, TaskMove, consequences_table
from runbook.operations.drain.plan import ending_tasks, leaving_data
from runbook.operations.drills.removal import Removals
from runbook.services.common.daemon.addresses import ip_of
from runbook.services.marathon.definitions import minor_version
from runbook.services.marathon.questions import leader_info, marathon_instances
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.flags import duration, flag_value
from runbook.services.mesos.questions import master_ensemble, slave_registrations
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import HostParameters, Role, Site
from runbook.site.roles import ROLES

ELECTED = tuple(role for role, facts in ROLES.items() if facts.has_leader)
"""The roles that elect a leader."""
DRILLS: Mapping[str, tuple[Role, ...]] = {
    "zookeeper-leader": ("zookeeper",),
    "master-leader": ("mesos_master",),
    "marathon-leader": ("marathon",),
    "slave": ("mesos_slave",),
    "host": (*ELECTED, "mesos_slave"),
    "quorum": ("zookeeper",),
    "partition": (*ELECTED, "mesos_slave"),
}
"""The roles that each drill affects."""
ON_A_HOST = ("slave", "host", "partition")
"""The drills whose host the operator chooses."""
TAKEOVER = 10.0
"""Seconds allowed for an election and the recovery of its winner, after the fault was noticed."""
MARATHON_RESTART = 90.0
"""Seconds until Marathon 1.5 or later is back after an exit: RestartSec=60 in the package's unit, and the start.

Each instance exits when its connection to ZooKeeper breaks (RichCuratorFramework.scala)."""
LAB = ip_network("198.51.100.0/24")
"""The addresses of labs: reserved for documentation (RFC 5737), so no real site has them."""


def is_lab(site: Site) -> bool:
    return all(ip_address(ip_of(host)) in LAB for host in site.hosts)


@dataclass(frozen=True)
class ClusterSnapshot:
    """The cluster before a drill.

    `leaders`: the leading host of each role. `detection`: for each role, the seconds until a silent daemon is
    considered dead. `tasks`: the host of each task, by its id. `reregistration`: the seconds for which a new leader of
    Mesos waits for a slave. `removals`: those of the current leader. `marathon_exits`: see `MARATHON_RESTART`.
    """

    leaders: Mapping[Role, str]
    detection: Mapping[Role, float]
    tasks: Mapping[str, str]
    reregistration: float = 600.0
    removals: Removals = field(default_factory=Removals)
    marathon_exits: bool = False

    @classmethod
    def ask(cls, site: Site) -> ClusterSnapshot:
        """Ask the running daemons, because their time-outs are not in the parameters. Raises ServiceError."""
        registrations = slave_registrations(Cluster(site))
        tick: float = max(site.values_in_use("zookeeper.tick_time")) / 1000
        zookeeper = next((member.host for member in zookeeper_ensemble(Cluster(site)).leaders), None)
        master, marathon = master_ensemble(Cluster(site)).leader, marathon_instances(Cluster(site)).leader
        if not (zookeeper and master and marathon and registrations.cluster):
            raise NoLeader("ZooKeeper, Mesos or Marathon has no leader", "run the operation cluster_check")
        flags = registrations.cluster.flags
        info = leader_info(Cluster(site))
        session = info["zookeeper_config"].get("zk_session_timeout", 10_000) / 1000

        def expiry(timeout: float) -> float:
            return min(max(timeout, 2 * tick), 20 * tick) + tick  # minSessionTimeout, maxSessionTimeout

        ping = duration(flag_value(flags, "slave_ping_timeout")).total_seconds()
        detection: dict[Role, float] = {
            "zookeeper": max(site.values_in_use("zookeeper.sync_limit")) * tick,
            "mesos_master": expiry(duration(flags["zk_session_timeout"]).total_seconds()),
            "marathon": expiry(session),
            "mesos_slave": ping * (int(flag_value(flags, "max_slave_ping_timeouts")) + 1),
        }
        hosts = {slave.id: host for host, slave in registrations.slaves.items()}
        tasks = {task.id: hosts.get(task.slave_id, task.slave_id) for task in registrations.cluster.live_tasks}
        with MesosMaster.of(site, site.host(master)) as leader:
            removals = Removals.ask(leader)
        leaders: dict[Role, str] = {"zookeeper": zookeeper, "mesos_master": master, "marathon": marathon}
        reregistration = duration(flag_value(flags, "slave_reregister_timeout")).total_seconds()
        marathon_exits = minor_version(info["version"]) >= (1, 5)
        return cls(leaders, detection, tasks, reregistration, removals, marathon_exits)


@dataclass(frozen=True)
class Scenario:
    """A drill on a cluster.

    `victims`: the affected roles of each host, by its name. `moves`: what becomes of their tasks if Mesos removes their
    slaves.
    """

    drill: str
    victims: Mapping[str, tuple[Role, ...]]
    before: ClusterSnapshot
    moves: tuple[TaskMove, ...] = ()

    @classmethod
    def of(cls, site: Site, drill: str, host: HostParameters | None, before: ClusterSnapshot) -> Scenario:
        """Choose the victims: the daemons of `host`, or else the leader, and for `quorum` enough followers."""
        roles = DRILLS[drill]
        if host is not None:
            return cls(drill, {host.name: tuple(role for role in roles if role in host.roles)}, before)
        names = [before.leaders[roles[0]]]
        if drill == "quorum":
            followers = [
                other.name for other in site.having("zookeeper") if not other.observer and other.name not in names
            ]
            names += followers[: len(followers) // 2]
        return cls(drill, dict.fromkeys(names, roles), before)

    def with_tasks(self, forecast: DrainForecast) -> Scenario:
        """Return a copy with a prediction for each task on an affected slave. Drops those slaves from `forecast`."""
        return replace(self, moves=tuple(move for host in self.hosts("mesos_slave") for move in forecast.lose(host)))

    def hosts(self, role: Role) -> list[str]:
        return [host for host, roles in self.victims.items() if role in roles]

    def outage(self, role: Role) -> float:
        """Return the longest expected time without a leader, in seconds, for a role in `ELECTED`."""
        detection = self.before.detection

        def replacement(elected: Role) -> float:
            return detection[elected] + TAKEOVER if self.before.leaders[elected] in self.hosts(elected) else 0

        zookeeper, master = replacement("zookeeper"), replacement("mesos_master")
        if self.drill == "quorum":  # the drill lasts until Mesos has given up its leader
            zookeeper = detection["zookeeper"] + detection["mesos_master"] + TAKEOVER
        if self.hosts("zookeeper"):
            # Any client may be connected to the silent member, and lose its session before it finds another one.
            master = zookeeper + detection["mesos_master"] + TAKEOVER
            recovery = MARATHON_RESTART if self.before.marathon_exits else TAKEOVER
            marathon = zookeeper + detection["marathon"] + recovery
        else:
            # Marathon's leader abdicates when it loses the master, and its successor registers with the next one.
            marathon = replacement("marathon") or (master + TAKEOVER if master else 0)
        return {"zookeeper": zookeeper, "mesos_master": master, "marathon": marathon}[role]

    @property
    def awaits_removal(self) -> bool:
        """Whether the fault lasts until Mesos has removed a slave. It does not wait for a new leader to do so."""
        return bool(self.hosts("mesos_slave")) and self.before.leaders["mesos_master"] not in self.hosts("mesos_master")

    @property
    def tasks(self) -> int:
        """The maximum number of tasks that are lost with their slave."""
        return sum(host in self.hosts("mesos_slave") for host in self.before.tasks.values()) * self.awaits_removal

    @property
    def limit(self) -> int:
        """The seconds after which the fault is ended even if the cluster has not reacted: twice the prediction."""
        removal = self.before.detection["mesos_slave"] + TAKEOVER if self.awaits_removal else 0
        return round(2 * max(removal, *map(self.outage, ELECTED), TAKEOVER))

    def table(self) -> pd.DataFrame:
        """Return the affected daemons of each host, the predicted effects, and the tasks at stake."""
        fault = "cut off from the other hosts" if self.drill == "partition" else "frozen"
        rows = [
            (host, ROLES[role].title + " (leader)" * (self.before.leaders.get(role) == host), fault)
            for host, roles in self.victims.items()
            for role in roles
        ]
        for role in ELECTED:
            effect = f"up to {self.outage(role):.0f} s without a leader" if self.outage(role) else "keeps its leader"
            rows.append(("", ROLES[role].title, effect))
        if self.hosts("zookeeper") and self.before.marathon_exits:
            rows.append(("", "instances of Marathon", "exit if they lose ZooKeeper, and are restarted by their unit"))
        elif self.hosts("zookeeper") or self.hosts("marathon"):
            rows.append(("", "standbys of Marathon", "restarted afterwards if the end of their session stalls them"))
        rows.append(("", "tasks", f"up to {self.tasks} lost and started again" if self.tasks else "keep running"))
        if self.hosts("mesos_slave") and not self.awaits_removal:
            seconds = self.outage("mesos_master") + self.before.reregistration
            effect = f"not rehearsed; after a real loss up to {seconds:.0f} s (slave_reregister_timeout)"
            rows.append(("", "removal of the slave", effect))
        table = pd.DataFrame(rows, columns=["host", "subject", "effect"])
        if not self.moves:
            return table
        tasks = consequences_table(self.moves)
        tasks["subject"] = tasks.pop("app") + ": " + tasks.pop("task")
        tasks["effect"] += "" if self.awaits_removal else ", if Mesos removes the slave"
        return pd.concat([table, tasks], ignore_index=True).fillna("")

    def request(self, site: Site) -> GateRequest:
        """Return the gate of the drill."""
        clauses = [f"run the drill {self.drill} on {site.name}"]
        if self.moves:
            ending = "ends" if self.awaits_removal else "would end"
            clauses += [f"the removal of the slave {ending} {plural(len(self.moves), 'task')}"]
        request = ending_tasks(f"drill-{self.drill}", clauses, self.moves, self.table())
        tasks = {f"{move.app}: {move.task}": {"subject": "", "app": move.app, "task": move.task} for move in self.moves}
        rows = [row | tasks.get(row["subject"], {}) for row in request.rows]
        return replace(request, cost=GateCost.of(request.question, rows))

    def requests(self, site: Site) -> list[GateRequest]:
        """Return the gate of the drill, and `move-app-data` if a task can be replaced without its data."""
        return [self.request(site), *leaving_data(self.moves)]
