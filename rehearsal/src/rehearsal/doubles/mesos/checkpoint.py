"""The files in `<work_dir>/meta` from which a slave recovers its tasks after a restart, in Mesos' layout.

- `boot_id`
- `slaves/latest`: a link to the directory of the current slave, `slaves/<id>`

A slave's directory contains `slave.info` and, for each framework, `frameworks/<id>/framework.info`. Next to that file,
`executors/<id>/runs/<container>/` contains `pids/forked.pid`, `tasks/<id>/task.info`, `tasks/<id>/task.updates`, and
`executor.sentinel` once the executor has ended. The double writes JSON where Mesos writes protobuf.
"""

import json
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..common.http import Json
from ..common.releases import LATER


def boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()


def write(file: Path, value: object) -> None:
    """Write `value` as JSON, atomically: a reader sees either the old or the new content."""
    file.parent.mkdir(parents=True, exist_ok=True)
    new = file.with_name(f"{file.name}.new")
    new.write_text(json.dumps(value), encoding="utf-8")
    new.replace(file)


def read(file: Path) -> Any:
    return json.loads(file.read_text(encoding="utf-8"))


def link_latest(target: Path) -> None:
    """Point the link `latest` in the parent directory to `target`."""
    link = target.with_name("latest")
    link.unlink(missing_ok=True)
    link.symlink_to(target)


@dataclass(frozen=True)
class Run:
    """One run of an executor, with the directories of its sandbox and its metadata."""

    sandbox: Path
    meta: Path

    @property
    def container(self) -> str:
        return self.sandbox.name

    @property
    def exit(self) -> Path:
        """The file to which the executor writes its outcome."""
        return self.meta / "exit"

    @property
    def sentinel(self) -> Path:
        return self.meta / "executor.sentinel"

    def task_directory(self, task_id: str) -> Path:
        return self.meta / "tasks" / task_id


class Store:
    """The directories below a work_dir."""

    def __init__(self, work_dir: str) -> None:
        self.work_dir = Path(work_dir).absolute()
        self.meta = self.work_dir / "meta"

    @property
    def latest(self) -> Path:
        return self.meta / "slaves" / "latest"

    def recoverable(self) -> Path | None:
        """Return the metadata directory of the slave to recover.

        None if there is none, or if the host has rebooted since (up to Mesos 1.3).
        """
        file = self.meta / "boot_id"
        if not LATER and file.exists() and file.read_text(encoding="ascii").strip() != boot_id():
            self.latest.unlink(missing_ok=True)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(boot_id(), encoding="ascii")
        return self.latest.resolve() if (self.latest / "slave.info").exists() else None

    def create_slave(self, slave_id: str, info: Json) -> None:
        directory = self.meta / "slaves" / slave_id
        write(directory / "slave.info", info)
        link_latest(directory)

    def keep_framework(self, slave_id: str, framework_id: str, info: Json) -> None:
        write(self.meta / "slaves" / slave_id / "frameworks" / framework_id / "framework.info", info)

    def create_run(self, slave_id: str, framework_id: str, executor_id: str) -> Run:
        """Create the sandbox and the metadata directory of a new run, each with a link `latest` beside it."""
        inner = Path(
            "slaves", slave_id, "frameworks", framework_id, "executors", executor_id, "runs", str(uuid.uuid4())
        )
        run = Run(self.work_dir / inner, self.meta / inner)
        for directory in (run.sandbox, run.meta):
            directory.mkdir(parents=True)
            link_latest(directory)
        return run

    def runs(self, slave_id: str) -> Iterator[tuple[Json, str, str, Run]]:
        """Yield the latest run of each checkpointed executor: FrameworkInfo, framework id, executor id, run."""
        for file in sorted((self.meta / "slaves" / slave_id / "frameworks").glob("*/framework.info")):
            for meta in sorted(file.parent.glob("executors/*/runs/latest")):
                meta = meta.resolve()
                run = Run(self.work_dir / meta.relative_to(self.meta), meta)
                yield read(file), file.parent.name, meta.parent.parent.name, run


def process_start(pid: int) -> str | None:
    """Return when a process started, in clock ticks since boot, or None if it has ended. This detects reused pids."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text(encoding="ascii", errors="replace")
    except OSError:
        return None
    fields = stat.rpartition(")")[2].split()
    return None if fields[0] == "Z" else fields[19]


def keep_pid(run: Run, pid: int) -> None:
    directory = run.meta / "pids"
    directory.mkdir(exist_ok=True)
    (directory / "forked.pid").write_text(str(pid), encoding="ascii")
    (directory / "forked.start").write_text(process_start(pid) or "", encoding="ascii")


def live_pid(run: Run) -> int | None:
    """Return the pid of a run's executor, or None if it has ended."""
    try:
        pid = int((run.meta / "pids" / "forked.pid").read_text(encoding="ascii"))
        start = (run.meta / "pids" / "forked.start").read_text(encoding="ascii")
    except (OSError, ValueError):
        return None
    return pid if start and process_start(pid) == start else None
