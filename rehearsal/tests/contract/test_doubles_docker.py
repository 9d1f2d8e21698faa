"""Docker tasks on mesos-slave, with a docker command that runs `sleep` (fake_docker.sh)."""

import signal
import subprocess
from pathlib import Path
from typing import Any

import pytest
from rehearsal_support.daemons import Daemon, Mesos, eventually
from rehearsal_support.framework import Framework, task
from rehearsal_support.recordings import recorded

Json = dict[str, Any]


@pytest.fixture
def docker(mesos: Mesos) -> Path:
    """The docker command of a test."""
    link = mesos.directory / "docker"
    link.symlink_to(Path(__file__).with_name("fake_docker.sh"))
    return link


def docker_slave(mesos: Mesos, docker: Path, *flags: str) -> Daemon:
    return mesos.slave("--containerizers=docker,mesos", f"--docker={docker}", *flags)


def container(image: str, **more: object) -> Json:
    return {"type": "DOCKER", "docker": {"image": image, "network": "BRIDGE", **more}}


def names(docker: Path) -> list[str]:
    """Return the names of all containers."""
    result = subprocess.run([docker, "-H", "unix://x", "ps", "--format"], capture_output=True, text=True, check=True)
    return result.stdout.split()


@pytest.mark.long(part="variants")
def test_a_docker_task_is_pulled_run_recovered_and_killed(mesos: Mesos, docker: Path) -> None:
    master = mesos.master()
    slave = docker_slave(mesos, docker)
    (known,) = mesos.registered(1)
    with Framework(master.url) as framework:
        mapping = {"host_port": 8401, "container_port": 80, "protocol": "tcp"}
        info = task("web", "serve", ports=(8401,), container=container("pulled:1", port_mappings=[mapping]))
        framework.launch(framework.offer(), info)
        status = framework.status("web", "TASK_RUNNING")
        assert status["container_status"]["network_infos"][0]["ip_address"] == "172.17.0.2"
        label = {"key": "Docker.NetworkSettings.IPAddress", "value": "172.17.0.2"}
        assert status["labels"] == {"labels": [label]}
        (executor,) = slave.get("/state")["frameworks"][0]["executors"]
        name = f"mesos-{known['id']}.{executor['container']}"
        assert names(docker) == [name]
        argv = (Path(f"{docker}.d") / f"{name}.argv").read_text()
        for part in ("-p 8401:80/tcp", "--memory 33554432", "-e PORT=8401", f"-e MESOS_CONTAINER_NAME={name}"):
            assert part in argv
        shown = executor["tasks"][0]
        assert shown["container"]["docker"]["privileged"] is False
        assert shown["statuses"][0]["labels"] == [label]
        slave.signal(signal.SIGTERM)
        slave.ends()
        slave.start()
        mesos.registered(1)
        assert names(docker) == [name]
        framework.call("KILL", kill={"task_id": {"value": "web"}})
        assert framework.status("web", "TASK_KILLED")["message"] == ""


def recorded_containers() -> list[Json]:
    """Return the containers in a recording: one with volumes, parameters and a port mapping, and one without."""
    (state,) = recorded("nine-chapters/slave_state.json")
    executors = [executor for framework in state["frameworks"] for executor in framework["executors"]]
    return [shown["container"] for executor in executors for shown in executor["tasks"] if "container" in shown]


def test_containers_are_shown_as_recorded(mesos: Mesos, docker: Path) -> None:
    """With the defaults of all fields, and without empty lists."""
    master = mesos.master()
    slave = docker_slave(mesos, docker)
    mesos.registered(1)
    for number, recorded_container in enumerate(recorded_containers()):
        shown = {**recorded_container, "docker": {**recorded_container["docker"], "image": "t:1"}}
        requested = {"volumes": [], **shown, "docker": {"parameters": [], "port_mappings": [], **shown["docker"]}}
        del requested["docker"]["privileged"]
        if shown["docker"]["network"] == "HOST":
            del requested["docker"]["network"]
        name = f"web{number}"
        ports = tuple(mapping["host_port"] for mapping in requested["docker"]["port_mappings"])
        info = task(name, None, ports=ports, container=requested) | {"command": {"shell": False}}
        with Framework(master.url) as framework:
            framework.launch(framework.offer(), info)
            framework.status(name, "TASK_RUNNING")
            on_slave, on_master = (
                next(known for known in daemon.get("/state")["frameworks"] if known["id"] == framework.id)
                for daemon in (slave, master)
            )
            (executor,) = on_slave["executors"]
            assert executor["name"] == f"Command Executor (Task: {name}) (Command: NO EXECUTABLE)"
            assert executor["tasks"][0]["container"] == on_master["tasks"][0]["container"] == shown
            framework.call("KILL", kill={"task_id": {"value": name}})
            framework.status(name, "TASK_KILLED")


