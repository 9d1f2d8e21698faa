"""Translate a container's resources and its `docker run` options into the settings of a Compose service."""

import math
import re

from runbook.export.causes import DETAIL
from runbook.export.differences import memory_limit
from runbook.export.ledger import Cursor
from runbook.export.model import Executable
from runbook.export.reading import unmatched
from runbook.export.yaml_text import Json

_SMALLEST_MEMORY = 6  # MiB; Docker refuses less
_TEXTS = {
    "hostname": "hostname",
    "h": "hostname",
    "workdir": "working_dir",
    "w": "working_dir",
    "stop-signal": "stop_signal",
    "cpuset-cpus": "cpuset",
}
_LISTS = {"cap-add": "cap_add", "cap-drop": "cap_drop", "dns": "dns", "dns-search": "dns_search", "tmpfs": "tmpfs"}


def escaped(text: str) -> str:
    """Return the text with each `$` doubled, so that Compose expands no variable."""
    return text.replace("$", "$$")


def resources(container: Executable) -> Json:
    """Return the CPU, memory and GPU settings of a service, and record their conversion in the ledger."""
    cpus = container.cpus.into("cpu_shares")
    container.mem.at.mapped("mem_limit")
    limits = {name: limit.into("cpus or mem_limit") for name, limit in container.limits.items()}
    most, gpus = limits.get("mem", memory_limit(container)), container.gpus.into("gpus")
    if container.disk.into("no reservation"):
        container.disk.at.refused("Compose reserves no disk space", "provide it on the host", DETAIL)
    return {
        "cpu_shares": min(max(2, round(cpus * 1024)), 262_144),
        "cpus": f"{max(share, 0.01):.2f}" if (share := limits.get("cpus")) else None,
        "mem_limit": f"{max(_SMALLEST_MEMORY, math.ceil(most))}m" if most else None,
        "gpus": [{"count": gpus}] if gpus else None,
    }


def apply_option(key: str, value: str, at: Cursor, service: Json) -> None:
    """Add an option of `docker run` to `service`, and record in the ledger whether it has an equivalent."""
    text = escaped(value)
    name, equals, setting = text.partition("=")
    limit = re.fullmatch("([a-z]+)=(-1|[0-9]{1,18})(?::(-1|[0-9]{1,18}))?", value)
    if key in _TEXTS:
        service[_TEXTS[key]] = text
    elif key in _LISTS or (key == "add-host" and re.fullmatch(r"[\w.-]+:[0-9.]+", value)):
        items = service.setdefault(_LISTS.get(key, "extra_hosts"), [])
        items += [] if text in items else [text]
    elif key in ("pid", "ipc", "uts") and value == "host":
        service[key] = value
    elif key == "shm-size" and re.fullmatch("[0-9]{1,12}[kmg]?b?", value.lower()):
        service["shm_size"] = value.lower()
    elif key == "ulimit" and limit:
        service.setdefault("ulimits", {})[limit[1]] = {"soft": int(limit[2]), "hard": int(limit[3] or limit[2])}
    elif key == "log-driver":
        service.setdefault("logging", {})["driver"] = text
    elif key == "log-opt" and name and equals:
        service.setdefault("logging", {}).setdefault("options", {})[name] = setting
    elif key == "sysctl" and name and equals:
        service.setdefault("sysctls", {})[name] = setting
    else:
        unmatched.docker_option(key, value, at)
    at.mapped("a setting of the service")
