"""The state of the leader: apps, tasks, deployments and delays, and what follows from them.

At each tick, `_moves` derives from the current state how many tasks an app lacks, which tasks must end, and whether the
step of a deployment is complete. Nothing else needs to be remembered: the next leader reads the store, reconciles the
tasks with Mesos, and continues. Hold `lock` while reading or writing the state.
"""

import copy
import dataclasses
import logging
import threading
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Protocol

from kazoo.exceptions import KazooException

from ..common.http import Json
from ..common.releases import LATER
from . import validation
from .apps import Clock, assign_ports, is_upgrade, timestamp
from .deployments import Deployment, Moves, replace, scale, stop
from .errors import Refused, refuse_invalid, unknown_app
from .events import Events
from .flags import Flags
from .groups import Root
from .mesos import Driver, Masters
from .tasks import TERMINAL, Offer, Task
from .zk import Store

TICK = 0.5  # seconds between two checks of what is due
PRUNE_INTERVAL = 10.0  # seconds between removals of delays that are over
KILL_AGAIN = 5.0  # seconds after which a KILL is repeated
LOCKED = (
    "App is locked by one or more deployments. Override with the option '?force=true'. "
    "View details at '/v2/deployments/<DEPLOYMENT_ID>'."
)

log = logging.getLogger(__name__)


@dataclasses.dataclass
class Delay:
    """The delay of an app's next launch after a failure: `seconds` long, until `until` by the monotonic clock.

    Each failure lengthens it. Once a delay is over and removed, the next one starts at the minimum again.
    """

    seconds: float
    until: float


class Leadership(Protocol):
    """The ways in which a scheduler ends its term."""

    def restart(self) -> None:
        """Start a new term with the state in ZooKeeper."""

    def abdicate(self) -> None:
        """Let another instance lead."""

    def give_up(self, reason: str) -> None:
        """End the process."""


