"""Find the tasks that still read a mounted file which their host has replaced."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.containers import ContainerDetails, running_containers
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.processes import TASK_ID
from runbook.places.containers import TASK_PREFIX
from runbook.services.marathon.definitions import App
from runbook.services.marathon.model import MarathonApp
from runbook.services.mesos.host_names import host_names
from runbook.site.secret_files import directory_of
from runbook.steps.mounted_files import find_replaced_files, is_written


@dataclass(frozen=True)
class FormerFiles:
    """The `tasks` that read a replaced file, and those files that they have `written` to, as `HOST:PATH`.

    `unknown` has the reason for each host that could not be read.
    """

    tasks: frozenset[str]
    written: Sequence[str]
    unknown: Sequence[str]


def find_former_files(hosts: Hosts, current: App) -> FormerFiles:
    """Compare the single files that the tasks of an app mount with those of their hosts."""
    app, names = MarathonApp.of(current), host_names(hosts.site)
    mounts = (volume.get("hostPath") or "" for volume in (current.get("container") or {}).get("volumes") or ())
    paths = [path for path in mounts if path.startswith("/") and not path.startswith(directory_of(app.id))]
    tasks = {task.id: names.get(task.host, "") for task in app.instance_tasks if task.runs and app.image and paths}

    def list_on(host: HostFacts) -> list[tuple[str, str, bool]]:
        if all(file.kind != "file" for file in host.existing(map(PathStatus, paths))):
            return []
        return [
            (task, f"{host.name}:{path}", is_written(host, container, path))
            for task, container in list_task_containers(host)
            if task in tasks
            for path in find_replaced_files(host, container)
            if path in paths
        ]

    answers = hosts.only(*tasks.values()).examine(list_on)
    replaced = [item for found in answers.values() if not isinstance(found, Unknown) for item in found]
    return FormerFiles(
        tasks=frozenset(task for task, _, _ in replaced),
        written=sorted({file for _, file, has_writes in replaced if has_writes}),
        unknown=[f"{name}: {found}" for name, found in answers.items() if isinstance(found, Unknown)],
    )


def list_task_containers(host: HostFacts) -> list[tuple[str, ContainerDetails]]:
    """Return the running containers that Mesos has started, each with the id of its task. Raises FactUnknown."""
    listed = running_containers(host) or {}
    containers = host.existing(fact for row, fact in listed.items() if row.name.startswith(TASK_PREFIX))
    return [(task, container) for container in containers if (task := _find_task_id(container))]


def _find_task_id(container: ContainerDetails) -> str:
    executors = re.findall(r"/executors/([^/]+)/runs/", " ".join(container.mounts.values()))
    return container.environment.get(TASK_ID) or next(iter(executors), "")
