"""The queries that `status` and the rules send to ZooKeeper. Each is sent once per reading of the cluster."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from runbook._util.concurrency import run_concurrently
from runbook.cluster.causes import Area, ClusterReading, question
from runbook.cluster.causes.gaps import Obstacle, note
from runbook.errors import UnexpectedAnswer
from runbook.services.zookeeper.checks import ComparedData, Ensemble
from runbook.services.zookeeper.client import four_letter_word, parse_mntr


@question
def ensemble(cluster: ClusterReading) -> Ensemble:
    """Query all members, record for each whether it was reached, and return the answers. Raises nothing."""
    answers = Ensemble.ask(cluster.site)
    for member in answers.members:
        is_hidden = member in answers.unknown and not member.silent
        note(Area.ZOOKEEPER, member.host, member.error, Obstacle.HIDDEN_PORT if is_hidden else None)
    return answers


@question
def divergence(cluster: ClusterReading) -> str:
    """Return how the data of the members differ, by the check of chapter 1; empty if they do not. Raises ServiceError.

    Only an ensemble whose members all serve is compared.
    """
    asked = ensemble(cluster)
    if len(asked.members) == 1 or not asked.is_joined:
        return ""
    compared = ComparedData.ask(cluster.site)
    if compared.different and compared.ensemble.is_joined:  # a member may have left meanwhile
        return compared.evidence
    return ""


@dataclass(frozen=True)
class MemberLoad:
    """The ephemeral znodes of a member, and its connections by the address of the client.

    They are None and empty if `mntr` and `stat` are not allowed (4lw.commands.whitelist, from 3.5.3 on).
    """

    ephemerals: int | None
    clients: Mapping[str, int]


@question
def member_loads(cluster: ClusterReading) -> dict[str, MemberLoad]:
    """Return the load of each member that serves, by host name. Raises ServiceError."""

    def ask(name: str) -> MemberLoad:
        address, port = cluster.site.host(name).address, cluster.site.zookeeper.client_port
        ephemerals, stat = None, ""
        with suppress(UnexpectedAnswer):
            ephemerals = int(parse_mntr(four_letter_word(address, port, "mntr"))["ephemerals_count"])
            stat = four_letter_word(address, port, "stat")
        return MemberLoad(ephemerals, connections(stat))

    serving = [member.host for member in ensemble(cluster).members if member.stats]
    return dict(zip(serving, run_concurrently(ask, serving), strict=True))


def connections(stat: str) -> Counter[str]:
    """Return the number of connections by client in the answer to `stat`, without the connection that asked."""
    return Counter(re.findall(r"^ /(\S+):\d+\[[1-9]\d*\]\(", stat, re.MULTILINE))
