"""What the hosts of the model print for the product's probes, and what the scripts of its steps do to them.

No shell runs. A step is recognised by its class, and a read-only script by a part of its text. The product parses the
output, plans, and decides as it does on real hosts.
"""

from __future__ import annotations

import base64
import functools
import hashlib
import io
import json
import re
import tarfile
from collections.abc import Iterator

from runbook.facts.files import FileText
from runbook.facts.host import FactBatch
from runbook.facts.units import Unit
from runbook.remote.engine.step import Change, Step
from runbook.remote.ssh.shell import Frame
from runbook.services.common.daemon.drift import StrayDaemons
from runbook.services.common.daemon.fitting import RefusedSettings
from runbook.services.common.daemon.flag_directory import FlagDirectory
from runbook.services.common.daemon.flags import ForeignFlags, OwnUnit
from runbook.services.common.daemon.steps import AllowUnitStart, BlockUnitStart
from runbook.services.marathon.restore_guard import BlockStartForRestore
from runbook.services.mesos.flags import ListFlag
from runbook.services.mesos.packaging import SlavePackaging
from runbook.services.mesos.reset import EndLeftoverTasks, EndSlaveTasks, ResetSlaveMetadata, StopSlave
from runbook.services.mysql.steps import RetiredSecrets
from runbook.steps import Absent, Command, CommandService, Directory, EditedFile, File, Package, Service
from runbook.steps.images import Image
from runbook.steps.labels import ContainerDirectory
from runbook.steps.permissions import ClosedToOthers
from runbook.steps.units import PackagedUnit, SafePaths

from .model import (
    FIRST_MESOS,
    LOG,
    MASTER,
    MYID,
    PACKAGE,
    QUORUM,
    SLAVE,
    SNAPSHOTS,
    URL,
    ZOO_CFG,
    ZOOKEEPER,
    Cluster,
    Host,
    Task,
)
from .network import EPOCH, NotModelled

SETTLED = (
    *(AllowUnitStart, BlockUnitStart, ContainerDirectory, FlagDirectory, ForeignFlags, Image, OwnUnit, PackagedUnit),
    *(BlockStartForRestore, ClosedToOthers, RetiredSecrets, SlavePackaging, StrayDaemons, SafePaths),
)
"""Steps about things that the model lacks. They never find a difference."""

_OWNED = "owner=root\ngroup=root\nuid=0\ngid=0\n"
_WORK_DIR = "/var/lib/mesos"


def _encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


# steps


def probe(cluster: Cluster, host: Host, step: Step) -> str:
    """Return the output of a step's probe."""
    match step:
        case _ if isinstance(step, (*SETTLED, RefusedSettings)):
            return ""
        case Package():
            return f"installed={host.files.get(PACKAGE, FIRST_MESOS)}\n"
        case File():
            return _file(host, step.path, step.mode.lstrip("0"))
        case EditedFile() | Absent() | ListFlag():
            return _file(host, step.path)
        case Directory():
            present = step.path in host.directories
            return f"kind=directory\nmode={step.mode.lstrip('0')}\n{_OWNED}" if present else "kind=absent\n"
        case StopSlave():
            return f"{_unit(cluster, host, SLAVE)}{_executors(cluster, host)}listed=yes\n"
        case Service():
            return _unit(cluster, host, step.name, step.restart_if_newer)
        case CommandService():
            launch = "launch=read\nlaunch_unit=\nruns=java\n" if ZOOKEEPER in host.processes else ""
            return launch + _member(cluster, host, step.restart_if_newer)
        case ResetSlaveMetadata() | EndLeftoverTasks():
            return _executors(cluster, host)
        case Command() if step.name.endswith(" aside"):
            return f"holds={int(step.name.split()[1] in host.data)}\n"
    raise NotModelled(f"the step {type(step).__name__} '{step.label}'")


def perform(cluster: Cluster, host: Host, step: Step, change: Change) -> None:
    """Do what the script of a step does. Raises Refused if it fails."""
    match step:
        case File() | EditedFile() | ListFlag() | Absent():
            if change.content is None:
                cluster.remove(host, step.path)
            else:
                cluster.write(host, step.path, change.content.decode())
        case Package():
            cluster.write(host, PACKAGE, step.version)
        case Directory():
            host.directories.add(step.path)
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
                if _container(task) in change.actions:
                    del cluster.tasks[task.id]
            cluster.settle()
        case Command() if step.name.endswith(" aside"):
            host.data.remove(step.name.split()[1])
        case _:
            raise NotModelled(f"the script of {type(step).__name__} '{step.label}'")


