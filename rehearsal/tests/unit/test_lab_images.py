"""The recipes of image archives, and their names in the archives."""

import gzip
import io
import json
import subprocess
import tarfile
from pathlib import Path
from typing import cast

import pytest

from rehearsal import images
from rehearsal.archive import Entry, pack
from rehearsal.directory import LabDirectory
from rehearsal.engine import Engine


@pytest.fixture
def recipes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The recipes of two images, the second of them with a double."""
    monkeypatch.setattr(images, "RECIPES", tmp_path / "images")
    monkeypatch.setattr(images, "DOUBLES", tmp_path / "doubles")
    monkeypatch.setattr(images, "TAGS", {"userland": "lab/userland:1", "page": "lab/page:0.1"})
    for name in ("images/userland/Dockerfile", "images/page/Dockerfile", "doubles/page/server.py"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{name}\n")
    (tmp_path / "images" / "collect").write_text("#!/bin/sh\n")
    return tmp_path


@pytest.fixture
def directory(tmp_path: Path) -> LabDirectory:
    directory = LabDirectory(tmp_path / "lab")
    directory.images.mkdir(parents=True)
    return directory


def keys() -> dict[str, str]:
    return {recipe.name: recipe.key for recipe in images.recipes()}


def test_the_build_context_has_the_recipe_the_collector_and_the_double(recipes: Path) -> None:
    with tarfile.open(fileobj=io.BytesIO(images.recipes()[1].context)) as tar:
        assert tar.getnames() == ["collect", "Dockerfile", "double/server.py"]
        assert tar.getmember("collect").mode == 0o755


@pytest.mark.parametrize(
    ("changed", "rebuilt"),
    [
        ("images/page/Dockerfile", {"page"}),
        ("images/page/config.yml", {"page"}),
        ("doubles/page/server.py", {"page"}),
        ("images/userland/Dockerfile", {"userland", "page"}),
        ("images/collect", {"userland", "page"}),
        ("doubles/other/server.py", set()),
    ],
)
def test_an_image_is_built_again_when_its_content_changes(recipes: Path, changed: str, rebuilt: set[str]) -> None:
    before = keys()
    (recipes / changed).parent.mkdir(exist_ok=True)
    (recipes / changed).write_text("other\n")

    assert {name for name, key in keys().items() if key != before[name]} == rebuilt


def test_an_image_is_built_again_for_another_tag(recipes: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    before = keys()
    monkeypatch.setitem(images.TAGS, "page", "lab/page:0.2")

    assert keys()["page"] != before["page"]


def test_existing_archives_need_no_engine(recipes: Path, directory: LabDirectory) -> None:
    for key in keys().values():
        (directory.images / f"{key}.tar.gz").write_bytes(b"archive")
        (directory.images / f"{key}.sha256").write_text("ab" * 32)

    archives = images.ensure(cast(Engine, None), directory, pytest.fail)

    assert [(archive.name, archive.tag, archive.sha256) for archive in archives] == [
        ("userland", "lab/userland:1", "ab" * 32),
        ("page", "lab/page:0.1", "ab" * 32),
    ]
    assert all(archive.file.read_bytes() == b"archive" for archive in archives)


def test_archives_of_earlier_content_are_removed(recipes: Path, directory: LabDirectory) -> None:
    names = {f"{key}{suffix}" for key in keys().values() for suffix in (".tar.gz", ".sha256")}
    for name in {*names, "page-0.tar.gz", "page-0.sha256", "saved.part"}:
        (directory.images / name).touch()

    images._remove_outdated(directory, images.recipes())

    assert {path.name for path in directory.images.iterdir()} == names


def saved(tag: str) -> bytes:
    """The `docker save` of 20.10 for an image with one layer, shortened."""
    repository, _, version = tag.partition(":")
    members = {
        "ab": None,
        "ab/layer.tar": b"layer",
        "cd.json": b'{"config": {}}',
        "manifest.json": json.dumps([{"Config": "cd.json", "RepoTags": [tag], "Layers": ["ab/layer.tar"]}]).encode(),
        "repositories": json.dumps({repository: {version: "ab"}}).encode(),
    }
    return pack({name: Entry(content, 0o644) for name, content in members.items()})


def test_an_archive_has_only_its_own_tag() -> None:
    target, other = io.BytesIO(), io.BytesIO()
    images.rename(io.BytesIO(saved("runbook-lab-1/page:0f")), target, "lab/page:0.1")
    images.rename(io.BytesIO(saved("runbook-lab-2/page:1e")), other, "lab/page:0.1")

    assert target.getvalue() == other.getvalue()
    with tarfile.open(fileobj=io.BytesIO(gzip.decompress(target.getvalue()))) as tar:

        def content(name: str) -> bytes:
            file = tar.extractfile(name)
            assert file is not None
            return file.read()

        assert tar.getmember("ab").isdir()
        assert content("ab/layer.tar") == b"layer"
        assert json.loads(content("manifest.json")) == [
            {"Config": "cd.json", "RepoTags": ["lab/page:0.1"], "Layers": ["ab/layer.tar"]}
        ]
        assert json.loads(content("repositories")) == {"lab/page": {"0.1": "ab"}}


def test_the_stages_of_all_recipes_are_labelled() -> None:
    for recipe in images.recipes():
        dockerfile = (images.RECIPES / recipe.name / "Dockerfile").read_text()
        assert "LABEL runbook.lab.image=${STAGE}\n" in dockerfile, "the engine would keep the stage"
        assert recipe.tag.startswith("lab/")
        assert dockerfile.count("\nFROM ") == 2


@pytest.mark.parametrize(
    ("arguments", "command"),
    [
        (["/etc/docker/registry/config.yml"], "registry serve /etc/docker/registry/config.yml"),
        (["serve", "/x.yml"], "registry serve /x.yml"),
        (["garbage-collect", "--dry-run", "/x.yml"], "registry garbage-collect --dry-run /x.yml"),
        (["--version"], "registry --version"),
        (["registry", "serve", "/x.yml"], "registry serve /x.yml"),
        (["echo", "hello"], "echo hello"),
    ],
)
def test_the_registry_takes_the_arguments_of_the_official_image(
    arguments: list[str], command: str, tmp_path: Path
) -> None:
    for program in ("registry", "echo"):
        (tmp_path / program).write_text('#!/bin/sh\nprintf "%s\\n" "${0##*/} $*"\n')
        (tmp_path / program).chmod(0o755)
    entrypoint = images.RECIPES / "registry" / "root" / "entrypoint.sh"

    result = subprocess.run(
        ["/bin/sh", entrypoint, *arguments], env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=True
    )

    assert result.stdout == f"{command}\n"
