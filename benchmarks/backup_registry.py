"""Time the backup of a registry against skopeo: `python -m benchmarks.backup_registry --megabytes 200`.

A real registry (Debian's docker-registry 2.8.2) on the loopback has 5 repositories with 4 tags each. A fifth of its
bytes is a layer that all images share; the rest are their own layers, all random. Each tool copies it into an empty
directory, and then again into the same one. skopeo runs `sync`, whose directories share no layers and which refuses a
directory that exists: its second copy goes to a new one. Each copy must have every layer.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections import defaultdict
from pathlib import Path

import click
import yaml

from benchmarks import backups, report
from benchmarks.backups import RECIPIENTS, Timing
from benchmarks.fleet import BenchmarkError
from runbook.store import Store
from tests.registry_daemon import Pusher, digest, program, running

REPOSITORIES = tuple(f"team/app{number}" for number in range(5))
TAGS = ("1", "2", "3", "4")
SKOPEO = "skopeo sync"


def fill(url: str, megabytes: int) -> set[str]:
    """Push the images, and return the SHA-256 of each layer."""
    pusher, shared = Pusher(url), os.urandom(megabytes * 200_000)
    layers = {digest(shared)}
    for repository in REPOSITORIES:
        for tag in TAGS:
            own = os.urandom(megabytes * 800_000 // (len(REPOSITORIES) * len(TAGS)))
            pusher.image(repository, tag, (shared, own))
            layers.add(digest(own))
    return {name.removeprefix("sha256:") for name in layers}


def copy(tool: str, directory: Path, layers: set[str]) -> Timing:
    """Copy the registry into `copy` below a directory that has the tools' settings. Raises BenchmarkError."""
    target = directory / "copy"
    if tool == SKOPEO:
        shutil.rmtree(target, ignore_errors=True)
        options = ("--all", "--src", "yaml", "--dest", "dir", str(directory / "skopeo.yml"), str(target))
        timing = Timing.of(tool, ["skopeo", "--insecure-policy", "sync", *options])
        copied = {path.name for path in target.rglob("*")}
    else:
        timing = Timing.of_part(tool, directory / "site.yml", "registry", target)
        copied = {entry.sha256 for entry in Store.open(target).find().manifest.entries.values()}
    if not layers <= copied:
        raise BenchmarkError(f"{tool} left out {len(layers - copied)} layers")
    return timing


def write_settings(directory: Path, address: str) -> None:
    """Write the files by which the tools find the registry."""
    host, _, port = address.partition(":")
    site = {"name": "benchmark", "hosts": [{"name": "a", "address": host, "roles": ["docker", "registry"]}]}
    ports = {"open_ports": "1024-65535", "registry": {"port": int(port)}}
    (directory / "site.yml").write_text(yaml.safe_dump(site | ports))
    source = {"tls-verify": False, "images": {repository: [] for repository in REPOSITORIES}}
    (directory / "skopeo.yml").write_text(yaml.safe_dump({address: source}))


@click.command()
@click.option("--megabytes", type=click.IntRange(min=1), default=200, help="The size of the registry.")
@backups.ROUNDS
@report.SAVE
def main(megabytes: int, rounds: int, save: bool) -> None:
    """Measure the first and the second backup of a registry."""
    if not shutil.which("skopeo"):
        raise click.ClickException("install skopeo")
    first: dict[str, list[Timing]] = defaultdict(list)
    again: dict[str, list[Timing]] = defaultdict(list)
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        with running(program(directory / "program"), directory / "registry") as registry:
            layers = fill(registry.url, megabytes)
            write_settings(directory, registry.url.removeprefix("http://"))
            for tool in (*RECIPIENTS, SKOPEO) * rounds:
                first[tool].append(copy(tool, directory, layers))
                again[tool].append(copy(tool, directory, layers))
                shutil.rmtree(directory / "copy")
    content = f"{megabytes} MB in {len(REPOSITORIES) * len(TAGS)} images"
    sheets = [backups.sheet(f"{content}, first copy", first), backups.sheet(f"{content}, unchanged", again)]
    version = subprocess.run(["skopeo", "--version"], capture_output=True, text=True, check=True).stdout.split()[2]
    versions = {"registry": "2.8.2", "skopeo": version}
    report.publish(f"backup-registry-{megabytes}mb", "The backup of a registry", versions, sheets, save=save)


if __name__ == "__main__":
    main()
