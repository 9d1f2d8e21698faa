"""Decisions that change the files: volumes, nodes and updates. And the team's patches, which no export changes."""

import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.site.apps import read_app
from tests.support.samples.export import DATABASE, POD, Json, docker

LOGS = {"containerPath": "/logs", "hostPath": "/var/log/web", "mode": "RW"}
CERTIFICATES = {"containerPath": "/certs", "hostPath": "/etc/ssl/certs", "mode": "RO"}
RECREATE = {"type": "Recreate"}


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("out").mkdir()


def web(*volumes: Json, host_port: int = 0, **fields: Any) -> Json:
    """Return a saved answer with one task."""
    app = docker("/web", tasks=[{"host": "192.0.2.7"}], **fields)
    app["container"]["volumes"] = list(volumes)
    app["container"]["docker"]["portMappings"][0]["hostPort"] = host_port
    return app


def attempt(app: Any, own: str = "", general: str = "", target: str = "kubernetes") -> Result:
    Path("app.json").write_text(json.dumps(app))
    Path("out/decisions.yml").write_text(f"{general}\napps: {{{app['id']}: {{{own}}}}}" if own else general)
    return CliRunner().invoke(main, ["export", target, "app.json", "--to", "out"], catch_exceptions=False)


def export(app: Any, own: str = "", general: str = "", target: str = "kubernetes") -> set[str]:
    """Return the causes of the open remarks."""
    result = attempt(app, own, general, target)
    is_open = any(item["status"] in ("needs a decision", "blocked") for item in reported())
    assert result.exit_code == 3 * is_open, result.output
    return {remark["cause"] for item in reported() for remark in item["remarks"] if remark.get("open")}


def reported() -> list[Json]:
    return json.loads(Path("out/report.json").read_text())["apps"]


def written() -> Json:
    return next(yaml.safe_load_all(Path("out", reported()[0]["file"]).read_text()))


def pod() -> Json:
    return written()["spec"]["template"]["spec"]


def node_terms() -> list[tuple[Any, ...]]:
    (required,) = pod()["affinity"]["nodeAffinity"].values()
    return [tuple(term.values()) for term in required["nodeSelectorTerms"][0]["matchExpressions"]]


