"""All entries agree on whether an app keeps dying, and with an observer who has only counted its starts."""

from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from runbook.overview.parts import ask_marathon
from runbook.pages.board import readers
from runbook.services.marathon import questions as marathon
from runbook.services.marathon.apps import own_apps, watch
from runbook.services.marathon.apps.drill_kills import RESTARTED
from runbook.services.marathon.apps.staying_up import ENDS_ON_PURPOSE
from runbook.services.marathon.client import InstanceView
from runbook.services.marathon.rules import scheduling
from runbook.services.mesos import questions as mesos
from runbook.services.mesos.model import ClusterState
from runbook.site import Site
from tests.support.models.cluster import ModelCluster
from tests.support.models.host import ModelHost
from tests.support.samples.marathon_answers import in_11

SITE = Site.parse(
    """
    name: x
    hosts: [{name: node1, address: 192.0.2.1, roles: [zookeeper, mesos_master, mesos_slave, marathon]}]
    zookeeper: {allow_even: true}
    mesos: {master: {allow_even: true}, slave: {containerizers: mesos}}
    apps: {}
    """,
    Path("x.yml"),
)
DEPLOYED = 1_800_000_000.0
STATES = {"status 0": "TASK_FINISHED", "status 1": "TASK_FAILED", "signal": "TASK_FAILED"}
"""By how a task ends. Any other is killed."""


def stamp(seconds):
    return datetime.fromtimestamp(seconds, UTC).isoformat()


def live_through(ends, life, *, last_runs=1, labels=None, host=None):
    """Return a cluster whose app has had a task for each of `ends`, and whose last one is `last_runs` seconds old."""
    now, ended, failure = DEPLOYED + 1, [], None
    for number, how in enumerate(ends):
        name, state = f"web.0c1d2e3f-1111-11e6-8888-{number:012}", STATES.get(how, "TASK_KILLED")
        last = {"state": state, "timestamp": now + life} | ({"healthy": False} if how == "command check" else {})
        statuses = [{"state": "TASK_RUNNING", "timestamp": now}, last]
        ended.append({"id": name, "slave_id": "S", "state": state, "statuses": statuses})
        if state == "TASK_FAILED" or how == "HTTP check":
            failure = {"taskId": name, "state": state, "timestamp": stamp(now + life), "host": "other", "message": how}
        now += life + 2
    version = stamp(DEPLOYED)
    task = {"id": "web.last", "host": "node1", "version": version, "stagedAt": stamp(now), "startedAt": stamp(now)}
    app = in_11({"id": "web", "cmd": "serve", "labels": labels or {}}, version=version)
    app |= {"tasks": [task], "tasksRunning": 1, "lastTaskFailure": failure, "deployments": []}
    app["versionInfo"] = {"lastConfigChangeAt": version}
    framework = {"id": "F", "active": True, "completed_tasks": ended}
    answers = {
        mesos.leader_state: ClusterState.of({"slaves": [{"id": "S", "hostname": "node1"}], "frameworks": [framework]}),
        mesos.slave_hosts: {"node1": "node1"},
        marathon.instance_views: [InstanceView("node1", "node1:8080", "1.1.1", "node1:8080", "F")],
        marathon.listed_apps: [app],
    }
    cluster = ModelCluster(SITE, {"node1": host or ModelHost()}, answers)
    cluster.time = now + last_runs
    return cluster


def ask_all_entries(cluster):
    """Return the distinct verdicts on whether the app keeps dying."""
    apps = marathon.listed_apps(cluster)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(own_apps, "ExaminedCluster", lambda _: cluster)
        patch.setattr(readers, "time", SimpleNamespace(time=lambda: cluster.time))
        return {
            bool(cluster.found(scheduling.dying)),
            list(ask_marathon(cluster))[1].ill == {"/web": "keeps dying"},
            not own_apps.judge_running(SITE, apps).holds,
            "/web" in readers.list_dying(apps, SimpleNamespace(cluster=mesos.leader_state(cluster))),
        }


@settings(max_examples=60, deadline=None, derandomize=True)
@given(
    how=st.sampled_from([*STATES, "HTTP check", "command check", "on request"]),
    life=st.integers(1, 15),
    count=st.integers(0, 6),
    has_recovered=st.booleans(),
)
def test_all_entries_agree_with_an_observer(how, life, count, has_recovered):
    cluster = live_through([how] * count, life, last_runs=90 if has_recovered else 1)
    assert ask_all_entries(cluster) == {count >= 3 and how != "on request" and not has_recovered}


@pytest.mark.parametrize(("how", "is_dying"), [("status 0", False), ("status 1", True)])
def test_an_app_may_end_on_purpose_but_not_fail(how, is_dying):
    assert ask_all_entries(live_through([how] * 4, 8, labels={ENDS_ON_PURPOSE: "true"})) == {is_dying}


def test_tasks_that_obey_scalings_with_status_0_have_not_died():
    cluster = live_through(["status 0"] * 4, 8)
    marathon.listed_apps(cluster)[0]["version"] = stamp(cluster.time - 4)
    assert ask_all_entries(cluster) == {False}


def test_several_restarts_of_docker_are_no_deaths():
    host = ModelHost().write(RESTARTED, "", modified=DEPLOYED + 3 * 200 - 5)
    assert live_through(["signal"] * 3, 198).found(scheduling.dying)
    assert not live_through(["signal"] * 3, 198, host=host).found(scheduling.dying)


def test_kills_on_request_after_one_by_a_health_check_are_no_deaths():
    assert ask_all_entries(live_through(["HTTP check", *["on request"] * 3], 8)) == {False}


def test_old_tasks_whose_command_check_has_renewed_their_status_are_not_young():
    cluster = live_through(["command check"] * 4, 8)
    for task in mesos.leader_state(cluster).all_tasks:
        task.statuses[0] = msgspec.structs.replace(task.statuses[0], healthy=False)
    assert ask_all_entries(cluster) == {False}


def test_a_watch_fails_for_an_app_that_keeps_dying_although_no_task_ends_meanwhile(monkeypatch):
    cluster = live_through(["status 0"] * 3, 90)
    client = SimpleNamespace(apps_with_tasks=lambda: marathon.listed_apps(cluster), find=lambda _: None)
    monkeypatch.setattr(watch, "ExaminedCluster", lambda _: cluster)
    assert "a task ended with status 0 after 90 s" in watch.watch_apps(SITE, client, {"/web"}).text
