"""Why MySQL does not run: by the exit of its container, its log, and the errors of clients."""

from __future__ import annotations

import json
import os
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import pytest
from local_host import PRESENT, LocalHost, write_program
from model_host import ModelHost, on_models
from mysql_site import CONTAINER, PASSWORD, ROOT_PASSWORD, site

from runbook.errors import ConnectionCut, EndpointUnreachable, LoginRefused, NotFound, NotReady, RunbookError
from runbook.facts.containers import ContainerLog
from runbook.facts.logs import LogLines
from runbook.findings import Finding, Severity
from runbook.remote.hosts import Hosts
from runbook.services.mysql import diagnose
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.diagnose import ended_containers, exposed_passwords, of_error, of_log
from runbook.services.mysql.host import DataHost
from runbook.services.mysql.steps import secrets_directory

ENDED = replace(CONTAINER, running=False, exit_code=1, finished="2016-08-03T07:32:20Z")

LOGS = {
    "no root password reached the image": [
        "error: database is uninitialized and password option is not specified ",
        "2026-11-25 [ERROR] [Entrypoint]: Database is uninitialized and password option is not specified",
        "error: database is uninitialized and MYSQL_ROOT_PASSWORD not set",
        "docker-entrypoint: the data directory is empty and MYSQL_ROOT_PASSWORD is not set",
    ],
    "another server runs on the data directory": [
        "2016-08-03T07:32:17.000Z 0 [ERROR] InnoDB: Unable to lock ./ibdata1, error: 11",
        "2026-11-25  0:58:01 0 [ERROR] mariadbd: Can't lock aria_log_control for exclusive use, error: 11.",
    ],
    "the disk of the data directory is full": [
        "2016-08-03T07:32:17Z 0 [ERROR] InnoDB: Error number 28 means 'No space left on device'",
        "mysqld: Error writing file './mysql-bin.index' (Errcode: 28 - No space left on device)",
    ],
    "the server cannot write to the data directory": [
        "chown: changing ownership of '/var/lib/mysql/': Permission denied",
        "mysqld: Can't create/write to file '/var/lib/mysql/is_writable' (Errcode: 13 - Permission denied)",
    ],
    "the data directory contains files that are not MySQL data": [
        "2016-08-03T07:32:17Z 0 [ERROR] --initialize specified but the data directory has files in it. Aborting.",
    ],
    "the data was initialised only in part, or by another version": [
        "2016-08-03T07:32:17Z 0 [ERROR] Fatal error: Can't open and lock privilege tables: Table 'mysql.user' doesn't "
        "exist",
        "2026-11-25  0:58:01 0 [ERROR] InnoDB: Unsupported redo log format. The redo log was created with MySQL 8.0.",
        "2026-11-25  0:58:01 0 [ERROR] Could not open mysql.plugin table: \"Table 'mysql.plugin' doesn't exist\"",
    ],
    "the image has an older version than the one that wrote the data": [
        "[ERROR] [MY-013171] [InnoDB] Cannot boot server version 80033 on data directory built by version 90600. "
        "Downgrade is not supported",
    ],
    "the image's version cannot upgrade the data without a version in between": [
        "[ERROR] [MY-014060] [Server] Invalid MySQL server upgrade: Cannot upgrade from 50744 to 80402.",
    ],
    "the previous version did not shut down cleanly, and this one cannot recover its data": [
        "[ERROR] [MY-012526] [InnoDB] Upgrade after a crash is not supported. This redo log was created with MySQL 5.7",
    ],
    "the image was built for another or a newer processor": ["Fatal glibc error: CPU does not support x86-64-v2"],
    "MySQL has too little memory": [
        "2016-08-03T07:32:17Z 0 [ERROR] InnoDB: Cannot allocate memory for the buffer pool",
    ],
    "a process that is not a Mesos task listens on the port that Mesos assigned": [
        "docker: Error response from daemon: Bind for 0.0.0.0:8290 failed: port is already allocated.",
    ],
    "the data was initialised with another password": [
        "ERROR 1045 (28000): Access denied for user 'root'@'localhost' (using password: YES)",
    ],
    "the server does not support an option of its configuration": [
        "2016-08-03T07:32:17Z 0 [ERROR] unknown variable 'log-slow=1'",
    ],
}


