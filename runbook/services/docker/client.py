"""Read-only queries of Docker on each host, over SSH with `docker` and `systemctl`.

Mesos names its containers mesos-SLAVE_ID.CONTAINER_ID, as the document's `docker ps` shows (5.3). The id of a
container's Marathon task is in its variable MESOS_TASK_ID.

Sources: `docker info`, `docker inspect` and `docker ps` of Docker's CLI reference; Marathon, 'Task Environment
Variables'; Mesos, src/docker/docker.hpp (DOCKER_NAME_PREFIX).
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Self

import pandas as pd

from runbook.facts import FactAnswer, Found, HostFacts, Missing, Unknown
from runbook.facts.containers import ListedContainer, running_containers
from runbook.facts.docker import DockerInfo, DockerReport
from runbook.facts.processes import TASK_ID
from runbook.remote.hosts import Hosts, Output
from runbook.remote.probes import INSPECT_EACH, values
from runbook.remote.ssh.shell import decoded, facts, quote
from runbook.secrets import mask
from runbook.services.docker.workload import READ_AWAITED, Awaited
from runbook.services.docker.workload import RunningContainer as RunningContainer
from runbook.steps.containers import TASK_PREFIX

SETTINGS = "/etc/docker/daemon.json"
STEADY = 10
"""Seconds after which a container counts as started: one that crashes again and again is running most of the time.

Docker's own limit; source: 'Start containers automatically' of its documentation.
"""
NOT_INSTALLED = "not installed"
REQUIRE_DOCKER = f"command -v docker >/dev/null 2>&1 || {{ echo '{NOT_INSTALLED}' >&2; exit 1; }}\n"
"""The sh text that ends a query with an error on a host without Docker."""


def failure(output: Output) -> str:
    """Return why a query failed on a host: the error of the connection, or the last line of stderr."""
    return output.error.message if output.error else mask(output.stderr.strip()).rpartition("\n")[2] or "no answer"


def problem_of(answer: Missing | Unknown) -> str:
    """Return why a fact of Docker has no value."""
    return answer.cause if isinstance(answer, Unknown) else NOT_INSTALLED


# the daemon and what it runs


@dataclass(frozen=True)
class DaemonState:
    """The Docker daemon of one host: process id and version while it runs, and its running containers.

    `installed`: systemd has its unit. `live_restore`: containers keep running while the daemon restarts. `problem`: why
    the state could not be determined. `unsteady`: the names of the containers that crash, or have run for less than
    `STEADY` seconds. `awaited`: what ran before a restart from which the host is not yet known to have recovered.
    """

    installed: bool = False
    pid: int | None = None
    version: str = ""
    live_restore: bool = False
    containers: tuple[RunningContainer, ...] = ()
    problem: str = ""
    unsteady: frozenset[str] = field(default=frozenset(), kw_only=True)
    awaited: Awaited | None = field(default=None, kw_only=True)

    @classmethod
    def read(cls, output: Output) -> Self:
        """Read the output of PROBE."""
        return cls(**cls._fields(output.stdout)) if output.ok else cls(problem=failure(output))

    @classmethod
    def _fields(cls, text: str) -> dict[str, Any]:
        fields = facts(text)
        if reported := fields.get("live"):  # from Docker 1.13 on; daemon.json may have changed since dockerd read it
            live_restore = reported == "true"
        else:
            live_restore = "--live-restore" in arguments_of(fields) or settings_of(fields).get("live-restore") is True
        return {
            "installed": fields.get("LoadState") == "loaded",
            "pid": int(fields.get("MainPID", "0") or 0) or None,
            "version": fields.get("version", ""),
            "live_restore": live_restore,
            "containers": tuple(map(RunningContainer.read, values(text, "container"))),
            "unsteady": frozenset(_unsteady(text)),
            "awaited": Awaited.read(text),
        }

    @property
    def stopped(self) -> tuple[RunningContainer, ...]:
        """The containers that a restart of Docker would stop; with live-restore, only the tasks of Mesos."""
        if not self.live_restore:
            return self.containers
        return tuple(container for container in self.containers if container.name.startswith(TASK_PREFIX))


def _unsteady(text: str) -> Iterator[str]:
    for name, restarting, started in map(str.split, values(text, "started")):
        seconds = int(facts(text)["clock"]) - datetime.fromisoformat(started).timestamp()
        if restarting == "true" or abs(seconds) < STEADY:
            yield name.removeprefix("/")


def daemon_states(hosts: Hosts) -> dict[str, DaemonState]:
    """Return the state of the daemon of each host. Raises nothing: a host that does not answer has a `problem`."""
    return {host: DaemonState.read(output) for host, output in hosts.run(PROBE).items()}


# Only a running daemon is queried: with socket activation by systemd, a query would start a stopped one.
PROBE = f"""\
{INSPECT_EACH}unit=$(systemctl show -p LoadState,ActiveState,MainPID docker 2>/dev/null) || unit=LoadState=not-found
printf '%s\\n' "$unit"
content() {{ base64 -w 0 < "$1" 2>/dev/null; }}
[ ! -f {SETTINGS} ] || echo "settings=$(content {SETTINGS})"
case $unit in (*ActiveState=active*)
  pid=$(printf '%s\\n' "$unit" | sed -n 's/^MainPID=//p')
  echo "arguments=$(content "/proc/$pid/cmdline")"
  echo "version=$(docker version -f '{{{{.Server.Version}}}}' 2>/dev/null)"
  echo "live=$(docker info -f '{{{{.LiveRestoreEnabled}}}}' 2>/dev/null)"
  inspect_each 'container={{{{.Name}}}} {{{{.HostConfig.RestartPolicy.Name}}}} {{{{.Config.Image}}}}
