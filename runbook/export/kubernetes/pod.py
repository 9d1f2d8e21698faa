"""Build the pod of a workload: containers, probes and volumes. Source: kubernetes/api, `core/v1/types.go`."""

import math
import re
from collections.abc import Iterable
from dataclasses import dataclass, field

from runbook.export import shell_secrets, users
from runbook.export.causes import ADDRESS, CHECK, DATA, DETAIL, NO_EQUIVALENT, OLD_CLUSTER
from runbook.export.decisions import Decisions
from runbook.export.differences import UNHEALTHY, memory_limit
from runbook.export.fetching import fetch_script
from runbook.export.ledger import Cursor
from runbook.export.model import SANDBOX, Executable, HealthProbe, MountedVolume, OfInstance, Pieces, SecretKey, Sourced
from runbook.export.plan import PlannedApp, dns_label, unused
from runbook.export.reading import unmatched
from runbook.export.yaml_text import Json

_VARIABLE = re.compile(r"[-._a-zA-Z][-._a-zA-Z0-9]*")
_FIELDS = {OfInstance.ADDRESS: "status.podIP", OfInstance.NAME: "metadata.name", OfInstance.NODE: "status.hostIP"}
_NEVER = 2**31 - 1
_USUAL_FAILURES = 3
_STARTUP_PERIOD = 10


def escaped(text: str) -> str:
    """Return the text escaped, so that Kubernetes neither expands `$(NAME)` nor reduces `$$` to `$`."""
    return re.sub(r"\$(?=[$(]|\Z)", "$$", text)


