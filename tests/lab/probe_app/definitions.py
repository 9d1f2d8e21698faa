"""The definitions of the probe, and the files that it fetches."""

import gzip
from typing import Any

from rehearsal.archive import Entry, pack

Json = dict[str, Any]

IMAGE = "lab/probe:1"
PROBE = "/opt/probe/probe"
PREFIX = "probe-"
SECRET = "Zq8$k-71xTw"
FILE_PORT = 7971  # not among the ports that the slaves offer
FILE_SERVER = f"127.0.0.1:{FILE_PORT}"
UPDATED = ("fixed", "unique", "grouped", "full")

_KEYS = {
    "keys": Entry(None, 0o755, 1234),
    "keys/private": Entry(b"private", 0o600, 1234),
    "keys/shared": Entry(b"shared", 0o664),
    "keys/link": Entry(b"", 0o777, link="private"),
}
FILES = {
    "my.cnf": b"[mysqld]\n",
    "keys.tgz": gzip.compress(pack(_KEYS), mtime=0),
    "words.gz": gzip.compress(b"words", mtime=0),
    "tool": b"#!/bin/sh\n",
}
_FETCH = [{"uri": f"http://{FILE_SERVER}/{name}", "extract": True, "executable": name == "tool"} for name in FILES]
_TEXTS = ["two words", "$HOST", "$(HOST)", "$$", 'it\'s "so"', "a\nb", "no", "010", "é"]
_ON_ITS_PORT = f"LISTEN=$PORT0 exec {PROBE}"


def _docker(network: str = "BRIDGE", host_port: int = 0, volumes: Any = (), **options: str) -> Json:
    parameters = [{"key": key.replace("_", "-"), "value": value} for key, value in options.items()]
    docker: Json = {"image": IMAGE, "network": network, "parameters": parameters}
    if network == "BRIDGE":
        docker["portMappings"] = [{"containerPort": 8000, "hostPort": host_port}]
    return {"container": {"type": "DOCKER", "docker": docker, "volumes": list(volumes)}}


def _completed(apps: dict[str, Json]) -> dict[str, Json]:
    return {name: {"id": f"/{PREFIX}{name}", "cpus": 0.01, "mem": 24, "instances": 1, **apps[name]} for name in apps}


def for_the_lab(host_path: str, fixed_port: int) -> dict[str, Json]:
    """Return the apps that the lab's Marathon runs, by their short names."""
    volumes = [
        {"containerPath": "/data", "hostPath": host_path, "mode": "RW"},
        {"containerPath": "/fixed", "hostPath": host_path, "mode": "RO"},
        {"containerPath": "/keys", "hostPath": "keys", "mode": "RO"},
        {"containerPath": "/logs", "hostPath": "logs", "mode": "RW"},
    ]
    texts = {f"TEXT_{number}": text for number, text in enumerate(_TEXTS)}
    names = {"NAMES": f"node1 alias {PREFIX}bridge"}
    check = {"path": "/health", "intervalSeconds": 3, "timeoutSeconds": 2, "maxConsecutiveFailures": 3}
    apps = {
        "bridge": {
            **_docker(add_host="alias:127.0.0.9"),
            "args": _TEXTS,
            "env": {**texts, **names, "API_TOKEN": SECRET},
            "labels": {"123": "a", "true": "b", "example.org/team": "c"},
        },
        "files": {**_docker(volumes=volumes), "fetch": _FETCH, "env": {"VOLUMES": "/data /fixed /keys /logs"}},
        "options": {**_docker(user="1000:1000", workdir="/tmp", hostname="named"), "fetch": _FETCH},
        "host": {**_docker("HOST"), "cmd": f"{_ON_ITS_PORT} --password '{SECRET}' \"$(echo a  b)\"", "user": "nobody"},
        "kept-host": {**_docker("HOST"), "cmd": f"LISTEN=$HOST:$PORT0 exec {PROBE}"},
        "none": {**_docker("NONE"), "ports": []},
        "plain": {"cmd": f"LEAVE=app.pid ANNOUNCE=$HOST {_ON_ITS_PORT}", "fetch": _FETCH, "env": names},
        "named-user": {"cmd": _ON_ITS_PORT, "user": "nobody"},
        "decided-user": {"cmd": _ON_ITS_PORT, "user": "nobody", "fetch": _FETCH},
        "checked": {**_docker(), "healthChecks": [check]},
        "unique": {
            **_docker(),
            "cmd": f"IDENTITY=$MESOS_TASK_ID exec {PROBE}",
            "instances": 3,
            "constraints": [["hostname", "UNIQUE"]],
        },
        "grouped": {**_docker(), "instances": 4, "constraints": [["hostname", "GROUP_BY", "3"]]},
        "fixed": {**_docker(host_port=fixed_port), "instances": 3},
        # No node with 2 CPUs has room for a second instance. Slaves have 2, and workers those of the machine.
        "full": {**_docker(), "instances": 3, "cpus": 1.01, "upgradeStrategy": {"minimumHealthCapacity": 0.5}},
    }
    return _completed(apps)


def of_later_releases() -> dict[str, Json]:
    """Return what the doubles cannot run: an image without Docker, a persistent volume, and a named network."""
    container = {"docker": {"image": IMAGE}, "portMappings": [{"containerPort": 8000, "hostPort": 0}]}
    volume = {"containerPath": "data", "mode": "RW", "persistent": {"size": 10}}
    apps = {
        "universal": {
            "container": {**container, "type": "MESOS", "volumes": [volume]},
            "networks": [{"mode": "container/bridge"}],
            "cmd": f"VOLUMES=$MESOS_SANDBOX/data exec {PROBE} word",
            "fetch": _FETCH,
        },
        "overlay": {
            "container": {**container, "type": "DOCKER"},
            "networks": [{"mode": "container", "name": "backend"}],
            "instances": 4,
            "constraints": [["hostname", "GROUP_BY"]],
        },
    }
    return _completed(apps)
