"""Apps as steps in every mode, and the deployments that they follow."""

from collections.abc import Iterator
from typing import Any

import pytest

from runbook import events
from runbook.engine import outcomes
from runbook.engine.gates.approval import Approval
from runbook.engine.modes import Mode, Status
from runbook.engine.outcomes import Outcome
from runbook.engine.results import ApplyResult
from runbook.engine.typed_events import StepEvent
from runbook.errors import (
    AppInvalid,
    AppLocked,
    ApplyFailed,
    DeploymentFailed,
    EndpointUnreachable,
    GateRefused,
    NoLeader,
    NotFound,
    SecretError,
    ServiceError,
)
from runbook.services.marathon.apps import deployments
from runbook.services.marathon.apps.deployments import AbsentApp, DeployedApp, Progress, ScaledApp, follow
from runbook.services.marathon.client import AppChange, Marathon
from runbook.site import ApprovalParameters, Site
from runbook.views.findings import Findings
from tests.support.doubles.marathon import FakeMarathon, marathon_site, site_of
from tests.support.samples.capacity import capacity_of
from tests.support.samples.marathon_answers import VERSION, in_11, task

Json = dict[str, Any]
HELLO: Json = {"id": "hello", "cmd": "sleep 1", "cpus": 0.1, "mem": 16, "instances": 1}
SECRET = "correct-horse-battery"
YES, NO = Approval(yes=True), Approval()


@pytest.fixture
def recorded() -> Iterator[list[Json]]:
    """The events of the test."""
    found: list[Json] = []
    unsubscribe = events.subscribe(found.append)
    yield found
    unsubscribe()


@pytest.fixture
def marathon() -> Iterator[tuple[Site, FakeMarathon]]:
    with marathon_site() as site_and_fake:
        yield site_and_fake


def without_marathon() -> Site:
    """Return a site whose Marathon does not run: nothing listens at port 5."""
    return site_of(5)


def row(result: object) -> tuple[Status, str, str]:
    assert isinstance(result, ApplyResult)
    (only,) = result
    assert only.host == "marathon"
    return only.status, only.summary, only.diff


def texts(recorded: list[Json], event: str, field: str) -> list[str]:
    return [item[field] for item in recorded if item["event"] == event]


CREATED = '+cmd: "sleep 1"\n+cpus: 0.1\n+mem: 16\n+instances: 1\n'


@pytest.mark.parametrize(
    ("mode", "status", "outcome"),
    [
        (Mode.PLAN, Status.WOULD_CHANGE, Outcome.WOULD_CHANGE),
        (Mode.VERIFY, Status.WOULD_CHANGE, Outcome.DRIFT),
        (Mode.APPLY, Status.CHANGED, Outcome.CHANGED),
    ],
)
def test_only_apply_creates_a_missing_app(
    marathon: tuple[Site, FakeMarathon], recorded: list[Json], mode: Mode, status: Status, outcome: Outcome
) -> None:
    site, fake = marathon
    assert row(DeployedApp(site, HELLO).run(mode)) == (status, "create", CREATED)
    assert ("/hello" in fake.apps) == (mode is Mode.APPLY)
    (step,) = (event for event in recorded if event["event"] == "step")
    assert (step["host"], step["step"]) == ("marathon", "app /hello")
    assert outcomes.of_event(StepEvent.of(step), mode) is outcome


@pytest.mark.parametrize("mode", list(Mode))
def test_an_equal_app_is_not_changed(marathon: tuple[Site, FakeMarathon], mode: Mode) -> None:
    site, fake = marathon
    fake.put(HELLO)
    assert row(DeployedApp(site, HELLO).run(mode)) == (Status.OK, "", "")
    assert {line.partition(" ")[0] for line in fake.asked} == {"GET"}


def test_differences_are_shown_by_field_and_removed(marathon: tuple[Site, FakeMarathon]) -> None:
    site, fake = marathon
    fake.put({**HELLO, "mem": 32, "labels": {"old": "yes"}})
    step, diff = DeployedApp(site, HELLO), '-labels.old: "yes"\n-mem: 32\n+mem: 16\n'
    assert row(step.run(Mode.PLAN)) == (Status.WOULD_CHANGE, "change labels.old, mem", diff)
    assert row(step.run(Mode.APPLY)) == (Status.CHANGED, "change labels.old, mem", diff)
    assert "PUT /v2/apps/hello?force=false" in fake.asked
    assert row(step.run(Mode.APPLY))[0] is Status.OK


