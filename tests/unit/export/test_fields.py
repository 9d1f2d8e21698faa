"""Every field of a definition is accounted for, and keeps its meaning in Kubernetes and Compose."""

import copy
import os
import re
import shlex
import subprocess
from pathlib import Path
from string import Template
from typing import Any

import pytest
import yaml
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from ruamel.yaml import YAML

from runbook.export import run
from runbook.export.ledger import FORGOTTEN, dotted, leaves
from runbook.export.yaml_text import documents
from tests.support.running.conversions import TARGETS, convert, expanded, objects, services
from tests.support.samples.export import DATABASE, IDS, PASSWORD, PLAIN, POD, SAMPLES, WEB, Json, docker

STEADY = settings(max_examples=100, deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))


def environment(container: Json) -> dict[str, Any]:
    return {item["name"]: item.get("value", item.get("valueFrom")) for item in container["env"]}


def remarks(app: Json, target: run.Target = "kubernetes", **decisions: Any) -> str:
    return "\n".join(convert(target, app, **decisions)[1].text())


# the account

TEXTS = st.sampled_from(["", "HOST", "MESOS", "COMMAND", "/a", "a", "..", "env", "UNIQUE", "A=b", "(", "$é\n'", "\0"])
VALUES = st.recursive(
    st.none() | st.booleans() | st.sampled_from([-1, 0, 1, 0.5, 80, 70_000, 1e18]) | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=4,
)


def places(data: Any) -> list[tuple[Any, ...]]:
    return list(dict.fromkeys(leaf[:end] for leaf in leaves(data) for end in range(1, len(leaf) + 1)))


def at(data: Any, place: tuple[Any, ...]) -> Any:
    return at(data[place[0]], place[1:]) if place else data


@st.composite
def definitions(draw: st.DrawFn) -> Json:
    """A sample in which some values are removed, replaced or joined by others."""
    data = copy.deepcopy(draw(st.sampled_from([PLAIN, WEB, DATABASE, POD])))
    for _ in range(draw(st.integers(0, 5))):
        *above, key = draw(st.sampled_from(places(data)))
        parent, action = at(data, tuple(above)), draw(st.sampled_from(["remove", "replace", "add"]))
        if action == "remove":
            del parent[key]
        else:
            parent[draw(TEXTS) if action == "add" and isinstance(parent, dict) else key] = draw(VALUES)
    return data


@pytest.mark.parametrize("target", TARGETS)
@STEADY
@given(data=definitions())
def test_every_value_of_any_definition_has_a_treatment_and_a_reason(target: run.Target, data: Json) -> None:
    files, report = convert(target, data)
    (app,) = report.apps
    assert [field.field for field in app.fields] == [dotted(leaf) for leaf in leaves(data)]
    assert [field.field for field in app.fields if field.reason in ("", FORGOTTEN)] == []
    assert all(remark.reason and remark.hint for remark in app.remarks)
    for field in app.fields:
        assert field.treatment == "mapped" or any(field.field.startswith(one.field) for one in app.remarks)
    assert (app.file in files) == bool(app.file)
    assert app.file or app.status != "ready"


@pytest.mark.parametrize("target", TARGETS)
def test_the_samples_have_no_unknown_field_and_no_secret_is_written(target: run.Target) -> None:
    files, report = convert(target, SAMPLES)
    assert [app.id for app in report.apps if app.file] == IDS
    assert [field.field for app in report.items for field in app.fields if field.treatment == "unknown"] == []
    assert PASSWORD not in "".join([*files.values(), *report.files().values(), *report.text()])
    assert convert(target, SAMPLES[::-1])[0] == files


@pytest.mark.parametrize("sample", [PLAIN, WEB, DATABASE, POD], ids=lambda sample: sample["id"])
def test_a_new_field_is_reported_wherever_it_stands(sample: Json) -> None:
    free = {"env", "environment", "labels", "tasks", "executorResources"}  # any key is valid, or none has an effect
    for place in [(), *places(sample)]:
        if isinstance(at(sample, place), dict) and free.isdisjoint(place):
            at(data := copy.deepcopy(sample), place)["novel"] = "x"
            (app,) = convert("kubernetes", data)[1].apps
            treatment = next(field.treatment for field in app.fields if field.field == dotted((*place, "novel")))
            assert treatment != "mapped", place


