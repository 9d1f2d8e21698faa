"""Where a registry keeps its images, and what a replacement of its container keeps or refuses."""

import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from runbook._util.shell_text import quote
from runbook.engine.hosts import Hosts
from runbook.errors import HostUnreachable, StepFailed
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.container_files import ContainerFile, RegistryFiles
from runbook.hosts.facts.files import PathStatus
from runbook.operations.adopt import containers
from runbook.services.registry import garbage, steps
from runbook.services.registry.garbage import RunGarbageCollector
from runbook.services.registry.location import CONFIG, LAYOUT, ROOT_VARIABLE, STORAGE, RegistrySettings, config_path
from runbook.steps.container_host import starting_units
from tests.support.hosts.local import PRESENT, LocalHost
from tests.support.models.containers import with_containers, without_docker
from tests.support.models.host import ModelHost, on_models
from tests.support.recorded.docker import answer
from tests.support.samples.registry_site import site

OFFICIAL = f"version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {STORAGE}\nhttp:\n  addr: :5000\n"
IMAGES = {image: {"Cmd": [CONFIG], "Volumes": {STORAGE: {}}} for image in ("sha256:1", "sha256:2")}
UNITS = "/etc/systemd/system/multi-user.target.wants"
USUAL = f"/opt/registry:{STORAGE}"
ANONYMOUS = {"Name": "9f", "Source": "/volumes/9f/_data", "Destination": STORAGE}
STEP = steps.container(site(", delete_enabled: false"))
READ_ONLY = steps.container(site(", delete_enabled: false"), read_only=True)


def container(binds: str, environment: str = "", **options: Any) -> dict[str, Any]:
    host = {"RestartPolicy": {"Name": "always"}, "PortBindings": {"5000/tcp": [{"HostPort": "8600"}]}}
    return {
        "Id": "1",
        "Name": "/registry",
        "Image": "sha256:1",
        "Config": {"Image": "registry:2.3.0", "Env": environment.split(), "Cmd": [CONFIG]},
        "HostConfig": host | {"Binds": binds.split()} | options,
        "State": {"Running": True},
        "Mounts": [] if STORAGE in binds else [ANONYMOUS],
    }


def model(inspected: dict[str, Any], config: str = OFFICIAL, image: str = "sha256:1", edited: str = "") -> ModelHost:
    return with_containers(inspected, images=IMAGES, tagged=image, config=config, edited=[edited])


def state(inspected: dict[str, Any], config: str = OFFICIAL, image: str = "sha256:1", edited: str = "") -> HostFacts:
    return model(inspected, config, image, edited).facts()


@pytest.mark.parametrize(
    ("environment", "arguments", "path"),
    [
        ("", [], CONFIG),
        ("REGISTRY_CONFIGURATION_PATH=/a", [], "/a"),
        ("REGISTRY_CONFIGURATION_PATH=/a", ["serve", "/b"], "/b"),
        ("OTHER=/a.yml", ["-c", "exec registry /c.yaml"], "/c.yaml"),
    ],
)
def test_an_argument_or_a_variable_names_the_configuration(
    environment: str, arguments: list[str], path: str, host: LocalHost, program: Callable[[str, str], None]
) -> None:
    assert config_path(container(USUAL, environment) | {"Args": arguments}) == path
    inspected = quote("\n".join([environment, *arguments]))
    program(
        "docker", f'case $1 in (inspect) echo {inspected};; (*) for last; do :; done; echo " eligible $last";; esac'
    )
    program("sleep", "exit 1")  # the watch for progress would hold the output open for a second
    assert host.facts().need(*RunGarbageCollector("registry").needed_facts).split() == ["eligible", path], (
        "the collector reads the same file"
    )


