"""Apps and tasks of Marathon as tables."""

from collections.abc import Callable, Iterable
from typing import Any

import pandas as pd
import pytest

from runbook.errors import EndpointUnreachable
from runbook.services.marathon.tables import APPS, TASKS, apps_table, placed_tasks, tasks_table
from tests.support.doubles.marathon import marathon_site, site_of
from tests.support.samples.marathon_answers import in_11, task

HELLO = {"id": "hello", "cmd": "sleep 1", "instances": 2}


@pytest.mark.parametrize(
    ("table", "row", "schema"), [(apps_table, in_11(HELLO), APPS), (tasks_table, task(1), TASKS)], ids=["apps", "tasks"]
)
def test_tables_have_the_same_types_full_or_empty(
    table: Callable[[Iterable[Any]], pd.DataFrame], row: Any, schema: dict[str, str]
) -> None:
    for rows in ([row], []):
        assert dict(table(rows).dtypes.astype(str)) == dict(schema)
        assert len(table(rows)) == len(rows)


def test_apps_are_shown_with_health_image_and_last_failure() -> None:
    checked = {**HELLO, "id": "checked", "healthChecks": [{"protocol": "TCP"}]}
    docker = {"id": "docked", "container": {"docker": {"image": "mysql:5.7.13"}}}
    failure = {"state": "TASK_FAILED", "message": "exit 3", "host": "node2"}
    apps = apps_table(
        [
            in_11(checked, tasksHealthy=1),
            in_11(docker, deployments=[{"id": "d1"}]),
            in_11(HELLO, lastTaskFailure=failure),
        ]
    )
    assert list(apps["healthy"].fillna(-1)) == [1, -1, -1]
    assert apps.loc[1, "image"] == "mysql:5.7.13"
    assert apps.loc[1, "deployment"] == "d1"
    assert apps.loc[2, "last_failure"] == "TASK_FAILED on node2: exit 3"


def test_the_state_of_a_task_follows_from_its_start_and_health_checks() -> None:
    table = tasks_table(
        [
            task(1, startedAt=None),
            task(2, ports=[9001, 9002]),
            task(3, healthCheckResults=[{"alive": True}]),
            task(4, healthCheckResults=[{"alive": False, "lastFailureCause": "refused"}, None]),
            task(5, state="TASK_LOST"),
        ]
    )
    assert list(table["state"]) == ["staging", "running", "healthy", "unhealthy", "lost"]
    assert table.loc[1, "ports"] == "9001, 9002"
    assert list(table["started"].isna()) == [True, False, False, False, False]


def test_tasks_of_a_site_have_the_names_of_their_hosts() -> None:
    with marathon_site() as (site, fake):
        fake.put(HELLO)
        assert list(tasks_table(placed_tasks(site, "hello"))["host"]) == ["node1", "node1"]
        assert tasks_table(placed_tasks(site, "none")).empty
    with pytest.raises(EndpointUnreachable):
        tasks_table(placed_tasks(site_of(5), "hello"))
