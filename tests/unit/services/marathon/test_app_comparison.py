"""Comparing apps drops no field of Marathon's schemas, and shows no secret.

The stored forms come from the lab's double of 1.1.1, which the contract tests hold to the real answers. Those of later
versions follow `AppNormalization.scala` (read, not run).
"""

import json
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rehearsal.doubles.marathon import apps as double
from runbook.engine.modes import Status
from runbook.engine.results import StepResult
from runbook.services.marathon.definitions import RECORDED, body_of, differences, dropped_fields, fields_of, update_of
from tests.support.samples.marathon_answers import in_11, in_15

NETWORKS = json.loads((Path(__file__).parents[3] / "payloads/marathon/networks.json").read_text())
LISTS_OF_OBJECTS = {"healthChecks", "readinessChecks", "fetch", "networks", "portDefinitions", "portMappings"}
LISTS_OF_OBJECTS |= {"volumes", "parameters", "ports"}
NUMBERS = (
    "Seconds",
    "Port",
    "port",
    "portIndex",
    "number",
    "Failures",
    "ize",
    "cpus",
    "gpus",
    "mem",
    "disk",
    "instances",
    "Factor",
)
SWITCHES = {"privileged", "forcePullImage", "requirePorts", "extract", "executable", "cache", "ignoreHttp1xx"}
SWITCHES |= {"preserveLastResponse", "shared", "unconfined", "tty"}
VALUES = {
    "constraints": ([["a", "UNIQUE"]], [["b", "UNIQUE"]]),
    "acceptedResourceRoles": (["*"], ["public"]),
    "container.type": ("DOCKER", "MESOS"),
    "container.volumes.mode": ("RW", "RO"),
    "network": ("BRIDGE", "HOST"),
    "networks.mode": ("container", "host"),
    "protocol": ("tcp", "udp"),
    "executor": ("/one", "/other"),
    "taskLostBehavior": ("WAIT_FOREVER", "RELAUNCH_AFTER_TIMEOUT"),
    **dict.fromkeys(("healthChecks.protocol", "readinessChecks.protocol"), ("HTTP", "HTTPS")),
    **dict.fromkeys(("ports", "httpStatusCodesForReady"), ([201], [202])),
    **dict.fromkeys(("minimumHealthCapacity", "maximumOverCapacity"), (0.25, 0.75)),
    **dict.fromkeys(("args", "uris", "storeUrls", "dependencies", "groups", "networkNames"), (["/one"], ["/other"])),
}
REQUIRED = {
    "container": {"docker": {"image": "a:1"}},
    "docker": {"image": "a:1"},
    "fetch": {"uri": "/a"},
    "parameters": {"key": "k", "value": "v"},
    "volumes": {"containerPath": "/c", "mode": "RW"},
    "ports": {"name": "p", "number": 1, "protocol": "tcp"},
}


def leaves(version):
    """Return the paths of the fields that have no fields of their own."""
    paths = fields_of(version)
    return sorted(path for path in paths if path != "id" and not any(other.startswith(f"{path}.") for other in paths))


def values_of(path):
    name = path.rpartition(".")[2]
    by_type = (7, 8) if name.endswith(NUMBERS) else (False, True) if name in SWITCHES else ("one", "other")
    return VALUES.get(path) or VALUES.get(name) or by_type


def app_with(path, value):
    """Return a definition in which the field has this value, and an effect. None omits the field."""
    *parents, name = path.replace("*", "any").split(".")
    fields = {} if value is None else {name: value}
    for parent in reversed(parents):
        fields = REQUIRED.get(parent, {}) | fields
        fields = {parent: [fields] if parent in LISTS_OF_OBJECTS else fields}
    if "portMappings" in parents:
        fields["container"]["docker"] = fields["container"]["docker"] | {"network": "BRIDGE"}
    if name == "secret":  # so that it names one of Marathon's own store
        fields["secrets"] = {"one": {"source": "/1"}, "other": {"source": "/2"}}
    return {"id": "/a", "cmd": "x", **fields}


