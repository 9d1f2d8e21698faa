"""A control plane and three workers, as containers beside the lab's nodes.

Kubernetes, etcd and CoreDNS come from conda-forge; containerd and the CNI plugins from Debian. No image can be pulled.
With RUNBOOK_KUBERNETES_KEEP=1 the cluster stays up, and the next run uses it. Run once without the variable before
`runbook lab down`, which cannot remove a network that is in use.
"""

import gzip
import json
import os
import subprocess
import tempfile
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from docker.models.containers import Container
from docker.types import Mount

from rehearsal import Lab, Node, image, network, nodes
from rehearsal.archive import Entry, digest, pack, tree
from rehearsal.waiting import concurrently, turn, until
from runbook.site import Site
from tests.support.programs import conda_forge

_PACKAGES = ("kubernetes-server=1.34", "kubernetes-node=1.34", "kubernetes-client=1.34", "etcd", "coredns")
_LABEL = "runbook.lab.kubernetes"
_FIRST_ADDRESS = 7  # the lab's nodes begin at 11
_VOLUMES_PER_WORKER = 8
_TIMEOUT = 600
_PAUSE = b'ARG BASE\nFROM ${BASE}\nENTRYPOINT ["sleep", "2147483647"]\n'


@dataclass
class Cluster:
    """A running cluster. `programs` is the directory with kubectl. All nodes have the lab's image `userland`."""

    lab: Lab
    programs: Path
    kubeconfig: Path
    nodes: dict[str, Node]

    tainted = "control"
    workers = ("worker1", "worker2", "worker3")

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which a shell finds kubectl and the cluster."""
        path = f"{self.programs}:{os.environ['PATH']}"
        return {"PATH": path, "KUBECONFIG": str(self.kubeconfig), "HOME": str(self.kubeconfig.parent)}

    def kubectl(self, *args: str, input: str | None = None, check: bool = True) -> str:
        """Run kubectl, and return its standard output. With `check`, its failure fails the test."""
        result = subprocess.run(
            ["kubectl", *args], input=input or "", env=self.environment, capture_output=True, text=True, timeout=900
        )
        assert not check or result.returncode == 0, f"kubectl {args}\n{result.stdout}{result.stderr}"
        return result.stdout

    def on_node(self, name: str, script: str) -> str:
        """Run a script on a node as root, and return its output. If the script fails, so does the test."""
        output = self.lab.exec(self.nodes[name], script)
        assert output.status == 0, f"{name}: {script}\n{output.stdout}{output.stderr}"
        return output.stdout.strip()

    def load_image(self, archive: Path) -> None:
        """Give all nodes the images in an archive of `docker save`, which may be compressed with gzip."""
        content, file = archive.read_bytes(), uuid.uuid4().hex
        if content.startswith(b"\x1f\x8b"):
            content = gzip.decompress(content)
        packed = pack({file: Entry(content, 0o600)})
        for node in self.nodes.values():
            self.lab.engine.client.api.put_archive(node.container, "/root", packed)
            self.on_node(node.name, f"ctr --connect-timeout 5m -n k8s.io images import /root/{file} && rm /root/{file}")


@contextmanager
def running_cluster(lab: Lab) -> Iterator[Cluster]:
    """Run the cluster until the block ends. Skips the test if conda-forge is not available."""
    programs = conda_forge.programs("kubernetes-cluster", *_PACKAGES)
    bridge, subnet = network.ensure(lab.engine, lab.directory)
    members = {
        name: Node(name, str(subnet[number]), f"runbook-lab-{lab.directory.id}-kubernetes-{name}")
        for number, name in enumerate((Cluster.tainted, *Cluster.workers), _FIRST_ADDRESS)
    }
    keep = os.environ.get("RUNBOOK_KUBERNETES_KEEP") == "1"
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(lab, programs, Path(directory, "kubeconfig"), members)
        try:
            with turn(f"kubernetes-{lab.directory.id}", seconds=2 * _TIMEOUT):
                if not (keep and _is_started(cluster)):
                    _remove(lab)
                    _start(cluster, str(bridge.name))
                _connect(cluster)
                _provide_volumes(cluster)
            yield cluster
        finally:
            if not keep:
                _remove(lab)


def _containers(lab: Lab) -> list[Container]:
    return lab.engine.client.containers.list(all=True, filters={"label": f"{_LABEL}={lab.directory.id}"})


def _remove(lab: Lab) -> None:
    for container in _containers(lab):
        container.remove(force=True, v=True)


def _is_started(cluster: Cluster) -> bool:
    if [container.status for container in _containers(cluster.lab)] != ["running"] * len(cluster.nodes):
        return False
    return cluster.lab.exec(cluster.nodes[cluster.tainted], "test -e /run/started").status == 0


def _start(cluster: Cluster, bridge: str) -> None:
    lab, base = cluster.lab, image.current_tag()
    context = pack(tree(Path(__file__).parent / "node"))
    tag = f"runbook-lab/kubernetes:{digest([context, base.encode()])}"
    _build(lab, tag, context, base)
    addresses = " ".join(node.address for node in cluster.nodes.values())

    def boot(node: Node) -> None:
        _create(cluster, node, tag, bridge).start()
        state = "systemctl is-system-running --wait | grep -qE 'running|degraded'"
        until(lambda: lab.exec(node, state).status == 0, seconds=_TIMEOUT, pause=0.5)
        cluster.on_node(node.name, f"start-kubernetes {addresses}")
        until(lambda: lab.exec(node, "ctr version").status == 0, seconds=_TIMEOUT, pause=0.5)

    concurrently(boot, list(cluster.nodes.values()))
    userland, pause = Site.load(lab.site_file).image("userland"), cluster.kubeconfig.with_name("pause.tar")
    lab.engine.client.images.load(userland.file.read_bytes())
    _build(lab, "lab/pause:1", pack({"Dockerfile": Entry(_PAUSE, 0o644)}), userland.tag)
    pause.write_bytes(b"".join(lab.engine.client.api.get_image("lab/pause:1")))
    cluster.load_image(pause)
    cluster.load_image(userland.file)
    cluster.on_node(cluster.tainted, "touch /run/started")


def _build(lab: Lab, tag: str, context: bytes, base: str) -> None:
    image.build(lab.engine, tag, context, {"BASE": base}, tag, lambda stage: None, {image.LABEL: "kubernetes"})


def _create(cluster: Cluster, node: Node, tag: str, bridge: str) -> Container:
    """Create a container with the same rights as a node of the lab."""
    lab, api = cluster.lab, cluster.lab.engine.client.api
    config = api.create_host_config(
        cap_add=nodes.capabilities(Path("/proc/self/status").read_text()),
        security_opt=["seccomp=unconfined", "apparmor=unconfined"],
        cgroupns="private",
        tmpfs={"/run": "exec", "/tmp": "exec"},
        mounts=[
            Mount("/var/lib/containerd", None),  # overlay filesystems cannot be nested
            Mount("/var/lib/kubelet", None),
            Mount("/usr/local/bin", str(cluster.programs), type="bind", read_only=True),
        ],
        network_mode=bridge,
        extra_hosts={other.name: other.address for other in (*cluster.nodes.values(), *lab.nodes)},
    )
    api.create_container(
        tag,
        name=node.container,
        hostname=node.name,
        labels={_LABEL: lab.directory.id},
        host_config={**config, "MaskedPaths": [], "ReadonlyPaths": []},
        networking_config={"EndpointsConfig": {bridge: api.create_endpoint_config(ipv4_address=node.address)}},
    )
    return lab.engine.client.containers.get(node.container)


def _connect(cluster: Cluster) -> None:
    """Write the kubeconfig, and wait until all nodes take pods."""
    config = cluster.on_node(cluster.tainted, "kubectl --kubeconfig /etc/kubernetes/kubeconfig config view --flatten")
    cluster.kubeconfig.write_text(config.replace("//control:", f"//{cluster.nodes[cluster.tainted].address}:"))

    def are_ready() -> bool:
        columns = "custom-columns=NAME:metadata.name,TAINTS:spec.taints[*].key"
        table = cluster.kubectl("get", "nodes", "--no-headers", "-o", columns, check=False)
        return len(table.splitlines()) == len(cluster.nodes) and "node.kubernetes.io/" not in table

    try:
        until(are_ready, seconds=_TIMEOUT, pause=2)
    except TimeoutError as error:
        error.add_note(cluster.on_node(cluster.tainted, "journalctl -n 60 -u 'k8s-*'"))
        raise


def _provide_volumes(cluster: Cluster) -> None:
    """Create the default storage class, and unused local volumes for it. Like a new disk, each has `lost+found`."""
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    items = [
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "local", "annotations": default},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        }
    ]
    available = cluster.kubectl("get", "pv", "-o", 'jsonpath={.items[?(@.status.phase=="Available")].metadata.name}')
    for worker in cluster.workers:
        here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [worker]}
        for _ in range(_VOLUMES_PER_WORKER - available.count(worker)):
            name = f"{worker}-{uuid.uuid4().hex[:8]}"
            cluster.on_node(worker, f"mkdir -p /srv/volumes/{name}/lost+found")
            spec = {
                "storageClassName": "local",
                "capacity": {"storage": "10Gi"},
                "accessModes": ["ReadWriteOnce"],
                "local": {"path": f"/srv/volumes/{name}"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
            }
            items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec})
    cluster.kubectl("apply", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
