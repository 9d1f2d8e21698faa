"""The parameters of the registry and of its web UI, from their containers.

Sources: 'Inspect a container' of Docker's Engine API; the variables of `runbook.services.registry.steps` and
`runbook.services.registry_web.steps`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from runbook.operations.adopt.survey import HostSurvey
from runbook.remote.shell import facts
from runbook.services.registry.steps import DELETE_ENABLED, STORAGE
from runbook.steps.container_drift import variables
from runbook.steps.images import familiar, repository

Parameters = dict[str, Any]


def registry(survey: HostSurvey) -> Parameters | None:
    """Return the section `registry` for the registry on a host, with the tag of its `image`; None without one."""
    for container in survey.containers:
        mounts = {mount["Destination"]: mount.get("Source") for mount in container.get("Mounts") or ()}
        if _last_name(container) != "registry":
            continue
        environment = variables(container["Config"])
        tls = "REGISTRY_HTTP_TLS_CERTIFICATE" in environment
        parameters = _published(container, 5000) | {
            "data_dir": mounts.get(STORAGE),
            "delete_enabled": environment.get(DELETE_ENABLED) == "true",
            "security": "tls" if tls else "insecure",
        }
        if tls:
            parameters["tls"] = {name: f"certificates/{name}.pem" for name in ("certificate", "key", "ca")}
        if environment.get("REGISTRY_AUTH") == "htpasswd":
            user = facts(survey.docker_output).get("registry_user", "")
            parameters |= {"user": user, "password": "env:RUNBOOK_REGISTRY_PASSWORD"}
        return parameters
    return None


def web_ui(survey: HostSurvey) -> Parameters | None:
    """Return the section `registry_web` for the web UI on a host, with the tag of its `image`; None without one."""
    for container in survey.containers:
        environment = variables(container["Config"])
        if _last_name(container) == "docker-registry-web" or {"REGISTRY_URL", "REGISTRY_HOST"} & environment.keys():
            generation = "url" if "REGISTRY_URL" in environment else "host_port"
            return _published(container, 8080) | {"variables": generation}
    return None


def _last_name(container: Mapping[str, Any]) -> str:
    """Return the last part of the name of a container's image, without registry and tag."""
    return repository(familiar(container["Config"]["Image"])).rpartition("/")[2]


def _published(container: Mapping[str, Any], usual: int) -> Parameters:
    """Return name, image and ports of a container. `usual`: the port in the container if it publishes several."""
    bindings = (container["HostConfig"].get("PortBindings") or {}).items()
    ports = {
        int(inside.partition("/")[0]): int(bound[0]["HostPort"])
        for inside, bound in bindings
        if bound and bound[0].get("HostPort")
    }
    inside = usual if usual in ports or not ports else next(iter(ports))
    return {
        "container": container["Name"].removeprefix("/"),
        "image": familiar(container["Config"]["Image"]),
        "port": ports.get(inside),
        "container_port": inside,
    }


def is_generated(name: str) -> bool:
    """Return whether Docker chose the name of a container, such as `jolly_hopper` (moby, pkg/namesgenerator)."""
    return re.fullmatch(r"[a-z]+_[a-z]+\d?", name) is not None
