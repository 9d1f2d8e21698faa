"""Every way to declare data outside the sandbox, and the declarations that only look like one."""

from typing import Any

import pytest

from runbook.places.volumes import data_volumes, host_data

RUN = "/tmp/mesos/slaves/S0/frameworks/F0/executors/db.1/runs/c0"


def app(*volumes: dict[str, Any], **parameters: str) -> dict[str, Any]:
    pairs = [{"key": key.replace("_", "-"), "value": value} for key, value in parameters.items()]
    return {"container": {"docker": {"parameters": pairs}, "volumes": list(volumes)}}


def bound(path: str, **more: Any) -> dict[str, Any]:
    return {"containerPath": "/data", "hostPath": path, **more}


def pod(volume: dict[str, Any], **mount: Any) -> dict[str, Any]:
    mounts = [{"name": "v", "mountPath": "/data", **mount}]
    return {"volumes": [{"name": "v", **volume}], "containers": [{"volumeMounts": mounts}]}


@pytest.mark.parametrize(
    ("definition", "expected"),
    [
        (app(bound("/opt/db", mode="RW")), "/opt/db"),
        (app(bound("/opt/db", mode="rw")), "/opt/db"),
        (app(bound("//opt//db/")), "/opt/db"),
        (app(bound("a/../../db")), "../db"),
        (app(bound("db"), volume_driver="rexray"), "Docker volume db (driver rexray)"),
        (app({"containerPath": "/data", "mode": "RW"}), "anonymous volume at /data"),
        (app({"containerPath": "db", "persistent": {"size": 5}}, bound("db")), "persistent volume db"),
        (app({"containerPath": "db", "external": {"name": "ebs-1"}}), "external volume ebs-1"),
        (app(volume="/opt/db:/data"), "/opt/db"),
        (app(v="/opt/db:/data:rw,Z"), "/opt/db"),
        (app(volume="db:/data"), "Docker volume db"),
        (app(volume="/data"), "anonymous volume at /data"),
        (app(volume="nfs/db:/data", volume_driver="nfs"), "Docker volume nfs/db (driver nfs)"),
        (app(mount="type=bind,src=/opt/db,dst=/data,readonly=false"), "/opt/db"),
        (app(mount="source=db,target=/data"), "Docker volume db"),
        (app(volumes_from="store"), "volumes of container store"),
        (pod({"host": "/opt/db"}), "/opt/db"),
        ({"spec": pod({"persistent": {"size": 5}})}, "persistent volume v"),
        ({"container": {"volumes": [{"container_path": "/data", "host_path": "/opt/db", "mode": "RW"}]}}, "/opt/db"),
        (app({"container_path": "/d", "source": {"docker_volume": {"name": "db"}}}), "external volume db"),
        ({"resources": [{"disk": {"persistence": {}, "volume": {"container_path": "db"}}}]}, "persistent volume db"),
        ({"Mounts": [{"Source": "/opt/db", "Destination": "/data", "RW": True}]}, "/opt/db"),
        ({"Mounts": [{"Name": "db", "Source": "/var/lib/docker/volumes/db", "Driver": "local"}]}, "Docker volume db"),
        ({"HostConfig": {"Binds": ["/opt/db:/data:rw", f"{RUN}:/mnt/mesos/sandbox"]}}, "/opt/db"),
    ],
)
def test_stateful(definition: dict[str, Any], expected: str) -> None:
    assert host_data(definition) == (expected,)


@pytest.mark.parametrize(
    "definition",
    [
        {},
        {"container": None, "resources": {"cpus": 1}},
        {"container": {"docker": None, "volumes": None}},
        app(bound("/etc/ssl", mode="RO"), bound("/etc/pki", mode="ro")),
        app(bound("./config.yaml", mode="RW"), bound("a/../b"), bound("..hidden")),
        app({"containerPath": "/key", "secret": "key"}),
        app(volume="/etc/ssl:/ssl:ro,Z", volumes_from="store:ro", mount="type=bind,src=/a,dst=/a,readonly"),
        app(mount="type=tmpfs,dst=/tmp"),
        pod({}),
        pod({"host": "/etc/ssl"}, readOnly=True),
        {"Mounts": [{"Source": f"{RUN}/config", "Destination": "/config", "RW": True}]},
        {"Mounts": [{"Source": "/links/c0", "Destination": "/box"}], "Config": {"Env": ["MESOS_SANDBOX=/box"]}},
        {"Mounts": [{"Source": "/etc/ssl", "Destination": "/ssl", "RW": False}]},
    ],
)
def test_stateless(definition: dict[str, Any]) -> None:
    assert host_data(definition) == ()


def test_only_some_volumes_can_be_shared_or_left_behind() -> None:
    path, external, persistent = data_volumes(
        app(bound("/a"), {"containerPath": "b", "external": {"name": "b"}}, {"containerPath": "c", "persistent": {}})
    )
    assert [volume.is_per_host for volume in (path, external, persistent)] == [True, False, False]
    assert [volume.is_per_task for volume in (path, external, persistent)] == [False, False, True]
