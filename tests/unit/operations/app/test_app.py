"""The operation `app` with a Marathon on the loopback. The secret files on hosts are in tests/lab/test_one_app.py."""

import json
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import tenacity

from runbook.chapters import AppOperation
from runbook.engine.choices import Choices
from runbook.engine.results import ApplyResult
from runbook.errors import CheckFailed, GateRefused, ParameterError, StepFailed
from runbook.records import journal
from runbook.services.marathon.apps import own_apps, staying_up, watch
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.model import ClusterState
from tests.support.doubles.marathon import FakeMarathon, marathon_site, parameters
from tests.support.samples.capacity import capacity_of
from tests.support.samples.marathon_answers import VERSION, fail_task, in_11

Json = dict[str, Any]
WEB: Json = {"cmd": "serve 2", "cpus": 0.1, "mem": 16}
PINNED: Json = {"constraints": [["hostname", "CLUSTER", "127.0.0.1"]]}


def with_volume(**volume: Any) -> Json:
    volumes = [{"containerPath": "d", "mode": "RW", **volume}]
    return {**WEB, **PINNED, "container": {"type": "DOCKER", "docker": {"image": "shop:1"}, "volumes": volumes}}


def version(number: int) -> str:
    return f"2016-05-0{number}T00:00:00.000Z"


@dataclass
class OneApp:
    """A fake Marathon, and the operation on its app /web."""

    file: Path
    port: int
    fake: FakeMarathon
    operation: Any = None

    def has(self, *definitions: Json) -> None:
        """Give the app these versions, the oldest first."""
        numbered = enumerate(definitions, 1)
        self.fake.versions["/web"] = {
            version(n): in_11({"id": "web", **app}, version=version(n)) for n, app in numbered
        }
        self.fake.put({"id": "web", **definitions[-1]})

    def open(self, action: str, apps: Json, mode: str = "apply", more: str = "", **arguments: Any) -> AppOperation:
        self.file.write_text(f"{parameters(self.port)}{more}apps: {json.dumps(apps, indent=1)}\n")
        self.operation = AppOperation.open(self.file, mode, action=action, **{"app": "web", **arguments})
        opened: AppOperation = self.operation
        return opened

    def recorded(self, kind: str) -> list[Any]:
        return [entry for entry in journal.read(self.operation.directory / journal.NAME) if entry["event"] == kind]


