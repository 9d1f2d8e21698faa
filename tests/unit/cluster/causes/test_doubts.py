"""A part of the cluster cannot be asked: what was seen stands, and what was not is no cause."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook.cluster.causes import Area, ExaminedCluster, KnownCause, cluster_rule
from runbook.cluster.causes.diagnosis import Diagnosis, run_rules
from runbook.cluster.causes.rule import Rule
from runbook.errors import (
    AuthenticationRefused,
    EndpointTimeout,
    EndpointUnreachable,
    HostUnreachable,
    NotReady,
    RunbookError,
    TunnelFailed,
)
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.system import Uname
from runbook.services.platform.rules import access
from runbook.services.zookeeper import questions
from runbook.services.zookeeper.rules.quorum import quorum
from runbook.site import Site
from runbook.views.findings import NO_ACCESS_ID, Finding, by_cause
from tests.support.models.host import ModelHost
from tests.support.models.system import with_system

NAMES = ("node1", "node2", "node3")
LINES = [f"- {{name: {name}, address: 127.0.0.{name[-1]}, roles: [zookeeper, docker]}}" for name in NAMES]
SITE = Site.parse("\n".join(["name: x", "hosts:", *LINES]), Path("x.yml"))
STOPPED = KnownCause("test.stopped", "stopped", hint="start it", source="a test")
DEAD, REFUSED_KEY = HostUnreachable("no TCP connection"), AuthenticationRefused("wrong key")
SILENT, NO_TUNNEL, ALONE = EndpointTimeout("timed out"), TunnelFailed("no tunnel"), NotReady("it is in no quorum")
CLOSED = EndpointUnreachable("it does not listen", "start it")
CLOSED.__cause__ = ConnectionRefusedError()
Search = Callable[..., Diagnosis]


@pytest.fixture
def search(monkeypatch: pytest.MonkeyPatch) -> Search:
    """Run rules with these errors of logins and of ZooKeeper's members. The other members follow a leader."""

    def run(logins: Mapping[str, RunbookError], members: Mapping[str, RunbookError], *rules: Rule) -> Diagnosis:
        def reading(name: str) -> HostFacts:
            if error := logins.get(name):
                return HostFacts(lambda batches: dict.fromkeys(batches, Unknown(error.message, error)), name)
            return with_system(ModelHost(name=name)).facts()

        def ask(address: str, port: int, word: str) -> str:
            if error := members.get(SITE.names[address]):
                raise error
            return (
                (Path(__file__).parents[3] / "payloads/zookeeper-3.4.6/leader.srvr.txt")
                .read_text()
                .replace("leader", "follower")
            )

        monkeypatch.setattr(questions, "four_letter_word", ask)
        hosts = SimpleNamespace(reading=reading, whole_site=lambda: hosts)
        return run_rules(ExaminedCluster(SITE, hosts), [access.answers, quorum, *rules], NAMES)

    return run


def ids(diagnosis: Diagnosis) -> list[tuple[str, str]]:
    return [(finding.subject, finding.id) for finding in diagnosis]


def seen(area: Area, host: str) -> Rule:
    return cluster_rule(area, "seen", STOPPED)(lambda _: [STOPPED.finding(host, "seen")])


@pytest.mark.parametrize("error", [SILENT, NO_TUNNEL])
def test_dead_hosts_are_named_with_what_they_cost(search: Search, error: RunbookError) -> None:
    result = search({"node2": DEAD, "node3": DEAD}, {"node1": ALONE, "node2": error, "node3": error})
    assert ids(result) == [("node2", "host.unreachable"), ("node3", "host.unreachable"), ("", "zookeeper.no-quorum")]


def test_if_all_hosts_are_silent_none_is_called_dead(search: Search) -> None:
    (finding,) = search(dict.fromkeys(NAMES, DEAD), dict.fromkeys(NAMES, SILENT))
    assert (finding.id, finding.involves) == (NO_ACCESS_ID, NAMES)


def test_a_host_whose_daemon_answers_is_not_dead(search: Search) -> None:
    assert ids(search({"node3": DEAD}, {})) == [("node3", NO_ACCESS_ID)]


@pytest.mark.parametrize("error", [SILENT, NO_TUNNEL])
def test_members_that_were_not_asked_may_have_a_quorum(search: Search, error: RunbookError) -> None:
    result = search({}, dict.fromkeys(NAMES, error))
    assert (ids(result), result.ruled_out) == ([("", NO_ACCESS_ID)], {Area.HOST: ("SSH",)})


def test_closed_ports_of_hosts_that_answer_prove_a_lost_quorum(search: Search) -> None:
    assert ids(search({}, dict.fromkeys(NAMES, CLOSED))) == [("", "zookeeper.no-quorum")]


def test_a_member_that_the_others_may_follow_is_not_to_be_started(search: Search) -> None:
    (finding,) = search({}, {"node3": CLOSED})
    assert (finding.id, "start" in finding.hint) == (NO_ACCESS_ID, False)


def test_a_cause_on_its_host_accounts_for_a_silent_daemon_but_not_for_a_tunnel(search: Search) -> None:
    rule = seen(Area.ZOOKEEPER, "node3")
    assert ids(search({}, {"node3": SILENT}, rule)) == [("node3", STOPPED.id), ("node3", "zookeeper.not-serving")]
    assert ids(search({}, {"node3": NO_TUNNEL}, rule)) == [("node3", NO_ACCESS_ID), ("node3", STOPPED.id)]


def test_what_a_rule_saw_before_it_met_a_gap_follows_the_failed_access(search: Search) -> None:
    @cluster_rule(Area.DOCKER, "both", STOPPED)
    def both(cluster: ExaminedCluster) -> Iterator[Finding]:
        yield STOPPED.finding("node1", "seen")
        cluster.host("node3").need(Uname())

    result = search({"node3": REFUSED_KEY}, {}, both)
    assert ids(result) == [("node3", NO_ACCESS_ID), ("node1", STOPPED.id)]
    assert [group[0].id for group in by_cause(result)] == [NO_ACCESS_ID, STOPPED.id]


def test_a_rule_that_ignores_a_gap_rules_nothing_out(search: Search) -> None:
    @cluster_rule(Area.DOCKER, "careless")
    def careless(cluster: ExaminedCluster) -> list[Finding]:
        with suppress(RunbookError):
            cluster.host("node3").need(Uname())
        return []

    assert Area.DOCKER in search({}, {}, careless).ruled_out
    assert Area.DOCKER not in search({"node3": REFUSED_KEY}, {}, careless).ruled_out
