"""Packages, ZooKeeper and images that were saved from a cluster: the directory that the parameter `software` names.

A backup writes `CONTENTS` and the files, and `runbook bundle unpack` makes a directory of them. `with_software` is the
one place that reads the parameter.
"""

import os
import re
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Annotated, Any

import msgspec

from runbook._util.decoding import from_json
from runbook._util.paths import read_regular
from runbook.errors import ParameterError, Problem
from runbook.site.roles import ROLES, Role
from runbook.site.schema import ArtifactParameters, SiteParameters
from runbook.site.source import ParameterFile
from runbook.site.values import with_tag

CONTENTS = "contents.json"
FORMAT = 1
_LARGEST = 1 << 26

_Digest = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{64}\Z")]
_Word = Annotated[str, msgspec.Meta(pattern=r"\A[^-\s\x00][^\s\x00]*\Z")]
_Relative = Annotated[str, msgspec.Meta(pattern=r"\A\w+/[^./\s\x00][^/\s\x00]*\Z")]


class SavedFile(msgspec.Struct, frozen=True):
    """A file, by its path relative to `CONTENTS`."""

    file: _Relative
    sha256: _Digest


class SavedPackage(SavedFile, frozen=True):
    """An RPM file. `version` is `version-release`. `needs`: the files of its dependencies that a minimal host lacks."""

    name: _Word
    version: _Word
    rebuilt: bool = False
    needs: tuple[_Relative, ...] = ()


class SavedImageArchive(SavedFile, frozen=True):
    """An archive of `docker save`. `tag` is empty if the image had lost the name by which it was started."""

    tag: str
    id: str


class SoftwareContents(msgspec.Struct, frozen=True):
    """The content of `CONTENTS`. Of several versions of a package or tag, the one that most hosts had is first.

    lacks: each item that the backup could not save, such as `package mesos` or `host node3`, with the reason.
    """

    format: int = FORMAT
    packages: tuple[SavedPackage, ...] = ()
    java: tuple[_Relative, ...] = ()
    zookeeper: SavedFile | None = None
    images: tuple[SavedImageArchive, ...] = ()
    lacks: tuple[tuple[str, str], ...] = ()


class Software(msgspec.Struct, frozen=True):
    """A directory of saved software."""

    directory: Path
    contents: SoftwareContents

    @classmethod
    def read(cls, directory: Path) -> Software:
        """Return what a directory lists. Raises OSError, and ValueError if the list is damaged or too new."""
        try:
            contents = from_json(read_regular(directory / CONTENTS, _LARGEST), SoftwareContents)
        except msgspec.MsgspecError as error:
            raise ValueError(f"damaged: {error}") from error
        if contents.format != FORMAT:
            raise ValueError(f"format {contents.format} is not known to this version of the runbook")
        return cls(directory, contents)

    def path(self, saved: SavedFile) -> Path:
        """Return the path of a file on this machine."""
        return self.directory / saved.file

    def package(self, name: str, version: str | None = None) -> SavedPackage | None:
        """Return a package in this `version-release`, or else in the version that most hosts had."""
        matching = (saved for saved in self.contents.packages if saved.name == name)
        return next((saved for saved in matching if version in (None, saved.version)), None)

    def packages(self, files: Collection[str]) -> tuple[SavedPackage, ...]:
        return tuple(saved for saved in self.contents.packages if saved.file in files)

    def image(self, tag: str) -> SavedImageArchive | None:
        name = re.sub(r"^docker\.io/(library/)?", "", tag)
        return next((saved for saved in self.contents.images if saved.tag == with_tag(name)), None)

    def lacks(self, name: str, version: str | None) -> tuple[str, str]:
        """Return message and hint for a package that is not there."""
        others = ", ".join(saved.version for saved in self.contents.packages if saved.name == name)
        message = f"{self.directory} has no package {name} {version or ''}".rstrip()
        hint = "use another backup or bundle, or remove `software` to use the repositories of the hosts"
        if others:
            message += f", only {others}"
        if reason := dict(self.contents.lacks).get(f"package {name}"):
            message += f": the backup could not save it ({reason})"
        return message, hint


def with_software(site: SiteParameters, file: ParameterFile) -> tuple[Software | None, dict[str, Any]]:
    """Return the directory `software`, and the sections `images` and `artifacts` with its files.

    A declared file that is on this machine stays. Without the parameter, nothing is returned. Raises ParameterError if
    the directory has no usable list.
    """
    if site.software is None:
        return None, {}
    try:
        software = Software.read(site.software)
    except (OSError, ValueError) as error:
        message = f"{site.software / CONTENTS}: {error.strerror if isinstance(error, OSError) else error}"
        hint = "name the directory `software` that `runbook bundle unpack` wrote"
        raise ParameterError([file.problem("software", message, hint)]) from error
    images, artifacts = dict(site.images), dict(site.artifacts)
    for key, image in site.images.items():
        if (archive := software.image(image.tag)) and not os.path.exists(image.file):
            images[key] = image.model_copy(update={"file": software.path(archive), "sha256": archive.sha256})
    for key, saved in (
        (site.marathon.artifact, software.package(site.marathon.package, site.marathon.version)),
        (site.zookeeper.artifact, software.contents.zookeeper),
    ):
        if saved and not (key in artifacts and os.path.exists(artifacts[key].file)):
            artifacts[key] = ArtifactParameters(file=software.path(saved), sha256=saved.sha256)
    return software, {"images": images, "artifacts": artifacts}


def missing_packages(
    site: SiteParameters, software: Software, file: ParameterFile, roles: Collection[Role]
) -> Iterator[Problem]:
    """Yield a problem for each package that `roles` need, and that is not in `software` or whose files are gone."""
    present = [role for role in roles if site.having(role)]
    files = set(software.contents.java if any("java" in ROLES[role].tools for role in present) else ())
    for field in sorted({field for role in present if (field := ROLES[role].package)}):
        section = site.value(field.removesuffix(".package"))
        if saved := software.package(section.package, section.version):
            files |= {saved.file, *saved.needs}
        elif section is not site.marathon:  # its file may be declared under `artifacts`
            yield file.problem("software", *software.lacks(section.package, section.version))
    for saved in software.packages(files):
        if not os.path.isfile(software.path(saved)):
            yield file.problem("software", f"{software.path(saved)} is missing", "unpack the bundle again")
