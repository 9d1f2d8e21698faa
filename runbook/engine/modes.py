"""The modes of a call, and the results of steps and checks."""

from enum import StrEnum


class Mode(StrEnum):
    """The mode of a call. Only `apply` changes hosts.

    `plan` shows every difference, `apply` removes them, `verify` reports them as drift.
    """

    PLAN = "plan"
    APPLY = "apply"
    VERIFY = "verify"


class Status(StrEnum):
    """The result of a step on a host.

    `kept`: a difference that an administrator made, and that no mode removes. In `verify` it is drift.
    """

    OK = "ok"
    CHANGED = "changed"
    WOULD_CHANGE = "would change"
    KEPT = "kept"
    FAILED = "failed"
    SKIPPED = "skipped"
    UNREACHABLE = "unreachable"


DIFFERING = (Status.WOULD_CHANGE, Status.KEPT)
"""The statuses of a step whose difference is still there. In `verify` they are drift."""


class Verdict(StrEnum):
    """The result of a check.

    `not evaluated`: in plan mode, the claim could not be decided yet; in any mode, it was not tried, as when it needs
    an active check that is not allowed.
    """

    HOLDS = "holds"
    FAILS = "does not hold"
    NOT_EVALUATED = "not evaluated"


NOT_SELECTED = "not selected"
"""Why steps and checks of hosts outside the selection are left out. Journals store it, so it must not change."""

DOES_NOT_APPLY = "does not apply"
"""Shown in place of `not evaluated` if there was nothing to check, such as on a site without the service."""


class WriteState(StrEnum):
    """How far the write of a test has come. One that is only `begun` may or may not have arrived."""

    PLANNED = "planned"
    BEGUN = "begun"
    DONE = "done"
