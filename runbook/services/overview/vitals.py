"""Whether services that answer can also do their job: the few rules that `status` always runs.

A rule belongs here if it is cheap, writes nothing, and sees a present fault that no service reports, such as a full
disk. docs/reference/status.md lists what that covers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from runbook.causes import ClusterReading
from runbook.causes.areas import only_runs_tasks
from runbook.causes.diagnosis import WORKERS_EXAMINED, Diagnosis, run_rules
from runbook.causes.rule import Rule
from runbook.findings import Finding, Severity
from runbook.services.common.rules import limits, starting
from runbook.services.common.rules.daemon import DockerDaemon
from runbook.services.docker.rules import daemon as docker
from runbook.services.docker.rules import network as docker_network
from runbook.services.docker.rules import storage as docker_storage
from runbook.services.marathon.rules import containers as tasks
from runbook.services.mesos.rules import settings as mesos
from runbook.services.mesos.rules.daemons import SlaveDaemon
from runbook.services.mysql.rules import server as mysql
from runbook.services.overview.parts import PartStatus
from runbook.services.overview.rules import access, disks, kernel, network
from runbook.services.registry.rules import clients as registry_clients
from runbook.services.registry.rules import server as registry
from runbook.services.registry_web.rules import web_ui
from runbook.services.zookeeper.rules import data as zookeeper_data
from runbook.services.zookeeper.rules import load as zookeeper_load
from runbook.site import Site
from runbook.site.as_found import TRUST, found_on
from runbook.wording import first, plural

HOSTS = "hosts"

VITAL_RULES: Mapping[str, tuple[Rule, ...]] = {
    "ZooKeeper": (zookeeper_data.directory, zookeeper_load.connection_limit),
    "masters": (mesos.of_master,),
    "slaves": (limits.suspended(SlaveDaemon), mesos.of_slave),
    "apps": (tasks.of_tasks, tasks.suspended),
    "registry": (registry.writes, registry_clients.trust, registry_clients.way, web_ui.lists),
    "MySQL": (mysql.data,),
    HOSTS: (
        *(access.answers, disks.known_disks, disks.room, disks.writable, disks.mounted),
        *(kernel.memory, kernel.limits, kernel.forwarding, network.routes),
        *(starting.down(DockerDaemon), docker.answers),
        *(docker_network.chains, docker_network.bridge, docker_storage.pool),
    ),
}
"""By the row of `status` that a finding makes unwell."""

_MAY_BE_OVER = {cause.id for cause in registry.OF_STORAGE}
"""The registry's log shows a failed push until one succeeds, which may be weeks after the repair."""


@dataclass(frozen=True)
class Vitals:
    """What the vital rules found: the `faults` by row, the hosts that were `read`, and why something was `not_seen`."""

    faults: Mapping[str, Sequence[Finding]]
    read: Sequence[str]
    not_seen: Sequence[str]

    @classmethod
    def ask(cls, cluster: ClusterReading) -> Vitals:
        """Run the vital rules. Raises nothing."""
        names = _hosts_to_read(cluster.site)
        whole = run_rules(cluster, [rule for rules in VITAL_RULES.values() for rule in rules], names)
        faults = {}
        if any(_faults(cluster.site, whole)):  # the reading has all answers by now, so that this asks nothing
            for part, rules in VITAL_RULES.items():
                faults[part] = list(_faults(cluster.site, run_rules(cluster, rules, names)))
        not_seen = [finding.summary for finding in whole if _is_gap(finding)]
        if whole.skipped:
            not_seen.append(f"{plural(len(whole.skipped), 'host')} that only run tasks; the daily check reads them")
        return cls(faults, [name for name in names if name not in whole.without_login], not_seen)

    def added_to(self, parts: Sequence[PartStatus]) -> tuple[PartStatus, ...]:
        """Return the rows of the services with their faults, and one for the hosts if any was read."""
        if self.read:
            troubled = {finding.subject for finding in self.faults.get(HOSTS, ())}
            members = {name: "troubled" if name in troubled else "running" for name in self.read}
            parts = [*parts, PartStatus(HOSTS, Severity.OK, f"{len(self.read)} read over SSH", members)]
        return tuple(map(self._with_faults, parts))

    def _with_faults(self, part: PartStatus) -> PartStatus:
        titles = list(dict.fromkeys(finding.title for finding in self.faults.get(part.part, ())))
        if not titles or part.is_unwell:
            return part
        summary = f"{part.summary}; {first(titles, 1)}"
        return replace(part, state=Severity.WARNING, summary=summary, is_seen=True)


def _hosts_to_read(site: Site) -> list[str]:
    """Return all hosts of a small cluster, and of a large one those on which others depend."""
    if sum(map(only_runs_tasks, site.hosts)) <= WORKERS_EXAMINED:
        return [host.name for host in site.hosts]
    return [host.name for host in site.hosts if not only_runs_tasks(host) or host.name == site.mysql.host]


def _is_gap(finding: Finding) -> bool:
    """A host that is silent over SSH may serve all the same. If it does not, the rows of its services show that."""
    return finding.severity is Severity.UNKNOWN or finding.id == access.UNREACHABLE.id


def _faults(site: Site, diagnosis: Diagnosis) -> Iterator[Finding]:
    for finding in diagnosis:
        if finding.severity is not Severity.PROBLEM or finding in diagnosis.risks:
            continue
        if _is_gap(finding) or finding.id in _MAY_BE_OVER:
            continue
        if finding.id == registry_clients.UNTRUSTED.id and TRUST in found_on(site, finding.subject):
            continue  # it was adopted like that
        yield finding
