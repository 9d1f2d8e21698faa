"""Mesos' scheduler HTTP API, `POST /api/v1/scheduler`, on an elected master: calls in JSON, events in RecordIO.

Sources: the recorded conversation in tests/payloads/mesos-0.28.0/one-node/scheduler-v1.jsonl; Mesos' documentation,
docs/scheduler-http-api.md; `src/master/master.cpp` for messages.
"""

import time
import uuid
from collections.abc import Callable

from ..common.http import Json, Request, Response
from ..common.resources import ResourceError, Resources
from .glog import Log
from .http import EventStream, not_allowed, text
from .state import Cluster, Framework, Offer, RegisteredSlave
from .tasks import TERMINAL, Task, make_status, now

HEARTBEAT = 15.0  # seconds
REFUSE_SECONDS = 5.0  # default time for which a framework gets no new offer of the resources that it declined
ALLOCATABLE = Resources.parse("cpus:0.01"), Resources.parse("mem:32")  # an offer contains at least one of these


class Scheduler:
    """The scheduler API of an elected master, with the calls, events and offers of all frameworks."""

    def __init__(self, cluster: Cluster, master_id: str, log: Log, allocation_interval: float) -> None:
        self._cluster = cluster
        self._master_id = master_id
        self._log = log
        self._allocation_interval = allocation_interval
        self._next_allocation = 0.0  # by the monotonic clock

    def serve(self, request: Request) -> Response | EventStream:
        """Answer a call of a framework."""
        if request.method != "POST":
            return not_allowed(request, "POST")
        try:
            call = request.json()
            if call["type"] == "SUBSCRIBE":
                return self._subscribe(call)
            return self._answer(call, request.headers.get("mesos-stream-id"))
        except (ValueError, LookupError, TypeError, AttributeError) as error:
            return text(400, f"The rehearsal double cannot read this call: {error!r}")

    def _answer(self, call: Json, stream_id: str | None) -> Response:
        with self._cluster.lock:
            framework = self._cluster.frameworks.get(call["framework_id"]["value"])
            if framework is None:
                return text(400, "Framework cannot be found")
            if framework.stream is None:
                return text(403, "Framework is not subscribed")
            if stream_id is None:
                return text(400, "All non-subscribe calls should include the 'Mesos-Stream-Id' header")
            if stream_id != framework.stream_id:
                return text(
                    400,
                    "The stream ID included in this request didn't match the stream ID "
                    f"currently associated with framework ID '{framework.id}'",
                )
            self._handle(framework, call["type"], call.get(call["type"].lower(), {}))
        return text(202)

    def _handle(self, framework: Framework, kind: str, content: Json) -> None:
        self._log.info("http.cpp:390", f"Processing {kind} call for framework {framework}")
        match kind:
            case "ACCEPT":
                self._accept(framework, content)
            case "DECLINE":
                self._decline(framework, content)
            case "KILL":
                self._kill(framework, content)
            case "ACKNOWLEDGE":
                self._acknowledge(framework, content)
            case "RECONCILE":
                self._reconcile(framework, content)
            case "TEARDOWN":
                self.remove(framework)
            case "SUPPRESS":
                framework.suppressed = True
            case "REVIVE":
                framework.suppressed = False
                framework.filters.clear()
                self._next_allocation = 0.0
            case _:  # SHUTDOWN and MESSAGE are for custom executors; Mesos' allocator ignores REQUEST as well
                self._cluster.counts["dropped_messages"] += 1
                self._log.warning("master.cpp:3000", f"Dropping {kind} call of framework {framework}")

    # Subscriptions

    def _subscribe(self, call: Json) -> EventStream:
        info = call["subscribe"]["framework_info"]
        framework_id = (call.get("framework_id") or info.get("id") or {}).get("value")
        stream_id = str(uuid.uuid4())
        stream = EventStream({"Mesos-Stream-Id": stream_id}, lambda: self._disconnected(stream))
        checkpoint = "enabled" if info.get("checkpoint") else "disabled"
        with self._cluster.lock:
            self._log.info("master.cpp:2231", f"Received SUBSCRIBE call for framework '{info['name']}'")
            if framework_id in [framework.id for framework in self._cluster.completed]:
                stream.send({"type": "ERROR", "error": {"message": "Framework has been removed"}})
                stream.close()
                return stream
            self._log.info(
                "master.cpp:2302",
                f"Subscribing framework {info['name']} with checkpointing {checkpoint} and capabilities [  ]",
            )
            framework = self._cluster.frameworks.get(framework_id or "")
            if framework is None:
                number = self._cluster.next_number("F")
                framework = self._add(framework_id or f"{self._master_id}-{number:04d}", info)
            else:
                framework.reregistered_time = now()
                if framework.stream:
                    framework.send("ERROR", error={"message": "Framework failed over"})
                    framework.stream.close()
                self._withdraw_offers(framework)
            framework.info = info
            framework.stream, framework.stream_id = stream, stream_id
            framework.removed_at, framework.suppressed = None, False
            framework.filters.clear()
            framework.send("SUBSCRIBED", subscribed={"framework_id": {"value": framework.id}})
            self._send_heartbeat(framework)
            self._next_allocation = 0.0
        return stream

    def _add(self, framework_id: str, info: Json) -> Framework:
        framework = Framework(framework_id, info, now())
        for slave in self._cluster.slaves.values():
            framework.tasks |= {t.id: t for t in slave.tasks.values() if t.framework_id == framework_id}
        self._cluster.frameworks[framework_id] = framework
        self._log.info("hierarchical.cpp:265", f"Added framework {framework_id}")
        return framework

    def _disconnected(self, stream: EventStream) -> None:
        with self._cluster.lock:
            for framework in self._cluster.frameworks.values():
                if framework.stream is stream:
                    seconds = float(framework.info.get("failover_timeout", 0))
                    self._log.info("master.cpp:1212", f"Framework {framework} disconnected")
                    self._log.info("master.cpp:1236", f"Giving framework {framework} {seconds:g}secs to failover")
                    framework.stream, framework.removed_at = None, time.monotonic() + seconds
                    self._withdraw_offers(framework)

    def remove(self, framework: Framework) -> None:
        """Remove a framework: kill its tasks, and refuse its id from now on."""
        self._log.info("master.cpp:5580", f"Removing framework {framework}")
        self._withdraw_offers(framework)
        for slave in self._cluster.slaves.values():
            if any(task.framework_id == framework.id for task in slave.tasks.values()):
                slave.stream.send({"type": "SHUTDOWN_FRAMEWORK", "framework_id": framework.id})
        for task in list(framework.tasks.values()):
            task.update(make_status(task.id, "TASK_KILLED", "SOURCE_MASTER", reason="REASON_FRAMEWORK_REMOVED"))
            self._cluster.forget(task)
        framework.unregistered_time = now()
        del self._cluster.frameworks[framework.id]
        self._cluster.completed.append(framework)
        while len(self._cluster.completed) > self._cluster.max_completed_frameworks:
            self._cluster.completed.popleft()
        framework.stream = None  # Mesos 0.28.0 leaves it open, and sends no error

    # Time and offers

    def tick(self) -> None:
        """Send heartbeats, remove frameworks whose failover timeout has expired, and make offers, each when due."""
        with self._cluster.lock:
            present = time.monotonic()
            for framework in list(self._cluster.frameworks.values()):
                if framework.stream and present >= framework.next_heartbeat:
                    self._send_heartbeat(framework)
                if framework.removed_at is not None and present >= framework.removed_at:
                    self._log.info("master.cpp:4860", f"Framework failover timeout, removing framework {framework}")
                    self.remove(framework)
            if present >= self._next_allocation:
                self._next_allocation = present + self._allocation_interval
                self._allocate()

    def _send_heartbeat(self, framework: Framework) -> None:
        framework.next_heartbeat = time.monotonic() + HEARTBEAT
        framework.send("HEARTBEAT")

    def _allocate(self) -> None:
        """Offer the free resources of each slave to one framework.

        It is the framework with the lowest dominant share among those that have not declined these resources.
        """
        offers: dict[str, list[Offer]] = {}
        for slave in self._cluster.slaves.values():
            free = slave.total - slave.used - self._cluster.offered(slave_id=slave.id)
            if not self._cluster.is_active(slave) or not any(free.contains(least) for least in ALLOCATABLE):
                continue
            candidates = [
                framework
                for framework in self._cluster.frameworks.values()
                if framework.stream and not framework.suppressed and not framework.filters_out(slave.id, free)
            ]
            if candidates:
                framework = min(candidates, key=self._dominant_share)
                offer = Offer(f"{self._master_id}-O{self._cluster.next_number('O')}", framework.id, slave, free)
                self._cluster.offers[offer.id] = offer
                offers.setdefault(framework.id, []).append(offer)
        for framework_id, made in offers.items():
            shown = [_show_offer(offer) for offer in made]
            self._cluster.frameworks[framework_id].send("OFFERS", offers={"offers": shown})

    def _dominant_share(self, framework: Framework) -> float:
        held = framework.used + self._cluster.offered(framework_id=framework.id)
        totals = {
            name: sum(slave.total.get(name) for slave in self._cluster.slaves.values()) for name in ("cpus", "mem")
        }
        return max(held.get(name) / total if total else 0.0 for name, total in totals.items())

    def _withdraw_offers(self, framework: Framework) -> None:
        """Delete the offers of a framework without notifying it."""
        offers = self._cluster.offers
        for offer_id in [offer.id for offer in offers.values() if offer.framework_id == framework.id]:
            del offers[offer_id]

    # Calls

    def _accept(self, framework: Framework, accept: Json) -> None:
        infos = [
            info
            for operation in accept.get("operations", [])
            if operation["type"] == "LAUNCH"
            for info in operation["launch"]["task_infos"]
        ]
        offers, problem = self._claim(framework, accept.get("offer_ids", []))
        if problem or not offers:
            for info in infos:
                message = f"Task launched with invalid offers: {problem}"
                self._refuse(framework, info, "TASK_LOST", message, "REASON_INVALID_OFFERS")
            return
        slave = offers[0].slave
        left = Resources.none()
        for offer in offers:
            left = left + offer.resources
        for info in infos:
            if flaw := _find_flaw(framework, slave, info, left):
                self._refuse(framework, info, "TASK_ERROR", flaw, "REASON_TASK_INVALID")
                continue
            task = Task(info, framework.id)
            left = left - task.resources
            framework.tasks[task.id] = slave.tasks[framework.id, task.id] = task
            self._log.info(
                "master.cpp:3703",
                f"Launching task {task.id} of framework {framework} with resources {task.resources} on slave {slave}",
            )
            slave.stream.send(
                {"type": "LAUNCH", "framework_id": framework.id, "framework": framework.info, "task": info}
            )
        self._add_filter(framework, slave, left, accept)

    def _claim(self, framework: Framework, offer_ids: list[Json]) -> tuple[list[Offer], str]:
        """Delete these offers and return them, with an error message that is empty if they can be accepted."""
        claimed, problem = [], "" if offer_ids else "No offers specified"
        for offer_id in [entry["value"] for entry in offer_ids]:
            offer = self._cluster.offers.get(offer_id)
            if offer is None or offer.framework_id != framework.id:
                problem = f"Offer {offer_id} is no longer valid"
                continue
            del self._cluster.offers[offer_id]
            claimed.append(offer)
        if len({offer.slave.id for offer in claimed}) > 1:
            problem = "Aggregated offers must belong to one single slave"
        return claimed, problem

    def _refuse(self, framework: Framework, info: Json, state: str, message: str, reason: str) -> None:
        self._send_status(framework, info["task_id"]["value"], state, message, reason, info["agent_id"])

    def _decline(self, framework: Framework, decline: Json) -> None:
        offers, _ = self._claim(framework, decline.get("offer_ids", []))
        for offer in offers:
            self._add_filter(framework, offer.slave, offer.resources, decline)

    def _add_filter(self, framework: Framework, slave: RegisteredSlave, declined: Resources, call: Json) -> None:
        seconds = float(call.get("filters", {}).get("refuse_seconds", REFUSE_SECONDS))
        if seconds > 0:
            framework.filters.append((slave.id, declined, time.monotonic() + seconds))

    def _kill(self, framework: Framework, kill: Json) -> None:
        task = framework.tasks.get(kill["task_id"]["value"])
        if task is None:
            self._reconcile(framework, {"tasks": [kill]})
        elif slave := self._cluster.slaves.get(task.slave_id):
            self._log.info("master.cpp:3890", f"Telling slave {slave} to kill task {task.id} of framework {framework}")
            slave.stream.send({"type": "KILL", "framework_id": framework.id, "task_id": task.id})

    def _acknowledge(self, framework: Framework, acknowledge: Json) -> None:
        task_id, status_id = acknowledge["task_id"]["value"], acknowledge["uuid"]
        slave = self._cluster.slaves.get(acknowledge["agent_id"]["value"])
        if slave is None:
            return
        message = {"type": "ACKNOWLEDGE", "framework_id": framework.id, "task_id": task_id, "uuid": status_id}
        slave.stream.send(message)
        task = framework.tasks.get(task_id)
        if task and any(s.get("uuid") == status_id and s["state"] in TERMINAL for s in task.statuses):
            self._cluster.forget(task)

    def _reconcile(self, framework: Framework, reconcile: Json) -> None:
        """Send the latest status of the named tasks, or of all tasks of the framework."""
        named = [(entry["task_id"]["value"], entry.get("agent_id")) for entry in reconcile.get("tasks", [])]
        reason = "REASON_RECONCILIATION"
        for task_id, agent_id in named or [(task.id, None) for task in framework.tasks.values() if not task.terminal]:
            if task := framework.tasks.get(task_id):
                network = task.statuses[-1].get("container_status") if task.statuses else None
                message = "Reconciliation: Latest task state"
                agent = task.info["agent_id"]
                self._send_status(framework, task_id, task.state, message, reason, agent, container_status=network)
            elif not agent_id or agent_id["value"] not in self._cluster.recovered:  # else its slave may still return
                known = agent_id and agent_id["value"] in self._cluster.slaves
                message = "Reconciliation: Task is unknown" + (" to the slave" if known else "")
                self._send_status(framework, task_id, "TASK_LOST", message, reason, agent_id)

    # Statuses

    def _send_status(
        self,
        framework: Framework,
        task_id: str,
        state: str,
        message: str,
        reason: str,
        agent_id: Json | None,
        **more: object,
    ) -> None:
        """Send a status that comes from the master itself and needs no acknowledgement."""
        status = make_status(
            task_id, state, "SOURCE_MASTER", message=message, reason=reason, agent_id=agent_id or None, **more
        )
        framework.send("UPDATE", update={"status": status})

    def lose(self, task: Task, message: str, reason: str) -> Callable[[], None]:
        """Mark a task as lost. Return a function that notifies the task's framework."""
        framework = self._cluster.frameworks.get(task.framework_id)
        self._log.info(
            "master.cpp:6421",
            f"Updating the state of task {task.id} of framework {task.framework_id} "
            "(latest state: TASK_LOST, status update state: TASK_LOST)",
        )
        agent_id = task.info["agent_id"]
        task.update(
            make_status(task.id, "TASK_LOST", "SOURCE_MASTER", message=message, reason=reason, agent_id=agent_id)
        )
        self._cluster.counts["tasks_lost"] += 1
        self._cluster.forget(task)

        def notify() -> None:
            self._log.info(
                "master.cpp:4806",
                f"Sending status update TASK_LOST for task {task.id} of framework {task.framework_id} '{message}'",
            )
            if framework:
                self._send_status(framework, task.id, "TASK_LOST", message, reason, agent_id)

        return notify

    def status_update(self, slave: RegisteredSlave, framework_id: str, status: Json) -> None:
        """Record a status from a slave and forward it to the framework.

        A slave may send the same status several times.
        """
        task = slave.tasks.get((framework_id, status["task_id"]["value"]))
        if task and status["uuid"] not in [known.get("uuid") for known in task.statuses]:
            if status["state"] == "TASK_FAILED" and not task.terminal:
                self._cluster.counts["tasks_failed"] += 1
            task.update(status)
            self._log.info(
                "master.cpp:6421",
                f"Updating the state of task {task.id} of framework {framework_id} "
                f"(latest state: {task.state}, status update state: {status['state']})",
            )
        if framework := self._cluster.frameworks.get(framework_id):
            framework.send("UPDATE", update={"status": status})


