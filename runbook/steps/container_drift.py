"""Find container options that were not requested: read from `docker inspect`, reported by their `docker run` names.

Everything that `docker inspect` shows is compared, including options of later versions of Docker. Depending on the
version, an unset option reads `null`, `[]`, `""` or `0`; other defaults are listed here.

Sources: the Engine API's 'Inspect a container', v1.23 (Docker 1.11) to v1.43; types/container/host_config.go of
docker/engine-api 0.3 (1.11); cli/command/container/opts.go and daemon/logger of Docker; the recorded answers of 20.10.
"""

import dataclasses
import json
import re
import shlex
from collections.abc import Callable, Container, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from runbook.engine.diff import ABSENT

NOT_SHOWN = "(not shown)"
"""Replaces a value that may be a secret, such as that of an unknown variable."""

SHM_SIZE = 64 << 20
"""The bytes of /dev/shm, unless the daemon has another default."""

Pair = tuple[str, str]
"""The current and the desired value of an option."""


@dataclass(frozen=True)
class DockerDefaults:
    """The defaults that Docker on a host applies to new containers.

    settings: the daemon's daemon.json and command line as one text, which may contain log options.
    proxies: True if the Docker client adds proxy variables to containers.
    ulimits: each as `NAME=SOFT:HARD`. `docker inspect` adds them to the container's own.
    """

    log_driver: str = "json-file"
    runtime: str = "runc"
    settings: str = dataclasses.field(default="", repr=False)
    proxies: bool = False
    ulimits: frozenset[str] = frozenset()
    shm_size: int = SHM_SIZE


def unrequested(
    inspected: Mapping[str, Any],
    image: Mapping[str, Any] | None = None,
    *,
    environment: frozenset[str] = frozenset(),
    shown: Container[str] = (),
    defaults: DockerDefaults | None = None,
) -> dict[str, Pair]:
    """Return the options of a container that were not requested, each with its current and desired value.

    The caller compares what can be requested: name, image, restart policy, command, variables, TCP ports and volumes.

    inspected: the container as `docker inspect` shows it.
    image: the `Config` of its image. If it is None, nothing that an image may define is compared.
    environment: the names of the requested variables.
    shown: the names of variables whose values are not secret.
    """
    defaults = defaults or DockerDefaults()
    host, config = inspected.get("HostConfig") or {}, inspected.get("Config") or {}
    differences = {**dict(_find_host_config_drift(host, defaults)), **dict(_find_extra_networks(inspected, host))}
    hostname = config.get("Hostname") or ""
    shares_name = "host" in (host.get("NetworkMode"), host.get("UTSMode"))
    if hostname and not inspected["Id"].startswith(hostname) and not shares_name:
        differences["hostname"] = (hostname, ABSENT)
    if image is not None:
        differences |= dict(_find_config_drift(config, image))
        differences |= dict(_find_variable_drift(config, image, environment, shown, defaults))
        differences |= dict(_find_extra_exposed_ports(config, host, image))
        differences |= dict(_find_extra_volumes(inspected, host, image))
    return differences


# HostConfig

_ELSEWHERE = frozenset(
    {
        *("Binds", "Mounts", "PortBindings", "RestartPolicy"),  # compared by the caller
        *("LogConfig", "Runtime", "Ulimits", "MaskedPaths", "ReadonlyPaths"),  # compared below
        *("ContainerIDFile", "ConsoleSize"),  # where the client wrote the id, and the size of its terminal
    }
)
_DEFAULTS: Mapping[str, tuple[Any, ...]] = {
    "NetworkMode": ("default", "bridge"),
    "IpcMode": ("private", "shareable"),  # by the daemon's default-ipc-mode; before 18.03 empty
    "CgroupnsMode": ("host", "private"),  # by the daemon's default: cgroup v1, cgroup v2
    "ShmSize": (SHM_SIZE,),
    "MemorySwappiness": (-1,),
    "PidsLimit": (-1,),
    "Isolation": ("default",),
}
_ZERO_COUNTS = frozenset({"MemorySwappiness"})
"""Fields in which 0 is a setting. They are unset if they are null or -1."""
_OPTIONS: Mapping[str, str] = {
    "NetworkMode": "network",
    "PidMode": "pid",
    "IpcMode": "ipc",
    "UTSMode": "uts",
    "UsernsMode": "userns",
    "CgroupnsMode": "cgroupns",
    "ReadonlyRootfs": "read-only",
    "Devices": "device",
    "DnsOptions": "dns-option",
    "ExtraHosts": "add-host",
    "AutoRemove": "rm",
    "PublishAllPorts": "publish-all",
    "Links": "link",
    "NanoCpus": "cpus",
    "Sysctls": "sysctl",
    "Tty": "tty",
    "OpenStdin": "interactive",
    "WorkingDir": "workdir",
}
"""The `docker run` option for each field whose name differs from the option's."""
_BYTES = frozenset({"Memory", "MemoryReservation", "MemorySwap", "KernelMemory", "KernelMemoryTCP", "ShmSize"})


