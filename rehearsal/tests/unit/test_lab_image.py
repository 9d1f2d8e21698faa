"""The node images of labs that share an engine."""

from pathlib import Path
from typing import cast

import pytest
from docker.errors import ImageNotFound

from rehearsal import image
from rehearsal.directory import LabDirectory
from rehearsal.engine import Engine

DEBIAN = "runbook-lab/debian:bookworm"


class FakeImage:
    """An image as docker-py shows it."""

    def __init__(self, engine: FakeEngine, key: str, kind: str) -> None:
        self.engine, self.id, self.kind = engine, f"sha256:{key}", kind

    @property
    def tags(self) -> list[str]:
        return [tag for tag, image in self.engine.tagged.items() if image is self]

    def tag(self, repository: str, tag: str) -> None:
        self.engine.tagged[f"{repository}:{tag}"] = self


class FakeEngine:
    """The images of an engine, which are removed with their last tag."""

    def __init__(self) -> None:
        self.client = self.images = self
        self.tagged: dict[str, FakeImage] = {}

    def add(self, tag: str, kind: str = "node") -> None:
        self.tagged[tag] = FakeImage(self, tag, kind)

    def get(self, tag: str) -> FakeImage:
        if tag not in self.tagged:
            raise ImageNotFound("no such image")
        return self.tagged[tag]

    def list(self, filters: dict[str, str]) -> list[FakeImage]:
        kind = filters["label"].removeprefix(image.LABEL).removeprefix("=")
        return [image for image in dict.fromkeys(self.tagged.values()) if kind in ("", image.kind)]

    def remove(self, reference: str) -> None:
        del self.tagged[reference]


@pytest.fixture
def engine() -> FakeEngine:
    engine = FakeEngine()
    engine.add(DEBIAN, "debian")
    return engine


@pytest.fixture
def labs(tmp_path: Path) -> tuple[LabDirectory, LabDirectory]:
    return LabDirectory(tmp_path / "first"), LabDirectory(tmp_path / "second")


def ensure(engine: FakeEngine, lab: LabDirectory, content: str, monkeypatch: pytest.MonkeyPatch) -> str:
    """Return the image of a lab whose checkout has this content. The lab has no nodes yet."""
    monkeypatch.setattr(image, "current_tag", lambda: f"{image.REPOSITORY}:{content}")
    monkeypatch.setattr(image, "build", lambda engine, tag, *rest: engine.add(tag))
    return image.ensure(cast(Engine, engine), lab, lambda stage: None)


def test_a_lab_removes_outdated_images_unless_another_lab_uses_them(
    engine: FakeEngine, labs: tuple[LabDirectory, LabDirectory], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = labs
    earlier = ensure(engine, first, "1", monkeypatch)
    ensure(engine, second, "1", monkeypatch)
    current = ensure(engine, second, "2", monkeypatch)

    image.prune(cast(Engine, engine), second)
    assert {earlier, current} <= engine.tagged.keys()

    ensure(engine, first, "2", monkeypatch)
    image.prune(cast(Engine, engine), first)
    assert earlier not in engine.tagged
    assert current in engine.tagged


def test_the_last_lab_removes_all_images(
    engine: FakeEngine, labs: tuple[LabDirectory, LabDirectory], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = labs
    tag = ensure(engine, first, "1", monkeypatch)
    ensure(engine, second, "1", monkeypatch)

    image.remove(cast(Engine, engine), first)
    assert {tag, DEBIAN} <= engine.tagged.keys()
    image.remove(cast(Engine, engine), second)
    assert engine.tagged == {}