def rolling(unavailable: int, surge: int) -> Json:
    return {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": unavailable, "maxSurge": surge}}


# volumes


def test_volumes_that_may_be_empty_neither_bind_nor_stay_open() -> None:
    app, nodes = web(LOGS, CERTIFICATES), "nodes: {192.0.2.7: worker-1}"
    assert export(app, general=nodes) == {"data", "two-writers"}
    assert export(app, "may_be_empty: [/logs]", nodes) == {"data"}
    assert node_terms() == [("kubernetes.io/hostname", "In", ["worker-1"])]
    assert "runs only on the nodes with its data: worker-1" in Path("out/report.json").read_text()

    assert export(app, "may_be_empty: [/logs, /certs]", nodes) == set()
    assert pod().keys().isdisjoint({"affinity", "initContainers"})


def test_logs_become_scratch_and_certificates_those_of_the_node() -> None:
    assert export(web(LOGS, CERTIFICATES), "volumes: {/logs: scratch, /certs: node}") == set()
    assert pod()["volumes"][1:] == [
        {"name": "var-log-web", "emptyDir": {}},
        {"name": "etc-ssl-certs", "hostPath": {"path": "/etc/ssl/certs"}},
    ]
    assert [mount["name"] for mount in pod()["initContainers"][0]["volumeMounts"]] == ["etc-ssl-certs"]
    assert ("affinity" in pod(), Path("out/data").exists(), reported()[0]["data"]) == (False, False, [])


def test_compose_gives_each_instance_its_own_scratch() -> None:
    app = web(LOGS, CERTIFICATES, instances=2)
    assert export(app, "volumes: {/logs: scratch, /certs: node}", target="compose") == set()
    services = written()["services"]
    assert list(services) == ["web", "web-check-data"]
    assert [mount.get("source") for mount in services["web"]["volumes"][1:]] == [None, "/etc/ssl/certs"]


@pytest.mark.parametrize("target", ["kubernetes", "compose"])
def test_a_key_becomes_a_secret(target: str) -> None:
    key = {"containerPath": "/site.key", "hostPath": "/etc/pki/site.key", "mode": "RO"}
    decided = "volumes: {/certs: image}, secret_files: [/certs/a.crt, /certs/a-crt, /site.key]"
    assert export(web(CERTIFICATES, key), decided, target=target) == set()
    assert {secret["file"]: secret["content"] for secret in reported()[0]["secrets"]} == {
        "web/FILE_CERTS_A_CRT": "the file /etc/ssl/certs/a.crt of the slave",
        "web/FILE_CERTS_A_CRT_2": "the file /etc/ssl/certs/a-crt of the slave",
        "web/FILE_SITE_KEY": "the file /etc/pki/site.key of the slave",
    }
    text = Path("out/apps/web.yaml").read_text()
    assert ("/etc/" in text, "/certs/a.crt" in text, "/site.key" in text) == (False, True, True)
    assert "FILE_SITE_KEY" in Path("out/secrets.sh").read_text()


def test_a_database_whose_only_volume_is_scratch_is_not_ready() -> None:
    app = web(LOGS)
    app["container"]["docker"]["image"] = "postgres:16"
    assert export(app, "volumes: {/logs: scratch}") == {"data"}


def test_a_decision_holds_for_all_paths_of_a_persistent_volume() -> None:
    export({**DATABASE, "id": "/db"}, "volumes: {/var/lib/postgresql: scratch, /backup: image}")
    assert written()["kind"] == "Deployment"
    mounts = {mount["mountPath"]: mount["name"] for mount in pod()["containers"][0]["volumeMounts"]}
    assert (mounts["/var/lib/postgresql"], mounts["/mnt/mesos/sandbox/data"]) == ("data", "data")
    assert "/backup" not in mounts


def test_data_inside_a_directory_of_the_node_is_still_moved() -> None:
    inner = {"containerPath": "/own", "hostPath": "/etc/ssl/certs/own", "mode": "RW"}
    assert export(web(CERTIFICATES, inner), "volumes: {/certs: node}") == {"data", "nodes", "two-writers"}
    assert export(web(CERTIFICATES, inner)) == {"data", "nodes", "two-writers"}


# nodes


def test_run_on_replaces_the_choice_of_slaves_and_keeps_instances_apart() -> None:
    rules = [["hostname", "UNIQUE"], ["hostname", "LIKE", "web.*"], ["rack", "CLUSTER", "r1"]]
    app = web(constraints=rules, acceptedResourceRoles=["slave_public"], instances=2)
    assert export(app) == {"no-equivalent", "nodes"}
    assert export(app, "run_on: [b, a]") == set()
    assert node_terms() == [("kubernetes.io/hostname", "In", ["a", "b"])]
    assert export(app, "run_on: [a]") == {"nodes"}
    assert export(app, "run_on: any") == set()
    assert list(pod()["affinity"]) == ["podAntiAffinity"]


@pytest.mark.parametrize(("nodes", "is_unbound"), [("[a]", False), ("[a, b]", True), ("any", True)])
def test_run_on_does_not_silently_part_a_pod_from_its_data(nodes: str, is_unbound: bool) -> None:
    causes = export(web(LOGS), f"run_on: {nodes}, update: recreate, accept: [data]")
    assert causes == ({"unbound-data"} if is_unbound else set())


def test_data_is_filled_on_the_node_of_run_on() -> None:
    export(web(LOGS), "run_on: [a]")
    _, filler = yaml.safe_load_all(Path("out/data/web/fill.yaml").read_text())
    assert filler["spec"]["nodeSelector"] == {"kubernetes.io/hostname": "a"}


def test_an_attribute_becomes_a_label_that_the_nodes_have() -> None:
    app = web(constraints=[["rack id", "LIKE", "r1|r2"], ["@zone", "UNIQUE"]])
    assert export(app, general="node_labels: {rack id: example.org/rack, '@zone': zone}") == set()
    assert node_terms() == [("example.org/rack", "In", ["r1", "r2"]), ("zone", "Exists")]


# updates


@pytest.mark.parametrize(
    ("update", "instances", "strategy", "causes"),
    [
        ("recreate", 3, RECREATE, set()),
        ("stop-first", 1, RECREATE, set()),
        ("stop-first", 3, rolling(1, 0), {"two-writers"}),
        ("start-first", 1, rolling(0, 1), {"two-writers"}),
    ],
)
def test_only_an_update_without_overlap_closes_two_writers(
    update: str, instances: int, strategy: Json, causes: set[str]
) -> None:
    assert export(web(LOGS, instances=instances), f"update: {update}, run_on: [a], accept: [data]") == causes
    assert written()["spec"]["strategy"] == strategy


def test_an_update_with_a_fixed_port_needs_a_spare_node_or_a_stop() -> None:
    app = web(host_port=8080, instances=2)
    assert "update" in export(app)
    others = export(app) - {"update"}
    assert export(app, "update: stop-first") == others
    assert export(app, "update: start-first, run_on: [a, b, c]") == others
    assert export(app, "update: start-first, run_on: [a, b]") == others | {"stuck-update"}


@pytest.mark.parametrize(
    ("own", "general", "message"),
    [
        ("volumes: {/var/log/web: scratch}", "", "Name one of /certs, /logs"),
        ("volumes: {/logs: tmp}", "", "scratch"),
        ("volumes: {/logs: scratch}, may_be_empty: [/logs]", "", "no volume with data at /logs"),
        ("secret_files: [/logs/key]", "", "is in the volume /logs, which may have other files"),
        ("secret_files: [/certs/key], volumes: {/certs: node}", "", "is in the volume /certs"),
        ("secret_files: [/certs], volumes: {/certs: image}", "", "/certs is also listed under `volumes`"),
        ("secret_files: [/key]", "", "is not inside a host volume"),
        ("run_on: []", "", "expected `any` or a list of nodes"),
        ("run_on: worker-1", "", "expected `any` or a list of nodes"),
        ("update: rolling", "", "stop-first"),
        ("", "node_labels: {rack: zone}", "no constraint of an app uses the attribute rack"),
        ("", "node_labels: {rack: a b}", "not the name of a label"),
    ],
)
def test_a_wrong_decision_writes_nothing(own: str, general: str, message: str) -> None:
    result = attempt(web(LOGS, CERTIFICATES), own, general)
    assert (result.exit_code, [path.name for path in Path("out").iterdir()]) == (2, ["decisions.yml"])
    assert message in result.output


def test_a_decision_without_effect_is_refused() -> None:
    assert "the app becomes a StatefulSet" in attempt(POD, "update: recreate").output
    assert "/data is not a host path with data" in attempt(POD, "volumes: {/data: node}").output
    for decided in ("update: recreate", "run_on: any"):
        assert "has no effect on Compose" in attempt(web(), decided, target="compose").output


# the team's files


def test_a_second_export_leaves_the_patches_alone() -> None:
    export(web())
    own = {Path("out/patches/kustomization.yaml"): "kind: Component\n# ours\n", Path("out/patches/web.yaml"): "a: b\n"}
    for path, text in own.items():
        path.write_text(text)
    export(web(instances=5))
    assert written()["spec"]["replicas"] == 5
    assert {path: path.read_text() for path in Path("out/patches").iterdir()} == own


@pytest.mark.parametrize(
    ("target", "name"), [("kubernetes", "patches/kustomization.yml"), ("compose", "compose.override.yaml")]
)
def test_an_export_begins_from_the_files_of_the_team_alone(target: str, name: str) -> None:
    path = Path("out", name)
    path.parent.mkdir(exist_ok=True)
    path.write_text("kind: Component\n")
    assert export(web(), target=target) == set()
    assert (path.read_text(), Path("out/patches/kustomization.yaml").exists()) == ("kind: Component\n", False)


def test_patches_that_are_no_component_are_refused() -> None:
    Path("out/patches").mkdir()
    Path("out/patches/kustomization.yaml").write_text("resources: [a.yaml]\n")
    result = attempt(web())
    assert (result.exit_code, "expected Component" in result.output, Path("out/apps").exists()) == (2, True, False)


# reading


@pytest.mark.parametrize(
    "wrong", [{"id": "/Web App"}, {"id": "${NAME}"}, {"cmd": "x"}, {"id": "/a"}, {**POD, "containers": []}]
)
def test_an_invalid_definition_has_the_cause_invalid(wrong: Json) -> None:
    assert export([web(), wrong]) - {"no-image", "port", "unknown-field"} == {"invalid"}


def test_export_and_rollout_read_the_same_values() -> None:
    app = web(cpus="0.25", mem="2G", instances="2", tty="yes", args=["--port", 80])
    assert export(app) == set()
    deployed, (container,) = read_app("app.json"), pod()["containers"]
    assert [deployed[name] for name in ("cpus", "mem", "instances", "tty")] == [0.25, 2048, 2, True]
    assert container["resources"]["requests"] == {"cpu": "250m", "memory": "2048Mi"}
    assert (written()["spec"]["replicas"], container["tty"], container["args"]) == (2, True, deployed["args"])


def test_the_guide_shows_what_the_export_prints() -> None:
    page = (Path(__file__).parents[3] / "docs/how-to/export-the-apps.md").read_text()
    (app,), outputs = re.findall(r"(?s)```json\n(.*?)```", page), re.findall(r"(?s)```text\n(.*?)```", page)
    Path("web.json").write_text(app)
    for shown in outputs[:2]:
        output = CliRunner().invoke(main, ["export", "kubernetes", "web.json", "--to", "export"]).output
        assert [line for line in shown.splitlines() if line not in (*output.splitlines(), "…")] == []
        Path("export/decisions.yml").write_text(re.findall(r"(?s)```yaml\n(.*?)```", page)[0])


@pytest.mark.parametrize("decision", ["volumes: {/logs: scratch}", "volumes: {/logs: image}", "may_be_empty: [/logs]"])
@pytest.mark.parametrize(
    ("source", "fields", "causes"),
    [
        ("/srv/a", {"env": {"KAFKA_LOG_DIRS": "/other,/logs/1"}}, {"data"}),
        ("/srv/a", {"env": {"ZOO_DATA_LOG_DIR": "/logs"}}, {"data"}),
        ("/srv/a", {"args": ["--override", "log.dirs=/logs"]}, {"data"}),
        ("/srv/kafka-logs", {}, {"data"}),
        ("/srv/a", {"env": {"LOG_DIR": "/logs", "DATA_DIR": "/logs-of-orders"}}, set()),
    ],
)
def test_logs_that_are_data_keep_their_remark(decision: str, source: str, fields: Json, causes: set[str]) -> None:
    assert export(web({**LOGS, "hostPath": source}, **fields), decision) == causes
