"""The definitions of Marathon's apps, saved and restored through its API. Apps that equal the backup are not touched.

Definitions contain secrets that the parameters do not know. So results and gates name fields, and show no values.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from graphlib import CycleError, TopologicalSorter
from typing import Any

import pandas as pd

from runbook._util.concurrency import poll
from runbook._util.wording import first, plural
from runbook.cluster.cluster import Cluster
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition, require
from runbook.engine.gates.request import GateRequest
from runbook.errors import (
    ApplyFailed,
    BackupError,
    CheckFailed,
    HostUnreachable,
    SecretError,
    ServiceError,
    StepFailed,
)
from runbook.events import Note, emit_progress
from runbook.hosts.facts import FactUnknown
from runbook.hosts.facts.files import PathStatus, RealPath
from runbook.operations.backup.addresses import MovedAddresses
from runbook.operations.backup.apps import service_ports
from runbook.operations.backup.apps.restore import AppImages, AppPlanner, AppRestore, SavedApp
from runbook.operations.backup.data.directory import AppDirectory
from runbook.operations.backup.data.volumes import StandIn, list_stand_ins, locate_volume, with_stand_ins
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.places.host_paths import mysql_app
from runbook.places.volumes import list_volumes
from runbook.secrets import mask
from runbook.services.marathon.apps.completeness import is_complete, with_known_health
from runbook.services.marathon.apps.deployments import AbsentApp, DeployedApp
from runbook.services.marathon.apps.own_apps import NAMED, check_tasks_last, dependency_runs
from runbook.services.marathon.apps.shared_data import DataWriters
from runbook.services.marathon.apps.steps import require_secret_files
from runbook.services.marathon.client import ELECTING, Json, Marathon
from runbook.services.marathon.definitions import STATE, App, field_values, without_fields
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import dependencies_of, docker_of
from runbook.services.marathon.questions import defined_apps, leader_info, listed_apps, running_deployments
from runbook.steps.api import SILENT
from runbook.store import Backup, BackupWriter

_ELECTION = 60.0
"""Seconds for which the end of a restore waits for a leader of Marathon."""
ENTRY = "apps/apps.json"
"""Has `apps`, each with `definition`, `hosts` of its tasks, and `ran`; `groups`, their dependencies; `registry`, its
address; and from format 2 on `version`, that of Marathon."""


class _OneVersion(Marathon):
    """A client that asks for Marathon's version and settings once, instead of once for each app."""

    def info(self) -> Json:
        return self._info

    @cached_property
    def _info(self) -> Json:
        return super().info()


@dataclass(frozen=True)
class _AppsPlan(RestorePlan):
    restores: Sequence[AppRestore] = ()
    saved: Mapping[str, SavedApp] = field(default_factory=dict)
    imageless: Mapping[str, str] = field(default_factory=dict)  # by app, which image it lacks


