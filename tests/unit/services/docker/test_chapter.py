"""Chapter 5 without hosts: sites without Marathon, and a Marathon that does not answer."""

from collections.abc import Callable
from pathlib import Path

import pytest

from runbook.engine.checks import CheckResult
from runbook.engine.hosts import Hosts, Output
from runbook.engine.modes import Status, Verdict
from runbook.hosts.facts.containers import RunningContainers
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.files import FileText
from runbook.services.docker.chapter import DockerHosts
from tests.support.doubles.marathon import marathon_site
from tests.support.doubles.marathon import parameters as fake_parameters
from tests.support.models.given_facts import files_shown, on_hosts
from tests.support.running.opening import opener
from tests.support.samples.demonstrations import WITH_DEMONSTRATIONS

Open = Callable[..., DockerHosts]

WITHOUT_MARATHON = "name: test\nhosts:\n  - {name: node1, address: 198.51.100.11, roles: [docker]}\napps: {}\n"
UNREACHABLE = """\
name: test
hosts:
  - {name: node1, address: 127.0.0.1, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}
zookeeper: {allow_even: true, client_port: 1}
mesos: {master: {allow_even: true, port: 2}, slave: {ports: '[3-4]'}}
open_ports: 1-65535
marathon: {http_port: 5}
improvements: {drills: true}
"""
"""A site whose services do not listen."""


@pytest.fixture
def open_chapter(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Open:
    """Opens the chapter on the text of a parameter file. No host runs a container, and nothing is polled."""
    monkeypatch.setattr(Hosts, "run", lambda self, *_, **__: {host.name: Output("", "", 0) for host in self})
    on_hosts(monkeypatch, lambda host: {RunningContainers: Fetched(0, "CONTAINER ID\n"), FileText: files_shown({})})
    monkeypatch.setattr("runbook.engine.checks.poll", lambda ask, **_: ask())
    monkeypatch.setattr(DockerHosts, "areas", ())  # these hosts have no facts for the rules
    return opener(DockerHosts, working_directory)


@pytest.mark.parametrize("mode", ["plan", "apply", "verify"])
def test_app_is_skipped_on_a_site_without_marathon(open_chapter: Open, mode: str) -> None:
    chapter = open_chapter(WITHOUT_MARATHON, mode)
    (app,) = chapter.deploy_app()
    assert (app.step, app.status) == ("app /centos-marathon", Status.SKIPPED)
    assert "no host has the role marathon" in app.summary
    for result in (chapter.check_containers(), chapter.check_app_output()):
        assert isinstance(result, CheckResult)
        assert result.verdict is Verdict.NOT_EVALUATED
        assert "no host has the role marathon" in result.outcome.text
    assert len(chapter.show_containers().frame) == len(chapter.show_logs().frame) == 0
    summary = chapter.finish()
    assert summary.outcome == "ok"
    assert {section.outcome_text for section in summary.chapter.sections if section.checks} == {"does not apply"}


@pytest.mark.parametrize(("mode", "verdict"), [("plan", Verdict.NOT_EVALUATED), ("verify", Verdict.FAILS)])
def test_containers_are_unknown_if_marathon_does_not_answer(open_chapter: Open, mode: str, verdict: Verdict) -> None:
    chapter = open_chapter(UNREACHABLE + WITH_DEMONSTRATIONS, mode)
    result = chapter.check_app_output()
    assert result.verdict is verdict
    assert "marathon on node1" in result.outcome.text
    assert chapter.show_logs().caption == "docker logs of centos-marathon: unknown, because Marathon does not answer"
    assert chapter.show_containers().frame.empty


def test_plan_before_the_app_runs_evaluates_no_check(open_chapter: Open) -> None:
    with marathon_site() as (site, _):
        chapter = open_chapter(fake_parameters(site.marathon.http_port))
        assert [result.verdict for result in (chapter.check_containers(), chapter.check_app_output())] == [
            Verdict.NOT_EVALUATED
        ] * 2