def _show_offer(offer: Offer) -> Json:
    info = offer.slave.info
    address = {"hostname": info["hostname"], "ip": info["ip"], "port": info["port"]}
    shown = {
        "id": {"value": offer.id},
        "framework_id": {"value": offer.framework_id},
        "agent_id": {"value": offer.slave.id},
        "hostname": info["hostname"],
        "url": {"scheme": "http", "address": address, "path": "/slave(1)"},
        "resources": offer.resources.to_api(),
    }
    return shown | ({"attributes": info["attributes"]} if info["attributes"] else {})


def _find_flaw(framework: Framework, slave: RegisteredSlave, info: Json, left: Resources) -> str | None:
    """Return why a task cannot be launched on a slave with the resources `left`, or None if it can."""
    task_id = info["task_id"]["value"]
    if "executor" in info or not ("command" in info or "docker" in info.get("container", {})):
        return "The rehearsal double launches command and Docker tasks only, no executors"
    if not task_id or "/" in task_id:
        return f"TaskID '{task_id}' contains invalid characters"
    if (framework.id, task_id) in slave.tasks or task_id in framework.tasks:
        return f"Task has duplicate ID: {task_id}"
    if info["agent_id"]["value"] != slave.id:
        return f"Task uses invalid slave {info['agent_id']['value']} while slave {slave.id} is expected"
    try:
        needed = Resources.from_api(info.get("resources", []))
    except (ResourceError, KeyError) as error:
        return f"Task uses invalid resources: {error}"
    if not needed.to_api():
        return "Task uses no resources"
    if not left.contains(needed):
        return f"Task uses more resources {needed} than available {left}"
    return None
