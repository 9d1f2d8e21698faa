"""A whole cluster in memory, which answers the questions of `adopt`."""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from kazoo.exceptions import NoNodeError

from runbook.errors import EndpointUnreachable, NotReady
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.files import FileDigest
from runbook.hosts.facts.system import SystemName, Uname
from runbook.operations.adopt import Access, Adoption, adopt, adoption, listing, reports
from runbook.operations.adopt.reports import DaemonAnswer
from runbook.services.marathon import questions as marathon_questions
from runbook.services.mesos.model import ClusterState, FrameworkRecord, SlaveRecord
from runbook.site import Site
from tests.support.models.adopted_hosts import apps, model_of
from tests.support.models.host import ModelHost, on_models

MEMBER = "zookeeper, mesos_master, mesos_slave, marathon, docker"
SITE = Site.parse(
    f"""
name: test
hosts:
  - {{name: node1, address: 198.51.100.11, roles: [{MEMBER}]}}
  - {{name: node2, address: 198.51.100.12, roles: [{MEMBER}]}}
  - {{name: node3, address: 198.51.100.13, roles: [{MEMBER}, registry]}}
mesos: {{zk_path: /shop/mesos, master: {{port: 5050}}, slave: {{work_dir: /data/slave, ports: "[8700-8800]"}}}}
marathon: {{http_port: 8280, zk_path: /shop/marathon}}
mysql: {{host: node2}}
open_ports: 5050-9100
images:
  mysql: {{tag: "mysql:5.7.13", file: mysql.tar, sha256: "{"0" * 64}"}}
  registry: {{tag: "registry:2.3.0", file: registry.tar, sha256: "{"0" * 64}"}}
""",
    Path("/srv/test.yml"),
)
IPS = [host.address for host in SITE.hosts]
FLAGS: Mapping[str, Mapping[str, str]] = {
    "zookeeper": {"clientPort": "2181"},
    "mesos_master": {"port": "5050", "work_dir": "/var/lib/mesos", "zk": SITE.mesos_zk},
    "mesos_slave": {
        "port": "5051",
        "work_dir": "/data/slave",
        "containerizers": "docker,mesos",
        "executor_registration_timeout": "5mins",
        "resources": "ports:[8700-8800]",
        "master": SITE.mesos_zk,
        "gc_delay": "2days",
    },
    "marathon": {"http_port": "8280", "master": SITE.mesos_zk, "zk": SITE.marathon_zk},
}
VERSIONS = {"zookeeper": "3.4.6", "mesos_master": "0.28.0", "mesos_slave": "0.28.0", "marathon": "1.1.1"}


def znodes() -> dict[str, bytes]:
    nodes = {}
    for number, ip in enumerate(IPS):
        nodes[f"/shop/mesos/json.info_{number:010}"] = json.dumps({"ip": ip, "port": 5050, "hostname": ip}).encode()
        nodes[f"/shop/marathon/leader/member_{number:010}"] = f"{ip}:8280".encode()
    return nodes


@dataclass
class Cluster:
    """`silent`: the roles whose daemons this machine cannot ask. `skipped`: what `adopt` did not compare."""

    hosts: dict[str, ModelHost | Unknown]
    silent: set[str] = field(default_factory=set)
    znodes: dict[str, bytes] = field(default_factory=znodes)
    frameworks: list[FrameworkRecord] = field(default_factory=list)
    apps: list[dict[str, Any]] = field(default_factory=lambda: apps(SITE))
    skipped: dict[str, list[str]] = field(default_factory=dict)

    def __getitem__(self, name: str) -> ModelHost:
        host = self.hosts[name]
        assert isinstance(host, ModelHost)
        return host

    def adopt(self, address: str = IPS[0], name: str = "test.yml") -> Adoption:
        for host, model in self.hosts.items():
            if isinstance(model, ModelHost):
                model.given.setdefault(Uname, SystemName(host))
        result = adopt([address], Access(), Path("/srv", name))
        (text,) = result.files.values()
        assert Site.parse(text, Path("/srv", name)).to_json() == result.site.to_json()
        assert [finding for finding in result.findings if "artifact" in str(finding) or name in str(finding)] == []
        return result

    def require(self, role: str) -> None:
        if role in self.silent:
            raise EndpointUnreachable(f"{role} refused the connection", "open the firewall")

    def ask(self, site: Site, role: str, address: str, port: int) -> DaemonAnswer:
        self.require(role)
        if address not in IPS or str(port) not in FLAGS[role].values():
            raise EndpointUnreachable(f"nothing listens at {address}:{port}", "correct the port")
        return DaemonAnswer(VERSIONS[role], FLAGS[role])

    @contextmanager
    def session(self, site: Site) -> Iterator[Any]:
        if "zookeeper" in self.silent:
            raise NotReady("ZooKeeper opened no session", "start it")
        yield SimpleNamespace(get_children=self.children, get=lambda path: (self.znodes.get(path, b""), None))

    def children(self, path: str) -> list[str]:
        prefix = f"{path.rstrip('/')}/"
        names = {node.removeprefix(prefix).partition("/")[0] for node in self.znodes if node.startswith(prefix)}
        if not names:
            raise NoNodeError
        return sorted(names)

    def state(self) -> ClusterState:
        self.require("mesos_master")
        slaves = [SlaveRecord(ip, ip, f"slave(1)@{ip}:5051") for ip in IPS]
        return ClusterState(f"master@{IPS[0]}:5050", slaves, self.frameworks)

    def marathon(self, *_: object, **__: object) -> Any:
        self.require("marathon")
        running = self.apps
        info = {"leader": f"{IPS[1]}:8280", "zookeeper_config": {"zk": SITE.marathon_zk}}
        database = running[-1] | {"tasks": [{"host": IPS[1]}]}
        return nullcontext(SimpleNamespace(apps=lambda: running, app=lambda _: database, pods=list, info=lambda: info))

    def differences(self, site: Site, hosts: object, skipped: Mapping[str, list[str]]) -> tuple[()]:
        self.skipped = {role: names for role, names in skipped.items() if names}
        return ()


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster({host.name: model_of(SITE, host) for host in SITE.hosts})
    cluster.frameworks.append(FrameworkRecord("1", "marathon", True, webui_url=f"http://{IPS[1]}:8280"))
    for host in SITE.hosts:
        cluster[host.name].given[FileDigest] = None  # no host has kept the RPM file
    names = {host.address.replace(".", "-"): host.name for host in SITE.hosts}
    on_models(monkeypatch, lambda name: cluster.hosts[names.get(name, name)])
    monkeypatch.setattr(reports, "_ask_daemon", cluster.ask)
    monkeypatch.setattr(listing, "Masters", lambda _: nullcontext(SimpleNamespace(cluster=cluster.state)))
    for module in (listing, marathon_questions):
        monkeypatch.setattr(module, "session_of", cluster.session)
    for module in (listing, reports):
        monkeypatch.setattr(module, "Marathon", cluster.marathon)
    monkeypatch.setattr(adoption, "differences", cluster.differences)
    monkeypatch.setattr(adoption, "left_behind", lambda *_: ())
    return cluster