class AppDefinitions(RestorablePart):
    """A restore creates and changes apps in the order of their dependencies. Apps that the backup lacks are kept."""

    name = "apps"

    def applies(self) -> bool:
        return bool(self.site.having("marathon"))

    def preview(self) -> str:
        apps = defined_apps(Cluster(self.site))
        return plural(len(apps), "app")

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        """Add every app's definition and hosts to `writer`; list the pods in `writer.uncovered`."""
        with _OneVersion.of(self.site) as marathon:
            apps = with_known_health(
                _fetch_apps_with_tasks(marathon).values(), lambda: _fetch_apps_with_tasks(marathon).values()
            )
            groups, pods = marathon.group_dependencies(), marathon.pods()
            version = marathon.info()["version"]
        saved = {
            app.id: {"definition": without_fields(app.raw, STATE), "hosts": app.hosts, "ran": is_complete(app)}
            for app in map(MarathonApp.of, apps)
        }
        writer.add_json(
            ENTRY, {"apps": saved, "groups": groups, "registry": self.site.registry_address, "version": version}
        )
        writer.uncovered += [f"the pod {pod['id']}" for pod in pods]
        return {"text": plural(len(apps), "app"), "holds": sorted(f"app {name}" for name in saved)}

    @property
    def _mysql_app_id(self) -> str | None:
        """The id of the MySQL app, which only chapter 6 deploys; None if the site has no MySQL image."""
        return mysql_app(self.site)

    def needs(self, backup: Backup) -> list[str]:
        """Return the one entry of the apps. Raises BackupError if a selected app is MySQL, or is not in the backup."""
        saved = backup.json(ENTRY)["apps"]
        if self._mysql_app_id in self.selection.apps:
            hint = "run chapter 6 of the rollout; for its data, restore with --only database"
            raise BackupError(f"{self._mysql_app_id} is MySQL, which a restore does not deploy", hint)
        if missing := [name for name in self.selection.apps if name not in saved]:
            hint = f"its apps are {first(list(saved), NAMED) or 'none'}"
            raise BackupError(f"backup {backup.id} has no app {', '.join(missing)}", hint)
        return [ENTRY]

    def plan(self, backup: Backup) -> RestorePlan:
        """Compare the selected apps with Marathon, and plan to create, update or await each. Changes nothing.

        An app whose image is neither in the registry nor restored by an earlier part (`self.coming`) gets an obstacle;
        if apps were named, that fails a precondition instead. Only apps whose definition is sent get notes.
        """
        content = backup.json(ENTRY)
        moved = MovedAddresses.of(backup, self.site)
        saved = {name: self._build_saved_app(app, content, moved) for name, app in content["apps"].items()}
        stand_ins = [item for item in list_stand_ins(backup).values() if self._is_restored(item)]
        saved = {
            name: replace(app, definition=with_stand_ins(self.site, app.definition, stand_ins))
            for name, app in saved.items()
        }
        chosen = self._select_apps(saved)
        with _OneVersion.of(self.site) as marathon:
            current = _fetch_apps_with_tasks(marathon)
            chosen, notes = _adapt_to_marathon(marathon, chosen, saved.values(), current)
            writers = DataWriters(self.site, [app.definition for app in chosen])
            planner = AppPlanner(self.site, marathon, content.get("version", ""), writers)
            restores = [item for app in chosen if (item := planner.plan(app, current.get(app.id)))]
        images = AppImages(self.site)
        missing_images = {item.app.id: text for item in restores if (text := images.obstacle(item, self.coming))}
        if not self.selection.apps:  # one lost image must not keep all apps away; for named ones it is a precondition
            restores = [replace(item, obstacle=missing_images.get(item.app.id, item.obstacle)) for item in restores]
        notes += [
            note for item in restores if item.sends for note in self._list_app_notes(item, backup, content, moved)
        ]
        if not self.selection.apps and (not_in_backup := sorted(current.keys() - saved.keys() - {self._mysql_app_id})):
            notes.append(f"not in the backup, and left as they are: {first(not_in_backup, NAMED)}")
        rows = tuple(map(_build_difference, restores))
        return _AppsPlan(rows, tuple(_build_gate_requests(restores)), tuple(notes), restores, saved, missing_images)

    def _is_restored(self, stand_in: StandIn) -> bool:
        """Return whether its host has the volume, or gets it in this run. A dead host must not keep all apps away."""
        if stand_in.host not in self.site.names.values():
            return False
        try:
            host = self.hosts.reading(stand_in.host)
            path = host.need(RealPath(locate_volume(host, stand_in.volume)))
            return AppDirectory(stand_in.host, path).item in self.coming or host.value(PathStatus(path)) is not None
        except FactUnknown, HostUnreachable:
            return False

    def _select_apps(self, saved: Mapping[str, SavedApp]) -> list[SavedApp]:
        """Return the selected apps in the order of their restore, without that of MySQL."""
        names = self.selection.apps or saved
        return [
            saved[name]
            for name in _sort_by_dependencies(saved)
            if name in names and saved[name].id != self._mysql_app_id
        ]

    def _build_saved_app(self, app: Mapping[str, Any], content: Mapping[str, Any], moved: MovedAddresses) -> SavedApp:
        """Return an app of the backup with the current host and registry addresses, and all its dependencies."""
        definition = deepcopy(app["definition"])
        for words in definition.get("constraints") or ():
            if words[0] in ("hostname", "@hostname") and len(words) == 3:
                words[2] = _replace_constraint_addresses(words[2], moved)
        registry, _, rest = docker_of(definition).get("image", "").partition("/")
        if rest and any(mark in registry for mark in ".:"):  # otherwise it is a user of Docker Hub
            own = self.site.registry_address if registry == content["registry"] else None
            docker_of(definition)["image"] = f"{own or moved.replace(registry)}/{rest}"
        inherited = (
            name
            for group, names in content["groups"].items()
            if _is_same_or_member(definition["id"], group)
            for name in names
        )
        needs = tuple(sorted({*dependencies_of(definition), *inherited}))
        return SavedApp(definition, tuple(map(moved.replace, app["hosts"])), app["ran"], needs)

    def _list_app_notes(
        self, item: AppRestore, backup: Backup, content: Mapping[str, Any], moved: MovedAddresses
    ) -> Iterator[str]:
        """Yield the plan's notes on one app: old addresses, instances that did not run, unsaved data, and groups."""
        name = item.app.id
        values = field_values(without_fields(item.app.definition, ["constraints", "container.docker.image"]))
        if stale := [path for path, value in values.items() if moved.replace(value) != value]:
            yield Note.warning(
                f"{name}: {first(stale, NAMED)} has a former address of a host: correct it after the restore"
            )
        if not item.app.ran:
            yield f"{name} did not run all its instances when it was saved, and is not waited for"
        if not item.exists:
            data = list(map(str, list_volumes(item.app.definition)))
            if data and name not in backup.manifest.data_apps:
                yield Note.warning(f"the backup does not have the data of {name} in {', '.join(data)}")
            if groups := [group for group in content["groups"] if _is_same_or_member(name, group)]:
                yield f"{name}: the dependencies of {', '.join(groups)} set the order, but are not sent to Marathon"

    def preconditions(self, backup: Backup, plan: RestorePlan) -> Sequence[Precondition]:
        """Return the claims for the apps whose definition is sent: no deployment locks them, and each has its image."""
        assert isinstance(plan, _AppsPlan)
        names = [item.app.id for item in plan.restores if item.sends and not item.obstacle]
        claim = "no deployment locks an app that is restored"
        conditions = [Precondition(claim, partial(self._check_no_deployment, names), patience=20.0)] if names else []
        return conditions + [
            Precondition(f"{name} has its image", partial(CheckOutcome, False, plan.imageless[name]), patience=0)
            for name in names
            if name in plan.imageless
        ]

    def _check_no_deployment(self, names: Sequence[str]) -> CheckOutcome:
        """Check that no deployment locks these apps: Marathon would refuse a change, and a bad release never ends."""
        deployments = running_deployments(Cluster(self.site))
        locks = [f"{item['id']} locks {name}" for item in deployments for name in item["affectedApps"] if name in names]
        hint = (
            "wait until the deployment ends, or cancel it in Marathon: DELETE /v2/deployments/ID?force=true; "
            "or restore the rest: --without apps, and other apps with --apps"
        )
        return CheckOutcome(not locks, first(locks, NAMED) or "none is being deployed", hint=hint)

    def restore(self, backup: Backup, plan: RestorePlan) -> dict[str, str]:
        """Restore the planned apps in Marathon, and return the reason for each that failed.

        An app that fails, or cannot be created, stops those that depend on it; the others continue.
        """
        assert isinstance(plan, _AppsPlan)
        failures = dict(plan.imageless)
        absent = [item.app.id for item in plan.restores if item.obstacle and not item.exists]
        absent = [name for name in absent if name not in failures]
        feasible = [item for item in plan.restores if not item.obstacle and item.app.id not in failures]
        images, planned = AppImages(self.site), [item.app.definition for item in plan.restores]
        with _OneVersion.of(self.site) as marathon:
            planner = AppPlanner(self.site, marathon, backup.json(ENTRY).get("version", ""))
            for done, item in enumerate(feasible):
                emit_progress("restore apps", host="marathon", done=done, total=len(feasible))
                if failed_dependencies := [
                    name
                    for name in (*absent, *failures)
                    if any(_is_same_or_member(name, need) for need in item.app.needs)
                ]:
                    failures[item.app.id] = f"not changed, because it depends on {', '.join(failed_dependencies)}"
                    continue
                try:
                    writers = DataWriters(self.site, planned)  # read again for each app
                    self._restore_app(replace(planner, writers=writers), images, item, plan.saved)
                except SILENT:
                    raise
                except (ApplyFailed, CheckFailed, SecretError, ServiceError, StepFailed) as error:
                    failures[item.app.id] = mask("; ".join(filter(None, [error.message, error.hint])))
        return {f"app {name}": reason for name, reason in failures.items()}

    def check_working(self, backup: Backup, restored: Collection[str]) -> None:
        """Watch the tasks of the restored apps, and of the selected ones that have just lost one."""
        saved = backup.json(ENTRY)["apps"]
        names = {name for name in self.selection.apps or saved if saved[name]["ran"]} - {self._mysql_app_id}
        poll(self._has_leader, seconds=_ELECTION)
        listed = [app for app in listed_apps(Cluster(self.site)) if app["id"] in names]
        changed = [{"id": name} for name in names if f"app {name}" in restored]  # one may have been deleted since
        check_tasks_last(self.site, changed, listed)

    def _has_leader(self) -> bool:
        """Return False while Marathon elects a leader. Raises ServiceError for any other trouble."""
        try:
            leader_info(Cluster(self.site))
        except ELECTING:
            return False
        return True

    def _restore_app(
        self, planner: AppPlanner, images: AppImages, item: AppRestore, saved: Mapping[str, SavedApp]
    ) -> None:
        """Send an app's saved definition to Marathon, and wait for its instances, as far as `item` plans that.

        The app is deleted first if the plan says so. Raises StepFailed if it has changed since the plan.
        """
        marathon = planner.marathon
        app = item.app
        step = DeployedApp(self.site, app.definition)
        step.prepare(marathon)
        if item.sends:
            _require_dependencies(marathon, app, saved)
        images.require(item)
        replanned = planner.plan(app, marathon.find(app.id))  # the earlier apps may have taken minutes
        if replanned is None:
            return
        if replanned.sends and replanned != item:
            raise StepFailed("not changed, because its definition or its tasks changed since the plan")
        if replanned.starts:
            require(require_secret_files(self.site, app.definition))
        if replanned.deletes:
            deletion = AbsentApp(self.site, app.id)
            deletion.verify(marathon, None, deletion.apply(marathon, deletion.foreseen()))
        try:
            applied = step.apply(marathon, Change(replanned.summary)) if replanned.sends else None
        except (ServiceError, StepFailed) as error:
            if replanned.deletes:
                error.message = f"{app.id} is deleted, and its creation failed: {error.message}"
            raise
        if app.ran:
            step.verify(marathon, None, applied)


