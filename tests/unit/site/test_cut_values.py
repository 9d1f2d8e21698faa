"""No comma cuts a value silently, and only a written null removes something."""

from pathlib import Path

import pytest
import yaml

from runbook.cli.operate import validated_parameters
from runbook.errors import ParameterError
from runbook.export import decisions
from runbook.site import Site
from runbook.site.yaml_commas import CUT
from runbook.site.yaml_source import parse_apps

SITE = "name: a\nhosts:\n- name: a\n  address: 192.0.2.1\n  roles: [docker]\n"
NO_VALUE = "the key has no value"


@pytest.mark.parametrize(
    ("text", "field", "message"),
    [
        ("mesos: {master: {flags: {roles: web,batch}}}", "mesos.master.flags.roles", CUT),
        ("mesos: {master: {flags: {weights: a=1, b=2, quiet: true}}}", "mesos.master.flags.weights", CUT),
        ("mesos: {slave: {mem: 2,048}}", "mesos.slave.mem", CUT),
        ("zookeeper: {settings: {whitelist: srvr,ruok,mntr}}", "zookeeper.settings.whitelist", CUT),
        ("docker: {settings: {log-opts: {labels: a,b}}}", "docker.settings.log-opts.labels", CUT),
        ("docker: {settings: {labels: [zône=a,b]}}", "docker.settings.labels[0]", CUT),
        ("x-a: &a {b: c,d}\nown: {mine: {<<: *a}}", "own.mine.b", CUT),
        ("apps: {web: {cmd: echo a,b}}", "apps.web.cmd", CUT),
        ("apps: {web: {cmd: a, env: {PEERS: a:1,b:1}}}", "apps.web.env.PEERS", CUT),
        ("apps: {web: {args: [--roles, web,batch]}}", "apps.web.args[1]", CUT),
        ("own: {mine: {rack:r1}}", "own.mine.rack", "YAML reads key and value as one key"),
        ("marathon:\n  flags:\n    ha:\n", "marathon.flags.ha", NO_VALUE),
        ("marathon: {flags: {ha}}", "marathon.flags.ha", NO_VALUE),
        ("  docker: {settings: {log-opts: {tag: }}}", "hosts[0].docker.settings.log-opts.tag", NO_VALUE),
        ("  ssh: {key: }\nssh: {key: id}", "hosts[0].ssh.key", NO_VALUE),
        ("zookeeper: {lock_path: }", "zookeeper.lock_path", NO_VALUE),
    ],
)
def test_one_problem_names_the_place(text: str, field: str, message: str) -> None:
    with pytest.raises(ParameterError) as refused:
        Site.parse(SITE + text, Path("site.yml"))
    assert [(problem.field, problem.message) for problem in refused.value.problems] == [(field, message)]


def test_null_removes_and_sections_may_be_empty() -> None:
    text = "marathon: {flags: {a: null, b: ~}}\nssh:\n  key:\ndocker:\n  settings:\nmesos:\n"
    assert Site.parse(SITE + text, Path("site.yml")).marathon.flags == {"a": None, "b": None}


@pytest.mark.parametrize(
    "text",
    [
        *("a: b,c", '{a: "b,c"}', "{a: 1,b: 2,}", "{a: b, c: }", "{/a, /b}", "[a, b,c]", "[a=1,b=2]", "[a=1, b]"),
        *("[run,--port=80,fast]", "[--a=1,--b]", '["a=1","b"]'),
    ],
)
def test_other_commas_keep_their_meaning(text: str) -> None:
    file, data = parse_apps(text, Path("app.yml"))
    assert (file.problems, data) == ([], yaml.safe_load(text))


def test_decisions(tmp_path: Path) -> None:
    path = tmp_path / "decisions.yml"
    path.write_text("all_apps: {replace: {old: a,b}}")
    with pytest.raises(ParameterError, match=f"^1 problem.*\n.*all_apps.replace.old: {CUT}"):
        decisions.load(path, "compose", [])


def test_arguments_of_operations() -> None:
    notebooks = Path(__file__).parents[3] / "notebooks"
    with pytest.raises(ParameterError, match=CUT):
        validated_parameters("backup", None, notebooks, {"only": "[{a: b,c}]"})
