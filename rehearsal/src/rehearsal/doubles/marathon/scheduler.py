"""The state of the leader: apps, tasks, deployments and delays, and what follows from them.

At each tick, `_moves` derives from the current state how many tasks an app lacks, which tasks must end, and whether the
step of a deployment is complete. Nothing else needs to be remembered: the next leader reads the store, reconciles the
tasks with Mesos, and continues. Hold `lock` while reading or writing the state.
"""

import logging
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from kazoo.exceptions import KazooException

from ..common.http import Json
from .apps import Clock, assign_ports, is_upgrade, timestamp
from .deployments import Deployment, Moves, replace, scale, stop
from .errors import Refused, unknown_app
from .events import Events
from .flags import Flags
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


@dataclass
class Delay:
    """The delay of an app's next launch after a failure: `seconds` long, until `until` by the monotonic clock.

    Each failure lengthens it. Once a delay is over and removed, the next one starts at the minimum again.
    """

    seconds: float
    until: float


class Scheduler:
    """The scheduler during one term of leadership, from `start` to `stop`."""

    def __init__(self, flags: Flags, store: Store, masters: Masters, webui: str, failed: Callable[[], None]) -> None:
        """Read the store. `failed` is called when the store cannot be written, which ends the term."""
        self.flags = flags
        self.store = store
        self.events = Events()
        self.clock = Clock()
        self.lock = threading.Condition(threading.RLock())
        self._webui = webui
        self._failed = failed
        self._stopped = False
        self.framework_id: str | None = (store.get("framework:id") or {}).get("id")
        self.apps: dict[str, Json] = (store.get("group:root") or {}).get("apps", {})
        self.deployments = {kept["id"]: Deployment(**kept) for kept in self._kept("deployment:")}
        for deployment in self.deployments.values():  # written before its app, which may be missing in the store
            self.apps.pop(deployment.app_id, None)
            if deployment.target is not None:
                self.apps[deployment.app_id] = deployment.target
        self.tasks = {kept["id"]: Task(**kept) for kept in self._kept("task:")}
        self.failures = {kept["appId"]: kept for kept in self._kept("taskFailure:")}
        self.delays: dict[str, Delay] = {}
        for task in self.tasks.values():
            task.since = time.monotonic()
        self._revivals = 0  # REVIVE calls still to be sent for the missing tasks
        self._missing: list[tuple[str, str, int]] = []
        self._next_revival = 0.0  # by the monotonic clock, as the following
        self._next_reconciliation = float("inf")
        self._next_pruning = 0.0
        self.driver = Driver(masters, self._framework_info, self._handle)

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
                self._failed()

    # For the API

    def tasks_of(self, app_id: str) -> list[Task]:
        return sorted((task for task in self.tasks.values() if task.app_id == app_id), key=lambda task: task.staged_at)

    def app(self, app_id: str) -> Json:
        """Return the definition of an app. Raises Refused."""
        if app_id not in self.apps:
            raise unknown_app(app_id)
        return self.apps[app_id]

    def versions(self, app_id: str) -> list[str]:
        """Return the stored versions of an app, newest first."""
        prefix = len(f"app:{app_id}:")
        return sorted((key[prefix:] for key in self._version_keys(app_id)), reverse=True)

    def deployments_of(self, app_id: str) -> list[Deployment]:
        return [deployment for deployment in self.deployments.values() if deployment.app_id == app_id]

    def waiting(self) -> Iterator[tuple[Json, int, float]]:
        """Yield each app with missing tasks: its definition, their number, and the seconds until the next launch."""
        for app_id, moves in self._moves().items():
            if moves.launch:
                delay = self.delays.get(app_id)
                yield self.apps[app_id], moves.launch, max(0.0, delay.until - time.monotonic()) if delay else 0.0

    def deploy(
        self,
        app_id: str,
        target: Json | None,
        *,
        force: bool,
        restart: bool = False,
        condemned: Iterable[str] = (),
    ) -> Deployment:
        """Start a deployment that changes an app to the definition `target`, or deletes it if `target` is None.

        `restart` replaces all tasks. `condemned` are the ids of tasks to kill first. Raises Refused if another
        deployment locks the app; `force` cancels that deployment instead.
        """
        locked = self.deployments_of(app_id)
        if locked and not force:
            raise Refused(409, {"message": LOCKED, "deployments": [{"id": deployment.id} for deployment in locked]})
        for deployment in locked:
            self.cancel(deployment)
        version = self.clock.version()
        original = self.apps.get(app_id)
        if target is not None:
            self._define(app_id, original, target, version, restart)
        else:
            del self.apps[app_id]
        deployment = Deployment.plan(version, app_id, original, target, restart=restart, condemned=tuple(condemned))
        self.store.put(f"deployment:{deployment.id}", deployment.kept())
        self.store.put("group:root", {"apps": self.apps, "version": version})
        self.deployments[deployment.id] = deployment
        if restart or (original and target and is_upgrade(original, target)):
            self.delays.pop(app_id, None)
        self.events.publish("group_change_success", groupId=app_id.rpartition("/")[0] or "/", version=version)
        self._publish_step(deployment)
        self.lock.notify_all()
        return deployment

    def cancel(self, deployment: Deployment) -> None:
        """Stop a deployment at its current step."""
        del self.deployments[deployment.id]
        self.store.remove(f"deployment:{deployment.id}")
        self.events.publish("deployment_failed", id=deployment.id, plan=self._plan(deployment))

    def kill(self, task: Task) -> None:
        """Kill a task. Its replacement may start before the task has ended."""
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
        moves = self._moves()
        for move in moves.values():
            for task in move.kill:
                self.kill(task)
        present = time.monotonic()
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
        while deployment.action is not None and self._moves_for(deployment).done:
            step = deployment.current_step()
            self.events.publish("deployment_step_success", plan=self._plan(deployment), currentStep=step)
            deployment.step += 1
            self.store.put(f"deployment:{deployment.id}", deployment.kept())
            self._publish_step(deployment)
        if deployment.action is None:
            del self.deployments[deployment.id]
            self.store.remove(f"deployment:{deployment.id}")
            if deployment.target is None:
                self._remove_app(deployment.app_id)
            self.events.publish("deployment_success", id=deployment.id, plan=self._plan(deployment))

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
        moves |= {app_id: scale(app, self.tasks_of(app_id)) for app_id, app in self.apps.items()}
        for deployment in self.deployments.values():
            moves[deployment.app_id] = self._moves_for(deployment)
        return moves

    def _moves_for(self, deployment: Deployment) -> Moves:
        tasks = self.tasks_of(deployment.app_id)
        match deployment.action, deployment.target:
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
                    log.error("Error from Mesos: %s", event["error"]["message"])
                    if "removed" in event["error"]["message"]:
                        self.framework_id = None
                        self.store.remove("framework:id")
            self.lock.notify_all()

    def _match(self, offers: list[Offer]) -> None:
        """Launch the missing tasks, each on the host with the fewest tasks of its app."""
        most = self.flags.number("max_tasks_per_offer")
        for app_id, count in self._ready().items():
            for _ in range(count):
                live = [task for task in self.tasks_of(app_id) if task.live]
                crowd = Counter(task.host for task in live)
                free = sorted((o for o in offers if len(o.launches) < most), key=lambda offer: crowd[offer.host])
                task = next(filter(None, (offer.place(self.apps[app_id], live) for offer in free)), None)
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
        if "uuid" in status:
            acknowledged = {"agent_id": status["agent_id"], "task_id": status["task_id"], "uuid": status["uuid"]}
            self.driver.call("ACKNOWLEDGE", acknowledge=acknowledged)

    def _ended(self, task: Task, state: str, status: Json) -> None:
        del self.tasks[task.id]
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

    def _define(self, app_id: str, original: Json | None, target: Json, version: str, restart: bool) -> None:
        """Store a definition with its version and service ports."""
        taken = {port for app in self.apps.values() if app["id"] != app_id for port in app["ports"]}
        low, high = self.flags.number("local_port_min"), self.flags.number("local_port_max")
        assign_ports(target, original, taken, low, high)
        changed_at = version
        if original and not is_upgrade(original, target):
            if not restart and original["instances"] == target["instances"]:  # unchanged (GroupVersioningUtil.scala)
                self.apps[app_id] = original
                return
            changed_at = original["versionInfo"]["lastConfigChangeAt"]
        target["version"] = version
        target["versionInfo"] = {"lastScalingAt": version, "lastConfigChangeAt": changed_at}
        self.apps[app_id] = target
        self.store.put(f"app:{app_id}:{version}", target)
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
        if deployment.action:
            step = deployment.current_step()
            self.events.publish("deployment_info", plan=self._plan(deployment), currentStep=step)

    def _plan(self, deployment: Deployment) -> Json:
        return deployment.to_event([app for app_id, app in self.apps.items() if app_id != deployment.app_id])
