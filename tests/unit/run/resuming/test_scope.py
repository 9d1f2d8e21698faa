"""The range, the hosts and the limits of a rollout."""

from pathlib import Path

import pytest

from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.engine.targets import SCOPE_VARIABLE, Limit, Targets
from runbook.errors import ParameterError
from runbook.run.notebooks import Notebook
from runbook.run.resuming import scope
from runbook.run.resuming.interval import Span
from runbook.run.resuming.scope import Completed, Scope
from runbook.services.common.daemon.addresses import CONNECTION_ROLES
from runbook.services.syslog.steps import ROLES as SYSLOG_ROLES
from runbook.site import Site
from tests.support.running.notebook_runs import SITE
from tests.support.samples import records as sample_records

SECTIONS = ("0", "2.2.3", "4.1", "4.1 versions", "4.2", "4.2 leader", "4.10", "5.1", "5.1.1", "5.2", "action 1")


@pytest.mark.parametrize(
    ("first", "last", "inside"),
    [
        ("", "", SECTIONS),
        ("4.2", "5.1", ("4.2", "4.2 leader", "4.10", "5.1", "5.1.1", "action 1")),
        ("4", "4", ("4.1", "4.1 versions", "4.2", "4.2 leader", "4.10", "action 1")),
        ("5.1.1", "", ("5.1.1", "5.2", "action 1")),
        ("", "2.2", ("0", "2.2.3", "action 1")),
    ],
)
def test_range_without_a_span_compares_numbers_of_the_document(first: str, last: str, inside: tuple[str, ...]) -> None:
    chosen = Scope(first, last)
    assert tuple(section for section in SECTIONS if not chosen.excludes(section)) == inside


def test_range_chooses_chapters() -> None:
    notebooks = [Notebook(Path(f"{number:02}_name.ipynb")) for number in range(9)]
    assert [notebook.number for notebook in Scope("4.2", "5").choose(notebooks)] == ["4", "5"]
    assert len(Scope().choose(notebooks)) == 9
    with pytest.raises(ParameterError, match="no chapter from 9 to the last"):
        Scope("9").choose(notebooks)


def test_options_lead_to_a_scope_and_back() -> None:
    options = {"from": "4.2", "hosts": "node2,node3", "max_errors": "10%", "max_concurrency": "2"}
    chosen = Scope.of_options({**options, "to": None, "yes": True})
    assert chosen == Scope("4.2", "", ("node2", "node3"), "10%", "2")
    assert chosen.options() == options
    selected = frozenset({"node2", "node3"})
    assert chosen.targets == Targets(selected, Limit(10, relative=True), Limit(2))
    assert Scope().targets == Targets()


@pytest.mark.parametrize(
    ("name", "value"),
    [("from", "four"), ("to", "4."), ("max_errors", "-1"), ("max_errors", "101%"), ("max_concurrency", "many")],
)
def test_wrong_options_are_refused(name: str, value: str) -> None:
    option = {"max_errors": "max-errors", "max_concurrency": "parallel"}.get(name, name)
    with pytest.raises(ParameterError, match=rf"--{option}: expected .*, got '{value}'"):
        Scope.of_options({name: value})


@pytest.mark.parametrize(("name", "value"), [("hosts", ""), ("hosts", " , "), ("from", ""), ("to", "")])
def test_empty_selection_is_refused(name: str, value: str) -> None:
    with pytest.raises(ParameterError, match=f"--{name}: is empty"):
        Scope.of_options({name: value})


def test_hosts_that_no_chapter_concerns_are_refused() -> None:
    site, docker = Site.parse(sample_records.SITE, Path("site.yml")), Scope(hosts=("node2",))
    with pytest.raises(ParameterError, match="do not concern node2\n  hint: they concern node1"):
        docker.refuse_unconcerned(site, [["zookeeper"], ["marathon"]])
    docker.refuse_unconcerned(site, [["zookeeper"], ["registry"]])
    docker.refuse_unconcerned(site, [["zookeeper"], []])


def test_roles_that_chapters_also_change_are_those_of_their_steps() -> None:
    assert {"zookeeper", *scope.ALSO_CHANGED["zookeeper"]} == CONNECTION_ROLES
    assert {"mesos_master", *scope.ALSO_CHANGED["mesos_master"]} == SYSLOG_ROLES


def test_unknown_hosts_are_refused() -> None:
    with pytest.raises(ParameterError, match=r"--hosts: the site has no host node7\n  hint: its hosts are node1"):
        Scope(hosts=("node1", "node7")).validate(Site.load(SITE), Mode.APPLY)


def test_scope_reaches_the_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    assert Scope.of_environment() == Scope()
    completed = (Completed("4.2", "Start", 1),)
    sent = Scope("4.2", "", ("node2",), "1", "", 2, completed, Outcome.CHANGED, Span(("4.1", "4.2"), 1))
    monkeypatch.setenv(SCOPE_VARIABLE, sent.environment()[SCOPE_VARIABLE])
    assert Scope.of_environment() == sent


# limits


@pytest.mark.parametrize(
    ("limit", "hosts", "most"), [("3", 50, 3), ("10%", 50, 5), ("10%", 15, 1), ("10%", 3, 0), ("100%", 3, 3)]
)
def test_percentages_refer_to_the_selected_hosts(limit: str, hosts: int, most: int) -> None:
    assert Limit.parse(limit).of(hosts) == most
    assert str(Limit.parse(limit)) == limit
    assert Targets(max_concurrency=Limit.parse(limit)).workers(hosts) == max(1, most)


def test_more_errors_than_allowed_stop_further_hosts() -> None:
    failed = ["node1", "node2"]
    assert Targets().stop(failed, 50) is None
    assert Targets(max_errors=Limit(2)).stop(failed, 50) is None
    reason = Targets(max_errors=Limit(1)).stop(failed, 50)
    assert reason == "not started: node1, node2 failed, and --max-errors is 1"