def test_a_plan_fails_if_marathon_cannot_remove_a_field(marathon: tuple[Site, FakeMarathon]) -> None:
    site, fake = marathon
    fake.put({**HELLO, "user": "nobody"})
    for mode in (Mode.PLAN, Mode.APPLY):
        with pytest.raises(AppInvalid, match="/hello: an update cannot remove user"):
            DeployedApp(site, HELLO).run(mode)
    drift = row(DeployedApp(site, HELLO).run(Mode.VERIFY))
    assert drift[:2] == (Status.WOULD_CHANGE, 'user: "nobody" -> nothing')
    assert all(line.startswith("GET") for line in fake.asked)


def test_an_app_may_keep_its_number_of_instances(marathon: tuple[Site, FakeMarathon]) -> None:
    site, fake = marathon
    fake.put({**HELLO, "instances": 4})
    assert row(DeployedApp(site, HELLO).run(Mode.PLAN))[1] == "instances: 4 -> 1"
    assert row(DeployedApp(site, HELLO, keep_instances=True).run(Mode.APPLY))[0] is Status.OK
    changed = DeployedApp(site, {**HELLO, "mem": 32}, keep_instances=True).run(Mode.APPLY)
    assert row(changed)[1] == "mem: 16 -> 32"
    assert (fake.apps["/hello"]["instances"], fake.apps["/hello"]["mem"]) == (4, 32)


def test_secrets_reach_marathon_and_nothing_else(
    marathon: tuple[Site, FakeMarathon], recorded: list[Json], monkeypatch: pytest.MonkeyPatch
) -> None:
    site, fake = marathon
    monkeypatch.setenv("RUNBOOK_TEST_SECRET", SECRET)
    step = DeployedApp(site, {**HELLO, "env": {"PASSWORD": {"secret": "env:RUNBOOK_TEST_SECRET"}, "PLAIN": "1"}})
    fake.put({**HELLO, "env": {"PASSWORD": "the-one-before", "GONE": "was-one-too"}})
    results = [step.run(mode) for mode in (Mode.PLAN, Mode.APPLY)]
    assert fake.apps["/hello"]["env"] == {"PASSWORD": SECRET, "PLAIN": "1"}
    first, second = texts(recorded, "note", "text")
    assert first == second
    assert first.startswith("app /hello: env PASSWORD contains a secret that is readable in Marathon's API")
    _, summary, diff = row(results[1])
    assert summary == "change env.GONE, env.PASSWORD, env.PLAIN"
    assert diff == '-env.GONE: ***\n-env.PASSWORD: ***\n+env.PASSWORD: ***\n+env.PLAIN: "1"\n'
    for secret in (SECRET, "the-one-before", "was-one-too"):
        assert secret not in f"{recorded}{results}"
    del fake.apps["/hello"]
    assert '+env.PASSWORD: {"secret": "env:RUNBOOK_TEST_SECRET"}\n' in row(step.run(Mode.APPLY))[2]


def test_secrets_of_marathon_itself_need_no_note(marathon: tuple[Site, FakeMarathon], recorded: list[Json]) -> None:
    site, fake = marathon
    app = {**HELLO, "env": {"OWN": {"secret": "own"}}, "secrets": {"own": {"source": "/own"}}}
    fake.info["version"] = "1.4.13"
    DeployedApp(site, app).run(Mode.APPLY)
    assert fake.apps["/hello"]["env"] == app["env"]
    assert texts(recorded, "note", "text") == []


def test_an_unresolvable_secret_is_refused_before_marathon_is_asked(marathon: tuple[Site, FakeMarathon]) -> None:
    site, fake = marathon
    with pytest.raises(SecretError, match="RUNBOOK_NO_SUCH"):
        DeployedApp(site, {**HELLO, "env": {"A": {"secret": "env:RUNBOOK_NO_SUCH"}}})
    assert fake.asked == []


