"""Checks of Docker hosts: recovery after a restart of Docker (2016 guide, 7.2), and the containers of an app (5.3).

When Docker restarts, containers with a restart policy start again. Marathon's Docker tasks end, and Marathon replaces
them, on the same host or another. Docker on the next host is restarted only after containers and tasks are back, so
that no app loses the tasks of two hosts at once. If Marathon did not answer before the restart, the number of tasks to
wait for is unknown: as soon as tasks have ended on one host, the remaining hosts are left alone.

A snapshot does not cover a restart by an earlier run. For that, a file lists the awaited containers (`workload.py`).
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from typing import Any

import pandas as pd

from runbook._util.wording import plural
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome
from runbook.engine.first_pass import require_fresh_facts
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import ServiceError
from runbook.places.containers import TASK_PREFIX
from runbook.services.docker.client import UNKNOWN_POLICY, ContainerRecord, DaemonState, daemon_states, logs_frame
from runbook.services.docker.workload import AWAITED, FORGET, Awaited, RunningContainer
from runbook.services.marathon.apps.next_start import MissingImage, find_missing_images
from runbook.services.marathon.model import MarathonApp, MarathonTask
from runbook.services.marathon.normal_form import docker_of
from runbook.services.marathon.questions import defined_apps, listed_tasks
from runbook.services.mesos.host_names import host_names
from runbook.site import HostParameters, Site
from runbook.views.cells import flag_cell

RETURNING = frozenset({"always", "unless-stopped", UNKNOWN_POLICY})
"""The restart policies with which a running container starts again, or may, after a restart of Docker."""
TIME = re.compile(r"^\d\d:\d\d:\d\d$", re.MULTILINE)
"""A line that the 2016 guide's container prints: it runs `date -u +%T`."""


# recovery after a restart


@dataclass(frozen=True)
class MarathonTasks:
    """Marathon's running Docker tasks at one moment.

    `at`: task ids by slave address. `running`: number of tasks by app id. `problem`: why Marathon did not answer.
    `instances`: the number of tasks that each app is configured to have.
    """

    at: Mapping[str, frozenset[str]] = field(default_factory=dict)
    running: Mapping[str, int] = field(default_factory=dict)
    problem: str = ""
    instances: Mapping[str, int] = field(default_factory=dict)
    apps: tuple[MarathonApp, ...] = field(default=(), repr=False, compare=False)

    @classmethod
    def ask(cls, site: Site) -> MarathonTasks:
        """Query the site's Marathon, if there is one. If it does not answer, the result has a `problem`."""
        if not site.having("marathon"):
            return cls()
        try:
            with Cluster(site) as cluster:
                apps, tasks = defined_apps(cluster), listed_tasks(cluster)
        except ServiceError as error:
            return cls(problem=error.message)
        names, addresses = host_names(site), {host.name: host.address for host in site.hosts}
        address_by_hostname = {task["host"]: addresses.get(names.get(task["host"], ""), task["host"]) for task in tasks}
        return cls.read(apps, [task | {"host": address_by_hostname[task["host"]]} for task in tasks])

    @classmethod
    def read(cls, apps: list[dict[str, Any]], tasks: list[dict[str, Any]]) -> MarathonTasks:
        """Select the tasks that run in Docker containers from Marathon's answers."""
        docker = {app["id"] for app in apps if docker_of(app)}
        running = [task for task in map(MarathonTask.of, tasks) if task.app in docker and task.runs]
        hosts = {task.host for task in running}
        at = {host: frozenset(task.id for task in running if task.host == host) for host in hosts}
        instances = {app["id"]: app["instances"] for app in apps if app["id"] in docker and "instances" in app}
        defined = tuple(MarathonApp.of(app) for app in apps if app["id"] in docker)
        return cls(at, Counter(task.app for task in running), instances=instances, apps=defined)

    def excusing(self, apps: Iterable[str]) -> MarathonTasks:
        """Return a copy in which these apps need no task."""
        return replace(self, instances={**self.instances, **dict.fromkeys(apps, 0)})

    def lacking(self, expected: Mapping[str, int]) -> str:
        """Describe the apps that run fewer tasks than `expected`, unless they were scaled down; empty if none does."""
        wanted = {app: min(count, self.instances.get(app, count)) for app, count in expected.items()}
        return "; ".join(
            f"{app} has {self.running.get(app, 0)} of {count} tasks"
            for app, count in wanted.items()
            if self.running.get(app, 0) < count
        )


