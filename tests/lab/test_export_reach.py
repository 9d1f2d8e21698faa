"""The same clients reach the same ports under Marathon, on Kubernetes, and between the steps of a move.

Kubernetes, CoreDNS, Traefik and Docker are real. Marathon and Mesos are doubles, and `kubernetes/proxies.py` stands in
for marathon-lb, Mesos-DNS and virtual addresses. The doubles have no overlay network: its apps run only on Kubernetes.
RUNBOOK_CONTRACT_GATEWAY_API names the directory `config/crd/standard` of the Gateway API, and adds a stage with it.
"""

import json
import os
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml

from rehearsal import Lab
from rehearsal.waiting import until
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from tests.lab.kubernetes import proxies
from tests.lab.kubernetes.cluster import Cluster, running_cluster
from tests.lab.kubernetes.proxies import OldNetwork
from tests.support import guide
from tests.support.lab.chapters import changed, is_settled
from tests.support.lab.export_shell import Workstation
from tests.support.programs import conda_forge

pytestmark = pytest.mark.long(part="export")

Json = dict[str, Any]
Table = dict[tuple[str, str], str]

SECTION = guide.section("export-the-apps", "Move one app at a time")
DECIDE, DECIDE_MOVE = map(yaml.safe_load, re.findall(r"(?s)```yaml\n(.*?)```", SECTION))
SAVE, PREPARE, MOVE, EXPOSE, FORWARD, RESTORE, MOVE_BACK = re.findall(r"(?s)```sh\n(.*?)```", SECTION)
(FORWARDER,) = re.findall(r"`cmd: (.*?)`", SECTION)
GATEWAY_API = os.environ.get("RUNBOOK_CONTRACT_GATEWAY_API")

NAMES = ("web", "api", "db")
API = "api.marathon.l4lb.thisdcos.directory"
DB_PORT = 8950
DEADLINE = 180

EXPECTED: Table = {
    ("web", f"{API}:80"): "api main",
    ("web", f"{API}:81"): "",
    ("web", f"db-shop.marathon.agentip.dcos.thisdcos.directory:{DB_PORT}"): "db main",
    ("api", f"db-shop.marathon.mesos:{DB_PORT}"): "db main",
    ("api", f"db-shop.marathon.mesos:{DB_PORT + 49}"): "",
    ("api", "nothing.marathon.mesos:80"): "",
    ("outside", "http://shop.test/"): "301 https://shop.test/",
    ("outside", "https://shop.test/"): "web shop",
    ("outside", "http://plain.test/"): "web plain",
    ("outside", "https://plain.test/"): "web plain",
    ("outside", "http://other.test/"): "",
    ("outside", "all other ports"): "web feed, web plain",
}
"""Who calls which address, and which port of which app answers."""

STAGES = {
    "all on Marathon": (),
    "api has moved": ("api",),
    "api is back": (),
    "web has moved": ("web",),
    "all have moved": NAMES,
    **({"behind a gateway": NAMES} if GATEWAY_API else {}),
}
"""The apps that must answer from Kubernetes."""


def serving(name: str, image: str, ports: dict[str, Json], **fields: Any) -> Json:
    """Return an app that answers on each port with its name, that of the port, and its platform."""
    script = 'side=marathon; [ -z "$KUBERNETES_SERVICE_HOST" ] || side=kubernetes; '
    for role, port in ports.items():
        script += f"mkdir -p /{role}; echo {name} {role} on $side > /{role}/index.html; "
        script += f"httpd -p {port['containerPort']} -h /{role}; "
    docker = {"image": image, "network": "BRIDGE", "portMappings": list(ports.values())}
    app = {"id": f"/shop/{name}", "cmd": f"{script}trap exit TERM; sleep 86400 & wait", "cpus": 0.01, "mem": 32}
    return {**app, "container": {"type": "DOCKER", "docker": docker}, **fields}


