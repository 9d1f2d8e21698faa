"""The host that holds MySQL's data: its image, data directory, and containers.

One query returns all of them. Only the environment variables that name a container's task and app leave the host:
others contain passwords.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import PurePosixPath

from runbook.errors import NotFound, RunbookError, StepFailed
from runbook.remote.hosts import Hosts, Output
from runbook.remote.probes import INSPECT_EACH, values
from runbook.remote.ssh.shell import facts, quote
from runbook.secrets import mask
from runbook.services.common.host_data import is_host_access
from runbook.services.marathon.apps import app_id
from runbook.services.mysql import data_version
from runbook.services.mysql.steps import data_host
from runbook.site import Site


@dataclass(frozen=True)
class MySqlContainer:
    """A container, running or exited, on the host that holds MySQL's data.

    `ports`: published on the host; `volumes`: host directories that the container may write to; `task` and `app`:
    Marathon's ids, empty if Marathon did not start it; `started` and `finished`: Docker's time stamps (UTC).
    """

    id: str
    name: str
    image: str
    running: bool
    exit_code: int
    out_of_memory: bool
    started: str
    finished: str
    ports: tuple[int, ...] = ()
    volumes: tuple[str, ...] = ()
    task: str = ""
    app: str = ""

    @classmethod
    def read(cls, block: str) -> MySqlContainer:
        """Parse what `probe` prints for one container. Raises StepFailed if the format is unknown."""
        words = values(block, "container")[0].split(" ")
        if len(words) != 8:
            raise StepFailed(f"docker inspect answered in an unknown form: {block.splitlines()[0]}")
        container_id, running, exit_code, out_of_memory, started, finished, image, name = words
        environment = facts("\n".join(values(block, "env")))
        published = (line.split(" ")[1] for line in values(block, "port"))
        return cls(
            id=container_id,
            name=name.removeprefix("/"),
            image=image,
            running=running == "true",
            exit_code=int(exit_code),
            out_of_memory=out_of_memory == "true",
            started=started,
            finished=finished,
            ports=tuple(int(port) for port in published if port),
            volumes=tuple(filter(None, values(block, "volume"))),  # a tmpfs has no directory on the host
            task=environment.get("MESOS_TASK_ID", ""),
            app=environment.get("MARATHON_APP_ID", ""),
        )

    @property
    def short(self) -> str:
        """The id as `docker ps` prints it."""
        return self.id[:12]

    @property
    def status(self) -> str:
        """When the container started, or how and when it ended."""
        if self.running:
            return f"running since {_seconds(self.started)}"
        reason = ", out of memory" if self.out_of_memory else ""
        return f"ended with {self.exit_code}{reason} at {_seconds(self.finished)}"


@dataclass(frozen=True)
class DataHost:
    """The state of the host that holds MySQL's data.

    `docker`: Docker answers; `image`: the image is loaded; `directory`: `absent`, `empty`, `initialised` (contains the
    data of a server) or `foreign` (contains something else); `database`: the directory contains the
    parameters' database; `problem`: why the state could not be determined; `written_by` and `image_release`: the
    versions of the data and of the image, if they can be read.
    """

    docker: bool = False
    image: bool = False
    directory: str = "absent"
    database: bool = False
    containers: tuple[MySqlContainer, ...] = ()
    problem: RunbookError | None = None
    written_by: data_version.Release | None = None
    image_release: data_version.Release | None = None

    @classmethod
    def ask(cls, hosts: Hosts) -> DataHost:
        """Return the state of the host with the data. Raises nothing: if it does not answer, `problem` is set."""
        name = data_host(hosts.site).name
        return cls.read(hosts.only(name).run(probe(hosts.site))[name])

    @classmethod
    def read(cls, output: Output) -> DataHost:
        """Read the output of `probe`."""
        if not output.ok:
            return cls(
                problem=output.error
                or StepFailed(f"could not determine the state of the host: {mask(output.stderr.strip())}")
            )
        try:
            present = facts(output.stdout)
            return cls(
                docker=present["docker"] == "yes",
                image=bool(present["image"]),
                directory=present["directory"],
                database=present["database"] == "yes",
                containers=tuple(map(MySqlContainer.read, re.split(r"(?m)^(?=container=)", output.stdout)[1:])),
                written_by=data_version.of_data(output.stdout),
                image_release=data_version.of_environment(output.stdout),
            )
        except StepFailed as error:
            return cls(problem=error)

    def of_app(self, site: Site) -> tuple[MySqlContainer, ...]:
        """Return the containers of the app, the newest first."""
        own = [container for container in self.containers if container.app == app_id(site.mysql.app)]
        return tuple(sorted(own, key=lambda container: container.started, reverse=True))

    def of_task(self, task: str) -> MySqlContainer:
        """Return the container of a task. Raises NotFound."""
        for container in self.containers:
            if container.task == task:
                return container
        raise NotFound(f"docker ps shows no container of the task {task}", "wait, or read the slave's log")

    def on_directory(self, directory: str) -> tuple[MySqlContainer, ...]:
        """Return the running containers that have a volume which `shares` a directory of the host."""
        return tuple(
            container
            for container in self.containers
            if container.running and any(shares(volume, directory) for volume in container.volumes)
        )


def shares(mount: str, directory: str) -> bool:
    """Return whether a writable mount uses a data directory. An agent's mount of the whole host does not."""
    return overlap(mount, directory) and not is_host_access(mount)


def overlap(path: str, other: str) -> bool:
    """Return whether two directories are the same, or one contains the other."""
    return PurePosixPath(path).is_relative_to(other) or PurePosixPath(other).is_relative_to(path)


def probe(site: Site) -> str:
    """Return the sh text whose output `DataHost.read` reads. It changes nothing, and does not require Docker."""
    return INSPECT_EACH + _PROBE.format(
        image=quote(site.image(site.mysql.image).tag),
        directory=quote(site.mysql.volume),
        database=quote(site.mysql.database),
        template=quote(_TEMPLATE),
        versions=data_version.PROBE,
    )


_TEMPLATE = """\
container={{.Id}} {{.State.Running}} {{.State.ExitCode}} {{.State.OOMKilled}} {{.State.StartedAt}} \
{{.State.FinishedAt}} {{.Config.Image}} {{.Name}}
{{range $inside, $bound := .HostConfig.PortBindings}}{{range $bound}}port={{$inside}} {{.HostPort}}
{{end}}{{end}}{{range .Mounts}}{{if .RW}}volume={{.Source}}
{{end}}{{end}}{{range .Config.Env}}env={{.}}
{{end}}"""
_PROBE = """\
if timeout 30 docker version >/dev/null 2>&1; then docker=yes; else docker=no; fi
echo "docker=$docker"
image=
[ $docker = no ] || image=$(docker inspect --type image -f '{{{{.Id}}}}' {image} 2>/dev/null) || image=
echo "image=$image"
d={directory}
if ! [ -d "$d" ]; then echo directory=absent
elif [ -d "$d/mysql" ]; then echo directory=initialised
elif [ -n "$(ls -A "$d")" ]; then echo directory=foreign
else echo directory=empty
fi
if [ -d "$d"/{database} ]; then echo database=yes; else echo database=no; fi
{versions}[ $docker = yes ] || exit 0
ids=$(docker ps -aq --no-trunc) || exit 1
[ -n "$ids" ] || exit 0
inspect_each {template} $ids | grep -E '^(container|port|volume)=|^env=(MESOS_TASK_ID|MARATHON_APP_ID)='
exit 0
"""


def _seconds(stamp: str) -> str:
    """Return Docker's time stamp without fractions of a second."""
    return stamp[:19].replace("T", " ")