@dataclass(frozen=True)
class DockerSnapshot:
    """The workload before any restart of Docker: the daemon and containers of each host, and Marathon's tasks."""

    daemons: Mapping[str, DaemonState]
    tasks: MarathonTasks = field(default_factory=MarathonTasks)

    @classmethod
    def take(cls, site: Site, daemons: Mapping[str, DaemonState]) -> DockerSnapshot:
        return cls(daemons, MarathonTasks.ask(site))

    def recovered(self, hosts: Hosts, host: HostParameters) -> CheckOutcome:
        """Check that Docker answers on a host, its containers are back, and Marathon runs as many tasks as before.

        This covers restarts by earlier runs too. Once it holds, the host's list of awaited containers is removed.
        """
        outcome, missing = self._check_recovery(hosts, host)
        if not missing:
            return outcome
        text = f"Docker on {host.name} works, but a task cannot start: {'; '.join(item.text for item in missing)}"
        return CheckOutcome(False, text, hint=missing[0].hint, final=True, keeps_hint=True)

    def _check_recovery(self, hosts: Hosts, host: HostParameters) -> tuple[CheckOutcome, list[MissingImage]]:
        """Check the recovery of a host. If it lacks only tasks whose image is gone, pass, and return those images."""
        own = hosts.only(host.name)
        now = daemon_states(own)[host.name]
        ask = cache(lambda: MarathonTasks.ask(hosts.site))
        outcome = self.compare(host, now, ask)
        if outcome.holds and now.awaited is not None and hosts.mode is Mode.APPLY:
            require_fresh_facts()
            own.selected().run_checked(FORGET)
        if outcome.holds or not now.version or not hosts.site.having("registry"):
            return outcome, []
        tasks = ask()
        short = (app for app in tasks.apps if tasks.running.get(app.id, 0) < app.instances)
        missing = [item for item in find_missing_images(hosts.site, short) if item.is_certain]
        excused = self.compare(host, now, lambda: tasks.excusing(item.app for item in missing))
        return (excused, missing) if excused.holds else (outcome, [])

    def works(self, hosts: Hosts, host: HostParameters) -> CheckOutcome:
        """Check that Docker does its job on a host, which decides on a rollback.

        Unlike `recovered`, it needs no task whose image has left the registry, and none if Marathon was silent before.
        """
        if not self.tasks.problem:
            return self._check_recovery(hosts, host)[0]
        now = daemon_states(hosts.only(host.name))[host.name]
        return DockerSnapshot(self.daemons)._check_against_snapshot(host, now, MarathonTasks)

    def compare(self, host: HostParameters, now: DaemonState, ask: Callable[[], MarathonTasks]) -> CheckOutcome:
        """Check the state `now` of a host against this snapshot, and against the host's list of awaited containers.

        `ask` queries Marathon, only if its tasks matter.
        """
        outcome = self._check_against_snapshot(host, now, ask)
        if not outcome.holds or now.awaited is None:
            return outcome
        # An app that lacked tasks before this run restarted the host need not have all of them afterwards.
        is_restart_of_this_run = self.daemons[host.name].awaited is None and not self.tasks.problem
        counts = self.tasks.running if is_restart_of_this_run else None
        if missing := _describe_missing_workload(now, now.awaited, ask, counts):
            hint = (
                f"see `docker ps -a` and `docker logs` on {host.name}, and Marathon's deployments; "
                f"if this is intended, remove {AWAITED} there"
            )
            return CheckOutcome(False, f"since Docker was restarted on {host.name}, {missing}", hint=hint)
        return outcome

    def _check_against_snapshot(
        self, host: HostParameters, now: DaemonState, ask: Callable[[], MarathonTasks]
    ) -> CheckOutcome:
        """Check that Docker answers and, if it was restarted since the snapshot, that containers and tasks are back."""
        before = self.daemons[host.name]
        if now.pid is None or not now.version:
            text = f"Docker on {host.name} does not answer{now.problem and f': {now.problem}'}"
            return CheckOutcome(False, text).blaming(host.name)
        if now.pid == before.pid:
            return CheckOutcome(
                True, f"Docker on {host.name} answers, and has run without a restart since this call began"
            )
        names = {container.name for container in now.containers}
        if missing := [c for c in before.containers if c.restart in RETURNING and c.name not in names]:
            text = f"{', '.join(map(str, missing))} did not come back on {host.name}"
            return CheckOutcome(False, text, hint="see `docker ps -a` and `docker logs` there")
        ended = [container.name for container in before.stopped if container.name.startswith(TASK_PREFIX)]
        if self.tasks.problem and ended:
            text = f"{', '.join(ended)} ended on {host.name}, and it is unknown how many tasks should run"
            hint = "restore Marathon (chapter 4), then repeat this command for the remaining hosts"
            why = f"Marathon did not answer before the restart: {self.tasks.problem}"
            return CheckOutcome(False, f"{text}: {why}", hint=hint, final=True)
        if not self.tasks.running:
            return CheckOutcome(True, f"Docker on {host.name} answers and runs {plural(len(names), 'container')}")
        return self._check_tasks_replaced(host, ask())

    def _check_tasks_replaced(self, host: HostParameters, tasks: MarathonTasks) -> CheckOutcome:
        """Check that Marathon lists none of the earlier tasks of `host`, and runs as many of each app as before."""
        if tasks.problem:
            return CheckOutcome(False, f"Marathon does not answer: {tasks.problem}")
        if listed := self.tasks.at.get(host.address, frozenset()) & tasks.at.get(host.address, frozenset()):
            text = f"Marathon still lists {plural(len(listed), 'task')} that the restart of Docker on {host.name} ended"
            return CheckOutcome(False, text)
        if fewer := tasks.lacking(self.tasks.running):
            return CheckOutcome(False, fewer, hint="see Marathon's deployments, and chapter 4's diagnosis")
        running = plural(sum(tasks.running.values()), "task")
        return CheckOutcome(True, f"Docker on {host.name} answers, and Marathon runs {running}, no fewer than before")


