"""Definitions of apps: only real differences from what Marathon answers count, and requests contain what they need."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from runbook.errors import AppInvalid, ParameterError, SecretError
from runbook.secrets import Secret
from runbook.services.marathon.definitions import (
    ANYTHING,
    RECORDED,
    STATE,
    app_from_file,
    app_of,
    app_of_task,
    body_of,
    depends_on_version,
    differences,
    dropped_fields,
    fields_of,
    update_of,
    without_fields,
)
from runbook.site import Site
from tests.support.samples.marathon_answers import in_11, in_15

Json = dict[str, Any]

HELLO: Json = {"id": "hello", "cmd": "nc -l $PORT", "cpus": 0.1, "mem": 16, "instances": 4}
MYSQL: Json = {
    "id": "db/mysql",
    "cpus": 0.5,
    "mem": 1024.0,
    "instances": 1,
    "container": {
        "type": "DOCKER",
        "docker": {
            "image": "mysql:5.7.13",
            "network": "BRIDGE",
            "portMappings": [{"containerPort": 3306, "hostPort": 0, "servicePort": 0, "protocol": "tcp"}],
        },
        "volumes": [{"containerPath": "/var/lib/mysql", "hostPath": "/opt/mysql", "mode": "RW"}],
    },
    "constraints": [["hostname", "CLUSTER", "198.51.100.11"]],
    "healthChecks": [{"protocol": "TCP", "gracePeriodSeconds": 60}],
    "env": {"MYSQL_DATABASE": "BucketList"},
}
WEB: Json = {
    "id": "/web",
    "args": ["serve"],
    "ports": [0, 8080],
    "uris": ["http://files/a.tgz"],
    "healthChecks": [{"protocol": "HTTP", "path": "/health"}, {"protocol": "TCP", "portIndex": 1}],
    "constraints": [["hostname", "UNIQUE"], ["rack", "GROUP_BY", "2"]],
    "labels": {"team": "a"},
    "dependencies": ["db/mysql"],
    "upgradeStrategy": {"minimumHealthCapacity": 0.5},
}


@pytest.mark.parametrize("answered", [in_11, in_15])
@pytest.mark.parametrize("app", [HELLO, MYSQL, WEB], ids=["hello", "mysql", "web"])
def test_an_app_does_not_differ_from_its_own_definition(app: Json, answered: Callable[..., Json]) -> None:
    assert differences(app, answered(app)) == []


def test_ports_without_effect_on_the_network_are_no_difference() -> None:
    """`AppNormalization.scala` of 1.5, `Container.scala` of 1.3: otherwise every run would change the app."""
    bridge = {"id": "a", "container": {"docker": {"image": "a:1", "network": "BRIDGE"}}, "requirePorts": True}
    answered = in_15(bridge, requirePorts=False)
    default = {"containerPort": 0, "hostPort": 0, "servicePort": 10001, "name": "default", "protocol": "tcp"}
    answered["container"]["portMappings"] = [{**default, "labels": {}}]
    assert differences(bridge, answered) == []
    mappings = [{"containerPort": 80}]
    for network in ({"network": "HOST"}, {}):
        host = {"id": "a", "container": {"docker": {"image": "a:1", **network, "portMappings": mappings}}}
        assert differences(host, in_11({"id": "a", "container": {"docker": {"image": "a:1", **network}}})) == []
        assert differences(host, in_11(host)) == []


def with_changes(app: Json, *path: str | int, value: Any) -> Json:
    """Return the app with one value changed, or removed if `value` is None."""
    copy: Json = json.loads(json.dumps(app))
    place: Any = copy
    for step in path[:-1]:
        place = place[step]
    if value is None:
        del place[path[-1]]
    else:
        place[path[-1]] = value
    return copy


CHANGES: list[tuple[Json, tuple[str | int, ...], Any, str]] = [
    (HELLO, ("cmd",), "sleep 1", 'cmd: "nc -l $PORT" -> "sleep 1"'),
    (HELLO, ("instances",), 1, "instances: 4 -> 1"),
    (HELLO, ("cpus",), None, "cpus: 0.1 -> 1.0"),
    (HELLO, ("env",), {"A": "1"}, 'env.A: nothing -> "1"'),
    (HELLO, ("ports",), [0, 0], "portDefinitions: "),
    (HELLO, ("ports",), [8500], "portDefinitions[0].port: 10000 -> 8500"),
    (MYSQL, ("container", "docker", "image"), "mysql:8", 'container.docker.image: "mysql:5.7.13" -> "mysql:8"'),
    (MYSQL, ("container", "docker", "network"), "HOST", 'networks: ["container/bridge"] -> ["host"]'),
    (
        MYSQL,
        ("container", "docker", "portMappings", 0, "hostPort"),
        8500,
        "container.portMappings[0].hostPort: 0 -> 8500",
    ),
    (MYSQL, ("container", "volumes", 0, "hostPath"), "/data", 'container.volumes[0].hostPath: "/opt/mysql" -> "/data"'),
    (MYSQL, ("container", "volumes"), None, "container.volumes: "),
    (MYSQL, ("constraints",), None, 'constraints: [["hostname", "CLUSTER", "198.51.100.11"]] -> []'),
    (MYSQL, ("healthChecks", 0, "gracePeriodSeconds"), None, "healthChecks[0].gracePeriodSeconds: 60 -> 300"),
    (MYSQL, ("env", "MYSQL_DATABASE"), "Other", 'env.MYSQL_DATABASE: *** -> "Other"'),
    (WEB, ("uris",), None, "fetch: "),
    (WEB, ("uris", 0), "http://files/b.tgz", 'fetch[0].uri: "http://files/a.tgz" -> "http://files/b.tgz"'),
    (WEB, ("labels", "team"), "b", 'labels.team: "a" -> "b"'),
    (WEB, ("labels",), None, 'labels.team: "a" -> nothing'),
    (WEB, ("healthChecks", 0), None, "healthChecks: "),
    (WEB, ("dependencies",), ["other"], 'dependencies: ["/db/mysql"] -> ["/other"]'),
    (WEB, ("upgradeStrategy", "minimumHealthCapacity"), 1, "upgradeStrategy.minimumHealthCapacity: 0.5 -> 1"),
]


@pytest.mark.parametrize("answered", [in_11, in_15])
@pytest.mark.parametrize(("app", "path", "value", "text"), CHANGES)
def test_a_changed_field_is_the_only_difference(
    app: Json, path: tuple[str | int, ...], value: Any, text: str, answered: Callable[..., Json]
) -> None:
    desired = with_changes(app, *path, value=value)
    assert [str(difference).startswith(text) for difference in differences(desired, answered(app))] == [True]


def test_the_order_of_health_checks_and_constraints_does_not_matter() -> None:
    desired = {**WEB, "healthChecks": WEB["healthChecks"][::-1], "constraints": WEB["constraints"][::-1]}
    assert differences(desired, in_11(WEB)) == []


def test_omitted_fields_are_left_to_marathon() -> None:
    desired = {"id": "hello", "cmd": "nc -l $PORT", "cpus": 0.1, "mem": 16}
    scaled = in_11(HELLO, instances=9, backoffSeconds=30, upgradeStrategy={"minimumHealthCapacity": 0})
    assert differences(desired, scaled) == []


# secrets


def test_a_secret_is_compared_and_never_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DB_PASSWORD", "correct-horse")
    desired = {**MYSQL, "env": {"MYSQL_PASSWORD": {"secret": "env:DB_PASSWORD"}}}
    assert differences(desired, in_11({**MYSQL, "env": {"MYSQL_PASSWORD": "correct-horse"}})) == []
    (changed,) = differences(desired, in_11({**MYSQL, "env": {"MYSQL_PASSWORD": "earlier-one"}}))
    assert str(changed) == "env.MYSQL_PASSWORD: *** -> ***"
    assert "earlier" not in repr(changed)
    assert changed.desired == Secret("correct-horse")
    (missing,) = differences(desired, in_11({**MYSQL, "env": {}}))
    assert str(missing) == "env.MYSQL_PASSWORD: nothing -> ***"
    assert update_of(desired, [missing])["env"] == {"MYSQL_PASSWORD": "correct-horse"}


def test_a_removed_variable_is_masked_because_it_may_be_a_secret() -> None:
    (removed,) = differences(HELLO, in_11({**HELLO, "env": {"TOKEN": "seven-of-nine"}}))
    assert str(removed) == "env.TOKEN: *** -> nothing"


@pytest.mark.parametrize(
    ("name", "former", "desired", "is_shown"),
    [
        ("RELEASE", "1", "2", True),
        ("RELEASE", "v1.9.3", "v1.10.0", True),
        ("RELEASE", "1.9", "2", True),
        ("MODE", "test", "live", True),
        ("MODE", "", "live", True),
        ("JAVA_OPTS", "-Xmx1024m -Dshop=a", "-Xmx512m -Dshop=a", True),
        ("BACKEND", "http://db1:8080/shop", "http://db2:8080/shop", True),
        ("MODE", "test", None, False),
        ("DB", "hunter2", "none", False),
        ("REDIS", "letmein", "changeme", False),
        ("DB", "correct-horse", "none", False),
        ("DB", "swordfish", "", False),
        ("DB", "q8Zr3LmXw7", "Shop2", False),
        ("DB", "correct horse battery staple", "not set", False),
        ("DB", "mysql://shop:tiger1@db/shop", "mysql://shop:tiger2@db/shop", False),
        ("JAVA_OPTS", "-Ddb.pw=tiger", "-Ddb.pw=", False),
        ("ACCOUNT", "83920174", "0", False),
        ("CARD", "4111-2345-1111", "0000-0000-0000", False),
        ("SIM_PIN", "4711", "0", False),
        ("API_TOKEN", "swordfish", "off", False),
    ],
)
def test_a_former_value_is_shown_unless_it_may_be_a_secret(
    name: str, former: str, desired: str | None, is_shown: bool
) -> None:
    variables = {} if desired is None else {name: desired}
    (changed,) = differences({**HELLO, "env": variables}, in_11({**HELLO, "env": {name: former}}))
    shown = f'"{former}"' if is_shown else "***"
    assert str(changed).startswith(f"env.{name}: {shown} -> ")
    assert changed.diff.startswith(f"-env.{name}: {shown}\n")


def test_an_unresolvable_reference_is_refused() -> None:
    with pytest.raises(SecretError, match="NOT_SET_ANYWHERE"):
        differences({**HELLO, "env": {"A": {"secret": "env:NOT_SET_ANYWHERE"}}}, in_11(HELLO))


OWN: Json = {
    **HELLO,
    "env": {"A": {"secret": "secret0"}, "B": {"secret": "env:DB_PASSWORD"}},
    "secrets": {"secret0": {"source": "/db/password"}},
}
"""An app with a secret of Marathon's own store, as app.json of the documentation of 1.4, and one of the runbook's."""


@pytest.mark.parametrize(
    ("current", "desired"),
    [
        ({"cmd": "run --password hunter22"}, {"cmd": "run"}),
        ({"args": ["--password", "hunter22"]}, {"args": ["-v"]}),
        ({"labels": {"API_TOKEN": "hunter22"}}, {}),
        ({"env": {"URL": "mysql://me:hunter22@db/x"}}, {"env": {"URL": "none"}}),
    ],
)
def test_secrets_of_the_current_definition_are_not_shown(current: dict[str, Any], desired: dict[str, Any]) -> None:
    (difference,) = differences({"id": "a", **desired}, in_11({"id": "a", **current}))
    assert "hunter22" not in f"{difference} {difference.diff}"


def test_secrets_of_marathon_itself_are_sent_unchanged_and_compared(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DB_PASSWORD", "correct-horse")
    sent = {"A": {"secret": "secret0"}, "B": "correct-horse"}
    assert body_of(OWN) == {**OWN, "id": "/hello", "env": sent}
    assert differences(OWN, in_15({**OWN, "env": sent})) == []
    (plain,) = differences(OWN, in_15({**OWN, "env": {**sent, "A": "seven-of-nine"}}))
    assert str(plain) == 'env.A: *** -> {"secret": "secret0"}'
    (other,) = differences(OWN, in_15({**OWN, "env": {**sent, "A": {"secret": "secret1"}}}))
    assert str(other) == 'env.A: {"secret": "secret1"} -> {"secret": "secret0"}'
    more = {"secret1": {"source": "/b"}, **OWN["secrets"]}
    (extra,) = differences(OWN, in_15({**OWN, "env": sent, "secrets": more}))
    assert extra.field == "secrets.secret1"
    without = {**OWN, "env": {}, "secrets": {}}
    removed = {difference.field for difference in differences(without, in_15({**OWN, "env": sent}))}
    assert removed == {"env.A", "env.B", "secrets.secret0"}
    text = {**HELLO, "env": {"A": "1"}}
    assert differences(text, in_15({**HELLO, "env": {"A": {"secret": "kept-by-marathon"}}}))[0].field == "env.A"


def test_a_pull_config_with_a_secret_of_marathon_is_sent_unchanged() -> None:
    docker = {"image": "a:1", "pullConfig": {"secret": "secret0"}}
    app = {"id": "a", "container": {"type": "DOCKER", "docker": docker}, "secrets": OWN["secrets"]}
    assert body_of(app)["container"]["docker"] == docker


def test_an_undefined_secret_of_marathon_is_refused_and_not_shown(tmp_path: Path) -> None:
    undefined = {**OWN, "env": {"A": {"secret": "hunter22"}}}
    for use in (body_of, lambda app: differences(app, in_15(HELLO))):
        with pytest.raises(SecretError) as refused:
            use(undefined)
        assert "hunter22" not in str(refused.value)
    file = tmp_path / "app.json"
    file.write_text(json.dumps(OWN))
    assert app_from_file(file)["env"] == OWN["env"]
    file.write_text(json.dumps(undefined))
    with pytest.raises(ParameterError, match=r"env\.A\.secret: is neither a reference to a secret nor a name"):
        app_from_file(file)


# requests


def test_an_update_resets_omitted_fields() -> None:
    current = in_11({**WEB, "env": {"OLD": "1"}, "cpus": 3})
    desired = {"id": "web", "args": ["serve"], "ports": [0, 8080]}
    assert update_of(desired, differences(desired, current)) == {
        "id": "/web",
        "args": ["serve"],
        "ports": [0, 8080],
        "cpus": 1.0,
        "env": {},
        "labels": {},
        "constraints": [],
        "healthChecks": [],
        "dependencies": [],
        "fetch": [],
    }


def test_fields_that_an_update_cannot_remove_are_refused() -> None:
    """`cmd.orElse(app.cmd)`, `args.orElse(app.args)` of AppUpdate.scala: both would be set, which is a 422."""
    mysqld = {"id": "db/mysql", "cmd": "mysqld", "mem": 1024, "cpus": 0.5}
    args = {**{name: value for name, value in HELLO.items() if name != "cmd"}, "args": ["sleep", "1"]}
    cases = (
        (mysqld, MYSQL, "container"),
        (args, HELLO, "cmd"),
        (HELLO, args, "args"),
        ({**args, "cmd": None}, HELLO, "cmd"),
    )
    for desired, current, field in cases:
        for answered in (in_11, in_15):
            with pytest.raises(AppInvalid, match=f"an update cannot remove {field}") as refused:
                update_of(desired, differences(desired, answered(current)))
            assert refused.value.hint.endswith(
                "then create it: that ends its tasks and destroys its persistent volumes"
            )


@pytest.mark.parametrize(
    ("given", "sent"),
    [
        ({"uris": ["http://files/a"], "fetch": [{"uri": "http://files/a"}]}, {"fetch": [{"uri": "http://files/a"}]}),
        ({"uris": [], "fetch": []}, {"fetch": []}),
        ({"uris": ["http://files/a"], "fetch": []}, {"uris": ["http://files/a"]}),
        ({"uris": [], "fetch": None}, {"uris": []}),
        ({"ports": [10000], "portDefinitions": [{"port": 9}]}, {"portDefinitions": [{"port": 9}]}),
        ({"ports": [8080], "portDefinitions": []}, {"ports": [8080]}),
    ],
)
def test_only_one_of_two_names_for_the_same_field_is_sent(given: Json, sent: Json) -> None:
    """Up to 1.4.13 a request with `uris` and `fetch`, even both empty, is a 400 (AppUpdateReads of Formats.scala)."""
    body = body_of({**HELLO, **given})
    assert body == {**HELLO, "id": "/hello", **sent}
    assert differences({**HELLO, **given}, in_11(body)) == []


def test_an_answer_of_marathon_can_be_sent_again() -> None:
    body = body_of(in_11(HELLO))
    assert not body.keys() & {"version", "versionInfo", "tasks", "tasksRunning", "deployments", "uris", "ports"}
    assert body["id"] == "/hello"


# definitions from the parameters and from files


def test_an_app_of_the_parameters_has_its_id_and_keeps_its_references() -> None:
    hosts = "hosts: [{name: a, address: 198.51.100.11, roles: [docker]}]"
    text = f"name: lab\n{hosts}\napps: {{hello: {{cmd: sleep 1, env: {{A: {{secret: 'env:X'}}}}}}}}"
    site = Site.parse(text, Path("lab.yml"))
    assert app_of(site, "hello") == {"id": "/hello", "cmd": "sleep 1", "env": {"A": {"secret": "env:X"}}}
    with pytest.raises(AppInvalid, match=r"lab\.yml declares no app other") as refused:
        app_of(site, "other")
    assert "hello" in str(refused.value.hint)


@pytest.mark.parametrize(("text", "line"), [('{"id":\n oops}', 2), ("[]", 1), ('{"cmd": "true"}', 1)])
def test_a_file_without_an_app_is_refused_with_its_line(tmp_path: Path, text: str, line: int) -> None:
    file = tmp_path / "marathon-test.json"
    with pytest.raises(ParameterError, match="cannot be read"):
        app_from_file(file)
    file.write_text(text)
    with pytest.raises(ParameterError) as refused:
        app_from_file(file)
    (problem,) = refused.value.problems
    assert (problem.file, problem.line) == (file, line)


def test_a_secret_in_a_file_is_a_reference_relative_to_it(tmp_path: Path) -> None:
    file = tmp_path / "app.json"
    file.write_text('{"id": "db",\n"env": {"A": "1",\n"DB_PASSWORD": "hunter22"}}')
    with pytest.raises(ParameterError, match=r"app\.json:3: env\.DB_PASSWORD: must be a reference") as refused:
        app_from_file(file)
    assert "hunter22" not in str(refused.value)
    file.write_text('{"id": "db", "env": {"DB_PASSWORD": {"secret": "file:secret"}}}')
    assert app_from_file(file) == {"id": "/db", "env": {"DB_PASSWORD": {"secret": f"file:{tmp_path}/secret"}}}
    file.write_text('{"id": "db", "env": []}')
    with pytest.raises(ParameterError, match="env: expected a mapping"):
        app_from_file(file)


UUID = "0f4fb44a-e940-4ed9-aaab-798ecd9d94de"


@pytest.mark.parametrize(
    ("task_id", "app"),
    [
        (f"hello.{UUID}", "/hello"),
        (f"shop_web.{UUID}", "/shop/web"),
        (f"shop_web.instance-{UUID}._app.1", "/shop/web"),
        (f"v1.2.{UUID}", "/v1.2"),
        ("ct:1464679950:0:backup:", None),
    ],
)
def test_a_task_id_contains_the_id_of_its_app(task_id: str, app: str | None) -> None:
    assert app_of_task(task_id) == app


# fields that a version of Marathon does not have

SCHEMAS = Path(__file__).parents[3] / "payloads" / "marathon"

# examples/Docker.json of Marathon, in every version
DOCKER: Json = {
    "container": {
        "type": "DOCKER",
        "docker": {"image": "libmesos/ubuntu"},
        "forcePullImage": False,
        "volumes": [
            {"containerPath": "/etc/a", "hostPath": "/var/data/a", "mode": "RO"},
            {"containerPath": "/etc/b", "hostPath": "/var/data/b", "mode": "RW"},
        ],
    },
    "id": "ubuntu",
    "instances": 1,
    "cpus": 0.5,
    "mem": 512,
    "cmd": "while sleep 10; do date -u +%T; done",
}


def recorded_paths(version: str) -> set[str]:
    """Return the paths of the fields in the recorded schemas of a version."""
    paths: set[str] = set()
    for file in sorted((SCHEMAS / version / "schema").glob("App*.json")):
        schema = json.loads(file.read_text(encoding="utf-8"))
        paths |= set(_paths(schema, schema.get("definitions", {}), (), ()))
    return {path for path in paths if path.partition(".")[0] not in STATE}


def _paths(schema: Any, definitions: Json, path: tuple[str, ...], through: tuple[str, ...]) -> Iterator[str]:
    if not isinstance(schema, dict):
        return
    if "$ref" in schema:
        name = schema["$ref"].removeprefix("#/definitions/")
        if name not in through:
            yield from _paths(definitions[name], definitions, path, (*through, name))
    items = schema.get("items", ())
    parts = [part for kind in ("anyOf", "oneOf", "allOf") for part in schema.get(kind, ())]
    for part in [*parts, *(items if isinstance(items, list) else [items])]:
        yield from _paths(part, definitions, path, through)
    for name, inner in schema.get("properties", {}).items():
        yield ".".join((*path, name))
        yield from _paths(inner, definitions, (*path, name), through)
    free = schema.get("additionalProperties") or schema.get("patternProperties")
    if path and (free or (schema.get("type") == "object" and not schema.get("properties") and "items" not in schema)):
        yield ".".join((*path, ANYTHING))


def test_the_table_of_fields_equals_the_recorded_schemas() -> None:
    for version in RECORDED:
        assert fields_of(version) == recorded_paths(version)


BEYOND: Json = {
    "id": "a",
    "cmd": "x",
    "gpus": 1,
    "instnces": 3,
    "env": {"ANY": "1"},
    "labels": {"a.b": "1"},
    "healthChecks": [{"protocol": "TCP"}, {"protocol": "TCP", "delaySeconds": 5, "grace": None, "retry": 1}],
    "container": {"docker": {"image": "a:1", "pullConfig": {"secret": "s"}}, "volumes": [{"hostPth": "/a"}]},
    "secrets": {"s": {"source": "/s"}},
    "tasksRunning": 3,
}
ALWAYS = ("instnces", "healthChecks[1].retry", "container.volumes[0].hostPth")


@pytest.mark.parametrize("version", ["1.1.1", "1.3.0", "1.4.13", "1.5.0", "1.6.590", "1.9.124", "1.11.24", "2.0", "?"])
def test_every_version_drops_misplaced_fields(version: str) -> None:
    assert dropped_fields(DOCKER, version) == ("container.forcePullImage",)
    assert set(ALWAYS) <= set(dropped_fields(BEYOND, version))


@pytest.mark.parametrize(
    ("version", "more"),
    [
        ("1.1.1", ("gpus", "healthChecks[1].delaySeconds", "container.docker.pullConfig", "secrets")),
        ("1.1.7", ("gpus", "healthChecks[1].delaySeconds", "container.docker.pullConfig", "secrets")),
        ("1.2.0", ("container.docker.pullConfig",)),  # between 1.1.1 and 1.4.13: the fields that neither has
        ("1.4.1", ("container.docker.pullConfig",)),
        ("1.5.0", ()),
        ("1.11.24", ()),
    ],
)
def test_earlier_versions_drop_fields_of_later_ones(version: str, more: tuple[str, ...]) -> None:
    dropped = set(dropped_fields(BEYOND, version))
    below = {name for name in dropped if name.startswith(tuple(f"{field}." for field in more))}
    assert dropped - below == {*ALWAYS, *more}


def test_dropped_fields_can_be_removed_from_a_definition() -> None:
    assert without_fields(DOCKER, dropped_fields(DOCKER, "1.1.1"))["container"].keys() == {"type", "docker", "volumes"}
    kept = without_fields(BEYOND, dropped_fields(BEYOND, "1.1.1"))
    assert kept["healthChecks"] == [{"protocol": "TCP"}, {"protocol": "TCP", "grace": None}]
    assert kept["container"] == {"docker": {"image": "a:1"}, "volumes": [{}]}
    assert (kept["env"], kept["labels"]) == (BEYOND["env"], BEYOND["labels"])


def test_a_usual_definition_does_not_depend_on_the_version() -> None:
    assert not depends_on_version({name: value for name, value in DOCKER.items() if name != "container"})
    assert depends_on_version(DOCKER)
    assert depends_on_version(BEYOND)


@pytest.mark.parametrize("version", RECORDED)
def test_documented_apps_have_no_dropped_fields(version: str) -> None:
    """Except for two that the documentation of 1.1.1 has and ReadinessCheckFormat (Formats.scala) does not read."""
    known = {"readinessChecks[0].interval", "readinessChecks[0].timeout"} if version == "1.1.1" else set()
    if version in ("1.6.590", "1.11"):
        known.add("ipAddress.groups")  # AppNormalization.scala does not translate it
    for file in sorted((SCHEMAS / version).glob("app*.json")):
        answer = json.loads(file.read_text(encoding="utf-8"))
        for app in answer["apps"] if "apps" in answer else [answer.get("app", answer)]:
            assert set(dropped_fields(app, version)) <= known, file


@pytest.mark.parametrize("name", ["auth", "AUTH", "Authorization", "REGISTRY_BASIC_AUTH"])
def test_a_desired_variable_with_a_login_is_masked(name: str) -> None:
    (added,) = differences({**HELLO, "env": {name: "anna:Tr0ub4dor"}}, in_11({**HELLO, "env": {}}))
    assert "Tr0ub4dor" not in f"{added} {added.diff}"
    assert "***" in added.diff
