"""Decide how the restart of a daemon has ended. The functions are pure: `restarts.py` reads the host and saves.

An *instance* identifies the process or container of a daemon, and is empty if none runs. `restart.former` is the
daemon before the restart. A restart is *foreign* if another rollout began it.

A check of a daemon's health takes time, so it is made only if it decides:

1. `choose_criterion` says from the evidence what would make the restart a failure.
2. The caller evaluates that criterion.
3. `judge_restart` gives the verdict.
"""

from dataclasses import dataclass, replace
from enum import Enum, auto

from runbook.engine.undo.life_cycle import OpenRestart


@dataclass(frozen=True)
class RestartEvidence:
    """What a call has seen of one restart.

    instance: the one that runs now. is_foreign: whether another rollout began the restart.
    has_failed_script: whether the script of the daemon's step has exited with an error in this call.
    has_failed_wait: whether this call has waited in vain for the host to become healthy.
    has_failed_step: whether any step of the host has failed, so that there was no such wait.
    is_refused: whether a gate of the daemon's step was not approved in this call.
    """

    instance: str
    is_foreign: bool
    has_failed_script: bool
    has_failed_wait: bool
    has_failed_step: bool
    is_refused: bool = False


class FailureCriterion(Enum):
    """When a restart counts as failed. All but the first two need a check of the cluster."""

    ALWAYS = auto()
    NEVER = auto()
    UNLESS_OUTAGE = auto()
    """Unless the daemons of all other hosts are unhealthy too."""
    IF_BLAMED = auto()
    """If the daemon fails a check that the daemon of another host passes."""
    IF_UNHEALTHY = auto()
    """If the daemon is not known to be healthy now."""
    IF_STILL_UNHEALTHY_AFTER_WAIT = auto()
    """If the call has a check of its health, and that does not hold before the timeout."""


class RestartVerdict(Enum):
    """How a restart has ended."""

    FAILED = auto()
    NOT_RESTARTED = auto()
    """The former instance is still there, so only the new files wait."""
    UNPROVEN = auto()
    """The restart is foreign and this call has met a failure, but nothing shows that the restart is the cause."""
    RUNNING = auto()
    """A new instance runs. It is rolled back only if it shares a new file with a daemon that has failed."""
    LEFT_ALONE = auto()
    """It has not failed, and is foreign, cannot be rolled back, or is down after its start was refused."""


def choose_criterion(restart: OpenRestart, seen: RestartEvidence) -> FailureCriterion:
    """Return when a restart counts as failed, given what the call has seen of it."""
    is_down = not seen.instance
    is_former = seen.instance == restart.former.instance
    if seen.is_foreign:  # it needs evidence that this call has found
        if seen.has_failed_script or (seen.has_failed_wait and is_down):
            return FailureCriterion.UNLESS_OUTAGE
        if seen.has_failed_wait and not is_former:
            return FailureCriterion.IF_BLAMED
        return FailureCriterion.NEVER
    if seen.has_failed_script:
        return FailureCriterion.ALWAYS
    if seen.is_refused and not restart.has_begun:  # a rollback would make the start that was just refused
        return FailureCriterion.NEVER
    if is_down and (seen.has_failed_wait or restart.former.instance):
        return FailureCriterion.ALWAYS
    if is_down or is_former:
        return FailureCriterion.NEVER
    if seen.has_failed_wait:
        return FailureCriterion.IF_UNHEALTHY
    if seen.has_failed_step and restart.was_well:
        return FailureCriterion.IF_STILL_UNHEALTHY_AFTER_WAIT
    return FailureCriterion.NEVER


def judge_restart(restart: OpenRestart, seen: RestartEvidence, *, is_criterion_met: bool) -> RestartVerdict:
    """Return the verdict on a restart. `is_criterion_met` is the outcome of what `choose_criterion` returned."""
    if is_criterion_met:
        return RestartVerdict.FAILED
    if seen.instance == restart.former.instance:
        return RestartVerdict.NOT_RESTARTED
    if seen.is_foreign and (seen.has_failed_wait or seen.has_failed_script):
        return RestartVerdict.UNPROVEN
    if seen.instance and not seen.is_foreign and restart.is_revocable:
        return RestartVerdict.RUNNING
    return RestartVerdict.LEFT_ALONE


def copy_as_failed(restart: OpenRestart, seen: RestartEvidence) -> OpenRestart:
    """Return a copy of a restart whose `failed` is the instance that a rollback must replace.

    If the daemon stays up and was unhealthy before too, the copy is irreversible: the change may be part of a repair.
    That does not apply if the former instance was kept.
    """
    stays_up = bool(seen.instance) and not seen.has_failed_script
    if stays_up and restart.is_revocable and not (restart.was_well or restart.keeps_former):
        restart = replace(restart, irreversible="it runs, and did not pass this check before either")
    return replace(restart, failed=seen.instance, has_begun=True)
