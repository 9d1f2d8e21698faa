"""The containers that a setting of daemon.json has not reached. Docker copies its defaults when it creates one.

Source: dockerd's reference, 'Configure the default logging driver'; seen with 20.10.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any

from runbook._util.wording import first
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import ContainerDetails
from runbook.hosts.facts.docker import SETTINGS, daemon_json
from runbook.hosts.facts.files import FileText
from runbook.steps.container_drift import SHM_SIZE
from runbook.steps.container_host import parse_shm_size, running_details
from runbook.views.findings import Finding, Severity

NOT_REACHED = KnownCause(
    "docker.setting-not-in-containers",
    "a setting of Docker has not reached older containers",
    hint="only a new container gets it, once Docker has loaded it. Restart an app in `runbook board`. Remove any other "
    "container only if its data is in a volume, and create it again; chapters 7 and 8 do that for their own",
    source="dockerd's reference, 'Configure the default logging driver'",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)


@host_rule(Area.DOCKER, "settings in containers", NOT_REACHED, foresees=True)
def not_reached(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find running containers without a default of daemon.json. A task is named by its app."""
    settings = daemon_json(host)
    if settings.keys().isdisjoint({"log-driver", "log-opts", "default-runtime", "default-shm-size"}):
        return
    written = host.need(FileText(SETTINGS)).modified
    names, keys = set(), set()
    for container in running_details(host):
        if lacking := list(_list_lacking_settings(settings, written, container)):
            names.add(container.environment.get("MARATHON_APP_ID") or container.name)
            keys.update(lacking)
    if names:
        evidence = f"{first(sorted(names), 10)}: created without Docker's {', '.join(sorted(keys))}"
        yield replace(NOT_REACHED.finding(host.name, evidence), items=tuple(sorted(names)))


def _list_lacking_settings(settings: Mapping[str, Any], written: float, container: ContainerDetails) -> Iterator[str]:
    """Yield the keys whose values a container lacks. If it is newer than the file, another value is its own choice."""
    config = container.inspected["HostConfig"]
    log = config.get("LogConfig") or {}
    is_older = datetime.fromisoformat(container.inspected["Created"]).timestamp() < written
    if log.get("Type") == settings.get("log-driver", "json-file"):
        options = log.get("Config") or {}
        defaults = settings.get("log-opts")
        for name, value in defaults.items() if isinstance(defaults, dict) else ():
            if name not in options or (is_older and options[name] != value):
                yield f"log-opts {name}"
    elif is_older and log.get("Type") == "json-file":
        yield "log-driver"
    if is_older and config.get("Runtime") == "runc" != settings.get("default-runtime", "runc"):
        yield "default-runtime"
    if is_older and config.get("ShmSize") == SHM_SIZE != parse_shm_size(settings.get("default-shm-size")):
        yield "default-shm-size"
