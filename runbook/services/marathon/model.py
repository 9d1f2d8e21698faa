"""Apps and tasks of Marathon as read-only types, from a definition or from an answer of 1.1 to 1.8.

>>> app = MarathonApp.of({"id": "web", "ports": [80], "requirePorts": True})
>>> app.id, app.instances, app.resources.mem, app.host_ports
('/web', 1, 128.0, (80,))
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from runbook.places.volumes import DataVolume, Storage, data_volumes, host_data
from runbook.services.marathon import normal_form
from runbook.services.marathon.constraints import Constraint
from runbook.services.marathon.normal_form import HealthCheck, Json, UpgradeStrategy
from runbook.services.mesos.model import MesosAmounts

DEFINITION = "definition"
"""The key under which the client adds to an outdated task the definition that it runs; None if that is unknown."""
LIVE = frozenset({"TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING"})
"""The states of a task that has not ended and is not lost."""
_ENDED = ("finished", "failed", "killed", "error", "dropped", "gone")


def seconds(time: str | None) -> float | None:
    """Convert a time of Marathon's API (ISO 8601) to seconds since 1970; None if there is none."""
    return datetime.fromisoformat(time).timestamp() if time else None


@dataclass(frozen=True)
class MarathonTask:
    """A task as Marathon lists it.

    `state`: `staging`, `running`, or, with results of health checks, `healthy` or `unhealthy`. Marathon 1.1 reports no
    state. For a task that has ended or was lost, it is that of later versions: `lost`, `unreachable`, ….
    `is_instance`: it counts for its app, started or not. Marathon 1.1.2 and later list a lost task for a while, beside
    its replacement. From 1.2 on they also list reservations, which have no version.
    `definition`: the earlier one that it runs, if the client has added it; `is_unknown` if Marathon no longer has it.
    """

    id: str
    app: str
    host: str
    slave_id: str | None
    ports: tuple[int, ...] = ()
    version: str | None = None
    state: str = "staging"
    is_instance: bool = True
    staged_at: str | None = None
    started_at: str | None = None
    health_failures: tuple[str, ...] = ()
    definition: MarathonApp | None = None
    is_unknown: bool = False

    @classmethod
    def of(cls, task: Mapping[str, Any]) -> MarathonTask:
        is_live = (task.get("state") or "TASK_RUNNING") in LIVE
        results = list(filter(None, task.get("healthCheckResults") or ()))
        failed = (result for result in results if not result.get("alive"))
        failures = tuple(result.get("lastFailureCause") or "no answer yet" for result in failed)
        if not is_live:
            state = task["state"].removeprefix("TASK_").lower()
        elif not task.get("startedAt"):
            state = "staging"
        elif not results:
            state = "running"
        else:
            state = "unhealthy" if failures else "healthy"
        return cls(
            id=task.get("id", ""),
            app=task.get("appId", ""),
            host=task.get("host", ""),
            slave_id=task.get("slaveId"),
            ports=tuple(task.get("ports") or ()),
            version=task.get("version"),
            state=state,
            is_instance=is_live and bool(task.get("version")),
            staged_at=task.get("stagedAt"),
            started_at=task.get("startedAt"),
            health_failures=failures,
            definition=MarathonApp.of(task[DEFINITION]) if task.get(DEFINITION) else None,
            is_unknown=task.get(DEFINITION, {}) is None,
        )

    @property
    def runs(self) -> bool:
        """Whether it is an instance that has started."""
        return self.is_instance and bool(self.started_at)

    @property
    def may_run(self) -> bool:
        """Whether it has not ended; a lost task may still run.

        Marathon 1.8 lists an ended task until its successor starts; with a persistent volume, also while suspended.
        """
        return self.state not in _ENDED

    def is_before(self, version: str | None) -> bool:
        """Return whether it was started before this version of its app."""
        if not self.version or not version:
            return False
        return datetime.fromisoformat(self.version) < datetime.fromisoformat(version)


