"""mesos-slave: registration with the leading master, tasks, status updates and recovery. `main` is the program."""

import os
import random
import shutil
import signal
import sys
import threading
import time
from collections import deque
from pathlib import Path

from ..common.http import Json, Request, Response
from ..common.releases import LATER
from ..common.resources import ResourceError, Resources, attributes, show_attribute
from ..common.zookeeper import ZooKeeperUrl
from . import flags as flag_tables
from .checkpoint import Store, read
from .daemon import BUILD, Address, leave, listen, open_log, warn_of_loopback
from .docker import PREFIX, Docker, DockerError
from .executors import Executor, Launcher
from .flags import Flags
from .glog import Log
from .group import Group, View
from .http import EventSource, Unreachable, call, ok, text
from .slave_views import frameworks
from .tasks import TERMINAL, Task, now
from .usage import statistics

IDLE = 75.0  # seconds without a ping after which the master counts as lost, until the master sends its own limit
RETRY_FIRST, RETRY_LAST = 10.0, 600.0  # seconds until a status update is sent again, doubled each time
TICK = 0.5  # seconds between two checks of what is due
MAX_COMPLETED = 150  # executors that `/state` lists after their end


class Slave:
    """A slave. It first recovers its tasks, and then follows the leading master."""

    def __init__(self, flags: Flags, log: Log) -> None:
        self.flags = flags
        self.log = log
        self.address = Address.of(flags)
        self.start_time = now()
        self.store = Store(flags["work_dir"])
        self.store.work_dir.mkdir(parents=True, exist_ok=True)
        self.resources = Resources.parse(flags.get("resources") or "").with_defaults(flags["work_dir"])
        self.info: Json = {
            "hostname": self.address.hostname,
            "ip": self.address.ip,
            "port": self.address.port,
            "resources": self.resources.to_api(),
            "attributes": attributes(flags.get("attributes") or ""),
        }
        self.id: str | None = None
        self.recovered = False
        self.registered = False
        self.terminating = False
        self.leader: Json | None = None
        self.executors: dict[tuple[str, str], Executor] = {}
        self.completed: deque[Executor] = deque(maxlen=MAX_COMPLETED)
        self.lock = threading.RLock()
        self._leader_changed = threading.Condition(self.lock)
        self._source: EventSource | None = None
        self.docker = Docker(flags) if "docker" in flags["containerizers"].split(",") else None
        self.launcher = Launcher(flags, log, self.address, self.docker, self._report)
        self.server = listen("slave", flags, log)
        self.server.route(self._state, "/state", "/slave(1)/state")
        self.server.route(self._statistics, "/monitor/statistics")
        self.server.route(lambda request: ok({"flags": self.flags.values}), "/flags", "/slave(1)/flags")

    def run(self) -> None:
        """Recover, then follow the leading master until the process ends."""
        self.log.info("slave.cpp:193", f"Slave started on 1)@{self.address.ip}:{self.address.port}")
        self.log.info("slave.cpp:194", f"Flags at startup: {self.flags}")
        warn_of_loopback(self.address, "Slave", "slave.cpp:197", self.log)
        self.log.info("slave.cpp:464", f"Slave resources: {self.resources}")
        shown = ", ".join(f"{attribute['name']}={show_attribute(attribute)}" for attribute in self.info["attributes"])
        self.log.info("slave.cpp:472", f"Slave attributes: [ {shown} ]")
        self.log.info("slave.cpp:477", f"Slave hostname: {self.address.hostname}")
        self.server.start()
        self._recover()
        signal.signal(signal.SIGUSR1, lambda number, frame: self._unregister())
        master = self.flags["master"]
        if master.startswith("zk://"):
            Group(ZooKeeperUrl.parse(master), 10.0, self.log, self.group_changed).start()
        else:
            ip, _, port = master.removeprefix("master@").partition(":")
            address = {"ip": ip, "port": int(port or 5050)}
            self.group_changed(View({"pid": f"master@{ip}:{address['port']}", "hostname": ip, "address": address}))
        threading.Thread(target=self._follow_leader, name="master", daemon=True).start()
        pause = threading.Event()
        while not pause.wait(TICK):
            self._resend()

    # Recovery

    def _recover(self) -> None:
        self.log.info("state.cpp:58", f"Recovering state from '{self.store.meta}'")
        directory = self.store.recoverable()
        if directory is not None:
            old = read(directory / "slave.info")
            if not _compatible(old, self.info):
                self._give_up(
                    "Incompatible slave info detected.\n"
                    f"{RULE}\nOld slave info:\n{_info_text(old, directory.name)}\n"
                    f"{RULE}\nNew slave info:\n{_info_text(self.info, directory.name)}\n{RULE}"
                )
            self.id = directory.name
            for framework, framework_id, executor_id, run in self.store.runs(directory.name):
                self.log.info("slave.cpp:5476", f"Recovering executor '{executor_id}' of framework {framework_id}")
                executor = Executor.recover(framework, framework_id, run)
                if executor is None:
                    continue
                if run.sentinel.exists():
                    self.completed.append(executor)
                else:
                    self.executors[executor.key] = executor
        if self.docker and self.flags.is_true("docker_kill_orphans") and (directory is not None or LATER):
            try:
                self._remove_orphans(self.docker)
            except DockerError as error:
                self._give_up(f"Collect failed: {error}")
        for executor in list(self.executors.values()):
            self.launcher.resume(executor)
        self.recovered = True
        self.log.info("slave.cpp:4565", "Finished recovery")

    def _remove_orphans(self, docker: Docker) -> None:
        """Remove containers without an executor. 0.28.0 looks only at those with the id of this slave."""
        prefix = PREFIX if LATER else f"{PREFIX}{self.id}"
        known = {executor.container_name(self.id) for executor in self.executors.values()}
        for name in docker.containers():
            if name.startswith(prefix) and name not in known:
                self.log.info("docker.cpp:1000", f"Removing the orphaned Docker container '{name}'")
                docker.remove(name)

    def _give_up(self, why: str) -> None:
        print(
            f"Failed to perform recovery: {why}\nTo remedy this do as follows:\n"
            f"Step 1: rm -f {self.store.latest}\n"
            "        This ensures slave doesn't recover old live executors.\n"
            "Step 2: Restart the slave.",
            file=sys.stderr,
            flush=True,
        )
        os._exit(1)

    # The master

    def group_changed(self, view: View) -> None:
        """Disconnect from the previous leader and follow the new one."""
        with self.lock:
            if self.leader and not view.leader:
                self.log.info("slave.cpp:789", "Lost leading master")
            self.leader = view.leader
            self._leader_changed.notify_all()
            if self._source:
                self._source.stop()

    def _follow_leader(self) -> None:
        announced: str | None = None
        while not self.terminating:
            with self.lock:
                self._leader_changed.wait_for(lambda: self.leader is not None)
                leader = self.leader
            assert leader is not None
            if leader["pid"] != announced:
                announced = leader["pid"]
                self.log.info("slave.cpp:796", f"New master detected at {announced}")
                self.log.info("slave.cpp:821", "No credentials provided. Attempting to register without authentication")
                self.log.info("slave.cpp:832", "Detecting new master")
                self.log.info("status_update_manager.cpp:174", "Pausing sending status updates")
            self._pause_before_registration()
            try:
                source = EventSource(_host_port(leader), "/rehearsal/slave", self._introduction(), IDLE)
            except Unreachable:
                continue  # the new leader has not recovered the registry yet
            self._listen(source, leader)
            if self.registered:
                self.registered = False
                announced = None
                self.log.info("slave.cpp:3528", f"{leader['pid']} exited")
                self.log.warning("slave.cpp:3531", "Master disconnected! Waiting for a new master to be elected")

    def _pause_before_registration(self) -> None:
        """Wait for a random part of `--registration_backoff_factor`, so that many slaves do not register at once."""
        threading.Event().wait(random.uniform(0.1, 1.0) * self.flags.seconds("registration_backoff_factor"))

    def _introduction(self) -> Json:
        with self.lock:
            tasks = [executor.task.to_wire() for executor in self.executors.values() if not executor.silent]
            return {"id": self.id, "info": self.info, "tasks": tasks}

    def _listen(self, source: EventSource, leader: Json) -> None:
        with self.lock:
            if self.leader != leader:
                source.close()
                return
            self._source = source
        try:
            for message in source:
                self._handle(message, source, leader)
        except TimeoutError:
            self.log.info("slave.cpp:3518", f"No pings from master received within {IDLE:g}secs")
        finally:
            with self.lock:
                self._source = None
            source.close()

    def _handle(self, message: Json, source: EventSource, leader: Json) -> None:
        kind = message["type"]
        if kind == "REGISTERED":
            source.set_idle(message["idle"])
            self._registered(message["id"], leader)
        elif kind == "PING":
            self._send({"type": "PONG"})
        elif kind == "LAUNCH":
            self._launch(message)
        elif kind == "ACKNOWLEDGE":
            self._acknowledged(message)
        elif kind == "KILL":
            executor = self.executors.get((message["framework_id"], message["task_id"]))
            self.log.info(
                "slave.cpp:1879",
                f"Asked to kill task {message['task_id']} of framework {message['framework_id']}",
            )
            if executor:
                self.launcher.kill(executor)
        elif kind == "SHUTDOWN_FRAMEWORK":
            self._shut_framework_down(message["framework_id"], leader)
        elif kind == "SHUTDOWN":
            self.log.info(
                "slave.cpp:710", f"Slave asked to shut down by {leader['pid']} because '{message['message']}'"
            )
            self._terminate()

    def _registered(self, slave_id: str, leader: Json) -> None:
        with self.lock:
            if self.id is None:
                self.log.info("slave.cpp:971", f"Registered with master {leader['pid']}; given slave ID {slave_id}")
                self.id = slave_id
                self.store.create_slave(slave_id, self.info)
                place = "slave.cpp:1030"
            else:
                self.log.info("slave.cpp:1071", f"Re-registered with master {leader['pid']}")
                place = "slave.cpp:1107"
            self.registered = True
            self.log.info("status_update_manager.cpp:181", "Resuming sending status updates")
            self.log.info(place, "Forwarding total oversubscribed resources ")
            for executor in self.executors.values():
                executor.next_sending = 0.0
        self._resend()

    def _send(self, message: Json) -> None:
        """Send a message to the leader. Status updates that do not arrive are sent again later."""
        leader = self.leader
        if leader is None:
            return
        try:
            call(_host_port(leader), "POST", "/rehearsal/slave/message", {"id": self.id, **message})
        except Unreachable as error:
            self.log.warning("slave.cpp:3400", f"Could not send {message['type']}: {error}")

    def _unregister(self) -> None:
        self.log.info("slave.cpp:716", "Received SIGUSR1 signal from user root; unregistering and shutting down")
        self._send({"type": "UNREGISTER"})
        self._terminate()

    def _terminate(self) -> None:
        """Kill the tasks and end the process. The next start registers under a new id."""
        with self.lock:
            self.terminating = True
            for executor in self.executors.values():
                executor.silent = True
                self.launcher.kill(executor)
            live = list(self.executors.values())
        for executor in live:
            executor.over.wait(self.flags.seconds("executor_shutdown_grace_period") + 2)
        self.store.latest.unlink(missing_ok=True)
        self.log.info("slave.cpp:668", "Slave terminating")
        os._exit(0)

    # Tasks

    def _launch(self, message: Json) -> None:
        task = Task(message["task"], message["framework_id"])
        framework = message["framework"]
        assert self.id is not None
        self.log.info("slave.cpp:1361", f"Got assigned task {task.id} for framework {task.framework_id}")
        self.log.info("slave.cpp:1480", f"Launching task {task.id} for framework {task.framework_id}")
        run = self.store.create_run(self.id, task.framework_id, task.id)
        if framework.get("checkpoint"):
            self.store.keep_framework(self.id, task.framework_id, framework)
        executor = Executor.create(framework, task, run)
        self.log.info(
            "slave.cpp:5367",
            f"Launching executor {task.id} of framework {task.framework_id} with resources cpus(*):0.1; mem(*):32 "
            f"in work directory '{run.sandbox}'",
        )
        with self.lock:
            self.executors[executor.key] = executor
        self.launcher.launch(executor, self.id)

    def _report(self, executor: Executor, status: Json) -> None:
        """Record a new status of a task, and send it unless an earlier one still waits for its acknowledgement."""
        status |= {"agent_id": {"value": self.id}, "executor_id": {"value": executor.task.id}}
        task = executor.task
        with self.lock:
            # Under the same lock as `note`: an acknowledgement in between would complete the executor too early.
            if status["state"] in TERMINAL:
                executor.over.set()
            if not executor.silent:
                self.log.info(
                    "slave.cpp:3002",
                    f"Handling status update {status['state']} for task {task.id} of framework {task.framework_id}",
                )
                executor.note(status)
            if executor.over.is_set() and not executor.waiting:
                self._complete(executor)
        self._resend()

    def _resend(self) -> None:
        """Send each task's oldest unacknowledged status if it is due."""
        due: list[tuple[Executor, Json]] = []
        with self.lock:
            if not self.registered:
                return
            present = time.monotonic()
            for executor in self.executors.values():
                if executor.waiting and present >= executor.next_sending:
                    executor.delay = min(RETRY_LAST, executor.delay * 2) if executor.next_sending else RETRY_FIRST
                    executor.next_sending = present + executor.delay
                    due.append((executor, executor.waiting[0]))
        for executor, status in due:
            task = executor.task
            shown = f"{status['state']} for task {task.id} of framework {task.framework_id}"
            self.log.info("slave.cpp:3400", f"Forwarding the update {shown} to the master")
            self._send({"type": "UPDATE", "framework_id": task.framework_id, "status": status})

    def _acknowledged(self, message: Json) -> None:
        with self.lock:
            executor = self.executors.get((message["framework_id"], message["task_id"]))
            if executor is None or not executor.acknowledge(message["uuid"]):
                return
            executor.next_sending = 0.0
            if executor.over.is_set() and not executor.waiting:
                self._complete(executor)
        self._resend()

    def _complete(self, executor: Executor) -> None:
        executor.run.sentinel.touch()
        self.executors.pop(executor.key, None)
        self.completed.append(executor)

    def _shut_framework_down(self, framework_id: str, leader: Json) -> None:
        self.log.info("slave.cpp:2079", f"Asked to shut down framework {framework_id} by {leader['pid']}")
        with self.lock:
            for executor in [e for e in self.executors.values() if e.task.framework_id == framework_id]:
                executor.silent = True
                executor.waiting.clear()
                if executor.over.is_set():
                    self._complete(executor)
                else:
                    self.launcher.kill(executor)

    def _statistics(self, request: Request) -> Response:
        with self.lock:
            executors = list(self.executors.values())
        return ok([entry for executor in executors if (entry := statistics(executor, self.docker))])

    def _state(self, request: Request) -> Response:
        if not self.recovered:
            return text(503, "Slave has not finished recovery")
        with self.lock:
            shown: Json = {
                **BUILD,
                "attributes": {entry["name"]: show_attribute(entry) for entry in self.info["attributes"]},
                "flags": self.flags.values,
                "hostname": self.address.hostname,
                "id": self.id or "",
                "pid": f"slave(1)@{self.address.ip}:{self.address.port}",
                "resources": self.resources.to_state(),
                "start_time": self.start_time,
                **frameworks(self.executors.values(), self.completed),
            }
            if self.registered and self.leader:
                shown["master_hostname"] = self.leader["hostname"]
            if "log_dir" in self.flags.values:
                shown["log_dir"] = self.flags["log_dir"]
            return ok(shown)


