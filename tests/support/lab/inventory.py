"""What runs and what is stored on a lab with a layout, read on its nodes with no code of runbook."""

import json
import re
from dataclasses import dataclass
from typing import Any

from rehearsal import Lab, Node
from rehearsal.layouts import Layout
from tests.support.lab.asking import Ask

PROCESSES = {
    "zookeeper": "^[^ ]*java .*QuorumPeerMain",
    "master": "^([^ ]*python3 -I )?(/usr/sbin/)?mesos-master",
    "marathon": "^[^ ]*(python3 -I [^ ]*/marathon |java .*marathon)",
    "slave": "^([^ ]*python3 -I )?(/usr/sbin/)?mesos-slave",
    "docker": "^/usr/s?bin/docker(d| daemon)",
    "registry": "^registry serve",
}
"""The command line of each daemon."""

FILES = r"""
find /etc /opt/marathon /opt/zookeeper* /usr/lib/systemd -xdev -type f -printf '%p %s %T@\n' 2>/dev/null | sort
"""
SQL = """
container=$(docker ps --format '{{.ID}} {{.Ports}}' | awk '/:31306->/ { print $1 }')
docker exec -i "$container" sh -c 'read -r word; MYSQL_PWD=$word mysql -N -u clerk shop -e "STATEMENT"'"""


@dataclass(frozen=True)
class Traces:
    """What a change would leave on any lab. Each key begins with the node."""

    files: dict[str, str]
    processes: dict[str, str]
    containers: dict[str, str]
    tasks: dict[str, str]

    @classmethod
    def read(cls, lab: Lab, ask: Ask) -> Traces:
        daemons = PROCESSES | {"rsyslog": "^/usr/sbin/rsyslogd"}
        scripts = (
            FILES.replace("%T@", "%T@ %m %u %g"),
            "\n".join(f"echo {name} $(pgrep -of '{pattern}' || echo none)" for name, pattern in daemons.items()),
            "docker ps -q | xargs -r docker inspect --format '{{.Name}} {{.State.StartedAt}}'",
            r"grep -aszH ^MESOS_EXECUTOR_ID= /proc/[0-9]*/environ | tr '\0' '\n' | sed 's/.*=//; s/$/ runs/'",
        )

        def values(script: str) -> dict[str, str]:
            lines = [(node, *line.split(" ", 1)) for node in lab.nodes for line in ask(node, script).splitlines()]
            assert lines, script
            return {f"{node.name} {name}": value for node, name, value in lines}

        return cls(*map(values, scripts))

    def since(self, earlier: Traces) -> Traces:
        """Return what differs, with its current value."""
        pairs = zip(vars(self).values(), vars(earlier).values(), strict=True)
        return Traces(*({key: now.get(key, "gone") for key, _ in now.items() ^ old.items()} for now, old in pairs))


@dataclass(frozen=True)
class Inventory:
    """The state of a cluster at one time. Keys of `pids` and `settings` begin with the node and the daemon."""

    files: set[str]
    pids: dict[str, str]
    settings: dict[str, Any]
    tasks: dict[str, set[str]]
    """The ids of the running tasks of each app, as the slaves list them."""
    rows: list[str]
    images: dict[str, str]
    """The SHA-256 of the manifest of each image. Its layers were read and have their digests."""


