"""The executors of a slave: one process for each task, which outlives restarts of the slave."""

import base64
import contextlib
import json
import os
import pwd
import select
import signal
import subprocess
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from subprocess import TimeoutExpired

from ..common.http import Json
from ..common.releases import LATER, MESOS
from ..common.resources import Resources
from .checkpoint import Run, keep_pid, live_pid, read, write
from .daemon import Address
from .docker import PREFIX, Docker, DockerError
from .executor import pidfd_open
from .fetcher import FetchError, fetch
from .flags import Flags
from .glog import Log, format_line
from .systemd import extend_lifetime
from .tasks import Task, make_status

OWN_RESOURCES = Resources.parse("cpus:0.1;mem:32")  # added by Mesos for a command executor
INSPECT_DELAY = 0.5  # seconds between two checks whether a container runs
SHOWN_COMMAND = 15  # characters of the command in an executor's name
LAUNCH_FAILED = "REASON_CONTAINER_LAUNCH_FAILED"


@dataclass
class Executor:
    """A command executor, its task, and the statuses that the framework has not acknowledged yet."""

    framework: Json
    task: Task
    run: Run
    waiting: list[Json] = field(default_factory=list)
    next_sending: float = 0.0  # by the monotonic clock; 0: immediately
    delay: float = 0.0
    pid: int | None = None
    kill_requested: bool = False
    silent: bool = False  # the framework or the slave is ending: send no more statuses
    over: threading.Event = field(default_factory=threading.Event)

    @classmethod
    def create(cls, framework: Json, task: Task, run: Run) -> "Executor":
        write(run.task_directory(task.id) / "task.info", {"info": task.info, "framework_id": task.framework_id})
        return cls(framework, task, run)

    @classmethod
    def recover(cls, framework: Json, framework_id: str, run: Run) -> "Executor | None":
        """Restore an executor from the metadata of its run, or return None if the slave ended before it wrote any."""
        info = next((run.meta / "tasks").glob("*/task.info"), None)
        if info is None:
            return None
        executor = cls(framework, Task(**read(info)), run)
        updates = info.with_name("task.updates")
        for line in updates.read_text(encoding="utf-8").splitlines() if updates.exists() else []:
            entry = json.loads(line)
            if "update" in entry:
                executor.task.update(entry["update"])
                executor.waiting.append(entry["update"])
            else:
                executor.waiting = [status for status in executor.waiting if status["uuid"] != entry["ack"]]
        return executor

    @property
    def key(self) -> tuple[str, str]:
        return self.task.framework_id, self.task.id

    @property
    def is_docker(self) -> bool:
        return bool(self.task.info.get("container", {}).get("type") == "DOCKER")

    @property
    def resources(self) -> Resources:
        """The resources of the executor itself, and those of its task until it ends."""
        return OWN_RESOURCES if self.task.terminal else OWN_RESOURCES + self.task.resources

    @property
    def name(self) -> str:
        """The executor's name, derived from the command as in Mesos' `src/slave/slave.cpp`."""
        command = self.task.info.get("command", {})
        if command.get("shell", True):
            shown, start, end, none = command.get("value"), "sh -c '", "'", "NO COMMAND"
        else:
            shown, start, end, none = command.get("value"), "[", "]", "NO EXECUTABLE"
            if shown is not None:
                shown = ", ".join([shown, *command.get("arguments", [])])
        if shown is not None and len(shown) > SHOWN_COMMAND:
            shown = f"{shown[: SHOWN_COMMAND - 3]}..."
        text = none if shown is None else f"{start}{shown}{end}"
        return f"Command Executor (Task: {self.task.id}) (Command: {text})"

    def container_name(self, slave_id: str | None) -> str:
        return f"{PREFIX}{self.run.container}" if LATER else f"{PREFIX}{slave_id}.{self.run.container}"

    def note(self, status: Json) -> None:
        """Keep a new status, in memory and on disk, until the framework acknowledges it."""
        self.task.update(status)
        self.waiting.append(status)
        self._log({"update": status})

    def acknowledge(self, uuid: str) -> bool:
        """Drop the oldest waiting status. Return False if `uuid` is not the id of that status."""
        if not self.waiting or self.waiting[0]["uuid"] != uuid:
            return False
        self.waiting.pop(0)
        self._log({"ack": uuid})
        return True

    def _log(self, entry: Json) -> None:
        with (self.run.task_directory(self.task.id) / "task.updates").open("a", encoding="utf-8") as file:
            file.write(json.dumps(entry) + "\n")


