"""Running rules: shared and bounded reads, roots before consequences, and what counts as ruled out."""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule, diagnosis, host_rule, text
from runbook.cluster.causes.diagnosis import WORKERS_EXAMINED, Diagnosis, check_everything, find_causes
from runbook.cluster.causes.roots import PlacedFinding, with_consequences
from runbook.cluster.causes.rule import CannotTell, Rule
from runbook.cluster.cluster import derived_question, question
from runbook.engine.hosts import Hosts
from runbook.errors import HostUnreachable, ServiceError
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.containers import AllContainers, RunningContainers
from runbook.hosts.facts.disks import Disk
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.facts.system import ProgramPath, ReaderId
from runbook.services.marathon.task_failures import FAILS, PULL_FAILS
from runbook.site import Site
from runbook.views.findings import Finding, Severity
from runbook.views.lines import plain

ALL = "zookeeper, mesos_master, mesos_slave, marathon, docker"
Search = Callable[..., Diagnosis]


def site_of(workers: int = 0) -> Site:
    hosts = [f"- {{name: node{n}, address: 127.0.0.{n}, roles: [{ALL}]}}" for n in (1, 2, 3)]
    hosts += [f"- {{name: w{n}, address: 127.0.1.{n + 1}, roles: [mesos_slave, docker]}}" for n in range(workers)]
    return Site.parse("\n".join(["name: x", "hosts:", *hosts, ""]), Path("my site.yml"))


def cause(name: str, kind: Kind = Kind.ROOT, **more: str) -> KnownCause:
    return KnownCause(f"test.{name}", name, hint="repair {host}", source="a test", kind=kind, **more)


def always(area: Area, kind: Kind, name: str, subject: str, *involves: str) -> Rule:
    known = cause(name, kind)
    return cluster_rule(area, name, known)(lambda _: [known.finding(subject, "seen", involves=involves)])


@pytest.fixture
def executions() -> list[tuple[str, list[FactBatch]]]:
    return []


@pytest.fixture
def search(monkeypatch: pytest.MonkeyPatch, executions: list) -> Search:
    """Run rules on hosts whose Docker hangs, and of which node3 is silent."""

    def reading(name: str) -> HostFacts:
        def answer(batch: FactBatch) -> Fetched | Unknown:
            if name == "node3":
                return Unknown("silent", HostUnreachable("node3 is silent"))
            if batch.kind is ProgramPath:
                return Fetched(0, "".join(f"/bin/{word}\n" for word in batch.arguments))
            return Fetched(0, "0") if batch.kind is ReaderId else Fetched(124)

        def fetch(batches: Sequence[FactBatch]) -> dict:
            executions.append((name, list(batches)))
            return {batch: answer(batch) for batch in batches}

        return HostFacts(fetch, name)

    def run(*rules: Rule, workers: int = 0, how: Search = find_causes) -> Diagnosis:
        monkeypatch.setattr(diagnosis, "all_rules", lambda: rules)
        hosts = SimpleNamespace(reading=reading, whole_site=lambda: hosts)
        return how(ExaminedCluster(site_of(workers), hosts))

    return run


def needing(*facts: object, area: Area = Area.HOST, title: str = "facts") -> Rule:
    """Return a rule that reads facts one after the other."""
    return host_rule(area, title)(lambda _, host: [fact for fact in facts if host.value(fact) is None])


def test_the_reads_of_all_rules_travel_together(search: Search, executions: list) -> None:
    search(*(needing(ReaderId(), ProgramPath(f"a{n}"), ProgramPath(f"b{n}")) for n in range(20)))
    assert sum(name == "node1" for name, _ in executions) == 3  # one for each link


def test_what_hangs_is_awaited_once_and_briefly(search: Search, executions: list) -> None:
    result = search(needing(RunningContainers()), needing(AllContainers()), needing(ReaderId(), AllContainers()))
    of_docker = [
        batch for name, batches in executions if name == "node1" for batch in batches if batch.kind.program == "Docker"
    ]
    assert [batch.seconds for batch in of_docker] == [5]
    assert sum(name == "node3" for name, _ in executions) == 1
    assert [finding.subject for finding in result.roots] == ["node3", "node1", "node2"]
    assert not result.has_cause


def test_the_first_contact_with_a_program_takes_a_whole_batch(search: Search, executions: list) -> None:
    search(needing(ProgramPath("a")), needing(ProgramPath("b")))
    assert sum(name == "node1" for name, _ in executions) == 1


def test_a_program_that_can_hang_at_each_subject_is_first_asked_for_one(search: Search, executions: list) -> None:
    search(needing(Disk("/")), needing(Disk("/var")))
    assert [batch.facts for name, batches in executions if name == "node1" for batch in batches] == [(Disk("/"),)]


