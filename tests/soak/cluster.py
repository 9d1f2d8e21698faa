"""The lab as the soak reaches it: nodes without SSH, and the services by their own protocols."""

import copy
import socket
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import requests
import yaml

from rehearsal import Lab

from .observations import File, Snapshot
from .registry import Registry
from .schedule import HOSTS, Parameters

PORTS = {"zookeeper": 2181, "mesos-master": 8150, "mesos-slave": 5051, "marathon": 8080}
REGISTRY_PORT = 8600
TIMEOUT = 3.0
"""Seconds for one answer."""

_PROCESSES = r"""
systemctl show -p Id -p MainPID -p SubState mesos-master mesos-slave marathon docker || exit 1
printf '\nId=zookeeper\nMainPID=%s\nSubState=\n--\n' "$(pgrep -of '^java .*QuorumPeerMain' || echo 0)"
grep -sazE '^(MESOS_TASK_ID|MESOS_CONTAINER_NAME|PORT0)=' /proc/[0-9]*/environ | tr '\0' '\n'
"""
_FILES = r"""
find /etc/mesos /etc/mesos-master /etc/mesos-slave /etc/marathon /etc/zookeeper/conf/ /etc/docker/daemon.json \
  /etc/default/mesos* /etc/default/marathon /var/lib/zookeeper/myid /var/lib/runbook/draining.json \
  -name '.*' -prune -o -type f -printf '\0%p\0%T@\0' -exec cat {} \; 2>/dev/null
true
"""


class NodeError(Exception):
    """A script failed on a node."""


@dataclass(frozen=True)
class Processes:
    """What runs on a node: pids by daemon, daemons that systemd waits to restart, and the variables of each task."""

    daemons: dict[str, int]
    restarting: set[str]
    tasks: dict[str, dict[str, str]]


