"""The JSON Schema accepts what loads, and marks the usual mistakes."""

import json
from pathlib import Path

import pytest
from jsonschema import Draft7Validator

from runbook.errors import ParameterError
from runbook.run.workspace import layout
from runbook.site import Site, editor_schema
from tests.support.editor import complaints, complaints_by_own_schema
from tests.support.paths import CHECKOUT

SMALL = "name: x\nhosts: [{name: a, address: 192.0.2.1, roles: [docker]}]\n"


def loads(path):
    try:
        Site.load(path)
    except ParameterError:
        return False
    return True


def test_it_is_a_schema():
    assert Draft7Validator(Draft7Validator.META_SCHEMA).is_valid(json.loads(editor_schema.SOURCE.read_text()))


def test_every_parameter_file_of_the_repository_that_loads_is_valid():
    directories = ("parameters", "tests", "examples", "docs", "outputs/example")
    files = [path for name in directories for path in (CHECKOUT / name).rglob("*.y*ml") if loads(path)]
    assert len(files) > 5
    found = {path: set(complaints(path.read_text("utf-8-sig"))) for path in files}
    for path in (CHECKOUT / "tests/payloads/parameters").rglob("production.yml"):
        found[path] -= {"$", "$.backups"}  # an editor marks the keys of old releases that no longer have an effect
    assert {path: places for path, places in found.items() if places} == {}


@pytest.mark.parametrize(
    "text",
    [
        "mesos:",
        "approvals:",
        "require_reason: Yes",
        "approvers: 1",
        "approvals: [restart-docker, {gate: kill-task, until: 2030-01-01}]",
        "mysql: {mem: 2G}",
        "x-login: &login {user: operator}\nssh: *login",
        "open_ports: [8000-9100, 22]",
        "marathon: {flags: {max_apps: 5, ha: true, webui_url: null}}",
    ],
)
def test_short_forms_are_valid(text):
    Site.parse(SMALL + text, Path("x.yml"))
    assert complaints(SMALL + text) == []


@pytest.mark.parametrize(
    ("text", "place"),
    [
        (SMALL + "mesos: {mastr: {}}", "$.mesos"),
        (SMALL + "ssh: {port: 70000}", "$.ssh.port"),
        (SMALL + "mysql: {password: hunter2}", "$.mysql.password"),
        (SMALL + "require_reason: perhaps", "$.require_reason"),
        (SMALL.replace("docker", "dokcer"), "$.hosts[0].roles[0]"),
        ("name: x", "$"),
        (SMALL.replace("roles:", "overrides: {docker.verison: a}, roles:"), "$.hosts[0].overrides"),
        (SMALL.replace("roles:", "overrides: {docker.package: 1}, roles:"), "$.hosts[0].overrides['docker.package']"),
    ],
)
def test_a_mistake_is_marked(text, place):
    assert complaints(text) == [place]


def test_files_from_init_refer_to_a_copy_that_an_upgrade_renews(tmp_path):
    file = layout.create(tmp_path, "mine", ["192.0.2.1"], None, None)
    assert complaints_by_own_schema(file) == complaints_by_own_schema(file.with_name("example.yml")) == []
    file.with_name(editor_schema.NAME).write_text("false")
    assert layout.upgrade(tmp_path) == []
    assert complaints_by_own_schema(file) == []
