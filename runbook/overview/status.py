"""The state of a cluster at a glance: one look at each service, without a kernel or a record.

The command that a finding suggests follows these rules:

- A start is suggested only if its guards pass, and never for ZooKeeper or Mesos in a container.
- A daemon that ended with an unknown error within 90 s of its start would fail again, so its log is suggested instead.
- `apply` is not suggested if it would be refused. It is if a guard cannot be evaluated, because it checks again.
- A running service is stopped or restarted only through `apply`, which asks at the gates.
- A firewall command opens one port to the cluster's hosts, and deletes no rule.

A closed port counts as a daemon that is down, unless nothing on its host answers, or ZooKeeper's quorum may depend on
that member. A host is `host.unreachable` only if none of its daemons answers, and other hosts do.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import first
from runbook.cluster.causes import ExaminedCluster
from runbook.cluster.causes.diagnosis import Diagnosis, find_causes
from runbook.cluster.causes.examined_cluster import PATIENCE
from runbook.cluster.cluster import question
from runbook.hosts.ssh import time_limits
from runbook.overview.parts import (
    NAMED,
    PartStatus,
    ask_marathon,
    ask_mesos,
    ask_registry,
    ask_zookeeper,
    list_task_hosts,
)
from runbook.site import Role, Site
from runbook.views.findings import DEAD_HOST_ID, Severity

# These import rules, SSH or the steps of all chapters, which a program that only judges answers does not need.
lazy from runbook.overview.changed import Comparison, compare_unwell
lazy from runbook.overview.mysql_row import ask_mysql
lazy from runbook.overview.open_changes import find_running_apply
lazy from runbook.overview.vitals import Vitals, select_hosts_to_read

Ask = Callable[[ExaminedCluster], Iterator[PartStatus]]

_ASKS: Mapping[Role, Ask] = {
    "zookeeper": ask_zookeeper,
    "mesos_master": ask_mesos,
    "marathon": ask_marathon,
    "registry": ask_registry,
}


@dataclass(frozen=True)
class ClusterStatus:
    """The parts of a cluster that its parameters describe.

    not_seen: what could not be read on the hosts, each with its reason.
    diagnosis, comparisons: the causes of a trouble, and the differences from the parameters, if these were sought.
    no_host_read: reading failed on every host on which it was tried.
    applying: who is running an apply, and since when; empty if no one is known to.
    """

    site: str
    parts: tuple[PartStatus, ...]
    diagnosis: Diagnosis | None = None
    not_seen: tuple[str, ...] = ()
    comparisons: tuple[Comparison, ...] = ()
    no_host_read: bool = False
    applying: str = ""

    @classmethod
    def ask(
        cls,
        site: Site,
        *,
        explain: bool = False,
        compare: bool = True,
        is_awaited: bool = False,
        without: Collection[str] = (),
    ) -> ClusterStatus:
        """Ask all services and read the hosts, at once. What does not answer is reported; raises SecretError.

        With `explain`, a part that is not well starts the search for causes, which gives `diagnosis`, and with
        `compare` also `comparisons`. An operator waits for that, so a daemon counts as silent after `PATIENCE` seconds.
        `is_awaited` sets that limit without the search. `without` may name `mysql` and `hosts`, which then get no row.
        """
        patience = PATIENCE if explain or is_awaited else None
        with time_limits.hurried(), ExaminedCluster(site, patience=patience) as cluster:
            status = _read_status(cluster, without, explain=explain)
            if not explain or _are_healthy(status.parts):
                return status
            diagnosis = _find_causes_once(cluster)
            if compare:
                status = replace(status, comparisons=tuple(compare_unwell(cluster, status.parts, diagnosis)))
            parts = _doubt_rows_of_dead_hosts(status.parts, diagnosis, cluster)
            return replace(status, parts=parts, diagnosis=diagnosis)

    @property
    def state(self) -> Severity:
        """The worst state of any part; at best unknown if something was not seen."""
        states = {part.state for part in self.parts}
        if self.not_seen or not states:
            states.add(Severity.UNKNOWN)
        worst = (state for state in (Severity.PROBLEM, Severity.UNKNOWN, Severity.WARNING) if state in states)
        return next(worst, Severity.OK)

    @property
    def exit_status(self) -> int:
        """0 if all is well, 3 if the cluster works with less than it should have, otherwise 1."""
        return {Severity.OK: 0, Severity.WARNING: 3}.get(self.state, 1)


def _read_status(cluster: ExaminedCluster, without: Collection[str], *, explain: bool) -> ClusterStatus:
    """Ask the services and read the hosts concurrently, and return the rows.

    With `explain`, the first unhealthy row starts the search for causes, whose result `cluster` caches.
    """
    site = cluster.site
    asks: list[Ask] = [ask for role, ask in _ASKS.items() if site.having(role)]
    if not asks:
        reason = f"no host has a role that `status` can query ({', '.join(_ASKS)}); the daily check reads the hosts"
        return ClusterStatus(site.name, (), not_seen=(reason,))

    def parts_of(ask: Ask) -> list[PartStatus]:
        parts = list(ask(cluster))
        if explain and not _are_healthy(parts):
            _find_causes_once(cluster)  # begins while other parts still wait for a silent host
        return parts

    if "mysql" not in without:
        asks.append(partial(ask_mysql, hosts=() if "hosts" in without else select_hosts_to_read(site)))
    with ThreadPoolExecutor(1, thread_name_prefix="vitals") as pool:
        reading = None if "hosts" in without else pool.submit(Vitals.ask, cluster)
        answers = run_concurrently(parts_of, asks)
        rows = [part for parts in answers for part in parts]
        vitals = reading.result() if reading else Vitals({}, (), ())
    holder = find_running_apply(site, map(cluster.host, vitals.read))
    parts = vitals.added_to(rows, holder.record if holder else None)
    no_host_read = bool(vitals.failed) and not vitals.read
    return ClusterStatus(
        site.name, parts, not_seen=tuple(vitals.not_seen), no_host_read=no_host_read, applying=str(holder or "")
    )


def _doubt_rows_of_dead_hosts(
    parts: tuple[PartStatus, ...], diagnosis: Diagnosis, cluster: ExaminedCluster
) -> tuple[PartStatus, ...]:
    """Return the rows, with `ok` changed to a warning in each that includes a dead host or could not check it.

    Mesos still lists its slave for a while. Marathon may list its tasks for longer, as after a failover.
    """
    dead = [root.subject for root in diagnosis.roots if root.id == DEAD_HOST_ID]
    if not dead:
        return parts
    included = {
        "slaves": next((part.members for part in parts if part.part == "slaves"), {}),
        "apps": list_task_hosts(cluster),
        "registry": [host.name for host in cluster.site.having("docker")],
    }

    def doubt(part: PartStatus) -> PartStatus:
        """Return an `ok` row as a warning that names the dead hosts which it includes; any other row unchanged."""
        names = [name for name in dead if name in included.get(part.part, ())]
        if not names or part.state is not Severity.OK:
            return part
        relation = "not checked from" if part.part == "registry" else "this includes"
        summary = f"{part.summary}; {relation} {first(names, NAMED)}, which does not answer"
        return replace(part, state=Severity.WARNING, summary=summary)

    return tuple(map(doubt, parts))


def _are_healthy(parts: Iterable[PartStatus]) -> bool:
    return not any(part.is_unwell for part in parts)


@question
def _find_causes_once(cluster: ExaminedCluster) -> Diagnosis:
    return find_causes(cluster)
