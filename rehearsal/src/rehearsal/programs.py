"""The programs that a user supplies for a lab in one directory (`--packages`), in place of the lab's own.

| file | replaces |
| --- | --- |
| `*.rpm` | the lab's package of the same name: `mesos`, `marathon`, `docker-engine` |
| `zookeeper-*.tar.gz` | Debian's ZooKeeper, by a release archive of Apache |
| `java.tar.gz` | Debian's Java, by a runtime with one top directory |
| `bash` | /bin/bash and /bin/sh |
| `system-NAME.tar.gz` | the node's files at the same paths, and the shims of the programs among them |
| `mysql.tar.gz`, `registry.tar.gz`, `registry_web.tar.gz` | the lab's image, by the output of `docker save`, gzipped |
"""

import hashlib
import json
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from rehearsal.archive import Entry, digest
from rehearsal.errors import LabError

IMAGES = ("mysql", "registry", "registry_web")
ZOOKEEPER_HOME = "usr/hdp/2.4.0.0-169/zookeeper"
JAVA_HOME = "opt/java"

_SYSTEM = "system-*.tar.gz"
_PATTERNS = ("*.rpm", "zookeeper-*.tar.gz", "java.tar.gz", "bash", _SYSTEM, *(f"{name}.tar.gz" for name in IMAGES))

_LINKS_TO_USR = ("bin", "sbin", "lib", "lib64")
"""On a node, as on CentOS 7, these are links into /usr. A directory from an archive would replace the link."""


@dataclass(frozen=True)
class Programs:
    """The content of a directory of programs. Without a `directory`, the lab has only its own."""

    directory: Path | None = None

    def check(self) -> None:
        """Raise LabError if the directory has no program, or an archive that the lab would not use or cannot read."""
        if self.directory is None:
            return
        hint = f"give --packages a directory with any of {', '.join(_PATTERNS)}"
        known = {path for pattern in _PATTERNS for path in self._find(pattern)}
        archives = (path for pattern in ("*.tar*", "*.tgz", "*.zip") for path in self._find(pattern))
        if unknown := [path.name for path in archives if path not in known]:
            raise LabError(f"{self.directory}: the lab has no use for {', '.join(unknown)}", hint)
        if not known:
            raise LabError(f"{self.directory} contains no RPM and no other program", hint)
        if len(self._find("zookeeper-*.tar.gz")) > 1:
            raise LabError(f"{self.directory} has more than one archive of ZooKeeper", "keep only one")
        self.files()
        self.system_files()
        for path in self.images.values():
            image_tag(path)

    @property
    def rpms(self) -> list[Path]:
        return self._find("*.rpm")

    @property
    def zookeeper(self) -> Path | None:
        return next(iter(self._find("zookeeper-*.tar.gz")), None)

    @property
    def java(self) -> Path | None:
        return next(iter(self._find("java.tar.gz")), None)

    @property
    def bash(self) -> Path | None:
        return next(iter(self._find("bash")), None)

    @property
    def system(self) -> dict[str, Path]:
        """The archives to unpack over a node's root, by the NAME in `system-NAME.tar.gz`, in the order of unpacking."""
        return {path.name.removeprefix("system-").removesuffix(".tar.gz"): path for path in self._find(_SYSTEM)}

    @property
    def images(self) -> dict[str, Path]:
        """The image archives, by their key under `images` in the parameters."""
        return {name: path for name in IMAGES for path in self._find(f"{name}.tar.gz")}

    def fingerprint(self) -> str:
        """Return a digest of the programs that `files` and `system_files` put on a node; empty if there are none."""
        paths = [path for path in (self.zookeeper, self.java, self.bash, *self.system.values()) if path]
        return digest(path.read_bytes() for path in paths) if paths else ""

    def files(self) -> dict[str, Entry]:
        """Return the files to add to a node, by path. Raises LabError."""
        files: dict[str, Entry] = {}
        if self.java:
            files |= _unpacked(self.java, JAVA_HOME, "bin/java")
            files["usr/bin/java"] = Entry(None, 0o777, link=f"/{JAVA_HOME}/bin/java")
        if self.zookeeper:
            files |= _zookeeper(self.zookeeper)
        if self.bash:
            files["usr/bin/bash"] = Entry(read_program(self.bash), 0o755)
            files["usr/bin/sh"] = Entry(None, 0o777, link="bash")
        return files

    def system_files(self) -> dict[str, Entry]:
        """Return the content of the `system` archives, by path on a node. A later archive wins. Raises LabError."""
        files: dict[str, Entry] = {}
        for path in self.system.values():
            files |= _over_root(path)
        return files

    def _find(self, pattern: str) -> list[Path]:
        return sorted(self.directory.glob(pattern)) if self.directory else []


