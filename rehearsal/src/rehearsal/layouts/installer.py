"""Set a layout up on the nodes of a lab, with apps, rows in MySQL and images in the registry."""

import json
import shlex
from pathlib import Path
from typing import Any

import yaml

from rehearsal import images, keys, rpms
from rehearsal.archive import Entry, pack
from rehearsal.cluster import Lab
from rehearsal.engine import Output, Progress, last_lines
from rehearsal.errors import LabError
from rehearsal.layouts import LAYOUTS, Layout
from rehearsal.nodes import Node
from rehearsal.waiting import concurrently, until

SCRIPTS = Path(__file__).parent
UPLOADS = "/root/layout"
MARKER = "/var/lib/lab-layout"
"""Holds the name of the layout on each node. It is written last, so that an interrupted setup begins again."""

TOOLS = (SCRIPTS / "upstart.py", images.RECIPES / "collect", rpms.RECIPES / "docker-engine/docker.sh")
"""Files that the scripts find in `UPLOADS`."""

IMAGES = ("userland", "mysql", "registry")
TIMEOUT = 300
"""Seconds for a service to become ready."""


def layout_of(lab: Lab, node: Node) -> Layout | None:
    """Return the layout of a running node, or None if it has no complete one."""
    return LAYOUTS.get(lab.exec(node, ["cat", MARKER]).stdout.strip())


def lay_out(lab: Lab, layout: Layout, progress: Progress = lambda stage: None) -> None:
    """Recreate all nodes and set `layout` up, unless all have it already. Return when its apps run.

    The lab needs three nodes or more. `progress` is called with a description of each stage. Raises LabError.
    """
    if all(layout_of(lab, node) == layout for node in lab.nodes):
        return
    installer = _Installer(lab, layout, progress)
    progress(f"recreating the nodes for the layout {layout.name}")
    lab.reset(*lab.nodes)
    progress("installing the daemons")
    installer.start_daemons()
    progress("filling the registry")
    installer.fill_registry()
    progress("starting the apps")
    installer.start_apps()
    for node in lab.nodes:
        installer.run(node, f"rm -r {UPLOADS}; echo {layout.name} >{MARKER}")


