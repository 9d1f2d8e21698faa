"""The machines that a step concerns, if its `host` is a service such as `mesos` or `mysql`."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from runbook.engine.typed_events import (
    StepEvent,
)


@dataclass(frozen=True)
class Machines:
    """The hosts of a site with their roles. `mysql` is the parameter `mysql.host`."""

    roles: Mapping[str, Collection[str]]
    mysql: str | None

    @classmethod
    def of(cls, parameters: Mapping[str, Any]) -> Machines:
        roles = {host["name"]: host.get("roles", ()) for host in parameters["hosts"]}
        return cls(roles, (parameters.get("mysql") or {}).get("host"))

    def of_step(self, step: StepEvent) -> Sequence[str]:
        """Return a step's host if that is a machine, else its `machines`, else MySQL's or the registry's host."""
        if step.host in self.roles:
            return [step.host]
        if machines := step.machines:
            return list(machines)
        if step.host == "mysql":
            return [self.mysql] if self.mysql else self._list_hosts_with_role("mesos_slave")[:1]
        if step.host == "registry":
            return self._list_hosts_with_role("registry")
        return []

    def of_earlier_step(self, step: StepEvent) -> Sequence[str]:
        """Return the machines of a step in a record without `names_machines`, also those that its label names."""
        return self.of_step(step) or [word for word in step.step.split() if word in self.roles]

    def _list_hosts_with_role(self, role: str) -> list[str]:
        return [name for name, roles in self.roles.items() if role in roles]
