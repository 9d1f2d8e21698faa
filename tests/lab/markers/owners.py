"""An owner of data on the lab, with a marker in each of its places."""

import json
import shlex
import time
import uuid
from contextlib import contextmanager
from dataclasses import dataclass, field

from rehearsal import Lab
from tests.lab.markers.scenes import Scene

NAME, BASE, WITH_VOLUME = "marker-owner", "lab/userland:1", "marker/volume:1"
NODES = ("node2", "node3")
"""The first node has MySQL and the registry, which the scenes leave alone."""
MOUNTS = {
    "path": "/srv/marker-path:/m/path",
    "file": "/srv/marker-file:/m/file",
    "readonly": "/srv/marker-readonly:/m/readonly:ro",
    "named": "marker-named:/m/named",
}
INSIDE = {kind: f"/m/{kind}/marker" for kind in ("path", "readonly", "named", "volume")}
INSIDE |= {"file": "/m/file", "layer": "/opt/marker/marker"}
ON_HOST = {
    "path": "/srv/marker-path/marker",
    "file": "/srv/marker-file",
    "readonly": "/srv/marker-readonly/marker",
    "named": "/var/lib/docker/volumes/marker-named/_data/marker",
}
_SANDBOX = "/var/tmp/marker/slaves/s/frameworks/marker-owner/executors/job/runs/1:/mnt/mesos/sandbox"
_OURS = "--filter label=marker"


def wait(condition, seconds=240):
    end = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < end, "the lab did not reach the expected state"
        time.sleep(0.5)
    return value


@dataclass
class Owner:
    """The owner of a scene. `node` is where it has written its `markers`."""

    lab: Lab
    scene: Scene
    node: str = NODES[-1]
    markers: dict[str, str] = field(default_factory=dict)

    @property
    def is_app(self):
        return self.scene.owner in ("pinned", "free")

    @property
    def image(self):
        return WITH_VOLUME if "volume" in self.scene.kinds else BASE

    @property
    def mounts(self):
        return [MOUNTS[kind] for kind in self.scene.kinds if kind in MOUNTS]

    @property
    def definition(self):
        addresses = [self.lab.node(name).address for name in NODES]
        rule = ["CLUSTER", addresses[-1]] if self.scene.owner == "pinned" else ["LIKE", "|".join(addresses)]
        parameters = [{"key": "volume", "value": mount} for mount in self.mounts if not mount.startswith("/")]
        volumes = [
            {"hostPath": words[0], "containerPath": words[1], "mode": "RO" if words[2:] else "RW"}
            for words in (mount.split(":") for mount in self.mounts if mount.startswith("/"))
        ]
        docker = {"image": self.image, "parameters": [*parameters, {"key": "label", "value": "marker"}]}
        return {
            "cmd": "trap exit TERM; sleep 10000 & wait",
            "cpus": 0.05,
            "mem": 32,
            "constraints": [["hostname", *rule]],
            "container": {"type": "DOCKER", "docker": docker, "volumes": volumes},
        }

    def run(self, script, node=None):
        output = self.lab.exec(self.lab.node(node or self.node), script)
        assert output.status == 0, f"{script}\n{output.stdout}{output.stderr}"
        return output.stdout.strip()

    def ask_marathon(self, method, path, body=None):
        data = f"-H 'Content-Type: application/json' -d {shlex.quote(json.dumps(body))}" if body else ""
        url = f"http://{self.lab.nodes[0].address}:8080/v2{path}"
        return json.loads(self.run(f"curl -s -m 60 -X {method} {data} '{url}'", "node1"))

    def list_containers(self, node, options=""):
        selected = f"--filter name=^/{NAME}$" if self.scene.owner == "step" else _OURS
        return self.run(f"docker ps -q {options} {selected}", node).split()

    def await_container(self):
        """Return the node and the id of the one running container, once the cluster has settled."""

        def find():
            running = [(node, container) for node in NODES for container in self.list_containers(node)]
            return len(running) == 1 and not self.ask_marathon("GET", "/deployments") and running[0]

        return wait(find)

    @contextmanager
    def planted(self, start_by_step):
        """Start the owner, and write its markers. Afterwards remove all that it has had."""
        volumes = {node: self.run("docker volume ls -q", node).split() for node in NODES}
        try:
            for node in NODES:
                self._prepare(node)
            start_by_step() if self.scene.owner == "step" else self._start()
            self._write_markers()
            yield self
        finally:
            self.ask_marathon("DELETE", f"/apps/{NAME}?force=true")
            wait(lambda: not self.ask_marathon("GET", "/deployments"))
            for node in NODES:
                self._remove(node, volumes[node])

    def _prepare(self, node):
        commit = f"docker commit --change 'VOLUME /m/volume' marker-base {WITH_VOLUME}"
        self.run(f"docker create --name marker-base {BASE} true && {commit} && docker rm marker-base", node)
        self.run("touch /srv/marker-file", node)

    def _start(self):
        if self.is_app:
            assert "id" in self.ask_marathon("POST", "/apps", {"id": NAME, **self.definition})
            return
        options = {
            "container": f"-d --restart unless-stopped --name {NAME}",
            "attached": f"-d --rm --name {NAME}",
            "job": f"-d --name mesos-job.1 -v {_SANDBOX}",
        }[self.scene.owner]
        mounts = " ".join(f"-v {mount}" for mount in self.mounts)
        command = shlex.quote(self.definition["cmd"])
        # The profile's client removes a container as 1.11 does: by itself, while it stays attached.
        self.run(f"/usr/bin/docker run {options} --label marker {mounts} {self.image} sh -c {command}")

    def _write_markers(self):
        self.node, container = self.await_container()
        for kind in self.scene.kinds:
            marker = self.markers[kind] = f"marker-{uuid.uuid4().hex}"
            if kind == "readonly":
                self.run(f"echo {marker} > {ON_HOST[kind]}")
            else:
                self.run(f"docker exec {container} sh -c 'mkdir -p /opt/marker; echo {marker} > {INSIDE[kind]}'")
        if self.scene.state == "stopped" and self.is_app:
            self.ask_marathon("PUT", f"/apps/{NAME}", {"instances": 0})
            wait(lambda: not self.list_containers(self.node) and not self.ask_marathon("GET", "/deployments"))
        elif self.scene.state == "stopped":
            self.run(f"docker stop {container}")

    def list_readable(self):
        """Return the kinds whose marker the owner's present container has; if there is none, that its host has."""
        if self.scene.action == "retirement" or self.scene.owner == "attached":
            read = {kind: f"cat {ON_HOST[kind]}" for kind in self.markers.keys() & ON_HOST.keys()}
            node = self.node
        else:
            node, container = self.await_container()
            read = {kind: f"docker exec {container} cat {INSIDE[kind]}" for kind in self.markers}
        return {kind for kind, script in read.items() if self.markers[kind] in self.run(f"{script} || :", node)}

    def _remove(self, node, earlier):
        for container in self.list_containers(node, "-a"):
            self.run(f"docker rm -fv {container} || :", node)
        self.run(f"docker rmi {WITH_VOLUME}; rm -rf /srv/marker-* /var/tmp/marker", node)
        for volume in set(self.run("docker volume ls -q", node).split()).difference(earlier):
            self.run(f"docker volume rm {volume}", node)
