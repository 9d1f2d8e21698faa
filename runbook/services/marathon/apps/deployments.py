"""Apps as steps, and the deployments that change them.

`DeployedApp`, `ScaledApp` and `AbsentApp` describe the desired state of an app. `run` establishes it and records one
result (`runbook.steps.api`). In apply mode a step waits until the deployment has ended, even if nothing differed: an
app has its desired state only when all its instances run, and another run may have started a deployment.

A change that concerns data outside the sandbox gets a gate that names the data (`app_data`). In the chapters, any other
change that ends tasks gets the gate `change-app`, unless the app is one of the 2016 guide's demonstrations.

Marathon never lets a deployment fail, but keeps trying until the deployment is cancelled. `follow` therefore has a
deadline, after which it explains what prevents the deployment from ending.
"""

from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from typing import Any, cast

from runbook._util.concurrency import poll
from runbook._util.wording import plural
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.gates.approval import Approval
from runbook.engine.json_diff import diff_objects
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult
from runbook.errors import AppLocked, ApplyFailed, DeploymentFailed, ErrorParts, ServiceError
from runbook.events import Note, emit_note, emit_progress
from runbook.secrets import mask, names_of_secrets, references
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.completeness import is_rolled_out, task_counts
from runbook.services.marathon.apps.data import AppTransition, fingerprint, guarded
from runbook.services.marathon.apps.diagnose import STUCK, explain_app, explain_lock, summarize
from runbook.services.marathon.apps.failed_app import FailedApp
from runbook.services.marathon.apps.fit import slaves_of
from runbook.services.marathon.apps.half_restored import require_whole_data
from runbook.services.marathon.apps.replacing import (
    REPLACE,
    record_start,
    require_replaceable,
    with_deployments,
    with_replacement,
    without_deployed_tasks,
)
from runbook.services.marathon.apps.shared_data import DataWriters
from runbook.services.marathon.apps.steps import require_secret_files
from runbook.services.marathon.apps.unserving import end_unserving
from runbook.services.marathon.apps.validity import require_addressable, require_valid
from runbook.services.marathon.client import ELECTING, AppChange, Marathon
from runbook.services.marathon.definitions import (
    TASKS,
    App,
    AppDifference,
    app_of,
    body_of,
    field_values,
    update_of,
    without_fields,
)
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.tables import named_tasks
from runbook.services.mesos.host_names import host_names
from runbook.site import Site
from runbook.site.app_chapters import is_demonstration
from runbook.site.apps import masked_app
from runbook.site.mysql_definition import PASSWORDS
from runbook.steps.api import SILENT, ApiStep, run
from runbook.views.findings import Findings

CHANGE = "change-app"
"""The gate before an app is scaled, restarted or suspended, or a deployment rolled back."""
DELETE = "delete-app"
"""The gate before an app is deleted with all its tasks."""
DEADLINE = 300.0
"""Seconds that a deployment may take."""
ELECTION = 60.0
"""Seconds to wait for a new leader: the ZooKeeper session of a leader that died expires after 40 s at most."""
INTERVAL = 0.5
"""Seconds between two requests while waiting for a leader or a deployment."""
LONGEST_SUMMARY = 60
"""A single difference is used as the summary of a change if it has at most this many characters."""


def locate_app(site: Site, client: Marathon, name: str) -> list[str]:
    """Ask Marathon, and return the names of the hosts that have a task of an app. Raises ServiceError."""
    names = host_names(site)
    tasks = (client.find(name) or {}).get("tasks", ())
    return sorted({names.get(task["host"], task["host"]) for task in tasks})


# steps