def test_a_derived_question_reads_with_the_rules_and_is_evaluated_once(search: Search, executions: list) -> None:
    evaluated = []

    @derived_question
    def reader(_: ExaminedCluster, host: HostFacts) -> list[Finding]:
        host.load([ReaderId(), RunningContainers()])
        evaluated.append((host.name, type(host[RunningContainers()])))
        return []

    rules = [host_rule(Area.HOST, title)(reader) for title in "ab"]
    result = search(*rules, needing(ProgramPath("c")))
    assert sum(name == "node1" for name, _ in executions) == 1
    assert evaluated == [(name, Unknown) for name in ("node1", "node2", "node3")]
    assert not {"a", "b"} & set(result.ruled_out.get(Area.HOST, ()))


def test_a_question_is_asked_once_even_if_it_fails(search: Search) -> None:
    asked = []

    @question
    def failing(_: ExaminedCluster) -> list[Finding]:
        asked.append(True)
        raise ServiceError("it refuses", "run `runbook status SITE`")

    (finding,) = search(
        host_rule(Area.HOST, "a")(lambda cluster, _: []),
        cluster_rule(Area.APPS, "b")(failing),
        cluster_rule(Area.APPS, "c")(failing),
    ).roots
    assert (len(asked), finding.id, finding.evidence) == (1, "runbook.not-examined", "b, c: it refuses")
    assert finding.hint == "run `runbook status 'my site.yml'`"


def test_a_rule_with_a_defect_shows_no_data_and_stops_no_other(search: Search) -> None:
    result = search(cluster_rule(Area.HOST, "broken")(lambda _: {}["secret"]), always(Area.APPS, Kind.ROOT, "a", "/a"))
    assert [finding.evidence for finding in result.roots] == ["seen", "broken: the rule failed with KeyError"]


def test_only_what_was_examined_everywhere_is_ruled_out(search: Search) -> None:
    result = search(
        host_rule(Area.HOST, "clear")(lambda *_: []),
        needing(ReaderId(), title="unknown on node3"),
        always(Area.APPS, Kind.SYMPTOM, "down", "/web"),
    )
    assert result.ruled_out == {Area.HOST: ("clear",)}
    assert list(text.ruled_out(result))[:2] == ["No known cause was found. Ruled out:", "  hosts: clear"]


def roots(result: Diagnosis) -> dict[str, list[str]]:
    return {root.cause: [item.cause for item in consequences] for root, consequences in result.roots.items()}


def test_a_risk_that_all_hosts_share_comes_after_a_single_one(search: Search) -> None:
    shared = [always(Area.ZOOKEEPER, Kind.RISK, "shared", name) for name in ("node1", "node2")]
    result = search(*shared, always(Area.APPS, Kind.RISK, "single", "node1"))
    assert [finding.cause for finding in result.risks] == ["single", "shared", "shared"]


def test_a_full_disk_comes_before_the_apps_that_fail_on_it(search: Search) -> None:
    result = search(
        always(Area.APPS, Kind.EFFECT, "fails", "/web", "node2"),
        always(Area.APPS, Kind.SYMPTOM, "down", "/web"),
        always(Area.APPS, Kind.SYMPTOM, "unrelated", "/shop", "node1"),
        always(Area.APPS, Kind.ROOT, "too big", "/big", "node2"),
        always(Area.HOST, Kind.ROOT, "full", "node2"),
        always(Area.HOST, Kind.RISK, "clock", "node1"),
    )
    assert list(roots(result).items()) == [("full", ["fails", "down"]), ("too big", []), ("unrelated", [])]
    assert [risk.cause for risk in result.risks] == ["clock"]
    data = result.as_data()["findings"]
    assert [(item["id"], item["explained_by"]) for item in data if item["explained_by"]] == [
        ("test.fails", [0]),
        ("test.down", [0]),
    ]


def test_one_member_explains_no_master_but_a_lost_quorum_does(search: Search) -> None:
    stopped = always(Area.ZOOKEEPER, Kind.ROOT, "stopped", "node1")
    master = always(Area.MASTERS, Kind.SYMPTOM, "silent", "node1")
    assert roots(search(stopped, master)) == {"stopped": [], "silent": []}
    quorum = always(Area.ZOOKEEPER, Kind.EFFECT, "no quorum", "", "node1", "node2")
    assert roots(search(stopped, master, quorum)) == {"stopped": ["no quorum", "silent"]}