@pytest.mark.parametrize(
    ("binds", "environment", "config", "directory"),
    [
        (USUAL, "", OFFICIAL, "/opt/registry"),
        ("", "", OFFICIAL, "/volumes/9f/_data"),
        ("/srv:/data", f"{ROOT_VARIABLE}=/data/", OFFICIAL, "/srv"),
        ("/srv:/data /disk:/data/a", f"{ROOT_VARIABLE}=/data/a/b", OFFICIAL, "/disk/b"),
        (f"/srv:/images /c.yml:{CONFIG}:ro", "", OFFICIAL.replace(STORAGE, "/images"), "/srv"),
        ("/srv:/data", f"{ROOT_VARIABLE}=/database", OFFICIAL, None),
        (USUAL, "REGISTRY_STORAGE=s3 REGISTRY_STORAGE_S3_BUCKET=b", OFFICIAL, None),
        (f"/srv:{STORAGE}/docker", "", OFFICIAL, None),
        (USUAL, "", "", None),
    ],
)
def test_adopt_reads_the_directory(binds: str, environment: str, config: str, directory: str | None) -> None:
    host = model(container(binds, environment), config).unit("docker", 7).run(7, "/usr/bin/dockerd")
    output, survey = host.facts(), containers.ContainerSurvey.read(host.facts())
    parameters = survey.sections.get("registry")
    assert parameters is not None
    assert parameters["data_dir"] == directory
    assert len(list(containers.findings("node1", survey))) == (directory is None)
    if directory is not None:
        adopted = replace(STEP, volumes={directory: STORAGE}, allowed=tuple(parameters.get("allowed_settings", ())))
        assert adopted.plan_on(output, frozenset()) is None


def test_adopt_runs_nothing_in_a_container_of_another_program() -> None:
    other = container(USUAL) | {"Name": "/wiki", "Config": {"Image": "wiki:1", "Env": []}}
    host = model(other).unit("docker", 7).run(7, "/usr/bin/dockerd")
    host.given[ContainerFile] = lambda fact: pytest.fail(f"{fact} was asked")
    assert containers.ContainerSurvey.read(host.facts()) == containers.ContainerSurvey()


@pytest.mark.parametrize("answer", [Unknown("no route", HostUnreachable("no route")), Unknown("hangs")], ids=str)
def test_a_silent_host_has_no_directory(answer: Unknown, monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda name: without_docker(answer))
    with pytest.raises(StepFailed, match="could not determine where"):
        RegistrySettings.ask(Hosts.of(site())).require_directory()


def test_a_move_learns_of_allowed_settings_too(monkeypatch: pytest.MonkeyPatch) -> None:
    hosts = Hosts.of(site(", delete_enabled: false, allowed_settings: [REGISTRY_AUTH]"), "registry")
    on_models(monkeypatch, lambda name: model(container(USUAL, "REGISTRY_AUTH=token")))
    assert garbage.require_desired_container(hosts) == ["env REGISTRY_AUTH"]


def test_foreign_settings_are_reported_and_survive_a_replacement() -> None:
    variables = f"{ROOT_VARIABLE}=/data REGISTRY_HTTP_SECRET=kept-4711 REGISTRY_AUTH=token"
    ports = {"5000/tcp": [{"HostIp": "192.0.2.1", "HostPort": "8600"}]}
    output = state(container("/opt/registry:/data /auth:/auth:ro", variables, Memory=2**28, PortBindings=ports))
    report, change = STEP.plan_on(output, frozenset()), READ_ONLY.plan_on(output, frozenset())
    assert report is not None
    assert change is not None
    assert report.kept
    (command,) = (line for line in READ_ONLY.script(change).splitlines() if line.startswith("docker create"))
    assert set(command.split()) >= {
        *("--volume=/opt/registry:/data", "--volume=/auth:/auth:ro", "--publish=192.0.2.1:8600:5000/tcp"),
        *("--env=REGISTRY_HTTP_SECRET", "--env=REGISTRY_AUTH", ROOT_VARIABLE, "--memory=268435456"),
    }
    assert {"-p", "-v"}.isdisjoint(command.split())
    assert "export REGISTRY_HTTP_SECRET=kept-4711" in READ_ONLY.script(change)
    assert "kept-4711" not in f"{command}{change}{report}"


