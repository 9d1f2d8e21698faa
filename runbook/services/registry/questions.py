"""The questions to the registry. A reading of the cluster asks each once."""

from datetime import datetime

from runbook.cluster.cluster import Cluster, client_question, question
from runbook.errors import ServiceError
from runbook.services.common.http.client import Timeouts
from runbook.services.registry.client import Registry


@question
def is_read_only(cluster: Cluster) -> bool:
    """Return whether the registry refuses writes, and record if it answered. Raises ServiceError, SecretError."""
    timeouts = Timeouts(read=cluster.patience) if cluster.patience else None
    host = cluster.site.having("registry")[0].name
    try:
        with Registry.of(cluster.site, timeouts=timeouts) as registry:
            registry.ping()
            refuses_writes = registry.is_read_only()
    except ServiceError as error:
        cluster.note("registry", host, error)
        raise
    cluster.note("registry", host, refuses_writes)
    return refuses_writes


def _connect(cluster: Cluster) -> Registry:
    return Registry.of(cluster.site)


ping_registry = client_question(_connect, Registry.ping)
image_digest = client_question(_connect, Registry.find_digest)
image_manifest = client_question(_connect, Registry.manifest)


@question
def image_build_time(cluster: Cluster, repository: str, reference: str) -> datetime | None:
    """Return when an image was built; None if it does not state that. Raises ServiceError and SecretError."""
    with _connect(cluster) as registry:
        return registry.image_config(repository, registry.manifest(repository, reference)).created
