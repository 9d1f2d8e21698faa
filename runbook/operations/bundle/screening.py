"""Keep secrets out of a bundle, which is not encrypted. The layers of images are not searched."""

import io
import json
import re
import tarfile
import zlib
from collections.abc import Iterable, Iterator, Sequence

import yaml

from runbook._util.chunks import ChunkReader
from runbook._util.wording import first
from runbook.errors import BackupError
from runbook.operations.backup.software.harvest import entry_name
from runbook.operations.backup.software.rebuilding import edited_files
from runbook.operations.bundle.archive import Member
from runbook.secrets import literals, words
from runbook.secrets.recognition import holds_secret
from runbook.steps.rpm_header import RpmHeader, header_in

_HARMLESS = re.compile(r"/etc/mesos-(master|slave|agent)/(quorum|work_dir)")
"""Files that a rollout edits, and that hold a number or a path."""
_ASSIGNED = re.compile(rb"(?i)(?:superDigest|password|secret)\w*=[\"']?[^\s$\"'`]")
_HINT = (
    "put the original RPM file into /root of the host, or move the secret out of the file, and back up again; "
    "or carry the encrypted backup, which `runbook bundle unpack` reads too"
)


def require_no_secrets(members: Iterable[Member]) -> None:
    """Raise BackupError if a file of a backup may contain a secret, or cannot be examined. No value is shown."""
    if risks := [f"{member.name}: {text}" for member in members for text in _describe_secrets(member)]:
        raise BackupError("\n".join(["bundles are not encrypted, so this one would expose:", *risks]), _HINT)


def _describe_secrets(member: Member) -> list[str]:
    """Describe each place in a package, ZooKeeper's archive or a parameter file that may hold a secret."""
    try:
        if member.name.startswith(entry_name("packages/")):
            return list(_screen_package(member))
        if member.name.startswith(entry_name("zookeeper/")):
            return list(_screen_zookeeper(member))
        if member.name.startswith("parameters/"):
            return [
                f"a secret in {place}" for place in _find_secret_places(_parse_json_or_yaml(b"".join(member.chunks())))
            ]
    except ValueError, EOFError, yaml.YAMLError, tarfile.TarError, zlib.error:
        return ["a file that cannot be searched for secrets"]
    return []


def _screen_package(member: Member) -> Iterator[str]:
    """Yield a text if a rebuilt RPM has files that were edited on its host, and so may hold secrets."""
    start = bytearray()
    for chunk in member.chunks():
        start += chunk
        if len(start) > 1 << 25:  # rpm 4.11 reads no larger header
            break
    edited = edited_files(RpmHeader.parse(header_in(io.BytesIO(start))))
    if paths := [path for path in edited if not _HARMLESS.fullmatch(path)]:
        yield f"files that were edited on its host: {first(paths, 10)}"


def _screen_zookeeper(member: Member) -> Iterator[str]:
    """Name each file of ZooKeeper's archive that assigns a secret, such as `superDigest=…` in a script."""
    with ChunkReader(iter(member.chunks())) as stream, tarfile.open(fileobj=stream, mode="r|*") as archive:
        for item in archive:
            content = None if item.name.endswith(".jar") or not item.isreg() else archive.extractfile(item)
            if content and _ASSIGNED.search(content.read()):
                yield f"a secret in {item.name}"


def _parse_json_or_yaml(content: bytes) -> object:
    try:
        return json.loads(content)
    except ValueError:
        return yaml.load(content, yaml.BaseLoader)


def _is_named_secret(section: str, name: str, value: object) -> bool:
    """Return whether a flag, setting, variable or label looks like a secret by its name and value."""
    if section in ("flags", "settings"):
        return holds_secret(name, value) and not words.is_path(str(value))
    return section in ("env", "labels") and isinstance(value, str) and words.may_be_secret_pair(name, value)


def _find_secret_places(data: object, place: str = "", earlier: Sequence[str] | None = None) -> Iterator[str]:
    """Yield the place of each value that may be a secret. `earlier`: preceding list items.

    The rules are stricter than those of an export, whose files the operator reads before they leave the machine.
    """
    if isinstance(data, dict):
        section = place.rpartition(".")[2]
        for name, value in data.items():
            inner = f"{place}.{name}".removeprefix(".")
            if _is_named_secret(section, name, value):
                yield inner
            else:
                yield from _find_secret_places(value, inner)
    elif isinstance(data, list):
        texts: list[str] = []
        for index, item in enumerate(data):
            yield from _find_secret_places(item, f"{place}[{index}]", texts)
            texts += [item] if isinstance(item, str) else []
    elif isinstance(data, str) and literals.spans(data, (), earlier, strict=True):
        yield place