def test_both_versions_of_yaml_read_what_was_written() -> None:
    parts = [*" \n\t\r:#-'\"\\|*&!%@,[{~=a0\x85\u2028\xe9\U0001f600", "no", "1e3", "0x1", "1:30", ".5", "<<", "1_0", ""]
    texts = [*(first + second for first in parts for second in parts[:8] + parts[-4:]), "a\nb\n", "a\n b", "k" * 2000]
    data = {"keys": dict.fromkeys(texts, 1), "values": [{"a": text} for text in texts], "empty": [[], {}, [True]]}
    text = documents(data)
    assert yaml.safe_load(text) == YAML(typ="safe", pure=True).load(text) == data


def test_a_misspelt_field_gets_a_hint_and_a_wrong_type_blocks() -> None:
    assert "! instance: unknown: not a known field" in (text := remarks(docker("/a", instance=2)))
    assert "did you mean instances?" in text
    (app,) = convert("kubernetes", docker("/a", mem="much"))[1].apps
    assert (app.status, app.file, app.remarks[0].reason) == ("blocked", "", "expected a number, got a string")


# what apps rely on


def test_cmd_replaces_the_entrypoint_and_args_keep_it() -> None:
    command = 'echo $$ $(HOST) $PORT "$$(x)" $'
    container, service = objects(docker("/a", cmd=command))["container"], services(docker("/a", cmd=command))["a"]
    assert [expanded(word, HOST="wrong") for word in container["command"]] == ["/bin/sh", "-c", command]
    assert service["entrypoint"] == ["/bin/sh", "-c", command.replace("$", "$$")]
    container, service = objects(docker("/a", args=["x"]))["container"], services(docker("/a", args=["x"]))["a"]
    assert (
        (container["args"], "command" in container) == (service["command"], "entrypoint" in service) == (["x"], False)
    )


def test_the_variables_of_marathon_are_set_and_the_apps_own_win() -> None:
    ports = [{"port": 0, "name": "my-api"}, {"port": 10_001}]
    items = objects({"id": "/a/b", "cmd": "x", "portDefinitions": ports, "env": {"PORT": "1"}, "labels": {"a.b": "c"}})
    expected = {
        "PORT": "1",
        "PORT0": "8080",
        "PORT1": "10001",
        "PORTS": "8080,10001",
        "PORT_MY_API": "8080",
        "MARATHON_APP_ID": "/a/b",
        "MARATHON_APP_RESOURCE_MEM": "128.0",
        "MARATHON_APP_LABEL_A_B": "c",
        "HOST": {"fieldRef": {"fieldPath": "status.podIP"}},
        "MESOS_SANDBOX": items["container"]["workingDir"],
    }
    assert environment(items["container"]).items() >= expected.items()
    assert [port["targetPort"] for port in items["Service"]["spec"]["ports"]] == [8080, 10_001]


