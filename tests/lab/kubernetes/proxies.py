"""Load balancers and name servers on the nodes of the test's Kubernetes. All are Traefik and CoreDNS from conda-forge.

The lab has no marathon-lb, Mesos-DNS or virtual addresses. `OldNetwork` stands in for them, from Marathon's answers and
without any code of the export. It follows marathon-lb's `marathon_lb.py` and Mesos-DNS' `docs/docs/naming.md`.
"""

import json
import shutil
from dataclasses import dataclass
from typing import Any

from tests.lab.kubernetes.cluster import Cluster
from tests.support.programs import conda_forge

Json = dict[str, Any]

HOSTS = ("shop.test", "plain.test")
BALANCERS = {"external": "worker2", "internal": "worker3"}
ENTRANCE = "worker1"

_DIRECTORY = "/run/proxies"
_TRAEFIK = "traefik --global.checknewversion=false --global.sendanonymoususage=false"
_WEB = "--entrypoints.web.address=:80 --entrypoints.websecure.address=:443 --entrypoints.websecure.http.tls=true"
_TRAEFIK_KINDS = (
    *("IngressRoute", "IngressRouteTCP", "IngressRouteUDP", "Middleware", "MiddlewareTCP", "ServersTransport"),
    *("ServersTransportTCP", "TLSOption", "TLSStore", "TraefikService"),
)
_COREFILE = """\
. {{
    {rules}
    kubernetes cluster.local {{
        kubeconfig /etc/kubernetes/kubeconfig lab
    }}
}}
"""


def write(cluster: Cluster, node: str, name: str, text: str) -> None:
    """Replace a file in the directory of the proxies."""
    path = f"{_DIRECTORY}/{name}"
    cluster.on_node(node, f"mkdir -p {_DIRECTORY} && cat >{path}.new <<'END'\n{text}\nEND\nmv {path}.new {path}")


def start(cluster: Cluster, node: str, unit: str, command: str) -> None:
    """Run a program on a node, instead of the earlier one in its unit."""
    options = f"--working-directory {_DIRECTORY} --setenv KUBECONFIG=/etc/kubernetes/kubeconfig"
    run = f"systemd-run --quiet --collect --unit proxy-{unit} {options} {command}"
    cluster.on_node(node, f"systemctl kill -s KILL proxy-{unit}; systemctl stop proxy-{unit}; {run}")


def install(cluster: Cluster) -> tuple[str, str]:
    """Give the nodes Traefik, and a certificate for the hosts. Return the certificate and its key."""
    if not (cluster.programs / "traefik").exists():  # the nodes mount this directory
        shutil.copy(conda_forge.programs("traefik", "traefik") / "traefik", cluster.programs / "traefik.new")
        (cluster.programs / "traefik.new").rename(cluster.programs / "traefik")
    names = ",".join(f"DNS:{host}" for host in HOSTS)
    request = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=shop -addext subjectAltName={names}"
    pair = cluster.on_node(ENTRANCE, f"{request} -keyout /run/site.key 2>/dev/null; cat /run/site.key")
    certificate, end, key = pair.partition("-----END CERTIFICATE-----\n")
    for node in cluster.workers:
        write(cluster, node, "site.crt", certificate + end)
        write(cluster, node, "site.key", key)
    return certificate + end, key


def remove(cluster: Cluster) -> None:
    """Stop all proxies, and give the cluster's CoreDNS its own file again."""
    for node in cluster.workers:
        cluster.on_node(node, f"systemctl stop 'proxy-*'; rm -rf {_DIRECTORY}")
    restore = "[ ! -e Corefile.own ] || mv Corefile.own Corefile"
    cluster.on_node(cluster.tainted, f"cd /etc/kubernetes; {restore}; systemctl restart k8s-coredns")


def give_to_coredns(cluster: Cluster, rules: str) -> None:
    """Restart the cluster's CoreDNS with one block, as kubeadm configures it, and with the rules in that."""
    replace = f"cp -n Corefile Corefile.own; cat >Corefile <<'END'\n{_COREFILE.format(rules=rules)}END\n"
    cluster.on_node(cluster.tainted, f"cd /etc/kubernetes; {replace}systemctl restart k8s-coredns")


