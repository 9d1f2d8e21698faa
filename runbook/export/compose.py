"""Write workloads for Docker Compose 2.26 or later: one file for each, which `compose.yaml` includes.

Source: compose-spec/compose-spec. A secret is a variable of the environment in which Compose runs.
"""

from __future__ import annotations

import math
import re
import shlex
from dataclasses import dataclass, field
from typing import Any

from runbook.export import compose_network
from runbook.export.fetching import fetch_script
from runbook.export.ledger import Cursor, Need
from runbook.export.model import SANDBOX, Executable, HealthProbe, MountedVolume, OfInstance, Pieces, SecretKey
from runbook.export.plan import ExportPlan, PlannedApp, dns_label, has_data, unused, user_of
from runbook.export.yaml_text import documents

Json = dict[str, Any]

_SMALLEST_MEMORY = 6  # MiB; Docker refuses less
_TEXTS = {
    "hostname": "hostname",
    "h": "hostname",
    "user": "user",
    "u": "user",
    "workdir": "working_dir",
    "w": "working_dir",
    "stop-signal": "stop_signal",
    "cpuset-cpus": "cpuset",
}
_LISTS = {"cap-add": "cap_add", "cap-drop": "cap_drop", "dns": "dns", "dns-search": "dns_search", "tmpfs": "tmpfs"}


def write(plan: ExportPlan) -> dict[str, str]:
    """Return the text of each file, and note in the ledgers what became of each part."""
    names, published, files = {app.name for app in plan.apps}, set[tuple[int, str]](), {}
    for app in plan.apps:
        project = ProjectBuilder(app, plan.decisions.fetch_image, names, published if app.is_written else set()).build()
        if app.is_written:
            files[app.file] = documents(project, comment=f"Exported from Marathon's {app.item.kind} {app.item.id}.")
    return {**files, "compose.yaml": documents({"include": list(files)})}


def secret_name(app: PlannedApp, key: str) -> str:
    """Return where the operator must put a secret."""
    return f"the variable {_variable(app, key)}"


def _variable(app: PlannedApp, key: str) -> str:
    return f"{app.name.replace('-', '_')}__{key}".upper()


def _escaped(text: str) -> str:
    return text.replace("$", "$$")