@pytest.fixture
def web(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[OneApp]:
    slaves = capacity_of({"slaves": [{"id": "S", "hostname": "127.0.0.1", "resources": {}}], "frameworks": []})
    monkeypatch.setattr(tenacity, "stop_after_delay", lambda _: tenacity.stop_after_attempt(1))
    monkeypatch.setattr("runbook.services.marathon.apps.data.find_task_data", lambda *_: {})
    monkeypatch.setattr(staying_up, "leader_state", lambda _: ClusterState.of({}))
    monkeypatch.setattr("runbook.operations.app.steps.slaves_of", lambda site: slaves)
    monkeypatch.setattr(
        "runbook.operations.app.chapter.remove_unused_secrets", lambda hosts, *_: ApplyResult("", hosts.mode, ())
    )
    with marathon_site() as (site, fake):
        running = OneApp(working_directory / "site.yml", site.marathon.http_port, fake)
        yield running
        if running.operation:
            running.operation.close()


def test_deploy_changes_one_app_and_needs_only_its_secrets(web: OneApp) -> None:
    other = {**WEB, "env": {"KEY": {"secret": "env:NOT_SET_FOR_OTHER"}}}
    web.fake.versions["/web"] = {}
    web.open("deploy", {"web": WEB, "other": other}).change()
    assert list(web.fake.apps) == ["/web"]
    web.operation.close()
    with pytest.raises(ParameterError, match="NOT_SET_FOR_OTHER"):
        web.open("deploy", {"other": other}, app="other")


def fail_while_watched(web: OneApp, monkeypatch: pytest.MonkeyPatch, **failure: Any) -> None:
    """Let a task of /web fail between the two readings of the watch."""

    def read_twice(read: Callable[[], bool], **_: float) -> None:
        read()
        fail_task(web.fake.apps["/web"], **failure)
        read()

    monkeypatch.setattr(watch, "poll", read_twice)


@pytest.mark.parametrize("replaced", [False, True])
@pytest.mark.parametrize("action", ["deploy", "revert"])
def test_a_task_that_ends_after_its_deployment_fails_the_run(
    web: OneApp, monkeypatch: pytest.MonkeyPatch, action: str, replaced: bool
) -> None:
    web.has({**WEB, "cmd": "serve 1"}, WEB)
    fail_while_watched(web, monkeypatch, replaced=replaced)
    with pytest.raises(CheckFailed, match="/web does not stay up: on node1, the command of the app is missing"):
        web.open(action, {"web": {**WEB, "cmd": "sevre"}}, approve_all=True).change()


@pytest.mark.parametrize("action", ["deploy", "revert"])
def test_a_rerun_between_two_failures_fails_too(web: OneApp, monkeypatch: pytest.MonkeyPatch, action: str) -> None:
    web.has(WEB)
    fail_task(web.fake.apps["/web"], replaced=True, taskId="web.0")
    fail_while_watched(web, monkeypatch)
    version = {"version": "2016-05-01T00:00:00.000Z"} if action == "revert" else {}
    with pytest.raises(CheckFailed, match="/web does not stay up"):
        web.open(action, {"web": WEB}, **version).change()
    assert [step["status"] for step in web.recorded("step")] == ["ok"]


@pytest.mark.parametrize(("state", "holds"), [("TASK_FINISHED", False), ("TASK_KILLED", True)])
def test_mesos_tells_whether_a_replaced_task_has_died(web: OneApp, monkeypatch, state: str, holds: bool) -> None:
    name, now = "web.0c1d2e3f-1111-11e6-8888-0242ac110002", time.time()
    statuses = [{"state": "TASK_RUNNING", "timestamp": now - 8}, {"state": state, "timestamp": now}]
    ended = {"id": name, "slave_id": "S", "state": state, "statuses": statuses}
    cluster = ClusterState.of({"frameworks": [{"id": "F", "completed_tasks": [ended]}]})

    def read_two_tasks(read: Callable[[], bool], *, seconds: float, **_: object) -> None:
        assert seconds == 20
        times = dict.fromkeys(("stagedAt", "startedAt"), datetime.now(UTC).isoformat())
        for task in (name, "web.next"):
            web.fake.apps["/web"]["tasks"][0] |= {"id": task, **times}
            read()

    web.has(WEB)
    monkeypatch.setattr(watch, "poll", read_two_tasks)
    monkeypatch.setattr(staying_up, "leader_state", lambda _: cluster)
    site = web.open("deploy", {"web": WEB}).site
    with Marathon.of(site) as marathon:
        outcome = watch.watch_apps(site, marathon, {"/web"})
    assert outcome.holds == holds
    assert (
        "watched them for 20 s" if holds else "/web does not stay up: a task ended with status 0 after 8 s"
    ) in outcome.text


def test_a_revert_does_not_carry_an_unfinished_scaling_to_an_earlier_release(web: OneApp) -> None:
    web.has({**WEB, "cmd": "serve 1"}, WEB, {**WEB, "instances": 2})
    web.fake.apps["/web"]["deployments"] = [{"id": "d1"}]
    with pytest.raises(StepFailed, match="an unfinished scaling from 1 to 2"):
        web.open("revert", {"web": WEB}, approve_all=True).change()


def test_a_task_that_is_lost_with_its_host_does_not_count(web: OneApp, monkeypatch: pytest.MonkeyPatch) -> None:
    web.has(WEB)
    fail_while_watched(web, monkeypatch, state="TASK_LOST")
    web.open("deploy", {"web": {**WEB, "cmd": "serve 3"}}, approve_all=True).change()
    assert web.recorded("check")[-1]["holds"]


def test_a_task_that_is_replaced_without_a_failure_does_not_count(web: OneApp, monkeypatch: pytest.MonkeyPatch) -> None:
    def read_without_and_with_it(read: Callable[[], bool], **_: float) -> None:
        app = web.fake.apps["/web"]
        for tasks in ([], app["tasks"]):
            app |= {"tasks": tasks, "tasksRunning": len(tasks)}
            read()

    web.has(WEB)
    fail_task(web.fake.apps["/web"], replaced=True)
    monkeypatch.setattr(watch, "poll", read_without_and_with_it)
    web.open("deploy", {"web": WEB}).change()
    last = web.recorded("check")[-1]
    assert (last["name"], last["holds"]) == ("the new tasks keep running", True)


def test_an_app_that_a_plan_for_some_hosts_skips_is_not_watched(web: OneApp, monkeypatch: pytest.MonkeyPatch) -> None:
    web.fake.versions["/web"] = {}
    operation = web.open("deploy", {"web": WEB})
    monkeypatch.setattr(own_apps.NamedHosts, "of_open_chapter", ("node1",))
    operation.change()
    assert [step["status"] for step in web.recorded("step")] == ["skipped"]


def test_an_app_that_is_deleted_while_watched_fails_the_run(web: OneApp, monkeypatch: pytest.MonkeyPatch) -> None:
    def read_without_the_app(read: Callable[[], bool], **_: float) -> None:
        del web.fake.apps["/web"]
        read()

    monkeypatch.setattr(watch, "poll", read_without_the_app)
    with pytest.raises(CheckFailed, match="Marathon no longer lists /web"):
        web.open("deploy", {"web": WEB}).change()


def test_the_state_of_an_app_between_two_failures_names_the_last_one(web: OneApp) -> None:
    web.has(WEB)
    operation = web.open("deploy", {"web": WEB}, "plan")
    assert "failed" not in operation.show_state().caption
    fail_task(web.fake.apps["/web"], replaced=True)
    when = web.fake.apps["/web"]["lastTaskFailure"]["timestamp"]
    assert operation.show_state().caption.endswith(f"; a task failed at {when}")


def test_an_unchanged_app_is_not_watched_for_an_old_failure(web: OneApp) -> None:
    web.has(WEB)
    fail_task(web.fake.apps["/web"], replaced=True, timestamp=VERSION)
    web.open("deploy", {"web": WEB}).change()
    assert "the new tasks keep running" not in [check["name"] for check in web.recorded("check")]


@pytest.mark.parametrize("failure", [{"version": "2015-01-01T00:00:00.000Z"}, {"timestamp": VERSION}])
def test_a_failure_of_the_former_definition_or_of_long_ago_does_not_count(
    web: OneApp, monkeypatch: pytest.MonkeyPatch, failure: dict[str, str]
) -> None:
    def read_without_a_task(read: Callable[[], bool], **_: float) -> None:
        fail_task(web.fake.apps["/web"], **failure)
        read()

    web.has(WEB)
    monkeypatch.setattr(watch, "poll", read_without_a_task)
    web.open("deploy", {"web": {**WEB, "cmd": "serve 3"}}, approve_all=True).change()
    last = web.recorded("check")[-1]
    assert (last["name"], last["holds"]) == ("the new tasks keep running", True)


def test_a_plan_fails_if_a_declared_dependency_does_not_run(web: OneApp) -> None:
    web.open("deploy", {"web": {**WEB, "dependencies": ["/db"]}, "db": WEB}, "plan").change()
    (step,) = web.recorded("step")
    assert step["status"] == "failed"
    assert "/web cannot start: Marathon has no app or group /db" in step["summary"]


@pytest.mark.parametrize("action", ["deploy", "revert", "retire"])
def test_mysql_is_left_to_its_chapter(web: OneApp, action: str) -> None:
    images = f"images: {{mysql: {{tag: 'mysql:5.7', file: m.tar, sha256: '{'0' * 64}'}}}}\n"
    with pytest.raises(ParameterError, match="only chapter 6 guards"):
        web.open(action, {}, more=images, app="mysql")


def test_revert_skips_scalings_keeps_the_instances_and_names_the_edit(web: OneApp) -> None:
    web.has({**WEB, "cmd": "serve 1"}, WEB, {**WEB, "instances": 3})
    web.open("revert", {"web": WEB}, approve_all=True).change()
    assert (web.fake.apps["/web"]["cmd"], web.fake.apps["/web"]["instances"]) == ("serve 1", 3)
    assert [entry["value"] for entry in web.recorded("chosen")] == [version(1)]
    line = web.file.read_text().splitlines().index('  "cmd": "serve 2",') + 1
    assert web.recorded("conclusion")[0]["commands"] == [f'{web.file}:{line}: set cmd: "serve 1"']
    assert "undoes this revert" in (shown := web.operation.finish()._repr_html_())
    assert f"{web.file}:{line}: set cmd" in shown


def test_revert_takes_the_version_of_its_plan(web: OneApp) -> None:
    web.has({**WEB, "cmd": "serve 0"}, {**WEB, "cmd": "serve 1"}, WEB)
    operation = web.open("revert", {}, approve_all=True)
    operation.choices = Choices({"version": version(1)})
    operation.change()
    assert web.fake.sent == [{"version": version(1)}]


def test_the_versions_of_an_undeclared_app_show_no_text_that_may_be_a_secret(web: OneApp) -> None:
    def having(secret: str) -> Json:
        return {**WEB, "cmd": secret, "labels": {"UP": secret}, "env": {"DSN": secret}, "fetch": [{"uri": secret}]}

    web.has(having("Winter2025"), having("Winter2026"))
    operation = web.open("revert", {}, "plan")
    shown = operation.show_versions().cells.to_json()
    operation.change()
    assert "labels.UP changed" in shown
    assert "Winter" not in shown + (operation.directory / journal.NAME).read_text()


def test_revert_keeps_the_present_secret_and_records_no_former_one(web: OneApp) -> None:
    former = {**WEB, "cmd": "serve 1", "env": {"SEED": "1111-2222", "GONE": "former-value"}}
    web.has(former, {**WEB, "env": {"SEED": "1111-3333"}})
    operation = web.open("revert", {"web": {**WEB, "env": {"SEED": {"secret": "env:NOT_SET"}}}}, approve_all=True)
    shown = operation.show_versions().cells.to_json()
    operation.change()
    assert web.fake.apps["/web"]["env"] == {"SEED": "1111-3333", "GONE": "former-value"}
    shown += (operation.directory / journal.NAME).read_text()
    assert "env.SEED" in shown
    assert [text for text in ("1111-", "former-value") if text in shown] == []


@pytest.mark.parametrize(
    ("versions", "arguments", "error", "message"),
    [
        ([WEB, {**WEB, "instances": 2}], {}, StepFailed, "no earlier definition"),
        ([WEB], {"version": version(7)}, StepFailed, "has no version"),
        ([{**WEB, "mem": 8}, WEB], {}, GateRefused, "change-app"),
        ([with_volume(hostPath="/srv/a"), with_volume(hostPath="/srv/b")], {}, GateRefused, "move-app-data"),
        ([{**WEB, "constraints": [["hostname", "CLUSTER", "gone"]]}, WEB], {}, StepFailed, "not a registered slave"),
        ([WEB, {**WEB, "user": "shop", "instances": 2}], {}, StepFailed, "an update cannot remove user"),
    ],
)
def test_revert_is_refused(web: OneApp, versions: list[Json], arguments: Json, error: Any, message: str) -> None:
    web.has(*versions)
    with pytest.raises(error, match=message):
        web.open("revert", {}, **arguments).change()
    assert web.fake.sent == []


@pytest.mark.parametrize(
    ("volume", "fate"),
    [({"hostPath": "/srv/a"}, "data in /srv/a stays on node1"), ({"persistent": {"size": 1}}, "volume d is lost")],
)
def test_retire_names_the_fate_of_the_data_at_its_gate(web: OneApp, volume: Json, fate: str) -> None:
    web.has(with_volume(**volume))
    web.open("retire", {}, more="backups: {exclude: [/web]}\n", approve_all=True).change()
    (gate,), (conclusion,) = web.recorded("gate"), web.recorded("conclusion")
    assert (web.fake.apps, gate["name"]) == ({}, "delete-app")
    assert fate in gate["question"]
    assert fate in conclusion["verdict"]
    assert "Remove /web from backups.exclude" in conclusion["verdict"]


@pytest.mark.parametrize(
    "user", [{"dependencies": ["/web"]}, {"container": {"docker": {"image": "127.0.0.1:5000/shop:1"}}}]
)
def test_retire_refuses_an_app_that_another_needs(web: OneApp, user: Json) -> None:
    web.has({**WEB, "env": {"REGISTRY_HTTP_ADDR": ":5000"}})
    web.fake.put({"id": "user", **WEB, **user})
    with pytest.raises(StepFailed, match="needed by /user"):
        web.open("retire", {}, approve_all=True).change()
    assert "/web" in web.fake.apps


GOOD, CRASHING = {**WEB, "cmd": "serve 1"}, {**WEB, "cmd": "sevre"}


def test_the_state_and_the_versions_are_read_again_after_the_change(web: OneApp) -> None:
    web.fake.versions["/web"] = {}
    operation = web.open("deploy", {"web": WEB})
    assert operation.show_state().caption == "Marathon has no app /web"
    assert operation.show_versions().caption == "/web: 0 versions before the change"
    operation.change()
    web.has(WEB)
    assert operation.show_new_state().caption.startswith("/web: running")
    assert operation.show_new_versions().caption == "/web: 1 version now"


@pytest.mark.parametrize(("state", "note"), [("TASK_FAILED", "a task failed"), ("TASK_LOST", "")])
def test_versions_show_their_values_and_marks(web: OneApp, state: str, note: str) -> None:
    web.has(GOOD, CRASHING, GOOD)
    fail_task(web.fake.apps["/web"], replaced=True, version=version(2), state=state, timestamp=version(2))
    operation = web.open("deploy", {"web": GOOD}, "plan")
    cells = operation.show_versions().cells
    assert list(cells["note"]) == ["current", note, ""]
    assert list(cells["changes"])[:2] == ['cmd: "sevre" -> "serve 1"', 'cmd: "serve 1" -> "sevre"']
    operation.change()
    assert web.recorded("conclusion")[0]["lines"][0].startswith(f"version {version(3)} (current): cmd")


def test_the_versions_of_a_declared_secret_command_are_hidden(web: OneApp) -> None:
    web.has({**WEB, "cmd": "serve Winter2025"}, {**WEB, "cmd": "serve Winter2026"})
    operation = web.open("revert", {"web": {**WEB, "cmd": {"secret": "env:NOT_SET"}}}, "plan")
    assert operation.show_versions().cells["changes"][0] == "cmd changed"


@pytest.mark.parametrize("older", [[], [WEB]])
def test_a_second_revert_changes_nothing(web: OneApp, older: list[Json]) -> None:
    web.has(*older, GOOD, CRASHING, GOOD)
    web.open("revert", {"web": CRASHING}, approve_all=True).change()
    assert web.fake.sent == []
    assert f"already returned to the version {version(len(older) + 1)}" in web.recorded("conclusion")[0]["verdict"]


@pytest.mark.parametrize(
    ("versions", "failed", "chosen"),
    [
        ([GOOD, CRASHING, GOOD], 2, 1),
        ([GOOD, CRASHING, {**GOOD, "instances": 2}], 2, 1),
        ([GOOD, CRASHING, GOOD, CRASHING], 2, 3),  # the next apply has undone the revert
        ([CRASHING, GOOD, CRASHING], 3, 2),
        ([GOOD, WEB], 1, 1),
    ],
)
def test_the_default_version_of_a_revert(web: OneApp, versions: list[Json], failed: int, chosen: int) -> None:
    web.has(*versions)
    fail_task(web.fake.apps["/web"], replaced=True, version=version(failed), timestamp=version(failed))
    web.open("revert", {}, "plan").change()
    assert [entry["value"] for entry in web.recorded("chosen")] == [version(chosen)]
    assert ("has failed before" in web.recorded("conclusion")[0]["verdict"]) == (failed == chosen)
