"""A restart of Docker keeps what the process has, or is refused before the stop."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from docker_payloads import answer
from local_host import PRESENT, encoded
from zookeeper_payloads import site

from runbook.errors import StepFailed
from runbook.remote.engine.step import Change
from runbook.services.docker.restart import DockerRestart
from runbook.services.docker.steps import REGISTRY_DROP_IN, DockerPackage, DockerService
from runbook.services.registry.steps import docker_service
from runbook.services.registry.trust import Trust
from runbook.services.versions.docker_package import docker_probe, installed_docker
from runbook.services.versions.inventory import STORAGE_DRIVER

PACKAGED = "/usr/lib/systemd/system/docker.service"
RESTART = Change("restart", actions=("restart",))


def file(path: str, text: str) -> str:
    return f"launch_file=1 {encoded(text)} {path}\n"


def unit(text: str, path: str = PACKAGED) -> str:
    return f"launch_{'dropin' if path.endswith('.conf') else 'fragment'}={path}\n{file(path, text)}"


def runs(command: str, **environment: str) -> str:
    lines = [f"runs={word}" for word in command.split()]
    lines += [f"environ={name} {value}" for name, value in environment.items()]
    return "\n".join(["launch=read", *lines, ""])


# Docker

HOSTS = "daemon_json=" + encoded('{"hosts": ["unix:///run/docker.sock"]}') + "\n"


def docker(running: str, options: str, **environment: str) -> str:
    text = "EnvironmentFile=/etc/sysconfig/docker\nExecStart=/usr/bin/docker daemon $OPTIONS"
    files = unit(text) + file("/etc/sysconfig/docker", f"OPTIONS='{options}'")
    return files + runs(f"/usr/bin/docker daemon {running}", **environment)


@pytest.mark.parametrize(
    ("state", "message"),
    [
        (docker("-g /srv", ""), "lose --data-root=/srv"),
        (docker("--bip=10.1.0.1/24", "--bip 10.2.0.1/24"), "lose --bip=10.1.0.1/24"),
        (docker("", "-s overlay"), "switch to --storage-driver=overlay"),
        (docker("", "", HTTP_PROXY="http://proxy"), "lose HTTP_PROXY"),
        (docker("", "") + "launch_unit=\n", "docker.service did not start"),
        (runs("/bin/sh -c start"), "could not read the command line"),
        ("", "could not determine"),
        (docker("-H fd://", "-H fd://") + HOSTS, "both its command and /etc/docker/daemon.json set --host"),
    ],
    ids=["graph", "bridge", "storage", "proxy", "by hand", "wrapper", "unknown", "set twice"],
)
def test_docker_that_would_lose_a_setting_is_not_restarted(state: str, message: str) -> None:
    with pytest.raises(StepFailed, match=message):
        DockerRestart.read(state).guarded(RESTART)


def test_an_option_may_change_its_spelling_or_move_to_daemon_json() -> None:
    moved = encoded('{"insecure-registries": ["a:1"]}')
    state = docker("-g /srv --insecure-registry a:1", "--graph=/srv") + f"daemon_json={moved}\n"
    assert DockerRestart.read(state).guarded(RESTART) == RESTART


def test_a_rewritten_drop_in_is_judged_by_the_command_that_it_will_repeat() -> None:
    def rewritten(option: str) -> Change:
        state = docker(option, "") + unit(f"ExecStart=\nExecStart=/usr/bin/docker daemon {option}", REGISTRY_DROP_IN)
        return DockerRestart.read(state).rewriting(REGISTRY_DROP_IN, RESTART, lambda entry: False)

    assert rewritten("--debug").gates == ("drop-settings",)
    with pytest.raises(StepFailed, match="differ in --data-root=/srv"):
        rewritten("-g /srv")


ENGINE = "installed=\ndocker_rpm=docker-engine 1.11.1-1\ndriver=devicemapper\ncontainer=web (nginx:1)\n"
PLAIN = ENGINE + docker("-H fd://", "-H fd://")
DROP_IN = unit("ExecStart=\nExecStart=/usr/bin/docker daemon -H fd://", REGISTRY_DROP_IN)
EDITED = f"edited_unit={PACKAGED}\n"


@pytest.mark.parametrize("launch", ["", runs("/bin/sh -c start")], ids=["silent", "wrapper"])
def test_an_upgrade_of_an_unread_docker_is_planned_but_not_applied(launch: str) -> None:
    step = DockerPackage("docker-ce", "17.03.2-1")
    change = step.plan(ENGINE + launch)
    assert change is not None
    assert change.gates == ("upgrade", "restart-docker")
    assert "an apply refuses" in change.summary
    assert [claim.probe().holds for claim in step.preconditions("node1", change)] == [False]
    assert "yum" not in step.script(change)


@pytest.mark.parametrize(
    "state",
    [docker("--log-opt splunk-token=hush-8231", ""), docker("", "", HTTP_PROXY="http://ann:hush-8231@proxy")],
    ids=["option", "proxy"],
)
def test_a_refusal_shows_no_secret(state: str) -> None:
    (obstacle,) = DockerRestart.read(state).obstacles()
    assert "hush-8231" not in obstacle


def dockerd(options: str = "", settings: str = "{}", live: str = "true") -> str:
    """A Docker whose process and unit have these options, and whose package is newer than the process."""
    active = "LoadState=loaded\nActiveState=active\nSubState=running\nUnitFileState=enabled\nMainPID=7\n"
    age = "ticks=100\nhertz=100\nnow=1800000100.0\nuptime=100.0\ninstalled=1800000050\n"
    launch = unit(f"ExecStart=/usr/bin/dockerd {options}") + runs(f"/usr/bin/dockerd {options}")
    return f"{active}{age}{launch}daemon_json={encoded(settings)}\nlisted=yes\nlive_restore={live}\n"


LIVE = '{"live-restore": true}'
DATABASE, TASK = "db (mysql:5.7)", "mesos-S0.1 (mysql:5.7)"


@pytest.mark.parametrize(
    "step",
    [DockerService(package="docker-ce"), docker_service(site(), "a:1", Trust(True, 7, "1.13.1", live_restore=True))],
    ids=["chapter 5", "chapter 7"],
)
@pytest.mark.parametrize(
    ("state", "containers", "ended"),
    [
        (dockerd(settings=LIVE), [DATABASE], []),
        (dockerd("--live-restore"), [DATABASE], []),
        (dockerd(settings=LIVE), [DATABASE, TASK], [TASK]),
        (dockerd(), [DATABASE], [DATABASE]),
        (dockerd(settings='{"live-restore": false}'), [DATABASE], [DATABASE]),
        (dockerd("--live-restore=false"), [DATABASE], [DATABASE]),
        (dockerd("--config-file /etc/other.json", LIVE), [DATABASE], [DATABASE]),
        (dockerd(settings=LIVE, live="false"), [DATABASE], [DATABASE]),
        (dockerd(settings=LIVE, live=""), [DATABASE], [DATABASE]),
    ],
    ids=["file", "option", "task", "removed", "off", "option off", "other file", "not yet", "not reported"],
)
def test_live_restore_spares_only_containers_that_both_daemons_keep(
    step: DockerService, state: str, containers: list[str], ended: list[str]
) -> None:
    change = step.plan(state + "".join(f"container={container}\n" for container in containers))
    assert change is not None
    assert (change.actions, change.gates) == (("restart",), ("restart-docker",) if ended else ())
    assert [container for container in containers if container in change.consequence] == ended


def test_live_restore_is_not_counted_on_if_the_settings_are_rewritten() -> None:
    state = dockerd(settings=LIVE) + f"container={DATABASE}\n"
    change = DockerService(package="docker-ce").plan(state, frozenset({"/etc/docker/daemon.json"}))
    assert change is not None
    assert change.gates == ("restart-docker",)


def test_the_package_of_docker_23_needs_overlay_in_the_next_start() -> None:
    def upgrade(state: str) -> Change | None:
        installed = "installed=20.10.24-3\ndocker_rpm=docker-ce 20.10.24-3\ndriver=overlay\n"
        return DockerPackage("docker-ce", "23.0.6-1").plan(state + installed)

    with pytest.raises(StepFailed, match="overlay unless that is configured"):
        upgrade(dockerd())
    for state in (dockerd("-s overlay"), dockerd(settings='{"storage-driver": "overlay"}')):
        assert upgrade(state).gates == ("upgrade",)


@pytest.mark.parametrize(
    ("current", "desired", "d_type", "is_refused"),
    [
        ("20.10.24-3", "23.0.6-1", "false", True),
        ("20.10.24-3", "25.0.5-1", "false", True),
        ("1.12.6-1", "25.0.5-1", "", True),
        ("20.10.24-3", "25.0.5-1", "true", False),
        ("19.03.15-3", "20.10.24-3", "false", False),
    ],
)
def test_docker_23_and_later_need_d_type(current: str, desired: str, d_type: str, is_refused: bool) -> None:
    state = f"{dockerd()}installed={current}\ndocker_rpm=docker-ce {current}\ndriver=overlay2\nd_type={d_type}\n"
    step = DockerPackage("docker-ce", desired)
    if is_refused:
        with pytest.raises(StepFailed, match="without d_type"):
            step.plan(state)
    else:
        assert step.plan(state).gates == ("upgrade",)


def test_the_storage_is_read_from_the_recorded_docker_info() -> None:
    info = Path(__file__).parents[2] / "payloads/docker-20.10.24/info.txt"
    script = f"timeout() {{ cat '{info}'; }}\n{STORAGE_DRIVER}"
    output = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=True).stdout
    assert output == "driver=overlay2\nd_type=true\n"


def test_an_upgrade_by_rename_has_both_gates_and_names_the_hop() -> None:
    change = DockerPackage("docker-ce", "17.03.2-1").plan(PLAIN + EDITED)
    assert change is not None
    assert change.gates == ("upgrade", "restart-docker")
    assert change.summary == "replace docker-engine 1.11.1-1 by docker-ce 17.03.2-1"
    assert all(text in change.consequence for text in ("1.11.1-1 -> 17.03.2-1", "web (nginx:1)", "which was edited"))


@pytest.mark.parametrize(
    ("package", "state", "message"),
    [
        (DockerPackage("docker-ce", "24.0.9-1"), PLAIN, "drops the storage driver devicemapper"),
        (DockerPackage("docker-ce"), PLAIN, "set docker.package to docker-engine"),
        (DockerPackage("docker-engine", "1.12.6-1"), PLAIN + DROP_IN, "has -H fd://"),
        (DockerPackage("docker-ce", "19.03.9-1"), PLAIN + DROP_IN, "does not start with `daemon`"),
        (DockerPackage("docker-engine", "1.12.6-1"), ENGINE + docker("-g /a", "-g /a") + EDITED, "lose --data-root"),
        (DockerPackage("docker-ce", "19.03.9-1"), "installed=\ndocker_rpm=docker-ce ?\n", "rpm cannot read"),
        (DockerPackage("docker-ce", "19.03.9-1"), ENGINE + docker("", "") + HOSTS, "also sets hosts"),
    ],
    ids=["storage", "no version", "socket", "command", "edited unit", "broken rpm", "hosts"],
)
def test_an_upgrade_is_judged_before_its_gate(package: DockerPackage, state: str, message: str) -> None:
    with pytest.raises(StepFailed, match=message):
        package.plan(state)


@pytest.mark.parametrize("shell", PRESENT)
def test_docker_is_found_under_another_name(tmp_path: Path, shell: str) -> None:
    rpm = 'case $* in (*moby-engine) echo "20.10.1-1  moby-engine";; (*) echo is not installed; exit 1;; esac'
    output = answer(tmp_path, shell, docker_probe("docker-ce"), rpm=rpm).stdout
    assert installed_docker(output) == ("moby-engine", "20.10.1-1")
