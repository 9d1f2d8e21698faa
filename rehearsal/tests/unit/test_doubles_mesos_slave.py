"""The double of mesos-slave: Docker, recovery, executors; and the scripts that start the Mesos doubles."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from rehearsal import rpms
from rehearsal.doubles.common.http import Request, Response
from rehearsal.doubles.mesos import checkpoint, executors
from rehearsal.doubles.mesos.docker import Docker, DockerError
from rehearsal.doubles.mesos.executors import Executor
from rehearsal.doubles.mesos.flags import SLAVE, Flags
from rehearsal.doubles.mesos.glog import Log
from rehearsal.doubles.mesos.slave import Slave
from rehearsal.doubles.mesos.tasks import Task, make_status

WRAPPER = rpms.RECIPES / "mesos" / "mesos-init-wrapper"
Script = Callable[[str], Path]


def docker_task(**docker: object) -> Task:
    """The Docker task of the recorded conversation with Mesos, with changes to `docker`."""
    info = {
        "name": "dock",
        "task_id": {"value": "dock"},
        "agent_id": {"value": "S0"},
        "command": {"shell": True, "value": "sleep 1000"},
        "resources": [
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}},
            {"name": "mem", "type": "SCALAR", "scalar": {"value": 32}},
        ],
        "container": {"type": "DOCKER", "docker": {"image": "t:1", "network": "BRIDGE", **docker}},
    }
    return Task(info, "F0")


# Docker


@pytest.fixture
def script(tmp_path: Path) -> Script:
    """Create a program from the text of a shell script."""

    def create(text: str) -> Path:
        path = tmp_path / "program"
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)
        return path

    return create


def test_a_task_becomes_a_docker_run() -> None:
    docker = Docker(Flags(SLAVE, [], {}))
    task = docker_task(port_mappings=[{"host_port": 9010, "container_port": 8080, "protocol": "tcp"}], privileged=True)
    task.info["container"]["volumes"] = [
        {"host_path": "/opt/data", "container_path": "/data", "mode": "RO"},
        {"host_path": "relative", "container_path": "/r"},
        {"container_path": "/anonymous"},
    ]
    argv = docker.run_command("mesos-S0.uuid", task, "/box", {"PORT": "9010"})
    assert " ".join(argv) == (
        "docker -H unix:///var/run/docker.sock run --cpu-shares 102 --memory 33554432 --privileged -e PORT=9010 "
        "-v /opt/data:/data:ro -v /box/relative:/r:rw -v /anonymous:rw -v /box:/mnt/mesos/sandbox --net bridge "
        "-p 9010:8080/tcp --entrypoint /bin/sh --name mesos-S0.uuid t:1 -c sleep 1000"
    )


def test_a_task_without_a_shell_keeps_the_entrypoint() -> None:
    docker = Docker(Flags(SLAVE, [], {}))
    task = docker_task(parameters=[{"key": "hostname", "value": "db"}])
    task.info["command"] = {"shell": False, "arguments": ["--verbose"]}
    argv = docker.run_command("n", task, "/box", {})
    assert argv[argv.index("--hostname=db") :] == ["--hostname=db", "--name", "n", "t:1", "--verbose"]


def test_only_a_plain_version_of_docker_is_accepted(script: Script) -> None:
    """With the words of the real mesos-slave 0.28.0 about Debian's Docker."""
    Docker(Flags(SLAVE, [f"--docker={script('echo Docker version 1.11.1, build 5604cbe')}"], {})).check_version()
    debian = script("echo Docker version 20.10.24+dfsg1, build 297e128")
    with pytest.raises(DockerError, match=r"parse docker version: Invalid version component 24\+dfsg1"):
        Docker(Flags(SLAVE, [f"--docker={debian}"], {})).check_version()


@pytest.mark.parametrize(
    ("image", "force", "commands"),
    [
        ("t:1", False, "inspect t:1\npull t:1\n"),
        ("t", True, "pull t:latest\n"),
        ("host:8600/t", False, "inspect host:8600/t:latest\npull host:8600/t:latest\n"),
    ],
)
def test_a_missing_image_is_pulled(script: Script, tmp_path: Path, image: str, force: bool, commands: str) -> None:
    program = script(f'shift 2; echo "$@" >>{tmp_path}/commands; [ "$1" = pull ]')
    Docker(Flags(SLAVE, [f"--docker={program}"], {})).provide(image, force, 5)
    assert (tmp_path / "commands").read_text() == commands


def test_a_failed_pull_reports_the_output_of_docker(script: Script) -> None:
    program = script("echo no such host >&2; exit 1")
    with pytest.raises(DockerError) as failure:
        Docker(Flags(SLAVE, [f"--docker={program}"], {})).provide("t:1", True, 5)
    command = f"{program} -H unix:///var/run/docker.sock pull t:1"
    assert str(failure.value) == f"Failed to '{command}': exit status = exited with status 1 stderr = no such host\n"