@dataclass(frozen=True)
class AppStep[State](ApiStep[Marathon, State]):
    """A step whose change is a deployment.

    `force` cancels another deployment that locks the app. `deadline`: seconds that the deployment may take.
    `gated`: ending tasks of an app without data needs the gate `change-app`.
    `writers`: those of an earlier reading, for planning many apps at once. By default each plan reads them.

    `plan` returns its change through `guarded`. A step that does not is refused for an app that keeps data.
    """

    service = "marathon"

    site: Site
    force: bool = field(default=False, kw_only=True)
    deadline: float = field(default=DEADLINE, kw_only=True)
    gated: bool = field(default=False, kw_only=True)
    writers: DataWriters | None = field(default=None, kw_only=True, compare=False, repr=False)

    @property
    @abstractmethod
    def name(self) -> str:
        """The id of the app."""

    @property
    def label(self) -> str:
        return f"app {self.name}"

    @property
    def subject(self) -> str:
        return f"app {self.name}"

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({self.subject})

    def locate(self, client: Marathon) -> Sequence[str]:
        return locate_app(self.site, client, self.name)

    @abstractmethod
    def request(self, client: Marathon) -> AppChange:
        """Send the change to Marathon, and return the deployment that it started."""

    def transition(self, current: App) -> AppTransition:
        """Return what the change does to the app `current`. By default, it replaces all tasks."""
        return AppTransition(current, current)

    def _with_writers(self, transition: AppTransition) -> AppTransition:
        return (self.writers or DataWriters.of_rollout(self.site)).beside(transition)

    def guarded(self, change: Change, current: App, *, only_scales: bool = False) -> Change:
        """Return `change` with the gate that the app's data or tasks require, if any. `current` includes its tasks.

        `only_scales`: nothing but the number of instances differs, apart from fields that Marathon ignores.
        Raises StepFailed like `DataWriters.beside`.
        """
        transition = self._with_writers(self.transition(current))
        configured = current.get("versionInfo", {}).get("lastConfigChangeAt", "")  # the diff masks each variable
        change = guarded(replace(change, review=replace(change.review, version=configured)), self.site, transition)
        transition = replace(transition, restarts=False) if only_scales else transition
        definitions = (current, transition.desired or {})
        demonstration = self.site.improvements.drills and all(is_demonstration(self.name, app) for app in definitions)
        if change.gate or not self.gated or not transition.ending or demonstration:
            return change
        consequence = f"{self.name}: {change.summary}; this {transition.cost}"
        return replace(change, gate=CHANGE, consequence=consequence, evidence=named_tasks(current["tasks"], self.site))

    def preconditions(self, client: Marathon, change: Change) -> Sequence[Precondition]:
        """Ask Marathon again. Return the conditions of a start, and that the change concerns the planned data."""
        current = client.find(self.name)
        if current is None:
            return self._require_creatable(client)
        transition = self.transition(current)
        return (*self._require_startable(client, transition), *self._require_as_planned(transition, change))

    def _require_creatable(self, client: Marathon) -> Sequence[Precondition]:
        """Return the preconditions for an app that Marathon lacks. Only some steps create it."""
        return ()

    def _require_startable(self, client: Marathon, transition: AppTransition) -> Sequence[Precondition]:
        if transition.desired is None or not transition.starts:
            return ()
        return (
            *require_whole_data(self.site, client, transition.desired),
            *require_secret_files(self.site, transition.desired),
            *transition.require_new_image(self.site),
        )

    def _require_as_planned(self, transition: AppTransition, change: Change) -> Sequence[Precondition]:
        """Return a failing precondition if the change now concerns other data or tasks than planned."""
        planned = change.payload.observed  # the fingerprint of the data that the plan has named, if any
        has_unplanned_gate = transition.gate is not None and not planned
        if not has_unplanned_gate:  # other apps that write to its data may add a gate, or change the fingerprint
            transition = self._with_writers(transition)
        if transition.gate is None or planned == fingerprint([transition]):
            return ()
        hint = "repeat this command; a step of your own must return its change through `guarded`"
        outcome = CheckOutcome(False, transition.describe(self.site.names), hint=hint, final=True)
        return (Precondition(f"the plan names the data of {self.name}", lambda: outcome),)

    def run(self, mode: Mode, approval: Approval | None = None) -> ApplyResult:
        """Run the step with the Marathon of the site.

        Raises ApplyFailed with an explanation if the deployment does not end in time; AppLocked, AppInvalid, … if
        Marathon refuses the change; GateRefused; and, in apply mode, ServiceError if Marathon does not answer.
        """
        with Marathon.of(self.site) as marathon:
            return run(self, marathon, mode, approval or Approval())

    def prepare(self, client: Marathon) -> None:
        """Wait up to `ELECTION` seconds for a leader. Raises ServiceError if there is none by then."""

        def probe_leader() -> ServiceError | None:
            try:
                client.leader()
            except ELECTING as error:
                return error
            return None

        error = poll(
            probe_leader,
            until=lambda error: error is None,
            seconds=ELECTION,
            interval=INTERVAL,
            waiting=lambda error: self._report_progress("waiting for a leader", 0, 0),
        )
        if error is not None:
            raise error

    def apply(self, client: Marathon, change: Change) -> AppChange:
        """Send the request, and write its deployment's id to the journal. Raises AppLocked with the lock explained."""
        try:
            return record_start(self.request(client))
        except AppLocked as locked:
            raise explain_lock(self.site, client, locked, lambda: slaves_of(self.site)) from locked

    def verify(self, client: Marathon, change: Change | None, applied: AppChange | None) -> None:
        """Wait for the change's deployment to end. Without a change, wait for the app's running deployment, if any.

        Raises ApplyFailed if the app does not reach its desired state.
        """

        def report(progress: Progress) -> None:
            total = progress.instances or 0
            ready = progress.running if progress.healthy is None else progress.healthy
            self._report_progress(str(progress), min(ready, total), total)

        applied = applied or AppChange.unchanged(client.app(self.name))
        try:
            follow(client, applied, deadline=self.deadline, slaves=lambda: slaves_of(self.site), report=report)
        except DeploymentFailed as error:
            raise self._explain_failure(client, error) from error

    def _explain_failure(self, client: Marathon, error: DeploymentFailed) -> ApplyFailed:
        """Return the error for a failed deployment, with its causes, and the way back if Marathon still tries it.

        A version is never restored unasked: that ends tasks too, and the new one may have changed data.
        """
        findings = cast(Findings, error.result)
        app = None
        with suppress(ServiceError):  # the findings have reported a Marathon that does not answer
            if any(self.name in deployment.get("affectedApps", ()) for deployment in client.deployments()):
                app = client.find(self.name)
        causes, hint, parts = summarize(self.site, findings), error.hint or "", ErrorParts()
        if stuck := next((finding for finding in findings if finding.id == STUCK.id), None):  # the new version is good
            hint = f"{stuck.hint}: `{stuck.command}`; then repeat this command"
        elif app is not None:
            failed = FailedApp.ask(self.site, client, MarathonApp.of(app), is_deploying=True)
            causes = [failed.end] if failed.end else causes
            hint = failed.advise(next((finding.hint for finding in findings), hint))
            parts = failed.parts
        failure = ApplyFailed(mask("\n".join([error.message, *causes])), mask(hint))
        failure.parts = parts
        return failure

    def _report_progress(self, text: str, done: int, total: int) -> None:
        emit_progress(f"{self.label}: {text}", host=self.service, done=done, total=total)


