"""A slave's restart is blamed only for the tasks that would have gone on without it."""

import pytest

from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.slave.tasks import ended_tasks


def run(name, started, ended=None, state="TASK_FAILED"):
    statuses = [{"state": "TASK_RUNNING", "timestamp": started}]
    statuses += [{"state": state, "timestamp": ended}] if ended else []
    return {
        "id": f"{name}.{started}",
        "name": name,
        "slave_id": "S",
        "state": statuses[-1]["state"],
        "statuses": statuses,
    }


def leader(*, live=(), completed=()):
    framework = {"id": "F", "name": "marathon", "tasks": list(live), "completed_tasks": list(completed)}
    return ClusterState.of({"slaves": [], "frameworks": [framework]})


@pytest.mark.parametrize(
    ("end", "earlier", "destroyed", "is_blamed"),
    [
        (run("shop", 10_000, 10_026), [run("shop", 9_960, 9_995)], [], False),
        (run("shop", 10_000, 10_026), [], [], True),
        (run("shop", 10_000, 10_026), [run("other", 9_960, 9_995)], [], True),
        (run("shop", 10_000, 10_026), [run("shop", 9_960, 9_995)], ["shop.10000"], True),
        (run("shop", 10_000, 10_026, "TASK_LOST"), [run("shop", 9_960, 9_995)], [], True),
        (run("shop", 10_000, 90_000), [run("shop", 9_960, 9_995)], [], True),
        (run("shop", 10_000, 10_026), [run("shop", 1, 9_995)], [], True),
        (run("shop", 10_000, 10_026), [run("shop", 960, 995)], [], True),
        (run("shop", 10_000, 10_026, "TASK_KILLED"), [run("shop", 9_960, 9_995, "TASK_KILLED")], [], False),
        (run("shop", 10_000, 10_026, "TASK_KILLED"), [run("shop", 9_960, 9_995)], [], True),
        (run("shop", 10_000, 10_026), [run("shop", 9_960, 9_995, "TASK_KILLED")], [], True),
    ],
    ids=[
        "like before",
        "first failure",
        "another app",
        "destroyed",
        "lost",
        "after a day",
        "once in hours",
        "long ago",
        "unhealthy like before",
        "first kill",
        "failed after a deployment",
    ],
)
def test_a_task_that_fails_like_its_predecessors_is_not_blamed(end, earlier, destroyed, is_blamed):
    before = leader(live=[run("shop", 10_000)]).live_tasks
    assert len(ended_tasks(before, leader(completed=[*earlier, end]), destroyed)) == is_blamed