def _name_run_option(field: str) -> str:
    return _OPTIONS.get(field) or re.sub(r"(?<=[a-z])(?=[A-Z])", "-", field).lower()


def _find_host_config_drift(host: Mapping[str, Any], defaults: DockerDefaults) -> Iterator[tuple[str, Pair]]:
    """Yield each option in the HostConfig `host` that differs from Docker's default, with both values."""
    for field, value in host.items():
        if field in _ELSEWHERE or _is_unset(field, value) or value in _DEFAULTS.get(field, ()):
            continue
        if field == "MemorySwap" and host.get("Memory") and value in (-1, 2 * host["Memory"]):
            continue  # follows from --memory
        if field == "ShmSize" and value == defaults.shm_size:
            continue
        yield _name_run_option(field), (_format_option_value(field, value), ABSENT)
    if ulimits := [limit for limit in map(format_ulimit, host.get("Ulimits") or ()) if limit not in defaults.ulimits]:
        yield "ulimit", (", ".join(ulimits), ABSENT)
    # The default is a list of paths; null if the container is privileged or was created by a Docker before 18.09.
    if [] in (host.get("MaskedPaths"), host.get("ReadonlyPaths")):
        yield "security-opt systempaths", ("unconfined", ABSENT)
    runtime = host.get("Runtime")
    if runtime and runtime not in ("runc", "docker-runc", defaults.runtime):
        yield "runtime", (runtime, ABSENT)
    log = host.get("LogConfig") or {}
    if log.get("Type") not in (None, "", "json-file", defaults.log_driver):
        yield "log-driver", (log["Type"], ABSENT)
    for option in log.get("Config") or {}:
        if option not in defaults.settings:
            yield f"log-opt {option}", (NOT_SHOWN, ABSENT)


def format_ulimit(limit: Mapping[str, Any]) -> str:
    """Return a limit of `docker inspect` or daemon.json as `NAME=SOFT:HARD`. Docker ignores the case of its keys."""
    values = {key.lower(): value for key, value in limit.items()}
    return f"{values.get('name')}={values.get('soft', 0)}:{values.get('hard', 0)}"


def _is_unset(field: str, value: Any) -> bool:
    if field in _ZERO_COUNTS:
        return value is None
    return value in (None, "", 0, False) or value in ([], {})


def _format_option_value(field: str, value: Any) -> str:
    """Return the value of a field as the option of `docker run` takes it."""
    if field in _BYTES and isinstance(value, int) and value > 0:
        return f"{value / 2**20:g} MiB"
    if field == "NanoCpus":
        return f"{value / 1e9:g}"
    if field == "Devices":
        return ", ".join(":".join(map(str, device.values())) for device in value)
    if field == "Entrypoint" and isinstance(value, list):
        return shlex.join(value)
    if value is True:
        return "yes"
    if isinstance(value, list) and all(isinstance(item, str) for item in value):
        return ", ".join(value)
    if isinstance(value, dict) and all(isinstance(item, str) for item in value.values()):
        return ", ".join(f"{key}={item}" if item else key for key, item in value.items())
    return value if isinstance(value, str) else json.dumps(value)


def _find_extra_networks(inspected: Mapping[str, Any], host: Mapping[str, Any]) -> Iterator[tuple[str, Pair]]:
    """Yield the additional networks (`docker network connect`) of a container on the default network."""
    if host.get("NetworkMode") in (None, "", *_DEFAULTS["NetworkMode"]):
        for name in (inspected.get("NetworkSettings") or {}).get("Networks") or ():
            if name != "bridge":
                yield f"network {name}", ("connected", ABSENT)


# Config

