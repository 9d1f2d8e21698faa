"""The readers of `investigate`, on what real Mesos 0.28.0 and Marathon 1.1.1 keep of tasks that ended in five ways.

`rehearsal/tests/contract/test_mesos_marathon_ended_recorded.py` made the recordings.
"""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pandas as pd
import pytest
from rehearsal_support.recorded_programs import MARATHON, MESOS

from runbook.hosts.facts.logs import LogEnd, LogLines
from runbook.operations.investigate import readings
from runbook.operations.investigate.chapter import Investigate
from runbook.services.marathon.task_failures import explain_failure
from tests.support.doubles.http_server import Loopback, Request, answer
from tests.support.models.host import on_models
from tests.support.models.mesos import MesosHost

Answers = dict[str, dict[str, Any]]
SITE = """
name: test
hosts:
  - {{name: node1, address: 127.0.0.1, roles: [zookeeper, mesos_master, mesos_slave, marathon]}}
zookeeper: {{allow_even: true}}
mesos: {{master: {{port: {master}, allow_even: true}}, slave: {{containerizers: mesos, port: {slave}, ports: '[3-4]'}}}}
marathon: {{http_port: {marathon}}}
open_ports: 1-65535
"""
APPS = {app["id"]: app for app in MARATHON.load("ended-apps")["body"]["apps"]}
ENDED = {task["name"]: task for task in MESOS.load("ended-state")["body"]["frameworks"][0]["completed_tasks"]}
NOT_FETCHED = (
    r"Failed to launch container: Failed to fetch all URIs for container '\S+' with exit status: 256; "
    "Executor terminated"
)
UNHEALTHY = "Task was killed since health check failed. Reason: 503 Service Unavailable"


def list_files(name: str) -> dict[str, list[str]]:
    """Return the lines of each file in a recorded sandbox, by its path."""
    files = MESOS.load(f"ended-sandbox-{name}")["body"]["files"]
    return {f"/var/lib/mesos/{file['path']}": file["lines"] for file in files if "lines" in file}


@pytest.fixture
def answers() -> Answers:
    """What each daemon answers, by path."""
    marathon = {"/v2/apps": {"apps": list(APPS.values())}}
    for name, app in APPS.items():
        marathon[f"/v2/apps{name}/versions"] = {"versions": [app["version"]]}
        marathon[f"/v2/apps{name}/versions/{app['version']}"] = app
    return {
        "master": {"/metrics/snapshot": {"master/elected": 1}, "/master/state": MESOS.load("ended-state")["body"]},
        "slave": {
            "/slave(1)/state": MESOS.load("ended-slave-state")["body"],
            "/monitor/statistics": MESOS.load("ended-statistics")["body"],
        },
        "marathon": marathon,
    }


@pytest.fixture
def run(answers: Answers, working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Investigate]:
    host = MesosHost().daemon("mesos-slave", {"work_dir": "/var/lib/mesos"})
    for name in ENDED:
        for path, lines in list_files(name.partition(".")[0]).items():
            host.write(path, "\n".join(lines)).given[LogEnd(path, 32_768)] = LogLines(tuple(lines))
    on_models(monkeypatch, lambda name: host)
    monkeypatch.setattr(readings, "SAMPLING", 0)

    def reply(daemon: str, request: Request) -> list[bytes]:
        body = answers[daemon].get(request.target.partition("?")[0])
        return [answer(404, {}) if body is None else answer(200, body)]

    with ExitStack() as stack:
        ports = {
            daemon: stack.enter_context(Loopback(lambda request, daemon=daemon: reply(daemon, request))).port
            for daemon in answers
        }
        (working_directory / "site.yml").write_text(SITE.format(**ports))
        yield Investigate.read("site.yml")


def elect_another_leader(answers: Answers) -> None:
    """Leave the ended tasks to the slave."""
    answers["master"]["/master/state"]["frameworks"][0]["completed_tasks"] = []