RULE = "-" * 60


def _host_port(leader: Json) -> str:
    return f"{leader['address']['ip']}:{leader['address']['port']}"


def _compatible(old: Json, new: Json) -> bool:
    """Return whether a restarted slave keeps its id.

    As in Mesos, this requires the same hostname, port, attributes and resources.
    """
    same = all(old[key] == new[key] for key in ("hostname", "port", "attributes"))
    return same and Resources.from_api(old["resources"]).same(Resources.from_api(new["resources"]))


def _info_text(info: Json, slave_id: str) -> str:
    """Return a SlaveInfo in the text form of protobuf."""
    shown: Json = {"hostname": info["hostname"], "resources": info["resources"], "attributes": info["attributes"]}
    return _proto_text(shown | {"id": {"value": slave_id}, "checkpoint": True, "port": info["port"]})


def _proto_text(message: Json, indent: str = "") -> str:
    lines = []
    for name, value in message.items():
        for element in value if isinstance(value, list) else [value]:
            if isinstance(element, dict):
                if "name" in element:
                    element = {key: element[key] for key in sorted(element, key=_FIELD_ORDER.index)}
                lines.append(f"{indent}{name} {{\n{_proto_text(element, indent + '  ')}{indent}}}\n")
            else:
                lines.append(f"{indent}{name}: {_proto_value(name, element)}\n")
    return "".join(lines)


