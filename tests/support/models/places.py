"""Containers with mounts and layers on a `ModelHost`."""

from runbook.hosts.facts.container_files import LayerChanges
from runbook.hosts.facts.containers import InspectedContainer
from tests.support.models.docker import add_container

PID = 42


def bind(source, inside="/data", *, writable=True):
    return {"Source": source, "Destination": inside, "RW": writable}


def volume(name, inside="/data"):
    return {"Name": name, "Driver": "local", **bind(f"/var/lib/docker/volumes/{name}/_data", inside)}


def add_owner(host, name, *mounts, app="", layer=None, ended=False, **inspected):
    """Add a container; with `app`, as its task `APP.1`. `layer`: the content of each file that it has written."""
    state = {"ExitCode": 0} if ended else {"Pid": PID}
    add_container(host, name, app=app, mounts=mounts, **state)
    details = host.given[InspectedContainer(f"id-{name}")]
    if app:
        details.inspected["Config"]["Env"].append(f"MESOS_TASK_ID={app[1:]}.1")
    for section, fields in inspected.items():
        details.inspected[section] |= fields
    host.given[LayerChanges(details.id)] = dict.fromkeys(layer or {}, "A")
    for path, content in (layer or {}).items():
        host.write(f"/proc/{PID}/root{path}", content)
    return details