def deployed(definition, before=None):
    """Return what Marathon 1.1.1 stores for the request of the runbook."""
    if before is None:
        app = double.created("/a", body_of(definition), base="/")
    else:
        app = double.updated(before, "/a", update_of(definition, differences(definition, before)))
    double.assign_ports(app, before, (), 10000, 20000)
    return app


EVERY_FIELD = sorted({path for version in RECORDED for path in leaves(version)})


@pytest.mark.parametrize("path", EVERY_FIELD)
def test_each_field_of_the_schemas_is_compared(path):
    one, other = (app_with(path, value) for value in values_of(path))
    assert differences(one, one) == differences(other, other) == []
    assert differences(one, other)
    assert differences(other, one)
    omitted = app_with(path, None)
    assert differences(one, omitted) or differences(other, omitted)


REMOVABLE = (
    "container.",
    "healthChecks.",
    "readinessChecks.",
    "fetch.",
    "portDefinitions.",
    "ipAddress.",
    "env.",
    "labels.",
    "upgradeStrategy.",
    "networks.labels",
    "acceptedResourceRoles",
)
CHOSEN_BY_MARATHON = (".servicePort", "portDefinitions.port")


@pytest.mark.parametrize("path", [path for path in EVERY_FIELD if path.startswith(REMOVABLE)])
def test_a_field_that_is_removed_from_the_file_is_a_difference(path):
    differs = any(differences(app_with(path, None), app_with(path, value)) for value in values_of(path))
    assert differs != path.endswith(CHOSEN_BY_MARATHON)


@pytest.mark.parametrize("path", leaves("1.1.1"))
def test_a_deployment_removes_the_difference(path):
    one, other = (app_with(path, value) for value in values_of(path))
    before = deployed(one)
    assert differences(one, before) == []
    assert differences(other, before)
    assert differences(other, deployed(other, before)) == []


COMPATIBLE = [path for path in leaves("1.1.1") if not path.startswith(("uris", "ports", "ipAddress"))]


@settings(derandomize=True, deadline=None, database=None)
@given(st.lists(st.tuples(st.sampled_from(COMPATIBLE), st.integers(0, 1), st.integers(0, 1)), max_size=8))
def test_no_difference_remains_when_several_fields_change(changes):
    one, other = app_with("cmd", "x"), app_with("cmd", "x")
    for path, first, second in changes:
        one |= app_with(path, values_of(path)[first])
        other |= app_with(path, values_of(path)[second])
    assert differences(other, deployed(other, deployed(one))) == []


@pytest.mark.parametrize("name", NETWORKS)
def test_networks_that_marathon_completes_are_no_difference(name):
    assert differences(NETWORKS[name]["file"], NETWORKS[name]["stored"]) == []


@pytest.mark.parametrize(("old", "new"), [("9000", "9001"), ('"networkName"', '"labels": {"a": "b"}, "networkName"')])
def test_an_edit_of_a_translated_field_is_sent(old, new):
    case = NETWORKS["discovery_ports"]
    edited = json.loads(json.dumps(case["file"]).replace(old, new))
    (difference,) = differences(edited, case["stored"])
    assert update_of(edited, [difference]) == edited


def test_a_host_port_of_0_opens_a_port_on_a_container_network():
    closed, opened = (
        {"id": "a", "networks": [{"name": "n"}], "container": {"portMappings": [{"containerPort": 80, **more}]}}
        for more in ({}, {"hostPort": 0})
    )
    assert list(map(str, differences(closed, opened))) == ["container.portMappings[0].hostPort: 0 -> nothing"]
    assert list(map(str, differences(opened, closed))) == ["container.portMappings[0].hostPort: nothing -> 0"]


def test_an_update_returns_to_the_network_of_the_host():
    host, bridge = (app_with("container.docker.network", value) for value in (None, "BRIDGE"))
    assert update_of(host, differences(host, in_15(bridge)))["networks"] == [{"mode": "host"}]


