"""Whether the registry answers, and accepts pushes and deletions.

A registry that cannot write still serves pulls, so without these rules nothing shows the fault until a push fails.
"""

from collections.abc import Iterator

from runbook._util.wording import first
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule, logged
from runbook.cluster.cluster import question
from runbook.errors import ServiceError, StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import ContainerDetails
from runbook.hosts.facts.files import PathStatus
from runbook.services.registry import storage
from runbook.services.registry.location import RegistrySettings
from runbook.services.registry.questions import is_read_only
from runbook.services.registry.rules.served import CAUSES, ServedPort, log_since_start
from runbook.site import Site
from runbook.views.findings import ApplyCommand, Finding, Severity

APPLY = ApplyCommand(7, "{host}")
_SOURCE = "distribution 2.8.2, registry/registry.go and registry/handlers/app.go"
_STORED = "http.response.status=201"
"""Marks the log line of a successful upload."""

AT_START = (
    KnownCause(
        "registry.configuration-invalid",
        "its configuration is missing or invalid",
        hint="chapter 7 replaces a container whose variables or command differ from the parameters; if it finds no "
        "difference, correct the configuration in the image",
        command=APPLY,
        source=_SOURCE,
        pattern=(
            r"configuration error: |^panic: (?:readonly|uploadpurging|Unable to parse upload purge|StorageDriver not)"
        ),
    ),
    KnownCause(
        "registry.certificate-unusable",
        "it cannot use its certificate or key",
        hint="apply chapter 7, which writes certificate and key again from registry.tls",
        command=APPLY,
        source=_SOURCE,
        pattern=r"(?:fatal|FATA).*(?:tls: |open \S+\.pem: )",
    ),
    KnownCause(
        "registry.users-invalid",
        "it cannot read its users",
        hint="remove invalid lines from /etc/registry/htpasswd on {host}, then apply chapter 7",
        command=APPLY,
        source=_SOURCE,
        pattern=r"unable to configure authorization",
    ),
)
"""Why a registry ends at its start."""

OF_STORAGE = (
    KnownCause(
        "registry.directory-denied",
        "the registry has no access to its directory",
        hint="check owner and mode of {directory}; with SELinux, applying chapter 7 labels it for containers",
        on_host="ls -laZ {directory}",
        source="goharbor/harbor#4287",
        pattern=r"(?i)permission denied|filesystem: .*operation not permitted",
    ),
    KnownCause(
        "registry.cannot-write",
        "the registry's disk is full, or its file system fails",
        hint="free space or inodes for {directory}, for instance by deleting tags and collecting garbage; "
        "after errors in dmesg, "
        "repair the file system and restart {container}",
        on_host="df -h {directory}; df -i {directory}",
        source="errno(3): ENOSPC, EDQUOT, EROFS, EIO",
        kind=Kind.EFFECT,
        pattern=r"no space left on device|disk quota exceeded|read-only file system|input/output error"
        r"|stale (?:NFS )?file handle",
    ),
    KnownCause(
        "registry.open-files",
        "the registry has too many open files",
        hint="if the error persists, run `docker restart {container}`, which interrupts pushes and pulls; if it "
        "happens again, raise LimitNOFILE of Docker's unit",
        on_host="docker logs --tail 50 {container}",
        source="getrlimit(2), RLIMIT_NOFILE",
        pattern=r"too many open files",
    ),
)
"""Why a running registry answers with status 500."""