def test_fields_that_marathon_drops_are_noted_and_not_compared(
    marathon: tuple[Site, FakeMarathon], recorded: list[Json]
) -> None:
    """examples/Docker.json of Marathon has `forcePullImage` one level too high: every run would change the app."""
    site, fake = marathon
    container = {"type": "DOCKER", "docker": {"image": "ubuntu:1"}, "volumes": []}
    app = {**HELLO, "container": {**container, "forcePullImage": False}}
    fake.put({**HELLO, "container": container})
    for mode in Mode:
        recorded.clear()
        assert row(DeployedApp(site, app).run(mode)) == (Status.OK, "", "")
        (note,) = texts(recorded, "note", "text")
        assert note.startswith("app /hello: this version of Marathon ignores container.forcePullImage")
    assert row(DeployedApp(site, {**app, "mem": 32}).run(Mode.PLAN))[1] == "mem: 16 -> 32"
    fake.apps.clear()
    recorded.clear()
    assert row(DeployedApp(site, app).run(Mode.APPLY))[0] is Status.CHANGED
    assert len(texts(recorded, "note", "text")) == 1


def test_a_lock_is_reported_and_only_overridden_by_force(marathon: tuple[Site, FakeMarathon]) -> None:
    site, fake = marathon
    fake.put({**HELLO, "mem": 32})
    fake.locked = True
    for force in (False, True):
        with pytest.raises(AppLocked, match="97c136bf"):
            DeployedApp(site, HELLO, force=force).run(Mode.APPLY)
    changes = [line for line in fake.asked if line.startswith("PUT")]
    assert changes == ["PUT /v2/apps/hello?force=false", "PUT /v2/apps/hello?force=true"]


def test_a_deployment_that_does_not_end_fails_its_step(
    marathon: tuple[Site, FakeMarathon], recorded: list[Json]
) -> None:
    site, fake = marathon
    fake.runs = False
    with pytest.raises(ApplyFailed, match="the deployment of /hello did not end within 0 s") as failed:
        DeployedApp(site, HELLO, deadline=0).run(Mode.APPLY)
    status, summary, _ = row(failed.value.result)
    assert status is Status.FAILED
    assert summary.startswith("the deployment of /hello did not end")
    assert texts(recorded, "step", "status") == ["failed"]


def test_an_election_is_awaited_and_progress_is_reported(
    marathon: tuple[Site, FakeMarathon], recorded: list[Json], monkeypatch: pytest.MonkeyPatch
) -> None:
    site, fake = marathon
    monkeypatch.setattr(deployments, "INTERVAL", 0.01)
    fake.elections = 1
    assert DeployedApp(site, {**HELLO, "instances": 2}).run(Mode.APPLY).changed
    first, last = (event for event in recorded if event["event"] == "progress")
    assert first["step"] == "app /hello: waiting for a leader"
    assert last["step"] == "app /hello: done: 2 of 2 running"
    assert (last["host"], last["done"], last["total"]) == ("marathon", 2, 2)


@pytest.mark.parametrize(
    ("step", "summary", "diff"),
    [
        (DeployedApp(without_marathon(), HELLO), "create, once marathon answers", CREATED),
        (
            ScaledApp(without_marathon(), "hello", 4),
            "instances: nothing -> 4, once marathon answers",
            "+instances: 4\n",
        ),
        (AbsentApp(without_marathon(), "hello"), "delete, once marathon answers", "-/hello\n"),
    ],
    ids=["deploy", "scale", "delete"],
)
def test_without_marathon_a_plan_foresees_the_change_and_apply_fails(
    recorded: list[Json], step: DeployedApp | ScaledApp | AbsentApp, summary: str, diff: str
) -> None:
    assert row(step.run(Mode.PLAN)) == (Status.WOULD_CHANGE, summary, diff)
    status, message, _ = row(step.run(Mode.VERIFY))
    assert status is Status.UNREACHABLE
    assert "marathon on node1" in message
    with pytest.raises(EndpointUnreachable):
        step.run(Mode.APPLY, YES)
    assert texts(recorded, "step", "status") == ["would change", "unreachable", "unreachable"]
    assert [event.get("uncertain") for event in recorded if event["event"] == "step"] == [True, None, None]


