"""The parameters of the registry and of its web UI, from their containers.

Sources: 'Inspect a container' of Docker's Engine API; the variables of `runbook.services.registry.steps` and
`runbook.services.registry_web.steps`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from runbook.findings import Finding, Severity
from runbook.operations.adopt.survey import HostSurvey
from runbook.remote.ssh.shell import facts
from runbook.services.registry.location import STORAGE, RegistrySettings
from runbook.services.registry.replacement import DELETE_ENABLED, TLS, RegistryContainer
from runbook.services.registry_web.steps import MANAGED
from runbook.steps.container_drift import variables
from runbook.steps.containers import ServiceContainer
from runbook.steps.images import familiar, repository

Parameters = dict[str, Any]


def registry(survey: HostSurvey) -> Parameters | None:
    """Return the section `registry` for the registry on a host, with the tag of its `image`; None without one."""
    for container, settings in _registries(survey):
        tls = bool(settings.value("http", "tls", "certificate"))
        port = str(settings.value("http", "addr")).rpartition(":")[2]
        parameters = _published(container, int(port) if port.isdecimal() else 5000) | {
            "data_dir": settings.directory,
            "delete_enabled": settings.deletes,
            "security": "tls" if tls else "insecure",
        }
        if tls:
            parameters["tls"] = {name: f"certificates/{name}.pem" for name in ("certificate", "key", "ca")}
        if settings.kind("auth") == "htpasswd":
            user = facts(survey.docker_output).get("registry_user") or "unknown"
            parameters |= {"user": user, "password": "env:RUNBOOK_REGISTRY_PASSWORD"}
        step = RegistryContainer(
            "registry",
            parameters["image"],
            _ports(parameters),
            environment={DELETE_ENABLED: str(settings.deletes).lower(), **(TLS if tls else {})},
            volumes={settings.directory: STORAGE} if settings.directory else {},
        )
        return parameters | _allowed(step.fitted(container, settings, survey.docker_output), container, survey)
    return None


def findings(host: str, survey: HostSurvey) -> Iterator[Finding]:
    """Yield why `registry.data_dir` has no value from a host, and the further registries that run there."""
    for number, (_, settings) in enumerate(_registries(survey)):
        if number:
            hint = "the parameters describe one registry: check that `registry.container` names the right one"
            yield Finding(host, "7.3: a further registry", settings.container, hint, Severity.WARNING)
        elif settings.problem:
            hint = "registry.data_dir keeps its default; `runbook backup` saves the images through the registry's API"
            severity = Severity.UNKNOWN if settings.unknown else Severity.WARNING
            yield Finding(host, "7.3: no directory with the registry's images", settings.problem, hint, severity)


def _registries(survey: HostSurvey) -> list[tuple[Mapping[str, Any], RegistrySettings]]:
    """Return the containers that have the image or the configuration of a registry, pull-through caches last."""
    registries = []
    for container in survey.containers:
        settings = RegistrySettings.read(container, survey.docker_output)
        if _last_name(container) == "registry" or ("version" in settings.configured and settings.kind("storage")):
            registries.append((container, settings))
    return sorted(registries, key=lambda pair: bool(pair[1].value("proxy", "remoteurl")))


def _ports(parameters: Parameters) -> dict[int, int]:
    return {parameters["port"]: parameters["container_port"]} if parameters["port"] else {}


def _allowed(step: ServiceContainer, container: Mapping[str, Any], survey: HostSurvey) -> Parameters:
    names = step.foreign(container, survey.docker_output)
    return {"allowed_settings": names} if names else {}


def web_ui(survey: HostSurvey) -> Parameters | None:
    """Return the section `registry_web` for the web UI on a host, with the tag of its `image`; None without one."""
    for container in survey.containers:
        environment = variables(container["Config"])
        if _last_name(container) == "docker-registry-web" or {"REGISTRY_URL", "REGISTRY_HOST"} & environment.keys():
            generation = "url" if "REGISTRY_URL" in environment else "host_port"
            parameters = _published(container, 8080) | {"variables": generation}
            step = ServiceContainer("registry-web", parameters["image"], _ports(parameters), managed=MANAGED)
            return parameters | _allowed(step, container, survey)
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
        "port": inside if container["HostConfig"].get("NetworkMode") == "host" else ports.get(inside),
        "container_port": inside,
    }


def is_generated(name: str) -> bool:
    """Return whether Docker chose the name of a container, such as `jolly_hopper` (moby, pkg/namesgenerator)."""
    return re.fullmatch(r"[a-z]+_[a-z]+\d?", name) is not None