def to_time(status: dict[str, Any]) -> pd.Timestamp:
    return pd.Timestamp(round(status["timestamp"] * 1000), unit="ms", tz="UTC")


@pytest.mark.parametrize("after_election", [False, True])
@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("exits.shop", ["/shop/exits", "node1", "failed", True, None, "Command exited with status 3"]),
        ("finishes", ["/finishes", "node1", "finished", False, None, None]),
        ("scaled", ["/scaled", "node1", "killed", False, None, None]),
        ("unhealthy", ["/unhealthy", "node1", "killed", True, "health-check-kills", UNHEALTHY]),
    ],
)
def test_a_task_that_ran(
    run: Investigate, answers: Answers, name: str, expected: list[object], after_election: bool
) -> None:
    if after_election:
        elect_another_leader(answers)
    task = run.tasks().set_index("task").loc[ENDED[name]["id"]]
    shown = task[["app", "host", "state", "failed", "reason", "message"]]
    assert [None if pd.isna(value) else value for value in shown] == expected
    assert [task.started, task.ended] == list(map(to_time, ENDED[name]["statuses"]))


@pytest.mark.parametrize("after_election", [False, True])
def test_a_task_whose_uri_was_not_fetched(run: Investigate, answers: Answers, after_election: bool) -> None:
    ended = to_time(ENDED["unfetchable"]["statuses"][0])
    if after_election:  # the slave has no status of it
        elect_another_leader(answers)
        ended = pd.Timestamp(APPS["/unfetchable"]["lastTaskFailure"]["timestamp"])
    tasks = run.tasks("/unfetchable")
    (task,) = tasks.itertuples()
    assert (task.host, task.state, task.failed, task.reason) == ("node1", "failed", True, "fetch-fails")
    assert tasks.message.str.fullmatch(NOT_FETCHED).all()
    assert pd.isna(task.started)
    assert task.ended == ended


def test_a_failed_task_without_any_time_is_not_live(run: Investigate, answers: Answers) -> None:
    elect_another_leader(answers)
    answers["marathon"]["/v2/apps"] = {"apps": [APPS["/unhealthy"]]}
    tasks = run.tasks()
    assert (tasks.state.iloc[0], tasks.app.iloc[-1]) == ("running", "/unfetchable")
    assert run.show_tasks().caption == "6 of 6 tasks: 1 live, 3 failed"


def test_only_the_replacement_uses_resources(run: Investigate) -> None:
    (recorded,) = MESOS.load("ended-statistics")["body"]
    (task,) = run.usage().itertuples()
    assert (task.task, task.app, task.host) == (recorded["executor_id"], "/unhealthy", "node1")
    assert (task.mem_limit_mb, task.cpus_limit) == (48, 0.11)
    assert task.mem_mb == round(recorded["statistics"]["mem_rss_bytes"] / 2**20, 1)


@pytest.mark.parametrize(
    ("name", "stream", "text"),
    [
        ("exits.shop", "stdout", "\nout\nCommand exited with status 3 (pid: "),
        ("exits.shop", "stderr", "\nerr\n"),
        ("scaled", "stdout", "\nReceived killTask\n"),
        ("unfetchable", "stderr", "/missing.tgz': Error downloading resource, received HTTP return code 404\n"),
    ],
)
def test_a_log_is_found_in_the_sandbox(run: Investigate, name: str, stream: str, text: str) -> None:
    assert text in run.log(ENDED[name]["id"], stream)


def test_the_finding_names_the_uri_that_was_not_fetched() -> None:
    (stderr,) = (lines for path, lines in list_files("unfetchable").items() if path.endswith("/stderr"))
    stderr.append("Failed to synchronize with slave (it's probably exited)")  # Mesos 0.28.0 adds it in some runs
    finding = explain_failure(APPS["/unfetchable"]["lastTaskFailure"], stderr, app="/unfetchable", image="", mem=16)
    assert "/missing.tgz': Error downloading resource, received HTTP return code 404" in finding.evidence
