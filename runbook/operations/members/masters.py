"""The checks and the order with which masters join and leave."""

from collections.abc import Collection, Sequence

from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.hosts.presence import Presence
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.mesos.ensemble import MasterEnsemble
from runbook.services.mesos.master.checks import find_voting
from runbook.services.mesos.questions import master_ensemble
from runbook.site import HostParameters, Site


def voters(site: Site, hosts: Hosts, needed: int) -> CheckOutcome:
    """Check that a master of `site` leads, and that at least `needed` of those on `hosts` vote. Raises ServiceError."""
    ensemble = master_ensemble(Cluster(site))
    if ensemble.leader is None:
        return CheckOutcome(False, "no master leads", ensemble.table().cells, "repair the masters first (chapter 2)")
    voting = find_voting(site, hosts, ensemble)
    text = f"{len(voting)} of {len(hosts)} log replicas vote ({', '.join(voting) or 'none'}), {needed} needed"
    hint = (
        "start the other masters; before Mesos 1.0, give them logging_level INFO; restart any master whose startup is "
        f"no longer in its mesos-master.INFO: {KEEP_QUORUM}"
    )
    return CheckOutcome(len(voting) >= needed, text, hint=hint)


def fencing_order(
    ensemble: MasterEnsemble, leaving: Sequence[HostParameters], voting: Collection[str] = ()
) -> list[HostParameters]:
    """Return the order in which running and stopped masters leave, so that there is at most one election.

    Stopped ones come first, so that a rerun gives a master that is fenced already its successor before the next one
    stops. Those that are not `voting` follow, because the others keep the quorum until they have a successor. The
    leader comes last, and so does a master that does not answer: it may lead.
    """

    def rank(host: HostParameters) -> int:
        if ensemble.presence(host.name) is Presence.ABSENT:
            return 0
        view = ensemble.answering.get(host.name)
        if view is None or view.elected:
            return 3
        return 2 if host.name in voting else 1

    return sorted(leaving, key=rank)


def has_left(site: Site, address: str) -> CheckOutcome:
    """Check that no master announces a log replica at `address` (`ip:port`). Raises ServiceError."""
    present = address in master_ensemble(Cluster(site)).replicas
    text = f"ZooKeeper {'still lists a' if present else 'lists no'} log replica at {address}"
    return CheckOutcome(not present, text, hint="stop that master for good: an extra master can corrupt the log")