_NOT_COMPARED = frozenset(
    {
        *("Hostname", "Image", "Env", "Cmd", "ExposedPorts", "Volumes", "Labels"),  # compared elsewhere
        *("AttachStdin", "AttachStdout", "AttachStderr", "StdinOnce"),  # how the client created the container
        *("OnBuild", "Shell", "ArgsEscaped"),  # of images alone
    }
)
_LEFTOVERS = frozenset({"Domainname", "MacAddress", "Tty", "OpenStdin"})
"""Fields that an image keeps from the container in which it was built; new containers do not inherit them."""


def _find_config_drift(config: Mapping[str, Any], image: Mapping[str, Any]) -> Iterator[tuple[str, Pair]]:
    """Yield each option and label in which a container's `Config` differs from its image's, with both values."""
    for field, value in config.items():
        default = "" if field in _LEFTOVERS else image.get(field)
        if field in _NOT_COMPARED or _normalize_value(field, value) == _normalize_value(field, default):
            continue
        desired = ABSENT if _is_unset(field, default) else _format_option_value(field, default)
        yield (
            _name_run_option(field),
            (ABSENT if _is_unset(field, value) else _format_option_value(field, value), desired),
        )
    labels, defaults = config.get("Labels") or {}, image.get("Labels") or {}
    for name in sorted(labels.keys() | defaults.keys()):
        if labels.get(name) != defaults.get(name):
            yield f"label {name}", (labels.get(name, ABSENT), defaults.get(name, ABSENT))


_NORMALIZED: Mapping[str, Callable[[Any], Any]] = {
    "WorkingDir": lambda value: (value or "").rstrip("/"),
    # A Docker client before 17.06 sends the default explicitly.
    "StopSignal": lambda value: "" if str(value) in ("SIGTERM", "15") else value,
}


def _normalize_value(field: str, value: Any) -> Any:
    value = _NORMALIZED[field](value) if field in _NORMALIZED else value
    return None if _is_unset(field, value) else value


_OF_A_PROXY = re.compile(r"(https?|ftp|no|all)_proxy$", re.IGNORECASE)


def _find_variable_drift(
    config: Mapping[str, Any],
    image: Mapping[str, Any],
    requested: frozenset[str],
    shown: Container[str],
    defaults: DockerDefaults,
) -> Iterator[tuple[str, Pair]]:
    """Yield each variable that was not requested and differs from the image's. Hide values not in `shown`."""
    current, of_image = variables(config), variables(image)
    for name in sorted((current.keys() | of_image.keys()) - requested):
        if current.get(name) == of_image.get(name) or (defaults.proxies and _OF_A_PROXY.match(name)):
            continue
        if name not in current:
            value = ABSENT
        elif name in shown:
            value = current[name]
        else:
            value = NOT_SHOWN
        yield f"env {name}", (value, "the image's" if name in of_image else ABSENT)


def variables(config: Mapping[str, Any]) -> dict[str, str]:
    """Return the environment variables in the `Config` of a container or an image."""
    return dict(variable.split("=", 1) for variable in config.get("Env") or () if "=" in variable)


def _find_extra_exposed_ports(
    config: Mapping[str, Any], host: Mapping[str, Any], image: Mapping[str, Any]
) -> Iterator[tuple[str, Pair]]:
    """Yield each exposed port that is neither published nor exposed by the image."""
    known = {*(host.get("PortBindings") or ()), *(image.get("ExposedPorts") or ())}
    for port in config.get("ExposedPorts") or ():
        if port not in known:
            yield f"expose {port}", ("yes", ABSENT)


def _find_extra_volumes(
    inspected: Mapping[str, Any], host: Mapping[str, Any], image: Mapping[str, Any]
) -> Iterator[tuple[str, Pair]]:
    """Yield the mounts that neither the image nor a bind or mount option defines: anonymous or borrowed volumes."""
    known = {*(image.get("Volumes") or ()), *(mount["Target"] for mount in host.get("Mounts") or ())}
    known |= {bind.split(":")[1] for bind in host.get("Binds") or () if ":" in bind}
    known = {path.rstrip("/") for path in known}
    for mount in inspected.get("Mounts") or ():
        if mount["Destination"].rstrip("/") not in known:
            yield f"volume {mount.get('Name') or mount.get('Source', '')}", (mount["Destination"], ABSENT)
