"""The image archives of a lab, in place of those that `docker save` writes on a machine with access to a registry.

The images are built from Debian packages. To add one, add a directory here with a Dockerfile, and a line to TAGS.
The build context contains the files of that directory, the script `collect`, and, in `double/`, the double of the same
name, if there is one. The build arguments are:

- BASE: a Debian image
- USERLAND: the image `userland`, on which all others are based, so that a host stores its layers once
- STAGE: a label for the stages of the build, by which they are found and removed afterwards

An archive is built again only when its content changes.
"""

import gzip
import io
import json
import shutil
import tarfile
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from docker.errors import ImageNotFound

from rehearsal import image
from rehearsal.archive import Entry, digest, pack, tree
from rehearsal.directory import LabDirectory
from rehearsal.engine import Engine, Progress
from rehearsal.keys import write
from rehearsal.programs import Programs, checksum, image_tag

RECIPES = Path(__file__).parent
DOUBLES = RECIPES.parent / "doubles"
USERLAND = "userland"

TAGS = {
    USERLAND: "lab/userland:1",
    "mariadb": "lab/mariadb:10.11",
    "registry": "lab/registry:2.8.2",
    "registry_web": "lab/registry-web:0.1",
}
"""The tag of each image in its archive, by the name of the image's directory. `userland` must be the first."""

KEYS = {"mariadb": "mysql"}
"""Keys under `images` in the parameters that differ from the name of the recipe: MariaDB replaces MySQL."""

COMPRESSION = 3
"""The gzip level. Higher levels take seconds longer for each percent that they save."""


@dataclass(frozen=True)
class Archive:
    """An image archive for `docker load`. `name` is that of the recipe's directory, `file` is gzipped."""

    name: str
    tag: str
    file: Path
    sha256: str


@dataclass(frozen=True)
class ImageRecipe:
    """An image to build.

    `key` identifies the content of the result, `context` is the build context as a tar archive.
    """

    name: str
    tag: str
    key: str
    context: bytes


def recipes() -> tuple[ImageRecipe, ...]:
    """Return all recipes, in build order."""
    ordered: list[ImageRecipe] = []
    collect = Entry((RECIPES / "collect").read_bytes(), 0o755)
    for name, tag in TAGS.items():
        double = {f"double/{path}": entry for path, entry in tree(DOUBLES / name).items()}
        context = pack({"collect": collect, **tree(RECIPES / name), **double})
        base = [ordered[0].key.encode()] if ordered else []
        ordered.append(ImageRecipe(name, tag, f"{name}-{digest([tag.encode(), context, *base])}", context))
    return tuple(ordered)


def ensure(engine: Engine, directory: LabDirectory, progress: Progress) -> tuple[Archive, ...]:
    """Return the archives of all images. Build those that are missing. Raises LabError."""
    current = recipes()
    missing = [recipe for recipe in current if not _checksum(directory, recipe).exists()]
    if missing:
        directory.images.mkdir(parents=True, exist_ok=True)
        try:
            for recipe in missing:
                _save(engine, directory, recipe, _build(engine, directory, recipe, current[0], progress))
        finally:
            _remove_builds(engine, directory, keep=_build_tag(directory, current[0]))
        _remove_outdated(directory, current)
    return tuple(
        Archive(
            recipe.name,
            recipe.tag,
            _file(directory, recipe),
            _checksum(directory, recipe).read_text(encoding="ascii"),
        )
        for recipe in current
    )


def with_given(archives: tuple[Archive, ...], given: Programs) -> tuple[Archive, ...]:
    """Return the archives with the user's images in place of the lab's. Raises LabError."""
    replaced = []
    for archive in archives:
        path = given.images.get(KEYS.get(archive.name, archive.name))
        replaced.append(Archive(archive.name, image_tag(path), path, checksum(path)) if path else archive)
    return tuple(replaced)