@dataclass
class PodBuilder:
    """Builds the specification of a pod. Afterwards `claims` has the templates of its volume claims."""

    app: PlannedApp
    decisions: Decisions
    claims: list[Json] = field(default_factory=list)
    _pod: Json = field(default_factory=dict)
    _volumes: list[Json] = field(default_factory=list)
    _volume_names: dict[tuple[str, str], str] = field(default_factory=dict)
    _names: set[str] = field(default_factory=set)
    _ports: set[tuple[str, int, str]] = field(default_factory=set)

    def spec(self) -> Json:
        """Return the pod's specification without its placement. Fill `claims`, and record each field in the ledger."""
        workload, pull_secret = self.app.workload, self.decisions.pull_secret
        if self.app.on_host_network:
            self._pod |= {"hostNetwork": True, "dnsPolicy": "ClusterFirstWithHostNet"}
        containers, fetchers, names = [], [], set[str]()
        for container, image in zip(workload.containers, self.app.images, strict=True):
            name = unused(dns_label(container.name or self.app.name), names)
            sandbox = self._add_volume("sandbox", f"sandbox-{name}" if container.name else "sandbox", {"emptyDir": {}})
            containers.append({"name": name, "image": image, **self._build_container(container, sandbox)})
            if container.downloads:
                fetchers.append(
                    {"name": unused(f"{name}-fetch", names), **self._build_fetch_container(container, sandbox)}
                )
        return {
            "enableServiceLinks": False,  # a Service `db` would set DB_PORT to a URL
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": workload.stop_seconds.into("terminationGracePeriodSeconds") or None,
            "imagePullSecrets": [{"name": pull_secret}] if pull_secret else None,
            **self._pod,
            "initContainers": fetchers or None,
            "containers": containers,
            "volumes": self._volumes,
        }

    def _build_container(self, container: Executable, sandbox: str) -> Json:
        """Return a container without its name and image. Add its volumes to the pod, and record it in the ledger."""
        entrypoint, arguments, secrets = shell_secrets.command_line(container)
        secrets += shell_secrets.secrets_in(*entrypoint, *arguments, *(check.command for check in container.health))
        result: Json = {
            "imagePullPolicy": "Always" if container.always_pull.into("imagePullPolicy") else "IfNotPresent",
            "command": [_render_argument(word) for word in entrypoint] or None,
            "args": [_render_argument(word) for word in arguments] or None,
            "workingDir": container.working_directory or None,
            "tty": container.tty.into("tty") or None,
            "ports": self._claim_container_ports(container) or None,
            "env": self._build_env_entries(container, secrets),
            "resources": _build_resources(container),
            **_build_probes(container),
            "volumeMounts": self._build_volume_mounts(container, sandbox),
        }
        security = _build_run_as(users.user_of(container, self.app.decided))
        if container.privileged and container.privileged.into("securityContext.privileged"):
            security["privileged"] = True
        for option in container.options:
            if option.value[0] not in users.OPTIONS:
                self._apply_docker_option(*option.value, option.at, result, security)
        return {**result, "securityContext": security or None}

    def _claim_container_ports(self, container: Executable) -> list[Json]:
        """Return the container's `ports` entries, and add them to `_ports`. Refuse a host port that is taken."""
        entries = []
        for port in container.ports:
            for protocol in port.protocols:
                on_host = 0 if self._pod.get("hostNetwork") else port.on_host
                claimed = {("pod", port.number, protocol), *([("host", on_host, protocol)] if on_host else [])}
                if self._ports.isdisjoint(claimed):
                    number = {"containerPort": port.number, "hostPort": on_host or None}
                    entries.append({**number, "protocol": protocol.upper()})
                    self._ports |= claimed
                elif on_host:
                    port.at.refused("another port of the app has the same number", "use the Service", ADDRESS)
        return entries

    def _build_env_entries(self, container: Executable, command_secrets: Iterable[SecretKey]) -> list[Json]:
        """Return the container's `env` list, followed by the secrets in `command_secrets`.

        Record each variable in the ledger, and omit names that Kubernetes may reject.
        """
        entries = []
        for name, variable in container.environment.items():
            if not _VARIABLE.fullmatch(name) or name == "." or name.startswith(".."):
                if variable.at is not None:
                    variable.at.refused(
                        "not a name that every Kubernetes accepts for a variable", "rename it", NO_EQUIVALENT
                    )
                continue
            if variable.at is not None:
                variable.at.mapped("env")
            if isinstance(value := variable.value, SecretKey):
                entries.append(self._build_secret_reference(name, value))
            elif isinstance(value, OfInstance):
                entries.append({"name": name, "valueFrom": {"fieldRef": {"fieldPath": _FIELDS[value]}}})
            else:
                entries.append({"name": name, "value": escaped(value)})
        return [*entries, *(self._build_secret_reference(secret.key, secret) for secret in command_secrets)]

    def _build_secret_reference(self, name: str, secret: SecretKey) -> Json:
        return {"name": name, "valueFrom": {"secretKeyRef": {"name": self.app.name, "key": secret.key}}}

    def _build_fetch_container(self, container: Executable, sandbox: str) -> Json:
        """Return the init container that downloads a container's URIs, and mark them as mapped in the ledger."""
        for download in container.downloads:
            download.at.mapped("an init container that fills the sandbox")
        secrets = [download.uri for download in container.downloads if isinstance(download.uri, SecretKey)]
        script = fetch_script(container, users.sandbox_owner(container, self.app.decided))
        return {
            "image": self.decisions.fetch_image,
            "command": ["/bin/sh", "-c", escaped(script)],
            "env": [self._build_secret_reference(secret.key, secret) for secret in secrets] or None,
            "volumeMounts": [{"name": sandbox, "mountPath": SANDBOX}],
        }

    def _build_volume_mounts(self, container: Executable, sandbox: str) -> list[Json]:
        """Return the container's `volumeMounts`. Add their volumes to the pod, and record each in the ledger."""
        entries: list[Json] = [{"name": sandbox, "mountPath": SANDBOX}]
        paths = {SANDBOX}
        for mount in container.mounts:
            if mount.path in paths:
                mount.at.refused("another volume has the same path", "remove one of them", NO_EQUIVALENT)
                continue
            paths.add(mount.path)
            part = mount.source if mount.kind in ("sandbox", "secret") and mount.source != "." else None
            name = sandbox if mount.kind == "sandbox" else self._add_storage(mount)
            entries.append(
                {"name": name, "mountPath": mount.path, "subPath": part, "readOnly": mount.read_only or None}
            )
            mount.at.mapped("volumeMounts")
        return entries

    def _add_storage(self, mount: MountedVolume) -> str:
        """Add a mount's volume or claim, and return its name. Add a remark on Docker's socket or an unknown size."""
        if mount.kind == "secret":
            items = [{"key": mount.source, "path": mount.source}]
            return self._add_volume("secret", mount.source, {"secret": {"secretName": self.app.name, "items": items}})
        if mount.kind in ("scratch", "disposable"):
            return self._add_volume(mount.kind, mount.source, {"emptyDir": {}})
        if mount.kind == "host":
            if mount.source.endswith("docker.sock"):
                mount.at.approximated("nodes seldom run Docker", "use the API of Kubernetes instead", OLD_CLUSTER)
            kind = "Socket" if mount.source.endswith(".sock") else None  # a missing one would become a directory
            return self._add_volume("host", mount.source, {"hostPath": {"path": mount.source, "type": kind}})
        if not mount.mebibytes:
            mount.at.approximated("the size is unknown; the claim is for 1 GiB", "set its size", DATA)
        request = {"requests": {"storage": f"{mount.mebibytes or 1024}Mi"}}
        spec = {
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": self.decisions.storage_class,
            "resources": request,
        }
        return self._add_volume("claim", mount.source, spec)

    def _add_volume(self, kind: str, source: str, spec: Json) -> str:
        """Add a volume to the pod, or a claim to `claims`, unless this storage has one already. Return its name."""
        if (kind, source) not in self._volume_names:
            name = self._volume_names[kind, source] = unused(dns_label(source), self._names)
            if kind == "claim":
                self.claims.append({"metadata": {"name": name}, "spec": spec})
            else:
                self._volumes.append({"name": name, **spec})
        return self._volume_names[kind, source]

    def _apply_docker_option(self, key: str, value: str, at: Cursor, container: Json, security: Json) -> None:
        """Add an option of `docker run` to the pod, `container` or `security`, and record it in the ledger."""
        name, _, address = value.partition(":")
        if key in ("pid", "ipc") and value == "host":
            self._pod[f"host{key.upper()}"] = True
        elif key in ("hostname", "h") and value == dns_label(value):
            self._pod["hostname"] = value
        elif key == "add-host" and _is_host_alias(name, address):
            self._pod.setdefault("hostAliases", []).append({"ip": address, "hostnames": [name]})
        elif key in ("workdir", "w") and value:
            container["workingDir"] = value
        elif key in ("cap-add", "cap-drop"):
            capabilities = security.setdefault("capabilities", {}).setdefault(key.removeprefix("cap-"), [])
            capabilities.append(value.upper().removeprefix("CAP_"))
        elif key == "read-only":
            security["readOnlyRootFilesystem"] = value != "false"
        else:
            unmatched.docker_option(key, value, at)
        at.mapped("a setting of the pod or container")