def _file(host: Host, path: str, mode: str = "644") -> str:
    """Return the state of a file, with what the steps for some files ask besides."""
    state = f"form=file\nhas={_WORK_DIR}\nmoves=no\n{_content(host.files.get(path), mode)}"
    if path != QUORUM:
        return state
    ran = "yes" if LOG in host.data else "no"
    return f"{state}ran={ran}\nwritten={host.files.get(path, '').strip()}\n"


@functools.lru_cache(1000)
def _content(content: str | None, mode: str) -> str:
    if content is None:
        return "kind=absent\n"
    digest = hashlib.sha256(content.encode()).hexdigest()
    return f"kind=file\nmode={mode}\n{_OWNED}size={len(content)}\nsha256={digest}\ncontent={_encoded(content)}\n"


def _age(cluster: Cluster, host: Host, daemon: str, watched: tuple[str, ...]) -> str:
    process = host.processes.get(daemon)
    started = f"ticks={round(process.started * 1000)}\nhertz=1000\n" if process else ""
    files = (f"watched={EPOCH + host.modified[path]} {path}\n" for path in watched if path in host.modified)
    return f"{started}now={EPOCH + cluster.now}\nuptime={cluster.now}\n{''.join(files)}"


def _unit(cluster: Cluster, host: Host, name: str, watched: tuple[str, ...] = ()) -> str:
    process = host.processes.get(name)
    state = "ActiveState=active\nSubState=running" if process else "ActiveState=inactive\nSubState=dead"
    if name == SLAVE and host.restarts_at is not None:
        state = "ActiveState=activating\nSubState=auto-restart"
    if PACKAGE in host.modified:
        state += f"\ninstalled={_installed_at(host)}"
    if name in (MASTER, SLAVE):
        state += f"\n{_flags(host, name)}"
    return (
        f"LoadState=loaded\n{state}\nUnitFileState={'enabled' if name in host.enabled else 'disabled'}\n"
        f"MainPID={process.pid if process else 0}\n{_age(cluster, host, name, watched)}"
    )


def _flags(host: Host, name: str) -> str:
    """Return the flags in the files of a daemon, and those of its process."""
    files = {path.rpartition("/")[2]: text for path, text in host.files.items() if path.startswith(f"/etc/{name}/")}
    lines = [
        "launch=read",
        *(f"given={flag} {text.strip()}" for flag, text in ({"work_dir": _WORK_DIR} | files).items()),
    ]
    url = host.files.get(URL, "").strip()
    if name == SLAVE and "/etc/default/mesos-slave" in host.files:
        for place, value in {"/etc/default/mesos LOGS": "/var/log/mesos", f"/etc/default/{name} MASTER": url}.items():
            lines += [f"assigned={place}", f"variable={place} {value}", "sourced=yes"]
    if name == MASTER and "/etc/default/mesos-master" in host.files:
        lines += [f"assigned=/etc/default/{name} ZK", f"variable=/etc/default/{name} ZK {url}", "sourced=yes"]
    if process := host.processes.get(name):
        given = {path.rpartition("/")[2]: text for path, text in process.files.items() if f"/etc/{name}/" in path}
        if name == MASTER:
            given["zk"] = process.files[URL]
        else:
            given |= {"master": process.files[URL], "log_dir": "/var/log/mesos"}
        lines += [f"launch_pid={process.pid}", *(f"runs=--{flag}={text.strip()}" for flag, text in given.items())]
    return "\n".join([*lines, ""])


def _installed_at(host: Host) -> int:
    return int(EPOCH + host.modified[PACKAGE]) if PACKAGE in host.modified else 0


def _versions(cluster: Cluster, host: Host) -> Iterator[str]:
    yield f"package=Mesos {host.files.get(PACKAGE, FIRST_MESOS)} {_installed_at(host)}\n"
    yield f"hertz=1000\nnow={EPOCH + cluster.now}\nuptime={cluster.now}\n"
    for role, daemon in (("mesos_master", MASTER), ("mesos_slave", SLAVE)):
        if process := host.processes.get(daemon):
            yield f"daemon={role} {round(process.started * 1000)} {process.mesos.partition('-')[0]}.so\n"


