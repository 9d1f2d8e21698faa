"""Plan, apply and verify the operator's own apps, in the order of their dependencies.

One listing shows which apps differ. Only those are read again, just before they are changed. Each app is a deployment
of its own, so that its gate, its result and its failure concern that app alone.
"""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from runbook._util.wording import first, plural
from runbook.cluster.causes import ExaminedCluster
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition, check
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from runbook.engine.targets import NamedHosts
from runbook.errors import (
    RUN_AGAIN,
    ApplyFailed,
    CheckFailed,
    ErrorParts,
    GateRefused,
    RunbookError,
    ServiceError,
    StepFailed,
)
from runbook.secrets import reveal
from runbook.services.marathon.apps.completeness import (
    app_state,
    is_complete,
    is_rolled_out,
    task_counts,
    with_known_health,
)
from runbook.services.marathon.apps.data import MOVE_DATA, AppTransition
from runbook.services.marathon.apps.deployments import DeployedApp, only_scales
from runbook.services.marathon.apps.diagnose import explain_app, summarize
from runbook.services.marathon.apps.fit import slaves_of
from runbook.services.marathon.apps.listing import AppListing
from runbook.services.marathon.apps.mounted import find_former_files
from runbook.services.marathon.apps.next_start import require_image_at_start
from runbook.services.marathon.apps.replacing import record_start, with_deployments
from runbook.services.marathon.apps.room import Room
from runbook.services.marathon.apps.shared_data import DataWriters
from runbook.services.marathon.apps.staying_up import describe_death, find_dying_apps
from runbook.services.marathon.apps.steps import list_outdated_tasks, remove_unused_secrets, write_secret_files
from runbook.services.marathon.apps.validity import require_free_id
from runbook.services.marathon.apps.watch import list_unproven, watch_apps
from runbook.services.marathon.client import AppChange, Marathon
from runbook.services.marathon.definitions import TASKS, App, AppDifference, app_of
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.tables import apps_table
from runbook.site import Site
from runbook.site.secret_files import FIELD, list_secret_files
from runbook.steps import api

NAMED = 20
"""Maximum number of apps that a line names."""
_OF_ONE_APP = (ApplyFailed, CheckFailed, GateRefused, ServiceError, StepFailed)
"""Errors after which other apps continue. A lost lock, or a journal that cannot be written, ends all."""


