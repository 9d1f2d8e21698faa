"""What the daemons of the model answer: four-letter words, znodes, and the HTTP APIs of Mesos and Marathon."""

import json
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from datetime import UTC, datetime
from typing import Any

from tests.support.planned_writes import Write

from .invariants import check_overrides
from .model import FRAMEWORK, MASTER, SLAVE, TASK_CPUS, ZOOKEEPER, App, Cluster, Host, Task, address_of
from .parameters import PORTS

Json = dict[str, Any]
Acting = Callable[[str, str], AbstractContextManager[None]]
"""Takes a host or service and what is done to it, and returns the context in which the product changes the model."""
Receiving = Callable[[Write], bool]
"""Takes each writing request, even one that is refused, and returns whether it belongs to a test."""

EPOCH = 1_700_000_000
"""The time of day, in seconds since 1970, at which the model's clock shows 0."""
_MARATHON = f"{address_of('node1')}:8080"
_FRAMEWORKS = {FRAMEWORK: "marathon", "batch": "batch"}


class NotModelled(BaseException):
    """The product asked for something that the model lacks. No handler of the product catches this."""


def connect(cluster: Cluster, address: str, port: int) -> tuple[Host, str]:
    """Return the host and the daemon that accept a connection. Raises TimeoutError and ConnectionRefusedError."""
    host = cluster.at[address]
    check_overrides(host.name, f"{address}:{port}")
    daemon = ZOOKEEPER if port in (2888, 3888) else PORTS[port]
    if host.lost or host.firewalled or host.silent.get(daemon) == "timeout":
        raise TimeoutError("timed out")
    if daemon not in ("ssh", "registry", *host.processes) and (daemon != "marathon" or cluster.stored is not None):
        raise ConnectionRefusedError(111, "Connection refused")
    return host, daemon


def _exchange(host: Host, daemon: str) -> None:
    if host.silent.get(daemon) == "cut":
        raise ConnectionResetError(104, "Connection reset by peer")


# ZooKeeper


def four_letter_word(cluster: Cluster, host: Host, word: str) -> str:
    _exchange(host, ZOOKEEPER)
    process, serving = host.processes[ZOOKEEPER], cluster.serving()
    if process.servers and host.name not in serving:
        return "This ZooKeeper instance is not currently serving requests\n"
    mode = "standalone" if not process.servers else "leader" if host.name == cluster.zookeeper_leader else "follower"
    match word:
        case "srvr":
            return (
                "Zookeeper version: 3.4.6-1569965, built on 02/20/2014 09:09 GMT\nLatency min/avg/max: 0/0/0\n"
                f"Connections: 1\nZxid: 0x100000000\nMode: {mode}\nNode count: {30 if process.servers else 4}\n"
            )
        case "mntr":
            count = len(serving) - 1
            followers = f"zk_followers\t{count}\nzk_synced_followers\t{count}\n" if mode == "leader" else ""
            return f"zk_server_state\t{mode}\n{followers}"
        case "conf":
            return "clientPort=2181\n"
    raise NotModelled(f"the four-letter word {word}")


def opens_session(cluster: Cluster, members: str) -> bool:
    """Return whether one of `members` (`a:2181,b:2181`) serves the operator's machine."""
    hosts, serving = (cluster.at[member.partition(":")[0]] for member in members.split(",")), cluster.serving()
    return any(host.name in serving and not host.firewalled and ZOOKEEPER not in host.silent for host in hosts)