@dataclass(frozen=True)
class DeployedApp(AppStep[tuple[App | None, list[AppDifference]]]):
    """An app with the definition `app`, all of whose instances run.

    With `keep_instances` an existing app keeps its number of instances. Creating the step raises SecretError if a
    secret of the definition cannot be resolved.

    A change of an app that a deployment locks needs the gate `replace-deployment`. `replaces`: the ids that it named.
    """

    app: App
    keep_instances: bool = field(default=False, kw_only=True)
    replaces: tuple[str, ...] = field(default=(), kw_only=True)

    def __post_init__(self) -> None:
        body_of(self.app)  # resolves the secrets

    @property
    def name(self) -> str:
        return app_id(self.app["id"])

    def read(self, client: Marathon) -> tuple[App | None, list[AppDifference]]:
        """Return the current app, or None if it does not exist, and its differences from the definition.

        Emits a note if `env` exposes secrets, and others for what this version of Marathon ignores or does not get.
        While Marathon does not answer, raises AppInvalid if the version in the parameters would refuse the definition.
        """
        try:
            return self._compare_and_warn(client)
        except SILENT:
            self._require_valid(None, {"version": self.site.marathon.version}, list)
            raise

    def _compare_and_warn(self, client: Marathon) -> tuple[App | None, list[AppDifference]]:
        """Ask Marathon for the app and its differences. Warn of exposed secrets, ignored fields, unsent
        dependencies.
        """
        names = names_of_secrets(self.app)
        exposed = [name for name, value in self.app.get("env", {}).items() if any(references(value, names))]
        is_mysql = self.name == app_id(self.site.mysql.app)
        if is_mysql and not self.site.improvements.mysql_password_files:
            exposed = [name for name in exposed if name not in PASSWORDS]  # the parameters have decided so
        if exposed:
            way = "mount it as a file instead" if is_mysql else "move it to `secretFiles` (docs/how-to/own-apps.md)"
            self._emit_warning(
                f"env {', '.join(exposed)} contains a secret that is readable in Marathon's API and web UI, in "
                f"ZooKeeper and by `docker inspect`: {way}"
            )
        if ignored := client.dropped_fields(self.app):
            self._emit_warning(
                f"this version of Marathon ignores {', '.join(ignored)}, which is not compared: correct the place or "
                "the name of the field, or remove it"
            )
        current, differences = client.compare(self.app, keep_instances=self.keep_instances)
        if withheld := client.withheld_dependencies(self.app, current):
            self._emit_warning(
                f"the dependency on {', '.join(withheld)} is not sent: this version of Marathon refuses one outside "
                "the app's group"
            )
        if current is not None and differences:
            current = with_deployments(client, current)
        return current, differences

    def _emit_warning(self, text: str) -> None:
        emit_note(Note.warning(f"{self.label}: {text}"))

    def plan(self, state: tuple[App | None, list[AppDifference]]) -> Change | None:
        """Return the change that creates or updates the app, with its gates; None if nothing differs."""
        current, differences = state
        if current is None:
            return self._plan_creation(self._with_writers(AppTransition.creating(self.app)))
        change = _summarize_differences(differences)
        if change is None:
            return None
        guard = partial(self.guarded, change, only_scales=only_scales(differences))
        change = guard(current)
        if self.force:
            return change
        has_data_gate = change.gate not in (None, CHANGE)  # such a gate keeps naming every task
        if current["deployments"] and self.gated and not has_data_gate:
            change = guard(without_deployed_tasks(current)).with_gate(CHANGE)
        return with_replacement(change, current)

    def apply(self, client: Marathon, change: Change) -> AppChange:
        """Send the request. It may cancel the deployments that the gate `replace-deployment` named
        (`change.actions`).
        """
        if REPLACE in change.gates:
            return AppStep.apply(replace(self, replaces=change.actions), client, change)
        return super().apply(client, change)

    def _may_force(self, client: Marathon) -> bool:
        """Return whether to force the next request: with `force`, or if Marathon lists only locks among `replaces`."""
        if self.force or not self.replaces:
            return self.force
        locking = {deployment["id"] for deployment in client.app(self.name)["deployments"]}
        return bool(locking) and locking.issubset(self.replaces)

    def transition(self, current: App) -> AppTransition:
        desired = without_fields(self.app, ["instances"] if self.keep_instances else [])
        return AppTransition.between(current, desired)

    def _require_creatable(self, client: Marathon) -> Sequence[Precondition]:
        return self._require_startable(client, AppTransition.creating(self.app))

    def foreseen(self) -> Change:
        return self._plan_creation(AppTransition.creating(self.app))

    def _plan_creation(self, transition: AppTransition) -> Change:
        diff = "".join(f"+{name}: {value}\n" for name, value in field_values(masked_app(self.app)).items())
        return guarded(Change("create", diff), self.site, transition)

    def unfinished(self, state: tuple[App | None, list[AppDifference]]) -> Change | None:
        return _plan_wait(state[0])

    def validate(self, state: tuple[App | None, list[AppDifference]]) -> None:
        """Raise AppInvalid if the update would have to remove a field, which Marathon cannot do. Nothing is sent."""
        current, differences = state
        if current is not None:
            update_of(self.app, differences)

    def require_accepted(self, client: Marathon, state: tuple[App | None, list[AppDifference]]) -> None:
        """Raise StepFailed if a deployment of several apps locks this one, AppInvalid if Marathon would refuse it."""
        current, differences = state
        if current is not None and differences and not self.force:
            require_replaceable(current)
        if current is None or _changes_definition(differences):
            self._require_valid(current, client.info(), client.apps)

    def _require_valid(self, current: App | None, info: Mapping[str, Any], listed: Callable[[], list[App]]) -> None:
        """Raise AppInvalid if Marathon would refuse the definition, or could not address the app's id."""

        def others() -> list[App]:
            """Return the apps as they will be: the declared ones, and those that only Marathon has."""
            declared = [app_of(self.site, name) for name in self.site.apps]
            return list({app["id"]: app for app in [*listed(), *declared]}.values())

        require_addressable(self.name)
        require_valid(self.app, current, info, others)

    def request(self, client: Marathon) -> AppChange:
        """Create or update the app in Marathon. In two cases, first scale or restart it, and wait for that.

        A request that changes the definition and scales to 0 leaves the tasks running for up to 5 minutes in 1.1.1.
        One that only scales leaves outdated tasks as they are.
        """
        current, differences = client.compare(self.app, keep_instances=self.keep_instances)
        fields = {difference.field for difference in differences}
        if current is not None and fields - {"instances"} and (resized := self._end_unserving(client, current)):
            return client.put(resized)
        if current is not None and "instances" in fields:
            if self.app["instances"] == 0 and _changes_definition(differences):
                update_of(self.app, differences)  # raises before any task ends
                self.verify(client, None, record_start(client.scale(self.name, 0, force=self._may_force(client))))
            elif TASKS in fields and self.app["instances"] < current["instances"]:
                self._scale_down(client)
            elif TASKS in fields:
                self.verify(client, None, record_start(client.restart(self.name, force=self._may_force(client))))
        return client.put(self.app, force=self._may_force(client), keep_instances=self.keep_instances)

    def _end_unserving(self, client: Marathon, current: App) -> App | None:
        """End the tasks of a stuck version, if they endanger those that serve. Return the app to send then, or None."""
        desired = self.transition(current).desired or current
        if current["deployments"] and not self._may_force(client):
            return None
        if not end_unserving(client, desired, with_deployments(client, current)["deployments"]):
            return None
        return {**self.app, "instances": desired["instances"]}

    def _scale_down(self, client: Marathon) -> None:
        """Scale down, and wait for that alone: `follow` would also wait for the outdated tasks that remain."""

        def has_shrunk() -> bool:
            app = MarathonApp.of(client.app(self.name))
            return not app.deployments and len(app.instance_tasks) <= self.app["instances"]

        record_start(client.scale(self.name, self.app["instances"], force=self._may_force(client)))
        if not poll(has_shrunk, seconds=self.deadline, interval=INTERVAL):
            raise ApplyFailed(
                f"{self.name}: scaling down did not end within {self.deadline:.0f} s",
                "look for tasks that do not end in `runbook board`, then repeat this command",
            )