@dataclass(frozen=True)
class OwnApp(DeployedApp):
    """An app of the operator. It is changed only while its dependencies run, and the summary names the cost.

    With `room`, the summary also states whether the new tasks fit. Each plan then takes from that room.
    With `listing`, a plan refuses an id that clashes with those of the listed apps.
    `alone`: no other step of the run deploys its dependencies or provides its image.
    `outdated`: the ids of the tasks that started before their secret files were written, or still read a mounted
    file that has been replaced. They are a difference. `newer` names those files.
    `lost`: the replaced files to which those tasks have written. Only they have that version.
    """

    gated: bool = field(default=True, kw_only=True)
    room: Room | None = field(default=None, kw_only=True)
    listing: AppListing | None = field(default=None, kw_only=True, compare=False)
    alone: bool = field(default=False, kw_only=True)
    outdated: frozenset[str] = field(default=frozenset(), kw_only=True)
    newer: str = field(default="their secrets", kw_only=True)
    lost: Sequence[str] = field(default=(), kw_only=True)

    @property
    def dependencies(self) -> list[str]:
        """The ids of the apps that must run first, also by a dependency of the app's group."""
        key = self.name[1:]
        return [app_id(name) for name in (*self.site.app_needs(key), *self.site.undeclared_dependencies(key))]

    def read(self, client: Marathon) -> tuple[App | None, list[AppDifference]]:
        current, differences = super().read(client)
        if current is not None and self._needs_restart(current, differences):
            current = with_deployments(client, current)
            differences = [*differences, AppDifference(TASKS, f"older than {self.newer}", "up to date")]
        return current, differences

    def _needs_restart(self, current: App, differences: Sequence[AppDifference]) -> bool:
        """Return whether an `outdated` task would outlive the removal of these differences."""
        has_outdated = any(task["id"] in self.outdated for task in current["tasks"])
        return has_outdated and only_scales(differences) and self.app.get("instances") != 0

    def transition(self, current: App) -> AppTransition:
        transition = super().transition(current)
        return replace(transition, restarts=transition.restarts or self._needs_restart(current, ()))

    def request(self, client: Marathon) -> AppChange:
        """Create or update the app. If that replaces no `outdated` task, wait for it, and restart the app."""
        current, differences = client.compare(self.app)
        if current is None or not self._needs_restart(current, differences):
            return super().request(client)
        if differences:
            self.verify(client, None, record_start(super().request(client)))
        return client.restart(self.name, force=self._may_force(client))

    def plan(self, state: tuple[App | None, list[AppDifference]]) -> Change | None:
        """Return the change with its cost in the summary, or None. Count its new tasks as used in `room`."""
        change, (current, differences) = super().plan(state), state
        if change is None:
            return None
        transition = AppTransition.creating(self.app) if current is None else self.transition(current)
        transition = replace(transition, restarts=not only_scales(differences))
        parts = [change.summary, transition.cost]
        if self.room is not None and transition.desired is not None and transition.starts:
            fit = self.room.take(transition.desired, current, restarts=transition.restarts)
            parts.append(str(fit))
            change = replace(change, review=replace(change.review, lacks_room=bool(fit.lacks)))
        if self.lost:
            change = change.with_gate(MOVE_DATA, f"what it has written to the former {first(self.lost, 5)} is lost")
        return replace(change, summary="; ".join(parts))

    def validate(self, state: tuple[App | None, list[AppDifference]]) -> None:
        """Raise if the update is impossible, the id clashes, or a dependency that no chapter deploys is missing."""
        super().validate(state)
        if self.listing is not None and state[0] is None:
            require_free_id(self.name, self.listing.by_id())
        deployed = {app_id(key) for key in self.site.declared_apps}
        if self.site.mysql.image in self.site.images:
            deployed.add(app_id(self.site.mysql.app))
        for name in (name for name in self.dependencies if self.alone or name not in deployed):
            with Marathon.of(self.site) as marathon:
                outcome = dependency_runs(marathon, name)
            if outcome.final or (self.alone and not outcome.holds):
                raise StepFailed(f"{self.name} cannot start: {outcome.text}", outcome.hint)

    def preconditions(self, client: Marathon, change: Change) -> Sequence[Precondition]:
        """Return a wait for each dependency to be rolled out, followed by the base class's check of the app's data."""
        probes = ((name, partial(dependency_runs, client, name)) for name in self.dependencies)
        waits = (Precondition(f"{name} runs before {self.name}", probe) for name, probe in probes)
        app = MarathonApp.of(self.app)
        is_new = self.alone and app.instances and client.find(self.name) is None
        image = require_image_at_start(self.site, app) if is_new else ()
        return *waits, *image, *super().preconditions(client, change)


def dependency_runs(marathon: Marathon, name: str) -> CheckOutcome:
    """Check that an app, or each app of a group, is rolled out. Raises ServiceError."""
    app = marathon.find(name)
    apps = [app] if app else [member for member in marathon.apps_with_tasks() if member["id"].startswith(f"{name}/")]
    if not apps:
        hint = "deploy that app first, add it to the parameters, or remove the dependency"
        return CheckOutcome(False, f"Marathon has no app or group {name}", hint=hint, final=True)
    if waiting := [member for member in apps if not is_rolled_out(member)]:
        return CheckOutcome(
            False, _describe_counts(waiting), hint=f"find out why {name} does not run, then repeat this command"
        )
    return CheckOutcome(True, _describe_counts(apps))