class _NotLaunched(Exception):
    """A task that could not be started. The slave logs `cause`; the task's status has the same text, or `status`."""

    def __init__(self, cause: str, status: str | None = None) -> None:
        super().__init__(cause)
        self.status = status or cause


class Launcher:
    """The part of a slave that starts and watches executors. It calls `report` with each new status of a task."""

    def __init__(
        self,
        flags: Flags,
        log: Log,
        address: Address,
        docker: Docker | None,
        report: Callable[[Executor, Json], None],
    ) -> None:
        self._flags = flags
        self._log = log
        self._address = address
        self._docker = docker
        self._report = report

    def launch(self, executor: Executor, slave_id: str) -> None:
        """Start the executor of a new task, in a thread."""
        threading.Thread(target=self._launch, args=(executor, slave_id), daemon=True).start()

    def resume(self, executor: Executor) -> None:
        """Watch an executor that was started before the slave's restart, or report its end."""
        executor.pid = live_pid(executor.run)
        if executor.task.terminal and executor.pid is None:
            executor.over.set()
        elif executor.pid is None:  # its last status ended with it
            reason = "REASON_COMMAND_EXECUTOR_FAILED"
            arguments = (executor, "TASK_FAILED", "Executor terminated", reason)
            threading.Thread(target=self._end, args=arguments, daemon=True).start()
        else:
            threading.Thread(target=self._watch, args=(executor, None), daemon=True).start()

    def kill(self, executor: Executor) -> None:
        """Kill a task now, or as soon as it has started."""
        executor.kill_requested = True
        if executor.pid is not None and not executor.over.is_set():
            with contextlib.suppress(ProcessLookupError):
                os.kill(executor.pid, signal.SIGTERM)

    def _launch(self, executor: Executor, slave_id: str) -> None:
        try:
            order = self._order(executor, slave_id)
            if executor.kill_requested:
                self._end(executor, "TASK_KILLED", "Container destroyed while preparing", None)
                return
            process = self._start(executor, order)
        except _NotLaunched as failure:
            self._log.error(
                "slave.cpp:3590",
                f"Container '{executor.run.container}' for executor '{executor.task.id}' of framework "
                f"{executor.task.framework_id} failed to start: {failure}",
            )
            more: Json = {} if executor.is_docker else {"container_status": {}}
            self._end(executor, "TASK_FAILED", failure.status, LAUNCH_FAILED, more)
            return
        self._watch(executor, process)

    def _order(self, executor: Executor, slave_id: str) -> Json:
        """Return the JSON input for the executor program (executor.py). Raises _NotLaunched."""
        info = executor.task.info
        containerizer = info.get("container", {}).get("type", "MESOS").lower()
        containerizers = self._flags["containerizers"]
        if containerizer not in containerizers.split(","):
            cause = (
                f"None of the enabled containerizers ({containerizers}) could create a container "
                "for the provided TaskInfo/ExecutorInfo message"
            )
            raise _NotLaunched(cause, status="Abnormal executor termination")
        command = info.get("command", {})
        variables = {v["name"]: v["value"] for v in command.get("environment", {}).get("variables", [])}
        order: Json = {
            "env": self._environment(executor, slave_id),
            "user": None,
            "exit": str(executor.run.exit),
            "grace": _grace(info) or 3.0,
            "stop": None,
            "banner": [f"Registered executor on {self._address.hostname}", f"Starting task {executor.task.id}"],
        }
        if containerizer == "docker" and self._docker:
            name = executor.container_name(slave_id)
            self._fetch(executor, None)  # src/slave/containerizer/docker.cpp passes no user
            self._provide_image(executor, self._docker)
            if info["container"]["docker"].get("port_mappings") and not executor.task.resources.ranges.get("ports"):
                raise _NotLaunched("Docker container run error: Port mappings require port resources")
            inside = {"MESOS_SANDBOX": self._docker.mapped_sandbox, "MESOS_CONTAINER_NAME": name}
            stop = ["stop", "-t", f"{self._flags.seconds('docker_stop_timeout'):.0f}", name]
            argv = self._docker.run_command(name, executor.task, str(executor.run.sandbox), variables | inside)
            return order | {"argv": argv, "stop": [*self._docker.command, *stop], "grace": 30.0}
        order["env"] |= variables
        shell = command.get("shell", True)
        order["argv"] = ["sh", "-c", command["value"]] if shell else command.get("arguments") or [command["value"]]
        order["user"] = self._user(executor)
        self._fetch(executor, order["user"] or pwd.getpwuid(os.geteuid()).pw_name)
        return order | {"banner": [*order["banner"], f"sh -c '{command['value']}'"]}

    def _fetch(self, executor: Executor, user: str | None) -> None:
        """Fetch the URIs of a task into its sandbox. Raises _NotLaunched."""
        uris, run = executor.task.info.get("command", {}).get("uris", []), executor.run
        try:
            fetch(uris, run.sandbox, f"{self._flags['fetcher_cache_dir']}/slaves/{executor.task.slave_id}", user)
        except FetchError as error:
            cause = f"Failed to fetch all URIs for container '{run.container}' with exit status: 256"
            status = f"Failed to launch container: {cause}"
            if not executor.is_docker:  # Mesos has already forked the process of the executor
                status += "; Executor terminated"
            raise _NotLaunched(cause, status) from error

    def _environment(self, executor: Executor, slave_id: str) -> dict[str, str]:
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(("MESOS_", "LIBPROCESS_"))}
        checkpoint = {"MESOS_CHECKPOINT": "1"} if executor.framework.get("checkpoint") else {}
        return {
            **inherited,
            **checkpoint,
            "MESOS_AGENT_ENDPOINT": f"{self._address.ip}:{self._address.port}",
            "MESOS_DIRECTORY": str(executor.run.sandbox),
            "MESOS_SANDBOX": str(executor.run.sandbox),
            "MESOS_EXECUTOR_ID": executor.task.id,
            "MESOS_FRAMEWORK_ID": executor.task.framework_id,
            "MESOS_SLAVE_ID": slave_id,
            "MESOS_SLAVE_PID": f"slave(1)@{self._address.ip}:{self._address.port}",
            "LIBPROCESS_PORT": "0",
        }

    def _provide_image(self, executor: Executor, docker: Docker) -> None:
        container = executor.task.info["container"]["docker"]
        timeout = self._flags.seconds("executor_registration_timeout")
        try:
            docker.provide(container["image"], bool(container.get("force_pull_image")), timeout)
        except DockerError as error:
            raise _NotLaunched(f"Failed to launch container: {error}") from error
        except TimeoutExpired as error:
            self._log.info(
                "slave.cpp:4134",
                f"Terminating executor {executor.task.id} of framework {executor.task.framework_id} because it did "
                f"not register within {self._flags['executor_registration_timeout']}",
            )
            raise _NotLaunched("Failed to launch container: discarded; Abnormal executor termination") from error

    def _user(self, executor: Executor) -> str | None:
        """Return the user that runs the task, and make that user the owner of the sandbox.

        Returns None if the task runs as the slave's own user: for root, without `--switch_user`, or if the slave is not
        root. Raises _NotLaunched if the user does not exist.
        """
        command = executor.task.info.get("command", {})
        user: str = command.get("user") or executor.framework["user"]
        if not self._flags.is_true("switch_user") or os.geteuid() != 0 or user == "root":
            return None
        try:
            account = pwd.getpwnam(user)
        except KeyError as error:
            raise _NotLaunched(f"Failed to launch container: Failed to get user information for '{user}'") from error
        os.chown(executor.run.sandbox, account.pw_uid, account.pw_gid)
        return user

    def _start(self, executor: Executor, order: Json) -> subprocess.Popen[bytes]:
        """Start the executor and wait until it has started the task or failed to."""
        ready, started = os.pipe()
        inherited = [started]
        if not executor.framework.get("checkpoint"):
            lifeline, _ = os.pipe()  # the kernel closes the writing end when this process ends
            inherited.append(lifeline)
        sandbox = executor.run.sandbox
        try:
            with (sandbox / "stdout").open("ab") as out, (sandbox / "stderr").open("ab", buffering=0) as err:
                err.write(_format_registration(executor.task.slave_id).encode())
                process = subprocess.Popen(
                    [f"{self._flags['launcher_dir']}/mesos-executor"],
                    stdin=subprocess.PIPE,
                    stdout=out,
                    stderr=err,
                    cwd=sandbox,
                    env=order["env"],
                    pass_fds=inherited,
                    start_new_session=True,
                )
            if self._flags.is_true("systemd_enable_support"):
                extend_lifetime(process.pid)
        except OSError as error:
            raise _NotLaunched(f"Failed to launch container: {error}") from error
        finally:
            for descriptor in inherited:
                os.close(descriptor)
        keep_pid(executor.run, process.pid)
        assert process.stdin is not None
        order |= dict(zip(("ready", "lifeline"), [*inherited, None], strict=False))
        with contextlib.suppress(BrokenPipeError), process.stdin:
            process.stdin.write(json.dumps(order).encode())
        with open(ready, "rb") as pipe:
            pipe.read(1)
        executor.pid = process.pid
        if executor.kill_requested:
            self.kill(executor)
        return process

    def _watch(self, executor: Executor, process: subprocess.Popen[bytes] | None) -> None:
        """Report that the task runs and, later, how it ended."""
        ended = _wait_for(executor.pid)
        if executor.task.state == "TASK_STAGING":
            self._report_running(executor, ended)
        ended(None)
        if process:
            process.wait()
        try:
            outcome = read(executor.run.exit)
        except FileNotFoundError:
            if not executor.task.terminal:
                self._end(executor, "TASK_FAILED", "Abnormal executor termination", "REASON_COMMAND_EXECUTOR_FAILED")
            return
        if "error" in outcome:
            message = f"Failed to launch container: {outcome['error']}"
            self._end(executor, "TASK_FAILED", message, LAUNCH_FAILED)
            return
        state, message = _describe(outcome, in_docker=executor.is_docker)
        self._end(executor, state, message, None, self._network(self._address.ip))
        if executor.is_docker and self._docker:
            self._remove_later(executor, self._docker)

    def _report_running(self, executor: Executor, ended: Callable[[float | None], bool]) -> None:
        docker = self._docker
        if not executor.is_docker or docker is None:
            if not _failed_to_start(executor.run):
                network = self._network(self._address.ip)
                self._report(executor, make_status(executor.task.id, "TASK_RUNNING", "SOURCE_EXECUTOR", **network))
            return
        name = executor.container_name(executor.task.slave_id)
        while not ended(INSPECT_DELAY):
            if running := docker.inspect_running(name):
                container, ip = running
                more = self._network(ip or self._address.ip)
                if ip:
                    label = {"key": "Docker.NetworkSettings.IPAddress", "value": ip}
                    more["labels"] = {"labels": [label]}
                more["data"] = base64.b64encode(container.encode()).decode()
                self._report(executor, make_status(executor.task.id, "TASK_RUNNING", "SOURCE_EXECUTOR", **more))
                return

    def _network(self, ip: str) -> Json:
        return {"container_status": {"network_infos": [{"ip_address": ip, "ip_addresses": [{"ip_address": ip}]}]}}

    def _end(self, executor: Executor, state: str, message: str, reason: str | None, more: Json | None = None) -> None:
        source = "SOURCE_AGENT" if reason else "SOURCE_EXECUTOR"
        status = make_status(executor.task.id, state, source, message=message, reason=reason, **(more or {}))
        self._report(executor, status)

    def _remove_later(self, executor: Executor, docker: Docker) -> None:
        def remove() -> None:
            with contextlib.suppress(DockerError):  # an operator has already removed it
                docker.remove(executor.container_name(executor.task.slave_id))

        timer = threading.Timer(self._flags.seconds("docker_remove_delay"), remove)
        timer.daemon = True
        timer.start()


