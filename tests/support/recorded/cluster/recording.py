"""What a cluster answered during one diagnosis, unparsed, and its file."""

import base64
import tarfile
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from runbook.hosts.facts.fact import Fetched


class ScriptRun(msgspec.Struct):
    """One run of the script of facts. `kind` is their class, as `module:name`, and `facts` has the fields of each."""

    host: str
    kind: str
    facts: list[dict[str, Any]]
    status: int
    out: str
    err: str
    was_base64: bool = False

    def unwrap(self) -> None:
        """Decode an output in base64, so that it can be searched and compressed."""
        with suppress(ValueError):
            data = base64.b64decode(self.out)
            if base64.encodebytes(data).decode() == self.out:
                self.out, self.was_base64 = data.decode("latin-1"), True

    def fetched(self) -> Fetched:
        """Return the result as the script gave it."""
        out = self.out
        if self.was_base64:
            out = base64.encodebytes(out.encode("latin-1")).decode()
        return Fetched(self.status, out, self.err)


class Port(msgspec.Struct):
    """A port of a service: the `errno` of connecting to it, or else its answers by `request_line`, in Latin-1."""

    errno: int = 0
    answers: dict[str, str] = {}


class Znode(msgspec.Struct):
    """A znode: its data in Latin-1, its children, and the fields of its `ZnodeStat`."""

    data: str
    children: list[str]
    stat: list[int]


class ClusterRecording(msgspec.Struct):
    """The answers of a cluster at `time`. The keys of `ports` are `address:port`; those of `rows` are SQL."""

    time: float
    parameters: dict[str, Any]
    scripts: list[ScriptRun] = []
    ports: dict[str, Port] = {}
    znodes: dict[str, Znode] = {}
    rows: dict[str, list[tuple[Any, ...]]] = {}

    def save(self, file: Path, lab_directory: Path) -> None:
        """Write the file. The mounts of the nodes show the lab's directory: it gets another name of the same length."""
        path = bytes(lab_directory)
        file.write_bytes(msgspec.json.encode(self).replace(path, b"/lab".ljust(len(path), b"_")))


def load_all(file: Path) -> dict[str, ClusterRecording]:
    """Return the recordings in a tar archive, by their names without `.json`."""
    recordings = {}
    with tarfile.open(file) as archive:
        for member in archive:
            text = archive.extractfile(member).read()
            recordings[Path(member.name).stem] = msgspec.json.decode(text, type=ClusterRecording)
    return recordings


def request_line(sent: bytes) -> str:
    """Return the first line of an HTTP request, or a four-letter word. Headers may have credentials."""
    return sent.decode("latin-1").partition("\r\n")[0]
