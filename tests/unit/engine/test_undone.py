"""The heading of a call counts only the changes that have stayed."""

import pytest

from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from runbook.engine.typed_events import StepEvent
from runbook.engine.undone import UndoneChanges

FILE, BACK = "file /etc/shop.conf", "rollback of /etc/shop.conf"
DIFF = "--- /dev/null\n+++ /etc/shop.conf\n"


def changed(host, *labels):
    return [StepResult(host, label, Status.CHANGED) for label in labels]


@pytest.mark.parametrize(
    ("results", "verdict"),
    [
        (changed("a", FILE, "shop", BACK, "rollback of shop"), "rolled back on a, 2 changes undone"),
        ([*changed("a", FILE), *changed("b", FILE, BACK)], "rolled back on b, 1 change made, 1 change undone"),
        (changed("a", f"{FILE}.d", BACK), "rolled back on a, 1 change made"),
        (changed("a", BACK, FILE), "rolled back on a, 1 change made"),
        (
            [
                StepResult("a", "settings", Status.CHANGED, diff=DIFF),
                *changed("a", BACK),
            ],
            "rolled back on a, 1 change undone",
        ),
        (
            [*changed("a", FILE), StepResult("a", BACK, Status.FAILED)],
            "not fully rolled back on a, 1 step failed, 1 change made",
        ),
    ],
)
def test_heading(results, verdict):
    assert ApplyResult("shop", Mode.APPLY, tuple(results)).arrange().heading == f"shop (apply): {verdict}"


def test_a_rollback_whose_restart_was_skipped_is_not_whole():
    steps = [("file /etc/a", "changed"), ("rollback of /etc/a", "changed"), ("rollback of service a", "skipped")]
    results = [StepEvent(host="node1", step=label, status=status) for label, status in steps]
    assert UndoneChanges.of(results).describe() == "not fully rolled back on node1"
