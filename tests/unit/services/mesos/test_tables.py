"""The state of Mesos as tables: the values of recorded answers, and the same typed columns without any."""

import pandas as pd
import pytest

from runbook.services.common.typed_table import Schema
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.tables import (
    FRAMEWORKS,
    KEY_METRICS,
    METRICS,
    RESOURCES,
    SLAVES,
    frameworks_table,
    metrics_table,
    resources_table,
    slaves_table,
)
from runbook.site.ports import PortRanges
from tests.support.recorded.mesos import payload

LEADER = payload("three-masters/leader_state.json")
ONE_NODE = payload("one-node/master_state.json")
EMPTY = payload("three-masters/nonleader1_state.json")
AFTER_FAILOVER = payload("three-masters/leader_state_after-failover_orphan-task.json")
LEADER_METRICS = payload("three-masters/leader_metrics_snapshot.json")
S0, S1 = (f"03027f2a-2478-484b-971f-9994934aaeb6-S{number}" for number in (0, 1))


@pytest.mark.parametrize(
    ("full", "empty", "schema"),
    [
        (slaves_table(LEADER), slaves_table(EMPTY), SLAVES),
        (frameworks_table(AFTER_FAILOVER), frameworks_table(EMPTY), FRAMEWORKS),
        (resources_table(LEADER), resources_table(EMPTY), RESOURCES),
        (metrics_table(LEADER_METRICS), metrics_table({}), METRICS),
    ],
    ids=["slaves", "frameworks", "resources", "metrics"],
)
def test_empty_and_full_tables_have_the_same_types(full: pd.DataFrame, empty: pd.DataFrame, schema: Schema) -> None:
    for table in (full, empty):
        assert {str(column): str(kind) for column, kind in table.dtypes.items()} == dict(schema)
    assert len(full)


# slaves


def test_slaves_have_their_total_used_and_free_resources() -> None:
    table = slaves_table(LEADER).set_index("id")
    busy, idle = table.loc[S1], table.loc[S0]
    assert busy["registered"] == pd.Timestamp("2026-11-24T19:46:38.843020Z")
    assert pd.isna(busy["reregistered"])
    assert (busy["tasks"], idle["tasks"]) == (2, 0)
    assert (busy["cpus"], busy["cpus_used"], busy["cpus_free"]) == (2.0, 0.3, 1.7)
    assert (busy["mem_free"], idle["mem_free"]) == (22985.0, 23081.0)
    assert (busy["ports"], busy["ports_free"]) == ("[8400-9100]", "[8402-9100]")
    assert (busy["port_count"], busy["port_count_free"], idle["port_count_free"]) == (701, 699, 701)


def test_free_resources_are_those_that_mesos_offers() -> None:
    offered = ONE_NODE["slaves"][0]["offered_resources"]
    slave = slaves_table(ONE_NODE).iloc[0]
    assert all(slave[f"{name}_free"] == offered[name] for name in ("cpus", "mem", "disk"))
    assert PortRanges.of_mesos(slave["ports_free"]) == PortRanges.of_mesos(offered["ports"])


def test_slaves_that_returned_or_have_attributes_or_no_ports() -> None:
    returned = AFTER_FAILOVER["slaves"][0] | {"attributes": {"rack": "r1", "level": 3.0}}
    bare = LEADER["slaves"][0] | {"resources": {"cpus": 1.0, "mem": 512.0}, "used_resources": {"cpus": 0.0}}
    first, second = slaves_table(AFTER_FAILOVER | {"slaves": [returned, bare]}).to_dict("records")
    assert first["reregistered"] == pd.Timestamp("2026-11-24T19:51:00.972230Z")
    assert first["attributes"] == "level:3;rack:r1"
    assert (second["ports"], second["port_count"], second["disk"]) == ("[]", 0, 0.0)


# tasks and frameworks