def _member(cluster: Cluster, host: Host, watched: tuple[str, ...]) -> str:
    process = host.processes.get(ZOOKEEPER)
    return f"pid={process.pid if process else ''}\n{_age(cluster, host, ZOOKEEPER, watched)}"


def _latest(host: Host) -> str:
    return host.registration.id if host.registration else ""


def _container(task: Task) -> str:
    return f"mesos-{task.slave}.{task.id.replace('.', '-')}"


def _executors(cluster: Cluster, host: Host) -> str:
    lines = [f"latest={_latest(host)}"]
    for pid, task in enumerate(cluster.tasks_on(host.name), start=100):
        name, mounts = _container(task), [{"Source": task.path, "Destination": "/data", "RW": True}] * bool(task.path)
        sandbox = f"{_WORK_DIR}/slaves/{task.slave}/{name.rpartition('.')[2]}"
        lines += [f"process={pid} {task.slave} {sandbox} {task.id} executor", f"container={name} image"]
        lines += [f"mounts=/{name} {json.dumps(mounts)}"]
    return "\n".join([*lines, ""])


# facts


def fetch(cluster: Cluster, host: Host, batch: FactBatch) -> Frame:
    """Return the output of the script of facts."""
    if batch.kind is Unit:
        return Frame("\n".join(_shown(cluster, host, name) for name in batch.arguments), status=0)
    if batch.kind is FileText:
        texts = {path: host.files[path] for path in batch.arguments if path in host.files} | {"/proc/uptime": "1 1"}
        errors = (f"grep: {path}: No such file or directory\n" for path in batch.arguments if path not in texts)
        return Frame(_encoded("".join(f"{path}\0{text}\0" for path, text in texts.items())), "".join(errors), 0)
    raise NotModelled(f"the fact {batch.kind.__name__}")


def _shown(cluster: Cluster, host: Host, unit: str) -> str:
    if unit == "marathon":
        return f"LoadState=loaded\nActiveState={'active' if cluster.stored is None else 'inactive'}\n"
    return "".join(re.findall(r"(?m)^(?:Load|Active)State=.*\n", _unit(cluster, host, unit)))


# read-only scripts


def answer(cluster: Cluster, host: Host, script: str) -> str:
    """Return the output of a read-only script."""
    if daemons := script.count("echo end-of-launch"):
        return "launch=read\nend-of-launch\n" * daemons  # the model has no files of units
    if "printf srvr" in script:
        if host.name in cluster.serving():
            return f"srvr=Mode: {'leader' if host.name == cluster.zookeeper_leader else 'follower'}\n"
        return "srvr=This ZooKeeper instance is not currently serving requests\n" * (ZOOKEEPER in host.processes)
    if "touched_at" not in script and (daemon := re.search(r"; name=(mesos-\w+|marathon);", script)):
        _, end, rest = script.partition("end of the flags\n")
        more = answer(cluster, host, rest) if rest else "log=yes\n" * (LOG in host.data)
        return _flags(host, daemon[1]) + end + more
    if script.startswith("PATH=") and "ahostsv4" in script:
        return f"hostname={host.name}\naddress={host.address}\n"
    if "libmesos-" in script:
        return "".join(_versions(cluster, host))
    if "currentEpoch" in script:
        return _member(cluster, host, (ZOO_CFG, MYID)) + "".join(_member_files(host))
    if end := re.search(r"\necho (end-\w+\n)$", script):  # the probes of several files
        return "".join(_file(host, re.search(r"\bp=(/\S+)", part)[1]) + end[1] for part in script.split(end[0])[:-1])
    if "pid_of" in script:
        return _member(cluster, host, _watched(script))
    if "touched_at" in script:
        return (
            _unit(cluster, host, SLAVE, _watched(script)) + "".join(_slave_settings(host)) + _executors(cluster, host)
        )
    if "Registered|Re-registered" in script:
        return "I] Registered with master master@leader\n" if cluster.listed.get(host.name) else ""
    if "destroying container" in script:
        return ""
    if "VOTING" in script:
        if MASTER in host.processes and LOG in host.data:
            return "Replica is in VOTING status\n"
        return "Replica is in EMPTY status\n" if MASTER in host.processes and "EMPTY" in script else ""
    if "MESOS_(SLAVE_ID|" in script:
        return _executors(cluster, host)
    if "directory=initialised" in script:
        return "".join(_database_host(cluster, host, re.search(r"(?m)^d=(\S+)", script)[1]))
    if "'initialised=%s" in script:
        paths = re.match(r"for d in (.*?); do", script)[1].split()
        return "".join(f"initialised={path}\n" for path in paths if path in host.data)
    if path := re.fullmatch(r"\[ ! -e (\S+) \] \|\| cat \1", script):
        return host.files.get(path[1], "")
    if path := re.fullmatch(r"\[ ! -d (\S+) \] \|\| ls \1", script):
        return "data\n" if path[1] in host.data else ""
    if script == ":":
        return ""
    raise NotModelled(f"the script\n{script}")