@dataclass(frozen=True)
class Inspector:
    """Reads a lab with a layout. A daemon that does not run or answer fails the test."""

    lab: Lab
    layout: Layout
    ask: Ask

    def inventory(self) -> Inventory:
        files, pids, settings = set(), {}, {}
        for node in self.lab.nodes:
            files |= {f"{node.name} {line}" for line in self.ask(node, FILES).splitlines()}
            for daemon in self._daemons(node):
                pid = self.ask(node, f"pgrep -of '{PROCESSES[daemon]}'")
                pids[f"{node.name} {daemon}"] = pid
                values = self._inherited(node, pid) | self._settings(node, daemon, pid)
                settings |= {f"{node.name} {daemon} {name}": value for name, value in values.items()}
        return Inventory(files, pids, settings, self._tasks(), self.execute("SELECT * FROM orders"), self._images())

    def _daemons(self, node: Node) -> list[str]:
        daemons = ["slave", "docker"]
        if node in self.lab.nodes[: self.layout.members]:
            daemons += ["zookeeper", "master", "marathon"]
        if node.name == self.layout.registry:
            daemons.append("registry")
        return daemons

    def _inherited(self, node: Node, pid: str) -> dict[str, Any]:
        """Return the user of a process, its limit of open files, and the variables that are no flags."""
        variables = re.findall(r"(?m)^(JAVA_OPTS|REGISTRY_\w+)=(.*)", self._proc(node, pid, "environ"))
        user = self.ask(node, f"stat -c %U /proc/{pid}")
        return {
            "user": user,
            "open files": self.ask(node, f"grep 'open files' /proc/{pid}/limits").split()[3],
            **dict(variables),
        }

    def _settings(self, node: Node, daemon: str, pid: str) -> dict[str, Any]:
        arguments = self._proc(node, pid, "cmdline")
        match daemon:
            case "zookeeper":
                root = f"/proc/{pid}/root" if self.layout.name == "containers" else ""
                configuration = self.ask(node, f"cat {root}{arguments.splitlines()[-1]}; echo conf | nc localhost 2181")
                options = dict.fromkeys(re.findall(r"(?m)^-[XD].*", arguments), True)
                return options | dict(re.findall(r"(?m)^(?!\w+Size)([\w.]+)=(.*)", configuration))
            case "master":
                return self._get(node, "5050/flags")["flags"]
            case "slave":
                state = self._get(node, "5051/state")
                return state["flags"] | {name: state[name] for name in ("id", "resources", "attributes")}
            case "marathon":
                return dict(re.findall(r"(?m)^--(\w+)(?:[=\n](?!--)(.*))?", arguments))
            case "docker":
                info = json.loads(self.ask(node, "curl -fsS --unix-socket /run/docker.sock http://localhost/info"))
                return {
                    "labels": info["Labels"],
                    "root": info["DockerRootDir"],
                    **info["RegistryConfig"]["IndexConfigs"],
                }
            case _:
                return {"config.yml": self._proc(node, pid, "root/etc/docker/registry/config.yml")}

    def _tasks(self) -> dict[str, set[str]]:
        tasks: dict[str, set[str]] = {}
        frameworks = [framework for node in self.lab.nodes for framework in self._get(node, "5051/state")["frameworks"]]
        for executor in (executor for framework in frameworks for executor in framework["executors"]):
            for task in executor["tasks"]:
                if task["state"] == "TASK_RUNNING":
                    tasks.setdefault(task["id"].partition(".")[0], set()).add(task["id"])
        return tasks

    def execute(self, statement: str) -> list[str]:
        """Run a statement in the database `shop`, and return its rows."""
        password = self.lab.directory.mysql_password.read_text().strip()
        return self.ask(
            self.lab.node("node2"), f"{SQL.replace('STATEMENT', statement)} <<'END'\n{password}\nEND"
        ).splitlines()

    def _images(self) -> dict[str, str]:
        node, images = self.lab.node(self.layout.registry), {}
        accept = "Accept: application/vnd.docker.distribution.manifest.v2+json"
        for name in self._get(node, "5000/v2/_catalog")["repositories"]:
            get = f"curl -fsS -H '{accept}' http://{node.address}:5000/v2/{name}"
            for tag in self._get(node, f"5000/v2/{name}/tags/list")["tags"] or []:
                for digest in re.findall(r"sha256:(\w+)", self.ask(node, f"{get}/manifests/{tag}")):
                    assert self.ask(node, f"{get}/blobs/sha256:{digest} | sha256sum").startswith(digest)
                images[f"{name}:{tag}"] = self.ask(node, f"{get}/manifests/{tag} | sha256sum").split()[0]
        return images

    def _proc(self, node: Node, pid: str, file: str) -> str:
        return self.ask(node, f"tr '\\0' '\\n' </proc/{pid}/{file}")

    def _get(self, node: Node, port_and_path: str) -> Any:
        return json.loads(self.ask(node, f"curl -fsS -m 60 http://{node.address}:{port_and_path}"))
