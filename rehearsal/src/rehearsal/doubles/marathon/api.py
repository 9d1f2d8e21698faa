"""The REST API of the leader, below /v2.

Sources: Marathon's documentation, 'REST API'; its classes in `api/v2` and Formats.scala of 1.1.1.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable
from datetime import datetime
from urllib.parse import unquote

from ..common.http import CHUNKED, JSON_TYPE, Json, Request, Response
from ..common.releases import LATER
from . import later, validation
from .apps import created, read, updated
from .deployments import Deployment
from .errors import Refused, malformed, refuse_invalid, unknown_app
from .flags import VERSION, Flags
from .groups_api import GroupsApi
from .ids import absolute, parent
from .scheduler import Scheduler
from .tasks import Task
from .web import JETTY_NO_CACHE, PREFERRED_JSON, Answer, Stream, jetty_error, message, refusal, reply, reply_created

Handler = Callable[..., Answer]


class Api:
    """The REST API for the state of a scheduler. `address` is the `host:port` of this instance."""

    def __init__(self, scheduler: Scheduler, flags: Flags, address: str) -> None:
        self._scheduler = scheduler
        self._flags = flags
        self._address = address
        app, groups = r"/v2/apps/(.+)", GroupsApi(scheduler)
        routes: dict[str, dict[str, Handler]] = {
            "/v2/apps": {"GET": self._list, "POST": self._create},
            f"{app}/versions/(.+)": {"GET": self._version},
            f"{app}/versions": {"GET": self._versions},
            f"{app}/restart": {"POST": self._restart},
            f"{app}/tasks": {"GET": self._tasks_of, "DELETE": self._kill_tasks_of},
            f"{app}/tasks/([^/]+)": {"DELETE": self._kill_task},
            app: {"GET": self._show, "PUT": self._put, "DELETE": self._delete},
            "/v2/groups(/.*|)": {
                "GET": groups.show,
                "POST": groups.create,
                "PUT": groups.change,
                "DELETE": groups.delete,
            },
            "/v2/tasks": {"GET": self._tasks},
            "/v2/tasks/delete": {"POST": self._kill_tasks},
            "/v2/deployments": {"GET": self._deployments},
            "/v2/deployments/([^/]+)": {"DELETE": self._cancel},
            "/v2/queue": {"GET": self._queue},
            "/v2/queue/(.+)/delay": {"DELETE": self._reset_delay},
            "/v2/info": {"GET": self._info},
            "/v2/leader": {"GET": lambda request: reply({"leader": self._address}), "DELETE": self._delete_leader},
            "/v2/events": {"GET": self._events},
            "/ping": {"GET": self._ping},
            "/metrics": {"GET": self._metrics},
            "/": {"GET": self._front},
        }
        if LATER:
            routes["/v2/pods"] = {"GET": lambda request: reply([])}
        self._routes = [(re.compile(f"{path}/?"), handlers) for path, handlers in routes.items()]

    def answer(self, request: Request) -> Answer:
        """Answer a request. Raises KazooException if the store fails."""
        try:
            with self._scheduler.lock:
                return self._dispatch(request)
        except Refused as refused:
            return refusal(refused)

    def _dispatch(self, request: Request) -> Answer:
        """The first path that matches decides, so an app whose id ends in `/tasks` can be neither read nor changed."""
        path = unquote(request.path)
        content_type = request.headers.get("content-type", JSON_TYPE).partition(";")[0].strip().lower()
        for pattern, handlers in self._routes:
            if match := pattern.fullmatch(path):
                if request.method not in handlers:
                    raise Refused(405, {"message": None})
                if content_type != JSON_TYPE and path.startswith(("/v2/apps", "/v2/tasks/delete")):
                    raise Refused(415, {"message": "Unsupported Media Type"})
                return handlers[request.method](request, *match.groups())
        raise Refused(404, {"message": f"URI not found: {path}"})

    # Apps

    def _list(self, request: Request) -> Answer:
        selectors = [selector for label in request.values("label") for selector in label.split(",")]
        apps = [
            app
            for app in self._scheduler.apps.values()
            if all(part.lower() in app["id"].lower() for part in request.values("id"))
            and all(_selects(selector, app["labels"]) for selector in selectors)
        ]
        return reply({"apps": [self._show_app(app, _embeds(request)) for app in apps]})

    def _show(self, request: Request, name: str) -> Answer:
        return reply({"app": self._show_app(self._scheduler.app(absolute(name)), {"failures", *_embeds(request)})})

    def _create(self, request: Request) -> Answer:
        update = read(request.body)
        if not isinstance(update.get("id"), str) or not update["id"]:
            raise malformed("/id", "error.expected.jsstring" if "id" in update else "error.path.missing")
        app_id = absolute(update["id"])
        app = created(app_id, update, base=app_id)
        refuse_invalid(validation.of_single_app(app), thrown=False)
        if app_id in self._scheduler.apps:
            raise Refused(409, {"message": f"An app with id [{app_id}] already exists."})
        deployment = self._deploy(app_id, app, force=request.flag("force"))
        app = {**app, "version": deployment.version}  # without service ports
        self._publish_post(request, app)
        counts = dict.fromkeys(("tasksStaged", "tasksRunning", "tasksHealthy", "tasksUnhealthy"), 0)
        shown = {**later.definition(app), **counts, "deployments": [{"id": deployment.id}], "tasks": []}
        return reply_created(shown, request, app_id)

    def _put(self, request: Request, name: str) -> Answer:
        """Create or change the app in the path. An id in the body has no effect."""
        update = read(request.body)
        app_id = absolute(name)
        before = self._scheduler.apps.get(app_id)
        given = {field for field, value in update.items() if value is not None} - {"id"}
        if "version" in given and len(given) > 1:
            text = "requirement failed: The 'version' field may only be combined with the 'id' field."
            raise Refused(422, {"message": text})
        if before and given == {"version"}:
            after = self._find_version(app_id, update["version"])
            if after is None:
                raise unknown_app(app_id, thrown=True)
        else:
            after = updated(before, app_id, update)
            refuse_invalid(validation.of_fields(after), thrown=False)
            refuse_invalid(validation.of_single_app(after))
        deployment = self._deploy(app_id, after, force=request.flag("force"))
        self._publish_post(request, self._scheduler.app(app_id))
        if before is None:
            return reply_created(deployment.receipt(), request, app_id)
        return reply(deployment.receipt())

    def _delete(self, request: Request, name: str) -> Answer:
        app_id = self._scheduler.app(absolute(name), thrown=True)["id"]
        return reply(self._deploy(app_id, None, force=request.flag("force", default=True)).receipt())

    def _restart(self, request: Request, name: str) -> Answer:
        app_id, root = self._scheduler.app(absolute(name), thrown=True)["id"], self._scheduler.root
        return reply(
            self._scheduler.deploy(root, parent(app_id), force=request.flag("force"), restart=app_id).receipt()
        )

    def _deploy(self, app_id: str, app: Json | None, *, force: bool) -> Deployment:
        return self._scheduler.deploy(self._scheduler.root.with_apps({app_id: app}), parent(app_id), force=force)

    def _versions(self, request: Request, name: str) -> Answer:
        return reply({"versions": self._scheduler.versions(self._scheduler.app(absolute(name))["id"])})

    def _version(self, request: Request, name: str, version: str) -> Answer:
        app_id = self._scheduler.app(absolute(name))["id"]
        if (definition := self._find_version(app_id, version)) is None:
            raise unknown_app(app_id, version)
        return reply(later.definition(definition))

    def _find_version(self, app_id: str, version: str) -> Json | None:
        try:
            datetime.fromisoformat(version)
        except ValueError as error:
            raise Refused(422, {"message": f'Invalid format: "{version}"'}) from error
        return self._scheduler.store.get(f"app:{app_id}:{version}")

    def _show_app(self, app: Json, embeds: Iterable[str]) -> Json:
        tasks = self._scheduler.tasks_of(app["id"])
        embeds = set(embeds)
        shown = {
            **later.definition(app),
            "tasksStaged": sum(task.started_at is None for task in tasks),
            "tasksRunning": sum(task.started_at is not None for task in tasks),
            "tasksHealthy": sum(task.healthy() for task in tasks),
            "tasksUnhealthy": sum(task.unhealthy() for task in tasks),
            "deployments": [{"id": deployment.id} for deployment in self._scheduler.deployments_of(app["id"])],
        }
        if "readiness" in embeds:
            shown["readinessCheckResults"] = self._scheduler.readiness_of(app["id"])
        if embeds & {"tasks", "failures"}:
            shown["tasks"] = [task.to_json() for task in tasks] + self._ended_tasks(app)
        if embeds & {"lastTaskFailure", "failures"} and app["id"] in self._scheduler.failures:
            shown["lastTaskFailure"] = self._scheduler.failures[app["id"]]
        return shown

    def _ended_tasks(self, app: Json) -> list[Json]:
        failure = self._scheduler.failures.get(app["id"])
        if not LATER or failure is None or failure["version"] != app["version"]:
            return []
        is_replaced = len(self._scheduler.tasks_of(app["id"])) >= app["instances"]
        return [] if is_replaced else [later.ended_task(failure)]

    def _publish_post(self, request: Request, app: Json) -> None:
        events, client = self._scheduler.events, request.client[0]
        events.publish("api_post_event", clientIp=client, uri=request.path, appDefinition=app)

    # Tasks

    def _tasks(self, request: Request) -> Answer:
        if request.headers.get("accept") == "text/plain":
            return self._endpoints()
        states = {"running", "staging"}
        selected = states & {*request.values("status"), *request.values("status[]")} or states
        tasks = [
            task for task in self._scheduler.tasks.values() if ("running" if task.started_at else "staging") in selected
        ]
        ports = {app["id"]: app["ports"] for app in self._scheduler.apps.values()}
        shown = [task.to_json(ports.get(task.app_id)) for task in tasks]
        if selected == states:
            for app in self._scheduler.apps.values():
                shown += [{**task, "servicePorts": app["ports"]} for task in self._ended_tasks(app)]
        return reply({"tasks": shown})

    def _endpoints(self) -> Answer:
        """Answer with a line for each service port, which lists the addresses of the running tasks."""
        lines = []
        for app_id, app in self._scheduler.apps.items():
            running = [task for task in self._scheduler.tasks_of(app_id) if task.started_at]
            for number, port in enumerate(app["ports"]):
                addresses = [f"{task.host}:{task.ports[number]}" for task in running if number < len(task.ports)]
                lines.append("\t".join([app_id[1:].replace("/", "_"), str(port), *addresses, "\n"]))
        return Response(200, "".join(lines).encode(), {"Content-Type": "text/plain", **CHUNKED})

    def _tasks_of(self, request: Request, name: str) -> Answer:
        return reply({"tasks": self._show_app(self._scheduler.app(absolute(name)), ["tasks"])["tasks"]})

    def _kill_tasks_of(self, request: Request, name: str) -> Answer:
        app_id = self._scheduler.app(absolute(name))["id"]
        tasks = self._scheduler.tasks_of(app_id)
        if self._scales(request, app_id):
            return self._scale_down(request, tasks)
        self._scheduler.kill_unless_locked(tasks)
        return reply({"tasks": [task.bare() for task in tasks]})

    def _kill_task(self, request: Request, name: str, task_id: str) -> Answer:
        app_id = self._scheduler.app(absolute(name))["id"]
        task = next((task for task in self._scheduler.tasks_of(app_id) if task.id == task_id), None)
        if self._scales(request, app_id):
            return self._scale_down(request, [task] if task else [])
        if task is None:
            return message(404, f"Task '{task_id}' does not exist")
        self._scheduler.kill_unless_locked([task])
        return reply({"task": task.bare()})

    def _kill_tasks(self, request: Request) -> Answer:
        scale = self._scales(request)
        ids = read(request.body).get("ids")
        if not isinstance(ids, list):
            raise malformed("/ids", "error.path.missing")
        if invalid := [task_id for task_id in ids if "." not in task_id]:
            raise Refused(400, {"message": f"Invalid task id '{invalid[0]}'."})
        tasks = [task for task_id in ids if (task := self._scheduler.tasks.get(task_id))]
        if not scale:
            self._scheduler.kill_unless_locked(tasks)
            return reply({"tasks": [{**task.bare(), "appId": task.app_id} for task in tasks]})
        return self._scale_down(request, tasks)

    def _scales(self, request: Request, app_id: str | None = None) -> bool:
        """Return whether the request has `scale=true`: each killed task then reduces its app's instances by one.

        Raises Refused.
        """
        if not request.flag("scale"):
            return False
        if request.flag("wipe"):
            raise Refused(400, {"message": "You cannot use scale and wipe at the same time."})
        if app_id is not None and not self._scheduler.tasks_of(app_id):
            raise unknown_app(app_id, thrown=True)
        return True

    def _scale_down(self, request: Request, tasks: list[Task]) -> Answer:
        changes: dict[str, Json | None] = {}
        for app_id, count in Counter(task.app_id for task in tasks).items():
            app = self._scheduler.app(app_id)
            changes[app_id] = {**app, "instances": max(0, app["instances"] - count)}
        target, condemned = self._scheduler.root.with_apps(changes), [task.id for task in tasks]
        return reply(self._scheduler.deploy(target, "/", force=request.flag("force"), condemned=condemned).receipt())

    # Deployments and queue

    def _deployments(self, request: Request) -> Answer:
        deployments = self._scheduler.deployments.values()
        return reply([deployment.to_json(self._scheduler.readiness_of) for deployment in deployments])

    def _cancel(self, request: Request, deployment_id: str) -> Answer:
        deployment = self._scheduler.deployments.get(deployment_id)
        if deployment is None:
            return message(404, f"DeploymentPlan {deployment_id} does not exist")
        if request.flag("force"):
            self._scheduler.cancel(deployment)
            return Response(202, headers={"Content-Type": PREFERRED_JSON})
        reverted = self._scheduler.deploy(self._scheduler.root.with_apps(deployment.original), "/", force=True)
        return reply(reverted.receipt())

    def _queue(self, request: Request) -> Answer:
        queue = [
            {
                "app": later.definition(app),
                "count": count,
                "delay": {"timeLeftSeconds": round(seconds), "overdue": seconds == 0},
            }
            for app, count, seconds in self._scheduler.waiting()
        ]
        return reply({"queue": queue})

    def _reset_delay(self, request: Request, name: str) -> Answer:
        app_id = absolute(name)
        if app_id not in [app["id"] for app, _, _ in self._scheduler.waiting()]:
            return message(404, f"Application {app_id} not found in tasks queue.")
        self._scheduler.reset_delay(app_id)
        return Response(204)

    # The instance

    def _info(self, request: Request) -> Answer:
        flags, master = self._flags, self._scheduler.driver.master
        config: Json = {
            "master": flags["master"],
            "failover_timeout": flags.number("failover_timeout"),
            "framework_name": flags["framework_name"],
            "ha": "ha" in flags.switches,
            "checkpoint": "checkpoint" in flags.switches,
            "local_port_min": flags.number("local_port_min"),
            "local_port_max": flags.number("local_port_max"),
            "executor": flags["executor"],
            "hostname": flags["hostname"],
            "webui_url": flags.get("webui_url"),
            "mesos_role": flags.get("mesos_role"),
            "task_launch_timeout": flags.number("task_launch_timeout"),
            "reconciliation_initial_delay": flags.number("reconciliation_initial_delay"),
            "reconciliation_interval": flags.number("reconciliation_interval"),
            "task_reservation_timeout": 20000,  # InfoResource.scala, MarathonConf.scala
            "features": [],
            "mesos_user": flags["mesos_user"],
            "leader_proxy_connection_timeout_ms": flags.number("leader_proxy_connection_timeout"),
            "leader_proxy_read_timeout_ms": flags.number("leader_proxy_read_timeout"),
            "mesos_leader_ui_url": flags.get("mesos_leader_ui_url") or (f"http://{master}/" if master else None),
        }
        zookeeper: Json = {
            "zk": flags["zk"],
            "zk_timeout": flags.number("zk_timeout"),
            "zk_session_timeout": flags.number("zk_session_timeout"),
            "zk_max_versions": flags.number("zk_max_versions"),
        }
        ports = {name: flags.number(name) for name in ("http_port", "https_port")}
        return reply(
            {
                "name": "marathon",
                "version": VERSION,
                "elected": True,
                "leader": self._address,
                "frameworkId": self._scheduler.framework_id,
                "marathon_config": config,
                "zookeeper_config": zookeeper,
                "event_subscriber": None,
                "http_config": {"assets_path": None, **ports},
            }
        )

    def _delete_leader(self, request: Request) -> Answer:
        self._scheduler.leadership.abdicate()
        return reply({"message": "Leadership abdicated"})

    def _events(self, request: Request) -> Answer:
        if "text/event-stream" not in request.headers.get("accept", ""):
            return jetty_error(405, request.path, "HTTP method GET is not supported by this URL")
        headers = {"Content-Type": "text/event-stream;charset=utf-8", "Connection": "close"}
        return Stream(self._scheduler.events.stream(request.client[0]), headers)

    def _ping(self, request: Request) -> Answer:
        headers = {"Access-Control-Allow-Credentials": "true", "Content-Type": "text/plain;charset=iso-8859-1"}
        return Response(200, b"pong\n", JETTY_NO_CACHE | headers)

    def _metrics(self, request: Request) -> Answer:
        running = [task.started_at is not None for task in self._scheduler.tasks.values()]
        values = {
            "app.count": len(self._scheduler.apps),
            "task.running.count": running.count(True),
            "task.staged.count": running.count(False),
        }
        gauges = {f"service.mesosphere.marathon.{name}": {"value": value} for name, value in values.items()}
        return reply(
            {"version": "3.0.0", "gauges": gauges, "counters": {}, "histograms": {}, "meters": {}, "timers": {}}
        )

    def _front(self, request: Request) -> Answer:
        text = f"A rehearsal double of Marathon {VERSION}. See <a href=/v2/apps>/v2/apps</a>."
        return Response(200, f"<!DOCTYPE html><title>Marathon</title><p>{text}".encode(), {"Content-Type": "text/html"})


def _embeds(request: Request) -> set[str]:
    return {re.sub("^apps?[.]", "", embed) for embed in request.values("embed")}


def _selects(selector: str, labels: dict[str, str]) -> bool:
    """Return whether labels match a selector: `name`, `name==value` or `name!=value`."""
    name, operator, value = ((part or "").strip() for part in re.split("(==|!=)|$", selector.strip(), maxsplit=1))
    return name in labels and (not operator or (labels[name] == value) == (operator == "=="))
