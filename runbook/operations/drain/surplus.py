"""The instances that a drain has added to apps, stored on the drained host.

After a failure, the next run (from any machine) uses the file to tell surplus instances from desired ones. It maps the
id of each app to its original number of instances; its key `raised` holds what the drain has made of each app. An entry
counts only while the app is as the drain left it: whoever changed the app since has chosen its size.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field

from pydantic import NonNegativeInt, TypeAdapter

from runbook.engine.hosts import Hosts
from runbook.errors import StepFailed
from runbook.hosts.ssh.state_directory import state_path
from runbook.services.marathon.model import MarathonApp
from runbook.steps import Absent, File

SIZES = state_path("draining.json")
"""The file on a slave that holds each app's original instance count while the apps are scaled up."""


@dataclass(frozen=True)
class Scaling:
    """An app as a drain last saw it. `requested`: the size that the drain was about to ask for."""

    instances: int
    version: str
    requested: int | None = None

    @classmethod
    def of(cls, app: MarathonApp, requested: int | None = None) -> Scaling:
        """Return the current size and version of an app."""
        return cls(app.instances, app.version, requested)

    def explains(self, app: MarathonApp) -> bool:
        """Return whether the app still has this size and version, or has the requested size."""
        return Scaling.of(app, self.requested) == self or app.instances == self.requested


@dataclass(frozen=True)
class Surplus:
    """An app that a drain has scaled up from `before` instances to `now`."""

    app: str
    before: int
    now: int


@dataclass
class OriginalSizes:
    """The file `SIZES` of a host. `hosts` contains only this host. Earlier releases wrote no `raised`."""

    hosts: Hosts
    sizes: dict[str, int] = field(default_factory=dict)
    raised: dict[str, Scaling] = field(default_factory=dict)

    @classmethod
    def read(cls, hosts: Hosts) -> OriginalSizes:
        """Read the file, which may be missing. Raises HostUnreachable and StepFailed."""
        ((host, text),) = hosts.read(SIZES).items()
        try:
            content = dict(json.loads(text or "{}"))
            raised = TypeAdapter(dict[str, Scaling]).validate_python(content.pop("raised", {}))
            return cls(hosts, TypeAdapter(dict[str, NonNegativeInt]).validate_python(content, strict=True), raised)
        except (ValueError, TypeError) as error:
            hint = "check the number of instances of each app, then remove the file"
            raise StepFailed(f"{host}: {SIZES} is damaged: {error}", hint) from error

    def surplus(self, app: MarathonApp, tasks_here: int) -> Surplus | None:
        """Return the surplus that a drain has left in an app with `tasks_here` tasks on the host, or None.

        Without an entry in `raised`, a surplus counts only if a drain could have added it: one instance for each task
        on the host. An app that keeps data has no surplus, because Marathon would choose which of its tasks ends.
        """
        now = app.instances
        before, scaling = self.sizes.get(app.id, now), self.raised.get(app.id)
        is_ours = scaling.explains(app) if scaling else now - before <= tasks_here
        return Surplus(app.id, before, now) if now > before and is_ours and not app.data else None

    def begin(self, apps: Mapping[str, tuple[int, Scaling]]) -> None:
        """Replace all entries with the original size and current Scaling of these apps, and write the file."""
        self.sizes = {app: size for app, (size, _) in apps.items()}
        self.raised = {app: scaling for app, (_, scaling) in apps.items()}
        self._write_file()

    def update(self, app: str, scaling: Scaling) -> None:
        """Set an app's entry in `raised`, and write the file on the host."""
        self.raised[app] = scaling
        self._write_file()

    def remove(self) -> None:
        self.hosts.apply([Absent(SIZES)])

    def _write_file(self) -> None:
        content = {**self.sizes, "raised": {app: vars(scaling) for app, scaling in self.raised.items()}}
        self.hosts.apply([File(SIZES, f"{json.dumps(content)}\n", mode="0644")])