def _is_host_alias(name: str, address: str) -> bool:
    """Return whether `name` is a DNS name and `address` an IPv4 address, as `hostAliases` requires."""
    octets = address.split(".")
    is_address = len(octets) == 4 and all(
        re.fullmatch("0|[1-9][0-9]{0,2}", part) and int(part) < 256 for part in octets
    )
    return is_address and all(part == dns_label(part) for part in name.split("."))


def _render_argument(text: Pieces) -> str:
    """Return an argument with `$(KEY)` for each secret, which Kubernetes expands. All other text is escaped."""
    return "".join(f"$({piece.key})" if isinstance(piece, SecretKey) else escaped(piece) for piece in text)


def _build_run_as(user: Sourced[str]) -> Json:
    """Return `runAsUser` and `runAsGroup`. For a user that is no number, return {}, and refuse it in the ledger."""
    numbers = users.numbers(user.value)
    if user.value and not numbers:
        reason = "Kubernetes needs the number of a user; the app runs as the user of the image, which may be root"
        user.at.refused(reason, users.HINT, users.USER)
    return dict(zip(("runAsUser", "runAsGroup"), numbers, strict=False))


def _build_resources(container: Executable) -> Json:
    """Return the requests and limits of a container, and record them in the ledger.

    Marathon's `cpus` is a share, and `mem` a limit. `disk` is a limit only if the slave enforces quotas, which is
    unusual.
    """
    cpus, mem = container.cpus.into("resources.requests.cpu"), container.mem.into("resources: request and limit")
    disk, gpus = container.disk.into("resources.requests.ephemeral-storage"), container.gpus.into("resources.limits")
    ceilings: dict[str, float | None] = {"cpus": None, "mem": memory_limit(container)}
    for name, limit in container.limits.items():
        ceilings[name] = limit.into("resources.limits") and max(limit.value or 0, cpus if name == "cpus" else mem)
    requests = {
        "cpu": _format_millicores(cpus),
        "memory": _format_mebibytes(mem),
        "ephemeral-storage": _format_mebibytes(disk),
    }
    limits = {
        "cpu": _format_millicores(ceilings["cpus"]),
        "memory": _format_mebibytes(ceilings["mem"]),
        "nvidia.com/gpu": gpus or None,
    }
    return {"requests": requests, "limits": limits}