@dataclass(frozen=True)
class NamedAppStep[State](AppStep[State]):
    """A step for the app with the name or id `app`, whatever its definition is."""

    app: str

    @property
    def name(self) -> str:
        return app_id(self.app)


@dataclass(frozen=True)
class ScaledApp(NamedAppStep[App | None]):
    """An existing app with this number of instances, all of which run."""

    instances: int

    @property
    def label(self) -> str:
        return f"instances of {self.name}"

    def read(self, client: Marathon) -> App | None:
        return client.find(self.name)

    def plan(self, state: App | None) -> Change | None:
        """Return the change of the number of instances, with a gate if data or tasks need one; None if it is right."""
        instances = None if state is None else state["instances"]
        if instances == self.instances:
            return None
        change = _summarize_differences([AppDifference("instances", instances, self.instances)])
        return self.guarded(change, state) if change and state else change

    def transition(self, current: App) -> AppTransition:
        return AppTransition.scaling(current, self.instances)

    def foreseen(self) -> Change | None:
        return self.plan(None)

    def unfinished(self, state: App | None) -> Change | None:
        return _plan_wait(state)

    def request(self, client: Marathon) -> AppChange:
        return client.scale(self.name, self.instances, force=self.force)


@dataclass(frozen=True)
class AbsentApp(NamedAppStep[App | None]):
    """An app that must not exist. Deleting it ends all its tasks and needs the gate `delete-app`."""

    def read(self, client: Marathon) -> App | None:
        return client.find(self.name)

    def require_own_deployments(self, client: Marathon, app: App) -> None:
        """Raise StepFailed if a deployment of the app also changes others, which `force` would leave half changed."""
        require_replaceable(with_deployments(client, app))

    def plan(self, state: App | None) -> Change | None:
        if state is None:
            return None
        # Not its tasks: in a crash loop they come and go, so no approval would still hold at the apply.
        consequence = f"delete {self.name} and end its {plural(state['instances'], 'task')}"
        if self.force and state["deployments"]:
            consequence += f"; cancel its deployment {', '.join(item['id'] for item in state['deployments'])}"
        former = {"instances": state["instances"], "image": MarathonApp.of(state).image, "cmd": state.get("cmd")}
        values = diff_objects({name: value for name, value in former.items() if value not in (None, "")}, {})
        return self.guarded(replace(self.foreseen(), values=values, gate=DELETE, consequence=consequence), state)

    def transition(self, current: App) -> AppTransition:
        return AppTransition(current, None)

    def foreseen(self) -> Change:
        return Change("delete", f"-{self.name}\n")

    def request(self, client: Marathon) -> AppChange:
        return client.delete(self.name, force=self.force)

    def verify(self, client: Marathon, change: Change | None, applied: AppChange | None) -> None:
        if applied is not None:
            super().verify(client, change, applied)


