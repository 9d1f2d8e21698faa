"""The tasks that a restart of Docker in 7.2 stops, although they do not run yet when the plan is made.

Chapters 5 and 6 start them. A plan cannot name their containers, so its gate names their apps and the data of those.
That approves the restart only while every other container of the host is as the plan listed it.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from runbook.errors import ServiceError
from runbook.places.containers import TASK_PREFIX
from runbook.services.docker.workload import Workload
from runbook.services.marathon.apps.completeness import is_rolled_out
from runbook.services.marathon.apps.listing import AppListing
from runbook.services.marathon.definitions import App, app_of
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import app_id, image_of
from runbook.services.mysql.steps import mysql_app, slave_hostname
from runbook.site import HostParameters, Site
from runbook.site.app_chapters import own_apps


@dataclass(frozen=True)
class ExpectedTasks:
    """The declared Docker apps that may have tasks on one host when 7.2 begins.

    data: what each app keeps outside its sandbox, by id.
    are_due: an earlier chapter will start or replace tasks of one of them.
    """

    data: Mapping[str, tuple[str, ...]]
    are_due: bool = False

    @classmethod
    def on(cls, site: Site, host: HostParameters, due: frozenset[str] = frozenset()) -> ExpectedTasks | None:
        """Return the apps of a host; None if it has none. `due` is the result of `due_apps`."""
        if not {"mesos_slave", "docker"} <= set(host.roles):
            return None
        data = {}
        for app in map(MarathonApp.of, _list_earlier_apps(site)):
            # An app that is tied to an unknown name may run anywhere.
            if app.instances and site.names.get(app.tied_to, host.name) == host.name:
                data[app.id] = app.data
        if not data:
            return None
        return cls(dict(sorted(data.items())), are_due=not due.isdisjoint(data))

    def describe(self, workload: Workload) -> str:
        """Describe what a restart stops. The text is the same whichever tasks of these apps are in `workload`."""
        parts = []
        if (others := self.others(workload)).at_stake:
            parts.append(str(others))
        parts.append(f"every task that Marathon has started on this host by then for {', '.join(self.data)}")
        for app, places in self.data.items():
            if places:
                parts.append(f"{app} keeps data on this host: {', '.join(places)}")
        if any(self.data.values()):
            parts.append("a task that Marathon starts on another host does not have its data")
        return "; ".join(parts)

    def others(self, workload: Workload) -> Workload:
        """Return `workload` without the tasks of these apps."""
        others = tuple(
            container for container in workload.containers if not self._is_expected_task(container, workload)
        )
        return replace(workload, containers=others, data={name: workload.data.get(name) for name in others})

    def _is_expected_task(self, container: str, workload: Workload) -> bool:
        """Return whether a container is a task of one of these apps, and keeps only the data that its app declares."""
        app, data = workload.apps.get(container, ""), workload.data.get(container)
        if not container.startswith(TASK_PREFIX) or app not in self.data:
            return False
        return data is not None and set(data) <= set(self.data[app])


def due_apps(site: Site) -> frozenset[str]:
    """Return the ids of the Docker apps of earlier chapters that do not run as declared; all if Marathon is silent."""
    declared = {app_id(app["id"]): app for app in _list_earlier_apps(site)}
    if not declared:
        return frozenset()
    if app_id(site.mysql.app) in declared and site.mysql.image in site.images:
        declared[app_id(site.mysql.app)] = mysql_app(site, slave_hostname(site))
    due = set()
    try:
        with AppListing.of(site) as marathon:
            for name, app in declared.items():
                current, differences = marathon.compare(app)
                if current is None or differences or not is_rolled_out(current):
                    due.add(name)
    except ServiceError:
        return frozenset(declared)
    return frozenset(due)


def _list_earlier_apps(site: Site) -> Iterator[App]:
    """Yield the Docker apps that the chapters before 7 deploy."""
    if not site.having("marathon") or not site.having("mesos_slave"):
        return
    chapters = own_apps(site)
    for key in site.declared_apps:
        app = app_of(site, key)
        if image_of(app) and chapters.get(key) != "7":
            yield app
    if site.mysql.image in site.images:
        yield mysql_app(site)