def _fetch_apps_with_tasks(marathon: Marathon) -> dict[str, App]:
    """Return all apps by id, each with its tasks, from two requests."""
    tasks = defaultdict(list)
    for task in marathon.tasks():
        tasks[task["appId"]].append(task)
    return {app["id"]: {**app, "tasks": tasks[app["id"]]} for app in marathon.apps()}


def _adapt_to_marathon(
    marathon: Marathon, apps: Sequence[SavedApp], saved: Iterable[SavedApp], current: Mapping[str, App]
) -> tuple[list[SavedApp], list[str]]:
    """Return the apps without the dependencies and service ports that Marathon would refuse now, and a note on each."""
    adapted, notes = [], []
    holders = service_ports.holders(current.values())
    reserved = {*holders, *service_ports.holders(app.definition for app in saved)}
    for app in apps:
        existing = current.get(app.id)
        if withheld := marathon.withheld_dependencies(app.definition, existing):
            notes.append(
                f"{app.id}: the dependency on {', '.join(withheld)} sets the order, but is not sent: this version of "
                "Marathon refuses one outside the app's group"
            )
        ports = service_ports.successors(app.definition, existing, holders, reserved)
        notes += (
            Note.warning(f"{app.id} gets the service port {new}: {holders[old]} now uses its port {old}")
            for old, new in ports.items()
        )
        definition = service_ports.replaced(marathon.sendable(app.definition, existing), ports)
        adapted.append(replace(app, definition=definition))
    return adapted, notes


