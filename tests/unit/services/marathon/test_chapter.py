"""Chapter 4 with a Marathon on the loopback: its sections, their results in the record, and the drill's gate."""

import json
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import tenacity

from runbook._util.hashing import sha256
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import UPLOAD_DEADLINE, Hosts
from runbook.engine.modes import Status, Verdict
from runbook.engine.outcomes import Outcome
from runbook.engine.results import ApplyResult
from runbook.engine.targets import SCOPE_VARIABLE
from runbook.errors import ApplyFailed, ChapterFailed, CheckFailed, EndpointUnreachable, ParameterError
from runbook.records import journal
from runbook.run.resuming import scope
from runbook.services.marathon.apps.recovery import CrashDrill
from runbook.services.marathon.chapter import MarathonChapter
from runbook.services.marathon.instances.checks import MarathonFramework
from runbook.services.marathon.questions import marathon_framework, marathon_instances
from runbook.services.mesos.model import ClusterState
from runbook.site.schema import ImprovementParameters
from tests.support.doubles.drill_notes import keep_notes_in_memory
from tests.support.doubles.marathon import DRILLS, FakeMarathon, marathon_site, parameters
from tests.support.samples.demonstrations import WITH_DEMONSTRATIONS

Json = dict[str, Any]
HELLO = {"id": "hello", "cmd": "nc -l $PORT", "cpus": 0.1, "mem": 16, "instances": 1}
MISSING = f"artifacts: {{marathon: {{file: none.rpm, sha256: '{'0' * 64}'}}}}"


class Opener:
    """Opens chapter 4 on a site with a fake Marathon; every chapter closes the one before."""

    def __init__(self, directory: Path, port: int, fake: FakeMarathon) -> None:
        self.directory = directory
        self.port = port
        self.fake = fake

    def __call__(self, mode: str, more: str = "", yes: bool = False) -> MarathonChapter:
        file = self.directory / "site.yml"
        file.write_text(parameters(self.port) + DRILLS + more + WITH_DEMONSTRATIONS * ("apps:" not in more))
        self.chapter = MarathonChapter.open(file, mode, approve_all=yes)
        return self.chapter

    def recorded(self, kind: str) -> list[Json]:
        """Return the events of one kind in the journal of the open chapter."""
        entries = journal.read(self.chapter.directory / journal.NAME)
        return [dict(entry) for entry in entries if entry["event"] == kind]  # type: ignore[call-overload]


@pytest.fixture
def opened(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Opener]:
    keep_notes_in_memory(monkeypatch)
    with marathon_site() as (site, fake):
        yield Opener(working_directory, site.marathon.http_port, fake)


def skipped(result: object) -> str:
    assert isinstance(result, ApplyResult)
    (only,) = result
    assert (only.host, only.step, only.status) == ("marathon", "crash of /hello", Status.SKIPPED)
    return only.summary


def test_a_missing_archive_is_refused_before_any_host_is_changed(opened: Opener) -> None:
    chapter = opened("apply", MISSING)
    with pytest.raises(ParameterError, match=r"(?s)artifacts.*none\.rpm"):
        chapter.install()
    assert opened.recorded("step") == []


def test_a_missing_archive_fails_a_plan_that_continues(opened: Opener) -> None:
    chapter = opened("plan", MISSING)
    chapter.install()
    chapter.show_instances()
    assert [event["section"] for event in opened.recorded("section_finished")] == ["4.1", "4.2 state"]
    with pytest.raises(ChapterFailed, match=r"(?s)section 4\.1: .*artifacts.*none\.rpm"):
        chapter.finish()


def test_the_package_has_the_deadline_of_an_upload(opened: Opener, monkeypatch: pytest.MonkeyPatch) -> None:
    deadlines = []
    monkeypatch.setattr(Hosts, "apply", lambda self, steps, name, deadline: deadlines.append(deadline))
    (opened.directory / "marathon.rpm").write_bytes(b"rpm")
    opened("apply", f"artifacts: {{marathon: {{file: marathon.rpm, sha256: '{sha256(b'rpm')}'}}}}").install()
    assert deadlines == [UPLOAD_DEADLINE]