def definitions(image: str, slave: str) -> list[Json]:
    database = {"main": {"containerPort": 5432, "hostPort": DB_PORT}}
    api = {"main": {"containerPort": 8000, "labels": {"VIP_0": "/api:80"}}}
    web = {role: {"containerPort": 8000 + index} for index, role in enumerate(("shop", "plain", "feed", "debugger"))}
    labels = {f"HAPROXY_{index}_GROUP": "external" for index in range(3)}
    labels |= {"HAPROXY_0_VHOST": "shop.test", "HAPROXY_0_REDIRECT_TO_HTTPS": "true", "HAPROXY_1_VHOST": "plain.test"}
    uses_database = {"DB": f"db-shop.marathon.mesos:{DB_PORT}"}
    return [
        serving("db", image, database, constraints=[["hostname", "CLUSTER", slave]]),
        serving("api", image, api, instances=2, labels={"HAPROXY_0_GROUP": "internal"}, env=uses_database),
        serving("web", image, web, labels=labels, env={"API": f"http://{API}:80/"}),
    ]


@dataclass
class Move:
    """After `run`, `answers[stage]` has the table of that stage, with the platform in each answer."""

    lab: Lab
    cluster: Cluster
    marathon: Marathon
    shell: Workstation
    image: str
    site_file: Path
    answers: dict[str, Table] = field(default_factory=dict)
    statuses: dict[str, dict[str, str]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.old = OldNetwork(self.cluster)
        self.slave = self.lab.nodes[-1].address

    def run(self) -> None:
        """Follow the guide for one app; then move the first client, and then all."""
        certificate, key = proxies.install(self.cluster)
        proxies.start_ingress_controller(self.cluster)
        self._on_node(f"cat >/run/site.crt <<'END'\n{certificate}END\n")
        for app in definitions(self.image, self.slave):
            follow(self.marathon, self.marathon.put(app))
        self._follow_marathon()
        self.shell.environment["VERSION"] = self.marathon.app("/shop/api")["version"]
        self.shell.run(SAVE)
        self._carry_out(PREPARE, {})
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": DECIDE["tls"]}}
        secret |= {"type": "kubernetes.io/tls", "stringData": {"tls.crt": certificate, "tls.key": key}}
        self.kubectl("apply", "-f", "-", input=json.dumps(secret))
        self._observe("all on Marathon")

        self._carry_out(MOVE, DECIDE_MOVE["apps"])
        port = self.shell.run(EXPOSE).splitlines()[-1]
        command = FORWARDER.replace("NODE", self.cluster.nodes["worker1"].address).replace("PORT", port)
        forwarder = {**definitions(self.image, self.slave)[1], "cmd": command}
        self.site_file = changed(self.site_file, self.shell.directory, apps={"shop/api": forwarder})
        self._change_marathon(FORWARD)
        self._observe("api has moved")
        self._change_marathon(RESTORE)
        self._carry_out(MOVE_BACK, {"/shop/api": {"stays": True}})
        self._observe("api is back")

        moved = {"/shop/web": {"stays": False, "service_type": "NodePort"}}
        self._carry_out(PREPARE, moved)
        self._observe("web has moved")
        moved |= {**DECIDE_MOVE["apps"], "/shop/db": {"stays": False, "update": "stop-first"}}
        self._carry_out(PREPARE, moved)
        self.remove_from_marathon()
        self._observe("all have moved")
        if GATEWAY_API:
            proxies.start_gateway_controller(self.cluster, GATEWAY_API)
            self._carry_out(PREPARE, moved, ingress_controller=None, gateway_class="traefik")
            self._observe("behind a gateway")

    def kubectl(self, *words: str, **options: Any) -> str:
        return self.cluster.kubectl("-n", DECIDE["namespace"], *words, **options)

    def remove_from_marathon(self) -> None:
        ids = [f"/shop/{name}" for name in NAMES if self.marathon.find(f"/shop/{name}")]
        for change in [self.marathon.delete(id, force=True) for id in ids]:
            follow(self.marathon, change)

    def give_rules(self) -> None:
        proxies.give_to_coredns(self.cluster, (self.shell.directory / "export/old-names.conf").read_text())

    def _carry_out(self, commands: str, apps: Json, **more: Any) -> None:
        balancers = {group: self.old.address(group) for group in DECIDE["balancers"]}
        decisions = {**DECIDE, "balancers": balancers, "nodes": {self.slave: "worker1"}, "apps": apps, **more}
        (self.shell.directory / "export/decisions.yml").write_text(json.dumps(decisions))
        print(self.shell.run(commands))
        self.give_rules()

    def _change_marathon(self, commands: str) -> None:
        print(self.shell.run(f"{commands.strip().replace('parameters/mine.yml', str(self.site_file))} --yes"))
        self._follow_marathon()

    def _follow_marathon(self) -> None:
        ids = [f"/shop/{name}" for name in NAMES]
        self.old.follow([{**self.marathon.app(id), "tasks": self.marathon.tasks(id)} for id in ids])

    def _observe(self, stage: str) -> None:
        """Keep the first table that is right, or else the last: changes take a moment to reach every proxy."""
        moved = STAGES[stage]
        report = json.loads((self.shell.directory / "export/report.json").read_text())
        self.statuses[stage] = {app["id"]: app["status"] for app in report["apps"]}
        for name in moved:
            self.kubectl("rollout", "status", "deployment", f"shop-{name}", f"--timeout={DEADLINE}s")

        def is_right() -> bool:
            with ThreadPoolExecutor(4) as pool:
                answers = pool.map(lambda row: self._ask(*row, moved), EXPECTED)
            self.answers[stage] = dict(zip(EXPECTED, answers, strict=True))
            return self.answers[stage] == expected(moved)

        with suppress(TimeoutError):  # the test of the stage shows the difference
            until(is_right, seconds=DEADLINE / 3, pause=1)

    def _ask(self, client: str, address: str, moved: tuple[str, ...]) -> str:
        if client == "outside":
            return self._ask_from_outside(address, is_new="web" in moved)
        get = f"timeout 5 wget -qO- http://{address}/"
        if client in moved:
            return self.kubectl("exec", f"deployment/shop-{client}", "--", *get.split(), check=False).strip()
        task = self.marathon.tasks(f"/shop/{client}")[0]
        (node,) = (node for node in self.lab.nodes if node.address == task["host"])
        container = f"$(docker ps --format '{{{{.ID}}}} {{{{.Ports}}}}' | grep ':{task['ports'][0]}->' | cut -d' ' -f1)"
        script = f"echo nameserver {self.old.name_server} > /etc/resolv.conf; {get}"
        return self.lab.exec(node, f"docker exec {container} sh -c '{script}'").stdout.strip()

    def _ask_from_outside(self, url: str, *, is_new: bool) -> str:
        entrance = self.cluster.nodes[proxies.ENTRANCE].address if is_new else self.old.address("external")
        curl = "curl -sf -m 5 --noproxy '*' --cacert /run/site.crt"
        if url.startswith("http"):
            options = f"--connect-to ::{entrance}: -w '%{{http_code}} %{{redirect_url}}'"
            body, status = re.fullmatch(r"(?s)(.*?)(\d{3} .*)", self._on_node(f"{curl} {options} {url}")).groups()
            return status if status.startswith("3") else body.strip()
        if is_new:
            ports = self.kubectl("get", "services", "-o", "jsonpath={..nodePort}").split()
        else:
            ports = [str(port) for name in NAMES for port in self.marathon.app(f"/shop/{name}")["ports"]]
        answers = self._on_node("; ".join(f"{curl} http://{entrance}:{port}/" for port in ports))
        return ", ".join(sorted(answers.splitlines()))

    def _on_node(self, script: str) -> str:
        """Run a script on a machine that is not in Kubernetes."""
        return self.lab.exec(self.lab.nodes[0], script).stdout


def expected(moved: tuple[str, ...]) -> Table:
    def with_platform(match: re.Match[str]) -> str:
        return f"{match[0]} on {'kubernetes' if match[1] in moved else 'marathon'}"

    return {row: re.sub(r"\b(web|api|db) \w+", with_platform, answer) for row, answer in EXPECTED.items()}


@pytest.fixture(scope="module")
def move(
    request: pytest.FixtureRequest, lab: Lab, site: Site, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Move]:
    if not is_settled(site):
        request.getfixturevalue("rolled_out")
    directory = tmp_path_factory.mktemp("reach")
    Workstation(directory, {}, "").run("runbook init . && mkdir export")  # the guide runs the operation `app`
    with running_cluster(lab) as cluster, Marathon.of(site) as marathon, ExitStack() as cleanup:
        url = f"http://{site.having('marathon')[0].address}:{site.marathon.http_port}"
        variables = {"MARATHON": url, "no_proxy": "*"}
        shell = Workstation(directory, cluster.environment | variables, "")
        result = Move(lab, cluster, marathon, shell, site.image("userland").tag, site.file)
        cleanup.callback(proxies.remove, cluster)
        cleanup.callback(cluster.kubectl, "delete", "namespace", DECIDE["namespace"], "--ignore-not-found")
        cleanup.callback(result.remove_from_marathon)
        result.run()
        yield result


@pytest.mark.parametrize("stage", STAGES)
def test_the_same_clients_reach_the_same_ports(move: Move, stage: str) -> None:
    assert move.answers[stage] == expected(STAGES[stage])


def test_the_apps_were_ready_without_accepting_a_remark(move: Move) -> None:
    statuses = {move.statuses[stage][f"/shop/{name}"] for stage, moved in STAGES.items() for name in moved}
    assert statuses == {"ready"}


def test_old_names_list_all_pods_and_lead_to_undeclared_ports(move: Move) -> None:
    """The pods of /grid never become ready, as with a program that waits for its peers."""
    name = "marathon.containerip.dcos.thisdcos.directory"
    check = {"protocol": "COMMAND", "command": {"value": "false"}, "maxConsecutiveFailures": 0}
    grid = serving("grid", move.image, {"main": {"containerPort": 5701}}, instances=2, healthChecks=[check])
    hidden = serving("hidden", move.image, {"main": {"containerPort": 7000}})
    hidden["container"]["docker"]["portMappings"] = []
    for app in (grid, hidden):
        app["container"]["docker"]["network"] = "USER"
    (move.shell.directory / "apps.json").write_text(json.dumps([grid, hidden]))
    move.shell.run("rm -r export; mkdir export; echo '{namespace: shop, old_names: true}' > export/decisions.yml")
    move.shell.run(PREPARE)
    move.give_rules()

    def in_grid(*words: str) -> str:
        return move.kubectl("exec", "deployment/shop-grid", "--", "timeout", "5", *words, check=False)

    def lists_both() -> bool:
        pods = move.kubectl("get", "pods", "-l", "app.kubernetes.io/name=shop-grid", "-o", "jsonpath={..podIP}").split()
        listed = re.findall(r"Address: ([0-9.]+)$", in_grid("nslookup", "-type=a", f"grid-shop.{name}"), re.MULTILINE)
        return len(pods) == 2 and sorted(listed) == sorted(pods)

    assert until(lists_both, seconds=DEADLINE, pause=1)
    answer = until(lambda: in_grid("wget", "-qO-", f"http://hidden-shop.{name}:7000/"), seconds=DEADLINE, pause=1)
    assert answer == "hidden main on kubernetes\n"


def test_compose_resolves_the_old_names(move: Move, lab: Lab, tmp_path: Path) -> None:
    """Both apps were on an overlay network, so no port of this machine is opened."""
    port = {"containerPort": 8000, "labels": {"VIP_0": "/api:8000"}}
    apps = [serving(name, move.image, {"main": port if name == "api" else {"containerPort": 1}}) for name in NAMES[:2]]
    for app in apps:
        app["container"]["docker"]["network"] = "USER"
    (tmp_path / "apps.json").write_text(json.dumps(apps))
    variables = {"DOCKER_HOST": lab.engine.address, "COMPOSE_PROJECT_NAME": f"reach-{os.getpid()}"}
    shell = Workstation(tmp_path, variables, f'compose() {{ (cd export; {conda_forge.compose()} "$@"); }}\n')
    shell.run("runbook export compose apps.json --to export")
    (tmp_path / "export/compose.override.yaml").write_text("services: {shop-web: {dns: 127.0.0.1}}")
    try:
        shell.run("compose up --detach --pull never")
        for host in (API, "api-shop.marathon.mesos"):
            get = f"compose exec -T shop-web wget -qO- http://{host}:8000/ || true"
            assert until(lambda get=get: shell.run(get), seconds=DEADLINE, pause=1).startswith("api main")
    finally:
        shell.run("compose down --volumes --timeout 1")
