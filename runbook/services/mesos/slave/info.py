"""The settings with which a slave registered, and whether Mesos would start the slave with different ones.

A slave stores its registration (SlaveInfo) in `<work_dir>/meta/slaves/latest`. When it restarts without a reboot of the
host, it compares the registration with its flags, and exits with 'Incompatible slave info detected' if hostname, port,
resources or attributes differ. The order of the resources does not matter. A resource that `--resources` does not name
is detected on the host, so more memory or a larger disk has the same effect as an edited file.

The way out is to remove `<work_dir>/meta/slaves/latest`, and nothing else: the slave then registers under a new id. Its
tasks are lost to Mesos, **but their executors continue to run** until they are ended by hand.

Sources: recorded from Mesos 0.28.0 (slave-incompatible-*.log); `src/slave/slave.cpp` (Slave::recover, Slave::_recover),
`src/common/type_utils.cpp` (equality of SlaveInfo), `src/slave/containerizer/containerizer.cpp` (detected resources).
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.disks import Disk
from runbook.hosts.facts.system import Capacity
from runbook.site.ports import PortRanges
from runbook.site.resources import (
    Resources,
    Value,
    parse_attributes,
    parse_resources,
    resources_of_json,
    scalar,
    show,
    value_of_json,
)

DEFAULT_PORT = 5051
DEFAULT_PORTS = PortRanges([(31000, 32000)])
_DETECTED = ("cpus", "mem", "disk", "ports")
_MEGABYTE = 1 << 20
_GIGABYTE = 1 << 30


@dataclass(frozen=True)
class Machine:
    """What a slave detects on its host.

    `cpus`: online processors. `memory`: bytes. `disk`: size in bytes of the file system that contains the work_dir.
    """

    cpus: int
    memory: int
    disk: int

    @classmethod
    def read(cls, host: HostFacts, work_dir: str) -> Machine:
        """Return what a slave with this work_dir, which need not exist yet, detects. Raises FactUnknown."""
        host.load([Capacity(), Disk(work_dir)])
        capacity = host.need(Capacity())
        return cls(capacity.processors, capacity.memory, host.need(Disk(work_dir)).size)

    def resources(self) -> dict[str, Value]:
        """Return the resources that Mesos offers by default.

        These are all processors, the memory minus 1 GB, the disk minus 5 GB, and Mesos' default ports. If there is less
        than 2 GB of memory or 10 GB of disk, half of it is offered. Memory and disk are in whole MB.
        """
        memory = self.memory - _GIGABYTE if self.memory >= 2 * _GIGABYTE else self.memory // 2
        disk = self.disk - 5 * _GIGABYTE if self.disk >= 10 * _GIGABYTE else self.disk // 2
        return {
            "cpus": scalar(self.cpus),
            "mem": scalar(memory // _MEGABYTE),
            "disk": scalar(disk // _MEGABYTE),
            "ports": DEFAULT_PORTS,
        }


@dataclass(frozen=True)
class SlaveInfo:
    """The registration of a slave.

    `hostname`: None if no flag sets it; the slave then looks it up. `id`: empty if the slave never registered.
    `detected`: the names of the resources that were detected on the host, not set by a flag; empty if that is unknown.
    """

    hostname: str | None
    port: int
    resources: Resources
    attributes: Mapping[str, Value | str] = field(default_factory=dict)
    id: str = ""
    detected: frozenset[str] = frozenset()

    REFUSAL: ClassVar[re.Pattern[str]] = re.compile(
        r"Incompatible (?:slave|agent) info detected.*?Old (?:slave|agent) info:(.*?)-{10,}"
        r".*?New (?:slave|agent) info:(.*?)-{10,}",
        re.DOTALL,
    )

    @classmethod
    def desired(cls, flags: Mapping[str, str], machine: Machine) -> SlaveInfo:
        """Return the registration that a slave with these flags would have on this machine.

        `flags`: by name without dashes, like the files in `/etc/mesos-slave` (`resources`, `attributes`, `hostname`,
        `port`, `default_role`). Raises ValueError if Mesos would refuse them.
        """
        resources, detected, role = _parse_resource_flags(flags)
        sizes = machine.resources()
        resources.update({(name, role): sizes[name] for name in detected})
        hostname = flags.get("hostname", "").strip() or None
        port = int(flags.get("port", DEFAULT_PORT))
        return cls(hostname, port, resources, parse_attributes(flags.get("attributes")), detected=detected)

    @classmethod
    def of_state(cls, state: Mapping[str, Any]) -> SlaveInfo:
        """Return the registration of a running slave from its `/slave(1)/state`.

        The roles are taken from its flags, because the state contains only the sum of each resource over all roles.
        """
        flags = state["flags"]
        resources, detected, role = _parse_resource_flags(flags)
        for name in detected & state["resources"].keys():
            value = state["resources"][name]
            resources[name, role] = PortRanges.of_mesos(value) if name == "ports" else scalar(value)
        attributes = parse_attributes(flags.get("attributes"))
        port = int(state["pid"].rpartition(":")[2])
        return cls(state["hostname"], port, resources, attributes, state.get("id", ""), detected)

    @classmethod
    def of_log(cls, log: str) -> tuple[SlaveInfo, SlaveInfo] | None:
        """Return the stored and the new registration from the last refusal to start in a log; None if there is none.

        `log`: the standard error of the slave, with or without the prefix of syslog.
        """
        bare = re.sub(r"^.*?mesos-(?:slave|agent)(?:\[\d+\])?: ?", "", log, flags=re.MULTILINE)
        refusals = cls.REFUSAL.findall(bare)
        if not refusals:
            return None
        old, new = refusals[-1]
        return cls._parse_text_proto(old), cls._parse_text_proto(new)

    @classmethod
    def _parse_text_proto(cls, text: str) -> SlaveInfo:
        """Return the registration that a slave has logged in protobuf's text format."""
        message = _read_text_proto(text)
        return cls(
            message["hostname"][0],
            int(message.get("port", [DEFAULT_PORT])[0]),
            resources_of_json(_convert_resource(item) for item in message.get("resources", [])),
            {item["name"][0]: _convert_attribute(item) for item in message.get("attributes", [])},
            message["id"][0]["value"][0] if "id" in message else "",
        )

    def settings(self) -> dict[str, Value | str]:
        """Return all settings that Mesos compares, by their names in messages, such as `resource mem(prod)`."""
        resources = {_resource_label(name, role): value for (name, role), value in self.resources.items()}
        attributes = {f"attribute {name}": value for name, value in self.attributes.items()}
        return {"hostname": self.hostname or "", "port": str(self.port), **resources, **attributes}


