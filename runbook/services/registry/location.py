"""The effective settings of a registry, and where its images lie, read from its container.

The registry takes its configuration file from its argument, or else from a variable. `REGISTRY_A_B` overrides the
setting `a.b` of that file. A path in the container belongs to the innermost mount that contains it.

Sources: `resolveConfiguration` in registry/registry.go, configuration/parser.go and the driver `filesystem` of
distribution; 'Configuring a registry' of Docker's documentation.
"""

from __future__ import annotations

import json
import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Any

import yaml

from runbook.errors import StepFailed
from runbook.remote.hosts import Hosts
from runbook.remote.probes import values
from runbook.remote.ssh.shell import decoded, facts, quote
from runbook.site import Site
from runbook.steps.container_drift import variables
from runbook.steps.container_options import ContainerMount, mounts
from runbook.steps.containers import PUBLISHED
from runbook.steps.images import ASK_DOCKER

STORAGE = "/var/lib/registry"
"""The default directory of the images, in the container."""
CONFIG = "/etc/docker/registry/config.yml"
"""The default configuration of a registry 2, in the container."""
ROOT_VARIABLE = "REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY"
LAYOUT = "docker/registry/v2"
"""The directory of blobs and repositories, below the root directory."""

_NO_DRIVERS = frozenset({"cache", "delete", "maintenance", "redirect", "tag"})

# `docker cp` also reads a container that is stopped, or has no `cat`.
CONFIG_OF = rf"""
config_path() {{
  _path=$(docker inspect --type container -f '{{{{range .Config.Env}}}}{{{{println .}}}}{{{{end}}}}
{{{{range .Args}}}}{{{{println .}}}}{{{{end}}}}' "$1" 2>/dev/null | awk '
    /^REGISTRY_CONFIGURATION_PATH=/ {{ sub(/^[^=]*=/, ""); path = $0 }}
    !/^[A-Za-z0-9_.]+=/ {{
      for (i = 1; i <= NF; i++) {{ if (last == "serve" || $i ~ /[.]ya?ml$/) path = $i; last = $i }}
    }}
    END {{ print path }}')
  echo "${{_path:-{CONFIG}}}"
}}
registry_config() {{
  _file=$(config_path "$1")
  _text=$(timeout 30 docker exec "$1" cat "$_file" 2>/dev/null) ||
    _text=$(timeout 30 docker cp -L "$1:$_file" - 2>/dev/null | tar -xOf - 2>/dev/null) || _text=
  echo "registry_config=$1 $(printf %s "$_text" | base64 -w 0) $_file"
}}
"""
"""Defines the sh functions `config_path CONTAINER`, and `registry_config ID`, whose output may contain secrets."""

CONFIGS = (
    CONFIG_OF
    + r"""
for id in $ids; do
  about=$(docker inspect --type container -f '{{.Image}} {{.Config.Image}} {{.Path}} {{.Args}} {{.Config.Env}}' "$id")
  case $about in (*registry*|*REGISTRY_*) ;; (*) continue;; esac
  registry_config "$id"
  docker inspect --type image -f 'own={{.Id}} {{json .Config}}' "${about%% *}" || :
done 2>/dev/null
"""
)
"""Prints the configuration and the image of each container in `$ids` that may be a registry or its web UI."""

_FIND = """\
id=$(printf '%s\\n' "$published" | sed -n 's|^published=\\([^ ]*\\) .* {port}/[0-9]*/tcp .*|\\1|p' | head -n 1)
[ -n "$id" ] || id=$(docker inspect --type container -f '{{{{.Id}}}}' {name} 2>/dev/null) || id=
[ -z "$id" ] || registry_config "$id"
"""


def find_script(name: str, port: int) -> str:
    """Return the sh text that sets `$id` to the registry's container, and prints its configuration.

    That is the container which publishes `port`, or else the one with this `name`. The text must follow `PUBLISHED`.
    """
    return CONFIG_OF + _FIND.format(name=quote(name), port=port)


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

    @staticmethod
    def probe(site: Site) -> str:
        """Return the sh text that `ask` runs."""
        inspect = """[ -z "$id" ] || docker inspect --type container -f 'container={{json .}}' "$id"\n"""
        return ASK_DOCKER + PUBLISHED + find_script(site.registry.container, site.registry.port) + inspect

    @classmethod
    def ask(cls, hosts: Hosts) -> RegistrySettings:
        """Read the container on the registry's host. Raises nothing."""
        registry = hosts.site.registry
        (output,) = hosts.having("registry").run(cls.probe(hosts.site)).values()
        present = facts(output.stdout)
        if not output.ok:
            return cls(output.failure())
        if "silent" in present:
            return cls(f"Docker does not answer: {present['silent']}")
        if "container" not in present:
            return cls(f"there is no container {registry.container}")
        return cls.read(json.loads(present["container"]), output.stdout)

    @classmethod
    def read(cls, inspected: Mapping[str, Any], output: str) -> RegistrySettings:
        """Combine a container, as `docker inspect` shows it, with the output of `registry_config` for it."""
        name = inspected["Name"].removeprefix("/")
        lines = (line.split(" ", 2) for line in values(output, "registry_config"))
        text, file = next(((decoded(text), file) for of, text, file in lines if of == inspected["Id"]), ("", CONFIG))
        configured, effective = _mapping(text), _mapping(text)
        for variable, value in sorted(variables(inspected["Config"]).items()):
            if variable.startswith("REGISTRY_"):
                _override(effective, variable.lower().split("_")[1:], _parsed(value))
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
        """Return the mount that contains a path of the container."""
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
            raise StepFailed(self.problem, "check the registry's container: docker inspect")
        return self.directory


def _parsed(text: str) -> Any:
    try:
        return yaml.load(text, yaml.BaseLoader)
    except yaml.YAMLError:  # its message quotes the text, which may be a secret
        return text


def _mapping(text: str) -> dict[str, Any]:
    content = _parsed(text)
    return content if isinstance(content, dict) else {}


def _override(node: dict[str, Any], path: list[str], value: Any) -> None:
    for key in path[:-1]:
        child = node.get(key)
        if not isinstance(child, dict):  # `storage: s3` is short for `storage: {s3: {}}`
            node[key] = {str(child): {}} if child else {}
        node = node[key]
    node[path[-1]] = value