@dataclass(frozen=True)
class MarathonApp:
    """An app with Marathon's defaults. `raw` is what it was read from, for comparison, backup and export.

    `resources`: of one task, with the disk of its persistent volumes, and without ports.
    `volumes`: the writable ones outside the sandbox. `changed_at`: the last version that did more than scale.
    `running`, `healthy`, `unhealthy`: Marathon's counts of tasks. `deployments`: the ids of those in progress.
    """

    raw: Json = field(repr=False)
    id: str
    instances: int
    resources: MesosAmounts
    gpus: float
    role: str | None
    accepted_roles: frozenset[str]
    host_ports: tuple[int, ...]
    volumes: tuple[DataVolume, ...]
    constraints: tuple[Constraint, ...]
    health_checks: tuple[HealthCheck, ...]
    image: str
    upgrade: UpgradeStrategy
    version: str
    changed_at: str | None
    tasks: tuple[MarathonTask, ...]
    running: int
    healthy: int
    unhealthy: int
    deployments: tuple[str, ...]

    @classmethod
    def of(cls, app: AnyApp) -> MarathonApp:
        """Return a definition, or an app of Marathon's API, as this type."""
        if isinstance(app, MarathonApp):
            return app
        raw, given = dict(app), {name: value for name, value in app.items() if value is not None}
        persistent = sum((volume.get("persistent") or {}).get("size", 0) for volume in normal_form.volumes_of(raw))
        disk = float(given.get("disk", 0) + persistent)
        return cls(
            raw=raw,
            id=normal_form.app_id(given.get("id", "")),
            instances=int(given.get("instances", 1)),
            resources=MesosAmounts(float(given.get("cpus", 1)), float(given.get("mem", 128)), disk),
            gpus=given.get("gpus", 0),
            role=given.get("role"),
            accepted_roles=frozenset(given.get("acceptedResourceRoles", ())),
            host_ports=tuple(normal_form.host_ports(raw)),
            volumes=data_volumes(raw),
            constraints=tuple(Constraint(*map(str, words[:3])) for words in given.get("constraints", ())),
            health_checks=normal_form.health_checks(raw),
            image=normal_form.image_of(raw),
            upgrade=normal_form.upgrade_strategy(raw),
            version=given.get("version", ""),
            changed_at=given.get("versionInfo", {}).get("lastConfigChangeAt"),
            tasks=tuple(map(MarathonTask.of, given.get("tasks", ()))),
            running=given.get("tasksRunning", 0),
            healthy=given.get("tasksHealthy", 0),
            unhealthy=given.get("tasksUnhealthy", 0),
            deployments=tuple(deployment["id"] for deployment in given.get("deployments", ())),
        )

    @property
    def data(self) -> tuple[str, ...]:
        """What it writes outside its sandbox, as `host_data` describes it."""
        return host_data(self.raw)

    @property
    def is_resident(self) -> bool:
        """Whether it has a persistent volume, which keeps each task on its slave."""
        return any(volume.storage is Storage.PERSISTENT for volume in self.volumes)

    @property
    def tied_to(self) -> str:
        """The hostname of the slave that it is tied to; empty if several slaves may run it."""
        allowed = (rule.listed_values for rule in self.constraints if rule.attribute == "hostname")
        return next((hosts[0] for hosts in allowed if len(hosts) == 1), "")

    @property
    def hosts(self) -> list[str]:
        """The slaves of its tasks; without a task, the slave that it is tied to, if any."""
        return sorted({task.host for task in self.tasks} or {self.tied_to} - {""})

    @property
    def may_run(self) -> bool:
        return any(task.may_run for task in self.tasks)

    @property
    def instance_tasks(self) -> list[MarathonTask]:
        """The tasks that count as its instances."""
        return [task for task in self.tasks if task.is_instance]

    @property
    def outdated(self) -> list[MarathonTask]:
        """The instances that were started with an earlier definition; none if it is listed without tasks."""
        return [task for task in self.instance_tasks if task.is_before(self.changed_at)]


AnyApp = MarathonApp | Mapping[str, Any]
"""An app as its type, or in the form of Marathon's API."""
