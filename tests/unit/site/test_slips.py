"""Slips in a parameter file that would load as something else, and a name that only looks like one."""

import functools
import json
from importlib.resources import files
from pathlib import Path
from typing import Any

import pytest

from runbook.errors import ParameterError
from runbook.site import Site
from runbook.site.app_fields import unknown_fields

ROLES = ["zookeeper", "mesos_master", "mesos_slave", "marathon", "docker"]
HOSTS = [{"name": f"node{number}", "address": f"192.0.2.{number}", "roles": ROLES} for number in (1, 2, 3)]
LISTS = {
    "portMappings",
    "parameters",
    "volumes",
    "fetch",
    "healthChecks",
    "readinessChecks",
    "networks",
    "portDefinitions",
}


def load(directory: Path, text: str) -> Site:
    (directory / "site.yml").write_text(f"name: shop\nhosts: {json.dumps(HOSTS)}\n{text}")
    return Site.load(directory / "site.yml")


def test_a_misspelt_field_of_an_app_is_a_warning(tmp_path: Path) -> None:
    (tmp_path / "db.json").write_text('{"id": "db", "cmd": "x", "tasks": [],\n"healthChecks": [{"pth": "/"}]}')
    site = load(tmp_path, "apps: {web: {cmd: x, instance: 2, labels: {any: name}}}\napp_files: [db.json]")
    assert [(problem.file.name, problem.line, problem.hint) for problem in site.without_effect()] == [
        ("db.json", 2, "did you mean path?"),
        ("site.yml", 3, "did you mean instances?"),
    ]


def test_no_field_of_a_recorded_marathon_is_unknown() -> None:
    def nest(value: Any, name: str) -> Any:
        return {name: [value] if name in LISTS else value}

    paths = json.loads((files("runbook.services.marathon") / "fields.json").read_text()).keys() - {"id"}
    apps = [functools.reduce(nest, reversed(path.split(".")), None) for path in paths]
    assert [place for app in apps for place, _ in unknown_fields(app, ())] == []


@pytest.mark.parametrize("written", ["2.048", "16.000"])
def test_memory_with_a_dot_between_thousands_is_refused(tmp_path: Path, written: str) -> None:
    with pytest.raises(ParameterError) as caught:
        load(tmp_path, f"mesos: {{slave: {{mem: {written}}}}}")
    (problem,) = caught.value.problems
    assert (problem.field, problem.hint.split()[1]) == ("mesos.slave.mem", written.replace(".", ""))
    assert load(tmp_path, "mesos: {slave: {mem: 2048.125}}").mesos.slave.mem == 2048.125


def test_the_ssh_user_may_have_a_domain(tmp_path: Path) -> None:
    assert load(tmp_path, r"ssh: {user: CORP\anna}").hosts[0].ssh.user == r"CORP\anna"
    for name in ("anna\\", r"\anna", r"a\b\c", r"-a\b"):
        with pytest.raises(ParameterError):
            load(tmp_path, f"ssh: {{user: '{name}'}}")