class AppRollout:
    """One run over the apps with these keys, which are in the order of their dependencies.

    Creating it raises SecretError if a secret of an app cannot be resolved, before any app is changed.
    `hosts`: all hosts of the site, in the mode of the run. `alone`: see `OwnApp`.
    """

    def __init__(self, hosts: Hosts, keys: Sequence[str], listing: AppListing, *, alone: bool = False) -> None:
        site = hosts.site
        self._hosts, self._site, self._mode, self._listing = hosts, site, hosts.mode, listing
        room = Room(lambda: slaves_of(site)) if hosts.mode is Mode.PLAN else None
        self._steps = [OwnApp(site, app_of(site, key), room=room, listing=listing, alone=alone) for key in keys]
        reveal([site.apps[key].get(FIELD) for key in keys])
        self._results: list[StepResult] = []
        self._writers = DataWriters.of_rollout(site, listing)
        self._errors: dict[str, RunbookError] = {}
        self._deployed: list[App] = []
        self._unchanged: list[App] = []  # in an apply, as they were listed
        self._stopped: set[str] = set()  # the apps that failed or were refused, and those that depend on them

    def execute(self, name: str) -> ApplyResult:
        """Plan, apply or verify each app, and return the recorded results under `name`.

        Verify mode also checks that the apps run. An apply raises CheckFailed if new tasks end after their start.
        An app that fails, or whose gate is refused, stops those that depend on it; the others continue. Afterwards
        ApplyFailed is raised, or GateRefused if only gates were refused. In apply mode, ServiceError is raised at once
        if Marathon does not answer.
        """
        for step in self._steps:
            self._run_or_skip(step)
        result = ApplyResult(name, self._mode, tuple(self._results))
        compared = result.having(Status.OK, Status.WOULD_CHANGE)
        if self._mode is Mode.VERIFY and any(item.host == OwnApp.service for item in compared):
            self._check_instances()
        if self._errors:
            raise self._combine_errors(result)
        check_tasks_last(self._site, self._deployed, self._unchanged)
        return result

    def _run_or_skip(self, step: OwnApp) -> None:
        """Run an app's steps, or skip it if a dependency has stopped, and add the recorded results to `_results`.

        A failed app is added to `_errors`, and a failed or skipped one to `_stopped`.
        """
        if stopped := sorted(self._stopped.intersection(step.dependencies)):
            self._stopped.add(step.name)
            reason = f"it depends on {', '.join(stopped)}, whose change was not made or failed"
            self._results.append(StepResult(step.service, step.label, Status.SKIPPED, reason).record())
            return
        try:
            self._run_with_secret_files(step)
        except _OF_ONE_APP as error:
            if isinstance(error, api.SILENT):
                raise
            self._errors[step.name] = error
            self._stopped.add(step.name)
            if isinstance(recorded := getattr(error, "result", None), ApplyResult):
                self._results += recorded
            else:  # `api.run` has recorded it
                self._results.append(StepResult(step.service, step.label, Status.FAILED, str(error)))

    def _run_with_secret_files(self, step: OwnApp) -> None:
        """Write an app's secret files, run its step, and remove the files that it no longer needs."""
        written = write_secret_files(self._hosts, step.name[1:])
        self._results += written
        current = None
        with suppress(ServiceError):  # the step waits for an election, or records the error
            current = self._listing.by_id().get(step.name)
        if current and list_secret_files(step.app):
            step = replace(step, outdated=list_outdated_tasks(self._hosts, current, written))
        if current:
            step = self._with_former_files(step, current)
        result = self._run_step(step)
        self._results += result
        has_files = list_secret_files(step.app) or (current and list_secret_files(current))
        if has_files and not (result.failed or result.having(Status.SKIPPED)):
            self._results += remove_unused_secrets(self._hosts, step.name, step.app)

    def _with_former_files(self, step: OwnApp, current: App) -> OwnApp:
        """Return the step with the tasks that read a replaced file. Record a check if a host cannot tell."""
        former = find_former_files(self._hosts, current)
        if former.unknown:
            outcome = CheckOutcome.not_evaluated(first(former.unknown, 3))
            check(f"{step.name} reads the present version of its mounted files", lambda: outcome, mode=self._mode)
        if not former.tasks:
            return step
        return replace(step, outdated=step.outdated | former.tasks, newer="a file that they mount", lost=former.written)

    def _run_step(self, step: OwnApp) -> ApplyResult:
        """Apply the step if the mode is apply and the app needs work; otherwise only compare with the listing."""
        if self._mode is Mode.APPLY and not NamedHosts.in_force():  # which skips the step
            if self._needs_work(step):
                self._deployed.append(step.app)
                return step.run(self._mode, self._hosts.approval)
            self._unchanged.append(self._listing.by_id()[step.name])
        step = replace(step, writers=self._writers)
        # An apply that has nothing to change or to wait for records what `verify` would.
        return api.run(step, self._listing, Mode.PLAN if self._mode is Mode.PLAN else Mode.VERIFY, self._hosts.approval)

    def _needs_work(self, step: OwnApp) -> bool:
        """Return whether the app is missing, differs, is not rolled out, or cannot be read."""
        try:
            current, differences = self._listing.compare(step.app)
        except ServiceError:
            return True  # the step waits for an election, or records the error
        return current is None or bool(differences or step.outdated) or not is_rolled_out(current)

    def _check_instances(self) -> None:
        """Record the check that the existing own apps run all their instances. A missing app is drift already."""
        unused_first_reading = [self._select_own_apps(self._listing)]

        def read() -> list[App]:
            with AppListing.of(self._site) as listing:
                return self._select_own_apps(listing)

        def probe() -> CheckOutcome:
            return judge_running(
                self._site, with_known_health(unused_first_reading.pop(), read) if unused_first_reading else read()
            )

        if unused_first_reading[0]:
            check("the own apps in Marathon run all their instances", probe, mode=self._mode, interval=2.0)

    def _select_own_apps(self, listing: AppListing) -> list[App]:
        listed = listing.by_id()
        return [listed[step.name] for step in self._steps if step.name in listed]

    def _combine_errors(self, result: ApplyResult) -> ApplyFailed | GateRefused:
        """Return one error that lists `_errors` and the skipped apps: GateRefused if all are that, else ApplyFailed."""
        errors = list(self._errors.values())
        lines = [f"{name} ({self._site.app_origin(name[1:])}): {error}" for name, error in self._errors.items()]
        parts = ErrorParts(
            recorded=tuple(lines),
            state=tuple(pair for error in errors for pair in error.parts.state),
            logs=tuple(pair for error in errors for pair in error.parts.logs),
            gate=next((error.parts.gate for error in errors if error.parts.gate), ""),
            is_way_on=all(error.parts.is_way_on for error in errors),
        )
        if dependent := sorted(self._stopped - self._errors.keys()):
            lines.append(f"not changed, because they depend on the apps above: {first(dependent, NAMED)}")
        kind = GateRefused if all(isinstance(error, GateRefused) for error in errors) else ApplyFailed
        combined = kind("\n".join(lines), RUN_AGAIN, result=result)
        combined.parts = parts
        return combined


