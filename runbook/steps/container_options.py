"""Give a new container the settings of the one that it replaces.

Settings have the names of `runbook.steps.container_drift`, such as `memory` or `env TZ`.

Sources: the Engine API's 'Inspect a container'; runconfig/opts/parse.go of Docker 1.11.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from runbook.secrets.words import is_secret_value
from runbook.steps.container_drift import variables

_FIELDS = {
    "add-host": "ExtraHosts",
    "cap-add": "CapAdd",
    "cap-drop": "CapDrop",
    "cpu-shares": "CpuShares",
    "dns": "Dns",
    "dns-search": "DnsSearch",
    "hostname": "Hostname",
    "interactive": "OpenStdin",
    "memory": "Memory",
    "memory-swap": "MemorySwap",
    "privileged": "Privileged",
    "read-only": "ReadonlyRootfs",
    "security-opt": "SecurityOpt",
    "tty": "Tty",
    "user": "User",
    "workdir": "WorkingDir",
}
"""The options that take the value of a field of `Config` or `HostConfig` unchanged."""


@dataclass(frozen=True)
class ContainerMount:
    """A path of the host in a container. `name` is that of a volume; `source` is empty for a tmpfs."""

    source: str
    destination: str
    name: str = ""
    mode: str = ""

    @property
    def setting(self) -> str:
        """Its name among the differences of a container."""
        return f"volume {self.name or self.source}"

    @property
    def option(self) -> str:
        return f"--volume={':'.join(filter(None, (self.name or self.source, self.destination, self.mode)))}"


def mounts(inspected: Mapping[str, Any]) -> list[ContainerMount]:
    """Return the mounts of a container, each after those that contain it."""
    by_destination = {}
    for bind in inspected["HostConfig"].get("Binds") or ():
        if bind.startswith("/") and ":" in bind:
            source, destination, *mode = map(posixpath.normpath, bind.split(":"))
            by_destination[destination] = ContainerMount(source, destination, mode=",".join(mode))
    for mount in inspected.get("Mounts") or ():
        destination = posixpath.normpath(mount["Destination"])
        source = posixpath.normpath(mount["Source"]) if mount.get("Source") else ""
        access = (mount.get("Mode") or "") if mount.get("RW", True) else "ro"
        by_destination.setdefault(destination, ContainerMount(source, destination, mount.get("Name") or "", access))
    return [by_destination[destination] for destination in sorted(by_destination)]


def can_pass(variable: str) -> bool:
    """Return whether a variable can reach `docker create` through its environment without changing how it works."""
    return bool(re.fullmatch(r"[A-Za-z_]\w*", variable, re.ASCII)) and not re.match("PATH$|HOME$|LD_|DOCKER_", variable)


def create_options(inspected: Mapping[str, Any], setting: str) -> list[str] | None:
    """Return the options of `docker create` that repeat a setting of a container; None if that is not possible.

    A variable is only named: the caller exports its value. The caller also appends the command.
    """
    host, config = inspected["HostConfig"], inspected["Config"]
    if setting in _FIELDS:
        value = host.get(_FIELDS[setting]) or config.get(_FIELDS[setting])
        words = value if isinstance(value, list) else ["true" if value is True else value]
        return [f"--{setting}={word}" for word in words] if value else None
    match setting.split(" ", 1):
        case ["command"]:
            return []
        case ["env", name] if can_pass(name) and name in variables(config):
            return [f"--env={name}"]
        case ["volume", _]:
            return [mount.option for mount in mounts(inspected) if mount.setting == setting] or None
        case ["port", port]:
            return list(_build_publish_options(host, port))
        case ["expose", port]:
            return [f"--expose={port}"]
        case ["label", name] if name in (config.get("Labels") or {}):
            return [f"--label={name}={config['Labels'][name]}"]
        case ["log-driver"]:
            return [f"--log-driver={host['LogConfig']['Type']}"]
        # A secret must not reach a command line.
        case ["log-opt", name] if not is_secret_value(name, host["LogConfig"]["Config"][name]):
            return [f"--log-opt={name}={host['LogConfig']['Config'][name]}"]
        case ["ulimit"]:
            return [f"--ulimit={limit['Name']}={limit['Soft']}:{limit['Hard']}" for limit in host["Ulimits"]]
        case ["link"]:
            return [f"--link={link.partition(':')[0].lstrip('/')}:{link.rpartition('/')[2]}" for link in host["Links"]]
        case ["network"] if host["NetworkMode"] == "host":
            return ["--net=host"]
    return None


def _build_publish_options(host: Mapping[str, Any], port: str) -> Iterator[str]:
    """Yield `--publish` for each binding of the host's `port` in the HostConfig `host`; `any` is a random port."""
    for inside, bindings in (host.get("PortBindings") or {}).items():
        for binding in bindings or ():
            address, outside = binding.get("HostIp") or "", binding.get("HostPort") or ""
            if (outside or "any") == port:
                yield f"--publish={f'[{address}]' if ':' in address else address}:{outside}:{inside}"