_FIELD_ORDER = ["name", "type", "scalar", "ranges", "text", "role"]


def _proto_value(name: str, value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, str) and name != "type":
        return f'"{value}"'
    return f"{value:.10g}" if isinstance(value, float) else str(value)


def _check_ranges(flags: Flags) -> None:
    """End the process for a value that `Slave::initialize` refuses (src/slave/slave.cpp, 0.28.0 and 1.11.0)."""
    if flags.seconds("registration_backoff_factor") > 60:
        value = flags["registration_backoff_factor"]
        leave(f"Invalid value '{value}' for --registration_backoff_factor: Must be less than 1mins")
    if not 0 <= float(flags["gc_disk_headroom"]) <= 1:
        leave(f"Invalid value '{flags['gc_disk_headroom']}' for --gc_disk_headroom. Must be between 0.0 and 1.0.")
    if flags["recover"] not in ("reconnect", "cleanup"):
        leave(f"Unknown option for 'recover' flag {flags['recover']}")


def main() -> None:
    """Run mesos-slave with the flags in `sys.argv`."""
    program = "mesos-agent" if LATER else "mesos-slave"
    flags = flag_tables.load(program, flag_tables.SLAVE, sys.argv[1:])
    if flags.get("master") is None:
        flag_tables.leave_with_usage(program, flag_tables.SLAVE, "Missing required option --master")
    if flags.get("work_dir") is None:
        flag_tables.leave_with_usage(program, flag_tables.SLAVE, "Flag 'work_dir' is required, but it was not provided")
    log = open_log(program, flags, (223, 225))
    runtime = flags["systemd_runtime_directory"]
    if flags.is_true("systemd_enable_support") and shutil.which("systemctl") and not Path(runtime).is_dir():
        leave(f"Failed to initialize systemd: Failed to locate systemd runtime directory: {runtime}")
    try:
        if flags["master"].startswith("zk://"):
            ZooKeeperUrl.parse(flags["master"])
    except ValueError as error:
        leave(f"Failed to create a master detector: {error}")
    try:
        if "docker" in flags["containerizers"].split(","):
            Docker(flags).check_version()
    except DockerError as error:
        leave(
            f"Failed to create a containerizer: Could not create DockerContainerizer: Failed to create docker: {error}"
        )
    log.info("main.cpp:328", "Starting Mesos slave")
    _check_ranges(flags)
    try:
        slave = Slave(flags, log)
    except ResourceError as error:
        leave(f"Failed to determine slave resources: {error}")
    slave.run()
