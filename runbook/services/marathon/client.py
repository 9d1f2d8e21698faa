"""A client for Marathon 1.1 to 1.11 that uses all instances of a site as one service.

Every instance answers: standbys pass requests on to the leader. If an instance cannot be reached, or does not reach a
leader, the next one is asked. Each cause of an error has its own exception, whose message contains Marathon's reason.
Changes are forced only if the caller asks for it. A deletion always sends `force`, because Marathon's default is true.

Differences between versions are handled here, in `exchange`, in `apps` and in `tables`:

- The name of a deployment's action is in `type` in 1.1.1 and in `action` later. Up to 0.15 a step was a list of
  actions.
- Later versions report the state of a task and also list lost tasks, from 1.4 on without times, ports and version.
- From 1.4 on there are pods in addition to apps.
- Marathon 1.1.1 refuses dependencies outside an app's group (`groups`).

Sources: Marathon's REST API documentation of 1.0 and later (`queue.raml`); `Formats.scala`.
"""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, Literal, Self
from urllib.parse import quote

from runbook._util.concurrency import poll, run_concurrently
from runbook.errors import (
    AppLocked,
    ConnectionCut,
    EndpointTimeout,
    EndpointUnreachable,
    LeaderUnreachable,
    NoLeader,
    NotFound,
    NotReady,
    RunbookError,
    ServiceError,
    TlsFailed,
    TunnelFailed,
)
from runbook.hosts.presence import Presence, presence_of
from runbook.hosts.ssh import routes
from runbook.services.common.daemon.protection import OPEN, Protection
from runbook.services.common.deployments import instance_url
from runbook.services.common.http.client import Answer, Endpoint, HttpClient, Timeouts, join_failures
from runbook.services.marathon import groups
from runbook.services.marathon.command_health import health_in_mesos, lacks_results, with_results
from runbook.services.marathon.definitions import (
    TASKS,
    App,
    AppDifference,
    body_of,
    depends_on_version,
    differences,
    dropped_fields,
    minor_version,
    update_of,
    without_fields,
)
from runbook.services.marathon.exchange import AWAIT_ELECTION, ask, not_marathon
from runbook.services.marathon.model import DEFINITION, MarathonApp
from runbook.services.marathon.normal_form import app_id, dependencies_of
from runbook.site import HostParameters, Site

Json = dict[str, Any]

TIMEOUTS = Timeouts(connect=2.0, read=10.0, whole=30.0)
"""If an instance's host is down, the next instance is asked after two seconds."""
SILENCE = 30.0
"""Seconds without an event or a heartbeat after which a stream counts as broken. Marathon sends a heartbeat every
10 s (HttpEventStreamServlet)."""
KILLING = 20.0
"""Seconds for which a change is repeated while Marathon locks the app until a killed task has ended."""
ELECTING = (NoLeader, NotReady, LeaderUnreachable, ConnectionCut)
"""Errors during an election: the same request may succeed later."""
_POSSIBLY_RECEIVED = (EndpointTimeout, ConnectionCut, LeaderUnreachable)
"""Errors after which the leader may have received the request."""
_UNANSWERED = (EndpointUnreachable, NoLeader, NotReady, *_POSSIBLY_RECEIVED)


@dataclass(frozen=True)
class AppChange:
    """The result of a request to change an app.

    `deployment` is the id of the deployment to wait for: the one that the change started or, if nothing differed, a
    deployment of the app that is still in progress. `restarts`: no task from before `version` may remain.
    """

    app_id: str
    outcome: Literal["created", "changed", "unchanged", "deleted"]
    deployment: str | None = None
    version: str | None = None
    restarts: bool = field(default=False, compare=False, kw_only=True)

    @classmethod
    def unchanged(cls, app: App) -> AppChange:
        """Return the result for an app that already has its desired state, so that no request was sent."""
        return cls(app["id"], "unchanged", next((item["id"] for item in app["deployments"]), None), app["version"])