def test_a_second_run_keeps_the_scaled_app_of_the_document(opened: Opener) -> None:
    for expected in ("changed", "ok"):
        chapter = opened("apply")
        chapter.deploy_app()
        chapter.scale_app(instances=4)
        assert [(event["section"], event["status"]) for event in opened.recorded("step")] == [
            ("4.3", expected),
            ("4.3 scale", expected),
        ]
        chapter.finish()
    assert opened.fake.apps["/hello"]["instances"] == 4


def test_an_app_file_has_its_own_section_and_instance_count(opened: Opener) -> None:
    file = opened.directory / "marathon-test.json"
    app = {"id": "shop/web", "cmd": "x", "cpus": 0.1, "mem": 16}
    chapter = opened("apply")
    for instances in ({"instances": 2}, {"instances": 3}, {}):
        file.write_text(json.dumps(app | instances))
        chapter.deploy_file(file)
    assert opened.fake.apps["/shop/web"]["instances"] == 3
    with pytest.raises(ParameterError, match=r"none\.json.*cannot be read"):
        chapter.deploy_file("none.json")
    assert [section.number for section in chapter.finish().chapter.sections] == ["4.3 /shop/web"]


def test_a_failed_deployment_is_explained_in_a_table(
    opened: Opener, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(tenacity, "stop_after_delay", lambda _: tenacity.stop_after_attempt(1))
    opened.fake.runs = False
    chapter = opened("apply")
    with pytest.raises(ApplyFailed, match="the deployment of /hello did not end within"):
        chapter.deploy_app()
    assert "/hello: " in capsys.readouterr().out


@pytest.mark.parametrize("mode", ["plan", "verify"])
def test_the_drill_runs_in_apply_mode_only(opened: Opener, mode: str) -> None:
    opened.fake.put(HELLO)
    chapter = opened(mode)
    assert skipped(chapter.run_crash_drill()) == "the drill kills a task and runs in mode apply only"
    assert chapter.finish().outcome is Outcome.SKIPPED


def test_a_plan_shows_the_gate_of_the_drill_as_apply_asks_it(opened: Opener) -> None:
    opened.fake.put(HELLO)
    opened("plan").run_crash_drill()
    (expected,) = opened.recorded("gate_expected")
    opened("apply").run_crash_drill()
    assert expected["table"] == [{"task": "hello.0", "host": "node1"}]
    assert opened.recorded("gate")[-1]["plan"] == expected["plan"]


def test_a_plan_names_no_task_that_its_apply_may_replace(opened: Opener) -> None:
    opened.fake.put(HELLO)
    chapter = opened("plan")
    chapter.scale_app(instances=4)
    chapter.run_crash_drill()
    (expected,) = opened.recorded("gate_expected")
    assert (expected["name"], expected["table"]) == ("kill-task", [])


def test_a_refused_gate_skips_the_drill_and_the_chapter_continues(opened: Opener) -> None:
    opened.fake.put(HELLO)
    chapter = opened("apply")
    assert skipped(chapter.run_crash_drill()).startswith("gate 'kill-task' was not approved: if you accept")
    assert [event["answer"] for event in opened.recorded("gate")] == ["refused"]
    assert [event["status"] for event in opened.recorded("step")] == ["skipped"]
    opened.fake.apps["/hello"]["tasks"] = []
    assert chapter.finish().outcome is Outcome.SKIPPED
    chapter = opened("apply")
    assert skipped(chapter.run_crash_drill()) == "no task of the app is running"
    with pytest.raises(ChapterFailed, match=r"incomplete\n.*no task of the app is running"):
        chapter.finish()


def test_the_kill_is_noted_even_if_its_check_has_no_result(opened: Opener, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupted(*_: object) -> None:
        raise KeyboardInterrupt

    opened.fake.put(HELLO)
    monkeypatch.setattr(CrashDrill, "kill", lambda drill, hosts: 4711)
    monkeypatch.setattr(CrashDrill, "replaced", interrupted)
    with pytest.raises(KeyboardInterrupt):
        opened("apply", yes=True).run_crash_drill()
    notes = [event["text"] for event in opened.recorded("note")]
    assert "the drill killed the task hello.0 on node1; a drill is not counted among the changes" in notes


def test_without_marathon_a_plan_evaluates_no_check_and_apply_fails(opened: Opener) -> None:
    opened.port = 5  # nothing listens there
    plan = opened("plan")
    assert plan.show_tasks().frame.empty
    for shown in (plan.show_tasks()._repr_html_(), plan.show_distribution()._repr_html_()):
        assert "unknown: " in shown
        assert "<table" not in shown
    assert "Connection refused" in plan.show_apps().caption
    assert "Connection refused" in plan.show_instances().frame["problem"][0], "ZooKeeper is not asked"
    checks = [
        plan.check_leader(),
        plan.check_instances(),
        plan.check_registration(),
        plan.check_znode_sizes(),
        plan.check_app_answers(),
    ]
    assert not any(check.outcome.evaluated for check in checks)
    assert plan.finish().outcome is Outcome.OK
    apply = opened("apply")
    for call in (apply.show_tasks, apply.show_distribution, apply.show_apps):
        with pytest.raises(EndpointUnreachable):
            call()


def test_apps_that_are_not_in_the_parameters_are_marked_but_no_drift(opened: Opener) -> None:
    opened.fake.put(HELLO)
    opened.fake.put({"id": "other/job", "cmd": "sleep 1", "cpus": 0.1, "mem": 16})
    chapter = opened("verify")
    table = chapter.show_apps()
    marks = dict(zip(table.cells["app"], table.cells["parameters"], strict=True))
    assert marks == {"/hello": "✓", "/other/job": "⚠ not in the parameters"}
    assert table.caption == "2 apps, 1 not in the parameters"
    assert chapter.finish().outcome is Outcome.OK


@pytest.mark.parametrize(("mode", "gate"), [("plan", "gate_expected"), ("apply", "gate")])
def test_a_drill_that_passed_asks_only_on_request(
    opened: Opener, mode: str, gate: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    opened.fake.put(HELLO)
    monkeypatch.setattr(CrashDrill, "kill", lambda drill, hosts: 4711)
    monkeypatch.setattr(CrashDrill, "replaced", lambda *_: CheckOutcome(True, "replaced"))
    assert opened("apply", yes=True).run_crash_drill().holds
    record = opened.chapter.directory.name
    result = opened(mode).run_crash_drill()
    assert (result.verdict, opened.recorded(gate)) == (Verdict.NOT_EVALUATED, [])
    assert result.outcome.text.endswith(f"passed in {record}")
    opened(mode).active_checks = True
    opened.chapter.run_crash_drill()
    assert [event["name"] for event in opened.recorded(gate)] == ["kill-task"]


@pytest.mark.parametrize("mode", ["plan", "apply", "verify"])
def test_without_drills_hello_is_left_alone(opened: Opener, mode: str) -> None:
    opened.fake.put(HELLO)
    chapter = opened(mode, yes=True)
    chapter.site = chapter.site.model_copy(update={"improvements": ImprovementParameters(drills=False)})
    results = [
        chapter.deploy_app(),
        chapter.check_app_answers(),
        chapter.scale_app(),
        chapter.run_crash_drill(),
        chapter.run_crash_drill("hello"),
    ]
    assert {result.verdict_text for result in results} == {"does not apply"}
    assert [request for request in opened.fake.asked if not request.startswith("GET")] == []
    if mode == "plan":
        chapter.run_crash_drill("hello", again=True)
        assert [event["name"] for event in opened.recorded("gate_expected")] == ["kill-task"]


def test_only_a_selected_leader_must_have_the_settings(opened: Opener, monkeypatch: pytest.MonkeyPatch) -> None:
    framework = MarathonFramework("marathon", "id", ClusterState.of({}), ("--ha is true, expected false",))
    monkeypatch.setenv(SCOPE_VARIABLE, scope.Scope.of_options({"hosts": "node1"}).environment()[SCOPE_VARIABLE])
    monkeypatch.setattr(marathon_framework, "ask", lambda site: framework)
    monkeypatch.setattr(MarathonFramework, "registered", lambda self: CheckOutcome(not self.settings, "", final=True))
    monkeypatch.setattr(MarathonChapter, "explain_failure", lambda *_: None)
    instances = SimpleNamespace(leader="node3")
    monkeypatch.setattr(marathon_instances, "ask", lambda site, **_: instances)
    assert opened("apply").check_registration().holds
    assert "node3 leads, and --hosts leaves it out: --ha is true" in opened.recorded("note")[-1]["text"]
    instances.leader = "node1"
    with pytest.raises(CheckFailed):
        opened.chapter.check_registration()
