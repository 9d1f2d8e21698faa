"""A real kube-apiserver with its etcd, from conda-forge. Both listen on 127.0.0.1 alone; there is no kubelet."""

import json
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from rehearsal.waiting import until
from runbook.errors import ServiceError
from runbook.services.common.http.client import Answer, Endpoint, Timeouts
from tests.support.programs import conda_forge

_TOKEN = "token-of-the-test"
_HEADERS = {"Authorization": f"Bearer {_TOKEN}"}
_PLURALS = {"Ingress": "ingresses"}


def programs() -> Path:
    """Return the directory with kube-apiserver, etcd and kubectl."""
    return conda_forge.programs("kubernetes", "kubernetes-server", "kubernetes-client", "etcd")


def dry_run(server: Endpoint, item: dict[str, Any]) -> Answer:
    """Let the server validate an object, and store nothing."""
    group = "/api/v1" if item["apiVersion"] == "v1" else f"/apis/{item['apiVersion']}"
    plural = _PLURALS.get(item["kind"], f"{item['kind'].lower()}s")
    path = f"{group}/namespaces/{item['metadata'].get('namespace', 'default')}/{plural}"
    query = {"dryRun": "All", "fieldValidation": "Strict"}
    return server.request("POST", path, params=query, body=item, headers=_HEADERS, expect=range(200, 600))


def write_kubeconfig(server: Endpoint, home: Path) -> None:
    """Make the server the current context of a kubectl that runs with this HOME."""
    config = {
        "clusters": [{"name": "test", "cluster": {"server": server.url, "insecure-skip-tls-verify": True}}],
        "users": [{"name": "test", "user": {"token": _TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    (home / ".kube").mkdir()
    (home / ".kube" / "config").write_text(json.dumps(config))


@contextmanager
def api_server(directory: Path) -> Iterator[Endpoint]:
    """Run the server until the block ends."""
    key = ec.generate_private_key(ec.SECP256R1())
    pem = serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    (directory / "accounts.key").write_bytes(key.private_bytes(*pem))
    (directory / "tokens.csv").write_text(f"{_TOKEN},test,test,system:masters\n")
    for attempt in range(5):  # another process may take a port first, and a starved server ends by itself
        with ExitStack() as stack:
            if server := _start(directory, attempt, stack):
                yield server
                return
    raise AssertionError("\n".join(path.read_text()[-3000:] for path in sorted(directory.glob("*.log"))))


def _start(directory: Path, attempt: int, stack: ExitStack) -> Endpoint | None:
    """Start both programs, and return a client when the server is ready; None if one of them has ended."""
    with ExitStack() as sockets:
        ports = [sockets.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(3)]
    client, peer = (f"http://127.0.0.1:{port}" for port in ports[:2])
    etcd = [
        *(f"--data-dir=etcd-{attempt}", "--unsafe-no-fsync", f"--initial-cluster=default={peer}"),
        *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
        *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
    ]
    apiserver = [
        *("--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", f"--secure-port={ports[2]}"),
        *(f"--etcd-servers={client}", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=192.0.2.0/24"),
        *("--cert-dir=certificates", "--token-auth-file=tokens.csv", "--service-account-issuer=https://127.0.0.1"),
        *("--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"),
        *("--allow-privileged", "--enable-priority-and-fairness=false", "--request-timeout=5m"),
    ]
    processes = []
    for name, options in {"etcd": etcd, "kube-apiserver": apiserver}.items():
        with (directory / f"{name}.log").open("w") as log:
            process = subprocess.Popen([programs() / name, *options], cwd=directory, env={}, stdout=log, stderr=log)
        stack.callback(process.wait, 120)
        stack.callback(process.kill)
        processes.append(process)
    timeouts = Timeouts(60, 240, 240)
    server = stack.enter_context(Endpoint(f"https://127.0.0.1:{ports[2]}", verify=False, timeouts=timeouts))

    def has_ended() -> bool:
        return any(process.poll() is not None for process in processes)

    until(lambda: has_ended() or _is_ready(server), seconds=400, pause=0.5)
    return None if has_ended() else server


def _is_ready(server: Endpoint) -> bool:
    """The namespaces and the range of Services' addresses are created after the start."""
    paths = ("/readyz", "/api/v1/namespaces/kube-public", "/api/v1/namespaces/default/services/kubernetes")
    try:
        return all(server.get(path, headers=_HEADERS) for path in paths)
    except ServiceError:
        return False