def znodes(cluster: Cluster, path: str) -> dict[str, bytes]:
    """Return the children of a znode with their data."""
    addresses = [cluster.hosts[name].address for name, _ in cluster.candidates.values()]
    if path.removesuffix("/log_replicas") in {"/mesos", "/other"} - (cluster.znodes_in_use() or {"/mesos"}):
        return {}
    if path in ("/mesos", "/other"):
        infos = (json.dumps({"address": {"ip": ip, "hostname": ip, "port": 5050}}) for ip in addresses)
        return {f"json.info_{number:010}": info.encode() for number, info in enumerate(infos)}
    if path in ("/mesos/log_replicas", "/other/log_replicas"):
        return {f"{number:010}": f"log-replica(1)@{ip}:5050".encode() for number, ip in enumerate(addresses)}
    if path == "/marathon/leader-curator":
        return {}
    if path == "/marathon/leader":
        return {"member_0000000000": _MARATHON.encode()} if cluster.stored is None else {}
    raise NotModelled(f"the znode {path}")


# HTTP


class Http:
    """The HTTP servers of the model. `acting` surrounds each request that changes something."""

    def __init__(self, cluster: Cluster, acting: Acting, receive: Receiving) -> None:
        self.cluster, self.acting, self.receive = cluster, acting, receive

    def request(self, address: str, port: int, method: str, path: str, query: Mapping[str, Any], body: Any) -> Any:
        """Return the status and the content of the answer; for a redirect, its location. Raises OSError."""
        host, daemon = connect(self.cluster, address, port)
        _exchange(host, daemon)
        if method != "GET":
            service = "marathon" if daemon == "marathon" else "mesos"
            subjects = self._list_subjects(path, body)
            addresses = {name: host.address for name, host in self.cluster.hosts.items()}
            writes = (Write(service, subject, f"{method} {path}", addresses.get(subject)) for subject in subjects)
            are_tests = [self.receive(write) for write in writes]
            if are_tests and all(are_tests):
                self.acting = lambda service, what: nullcontext()  # a test is no change
        if daemon == MASTER:
            answer = self._master(host, method, path, body)
        elif daemon == SLAVE:
            answer = self._slave(host) if path == "/slave(1)/state" else None
        elif self.cluster.zookeeper_leader is None:
            answer = 503, {"message": "Could not determine the current leader"}
        else:
            answer = self._read_marathon(path) if method == "GET" else self._change_marathon(method, path, query, body)
        if answer is None:
            raise NotModelled(f"{method} {path} of {daemon}")
        return answer

    def _list_subjects(self, path: str, body: Any) -> list[str]:
        """Return the apps, hosts or roles that a writing request is about."""
        cluster = self.cluster
        match path.removeprefix("/master").split("/")[1:]:
            case ["v2", "apps"]:
                return [body["id"]]
            case ["v2", "apps", name, *_]:
                return [f"/{name}"]
            case ["v2", "tasks", "delete"]:
                return [f"/{task.partition('.')[0]}" for task in body["ids"]]
            case ["v2", "leader"]:
                return ["leader of Marathon"]
            case ["maintenance", "schedule"]:
                before, after = (
                    {machine["ip"] for window in windows for machine in window["machine_ids"]}
                    for windows in (cluster.windows, body["windows"])
                )
                return [cluster.at[address].name for address in sorted(before ^ after)]
            case ["machine", _]:
                return [cluster.at[machine["ip"]].name for machine in body]
            case ["quota"]:
                return [body["role"]]
            case ["quota", role]:
                return [role]
        raise NotModelled(f"a writing request to {path}")

    # Mesos

    def _master(self, host: Host, method: str, path: str, body: Any) -> tuple[int, Any] | None:
        cluster, process = self.cluster, host.processes[MASTER]
        pid, name = cluster.elected if process.pid in cluster.candidates and cluster.elected else (None, "")
        elected, leads = pid == process.pid, cluster.master_leader == process.pid
        flags = {"quorum": str(process.quorum)}
        match method, path.removeprefix("/master"):
            case "GET", "/metrics/snapshot":
                recovered = {"registrar/registry_size_bytes": 100.0} if leads else {}
                uptime = cluster.now - process.started
                return 200, {"master/elected": float(elected), "master/uptime_secs": uptime, **recovered}
            case "GET", "/flags":
                return 200, {"flags": _master_flags(process.files) | flags}
            case "GET", "/redirect":
                return 307, f"//{cluster.hosts[name or host.name].address}:5050"
            case "GET", "/state":
                state = {"pid": f"master@{host.address}:5050", "version": "0.28.0", "flags": flags}
                state |= {"leader": f"master@{cluster.hosts[name].address}:5050"} if name else {}
                state |= {"elected_time": EPOCH} if elected else {}
                return 200, state | (self._resources() if leads else {"slaves": [], "frameworks": []})
            case "GET", "/maintenance/schedule":
                return 200, {"windows": cluster.windows if leads else []}
            case "GET", "/maintenance/status":
                machines = [machine for window in cluster.windows if leads for machine in window["machine_ids"]]
                down = [machine for machine in machines if cluster.at[machine["ip"]].name in cluster.down]
                draining = [{"id": machine} for machine in machines if machine not in down]
                return 200, {"down_machines": down, "draining_machines": draining}
            case "GET", "/quota":
                quotas = cluster.quotas.items() if leads else ()
                infos = [{"role": r, "guarantee": [{"name": "cpus", "scalar": {"value": n}}]} for r, n in quotas]
                return 200, {"infos": infos}
            case "POST" | "DELETE", _ if not leads or len(cluster.voting()) < process.quorum:
                return 503, "the registry cannot be written"
            case "POST", "/maintenance/schedule" | "/machine/down" | "/machine/up":
                with self.acting("mesos", f"POST {path}"):
                    self._maintain(path.rpartition("/")[2], body)
                return 200, {}
            case "POST", "/quota" if body["role"] in cluster.quotas:
                return 400, "Can not set quota for a role that already has quota"
            case "POST", "/quota":
                with self.acting("mesos", f"POST {path}"):
                    cluster.quotas[body["role"]] = body["guarantee"][0]["scalar"]["value"]
                    cluster.settle()
                return 200, {}
            case "DELETE", quota if quota.startswith("/quota/"):
                if (role := quota.removeprefix("/quota/")) not in cluster.quotas:
                    return 400, f"Role '{role}' has no quota set"
                with self.acting("mesos", f"DELETE {path}"):
                    del cluster.quotas[role]
                    cluster.settle()
                return 200, {}
        return None

    def _maintain(self, request: str, body: Any) -> None:
        cluster = self.cluster
        if request == "schedule":
            cluster.windows = [
                {**window, "unavailability": window["unavailability"] | {"start": {"nanoseconds": 0}}}
                for window in body["windows"]
            ]
            cluster.settle()
        elif request == "down":
            cluster.set_down(cluster.at[body[0]["ip"]])
        else:
            cluster.set_up(cluster.at[body[0]["ip"]])
            cluster.windows = [window for window in cluster.windows if window["machine_ids"] != body]

    def _resources(self) -> Json:
        cluster, slaves = self.cluster, []
        for name, active in sorted(cluster.listed.items()):
            host = cluster.hosts[name]
            slaves.append(
                self._slave_info(host) | {"active": active, "used_resources": {"cpus": cluster.cpus(host)[1]}}
            )
        tasks = [task for task in cluster.tasks.values() if task.host in cluster.listed and not task.orphan]
        frameworks = []
        for key, name in _FRAMEWORKS.items():
            live = [self._mesos_task(task) for task in tasks if _framework(task) == key]
            failed = [self._mesos_task(task) for task in cluster.failed.values() if _framework(task) == key]
            frameworks.append({"id": key, "name": name, "active": True, "tasks": live, "completed_tasks": failed})
        return {"slaves": slaves, "frameworks": frameworks}

    def _slave_info(self, host: Host) -> Json:
        info = {"pid": f"slave(1)@{host.address}:5051", "hostname": host.address, "resources": {}}
        if host.registration is not None:
            amounts = dict(part.split(":") for part in host.registration.resources.strip().split(";"))
            resources = {"cpus": float(amounts["cpus"]), "mem": float(amounts["mem"]), "ports": amounts["ports"]}
            info |= {"id": host.registration.id, "resources": resources | {"disk": 97280.0}}
        return info

    def _mesos_task(self, task: Task) -> Json:
        """Return a task as in tests/payloads/mesos-0.28.0/one-node/master_state.json. A staging one has no status."""
        times = {"TASK_RUNNING": task.ready_at} if task.ready_at <= self.cluster.now else {}
        if task.id in self.cluster.failed:
            times["TASK_FAILED"] = task.fails_at
        statuses = [{"state": state, "timestamp": EPOCH + time} for state, time in times.items()]
        entry = {"id": task.id, "name": task.app[1:], "framework_id": _framework(task), "slave_id": task.slave}
        entry |= {"state": statuses[-1]["state"] if statuses else "TASK_STAGING", "statuses": statuses}
        if task.path:  # as recorded from Mesos 0.28.0
            volume = {"container_path": "/data", "host_path": task.path, "mode": "RW"}
            entry["container"] = {"type": "DOCKER", "docker": {"image": "image"}, "volumes": [volume]}
        return entry | {"resources": {"cpus": TASK_CPUS}}

    def _slave(self, host: Host) -> tuple[int, Json]:
        files, directory = host.processes[SLAVE].files, "/etc/mesos-slave/"
        flags = {path.removeprefix(directory): text.strip() for path, text in files.items() if directory in path}
        tasks = [task for task in self.cluster.tasks_on(host.name) if not task.orphan]
        frameworks = [
            {"id": _framework(task), "name": _FRAMEWORKS[_framework(task)], "executors": [executor]}
            for task in tasks
            for executor in [{"id": task.id, "tasks": [self._mesos_task(task)], "queued_tasks": []}]
        ]
        return 200, self._slave_info(host) | {"flags": flags, "frameworks": frameworks}

    # Marathon

    def _read_marathon(self, path: str) -> tuple[int, Any] | None:
        cluster = self.cluster
        match path.split("/")[2:]:
            case ["leader"] | ["info"]:
                return 200, {"version": "1.1.1", "leader": _MARATHON, "frameworkId": FRAMEWORK, "elected": True}
            case ["apps"]:
                return 200, {
                    "apps": [self._app(app) | {"tasks": self._tasks(key)} for key, app in cluster.apps.items()]
                }
            case ["groups"]:
                return 200, {"id": "/", "groups": [], "dependencies": []}
            case ["tasks"]:
                return 200, {"tasks": [task for name in cluster.apps for task in self._tasks(name)]}
            case ["deployments"]:
                return 200, [_deployment(name, app) for name, app in cluster.apps.items() if app.deployment]
            case ["queue"]:
                missing = ((app, app.instances - len(cluster.tasks_of(name))) for name, app in cluster.apps.items())
                return 200, {"queue": [{"app": self._app(app), "count": count} for app, count in missing if count > 0]}
            case ["apps", name, *_] if f"/{name}" not in cluster.apps:
                return 404, {"message": f"App '/{name}' does not exist"}
            case ["apps", name]:
                return 200, {"app": self._app(cluster.apps[f"/{name}"]) | {"tasks": self._tasks(f"/{name}")}}
            case ["apps", name, "versions"]:  # the model keeps no earlier definitions
                return 200, {"versions": [_time(cluster.apps[f"/{name}"].version)]}
            case ["apps", name, "versions", version]:
                return 404, {"message": f"App '/{name}' does not exist in version {version}"}
            case ["apps", name, "tasks"]:
                return 200, {"tasks": self._tasks(f"/{name}")}
        return None

    def _change_marathon(self, method: str, path: str, query: Mapping[str, Any], body: Any) -> tuple[int, Any] | None:
        cluster, victims = self.cluster, []
        match method, path.split("/")[2:]:
            case "DELETE", ["leader"]:  # the model has one instance, which is elected again
                with self.acting("marathon", f"{method} {path}"):
                    return 200, {"message": "Leadership abdicated"}
            case "DELETE", ["apps", name] if f"/{name}" not in cluster.apps:
                return 404, {"message": f"App '/{name}' does not exist"}
            case "DELETE", ["apps", name]:
                with self.acting("marathon", f"{method} {path}"):
                    cluster.delete(f"/{name}")
                return 200, {"deploymentId": "ended", "version": _time(cluster.now)}
            case "POST", ["apps"]:
                definition = body
            case "PUT", ["apps", name]:
                definition = body | {"id": f"/{name}"}
            case "POST", ["apps", name, "restart"] if not cluster.apps[f"/{name}"].starts:
                definition = {"id": f"/{name}"}
            case "POST", ["tasks", "delete"] if query.get("scale") == "true":
                victims = [cluster.tasks[key] for key in body["ids"] if key in cluster.tasks]
                definition = {"id": victims[0].app, "instances": cluster.apps[victims[0].app].instances - len(victims)}
            case _:
                return None
        name = definition["id"]
        if name in cluster.apps and (deployment := cluster.apps[name].deployment) and query.get("force") != "true":
            return 409, {"message": "App is locked by one or more deployments.", "deployments": [{"id": deployment}]}
        with self.acting("marathon", f"{method} {path}"):
            for task in victims:
                task.killed = True
            app = cluster.deploy(definition)
        return 200, self._app(app) | {"deploymentId": app.deployment or "ended"}

    def _app(self, app: App) -> Json:
        name, healthy = app.definition["id"], self.cluster.healthy(app.definition["id"])
        return {
            "ports": [10000],
            **app.definition,
            "version": _time(app.version),
            "versionInfo": {"lastConfigChangeAt": _time(app.configured), "lastScalingAt": _time(app.version)},
            "deployments": [{"id": app.deployment}] if app.deployment else [],
            "tasksRunning": healthy,
            "tasksHealthy": healthy,
            "tasksStaged": len(self.cluster.tasks_of(name)) - healthy,
        }

    def _tasks(self, app: str) -> list[Json]:
        return [
            {
                "id": task.id,
                "appId": app,
                "host": self.cluster.hosts[task.host].address,
                "slaveId": task.slave,
                "ports": [],
                "version": _time(task.version),
                "stagedAt": _time(task.launched),
                "startedAt": _time(task.ready_at) if task.ready_at <= self.cluster.now else None,
                "healthCheckResults": [{"alive": True}] if task.ready_at <= self.cluster.now else [],
            }
            for task in self.cluster.tasks_of(app)
        ]


