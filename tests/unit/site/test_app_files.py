"""How apps get into a site: `apps:` and `app_files:`, their validation, and their order."""

import json
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.modes import Mode
from runbook.errors import ParameterError
from runbook.records import record
from runbook.site import Site, read_app, read_apps

HOST = "name: demo\nhosts: [{name: a, address: 192.0.2.1, roles: [docker]}]\n"
PAYLOADS = Path(__file__).parents[2] / "payloads" / "marathon"
WEB = {"id": "web", "cmd": "./web"}


@pytest.fixture(autouse=True)
def _directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "site [1]").mkdir()  # a directory whose name is a glob
    monkeypatch.chdir(tmp_path / "site [1]")


def site(files: dict[str, Any], parameters: str = "app_files: [apps]") -> Site:
    """Return a site with these files in the directory `apps`. Data that is no text is written as JSON."""
    for name, content in files.items():
        path = Path("apps", name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content, indent=1), encoding="utf-8")
    Path("demo.yml").write_text(f"{HOST}{parameters}\n", encoding="utf-8")
    return Site.load("demo.yml")


def problems(files: dict[str, Any], parameters: str = "app_files: [apps]") -> list[str]:
    with pytest.raises(ParameterError) as caught:
        site(files, parameters)
    assert all(problem.hint for problem in caught.value.problems)
    return [str(problem).split("\n")[0].replace(f"{Path.cwd()}/", "") for problem in caught.value.problems]


# files


@pytest.mark.parametrize(
    ("parameters", "keys"),
    [
        ("", ["hello", "centos-marathon"]),
        ("apps:", []),
        ("app_files: []", []),
        ("app_files: [apps]", ["a", "b", "c"]),
        ("app_files: [apps/a.json, apps/*.json, apps/../apps/a.json]", ["a"]),
        ("app_files: ['apps/**/*.json']", ["a", "c"]),
        ("app_files: ['*']", ["a", "b", "c"]),
        ("app_files: [apps/b.yml]\napps: {/own: {cmd: x}}", ["own", "b"]),
    ],
)
def test_which_apps_a_site_has(parameters: str, keys: list[str]) -> None:
    files = {"a.json": {"id": "a"}, "b.yml": "id: b", "deep/c.json": {"id": "/c/"}, "README": "x", ".#a.json": "x"}
    assert list(site(files, parameters).apps) == keys


@pytest.mark.parametrize("entry", ["aps", "apps/*.jsn", "apps"])
def test_an_entry_without_a_file_is_refused(entry: str) -> None:
    (problem,) = problems({"README": "x"}, f"app_files: [{entry}]")
    assert problem.startswith("demo.yml:3: app_files[0]: ")


STATE = {"version": "2016", "tasks": [{"id": "t"}], "lastTaskFailure": {"message": "\x1b[31m"}, "args": None}


@pytest.mark.parametrize(
    "content",
    [
        WEB,
        [WEB],
        {"app": WEB | STATE},
        {"apps": [WEB | STATE]},
        {"id": "/", "apps": [WEB | STATE], "groups": [], "pods": [], "dependencies": [], "version": "2016"},
        {"groups": [], "apps": [WEB]},
    ],
)
def test_every_form_gives_the_same_app(content: Any) -> None:
    assert site({"web.json": content}).apps == {"web": {"cmd": "./web"}}
    assert read_app("apps/web.json") == {"id": "/web", "cmd": "./web"}


@pytest.mark.parametrize("answer", sorted(PAYLOADS.glob("*/apps.json")), ids=lambda path: path.parent.name)
def test_recorded_answers_of_marathon_load(answer: Path) -> None:
    apps = read_apps(answer)
    assert sorted(f"/{key}" for key in apps) == sorted(app["id"] for app in json.loads(answer.read_text())["apps"])
    assert not any("version" in app or "tasksRunning" in app for app in apps.values())