def test_an_existing_app_is_scaled(marathon: tuple[Site, FakeMarathon]) -> None:
    site, fake = marathon
    step = ScaledApp(site, "hello", 4)
    missing = (Status.WOULD_CHANGE, "instances: nothing -> 4", "+instances: 4\n")
    assert row(step.run(Mode.PLAN)) == row(step.run(Mode.VERIFY)) == missing
    with pytest.raises(NotFound):
        step.run(Mode.APPLY)
    fake.put(HELLO)
    assert row(step.run(Mode.PLAN))[2] == "-instances: 1\n+instances: 4\n"
    assert row(step.run(Mode.APPLY))[0] is Status.CHANGED
    assert row(step.run(Mode.APPLY))[0] is Status.OK


def test_an_app_is_deleted_only_behind_its_gate(marathon: tuple[Site, FakeMarathon]) -> None:
    site, fake = marathon
    step = AbsentApp(site, "hello")
    assert row(step.run(Mode.APPLY, NO))[0] is Status.OK, "a missing app needs no approval"
    fake.put(HELLO)
    assert row(step.run(Mode.VERIFY, NO))[0] is Status.WOULD_CHANGE
    with pytest.raises(GateRefused, match="delete /hello and end its 1 task") as refused:
        step.run(Mode.APPLY, NO)
    assert row(refused.value.result) == (Status.SKIPPED, "gate 'delete-app' was not approved", "")
    approved = Approval(approvals=(ApprovalParameters(gate="delete-app"),))
    assert row(step.run(Mode.APPLY, approved)) == (Status.CHANGED, "delete", "-/hello\n")
    assert [line for line in fake.asked if line.startswith("DELETE")] == ["DELETE /v2/apps/hello?force=false"]


def test_the_gate_names_the_deployments_that_a_forced_deletion_cancels(marathon: tuple[Site, FakeMarathon]) -> None:
    site, fake = marathon
    fake.put(HELLO)
    fake.apps["/hello"]["deployments"] = [{"id": "d7"}]
    with pytest.raises(GateRefused, match="end its 1 task; cancel its deployment d7"):
        AbsentApp(site, "hello", force=True).run(Mode.APPLY)
    with pytest.raises(GateRefused) as refused:
        AbsentApp(site, "hello").run(Mode.APPLY)
    assert "cancel" not in refused.value.message


# following a deployment

PAIR: Json = {"id": "hello", "cmd": "sleep 1", "cpus": 0.5, "mem": 256, "instances": 2}
CREATION = AppChange("/hello", "created", "d1", VERSION)
LATER = "2016-05-31T08:00:00.000Z"
EARLIER = "2016-05-31T07:00:00.000Z"


def waiting(count: int, delay: int = 0) -> list[Json]:
    return [{"app": in_11(PAIR), "count": count, "delay": {"timeLeftSeconds": delay, "overdue": not delay}}]


def deployment(step: int = 2, action: str = "ScaleApplication") -> Json:
    actions = [{"action": action, "app": "/hello"}]
    steps = [[{"action": "StartApplication", "app": "/hello"}], actions]
    progress = {"steps": steps, "currentActions": actions, "currentStep": step, "totalSteps": 2}
    return {"id": "d1", "version": VERSION, "affectedApps": ["/hello"], **progress}


class Scripted(Marathon):
    """A Marathon that answers from a list of moments, one for each look; the last one stays."""

    def __init__(self, *moments: Json | ServiceError) -> None:
        super().__init__({"m0": "http://127.0.0.1:1"})
        self.moments = list(moments)
        self.now: Json = {}

    def deployments(self) -> list[Json]:
        moment = self.moments.pop(0) if len(self.moments) > 1 else self.moments[0]
        if isinstance(moment, ServiceError):
            raise moment
        self.now = moment
        return list(moment.get("deployments", ()))

    def find(self, name: str) -> Json | None:
        return self.now.get("app")

    def queue(self) -> list[Json]:
        return list(self.now.get("queue", ()))

    def tasks(self, name: str | None = None) -> list[Json]:
        return list(self.now.get("tasks", ()))


def followed(*moments: Json | ServiceError, change: AppChange = CREATION, **more: Any) -> list[str]:
    """Follow a change until it is done; return the progress that was reported."""
    reported: list[Progress] = []
    last = follow(Scripted(*moments), change, report=reported.append, **{"deadline": 5, "interval": 0.001, **more})
    assert last.done
    return [str(progress) for progress in reported]