SILENT = KnownCause(
    "registry.unavailable",
    "the registry does not answer as expected",
    hint="{hint}",
    command="runbook verify SITE --chapters 7",
    source="the 2016 guide, 7.4.3",
    kind=Kind.SYMPTOM,
)
READ_ONLY = KnownCause(
    "registry.read-only",
    "the registry is read-only",
    hint="unless a garbage collection is running, recreate its container with write access; if chapter 7 finds no "
    "difference, see storage.maintenance.readonly in its configuration",
    command=APPLY,
    source=_SOURCE,
    severity=Severity.WARNING,
)
NO_DELETIONS = KnownCause(
    "registry.no-deletions",
    "the registry refuses deletions with 405",
    hint="recreate its container with deletion enabled, or set registry.delete_enabled to false",
    command=APPLY,
    source="the 2016 guide, 7.5.2",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
DIRECTORY_GONE = KnownCause(
    "registry.directory-gone",
    "the directory of the registry's images is gone",
    hint="move or mount it back to {directory}, or restore a backup. Until then do not restart {container}: it would "
    "start on an empty directory",
    on_host="ls -la {parent}",
    source="Docker creates the missing source of a bind mount",
)


def served(site: Site) -> ServedPort:
    """Return the registry as the parameters describe it."""
    settings, host = site.registry, site.having("registry")[0]
    tag = site.images[settings.image].tag if settings.image in site.images else ""
    ports = settings.port, settings.container_port
    return ServedPort("registry", 7, host, settings.container, tag, *ports, "/v2/", AT_START)


def failure(cluster: ExaminedCluster) -> ServiceError | None:
    """Return the error that this machine gets from the registry, if any. Raises SecretError."""
    try:
        is_read_only(cluster)
    except ServiceError as error:
        return error
    return None


@host_rule(Area.REGISTRY, "answers", SILENT, READ_ONLY)
def answers(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a registry that does not answer this machine, or allows no uploads."""
    if error := failure(cluster):
        yield SILENT.finding(host.name, error.message, hint=error.hint or "read the log of its container")
    elif is_read_only(cluster):
        yield READ_ONLY.finding(host.name, f"{cluster.site.registry_address} allows no uploads")


@host_rule(Area.REGISTRY, "container", *CAUSES, *AT_START)
def container(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find why the registry does not answer."""
    if error := failure(cluster):
        yield from served(cluster.site).explain(host, error)


@host_rule(Area.REGISTRY, "storage", *OF_STORAGE, DIRECTORY_GONE, NO_DELETIONS)
def writes(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Yield a running registry's storage errors since its last upload, a lost directory, and disabled deletion."""
    running = _find_running_container(cluster.site, host)
    if running is None:
        return
    lines = log_since_start(host, running)
    settings = RegistrySettings.of(host, running.inspected)
    directory = settings.directory or cluster.site.registry.data_dir
    last_upload = max((number for number, line in enumerate(lines) if _STORED in line), default=0)
    for cause, line in logged(lines[last_upload:], OF_STORAGE):
        yield cause.finding(host.name, line, directory=directory, container=running.name)
    if settings.directory and host.value(PathStatus(directory)) is None:
        evidence = f"{running.name} keeps its images in {directory}, which does not exist"
        parent = directory.rpartition("/")[0] or "/"
        yield DIRECTORY_GONE.finding(host.name, evidence, directory=directory, container=running.name, parent=parent)
    if cluster.site.registry.delete_enabled and not settings.deletes and not settings.unknown:
        yield NO_DELETIONS.finding(host.name, f"{running.name} runs without REGISTRY_STORAGE_DELETE_ENABLED=true")


@host_rule(Area.REGISTRY, "damaged files", *storage.DAMAGES)
def files(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find the files that a full disk or a crash has left without their content."""
    if _find_running_container(cluster.site, host):
        yield from damaged(cluster)


@question
def damaged(cluster: ExaminedCluster) -> list[Finding]:
    """Return the damaged files of a running registry; none if it keeps its images elsewhere. Raises StepFailed."""
    host = cluster.host(cluster.site.having("registry")[0].name)
    running = _find_running_container(cluster.site, host)
    directory = running and RegistrySettings.of(host, running.inspected).directory
    if not directory:
        return []
    hosts = cluster.hosts.only(host.name)
    output = hosts.run(storage.damaged_script(directory), deadline=cluster.patience or storage.DEADLINE)[host.name]
    if output.error or output.stderr:
        reason = output.failure() if output.error else first(output.stderr.splitlines(), 3)
        hint = f"check the disk of {directory}; `runbook verify SITE --chapters 7` waits longer"
        raise StepFailed(f"the registry's files could not be read: {reason}", hint)
    return list(storage.damaged_files(host.name, output.stdout))


def _find_running_container(site: Site, host: HostFacts) -> ContainerDetails | None:
    """Return the registry's container; None if it is missing, stopped, paused or restarting."""
    details = served(site).container(host)
    if details is None or not details.is_running:
        return None
    state = details.inspected["State"]
    return None if state.get("Paused") or state.get("Restarting") else details