def test_problems_of_all_files_are_shown_together() -> None:
    files = {"a.json": '{"id": "a",\n"cpus": "many",\n"mem": 1, "mem": 2}', "b.json": '{"id": "b",\n}'}
    found = problems(files, "app_files: [apps]\nnmae: x")
    assert [problem for problem in found if "b.json" not in problem] == [
        "apps/a.json:2: cpus: expected a number, got a string",
        "apps/a.json:3: mem: duplicate key, first used in line 3",
        "demo.yml:4: nmae: unknown parameter",
    ]
    assert found[2].endswith("is not JSON: trailing comma before a closing bracket")


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ({"id": "/mqtt", "containers": []}, "1: /mqtt is a pod, and only apps are deployed"),
        ({"id": "iot", "pods": [{"id": "mqtt"}]}, "4: pods[0]: /iot/mqtt is a pod"),
        ([{"id": "/mqtt", "spec": {"containers": []}}], "2: [0]: /mqtt is a pod"),
        ({"id": ""}, "2: id: '' is not the id of a Marathon app"),
        ({"id": "Shop"}, "2: id: 'Shop' is not the id of a Marathon app"),
        ({"id": "../web"}, "2: id: '../web' is not the id"),
        ({"id": "${NAME}"}, "2: id: '${NAME}' has a placeholder"),
        ({"cmd": "x"}, "1: id: required field missing"),
        ({"id": "a", "apps": [{"id": "/b/c"}]}, "5: apps[0].id: /b/c is not inside its group /a"),
        ({"id": "a", "apps": [], "env": {}}, "4: env: /a is a group, which has no such field"),
        ({"id": "a", "dependencies": ["../../b"]}, "4: dependencies[0]: '../../b' is not the id of an app or group"),
        ({"id": "mysql"}, "1: the section `mysql` already defines the app mysql"),
        ([WEB, WEB], "6: [1]: apps/x.json:2 already defines the app web"),
        ([WEB, {"id": "web/a"}], "2: [0]: /web cannot be both an app and the group of /web/a (apps/x.json:6)"),
        ("```json\n{}\n```", "1: is not JSON: the line is a Markdown code fence"),
        ("", "1: is not JSON: the file is empty"),
        ('{"id": "a",\n// note\n}', "2: is not JSON: JSON has no comments"),
        ('{"id": "a"\n，"cpus": 1}', "2: is not JSON: the line contains '，' (U+FF0C"),
        ('{"id": “a”}', "1: is not JSON: the line contains '“' (U+201C"),
        ('{"id": "a",\n"cpus": {{ cpus }}}', "2: is not JSON: it has a placeholder of a template"),
        ('{"id": "a",\n"cpus": NaN}', "2: cpus: not a finite decimal number"),
        ('{"id": "a", "labels": ' + '{"a":' * 900 + "1" + "}" * 901, "1: more than 50 JSON lists or objects"),
    ],
)
def test_a_wrong_file_gets_one_message(content: Any, expected: str) -> None:
    (problem,) = problems({"x.json": content})
    assert problem.startswith(f"apps/x.json:{expected}")


# fields


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"instances": 1.5}, "instances: expected a whole number, got a decimal number"),
        ({"instances": -1}, "instances: -1 is out of range"),
        ({"mem": "1X"}, "mem: expected a number, got a string"),
        ({"ports": [70000]}, "ports[0]: 70000 is out of range"),
        ({"args": "a b"}, "args: expected a list, got a string"),
        ({"constraints": ["hostname:UNIQUE"]}, "constraints[0]: expected a list, got a string"),
        ({"container": {"docker": {"network": "BRIGDE"}}}, "container.docker.network: unknown value 'BRIGDE'"),
        ({"upgradeStrategy": {"minimumHealthCapacity": 50}}, "minimumHealthCapacity: 50 is out of range"),
        ({"labels": {"a": None}}, "labels.a: expected a string, got nothing"),
        ({"labels": {"secret": "x"}}, "labels: a mapping whose only key is `secret`"),
        ({"cmd": {"secret": "x"}}, "cmd.secret: must be a reference to a secret"),
        ({"env": {"A": "a\u202eb"}}, "env.A: contains a control or invisible character (U+202E)"),
        ({"env": {"DB_PASSWORD": "x"}}, "env.DB_PASSWORD: must be a reference to a secret"),
    ],
)
def test_files_and_parameters_get_the_same_validation(fields: dict[str, Any], expected: str) -> None:
    (in_file,) = problems({"x.json": {"id": "web", **fields}})
    (in_section,) = problems({}, f"apps: {json.dumps({'web': fields})}")
    assert expected in in_file
    assert in_section == f"demo.yml:3: apps.web.{in_file.split(': ', 1)[1]}"


def test_what_has_one_reading_is_converted() -> None:
    text = """id: web
cmd: |
  ./web
mem: 1.5G
instances: 2.0
labels: {version: 1.10, public: true}
constraints: [[rack, GROUP_BY, 3]]
container: {docker: {network: bridge, privileged: no}}
env:
  CONFIG: |
    a
    b
newField: {a: [1]}
"""
    assert site({"web.yml": text}).apps["web"] == {
        "cmd": "./web",
        "mem": 1536,
        "instances": 2,
        "labels": {"version": "1.10", "public": "true"},
        "constraints": [["rack", "GROUP_BY", "3"]],
        "container": {"docker": {"network": "BRIDGE", "privileged": False}},
        "env": {"CONFIG": "a\nb\n"},
        "newField": {"a": [1]},
    }