def _describe_missing_workload(
    now: DaemonState,
    awaited: Awaited,
    ask: Callable[[], MarathonTasks],
    counts: Mapping[str, int] | None,
) -> str:
    """Describe the `awaited` containers and tasks that have not come back on a host; empty if all have.

    An app that lost a task there must run as many as in `counts`, or, if that is None, all its instances.
    """
    running = {container.name for container in now.containers}
    returning = (container for container in awaited.containers if container.restart in RETURNING)
    if missing := sorted({str(entry) for entry in returning if entry.name not in running - now.unsteady}):
        return f"{', '.join(missing)} did not come back"
    ended = [container for container in awaited.containers if container.app and container.name not in running]
    if not ended and not awaited.incomplete:
        return ""
    return _describe_unreplaced_tasks(ended, ask(), counts, incomplete=awaited.incomplete)


def _describe_unreplaced_tasks(
    ended: Sequence[RunningContainer], tasks: MarathonTasks, counts: Mapping[str, int] | None, *, incomplete: bool
) -> str:
    """Describe the `ended` tasks that Marathon has not replaced; empty if none. `incomplete`: check every app."""
    if tasks.problem:
        return f"it is unknown whether its tasks were replaced: Marathon does not answer: {tasks.problem}"
    listed = frozenset[str]().union(*tasks.at.values())
    if stale := sorted(listed.intersection(container.task for container in ended)):
        return f"Marathon has not noticed the end of {', '.join(stale)}"
    apps = set(tasks.instances)
    if not incomplete:
        apps &= {container.app for container in ended}
    expected = tasks.instances if counts is None else counts
    return tasks.lacking({app: expected.get(app, 0) for app in sorted(apps)})


# the containers of an app


def in_containers(instances: int, tasks: Sequence[MarathonTask], containers: Sequence[ContainerRecord]) -> CheckOutcome:
    """Check that an app has `instances` running `tasks` (`placed_tasks`), each in a container on the task's host."""
    placed = {(container.task, container.host) for container in containers}
    lost = [task for task in tasks if (task.id, task.host) not in placed]
    up = sum(task.state in ("running", "healthy") for task in tasks if task not in lost)
    text = f"{up} of {instances} run in containers, on {plural(len({task.host for task in tasks}), 'host')}"
    if lost:
        text += "; no container of " + ", ".join(f"{task.id} on {task.host}" for task in lost)
    rows = [(task.id, task.host, task.state, flag_cell(task not in lost, "✓", "✗ none")) for task in tasks]
    table = pd.DataFrame(rows, columns=["task", "host", "state", "container"], dtype=object)
    hint = "rerun the cell that deploys the app, or see the findings below"
    outcome = CheckOutcome(up == instances == len(tasks), text, table, hint, evaluated=bool(tasks))
    if up + len(lost) == instances == len(tasks):  # nothing else is wrong
        return outcome.blaming(*(task.host for task in lost))
    return outcome


def print_time(instances: int, logs: Mapping[ContainerRecord, str], tasks: Sequence[MarathonTask] = ()) -> CheckOutcome:
    """Check that each of `instances` containers prints the time; `logs` are their last lines (`client.last_lines`).

    The text names the hosts of those `tasks` whose log is missing.
    """
    silent = [f"{container.id[:12]} on {container.host}" for container, log in logs.items() if not re.search(TIME, log)]
    if silent:
        text = f"no time in the log of {', '.join(silent)}"
    else:
        text = f"{len(logs)} of {instances} containers run and print the time"
    holds = not silent and len(logs) >= instances
    read = {container.task for container in logs}
    unread = sorted({task.host for task in tasks if task.id not in read})
    if unread and not holds:
        text += f"; no log from {', '.join(unread)}"
    outcome = CheckOutcome(holds, text, logs_frame(logs), "read the whole log: docker logs ID", evaluated=bool(logs))
    if len(tasks) >= instances and not silent:  # nothing else is wrong
        return outcome.blaming(*unread)
    return outcome