def _framework(task: Task) -> str:
    return FRAMEWORK if task.app else "batch"


def _deployment(name: str, app: App) -> Json:
    actions = [{"action": "ScaleApplication", "app": name}]
    progress = {"currentStep": 1, "totalSteps": 1, "steps": [actions], "currentActions": actions}
    return {"id": app.deployment, "version": _time(app.version), "affectedApps": [name], **progress}


def _time(seconds: float) -> str:
    return f"{datetime.fromtimestamp(EPOCH + seconds, UTC).isoformat(timespec='milliseconds')[:-6]}Z"


def _master_flags(files: dict[str, str]) -> dict[str, str]:
    """Return the flags that mesos-init-wrapper makes of the files that a master read at its start."""
    prefix = "/etc/mesos-master/"
    flags = {path.removeprefix(prefix): text.strip() for path, text in files.items() if path.startswith(prefix)}
    defaults = "".join(files.get(f"/etc/default/{name}", "") for name in ("mesos", "mesos-master"))
    variables = dict(line.split("=", 1) for line in defaults.splitlines() if "=" in line)
    named = {"port": variables.get("PORT"), "log_dir": variables.get("LOGS"), "zk": files.get("/etc/mesos/zk")}
    return {name: value.strip().strip('"') for name, value in named.items() if value} | flags
