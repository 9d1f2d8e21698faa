"""`runbook images save`: pull the images of the parameters and save them as archives, for networks without internet.

As in the 2016 guide (5.3, 7.1: `docker pull`, `docker save`), but by explicit tags. An archive whose SHA-256
matches the parameters is kept. Any other is replaced as soon as the new archive is complete.
"""

import gzip
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import docker
from docker.errors import APIError, DockerException, ImageNotFound, NotFound
from requests.exceptions import RequestException
from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TransferSpeedColumn
from urllib3.exceptions import HTTPError

from runbook._util.hashing import file_sha256
from runbook.errors import ImageUnavailable
from runbook.site import ImageParameters, Site
from runbook.site.files import UNKNOWN_SHA256
from runbook.steps.images import archived_id

TIMEOUT = 600
"""Seconds without data from Docker after which saving an image fails. (docker-py has no timeout for a pull.)"""


@dataclass(frozen=True)
class SavedImage:
    """The archive of an image. `unchanged`: it already matched the SHA-256 in the parameters."""

    name: str
    image: ImageParameters
    sha256: str
    unchanged: bool

    @property
    def matches(self) -> bool:
        return self.sha256 == self.image.sha256

    def __str__(self) -> str:
        """Return one line on the archive: kept or saved, and what to do if its sum is not in the parameters."""
        if self.unchanged:
            return f"{self.name}: {self.image.file} exists and matches the parameters"
        if self.matches:
            result = "matches the parameters"
        elif self.image.sha256 == UNKNOWN_SHA256:
            result = "copy its sum into the parameters"
        else:
            result = (
                "its sum differs from the parameters. Before you copy it there, check that the tag still refers to the "
                "intended image (a different Docker version also produces a different sum)"
            )
        return f"{self.name}: {self.image.tag} saved as {self.image.file}: {result}"


def lines(saved: Iterable[SavedImage]) -> str:
    """Return the YAML section `images` with each SHA-256 that differs from the parameters; empty if all match."""
    new = [f'  {image.name}:\n    sha256: "{image.sha256}"\n' for image in saved if not image.matches]
    return "".join(["images:\n", *new]) if new else ""


def save(site: Site, only: Iterable[str] = (), *, pull: bool = True) -> Iterator[SavedImage]:
    """Pull each image of a site (or those in `only`), write its archive, and yield it. A matching one is kept.

    Without `pull`, Docker on this machine must have the images. Raises ParameterError, before anything is done, for a
    name that the parameters do not declare; ImageUnavailable without Docker, image, registry or disk space.
    """
    selected = {name: site.image(name) for name in only} or site.images
    client = None
    for name, image in selected.items():
        if image.file.is_file() and file_sha256(image.file) == image.sha256:
            yield SavedImage(name, image, image.sha256, unchanged=True)
            continue
        client = client or _connect_to_docker()
        columns = TextColumn("{task.description}"), BarColumn(), DownloadColumn(), TransferSpeedColumn()
        with _translate_errors(image.tag), Progress(*columns, console=Console(stderr=True)) as progress:
            if pull:
                _pull_image(client, image.tag, progress)
            sha256 = _write_archive(client, image, progress)
        yield SavedImage(name, image, sha256, unchanged=False)


def _connect_to_docker() -> docker.DockerClient:
    """Return a client for Docker on this machine, or at DOCKER_HOST."""
    try:
        return docker.from_env(timeout=TIMEOUT)
    except DockerException as error:
        raise ImageUnavailable(
            f"Docker does not answer (at {os.environ.get('DOCKER_HOST', 'its socket on this machine')})",
            "run this on a machine with Docker and internet access, then copy the archives here",
        ) from error


@contextmanager
def _translate_errors(tag: str) -> Iterator[None]:
    """Raise ImageUnavailable for errors of Docker and of the disk."""
    try:
        yield
    except ImageNotFound as error:
        raise ImageUnavailable(f"Docker on this machine has no image {tag}", "run without --no-pull") from error
    except NotFound as error:
        raise ImageUnavailable(
            f"{tag}: no such image in the registry: {error.explanation}",
            "correct the tag under `images` in the parameters",
        ) from error
    except (APIError, RequestException, HTTPError) as error:  # docker-py does not convert errors of urllib3 in a stream
        reason = error.explanation if isinstance(error, APIError) else error
        raise ImageUnavailable(
            f"could not get {tag}: {reason}",
            "run this where the registry can be reached (behind a proxy, set HTTPS_PROXY for dockerd), or with "
            "--no-pull if Docker on this machine has the image",
        ) from error
    except OSError as error:
        cause = error.strerror or error
        raise ImageUnavailable(
            f"could not write the archive of {tag}: {cause}",
            "free disk space, or correct the image's `file` in the parameters",
        ) from error


def _pull_image(client: docker.DockerClient, tag: str, progress: Progress) -> None:
    """Pull an image into the local Docker, and show the download of its layers in `progress`."""
    task = progress.add_task(f"pull {tag}", total=None)
    layers: dict[str, tuple[int, int]] = {}
    for event in client.api.pull(tag, stream=True, decode=True):
        if "error" in event:
            raise RequestException(event["error"])
        detail = event.get("progressDetail") or {}
        if event.get("status") == "Downloading" and detail.get("total"):
            layers[event["id"]] = detail["current"], detail["total"]
            done, total = (sum(numbers) for numbers in zip(*layers.values(), strict=True))
            progress.update(task, completed=done, total=total)


def _write_archive(client: docker.DockerClient, image: ImageParameters, progress: Progress) -> str:
    """Save an image as an archive and return its SHA-256. An existing archive is replaced only by a complete one."""
    size = client.images.get(image.tag).attrs["Size"]
    task = progress.add_task(f"save {image.file.name}", total=size)
    image.file.parent.mkdir(parents=True, exist_ok=True)
    part = image.file.with_name(f".{image.file.name}.part")
    # no time stamp, so that the same image results in the same archive; `docker load` reads gzip as well
    compressed = image.file.name.endswith("gz")
    try:
        with gzip.GzipFile(part, "wb", mtime=0) if compressed else part.open("wb") as target:
            for chunk in client.api.get_image(image.tag):
                target.write(chunk)
                progress.advance(task, len(chunk))
        if archived_id(part, image.tag) is None:
            raise ImageUnavailable(
                f"the archive that Docker saved has no image tagged {image.tag}",
                "in the parameters, write the tag exactly as `docker images` lists it",
            )
        with part.open("rb") as file:
            os.fsync(file.fileno())
        part.replace(image.file)
    finally:
        part.unlink(missing_ok=True)
    return file_sha256(image.file)
