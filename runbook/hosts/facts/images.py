"""Docker's images. The sources are those of `docker.py`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Self

from runbook._util.shell_text import sh
from runbook.hosts.facts.docker import IF_INSTALLED, DockerFact, inspected_objects
from runbook.hosts.facts.fact import FactAnswer, Fetched, Found

# `table` prints a heading, which tells a host without images from a client that printed nothing.
_TABLE = "table {{.ID}}|{{.Repository}}:{{.Tag}}|{{.Digest}}|{{.Size}}|{{.CreatedSince}}"


@dataclass(frozen=True)
class ImageDetails:
    """An image. `inspected` is what `docker inspect` prints, as Docker names the fields."""

    inspected: Mapping[str, Any] = field(repr=False)

    @property
    def id(self) -> str:
        """Its whole id."""
        return str(self.inspected["Id"])

    @property
    def digests(self) -> tuple[str, ...]:
        """Its `RepoDigests`, each as `NAME@sha256:…`."""
        return tuple(self.inspected.get("RepoDigests") or ())

    @property
    def config(self) -> Mapping[str, Any]:
        """Its `Config`."""
        return self.inspected["Config"] or {}


@dataclass(frozen=True)
class InspectedImage(DockerFact[ImageDetails]):
    """An image by its id, or by a name with a tag or digest."""

    id: str

    script = sh(t'{IF_INSTALLED}exec docker inspect --type image "$@"')

    @classmethod
    def parse_installed(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[ImageDetails]]:
        return inspected_objects(asked, fetched, ImageDetails)


@dataclass(frozen=True)
class ListedImage:
    """A row of `docker images`. A part of `tag`, or `digest`, may be `<none>`. The last two are texts for people."""

    id: str
    tag: str
    digest: str
    size: str
    created: str


@dataclass(frozen=True)
class ListedImages(DockerFact[tuple[ListedImage, ...]]):
    """The images, once for each tag. Before 1.13, an image with a digest has a further row without the tag."""

    script = sh(t"{IF_INSTALLED}exec docker images --no-trunc --digests --format {_TABLE}")
    seconds = 60

    @classmethod
    def parse_installed(
        cls, asked: Sequence[Self], fetched: Fetched
    ) -> Mapping[Self, FactAnswer[tuple[ListedImage, ...]]]:
        heading, *rows = fetched.out.strip().split("\n")
        if fetched.status or not heading.startswith("IMAGE ID"):
            return {}
        return dict.fromkeys(asked, Found(tuple(map(_parse_image_row, rows))))


def _parse_image_row(row: str) -> ListedImage:
    image_id, tag, digest, size, created = row.split("|")
    return ListedImage(image_id, tag, digest, size, created)