@pytest.mark.parametrize(("cause", "line"), [(cause, line) for cause, lines in LOGS.items() for line in lines])
def test_known_failures_are_found_in_the_log(cause: str, line: str) -> None:
    log = ["2016-08-03T07:32:16Z 0 [Note] mysqld (mysqld 5.7.13) starting as process 1 ...", line, ""]
    (finding,) = of_log("node2", ENDED, log)
    assert (finding.subject, finding.cause) == ("node2", cause)
    assert line.strip() in finding.evidence
    assert "container 771b0ba79c3d, ended with 1" in finding.evidence
    assert finding.hint


@pytest.mark.parametrize(
    ("name", "cause"),
    [
        ("downgrade", "older version"),
        ("case", "lower_case_table_names"),
        ("corrupt", "damaged"),
        *((name, "a file is missing") for name in ("noibdata", "nodict", "noredo", "binlog")),
        *((name, "does not support an option") for name in ("option", "sqlmode")),
    ],
)
def test_recorded_end_of_mysql_8_has_one_cause(name: str, cause: str) -> None:
    log = (Path(__file__).parents[3] / f"payloads/mysql-8.4.2/{name}.log").read_text()
    (finding,) = of_log("node2", ENDED, log.splitlines())
    assert cause in finding.cause


def test_unknown_error_is_not_hidden_by_the_shutdown() -> None:
    (finding,) = of_log("node2", ENDED, ["[ERROR] something new", *["[Note] Shutting down plugin"] * 40])
    assert finding.evidence.endswith("[ERROR] something new")


def test_normal_log_reveals_no_known_failure() -> None:
    log = [
        "2016-08-03T07:32:17Z 0 [Warning] TIMESTAMP with implicit DEFAULT value is deprecated.",
        "2016-08-03T07:32:17Z 0 [Note] InnoDB: Using Linux native AIO",
        "2016-08-03T07:32:18Z 0 [Note] mysqld: ready for connections.",
        "2016-08-03T07:33:18Z 0 [Note] mysqld: Shutdown complete",
    ]
    (finding,) = of_log("node2", ENDED, log)
    assert finding.cause == "the server ended for an unknown reason"
    assert "Shutdown complete" in finding.evidence
    (finding,) = of_log("node2", ENDED, [])
    assert finding.evidence.endswith("it printed nothing")


def test_killed_container_may_have_been_out_of_memory() -> None:
    (finding,) = of_log("node2", replace(ENDED, exit_code=137, out_of_memory=True), ["starting"])
    assert finding.cause == "MySQL has too little memory"
    assert "6.3" in finding.hint
    (finding,) = of_log("node2", replace(ENDED, exit_code=137), [])
    assert finding.cause == "the server was killed"
    assert "oom-killer" in finding.hint


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (LoginRefused("x", "y"), "the server refuses the passwords of the parameters"),
        (NotFound("x", "y"), "a database, table or container is missing"),
        (ConnectionCut("x", "y"), "the server closes connections: it is starting or stopping"),
        (EndpointUnreachable("x", "y"), "the server does not answer"),
    ],
)
def test_errors_of_clients_are_findings(error: RunbookError, cause: str) -> None:
    assert (of_error("node2", error).cause, of_error("node2", error).hint) == (cause, "y")


