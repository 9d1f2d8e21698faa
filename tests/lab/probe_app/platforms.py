"""Run the probe under Marathon, Compose and Kubernetes, and read what it reports."""

import json
import os
import re
import subprocess
from base64 import b64decode
from dataclasses import dataclass
from pathlib import Path

import requests
from docker.models.containers import Container

from rehearsal import Lab
from runbook.export.report.result import ExportReport
from runbook.services.marathon.client import Marathon
from tests.lab.kubernetes.cluster import Cluster
from tests.lab.probe_app.definitions import FILE_PORT, IMAGE, PREFIX, SECRET
from tests.support.programs import conda_forge

Facts = dict[str, str]

PROJECT = f"probe-{os.getpid()}"


def parse(log: str, node: str) -> Facts:
    """Return the last report in the log of an instance; nothing if it has none yet."""
    lines = re.findall(r"^PROBE (.*) END$", log, re.MULTILINE)
    if not lines:
        return {}
    facts = dict([b64decode(part).decode() for part in word.split(":")] for word in lines[-1].split())
    variables = b64decode(facts.pop("environment")).decode().rstrip("\0").split("\0")
    facts |= dict(f"${variable}".split("=", 1) for variable in variables)
    labels = sorted(facts["$MARATHON_APP_LABELS"].split())  # the keys of a Scala Map, in no defined order
    return {**facts, "$MARATHON_APP_LABELS": " ".join(labels), "node": node}


def _get(url: str) -> str:
    with requests.Session() as session:
        session.trust_env = False
        try:
            return session.get(url, timeout=10).text
        except requests.RequestException:
            return ""


@dataclass
class OnMarathon:
    lab: Lab
    client: Marathon

    def instances(self, app: str) -> list[Facts]:
        nodes = {key: node for node in self.lab.nodes for key in (node.name, node.address)}
        result = []
        for task in self.client.tasks(f"/{PREFIX}{app}"):
            script = f"cat /var/lib/mesos/slaves/*/frameworks/*/executors/{task['id']}/runs/latest/stdout"
            result.append(parse(self.lab.exec(nodes[task["host"]], script).stdout, task["host"]))
        return result

    def get(self, app: str, path: str) -> str:
        tasks = self.client.tasks(f"/{PREFIX}{app}")
        return _get(f"http://{tasks[0]['host']}:{tasks[0]['ports'][0]}{path}") if tasks else ""

    def is_healthy(self, app: str) -> bool:
        return bool(self.client.app(f"/{PREFIX}{app}")["tasksHealthy"])

    def state(self) -> str:
        return str([(app["id"], app["tasksRunning"], app.get("lastTaskFailure")) for app in self.client.apps()])


@dataclass
class OnCompose:
    lab: Lab
    directory: Path

    def apply(self, report: ExportReport) -> None:
        """Start or update all apps. The override serves the files, and keeps ports and DNS to this machine."""
        server = {"image": IMAGE, "entrypoint": ["httpd", "-f", "-p", str(FILE_PORT), "-h", "/opt/probe/files"]}
        server["healthcheck"] = {"test": f"wget -qO- http://127.0.0.1:{FILE_PORT}/tool", "interval": "3s"}
        services = {f"{PREFIX}{name}": {"dns": "127.0.0.1"} for name in ("bridge", "plain")}
        network = {"driver_opts": {"com.docker.network.bridge.host_binding_ipv4": "127.0.0.1"}}
        override = {"services": {"files": server, **services}, "networks": {"default": network}}
        (self.directory / "compose.override.yaml").write_text(json.dumps(override))
        secrets = {secret.place.split()[-1]: SECRET for app in report.apps for secret in app.secrets}
        self._run("up", "--detach", "--pull", "never", "--wait", "files", **secrets)
        self._run("up", "--detach", "--pull", "never", **secrets)

    def remove(self) -> None:
        if (self.directory / "compose.override.yaml").exists():
            self._run("down", "--volumes", "--timeout", "1")

    def instances(self, app: str) -> list[Facts]:
        return [parse(container.logs().decode(), "engine") for container in self._containers(app)]

    def get(self, app: str, path: str) -> str:
        container = self._containers(app)[0]
        ports = [binding["HostPort"] for bindings in container.ports.values() for binding in bindings or ()]
        if container.attrs["HostConfig"]["NetworkMode"] == "host":
            ports = [self.instances(app)[0]["$PORT0"]]
        return _get(f"http://127.0.0.1:{ports[0]}{path}") if ports else ""

    def is_healthy(self, app: str) -> bool:
        return self._containers(app)[0].health == "healthy"

    def tolerates_failures(self, app: str) -> bool:
        """Whether the container still runs after more failed checks than Marathon would allow."""
        attributes = self._containers(app)[0].attrs
        return attributes["State"]["Health"]["FailingStreak"] > attributes["Config"]["Healthcheck"]["Retries"] + 1

    def state(self) -> str:
        return self._run("ps", "--all")

    def _containers(self, app: str) -> list[Container]:
        labels = [f"com.docker.compose.project={PROJECT}", f"com.docker.compose.service={PREFIX}{app}"]
        return self.lab.engine.client.containers.list(all=True, filters={"label": labels})

    def _run(self, *words: str, **variables: str) -> str:
        environment = {"DOCKER_HOST": self.lab.engine.address, "HOME": str(self.directory.parent), **variables}
        command = [conda_forge.compose(), "-p", PROJECT, "--progress", "quiet", *words]
        result = subprocess.run(
            command, cwd=self.directory, env=environment, capture_output=True, text=True, timeout=600
        )
        assert result.returncode == 0, result.stderr
        return result.stdout


@dataclass
class OnKubernetes:
    cluster: Cluster
    directory: Path

    def apply(self, report: ExportReport) -> None:
        items = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": PROJECT}}]
        for app in report.apps:
            values = {secret.place.split()[1]: SECRET for secret in app.secrets}
            items.append({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": app.id[1:]}, "stringData": values})
        self._run("apply", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
        self._run("apply", "-k", str(self.directory))

    def remove(self) -> None:
        self._run("delete", "namespace", PROJECT, "--ignore-not-found")

    def instances(self, app: str) -> list[Facts]:
        pods = json.loads(self._run("get", "pods", "-l", f"app.kubernetes.io/name={PREFIX}{app}", "-o", "json"))
        return [
            parse(self._run("logs", pod["metadata"]["name"], check=False), pod["spec"].get("nodeName", ""))
            for pod in pods["items"]
        ]

    def get(self, app: str, path: str) -> str:
        address = self._run("get", "service", PREFIX + app, "-o", "jsonpath={.spec.clusterIP}:{.spec.ports[0].port}")
        return self.cluster.on_node(self.cluster.workers[0], f"curl -s -m 10 --noproxy '*' {address}{path} || true")

    def is_healthy(self, app: str) -> bool:
        return bool(self._run("get", "deployment", PREFIX + app, "-o", "jsonpath={.status.readyReplicas}"))

    def state(self) -> str:
        return self._run("get", "pods") + self._run("events", "--types", "Warning")

    def _run(self, *words: str, input: str | None = None, check: bool = True) -> str:
        return self.cluster.kubectl("-n", PROJECT, *words, input=input, check=check)


Platform = OnMarathon | OnCompose | OnKubernetes