def archive(host: Host, script: str) -> bytes:
    """Return the output of the script that packs a host's configuration. The model has only files, all root's."""
    if not (listed := re.search(r"(?m)^for p in (.*?); do", script)) or "tar -cf -" not in script:
        raise NotModelled(f"the stream\n{script}")
    roots = tuple(f"/{path.removesuffix('/.')}/" for path in listed[1].split())
    return _tar(tuple(sorted(item for item in host.files.items() if f"{item[0]}/".startswith(roots))))


@functools.lru_cache(100)
def _tar(files: tuple[tuple[str, str], ...]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for path, text in files:
            member = tarfile.TarInfo(path.removeprefix("/"))
            member.size, member.uname, member.gname = len(text.encode()), "root", "root"
            tar.addfile(member, io.BytesIO(text.encode()))
    return packed.getvalue()


def _watched(script: str) -> tuple[str, ...]:
    return tuple(script.partition("set --\nfor f in ")[2].partition(";")[0].split())


def _member_files(host: Host) -> Iterator[str]:
    yield f"cfg={_encoded(host.files[ZOO_CFG])}\nmyid={host.files.get(MYID, '').strip()}\n"
    if SNAPSHOTS in host.data:
        yield "served=yes\n"
    if (process := host.processes.get(ZOOKEEPER)) and host.modified[ZOO_CFG] > process.started:
        yield f"backup={EPOCH} {EPOCH + host.modified[ZOO_CFG]} {_encoded(process.files[ZOO_CFG])}\n"


def _slave_settings(host: Host) -> Iterator[str]:
    """Yield the lines from which the effect of new settings on a slave is forecast."""
    flags = {path: text for path, text in host.files.items() if path.startswith("/etc/mesos-slave/")}
    yield f"work_dir={flags.get('/etc/mesos-slave/work_dir', _WORK_DIR).strip()}\nlatest={_latest(host)}\n"
    yield "boot=1\nbooted=1\ndocker=yes\nmachine=4 33554432 26214400 4096\n"
    yield f"touched_at={max((host.modified[path] for path in flags), default=0)}\n"
    if host.registration:
        yield f"registered_at={host.registration.at}\n"
    if host.registration and host.refused:
        old, new = (_slave_info(host, resources) for resources in (host.registration.resources, host.refused))
        log = f"Incompatible slave info detected\nOld slave info:\n{old}{'-' * 60}\nNew slave info:\n{new}{'-' * 60}\n"
        yield f"refusal={_encoded(log)}\n"


def _slave_info(host: Host, resources: str) -> str:
    amounts = dict(part.split(":") for part in resources.strip().split(";")) | {"disk": "97280"}
    spans = (span.split("-") for span in amounts.pop("ports").strip("[]").split(","))
    ranges = " ".join(f"range {{ begin: {begin} end: {end} }}" for begin, end in spans)
    lines = [
        f'resources {{ name: "{key}" type: SCALAR scalar {{ value: {value} }} }}' for key, value in amounts.items()
    ]
    lines += [f'resources {{ name: "ports" type: RANGES ranges {{ {ranges} }} }}', f'id {{ value: "{_latest(host)}" }}']
    return "\n".join([f'hostname: "{host.address}"', *lines, "port: 5051\n"])


def _database_host(cluster: Cluster, host: Host, path: str) -> Iterator[str]:
    state = "initialised" if path in host.data else "empty" if path in host.directories else "absent"
    yield f"docker=yes\nimage=sha256:0\ndirectory={state}\ndatabase=yes\ncreator=MySQL 5.7.13\n"
    for task in cluster.tasks_on(host.name):
        yield f"container={task.id} true 0 false 2016-01-01T00:00:00Z 0001-01-01T00:00:00Z image /{_container(task)}\n"
        yield f"volume={task.path}\nenv=MESOS_TASK_ID={task.id}\nenv=MARATHON_APP_ID={task.app}\n"
