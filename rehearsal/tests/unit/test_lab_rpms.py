"""The recipes of packages, and the repository that yum reads."""

import io
import re
import tarfile
from pathlib import Path

import pytest

from rehearsal import rpms
from rehearsal.errors import LabError
from rehearsal.rpms import PackageRecipe

SPEC = "Name: mesos\nVersion: 0.28.0\nSource0: mesos.service\nSource1: mesos.tar\nURL: none\n"


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A recipe of a package with a double."""
    monkeypatch.setattr(rpms, "DOUBLES", tmp_path / "doubles")
    (tmp_path / "doubles" / "mesos").mkdir(parents=True)
    (tmp_path / "doubles" / "mesos" / "master.py").write_text("print('double')\n")
    recipe = tmp_path / "rpms" / "mesos"
    recipe.mkdir(parents=True)
    (recipe / "mesos.spec").write_text(SPEC)
    (recipe / "mesos.service").write_text("[Service]\n")
    return recipe


def test_sources_are_files_of_the_directory_and_archives_of_doubles(directory: Path) -> None:
    (directory / "debs").write_text("docker.io\nrunc\n")

    recipe = PackageRecipe.read(directory / "mesos.spec")

    assert (recipe.name, recipe.debs) == ("mesos", ("docker.io", "runc"))
    assert recipe.sources["mesos.service"] == b"[Service]\n"
    with tarfile.open(fileobj=io.BytesIO(recipe.sources["mesos.tar"])) as tar:
        assert tar.getnames() == ["mesos/master.py"]


def test_a_package_for_an_old_rpm_is_built_anew_with_gzip(directory: Path) -> None:
    recipe = PackageRecipe.read(directory / "mesos.spec")

    assert recipe.with_gzip().spec.decode() == f"%define _binary_payload w1.gzdio\n{SPEC}"
    assert recipe.with_gzip().key("image") != recipe.key("image")


def test_a_missing_source_is_named(directory: Path) -> None:
    (directory / "mesos.service").unlink()

    with pytest.raises(LabError, match=r"mesos\.spec: source mesos\.service is missing\n") as raised:
        PackageRecipe.read(directory / "mesos.spec")
    assert str(directory) in str(raised.value)


def test_a_package_is_built_again_when_any_input_changes(directory: Path) -> None:
    def key(image: str = "node:1") -> str:
        return PackageRecipe.read(directory / "mesos.spec").key(image)

    keys = [key(), key("node:2")]
    for path, text in (
        (directory / "mesos.spec", SPEC + "# a remark\n"),
        (directory / "mesos.service", "[Service]\nRestart=always\n"),
        (directory.parents[1] / "doubles" / "mesos" / "master.py", "print('another')\n"),
        (directory / "debs", "runc\n"),
    ):
        path.write_text(text)
        keys.append(key())
        assert key() == keys[-1]

    assert len(set(keys)) == len(keys)


def test_the_recipes_of_the_lab_are_complete() -> None:
    names = {recipe.name for recipe in rpms.recipes()}

    assert {"mesos", "marathon", "docker-engine", "runbook-rehearsal-1.0", "runbook-rehearsal-1.1"} == names
    for spec in rpms.RECIPES.glob("*/*.spec"):
        name = re.search(r"^Name:\s*(\S+)$", spec.read_text(), re.MULTILINE)
        assert name
        assert name[1] == spec.parent.name


def test_the_repository_is_replaced_atomically(tmp_path: Path) -> None:
    link = tmp_path / "current"
    rpms._link(link, Path("sets/one"))
    inode = link.lstat().st_ino
    rpms._link(link, Path("sets/one"))
    assert link.lstat().st_ino == inode

    rpms._link(link, Path("sets/two"))

    assert link.readlink() == Path("sets/two")
    assert list(tmp_path.iterdir()) == [link]