def _format_registration(slave_id: str) -> str:
    """Return the lines with which an executor begins its stderr."""
    version = format_line("INFO", "exec.cpp:143", f"Version: {MESOS}")
    return version + format_line("INFO", "exec.cpp:217", f"Executor registered on slave {slave_id}")


def _failed_to_start(run: Run) -> bool:
    return run.exit.exists() and "error" in read(run.exit)


def _wait_for(pid: int | None) -> Callable[[float | None], bool]:
    """Return a function that waits until a process has ended, and returns whether it has.

    The argument of that function is the longest time to wait, in seconds, or None to wait without limit.
    """
    if pid is None:
        return lambda seconds: True
    try:
        descriptor = pidfd_open(pid)
    except ProcessLookupError:
        return lambda seconds: True
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return lambda seconds: bool(poll.poll(None if seconds is None else seconds * 1000))


def _grace(info: Json) -> float | None:
    nanoseconds = info.get("kill_policy", {}).get("grace_period", {}).get("nanoseconds")
    return None if nanoseconds is None else float(nanoseconds) / 1e9


def _describe(outcome: Json, *, in_docker: bool) -> tuple[str, str]:
    """Return the state and the message of a task that has ended."""
    status: int = outcome["status"]
    ended = f"terminated with signal {signal.strsignal(-status)}" if status < 0 else f"exited with status {status}"
    state = "TASK_FINISHED" if status == 0 else "TASK_KILLED" if outcome["killed"] else "TASK_FAILED"
    if not in_docker:
        return state, f"Command {ended}"
    return state, f"Docker container run error: Container exited on error: {ended}" if state == "TASK_FAILED" else ""