def _plan_wait(app: App | None) -> Change | None:
    """Return a change that only waits for the app's deployment; None if there is none.

    During one, Marathon lists the new definition even if no task can run it.
    """
    if app is None or not app["deployments"]:
        return None
    return Change(f"wait for its deployment: {task_counts(app)}")


def only_scales(differences: Sequence[AppDifference]) -> bool:
    """Return whether nothing but the number of instances differs."""
    return all(difference.field == "instances" for difference in differences)


def _changes_definition(differences: Sequence[AppDifference]) -> bool:
    return any(difference.field not in ("instances", TASKS) for difference in differences)


def _summarize_differences(differences: Sequence[AppDifference]) -> Change | None:
    """Return a change with their diff; None without any. Its summary is one short difference, or the fields' names."""
    if not differences:
        return None
    summary = str(differences[0])
    if len(differences) > 1 or len(summary) > LONGEST_SUMMARY:
        summary = f"change {', '.join(difference.field for difference in differences)}"
    return Change(summary, "".join(difference.diff for difference in differences))


# deployments


@dataclass(frozen=True)
class Progress:
    """The progress of a deployment.

    - `step`, `steps`, `action`: the current step (from 1), the number of steps, and what Marathon does in this step.
    - `instances`: the desired number of instances; None for a deleted app.
    - `running`, `healthy`, `staging`: the number of tasks of the new definition in this state. `healthy` is None if the
      app has no health checks.
    - `old`: the number of tasks of earlier definitions, or of a deleted app.
    - `waiting`: the number of tasks without a slave; `delay`: seconds until the next attempt after failures.
    - `problem`: why the deployment ended without the desired result.
    """

    step: int = 0
    steps: int = 0
    action: str = ""
    instances: int | None = None
    running: int = 0
    healthy: int | None = None
    staging: int = 0
    old: int = 0
    waiting: int = 0
    delay: float = 0.0
    done: bool = False
    problem: str = ""

    def __str__(self) -> str:
        place = f"step {self.step}/{self.steps} {self.action}" if self.steps else "no deployment"
        place = "done" if self.done else place
        if self.instances is None:
            return f"{place}: {plural(self.old, 'task')} left"
        parts = [f"{self.running} of {self.instances} running"]
        parts += [] if self.healthy is None else [f"{self.healthy} healthy"]
        counts = {"staging": self.staging, "of earlier versions": self.old, "waiting": self.waiting}
        parts += [f"{count} {kind}" for kind, count in counts.items() if count]
        parts += [f"next attempt in {self.delay:.0f} s"] if self.delay else []
        return f"{place}: {', '.join(parts)}"


