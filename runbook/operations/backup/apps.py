"""The definitions of Marathon's apps, saved and restored through its API. Apps that equal the backup are not touched.

Definitions contain secrets that the parameters do not know. So results and gates name fields, and show no values.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import partial
from graphlib import CycleError, TopologicalSorter
from typing import Any

import pandas as pd

from runbook.errors import ApplyFailed, BackupError, CheckFailed, ServiceError, StepFailed
from runbook.operations.backup import service_ports
from runbook.operations.backup.addresses import MovedAddresses
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.remote.checks import Precondition, require
from runbook.remote.gate_request import GateRequest
from runbook.remote.step import Change
from runbook.services.common.host_data import data_volumes, host_data
from runbook.services.marathon.app_data import MOVE_DATA, AppTransition
from runbook.services.marathon.apps import (
    STATE,
    App,
    app_id,
    dependencies_of,
    differences,
    docker_of,
    field_values,
    hosts_of,
    tied_to,
    update_of,
    without_fields,
)
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.completeness import is_complete, with_known_health
from runbook.services.marathon.deployments import CHANGE, DeployedApp, only_scales
from runbook.services.marathon.own_apps import NAMED, dependency_runs
from runbook.services.marathon.validity import refusals
from runbook.steps.api import SILENT
from runbook.store import Backup, BackupWriter
from runbook.wording import first, plural

ENTRY = "apps/apps.json"
"""Has `apps`, each with `definition`, `hosts` of its tasks, and `ran`; `groups`, their dependencies; `registry`."""


@dataclass(frozen=True)
class _SavedApp:
    """An app of a backup, with the addresses of today. `ran`: all its instances ran. `needs`: apps and groups."""

    definition: App
    hosts: tuple[str, ...]
    ran: bool
    needs: tuple[str, ...]

    @property
    def id(self) -> str:
        return str(self.definition["id"])


@dataclass(frozen=True)
class _AppRestore:
    """What is done to one app. Without `sends` it is only awaited. `rows`: what its `gate` shows.

    `refusal`: why Marathon would not accept it.
    """

    app: _SavedApp
    summary: str
    sends: bool = True
    exists: bool = True
    gate: str | None = None
    rows: tuple[tuple[str, str, str, str], ...] = ()
    refusal: str = ""


@dataclass(frozen=True)
class _AppsPlan(RestorePlan):
    restores: Sequence[_AppRestore] = ()
    saved: Mapping[str, _SavedApp] = field(default_factory=dict)


class AppDefinitions(RestorablePart):
    """A restore creates and changes apps in the order of their dependencies, and deletes none."""

    name = "apps"

    def applies(self) -> bool:
        return bool(self.site.having("marathon"))

    def preview(self) -> str:
        with Marathon.of(self.site) as marathon:
            apps = marathon.apps()
        return "; not covered: ".join([plural(len(apps), "app"), *self._uncovered_data(apps)])

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        with Marathon.of(self.site) as marathon:
            apps = with_known_health(_with_tasks(marathon).values(), lambda: _with_tasks(marathon).values())
            groups, pods = marathon.group_dependencies(), marathon.pods()
        saved = {
            app["id"]: {"definition": without_fields(app, STATE), "hosts": hosts_of(app), "ran": is_complete(app)}
            for app in apps
        }
        writer.add_json(ENTRY, {"apps": saved, "groups": groups, "registry": self.site.registry_address})
        writer.uncovered += [*self._uncovered_data(list(apps)), *(f"the pod {pod['id']}" for pod in pods)]
        return {"text": plural(len(apps), "app")}

    def _uncovered_data(self, apps: Sequence[App]) -> list[str]:
        covered = {*self.selection.data, self._mysql}
        return [
            f"the data of {app['id']} in {', '.join(data)}"
            for app in apps
            if (data := host_data(app)) and app["id"] not in covered
        ]

    @property
    def _mysql(self) -> str | None:
        """The id of the app that chapter 6 deploys, with the files and checks that it needs."""
        return app_id(self.site.mysql.app) if self.site.mysql.image in self.site.images else None

    def needs(self, backup: Backup) -> list[str]:
        saved = backup.json(ENTRY)["apps"]
        if self._mysql in self.selection.apps:
            hint = "run chapter 6 of the rollout; for its data, restore with --only database"
            raise BackupError(f"{self._mysql} is MySQL, which a restore does not deploy", hint)
        if missing := [name for name in self.selection.apps if name not in saved]:
            hint = f"its apps are {first(list(saved), NAMED) or 'none'}"
            raise BackupError(f"backup {backup.id} has no app {', '.join(missing)}", hint)
        return [ENTRY]

    def plan(self, backup: Backup) -> RestorePlan:
        content, moved = backup.json(ENTRY), MovedAddresses.of(backup, self.site)
        saved = {name: self._saved(app, content, moved) for name, app in content["apps"].items()}
        chosen = [saved[name] for name in _in_order(saved) if name in (self.selection.apps or saved)]
        chosen = [app for app in chosen if app.id != self._mysql]
        with Marathon.of(self.site) as marathon:
            current = _with_tasks(marathon)
            chosen, notes = _adapted(marathon, chosen, saved.values(), current)
            restores = [item for app in chosen if (item := self._restore_of(marathon, app, current.get(app.id)))]
        notes += [note for item in restores if item.sends for note in self._notes(item, backup, content, moved)]
        if not self.selection.apps and (others := sorted(current.keys() - saved.keys() - {self._mysql})):
            notes.append(f"not in the backup, and left as they are: {first(others, NAMED)}")
        rows = (
            Difference(
                "marathon",
                f"app {item.app.id}",
                item.summary,
                overwrites=item.sends and item.exists,
                waits=not item.sends,
            )
            for item in restores
        )
        return _AppsPlan(tuple(rows), tuple(_requests(restores)), tuple(notes), restores, saved)

    def _saved(self, app: Mapping[str, Any], content: Mapping[str, Any], moved: MovedAddresses) -> _SavedApp:
        definition = deepcopy(app["definition"])
        for words in definition.get("constraints") or ():
            if words[0] in ("hostname", "@hostname") and len(words) == 3:
                words[2] = _moved_pattern(words[2], moved)
        registry, _, rest = docker_of(definition).get("image", "").partition("/")
        if rest and any(mark in registry for mark in ".:"):  # otherwise it is a user of Docker Hub
            own = self.site.registry_address if registry == content["registry"] else None
            docker_of(definition)["image"] = f"{own or moved.replace(registry)}/{rest}"
        inherited = (
            name for group, names in content["groups"].items() if _is_in(definition["id"], group) for name in names
        )
        needs = tuple(sorted({*dependencies_of(definition), *inherited}))
        return _SavedApp(definition, tuple(map(moved.replace, app["hosts"])), app["ran"], needs)

    def _restore_of(self, marathon: Marathon, app: _SavedApp, current: App | None) -> _AppRestore | None:
        """Return what the restore of an app would do; None if it is as in the backup. Raises AppInvalid."""
        if current is None:
            return _refused(marathon, app, None) or self._creation(app)
        current = marathon.with_task_definitions(current)
        desired = without_fields(app.definition, marathon.dropped_fields(app.definition))
        if not (differing := differences(desired, current)):
            waits = app.ran and (current["deployments"] or not is_complete(current))
            return _AppRestore(app, "wait until its instances run", sends=False) if waits else None
        update_of(desired, differing)
        if not only_scales(differing) and (refused := _refused(marathon, app, current)):
            return refused
        transition = replace(AppTransition.between(current, desired), restarts=not only_scales(differing))
        summary = f"change {first([item.field for item in differing], NAMED)}; {transition.cost}"
        gate = transition.gate or (CHANGE if transition.ending else None)
        consequence = f"{summary}; {transition.describe(self.site.names)}" if transition.gate else summary
        if not transition.restarts and transition.ending < len(current["tasks"]):
            consequence += "; Marathon chooses among these"
        rows = tuple((app.id, task, host, consequence) for task, host, *_ in transition.rows(self.site.names))
        return _AppRestore(app, summary, gate=gate, rows=rows if gate else ())

    def _creation(self, app: _SavedApp) -> _AppRestore:
        transition = AppTransition.creating(app.definition)
        summary = f"create; {transition.cost}"
        volumes, target = data_volumes(app.definition), tied_to(app.definition)
        stays = set(app.hosts) <= {target} and all(volume.is_per_host for volume in volumes)
        if not (transition.gate or (volumes and transition.starts and not stays)):
            return _AppRestore(app, summary, exists=False)
        hosts = ", ".join(self.site.names.get(host, host) for host in app.hosts) or "a host that is not known"
        consequence = f"{summary}; {transition.describe(self.site.names)}; it may start without its data on {hosts}"
        return _AppRestore(app, summary, exists=False, gate=MOVE_DATA, rows=((app.id, "", "", consequence),))

    def _notes(
        self, item: _AppRestore, backup: Backup, content: Mapping[str, Any], moved: MovedAddresses
    ) -> Iterator[str]:
        name = item.app.id
        values = field_values(without_fields(item.app.definition, ["constraints", "container.docker.image"]))
        if stale := [path for path, value in values.items() if moved.replace(value) != value]:
            yield f"{name}: {first(stale, NAMED)} has a former address of a host: correct it after the restore"
        if not item.app.ran:
            yield f"{name} did not run all its instances when it was saved, and is not waited for"
        if not item.exists:
            for text in backup.manifest.uncovered:
                if text.startswith(f"the data of {name} in "):
                    yield f"the backup does not have {text}"
            if groups := [group for group in content["groups"] if _is_in(name, group)]:
                yield f"{name}: the dependencies of {', '.join(groups)} set the order, but are not sent to Marathon"

    def restore(self, backup: Backup, plan: RestorePlan) -> None:
        """An app that fails stops those that depend on it; the others continue. Raises StepFailed at the end."""
        assert isinstance(plan, _AppsPlan)
        failures: dict[str, str] = {}
        with Marathon.of(self.site) as marathon:
            for item in plan.restores:
                if stopped := [name for name in failures if any(_is_in(name, need) for need in item.app.needs)]:
                    failures[item.app.id] = f"not changed, because it depends on {', '.join(stopped)}"
                    continue
                try:
                    self._restore_app(marathon, item, plan.saved)
                except SILENT:
                    raise
                except (ApplyFailed, CheckFailed, ServiceError, StepFailed) as error:
                    failures[item.app.id] = error.message
        if failures:
            lines = "\n".join(f"{name}: {text}" for name, text in failures.items())
            raise StepFailed(lines, "fix the causes and restore again; apps that are restored are left alone")

    def _restore_app(self, marathon: Marathon, item: _AppRestore, saved: Mapping[str, _SavedApp]) -> None:
        if item.refusal:
            raise StepFailed(f"not changed, because this Marathon would refuse it: {item.refusal}")
        app, step = item.app, DeployedApp(self.site, item.app.definition)
        step.prepare(marathon)
        for need in app.needs if item.sends else ():
            members = [other for name, other in saved.items() if _is_in(name, need)]
            if members and all(other.ran for other in members):  # what did not run then is not needed now
                require([Precondition(f"{need} runs before {app.id}", partial(dependency_runs, marathon, need))])
        now = self._restore_of(marathon, app, marathon.find(app.id))  # the earlier apps may have taken minutes
        if now is None:
            return
        if now.sends and now != item:
            raise StepFailed("not changed, because its definition or its tasks changed since the plan")
        applied = step.apply(marathon, Change(now.summary)) if now.sends else None
        if app.ran:
            step.verify(marathon, None, applied)


def _with_tasks(marathon: Marathon) -> dict[str, App]:
    """Return all apps by id, each with its tasks, from two requests."""
    tasks = defaultdict(list)
    for task in marathon.tasks():
        tasks[task["appId"]].append(task)
    return {app["id"]: {**app, "tasks": tasks[app["id"]]} for app in marathon.apps()}


def _refused(marathon: Marathon, app: _SavedApp, current: App | None) -> _AppRestore | None:
    """Return the restore that fails, without a request, if Marathon would refuse the app; otherwise None."""
    reasons = "; ".join(refusals(app.definition, current, marathon.info(), list))
    return _AppRestore(app, f"will fail: {reasons}", exists=False, refusal=reasons) if reasons else None


def _adapted(
    marathon: Marathon, apps: Sequence[_SavedApp], saved: Iterable[_SavedApp], current: Mapping[str, App]
) -> tuple[list[_SavedApp], list[str]]:
    """Return the apps without what Marathon would refuse now, and a note for each such deviation from the backup."""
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
        notes += (f"{app.id} gets the service port {new}: {holders[old]} has its {old}" for old, new in ports.items())
        definition = service_ports.replaced(marathon.sendable(app.definition, existing), ports)
        adapted.append(replace(app, definition=definition))
    return adapted, notes


def _is_in(app: str, app_or_group: str) -> bool:
    return f"{app}/".startswith(f"{app_or_group.rstrip('/')}/")


def _in_order(apps: Mapping[str, _SavedApp]) -> list[str]:
    """Return the ids, each after those that it needs. Raises BackupError for a cycle, which Marathon refuses too."""
    needed = {
        name: [other for need in app.needs for other in apps if other != name and _is_in(other, need)]
        for name, app in apps.items()
    }
    try:
        return list(TopologicalSorter(needed).static_order())
    except CycleError as error:
        raise BackupError(f"apps depend on each other: {' -> '.join(error.args[1])}", "use another backup") from error


def _moved_pattern(value: str, moved: MovedAddresses) -> str:
    """Return the value of a constraint with the new addresses. That of LIKE is a regular expression."""
    escaped = {old.replace(".", "\\."): new.replace(".", "\\.") for old, new in moved.new.items()}
    return MovedAddresses({**escaped, **moved.new}).replace(value)


def _requests(restores: Sequence[_AppRestore]) -> Iterator[GateRequest]:
    """Yield one request for each gate, with every task that may end."""
    for gate in sorted({item.gate for item in restores if item.gate}):
        concerned = [item for item in restores if item.gate == gate]
        table = pd.DataFrame(
            [row for item in concerned for row in item.rows], columns=["app", "task", "host", "change"]
        )
        yield GateRequest(gate, f"restore {first([item.app.id for item in concerned], NAMED)}", table)
