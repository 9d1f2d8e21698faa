"""The node image: Debian bookworm with the additions of node/Dockerfile."""

import io
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from docker.errors import APIError, DockerException, ImageNotFound
from docker.models.images import Image

from rehearsal import engine as engines
from rehearsal.archive import digest, pack, tree
from rehearsal.directory import LabDirectory
from rehearsal.engine import Engine, Progress
from rehearsal.errors import LabError

CONTEXT = Path(__file__).parent / "node"
REPOSITORY = "runbook-lab/node"
DEBIAN = "debian:bookworm"
BOOTSTRAPPED = "runbook-lab/debian:bookworm"
LABEL = "runbook.lab.image"
SPACE = 6 * 1024**3
"""Free disk space for the first build, in bytes: Debian, the layers of the image, and the nodes."""


def ensure(engine: Engine, directory: LabDirectory, progress: Progress) -> str:
    """Return the tag of the node image. Build the image if the engine lacks the current version. Raises LabError."""
    tag = current_tag()
    try:
        image = engine.client.images.get(tag)
    except ImageNotFound:
        base = debian(engine, directory, progress)
        build(engine, tag, pack(tree(CONTEXT)), {"BASE": base}, "the node image", progress, {LABEL: "node"})
        image = engine.client.images.get(tag)
    image.tag(_claim(directory), tag.partition(":")[2])
    return tag


def prepare(engine: Engine, directory: LabDirectory, progress: Progress) -> None:
    """If the node image has to be built, check the disk space and provide its Debian base. Raises LabError."""
    try:
        engine.client.images.get(current_tag())
    except ImageNotFound:
        _require_space(engine, directory)
        debian(engine, directory, progress)


def current_tag() -> str:
    """Return the tag of the node image for the current content of node/."""
    return f"{REPOSITORY}:{digest([pack(tree(CONTEXT))])}"


def debian(engine: Engine, directory: LabDirectory, progress: Progress) -> str:
    """Return the name of a Debian bookworm image. If the engine has none, pull it or create it with debootstrap."""
    for reference in (DEBIAN, BOOTSTRAPPED):
        try:
            engine.client.images.get(reference)
        except ImageNotFound:
            continue
        return reference
    progress(f"pulling {DEBIAN}")
    try:
        engine.client.images.pull(DEBIAN)
    except DockerException:  # no registry can be reached, or the mirror has no such image
        return _debootstrap(engine, directory, progress)
    return DEBIAN


def build(
    engine: Engine,
    tag: str,
    context: bytes,
    arguments: Mapping[str, str],
    name: str,
    progress: Progress,
    labels: Mapping[str, str] | None = None,
) -> None:
    """Build an image from `context`, a tar archive with a Dockerfile, and the build `arguments`.

    `name` describes the image in messages. Raises LabError with the last line of the output.
    """
    progress(f"building {name}")
    output = engine.client.api.build(
        fileobj=io.BytesIO(context),
        custom_context=True,
        tag=tag,
        buildargs=dict(arguments),
        labels=dict(labels or {}),
        network_mode="host",
        rm=True,
        forcerm=True,
        decode=True,
    )
    last = ""
    for line in _lines(output):
        last = line
        if line.startswith(("Step ", "Setting up ", "Unpacking ")):
            progress(f"building {name}: {line}")
    try:
        engine.client.images.get(tag)
    except ImageNotFound:
        raise LabError(f"{name} could not be built: {last}", "see its Dockerfile below rehearsal/") from None


def prune(engine: Engine, directory: LabDirectory) -> None:
    """Remove outdated node images, unless another lab on the engine uses them."""
    for image in engine.client.images.list(filters={"label": f"{LABEL}=node"}):
        if current_tag() not in image.tags:
            _release(engine, directory, image)


