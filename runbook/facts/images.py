"""Docker's images. The sources are those of `docker.py`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Self

from runbook.facts.docker import IF_INSTALLED, DockerFact, inspected_objects
from runbook.facts.fact import FactAnswer, Fetched


@dataclass(frozen=True)
class ImageDetails:
    """An image. `inspected` is what `docker inspect` prints, as Docker names the fields."""

    inspected: Mapping[str, Any] = field(repr=False)

    @property
    def id(self) -> str:
        """Its whole id."""
        return str(self.inspected["Id"])

    @property
    def config(self) -> Mapping[str, Any]:
        """Its `Config`."""
        return self.inspected["Config"] or {}


@dataclass(frozen=True)
class InspectedImage(DockerFact[ImageDetails]):
    """An image by its id, or by a name with a tag or digest."""

    id: str

    script = f'{IF_INSTALLED}exec docker inspect --type image "$@"'

    @classmethod
    def parse_installed(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[ImageDetails]]:
        return inspected_objects(asked, fetched, ImageDetails)
