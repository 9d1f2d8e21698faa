"""Derive the parameters of the registry and of its web UI from their containers.

Sources: 'Inspect a container' of Docker's Engine API; the variables of `runbook.services.registry.steps` and
`runbook.services.registry_web.steps`.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.hosts.facts.containers import InspectedContainer, RunningContainers
from runbook.hosts.facts.docker import docker_daemon
from runbook.hosts.facts.files import text_of
from runbook.places.containers import TASK_PREFIX
from runbook.services.registry.location import STORAGE, RegistrySettings, config_file
from runbook.services.registry.replacement import DELETE_ENABLED, FILES, TLS, RegistryContainer
from runbook.services.registry_web.steps import MANAGED
from runbook.site.roles import Role
from runbook.steps.container_drift import variables
from runbook.steps.containers import ServiceContainer
from runbook.steps.images import familiar, repository
from runbook.views.findings import Finding, Severity

Parameters = dict[str, Any]
Inspected = Mapping[str, Any]


@dataclass(frozen=True)
class ContainerSurvey:
    """The services among the containers of a host. `problem`: why a running Docker could not be read.

    `sections`: `registry` and `registry_web` of the parameters, with the tag of their `image`, if there is such a
    container. `registries`: the settings of all registries; the first is that of `registry`.
    """

    sections: Mapping[Role, Parameters] = field(default_factory=dict)
    registries: tuple[RegistrySettings, ...] = ()
    problem: str = ""

    @classmethod
    def read(cls, host: HostFacts) -> ContainerSurvey:
        """Read the running containers, except Mesos tasks. Raises the errors of the connection."""
        with suppress(FactUnknown):  # then only Docker itself can tell
            if docker_daemon(host) is None:
                return cls()
        try:
            rows = [row for row in host.value(RunningContainers()) or () if not row.name.startswith(TASK_PREFIX)]
            containers = [details.inspected for details in host.existing(InspectedContainer(row.id) for row in rows)]
            registries = _find_registries(host, containers)
            settings = tuple(settings for _, settings in registries)
            sections: dict[Role, Parameters | None] = {
                "registry": _build_registry_section(host, registries),
                "registry_web": _build_web_ui_section(host, containers),
            }
            return cls({role: section for role, section in sections.items() if section}, settings)
        except FactUnknown as error:
            return cls(problem=error.message)


def _build_registry_section(
    host: HostFacts, registries: Sequence[tuple[Inspected, RegistrySettings]]
) -> Parameters | None:
    """Return the section `registry`, with the key `image`, for the first of `registries`; None if there is none."""
    for container, settings in registries:
        tls = bool(settings.value("http", "tls", "certificate"))
        port = str(settings.value("http", "addr")).rpartition(":")[2]
        parameters = _describe_container(container, int(port) if port.isdecimal() else 5000)
        parameters |= {
            "data_dir": settings.directory,
            "delete_enabled": settings.deletes,
            "security": "tls" if tls else "insecure",
        }
        if tls:
            parameters["tls"] = {name: f"certificates/{name}.pem" for name in ("certificate", "key", "ca")}
        if settings.kind("auth") == "htpasswd":
            user = (text_of(host, f"{FILES}/htpasswd") or "").partition(":")[0].strip() or "unknown"
            parameters |= {"user": user, "password": "env:RUNBOOK_REGISTRY_PASSWORD"}
        step = RegistryContainer(
            "registry",
            parameters["image"],
            _build_port_mapping(parameters),
            environment={DELETE_ENABLED: str(settings.deletes).lower(), **(TLS if tls else {})},
            volumes={settings.directory: STORAGE} if settings.directory else {},
        )
        return parameters | _build_allowed_settings(step.fitted(container, settings, host), container, host)
    return None


def findings(host: str, survey: ContainerSurvey) -> Iterator[Finding]:
    """Yield a finding if the first registry has no known data directory, and one for each further registry."""
    for number, settings in enumerate(survey.registries):
        if number:
            hint = "the parameters describe one registry: check that `registry.container` names the right one"
            yield Finding(host, "7.3: a further registry", settings.container, hint, Severity.WARNING)
        elif settings.problem:
            hint = "registry.data_dir keeps its default; `runbook backup` saves the images through the registry's API"
            severity = Severity.UNKNOWN if settings.unknown else Severity.WARNING
            yield Finding(host, "7.3: no directory with the registry's images", settings.problem, hint, severity)


def _find_registries(host: HostFacts, containers: Sequence[Inspected]) -> list[tuple[Inspected, RegistrySettings]]:
    """Return each container with the image or configuration of a registry, with its settings; caches come last."""
    registries = []
    candidates = list(filter(_mentions_registry, containers))
    host.load(map(config_file, candidates))
    for container in candidates:
        settings = RegistrySettings.of(host, container)
        if _get_image_basename(container) == "registry" or (
            "version" in settings.configured and settings.kind("storage")
        ):
            registries.append((container, settings))
    return sorted(registries, key=lambda pair: bool(pair[1].value("proxy", "remoteurl")))


def _mentions_registry(container: Inspected) -> bool:
    """Return whether a container may be a registry. No other is read: that would run a program in it."""
    config = container["Config"]
    text = str([config["Image"], container.get("Path"), container.get("Args"), config.get("Env")])
    return "registry" in text or "REGISTRY_" in text


def _build_port_mapping(parameters: Parameters) -> dict[int, int]:
    return {parameters["port"]: parameters["container_port"]} if parameters["port"] else {}


def _build_allowed_settings(step: ServiceContainer, container: Inspected, host: HostFacts) -> Parameters:
    """Return {"allowed_settings": names} for the container's settings that `step` would not make; {} if it has none."""
    names = step.foreign(container, host)
    return {"allowed_settings": names} if names else {}


def _build_web_ui_section(host: HostFacts, containers: Sequence[Inspected]) -> Parameters | None:
    """Return the section `registry_web`, with the key `image`, for the first web UI; None if there is none."""
    for container in containers:
        environment = variables(container["Config"])
        if (
            _get_image_basename(container) == "docker-registry-web"
            or {"REGISTRY_URL", "REGISTRY_HOST"} & environment.keys()
        ):
            generation = "url" if "REGISTRY_URL" in environment else "host_port"
            parameters = _describe_container(container, 8080) | {"variables": generation}
            step = ServiceContainer(
                "registry-web", parameters["image"], _build_port_mapping(parameters), managed=MANAGED
            )
            return parameters | _build_allowed_settings(step, container, host)
    return None


def _get_image_basename(container: Inspected) -> str:
    """Return the last part of the name of a container's image, without registry and tag."""
    return repository(familiar(container["Config"]["Image"])).rpartition("/")[2]


def _describe_container(container: Inspected, usual: int) -> Parameters:
    """Return name, image and ports of a container. `usual`: the port in the container if it publishes several."""
    bindings = (container["HostConfig"].get("PortBindings") or {}).items()
    ports = {
        int(container_port.partition("/")[0]): int(bound[0]["HostPort"])
        for container_port, bound in bindings
        if bound and bound[0].get("HostPort")
    }
    container_port = usual if usual in ports or not ports else next(iter(ports))
    return {
        "container": container["Name"].removeprefix("/"),
        "image": familiar(container["Config"]["Image"]),
        "port": container_port if container["HostConfig"].get("NetworkMode") == "host" else ports.get(container_port),
        "container_port": container_port,
    }


def is_generated(name: str) -> bool:
    """Return whether Docker chose the name of a container, such as `jolly_hopper` (moby, pkg/namesgenerator)."""
    return re.fullmatch(r"[a-z]+_[a-z]+\d?", name) is not None
