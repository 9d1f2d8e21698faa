"""A rule: a function from the reading of a cluster to findings."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from runbook.cluster.causes.areas import Area
from runbook.cluster.causes.cause import KnownCause
lazy from runbook.cluster.causes.examined_cluster import ExaminedCluster
lazy from runbook.hosts.facts import HostFacts
lazy from runbook.views.findings import Finding
lazy from runbook.views.headroom import Gauge

type Judged = Iterable[Finding | Gauge]
"""What a rule yields. A gauge is a measured value with its limit, which the daily check draws."""

type ChapterGuard = Callable[[ExaminedCluster, Finding, str, bool], Finding]
"""Returns a finding that offers an apply, without that command if the chapter would refuse it.

It also gets the name of the host concerned, and whether the apply selects only that host. It reads as a rule does.
"""


class CannotTell(Exception):
    """A rule has no means to judge, as on a host without a journal. That is no finding, and rules nothing out."""


@dataclass(frozen=True)
class Rule:
    """A rule of the catalogue. `title` names what it looks at, and `causes` are all that it can find.

    A rule has no side effects and reads only through its arguments: it is run again whenever it has needed something
    that was not read yet. It may raise RunbookError, and then counts as not examined.

    `foresees`: it finds only risks, so that the search for the cause of a trouble leaves it out.
    """

    area: Area
    title: str
    causes: tuple[KnownCause, ...]
    function: Callable[..., Judged]
    is_for_each_host: bool
    foresees: bool = False


def cluster_rule(
    area: Area, title: str, *causes: KnownCause, foresees: bool = False
) -> Callable[[Callable[[ExaminedCluster], Judged]], Rule]:
    """Declare a rule that runs once, if a host of the site has the role of the area."""
    return lambda function: Rule(area, title, causes, function, False, foresees)


def host_rule(
    area: Area, title: str, *causes: KnownCause, foresees: bool = False
) -> Callable[[Callable[[ExaminedCluster, HostFacts], Judged]], Rule]:
    """Declare a rule that runs for each host that has the role of the area."""
    return lambda function: Rule(area, title, causes, function, True, foresees)