def follow(
    marathon: Marathon,
    change: AppChange,
    *,
    deadline: float = DEADLINE,
    interval: float = INTERVAL,
    slaves: Callable[[], ClusterCapacity] | None = None,
    report: Callable[[Progress], None] = lambda progress: None,
) -> Progress:
    """Wait until a deployment has ended and the app has the desired instances; return the last progress.

    `deadline` and `interval` are in seconds. `slaves` returns Mesos' slaves for the explanation (`explain_app`).
    `report` is called whenever a count or the step has changed. Errors of Marathon, as during an election, are
    tolerated until the deadline.

    Raises DeploymentFailed, with the explanation as its `result`, after the deadline, and if the deployment ended
    without the desired result: cancelled, rolled back, or replaced by another one.
    """
    progress = Progress()
    error: ServiceError | None = None

    def read_progress() -> Progress:
        """Update and return `progress`, and report it if it moved. Store Marathon's error in `error`."""
        nonlocal progress, error
        try:
            current, error = _fetch_progress(marathon, change), None
        except ServiceError as met:
            error = met
            return progress
        moved = replace(current, delay=0.0) != replace(progress, delay=0.0)
        progress = current
        if moved:
            report(progress)
        return progress

    poll(read_progress, until=lambda progress: progress.done or progress.problem, seconds=deadline, interval=interval)
    if progress.done:
        return progress
    findings = explain_app(marathon, change.app_id, slaves, since=change.version)
    if progress.problem:
        message = f"the deployment of {change.app_id} ended without the desired result: {progress.problem}"
        hint = "find out who else changes apps of this Marathon, then repeat this command"
    else:
        state = error.message if error else str(progress)
        message = f"the deployment of {change.app_id} did not end within {deadline:.0f} s: {state}"
        hint = "find out in `runbook board SITE` why its tasks do not start, then repeat this command"
    raise DeploymentFailed(message, hint, result=findings)


