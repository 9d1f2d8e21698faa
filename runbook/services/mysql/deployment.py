"""The step that deploys MySQL (2016 guide, 6.2). It refuses to start the server without its data."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

import pandas as pd

from runbook.cluster.cluster import Cluster
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.hosts import Hosts
from runbook.hosts.facts.files import PathStatus
from runbook.places.volumes import host_data
from runbook.services.marathon.apps.data import MOVE_DATA, AppTransition
from runbook.services.marathon.apps.deployments import DeployedApp
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import App, AppDifference, tied_to
from runbook.services.marathon.questions import defined_apps
from runbook.services.mysql import logins
from runbook.services.mysql.host import DataHost
from runbook.services.mysql.host_cache import has_tcp_check
from runbook.services.mysql.places import DataPlace, DataPlaces
from runbook.services.mysql.prerequisites import PATIENCE, Prerequisites
from runbook.services.mysql.steps import data_host, secrets_directory
from runbook.site.mysql_additions import password_variables


@dataclass(frozen=True)
class DeployedMySql(DeployedApp):
    """MySQL's app. Every change requires the `Prerequisites`, whatever is approved. `hosts`: all hosts of the site.

    If the app does not exist and several directories are initialised, the one in the parameters may have older data.
    The creation then needs the gate `move-app-data`.
    """

    hosts: Hosts

    @property
    def machines(self) -> Sequence[str]:
        return (data_host(self.site).name,)

    def plan(self, state: tuple[App | None, list[AppDifference]]) -> Change | None:
        """Return the app's change; its creation is gated if another directory may have newer data."""
        current, _ = state
        change = super().plan(state)
        if change is not None and current is None:
            return self._gate_creation(change)
        return change

    def transition(self, current: App) -> AppTransition:
        """Return the transition from `current`. An app without a volume relocates: its data stays in the container."""
        return replace(super().transition(current), relocates=not host_data(current))

    def preconditions(self, client: Marathon, change: Change) -> Sequence[Precondition]:
        """Return what every change needs: the `Prerequisites`, accepted passwords and, if read-only, their files."""
        claim = f"nothing keeps MySQL from starting on {data_host(self.site).name}"
        hostname = "" if self.site.mysql.definition else tied_to(self.app)  # a definition may name another slave
        met = Precondition(claim, lambda: Prerequisites.ask(self.hosts, hostname).outcome(), PATIENCE)
        conditions = [met, logins.precondition(self.site), *super().preconditions(client, change)]
        if has_tcp_check(self.app) and not has_tcp_check(client.find(self.name) or {}):
            tolerates = partial(logins.tolerates_health_check, self.site, self.app)
            conditions.append(Precondition("MySQL does not count health checks as errors", tolerates, 0))
        if data_host(self.site).read_only and self.site.improvements.mysql_password_files:
            conditions.append(
                Precondition("the read-only host has MySQL's password files", self._check_password_files, 0)
            )
        return conditions

    def _check_password_files(self) -> CheckOutcome:
        host = self.hosts.reading(data_host(self.site).name)
        directory = secrets_directory(self.site)
        for name in password_variables(self.site.mysql):
            if host.value(PathStatus(f"{directory}/{name}")) is None:
                hint = "set improvements.mysql_password_files to false, or remove `read_only` of the host"
                text = f"{host.name}: {directory}/{name} is missing"
                return CheckOutcome(False, text, hint=hint, final=True).blaming(host.name)
        return CheckOutcome(True, f"they are in {directory}")

    def _gate_creation(self, change: Change) -> Change:
        """Return `change`, behind the gate `move-app-data` if another directory may have newer data."""
        if self.site.mysql.volume is None:
            return change
        target = DataPlace(data_host(self.site).name, self.site.mysql.volume)
        places = DataPlaces.ask(self.hosts, DataHost.ask(self.hosts), defined_apps(Cluster(self.site)))
        others = places.other_than(target)
        if target not in places.initialised or not others:  # the prerequisites refuse an empty target beside data
            return change
        names = ", ".join(map(str, others))
        rows = [(place.host, place.directory, f"{target.directory} on {target.host}") for place in others]
        consequence = f"create {self.name} on the data at {target}; newer data may be at {names}"
        return replace(
            change.escalated(MOVE_DATA),
            consequence=". ".join(filter(None, [consequence, change.consequence])),
            evidence=pd.DataFrame(rows, columns=["host", "data", "afterwards"]),
        )
