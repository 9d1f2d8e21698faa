"""A backup with the part `software`, made of the packages in tests/payloads/rpm and of made-up images."""

import gzip
import io
import json
import tarfile
from collections.abc import Mapping
from pathlib import Path

import msgspec

from runbook._util.hashing import sha256
from runbook.site.software import SavedFile, SavedImageArchive, SavedPackage, Software, SoftwareContents
from runbook.steps.rpm_header import CONFIG, GHOST, MAGIC, RpmHeader, Tag, header_in
from runbook.store import Backup, Recipients, Store
from tests.support.paths import PAYLOADS

RPMS = PAYLOADS / "rpm"
SAMPLE, LIBRARY = (RPMS / f"runbook-{name}-1.0-1.noarch.rpm" for name in ("sample", "sample-library"))
MESOS, MARATHON, DOCKER = "0.28.0-2.0.16.centos701406", "1.1.1-1.0.472.el7", "1.11.1-1.el7.centos"
VERSIONS = {"mesos": MESOS, "marathon": MARATHON, "docker-engine": DOCKER, "docker-engine-selinux": DOCKER}
NEEDS = {"mesos": ("apr", "subversion"), "docker-engine": ("docker-engine-selinux",), "marathon": ("apr",)}


def tar(files: Mapping[str, bytes], mode: str = "w") -> bytes:
    """Return an archive of these files."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode=mode) as archive:  # type: ignore[call-overload]
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def image_files(tag: str) -> dict[str, bytes]:
    """Return the members of the archive of an image with one layer."""
    layer = f"layer of {tag}".encode()
    return {
        "1/layer.tar": layer,
        "c.json": json.dumps({"rootfs": {"diff_ids": [f"sha256:{sha256(layer)}"]}}).encode(),
        "manifest.json": json.dumps([{"Config": "c.json", "RepoTags": [tag], "Layers": ["1/layer.tar"]}]).encode(),
    }


def image(tag: str) -> bytes:
    """Return what `docker save` prints."""
    return tar(image_files(tag))


def software_files(*tags: str) -> dict[str, bytes]:
    """Return the files of a directory `software` by their paths."""
    files: dict[str, bytes] = {}

    def add(file: str, content: bytes) -> tuple[str, str]:
        files[file] = content
        return file, sha256(content)

    packages = tuple(
        SavedPackage(
            *add(f"packages/{name}.rpm", (SAMPLE if name in NEEDS else LIBRARY).read_bytes()),
            name,
            VERSIONS.get(name, "1.0-1"),
            needs=tuple(f"packages/{other}.rpm" for other in NEEDS.get(name, ())),
        )
        for name in (*VERSIONS, "apr", "subversion", "openjdk")
    )
    release = tar({"zookeeper/bin/zkServer.sh": b"", "zookeeper/zookeeper-3.4.6.jar": b""})
    zookeeper = SavedFile(*add("zookeeper/zookeeper.tar.gz", gzip.compress(release, mtime=0)))
    images = tuple(
        SavedImageArchive(
            *add(f"images/{sha256(tag.encode())[:8]}.tar", image(tag)),
            tag,
            f"sha256:{sha256(image_files(tag)['c.json'])}",
        )
        for tag in tags
    )
    add(
        "contents.json",
        msgspec.json.encode(SoftwareContents(1, packages, ("packages/openjdk.rpm",), zookeeper, images)),
    )
    return files


def write_software(directory: Path, *tags: str) -> Path:
    """Write a directory for the parameter `software`."""
    for name, content in software_files(*tags).items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)
    return directory


def write_demanding_package(directory: Path) -> Software:
    """Let `subversion` in a directory of software require `lib = 2.1-19`, and leave out its settings."""
    original = header_in(io.BytesIO(SAMPLE.read_bytes()))
    header = RpmHeader.parse(original)
    header.set_strings(Tag.REQUIRENAME, [b"lib"])
    header.set_numbers(Tag.REQUIREFLAGS, [8])
    header.set_strings(Tag.REQUIREVERSION, [b"2.1-19"])
    header.set_numbers(
        Tag.FILEFLAGS, [flags | GHOST if flags & CONFIG else flags for flags in header.numbers(Tag.FILEFLAGS)]
    )
    content = SAMPLE.read_bytes().replace(MAGIC + original, header.serialize())
    (directory / "packages/subversion.rpm").write_bytes(content)
    return Software.read(directory)


def back_up(
    root: Path, *tags: str, recipients: Recipients | None = None, more: Mapping[str, bytes] | None = None
) -> Backup:
    """Add a backup with software, parameters, a database and `more` entries to the store at `root`."""
    with Store.create(root).writer("site", recipients or Recipients()) as writer:
        for name, content in software_files(*tags).items():
            writer.add(f"software/{name}", [content])
        writer.add("parameters/site.yml", [b"name: site\n"])
        for name, content in (more or {}).items():
            writer.add(name, [content])
        writer.add("database/dump.sql", [b"confidential rows"])
        writer.parts |= {name: {"text": name} for name in ("parameters", "software", "database")}
        return writer.finish()