# Recovery


@pytest.fixture
def store(tmp_path: Path) -> checkpoint.Store:
    """A work_dir in which the slave S0 ran."""
    store = checkpoint.Store(str(tmp_path))
    assert store.recoverable() is None
    store.create_slave("S0", {"hostname": "a"})
    return store


def test_metadata_has_the_layout_of_mesos(store: checkpoint.Store, tmp_path: Path) -> None:
    assert os.readlink(tmp_path / "meta/slaves/latest") == str(tmp_path / "meta/slaves/S0")
    assert store.recoverable() == tmp_path / "meta/slaves/S0"
    run = store.create_run("S0", "F0", "task")
    inner = f"slaves/S0/frameworks/F0/executors/task/runs/{run.container}"
    assert (run.sandbox, run.meta) == (tmp_path / inner, tmp_path / "meta" / inner)
    assert os.readlink(run.sandbox.with_name("latest")) == str(run.sandbox)


def test_a_slave_does_not_recover_after_a_reboot(store: checkpoint.Store, tmp_path: Path) -> None:
    (tmp_path / "meta/boot_id").write_text("another boot")
    assert store.recoverable() is None
    assert not store.latest.is_symlink()
    assert (tmp_path / "meta/slaves/S0/slave.info").exists()


def test_unacknowledged_statuses_survive_a_restart(store: checkpoint.Store) -> None:
    store.keep_framework("S0", "F0", {"name": "f"})
    executor = Executor.create({"name": "f"}, docker_task(), store.create_run("S0", "F0", "dock"))
    first = make_status("dock", "TASK_RUNNING", "SOURCE_EXECUTOR")
    second = make_status("dock", "TASK_FAILED", "SOURCE_EXECUTOR", message="Container exited with status 1")
    executor.note(first)
    executor.note(second)
    assert not executor.acknowledge(second["uuid"])
    assert executor.acknowledge(first["uuid"])
    ((framework, framework_id, executor_id, run),) = store.runs("S0")
    recovered = Executor.recover(framework, framework_id, run)
    assert recovered is not None
    assert (recovered.key, executor_id, recovered.framework) == (("F0", "dock"), "dock", {"name": "f"})
    assert recovered.waiting == [second]
    assert recovered.task.state == "TASK_FAILED"


def test_another_process_with_the_pid_of_an_executor_is_not_the_executor(store: checkpoint.Store) -> None:
    run = store.create_run("S0", "F0", "task")
    assert checkpoint.live_pid(run) is None
    checkpoint.keep_pid(run, os.getpid())
    assert checkpoint.live_pid(run) == os.getpid()
    (run.meta / "pids/forked.start").write_text("1")
    assert checkpoint.live_pid(run) is None


# The slave


@pytest.fixture
def slave(tmp_path: Path) -> Iterator[Slave]:
    """A slave that has not been started."""
    flags = Flags(SLAVE, ["--ip=127.0.0.1", "--port=0", f"--work_dir={tmp_path}", "--master=127.0.0.1:5050"], {})
    slave = Slave(flags, Log("mesos-slave"))
    yield slave
    slave.server.server_close()


def test_a_recovering_slave_is_healthy_but_has_no_state(slave: Slave) -> None:
    def get(path: str) -> tuple[int, bytes]:
        answer = slave.server.answer(Request("GET", path, {}, b"", ("127.0.0.1", 1)))
        assert isinstance(answer, Response)
        return answer.status, answer.body

    assert get("/slave(1)/state") == (503, b"Slave has not finished recovery")
    assert get("/slave(1)/health") == (200, b"")


def test_the_end_of_a_task_is_reported_while_its_start_is_acknowledged(
    slave: Slave, monkeypatch: pytest.MonkeyPatch
) -> None:
    slave.id = "S0"
    slave.store.create_slave("S0", {})
    executor = Executor.create({"name": "f"}, docker_task(), slave.store.create_run("S0", "F0", "dock"))
    slave.executors[executor.key] = executor
    running = make_status("dock", "TASK_RUNNING", "SOURCE_EXECUTOR")
    slave._report(executor, running)

    def acknowledge_first(*parts: str, **more: Any) -> dict[str, object]:
        slave._acknowledged({"framework_id": "F0", "task_id": "dock", "uuid": running["uuid"]})
        return make_status(*parts, **more)

    monkeypatch.setattr(executors, "make_status", acknowledge_first)
    slave.launcher._end(executor, "TASK_KILLED", "Command terminated with signal Terminated", None)
    assert [status["state"] for status in executor.waiting] == ["TASK_KILLED"]
    assert slave.executors == {executor.key: executor}
    slave._acknowledged({"framework_id": "F0", "task_id": "dock", "uuid": executor.waiting[0]["uuid"]})
    assert (slave.executors, list(slave.completed)) == ({}, [executor])


