"""The REST API for groups, below /v2/groups (GroupsResource.scala)."""

import math
from collections.abc import Iterator

from ..common.http import Json, Request
from . import validation
from .apps import created, read
from .errors import Refused, Violation, refuse_invalid, unknown_group
from .ids import absolute, parent
from .scheduler import Scheduler
from .schema import check_group_types
from .web import Answer, reply, reply_created


class GroupsApi:
    """The handlers for groups. `name` is the group in the path, empty for the root."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler

    def show(self, request: Request, name: str) -> Answer:
        group = absolute(name)
        if group not in self._scheduler.root.groups:
            raise unknown_group(group)
        return reply(self._scheduler.root.to_json(group))

    def create(self, request: Request, name: str) -> Answer:
        group, update = _read_update(request, name)
        root = self._scheduler.root
        if group in root.groups:
            raise Refused(409, {"message": f"Group {group} is already created. Use PUT to change this group."})
        if group in root.apps:
            raise Refused(409, {"message": f"An app with the path {group} already exists."})
        deployment = self._scheduler.deploy(root.with_group(group, update), group, force=request.flag("force"))
        return reply_created(deployment.receipt(), request, group)

    def change(self, request: Request, name: str) -> Answer:
        group, update = _read_update(request, name)
        root = self._scheduler.root
        if update.get("version") is not None or request.flag("dryRun"):
            raise Refused(422, {"message": "the rehearsal double has neither versions of groups nor dryRun"})
        if (factor := update.get("scaleBy")) is not None:
            apps = (root.apps[app_id] for app_id in root.apps_within(group))
            scaled = ({**app, "instances": math.ceil(app["instances"] * factor)} for app in apps)
            target = root.with_apps({app["id"]: app for app in scaled})
        else:
            target = root.with_group(group, update)
        return reply(self._scheduler.deploy(target, group, force=request.flag("force")).receipt())

    def delete(self, request: Request, name: str) -> Answer:
        group, root = absolute(name), self._scheduler.root
        if group not in root.groups:
            raise unknown_group(group, thrown=True)
        deployment = self._scheduler.deploy(root.without_group(group), parent(group), force=request.flag("force"))
        return reply(deployment.receipt())


def _read_update(request: Request, name: str) -> tuple[str, Json]:
    """Return the id of the group and its update. Raises Refused."""
    update = read(request.body)
    check_group_types(update, "")
    group = absolute(update.get("id") or "", absolute(name))
    refuse_invalid(_violations(group, update, ""), thrown=False)
    return group, update


def _violations(group: str, update: Json, path: str) -> Iterator[Violation]:
    for number, given in enumerate(update.get("apps") or []):
        app = created(absolute(given["id"], group), given, base=group)
        place = f"{path}/apps({number})"
        if group not in ("/", parent(app["id"])):
            yield f"{place}/id", f"Identifier is not child of {group}. Hint: use relative paths."
        yield from ((place + field.rstrip("/"), error) for field, error in validation.of_app(app))
    for number, child in enumerate(update.get("groups") or []):
        yield from _violations(absolute(child.get("id") or "", group), child, f"{path}/groups({number})")
