"""Fetch the apps and pods of Marathon from any instance that runs or that the cluster lists."""

from collections.abc import Sequence
from dataclasses import dataclass

from runbook.errors import ServiceError
from runbook.operations.adopt.discovery import Access, Discovery, services_site
from runbook.operations.adopt.mysql import mysql_id
from runbook.operations.adopt.reports import marathon_at
from runbook.services.marathon.definitions import App


@dataclass(frozen=True)
class MarathonWorkload:
    """The apps and pods as Marathon returned them. With a `problem` they are unknown, and not empty."""

    apps: Sequence[App] = ()
    pods: Sequence[App] = ()
    problem: str = ""

    @classmethod
    def ask(cls, discovery: Discovery, access: Access) -> MarathonWorkload:
        """Fetch the apps and pods. Without an instance, set `problem` unless the lists prove that there is none."""
        instances = discovery.daemons("marathon").values()
        if not instances:
            is_unplaced = any(role == "marathon" for role, _ in discovery.unplaced)
            if is_unplaced or discovery.frameworks is None or any("Marathon" in text for text in discovery.problems):
                return cls(problem="the apps could not be listed: no instance of Marathon was found to ask")
            return cls()
        site = services_site(discovery, access)
        addresses = (f"{host}:{site.marathon.https_port or port}" for hosts, port in instances for host in hosts)
        try:
            with marathon_at(site, addresses) as marathon:
                apps = marathon.apps()
                database = mysql_id(apps)
                # the list has no tasks, and MySQL's data is where its task runs
                apps = [marathon.app(app["id"]) if app["id"] == database else app for app in apps]
                return cls(apps, marathon.pods())
        except ServiceError as error:
            return cls(problem=f"the apps could not be listed: {error.message}")