def remove(engine: Engine, directory: LabDirectory) -> None:
    """Remove all images that the lab created, unless another lab on the engine uses them or their base."""
    nodes = engine.client.images.list(filters={"label": f"{LABEL}=node"})
    for image in nodes:
        _release(engine, directory, image)
    if any(_claims(image) - {_claim(directory)} for image in nodes):
        return  # keep the base
    for image in engine.client.images.list(filters={"label": LABEL}):
        for reference in image.tags or [str(image.id)]:
            discard(engine, reference)


def _claim(directory: LabDirectory) -> str:
    """Return the repository name under which this lab tags the node images that it uses.

    The tag keeps other labs from removing an image, even before this lab has containers.
    """
    return f"{REPOSITORY}-of-{directory.id}"


def _claims(image: Image) -> set[str]:
    return {tag.partition(":")[0] for tag in image.tags} - {REPOSITORY}


def _release(engine: Engine, directory: LabDirectory, image: Image) -> None:
    """Remove this lab's claim to an image, and the image itself if no other lab uses it."""
    shared = _claims(image) - {_claim(directory)}
    for reference in image.tags or [str(image.id)]:
        if not shared or reference.startswith(f"{_claim(directory)}:"):
            discard(engine, reference)


def discard(engine: Engine, reference: str) -> None:
    """Remove an image, unless it is in use."""
    try:
        engine.client.images.remove(reference)
    except APIError as error:
        if error.status_code not in (404, 409):  # already removed, in use
            raise


def _require_space(engine: Engine, directory: LabDirectory) -> None:
    if engine.ours:
        free = shutil.disk_usage(directory.path).free
        if free < SPACE:
            raise LabError(
                f"the node image needs {SPACE / 1024**3:.0f} GB, and {directory.path} has {free / 1024**3:.1f} GB free",
                "set RUNBOOK_LAB_DIR to a directory with more space",
            )


def _debootstrap(engine: Engine, directory: LabDirectory, progress: Progress) -> str:
    if os.geteuid() != 0:
        raise LabError(
            f"{DEBIAN} cannot be pulled, and only root can create it with debootstrap",
            f"give the engine access to a registry, load {DEBIAN} with `docker load`, or run as root",
        )
    if shutil.which("debootstrap", path=engines.ENVIRONMENT["PATH"]) is None:
        progress("installing debootstrap")
        engines.install("debootstrap", "debian-archive-keyring")
    progress("creating a Debian image with debootstrap")
    for stale in directory.path.glob("debootstrap-*"):
        shutil.rmtree(stale, ignore_errors=True)  # left by a killed run, which may still write
    with tempfile.TemporaryDirectory(prefix="debootstrap-", dir=directory.path) as work:
        root = Path(work) / "root"
        root.mkdir()
        root.chmod(0o755)  # the root directory of the image, whatever the umask is
        # In its own mount namespace: the kernel removes the mounts of debootstrap, however it ends.
        result = subprocess.run(
            ["unshare", "--mount", "debootstrap", "--variant=minbase", "bookworm", root],
            env=engines.ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        if result.returncode != 0:
            raise LabError(
                f"{DEBIAN} cannot be pulled, and debootstrap failed: {engines.last_lines(result.stdout)}",
                f"give the engine access to a registry, or this machine to a Debian mirror; or docker load {DEBIAN}",
            )
        progress("importing the Debian image")
        with subprocess.Popen(["tar", "-C", root, "-c", "."], stdout=subprocess.PIPE) as archive:
            repository, tag = BOOTSTRAPPED.split(":")
            engine.client.api.import_image_from_stream(
                archive.stdout, repository=repository, tag=tag, changes=[f"LABEL {LABEL}=debian"]
            )
    return BOOTSTRAPPED


def _lines(output: Iterator[dict[str, Any]]) -> Iterator[str]:
    """Yield the non-empty lines of a build's output, including errors."""
    for message in output:
        text = message.get("error") or message.get("stream") or ""
        yield from (line.strip() for line in text.splitlines() if line.strip())
