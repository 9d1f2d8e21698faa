"""Write workloads for Docker Compose 2.26 or later: one file for each, which `compose.yaml` includes.

Source: compose-spec/compose-spec. A secret is a variable of the environment in which Compose runs.
"""

import re
from dataclasses import dataclass, field

from runbook._util.shell_text import Sh, sh
from runbook.export import differences, mentions, shell_secrets, users
from runbook.export.causes import ADDRESS, CHECK, DETAIL, NO_EQUIVALENT
from runbook.export.compose import data as compose_data
from runbook.export.compose import network as compose_network
from runbook.export.compose.options import apply_option, escaped, resources
from runbook.export.fetching import fetch_script
from runbook.export.ledger import Cause, Harm
from runbook.export.model import SANDBOX, Executable, HealthProbe, MountedVolume, OfInstance, Pieces, SecretKey
from runbook.export.plan import ExportPlan, PlannedApp, dns_label, unused
from runbook.export.yaml_text import Json, documents

OLD_ENGINE = Cause("docker-engine", "An old Docker Engine mounts more files than before", Harm.EXPOSURE)
SHARED = Cause("shared-by-instances", "Instances share a name or files that each had for itself", Harm.DATA_LOSS)


def write(plan: ExportPlan) -> dict[str, str]:
    """Return the text of each Compose file by its name, and record the conversion of each field in the ledgers."""
    names, published, files = {app.name for app in plan.apps}, set[tuple[int, str]](), {}
    staying = compose_network.lead(plan)
    for app in plan.apps:
        differences.report_restart(app.workload, keeps_container=True)
        ports = published if app.is_written else set()
        project = ProjectBuilder(app, plan.decisions.fetch_image, names, ports, staying).build()
        _report_awaited_checks(app)
        compose_data.prepare(app, plan.decisions, project, names)
        if app.is_written:
            files[app.file] = documents(project, comment=f"Exported from Marathon's {app.item.kind} {app.item.id}.")
    return {**files, "compose.yaml": documents({"include": list(files)})}


def secret_name(app: PlannedApp, key: str) -> str:
    """Return where the operator must put a secret."""
    return f"the variable {secret_variable(app, key)}"


def secret_variable(app: PlannedApp, key: str) -> str:
    return f"{app.name.replace('-', '_')}__{key}".upper()