@pytest.mark.parametrize(
    ("output", "message"),
    [
        (state(container(USUAL, NetworkMode="front")), "would lose these settings: network"),
        (state(container(USUAL), ""), "could not determine where"),
        (state(container(USUAL, f"{ROOT_VARIABLE}=/data")), "in its own /data"),
        (state(container("")), "has no complete copy"),
        (
            model(container(USUAL)).write(f"{UNITS}/hub.service", "ExecStart=docker start registry").facts(),
            "hub.service starts it",
        ),
        (state(container(USUAL), edited=CONFIG), "was edited inside"),
        (state(container(USUAL), OFFICIAL + "auth: {token: {}}", "sha256:2"), "sets auth"),
        (state(container(USUAL, "REGISTRY_AUTH_HTPASSWD_PATH=/users"), edited="/users"), "exists only inside"),
        (state(container(USUAL, "REGISTRY_AUTH_HTPASSWD_PATH=/users"), image="sha256:2"), "auth.htpasswd.path"),
    ],
    ids=lambda value: value[-20:] if isinstance(value, str) else "",
)
def test_a_replacement_that_would_lose_something_is_refused(output: HostFacts, message: str) -> None:
    with pytest.raises(StepFailed, match=message):
        READ_ONLY.plan_on(output, frozenset())


@pytest.mark.parametrize(
    ("command", "starts"),
    [
        ("/bin/docker start -a registry", True),
        ("/bin/docker run --rm \\\n\t--name='registry' \\\n  registry:2", True),
        ("/bin/docker run --rm --name %p registry:2", True),
        ("/bin/bash /opt/start.sh", True),
        ("/bin/docker run --name registry-web web\n# docker start registry", False),
    ],
)
def test_the_unit_that_starts_the_container_is_found(command: str, starts: bool) -> None:
    host = ModelHost().write("/opt/start.sh", "#!/bin/sh\ndocker run \\\n --name registry registry:2\n")
    host.write(f"{UNITS}/registry.service", f"After=docker.service\nExecStart={command}\n")
    assert bool(starting_units(host.facts(), "registry")) is starts


@pytest.mark.parametrize("shell", PRESENT)
def test_another_directory_needs_a_complete_copy(tmp_path: Path, shell: str) -> None:
    old, new, link = tmp_path / "old", tmp_path / "new", f"{LAYOUT}/repositories/a/_manifests/tags/1/current/link"
    for name in (link, f"{LAYOUT}/blobs/sha256/aa/aa/data"):
        (old / name).parent.mkdir(parents=True)
        (old / name).write_text("sha256:aa")
    step = replace(STEP, volumes={str(new): STORAGE}, ports={})

    def probed() -> HostFacts:
        host, local = model(container(f"{old}:{STORAGE}")), LocalHost(shell, tmp_path / "state").facts()
        host.given |= dict.fromkeys((PathStatus, RegistryFiles), local.value)
        return host.facts()

    (new / LAYOUT / "repositories").mkdir(parents=True)
    with pytest.raises(StepFailed, match="no complete copy"):
        step.plan_on(probed(), frozenset())
    shutil.copytree(old, new, dirs_exist_ok=True)
    change = step.plan_on(probed(), frozenset())
    assert change is not None
    assert f"-v {new}:{STORAGE}" in step.script(change)
    assert "--volume" not in step.script(change)
    (old / link).write_text("sha256:bb")
    with pytest.raises(StepFailed, match="no complete copy"):
        step.plan_on(probed(), frozenset())
    after_the_stop = f"back() {{ exit 9; }}\n{change.payload.shell}\n"
    assert answer(tmp_path, shell, after_the_stop).status == 9


def test_no_second_registry_starts_beside_an_app_of_marathon() -> None:
    mounts = [{"Source": "/opt/registry", "Destination": STORAGE, "RW": True}]
    task = container(USUAL, "MARATHON_APP_ID=/hub") | {"Name": "/mesos-S0.1", "Mounts": mounts}
    with pytest.raises(StepFailed, match="the app /hub runs a registry on /opt/registry"):
        STEP.plan_on(state(task), frozenset())