def _parse_resource_flags(flags: Mapping[str, str]) -> tuple[dict[tuple[str, str], Value], frozenset[str], str]:
    """Return the resources set by the flags, the names of those detected on the host, and the default role."""
    role, text = flags.get("default_role", "*").strip(), flags.get("resources")
    # Mesos searches the whole text for the name: with 'mem:0', no memory is offered and none is detected
    return parse_resources(text, role), frozenset(name for name in _DETECTED if name not in (text or "")), role


def _resource_label(name: str, role: str) -> str:
    return f"resource {name}" if role == "*" else f"resource {name}({role})"


@dataclass(frozen=True)
class Incompatibility:
    """A changed setting that makes a slave refuse to start.

    `detected`: whether the new value was detected on the host, not set by a flag.
    """

    what: str  # hostname, port, attribute rack, resource ports, resource mem(prod)
    stored: str  # empty: was not set
    desired: str  # empty: will not be set
    detected: bool = False

    def __str__(self) -> str:
        change = f"{self.what}: {self.stored or '(none)'} -> {self.desired or '(none)'}"
        return f"{change} (detected on the host; set it in resources to keep it)" if self.detected else change


def incompatibilities(stored: SlaveInfo, desired: SlaveInfo) -> list[Incompatibility]:
    """Return the differences from the registration `stored` that make a Mesos 0.28 slave refuse to start.

    The list is empty if the slave would start, or if it never registered. If no flag sets the hostname, it counts as
    unchanged. Not considered here: before Mesos 1.4, a slave does not compare its settings after a reboot of its host,
    and from 1.5 on, `--reconfiguration_policy=additive` allows some changes.
    """
    if not stored.id:
        return []
    before, after = stored.settings(), desired.settings()
    if desired.hostname is None:
        after["hostname"] = before["hostname"]
    detected = {_resource_label(name, role) for name, role in desired.resources if name in desired.detected}
    return [
        Incompatibility(name, show(before.get(name, "")), show(after.get(name, "")), name in detected)
        for name in sorted(before.keys() | after.keys())
        if before.get(name) != after.get(name)
    ]


# protobuf's text format


def _convert_resource(item: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a Resource from `_read_text_proto` to its JSON form, in which only repeated fields are lists."""
    resource: dict[str, Any] = {"name": item["name"][0], "type": item["type"][0]}
    if "role" in item:
        resource["role"] = item["role"][0]
    match resource["type"]:
        case "SCALAR":
            resource["scalar"] = {"value": item["scalar"][0]["value"][0]}
        case "RANGES":
            spans = item["ranges"][0].get("range", [])
            resource["ranges"] = {"range": [{"begin": span["begin"][0], "end": span["end"][0]} for span in spans]}
        case "SET":
            resource["set"] = item["set"][0]
    return resource


def _convert_attribute(item: Mapping[str, Any]) -> Value | str:
    if item["type"][0] == "TEXT":
        return str(item["text"][0]["value"][0])
    return value_of_json(_convert_resource(item))


_TOKEN = re.compile(r'(\w+)\s*(?::\s*("(?:[^"\\]|\\.)*"|[^\s{}]+)|(\{))|(\})')


def _read_text_proto(text: str) -> dict[str, list[Any]]:
    """Parse a message in protobuf's text format into nested dictionaries. Each field has a list of its values."""
    message: dict[str, list[Any]] = {}
    parents: list[dict[str, list[Any]]] = []
    for name, value, opens, closes in _TOKEN.findall(text):
        if closes:
            message = parents.pop()
        elif opens:
            parents.append(message)
            child: dict[str, list[Any]] = {}
            message.setdefault(name, []).append(child)
            message = child
        else:
            unquoted = re.sub(r"\\(.)", r"\1", value[1:-1]) if value.startswith('"') else value
            message.setdefault(name, []).append(unquoted)
    return message