@dataclass(frozen=True)
class InstanceView:
    """One instance's report on the leader (version, address, framework id), or the `problem` if it gave no answer.

    `name` and `address` are those of the instance itself.
    """

    name: str
    address: str
    version: str | None = None
    leader: str | None = None
    framework_id: str | None = None
    elected: bool | None = None
    """Whether the leader reports that it is elected; None if it does not report this."""
    problem: str | None = None
    silent: bool = False
    """Whether it may serve others: it neither answered nor refused the connection, or did not let this client in."""
    error: ServiceError | None = field(default=None, compare=False, repr=False)


class Marathon(HttpClient):
    """A client for all instances of one Marathon. `instances` maps their names in messages to `http://host:port`.

    `announced_port`: the port by which the instances name each other, or that of each, if not that of these URLs.
    `kept`: by the id of an app, the fields that are no difference if its desired definition omits them.
    `task_health`: returns the health of tasks by id, for the results that Marathon lacks (`command_health`).
    """

    def __init__(
        self,
        instances: Mapping[str, str],
        *,
        timeouts: Timeouts = TIMEOUTS,
        protection: Protection = OPEN,
        announced_port: int | Mapping[str, int] | None = None,
        kept: Mapping[str, Sequence[str]] | None = None,
        task_health: Callable[[], Mapping[str, bool]] = dict,
    ) -> None:
        if not instances:
            raise ValueError("a Marathon needs at least one instance")
        self.instances = {
            name: protection.endpoint(url, name=f"marathon on {name}", timeouts=timeouts)
            for name, url in instances.items()
        }
        self._announced_port = announced_port
        self._kept = kept or {}
        self._task_health = task_health
        self._preferred = next(iter(self.instances))

    @classmethod
    def of(cls, site: Site, hosts: Sequence[HostParameters] = (), *, timeouts: Timeouts = TIMEOUTS) -> Self:
        """Return the client for the Marathon of a site; with `hosts`, for their instances only. Raises SecretError."""
        routes.use(site)
        hosts = hosts or site.having("marathon")
        return cls(
            {host.name: instance_url(site, host) for host in hosts},
            timeouts=timeouts,
            protection=Protection.of_marathon(site),
            announced_port={host.name: site.on(host).marathon.announced_port for host in hosts},
            kept={app_id(site.mysql.app): ["acceptedResourceRoles"]},  # MySQL has no parameter for it
            task_health=lambda: health_in_mesos(site),
        )

    def announced(self, instance: str) -> str:
        """Return the `host:port` by which Marathon and its election name an instance."""
        host, _, port = self.instances[instance].address.rpartition(":")
        if isinstance(self._announced_port, Mapping):
            return f"{host}:{self._announced_port[instance]}"
        return f"{host}:{self._announced_port or port}"

    @property
    def url(self) -> str:
        """The base URL of the instance that answered last."""
        return self.instances[self._preferred].url

    def close(self) -> None:
        """Close the connections. A stream of events that another thread is reading ends."""
        for endpoint in self.instances.values():
            endpoint.close()

    # reading

    def apps(self) -> list[App]:
        """Return all apps, each with its counts (`tasksRunning`, …), deployments and last failure."""
        embeds = ["apps.counts", "apps.deployments", "apps.lastTaskFailure"]
        apps = self._parse_list(self._send("GET", "/v2/apps", embed=embeds), "apps")
        if any(map(lacks_results, apps)):
            return [without_fields(app, ["tasks"]) for app in self.apps_with_tasks()]
        return apps

    def apps_with_tasks(self) -> list[App]:
        """Return all apps as `apps` does, and their tasks, without which an outdated app cannot be recognised."""
        embeds = ["apps.tasks", "apps.counts", "apps.deployments", "apps.lastTaskFailure"]
        apps = self._parse_list(self._send("GET", "/v2/apps", embed=embeds), "apps")
        return self._add_command_health([{"tasks": [], **app} for app in apps])

    def app(self, name: str) -> App:
        """Return one app as `apps` does, and its tasks. Raises NotFound if it does not exist."""
        embeds = ["app.tasks", "app.counts", "app.deployments", "app.lastTaskFailure"]
        app = self._parse_object(self._send("GET", _build_app_path(name), embed=embeds), "app")["app"]
        (app,) = self._add_command_health([app])
        return self.with_task_definitions(app)

    def _add_command_health(self, apps: list[App]) -> list[App]:
        health = self._task_health() if any(map(lacks_results, apps)) else {}
        return [with_results(app, health) if lacks_results(app) else app for app in apps]

    def definitions(self, name: str) -> list[App]:
        """Return all definitions of an app that Marathon has kept; none if the app does not exist."""
        try:
            versions = self._parse_list(self._send("GET", f"{_build_app_path(name)}/versions"), "versions")
        except NotFound:
            return []
        return [definition for version in versions if (definition := self.definition_at(name, version))]

    def definition_at(self, name: str, version: str | None) -> App | None:
        """Return an app's definition of that version; None if it is gone, since Marathon keeps only the last ones."""
        with suppress(NotFound):
            return self._parse_object(self._send("GET", f"{_build_app_path(name)}/versions/{version}"), "id")
        return None

    def with_task_definitions(self, app: App) -> App:
        """Return `app`, with each outdated task's own definition fetched into its key `DEFINITION` (None if gone).

        Such a task may use other volumes than those in the app's current definition.
        """
        versions = {task.version for task in MarathonApp.of(app).outdated}
        if not versions:
            return app
        definitions = {version: self.definition_at(app["id"], version) for version in versions}
        tasks = [
            {**task, DEFINITION: definitions[task["version"]]} if task.get("version") in versions else task
            for task in app["tasks"]
        ]
        return {**app, "tasks": tasks}

    def find(self, name: str) -> App | None:
        try:
            return self.app(name)
        except NotFound:
            return None

    def versions(self, name: str) -> list[str]:
        """Return the versions of an app that Marathon still has, newest first. Raises NotFound."""
        versions = self._parse_list(self._send("GET", f"{_build_app_path(name)}/versions"), "versions")
        return sorted(versions, key=datetime.fromisoformat, reverse=True)

    def version_before(self, name: str, version: str) -> App | None:
        """Return the last definition of an app before `version`; None if it had none. Raises NotFound."""
        earlier = [
            item for item in self.versions(name) if datetime.fromisoformat(item) < datetime.fromisoformat(version)
        ]
        if not earlier:
            return None
        return self._parse_object(self._send("GET", f"{_build_app_path(name)}/versions/{earlier[0]}"), "id")

    def tasks(self, name: str | None = None) -> list[Json]:
        """Return the tasks of one app, or of all apps."""
        path = "/v2/tasks" if name is None else f"{_build_app_path(name)}/tasks"
        return self._parse_list(self._send("GET", path), "tasks")

    def group_dependencies(self) -> dict[str, list[str]]:
        """Return the absolute ids of the dependencies of each group that has any."""
        try:
            unread, dependencies = [self._parse_object(self._send("GET", "/v2/groups"), "id")], {}
        except NotFound:
            return {}
        while unread:
            group = unread.pop()
            unread += group.get("groups") or ()
            dependencies[group["id"]] = dependencies_of(group)
        return {name: needed for name, needed in dependencies.items() if needed}

    def pods(self) -> list[Json]:
        """Return the definitions of the pods, which exist from 1.4 on."""
        if minor_version(str(self.info()["version"])) < (1, 4):
            return []
        try:
            return list(self._send("GET", "/v2/pods").json())
        except NotFound:
            return []

    def deployments(self) -> list[Json]:
        """Return the running deployments, in the same form for all versions: `steps` is a list of lists of actions."""
        answer = self._send("GET", "/v2/deployments")
        deployments = answer.json()
        if not isinstance(deployments, list):
            raise not_marathon(answer)
        return [{**item, "steps": [_normalize_actions(step) for step in item.get("steps", ())]} for item in deployments]

    def queue(self) -> list[Json]:
        """Return Marathon's launch queue: for each app that waits for tasks, `app`, `count` (of tasks) and `delay`.

        `delay` has `timeLeftSeconds` and `overdue`. Pods, which are in the same queue from 1.4 on, are left out.
        """
        none = {"timeLeftSeconds": 0, "overdue": False}
        queue = self._parse_list(self._send("GET", "/v2/queue"), "queue")
        return [{"delay": none, **item} for item in queue if "app" in item]

    def info(self) -> Json:
        """Return the leader's `version`, `frameworkId`, `leader` and configuration."""
        return self._parse_object(self._send("GET", "/v2/info"), "version", "leader")

    def leader(self) -> str:
        """Return `host:port` of the leader. Raises NoLeader."""
        try:
            return str(self._parse_object(self._send("GET", "/v2/leader"), "leader")["leader"])
        except NotFound as error:
            raise NoLeader(error.message, AWAIT_ELECTION, answer=error.answer) from error

    def views(self) -> list[InstanceView]:
        """Ask all instances at once, and return what each answers."""
        return run_concurrently(lambda instance: self._fetch_view(*instance), self.instances.items())

    def events(self, silence: float = SILENCE) -> Iterator[Json | None]:
        """Yield the events of the event bus as they happen, and None for each heartbeat, until the connection ends.

        The leader is asked first: up to 1.6 a standby relays the stream, and ends it after 10 s without an event
        (`leader_proxy_read_timeout`). Raises ServiceError if no instance has a stream, or after `silence` seconds
        without a heartbeat.
        """
        headers, errors = {"Accept": "text/event-stream"}, []
        for name in self._order_leader_first():
            stream = self.instances[name].stream("/v2/events", headers=headers, pause=silence, elsewhere=True)
            with ExitStack() as stack:
                try:
                    lines = stack.enter_context(stream)
                except ServiceError as error:
                    errors.append(error)
                    continue
                yield None
                for line in lines:
                    kind, _, value = line.partition(b":")
                    if kind == b"data":
                        yield json.loads(value)
                    elif not line:
                        yield None
                return
        raise errors[0]

    def _order_leader_first(self) -> list[str]:
        """Ask for the leader, and return all instances' names: the leader first, then the one that answered last."""
        leader = None
        if len(self.instances) > 1:
            with suppress(ServiceError):  # the request for the stream reports why no instance answers
                leader = self.leader()
        return sorted(
            self.instances, key=lambda name: (self.instances[name].address != leader, name != self._preferred)
        )

    def dropped_fields(self, desired: App) -> tuple[str, ...]:
        """Return the fields of a definition that this version of Marathon ignores."""
        return dropped_fields(desired, str(self.info()["version"])) if depends_on_version(desired) else ()

    def withheld_dependencies(self, desired: App, current: App | None) -> list[str]:
        """Return the dependencies of a definition that are not sent, because this version of Marathon refuses them.

        Those that the `current` app has already are kept: removing one would restart its tasks.
        """
        new = [name for name in groups.outside(desired) if current is None or name not in dependencies_of(current)]
        return new if new and self._confines_dependencies() else []

    def _confines_dependencies(self) -> bool:
        return groups.confines_dependencies(str(self.info()["version"]))

    def sendable(self, desired: App, current: App | None) -> App:
        """Return a definition without its `withheld_dependencies`."""
        if withheld := self.withheld_dependencies(desired, current):
            return {**desired, "dependencies": [name for name in dependencies_of(desired) if name not in withheld]}
        return desired

    def compare(self, desired: App, *, keep_instances: bool = False) -> tuple[App | None, list[AppDifference]]:
        """Return the current app, or None if it does not exist, and its differences from the desired definition.

        With `keep_instances` the number of instances is not compared. Neither are the fields that this version of
        Marathon ignores, nor the dependencies that it refuses.
        """
        current = self.find(desired["id"])
        if current is None:
            return None, []
        kept = [name for name in self._kept.get(current["id"], ()) if name not in desired]
        dropped = (*self.dropped_fields(desired), *kept)
        ignored = (*dropped, "instances") if keep_instances else dropped
        compared = without_fields(self.sendable(desired, current), ignored)
        return current, differences(compared, without_fields(current, dropped))

    # changes

    def put(self, desired: App, *, force: bool = False, keep_instances: bool = False) -> AppChange:
        """Create the app, update it if it differs, or restart it if only its tasks are outdated. It does not wait.

        With `keep_instances` an existing app keeps its number of instances. Raises AppLocked if another deployment
        prevents the change; `force` cancels that deployment.
        """
        current, differing = self.compare(desired, keep_instances=keep_instances)
        name, desired = app_id(desired["id"]), self.sendable(desired, current)
        if current is None:
            answer = self._send("POST", "/v2/apps", body_of(desired), force=force or None)
            created = self._parse_object(answer, "id", "version")
            deployment = next((item["id"] for item in created.get("deployments", ())), None)
            return AppChange(name, "created", deployment, created["version"])
        if not differing:
            return AppChange.unchanged(current)
        if [difference.field for difference in differing] == [TASKS]:
            return self.restart(name, force=force)
        desired = without_fields(desired, ["instances"]) if keep_instances else desired
        return self._update_fields(current, update_of(desired, differing), force=force)

    def scale(self, name: str, instances: int, *, force: bool = False) -> AppChange:
        """Set the number of instances of an app. Raises NotFound."""
        current = self.app(name)
        if current["instances"] == instances:
            return AppChange.unchanged(current)
        return self._update_fields(current, {"instances": instances}, force=force)

    def set_image(self, name: str, image: str) -> AppChange:
        """Change the Docker image of an app, and nothing else. Raises NotFound."""
        current = self.app(name)
        container = current["container"]
        docker = {**container["docker"], "image": image}
        return self._update_fields(current, {"container": {**container, "docker": docker}})

    def _update_fields(self, current: App, update: App, *, force: bool | None = None) -> AppChange:
        """Replace fields of the app `current`; through its group, if Marathon accepts no other update of that app."""
        name = current["id"]
        if not (groups.outside({**current, **update}) and self._confines_dependencies()):
            return self._parse_change(name, self._send("PUT", _build_app_path(name), update, force=force))
        path = f"/v2/groups{quote(groups.group_of(name), safe='/')}"
        members = self._parse_list(self._send("GET", path), "apps")
        return self._parse_change(name, self._send("PUT", path, groups.update_of(members, name, update), force=force))

    def restart(self, name: str, *, force: bool = False) -> AppChange:
        """Replace all tasks of an app, as its upgrade strategy allows."""
        change = self._parse_change(name, self._send("POST", f"{_build_app_path(name)}/restart", force=force))
        return replace(change, restarts=True)

    def kill_task(self, name: str, task: str) -> None:
        """Ask Marathon to end one task of an app, and to replace it. Raises NotFound if there is no such task.

        While a deployment locks the app, Marathon 1.1.1 accepts the request and does nothing.
        """
        self._send("DELETE", f"{_build_app_path(name)}/tasks/{quote(task, safe='')}")

    def kill_and_scale(self, name: str, tasks: Sequence[str]) -> AppChange:
        """End the tasks with these ids, and scale the app down by the same number of instances."""
        return self._parse_change(name, self._send("POST", "/v2/tasks/delete", {"ids": list(tasks)}, scale=True))

    def abdicate(self) -> None:
        """Make the leader give up its leadership. Tasks continue to run."""
        self._send("DELETE", "/v2/leader")

    def roll_back(self, deployment: str) -> str:
        """Roll back a deployment, and return the id of the new deployment that restores the previous state."""
        answer = self._send("DELETE", f"/v2/deployments/{quote(deployment, safe='')}")
        return str(self._parse_object(answer, "deploymentId")["deploymentId"])

    def cancel(self, deployment: str) -> None:
        """End a deployment where it is: its apps keep their new definitions, and all their tasks."""
        self._send("DELETE", f"/v2/deployments/{quote(deployment, safe='')}", force=True)

    def return_to(self, name: str, version: str, *, force: bool = False) -> AppChange:
        """Give an app the definition that it had at `version`, with that number of instances."""
        answer = self._send("PUT", _build_app_path(name), {"version": version}, force=force or None)
        return self._parse_change(name, answer)

    def delete(self, name: str, *, force: bool = False) -> AppChange:
        """Delete an app and end all its tasks."""
        return self._parse_change(name, self._send("DELETE", _build_app_path(name), force=force), "deleted")

    def _parse_change(self, name: str, answer: Answer, outcome: Literal["changed", "deleted"] = "changed") -> AppChange:
        """Return the result of a request that started a deployment."""
        started = self._parse_object(answer, "deploymentId", "version")
        return AppChange(app_id(name), outcome, started["deploymentId"], started["version"])

    # requests

    def _send(self, method: str, path: str, body: object = None, **query: bool | list[str] | None) -> Answer:
        """Send a request and return the answer. Retry for `KILLING` seconds while a killed task locks the app."""

        def attempt() -> Answer | AppLocked:
            try:
                return self._send_once(method, path, body, query)
            except AppLocked as locked:
                if locked.deployments:
                    raise
                return locked

        answer = poll(attempt, until=lambda answer: isinstance(answer, Answer), seconds=KILLING, interval=0.5)
        if isinstance(answer, AppLocked):
            raise answer
        return answer

    def _send_once(self, method: str, path: str, body: object, query: Mapping[str, bool | list[str] | None]) -> Answer:
        """Send a request to each instance until one answers, make that one `_preferred`, and return its answer.

        The instance that answered last is asked first. If an instance or its leader does not answer, a GET is always
        retried on the next instance; a change is retried only if it cannot have reached a leader.
        """
        params = {
            name: str(value).lower() if isinstance(value, bool) else value
            for name, value in query.items()
            if value is not None
        }
        errors: list[ServiceError] = []
        for name in sorted(self.instances, key=lambda name: name != self._preferred):
            try:
                answer = ask(self.instances[name], method, path, body, params)
            except _UNANSWERED as error:
                if method != "GET" and isinstance(error, _POSSIBLY_RECEIVED):
                    raise
                errors.append(error)
            else:
                self._preferred = name
                return answer
        if len(errors) == 1:
            raise errors[0]
        # an instance without a leader, or one that may run but cannot be asked, explains more than one that is down
        informative_errors = (
            error for kind in (ELECTING, TlsFailed, TunnelFailed) for error in errors if isinstance(error, kind)
        )
        worst = next(informative_errors, errors[-1])
        messages = join_failures([error.message for error in errors])
        raise type(worst)(f"no instance of Marathon answers: {messages}", worst.hint, answer=worst.answer)

    def _fetch_view(self, name: str, endpoint: Endpoint) -> InstanceView:
        """Ask one instance for `/v2/info`, and return its report. An error is not raised, but becomes its `problem`."""
        try:
            info = self._parse_object(ask(endpoint, "GET", "/v2/info", None, {}), "version", "leader")
        except ServiceError as error:
            return InstanceView(name, self.announced(name), problem=error.message, silent=may_serve(error), error=error)
        framework = info.get("frameworkId")
        return InstanceView(name, self.announced(name), info["version"], info["leader"], framework, info.get("elected"))

    @staticmethod
    def _parse_object(answer: Answer, *needed: str) -> Json:
        """Return the JSON object of an answer. Raises UnexpectedAnswer unless it has all `needed` keys."""
        content = answer.json()
        if not isinstance(content, dict) or not content.keys() >= set(needed):
            raise not_marathon(answer)
        return content

    @classmethod
    def _parse_list(cls, answer: Answer, name: str) -> list[Any]:
        """Return the list under the key `name` of a JSON answer. Raises UnexpectedAnswer if there is none."""
        content = cls._parse_object(answer, name)[name]
        if not isinstance(content, list):
            raise not_marathon(answer)
        return content


def _build_app_path(name: str) -> str:
    return f"/v2/apps{quote(app_id(name), safe='/')}"


def _normalize_actions(step: Any) -> list[Json]:
    """Return the actions of a deployment step, each with its name in `action`, as in current versions.

    Up to 0.15 a step is a list, later an object. In 1.1.1 the name of an action is in `type`.
    """
    actions: list[Json] = step.get("actions", []) if isinstance(step, dict) else list(step)
    return [
        {("action" if name == "type" and "action" not in action else name): value for name, value in action.items()}
        for action in actions
    ]


def may_serve(error: RunbookError) -> bool:
    """Return whether a server that failed to answer this client may answer others. 404 is from another program."""
    if isinstance(error, ServiceError) and isinstance(error.answer, Answer):
        return error.answer.status in range(300, 500) and error.answer.status != 404
    return presence_of(error) is not Presence.ABSENT
