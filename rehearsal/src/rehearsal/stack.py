"""Which program a lab has for each system, and whether that is the real one or a double."""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from rehearsal.directory import LabDirectory
from rehearsal.images import Archive
from rehearsal.keys import write
from rehearsal.programs import Programs
from rehearsal.rpms import Package

REAL, DOUBLE = "real", "double"


@dataclass(frozen=True)
class Program:
    """The program of a system. `kind` is `real` or `double`; `origin` names its file or its source."""

    system: str
    kind: str
    origin: str


def describe(
    given: Programs, packages: Sequence[Package], archives: Sequence[Archive], shell: Path | None
) -> tuple[Program, ...]:
    """Return the programs of a lab. Whatever the user has `given` is taken for real."""

    def file(system: str, path: Path | None, own: str) -> Program:
        return Program(system, REAL, f"{path.name}, supplied" if path else own)

    def package(system: str, name: str, kind: str, own: str) -> Program:
        supplied = {path.name for path in given.rpms}
        files = [item.file.name for item in packages if item.name == name and item.file.name in supplied]
        return Program(system, REAL, f"{', '.join(files)}, supplied") if files else Program(system, kind, own)

    def image(system: str, name: str, kind: str, own: str) -> Program:
        tags = [archive.tag for archive in archives if archive.file == given.images.get(name)]
        return Program(system, REAL, f"{tags[0]}, supplied") if tags else Program(system, kind, own)

    return (
        file("ZooKeeper", given.zookeeper, "Debian's, with a start script like that of 3.4.6"),
        package("Mesos", "mesos", DOUBLE, "the lab's"),
        package("Marathon", "marathon", DOUBLE, "the lab's"),
        package("Docker", "docker-engine", REAL, "Debian's, with a command line like that of 1.11"),
        image("MySQL", "mysql", DOUBLE, "Debian's MariaDB"),
        image("registry", "registry", REAL, "Debian's"),
        image("registry web UI", "registry_web", DOUBLE, "the lab's"),
        file("Java", given.java, "Debian's"),
        file("shell", shell or given.bash, "Debian's"),
        *(file(name, path, "") for name, path in given.system.items()),
    )


def save(directory: LabDirectory, programs: Sequence[Program]) -> None:
    """Keep the programs for `load`."""
    write(directory.stack, json.dumps([asdict(program) for program in programs], indent=2).encode(), mode=0o644)


def load(directory: LabDirectory) -> tuple[Program, ...]:
    """Return the programs of the last `lab up`; none if an earlier release has started the lab."""
    if not directory.stack.exists():
        return ()
    return tuple(Program(**entry) for entry in json.loads(directory.stack.read_text(encoding="utf-8")))