def test_an_executor_runs_a_command_and_writes_its_outcome(tmp_path: Path) -> None:
    program = rpms.DOUBLES / "mesos" / "executor.py"
    ready, started = os.pipe()
    order = {
        "argv": ["sh", "-c", "echo out; exit 3"],
        "env": {"PATH": os.environ["PATH"]},
        "user": None,
        "exit": str(tmp_path / "exit"),
        "grace": 1,
        "stop": None,
        "banner": ["Starting task t"],
        "ready": started,
        "lifeline": None,
    }
    result = subprocess.run(
        [str(program)],
        input=json.dumps(order),
        capture_output=True,
        text=True,
        timeout=30,
        pass_fds=[started],
        check=True,
    )
    os.close(started)
    with open(ready, "rb") as pipe:
        assert pipe.read() == b"1"
    assert json.loads((tmp_path / "exit").read_text()) == {"status": 3, "killed": False}
    lines = result.stdout.splitlines()
    assert (lines[0], lines[-1].partition(" (pid")[0]) == ("Starting task t", "Command exited with status 3")
    assert "out" in lines


# On the nodes


@pytest.mark.parametrize(
    ("role", "files", "flags"),
    [
        (
            "master",
            {
                "mesos/zk": "zk://a:2181,b:2181/mesos\n",
                "default/mesos": 'LOGS=/var/log/mesos\nULIMIT="-n 512"\n',
                "default/mesos-master": "PORT=8150\nZK=`cat /etc/mesos/zk`\nMESOS_CLUSTER=lab\n",
                "mesos-master/quorum": "2\n",
                "mesos-master/?no-hostname_lookup": "",
                "mesos-master/.hidden": "x",
            },
            "--zk=zk://a:2181,b:2181/mesos --port=8150 --log_dir=/var/log/mesos --no-hostname_lookup --quorum=2 lab",
        ),
        (
            "slave",
            {
                "default/mesos-slave": "MASTER=zk://a/mesos\nPORT=1\n",
                "mesos-slave/port": "5051",
                "mesos-slave/attributes/rack": "r1",
                "mesos-slave/attributes/zone": "z",
                "mesos-slave/resources/ports": "[1-2]",
            },
            "--master=zk://a/mesos --port=5051 --attributes=rack:r1;zone:z --resources=ports:[1-2]",
        ),
    ],
)
def test_files_become_flags_and_output_goes_to_syslog(
    tmp_path: Path, role: str, files: dict[str, str], flags: str
) -> None:
    """The wrapper runs with its absolute paths below a directory, and with a logger that writes to files."""
    text = WRAPPER.read_text(encoding="utf-8").replace("/etc/", f"{tmp_path}/etc/")
    wrapper = tmp_path / "wrapper"
    wrapper.write_text(text.replace("/usr/sbin/", f"{tmp_path}/sbin/"))
    for name, content in files.items():
        path = tmp_path / "etc" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content.replace("/etc/", f"{tmp_path}/etc/"))
    programs = {
        f"sbin/mesos-{role}": 'echo "$@" "${MESOS_CLUSTER:-}"; echo "$0" >&2',
        "bin/logger": f'while read -r line; do echo "$*: $line" >>{tmp_path}/log.$2; done',
    }
    for name, content in programs.items():
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"#!/bin/sh\n{content}\n")
        path.chmod(0o755)
    # The loggers inherit descriptor 3 and keep the pipe open, so `run` returns when both have written.
    environment = {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}"}
    subprocess.run(["bash", "-c", f"bash {wrapper} {role} 3>&1 | cat"], env=environment, check=True, timeout=30)
    tag, _, line = (tmp_path / "log.user.info").read_text().partition(": ")
    assert tag.startswith(f"-p user.info -t mesos-{role}[")
    assert line.strip() == flags
    assert f"sbin/mesos-{role}" in (tmp_path / "log.user.err").read_text()


def test_the_wrapper_refuses_other_roles() -> None:
    result = subprocess.run(["bash", str(WRAPPER), "agent"], capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (1, "usage: mesos-init-wrapper master|slave\n")


def test_doubles_on_the_nodes_need_only_kazoo() -> None:
    """Nodes have Debian's Python 3.11 without this repository."""
    for path in [path for name in ("common", "mesos", "marathon") for path in (rpms.DOUBLES / name).glob("*.py")]:
        imports = re.findall(r"^(?:from|import) (\w+)", path.read_text(encoding="utf-8"), re.MULTILINE)
        assert {*imports} <= {*sys.stdlib_module_names, "kazoo"}, path