def test_a_missing_secret_is_reported_in_the_file_of_its_app() -> None:
    loaded = site({"web.json": {"id": "shop", "apps": [WEB | {"env": {"A": {"secret": "file:key"}}}]}})
    (problem,) = loaded.missing_secrets({"4"})
    assert (problem.file.name, problem.line, problem.field) == ("web.json", 8, "apps[0].env.A")
    assert problem.message.startswith(f"file:{Path.cwd()}/apps/key: ")


def test_a_record_has_the_apps_without_their_secrets(tmp_path: Path) -> None:
    environment = {"URL": "jdbc:mysql://db/shop?password=teal-finch-9", "MODE": "fast", "TOKEN": {"secret": "env:T"}}
    loaded = site({"web.json": {"id": "web", "args": ["--password", "teal-finch-9"], "env": environment}})
    directory = record.begin(tmp_path / "outputs", loaded, Mode.PLAN)
    record.release(directory)
    opened = json.loads((directory / "journal.jsonl").read_text(encoding="utf-8").splitlines()[0])
    assert opened["parameters"]["apps"]["web"] == {
        "args": ["--password", "***"],
        "env": environment | {"URL": "jdbc:mysql://db/shop?password=***"},
    }


# dependencies

PRODUCT = {
    "id": "product",
    "groups": [
        {
            "id": "service",
            "dependencies": ["../database"],
            "apps": [{"id": "web", "dependencies": ["api", "/mysql", "/auth"]}, {"id": "api"}],
        },
        {"id": "database", "apps": [{"id": "redis"}, {"id": "/product/database/mongo"}]},
    ],
}


def test_groups_are_flattened_and_ordered() -> None:
    loaded = site({"product.json": PRODUCT}, "app_files: [apps]\napps: {front: {dependencies: [/product]}}")
    redis, mongo, api, web = (
        f"product/{key}" for key in ("database/redis", "database/mongo", "service/api", "service/web")
    )
    assert loaded.app_order() == [redis, mongo, api, web, "front"]
    assert loaded.apps[web] == {"dependencies": [f"/{api}", "/mysql", "/auth"]}
    assert loaded.apps[api] == {}  # as in Marathon, so that an app that was deployed in its group does not differ
    assert loaded.app_needs(web) == (api, "mysql", redis, mongo)
    assert loaded.undeclared_dependencies(web) == ("/auth",)
    assert (loaded.app_origin("front"), loaded.app_origin(web)) == ("demo.yml:4", f"{Path.cwd()}/apps/product.json:10")


@pytest.mark.parametrize(
    ("content", "others", "expected"),
    [
        ({"id": "shop/web", "dependencies": ["../db"]}, "{}", "/shop/db"),
        ({"id": "shop/web", "dependencies": ["../db"]}, "{db: {}, shop/db: {}}", "/shop/db"),
        ({"id": "shop/web", "dependencies": ["db"]}, "{shop/db: {}}", "/shop/db"),
        ({"id": "shop", "apps": [{"id": "web", "dependencies": ["../db"]}]}, "{db: {}, shop/db: {}}", "/db"),
        ({"id": "shop", "apps": [{"id": "web", "dependencies": ["../db"]}]}, "{shop/db: {}}", "/shop/db"),
    ],
)
def test_a_relative_dependency_becomes_absolute(content: Any, others: str, expected: str) -> None:
    loaded = site({"x.json": content}, f"app_files: [apps]\napps: {others}")
    assert loaded.apps["shop/web"]["dependencies"] == [expected]


def test_a_cycle_is_refused_with_its_members() -> None:
    files = {
        "a.json": {"id": "a", "dependencies": ["/g"]},
        "g.json": {"id": "g", "dependencies": ["/a"], "apps": [WEB]},
    }
    assert problems(files) == ["apps/a.json:3: dependencies: the dependencies form a cycle: /a -> /g/web -> /a"]


def test_a_chain_of_a_thousand_apps_is_ordered() -> None:
    apps = [{"id": f"a{number}", "dependencies": [f"/a{number + 1}"]} for number in range(1000)]
    assert site({"all.json": apps}).app_order() == [f"a{number}" for number in reversed(range(1000))]


def test_a_file_full_of_problems_is_not_read_to_its_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runbook.site.source.MOST_PROBLEMS", 10)
    (tmp_path / "numbers.json").write_text(str([1] * 1000))
    text = "{name: test, hosts: [{name: node1, address: 127.0.0.1, roles: [docker]}], app_files: [numbers.json]}"
    with pytest.raises(ParameterError, match="stopped reading after 10 problems") as refused:
        Site.parse(text, tmp_path / "site.yml")
    assert len(refused.value.problems) < 15