@dataclass
class ProjectBuilder:
    """Builds the file of one app. All apps share `names`, of services and volumes, and the `published` ports.

    `staying`: the entries of /etc/hosts for the apps on Marathon.
    """

    app: PlannedApp
    fetch_image: str
    names: set[str]
    published: set[tuple[int, str]]
    staying: list[str] = field(default_factory=list)
    _volumes: dict[tuple[str, str], str] = field(default_factory=dict)
    _secrets: dict[str, Json] = field(default_factory=dict)
    _needed: dict[str, None] = field(default_factory=dict)

    def build(self) -> Json:
        """Return the app's Compose project, and update `names`, `published` and the ledger. A pod has one network."""
        app, workload = self.app, self.app.workload
        shared, network = self._build_shared_settings(), compose_network.settings(app, self.published)
        services: dict[str, Json] = {}
        for container, image in zip(workload.containers, app.images, strict=True):
            name = unused(dns_label(f"{app.name}-{container.name}"), self.names) if services else app.name
            joined = {"network_mode": f"service:{app.name}"} if services else network
            after = {other.name: _build_start_condition(other) for other in app.after if other.workload.instances.value}
            sandbox: Json = {"type": "volume", "target": SANDBOX}
            is_prepared = self._needs_prepared_sandbox(container)
            if is_prepared:
                sandbox["source"] = self._declare_volume("sandbox", f"{container.name}-sandbox")
            service = services[name] = {"image": image, **self._build_service(container, sandbox), **joined, **shared}
            if name == app.name:
                hosts = [*service.get("extra_hosts", ()), *compose_network.extra_hosts(app), *self.staying]
                service["extra_hosts"] = hosts or None
            if is_prepared:
                fetcher = unused(f"{name}-fetch", self.names)
                services[fetcher] = self._build_fetch_service(container, sandbox)
                after[fetcher] = {"condition": "service_completed_successfully"}
            service["depends_on"] = after or None
        volumes: Json = {name: {} for name in self._volumes.values()}
        return {"services": services, "volumes": volumes or None, "secrets": self._secrets or None}

    def _needs_prepared_sandbox(self, container: Executable) -> bool:
        """Return whether a helper must fill the sandbox or set its owner.

        Adds remarks to the ledger on a user who is given by name, and on replicas that share the sandbox.
        """
        needing_fields = [download.at for download in container.downloads]
        needing_fields += [mount.at for mount in container.mounts if mount.kind == "sandbox"]
        user = users.user_of(container, self.app.decided)
        if not container.by_docker and user.value not in ("", "root"):
            needing_fields.append(user.at)
            if not users.numbers(user.value):
                reason = "the image must have this user, and fetched files belong to root"
                user.at.approximated(reason, users.HINT, users.USER)
        if needing_fields and self.app.workload.instances.value > 1:
            needing_fields[0].approximated(
                "all instances share one sandbox", "check that they do not write to it", SHARED
            )
        return bool(needing_fields)

    def _build_shared_settings(self) -> Json:
        """Return the settings that all services of the app share, and record their conversion in the ledger."""
        workload = self.app.workload
        replicas = workload.instances.into("deploy.replicas")
        if replicas > 1 and len(workload.containers) > 1:
            workload.instances.at.refused(
                "Compose cannot replicate a group of containers", "run one, or copy the file", NO_EQUIVALENT
            )
            replicas = 1
        _report_instance_variables(self.app, replicas)
        if workload.upgrade.into("the old containers end first") != (0, 0):
            reason = "Compose stops a container before it starts its successor"
            workload.upgrade.at.approximated(reason, "expect a short outage at each upgrade", DETAIL)
        for rule in workload.constraints:
            cause = NO_EQUIVALENT if replicas > 1 and rule.operator in ("UNIQUE", "GROUP_BY", "MAX_PER") else DETAIL
            rule.at.refused("Compose runs everything on one host", "choose a host that fits", cause)
        labels = {"marathon.id": workload.id.into("the name, and a label")}
        for name, label in workload.labels.items():
            if name in labels or not name or name.startswith("com.docker.compose"):
                label.at.refused("the name is reserved", "rename the label", NO_EQUIVALENT)
                continue
            labels[name] = escaped(label.into("labels"))
        seconds = workload.stop_seconds.into("stop_grace_period")
        return {
            "restart": "unless-stopped",
            "stop_grace_period": f"{seconds}s" if seconds else None,
            "deploy": {"replicas": replicas},
            "labels": labels,
        }

    def _build_service(self, container: Executable, sandbox: Json) -> Json:
        """Return the service for one container, without image and network. Record its conversion in the ledger."""
        entrypoint, arguments, secrets = shell_secrets.command_line(container)
        secrets += shell_secrets.secrets_in(*(check.command for check in container.health[:1]))
        service: Json = {
            "pull_policy": "always" if container.always_pull.into("pull_policy") else None,
            "entrypoint": [self._render_text(word) for word in entrypoint] or None,
            "command": [self._render_text(word) for word in arguments] or None,
            "working_dir": escaped(container.working_directory) or None,
            "user": escaped(users.user_of(container, self.app.decided).value) or None,
            "tty": container.tty.into("tty") or None,
            "privileged": (container.privileged and container.privileged.into("privileged")) or None,
            "environment": self._build_environment(container)
            | {secret.key: self._render_text((secret,)) for secret in secrets},
            **resources(container),
            "healthcheck": self._build_healthcheck(container),
            "volumes": self._build_mounts(container, sandbox),
        }
        for option in container.options:
            if option.value[0] not in users.OPTIONS:
                apply_option(*option.value, option.at, service)
        files = [mount for mount in container.mounts if mount.kind == "secret"]
        mounted = [{"source": self._declare_secret(mount.source), "target": escaped(mount.path)} for mount in files]
        return {**service, "secrets": [*mounted, *self._take_needed_secrets()] or None}

    def _build_fetch_service(self, container: Executable, sandbox: Json) -> Json:
        """Return the service that downloads a container's URIs into its sandbox, and mark them as mapped."""
        for download in container.downloads:
            download.at.mapped("a service that fills the sandbox")
        script = fetch_script(container, users.sandbox_owner(container, self.app.decided))
        secrets = [download.uri for download in container.downloads if isinstance(download.uri, SecretKey)]
        return {
            "image": self.fetch_image,
            "entrypoint": ["/bin/sh", "-c", escaped(script)],
            "environment": {secret.key: self._render_text((secret,)) for secret in secrets} or None,
            "volumes": [sandbox],
            "extra_hosts": self.staying or None,
            "secrets": self._take_needed_secrets() or None,
        }

    def _render_text(self, text: Pieces) -> str:
        """Return the text with a Compose variable for each secret, and add those secrets to `_needed`."""
        self._needed |= {piece.key: None for piece in text if isinstance(piece, SecretKey)}
        return "".join(
            f"${{{secret_variable(self.app, piece.key)}}}" if isinstance(piece, SecretKey) else escaped(piece)
            for piece in text
        )

    def _take_needed_secrets(self) -> list[Json]:
        """Return a `secrets` entry for each secret in `_needed`, declare it in the project, and empty `_needed`.

        A variable that is not set becomes an empty text, but Compose starts no service whose secret is not set.
        Compose also puts each into a file, which by default all users of the container could read.
        """
        needed, self._needed = self._needed, {}
        return [{"source": self._declare_secret(key), "mode": 0o400} for key in needed]

    def _declare_secret(self, key: str) -> str:
        """Add a secret to those of the project, and return its name there."""
        variable = secret_variable(self.app, key)
        self._secrets[variable.lower()] = {"environment": variable}
        return variable.lower()

    def _build_environment(self, container: Executable) -> dict[str, str]:
        """Return the container's variables, and record each in the ledger. Invalid names are left out."""
        environment = {}
        for name, variable in container.environment.items():
            if variable.at is not None and not re.fullmatch(r"[^\s=$]+", name):
                variable.at.refused("not a valid name for a variable", "rename it", NO_EQUIVALENT)
                continue
            if variable.at is not None:
                variable.at.mapped("environment")
            value = variable.value
            if value is OfInstance.ADDRESS or value is OfInstance.NODE:
                value = compose_network.host(self.app, value)
            environment[name] = self.app.name if isinstance(value, OfInstance) else self._render_text((value,))
        return environment

    def _build_healthcheck(self, container: Executable) -> Json | None:
        """Return the first health check for Compose, or None. Add a remark on it, and refuse all other checks."""
        for check in container.readiness:
            check.at.refused(
                "Compose has no readiness checks", "make it the health check if others must wait for it", CHECK
            )
        for extra in container.health[1:]:
            extra.at.refused("a container has only one health check", "combine the checks in one", CHECK)
        if not container.health:
            return None
        check = container.health[0]
        needs = {"command": "sh", "tcp": "sh and grep"}.get(check.kind, "sh, and curl or wget")
        reason = "the check runs inside the container, and Compose replaces no unhealthy container"
        hint = f"check that the image has {needs}; watch the health from outside"
        check.at.approximated(reason, hint, DETAIL)
        test = (
            shell_secrets.script(check.command, check.at)
            if check.kind == "command"
            else str(_build_port_check_command(check))
        )
        return {
            "test": ["CMD-SHELL", escaped(test)],
            "interval": f"{check.interval}s",
            "timeout": f"{check.timeout}s",
            "retries": check.failures or 1,
            "start_period": f"{check.grace + check.delay}s",
        }

    def _build_mounts(self, container: Executable, sandbox: Json) -> list[Json]:
        """Return the container's `volumes` entries, beginning with the sandbox, and record each mount in the ledger."""
        entries, paths = [sandbox], {SANDBOX}
        for mount in container.mounts:
            if mount.path in paths:
                mount.at.refused("another volume has the same path", "remove one of them", NO_EQUIVALENT)
            elif mount.kind != "secret":
                target = {"target": escaped(mount.path), "read_only": mount.read_only or None}
                entries.append({**self._build_mount_source(mount, sandbox), **target})
            paths.add(mount.path)
            mount.at.mapped("secrets" if mount.kind == "secret" else "volumes")
        return entries

    def _build_mount_source(self, mount: MountedVolume, sandbox: Json) -> Json:
        """Return a mount's type and source. Declare its volume if it needs one, and add remarks on shared files."""
        if mount.kind == "sandbox":
            options: Json = {"nocopy": True}  # Mesos' bind mount hid the files of the image
            if mount.source != ".":
                options["subpath"] = escaped(mount.source)
                reason = "before release 26, Docker Engine silently mounts the whole sandbox here"
                mount.at.approximated(reason, "check the server's release with `docker version`", OLD_ENGINE)
            return {"type": "volume", "source": sandbox["source"], "volume": options}
        if mount.kind == "disposable" and self._is_mounted_once(mount):
            return {"type": "volume"}  # each instance has its own, with the owner that the image gives the directory
        if not mount.read_only and self.app.workload.instances.value > 1:
            mount.at.approximated("all instances share the volume", "run one instance, or copy the file", SHARED)
        if mount.kind == "host":
            # Without the directory the start must fail: a database would begin again with no data.
            return {"type": "bind", "source": escaped(mount.source), "bind": {"create_host_path": False}}
        name = self._declare_volume(mount.kind, mount.source)
        return {"type": "volume", "source": name}

    def _is_mounted_once(self, mount: MountedVolume) -> bool:
        mounts = [other for container in self.app.workload.containers for other in container.mounts]
        return sum((other.kind, other.source) == (mount.kind, mount.source) for other in mounts) == 1

    def _declare_volume(self, kind: str, source: str) -> str:
        """Return the project's volume name for this storage. The first call reserves that name in `names`."""
        if (kind, source) not in self._volumes:
            self._volumes[kind, source] = unused(dns_label(f"{self.app.name}-{source}"), self.names)
        return self._volumes[kind, source]