def _fetch_progress(marathon: Marathon, change: AppChange) -> Progress:
    """Ask Marathon, and return how far the deployment of `change` is, and whether it has ended."""
    deployment = next((item for item in marathon.deployments() if item["id"] == change.deployment), None)
    app = marathon.find(change.app_id)
    progress = Progress()
    if deployment is not None:
        current = (item["action"] for item in deployment["currentActions"] if item.get("app") == change.app_id)
        progress = Progress(deployment["currentStep"], deployment["totalSteps"], next(current, ""))
    if change.outcome == "deleted":
        left = sum(task["appId"] == change.app_id for task in marathon.tasks())
        return replace(progress, old=left, done=deployment is None and not left)
    if app is None:
        problem = "" if deployment else "the app does not exist: it was deleted, or its deployment rolled back"
        return replace(progress, problem=problem)
    progress = _with_counts(progress, MarathonApp.of(app), deployment, change)
    item = next((item for item in marathon.queue() if item["app"]["id"] == change.app_id), None)
    if item is not None:
        progress = replace(progress, waiting=item["count"], delay=float(item["delay"]["timeLeftSeconds"]))
    if deployment is not None:
        return progress
    if change.version and _time(app["version"]) > _time(change.version):
        return replace(progress, problem=f"someone else changed the app at {app['version']}, after {change.version}")
    # Only the caller knows of a restart, and of tasks that a scaling has yet to end.
    has_settled = progress.running == progress.instances and not progress.old
    counts = {"tasksRunning": progress.running, "tasksHealthy": progress.healthy, "tasksUnhealthy": 0}  # no lost task
    return replace(progress, done=has_settled and is_rolled_out(app | counts))


def _with_counts(
    progress: Progress, app: MarathonApp, deployment: Mapping[str, Any] | None, change: AppChange
) -> Progress:
    """Return the progress with the counts of an app's tasks.

    Tasks are old if their version is from before the last change of the app's configuration. During a restart, all
    earlier tasks are old too, although a restart does not update `lastConfigChangeAt` (GroupVersioningUtil.scala).
    """
    since = app.changed_at or app.version
    actions = [*step for step in deployment["steps"]] if deployment else []
    if deployment and any(item.get("app") == app.id and item["action"] == "RestartApplication" for item in actions):
        since = max(since, deployment["version"], key=_time)
    if change.restarts and change.version:  # its deployment may not be listed yet
        since = max(since, change.version, key=_time)
    states = [task.state for task in app.instance_tasks if not task.is_before(since)]
    return replace(
        progress,
        instances=app.instances,
        running=len(states) - states.count("staging"),
        healthy=states.count("healthy") if app.health_checks else None,
        staging=states.count("staging"),
        old=len(app.instance_tasks) - len(states),
    )


_time = datetime.fromisoformat
