"""The root group: all apps and groups, and the order in which dependencies put the apps (Group.scala)."""

from dataclasses import dataclass, field, replace
from graphlib import TopologicalSorter

from ..common.http import Json
from . import later
from .apps import created
from .errors import Refused
from .ids import absolute, is_within, parent


@dataclass(frozen=True)
class Root:
    """The definitions of all apps by id, and the dependencies of all groups by id.

    A group is created with its first app, and stays when its last app is deleted.
    """

    version: str
    apps: dict[str, Json] = field(default_factory=dict)
    groups: dict[str, list[str]] = field(default_factory=lambda: {"/": []})

    def with_apps(self, changes: dict[str, Json | None]) -> "Root":
        """Return a copy with these definitions. None deletes an app."""
        apps = {app_id: app for app_id, app in (self.apps | changes).items() if app is not None}
        implied: dict[str, list[str]] = {group: [] for app_id in apps for group in _above(app_id)}
        return replace(self, apps=apps, groups=implied | self.groups)

    def with_group(self, group: str, update: Json) -> "Root":
        """Return a copy in which a group is created or changed (GroupUpdate.scala). Raises Refused.

        `apps` and `groups` of the update each replace the whole list.
        """
        implied: dict[str, list[str]] = {above: [] for above in (*_above(group), group)}
        groups = implied | self.groups
        if update.get("dependencies") is not None:
            groups[group] = sorted({absolute(path, group) for path in update["dependencies"]})
        root = replace(self, groups=groups)
        if update.get("apps") is not None:
            removed = dict.fromkeys(app_id for app_id in root.apps if parent(app_id) == group)
            apps = (created(absolute(app["id"], group), app, base=group) for app in update["apps"])
            root = root.with_apps(removed | {app["id"]: app for app in apps})
        if update.get("groups") is not None:
            if any(child.get("id") is None for child in update["groups"]):
                raise Refused(422, {"message": "No group id was given!"})
            children = {absolute(child["id"], group): child for child in update["groups"]}
            for child in set(root.children(group)) - children.keys():
                root = root.without_group(child)
            for child, content in children.items():
                root = root.with_group(child, content)
        return root

    def without_group(self, group: str) -> "Root":
        """Return a copy without a group and all that is below it. The root group is only emptied."""
        apps = {app_id: app for app_id, app in self.apps.items() if not is_within(app_id, group)}
        groups = {other: needs for other, needs in self.groups.items() if other == "/" or not is_within(other, group)}
        return replace(self, apps=apps, groups=groups)

    def children(self, group: str) -> list[str]:
        """Return the ids of the groups directly below a group."""
        return sorted(other for other in self.groups if other != "/" and parent(other) == group)

    def apps_within(self, path: str) -> list[str]:
        """Return the ids of the apps at or below a path."""
        return [app_id for app_id in self.apps if is_within(app_id, path)]

    def levels(self) -> list[tuple[str, ...]]:
        """Return the ids of all apps in levels. An app depends only on apps of earlier levels. Raises CycleError."""
        sorter: TopologicalSorter[str] = TopologicalSorter()
        for app_id, app in self.apps.items():
            inherited = [path for group in _above(app_id) for path in self.groups[group] if path in self.groups]
            sorter.add(app_id, *(other for path in app["dependencies"] + inherited for other in self.apps_within(path)))
        sorter.prepare()
        levels = []
        while level := sorter.get_ready():
            levels.append(level)
            sorter.done(*level)
        return levels

    def to_json(self, group: str = "/") -> Json:
        """Return a group with all that is below it, as `/v2/groups` and events show it."""
        return {
            "id": group,
            "dependencies": self.groups[group],
            "version": self.version,
            "apps": [later.definition(app) for app_id, app in self.apps.items() if parent(app_id) == group],
            "groups": [self.to_json(child) for child in self.children(group)],
        }


def _above(path: str) -> list[str]:
    """Return the ids of the groups that contain a path, from the root down."""
    return [] if path == "/" else [*_above(parent(path)), parent(path)]