def test_progress_is_reported_when_it_changes() -> None:
    staging = task(2, startedAt=None)
    assert followed(
        {"deployments": [deployment(1, "StartApplication")], "app": in_11(PAIR)},
        {"deployments": [deployment()], "app": in_11(PAIR), "queue": waiting(2, delay=7)},
        {"deployments": [deployment()], "app": in_11(PAIR), "queue": waiting(2, delay=6)},
        {"deployments": [deployment()], "app": in_11(PAIR, tasks=[task(1), staging])},
        {"app": in_11(PAIR, tasks=[task(1), task(2)])},
    ) == [
        "step 1/2 StartApplication: 0 of 2 running",
        "step 2/2 ScaleApplication: 0 of 2 running, 2 waiting, next attempt in 7 s",
        "step 2/2 ScaleApplication: 1 of 2 running, 1 staging",
        "done: 2 of 2 running",
    ]


def test_a_restart_by_others_counts_the_tasks_before_it_as_old() -> None:
    """It renews `version` and `lastScalingAt`; `lastConfigChangeAt` stays (GroupVersioningUtil.scala)."""
    restart = {**deployment(1, "RestartApplication"), "version": LATER, "totalSteps": 1}
    old, new = task(0), [task(number, version=LATER) for number in (1, 2)]

    def app(*tasks: Json) -> Json:
        info = {"lastScalingAt": LATER, "lastConfigChangeAt": VERSION}
        return in_11(PAIR, version=LATER, versionInfo=info, tasks=list(tasks))

    assert followed(
        {"deployments": [restart], "app": app(old, old)},
        {"deployments": [restart], "app": app(old, new[0])},
        {"app": app(*new)},
        change=AppChange("/hello", "unchanged", "d1", LATER),
    ) == [
        "step 1/1 RestartApplication: 0 of 2 running, 2 of earlier versions",
        "step 1/1 RestartApplication: 1 of 2 running, 1 of earlier versions",
        "done: 2 of 2 running",
    ]


def test_scaling_keeps_the_tasks_before_it() -> None:
    info = {"lastScalingAt": LATER, "lastConfigChangeAt": VERSION}
    app = in_11(PAIR, version=LATER, versionInfo=info, tasks=[task(0), task(1, version=LATER)])
    assert followed({"app": app}, change=AppChange("/hello", "changed", "d1", LATER)) == ["done: 2 of 2 running"]


def test_an_upgrade_counts_old_tasks_and_health() -> None:
    app = {**PAIR, "healthChecks": [{"protocol": "TCP"}]}
    alive, not_yet = [{"alive": True}], [{"alive": False, "lastFailureCause": "refused"}]
    old = task(0, version=EARLIER, healthCheckResults=alive)
    upgrade = deployment(2, "RestartApplication")
    assert followed(
        {"deployments": [upgrade], "app": in_11(app, tasks=[old, old, task(1, healthCheckResults=not_yet)])},
        {"deployments": [upgrade], "app": in_11(app, tasks=[old, task(1, healthCheckResults=alive)])},
        {"app": in_11(app, tasks=[task(n, healthCheckResults=alive) for n in (1, 2)])},
        change=AppChange("/hello", "changed", "d1", VERSION),
    ) == [
        "step 2/2 RestartApplication: 1 of 2 running, 0 healthy, 2 of earlier versions",
        "step 2/2 RestartApplication: 1 of 2 running, 1 healthy, 1 of earlier versions",
        "done: 2 of 2 running, 2 healthy",
    ]


def test_a_deletion_is_done_when_the_last_task_has_ended() -> None:
    stopping = deployment(1, "StopApplication")
    assert followed(
        {"deployments": [stopping], "tasks": [task(1), task(2), task(3, app="/other")]},
        {"deployments": [stopping], "tasks": [task(2)]},
        {"tasks": [task(3, app="/other")]},
        change=AppChange("/hello", "deleted", "d1", VERSION),
    ) == ["step 1/2 StopApplication: 2 tasks left", "step 1/2 StopApplication: 1 task left", "done: 0 tasks left"]