@pytest.mark.long(part="variants")
@pytest.mark.parametrize(
    ("image", "containerizers", "message"),
    [
        ("none:1", "docker,mesos", "Failed to launch container: Failed to '"),
        ("slow:1", "docker,mesos", "Failed to launch container: discarded"),
        ("t:1", "mesos", "Abnormal executor termination"),
    ],
)
def test_a_docker_task_that_cannot_start_fails(
    mesos: Mesos, docker: Path, image: str, containerizers: str, message: str
) -> None:
    master = mesos.master()
    slave = mesos.slave(
        f"--containerizers={containerizers}", f"--docker={docker}", "--executor_registration_timeout=1secs"
    )
    mesos.registered(1)
    with Framework(master.url) as framework:
        framework.launch(framework.offer(), task("x", "true", container=container(image)))
        assert framework.status("x", "TASK_FAILED")["message"].startswith(message)
    if image == "slow:1":
        assert "because it did not register within 1secs" in slave.text()
    if containerizers == "mesos":
        assert "None of the enabled containerizers (mesos) could create a container" in slave.text()


@pytest.mark.long(part="variants")
def test_a_container_that_ends_reports_its_status(mesos: Mesos, docker: Path) -> None:
    master = mesos.master()
    docker_slave(mesos, docker)
    mesos.registered(1)
    with Framework(master.url) as framework:
        framework.launch(framework.offer(), task("ends", "serve", container=container("t:1")))
        framework.status("ends", "TASK_RUNNING")
        subprocess.run([docker, "-H", "unix://x", "stop", "-t", "0", *names(docker)], check=True)
        message = framework.status("ends", "TASK_FAILED")["message"]
    assert message == "Docker container run error: Container exited on error: exited with status 137"


@pytest.mark.long(part="variants")
def test_a_new_slave_leaves_the_containers_of_the_old_one(mesos: Mesos, docker: Path) -> None:
    """It lists only containers whose name has its own id (`recover` in src/slave/containerizer/docker.cpp)."""
    master = mesos.master()
    slave = docker_slave(mesos, docker)
    mesos.registered(1)
    with Framework(master.url) as framework:
        framework.launch(framework.offer(), task("left", "serve", container=container("t:1")))
        framework.status("left", "TASK_RUNNING")
        slave.stop()
        (slave.directory / "meta/slaves/latest").unlink()
        slave.start()
        framework.status("left", "TASK_LOST")
    mesos.registered(1)
    assert len(names(docker)) == 1


@pytest.mark.long(part="variants")
def test_a_slave_ends_without_a_docker_command(mesos: Mesos) -> None:
    slave = docker_slave(mesos, mesos.directory / "missing")
    assert slave.ends() == 1
    assert "Failed to create a containerizer: Could not create DockerContainerizer" in slave.text()


@pytest.mark.long(part="variants")
def test_a_slave_that_was_registered_ends_without_a_running_docker_daemon(mesos: Mesos) -> None:
    program = mesos.directory / "docker"
    program.write_text(
        '#!/bin/sh\n[ "$3" = --version ] && exec echo Docker version 1.11.1,\necho is it running >&2; exit 1\n'
    )
    program.chmod(0o755)
    mesos.master()
    slave = docker_slave(mesos, program)
    mesos.registered(1)
    eventually(lambda: list(slave.directory.glob("meta/slaves/latest/slave.info")), "it stores its registration")
    slave.stop()
    assert slave.start().ends() == 1
    assert f"Failed to perform recovery: Collect failed: Failed to '{program} -H unix" in slave.text()
