"""The frames and logs of an incident, from recorded answers of Mesos 0.28 on the loopback."""

import copy
import json
import re
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

from runbook.errors import NotFound, ParameterError, SecretsUnknown, ServiceError
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.disks import Disk, DiskSpace
from runbook.hosts.facts.logs import LogEnd, LogLines
from runbook.operations.investigate import readings
from runbook.operations.investigate.chapter import Investigate
from runbook.operations.investigate.readings import Readings
from runbook.services.mesos.slave.sandbox import TaskOutput, read_output
from tests.support.doubles.http_server import Loopback, Request, answer
from tests.support.hosts.local import LocalHost
from tests.support.models.host import on_models
from tests.support.models.mesos import MesosHost
from tests.support.recorded.mesos import payload, text
from tests.support.samples.mesos_site import site

SITE = """
name: test
hosts:
  - {{name: node1, address: 127.0.0.1, roles: [zookeeper, mesos_master, mesos_slave, marathon]}}
  - {{name: node2, address: 127.0.0.2, roles: [mesos_slave]}}
zookeeper: {{allow_even: true}}
mesos: {{master: {{port: {master}, allow_even: true}}, slave: {{containerizers: mesos, port: {slave}, ports: '[3-4]'}}}}
marathon: {{http_port: {marathon}}}
open_ports: 1-65535
"""
SLAVE = "96688348-8145-4df6-b855-5c78d4337de7-S"
RUNNING = "hello.3b4f56ba-ecfc-11f1-a3a9-0242c633640b"
FAILED = "hello.a10f5fb4-ecfb-11f1-a3a9-0242c633640b"
FORGOTTEN = "hello.00000000-ecfb-11f1-a3a9-0242c633640b"
OLD, NEW = "2026-01-01T00:00:00.000Z", "2026-02-01T00:00:00.000Z"


@dataclass
class IncidentCluster:
    """What the daemons of node1 answer, by daemon and path. Those of node2 refuse connections."""

    answers: dict[str, dict[str, Any]]
    host: MesosHost = field(default_factory=lambda: MesosHost().daemon("mesos-slave", {"work_dir": "/data"}))

    @property
    def app(self) -> dict[str, Any]:
        return self.answers["marathon"]["/v2/apps"]["apps"][0]

    def reply(self, daemon: str, request: Request) -> list[bytes]:
        body = self.answers[daemon].get(request.target.partition("?")[0])
        if body is None:
            return [answer(404 if self.answers[daemon] else 500, {"message": "App does not exist"})]
        return [answer(200, body() if callable(body) else body)]

    def print(self, task: str, stream: str, *lines: str) -> None:
        path = f"/data/slaves/S/frameworks/F/executors/{task}/runs/1/{stream}"
        self.host.write(path, "\n".join(lines)).given[LogEnd(path, 32_768)] = LogLines(lines)