def test_marathon_1_1_takes_the_ports_of_mappings_on_the_network_of_the_host_too():
    """Source: `portsWithRoles` in PortsMatcher.scala of 1.1.1."""
    one, other = (app_with("container.docker.portMappings", [{"hostPort": port}]) for port in (31001, 31002))
    before = deployed(one)
    assert differences(one, before) == []
    assert list(map(str, differences(other, before))) == ["container.portMappings[0].hostPort: 31001 -> 31002"]
    assert differences(other, deployed(other, before)) == []


def test_marathon_1_1_requires_the_ports_of_a_bridge_without_mappings():
    app = app_with("container.docker.network", "BRIDGE") | {"ports": [31001]}
    assert list(map(str, differences(app | {"requirePorts": True}, deployed(app)))) == ["requirePorts: false -> true"]


def test_security_groups_that_later_versions_lose_are_named():
    app = app_with("ipAddress.groups", ["web"])
    assert (dropped_fields(app, "1.4.13"), dropped_fields(app, "1.5.2")) == ((), ("ipAddress.groups",))


# secrets


@pytest.mark.parametrize(
    "fields",
    [
        {"cmd": "serve --password VALUE"},
        {"args": ["--password", "VALUE"]},
        {"env": {"DATABASE_URL": "postgres://shop:VALUE@db/shop"}},
        {"env": {"jwt.secret": "VALUE"}},
        {"env": {"secret.key.base": "VALUE"}},
        {"labels": {"token.of.the.shop": "VALUE"}},
        {"labels": {"auth": "VALUE"}},
        {"uris": ["https://shop:VALUE@files/a"]},
        {"container": {"docker": {"image": "a", "parameters": [{"key": "env", "value": "A=VALUE"}]}}},
        {"container": {"docker": {"image": "a", "credential": {"principal": "me", "secret": "VALUE"}}}},
    ],
    ids=json.dumps,
)
def test_neither_side_of_a_difference_shows_a_secret(fields):
    old, new = ({"id": "a", **json.loads(json.dumps(fields).replace("VALUE", text))} for text in ("quince1", "quince2"))
    for desired, current in ((new, old), (new, {"id": "a"}), ({"id": "a"}, old)):
        (difference,) = differences(desired, in_11(current))
        assert "quince" not in f"{difference} {difference.diff}"


@pytest.mark.parametrize(
    "text",
    [
        "run --password quince3",
        "DB_PASSWORD=quince3",
        "zk://me:quince3@a/b",
        '{"token": "quince3"}',
        "password: quince3",
        "password: quince3\r",
        "{'password': 'quince3'}",
    ],
)
def test_any_result_is_masked_where_it_is_recorded(text, emitted):
    result = StepResult("node1", "own step", Status.CHANGED, text, f"-{text}\n+{text}\n").record()
    assert "quince" not in f"{result} {emitted}"


@pytest.mark.parametrize(
    "text",
    [
        "the secret mysql.root_password is not set",
        'env.PASSWORD: {"secret": "env:A"}',
        "shop.tokens: 3 rows differ",
        "env HTTP_SECRET: (another secret)",
    ],
)
def test_a_result_keeps_what_only_speaks_of_secrets(text):
    result = StepResult("node1", "own step", Status.CHANGED, text, f"+{text}\n")
    assert result.record() == result


@pytest.mark.parametrize("after", ["", "+-----BEGIN PRIVATE KEY-----\n+quince4\n+-----END PRIVATE KEY-----\n"])
@pytest.mark.parametrize(
    "line",
    ["api_key: quince4", "password: a quince4", "password = quince4", "env DB_PASSWORD: quince4", " - token: quince4"],
)
def test_both_sides_of_a_diff_are_masked_also_where_a_summary_quotes_it(line, after):
    diff = f"-{line}\n+{line}\n{after}"
    result = StepResult("node1", "own step", Status.FAILED, f"still shows:\n{diff}", diff).record()
    assert "quince" not in str(result)
