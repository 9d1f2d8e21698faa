"""Count the masters whose replica of the registry's log votes.

A master that starts with an empty log announces its replica in ZooKeeper at once, but counts towards the quorum only
after it has copied the log from a quorum of the others. Mesos 0.28 shows this in its log only; later versions also have
a metric. Sources: `src/log/recover.cpp` of 0.28.0; `src/log/metrics.cpp`.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.hosts.facts import HostFacts
from runbook.hosts.presence import Presence
from runbook.services.common import logs
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.flags import MASTER, directories
from runbook.services.mesos.master.checks import REPLICA, MasterEnsemble
from runbook.site import HostParameters, Site


def voters(site: Site, hosts: Hosts, needed: int) -> CheckOutcome:
    """Check that a master of `site` leads, and that at least `needed` of those on `hosts` vote. Raises ServiceError."""
    ensemble = MasterEnsemble.ask(site)
    if ensemble.leader is None:
        return CheckOutcome(False, "no master leads", ensemble.table().cells, "repair the masters first (chapter 2)")
    voting = find_voting(site, hosts, ensemble)
    text = f"{len(voting)} of {len(hosts)} log replicas vote ({', '.join(voting) or 'none'}), {needed} needed"
    hint = (
        "start the other masters; before Mesos 1.0, give them logging_level INFO; restart any master whose startup is "
        f"no longer in its mesos-master.INFO: {KEEP_QUORUM}"
    )
    return CheckOutcome(len(voting) >= needed, text, hint=hint)


def find_voting(site: Site, hosts: Hosts, ensemble: MasterEnsemble) -> list[str]:
    """Return the names of the masters on `hosts` that are known to vote. Raises ServiceError."""
    online = hosts.only(*(name for name in ensemble.answering if ensemble.addresses[name] in ensemble.replicas))

    def logs_its_vote(host: HostFacts) -> bool:
        return bool(logs.logged_lines(host, directories(site, MASTER, "log_dir"), MASTER, [REPLICA["votes"]]))

    votes = online.examine(logs_its_vote)
    with masters_of(site) as masters:
        return [
            master.name
            for master in masters.masters
            if master.name in votes
            if votes[master.name] is True or master.metrics().get("registrar/log/recovered")
        ]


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
    present = address in MasterEnsemble.ask(site).replicas
    text = f"ZooKeeper {'still lists a' if present else 'lists no'} log replica at {address}"
    return CheckOutcome(not present, text, hint="stop that master for good: an extra master can corrupt the log")
