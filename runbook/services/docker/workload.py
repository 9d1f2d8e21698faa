"""Read the containers that a restart of Docker ends on a host, and those that must come back afterwards.

Just before a restart, its script lists the running containers in the file `AWAITED` on the host. The file stays until
they are back, so that a later run still sees that the host has not recovered, although it has no drift left.

Sources: `docker inspect` and `docker ps` of Docker's CLI reference; Marathon, 'Task Environment Variables'; Mesos,
`src/docker/executor.cpp`; moby 1.13.1, `libcontainerd/client_linux.go`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Self

from runbook._util.shell_text import sh
from runbook._util.wording import plural
from runbook.engine.gates.tasks import UNKNOWN_DATA, AffectedTask, TaskListing
from runbook.hosts.facts import Found, HostFacts
from runbook.hosts.facts.containers import ContainerDetails, InspectedContainer, RunningContainers
from runbook.hosts.facts.docker import UNIT, DockerInfo, docker_daemon
from runbook.hosts.facts.files import text_of
from runbook.hosts.facts.processes import TASK_ID
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.hosts.ssh.state_directory import state_path
from runbook.places.containers import APP_ID, TASK_PREFIX
from runbook.places.volumes import data_volumes
from runbook.services.marathon.apps.drill_kills import RESTARTED

# what a restart ends


@dataclass(frozen=True)
class Workload:
    """The running containers of a host, sorted, each as `NAME (IMAGE)`.

    data: what they write to that outlasts them, by container; None for one that could not be inspected.
    apps: the id of the app, by container, for the tasks of Marathon.
    tied: the services that systemd restarts together with Docker.
    listed: Docker answered. silent: it runs but did not answer, so its containers are unknown. Neither: it is stopped.
    """

    containers: tuple[str, ...] = ()
    data: Mapping[str, tuple[str, ...] | None] = field(default_factory=dict)
    listed: bool = False
    silent: bool = False
    live_restore: bool = False
    apps: Mapping[str, str] = field(default_factory=dict, kw_only=True)
    tied: tuple[str, ...] = field(default=(), kw_only=True)

    @classmethod
    def of(cls, host: HostFacts) -> Self:
        """Read the containers of a host. Raises FactUnknown if it is unknown even whether Docker runs."""
        host.load([RunningContainers(), Unit(UNIT)])
        unit = host.value(Unit(UNIT)) or NO_UNIT
        listing = host[RunningContainers()]
        if not isinstance(listing, Found):
            return cls(silent=not unit.is_stopped or docker_daemon(host) is not None)
        inspections = {f"{row.name} ({row.image})": InspectedContainer(row.id) for row in listing.value}
        host.load([*inspections.values(), DockerInfo()])
        data: dict[str, tuple[str, ...] | None] = dict.fromkeys(sorted(inspections))
        apps = {}
        for container in data:
            if isinstance(answer := host[inspections[container]], Found):
                lasting = (volume for volume in data_volumes(answer.value.inspected) if not volume.ends_with_container)
                data[container] = tuple(sorted(set(map(str, lasting))))
                if app := answer.value.environment.get(APP_ID):
                    apps[container] = app
        report = host[DockerInfo()]
        live_restore = isinstance(report, Found) and report.value.values.get("Live Restore Enabled") == "true"
        dependents = " ".join(unit.properties.get(name, "") for name in ("RequiredBy", "BoundBy", "ConsistsOf"))
        tied = tuple(name for name in dependents.split() if name.endswith(".service"))
        return cls(tuple(data), data, listed=True, live_restore=live_restore, apps=apps, tied=tied)

    @property
    def docker_runs(self) -> bool:
        """Whether there is a daemon that a change could restart."""
        return self.listed or self.silent or bool(self.containers)

    @property
    def at_stake(self) -> bool:
        """Whether containers run, or may run."""
        return self.silent or bool(self.containers)

    def ended(self, next_restores: bool) -> Self:
        """Return the part that a restart of Docker ends. `next_restores`: the next daemon has live-restore.

        A daemon without live-restore kills the containers that it finds. A task of Mesos ends in any case: its executor
        stays attached with `docker run`, which exits with the daemon. A `tied` service may stop any container.
        """
        if self.tied or not (self.live_restore and next_restores):
            return self
        tasks = tuple(container for container in self.containers if container.startswith(TASK_PREFIX))
        return replace(self, containers=tasks, data={name: data for name, data in self.data.items() if name in tasks})

    @property
    def listing(self) -> TaskListing:
        """The containers that `str()` names."""
        rows = tuple(map(self._describe_container, self.containers))
        return TaskListing(str(self), rows, "the containers below", is_partial=self.silent)

    def _describe_container(self, container: str) -> AffectedTask:
        """Return a container's row for a gate: its name, its app if it is a task, and the data that it keeps."""
        app, data = self.apps.get(container, ""), self.data.get(container)
        is_task = bool(app) or container.startswith(TASK_PREFIX)
        fate = "that stays on the host" if is_task and data else ""
        name = container if is_task else container.partition(" ")[0]
        return AffectedTask(name, app, (UNKNOWN_DATA,) if data is None else data, fate=fate, is_container=not is_task)

    def __str__(self) -> str:
        """Describe the containers and their data for a gate. The text changes only if they do."""
        if self.silent:
            return "every container of the host; Docker runs but does not answer, so they cannot be listed"
        parts = [f"{plural(len(self.containers), 'container')}: {', '.join(self.containers)}"]
        for container, data in self.data.items():
            if data is None:
                parts.append(f"it is unknown whether {container} keeps data on this host")
            elif data:
                parts.append(f"{container} keeps data on this host: {', '.join(data)}")
        if any(self.data.values()):
            parts.append("a task that Marathon starts on another host does not have its data")
        return "; ".join(parts)