@pytest.mark.parametrize(
    ("configured", "count"),
    [
        (datetime(2016, 8, 3, 7, 32, 18), 1),  # the clocks of hosts differ by seconds
        (datetime(2016, 8, 3, 7, 42), 0),
        (None, 1),
    ],
)
def test_container_from_before_a_change_of_the_app_is_ignored(
    monkeypatch: pytest.MonkeyPatch, configured: datetime | None, count: int
) -> None:
    """An upgrade ends it."""

    def configured_at(_: object) -> datetime:
        if configured is None:
            raise NotReady("Marathon does not answer")
        return configured

    monkeypatch.setattr(diagnose, "configured_at", configured_at)
    monkeypatch.setattr(DataHost, "ask", lambda hosts: DataHost(containers=(ENDED,)))
    on_models(monkeypatch, lambda name: ModelHost(given={ContainerLog: LogLines(())}))
    assert len(ended_containers(Hosts.of(site()))) == count


# exposed passwords


@pytest.mark.parametrize("shell", PRESENT)
def test_files_and_containers_that_expose_a_password_are_found(
    tmp_path: Path, shell: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("runbook.remote.ssh.state_directory.STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setattr("runbook.services.mysql.steps.DIRECTORY", str(tmp_path / "etc"))
    parameters = site()
    updates = tmp_path / "mesos/meta/slaves/S0/task.updates"
    updates.parent.mkdir(parents=True)
    updates.write_bytes(f"\0\1MYSQL_PASSWORD={PASSWORD}\0".encode())
    (updates.parent / "task.info").write_bytes(b"MYSQL_USER=test")
    inspected = [{"Id": "aaa", "Config": {"Env": [f"X={ROOT_PASSWORD}"]}}, {"Id": "bbb", "Config": {}}]
    listed = "echo 'CONTAINER ID'; echo 'aaa||||||'; echo 'bbb||||||'"
    docker = f"case $1 in (ps) {listed};; (inspect) echo '{json.dumps(inspected)}';; esac"
    write_program(tmp_path / "bin", "docker", docker)
    host = LocalHost(shell, tmp_path, environment={"PATH": f"{tmp_path}/bin:{os.environ['PATH']}"})
    monkeypatch.setattr(Hosts, "reading", lambda hosts, name: host.facts())
    monkeypatch.setattr("runbook.services.mesos.flags.DaemonDirectories.on", lambda *_: (str(tmp_path / "mesos"),))
    assert len(exposed_passwords(Hosts.of(parameters))) == 0  # before 6.1
    files = Path(secrets_directory(parameters))
    files.mkdir(parents=True)
    (files / "MYSQL_ROOT_PASSWORD").write_text(f"{ROOT_PASSWORD}\n")
    (files / "MYSQL_PASSWORD").write_text(f"{PASSWORD}\n")
    found = exposed_passwords(Hosts.of(parameters))
    assert [finding.evidence for finding in found] == [f"file {updates}", "docker inspect aaa"]
    assert all("ALTER USER" in finding.hint for finding in found)
    assert "heron" not in str(found)

    write_program(tmp_path / "bin", "docker", "echo 'out of luck' >&2; exit 1")
    assert [finding.severity for finding in exposed_passwords(Hosts.of(parameters))] == [Severity.UNKNOWN]


@pytest.mark.parametrize(
    ("state", "severities"), [("healthy", []), ("running", [Severity.UNKNOWN]), ("unhealthy", [Severity.PROBLEM])]
)
def test_an_earlier_kill_is_no_problem_of_a_new_task_that_serves(
    monkeypatch: pytest.MonkeyPatch, state: str, severities: list[Severity]
) -> None:
    monkeypatch.setattr(Placement, "find", lambda _: Placement("mysql.2", "node1", "127.0.0.1", 1, state))
    monkeypatch.setattr(diagnose, "_refusals", lambda *_: [])
    monkeypatch.setattr(diagnose, "_unhealthy", lambda _: [Finding("node1", "the server was killed", "", "")])
    with Hosts.of(site()) as hosts:
        assert [finding.severity for finding in diagnose.explain(hosts)] == severities
