"""Watch the new tasks of a change. Marathon ends a deployment once they have started, or have first been healthy."""

import time
from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

from runbook._util.concurrency import poll
from runbook._util.wording import first
from runbook.cluster.causes import ExaminedCluster
from runbook.engine.checks import CheckOutcome
from runbook.engine.staying_up import SHORT_LIFE
from runbook.events import emit_progress
from runbook.services.marathon.apps.failed_app import FailedApp
from runbook.services.marathon.apps.recovery import GONE
from runbook.services.marathon.apps.staying_up import (
    ENDS_ON_PURPOSE,
    ask_deaths,
    describe_death,
    find_failure,
    judge_apps,
)
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import App
from runbook.services.marathon.model import MarathonApp, seconds
from runbook.services.mesos.model import TaskRecord
from runbook.site import Site

ON_PURPOSE_HINT = (
    f"keep the command in the foreground; if it ends on purpose, give the app the label {ENDS_ON_PURPOSE}: 'true'"
)


def list_unproven(site: Site, listed: Iterable[App]) -> set[str]:
    """Return the ids of those apps that have just lost a young task. Raises ServiceError."""
    now, apps = time.time(), [app for app in map(MarathonApp.of, listed) if app.instances]
    failed = {app.id for app in apps if _find_failed_task(app, now)}
    with ExaminedCluster(site) as cluster:
        deaths = ask_deaths(cluster, [app for app in apps if app.id not in failed])
    return failed | {name for name, tasks in deaths.items() if any(_is_recent(task, now) for task in tasks)}


type _Run = tuple[str, str | None]
"""The id of a task, and a time that tells its runs apart: one with a persistent volume starts again under its id."""


@dataclass
class _Watch:
    """What the listings of Marathon have shown.

    apps: those of the last listing. young: by app, the tasks that were listed before they had outlived an early death.
    old: the ids of the others. failed_before: by app, its last failure at the first listing.
    dead: by app, a task that has died; None if Marathon has recorded its failure.
    """

    site: Site
    names: Collection[str]
    apps: dict[str, MarathonApp] = field(default_factory=dict)
    young: dict[str, set[_Run]] = field(default_factory=lambda: defaultdict(set))
    old: set[str] = field(default_factory=set)
    failed_before: dict[str, _Run | None] = field(default_factory=dict)
    dead: dict[str, TaskRecord | None] = field(default_factory=dict)

    def read(self, marathon: Marathon) -> bool:
        """Take in a new listing. Return whether every app has lost a task, so that waiting is pointless."""
        now = time.time()
        self.apps = {app["id"]: MarathonApp.of(app) for app in marathon.apps_with_tasks() if app["id"] in self.names}
        for app in self.apps.values():
            for task in app.instance_tasks:
                if now - (seconds(task.started_at) or now) > SHORT_LIFE:
                    self.old.add(task.id)
                else:
                    self.young[app.id].add((task.id, task.staged_at))
            failed = self._find_young_failure(app, now)
            if failed not in (self.failed_before.setdefault(app.id, failed), None):
                self.dead[app.id] = None
        return len(self.dead) == len(self.names)

    def _find_young_failure(self, app: MarathonApp, now: float) -> _Run | None:
        failed = _find_failed_task(app, now)
        return None if failed and failed[0] in self.old else failed

    def conclude(self) -> None:
        """Add the deaths that Marathon does not record, and earlier ones of apps that lack a task or keep dying."""
        with ExaminedCluster(self.site) as cluster:
            lacking = {name for name, app in self.apps.items() if app.running < app.instances or app.unhealthy}
            self.dead |= {name: None for name in lacking if self._find_young_failure(self.apps[name], cluster.time)}
            others = [app for name, app in self.apps.items() if name not in self.dead]
            deaths = ask_deaths(cluster, others)
        for name, tasks in deaths.items():
            present = {(task.id, task.staged_at) for task in self.apps[name].instance_tasks}
            replaced = {task for task, _ in self.young[name] - present}
            recent = (task for task in tasks if _is_recent(task, cluster.time))
            if own := [task for task in recent if name in lacking or task.id in replaced]:
                self.dead[name] = own[-1]
        self.dead |= {item.app.id: item.deaths[0] for item in judge_apps(others, deaths, cluster.time)}


def _is_recent(death: TaskRecord, now: float) -> bool:
    return now - (death.ended or 0.0) <= SHORT_LIFE


def watch_apps(site: Site, marathon: Marathon, names: Collection[str]) -> CheckOutcome:
    """Check that none of these apps loses a young task within `marathon.watch_seconds`. Raises ServiceError."""
    watch, limit, began = _Watch(site, names), site.marathon.watch_seconds, time.monotonic()

    def show_progress(_: bool) -> None:
        emit_progress("watch the new tasks", done=int(time.monotonic() - began), total=limit)

    poll(lambda: watch.read(marathon), seconds=limit, waiting=show_progress)
    if missing := sorted(set(names) - watch.apps.keys()):
        hint = "find out who has deleted it, then repeat this command"
        return CheckOutcome(False, f"Marathon no longer lists {', '.join(missing)}", hint=hint, final=True)
    watch.conclude()
    if not watch.dead:
        return CheckOutcome(True, f"watched them for {limit} s, and none has died")
    (name, task), *others = sorted(watch.dead.items())
    failed = FailedApp.ask(site, marathon, watch.apps[name])
    version = "the new version of " if failed.revert else ""
    end = f"a task {describe_death(task)}" if task else failed.end or "a task has failed"
    lines = [f"{version}{name} does not stay up: {end}"]
    if others:
        lines.append(f"the tasks of {first([other for other, _ in others], 5)} end soon after their start too")
    hint = ON_PURPOSE_HINT if task and task.state == "TASK_FINISHED" else f"correct the command or the image of {name}"
    return CheckOutcome(False, "\n".join(lines), hint=failed.advise(hint), final=True, parts=failed.parts)


def _find_failed_task(app: MarathonApp, now: float) -> _Run | None:
    """Return the task of `find_failure`, unless it was lost with its host."""
    failure = find_failure(app, now)
    return (failure["taskId"], failure["timestamp"]) if failure and failure.get("state") not in GONE else None
