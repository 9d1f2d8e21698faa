"""The errors that Docker prints when a push or a pull fails, in chapter 7 or for a task (2016 guide, 7.5)."""

import re

from runbook.cluster.causes import KnownCause
from runbook.secrets import mask
from runbook.services.registry import proxy

SOURCE = "messages of dockerd 20.10.24; the 2016 guide, 7.5"
_TRUST = "run section 7.2: it makes Docker on this host trust the registry"
_NO_LOGIN = r"no basic auth credentials|[Uu]nauthorized|authentication required"
_NOT_FOUND = r"not found|manifest unknown"


def _define_cause(name: str, pattern: str, cause: str, hint: str) -> KnownCause:
    return KnownCause(f"pull.{name}", cause, hint=hint, source=SOURCE, pattern=pattern)


KNOWN: tuple[KnownCause, ...] = (
    _define_cause(
        "proxy",  # Go reports a refused CONNECT by the text of its status alone
        r"proxyconnect |error connecting to proxy|Proxy Authentication Required|HTTP 407 response"
        r"|HTTP 403 response body: invalid character"
        r'|/v[12]/\S*?"?: (?:Forbidden|Bad Gateway|Service Unavailable|Gateway Time-?out)',
        "a proxy gets Docker's requests for the registry, and does not pass them on",
        proxy.HINT,
    ),
    _define_cause(
        "proxy-or-storage",
        r"HTTP status: 50[234] ",
        "a proxy does not reach the registry, or the registry's own check of its storage fails",
        f"if `docker info` shows a proxy, {proxy.HINT}; otherwise read the registry's log",
    ),
    _define_cause(
        "not-insecure",
        r"tls: oversized record received|server gave HTTP response to HTTPS client"
        r"|first record does not look like a TLS handshake",
        "Docker on this host does not treat the registry as insecure, and uses TLS (section 7.5.1)",
        _TRUST,
    ),
    _define_cause(
        "ca-missing",
        r"x509: certificate signed by unknown authority",
        "Docker on this host does not have the CA of the registry's certificate",
        _TRUST,
    ),
    _define_cause(
        "wrong-certificate",
        r"x509: certificate is valid for|cannot validate certificate for .* doesn't contain any IP SANs"
        r"|certificate relies on legacy Common Name|certificate is not valid for any names",
        "the registry's certificate does not contain the address that Docker hosts use",
        "get a certificate with that address as a subject alternative name, then run section 7.3",
    ),
    _define_cause(
        "certificate-expired",
        r"x509: certificate has expired or is not yet valid",
        "the registry's certificate has expired or is not yet valid, according to the host's clock",
        "check the clock of the host; otherwise get a new certificate and run section 7.3",
    ),
    _define_cause(
        "credentials",
        _NO_LOGIN,
        "the registry requires a user and a password, and got none or wrong ones",
        "correct registry.user and registry.password, then run section 7.3; for manual use, run docker login",
    ),
    _define_cause(
        "access-denied",
        r"denied: requested access to the resource is denied",
        "the image name has no registry prefix, so Docker asked Docker Hub; or the user has no access",
        "tag the image as HOST:PORT/NAME:TAG",
    ),
    _define_cause(
        "connection-refused",
        r"connection refused",
        "no process listens at the registry's address",
        "run section 7.3; read the registry's log",
    ),
    _define_cause(
        "unreachable",
        r"no route to host|i/o timeout|request canceled while waiting for connection|Client\.Timeout exceeded"
        r"|TLS handshake timeout|network is unreachable",
        "the host cannot reach the registry",
        "check the route and the firewall: the registry's port must be open to every Docker host",
    ),
    _define_cause(
        "unknown-name",
        r"no such host",
        "the host cannot resolve the registry's name",
        "use its IPv4 address in the parameters, or add the name to the DNS",
    ),
    _define_cause(
        "another-service",
        r"HTTP 404 response body: invalid character",
        "a service other than a registry answers at the registry's address",
        "check registry.port, and whether `docker info` shows a proxy",
    ),
    _define_cause(
        "unsupported-format",
        r"missing signature key|unsupported manifest (?:media type|schema)|Unsupported Schema|manifest invalid",
        "this version of Docker and the registry have no format of manifests in common for the image",
        "push the image again with Docker 1.10 or later, in Docker's format (schema 2) rather than OCI",
    ),
    _define_cause(
        "damaged-layer",
        r"filesystem layer verification failed|image config verification failed",
        "a blob in the registry does not match its digest",
        "remove the directory of that blob below blobs/ of registry.data_dir, restart the registry's container, and "
        "push the image again",
    ),
    _define_cause(
        "version-1",
        r"/v1/_ping|/v1/repositories|Docker-Distribution-Api-Version",
        "the registry supports only version 1 of the API, or the address is that of another service",
        "run registry:2.3.0 or later by its explicit tag: registry:latest was version 1 until July 2016",
    ),
    _define_cause(
        "not-supported",
        r"405 Method Not Allowed|HTTP 405 response|unsupported: The operation is unsupported",
        "the registry is read-only, or runs without REGISTRY_STORAGE_DELETE_ENABLED (section 7.5.2)",
        "run section 7.3: it recreates the container writable and with deletion enabled",
    ),
    _define_cause(
        "disk-full",
        r"no space left on device",
        "a disk is full",
        "run `df` on this host and on the registry's; delete tags, then collect garbage",
    ),
    _define_cause(
        "storage",
        r"blob upload unknown|blob unknown to registry|500 Internal Server Error",
        "the registry lost an upload, or cannot write to its directory",
        "read its log, and check disk and owner of its directory. With SELinux run section 7.3, which labels it for "
        "containers; restart the registry if garbage was collected since its start",
    ),
    _define_cause(
        "no-image",
        r"No such image|does not exist locally|tag does not exist",
        "the host does not have the image",
        "run chapter 5: it loads the images of the parameters",
    ),
)
"""Errors in the output of Docker, in order of precedence."""

TRANSIENT_ERRORS = tuple(
    known for known in KNOWN if known.id in ("pull.connection-refused", "pull.unreachable", "pull.storage")
)
"""The known errors that may disappear without intervention."""

NO_SUCH_IMAGE = re.compile(rf"{_NOT_FOUND}|name unknown|does not exist or no pull access|repository name not known")
"""Docker's message for an image missing from the registry. It proves that Docker reaches and trusts the registry."""

TASK_IDS = {
    "app.pull-denied": re.compile(rf"{_NO_LOGIN}|40[13] [A-Z]"),
    "app.image-missing": re.compile(rf"{_NOT_FOUND}|does not exist"),
}
"""The ids of a task's failed pull, in order of precedence. Scripts match them, so they do not depend on `KNOWN`."""


def find_known(output: str) -> KnownCause | None:
    return next((failure for failure in KNOWN if failure.search(output)), None)


def find_task_id(output: str) -> str | None:
    """Return the id in `TASK_IDS` for the output of Docker, if there is one."""
    return next((name for name, pattern in TASK_IDS.items() if pattern.search(output)), None)


def explain(output: str) -> tuple[str, str | None]:
    """Return an explanation of a failed Docker command, and a hint if the error is known.

    The explanation is the cause, if known, and the output of Docker in one line.
    """
    failure = find_known(output)
    line = " ".join(mask(output).split())[-400:] or "no output"
    return (f"{failure.cause}: {line}", failure.hint) if failure else (line, None)
