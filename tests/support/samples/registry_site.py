"""A site with a registry, and what its hosts print."""

from pathlib import Path
from typing import Any

from runbook.site import Site

ADDRESS = "198.51.100.11:8600"
ZERO = "0" * 64
TLS = ", security: tls, tls: {certificate: c.pem, key: k.pem, ca: ca.pem}"

# the document's unit (5.2)
UNIT = """\
[Unit]
Description=Docker Application Container Engine
After=network.target docker.socket
[Service]
Type=notify
# ExecStart=/usr/bin/docker daemon --insecure-registry nowhere:1
ExecStart=/usr/bin/docker daemon -H fd://
MountFlags=slave
[Install]
WantedBy=multi-user.target
"""
PACKAGED = "/usr/lib/systemd/system/docker.service"
EDITED = UNIT.replace("-H fd://\n", f"-H fd://  --insecure-registry {ADDRESS}\n")


def site(registry: str = "", images: str = "", directory: Path | None = None) -> Site:
    """node1 is the registry, node2 and node3 are Docker hosts. `registry` and `images` extend these sections."""
    hosts = "\n".join(
        f"  - {{name: node{number}, address: 198.51.100.{10 + number}, roles: [docker{', registry' * (number == 1)}]}}"
        for number in (1, 2, 3)
    )
    text = (
        f"name: test\nhosts:\n{hosts}\nregistry: {{image: registry{registry}}}\nimages:\n"
        f'  registry: {{tag: "registry:2.3.0", file: registry.tar, sha256: "{ZERO}"}}\n{images}'
    )
    return Site.parse(text, (directory or Path()) / "test.yml")


def inspected(name: str, port: int, container_port: int, environment: dict[str, str], **state: Any) -> dict[str, Any]:
    """The parts of `docker inspect` of Docker 20.10.24 that are used (tests/payloads/docker-20.10.24)."""
    bindings = {f"{container_port}/tcp": [{"HostIp": "", "HostPort": str(port)}]}
    return {
        "Id": "f" * 64,
        "Name": f"/{name}",
        "State": {
            "Status": "running",
            "Running": True,
            "Paused": False,
            "Restarting": False,
            "Pid": 4711,
            "StartedAt": "2016-06-03T09:12:50.123456789Z",
            **state,
        },
        "Config": {"Image": "lab/registry-web:0.1", "Env": [f"{key}={value}" for key, value in environment.items()]},
        "HostConfig": {"PortBindings": bindings},
        "NetworkSettings": {"Ports": bindings},
    }
