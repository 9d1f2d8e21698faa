"""Docker's trust, as it is read from a model of a host."""

from runbook.hosts.facts.docker import SETTINGS
from runbook.hosts.facts.files import FileDigest
from runbook.services.registry.trust import Trust
from tests.support.models.docker import add_container, running_docker
from tests.support.samples.registry_site import ADDRESS, PACKAGED, UNIT


def read_trust(
    files: dict[str, str] | None = None,
    *,
    environment: dict[str, str] | None = None,
    settings: str | None = None,
    command: str = "/usr/bin/dockerd -H fd://",
    version: str = "20.10.24+dfsg1",
    reported: tuple[str, ...] | None = (),
    ca: str = "",
    live: bool | None = False,
    containers: tuple[tuple[str, str, str], ...] = (),
) -> Trust:
    """The trust of a host with a running Docker. `files`: those of its unit. `containers`: name, policy, image."""
    reports = {} if live is None else {"Live Restore Enabled": str(live).lower()}
    insecure = None if reported is None else (*reported, "127.0.0.0/8")
    host = running_docker(command, version=version, reports=reports, insecure=insecure, pid=77)
    for path, text in {**(files or {PACKAGED: UNIT}), **(environment or {})}.items():
        host.write(path, text)
    if settings is not None:
        host.write(SETTINGS, settings)
    host.given[FileDigest] = ca or None
    for name, policy, image in containers:
        add_container(host, name, image, restart=policy)
    return Trust.for_registry(host.facts(), ADDRESS)