def start_ingress_controller(cluster: Cluster) -> None:
    """Traefik waits for all its kinds. They are defined without a schema: Traefik itself reads the objects."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    items = [
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{kind.lower()}s.traefik.io"},
            "spec": {
                "group": "traefik.io",
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": f"{kind.lower()}s"},
                "versions": [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}],
            },
        }
        for kind in _TRAEFIK_KINDS
    ]
    cluster.kubectl("apply", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    cluster.kubectl("wait", "--for=condition=Established", "--timeout=5m", "crd", "--all")
    start(cluster, ENTRANCE, "entrance", f"{_TRAEFIK} {_WEB} --providers.kubernetesingress --providers.kubernetescrd")


def start_gateway_controller(cluster: Cluster, definitions: str) -> None:
    """Replace the ingress controller by one that reads only the Gateway API, whose `definitions` are a directory."""
    cluster.kubectl("apply", "--server-side", "-f", definitions)
    cluster.kubectl("wait", "--for=condition=Established", "--timeout=5m", "crd", "--all")
    item = {"apiVersion": "gateway.networking.k8s.io/v1", "kind": "GatewayClass", "metadata": {"name": "traefik"}}
    spec = {"controllerName": "traefik.io/gateway-controller"}
    cluster.kubectl("apply", "-f", "-", input=json.dumps({**item, "spec": spec}))
    start(cluster, ENTRANCE, "entrance", f"{_TRAEFIK} {_WEB} --providers.kubernetesgateway")


@dataclass
class OldNetwork:
    """A load balancer for each group, and a name server. The internal balancer also has the virtual addresses."""

    cluster: Cluster

    @property
    def name_server(self) -> str:
        return self.address("internal")

    def address(self, group: str) -> str:
        return self.cluster.nodes[BALANCERS[group]].address

    def follow(self, apps: list[Json]) -> None:
        """Lead to the present tasks of the apps."""
        names = []
        for app in apps:
            task = "-".join(reversed(app["id"][1:].split("/")))
            hosts = f"{task}.marathon.mesos {task}.marathon.agentip.dcos.thisdcos.directory"
            names += [f"{one['host']} {hosts}" for one in app["tasks"]]
            for name, _ in (address for port in _ports(app) for address in _virtual(port)):
                names.append(f"{self.address('internal')} {name}.marathon.l4lb.thisdcos.directory")
        write(self.cluster, BALANCERS["internal"], "Corefile", ". {\nhosts {\n" + "\n".join(names) + "\n}\n}")
        start(self.cluster, BALANCERS["internal"], "names", "coredns -conf Corefile")
        for group, node in BALANCERS.items():
            ports, sites = _offers(apps, group)
            write(self.cluster, node, "routes.yml", json.dumps(_routes(ports, sites)))
            listening = " ".join(f"--entrypoints.p{number}.address=:{number}" for number in ports)
            command = f"{_TRAEFIK} {listening} {_WEB if sites else ''} --providers.file.filename=routes.yml"
            start(self.cluster, node, "balancer", command)


def _ports(app: Json) -> list[Json]:
    return app["container"]["docker"]["portMappings"]


def _virtual(port: Json) -> list[list[str]]:
    return [address[1:].split(":") for address in (port.get("labels") or {}).values()]


def _offers(apps: list[Json], group: str) -> tuple[dict[int, list[str]], dict[str, tuple[list[str], bool]]]:
    """Return the tasks behind each port; and those behind each virtual host, with whether it redirects."""
    ports, sites = {}, {}
    for app in apps:
        for index, port in enumerate(_ports(app)):
            tasks = [f"{task['host']}:{task['ports'][index]}" for task in app["tasks"]]
            labels = {name.removeprefix(f"HAPROXY_{index}_"): value for name, value in app["labels"].items()}
            if group == "internal":
                ports |= {int(number): tasks for _, number in _virtual(port)}
            if labels.get("GROUP") != group:
                continue
            if "REDIRECT_TO_HTTPS" not in labels:
                ports[port["servicePort"]] = tasks
            if "VHOST" in labels:
                sites[labels["VHOST"]] = tasks, "REDIRECT_TO_HTTPS" in labels
    return ports, sites


def _routes(ports: dict[int, list[str]], sites: dict[str, tuple[list[str], bool]]) -> Json:
    tcp: Json = {"routers": {}, "services": {}}
    for number, tasks in ports.items():
        tcp["routers"][f"p{number}"] = {"entryPoints": [f"p{number}"], "rule": "HostSNI(`*`)", "service": f"p{number}"}
        tcp["services"][f"p{number}"] = {"loadBalancer": {"servers": [{"address": task} for task in tasks]}}
    redirect = {"redirectScheme": {"scheme": "https", "permanent": True}}
    http: Json = {"routers": {}, "services": {}, "middlewares": {"https": redirect}}
    for host, (tasks, redirects) in sites.items():
        name = host.replace(".", "-")
        router = {"entryPoints": ["web", "websecure"], "rule": f"Host(`{host}`)", "service": name}
        http["routers"][name] = router | ({"middlewares": ["https"]} if redirects else {})
        http["services"][name] = {"loadBalancer": {"servers": [{"url": f"http://{task}"} for task in tasks]}}
    tls = {"certificates": [{"certFile": "site.crt", "keyFile": "site.key"}]}
    return {"tcp": tcp, "tls": tls} | ({"http": http} if sites else {})