def _report_awaited_checks(app: PlannedApp) -> None:
    """Add a remark to each HTTP check of a dependency: it now needs curl or wget in the image."""
    for other in app.after:
        for check in other.workload.containers[0].health[:1]:
            if check.kind in ("http", "https"):
                reason = "other apps start only after this check passes, and it now runs inside the container"
                check.at.approximated(reason, "check that the image has sh, and curl or wget", differences.UNHEALTHY)


def _build_start_condition(app: PlannedApp) -> Json:
    return {"condition": "service_healthy" if app.workload.containers[0].health else "service_started"}


def _build_port_check_command(check: HealthProbe) -> Sh:
    """Return the command for a check of a port. Few images have a client for TCP, so the list of sockets is read."""
    if check.kind == "tcp":
        listening = f":{check.port:04X} 0*:0000 0A"
        return sh(t"grep -qs {listening} /proc/net/tcp /proc/net/tcp6")
    url = f"{check.kind}://127.0.0.1:{check.port}{check.path}"
    curl, wget = map(Sh, (" -k", " --no-check-certificate") if check.kind == "https" else ("", ""))  # as Marathon does
    return sh(
        t"if command -v curl >/dev/null; then curl -fsS{curl} {url}; else wget -q{wget} -O - {url}; fi >/dev/null"
    )


def _report_instance_variables(app: PlannedApp, replicas: int) -> None:
    """Add remarks on uses of $HOST and other per-instance variables: all replicas have one environment."""
    environment = app.workload.containers[0].environment
    names = [name for name, item in environment.items() if item.value in (OfInstance.ADDRESS, OfInstance.NAME)]
    for text in app.workload.texts:
        used = [f"${name}" for name in names if mentions.uses(text.value, name)]
        if "$HOST" in used and not text.is_check and not app.decided.host_network:
            reason = "$HOST is the name of the service: no IP address, and unknown outside the project"
            text.at.approximated(reason, "if the program needs an address, `replace` it by $(hostname -i)", ADDRESS)
        if used and replicas > 1:
            reason = f"all instances get the same {' and '.join(used)}"
            text.at.approximated(reason, "`replace` it by $(hostname), which names one container", SHARED)