def _build_difference(restore: AppRestore) -> Difference:
    return Difference(
        "marathon",
        f"app {restore.app.id}",
        restore.summary,
        overwrites=restore.sends and restore.exists,
        waits=not restore.sends,
        obstacle=restore.obstacle,
        values=restore.values,
        machines=restore.machines,
    )


def _require_dependencies(marathon: Marathon, app: SavedApp, saved: Mapping[str, SavedApp]) -> None:
    """Raise CheckFailed unless the apps and groups that `app` depends on run, as far as they ran at the backup."""
    for need in app.needs:
        members = [other for name, other in saved.items() if _is_same_or_member(name, need)]
        if members and all(other.ran for other in members):  # what did not run then is not needed now
            require([Precondition(f"{need} runs before {app.id}", partial(dependency_runs, marathon, need))])


def _is_same_or_member(app: str, app_or_group: str) -> bool:
    return f"{app}/".startswith(f"{app_or_group.rstrip('/')}/")


def _sort_by_dependencies(apps: Mapping[str, SavedApp]) -> list[str]:
    """Return the app ids, each after its dependencies. Raises BackupError for a cycle, which Marathon refuses too."""
    needed = {
        name: [other for need in app.needs for other in apps if other != name and _is_same_or_member(other, need)]
        for name, app in apps.items()
    }
    try:
        return list(TopologicalSorter(needed).static_order())
    except CycleError as error:
        raise BackupError(f"apps depend on each other: {' -> '.join(error.args[1])}", "use another backup") from error


def _replace_constraint_addresses(value: str, moved: MovedAddresses) -> str:
    """Return a constraint's value with the new addresses, also where a LIKE pattern escapes their dots."""
    escaped = {old.replace(".", "\\."): new.replace(".", "\\.") for old, new in moved.new.items()}
    return MovedAddresses({**escaped, **moved.new}).replace(value)


def _build_gate_requests(restores: Sequence[AppRestore]) -> Iterator[GateRequest]:
    """Yield one request for each gate, with every task that may end."""
    for gate in sorted({gate for item in restores for gate in item.gates}):
        concerned = [item for item in restores if gate in item.gates]
        table = pd.DataFrame(
            [row for item in concerned for row in item.rows], columns=["app", "task", "host", "change"]
        )
        yield GateRequest(gate, f"restore {first([item.app.id for item in concerned], NAMED)}", table)
