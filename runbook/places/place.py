"""A place where something is kept on a host, and the rules by which it is no data."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from runbook._util.wording import first
from runbook.hosts.facts.containers import ContainerDetails
from runbook.places.volumes import DataVolume, Storage

CONTAINER, FRAMEWORK, VOLUME = "container:", "framework:", "volume:"
"""Precede the name of an owner that is no app: a container, another framework of Mesos, a volume that nothing uses."""


class NoData(StrEnum):
    """The rules by which a place has no data. docs/reference/data.md states each."""

    SANDBOX = "a sandbox"
    MEMORY = "it is in memory"
    HOST = "the host's own"
    SPECIAL = "a socket, a pipe or a device"
    CLUSTER = "the state of the cluster's daemons"
    SCRATCH = "a scratch server of a proof"
    ENDED = "the layer of an ended task"
    LOGS = "nothing but logs, caches and temporary files"
    EMPTY = "it has no files"
    LEFT_BEHIND = "left behind by an ended task or a removed container"
    DECLARED = "named in marathon.disposable_volumes"


@dataclass(frozen=True)
class Place:
    """One mount, volume or layer of an `owner` on a `host`. It is data unless it has a `rule`.

    owner: the id of an app or pod, or a name with a prefix such as `CONTAINER`. Empty if it is unknown.
    host: empty if the place was found on none. path: where it is on the host; empty for a layer, and if unknown.
    docker_name: the name of a volume of Docker. container: the one that has it. task: the id of that one's task.
    files: of a layer with data, the bytes of each path that is kept; None where the size is unknown.
    problem: why it could not be examined, or what is not understood of it. It then counts as data.
    """

    owner: str
    host: str
    volume: DataVolume
    path: str = ""
    docker_name: str = ""
    container: ContainerDetails | None = field(default=None, compare=False, repr=False)
    task: str = ""
    files: Mapping[str, int | None] = field(default_factory=dict, repr=False)
    rule: NoData | None = None
    problem: str = ""

    @property
    def is_data(self) -> bool:
        return self.rule is None

    @property
    def has_ended(self) -> bool:
        """Whether it is one of a task whose container no longer runs."""
        return bool(self.task) and self.container is not None and not self.container.is_running

    @property
    def names(self) -> tuple[str, ...]:
        """What a user may call it after the name of its owner, the most usual first."""
        if self.volume.storage is Storage.LAYER:
            return ("layer",)
        names = (self.volume.name, self.volume.mounted_at, self.docker_name, self.path)
        return tuple(dict.fromkeys(filter(None, names)))

    @property
    def described(self) -> DataVolume:
        """Its volume; for a layer, with the directories of its data. That text outlasts the growth of the files."""
        if not self.files:
            return self.volume
        tops = {
            str(PurePosixPath(*PurePosixPath(path).parent.parts[:3])) for path, size in self.files.items() if size != 0
        }
        return replace(self.volume, name=f"({first(sorted(tops), 3)})")

    def with_files(self, files: Mapping[str, int | None]) -> Place:
        """Return a copy of a layer that has these files; none, if all of them are empty, directories or links."""
        return replace(self, files=files if any(size != 0 for size in files.values()) else {})

    def without_files(self, patterns: tuple[str, ...]) -> Place:
        """Return a copy of a layer without the files that a pattern `OWNER:PATH` names, or that lie below such."""

        def is_named(file: PurePosixPath) -> bool:
            names = [f"{self.owner}:{path}" for path in (file, *file.parents)]
            return any(fnmatchcase(name, pattern) for name in names for pattern in patterns)

        return self.with_files({path: size for path, size in self.files.items() if not is_named(PurePosixPath(path))})

    def with_disposable(self, patterns: tuple[str, ...]) -> Place:
        """Return a copy without the data that `marathon.disposable_volumes` lets end with its container."""
        if not (patterns and self.is_data and self.volume.ends_with_container):
            return self
        if self.files:
            rest = self.without_files(patterns)
            return rest if rest.files else replace(rest, rule=NoData.DECLARED)
        if any(fnmatchcase(f"{self.owner}:{self.volume.mounted_at}", pattern) for pattern in patterns):
            return replace(self, rule=NoData.DECLARED)
        return self
