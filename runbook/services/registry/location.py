"""The effective settings of a registry, and where its images lie, read from its container.

The registry takes its configuration file from its argument, or else from a variable. `REGISTRY_A_B` overrides the
setting `a.b` of that file. A path in the container belongs to the innermost mount that contains it.

Sources: `resolveConfiguration` in registry/registry.go, configuration/parser.go and the driver `filesystem` of
distribution; 'Configuring a registry' of Docker's documentation.
"""

import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from itertools import pairwise
from pathlib import PurePosixPath
from typing import Any

import yaml

from runbook.engine.hosts import Hosts
from runbook.errors import StepFailed
from runbook.hosts.facts import Found, HostFacts, Unknown
from runbook.hosts.facts.container_files import ContainerFile
from runbook.steps.container_drift import variables
from runbook.steps.container_host import named_container, publishers
from runbook.steps.container_options import ContainerMount, mounts

STORAGE = "/var/lib/registry"
"""The default directory of the images, in the container."""
CONFIG = "/etc/docker/registry/config.yml"
"""The default configuration of a registry 2, in the container."""
ROOT_VARIABLE = "REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY"
LAYOUT = "docker/registry/v2"
"""The directory of blobs and repositories, below the root directory."""

_NO_DRIVERS = frozenset({"cache", "delete", "maintenance", "redirect", "tag"})


def config_path(inspected: Mapping[str, Any]) -> str:
    path = variables(inspected["Config"]).get("REGISTRY_CONFIGURATION_PATH")
    arguments = [text for text in inspected.get("Args") or () if not re.match(r"[A-Za-z0-9_.]+=", text)]
    for previous, word in pairwise(["", *" ".join(arguments).split()]):  # an argument may be a script for `sh -c`
        if previous == "serve" or word.endswith((".yml", ".yaml")):
            path = word
    return path or CONFIG


def config_file(inspected: Mapping[str, Any]) -> ContainerFile:
    """Return the fact that `RegistrySettings.of` needs for a container."""
    return ContainerFile(inspected["Id"], config_path(inspected))


@dataclass(frozen=True)
class RegistrySettings:
    """The settings of a registry's container. If they could not be read, `unknown` is the reason.

    `file` is the path of its configuration in the container, and `configured` the content of that file.
    """

    unknown: str = ""
    container: str = ""
    file: str = CONFIG
    effective: Mapping[str, Any] = field(default_factory=dict, repr=False)
    mounts: tuple[ContainerMount, ...] = ()
    configured: Mapping[str, Any] = field(default_factory=dict, repr=False)

    @classmethod
    def ask(cls, hosts: Hosts) -> RegistrySettings:
        """Read the container that publishes the registry's port, or else the one with its name. Raises nothing."""
        registry = hosts.site.registry

        def find(host: HostFacts) -> RegistrySettings:
            containers = publishers(host, registry.container, [registry.port])
            container = next(iter(containers), None) or named_container(host, registry.container)
            if container is None:
                return cls(f"there is no container {registry.container}")
            return cls.of(host, container.inspected)

        (settings,) = hosts.having("registry").examine(find).values()
        if isinstance(settings, Unknown):
            return cls(str(settings))
        return settings

    @classmethod
    def of(cls, host: HostFacts, inspected: Mapping[str, Any]) -> RegistrySettings:
        """Read the configuration of a container, as `docker inspect` shows it. Raises nothing."""
        answer = host[config_file(inspected)]
        if isinstance(answer, Found):
            return cls.read(inspected, answer.value.text)
        settings = cls.read(inspected, "")
        if isinstance(answer, Unknown):
            return replace(settings, unknown=f"{settings.unknown}: {answer}")
        return settings

    @classmethod
    def read(cls, inspected: Mapping[str, Any], text: str) -> RegistrySettings:
        """Combine a container, as `docker inspect` shows it, with the text of its configuration file."""
        name, file = inspected["Name"].removeprefix("/"), config_path(inspected)
        configured, effective = _parse_mapping(text), _parse_mapping(text)
        for variable, value in sorted(variables(inspected["Config"]).items()):
            if variable.startswith("REGISTRY_"):
                _set_nested_value(effective, variable.lower().split("_")[1:], _parse_yaml(value))
        unknown = "" if configured else f"{file} in the container {name} cannot be read as YAML"
        return cls(unknown, name, file, effective, tuple(mounts(inspected)), configured)

    def value(self, *path: str) -> Any:
        """Return a setting such as `value("http", "addr")`, or None. All scalars are strings."""
        node: Any = self.effective
        for key in path:
            node = node.get(key) if isinstance(node, dict) else None
        return node

    def kind(self, section: str) -> str:
        """Return the driver in `storage`, or the method in `auth`; empty if there is none."""
        node = self.value(section) or ""
        return ", ".join(sorted(node.keys() - _NO_DRIVERS)) if isinstance(node, dict) else str(node)

    @property
    def deletes(self) -> bool:
        """Whether images can be deleted."""
        return str(self.value("storage", "delete", "enabled")).lower() in ("true", "yes", "on")

    @property
    def root(self) -> str:
        """The root directory of the driver `filesystem`, in the container."""
        return posixpath.normpath(str(self.value("storage", "filesystem", "rootdirectory") or STORAGE))

    def mount_of(self, path: str) -> ContainerMount | None:
        containing = [mount for mount in self.mounts if PurePosixPath(path).is_relative_to(mount.destination)]
        return containing[-1] if containing else None

    @property
    def problem(self) -> str:
        """Why no directory of the host is known to have the images; empty if there is one."""
        if self.unknown:
            return f"could not determine where the registry keeps its images: {self.unknown}"
        if (driver := self.kind("storage")) != "filesystem":
            return f"{self.container} keeps its images with the storage driver {driver or '(none)'}, not in a directory"
        mount, top = self.mount_of(self.root), PurePosixPath(self.root, "docker")
        if any(PurePosixPath(other.destination).is_relative_to(top) for other in self.mounts):
            return f"{self.container} keeps its images in mounts below its {self.root}"
        if mount is None or not mount.source:
            return f"{self.container} keeps its images in its own {self.root}, which is not a directory of the host"
        return ""

    @property
    def directory(self) -> str | None:
        """The root directory on the host; None if there is a `problem`."""
        mount = self.mount_of(self.root)
        if self.problem or mount is None:
            return None
        return str(PurePosixPath(mount.source, PurePosixPath(self.root).relative_to(mount.destination)))

    def require_directory(self) -> str:
        """Return `directory`. Raises StepFailed if there is none."""
        if self.directory is None:
            raise StepFailed(
                self.problem,
                "check with `docker inspect` that the registry's container exists, and mounts a directory of the host "
                "for its images",
            )
        return self.directory


def _parse_yaml(text: str) -> Any:
    """Return the value of a YAML text with all scalars as strings; the text itself if it is invalid."""
    try:
        return yaml.load(text, yaml.BaseLoader)
    except yaml.YAMLError:  # its message quotes the text, which may be a secret
        return text


def _parse_mapping(text: str) -> dict[str, Any]:
    content = _parse_yaml(text)
    return content if isinstance(content, dict) else {}


def _set_nested_value(node: dict[str, Any], path: list[str], value: Any) -> None:
    """Set the value at `path` in `node`, in place. Create the mappings on the way."""
    for key in path[:-1]:
        child = node.get(key)
        if not isinstance(child, dict):  # `storage: s3` is short for `storage: {s3: {}}`
            node[key] = {str(child): {}} if child else {}
        node = node[key]
    node[path[-1]] = value