def remove(engine: Engine, directory: LabDirectory) -> None:
    """Remove all archives of the lab, and the images and stages of their builds."""
    _remove_builds(engine, directory, keep=None)
    shutil.rmtree(directory.images, ignore_errors=True)


def _build(
    engine: Engine, directory: LabDirectory, recipe: ImageRecipe, userland: ImageRecipe, progress: Progress
) -> str:
    """Build an image if the engine does not have it. Return its tag in the engine, which is unique to this lab."""
    tag = _build_tag(directory, recipe)
    try:
        engine.client.images.get(tag)
    except ImageNotFound:
        arguments = {"BASE": image.debian(engine, directory, progress), "STAGE": _stage(directory)}
        if recipe != userland:
            arguments["USERLAND"] = _build(engine, directory, userland, userland, progress)
        image.build(engine, tag, recipe.context, arguments, f"the image {recipe.tag}", progress)
    return tag


def _save(engine: Engine, directory: LabDirectory, recipe: ImageRecipe, tag: str) -> None:
    """Write the archive of a built image. The checksum is written last and marks the archive as complete."""
    target = _file(directory, recipe)
    part = target.with_name(f"{target.name}.part")
    with (directory.images / "saved.part").open("w+b") as saved:
        for chunk in engine.client.api.get_image(tag):
            saved.write(chunk)
        saved.seek(0)
        with part.open("wb") as file:
            rename(saved, file, recipe.tag)
    part.replace(target)
    write(_checksum(directory, recipe), checksum(target).encode(), mode=0o644)


def rename(saved: IO[bytes], target: IO[bytes], tag: str) -> None:
    """Copy an image from `saved`, the output of `docker save`, to `target`, gzipped and tagged as `tag`."""
    repository, _, version = tag.rpartition(":")
    with (
        tarfile.open(fileobj=saved) as source,
        gzip.GzipFile("", "wb", COMPRESSION, target, mtime=0) as zipped,
        tarfile.open(fileobj=zipped, mode="w") as result,
    ):
        for member in source:
            file = source.extractfile(member) if member.isreg() else None
            content = file.read() if file else b""
            if member.name == "manifest.json":
                content = json.dumps([{**entry, "RepoTags": [tag]} for entry in json.loads(content)]).encode()
            elif member.name == "repositories":
                ((layer,),) = (versions.values() for versions in json.loads(content).values())
                content = json.dumps({repository: {version: layer}}).encode()
            member.size = len(content)
            result.addfile(member, io.BytesIO(content))


def _remove_builds(engine: Engine, directory: LabDirectory, keep: str | None) -> None:
    """Remove the images and stages of this lab's builds from the engine, except the image `keep`."""
    for filters in ({"reference": _repository(directory, "*")}, {"label": f"{image.LABEL}={_stage(directory)}"}):
        for built in engine.client.images.list(filters=filters):
            for reference in built.tags or [str(built.id)]:
                if reference != keep:
                    image.discard(engine, reference)


def _remove_outdated(directory: LabDirectory, current: tuple[ImageRecipe, ...]) -> None:
    """Remove outdated archives, and partial files that a killed run left."""
    kept = {path for recipe in current for path in (_file(directory, recipe), _checksum(directory, recipe))}
    for path in set(directory.images.iterdir()) - kept:
        path.unlink()


def _file(directory: LabDirectory, recipe: ImageRecipe) -> Path:
    return directory.images / f"{recipe.key}.tar.gz"


def _checksum(directory: LabDirectory, recipe: ImageRecipe) -> Path:
    return directory.images / f"{recipe.key}.sha256"


def _repository(directory: LabDirectory, name: str) -> str:
    return f"runbook-lab-{directory.id}/{name}"


def _build_tag(directory: LabDirectory, recipe: ImageRecipe) -> str:
    return f"{_repository(directory, recipe.name)}:{recipe.key.rpartition('-')[2]}"


def _stage(directory: LabDirectory) -> str:
    return f"stage-{directory.id}"
