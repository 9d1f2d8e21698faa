"""The texts of a session's widgets."""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True)
class PageTexts:
    """The texts of a session's widgets, in English by default. Braces are filled in."""

    approve: str = "Approve"
    refuse: str = "Refuse"
    reason: str = "Reason"
    reason_required: str = "required to approve"
    close: str = "Close"
    end: str = "End session"
    gate: str = "gate {}"
    actions: str = "Actions of this session"
    no_actions: str = "No actions yet."
    earlier: str = "and {} earlier; the record lists them all"
    more: str = "and {} more"
    action: str = "action"
    result: str = "result"
    ended: str = "This session has ended"
    record: str = "Its record is in {}. Reload the page to start another one."
    heading: str = "site {} · mode {}: {} · record {}"
    effects: Mapping[str, str] = field(
        default_factory=lambda: {
            "plan": "actions show what they would do",
            "apply": "actions are executed after approval",
        }
    )
    disconnected: str = (
        "The runbook no longer answers this page, so what it shows may be out of date. "
        "`runbook record show` tells how the actions of its record ended."
    )


ENGLISH = PageTexts()