def test_tasks_are_live_until_their_last_state() -> None:
    cluster = ClusterState.of(LEADER)
    assert [task.id for task in cluster.live_tasks] == ["sleeper", "fixedmaster"]
    states = [task.state for task in cluster.all_tasks]
    assert states == ["TASK_RUNNING", "TASK_RUNNING", "TASK_FAILED", "TASK_FAILED", "TASK_FINISHED"]
    # a killed task stays in 'tasks' until its framework acknowledges the state
    assert ONE_NODE["frameworks"][0]["tasks"][1]["state"] == "TASK_KILLED"
    assert len(ClusterState.of(ONE_NODE).live_tasks) == 1


def test_orphans_belong_to_an_unregistered_framework() -> None:
    tasks = {task.id: task for task in ClusterState.of(AFTER_FAILOVER).all_tasks}
    frameworks = frameworks_table(AFTER_FAILOVER).set_index("status")
    assert frameworks.loc["unregistered", "id"] == tasks["fixedmaster"].framework_id != tasks["sleeper"].framework_id
    assert frameworks.loc["unregistered", "tasks"] == 1
    assert slaves_table(AFTER_FAILOVER)["tasks"].sum() == 2


def test_frameworks_are_active_completed_or_inactive() -> None:
    table = frameworks_table(ONE_NODE).set_index("name")
    assert table.loc["probe", ["status", "tasks"]].tolist() == ["active", 1]
    assert (frameworks_table(LEADER)["status"] == "completed").sum() == 3
    inactive = {**ONE_NODE["frameworks"][0], "active": False}
    assert frameworks_table(ONE_NODE | {"frameworks": [inactive]})["status"][0] == "inactive"


def test_later_versions_list_the_tasks_of_lost_slaves_separately() -> None:
    framework = ONE_NODE["frameworks"][0]
    away = framework["tasks"][0] | {"id": "away", "state": "TASK_UNREACHABLE"}
    state = ONE_NODE | {"frameworks": [framework | {"unreachable_tasks": [away]}]}
    del state["orphan_tasks"], state["unregistered_frameworks"]
    assert "away" in [task.id for task in ClusterState.of(state).live_tasks]


def test_a_recorded_cluster_with_docker_tasks() -> None:
    state = payload("nine-chapters/leader_state.json")
    live = ClusterState.of(state).live_tasks
    assert len(live) == 8
    assert {task.slave_id for task in live} <= {slave["id"] for slave in state["slaves"]}
    slaves = slaves_table(state).set_index("host")
    assert slaves["tasks"].to_dict() == {"198.51.100.11": 3, "198.51.100.12": 3, "198.51.100.13": 2}
    assert frameworks_table(state).query("status == 'active'")["name"].tolist() == ["marathon"]
    standby = payload("nine-chapters/standby_state.json")
    assert len(slaves_table(standby)) == len(ClusterState.of(standby).all_tasks) == len(frameworks_table(standby)) == 0


# the cluster


def test_resources_of_the_cluster_agree_with_its_metrics() -> None:
    table = resources_table(LEADER).set_index("resource")
    for name in ("cpus", "mem", "disk"):
        assert table.loc[name, "total"] == LEADER_METRICS[f"master/{name}_total"]
        assert table.loc[name, "used"] == pytest.approx(LEADER_METRICS[f"master/{name}_used"])
        assert table.loc[name, "used_share"] == pytest.approx(LEADER_METRICS[f"master/{name}_percent"])
    assert table.loc["ports", ["total", "used", "free"]].to_list() == [1402, 2, 1400]


def test_inactive_slaves_offer_nothing() -> None:
    slaves = [LEADER["slaves"][0] | {"active": False}, LEADER["slaves"][1]]
    assert resources_table(LEADER | {"slaves": slaves}).set_index("resource").loc["cpus", "total"] == 2
    assert resources_table(EMPTY)["used_share"].isna().all()


def test_key_metrics_are_those_of_a_leader() -> None:
    assert LEADER_METRICS.keys() >= KEY_METRICS.keys()
    table = metrics_table(LEADER_METRICS).set_index("metric")
    assert table.loc["registrar/registry_size_bytes", "value"] == 443
    assert table["value"].notna().all()
    standby = metrics_table(payload("three-masters/nonleader1_metrics_snapshot.json")).set_index("metric")
    assert pd.isna(standby.loc["registrar/registry_size_bytes", "value"])
