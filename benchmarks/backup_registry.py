"""Time the backup of a registry against skopeo: `python -m benchmarks.backup_registry`.

A real registry (Debian's docker-registry 2.8.2) on the loopback has 5 repositories with 4 tags each. A fifth of its
bytes is a layer that all images share; the rest are their own layers, all random. Each tool copies it into an empty
directory, and then again into the same one. Each copy must have every layer, by the SHA-256 of its bytes.
"""

import os
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

import click
import yaml

from benchmarks import backups, measure, report
from benchmarks.backups import Timing
from benchmarks.fleet import BenchmarkError
from benchmarks.report import Sheet
from runbook._util.hashing import file_sha256
from tests.support.programs.registry import OCI_MANIFEST, Json, Pusher, digest, program, running

USUAL = 200
REPOSITORIES = tuple(f"team/app{number}" for number in range(5))
TAGS = ("1", "2", "3", "4")
SYNC = "skopeo sync"
"""A directory for each image. They share no layers, and one that exists is refused: each copy is a first one."""
LAYOUT = "skopeo copy, to one OCI layout"
"""A process for each image. Layers that the directory has are skipped, without being read."""
_SKOPEO = ("skopeo", "--insecure-policy")


class _SparingPusher(Pusher):
    """Uploads no blob that the repository has, as Docker does."""

    def blob(self, repository: str, content: bytes) -> Json:
        name = digest(content)
        if self.session.head(f"{self.url}/v2/{repository}/blobs/{name}", timeout=30).status_code == 200:
            return {"size": len(content), "digest": name}
        return super().blob(repository, content)


def fill(url: str, megabytes: int) -> set[str]:
    """Push the images, and return the SHA-256 of each layer."""
    pusher, shared = _SparingPusher(url), os.urandom(megabytes * 200_000)
    layers = {digest(shared)}
    with pusher.session:
        for repository in REPOSITORIES:
            for tag in TAGS:
                own = os.urandom(megabytes * 800_000 // (len(REPOSITORIES) * len(TAGS)))
                pusher.image(repository, tag, (shared, own), kind=OCI_MANIFEST)
                layers.add(digest(own))
    return {name.removeprefix("sha256:") for name in layers}


def copy(tool: str, directory: Path, address: str, layers: set[str]) -> Timing:
    """Copy the registry into `copy` below a directory that has the tools' settings. Raises BenchmarkError."""
    target = directory / "copy"
    if tool in backups.ROWS:
        timing = Timing.of_part(tool, directory / "site.yml", "registry", target)
        copied = {entry.sha256 for entry in backups.saved(target).manifest.entries.values()}
    else:
        sync = [*_SKOPEO, "sync", "--all", "--src", "yaml", "--dest", "dir", str(directory / "skopeo.yml"), str(target)]
        each = (*_SKOPEO, "copy", "--all", "--preserve-digests", "--src-tls-verify=false")
        images = [f"{repository}:{tag}" for repository in REPOSITORIES for tag in TAGS]
        layout = [[*each, f"docker://{address}/{image}", f"oci:{target}:{image}"] for image in images]
        timing = Timing.of(tool, *([sync] if tool == SYNC else layout))
        copied = set(map(file_sha256, {path.name: path for path in target.rglob("*") if path.is_file()}.values()))
    if not layers <= copied:
        raise BenchmarkError(f"{tool} left out {len(layers - copied)} layers")
    return timing


def write_settings(directory: Path, address: str, closed: int) -> None:
    """Write the files by which the tools find the registry."""
    host, _, port = address.partition(":")
    site = {"name": "benchmark", "hosts": [{"name": "a", "address": host, "roles": ["docker", "registry"]}]}
    ports = {"open_ports": "1024-65535", "registry": {"port": int(port)}, "ssh": {"port": closed}}
    (directory / "site.yml").write_text(yaml.safe_dump(site | ports))
    source = {"tls-verify": False, "images": {repository: [] for repository in REPOSITORIES}}
    (directory / "skopeo.yml").write_text(yaml.safe_dump({address: source}))


def measured(megabytes: int, tools: Sequence[str]) -> list[Sheet]:
    """Return the tables of the first and the second copy of a new registry. Raises BenchmarkError."""
    first: dict[str, list[Timing]] = defaultdict(list)
    again: dict[str, list[Timing]] = defaultdict(list)
    with tempfile.TemporaryDirectory() as temporary, backups.closed_ports(1) as (closed,):
        directory = Path(temporary)
        with running(program(directory / "program"), directory / "registry") as registry:
            layers, address = fill(registry.url, megabytes), registry.url.removeprefix("http://")
            write_settings(directory, address, closed)
            for tool in tools:
                first[tool].append(copy(tool, directory, address, layers))
                again[tool].append(first[tool][-1] if tool == SYNC else copy(tool, directory, address, layers))
                shutil.rmtree(directory / "copy")
    title = f"Registry: {megabytes:,} MB"
    return [backups.sheet(f"{title}, first copy", first), backups.sheet(f"{title}, unchanged", again)]


@click.command()
@backups.sizes("--megabytes", USUAL, "The size of the registry")
@backups.ROUNDS
@click.option("--skopeo/--no-skopeo", default=True, help="Compare with skopeo.")
@report.SAVE
def main(sizes: Sequence[int], rounds: int | None, skopeo: bool, save: bool) -> None:
    """Measure the first and the second backup of a registry."""
    versions, tools = {"registry": "2.8.2"}, [*backups.ROWS]
    if skopeo:
        if not shutil.which("skopeo"):
            raise click.ClickException("install skopeo")
        versions["skopeo"] = measure.execute("skopeo", ["skopeo", "--version"], {}).output.split()[2]
        tools += [SYNC, LAYOUT]
    for megabytes in sizes:
        backups.publish(versions, measured(megabytes, backups.turns(tools, rounds, megabytes > USUAL)), save=save)


if __name__ == "__main__":
    main()
