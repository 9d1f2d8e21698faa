"""Tasks and their statuses, as master and slave both keep them."""

import base64
import time
import uuid
from dataclasses import dataclass, field

from ..common.http import Json
from ..common.resources import Resources

TERMINAL = ("TASK_FINISHED", "TASK_KILLED", "TASK_FAILED", "TASK_LOST", "TASK_ERROR")


@dataclass
class Task:
    """A task: its TaskInfo of the scheduler API, and its statuses so far."""

    info: Json
    framework_id: str
    state: str = "TASK_STAGING"
    statuses: list[Json] = field(default_factory=list)

    @property
    def id(self) -> str:
        return str(self.info["task_id"]["value"])

    @property
    def slave_id(self) -> str:
        return str(self.info["agent_id"]["value"])

    @property
    def resources(self) -> Resources:
        return Resources.from_api(self.info.get("resources", []))

    @property
    def terminal(self) -> bool:
        return self.state in TERMINAL

    def update(self, status: Json) -> None:
        """Add a status. After a terminal state, further statuses do not change the task's state."""
        if not self.terminal:
            self.state = status["state"]
        self.statuses.append(status)

    def to_state(self) -> Json:
        """Return the task as `/state` shows it, without messages and reasons."""
        shown = {
            "id": self.id,
            "name": self.info["name"],
            "framework_id": self.framework_id,
            "executor_id": "",
            "slave_id": self.slave_id,
            "state": self.state,
            "resources": self.resources.to_state(),
            "statuses": [_show_status(status) for status in self.statuses],
        }
        if "discovery" in self.info:
            shown["discovery"] = _drop_empty_lists(self.info["discovery"])
        if "labels" in self.info:
            shown["labels"] = self.info["labels"].get("labels", [])
        if "container" in self.info:
            shown["container"] = _show_container(self.info["container"])
        return shown

    def to_wire(self) -> Json:
        """Return what another daemon needs to restore this task with `Task(**wire)`."""
        identity = {"info": self.info, "framework_id": self.framework_id}
        return identity | {"state": self.state, "statuses": self.statuses}


def _drop_empty_lists(message: Json) -> Json:
    """Return a message as protobuf writes it: without empty lists, also in the messages of its fields."""
    kept = {name: value for name, value in message.items() if value != []}
    return {name: _drop_empty_lists(value) if isinstance(value, dict) else value for name, value in kept.items()}


def _show_container(container: Json) -> Json:
    """Return a ContainerInfo as protobuf writes it: with the defaults of its fields, without empty lists."""
    shown = _drop_empty_lists(container)
    if "docker" in shown:
        shown["docker"] = {"network": "HOST", "privileged": False} | shown["docker"]
    return shown


def _show_status(status: Json) -> Json:
    keys = ("state", "timestamp", "container_status", "healthy")
    shown: Json = {key: status[key] for key in keys if key in status}
    if "labels" in status:
        shown["labels"] = status["labels"]["labels"]
    return shown


def make_status(task_id: str, state: str, source: str, **more: object) -> Json:
    """Return a TaskStatus of the scheduler API. Keys whose value is None are left out.

    `source` is SOURCE_MASTER, SOURCE_AGENT or SOURCE_EXECUTOR. A framework acknowledges a status by its uuid; statuses
    from the master have none.
    """
    status: Json = {"task_id": {"value": task_id}, "state": state, "source": source, "timestamp": now()}
    if source != "SOURCE_MASTER":
        status["uuid"] = base64.b64encode(uuid.uuid4().bytes).decode()
    return status | {key: value for key, value in more.items() if value is not None}


def now() -> float:
    """Return the current time in seconds since the epoch, with five decimals as in Mesos."""
    return round(time.time(), 5)