def test_errors_during_an_election_are_tolerated() -> None:
    assert followed(
        {"deployments": [deployment()], "app": in_11(PAIR, tasks=[task(1)])},
        NoLeader("there is no leader"),
        NoLeader("there is no leader"),
        {"app": in_11(PAIR, tasks=[task(1), task(2)])},
    ) == ["step 2/2 ScaleApplication: 1 of 2 running", "done: 2 of 2 running"]
    with pytest.raises(DeploymentFailed, match="there is no leader"):
        followed(NoLeader("there is no leader"), deadline=0)


def test_a_task_that_ends_just_after_the_deployment_is_awaited() -> None:
    reported = followed(
        {"deployments": [deployment()], "app": in_11(PAIR, tasks=[task(1)])},
        {"app": in_11(PAIR, tasks=[task(1)]), "queue": waiting(1, delay=1)},
        {"app": in_11(PAIR, tasks=[task(1), task(3)])},
    )
    assert reported[-1] == "done: 2 of 2 running"


def not_running(number: int, state: str) -> Json:
    """Return an inactive task as 1.4 and later answer it: without times, ports and version (`Formats.scala`)."""
    gone = task(number, state=state)
    return {name: value for name, value in gone.items() if name not in ("startedAt", "stagedAt", "ports", "version")}


@pytest.mark.parametrize(
    "lost",
    [
        task(1, state="TASK_LOST"),  # kept for up to a day by 1.1.2 to 1.3 (its issue 4232)
        not_running(1, "TASK_UNREACHABLE"),
    ],
)
def test_a_task_that_was_lost_with_its_host_is_no_instance(lost: Json) -> None:
    assert followed({"app": in_11(PAIR, tasks=[lost, task(2), task(3)])}) == ["done: 2 of 2 running"]


def test_a_failed_deployment_is_explained_by_marathon_and_mesos() -> None:
    moment = {"deployments": [deployment()], "app": in_11(PAIR), "queue": waiting(2)}
    resources = {"cpus": 2.0, "mem": 1024.0, "disk": 1.0, "ports": "[1-9]"}
    names = {"id": "S", "hostname": "node1", "pid": "slave(1)@192.0.2.1:5051"}
    slave = names | {"active": True, "resources": resources, "used_resources": {"cpus": 1.8, "mem": 24.0}}
    full = capacity_of({"slaves": [slave]})
    with pytest.raises(DeploymentFailed) as failed:
        followed(moment, deadline=0, slaves=lambda: full)
    message = str(failed.value)
    assert "the deployment of /hello did not end within 0 s: step 2/2 ScaleApplication: 0 of 2 running" in message
    assert "node1: an instance does not fit: cpus: 0.5 needed, 0.2 of 2 free" in repr(failed.value.result)
    assert isinstance(failed.value.result, Findings)
    assert failed.value.hint


def test_findings_of_marathon_are_shown_although_mesos_does_not_answer() -> None:
    def fail() -> None:
        raise NoLeader("no master leads")

    failure = {"timestamp": LATER, "state": "TASK_FAILED", "message": "Command exited with status 3"}
    app = in_11(PAIR, lastTaskFailure={**failure, "host": "node2", "taskId": "hello.9"})
    with pytest.raises(DeploymentFailed, match="did not end") as failed:
        followed({"deployments": [deployment()], "app": app, "queue": waiting(2)}, deadline=0, slaves=fail)
    assert [finding.cause for finding in failed.value.result] == ["tasks fail", "Mesos does not answer"]


@pytest.mark.parametrize(
    ("app", "reason"),
    [
        (None, "the app does not exist: it was deleted, or its deployment rolled back"),
        (in_11(PAIR, version=LATER), f"someone else changed the app at {LATER}, after {VERSION}"),
    ],
)
def test_a_deployment_that_ended_otherwise_is_not_awaited(app: Json | None, reason: str) -> None:
    with pytest.raises(DeploymentFailed, match="ended without the desired result") as failed:
        followed({"deployments": [deployment()], "app": in_11(PAIR)}, {"app": app}, deadline=60)
    assert reason in str(failed.value)


def test_the_change_of_an_app_belongs_to_the_history_of_its_hosts(marathon: tuple[Site, FakeMarathon]) -> None:
    site, _ = marathon
    (created,) = DeployedApp(site, HELLO).run(Mode.APPLY)
    (deleted,) = AbsentApp(site, "hello").run(Mode.APPLY, YES)
    assert created.machines == deleted.machines == ("node1",)
