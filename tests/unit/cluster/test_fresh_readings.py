"""A reading keeps its answers, so no guard, check or wait may keep a reading."""

import ast
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import runbook
from runbook.cluster.causes import ExaminedCluster
from runbook.cluster.causes.deferring import deferred
from runbook.cluster.causes.gaps import Contacts, noting
from runbook.cluster.cluster import Afresh, Cluster, question, reading_over
from runbook.cluster.daemon import daemon_of
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.errors import NoLeader
from runbook.services.mesos.master.guards import MasterGuard
from runbook.services.mesos.questions import master_ensemble
from runbook.services.mesos.slave.guards import leader_precondition
from runbook.services.zookeeper import guard, questions
from runbook.services.zookeeper.ensemble import EnsembleMember
from runbook.services.zookeeper.questions import zookeeper_ensemble
from tests.support.models.ensembles import FOLLOWER, REFUSING, ensemble, serving
from tests.support.models.host import on_models
from tests.support.models.masters import REFUSED, masters
from tests.support.models.mesos import MesosHost
from tests.support.samples.mesos_site import site

SITE = site()
PACKAGE = Path(runbook.__file__).parent
Probe = Callable[[], CheckOutcome]


def test_a_reading_asks_once_and_a_new_one_asks_again() -> None:
    answers = iter(range(9))
    count = question(lambda cluster, name="": next(answers))
    with Cluster(SITE) as cluster:
        assert [count(cluster), count(cluster), count(cluster, "a"), count(cluster, name="b")] == [0, 0, 1, 2]
        fresh = cluster.afresh(SITE)
        assert (count(fresh), count(cluster)) == (3, 0)
        assert fresh.hosts is cluster.hosts


def test_a_reading_keeps_an_error() -> None:
    errors = [NoLeader("first"), NoLeader("second")]

    @question
    def failing(cluster: Cluster) -> None:
        raise errors.pop(0)

    cluster = Cluster(SITE)
    for _ in range(2):
        with pytest.raises(NoLeader, match="first"):
            failing(cluster)


def test_a_guard_within_a_diagnosis_is_not_hurried_deferred_or_noted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(questions, "ask_member", lambda host, port: EnsembleMember(host.name))
    with ExaminedCluster(SITE) as examined, deferred(), noting() as contacts:
        cluster = examined.afresh(SITE)
        assert zookeeper_ensemble(cluster).members
    assert (cluster.patience, cluster.skips_silent, contacts) == (None, False, Contacts())


def stop_of_member(afresh: Afresh) -> Probe:
    return guard.MemberGuard(SITE, afresh)("node2", Change("", actions=("stop",)))[-1].probe


def rollback_of_master(afresh: Afresh) -> Probe:
    change = Change("", actions=("restart",)).as_rollback()
    return MasterGuard(SITE, lambda *_: (), afresh)("node2", change)[-1].probe


def check_of_daemon(role: str, name: str, *arguments: object) -> Callable[[Hosts], Probe]:
    def build(hosts: Hosts) -> Probe:
        check = getattr(daemon_of(role, hosts), name)
        return lambda: check(*arguments)

    return build


PROBES: dict[str, Callable[[Hosts], Probe]] = {
    "member, own connections": lambda hosts: stop_of_member(Cluster),
    "member, open connections": lambda hosts: stop_of_member(reading_over(hosts)),
    "master, of a daemon": lambda hosts: rollback_of_master(daemon_of("mesos_master", hosts).afresh),
    "master, of a diagnosis": lambda hosts: rollback_of_master(ExaminedCluster(SITE, hosts).afresh),
    "slave": lambda hosts: leader_precondition(SITE).probe,
    "ZooKeeper can spare": check_of_daemon("zookeeper", "can_spare", SITE.host("node2")),
    "ZooKeeper is complete": check_of_daemon("zookeeper", "is_complete"),
    "masters can spare": check_of_daemon("mesos_master", "can_spare", SITE.host("node2")),
    "masters are complete": check_of_daemon("mesos_master", "is_complete"),
}


@pytest.mark.parametrize("name", PROBES)
def test_a_probe_sees_what_has_failed_since_its_last_evaluation(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda _: MesosHost())
    monkeypatch.setattr(guard, "running_members", lambda *_: {})
    monkeypatch.setattr(zookeeper_ensemble, "ask", lambda _: ensemble(serving("leader", 2), FOLLOWER, FOLLOWER))
    monkeypatch.setattr(master_ensemble, "ask", lambda _, **options: masters(2, 2, 2))
    probe = PROBES[name](Hosts.of(SITE))
    assert probe().holds

    monkeypatch.setattr(zookeeper_ensemble, "ask", lambda _: ensemble(serving("leader", 1), FOLLOWER, REFUSING))
    monkeypatch.setattr(master_ensemble, "ask", lambda _, **options: masters(REFUSED, 2, REFUSED))
    assert not probe().holds


_REPEATED = (ast.Lambda, ast.FunctionDef, ast.While, ast.For)


def kept_readings(source: str) -> Iterator[int]:
    """Yield the lines at which a `Cluster` can outlive one evaluation.

    A reading may only be made as the first argument of a question, or by a `with` whose block uses it at once.
    """
    tree = ast.parse(source)
    parents = {child: node for node in ast.walk(tree) for child in ast.iter_child_nodes(node)}
    for node, parent in parents.items():
        if getattr(node, "annotation", None) and "Cluster" in ast.unparse(node.annotation).split():
            yield node.lineno
        if not isinstance(node, ast.Call) or ast.unparse(node.func).split(".")[-1] not in ("Cluster", "afresh"):
            continue
        if isinstance(parent, ast.withitem):
            name = ast.unparse(parent.optional_vars)
            for inner in ast.walk(parents[parent]):
                if isinstance(inner, _REPEATED) or _is_partial(inner):
                    yield from (use.lineno for use in ast.walk(inner) if getattr(use, "id", "") == name)
        elif not isinstance(parent, ast.Call) or parent.args[:1] != [node] or _is_partial(parent):
            yield node.lineno


def _is_partial(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and ast.unparse(node.func) == "partial"


ONLY_SHOWING = ("operations/investigate/chapter.py", "operations/investigate/readings.py", "pages/board/chapter.py")
"""These pass one reading to several questions for a table or a log. They have no guard, check or wait."""


def test_only_questions_keep_a_reading() -> None:
    modules = [
        path for path in PACKAGE.rglob("*.py") if path.stem != "questions" and path.parent != PACKAGE / "cluster"
    ]
    modules = [path for path in modules if path.relative_to(PACKAGE).as_posix() not in ONLY_SHOWING]
    sources = {path: text for path in modules if "Cluster(" in (text := path.read_text()) or "afresh" in text}
    assert len(sources) > 30
    assert [f"{path}:{line}" for path, source in sources.items() for line in kept_readings(source)] == []


@pytest.mark.parametrize(
    "source",
    [
        "cluster = Cluster(site)",
        "self.cluster = self.afresh(site)",
        "def can_spare(cluster: Cluster): ...",
        "class Guard:\n  cluster: Cluster | None",
        "poll(partial(ask, Cluster(site)))",
        "Guard(site, Cluster(site))",
        "with afresh(site) as cluster:\n  wait_until('led', lambda: ask(cluster).led())",
        "with Cluster(site) as cluster:\n  while not ask(cluster): ...",
    ],
)
def test_a_kept_reading_is_found(source: str) -> None:
    assert list(kept_readings(source))
