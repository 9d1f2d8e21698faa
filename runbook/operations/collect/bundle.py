"""The files of a bundle: written below the record, listed with their hashes, and packed into one archive."""

import json
import tarfile
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from runbook._util.hashing import file_sha256
from runbook.operations.collect.gathering import SourceOutput
from runbook.records.files import writing

MANIFEST = "manifest.json"


@dataclass
class Bundle:
    """A bundle that is being written to `directory`. `notes`: why a file is incomplete, by its name."""

    directory: Path
    notes: dict[str, str] = field(default_factory=dict)

    @classmethod
    def begin(cls, record: Path) -> Bundle:
        """Create the directory `collect` in a record, or `collect-2`, … if there is one. Raises RecordError."""
        number, directory = 1, record / "collect"
        while directory.exists():
            number, directory = number + 1, record / f"collect-{number + 1}"
        with writing(directory):
            directory.mkdir()
        return cls(directory)

    @property
    def archive(self) -> Path:
        return self.directory.with_name(f"{self.directory.name}.tar.gz")

    def write(self, name: str, text: str) -> None:
        """Write a file. `name` may begin with a directory. Raises RecordError, for instance if the disk is full."""
        path = self.directory / name
        with writing(path):
            path.parent.mkdir(exist_ok=True)
            path.write_text(text, encoding="utf-8")

    def add(self, host: str, output: SourceOutput, text: str) -> None:
        """Write a source's output, masked as `text`, to the host's directory. Add to `notes` why it is incomplete."""
        name = f"{host}/{output.name}"
        notes = [f"the first {output.cut:,} bytes were cut"] if output.cut else []
        notes += ["ended by its time-out"] if output.timed_out else []
        if notes:
            self.notes[name] = "; ".join(notes)
        self.write(name, text)

    def files(self) -> dict[str, int]:
        """Return the size of each file in bytes by its path below the directory."""
        paths = sorted(path for path in self.directory.rglob("*") if path.is_file())
        return {path.relative_to(self.directory).as_posix(): path.stat().st_size for path in paths}

    def close(self, about: Mapping[str, Any]) -> None:
        """Write the manifest, which begins with `about`, and the archive."""
        files = {
            name: {"sha256": file_sha256(self.directory / name), "bytes": size}
            | ({"incomplete": self.notes[name]} if name in self.notes else {})
            for name, size in self.files().items()
        }
        self.write(MANIFEST, json.dumps({**about, "files": files}, ensure_ascii=False, indent=1) + "\n")
        with writing(self.archive), tarfile.open(self.archive, "x:gz", compresslevel=6) as archive:
            archive.add(self.directory, arcname=f"{self.directory.parent.name}-{self.directory.name}")