def _format_millicores(cpus: float | None) -> str | None:
    return f"{max(1, round(cpus * 1000))}m" if cpus else None


def _format_mebibytes(size: float | None) -> str | None:
    return f"{math.ceil(size)}Mi" if size else None


def _build_probes(container: Executable) -> Json:
    """Return a container's startup, liveness and readiness probes, and record the checks in the ledger.

    All timings are explicit, because the defaults of Kubernetes are far shorter than Marathon's.
    """
    probes: Json = {}
    for extra in (*container.health[1:], *container.readiness[1:]):
        extra.at.refused("a container has only one probe of each kind", "combine the checks in one", CHECK)
    for check in container.health[:1]:
        check.at.mapped("startupProbe, livenessProbe and readinessProbe" if check.failures else "readinessProbe")
        if check.failures:  # Kubernetes would turn a threshold of 0, "never", into 3
            period = min(check.interval, _STARTUP_PERIOD)
            attempts = math.ceil((check.grace + check.failures * check.interval) / period)
            probes["startupProbe"] = _build_probe(check, period, min(attempts, _NEVER))
            probes["livenessProbe"] = _build_probe(check, check.interval, check.failures)
        elif not container.readiness:
            reason = f"after {_USUAL_FAILURES} failures the pod leaves its Service; Mesos-DNS kept an unhealthy task"
            check.at.approximated(reason, "check that no client needs an unhealthy instance", UNHEALTHY)
        # Clients reached a task until Marathon ended it, so one slow answer must not take a pod out of its Service.
        probes["readinessProbe"] = _build_probe(check, check.interval, check.failures or _USUAL_FAILURES)
    for check in container.readiness[:1]:
        is_usual = check.at["httpStatusCodesForReady"].value in (None, [], [200])
        reason = "the pod is ready at the first status from 200 to 399"
        check.at.approximated(reason, "check that the app can serve by then", DETAIL if is_usual else UNHEALTHY)
        if container.health and not container.health[0].failures:
            container.health[0].at.refused("the readiness check takes its place", "combine the checks in one", CHECK)
        # Marathon stops asking at the first success.
        probes["readinessProbe"] = _build_probe(check, check.interval, _NEVER)
    return probes


def _build_probe(check: HealthProbe, period: int, failures: int) -> Json:
    action: Json = {"tcpSocket": {"port": check.port}}
    if check.kind == "command":
        action = {"exec": {"command": ["/bin/sh", "-c", escaped(shell_secrets.script(check.command, check.at))]}}
    elif check.kind != "tcp":
        action = {"httpGet": {"path": check.path, "port": check.port, "scheme": check.kind.upper()}}
    times = {"initialDelaySeconds": check.delay or None, "periodSeconds": period, "timeoutSeconds": check.timeout}
    return {**action, **times, "failureThreshold": failures}