def image_tag(path: Path) -> str:
    """Return the tag of the one image in the output of `docker save`. Raises LabError."""
    hint = "write it with `docker save NAME:TAG | gzip`"
    with _opened(path) as archive:
        manifest = next((archive.extractfile(item) for item in archive if item.name.endswith("manifest.json")), None)
        tags = [tag for image in json.load(manifest) for tag in image.get("RepoTags") or ()] if manifest else []
    if len(tags) != 1:
        raise LabError(f"{path} is not the archive of one tagged image", hint)
    return str(tags[0])


def checksum(path: Path) -> str:
    """Return the SHA-256 of a file."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def read_program(path: Path) -> bytes:
    """Return the content of a shell's binary. Raises LabError."""
    try:
        content = path.read_bytes()
    except OSError as error:
        raise LabError(f"the shell {path} cannot be read: {error.strerror}", "correct its path") from error
    if not content.startswith(b"\x7fELF"):
        raise LabError(f"the shell {path} is not a Linux program", "give the path of a bash binary, such as /bin/bash")
    return content


def _zookeeper(path: Path) -> dict[str, Entry]:
    """Return a release of ZooKeeper as HDP installs it: its `conf` is a link to /etc/zookeeper/conf."""
    files, conf = _unpacked(path, ZOOKEEPER_HOME, "bin/zkServer.sh"), f"{ZOOKEEPER_HOME}/conf"
    kept = {name: entry for name, entry in files.items() if not f"{name}/".startswith(f"{conf}/")}
    if logging := files.get(f"{conf}/log4j.properties"):
        kept["etc/zookeeper/conf/log4j.properties"] = logging
    return kept | {conf: Entry(None, 0o777, link="/etc/zookeeper/conf")}


def _unpacked(path: Path, target: str, needed: str) -> dict[str, Entry]:
    """Return the content of an archive, with `target` in place of its top directory. It must have the file `needed`."""
    files = {}
    with _opened(path) as archive:
        for member in archive:
            name = f"{target}/{member.name.removeprefix('./').partition('/')[2]}".rstrip("/")
            files[name] = _entry(archive, member)
    if f"{target}/{needed}" not in files:
        raise LabError(f"{path} has no {needed} below its top directory", "give the archive of a binary release")
    return files


def _over_root(path: Path) -> dict[str, Entry]:
    """Return the content of an archive whose paths start at a node's root. It must have something below /usr."""
    hint = f"write it with `tar -czf {path.name} -C ROOT .`, where ROOT has usr/bin"
    files = {}
    with _opened(path) as archive:
        for member in archive:
            parts = PurePosixPath(member.name.lstrip("/")).parts
            if ".." in parts or member.isdev():
                raise LabError(f"{path} has {member.name}, which is a device or outside the root", hint)
            name = "/".join(parts)
            if name in ("", *_LINKS_TO_USR):
                continue
            if parts[0] in _LINKS_TO_USR:
                name = f"usr/{name}"
            files[name] = _entry(archive, member)
    if not any(name.startswith("usr/") for name in files):
        raise LabError(f"{path} has nothing below usr/, bin/ or sbin/, so it replaces no program", hint)
    return files


def _entry(archive: tarfile.TarFile, member: tarfile.TarInfo) -> Entry:
    """Return a member as an entry that belongs to root. A hard link becomes a copy."""
    if member.issym():
        return Entry(None, 0o777, link=member.linkname)
    content = archive.extractfile(member)
    return Entry(content.read() if content else None, member.mode)


@contextmanager
def _opened(path: Path) -> Iterator[tarfile.TarFile]:
    try:
        with tarfile.open(path) as archive:
            yield archive
    except (OSError, EOFError, ValueError, tarfile.TarError) as error:
        raise LabError(f"{path} cannot be read as an archive: {error}", "copy it again") from error
