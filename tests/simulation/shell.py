"""What the scripts of the product's steps do to the hosts of the model, and what its few other scripts print.

No shell runs. A step is recognised by its class, and a read-only script by a part of its text. `facts.py` has the state
from which the product plans and decides, as it does on real hosts.
"""

import functools
import io
import re
import tarfile

from runbook.cluster.judged_step import JudgedStep
from runbook.engine.change import Change
from runbook.engine.restarting.rollback import FormerDaemon
from runbook.engine.step import FactStep
from runbook.engine.undo.former_files import FormerFile
from runbook.services.common.daemon.drift import ForeignFlags, OwnUnit, StrayDaemons
from runbook.services.common.daemon.flag_directory import FlagDirectory
from runbook.services.common.daemon.steps import AllowUnitStart, BlockUnitStart
from runbook.services.marathon.instances.restore_guard import BlockStartForRestore
from runbook.services.mesos.flags import ListFlag
from runbook.services.mesos.slave.packaging import SlavePackaging
from runbook.services.mesos.slave.reset import EndLeftoverTasks, EndSlaveTasks, ResetSlaveMetadata
from runbook.services.mysql.steps import RetiredSecrets
from runbook.steps import Absent, Command, CommandService, Directory, EditedFile, File, Package, Service
from runbook.steps.images import Image
from runbook.steps.labels import ContainerDirectory
from runbook.steps.permissions import ClosedToOthers
from runbook.steps.units import PackagedUnit, SafePaths

from .facts import container_of
from .invariants import check_overrides
from .model import (
    PACKAGE,
    SLAVE,
    Cluster,
    Host,
)
from .network import NotModelled

SETTLED = (
    *(AllowUnitStart, BlockUnitStart, ContainerDirectory, FlagDirectory, ForeignFlags, Image, OwnUnit, PackagedUnit),
    *(BlockStartForRestore, ClosedToOthers, RetiredSecrets, SlavePackaging, StrayDaemons, SafePaths),
)
"""Steps about things that the model lacks. They never find a difference."""


# steps


def probe(host: Host, step: FactStep) -> str:
    """Return the output of a step's probe."""
    if isinstance(step, Command) and step.name.endswith(" aside"):
        return f"holds={int(step.name.split()[1] in host.data)}\n"
    raise NotModelled(f"the probe of {type(step).__name__} '{step.label}'")


def perform(cluster: Cluster, host: Host, step: FactStep, change: Change) -> None:
    """Do what the script of a step does. Raises Refused if it fails."""
    match step:
        case File() | EditedFile() | ListFlag() | Absent():
            if change.payload.content is None:
                cluster.remove(host, step.path)
            else:
                check_overrides(host.name, change.payload.content.decode())
                cluster.write(host, step.path, change.payload.content.decode())
            if isinstance(step, File):
                host.modes[step.path] = int(step.mode, 8)
        case FormerFile(kept) if copy := host.kept.get(f"{kept.directory}/copy"):
            cluster.write(host, kept.path, copy[0])
            host.modified[kept.path] = copy[1]
        case FormerFile(kept):
            cluster.remove(host, kept.path)
        case FormerDaemon():
            perform(cluster, host, step.daemon, change)
        case JudgedStep():
            perform(cluster, host, step.step, change)
        case Package():
            cluster.write(host, PACKAGE, step.version)
        case Directory():
            host.directories.add(step.path)
            host.modes[step.path] = int(step.mode, 8)
        case Service() | CommandService():
            for action in change.actions:
                if action in ("stop", "restart"):
                    cluster.stop(host, step.name)
                if action in ("start", "restart"):
                    cluster.start(host, step.name)
                if action in ("enable", "disable"):
                    (host.enabled.add if action == "enable" else host.enabled.discard)(step.name)
        case ResetSlaveMetadata():
            cluster.reset(host)
        case EndLeftoverTasks():
            if isinstance(step, EndSlaveTasks):
                cluster.stop(host, SLAVE)
            for task in cluster.tasks_on(host.name):
                if container_of(task) in change.actions:
                    del cluster.tasks[task.id]
            cluster.settle()
        case Command() if step.name.endswith(" aside"):
            host.data.remove(step.name.split()[1])
        case _:
            raise NotModelled(f"the script of {type(step).__name__} '{step.label}'")


# read-only scripts


def answer(cluster: Cluster, host: Host, script: str) -> str:
    """Return the output of a read-only script."""
    if script == ":":
        return ""
    raise NotModelled(f"the script\n{script}")


def archive(host: Host, script: str) -> bytes:
    """Return the output of the script that packs a host's configuration. The model has only files, all root's."""
    if not (listed := re.search(r"(?m)^for p in (.*?); do", script)) or "tar -cf -" not in script:
        raise NotModelled(f"the stream\n{script}")
    roots = tuple(f"/{path.removesuffix('/.')}/" for path in listed[1].split())
    files = tuple(sorted(item for item in host.files.items() if f"{item[0]}/".startswith(roots)))
    paths = [*(path.removeprefix("/") for path, _ in files), "/dev/null"]
    listing = "".join(f"1,0 {path}\0" for path in paths) + "\0"
    return listing.encode() + _tar(files)


@functools.lru_cache(100)
def _tar(files: tuple[tuple[str, str], ...]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for path, text in files:
            member = tarfile.TarInfo(path.removeprefix("/"))
            member.size, member.uname, member.gname = len(text.encode()), "root", "root"
            tar.addfile(member, io.BytesIO(text.encode()))
    return packed.getvalue()
