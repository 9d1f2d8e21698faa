"""An exported app is reached by the same clients as before, and reaches the same services, or it is not ready."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from runbook.engine.hosts import Hosts
from runbook.errors import ParameterError
from runbook.export import addresses, run
from runbook.export.decisions import Decisions
from runbook.export.model import SANDBOX, ImageFacts, TaskSockets
from runbook.export.plan import plan
from runbook.export.reading.sources import SourceContent
from runbook.export.reading.survey import ask, survey_of
from runbook.hosts.facts.containers import RunningContainers
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.listeners import ListeningSockets
from runbook.hosts.facts.processes import Environments, Processes
from runbook.hosts.facts.system import ReaderId
from runbook.services.registry.manifests import SCHEMA1_SIGNED, ImageConfig, Manifest
from runbook.site.source import ParameterFile
from tests.support.models.given_facts import Printed, files_shown, on_hosts, printing
from tests.support.recorded.docker import NO_DOCKER
from tests.support.samples.export import PASSWORD, Json, docker
from tests.support.samples.mesos_site import site as mesos_site

TARGETS = ("kubernetes", "compose")
PUBLIC = {"HAPROXY_GROUP": "external", "HAPROXY_0_VHOST": "a.test"}
TRAEFIK = {"traefik.frontend.rule": "Host:a.test"}


class Exported:
    """An export, with the results for its app /a. `decided` is for that app, `general` for the export."""

    def __init__(
        self, data: Any, target: run.Target = "kubernetes", site: Any = None, general: Any = None, **decided: Any
    ) -> None:
        content = SourceContent(**(site or {}))
        content.add(data, ParameterFile(Path("apps.json")))
        self.plan = plan(content, Decisions.model_validate({"apps": {"/a": decided}, **(general or {})}))
        self.files, report = run.convert(target, self.plan)
        self.report = report.apps[0]
        self.app = next(app for app in self.plan.apps if app.name == "a")
        self.documents = list(yaml.safe_load_all(self.files[self.app.file]))
        self.open = [remark.field for remark in self.report.remarks if remark.open]
        self.reasons = " ".join(remark.reason for remark in self.report.remarks)

    def specs(self, kind: str) -> list[Json]:
        return [item["spec"] for item in self.documents if item["kind"] == kind]

    @property
    def ports(self) -> list[tuple[int, int]]:
        return [(port["port"], port["targetPort"]) for spec in self.specs("Service") for port in spec["ports"]]

    @property
    def container(self) -> Any:
        return self.specs("Deployment")[0]["template"]["spec"]["containers"][0]

    @property
    def service(self) -> Any:
        return self.documents[0]["services"]["a"]


def on_host(cmd: str, id: str = "/a", **fields: Any) -> Json:
    return {"id": id, "cmd": cmd, "container": {"docker": {"image": "x", "network": "HOST"}}, **fields}


def mapped(id: str, *ports: Json, mode: str = "container/bridge", **fields: Any) -> Json:
    container = {"docker": {"image": "x"}, "portMappings": list(ports)}
    return {"id": id, "container": container, "networks": [{"mode": mode}], **fields}


def by_mesos(**fields: Any) -> Json:
    app = docker("/a", **{"cmd": "x --data data", **fields})
    app["container"]["type"] = "MESOS"
    return app


# ports


@pytest.mark.parametrize(
    ("app", "ports", "is_open"),
    [
        (on_host("nginx", ports=[80], healthChecks=[{"port": 80}]), [(80, 80)], False),
        (on_host("named", ports=[53]), [(53, 53)], True),
        (on_host("redis-server"), [(8080, 8080)], True),
        (on_host("redis-server", ports=[]), [], True),
        (on_host("x", ports=[10_000], healthChecks=[{}]), [(10_000, 10_000)], False),
        (on_host("x ${PORT0}", ports=[80]), [(80, 8080)], False),
        (on_host("x $PORT0", ports=[0, 0]), [(8080, 8080), (8081, 8081)], True),
        (on_host("x $PORT0 $PORT1", ports=[0, 8080]), [(8081, 8081), (8080, 8080)], False),
        (on_host("x $PORT", env={"PORT": "3000"}), [(8080, 8080)], True),
        (on_host("x $PORTAL"), [(8080, 8080)], True),
        (on_host("x $PORT", healthChecks=[{"port": 81}]), [(8080, 8080)], True),
        (mapped("/a", {"containerPort": 0}), [(8080, 8080)], True),
    ],
)
def test_a_port_is_evident_or_reported(app: Json, ports: list[Any], is_open: bool) -> None:
    result = Exported(app)
    assert (result.ports, len(result.open)) == (ports, int(is_open))


def test_a_renumbered_port_is_named() -> None:
    assert "port 80 becomes 8080" in Exported(on_host("x $PORT", ports=[80])).reasons


@pytest.mark.parametrize(
    ("numbers", "ports"), [([], []), ([6379], [(7, 6379), (6379, 6379)]), ([1, 2], [(7, 1), (2, 2), (1, 1)])]
)
def test_decided_ports(numbers: list[int], ports: list[Any]) -> None:
    result = Exported(on_host("redis-server", ports=[7]), ports=numbers)
    assert (result.ports, result.open) == (ports, [])


@pytest.mark.parametrize(
    ("listening", "ports"),
    [([31_000], [(80, 8080)]), ([80], [(80, 80)]), ([6379], [(6379, 6379)]), ([31_000, 9], [(80, 8080), (9, 9)])],
)
def test_observed_ports(listening: list[int], ports: list[Any]) -> None:
    task = TaskSockets((31_000,), frozenset((number, "tcp") for number in listening))
    result = Exported(on_host("x", ports=[80]), site={"sockets": {"/a": [task]}})
    assert (result.ports, result.open) == (ports, [])


def test_a_port_on_loopback_is_not_offered_and_a_starting_task_proves_nothing() -> None:
    sockets = {"/a": [TaskSockets((), frozenset(), frozenset({8500}))]}
    local = Exported(on_host("x", ports=[]), site={"sockets": sockets})
    assert (local.ports, local.open) == ([], ["container.docker.network"])
    starting = Exported(on_host("x"), site={"sockets": sockets, "images": {"x": ImageFacts(ports=((6379, "tcp"),))}})
    assert "the image exposes 6379" in starting.reasons


def slave_with(sockets: str) -> dict[type, Printed]:
    """Return the answers of a slave without Docker, on which process 10 is the executor of the task a.1."""
    parents = {59: 1, 10: 1, 11: 10, 12: 11}
    files = {f"/proc/{pid}/stat": f"{pid} (x) S {parent}{' 0' * 18}" for pid, parent in parents.items()}
    return NO_DOCKER | {
        ReaderId: Fetched(0, "0\n"),
        Processes: files_shown(files),
        Environments: files_shown({"/proc/10/environ": "A=b\0MESOS_TASK_ID=a.1\0"}),
        ListeningSockets: Fetched(0, f"Netid State\n{sockets}"),
    }


def test_the_sockets_of_a_task_include_those_of_its_children_but_not_of_its_executor() -> None:
    sockets = (
        'tcp LISTEN 0 128 *:22 *:* users:(("sshd",59,3))\n'
        'tcp LISTEN 0 128 192.0.2.1:41000 *:* users:(("mesos-executor",10,3))\n'
        'tcp LISTEN 0 128 :::80 :::* users:(("nginx",pid=12,fd=3))\n'
        'tcp LISTEN 0 128 ::1:81 :::* users:(("nginx",11,4))\n'
        'udp UNCONN 0 0 *:50000 *:* users:(("nginx",11,5))\n'
    )
    survey = survey_of(printing(slave_with(sockets)))
    assert survey.of_task("a.1", [5]) == TaskSockets((5,), frozenset({(80, "tcp")}), frozenset({81}))


def test_udp_stays_udp_although_ss_of_centos7_labels_it_tcp() -> None:
    sockets = 'tcp UNCONN 0 0 *:5140 *:* users:(("nc",11,4))\ntcp UNCONN 0 0 *:50000 *:* users:(("nc",11,5))\n'
    assert survey_of(printing(slave_with(sockets))).sockets == {"a.1": {("*", 5140, "udp")}}


@pytest.mark.parametrize(
    ("broken", "cause"),
    [
        ({RunningContainers: Fetched(1, "", "no daemon")}, "no daemon"),
        ({ReaderId: Fetched(0, "1000")}, "only root can list the sockets of all tasks"),
    ],
)
def test_half_an_answer_of_a_slave_proves_nothing(
    monkeypatch: pytest.MonkeyPatch, broken: dict[type, Printed], cause: str
) -> None:
    on_hosts(monkeypatch, lambda host: slave_with("") | (broken if host == "node1" else {}))
    hosts = Hosts.of(mesos_site())
    survey = ask(hosts.only("node1"))
    assert (survey.sockets, survey.failures) == ({}, [f"the ports of the tasks on node1 are unknown: {cause}"])
    assert list(ask(hosts).sockets) == ["a.1"]


def test_apps_on_the_network_of_one_host_get_distinct_ports() -> None:
    apps = [on_host("x $PORT0"), on_host("x $PORT0", "/b")]
    result = Exported(apps, "compose", general={"all_apps": {"host_network": True}})
    assert [app.workload.ports[0].number for app in result.plan.apps] == [20_000, 20_001]
    assert (result.service["environment"]["HOST"], result.open) == ("127.0.0.1", [])
    for target in TARGETS:
        assert "ports[0]" in Exported(on_host("x $PORT0", ports=[0], instances=2), target, host_network=True).open


# who reaches an app


@pytest.mark.parametrize(("port", "published"), [({}, None), ({"servicePort": 9}, None), ({"hostPort": 0}, ["1/tcp"])])
def test_compose_publishes_only_what_was_on_the_host(port: Json, published: list[str] | None) -> None:
    app = mapped("/a", {"containerPort": 1, **port}, mode="container")
    assert Exported(app, "compose").service.get("ports") == published


def test_a_restricted_service_port_is_not_opened_silently() -> None:
    app = mapped("/a", {"containerPort": 1, "servicePort": 9}, labels={**PUBLIC, "HAPROXY_0_ENABLED": "false"})
    assert Exported(app, "compose").service["ports"] == ["1/tcp"]
    assert Exported(app, service_type="NodePort").open == ["container.portMappings[0]"]


def test_separate_networks_are_kept_or_reported() -> None:
    app = mapped("/a", networks=[{"mode": "container", "name": "n", "labels": {}}])
    assert (Exported(app).open, Exported([app, docker("/b")]).open) == ([], ["networks[0].name"])
    alone = {"id": "/a", "container": {"docker": {"image": "x", "network": "NONE"}}}
    assert Exported(alone, "compose").service["network_mode"] == "none"
    assert Exported(alone).open == ["container.docker.network"]


@pytest.mark.parametrize(
    "labels",
    [
        {"HAPROXY_0_VHOST": "a.test"},
        {**PUBLIC, "HAPROXY_0_GROUP": "internal"},
        {**PUBLIC, "HAPROXY_0_VHOST": "*.test"},
        {**PUBLIC, "HAPROXY_0_AUTH": f"realm:me:{PASSWORD}"},
        {**PUBLIC, "HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL": "192.0.2.0/24"},
        {**PUBLIC, "HAPROXY_0_REDIRECT_TO_HTTPS": "Yes"},
        {**PUBLIC, "HAPROXY_0_NOVEL": "x"},
        {**TRAEFIK, "traefik.frontend.auth.basic": f"me:{PASSWORD}"},
        {**TRAEFIK, "traefik.frontend.entryPoints": "intranet"},
        {**TRAEFIK, "traefik.tags": "internal"},
    ],
)
def test_an_ingress_that_may_widen_access_waits_for_a_decision(labels: Json) -> None:
    app = docker("/a", labels=labels)
    assert Exported(app).open
    assert [len(Exported(app, ingress=value).specs("Ingress")) for value in (None, False, True)] == [0, 0, 1]


@pytest.mark.parametrize(
    ("labels", "is_open"),
    [
        ({**PUBLIC, "HAPROXY_0_ENABLED": "false"}, False),
        ({**TRAEFIK, "traefik.enable": "false"}, False),
        ({"HAPROXY_GROUP": "external", "HAPROXY_0_PATH": "/x"}, True),
        ({**PUBLIC, "HAPROXY_0_PATH": "-m end .png"}, True),
        ({"traefik.frontend.rule": "Host:a.test;Method:GET"}, True),
        ({**TRAEFIK, "traefik.port": "81"}, True),
        ({"traefik.http.routers.a.rule": "Host(`a.test`)"}, True),
    ],
)
def test_no_decision_publishes_what_had_no_such_route(labels: Json, is_open: bool) -> None:
    result = Exported(docker("/a", labels=labels))
    assert (result.specs("Ingress"), bool(result.open)) == ([], is_open)
    with pytest.raises(ParameterError, match="no label names a virtual host"):
        Exported(docker("/a", labels=labels), ingress=True)


def test_a_port_without_a_rule_and_a_route_of_two_apps_are_reported() -> None:
    app = mapped("/a", {"containerPort": 80}, {"containerPort": 22, "servicePort": 10_022}, labels=PUBLIC)
    assert "offered port 10022" in Exported(app).reasons
    assert Exported(app, general={"tls": False}, service_type="LoadBalancer").open == []
    assert "/b has the same virtual host" in Exported([app, docker("/b", labels=PUBLIC)]).reasons


def test_harmless_values_make_no_remark() -> None:
    settings = {"0_ENABLED": "true", "0_REDIRECT_TO_HTTPS": "false", "0_MODE": "http", "DEPLOYMENT_COLOUR": "blue"}
    labels = {**PUBLIC, **{f"HAPROXY_{name}": value for name, value in settings.items()}}
    labels |= {"traefik.frontend.rule": "Host:b.test;PathPrefix:/b", "traefik.enable": "true", "traefik.port": "80"}
    saved = {"volumes": None, "ipAddress": {"groups": [], "labels": {}}, "acceptedResourceRoles": ["slave_public", "*"]}
    result = Exported(docker("/a", labels=labels, **saved), general={"tls": False})
    assert result.report.remarks == []
    assert [rule["host"] for rule in result.specs("Ingress")[0]["rules"]] == ["a.test", "b.test"]


def test_a_pod_may_name_its_protocols_freely() -> None:
    container = {"name": "c", "image": {"kind": "docker", "id": "x"}, "exec": {"command": {"shell": "cd /; x"}}}
    ports = {"endpoints": [{"name": "web", "protocol": ["http"], "hostPort": 0}]}
    check = {"healthCheck": {"http": {"endpoint": "web", "scheme": "http"}}}
    pod = {"id": "/a", "containers": [{**container, **ports, **check}]}
    assert (Exported(pod).ports, Exported(pod).open) == ([(8080, 8080)], [])
    assert Exported(pod, ports=[81]).container["livenessProbe"]["httpGet"]["port"] == 81


# images and volumes


def test_a_pull_secret_closes_the_remarks_on_logins() -> None:
    app = docker("/a", uris=["file:///etc/docker.tar.gz"])
    app["container"]["docker"]["pullConfig"] = {"secret": "login"}
    assert (len(Exported(app).open), Exported(app, general={"pull_secret": "login"}).open) == (2, [])


def test_the_working_directory_under_mesos_is_known_decided_or_reported() -> None:
    assert Exported(by_mesos()).open == ["container.docker.image"]
    for of_image, written in {"": SANDBOX, "/app": None}.items():
        result = Exported(by_mesos(), site={"images": {"nginx:1.27": ImageFacts(of_image)}})
        assert (result.container.get("workingDir"), result.open) == (written, [])
    decided = Exported(by_mesos(), "compose", working_directory="/srv")
    assert (decided.service["working_dir"], decided.open) == ("/srv", [])


def test_both_schemas_give_the_settings_of_the_top_layer_without_its_environment() -> None:
    top = json.dumps(
        {"config": {"WorkingDir": "/a", "ExposedPorts": {"53/udp": {}}, "Volumes": None, "Env": [PASSWORD]}}
    )
    history = [{"v1Compatibility": text} for text in (top, '{"config": {"WorkingDir": "/base"}}')]
    manifest = Manifest("a", SCHEMA1_SIGNED, "", json.dumps({"history": history}).encode())
    for config in (ImageConfig.parse(top.encode()), ImageConfig.of_schema1(manifest)):
        assert ImageFacts.of(config.settings) == ImageFacts("/a", ports=((53, "udp"),))
        assert PASSWORD not in repr(config)


def test_uris_unpack_less_than_fetch_and_a_query_is_reported() -> None:
    app = docker("/a", fetch=[{"uri": "http://a.test/a.gz?v=1"}], uris=["http://a.test/b.gz", "http://a.test/c.tar.gz"])
    result = Exported(app)
    assert [download.extract for download in result.app.workload.containers[0].downloads] == [True, False, True]
    assert "fetch[0].uri" in result.open


@pytest.mark.parametrize(
    ("app", "fields"),
    [
        (docker("/a", "postgres:9.5"), ["container.docker.image"]),
        (docker("/a", "team/mesos-ui"), ["container.docker.image"]),
        (docker("/a", "registry.test/mesos/redis_exporter"), []),
        (docker("/a", env={"SERVICE_80_NAME": "a", "SERVICE_TAGS": "b"}), ["env.SERVICE_80_NAME"]),
    ],
)
def test_data_without_a_volume_and_tools_of_the_old_cluster_are_reported(app: Json, fields: list[str]) -> None:
    assert Exported(app).open == fields


def test_the_user_and_the_volumes_of_an_image_are_reported() -> None:
    result = Exported(by_mesos(), site={"images": {"nginx:1.27": ImageFacts(user="www", volumes=("/data",))}})
    assert "USER www" in result.reasons
    assert "VOLUME /data" in result.reasons


@pytest.mark.parametrize("target", TARGETS)
def test_a_persistent_volume_is_reported_once(target: run.Target) -> None:
    app = docker("/a", residency={"taskLostBehavior": "WAIT_FOREVER"}, unreachableStrategy="disabled")
    volume = {"containerPath": "data", "persistent": {"size": 1}}
    app["container"]["volumes"] = [volume, {"containerPath": "/data", "hostPath": "data"}]
    assert len(Exported(app, target).open) == 1


# what an app reaches


@pytest.mark.parametrize(
    ("app", "fields"),
    [
        (docker("/a", cmd="http_proxy=$HOST:4140 x"), ["cmd"]),
        (docker("/a", cmd='x "${HOST}":$P', env={"P": "8500"}), ["cmd"]),
        (docker("/a", cmd="x $HOST:$PORT0 localhost:9 $HOSTNAME:1"), []),
        (docker("/a", env={"AGENT": "172.17.0.1"}), ["env.AGENT"]),
        (on_host("x localhost:8500 $PORT0"), ["cmd"]),
        (on_host("x --marathon localhost:8080 $PORT0"), ["cmd"]),
        (on_host("x $PORT0", env={"DB": "127.0.0.1", "NO_PROXY": "localhost"}), ["env.DB"]),
        (on_host("x localhost:$PORT0"), []),
    ],
)
def test_services_of_the_slave_are_reported(app: Json, fields: list[str]) -> None:
    assert Exported(app).open == fields


def test_the_address_of_the_node_can_replace_the_host() -> None:
    app, replace = docker("/a", cmd="x $HOST:8500"), {"$HOST:8500": "$NODE_ADDRESS:8500"}
    result = Exported(app, replace=replace)
    assert {"name": "NODE_ADDRESS", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}}} in result.container[
        "env"
    ]
    assert result.open == []
    service = Exported(app, "compose", replace=replace).service
    assert service["extra_hosts"] == [f"{service['environment']['NODE_ADDRESS']}:host-gateway"]


def test_only_whole_names_are_replaced_and_only_once() -> None:
    kept = ["mydb", "db-2", "x.db", "db.x", "--db"]
    app = docker("/a", args=["db", "db:1", "db:10", "${X:-db}", "new", *kept])
    result = Exported(app, replace={"db": "new", "db:1": "one", "new": r"\1"})
    assert result.container["args"] == ["new", "one", "new:10", "${X:-new}", r"\1", *kept]


def test_a_replacement_without_an_effect_is_refused() -> None:
    app, replace = docker("/a", env={"URL": f"mysql://me:{PASSWORD}@db.mesos/"}), {"db.mesos": "db"}
    for decisions in ({"apps": {"/a": {"replace": replace}}}, {"all_apps": {"replace": replace}}):
        with pytest.raises(ParameterError, match="occurs in no command"):
            Exported(app, general=decisions)
    both = Exported([app, docker("/b", args=["db.mesos"])], general={"all_apps": {"replace": replace}})
    assert both.open == ["env.URL"]


KEPT = "an alias keeps it"
VIPS = {"VIP_0": "/shop/sql:3307", "VIP_1": "192.0.2.9:1"}
SERVER = mapped(
    "/shop/db",
    {"containerPort": 3306, "hostPort": 3306, "servicePort": 10_000, "labels": VIPS},
    tasks=[{"host": "192.0.2.7"}],
)


@pytest.mark.parametrize(
    ("old", "successors"),
    [
        ("db-shop.marathon.mesos:3306", ("shop-db:3306", KEPT)),
        ("db-shop.marathon.slave.mesos", ("shop-db", KEPT)),
        ("db-shop.marathon.mesos:1", (None, None)),
        ("shopsql.marathon.l4lb.thisdcos.directory:3307", ("shop-sql:3307", "shop-sql:3306")),
        ("shopsql.marathon.l4lb.thisdcos.directory", ("shop-sql", None)),
        ("192.0.2.9:1", ("shop-db:1", "shop-db:3306")),
        ("192.0.2.7:3306", ("shop-db:3306", "shop-db:3306")),
        ("192.0.2.7", (None, None)),
        ("marathon-lb.marathon.mesos:10000", ("shop-db:10000", "shop-db:3306")),
        ("db.shop.marathon.mesos:3306", ("shop-db:3306", KEPT)),
        ("db.service.consul", (None, None)),
        ("leader.mesos", (None, None)),
    ],
)
def test_a_successor_is_proposed_only_if_it_answers(old: str, successors: tuple[str | None, ...]) -> None:
    apps = [docker("/a", env={"DB": old}), SERVER]
    for target, new in zip(TARGETS, successors, strict=True):
        result = Exported(apps, target)
        proposals = addresses.proposals(result.plan)
        if new is KEPT:
            assert (proposals, result.open) == ({}, [])
            continue
        assert (proposals, result.open) == ({old: new} if new else {}, ["env.DB"])
        assert bool(Exported(apps, target, general={"all_apps": {"replace": proposals}}).open) == (new is None)


@pytest.mark.parametrize("target", TARGETS)
def test_a_virtual_address_does_not_take_the_name_of_another_app(target: run.Target) -> None:
    result = Exported([mapped("/a", {"containerPort": 1, "labels": {"VIP_0": "/b:1"}}), docker("/b")], target)
    assert [row.new for row in result.app.addresses if row.kind == "virtual address"] == ["a:1"]


def test_the_addresses_of_an_app() -> None:
    app = on_host("x $PORT", ports=[80], labels=PUBLIC)
    assert [(row.kind, row.old, row.new) for row in Exported(app, general={"namespace": "n"}).app.addresses] == [
        ("Mesos-DNS name", "a.marathon.mesos", "a.n"),
        ("service port", "LOAD-BALANCER:80", "a.n:80"),
        ("random port", "a.marathon.mesos:$PORT0", "a.n:80"),
        ("renumbered port", "declared as 80", "the program listens on 8080"),
        ("virtual host", "a.test", "a.test at the ingress controller"),
        ("virtual host with TLS", "https://a.test", ""),
    ]