def check_tasks_last(site: Site, changed: Iterable[App], unchanged: Collection[App] = ()) -> None:
    """Watch the tasks of the `changed` apps together for `marathon.watch_seconds`, and record the check.

    Of the `unchanged` ones, listed with their tasks, it adds those that have just lost one: they may run only between
    two deaths. Raises CheckFailed, ServiceError.
    """
    names = {app_id(app["id"]) for app in changed if app.get("instances") != 0} | list_unproven(site, unchanged)
    if names:
        with Marathon.of(site) as marathon:
            check("the new tasks keep running", lambda: watch_apps(site, marathon, names))


def judge_running(site: Site, apps: Sequence[App]) -> CheckOutcome:
    """Check that each app stays up, and is rolled out but for a restart of outdated tasks. Raises ServiceError."""
    with ExaminedCluster(site) as cluster:
        dying = find_dying_apps(cluster, [app for app in apps if is_rolled_out(app)])
    if incomplete := [app for app in apps if not (is_rolled_out(app) or _is_only_drift(app))]:
        with Marathon.of(site) as marathon:
            findings = explain_app(marathon, incomplete[0]["id"], lambda: slaves_of(site))
        text = "\n".join([_describe_counts(incomplete), *summarize(site, findings)])
        hint = next((finding.hint for finding in findings), "wait until its instances have started")
        if findings and (key := incomplete[0]["id"][1:]) in site.declared_apps:
            hint += f". The app is declared in {site.app_origin(key)}; an apply deploys your correction"
        return CheckOutcome(False, text, apps_table(incomplete), hint)
    if dying:
        texts = [f"{item.app.id} keeps dying: {item}; the last one {describe_death(item.deaths[0])}" for item in dying]
        return CheckOutcome(False, first(texts, NAMED), hint="find the cause: runbook status SITE", final=True)
    instances = sum(app["instances"] for app in apps)
    return CheckOutcome(True, f"{plural(len(apps), 'app')} with {plural(instances, 'instance')}")


def undeclared(site: Site, apps: Iterable[str]) -> list[str]:
    """Return those of the ids `apps` that no parameter names."""
    return sorted(set(apps) - {app_id(name) for name in (*site.declared_apps, site.mysql.app)})


def _is_only_drift(app: App) -> bool:
    """Return whether an app lacks nothing but the restart of outdated tasks, which its step has reported."""
    return app_state(app) == "outdated" and app["instances"] > 0 and is_complete(app)


def _describe_counts(apps: Sequence[App]) -> str:
    return first([f"{app['id']} ({task_counts(app)})" for app in apps], NAMED)
