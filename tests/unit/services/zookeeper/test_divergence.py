"""Members that serve with different data: `verify` and `status` share one comparison."""

from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from kazoo.protocol.states import ZnodeStat

from runbook.cluster.causes import ExaminedCluster
from runbook.errors import NotReady
from runbook.overview.parts import PartStatus, ask_zookeeper
from runbook.services.zookeeper import questions
from runbook.services.zookeeper.checks import read_alike
from runbook.services.zookeeper.client import ServerStats
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Site
from runbook.views.findings import Severity

HOSTS = ", ".join(f"{{name: node{n}, address: 127.0.0.{n}, roles: [zookeeper]}}" for n in (1, 2, 3))
SITE = Site.parse(f"name: test\nhosts: [{HOSTS}]\n", Path("test.yml"))
STATS = ServerStats("3.4.6", "follower", 0x100000009, 1, 65, (0, 0, 0))
STAT = ZnodeStat(*[1] * 11)

Plant = Callable[..., None]


@pytest.fixture
def third_has(monkeypatch: pytest.MonkeyPatch) -> Plant:
    """Give node3 other statistics, or for its first reads of /mesos these stats. The clients cannot write."""
    monkeypatch.setattr(questions, "_SETTLING", 0.1)

    def plant(mesos: Sequence[ZnodeStat | None] = (), **stats: object) -> None:
        leader = EnsembleMember("node1", replace(STATS, mode="leader"), followers=2, synced=2)
        members = leader, EnsembleMember("node2", STATS), EnsembleMember("node3", replace(STATS, **stats))
        reads = iter(mesos)

        def session(member: str) -> nullcontext[SimpleNamespace]:
            def exists(path: str) -> ZnodeStat | None:
                return next(reads, STAT) if (member, path) == ("127.0.0.3:2181", "/mesos") else STAT

            return nullcontext(SimpleNamespace(sync=lambda _: None, exists=exists))

        monkeypatch.setattr(zookeeper_ensemble, "ask", lambda _: Ensemble(members))
        monkeypatch.setattr(questions, "session", session)

    return plant


def row() -> PartStatus:
    (status,) = ask_zookeeper(ExaminedCluster(SITE))
    return status


@pytest.mark.parametrize(
    ("third", "evidence"),
    [
        ({}, ""),
        ({"mesos": [None] * 99}, "/mesos differ between members (node1, node2: 65 znodes; node3: 65 znodes)"),
        ({"znodes": 46}, "the numbers of znodes differ between members (node1, node2: 65 znodes; node3: 46 znodes)"),
        ({"mesos": [None]}, ""),  # a write was on its way
        ({"znodes": 66, "zxid": STATS.zxid + 1}, ""),
        ({"znodes": 66, "version": "3.8.0"}, ""),  # it has /zookeeper/config
    ],
)
def test_status_agrees_with_verify(third_has: Plant, third: dict[str, object], evidence: str) -> None:
    third_has(**third)
    outcome = read_alike(SITE)
    assert outcome.holds == (not evidence)
    assert evidence in outcome.text
    third_has(**third)
    assert row().state is (Severity.WARNING if evidence else Severity.OK)


def test_the_row_names_a_comparison_that_failed(third_has: Plant, monkeypatch: pytest.MonkeyPatch) -> None:
    def no_session(_: str) -> None:
        raise NotReady("no session")

    third_has()
    monkeypatch.setattr(questions, "session", no_session)
    assert row().summary.endswith("their data could not be compared")