def test_health_checks_keep_the_defaults_of_marathon() -> None:
    container = objects(docker("/a", healthChecks=[{"path": "/up"}]))["container"]
    action = {"httpGet": {"path": "/up", "port": 80, "scheme": "HTTP"}, "timeoutSeconds": 20}
    assert container["livenessProbe"] == {**action, "periodSeconds": 60, "failureThreshold": 3}
    assert container["startupProbe"] == {**action, "periodSeconds": 10, "failureThreshold": (300 + 3 * 60) // 10}
    never_ended = objects(docker("/a", healthChecks=[{"maxConsecutiveFailures": 0}]))["container"]
    assert [key for key in never_ended if key.endswith("Probe")] == ["readinessProbe"]


@pytest.mark.parametrize(
    ("instances", "healthy", "over", "expected"),
    [(4, 1, 1, (0, 4)), (10, 0.85, 0.15, (1, 1)), (2, 1, 0, (0, 1)), (4, 0.5, 0, (2, 0)), (1, 0, 0, None)],
)
def test_upgrade_strategy(instances: int, healthy: float, over: float, expected: tuple[int, int] | None) -> None:
    shares = {"minimumHealthCapacity": healthy, "maximumOverCapacity": over}
    strategy = objects(docker("/a", instances=instances, upgradeStrategy=shares))["Deployment"]["spec"]["strategy"]
    limits = expected and {"maxUnavailable": expected[0], "maxSurge": expected[1]}
    assert (strategy["type"], strategy.get("rollingUpdate")) == ("RollingUpdate" if expected else "Recreate", limits)


def node_terms(pod: Json) -> list[tuple[str, list[str]]]:
    (term,) = next(iter(pod["affinity"]["nodeAffinity"].values()))["nodeSelectorTerms"]
    return [(item["operator"], item["values"]) for item in term["matchExpressions"]]


def test_a_pattern_becomes_the_nodes_that_match_today() -> None:
    app = docker("/a", constraints=[["hostname", "LIKE", "s[12]"], ["hostname", "UNLIKE", r"x\.y|z"]])
    slaves = [{"hostname": name} for name in ("s1", "s2", "s22")]
    assert node_terms(objects(app, slaves=slaves, nodes={"s1": "n1"})["pod"]) == [
        ("In", ["n1", "s2"]),
        ("NotIn", ["x.y", "z"]),
    ]
    assert "! constraints[0]: refused" in remarks(app)


def test_data_is_named_with_its_host_and_binds_the_pod() -> None:
    items = objects(DATABASE, nodes={"192.0.2.7": "worker-1"}, storage_class="fast")
    assert node_terms(items["pod"]) == [("In", ["worker-1"])]
    claim = items["StatefulSet"]["spec"]["volumeClaimTemplates"][0]
    assert (claim["spec"]["storageClassName"], claim["spec"]["resources"]) == (
        "fast",
        {"requests": {"storage": "100Mi"}},
    )
    assert {"name": claim["metadata"]["name"], "mountPath": "/var/lib/postgresql"} in items["container"]["volumeMounts"]
    for target in TARGETS:
        assert "the data is not moved: /var/log/db on 192.0.2.7" in remarks(DATABASE, target)


def test_labels_of_the_load_balancer_become_an_ingress() -> None:
    rules = objects(WEB, apps={"/web": {"ingress": True}})["Ingress"]["spec"]["rules"]
    routes = [(rule["host"], path["path"], path["backend"]) for rule in rules for path in rule["http"]["paths"]]
    backend = {"service": {"name": "web", "port": {"number": 10_000}}}
    assert routes[:2] == [("shop.example.org", "/shop", backend), ("*.example.org", "/shop", backend)]


def test_an_internal_app_gets_no_ingress_without_a_review() -> None:
    internal, external = ({"HAPROXY_GROUP": name, "HAPROXY_0_VHOST": "a.test"} for name in ("internal", "external"))
    assert "! labels.HAPROXY_GROUP: approximated" in remarks(docker("/a", labels=internal))
    assert convert("kubernetes", docker("/a", labels=external), tls=False)[1].is_exact


@pytest.mark.parametrize("target", TARGETS)
def test_a_part_of_a_persistent_volume_does_not_become_scratch_space(target: run.Target) -> None:
    app = docker("/a")
    app["container"]["volumes"] = [
        {"containerPath": "data", "persistent": {"size": 100}},
        {"containerPath": "/var/lib/mysql", "hostPath": "data/mysql"},
    ]
    (item,) = convert(target, app)[1].apps
    assert (item.status, item.file) == ("blocked", "")
    assert [remark.field for remark in item.remarks if remark.cause == "needs-mesos"] == ["container.volumes[1]"]


def test_the_fetcher_downloads_unpacks_and_makes_executable(tmp_path: Path) -> None:
    fetch = [
        {"uri": "http://127.0.0.1/a.tgz?v=$(1)"},
        {"uri": "http://127.0.0.1/a.tgz", "executable": True, "destPath": "b/c"},
    ]
    script = expanded(objects(docker("/a", fetch=fetch))["pod"]["initContainers"][0]["command"][2])
    (tmp_path / "inside").write_text("unpacked")
    (sandbox := tmp_path / "sandbox").mkdir()
    wget = f'wget() {{ echo "$4"; tar -czf "$3" -C {tmp_path} inside; }}\n'
    command = ["sh", "-c", wget + script.replace("/mnt/mesos/sandbox", str(sandbox))]
    assert subprocess.check_output(command, text=True).split() == [item["uri"] for item in fetch]
    assert (sandbox / "inside").read_text() == "unpacked"
    assert os.access(sandbox / "b" / "c", os.X_OK)


def test_dependencies_order_the_apps_and_a_circle_is_refused() -> None:
    order = yaml.safe_load(convert("kubernetes", SAMPLES)[0]["kustomization.yaml"])["resources"]
    assert order[-2:] == ["apps/shop-db.yaml", "apps/shop-web.yaml"]
    assert services(SAMPLES)["shop-db"]["depends_on"]["queue"] == {"condition": "service_healthy"}
    circle = services([docker("/a", dependencies=["b"]), docker("/b", dependencies=["a"])])
    assert sum("depends_on" in service for service in circle.values()) == 1


def test_names_of_the_old_cluster_are_reported() -> None:
    app = docker("/a", cmd="x leader.mesos:5050 192.0.2.7 192.0.2.77 org.mesos.Main", tasks=[{"host": "192.0.2.7"}])
    assert "! cmd: approximated: refers to the old cluster: 192.0.2.7, leader.mesos\n" in remarks(app)


# secrets


@pytest.mark.parametrize(
    "command",
    [
        "run --password {} --x; true",
        "DB_PASSWORD='{}' run",
        'run --api-key="{}" http://me:{}@db/',
        "mysql -uroot -p{} db",
        "gateway -u me -w {}",
        "redis-cli -h db -a {} ping",
        "MASTER_KEY={} run --key={} --auth me:{}",
        "sshpass -p {} ssh db",
        "run 'me:{}@tcp(db:3306)/shop' jdbc:oracle:thin:me/{}@db:1521:shop",
        'run --config \'{{"token": "{}"}}\'',
    ],
)
def test_a_secret_is_cut_out_of_a_command_and_put_back(command: str) -> None:
    text = command.replace("{}", PASSWORD).replace("{{", "{").replace("}}", "}")
    files, report = convert("kubernetes", docker("/a", cmd=text))
    assert PASSWORD not in files["apps/a.yaml"]
    values = {}
    for secret in report.apps[0].secrets:
        first, last = map(int, re.findall(r"[0-9]+", secret.content) or (1, len(text)))
        values[secret.place.split()[1]] = text[first - 1 : last]
    exported = expanded(objects(docker("/a", cmd=text))["container"]["command"][2])
    assert shlex.split(Template(exported).substitute(values)) == shlex.split(text)


@pytest.mark.parametrize("target", TARGETS)
@pytest.mark.parametrize(
    "fields",
    [
        {"args": ["-u", "root", "-p", PASSWORD]},
        {"args": ["mysql", "-h", "db", f"-p{PASSWORD}"]},
        {"args": ["curl", "-u", f"me:{PASSWORD}"]},
        {"args": [f"--password=two {PASSWORD}"]},
        {"args": ["--password=$hunter2", "--token", "$hunter2"]},
        {"env": {"RABBITMQ_ERLANG_COOKIE": PASSWORD}},
        {"env": {"licenseKey": PASSWORD}},
        {"uris": [f"https://files.example.org/a;password={PASSWORD}"]},
        {"cmd": f"run {PASSWORD}", "labels": {"password": PASSWORD}},
        {"cmd": f"run {PASSWORD}", "env": {"URL": f"mysql://me:{PASSWORD}@db/shop"}},
        {"cmd": f"run {PASSWORD}", "container": WEB["container"]},
    ],
)
def test_no_secret_is_written(target: run.Target, fields: Json) -> None:
    files, report = convert(target, docker("/a", **fields))
    assert report.apps[0].file
    assert [name for name, text in {**files, **report.files()}.items() if "hunter2" in text] == []


def test_ordinary_arguments_are_no_secrets() -> None:
    words = ["run", "-u", "me", "-p", "8080", "--key", "/etc/tls.key", "--auth=false", "-c", "run --password $PW"]
    assert objects(docker("/a", args=words))["container"]["args"] == words


def test_references_to_secrets_are_no_secrets() -> None:
    command = 'for name in DB_PASSWORD API_TOKEN; do run --password "$PW" --token-file /run/t; done'
    app = docker("/a", cmd=command, env={"DB_PASSWORD_FILE": "/run/pw", "USE_TOKEN": "true"})
    assert convert("kubernetes", app)[1].is_exact


def test_a_known_secret_is_found_in_other_places_and_decisions_correct_the_guess() -> None:
    apps = [
        docker("/a", env={"PASSWORD": PASSWORD, "TOKEN_TTL": "3600"}),
        docker("/b", args=[PASSWORD], env={"L": "kq7"}),
    ]
    files, _ = convert("compose", apps, apps={"/a": {"plain": ["env.TOKEN_TTL"]}, "/b": {"secret": ["env.L"]}})
    assert [text in "".join(files.values()) for text in (PASSWORD, "kq7", '"3600"')] == [False, False, True]