def test_a_large_cluster_is_examined_where_findings_point_and_says_so(search: Search) -> None:
    seen = set()

    @host_rule(Area.HOST, "any")
    def visiting(_: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
        seen.add(host.name)
        yield from ()

    rules = (visiting, always(Area.APPS, Kind.SYMPTOM, "down", "/web", "w7"))
    result = search(*rules, workers=WORKERS_EXAMINED + 1)
    assert seen == {"node1", "node2", "node3", "w7"}
    assert len(result.skipped) == WORKERS_EXAMINED
    assert any(line.startswith("Not examined: w0, ") for line in text.ruled_out(result))
    assert search(*rules, workers=WORKERS_EXAMINED + 1, how=check_everything).skipped == ()


def test_only_the_daily_check_foresees(search: Search) -> None:
    known = cause("soon", Kind.RISK)
    rule = cluster_rule(Area.HOST, "future", known, foresees=True)(lambda _: [known.finding("", "soon")])
    assert (len(search(rule).risks), len(search(rule, how=check_everything).risks)) == (0, 1)


def test_a_finding_in_full_has_one_line_of_masked_evidence_and_a_quoted_command() -> None:
    finding = cause("gone", on_host="ls {paths}").finding("node1", "app --password x\nmore", paths=["/a b", "$(c)"])
    assert plain(text.in_full(finding, [Finding("/web", "down", "", "")]), 100) == [
        "✗ node1: gone [test.gone]",
        "  Evidence:    app --password ***",
        "  Effects:     /web: down",
        "  Next:        Repair node1. Run as root on node1:",
        "               ls '/a b' '$(c)'",
    ]


def test_a_warning_hides_no_cause_that_was_seen(search: Search) -> None:
    warning = cause("read-only")
    result = search(
        cluster_rule(Area.DOCKER, "x", warning)(lambda _: [warning.finding("node1", "", severity=Severity.WARNING)]),
        always(Area.APPS, Kind.EFFECT, "image missing", "/web", "node1"),
    )
    assert roots(result) == {"read-only": [], "image missing": []}


def test_a_rule_that_cannot_tell_finds_nothing_and_rules_nothing_out(search: Search) -> None:
    def judge(_: ExaminedCluster) -> list[Finding]:
        raise CannotTell

    result = search(cluster_rule(Area.HOST, "journal")(judge))
    assert (list(result), result.ruled_out) == ([], {})


def test_a_value_is_quoted_in_a_command_within_a_hint() -> None:
    known = KnownCause("test.x", "x", hint="run `docker pull {image}` for {image}, then `{log}`", source="a test")
    hint = known.finding("node1", "", image="a;b", log="tail x").hint
    assert hint == "run `docker pull 'a;b'` for a;b, then `tail x`"


def test_rules_reach_all_hosts_from_a_chapter_that_runs_on_some() -> None:
    site = site_of()
    with Hosts.of(site) as hosts, ExaminedCluster(site, hosts.only("node2")) as cluster:
        assert [host.name for host in cluster.hosts] == ["node1", "node2", "node3"]


@pytest.mark.parametrize(("is_planned", "roots"), [(True, ["drained"]), (False, ["drained", "lost"])])
def test_only_a_planned_outage_is_a_warning_that_explains_effects(
    search: Search, is_planned: bool, roots: list[str]
) -> None:
    known = cause("drained", severity=Severity.WARNING, is_planned=is_planned)
    drained = cluster_rule(Area.SLAVES, "drained", known)(lambda _: [known.finding("node2", "seen")])
    result = search(drained, always(Area.APPS, Kind.EFFECT, "lost", "/web", "node2"))
    assert [root.cause for root in result.roots] == roots


def test_a_frozen_slave_does_not_explain_a_task_that_exits_by_itself() -> None:
    fails = PlacedFinding(
        Finding("/web", "exits", "", "", involves=("node2",)), Area.APPS, FAILS.kind, despite=FAILS.despite
    )
    slave, disk = (PlacedFinding(Finding("node2", "bad", "", ""), area, Kind.ROOT) for area in (Area.SLAVES, Area.HOST))
    assert with_consequences([slave, fails]) == {slave: [], fails: []}
    assert with_consequences([disk, fails]) == {disk: [fails]}


def test_a_trouble_of_the_registrys_host_explains_a_pull_only_through_the_registry() -> None:
    finding = Finding("/web", "pull", "", "", involves=("node2",))
    pull = PlacedFinding(finding, Area.APPS, PULL_FAILS.kind, follows=PULL_FAILS.follows)
    disk = PlacedFinding(Finding("node1", "full", "", ""), Area.HOST, Kind.ROOT)
    registry = PlacedFinding(Finding("node1", "down", "", ""), Area.REGISTRY, Kind.SYMPTOM)
    assert with_consequences([disk, pull]) == {disk: [], pull: []}
    assert with_consequences([disk, registry, pull]) == {disk: [registry, pull]}