class Scheduler:
    """The scheduler during one term of leadership, from `start` to `stop`."""

    def __init__(self, flags: Flags, store: Store, masters: Masters, webui: str, leadership: Leadership) -> None:
        """Read the store."""
        self.flags = flags
        self.store = store
        self.events = Events()
        self.clock = Clock()
        self.lock = threading.Condition(threading.RLock())
        self._webui = webui
        self.leadership = leadership
        self._stopped = False
        self.framework_id: str | None = (store.get("framework:id") or {}).get("id")
        self.root = Root(**(store.get("group:root") or {"version": timestamp()}))
        self.deployments = {kept["id"]: Deployment(**kept) for kept in self._kept("deployment:")}
        for deployment in self.deployments.values():  # written before the root group, which may lack its change
            self.root = self.root.with_apps(deployment.target)
        self.tasks = {kept["id"]: Task(**kept) for kept in self._kept("task:")}
        self.failures = {kept["appId"]: kept for kept in self._kept("taskFailure:")}
        self.delays: dict[str, Delay] = {}
        for task in self.tasks.values():
            task.since = time.monotonic()
        self._killing: set[str] = set()  # ids of tasks that were killed through the API, and lock their apps
        self._unscaled: set[str] = set()  # ids of apps that are not scaled until a task ends or all apps are scaled
        self._next_scaling = time.monotonic() + flags.seconds("scale_apps_initial_delay")
        self._revivals = 0  # REVIVE calls still to be sent for the missing tasks
        self._missing: list[tuple[str, str, int]] = []
        self._next_revival = 0.0  # by the monotonic clock, as the following
        self._next_reconciliation = float("inf")
        self._next_pruning = 0.0
        self.driver = Driver(masters, self._framework_info, self._handle, self._disconnected)

    def start(self) -> None:
        self.driver.start()
        threading.Thread(target=self._run, name="scheduler", daemon=True).start()

    def stop(self) -> None:
        with self.lock:
            self._stopped = True
            self.lock.notify_all()
        self.driver.stop()
        self.events.close()

    @property
    def stopped(self) -> bool:
        return self._stopped

    @contextmanager
    def guarded(self) -> Iterator[None]:
        """Hold the lock. If the store fails, end the term, because the state may be ahead of the store."""
        with self.lock:
            try:
                yield
            except KazooException as error:
                log.error("Lost the store: %r", error)
                self._stopped = True
                self.leadership.restart()

    # For the API

    @property
    def apps(self) -> dict[str, Json]:
        return self.root.apps

    def tasks_of(self, app_id: str) -> list[Task]:
        return sorted((task for task in self.tasks.values() if task.app_id == app_id), key=lambda task: task.staged_at)

    def app(self, app_id: str, *, thrown: bool = False) -> Json:
        """Return the definition of an app. Raises Refused; for `thrown` see there."""
        if app_id not in self.apps:
            raise unknown_app(app_id, thrown=thrown)
        return self.apps[app_id]

    def versions(self, app_id: str) -> list[str]:
        """Return the stored versions of an app, newest first."""
        return sorted((key.split(":", 2)[2] for key in self._version_keys(app_id)), reverse=True)

    def deployments_of(self, app_id: str) -> list[Deployment]:
        return [deployment for deployment in self.deployments.values() if app_id in deployment.target]

    def readiness_of(self, app_id: str) -> list[Json]:
        """Return the results of readiness checks in the deployment of an app."""
        versions = [deployment.version for deployment in self.deployments_of(app_id)]
        return [task.readiness for task in self.tasks_of(app_id) if task.readiness and task.version in versions]

    def waiting(self) -> Iterator[tuple[Json, int, float]]:
        """Yield each app with missing tasks: its definition, their number, and the seconds until the next launch."""
        for app_id, moves in self._moves().items():
            if moves.launch:
                delay = self.delays.get(app_id)
                yield self.apps[app_id], moves.launch, max(0.0, delay.until - time.monotonic()) if delay else 0.0

    def deploy(
        self, target: Root, group: str, *, force: bool, restart: str | None = None, condemned: Iterable[str] = ()
    ) -> Deployment:
        """Start a deployment that changes the root group to `target`. `group` is the group that the request changes.

        `restart` is the id of an app whose tasks are all replaced. `condemned` are the ids of tasks to kill first.
        Raises Refused if the target is invalid, or if an affected app is locked. `force` overrides locks.
        """
        target = self._versioned(target, restart)
        refuse_invalid(validation.of_root(self.root, target))
        deployment = Deployment.plan(self.root, target, restart=restart, condemned=tuple(condemned))
        others = [other for other in self.deployments.values() if other.target.keys() & deployment.target.keys()]
        if not force and any(map(self._is_locked, deployment.target)):
            raise Refused(409, {"message": LOCKED, "deployments": [{"id": other.id} for other in others]})
        for other in others:
            self.cancel(other)
        self._unscaled -= deployment.target.keys()
        for app_id, app in deployment.target.items():
            original = deployment.original[app_id]
            if app:
                self._store_version(app)
            if app_id == restart or (original and app and is_upgrade(original, app)):
                self.delays.pop(app_id, None)
        self.root = target
        self.store.put(f"deployment:{deployment.id}", deployment.kept())
        self.store.put("group:root", dataclasses.asdict(target))
        self.deployments[deployment.id] = deployment
        self._publish_step(deployment)
        self.events.publish("group_change_success", groupId=group, version=target.version)
        self.lock.notify_all()
        return deployment

    def cancel(self, deployment: Deployment) -> None:
        """Stop a deployment at its current step. Old tasks stay, and missing ones leave the queue."""
        del self.deployments[deployment.id]
        self._unscaled |= deployment.target.keys()
        self.store.remove(f"deployment:{deployment.id}")
        self.events.publish("deployment_failed", id=deployment.id, plan=deployment.to_event(self.root))

    def kill_unless_locked(self, tasks: list[Task]) -> None:
        """Kill tasks for a request, except those of a locked app. In 1.1.1 they lock their apps until they end."""
        for task in [task for task in tasks if not self._is_locked(task.app_id)]:
            if not LATER:
                self._killing.add(task.id)
            self.kill(task)

    def _is_locked(self, app_id: str) -> bool:
        return bool(self.deployments_of(app_id)) or any(task.id in self._killing for task in self.tasks_of(app_id))

    def kill(self, task: Task) -> None:
        """Send a KILL for a task."""
        task.killed_at = time.monotonic()
        self.driver.call("KILL", kill={"task_id": {"value": task.id}, "agent_id": {"value": task.slave_id}})
        self.lock.notify_all()

    def add_failure(self, task: Task, state: str, message: str, *, delay: bool = True) -> None:
        """Store why a task failed. With `delay`, its app waits before the next launch, longer after each failure."""
        failure = {
            "appId": task.app_id,
            "host": task.host,
            "message": message,
            "state": state,
            "taskId": task.id,
            "timestamp": timestamp(),
            "version": task.version,
            "slaveId": task.slave_id,
        }
        self.failures[task.app_id] = failure
        self.store.put(f"taskFailure:{task.app_id}", failure)
        if delay:
            self._delay(task.app_id)

    def reset_delay(self, app_id: str) -> None:
        self.delays.pop(app_id, None)
        self.lock.notify_all()

    # Time

    def _run(self) -> None:
        with self.guarded():
            while not self._stopped:
                self._tick()
                self.lock.wait(TICK)

    def _tick(self) -> None:
        present = time.monotonic()
        if present >= self._next_scaling:
            self._unscaled.clear()
            self._next_scaling = present + self.flags.seconds("scale_apps_interval")
        for moves in self._moves().values():
            for task in moves.kill:
                self.kill(task)
        for task in self.tasks.values():
            late = task.started_at is None and present - task.since > self.flags.seconds("task_launch_timeout")
            if late if task.killed_at is None else present - task.killed_at > KILL_AGAIN:
                self.kill(task)
        for deployment in list(self.deployments.values()):
            self._advance(deployment)
        if present >= self._next_pruning:
            self.delays = {app_id: delay for app_id, delay in self.delays.items() if delay.until > present}
            self._next_pruning = present + PRUNE_INTERVAL
        if present >= self._next_reconciliation:
            self._reconcile()
        self._revive()

    def _advance(self, deployment: Deployment) -> None:
        """Complete the steps that are done, and the deployment after its last step."""
        while deployment.actions and all(self._moves_for(deployment, app_id).done for app_id in deployment.actions):
            for app_id, action in deployment.actions.items():
                if action == "StopApplication":
                    self._remove_app(app_id)
                elif action == "RestartApplication" and self.apps[app_id]["instances"] == 0:
                    self._unscaled.add(app_id)
            plan, step = deployment.to_event(self.root), deployment.current_step()
            self.events.publish("deployment_step_success", plan=plan, currentStep=step)
            deployment.step += 1
            self.store.put(f"deployment:{deployment.id}", deployment.kept())
            self._publish_step(deployment)
        if not deployment.actions:
            del self.deployments[deployment.id]
            self.store.remove(f"deployment:{deployment.id}")
            self.events.publish("deployment_success", id=deployment.id, plan=deployment.to_event(self.root))

    def _revive(self) -> None:
        """While tasks are missing, ask Mesos for offers, including resources that were declined."""
        missing = [(app_id, self.apps[app_id]["version"], count) for app_id, count in self._ready().items()]
        if missing != self._missing:
            self._missing, self._revivals = missing, self.flags.number("revive_offers_repetitions")
        present = time.monotonic()
        if missing and self._revivals and present >= self._next_revival and self.driver.call("REVIVE"):
            self._revivals -= 1
            self._next_revival = present + self.flags.seconds("min_revive_offers_interval")

    def _reconcile(self) -> None:
        known = [{"task_id": {"value": task.id}, "agent_id": {"value": task.slave_id}} for task in self.tasks.values()]
        if known:
            self.driver.call("RECONCILE", reconcile={"tasks": known})
        self.driver.call("RECONCILE", reconcile={"tasks": []})
        self._next_reconciliation = time.monotonic() + self.flags.seconds("reconciliation_interval")

    # What follows from the state

    def _moves(self) -> dict[str, Moves]:
        """Return what each app needs now. The tasks of a deleted app must end."""
        moves = {task.app_id: stop(self.tasks_of(task.app_id)) for task in self.tasks.values()}
        for app_id, app in self.apps.items():
            rests = app_id in self._unscaled or self._is_locked(app_id)
            moves[app_id] = Moves() if rests else scale(app, self.tasks_of(app_id))
        for deployment in self.deployments.values():
            moves |= {app_id: self._moves_for(deployment, app_id) for app_id in deployment.actions}
        return moves

    def _moves_for(self, deployment: Deployment, app_id: str) -> Moves:
        tasks = self.tasks_of(app_id)
        match deployment.actions[app_id], deployment.target[app_id]:
            case "ScaleApplication", dict(app):
                return scale(app, tasks, deployment.condemned)
            case "RestartApplication", dict(app):
                return replace(app, tasks)
            case "StopApplication", _:
                return stop(tasks)
            case _:  # StartApplication, which only adds the app
                return Moves(done=True)

    def _ready(self) -> dict[str, int]:
        """Return the number of missing tasks of each app that is not delayed."""
        return {app["id"]: count for app, count, seconds in self.waiting() if not seconds}

    # Events of Mesos

    def _framework_info(self) -> Json:
        with self.lock:
            info: Json = {
                "user": self.flags["mesos_user"],
                "name": self.flags["framework_name"],
                "failover_timeout": self.flags.number("failover_timeout"),
                "checkpoint": "checkpoint" in self.flags.switches,
                "hostname": self.flags["hostname"],
                "webui_url": self.flags.get("webui_url") or self._webui,
            }
            return info | ({"id": {"value": self.framework_id}} if self.framework_id else {})

    def _handle(self, event: Json) -> None:
        with self.guarded():
            match event["type"]:
                case "SUBSCRIBED":
                    self.framework_id = event["subscribed"]["framework_id"]["value"]
                    self.store.put("framework:id", {"id": self.framework_id})
                    log.info("Subscribed as framework %s", self.framework_id)
                    self._missing = []
                    self._reconcile()
                case "OFFERS":  # for a maintenance window, Mesos 0.28.0 sends one with nothing but `inverse_offers`
                    self._match([Offer(offer) for offer in event["offers"].get("offers", ())])
                case "UPDATE":
                    self._update(event["update"]["status"])
                case "ERROR":
                    self._error(event["error"]["message"])
            self.lock.notify_all()

    def _error(self, text: str) -> None:
        """End the process. After the removal of its framework, the next start registers a new one."""
        if text == "Framework has been removed":
            self.store.remove("framework:id")
        log.warning("Error: %s", text)
        self.leadership.give_up("Committing suicide!")

    def _disconnected(self) -> None:
        log.warning("Disconnected")
        self.leadership.abdicate()

    def _match(self, offers: list[Offer]) -> None:
        """Launch the missing tasks, each on the host with the fewest tasks of its app."""
        most = self.flags.number("max_tasks_per_offer")
        for app_id, count in self._ready().items():
            for _ in range(count):
                live = [task for task in self.tasks_of(app_id) if task.live]
                crowd = Counter(task.host for task in live)
                free = sorted((o for o in offers if len(o.launches) < most), key=lambda offer: crowd[offer.host])
                current = [task for task in live if task.current(self.apps[app_id])]  # ResourceMatcher.scala
                task = next(filter(None, (offer.place(self.apps[app_id], current) for offer in free)), None)
                if task is None:
                    break
                task.since = time.monotonic()
                self.tasks[task.id] = task
                self.store.put(f"task:{task.id}", task.kept())
        filters = {"refuse_seconds": self.flags.seconds("decline_offer_duration")}
        for offer in offers:
            ids = [{"value": offer.id}]
            if offer.launches:
                log.info("Launching on %s: %s", offer.host, [info["task_id"]["value"] for info in offer.launches])
                operations = [{"type": "LAUNCH", "launch": {"task_infos": offer.launches}}]
                self.driver.call("ACCEPT", accept={"offer_ids": ids, "operations": operations, "filters": filters})
            else:
                self.driver.call("DECLINE", decline={"offer_ids": ids, "filters": filters})

    def _update(self, status: Json) -> None:
        task_id, state = status["task_id"]["value"], status["state"]
        task = self.tasks.get(task_id)
        if task is None:
            if state not in TERMINAL:
                log.warning("Killing the unknown task %s", task_id)
                self.driver.call("KILL", kill={"task_id": status["task_id"]})
        elif state in TERMINAL:
            self._ended(task, state, status)
        elif state == "TASK_RUNNING" and task.started_at is None:
            task.started_at = timestamp()
            networks = status.get("container_status", {}).get("network_infos", [])
            task.addresses = [network["ip_address"] for network in networks if "ip_address" in network]
            self.store.put(f"task:{task.id}", task.kept())
            self._publish_status(task, state, status)
            for deployment in self.deployments_of(task.app_id):  # at once: the task may fail before the next tick
                self._advance(deployment)
        if "uuid" in status:
            acknowledged = {"agent_id": status["agent_id"], "task_id": status["task_id"], "uuid": status["uuid"]}
            self.driver.call("ACKNOWLEDGE", acknowledge=acknowledged)

    def _ended(self, task: Task, state: str, status: Json) -> None:
        del self.tasks[task.id]
        self._killing.discard(task.id)
        self._unscaled.discard(task.app_id)
        self.store.remove(f"task:{task.id}")
        log.info("%s: %s %s", task.id, state, status.get("message", ""))
        if task.live and state in ("TASK_FAILED", "TASK_LOST", "TASK_ERROR"):
            self.add_failure(task, state, status.get("message", ""))
        elif task.live and state == "TASK_FINISHED":
            self._delay(task.app_id)
        self._publish_status(task, state, status)

    # Stored state

    def _delay(self, app_id: str) -> None:
        if app := self.apps.get(app_id):
            before = self.delays.get(app_id)
            seconds = before.seconds * app["backoffFactor"] if before else float(app["backoffSeconds"])
            seconds = min(seconds, float(app["maxLaunchDelaySeconds"]))
            self.delays[app_id] = Delay(seconds, time.monotonic() + seconds)

    def _versioned(self, target: Root, restart: str | None) -> Root:
        """Return `target` with a new version, and with service ports and versions for the apps that change."""
        version = self.clock.version()
        taken = {port for root in (self.root, target) for app in root.apps.values() for port in app["ports"]}
        low, high = self.flags.number("local_port_min"), self.flags.number("local_port_max")
        apps = dict(target.apps)
        for app_id, given in target.apps.items():
            original = self.apps.get(app_id)
            if given is original and app_id != restart:
                continue
            app = copy.deepcopy(given)
            assign_ports(app, original, taken, low, high)
            taken.update(app["ports"])
            changed_at = version
            if original and not is_upgrade(original, app):
                if app_id != restart and original["instances"] == app["instances"]:  # GroupVersioningUtil.scala
                    apps[app_id] = original
                    continue
                changed_at = original["versionInfo"]["lastConfigChangeAt"]
            times = {"lastScalingAt": version, "lastConfigChangeAt": changed_at}
            apps[app_id] = {**app, "version": version, "versionInfo": times}
        return Root(version, apps, target.groups)

    def _store_version(self, app: Json) -> None:
        app_id = app["id"]
        self.store.put(f"app:{app_id}:{app['version']}", app)
        for key in self._version_keys(app_id)[: -self.flags.number("zk_max_versions")]:
            self.store.remove(key)

    def _remove_app(self, app_id: str) -> None:
        for key in self._version_keys(app_id):
            self.store.remove(key)
        self.store.remove(f"taskFailure:{app_id}")
        self.failures.pop(app_id, None)
        self.delays.pop(app_id, None)
        self.events.publish("app_terminated_event", appId=app_id)

    def _version_keys(self, app_id: str) -> list[str]:
        return self.store.keys(f"app:{app_id}:")

    def _kept(self, prefix: str) -> Iterator[Json]:
        return (kept for key in self.store.keys(prefix) if (kept := self.store.get(key)) is not None)

    # Events

    def _publish_status(self, task: Task, state: str, status: Json) -> None:
        self.events.publish(
            "status_update_event",
            slaveId=task.slave_id,
            taskId=task.id,
            taskStatus=state,
            message=status.get("message", ""),
            appId=task.app_id,
            host=task.host,
            ipAddresses=[{"ipAddress": address, "protocol": "IPv4"} for address in task.addresses],
            ports=task.ports,
            version=task.version,
        )

    def _publish_step(self, deployment: Deployment) -> None:
        """Publish the start of the current step, and the health checks of apps that no earlier step affects."""
        if deployment.actions:
            plan, step = deployment.to_event(self.root), deployment.current_step()
            self.events.publish("deployment_info", plan=plan, currentStep=step)
        for app_id in deployment.actions:
            app = deployment.target[app_id]
            if app and not any(app_id in step for step in deployment.steps[: deployment.step]):
                for check in app["healthChecks"]:
                    self.events.publish(
                        "add_health_check_event", appId=app_id, version=app["version"], healthCheck=check
                    )
