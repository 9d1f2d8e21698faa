"""Where a registry keeps its images, and what a replacement of its container keeps or refuses."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock

import pytest
from docker_payloads import answer
from local_host import PRESENT, encoded
from registry_site import site

from runbook.errors import HostUnreachable, StepFailed
from runbook.operations.adopt import containers
from runbook.operations.adopt.survey import HostSurvey
from runbook.remote.hosts import Output
from runbook.services.registry import garbage, steps
from runbook.services.registry.location import CONFIG, LAYOUT, ROOT_VARIABLE, STORAGE, RegistrySettings

OFFICIAL = f"version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {STORAGE}\nhttp:\n  addr: :5000\n"
IMAGE = json.dumps({"Cmd": [CONFIG], "Volumes": {STORAGE: {}}})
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


def state(inspected: dict[str, Any], config: str = OFFICIAL, image: str = "sha256:1") -> str:
    return (
        f"image={image} {IMAGE}\nown=sha256:1 {IMAGE}\ncontainer={json.dumps(inspected)}\n"
        f"registry_config=1 {encoded(config)} {CONFIG}\n"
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
    output = state(container(binds, environment), config)
    survey = HostSurvey("node1", "", docker_output=output)
    parameters = containers.registry(survey)
    assert parameters is not None
    assert parameters["data_dir"] == directory
    assert len(list(containers.findings("node1", survey))) == (directory is None)
    if directory is not None:
        adopted = replace(STEP, volumes={directory: STORAGE}, allowed=tuple(parameters.get("allowed_settings", ())))
        assert adopted.plan(output) is None


@pytest.mark.parametrize("output", [Output(error=HostUnreachable("no route")), Output("silent=hangs\n", status=0)])
def test_a_silent_host_has_no_directory(output: Output) -> None:
    hosts = MagicMock(site=site())
    hosts.having().run.return_value = {"node1": output}
    with pytest.raises(StepFailed, match="could not determine where"):
        RegistrySettings.ask(hosts).require_directory()


def test_a_move_learns_of_allowed_settings_too() -> None:
    hosts = MagicMock(site=site(", delete_enabled: false, allowed_settings: [REGISTRY_AUTH]"))
    hosts.run.return_value = {"node1": Output(state(container(USUAL, "REGISTRY_AUTH=token")), status=0)}
    assert garbage.require_desired_container(hosts) == ["env REGISTRY_AUTH"]


def test_foreign_settings_are_reported_and_survive_a_replacement() -> None:
    variables = f"{ROOT_VARIABLE}=/data REGISTRY_HTTP_SECRET=kept-4711 REGISTRY_AUTH=token"
    ports = {"5000/tcp": [{"HostIp": "192.0.2.1", "HostPort": "8600"}]}
    output = state(container("/opt/registry:/data /auth:/auth:ro", variables, Memory=2**28, PortBindings=ports))
    report, change = STEP.plan(output), READ_ONLY.plan(output)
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
        (state(container(USUAL)) + "starter=/etc/hub.service\n", "hub.service starts it"),
        (state(container(USUAL)) + f"edited={CONFIG}\n", "was edited inside"),
        (state(container(USUAL), OFFICIAL + "auth: {token: {}}", "sha256:2"), "sets auth"),
        (state(container(USUAL, "REGISTRY_AUTH_HTPASSWD_PATH=/users")) + "edited=/users\n", "exists only inside"),
        (state(container(USUAL, "REGISTRY_AUTH_HTPASSWD_PATH=/users"), image="sha256:2"), "auth.htpasswd.path"),
    ],
    ids=lambda text: text[-20:],
)
def test_a_replacement_that_would_lose_something_is_refused(output: str, message: str) -> None:
    with pytest.raises(StepFailed, match=message):
        READ_ONLY.plan(output)


@pytest.mark.parametrize("shell", PRESENT)
@pytest.mark.parametrize(
    ("command", "starts"),
    [
        ("/bin/docker start -a registry", True),
        ("/bin/docker run --rm \\\n\t--name='registry' \\\n  registry:2", True),
        ("/bin/docker run --rm --name %p registry:2", True),
        ("/bin/bash HERE/start.sh", True),
        ("/bin/docker run --name registry-web web\n# docker start registry", False),
    ],
)
def test_the_unit_that_starts_the_container_is_found(tmp_path: Path, shell: str, command: str, starts: bool) -> None:
    (tmp_path / "start.sh").write_text("#!/bin/sh\ndocker run \\\n --name registry registry:2\n")
    (tmp_path / "a.wants").mkdir()
    unit = f"After=docker.service\nExecStart={command.replace('HERE', str(tmp_path))}\n"
    (tmp_path / "a.wants/registry.service").write_text(unit)
    output = answer(tmp_path, shell, STEP.probe().replace("/etc/systemd/system", str(tmp_path)), docker=":")
    assert (output.status, "starter=" in output.stdout) == (0, starts)


@pytest.mark.parametrize("shell", PRESENT)
def test_another_directory_needs_a_complete_copy(tmp_path: Path, shell: str) -> None:
    old, new, link = tmp_path / "old", tmp_path / "new", f"{LAYOUT}/repositories/a/_manifests/tags/1/current/link"
    for name in (link, f"{LAYOUT}/blobs/sha256/aa/aa/data"):
        (old / name).parent.mkdir(parents=True)
        (old / name).write_text("sha256:aa")
    step = replace(STEP, volumes={str(new): STORAGE}, ports={})

    def probed() -> str:
        docker = f"case $* in (*.Mounts*) echo {old};; (version) ;; (*) exit 1;; esac"
        output = answer(tmp_path, shell, step.probe(), docker=docker).stdout
        return output + state(container(f"{old}:{STORAGE}"))

    (new / LAYOUT / "repositories").mkdir(parents=True)
    with pytest.raises(StepFailed, match="no complete copy"):
        step.plan(probed())
    shutil.copytree(old, new, dirs_exist_ok=True)
    change = step.plan(probed())
    assert change is not None
    assert f"-v {new}:{STORAGE}" in step.script(change)
    assert "--volume" not in step.script(change)
    (old / link).write_text("sha256:bb")
    with pytest.raises(StepFailed, match="no complete copy"):
        step.plan(probed())
    after_the_stop = f"back() {{ exit 9; }}\n{(change.content or b'').decode()}\n"
    assert answer(tmp_path, shell, after_the_stop).status == 9