started={{{{.Name}}}} {{{{.State.Restarting}}}} {{{{.State.StartedAt}}}}' $(docker ps -q --no-trunc 2>/dev/null)
  echo "clock=$(date +%s)"
esac
{READ_AWAITED}:
"""
"""The sh text whose output `DaemonState.read` reads; appended sh text may use `$unit` and the function `content`."""


def arguments_of(fields: Mapping[str, str]) -> tuple[str, ...]:
    """Return the command line of the running daemon, from the facts that PROBE printed."""
    return tuple(decoded(fields.get("arguments", "")).split("\0"))


def settings_of(fields: Mapping[str, str]) -> dict[str, Any]:
    """Return the object in daemon.json, from the facts that PROBE printed; empty if there is none."""
    return json_object(decoded(fields.get("settings", "")))


def json_object(text: str) -> dict[str, Any]:
    """Return the JSON object in `text`, with or without a byte order mark; empty if there is none."""
    try:
        content = json.loads(text.removeprefix("\ufeff"))
    except ValueError:
        return {}
    return content if isinstance(content, dict) else {}


# docker info


@dataclass(frozen=True)
class EngineInfo:
    """The output of `docker info` on one host. `problem`: why there is none."""

    version: str = ""
    storage: str = ""
    cgroups: str = ""
    root: str = ""
    containers: str = ""
    images: str = ""
    warnings: tuple[str, ...] = ()
    problem: str = ""

    @classmethod
    def of(cls, answer: FactAnswer[DockerReport]) -> EngineInfo:
        """Describe the answer to `DockerInfo`."""
        if not isinstance(answer, Found):
            return cls(problem=problem_of(answer))
        fields, warnings = answer.value.values, list(answer.value.warnings)
        if fields.get("Storage Driver") == "devicemapper" and "Data loop file" in fields:
            warnings.insert(0, "devicemapper stores in loop files: slow, and they fill up without a warning")
        backing, cgroup_version = fields.get("Backing Filesystem"), fields.get("Cgroup Version")
        return cls(
            version=answer.value.version,
            storage=fields.get("Storage Driver", "unknown") + (f" on {backing}" if backing else ""),
            cgroups=fields.get("Cgroup Driver", "unknown") + (f", v{cgroup_version}" if cgroup_version else ""),
            root=fields.get("Docker Root Dir", "/var/lib/docker"),
            containers=(f"{fields['Running']} of " if "Running" in fields else "") + fields.get("Containers", ""),
            images=fields.get("Images", ""),
            warnings=tuple(warnings),
        )

    @property
    def software(self) -> dict[str, str]:
        """The versions of Docker, its storage and its cgroup driver, for the record."""
        return {"docker": self.version, "docker storage": self.storage, "docker cgroups": self.cgroups}


def engine_infos(hosts: Hosts) -> dict[str, EngineInfo]:
    """Return `docker info` of each host. Raises nothing: a host that does not answer has a `problem`."""
    return {host: EngineInfo.of(answer) for host, answer in hosts.ask(DockerInfo()).items()}


# docker ps

HostContainers = Mapping[ListedContainer, str | None]
"""The running containers of a host, each with the id of its Marathon task if that is known."""


def containers_on(host: HostFacts) -> HostContainers | Missing:
    """Return the running containers of a host; `Missing` if it has no Docker. Raises FactUnknown."""
    running = running_containers(host)
    if running is None:
        return Missing()
    tasks: dict[ListedContainer, str | None] = {}
    for container, details in running.items():
        match host[details]:
            case Found(inspected):
                tasks[container] = inspected.environment.get(TASK_ID)
            case Unknown():  # such as with a damaged layer, which must not hide the other containers
                tasks[container] = None
    return tasks


def containers(hosts: Hosts) -> pd.DataFrame:
    """Return `docker ps` of all hosts that answer, with the Marathon task of each container (<NA> if it has none)."""
    return containers_frame(hosts.examine(containers_on))


def containers_frame(answers: Mapping[str, HostContainers | Missing | Unknown]) -> pd.DataFrame:
    """Return a row for each container that `containers_on` found on a host."""
    rows = [
        (host, row.name, row.id, row.image, mask(row.command), row.created, row.status, row.ports, task or None)
        for host, answer in answers.items()
        if isinstance(answer, Mapping)
        for row, task in answer.items()
    ]
    columns = ["host", "container", "id", "image", "command", "created", "status", "ports", "task"]
    return pd.DataFrame(rows, columns=columns, dtype="string")


def problems(answers: Mapping[str, HostContainers | Missing | Unknown]) -> dict[str, str]:
    """Return for each host whose containers could not be listed why that is."""
    return {host: problem_of(answer) for host, answer in answers.items() if not isinstance(answer, Mapping)}


# docker logs

_LOGS = """\
command -v docker >/dev/null 2>&1 || exit 0
for id in $(timeout 30 docker ps -q --no-trunc); do
  case {ids} in (*"$id"*) ;; (*) continue;; esac
  echo "log=$id $(timeout 30 docker logs --tail {lines} "$id" 2>&1 | tail -c 65536 | base64 -w 0)"
done
"""


def last_lines(hosts: Hosts, running: pd.DataFrame, lines: int = 5) -> pd.DataFrame:
    """Return the last `lines` lines that each container in `running` (rows of `containers`) printed.

    Logs of other containers are not read.
    """
    script = _LOGS.format(lines=lines, ids=quote(" ".join(running["id"])))
    logs = {}
    for output in hosts.only(*running["host"]).run(script).values():
        for line in values(output.stdout, "log"):
            container_id, _, text = line.partition(" ")
            logs[container_id] = mask(decoded(text)).rstrip("\n")
    shown = running[["host", "task", "id"]].reset_index(drop=True)
    shown["last lines"] = pd.array([logs.get(container_id, "") for container_id in shown["id"]], dtype="string")
    return shown.assign(id=shown["id"].str[:12])
