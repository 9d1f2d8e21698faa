"""The state of a cluster at a glance: one look at each service, without a kernel or a record."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass

from runbook.causes import ClusterReading, question
from runbook.causes.diagnosis import Diagnosis, find_causes
from runbook.causes.reading import PATIENCE
from runbook.concurrency import run_concurrently
from runbook.findings import Severity
from runbook.services.overview.parts import NAMED as NAMED
from runbook.services.overview.parts import WELL as WELL
from runbook.services.overview.parts import PartStatus as PartStatus
from runbook.services.overview.parts import apps_status as apps_status
from runbook.services.overview.parts import ask_marathon, ask_mesos, ask_registry, ask_zookeeper
from runbook.services.overview.parts import framework_problem as framework_problem
from runbook.services.overview.parts import marathon_status as marathon_status
from runbook.services.overview.parts import masters_status as masters_status
from runbook.services.overview.parts import slaves_status as slaves_status
from runbook.services.overview.parts import zookeeper_status as zookeeper_status
from runbook.site import Role, Site


@dataclass(frozen=True)
class ClusterStatus:
    """The parts of a cluster that its parameters describe, and the causes of their trouble if these were sought."""

    site: str
    parts: tuple[PartStatus, ...]
    diagnosis: Diagnosis | None = None

    @classmethod
    def ask(cls, site: Site, *, explain: bool = False) -> ClusterStatus:
        """Ask all services at once. One that does not answer is reported; raises SecretError.

        With `explain`, a part that is not well starts the search for causes, also over SSH, which gives `diagnosis`.
        Somebody waits for that, so a daemon counts as silent after `PATIENCE` seconds.
        """
        asks: Mapping[Role, Callable[[ClusterReading], Iterator[PartStatus]]] = {
            "zookeeper": ask_zookeeper,
            "mesos_master": ask_mesos,
            "marathon": ask_marathon,
            "registry": ask_registry,
        }

        def ask_role(role: Role) -> list[PartStatus]:
            parts = list(asks[role](cluster))
            if explain and not _are_well(parts):
                _diagnosis(cluster)  # begins while other parts still wait for a silent host
            return parts

        with ClusterReading(site, patience=PATIENCE if explain else None) as cluster:
            answers = run_concurrently(ask_role, [role for role in asks if site.having(role)])
            parts = tuple(part for parts in answers for part in parts)
            if explain and not _are_well(parts):
                return cls(site.name, parts, _diagnosis(cluster))
        return cls(site.name, parts)

    @property
    def state(self) -> Severity:
        """The worst state of any part; unknown if the site has none that could be asked."""
        states = {part.state for part in self.parts} or {Severity.UNKNOWN}
        worst = (state for state in (Severity.PROBLEM, Severity.UNKNOWN, Severity.WARNING) if state in states)
        return next(worst, Severity.OK)

    @property
    def exit_status(self) -> int:
        """0 if all is well, 3 if the cluster works with less than it should have, otherwise 1."""
        return {Severity.OK: 0, Severity.WARNING: 3}.get(self.state, 1)


def _are_well(parts: Iterable[PartStatus]) -> bool:
    return all(part.state is Severity.OK for part in parts)


@question
def _diagnosis(cluster: ClusterReading) -> Diagnosis:
    return find_causes(cluster)
