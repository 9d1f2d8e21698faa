"""Whatever reached an app still does or has a remark, and nothing else does; also while some apps stay on Marathon."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from runbook.errors import ParameterError
from runbook.export import run
from runbook.export.reading import sources
from tests.support.samples.export import PASSWORD, Json, docker

PUBLIC = {"HAPROXY_GROUP": "external", "HAPROXY_0_VHOST": "a.test"}
REDIRECTING = {**PUBLIC, "HAPROXY_0_REDIRECT_TO_HTTPS": "true"}
KEEPING = {"namespace": "n", "old_names": True}
VIP = "sql.marathon.l4lb.thisdcos.directory"


class Result:
    """An export through its files."""

    def __init__(self, directory: Path, apps: list[Json], target: run.Target, decisions: Json) -> None:
        self.out = directory / "out"
        self.out.mkdir(parents=True)
        (self.out / "decisions.yml").write_text(json.dumps(decisions))
        (directory / "apps.json").write_text(json.dumps(apps))
        self.report = run.export(target, sources.read([directory / "apps.json"]), self.out)
        self.apps = {app.id: app for app in self.report.apps}
        files = sorted((self.out / "apps").rglob("*.yaml"))
        self.objects = [item for file in files for item in yaml.safe_load_all(file.read_text())]

    def open(self, id: str) -> set[str]:
        return {remark.cause for remark in self.apps[id].remarks if remark.open}

    def named(self, kind: str) -> dict[str, Json]:
        return {item["metadata"]["name"]: item for item in self.objects if item.get("kind") == kind}

    def ports(self, service: str) -> dict[int, int]:
        return {port["port"]: port["targetPort"] for port in self.named("Service")[service]["spec"]["ports"]}

    @property
    def published(self) -> set[int]:
        typed = [name for name, item in self.named("Service").items() if "type" in item["spec"]]
        return {target for name in typed for target in self.ports(name).values()}

    @property
    def rules(self) -> dict[str, str]:
        lines = (self.out / "old-names.conf").read_text().splitlines()
        return dict(line.split()[3:] for line in lines if not line.startswith("#"))

    def service(self, name: str) -> Json:
        return next(item["services"][name] for item in self.objects if name in item["services"])


@pytest.fixture
def export(tmp_path: Path) -> Any:
    def one(*apps_: Json, target: run.Target = "kubernetes", **decisions: Any) -> Result:
        return Result(tmp_path / str(len(list(tmp_path.iterdir()))), list(apps_), target, decisions)

    return one


def bridged(id: str, *ports: Json, **fields: Any) -> Json:
    app = docker(id, **fields)
    app["container"]["docker"]["portMappings"] = list(ports)
    return app


def on_overlay(id: str, *ports: Json, **fields: Any) -> Json:
    container = {"docker": {"image": "x"}, "portMappings": list(ports)}
    return {"id": id, "container": container, "networks": [{"mode": "container", "name": "dcos"}], **fields}


def client(address: str) -> Json:
    return docker("/web", env={"SERVER": address})


CACHE = bridged("/cache", {"containerPort": 11211, "hostPort": 11211, "servicePort": 10002})
DB = bridged("/db", {"containerPort": 5432, "hostPort": 15432, "servicePort": 10003, "labels": {"VIP_0": "/sql:1"}})


# images


@pytest.mark.parametrize("target", ["kubernetes", "compose"])
@pytest.mark.parametrize("host", [VIP, "r.marathon.mesos", "r.service.consul", "localhost", "127.0.0.1", "192.0.2.9"])
def test_an_image_in_the_old_cluster_needs_a_new_registry(export: Any, host: str, target: str) -> None:
    registry = bridged("/r", {"containerPort": 5000, "labels": {"VIP_0": "192.0.2.9:5000"}})
    apps = docker("/web", f"{host}:5000/web:1"), registry
    assert export(*apps, target=target).open("/web") == {"old-cluster"}
    assert not export(*apps, target=target, registries={f"{host}:5000": "new.test"}).open("/web")


def test_rules_for_coredns_do_not_help_a_node_to_pull(export: Any) -> None:
    apps = docker("/web", "cache.marathon.mesos:11211/web:1"), CACHE
    assert export(*apps, **KEEPING).open("/web") == {"old-cluster"}


# names and ports


def test_a_service_has_the_old_fixed_ports(export: Any) -> None:
    result = export(CACHE, DB, client("cache.marathon.mesos"), all_apps={"replace": {"cache.marathon.mesos": "cache"}})
    assert result.ports("cache") == {10002: 11211, 11211: 11211}
    assert result.ports("db") == {10003: 5432, 15432: 5432, 5432: 5432}
    assert not result.open("/web")


def test_an_old_port_that_is_taken_is_reported(export: Any) -> None:
    app = bridged("/a", {"containerPort": 1, "hostPort": 9}, {"containerPort": 2, "servicePort": 9})
    result = export(app, client("a.marathon.mesos:9"), **KEEPING)
    assert (result.open("/a"), result.open("/web")) == ({"address"}, {"old-cluster"})
    assert result.report.proposals == {"a.marathon.mesos:9": "a.n:1"}


@pytest.mark.parametrize(
    ("old", "replace", "decisions", "causes"),
    [
        ("db.marathon.mesos:15432", {"db.marathon.mesos": "db"}, {}, set()),
        ("db.marathon.mesos:15432", {"db.marathon.mesos": "db.elsewhere.test"}, {}, set()),
        ("db.marathon.mesos:15432", {"db.marathon.mesos:15432": "db:9"}, {}, {"address"}),
        ("pg://db.marathon.mesos:15432/", {"pg://db.marathon.mesos:15432": "pg://db:9"}, {}, {"address"}),
        (f"{VIP}:1", {VIP: "db"}, {}, {"address"}),
        (VIP, {VIP: "db"}, {}, {"address"}),
        (VIP, {VIP: "sql"}, {}, set()),
        (VIP, {VIP: "sql"}, {"namespaces": {"/db": "data"}}, {"address"}),
        (VIP, {VIP: "sql.data.svc.cluster.local"}, {"namespaces": {"/db": "data"}}, set()),
        ("marathon-lb.mesos", {"marathon-lb.mesos": "db"}, {}, set()),
        ("marathon-lb.mesos", {"marathon-lb.mesos": "db"}, {"target": "compose"}, {"address"}),
        ("db.marathon.mesos", {"db.marathon.mesos": "db"}, {"target": "compose"}, {"address"}),
        ("db.marathon.mesos", {"db.marathon.mesos": "db"}, {"apps": {"/db": {"stays": True}}}, {"left-behind"}),
    ],
)
def test_a_replacement_must_lead_to_the_same_port(
    export: Any, old: str, replace: Json, decisions: Json, causes: set[str]
) -> None:
    assert export(DB, client(old), all_apps={"replace": replace}, **decisions).open("/web") == causes


def test_the_client_of_a_blocked_app_is_not_ready(export: Any) -> None:
    apps = {**DB, "executor": "/own"}, client("db.marathon.mesos:15432")
    assert export(*apps, **KEEPING).open("/web") == {"old-cluster"}
    assert export(*apps, all_apps={"replace": {"db.marathon.mesos": "db"}}).open("/web") == {"old-cluster"}


@pytest.mark.parametrize(
    ("app", "on_kubernetes", "on_compose"),
    [
        (client("cache.marathon.mesos"), True, True),
        (client("Cache.marathon.agentip.dcos.thisdcos.directory:11211"), True, True),
        (client(f"me:{PASSWORD}@cache.marathon.mesos:11211"), True, True),
        (docker("/web", args=["--db=db.marathon.mesos:15432"]), True, False),
        (client(f"{VIP}:1"), True, False),
        (client(f"{VIP}:2"), False, False),
        (client("cache.marathon.mesos:9"), False, False),
        (client("_cache._tcp.marathon.mesos"), False, False),
        (client("marathon-lb.marathon.mesos:10002"), False, False),
        (client("other.marathon.mesos"), False, False),
        (docker("/web", labels={"scrape": "cache.marathon.mesos:11211"}), False, False),
    ],
)
def test_an_old_name_is_kept_only_with_its_port(export: Any, app: Json, on_kubernetes: bool, on_compose: bool) -> None:
    apps = CACHE, DB, app, bridged("/marathon-lb", {"containerPort": 10002, "hostPort": 10002})
    assert export(*apps).open("/web") == {"old-cluster"}
    assert (not export(*apps, **KEEPING).open("/web")) == on_kubernetes
    assert (not export(*apps, target="compose").open("/web")) == on_compose


def test_rules_and_aliases_have_the_names_of_one_app_each(export: Any) -> None:
    twin = bridged("/twin", {"containerPort": 1, "labels": {"VIP_0": "/sql:2"}})
    rules = export(DB, **KEEPING, cluster_domain="k.test").rules
    assert (rules[VIP], rules["db.marathon.mesos"], len(rules)) == ("sql.n.svc.k.test", "db.n.svc.k.test", 6)
    assert set(export(DB, target="compose").service("db")["networks"]["default"]["aliases"]) == {"sql", *rules}
    assert VIP not in export(DB, twin, **KEEPING).rules
    on_host = export(CACHE, client("cache.marathon.mesos"), target="compose", apps={"/web": {"host_network": True}})
    assert "old-cluster" in on_host.open("/web")


def test_a_name_with_dots_is_kept_where_a_client_has_it(export: Any) -> None:
    result = export({**CACHE, "id": "/shop/cache"}, client("cache.shop.marathon.mesos"), **KEEPING)
    assert (result.rules["cache.shop.marathon.mesos"], result.open("/web")) == ("shop-cache.n.svc.cluster.local", set())


def test_an_app_that_names_itself_finds_all_its_pods(export: Any) -> None:
    old = "grid.marathon.containerip.dcos.thisdcos.directory:5701"
    grid = on_overlay("/grid", {"containerPort": 5701}, instances=3, env={"SEEDS": old})
    result = export(grid)
    spec = result.named("Service")["grid-tasks"]["spec"]
    assert (spec["clusterIP"], spec["publishNotReadyAddresses"]) == ("None", True)
    assert result.report.proposals == {old: "grid-tasks:5701"}
    assert not export(grid, all_apps={"replace": result.report.proposals}).open("/grid")
    assert export(grid, all_apps={"replace": {old: "grid:5701"}}).open("/grid") == {"address"}


def test_peers_behind_a_renumbered_port_are_reported(export: Any) -> None:
    grid = bridged("/grid", {"containerPort": 1, "hostPort": 2}, instances=3, env={"SEEDS": "grid.marathon.mesos:2"})
    assert "address" in export(grid, **KEEPING).open("/grid")


@pytest.mark.parametrize(
    "app",
    [
        on_overlay("/a"),
        {"id": "/a", "container": {"docker": {"image": "x", "network": "USER"}}, "ipAddress": {"networkName": "dcos"}},
        {"id": "/a", "networks": [{"name": "dcos"}], "containers": [{"name": "c", "image": {"id": "x"}}]},
    ],
)
def test_an_overlay_app_without_ports_keeps_its_name(export: Any, app: Json) -> None:
    result = export(app, client("a.marathon.autoip.dcos.thisdcos.directory:9"))
    assert result.named("Service")["a"]["spec"]["clusterIP"] == "None"
    assert list(result.report.proposals.values()) == ["a:9"]
    assert not export(app, client("a.marathon.mesos"), **KEEPING).open("/web")


# from outside

BROKER = {"containerPort": 1883, "servicePort": 10010}, {"containerPort": 5005, "servicePort": 10011}


@pytest.mark.parametrize("kind", ["LoadBalancer", "NodePort"])
@pytest.mark.parametrize(
    ("labels", "causes"),
    [
        ({}, set()),
        ({"HAPROXY_1_GROUP": "internal"}, {"load-balancer"}),
        ({"HAPROXY_1_ENABLED": "false"}, set()),
        ({"HAPROXY_GROUP": "external", "HAPROXY_0_ENABLED": "true"}, {"load-balancer"}),
    ],
)
def test_only_public_ports_are_published(export: Any, kind: str, labels: Json, causes: set[str]) -> None:
    app = bridged("/a", *BROKER, labels={"HAPROXY_0_GROUP": "external", **labels})
    result = export(app, apps={"/a": {"service_type": kind}})
    assert (result.published, result.open("/a")) == ({1883}, causes)


@pytest.mark.parametrize(("number", "causes"), [(1883, set()), (7070, {"port"})])
def test_a_check_of_an_undeclared_port_is_an_open_remark(export: Any, number: int, causes: set[str]) -> None:
    app = bridged("/a", *BROKER, healthChecks=[{"protocol": "HTTP", "port": number}])
    assert export(app).open("/a") == causes


def test_an_app_in_a_group_keeps_its_name_with_dots(export: Any) -> None:
    rules = (export(bridged("/shop/web", *BROKER), **KEEPING).out / "old-names.conf").read_text().split()
    assert {"web-shop.marathon.mesos", "web.shop.marathon.mesos", "web.shop.marathon.slave.mesos"} <= set(rules)


def test_an_app_that_was_never_public_is_not_published_silently(export: Any) -> None:
    assert not export(CACHE, all_apps={"service_type": "LoadBalancer"}).published
    assert export(CACHE, apps={"/cache": {"service_type": "LoadBalancer"}}).open("/cache") == {"exposure"}
    internal = bridged("/a", *BROKER, labels={"HAPROXY_0_GROUP": "internal"})
    result = export(internal, all_apps={"service_type": "LoadBalancer"})
    assert (result.published, result.open("/a")) == ({1883}, {"exposure"})


def test_https_and_the_service_port_of_a_virtual_host_need_decisions(export: Any) -> None:
    app, inside = bridged("/a", BROKER[0], labels=PUBLIC), {"service_type": "ClusterIP"}
    assert export(app).open("/a") == {"tls", "load-balancer"}
    assert export(app, tls={"b.test": "b"}, all_apps=inside).open("/a") == {"tls"}
    assert not export(app, tls=False, all_apps=inside).open("/a")
    result = export(app, tls="site", all_apps=inside)
    assert result.named("Ingress")["a"]["spec"]["tls"] == [{"hosts": ["a.test"], "secretName": "site"}]
    assert (result.open("/a"), len(result.report.prerequisites)) == (set(), 1)


@pytest.mark.parametrize("decisions", [{}, {"tls": "t"}, {"tls": False, "gateway_class": "g"}])
def test_a_redirect_that_cannot_be_written_holds_the_route_back(export: Any, decisions: Json) -> None:
    result = export(docker("/a", labels=REDIRECTING), **decisions)
    assert (result.open("/a"), result.named("Ingress"), result.named("HTTPRoute")) == ({"ingress"}, {}, {})


def test_only_the_hosts_that_redirected_do_so(export: Any) -> None:
    labels = {**REDIRECTING, "HAPROXY_1_VHOST": "b.test"}
    app = bridged("/a", {"containerPort": 1}, {"containerPort": 2}, labels=labels)
    result = export(app, tls="t", ingress_controller="ingress-nginx")
    redirects = {
        item["spec"]["rules"][0]["host"]: item["metadata"]["annotations"]["nginx.ingress.kubernetes.io/ssl-redirect"]
        for item in result.named("Ingress").values()
    }
    assert (redirects, result.open("/a")) == ({"a.test": "true", "b.test": "false"}, set())
    result = export(app, tls={"a.test": "own", "*": "t"}, gateway_class="g")
    routes = [item["spec"] for item in result.named("HTTPRoute").values()]
    assert [
        (*spec["hostnames"], [parent["sectionName"] for parent in spec["parentRefs"]], "filters" in spec["rules"][0])
        for spec in routes
    ] == [("a.test", ["http"], True), ("a.test", ["https-1"], False), ("b.test", ["http", "https"], False)]
    listeners = result.named("Gateway")["marathon"]["spec"]["listeners"]
    assert [listener["tls"]["certificateRefs"] for listener in listeners[1:]] == [[{"name": "own"}], [{"name": "t"}]]


WITH_CERTIFICATE = {**PUBLIC, "HAPROXY_0_SSL_CERT": "/etc/ssl/a.pem"}
SERVED = {"containerPort": 80, "servicePort": 10080}


@pytest.mark.parametrize(
    ("kind", "causes"),
    [(None, {"load-balancer"}), ("ClusterIP", set()), ("LoadBalancer", {"load-balancer", "exposure"})],
)
def test_the_certificate_of_a_service_port_holds_back_no_route(export: Any, kind: str | None, causes: set[str]) -> None:
    decided = {"service_type": kind} if kind else {}
    result = export(bridged("/a", SERVED, labels=WITH_CERTIFICATE), tls="t", all_apps=decided)
    assert result.named("Ingress")["a"]["spec"]["tls"] == [{"hosts": ["a.test"], "secretName": "t"}]
    assert result.open("/a") == causes


def test_a_client_of_a_service_port_with_tls_keeps_a_remark_after_the_replacement(export: Any) -> None:
    old = "marathon-lb.marathon.mesos:10080"
    server = bridged("/a", SERVED, labels=WITH_CERTIFICATE)
    decided = {"service_type": "ClusterIP", "replace": {old: "a:10080"}}
    result = export(server, client(f"https://{old}/"), tls="t", all_apps=decided)
    assert result.open("/web") == {"load-balancer"}


@pytest.mark.parametrize(
    ("decided", "step"), [({}, "decide `ingress: true`"), ({"ingress": True}, "`accept` this remark")]
)
def test_the_hint_for_a_restriction_names_the_patches_and_the_next_step(export: Any, decided: Json, step: str) -> None:
    labels = {**WITH_CERTIFICATE, "HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL": "192.0.2.0/24"}
    result = export(bridged("/a", SERVED, labels=labels), tls="t", apps={"/a": decided})
    hints = [remark.hint for remark in result.apps["/a"].remarks if remark.field.endswith("_ACL")]
    assert hints == [f"add the setting in patches/, and {step}"]
    assert bool(result.named("Ingress")) == bool(decided)


# one app at a time

PINNED = {**DB, "constraints": [["hostname", "CLUSTER", "192.0.2.7"]]}
BALANCED = {**DB, "labels": {"HAPROXY_GROUP": "internal"}}
HALFWAY = {"all_apps": {"stays": True}, "apps": {"/web": {"stays": False}}, "balancers": {"internal": "192.0.2.10"}}


@pytest.mark.parametrize(("server", "address"), [(PINNED, ("192.0.2.7", 15432)), (BALANCED, ("192.0.2.10", 10003))])
def test_the_names_of_an_app_that_stays_lead_to_marathon(export: Any, server: Json, address: tuple[str, int]) -> None:
    result = export(server, {**client(f"{VIP}:1"), "dependencies": ["/db"]}, **HALFWAY, **KEEPING)
    assert [app.status for app in result.report.apps] == ["stays on Marathon", "ready"]
    assert list(result.named("Deployment")) == ["web"]
    assert "selector" not in result.named("Service")["sql"]["spec"]
    slices = result.named("EndpointSlice")
    assert (*slices["sql-marathon"]["endpoints"][0]["addresses"], slices["sql-marathon"]["ports"][0]["port"]) == address
    assert slices["web-marathon"]["endpoints"] == []


@pytest.mark.parametrize("target", ["kubernetes", "compose"])
@pytest.mark.parametrize(("server", "written"), [(BALANCED, "only its names"), (DB, "not written")])
def test_the_table_shows_whether_an_app_that_stays_has_names(
    export: Any, target: str, server: Json, written: str
) -> None:
    result = export(server, client(f"{VIP}:1"), target=target, **HALFWAY)
    assert result.report.table[1][-1] == written


@pytest.mark.parametrize("target", ["kubernetes", "compose"])
@pytest.mark.parametrize(
    "server",
    [
        {**DB, "tasks": [{"host": "192.0.2.7"}]},
        {**DB, "constraints": [["hostname", "CLUSTER", "slave-without-address"]]},
        {**DB, "labels": {"HAPROXY_GROUP": "other"}},
        {**DB, "labels": {"HAPROXY_GROUP": "internal", "HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL": "192.0.2.0/24"}},
    ],
)
def test_a_client_of_an_app_without_a_stable_address_is_not_ready(export: Any, server: Json, target: str) -> None:
    for app in (client("db.marathon.mesos:15432"), docker("/web", dependencies=["/db"])):
        assert export(server, app, target=target, **HALFWAY).open("/web") == {"left-behind"}


def test_a_host_moves_only_with_the_paths_of_all_its_apps(export: Any) -> None:
    apps = docker("/web", labels=PUBLIC), bridged("/api", BROKER[0], labels={**PUBLIC, "HAPROXY_0_PATH": "/api"})
    assert export(*apps, **HALFWAY, tls=False).open("/web") == {"left-behind"}
    result = export(*apps, **{**HALFWAY, "balancers": {"external": "192.0.2.10"}}, tls=False)
    assert (result.open("/web"), set(result.named("Ingress"))) == (set(), {"api", "web"})


def test_only_the_fixed_ports_of_an_overlay_app_that_stays_are_reached(export: Any) -> None:
    ports = {"containerPort": 1, "hostPort": 1}, {"containerPort": 2}
    server = on_overlay("/db", *ports, constraints=PINNED["constraints"])
    results = [export(server, client(f"db.marathon.mesos{port}"), **HALFWAY, **KEEPING) for port in (":1", ":2", "")]
    assert [result.open("/web") for result in results] == [set(), {"left-behind"}, {"left-behind"}]


def test_compose_finds_an_app_that_stays_in_etc_hosts(export: Any) -> None:
    result = export(PINNED, client("db.marathon.mesos:15432"), target="compose", **HALFWAY)
    assert "db.marathon.mesos:192.0.2.7" in result.service("web")["extra_hosts"]
    assert not result.open("/web")
    result = export(BALANCED, client("db.marathon.mesos:15432"), target="compose", **HALFWAY)
    assert (result.open("/web"), result.report.proposals) == ({"old-cluster"}, {"db.marathon.mesos:15432": "db:10003"})


def test_the_address_of_a_slave_holds_only_while_the_app_stays(export: Any) -> None:
    apps = PINNED, client("192.0.2.7:15432")
    assert (export(*apps, **HALFWAY).open("/web"), export(*apps).open("/web")) == (set(), {"old-cluster"})


def test_clients_move_first_and_the_report_says_how_to_lead_old_ones(export: Any) -> None:
    apps = DB, docker("/api", env={"DB": f"{VIP}:1"}), docker("/web", dependencies=["/api"], labels=PUBLIC)
    order = export(*apps, all_apps={"stays": True}, apps={"/db": {"stays": False}}).report.order
    assert [(step.id, step.needs) for step in order] == [("/web", ["/api"]), ("/api", ["/db"]), ("/db", [])]
    assert "point a.test to the new entrance" in order[0].text
    assert "for /api and the clients of SLAVE:15432: run a TCP forwarder" in order[2].text
    assert len(export(docker("/a", args=["web.marathon.mesos"]), client("a.marathon.mesos")).report.order) == 2


@pytest.mark.parametrize(
    ("decisions", "message"),
    [
        ({"old_names": True}, "must name the namespace"),
        ({"ingress_controller": "traefik"}, "must name the namespace"),
        ({"gateway_class": "g", "ingress_class": "i"}, "no effect with `gateway_class`"),
        ({"cluster_domain": "k.test"}, "no effect without `old_names`"),
        ({"tls": True}, "expected the name of a Secret"),
        ({"tls": {"a.test": "A B"}}, "expected the name of a Secret"),
        ({"tls": False, "target": "compose"}, "no effect on Compose"),
        ({"balancers": {"internal": "127.0.0.1"}}, "not the IPv4 address"),
        ({"apps": {"/db": {"skip": True, "stays": True}}}, "no effect on a skipped app"),
    ],
)
def test_wrong_decisions_get_one_message(export: Any, decisions: Json, message: str) -> None:
    with pytest.raises(ParameterError, match=message) as raised:
        export(DB, **decisions)
    assert len(raised.value.problems) == 1


# nothing becomes public unseen


def test_udp_was_never_public_at_the_load_balancer(export: Any) -> None:
    ports = {"containerPort": 53, "protocol": "udp,tcp"}, {"containerPort": 8125, "protocol": "udp"}
    app = bridged("/dns", *ports, labels={"HAPROXY_GROUP": "external"})
    result = export(app, all_apps={"service_type": "LoadBalancer"})
    opened = result.named("Service")["dns-public"]["spec"]["ports"]
    assert [(port["port"], port["protocol"]) for port in opened] == [(53, "TCP")]
    assert not result.open("/dns")
    app = bridged("/statsd", ports[1], labels={"HAPROXY_GROUP": "external"})
    assert export(app, all_apps={"service_type": "LoadBalancer"}).open("/statsd") == {"exposure"}


@pytest.mark.parametrize(("group", "published"), [("internal", set()), ("external", {5432})])
def test_an_app_that_stays_opens_only_what_was_public(export: Any, group: str, published: set[int]) -> None:
    app = {**DB, "labels": {"HAPROXY_GROUP": group}}
    result = export(app, balancers={group: "192.0.2.1"}, all_apps={"service_type": "LoadBalancer", "stays": True})
    assert result.published == published


def test_an_app_that_stays_gets_no_route_without_its_protection(export: Any) -> None:
    labels = {**PUBLIC, "HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL": "192.0.2.0/24"}
    app = {**DB, "labels": labels, "constraints": [["hostname", "CLUSTER", "192.0.2.5"]]}
    assert not export(app, apps={"/db": {"ingress": True, "stays": True}}).named("Ingress")
    assert export(app, apps={"/db": {"ingress": True, "stays": False}}).named("Ingress")


def test_the_service_of_the_api_server_is_not_replaced_unseen(export: Any) -> None:
    app = bridged("/proxy", {"containerPort": 443, "labels": {"VIP_0": "/kubernetes:443"}})
    assert export(app).open("/proxy") == {"address"}
    assert not export(app, namespace="n").open("/proxy")


# other names for the old cluster

OFFERED = {**DB, "labels": {"HAPROXY_GROUP": "internal"}}
INSIDE = {"service_type": "ClusterIP"}


@pytest.mark.parametrize("skip", [False, True])
@pytest.mark.parametrize(
    ("rule", "address"),
    [(["LIKE", "192.0.2.5"], "192.0.2.5"), (["LIKE", r"(a\.test|b\.test)"], "b.test"), (["IS", "a.test"], "A.test")],
)
def test_a_slave_is_known_from_any_constraint(export: Any, rule: list[str], address: str, skip: bool) -> None:
    pinned = {**DB, "constraints": [["hostname", *rule]]}
    assert export(pinned, client(f"{address}:15432"), apps={"/db": {"skip": skip}}).open("/web") == {"old-cluster"}


@pytest.mark.parametrize("address", ["192.0.2.9:80", "http://a.test/"])
def test_the_addresses_of_a_skipped_app_end_with_the_old_cluster(export: Any, address: str) -> None:
    api = bridged("/api", {"containerPort": 80, "labels": {"VIP_0": "192.0.2.9:80"}}, labels=PUBLIC)
    result = export(api, client(address), apps={"/api": {"skip": True}})
    assert result.open("/web") == {"old-cluster"}
    assert not result.open("/api")


@pytest.mark.parametrize(
    "address",
    [
        *("db.service.dc1.consul", "db.query.consul", "db.weave.local", "sql.marathon.l4lb.thisdcos.global"),
        *("db.marathon:15432", "lb.test:10003", "192.0.2.77:10003", "marathon-lb:10003", "node1:15432"),
    ],
)
def test_further_names_of_the_old_cluster(export: Any, address: str) -> None:
    apps = {**OFFERED, "constraints": [["hostname", "IS", "node1.test"]]}, client(address)
    assert export(*apps, all_apps=INSIDE).open("/web") == {"old-cluster"}
    assert not export(*apps, namespace="n", all_apps={**INSIDE, "replace": {address: "db.n:10003"}}).open("/web")


@pytest.mark.parametrize("address", ["lb.test:10004", "127.0.0.1:10003", "mesosphere.marathon", "spring.cloud.consul"])
def test_names_that_only_resemble_the_old_cluster(export: Any, address: str) -> None:
    assert not export(OFFERED, client(address), all_apps=INSIDE).open("/web")


@pytest.mark.parametrize("general", [{}, {"namespace": "n"}])
def test_the_load_balancer_is_not_replaced_by_one_of_its_apps(export: Any, general: Json) -> None:
    replacing = {**INSIDE, "replace": {"marathon-lb.marathon.mesos": "cache"}}
    result = export(OFFERED, CACHE, client("marathon-lb.marathon.mesos:10003"), all_apps=replacing, **general)
    assert result.open("/web") == {"address"}


def test_a_client_needs_the_route_that_it_calls(export: Any) -> None:
    apps = docker("/api", labels=PUBLIC), client("http://a.test/v1")
    assert not export(*apps, tls=False).open("/web")
    assert not export(*apps, tls=False, apps={"/api": {"stays": True}}).open("/web")
    assert export(*apps, tls=False, apps={"/api": {"ingress": False}}).open("/web") == {"load-balancer"}


def test_a_host_is_not_ready_while_an_app_behind_it_is_not_written(export: Any) -> None:
    api = {"id": "/api", "cmd": "run $PORT0", "labels": {**PUBLIC, "HAPROXY_0_PATH": "/api"}}
    apps = api, docker("/site", labels=PUBLIC), client("http://a.test/api"), docker("/x", env={"U": "http://a.test/"})
    result = export(*apps, tls=False)
    assert result.open("/site") == result.open("/web") == {"load-balancer"}
    assert not result.open("/x")


def test_an_escaped_address_binds_an_app_that_stays(export: Any) -> None:
    pinned = {**DB, "constraints": [["hostname", "LIKE", r"192\.0\.2\.5"]]}
    result = export(pinned, client("192.0.2.5:15432"), apps={"/db": {"stays": True}})
    assert not result.open("/web")


def test_the_report_invents_no_service_port_and_states_how_paths_match(export: Any) -> None:
    result = export(docker("/web", labels={"HAPROXY_GROUP": "external"}))
    (remark,) = (remark for remark in result.apps["/web"].remarks if remark.open)
    assert "a number that Marathon chose" in remark.reason
    assert "/shopping" in result.report.differences["paths"]


def test_an_app_hides_a_host_with_the_same_short_name(export: Any) -> None:
    apps = bridged("/db", {"containerPort": 80}), client("postgres://db:5432/shop")
    assert export(*apps).open("/web") == {"address"}
    assert not export(*apps, apps={"/db": {"name": "db-admin"}}).open("/web")