# what must come back

AWAITED = state_path("docker-restart")
"""The file on a host that lists the containers which ran before a restart of Docker, until they are back."""

# A container that was crashing already is not awaited. The template functions `split` and `slice` are newer than
# Docker 1.11.
_AWAITED_LINE = (
    "{{if not .State.Restarting}}{{.Name}} {{.HostConfig.RestartPolicy.Name}} {{.Config.Image}}"
    '{{range .Config.Env}}{{if eq (printf "%.14s" .) "MESOS_TASK_ID="}} {{.}}{{end}}'
    '{{if eq (printf "%.16s" .) "MARATHON_APP_ID="}} {{.}}{{end}}{{end}}{{end}}'
)
# Lines are appended: a second restart must not forget what the first one lost. Given several containers, a client
# before 17.05 stops at the first missing one (1.11: api/client/inspect.go).
REMEMBER = sh(t"""\
if command -v docker >/dev/null 2>&1 && systemctl is-active --quiet docker; then
  mkdir -p {state_path()} || exit 1
  touch {RESTARTED} || :
  if ids=$(timeout 30 docker ps -q --no-trunc 2>/dev/null); then
    for id in $ids; do
      docker inspect --type container -f {_AWAITED_LINE} "$id" 2>/dev/null || :
    done
  else
    echo unknown
  fi >> {AWAITED} || exit 1
fi
""")
FORGET = sh(t"rm -f {AWAITED}\n")
"""The sh text for a host whose workload is back."""


@dataclass(frozen=True)
class RunningContainer:
    """A running container and its restart policy. `task` and `app` are their ids, if Marathon started it."""

    name: str
    restart: str
    image: str
    task: str = ""
    app: str = ""

    @classmethod
    def of(cls, container: ContainerDetails) -> Self:
        task, app = container.environment.get(TASK_ID, ""), container.environment.get(APP_ID, "")
        return cls(container.name, container.restart_policy, container.inspected["Config"]["Image"], task, app)

    @classmethod
    def read(cls, line: str) -> Self:
        """Read `/NAME POLICY IMAGE`, which variables may follow. The policy may be empty."""
        name, restart, image, *rest = line.split(" ")
        variables = dict(word.partition("=")[::2] for word in rest)
        task, app = variables.get(TASK_ID, ""), variables.get(APP_ID, "")
        return cls(name.removeprefix("/"), restart or "no", image, task, app)

    def __str__(self) -> str:
        return f"{self.name} ({self.image})"


@dataclass(frozen=True)
class Awaited:
    """The containers that ran before a restart of Docker. `incomplete`: not all of them are known."""

    containers: tuple[RunningContainer, ...] = ()
    incomplete: bool = False

    @classmethod
    def of(cls, host: HostFacts) -> Self | None:
        """Read the file `AWAITED`; None if the host awaits nothing. Raises FactUnknown."""
        text = text_of(host, AWAITED)
        if text is None:
            return None
        lines = [line for line in dict.fromkeys(text.split("\n")) if line]
        whole = [line for line in lines if line.startswith("/") and line.count(" ") >= 2]
        return cls(tuple(map(RunningContainer.read, whole)), len(whole) < len(lines))