@dataclass
class ProjectBuilder:
    """Builds the file of one app. All apps share `names`, of services and volumes, and the `published` ports."""

    app: PlannedApp
    fetch_image: str
    names: set[str]
    published: set[tuple[int, str]]
    _volumes: dict[tuple[str, str], str] = field(default_factory=dict)
    _secrets: dict[str, Json] = field(default_factory=dict)
    _needed: dict[str, None] = field(default_factory=dict)

    def build(self) -> Json:
        """Return the services with their volumes and secrets. The containers of a pod share the first one's network."""
        app, workload = self.app, self.app.workload
        shared, network = self._shared(), compose_network.settings(app, self.published)
        services: dict[str, Json] = {}
        for container, image in zip(workload.containers, app.images, strict=True):
            name = unused(dns_label(f"{app.name}-{container.name}"), self.names) if services else app.name
            joined = {"network_mode": f"service:{app.name}"} if services else network
            after = {other.name: _condition(other) for other in app.after if other.workload.instances.value}
            sandbox: Json = {"type": "volume", "target": SANDBOX}
            if container.downloads or any(mount.kind == "sandbox" for mount in container.mounts):
                sandbox["source"] = self._volume("sandbox", f"{container.name}-sandbox")
            service = services[name] = {"image": image, **self._service(container, sandbox), **joined, **shared}
            if container.downloads:
                fetcher = unused(f"{name}-fetch", self.names)
                services[fetcher] = self._fetcher(container, sandbox)
                after[fetcher] = {"condition": "service_completed_successfully"}
            service["depends_on"] = after or None
        volumes: Json = {name: {} for name in self._volumes.values()}
        return {"services": services, "volumes": volumes or None, "secrets": self._secrets or None}

    def _shared(self) -> Json:
        """Return what all services of the app have in common."""
        workload = self.app.workload
        replicas = workload.instances.into("deploy.replicas")
        if replicas > 1 and len(workload.containers) > 1:
            workload.instances.at.refused("Compose cannot replicate a group of containers", "run one, or copy the file")
            replicas = 1
        if workload.upgrade.into("the old containers end first") != (0, 0):
            reason = "Compose stops a container before it starts its successor"
            workload.upgrade.at.approximated(reason, "expect a short outage at each upgrade")
        for rule in workload.constraints:
            rule.at.refused("Compose runs everything on one host", "choose a host that fits", Need.NOTHING)
        labels = {"marathon.id": workload.id.into("the name, and a label")}
        for name, label in workload.labels.items():
            if name in labels or not name or name.startswith("com.docker.compose"):
                label.at.refused("the name is reserved", "rename the label")
                continue
            labels[name] = _escaped(label.into("labels"))
        seconds = workload.stop_seconds.into("stop_grace_period")
        return {
            "restart": "unless-stopped",
            "stop_grace_period": f"{seconds}s" if seconds else None,
            "deploy": {"replicas": replicas},
            "labels": labels,
        }

    def _service(self, container: Executable, sandbox: Json) -> Json:
        entrypoint = container.entrypoint.into("entrypoint") if container.entrypoint else []
        arguments = container.arguments.into("command") if container.arguments else []
        service: Json = {
            "pull_policy": "always" if container.always_pull.into("pull_policy") else None,
            "entrypoint": [self._text(word) for word in entrypoint] or None,
            "command": [self._text(word) for word in arguments] or None,
            "working_dir": _escaped(container.working_directory) or None,
            "user": _escaped(user_of(container)) or None,
            "tty": container.tty.into("tty") or None,
            "privileged": (container.privileged and container.privileged.into("privileged")) or None,
            "environment": self._environment(container),
            **_resources(container),
            "healthcheck": self._healthcheck(container),
            "volumes": self._mounts(container, sandbox),
        }
        for option in container.options:
            _option(*option.value, option.at, service)
        files = [mount for mount in container.mounts if mount.kind == "secret"]
        mounted = [{"source": self._declared(mount.source), "target": _escaped(mount.path)} for mount in files]
        return {**service, "secrets": [*mounted, *self._guards()] or None}

    def _fetcher(self, container: Executable, sandbox: Json) -> Json:
        for download in container.downloads:
            download.at.mapped("a service that fills the sandbox")
            if self.app.workload.instances.value > 1:
                download.at.approximated("all instances share one sandbox", "check that they do not write to it")
        secrets = [download.uri for download in container.downloads if isinstance(download.uri, SecretKey)]
        return {
            "image": self.fetch_image,
            "entrypoint": ["/bin/sh", "-c", _escaped(fetch_script(container.downloads))],
            "environment": {secret.key: self._text((secret,)) for secret in secrets} or None,
            "volumes": [sandbox],
            "secrets": self._guards() or None,
        }

    def _text(self, text: Pieces) -> str:
        """Return a text in which Compose puts the secrets back."""
        self._needed |= {piece.key: None for piece in text if isinstance(piece, SecretKey)}
        return "".join(
            f"${{{_variable(self.app, piece.key)}}}" if isinstance(piece, SecretKey) else _escaped(piece)
            for piece in text
        )

    def _guards(self) -> list[str]:
        """Return the secrets in the texts since the last call.

        A variable that is not set becomes an empty text, but Compose starts no service whose secret is not set.
        """
        needed, self._needed = self._needed, {}
        return [self._declared(key) for key in needed]

    def _declared(self, key: str) -> str:
        variable = _variable(self.app, key)
        self._secrets[variable.lower()] = {"environment": variable}
        return variable.lower()

    def _environment(self, container: Executable) -> dict[str, str]:
        environment = {}
        for name, variable in container.environment.items():
            if variable.at is not None and not re.fullmatch(r"[^\s=$]+", name):
                variable.at.refused("not a valid name for a variable", "rename it")
                continue
            if variable.at is not None:
                variable.at.mapped("environment")
            value = variable.value
            if value is OfInstance.ADDRESS:
                value = compose_network.host(self.app)
            environment[name] = self.app.name if isinstance(value, OfInstance) else self._text((value,))
        return environment

    def _healthcheck(self, container: Executable) -> Json | None:
        for check in container.readiness:
            check.at.refused("Compose has no readiness checks", "make it the health check if others must wait for it")
        for extra in container.health[1:]:
            extra.at.refused("a container has only one health check", "combine the checks in one")
        if not container.health:
            return None
        check = container.health[0]
        needs = {"command": "sh", "tcp": "sh and grep"}.get(check.kind, "sh, and curl or wget")
        reason = "the check runs inside the container, and Compose replaces no unhealthy container"
        check.at.approximated(reason, f"check that the image has {needs}; watch the health from outside")
        return {
            "test": ["CMD-SHELL", self._text(check.command if check.kind == "command" else (_test(check),))],
            "interval": f"{check.interval}s",
            "timeout": f"{check.timeout}s",
            "retries": check.failures or 1,
            "start_period": f"{check.grace + check.delay}s",
        }

    def _mounts(self, container: Executable, sandbox: Json) -> list[Json]:
        entries, paths = [sandbox], {SANDBOX}
        for mount in container.mounts:
            if mount.path in paths:
                mount.at.refused("another volume has the same path", "remove one of them")
            elif mount.kind != "secret":
                target = {"target": _escaped(mount.path), "read_only": mount.read_only or None}
                entries.append({**self._storage(mount, sandbox), **target})
            if mount.kind == "sandbox" and mount.source != "." and not container.downloads:
                reason = "the service does not start until this directory is in the sandbox, which all instances share"
                mount.at.approximated(reason, f"create it in the volume {sandbox['source']}", Need.REVIEW)
            paths.add(mount.path)
            mount.at.mapped("secrets" if mount.kind == "secret" else "volumes")
        return entries

    def _storage(self, mount: MountedVolume, sandbox: Json) -> Json:
        if mount.kind == "sandbox":
            part = None if mount.source == "." else {"subpath": _escaped(mount.source)}
            return {"type": "volume", "source": sandbox["source"], "volume": part}
        if mount.kind != "scratch" and not mount.read_only and self.app.workload.instances.value > 1:
            mount.at.approximated("all instances share the volume", "run one instance, or copy the file", Need.REVIEW)
        if mount.kind == "host":
            if has_data(mount):
                self.app.move(mount, "the same path on the new host")
            # Without the directory the start must fail: a database would begin again with no data.
            return {"type": "bind", "source": _escaped(mount.source), "bind": {"create_host_path": False}}
        name = self._volume(mount.kind, mount.source)
        if mount.kind != "scratch":
            self.app.move(mount, f"the volume {name}")
        return {"type": "volume", "source": name}

    def _volume(self, kind: str, source: str) -> str:
        if (kind, source) not in self._volumes:
            self._volumes[kind, source] = unused(dns_label(f"{self.app.name}-{source}"), self.names)
        return self._volumes[kind, source]


