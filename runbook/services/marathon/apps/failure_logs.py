"""Read what the last failed task of an app has left on its host."""

from contextlib import suppress

from runbook.cluster.causes import ExaminedCluster
from runbook.errors import RunbookError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import InspectedContainer
from runbook.hosts.facts.logs import LogEnd
from runbook.secrets.definitions import list_task_secrets, reads_host_variables
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.questions import definition_at
from runbook.services.mesos.flags import SLAVE, directories
from runbook.services.mesos.slave.sandbox import read_output


def read_failure_logs(cluster: ExaminedCluster, app: MarathonApp, name: str) -> tuple[list[str], list[str]]:
    """Return the masked stderr of an app's last failed task on the host `name`, and what its slave has logged of it.

    What cannot be read or masked is left out.
    """
    failure, site = app.raw["lastTaskFailure"], cluster.site
    stderr: list[str] = []
    logs: list[str] = []
    if name not in site.names.values():
        return stderr, logs
    host = cluster.host(name)
    with suppress(RunbookError):
        (log_dir,) = directories(site, SLAVE, "log_dir").on(host)
        if log := host.value(LogEnd(f"{log_dir}/{site.mesos.slave_program}.INFO", 262_144)):
            logs += (line for line in log.lines if failure["taskId"] in line)
        slave_id = failure.get("slaveId") or ""  # Marathon may write null
        if output := read_output(site, host, failure["taskId"], "stderr", 8192, slave_id=slave_id):
            if output.unmasked and (secrets := _list_failed_secrets(cluster, app)) is not None:
                stderr += output.mask(secrets)
            logs += _find_oom_kills(host, slave_id, output.run) if app.image else ()
    return stderr, logs


def _list_failed_secrets(cluster: ExaminedCluster, app: MarathonApp) -> set[str] | None:
    """Return the secrets of an app's last failed task; None if they are not known. Raises ServiceError."""
    version = app.raw["lastTaskFailure"].get("version")
    former = definition_at(cluster, app.id, version) if version and version != app.raw.get("version") else app.raw
    if former is None or reads_host_variables(former):
        return None
    return list_task_secrets(app.raw) | list_task_secrets(former)


def _find_oom_kills(host: HostFacts, slave_id: str, run: str) -> list[str]:
    """Return a line if Docker marks the container of this run OOMKilled. From Mesos 1.4 on, names lack the slave."""
    containers = host.existing(map(InspectedContainer, (f"mesos-{slave_id}.{run}", f"mesos-{run}")))
    killed = [container for container in containers if container.inspected["State"].get("OOMKilled")]
    return [f"Docker reports OOMKilled for {container.name}" for container in killed]
