"""Check the files on this machine that are copied to hosts: image archives, artifacts, certificates."""

import os
from collections.abc import Collection, Iterator, Mapping

from runbook._util.hashing import file_sha256
from runbook.errors import Problem
from runbook.site.errors import did_you_mean
from runbook.site.roles import Role
from runbook.site.schema import ArtifactParameters, ImageParameters, SiteParameters
from runbook.site.source import Location, ParameterFile
lazy from runbook.site import zookeeper_archive  # imports tarfile, which loading a site does not need

UPLOADS: Mapping[str, tuple[Role, str]] = {
    "zookeeper.artifact": ("zookeeper", "artifacts"),
    "marathon.artifact": ("marathon", "artifacts"),
    "registry.image": ("registry", "images"),
    "registry_web.image": ("registry_web", "images"),
    "mysql.image": ("docker", "images"),
}
"""The fields that name a file to copy, each with the role that needs the file and the section that declares it."""
OPTIONAL = ("zookeeper.artifact", "mysql.image")
"""Those that need not be declared: the hosts may have ZooKeeper already, and a site need not run MySQL."""
UNKNOWN_SHA256 = "0" * 64
"""The SHA-256 of a file that does not exist yet, as `runbook adopt` writes it."""


def undeclared(section: str, declared: Collection[str], name: str) -> tuple[str, str]:
    """Return message and hint for an image or artifact that is not declared in its section."""
    hint = did_you_mean(name, declared) or f"add {name} under {section}, with its file and sha256"
    return f"no {name} is declared under {section}", hint


def is_saved(site: SiteParameters, upload: ArtifactParameters | ImageParameters) -> bool:
    """Return whether a file was saved from the hosts of a cluster: it lies in the directory `software`."""
    return site.software is not None and upload.file.is_relative_to(site.software)


def missing_files(
    site: SiteParameters, file: ParameterFile, roles: Collection[Role], *, skip_unknown: bool = False
) -> Iterator[Problem]:
    """Yield a problem for each file that is needed for `roles` but unusable.

    A file is unusable if it is not declared, is missing, cannot be read, or has a wrong SHA-256.
    `skip_unknown`: leave out the files with `UNKNOWN_SHA256`, and Marathon's RPM file if it is not declared.
    """
    present = {role for role in roles if site.having(role)}
    needed: dict[Location, ImageParameters | ArtifactParameters] = {}
    if "docker" in present:
        needed |= {("images", name): image for name, image in site.images.items()}
    optional = (*OPTIONAL, "marathon.artifact") if skip_unknown else OPTIONAL
    for field, (role, section) in UPLOADS.items():
        name, declared = site.value(field), getattr(site, section)
        if role in present and name in declared:
            needed[section, name] = declared[name]
        elif role in present and field not in optional:
            yield file.problem(field, *undeclared(section, declared, name))
    for location, upload in needed.items():
        if skip_unknown and upload.sha256 == UNKNOWN_SHA256:
            continue
        yield from (problems := list(_find_upload_problems(upload, location, file)))
        is_zookeeper = "zookeeper" in present and location == ("artifacts", site.zookeeper.artifact)
        is_release = is_zookeeper and not is_saved(site, upload)
        if is_release and not problems and (defect := zookeeper_archive.defect(upload.file)):
            hint = "use apache-zookeeper-VERSION-bin.tar.gz, or zookeeper-VERSION.tar.gz of 3.4"
            yield file.problem((*location, "file"), f"{upload.file} {defect}", hint)
    for field in ("mesos.ca", "marathon.ca"):
        if (ca := site.value(field)) is not None and not os.path.isfile(ca):
            yield file.problem(field, f"{ca} is not a file", "correct the path")
    if "registry" in present and site.registry.security == "tls" and site.registry.tls is not None:
        for field, path in site.registry.tls:
            if not os.path.isfile(path):
                yield file.problem(("registry", "tls", field), f"{path} is not a file", "correct the path")


def _find_upload_problems(
    upload: ImageParameters | ArtifactParameters, location: Location, file: ParameterFile
) -> Iterator[Problem]:
    """Yield a problem if the file to upload cannot be read, or does not have its declared SHA-256."""
    try:
        actual = file_sha256(upload.file)
    except OSError as error:
        message = f"{upload.file} cannot be read: {error.strerror}"
        hint = "put the file there, or correct the path"
        if upload.sha256 == UNKNOWN_SHA256 and location[0] == "images":
            hint = "create it with `runbook images save`; only a host that lacks the image needs the file"
        yield file.problem((*location, "file"), message, hint)
        return
    if actual != upload.sha256:
        message = f"{upload.file} has another SHA-256: {actual}"
        hint = "if the file is wrong, fetch it again; otherwise correct the parameter"
        yield file.problem((*location, "sha256"), message, hint)