def _condition(app: PlannedApp) -> Json:
    return {"condition": "service_healthy" if app.workload.containers[0].health else "service_started"}


def _test(check: HealthProbe) -> str:
    """Return the command for a check of a port. Few images have a client for TCP, so the list of sockets is read."""
    if check.kind == "tcp":
        return f"grep -qs ':{check.port:04X} 0*:0000 0A' /proc/net/tcp /proc/net/tcp6"
    url = shlex.quote(f"{check.kind}://127.0.0.1:{check.port}{check.path}")
    curl, wget = (" -k", " --no-check-certificate") if check.kind == "https" else ("", "")  # as Marathon does
    return f"if command -v curl >/dev/null; then curl -fsS{curl} {url}; else wget -q{wget} -O - {url}; fi >/dev/null"


def _resources(container: Executable) -> Json:
    cpus, mem = container.cpus.into("cpu_shares"), container.mem.into("mem_limit")
    limits = {name: limit.into("cpus or mem_limit") for name, limit in container.limits.items()}
    most, gpus = limits.get("mem", mem), container.gpus.into("gpus")
    if container.disk.into("no reservation"):
        container.disk.at.refused("Compose reserves no disk space", "provide it on the host", Need.NOTHING)
    return {
        "cpu_shares": min(max(2, round(cpus * 1024)), 262_144),
        "cpus": f"{max(share, 0.01):.2f}" if (share := limits.get("cpus")) else None,
        "mem_limit": f"{max(_SMALLEST_MEMORY, math.ceil(most))}m" if most else None,
        "gpus": [{"count": gpus}] if gpus else None,
    }


def _option(key: str, value: str, at: Cursor, service: Json) -> None:
    """Apply an option of `docker run`."""
    text = _escaped(value)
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
        at.refused(f"no equivalent is written for Docker's option {key}", "carry it over by hand if it matters")
    at.mapped("a setting of the service")