class _Installer:
    def __init__(self, lab: Lab, layout: Layout, progress: Progress) -> None:
        self.lab = lab
        self.layout = layout
        parameters = yaml.safe_load(lab.site_file.read_text(encoding="utf-8"))
        self.images = parameters["images"]
        self.marathon_rpm = Path(parameters["artifacts"]["marathon"]["file"]).name
        self.debs = self._download(progress) if layout.dpkg else ""
        self.database_node = lab.node("node2")
        self.registry_node = lab.node(layout.registry)
        self.registry = f"{self.registry_node.address}:5000"

    def start_daemons(self) -> None:
        for node in self.lab.nodes:
            self._upload(node, "layout.sh", self._script(node).encode())
            self._upload_image(node, "userland")
            for tool in TOOLS:
                self._upload(node, tool.name, tool.read_bytes())
        concurrently(self._start_daemons_on, self.lab.nodes)

    def fill_registry(self) -> None:
        for name in IMAGES:
            self._upload_image(self.registry_node, name)
        self.run(self.registry_node, "stage_registry")
        self.run(self.registry_node, "stage_images", retry_for=TIMEOUT)

    def start_apps(self) -> None:
        for app in self._apps():
            self._upload(self.database_node, f"{app['id'].lstrip('/')}.json", json.dumps(app).encode())
        for stage in ("stage_apps", "stage_deployed", "stage_rows", "stage_running"):
            self.run(self.database_node, stage, retry_for=TIMEOUT)

    def run(self, node: Node, command: str, retry_for: float = 0) -> None:
        """Run a command with the layout's functions. Raises LabError if it still fails after `retry_for` seconds."""
        outputs: list[Output] = []

        def succeeds() -> bool:
            outputs.append(self.lab.exec(node, ["bash", "-c", f". {UPLOADS}/layout.sh; {command}"]))
            return outputs[-1].status == 0

        try:
            until(succeeds, seconds=retry_for, pause=1)
        except TimeoutError:
            raise LabError(
                f"{node.name}: {command} of the layout {self.layout.name} failed: {last_lines(outputs[-1].stderr, 3)}",
                f"read the logs with `runbook lab shell {node.name} journalctl`, and repeat the command",
            ) from None

    def _download(self, progress: Progress) -> str:
        image = self.lab.engine.client.containers.get(self.lab.nodes[0].container).attrs["Config"]["Image"]
        script = (SCRIPTS / "debian-packages.sh").read_text(encoding="utf-8")
        return rpms.download(self.lab.engine, image, self.lab.directory, script, progress)

    def _start_daemons_on(self, node: Node) -> None:
        self.run(node, "stage_daemons")
        if node.name == self.layout.without_systemd:
            self.lab.kill(node)  # the programs that would shut it down are gone
            self.lab.start(node)

    def _upload_image(self, node: Node, name: str) -> None:
        archive = self.lab.site_file.parent / self.images[name]["file"]
        self._upload(node, f"{name}.tar.gz", archive.read_bytes())

    def _upload(self, node: Node, name: str, content: bytes) -> None:
        container = self.lab.engine.client.containers.get(node.container)
        container.put_archive("/", pack({f"{UPLOADS.lstrip('/')}/{name}": Entry(content, 0o600)}))

    def _script(self, node: Node) -> str:
        addresses = [other.address for other in self.lab.nodes]
        variables = {
            "number": str(self.lab.nodes.index(node) + 1),
            "address": node.address,
            "name": self.layout.hostname.format(node=node),
            "addresses": " ".join(addresses),
            "members": " ".join(addresses[: self.layout.members]),
            "registry": self.registry,
            "marathon": f"{addresses[0]}:{self.layout.marathon_port}",
            "marathon_rpm": f"{rpms.MOUNT}/current/{self.marathon_rpm}",
            "repository": f"{rpms.MOUNT}/current",
            "debs": self.debs,
            "init": "upstart" if node.name == self.layout.without_systemd else "systemd",
            "uploads": UPLOADS,
            **{f"{name}_image": self.images[name]["tag"] for name in IMAGES},
        }
        assignments = [f"{name}={shlex.quote(value)}" for name, value in variables.items()]
        scripts = [(SCRIPTS / f"{name}.sh").read_text(encoding="utf-8") for name in ("common", self.layout.name)]
        return "\n".join([*assignments, *scripts])

    def _apps(self) -> list[dict[str, Any]]:
        """Return a command and a container for every slave, and MySQL."""
        everywhere = {"cpus": 0.1, "mem": 32, "instances": len(self.lab.nodes), "constraints": [["hostname", "UNIQUE"]]}
        web = {"id": "/shop/web", "cmd": "exec nc -lk $PORT -c 'echo HTTP/1.0 200 OK; echo; echo open'"}
        worker = {
            "id": "/shop/worker",
            "cmd": "while sleep 60; do date; done",
            "container": {"type": "DOCKER", "docker": {"image": f"{self.registry}/shop/worker:1"}},
        }
        database = {
            "id": "/shop/db",
            "cpus": 0.5,
            "mem": 768,
            "constraints": [["hostname", "CLUSTER", self.layout.hostname.format(node=self.database_node)]],
            "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
            "env": {
                "MYSQL_DATABASE": "shop",
                "MYSQL_USER": "clerk",
                "MYSQL_PASSWORD": keys.password(self.lab.directory.mysql_password),
                "MYSQL_ROOT_PASSWORD": keys.password(self.lab.directory.mysql_root_password),
            },
            "container": {
                "type": "DOCKER",
                "docker": {
                    "image": f"{self.registry}/mysql:shop",
                    "network": "BRIDGE",
                    "portMappings": [{"containerPort": 3306, "hostPort": 31306}],
                },
                "volumes": [{"containerPath": "/var/lib/mysql", "hostPath": "/srv/mysql", "mode": "RW"}],
            },
        }
        # A port that Marathon chooses at random could be that of MySQL.
        return [
            database,
            web | everywhere | {"ports": [31080], "requirePorts": True},
            worker | everywhere | {"ports": []},
        ]