@pytest.fixture
def cluster(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[IncidentCluster]:
    state = json.loads(re.sub(r"198\.51\.100\.\d+", "127.0.0.1", text("nine-chapters/leader_state.json")))
    framework = state["frameworks"][0]  # the slave of the failed task has got a new id since
    framework["tasks"] = [task for task in framework["tasks"] if task["id"] == RUNNING]
    failure = {"taskId": FAILED, "state": "TASK_FAILED", "host": "127.0.0.1", "slaveId": f"{SLAVE}1", "version": OLD}
    failure |= {"message": "Memory limit exceeded: key tiger-9", "timestamp": "2026-11-30T20:21:31.300Z"}
    app = {"id": "/hello", "version": NEW, "env": {"API_KEY": "tiger-9"}, "lastTaskFailure": failure}
    cluster = IncidentCluster(
        {
            "master": {"/metrics/snapshot": {"master/elected": 1}, "/master/state": state},
            "slave": {"/slave(1)/state": payload("nine-chapters/slave_state.json")},
            "marathon": {
                "/v2/apps": {"apps": [app, {"id": "/idle"}]},
                "/v2/apps/hello/versions": {"versions": [NEW, OLD]},
                f"/v2/apps/hello/versions/{NEW}": app,
                f"/v2/apps/hello/versions/{OLD}": {"id": "/hello", "env": {"API_KEY": "heron-7"}},
            },
        }
    )
    on_models(monkeypatch, lambda name: cluster.host if name == "node1" else Unknown("connection refused"))
    monkeypatch.setattr(readings, "SAMPLING", 0)
    with ExitStack() as stack:
        ports = {
            daemon: stack.enter_context(Loopback(lambda request, daemon=daemon: cluster.reply(daemon, request))).port
            for daemon in cluster.answers
        }
        (working_directory / "site.yml").write_text(SITE.format(**ports))
        yield cluster


class OwnReadings(Readings):
    number, title = "20", "Incident"


@pytest.fixture
def run(cluster: IncidentCluster) -> Readings:
    return OwnReadings.open("site.yml")


def test_an_ended_task_has_its_times_reason_and_masked_message(run: Readings) -> None:
    tasks = run.tasks("hello").set_index("task")
    assert (tasks.index[0], tasks.state[RUNNING], set(tasks.app)) == (RUNNING, "running", {"/hello"})
    assert pd.isna(tasks.ended[RUNNING])
    failed = tasks.loc[FAILED]
    assert (failed.host, failed.state, failed.failed, failed.seconds) == ("node1", "failed", True, 0.3)
    assert (failed.reason, failed.message) == ("out-of-memory", "Memory limit exceeded: key ***")
    assert failed.ended == pd.Timestamp(1796070091300, unit="ms", tz="UTC")


def test_an_app_without_tasks_has_the_same_dtypes(run: Readings) -> None:
    empty, full = run.tasks("/idle"), run.tasks()
    assert empty.empty
    assert empty.dtypes.astype(str).equals(full.dtypes.astype(str))
    assert set(map(str, full.dtypes)) == {"str", "category", "bool", "boolean", "datetime64[ns, UTC]", "float64"}


def test_slaves_and_marathon_remember_what_a_new_leader_does_not(run: Readings, cluster: IncidentCluster) -> None:
    framework = cluster.answers["master"]["/master/state"]["frameworks"][0]
    task = {**framework["completed_tasks"][0], "id": FORGOTTEN, "slave_id": "former-S0"}
    framework["completed_tasks"] = []
    cluster.answers["slave"]["/slave(1)/state"]["frameworks"][0]["completed_executors"] = [{"completed_tasks": [task]}]
    failed = run.tasks("/hello", "node1").query("failed")
    assert sorted(failed.task) == [FORGOTTEN, FAILED]
    assert failed.ended.notna().all()


def test_later_versions_tell_the_reason_of_every_task(
    run: Readings, cluster: IncidentCluster, emitted: list[Any]
) -> None:
    cluster.answers["master"]["/master/state"]["version"] = "1.11.0"
    del cluster.app["lastTaskFailure"]
    status = {"state": "TASK_FAILED", "reason": "REASON_CONTAINER_LIMITATION_DISK", "message": "Disk usage exceeds"}
    tasks = {"completed_tasks": [{"task_id": {"value": FAILED}, "statuses": [status]}]}
    cluster.answers["master"]["/api/v1"] = {"type": "GET_TASKS", "get_tasks": tasks}
    failed = run.tasks(host="node1").set_index("task").loc[FAILED]
    assert (failed.reason, failed.message) == ("container-limitation-disk", "Disk usage exceeds")
    assert emitted == []  # no write is recorded


def test_a_failing_health_check_shows_in_a_running_task(run: Readings, cluster: IncidentCluster) -> None:
    results = [{"alive": False, "lastFailureCause": "Connection refused"}]
    cluster.app["tasks"] = [{"id": RUNNING, "version": NEW, "startedAt": NEW, "healthCheckResults": results}]
    (task,) = run.tasks("/hello").query("state == 'running'").itertuples()
    assert (task.healthy, task.message) == (False, "Connection refused")


def test_a_silent_slave_is_named_in_the_cell_the_record_and_the_frame(
    run: Readings, capsys: pytest.CaptureFixture[str]
) -> None:
    assert list(run.tasks().attrs["unanswered"]) == ["node2"]
    assert "⚠ no answer from node2" in capsys.readouterr().err
    assert "no answer from node2" in (run.directory / "journal.jsonl").read_text()


def test_without_a_leader_the_slaves_tell_their_tasks(run: Readings, cluster: IncidentCluster) -> None:
    cluster.answers["master"].clear()
    tasks = run.tasks("/hello")
    assert set(tasks.task) == {RUNNING, FAILED}
    assert list(tasks.attrs["unanswered"]) == ["the leading master", "node2"]


def test_usage_is_the_difference_of_two_samples(run: Readings, cluster: IncidentCluster) -> None:
    first = payload("nine-chapters/slave_statistics.json")
    second = copy.deepcopy(first)
    second[0]["statistics"]["timestamp"] += 2
    second[0]["statistics"]["cpus_user_time_secs"] += 1
    cluster.answers["slave"]["/monitor/statistics"] = iter([first, second]).__next__
    (task,) = run.usage("/hello").itertuples()
    assert (task.mem_mb, task.mem_limit_mb, task.mem_percent, task.cpus, task.cpus_limit) == (39.1, 48, 81.5, 0.5, 0.2)


def test_the_tasks_of_a_silent_slave_keep_their_rows(run: Readings) -> None:
    usage = run.usage("/hello")
    assert (list(usage.task), list(usage.attrs["unanswered"])) == ([RUNNING], ["node1"])
    assert usage.mem_mb.isna().all()


def test_disks_include_an_unused_volume_and_name_what_hangs(run: Readings, cluster: IncidentCluster) -> None:
    mounts = ("/", "/proc", "/srv/shop", "/mnt/nfs", f"/var/lib/docker/containers/{'a' * 64}/shm")
    cluster.host.write("/proc/mounts", "".join(f"x {mount} x rw 0 0\n" for mount in mounts))
    spaces = {mount: DiskSpace(mount, "tmpfs", 2**30, 2**30, 0, 100, 75) for mount in mounts[1:]}
    root = DiskSpace("/", "xfs", 10 * 2**30, 2**30, 3 * 2**30)
    cluster.host.given[Disk] = lambda fact: {**spaces, "/mnt/nfs": Unknown("df hangs")}.get(fact.path, root)
    disks = run.disks()
    assert list(disks.attrs["unanswered"]) == ["node1:/mnt/nfs", "node2"]
    assert disks[["host", "mount", "percent", "inodes_percent"]].fillna({"mount": ""}).to_csv(index=False).split() == [
        "host,mount,percent,inodes_percent",
        *("node1,/,25.0,", "node1,/mnt/nfs,,", "node1,/srv/shop,100.0,25.0", "node2,,,"),
    ]
    assert "the slave's sandboxes" in disks.holds[0]


def test_the_log_of_an_ended_task_lacks_the_secrets_of_all_versions(run: Readings, cluster: IncidentCluster) -> None:
    cluster.print(FAILED, "stderr", "<b>heron-7 and tiger-9", "zk://me:output-9@a:2181/x")
    log = run.log(FAILED, "stderr")
    assert log == "<b>*** and ***\nzk://***@a:2181/x\n"
    assert "&lt;b&gt;***" in log._repr_html_()
    assert repr(log).startswith(f"stderr of {FAILED} on node1")
    with pytest.raises(NotFound, match=f"node1 has no stdout of {FAILED}"):
        run.log(FAILED)


@pytest.mark.parametrize(
    "fields",
    [
        {"container": {"docker": {"image": "web", "parameters": [{"key": "env", "value": "API_KEY=otter-Zq8v"}]}}},
        {"container": {"docker": {"image": "web", "parameters": [{"key": "label", "value": "token=otter-Zq8v"}]}}},
        {"cmd": "serve --password otter-Zq8v"},
        {"args": ["serve", "--password", "otter-Zq8v"]},
        {"labels": {"API_TOKEN": "otter-Zq8v"}},
        {"uris": ["https://me:otter-Zq8v@files/a.tar"]},
        {"healthChecks": [{"protocol": "COMMAND", "command": {"value": "mysqladmin -potter-Zq8v ping"}}]},
    ],
)
def test_a_log_lacks_each_secret_of_the_definition(run: Readings, cluster: IncidentCluster, fields) -> None:
    cluster.answers["marathon"][f"/v2/apps/hello/versions/{OLD}"] |= fields
    cluster.print(FAILED, "stdout", "logging in with otter-Zq8v now")
    assert run.log(FAILED) == "logging in with *** now\n"


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        (None, "Marathon has no definition"),
        ({"version": "2027-01-01T00:00:00.000Z"}, "older than every version"),
        ({"container": {"docker": {"parameters": [{"key": "env-file", "value": "/etc/web"}]}}}, "from a file"),
    ],
)
def test_no_log_is_returned_whose_secrets_are_forgotten(
    run: Readings, cluster: IncidentCluster, fields, reason
) -> None:
    cluster.answers["marathon"]["/v2/apps/hello/versions"] = {"versions": [NEW] if fields else []}
    cluster.app.update(fields or {})
    cluster.print(FAILED, "stdout", "heron-7")
    with pytest.raises(SecretsUnknown, match=reason):
        run.log(FAILED)


