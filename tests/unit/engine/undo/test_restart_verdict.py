"""The rules by which a restart counts as failed, without any host."""

from dataclasses import replace
from typing import Any

import pytest

from runbook.engine.restartable import DaemonReading
from runbook.engine.undo.life_cycle import OpenRestart
from runbook.engine.undo.restart_verdict import (
    FailureCriterion,
    RestartEvidence,
    RestartVerdict,
    choose_criterion,
    copy_as_failed,
    judge_restart,
)

RESTART = OpenRestart("service x", DaemonReading("old", ("/etc/x",)), was_well=True)
FIRST_START = OpenRestart("service x", DaemonReading("", ("/etc/x",)))


def seen(instance: str, *flags: str) -> RestartEvidence:
    given: dict[str, Any] = dict.fromkeys(flags, True)
    return replace(RestartEvidence(instance, False, False, False, False), **given)


@pytest.mark.parametrize(
    ("restart", "evidence", "criterion"),
    [
        (RESTART, seen("new"), FailureCriterion.NEVER),
        (RESTART, seen("old", "has_failed_script"), FailureCriterion.ALWAYS),
        (RESTART, seen("old", "has_failed_wait"), FailureCriterion.NEVER),
        (RESTART, seen(""), FailureCriterion.ALWAYS),
        (RESTART, seen("", "is_refused"), FailureCriterion.ALWAYS),
        (replace(RESTART, has_begun=False), seen("", "is_refused"), FailureCriterion.NEVER),
        (RESTART, seen("new", "has_failed_wait"), FailureCriterion.IF_UNHEALTHY),
        (RESTART, seen("new", "has_failed_step"), FailureCriterion.IF_STILL_UNHEALTHY_AFTER_WAIT),
        (replace(RESTART, has_begun=False), seen(""), FailureCriterion.ALWAYS),
        (RESTART, seen("old", "has_failed_step"), FailureCriterion.NEVER),
        (RESTART, seen("new", "is_foreign"), FailureCriterion.NEVER),
        (FIRST_START, seen(""), FailureCriterion.NEVER),
        (FIRST_START, seen("", "has_failed_wait"), FailureCriterion.ALWAYS),
        (FIRST_START, seen("new", "has_failed_step"), FailureCriterion.NEVER),
        (RESTART, seen("", "is_foreign"), FailureCriterion.NEVER),
        (RESTART, seen("", "is_foreign", "has_failed_wait"), FailureCriterion.UNLESS_OUTAGE),
        (RESTART, seen("new", "is_foreign", "has_failed_script"), FailureCriterion.UNLESS_OUTAGE),
        (RESTART, seen("new", "is_foreign", "has_failed_wait"), FailureCriterion.IF_BLAMED),
        (RESTART, seen("old", "is_foreign", "has_failed_wait"), FailureCriterion.NEVER),
    ],
)
def test_the_criterion_of_a_failure(
    restart: OpenRestart, evidence: RestartEvidence, criterion: FailureCriterion
) -> None:
    assert choose_criterion(restart, evidence) is criterion


@pytest.mark.parametrize(
    ("restart", "evidence", "verdict"),
    [
        (RESTART, seen("old"), RestartVerdict.NOT_RESTARTED),
        (RESTART, seen("new"), RestartVerdict.RUNNING),
        (RESTART, seen("", "is_refused"), RestartVerdict.LEFT_ALONE),
        (RESTART, seen("new", "has_failed_wait"), RestartVerdict.RUNNING),
        (FIRST_START, seen("new"), RestartVerdict.LEFT_ALONE),
        (RESTART, seen("new", "is_foreign"), RestartVerdict.LEFT_ALONE),
        (RESTART, seen("new", "is_foreign", "has_failed_wait"), RestartVerdict.UNPROVEN),
        (RESTART, seen("", "is_foreign", "has_failed_script"), RestartVerdict.UNPROVEN),
    ],
)
def test_the_verdict(restart: OpenRestart, evidence: RestartEvidence, verdict: RestartVerdict) -> None:
    assert judge_restart(restart, evidence, is_criterion_met=False) is verdict
    assert judge_restart(restart, evidence, is_criterion_met=True) is RestartVerdict.FAILED


def test_a_daemon_that_is_no_worse_than_before_keeps_its_change() -> None:
    unhealthy = replace(RESTART, was_well=False)
    assert not copy_as_failed(unhealthy, seen("new")).is_revocable
    assert copy_as_failed(unhealthy, seen("")).is_revocable
    assert copy_as_failed(RESTART, seen("new")) == replace(RESTART, failed="new")


@pytest.mark.parametrize(
    ("restart", "evidence", "irreversible"),
    [
        (replace(RESTART, was_well=False), seen("new", "has_failed_script"), ""),
        (replace(RESTART, was_well=False, keeps_former=True), seen("new"), ""),
        (replace(RESTART, was_well=False, irreversible="it migrates"), seen("new"), "it migrates"),
        (replace(RESTART, has_begun=False), seen(""), ""),
    ],
)
def test_any_other_failed_restart_has_begun_and_is_as_reversible_as_before(
    restart: OpenRestart, evidence: RestartEvidence, irreversible: str
) -> None:
    failed = copy_as_failed(restart, evidence)
    assert (failed.irreversible, failed.has_begun) == (irreversible, True)