class Cluster:
    """The first three nodes of a lab."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._document = yaml.safe_load(lab.site_file.read_text())
        self.addresses = {name: lab.node(name).address for name in HOSTS}
        self.mysql_password = lab.directory.mysql_root_password.read_text().strip()
        holder = next(host["name"] for host in self._document["hosts"] if "registry" in host["roles"])
        self.registry = Registry(self.addresses[holder], [REGISTRY_PORT])

    def write_parameters(self, path: Path, values: Parameters, approvals: tuple[str, ...] = ()) -> None:
        """Write the lab's parameters to `path`, with other `values`."""
        document, home = copy.deepcopy(self._document), self._lab.site_file.parent
        for name in ("key", "known_hosts"):
            document["ssh"][name] = str(home / document["ssh"][name])
        for upload in (*document["artifacts"].values(), *document["images"].values()):
            upload["file"] = str(home / upload["file"])
        for name in ("password", "root_password"):
            document["mysql"][name] = f"file:{home / document['mysql'][name].removeprefix('file:')}"
        for dotted, value in values.items():
            *sections, name = dotted.split(".")
            section = document
            for key in sections:
                section = section.setdefault(key, {})
            section[name] = value
        self.registry.ports.add(document.get("registry", {}).get("port", REGISTRY_PORT))
        path.write_text(yaml.safe_dump(document | {"approvals": list(approvals)}))

    def run(self, host: str, script: str) -> str:
        """Run a script on a node as root, and return its output. Raises NodeError."""
        output = self._lab.exec(self._lab.node(host), script)
        if output.status != 0:
            raise NodeError(f"{host}: status {output.status}: {script}\n{output.stderr}")
        return output.stdout

    def processes(self, host: str) -> Processes:
        """Return what runs on a node. Raises NodeError."""
        services, _, environments = self.run(host, _PROCESSES).partition("\n--\n")
        units = {}
        for block in services.split("\n\n"):
            unit = dict(line.split("=", 1) for line in block.split())
            units[unit["Id"].removesuffix(".service")] = unit
        variables: dict[str, dict[str, str]] = {}
        for line in environments.splitlines():
            process, _, assignment = line.partition(":")
            name, _, value = assignment.partition("=")
            variables.setdefault(process, {})[name] = value
        tasks: dict[str, dict[str, str]] = {}
        for environment in variables.values():
            if "MESOS_TASK_ID" in environment:
                tasks.setdefault(environment["MESOS_TASK_ID"], {}).update(environment)
        return Processes(
            {name: int(unit["MainPID"]) for name, unit in units.items() if unit["MainPID"] != "0"},
            {name for name, unit in units.items() if unit["SubState"] == "auto-restart"},
            tasks,
        )

    def snapshot(self) -> Snapshot:
        files = {}
        for host in HOSTS:
            fields = self.run(host, _FILES).split("\0")[1:]
            files[host] = {fields[n]: File(fields[n + 1], fields[n + 2]) for n in range(0, len(fields), 3)}
        answer = self.marathon("/v2/apps")
        versions, instances = (
            answer and {app["id"].lstrip("/"): app[key] for app in answer["apps"]} for key in ("version", "instances")
        )
        return Snapshot(files, versions, instances, self.registry.tags())

    def url(self, host: str, daemon: str, path: str) -> str:
        return f"http://{self.addresses[host]}:{PORTS[daemon]}{path}"

    def request(self, method: str, url: str, body: object = None) -> requests.Response | None:
        """Return the answer of a daemon; None if there is none."""
        with requests.Session() as session:
            session.trust_env = False  # no proxy
            try:
                return session.request(method, url, json=body, timeout=TIMEOUT, allow_redirects=False)
            except requests.RequestException:
                return None

    def get(self, host: str, daemon: str, path: str) -> Any:
        """Return the JSON that a daemon answers with status 200, or None.

        A standby of Marathon 1.1.1 answers 200 without a body if its leader does not answer (LeaderProxyFilter.scala).
        """
        response = self.request("GET", self.url(host, daemon, path))
        if response is None or response.status_code != 200 or not response.content:
            return None
        return response.json()

    def marathon(self, path: str) -> Any:
        """Return the answer of the first Marathon that has one, or None."""
        return next(filter(None, (self.get(host, "marathon", path) for host in HOSTS)), None)

    def zookeeper_mode(self, host: str) -> str:
        """Return `leader` or `follower`; an empty string if the member does not serve."""
        try:
            with socket.create_connection((self.addresses[host], PORTS["zookeeper"]), TIMEOUT) as connection:
                connection.sendall(b"srvr")
                with connection.makefile() as answer:
                    return next((line.split()[1] for line in answer if line.startswith("Mode: ")), "")
        except OSError:
            return ""

    def leads(self, host: str, daemon: str) -> bool:
        """Return whether the daemon on this host claims to lead."""
        if daemon == "zookeeper":
            return self.zookeeper_mode(host) == "leader"
        if daemon == "mesos-master":
            return bool((self.get(host, daemon, "/metrics/snapshot") or {}).get("master/elected"))
        leader = (self.get(host, daemon, "/v2/leader") or {}).get("leader")
        return bool(leader == f"{self.addresses[host]}:{PORTS[daemon]}")

    def defect(self) -> str:
        """Return why the cluster is not whole; an empty string if every member and slave works."""
        for host in HOSTS:
            if missing := {*PORTS, "docker"} - self.processes(host).daemons.keys():
                return f"{', '.join(sorted(missing))} on {host} does not run"
            if not self.zookeeper_mode(host):
                return f"zookeeper on {host} does not serve"
            if not self.get(host, "marathon", "/v2/leader"):
                return f"marathon on {host} names no leader"
        states = [self.get(host, "mesos-master", "/master/state") for host in HOSTS]
        if not all(state and state.get("leader") for state in states):
            return "a master names no leader"
        active = {slave["hostname"] for state in states for slave in state["slaves"] if slave["active"]}
        if absent := [host for host, address in self.addresses.items() if address not in active]:
            return f"the slave of {', '.join(absent)} is not registered"
        return ""
