"""Steps for APIs: the same life as steps on hosts, with one recorded result."""

import pytest

from runbook import events
from runbook.engine.change import Change
from runbook.engine.gates.approval import Approval
from runbook.engine.modes import Mode
from runbook.errors import ApplyFailed, EndpointUnreachable, GateRefused, StepFailed
from runbook.steps.api import run
from tests.support.models.api_step import Service, Value


def statuses(emitted: list[events.Event]) -> list[tuple[str, str, str]]:
    return [(event["host"], event["status"], event["summary"]) for event in emitted if event["event"] == "step"]


@pytest.mark.parametrize(
    ("mode", "value", "status", "after"),
    [
        (Mode.PLAN, "old", "would change", "old"),
        (Mode.VERIFY, "old", "would change", "old"),
        (Mode.APPLY, "old", "changed", "new"),
        (Mode.APPLY, "new", "ok", "new"),
    ],
)
def test_only_apply_changes_the_service(
    emitted: list[events.Event], mode: Mode, value: str, status: str, after: str
) -> None:
    service = Service(value)
    (result,) = run(Value("new"), service, mode, Approval())
    assert (result.status.value, service.value) == (status, after)
    assert [entry[:2] for entry in statuses(emitted)] == [("service", status)]


def test_a_refused_gate_leaves_the_service_alone(emitted: list[events.Event]) -> None:
    service = Service()
    with pytest.raises(GateRefused) as refused:
        run(Value("new", gate="replace-value"), service, Mode.APPLY, Approval())
    assert service.value == "old"
    assert refused.value.result is not None
    assert statuses(emitted) == [("service", "skipped", "gate 'replace-value' was not approved")]


def test_a_plan_fails_if_the_service_would_refuse_the_change(emitted: list[events.Event]) -> None:
    class Refused(Value):
        def validate(self, state: str) -> None:
            raise StepFailed(f"{state} cannot be replaced")

    with pytest.raises(StepFailed, match="old cannot be replaced"):
        run(Refused("new"), Service(), Mode.PLAN, Approval())
    (drift,) = run(Refused("new"), Service(), Mode.VERIFY, Approval())
    assert [status for _, status, _ in statuses(emitted)] == ["failed", drift.status] == ["failed", "would change"]


def test_a_change_that_differs_from_the_approved_one_is_not_made() -> None:
    service = Service(drift={1: "another"})  # between the question and the answer
    with pytest.raises(StepFailed, match="changed while waiting for approval"):
        run(Value("new", gate="replace-value"), service, Mode.APPLY, Approval(yes=True))
    assert service.value == "another"


def test_a_change_counts_only_if_the_service_shows_it(emitted: list[events.Event]) -> None:
    with pytest.raises(StepFailed, match="this difference remains"):
        run(Value("new"), Service(stuck=True), Mode.APPLY, Approval())
    assert statuses(emitted)[0][1] == "failed"


def test_the_error_about_a_remaining_difference_shows_no_secret() -> None:
    with pytest.raises(StepFailed, match=r"serve --password \*\*\*"):
        run(Value("serve --password medlar7"), Service(stuck=True), Mode.APPLY, Approval())


def test_a_plan_foresees_changes_before_the_service_runs(emitted: list[events.Event]) -> None:
    (result,) = run(Value("new"), Service(silent=True), Mode.PLAN, Approval())
    assert (result.status.value, result.summary) == ("would change", "create, once service answers")


def test_verify_records_a_service_that_does_not_answer_and_continues(emitted: list[events.Event]) -> None:
    (result,) = run(Value("new"), Service(silent=True), Mode.VERIFY, Approval())
    assert result.status.value == "unreachable"
    with pytest.raises(EndpointUnreachable):
        run(Value("new"), Service(silent=True), Mode.APPLY, Approval())


def test_an_apply_failed_carries_the_recorded_result() -> None:
    class Failing(Value):
        def verify(self, client: Service, change: Change | None, applied: object) -> None:
            raise ApplyFailed("the deployment timed out")

    with pytest.raises(ApplyFailed) as failed:
        run(Failing("new"), Service(), Mode.APPLY, Approval())
    assert [result.status.value for result in failed.value.result] == ["failed"]  # type: ignore[attr-defined]
