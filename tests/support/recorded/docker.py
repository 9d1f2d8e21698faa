"""Recorded answers of Docker (tests/payloads/docker-20.10.24), archives as `docker save` writes them, and a host whose
`docker` is a script of the test."""

import hashlib
import io
import json
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from runbook.engine.hosts import Output
from runbook.hosts.facts.containers import InspectedContainer, RunningContainers
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.ssh.shell import Piece
from runbook.site import Site
from tests.support.hosts.local import LocalHost
from tests.support.models.given_facts import Printed
from tests.support.paths import PAYLOADS

RECORDED = PAYLOADS / "docker-20.10.24"
CONTAINERS: Mapping[str, dict[str, Any]] = json.loads((RECORDED / "containers.json").read_text())
TAG = "dockerpart/tiny:1"
IMAGES: Mapping[str, dict[str, Any]] = json.loads((RECORDED / "images.json").read_text())
"""The `Config` of the images of the containers, by id."""
IMAGE = CONTAINERS["registry"]["Image"]
TASK = "centos-marathon.8d32e198-e86c-11f1-bb89-0242c633644b"
NO_DOCKER = dict.fromkeys((DockerInfo, RunningContainers), Fetched(0, "no docker\n"))


def with_a_task() -> dict[type, Printed]:
    """Return the answers of a host with the containers of ps.txt, of which the second belongs to TASK."""

    def inspect(batch: FactBatch) -> Fetched:
        environments = (None, ["PASSWORD=x", f"MESOS_TASK_ID={TASK}"])
        pairs = zip(batch.arguments, environments, strict=True)
        return Fetched(0, json.dumps([CONTAINERS["page"] | {"Id": id, "Config": {"Env": env}} for id, env in pairs]))

    return {RunningContainers: Fetched(0, recorded("ps.txt").stdout), InspectedContainer: inspect}


def recorded(name: str) -> Output:
    """Return a recorded answer to one of the questions of `runbook.services.docker`."""
    return Output((RECORDED / name).read_text(), "", 0)


def archive(file: Path, *tags: str, config: bytes = b'{"os": "linux"}') -> tuple[str, str]:
    """Write an archive of one image with `tags`. Return the SHA-256 of the file and the id of the image."""
    name = f"{hashlib.sha256(config).hexdigest()}.json"
    manifest = [{"Config": name, "RepoTags": list(tags) or None, "Layers": []}]
    with tarfile.open(file, "w") as tar:
        for member, content in ((name, config), ("manifest.json", json.dumps(manifest).encode())):
            info = tarfile.TarInfo(member)
            info.size = len(content)
            tar.addfile(info, io.BytesIO(content))
    return hashlib.sha256(file.read_bytes()).hexdigest(), f"sha256:{name.removesuffix('.json')}"


def answer(
    directory: Path, shell: str, script: str, environment: Mapping[str, str] | None = None, **programs: str
) -> Output:
    """Run a question in a shell of this machine, on which `programs` (sh texts by name) come first in PATH."""
    (directory / "bin").mkdir(exist_ok=True)
    for name, text in programs.items():
        (directory / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (directory / "bin" / name).chmod(0o755)
    variables = {"PATH": f"{directory}/bin:/usr/bin:/bin", **(environment or {})}
    frame = LocalHost(shell, directory / "state", environment=variables).run(Piece("ask", script))["ask"]
    return Output(frame.out, frame.err, frame.status)


def images_site(directory: Path, app: str = "centos:7.2.1511", slaves: bool = True) -> Site:
    """A site of three Docker hosts, with an archive for each image in `directory`; an app runs the image `app`."""
    cluster, slave = ("zookeeper, mesos_master, mesos_slave, ", "mesos_slave, ") if slaves else ("", "")
    lines = [
        "name: t",
        "hosts:",
        f"  - {{name: node1, address: 198.51.100.11, roles: [{cluster}docker, registry, registry_web]}}",
        f"  - {{name: node2, address: 198.51.100.12, roles: [{slave}docker]}}",
        "  - {name: node3, address: 198.51.100.13, roles: [docker]}",
        "zookeeper: {allow_even: true}",
        "mesos: {master: {allow_even: true}}",
        f'apps: {{a: {{container: {{type: DOCKER, docker: {{image: "{app}"}}}}}}}}',
        "images:",
    ]
    tags = ("centos:7.2.1511", "mysql:5.7.13", "registry:2.3.0", "hyper/docker-registry-web:v0.0.4")
    for key, tag in zip(("centos", "mysql", "registry", "registry_web"), tags, strict=True):
        digest, _ = archive(directory / f"{key}.tar", tag, config=key.encode())
        lines.append(f'  {key}: {{tag: "{tag}", file: {directory}/{key}.tar, sha256: "{digest}"}}')
    return Site.parse("\n".join(lines), directory / "site.yml")
