"""mesos-master: election, registration of slaves, and HTTP endpoints. `main` is the program."""

import os
import socket
import struct
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterable
from urllib.parse import parse_qs

from ..common.http import Json, Request, Response
from ..common.releases import LATER, MESOS
from ..common.zookeeper import ZooKeeperUrl
from . import flags as flag_tables
from . import master_views as views
from .agent_calls import AgentCalls
from .daemon import BUILD, Address, leave, listen, open_log, warn_of_loopback
from .flags import Flags
from .glog import Log
from .group import Group, View
from .http import EventStream, Handler, not_allowed, ok, text
from .maintenance import Maintenance, machine_of
from .registrar import PATH as REPLICA
from .registrar import Registrar, RegistryError, Replica
from .scheduler import Scheduler
from .state import Cluster, RegisteredSlave
from .tasks import Task, now

TICK = 0.25  # seconds between two checks of what is due
AFTER_REMOVAL = "Slave attempted to re-register after removal"


class Master:
    """A master of the group: a standby, or the leader, which holds the state of the cluster."""

    def __init__(self, flags: Flags, log: Log) -> None:
        self.flags = flags
        self.log = log
        self.id = str(uuid.uuid4())
        self.address = Address.of(flags)
        self.pid = f"master@{self.address.ip}:{self.address.port}"
        self.start_time = now()
        self.elected_time: float | None = None
        self.recovered_at: float | None = None  # by the monotonic clock
        self.view = View()
        self.cluster = Cluster(int(flags["max_completed_frameworks"]), int(flags["max_completed_tasks_per_framework"]))
        self.replica = Replica(flags["work_dir"], log)
        self.registrar = Registrar(int(flags.get("quorum") or 1), self._replicas, log)
        self.scheduler = Scheduler(self.cluster, self.id, log, flags.seconds("allocation_interval"))
        self.maintenance = Maintenance(self.registrar, self._store_maintenance, self._shut_machine_down, self._machines)
        self.agent_calls = AgentCalls(self.cluster, self.maintenance, self._store_maintenance)
        self._admitting: set[str] = set()  # pids of slaves
        self.server = listen("master", flags, log)
        self._add_routes()

    @property
    def info(self) -> Json:
        """The MasterInfo in this master's znode. `ip` is a number in network byte order, read as little-endian."""
        number = struct.unpack("<I", socket.inet_aton(self.address.ip))[0]
        return {
            "address": {"hostname": self.address.hostname, "ip": self.address.ip, "port": self.address.port},
            "hostname": self.address.hostname,
            "id": self.id,
            "ip": number,
            "pid": self.pid,
            "port": self.address.port,
            "version": MESOS,
        }

    def run(self) -> None:
        """Serve until the process ends."""
        warn_of_loopback(self.address, "Master", "master.cpp:383", self.log)
        self.log.info("master.cpp:376", f"Master {self.id} ({self.address.hostname}) started on {self.pid[7:]}")
        self.log.info("master.cpp:378", f"Flags at startup: {self.flags}")
        self.server.start()
        zk = self.flags.get("zk")
        if zk is None:
            self.group_changed(View(self.info))
        else:
            session = self.flags.seconds("zk_session_timeout")
            group = Group(ZooKeeperUrl.parse(zk), session, self.log, self.group_changed)
            group.contend(self.info, f"log-replica(1)@{self.address.ip}:{self.address.port}")
            group.start()
        self._in_background(self.registrar.catch_up, self.replica)
        pause = threading.Event()
        while not pause.wait(TICK):
            self._tick()

    # Election and recovery

    def group_changed(self, view: View) -> None:
        """Handle a change of the leader: start to lead if this master was elected, exit if it lost its leadership."""
        with self.cluster.lock:
            previous, self.view = self.view, view
            if view.leader == previous.leader:
                return
            shown = f"{view.leader['pid']} with id {view.leader['id']}" if view.leader else "None"
            leads = view.leader is not None and view.leader["id"] == self.id
            if not (LATER and leads):
                self.log.info("master.cpp:1711", f"The newly elected leader is {shown}")
            if self.elected_time is not None and not leads:
                print("Lost leadership... committing suicide!", file=sys.stderr, flush=True)
                os._exit(1)
            if leads:
                self.elected_time = now()
                self.log.info("master.cpp:1724", "Elected as the leading master!")
                threading.Thread(target=self._recover, name="recovery", daemon=True).start()

    def _replicas(self) -> list[str]:
        own = f"{self.address.ip}:{self.address.port}"
        return [pid.partition("@")[2] for pid in self.view.replicas] or [own]

    def _recover(self) -> None:
        self.log.info("master.cpp:1469", "Recovering from registrar")
        timeout = self.flags["registry_fetch_timeout"]
        try:
            self.registrar.recover(self.flags.seconds("registry_fetch_timeout"), timeout)
        except RegistryError as error:
            self.log.fatal("master.cpp:1458", f"Recovery failed: {error}")
        slaves = self.registrar.registry.get("slaves", {})
        with self.cluster.lock:
            self.cluster.recovered = dict(slaves)
            self.cluster.deactivated = dict(self.registrar.registry.get("deactivated", {}))
            self.recovered_at = time.monotonic()
        recovered = "agents from the registry" if LATER else "slaves from the Registry"
        self.log.info(
            "master.cpp:1521",
            f"Recovered {len(slaves)} {recovered} ({self.registrar.size}B) ; "
            f"allowing {self.flags['slave_reregister_timeout']} for slaves to re-register",
        )

    def _admit(self, slave_id: str, info: Json) -> None:
        shown = f"{slave_id} at slave(1)@{info['ip']}:{info['port']} ({info['hostname']})"
        self._store(lambda slaves: slaves | {slave_id: info}, f"Failed to admit slave {shown}")

    def _expel(self, slave_ids: list[str]) -> None:
        self._store(
            lambda slaves: {slave_id: info for slave_id, info in slaves.items() if slave_id not in slave_ids},
            f"Failed to remove slaves {', '.join(slave_ids)}",
        )

    def _store(self, change: Callable[[Json], Json], failure: str) -> None:
        """Apply `change` to the slaves in the registry."""
        self._update(lambda registry: registry | {"slaves": change(registry.get("slaves", {}))}, failure)

    def _store_maintenance(self, fields: Json) -> None:
        self._update(lambda registry: registry | fields, "Failed to update the maintenance schedule")

    def _update(self, change: Callable[[Json], Json], failure: str) -> None:
        """Apply `change` to the registry. Without a quorum, log `failure` and abort, as Mesos does.

        Call this without holding the cluster's lock.
        """
        timeout = self.flags["registry_store_timeout"]
        try:
            self.registrar.update(change, self.flags.seconds("registry_store_timeout"), timeout)
        except RegistryError as error:
            self.log.fatal("master.cpp:4232", f"{failure}: {error}")

    # Slaves

    def _slave_stream(self, request: Request) -> Response | EventStream:
        """Register a slave, or re-register it if it has an id, and keep the connection open."""
        if self.recovered_at is None:
            return text(503, "Master has not finished recovery, or is no leader")
        introduction = request.json()
        info, slave_id = introduction["info"], introduction.get("id")
        stream = EventStream({}, lambda: self._slave_disconnected(stream))
        if machine_of(info) in self.maintenance.down:
            stream.send({"type": "SHUTDOWN", "message": "Machine is `DOWN`"})
            stream.close()
            return stream
        pid = f"slave(1)@{info['ip']}:{info['port']}"
        with self.cluster.lock:
            if pid in self._admitting:
                shown = f"{pid} ({info['hostname']})"
                message = f"Ignoring register slave message from {shown} as admission is already in progress"
                self.log.info("master.cpp:4194", message)
                return text(503, message)
            self._admitting.add(pid)
        try:
            return self._reregister(slave_id, introduction, stream) if slave_id else self._register(info, pid, stream)
        finally:
            with self.cluster.lock:
                self._admitting.discard(pid)

    def _register(self, info: Json, pid: str, stream: EventStream) -> EventStream:
        for old in [slave for slave in self.cluster.slaves.values() if slave.pid == pid]:
            self.log.info(
                "master.cpp:4167", f"Removing old disconnected slave {old} because a registration attempt occurred"
            )
            self.remove_slave(old, "a new slave registered at the same address", "reason_registered")
        with self.cluster.lock:
            slave_id = f"{self.id}-S{self.cluster.next_number('S')}"
        shown = f"{pid} ({info['hostname']})"
        self.log.info("master.cpp:4206", f"Registering slave at {shown} with id {slave_id}")
        self._admit(slave_id, info)
        slave = RegisteredSlave(slave_id, info, now(), stream)
        with self.cluster.lock:
            self._attach(slave, stream)
            self.log.info(
                "hierarchical.cpp:473", f"Added slave {slave_id} ({info['hostname']}) with {slave.total} (allocated: )"
            )
        self.log.info("master.cpp:4274", f"Registered slave {slave} with {slave.total}")
        return stream

    def _reregister(self, slave_id: str, introduction: Json, stream: EventStream) -> EventStream:
        info = introduction["info"]
        reported = [Task(**wire) for wire in introduction["tasks"]]
        with self.cluster.lock:
            slave = self.cluster.slaves.get(slave_id)
            if slave_id in self.cluster.removed:
                shown = f"{slave_id} at slave(1)@{info['ip']}:{info['port']} ({info['hostname']})"
                self.log.warning(
                    "master.cpp:4344", f"Slave {shown} attempted to re-register after removal; shutting it down"
                )
                stream.send({"type": "SHUTDOWN", "message": AFTER_REMOVAL})
                stream.close()
                return stream
        if slave is None:
            slave = RegisteredSlave(slave_id, info, now(), stream)
            self.log.info("master.cpp:4439", f"Re-registering slave {slave}")
            self._admit(slave_id, info)
        else:
            self.log.info("master.cpp:4366", f"Re-registering slave {slave}")
        with self.cluster.lock:
            slave.info = info
            slave.reregistered_time = now()
            self.cluster.recovered.pop(slave_id, None)
            if slave.stream is not stream:
                slave.stream.close()
            self._attach(slave, stream)
            self._reconcile(slave, reported)
            self.agent_calls.enforce(slave)
        self.log.info("master.cpp:4521", f"Re-registered slave {slave} with {slave.total}")
        return stream

    def _attach(self, slave: RegisteredSlave, stream: EventStream) -> None:
        slave.stream, slave.connected = stream, True
        slave.unanswered, slave.next_ping = 0, 0.0
        self.cluster.slaves[slave.id] = slave
        idle = self.flags.seconds("slave_ping_timeout") * int(self.flags["max_slave_ping_timeouts"])
        stream.send({"type": "REGISTERED", "id": slave.id, "idle": idle})

    def _reconcile(self, slave: RegisteredSlave, reported: list[Task]) -> None:
        """Bring the master's list of a slave's tasks in line with the tasks that the slave reported."""
        over = {framework.id for framework in self.cluster.completed}
        for framework_id in {task.framework_id for task in reported} & over:
            slave.stream.send({"type": "SHUTDOWN_FRAMEWORK", "framework_id": framework_id})
        known = {(task.framework_id, task.id) for task in reported}
        for key, task in list(slave.tasks.items()):
            if key not in known and not task.terminal:
                self.scheduler.lose(task, "Reconciliation: task unknown to the slave", "REASON_RECONCILIATION")()
        for task in reported:
            if (task.framework_id, task.id) in slave.tasks or task.framework_id in over:
                continue
            slave.tasks[task.framework_id, task.id] = task
            if framework := self.cluster.frameworks.get(task.framework_id):
                framework.tasks[task.id] = task
            else:
                self.log.warning(
                    "master.cpp:6143",
                    f"Possibly orphaned task {task.id} of framework {task.framework_id} running on slave {slave}",
                )

    def _slave_disconnected(self, stream: EventStream) -> None:
        with self.cluster.lock:
            for slave in self.cluster.slaves.values():
                if slave.stream is stream:
                    slave.connected = False
                    self.log.info("master.cpp:1173", f"Slave {slave} disconnected")
                    self.log.info("master.cpp:2586", f"Disconnecting slave {slave}")
                    self.log.info("master.cpp:2605", f"Deactivating slave {slave}")
                    self._rescind_offers(slave)
                    self.log.info("hierarchical.cpp:560", f"Slave {slave.id} deactivated")
                    for task in list(slave.tasks.values()):
                        framework = self.cluster.frameworks.get(task.framework_id)
                        if framework and not framework.info.get("checkpoint") and not task.terminal:
                            self.scheduler.lose(
                                task, f"Slave {slave.info['hostname']} disconnected", "REASON_AGENT_DISCONNECTED"
                            )()

    def _rescind_offers(self, slave: RegisteredSlave) -> None:
        for offer in [offer for offer in self.cluster.offers.values() if offer.slave is slave]:
            self.cluster.rescind(offer)

    def _slave_message(self, request: Request) -> Response:
        message = request.json()
        with self.cluster.lock:
            slave = self.cluster.slaves.get(message["id"])
            if slave is None:
                return text(404, "no such slave")
            if message["type"] == "PONG":
                slave.unanswered = 0
            elif message["type"] == "UPDATE":
                self.scheduler.status_update(slave, message["framework_id"], message["status"])
        if message["type"] == "UNREGISTER":
            self.remove_slave(slave, "the slave unregistered", "reason_unregistered")
        return ok({})

    def _machines(self) -> list[Json]:
        return [machine_of(slave.info) for slave in list(self.cluster.slaves.values())]

    def _shut_machine_down(self, machine: Json) -> None:
        why = "Operator initiated 'Machine DOWN'"
        for slave in list(self.cluster.slaves.values()):
            if machine_of(slave.info) == machine:
                self.remove_slave(slave, why, "reason_maintenance", why)

    def remove_slave(self, slave: RegisteredSlave, why: str, reason: str, message: str | None = None) -> None:
        """Remove a slave and mark its tasks as lost. Call this without holding the cluster's lock.

        `why` is for the log, and `reason` names the metric that counts the removal. With a `message`, the slave is told
        to shut down if it is still connected.
        """
        with self.cluster.lock:
            if self.cluster.slaves.get(slave.id) is not slave:
                return
            self.log.info("master.cpp:6201", f"Removing slave {slave}: {why}")
            if message:
                self.log.warning("master.cpp:4930", f"Shutting down slave {slave} with message '{message}'")
                slave.stream.send({"type": "SHUTDOWN", "message": message})
            self._rescind_offers(slave)
            lost = f"Slave {slave.info['hostname']} removed: {why}"
            tasks = list(slave.tasks.values())
            notifications = [
                self.scheduler.lose(task, lost, "REASON_AGENT_REMOVED") for task in tasks if not task.terminal
            ]
            for task in tasks:
                self.cluster.forget(task)
            del self.cluster.slaves[slave.id]
            if not (LATER and reason == "reason_unhealthy"):
                self.cluster.removed.add(slave.id)
            self.cluster.counts.update(["slave_removals", f"slave_removals/{reason}"])
            self.log.info("hierarchical.cpp:505", f"Removed slave {slave.id}")
            slave.stream.close()
        self._expel([slave.id])
        self.log.info("master.cpp:6320", f"Removed slave {slave.id} ({slave.info['hostname']}): {why}")
        with self.cluster.lock:
            for notify in notifications:
                notify()
            shown = f"{slave.id} ({slave.info['hostname']})"
            for framework in self.cluster.frameworks.values():
                self.log.info(
                    "master.cpp:6343", f"Notifying framework {framework} of lost slave {shown} after recovering"
                )
                framework.send("FAILURE", failure={"agent_id": {"value": slave.id}})

    # Time

    def _tick(self) -> None:
        if self.recovered_at is None:
            return
        with self.cluster.lock:
            silent, late = list(self._ping_slaves()), self._give_up_late_slaves(self.recovered_at)
        self.scheduler.tick()
        for slave in silent:
            self.log.info("master.cpp:242", f"Shutting down slave {slave.id} due to health check timeout")
            why = "health check timed out"
            self._in_background(self.remove_slave, slave, why, "reason_unhealthy", None if LATER else why)
        if late:
            self._in_background(self._expel, late)

    def _ping_slaves(self) -> Iterable[RegisteredSlave]:
        """Ping each slave whose ping is due.

        Yield the slaves that left `--max_slave_ping_timeouts` pings unanswered.
        """
        present = time.monotonic()
        for slave in self.cluster.slaves.values():
            if present >= slave.next_ping:
                if slave.unanswered >= int(self.flags["max_slave_ping_timeouts"]):
                    yield slave
                slave.unanswered += 1
                slave.next_ping = present + self.flags.seconds("slave_ping_timeout")
                slave.stream.send({"type": "PING"})

    def _give_up_late_slaves(self, since: float) -> list[str]:
        """Return the ids of slaves that did not re-register in time after a failover, and mark them as removed.

        `since` is when this master recovered the registry, by the monotonic clock.
        """
        if time.monotonic() - since <= self.flags.seconds("slave_reregister_timeout"):
            return []
        late = list(self.cluster.recovered)
        self.cluster.recovered.clear()
        self.cluster.removed.update(() if LATER else late)
        for slave_id in late:
            self.log.warning(
                "master.cpp:1600",
                f"Slave {slave_id} did not re-register within the timeout; removing it from the registrar",
            )
        self.cluster.counts.update(dict.fromkeys(["recovery_slave_removals", "slave_removals"], len(late)))
        return late

    def _in_background(self, work: Callable[..., None], *arguments: object) -> None:
        """Run `work` in a thread. Writing the registry may take a while, and pings must go on."""
        threading.Thread(target=work, args=arguments, daemon=True).start()

    # Endpoints

    def _add_routes(self) -> None:
        handlers: dict[str, Handler] = {
            "state": self._state,
            "slaves": self._show(views.slaves),
            "frameworks": self._show(views.frameworks),
            "flags": lambda request: ok({"flags": self.flags.reported}),
            "redirect": lambda request: self._redirect(),
            "teardown": self._teardown,
            "maintenance/schedule": self.maintenance.schedule,
            "maintenance/status": self.maintenance.status,
            "machine/down": self.maintenance.bring_down,
            "machine/up": self.maintenance.bring_up,
            "api/v1/scheduler": self._scheduler,
        }
        if LATER:
            handlers["api/v1"] = self.agent_calls.serve
            handlers["weights"] = self._weights
            for name in handlers.keys() - {"flags", "api/v1/scheduler"}:
                handlers[name] = self._of_leader(handlers[name], redirects=name == "redirect")
        for name, handler in handlers.items():
            self.server.route(handler, f"/{name}", f"/master/{name}")
        self.server.route(self._metrics, "/metrics/snapshot")
        self.server.route(self.replica.serve, REPLICA)
        self.server.route(self._slave_stream, "/rehearsal/slave")
        self.server.route(self._slave_message, "/rehearsal/slave/message")

    def _show(self, view: Callable[[Cluster], Json]) -> Handler:
        def handle(request: Request) -> Response:
            with self.cluster.lock:
                return ok(view(self.cluster))

        return handle

    def _of_leader(self, handler: Handler, *, redirects: bool) -> Handler:
        """Return a handler that a standby answers with a redirect. `redirects`: the handler itself does so."""

        def handle(request: Request) -> Response | EventStream:
            leader = self.view.leader
            if leader is None:
                return text(503, "No leader elected")
            if self.elected_time is None and not redirects:
                target = "/master" + request.target.removeprefix("/master")
                return Response(307, headers={"Location": f"//{leader['hostname']}:{leader['port']}{target}"})
            return handler(request)

        return handle

    def _redirect(self) -> Response:
        leader = self.view.leader or self.info
        return Response(307, headers={"Location": f"//{leader['hostname']}:{leader['port']}"})

    def _scheduler(self, request: Request) -> Response | EventStream:
        if self.elected_time is None:
            return self._redirect()
        if self.recovered_at is None:
            return text(503, "Master has not finished recovery")
        return self.scheduler.serve(request)

    def _state(self, request: Request) -> Response:
        with self.cluster.lock:
            shown: Json = BUILD | {"hostname": self.address.hostname, "id": self.id, "pid": self.pid}
            shown |= {"start_time": self.start_time, "flags": self.flags.reported}
            shown |= {name: value for name in ("cluster", "log_dir") if (value := self.flags.get(name)) is not None}
            if self.elected_time is not None:
                shown["elected_time"] = self.elected_time
            if self.view.leader:
                shown["leader"] = self.view.leader["pid"]
            return ok(shown | views.state(self.cluster))

    def _weights(self, request: Request) -> Response:
        """Answer with the flag. Unlike Mesos, the double keeps no weights in its registry."""
        pairs = (pair.split("=") for pair in (self.flags.get("weights") or "").split(",") if pair)
        return ok([{"role": role, "weight": float(weight)} for role, weight in pairs])

    def _metrics(self, request: Request) -> Response:
        with self.cluster.lock:
            registrar = None if self.recovered_at is None else self.registrar
            return ok(views.metrics(self.cluster, self.start_time, self.elected_time is not None, registrar))

    def _teardown(self, request: Request) -> Response:
        if request.method != "POST":
            return not_allowed(request, "POST")
        framework_ids = parse_qs(request.body.decode(errors="replace")).get("frameworkId")
        if framework_ids is None:
            return text(400, "Missing 'frameworkId' query parameter")
        with self.cluster.lock:
            framework = self.cluster.frameworks.get(framework_ids[-1])
            if framework is None:
                return text(400, "No framework found with specified ID")
            self.scheduler.remove(framework)
        return text(200)


def main() -> None:
    """Run mesos-master with the flags in `sys.argv`."""
    flags = flag_tables.load("mesos-master", flag_tables.MASTER, sys.argv[1:])
    if flags.get("work_dir") is None:
        leave("--work_dir needed for replicated log based registry")
    if not 1 <= flags.seconds("slave_ping_timeout") <= 900:
        leave("Expected `--slave_ping_timeout` to be between 1secs and 15mins")
    if flags.seconds("slave_reregister_timeout") < 600:
        value = flags["slave_reregister_timeout"]
        leave(f"Invalid value '{value}' for --slave_reregister_timeout: Must be at least 10mins")
    if flags.get("offer_timeout") and flags.seconds("offer_timeout") <= 0:  # src/master/master.cpp:677 of 0.28.0
        leave(f"Invalid value '{flags['offer_timeout']}' for --offer_timeout: Must be greater than zero.")
    if flags.get("zk") is not None:
        if flags.get("quorum") is None:
            leave("Need to specify --quorum for replicated log based registry when using ZooKeeper")
        try:
            ZooKeeperUrl.parse(flags["zk"])
        except ValueError as error:
            leave(f"Failed to create a master contender: {error}")
    Master(flags, open_log("mesos-master", flags, (237, 239))).run()