def test_a_log_lacks_the_secret_files_of_its_app(run: Readings, cluster: IncidentCluster) -> None:
    cluster.host.write("/etc/runbook/app_hello/DB_PASSWORD", "otter-Zq8v")
    cluster.print(FAILED, "stdout", "logging in with otter-Zq8v")
    assert run.log(FAILED) == "logging in with ***\n"


def test_no_log_is_shown_while_its_secrets_are_unknown(run: Readings, cluster: IncidentCluster) -> None:
    cluster.print(FAILED, "stdout", "heron-7")
    cluster.answers["marathon"].clear()
    with pytest.raises(ServiceError, match="arathon"):
        run.log(FAILED)


def test_a_log_of_a_gigabyte_is_read_only_at_its_end(
    host: LocalHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "slaves/S/frameworks/F/executors/web.1/runs/1/stdout"
    path.parent.mkdir(parents=True)
    with path.open("wb") as file:
        file.seek(2**30)
        file.write(b"x" * 40_000 + b"\nlast line\n")
    monkeypatch.setattr("runbook.services.mesos.flags.DaemonDirectories.on", lambda *_: [str(tmp_path)])

    def count_read_bytes() -> int:  # the kernel adds those of the children that have ended
        return int(Path("/proc/self/io").read_text().split()[1])

    before = count_read_bytes()
    output = read_output(site(), host.facts(), "web.1", "stdout", 32_768)
    assert 32_768 < count_read_bytes() - before < 2**30 / 100
    assert output is not None
    assert (output.size, len("\n".join(output.unmasked))) == (2**30 + 40_011, 32_767)
    assert output.mask(()) == ["last line"]


def test_the_rest_of_a_cut_secret_is_not_shown() -> None:
    assert TaskOutput(("er-9 is the key", "next"), 99, "", is_cut=True).mask({"tiger-9"}) == ["next"]
    assert TaskOutput(("er-9 in one line",), 99, "", is_cut=True).mask({"tiger-9"}) == ["one line"]


@pytest.mark.parametrize(
    ("method", "arguments", "message"),
    [
        ("tasks", {"app": "helo"}, r"no app 'helo'\s+hint: use one of: /hello$"),
        ("tasks", {"app": 5}, "expected a name, got 5"),
        ("usage", {"host": "node9"}, "no host 'node9'"),
        ("disks", {"host": ["node1"]}, "expected a name"),
        ("log", {"task": FAILED, "stream": "err"}, "use stdout or stderr"),
        ("log", {"task": FAILED, "kb": 0}, "from 1 to"),
        ("log", {"task": pd.Series([FAILED])}, "expected the id of a task"),
    ],
)
def test_bad_input_gets_one_message(run: Readings, method: str, arguments: dict[str, Any], message: str) -> None:
    with pytest.raises(ParameterError, match=message) as error:
        getattr(run, method)(**arguments)
    assert len(error.value.problems) == 1


def test_the_frames_work_after_the_chapter_has_finished(run: Readings) -> None:
    run.finish()
    assert RUNNING in set(run.tasks().task)


# the notebook


def test_the_notebook_shows_and_records_a_failure_with_both_logs(cluster: IncidentCluster) -> None:
    del cluster.answers["master"]["/master/state"]["frameworks"][0]["completed_tasks"][1:]
    cluster.print(FAILED, "stdout", "ERROR no key tiger-9", "Shutting down")
    incident = Investigate.open("site.yml", mode="apply", app="hello", failures=1)
    assert "1 live" in incident.show_tasks().caption
    assert "<svg" in incident.show_failures()._repr_html_()
    status, stdout, stderr = incident.show_logs().frame.text
    assert "out-of-memory" in status
    assert stdout == "ERROR no key ***\nShutting down"
    assert stderr.startswith("⚠ not read: node1 has no stderr")
    incident.finish()
    journal = (incident.directory / "journal.jsonl").read_text()
    assert "Shutting down" in journal
    assert "tiger-9" not in journal


def test_the_definition_has_no_free_text(cluster: IncidentCluster) -> None:
    uri = "http://ann:otter-2@files:81/otter-3.tgz"
    app = {**cluster.app, "cmd": "run otter-5", "mem": 32, "constraints": [], "uris": [uri], "fetch": [{"uri": uri}]}
    app["healthChecks"] = [{"protocol": "COMMAND", "command": {"value": "check otter-6"}}]
    app["portDefinitions"] = [{"port": 80, "labels": {"users": "otter-7"}}]
    cluster.answers["marathon"]["/v2/apps/hello"] = {"app": app}
    assert dict(Investigate.open("site.yml", app="hello").show_definition().frame.to_numpy()) == {
        "fetch": '[{"uri": "http://files:81/…"}]',
        "healthChecks": '[{"protocol": "COMMAND"}]',
        "mem": "32",
        "portDefinitions": '[{"port": 80}]',
    }


@pytest.mark.parametrize(
    ("uri", "shown"),
    [
        ("http://ann:ot@ter@files:81/app.tgz?token=1", "http://files:81/…"),
        *((f"http://ann:{password}@files:81/app.tgz", "…") for password in ("otter/2", "otter?2/x", "ot@ter/2", "1/x")),
        ("https://ann:otter@files/app.tgz?token=abc@tail", "…"),
        ("hdfs://names:8020/user/ann@EXAMPLE.COM/app.tgz", "…"),
    ],
)
def test_the_definition_shows_a_uri_only_by_its_certain_host(cluster: IncidentCluster, uri: str, shown: str) -> None:
    app = {**cluster.app, "fetch": [{"uri": uri}]}
    cluster.answers["marathon"]["/v2/apps/hello"] = {"app": app}
    fields = dict(Investigate.open("site.yml", app="hello").show_definition().frame.to_numpy())
    assert fields["fetch"] == f'[{{"uri": "{shown}"}}]'


def test_the_notebook_shows_an_app_that_never_had_a_task(cluster: IncidentCluster) -> None:
    incident = Investigate.open("site.yml", mode="apply", app="/idle")
    sections = (incident.show_tasks, incident.show_failures, incident.show_logs, incident.show_usage)
    assert [len(show().frame) for show in (*sections, incident.show_disks, incident.show_definition)] == [0] * 6


def test_the_notebook_refuses_an_unknown_app_when_it_opens(cluster: IncidentCluster) -> None:
    with pytest.raises(ParameterError, match="no app '/shop'"):
        Investigate.open("site.yml", app="/shop")
