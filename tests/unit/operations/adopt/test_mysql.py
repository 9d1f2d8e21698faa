"""MySQL's app stays as `adopt` found it, and each changed line changes one thing."""

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from runbook.errors import ParameterError
from runbook.operations.adopt import writing
from runbook.operations.adopt.apps import adopted
from runbook.services.marathon.definitions import App, body_of, differences, update_of
from runbook.services.mysql import restart, steps
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account
from runbook.services.mysql.durability import why_untestable
from runbook.services.mysql.steps import mysql_app
from runbook.site import Site
from runbook.site.mysql_definition import DATA
from runbook.views.findings import Severity
from tests.support.samples.marathon_answers import in_11, in_15, task

Adopt = Callable[..., Site]

HOST = "192.0.2.1"
SITE = {
    "name": "mine",
    "hosts": [
        {"name": "a", "address": HOST, "roles": ["zookeeper", "mesos_master", "mesos_slave", "marathon", "docker"]}
    ],
    "zookeeper": {"allow_even": True},
    "mesos": {"master": {"allow_even": True}},
}
ROOT = {"MYSQL_ROOT_PASSWORD": "heron-under-ice"}
ENV = ROOT | {"MYSQL_USER": "clerk", "MYSQL_PASSWORD": "otter-over-sand", "MYSQL_DATABASE": "shop"}
FILES, CHECK = {"mysql_password_files": True}, {"mysql_health_check": True}


def database(docker: App | None = None, volume: str = "/srv/mysql", **fields: Any) -> App:
    bridged = {"image": "mysql:5.7.13", "network": "BRIDGE", "portMappings": [{"containerPort": 3306, "hostPort": 0}]}
    volumes = [{"containerPath": "/etc/mysql/conf.d", "hostPath": "/srv/conf", "mode": "RO"}]
    if volume:
        volumes.append({"containerPath": DATA, "hostPath": volume, "mode": "RW"})
    return {
        "id": "/shop/db",
        "cpus": 1,
        "mem": 768,
        "instances": 1,
        "env": ENV,
        "constraints": [["hostname", "CLUSTER", HOST]],
        "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
        "container": {"type": "DOCKER", "docker": bridged | (docker or {}), "volumes": volumes},
        **fields,
    }


APPS = {
    "plain": database(),
    "cmd": database(cmd="ulimit -n 4096; exec docker-entrypoint.sh mysqld --skip-name-resolve"),
    "args": database(args=["--sql-mode=", "--init-connect=SET NAMES utf8"], labels={"team": "shop"}),
    "host network": database({"network": "HOST", "portMappings": []}, args=["--port=3307"]),
    "two ports": database({"portMappings": [{"containerPort": 9104}, {"containerPort": 3306, "hostPort": 31306}]}),
    "own check": database(healthChecks=[{"protocol": "COMMAND", "command": {"value": "mysqladmin ping"}}]),
    "further secret": database(env=ENV | {"REPLICATION_PASSWORD": "crane-in-the-reeds"}),
    "bare": database({"image": "mysql"}, "", env=ROOT, constraints=[]),
    "refused values": database(
        volume="/tmp/db/", instances=0, env=ENV | {"MYSQL_USER": "root", "MYSQL_DATABASE": "a-b"}
    ),
}


@pytest.fixture
def adopt(monkeypatch: pytest.MonkeyPatch) -> Adopt:
    def site_of(app: App, improvements: App | None = None, **edits: Any) -> Site:
        result = adopted([app | {"tasks": [{"id": "db.1", "host": HOST}]}], {HOST: "a"})
        assert {finding.severity for finding in result.findings} <= {Severity.WARNING}
        data = {
            "mysql": result.mysql | edits,
            "improvements": result.improvements | (improvements or {}),
            "images": {"mysql": {"tag": result.images["mysql"], "file": "mysql.tar", "sha256": "0" * 64}},
        }
        text = writing.text(SITE | data, {})
        for reference, value in result.secrets.items():
            assert value not in text
            monkeypatch.setenv(reference.removeprefix("env:"), value)
        return Site.parse(text, Path("mine.yml"))

    return site_of


def changed(site: Site, running: App) -> set[str]:
    found = differences(mysql_app(site), running)
    update_of(mysql_app(site), found)
    return {difference.top_field for difference in found}


@pytest.mark.parametrize("answer", [in_11, in_15])
@pytest.mark.parametrize("name", APPS)
def test_only_what_is_edited_differs(adopt: Adopt, name: str, answer: Callable[[App], App]) -> None:
    running = answer(APPS[name])
    site = adopt(running)
    assert (changed(site, running), site.missing_secrets()) == (set(), [])
    assert changed(site, running | {"labels": {"by": "hand"}}) == {"labels"}
    assert changed(adopt(running, mem=900), running) == {"mem"}
    assert changed(adopt(running, CHECK), running) == {"healthChecks"}
    assert changed(adopt(running, FILES), running) == {"env", "container", "args" if running.get("args") else "cmd"}

    improved = answer(body_of(mysql_app(adopt(running, FILES | CHECK))))
    again = adopt(improved)
    assert "heron" not in str(improved)
    assert (again.improvements.mysql_password_files, again.improvements.mysql_health_check) == (True, True)
    assert changed(again, improved) == set()


@pytest.mark.parametrize("answer", [in_11, in_15])
def test_the_runbooks_own_app_needs_no_definition(adopt: Adopt, answer: Callable[[App], App]) -> None:
    site = adopt(database(), FILES | CHECK, definition=None, binary_log_days=7)
    assert adopt(answer(mysql_app(site))).mysql.model_dump() == site.mysql.model_dump()


def test_what_is_absent_gets_no_default(adopt: Adopt) -> None:
    site = adopt(APPS["bare"] | {"mem": 128})
    assert (site.mysql.user, site.mysql.password, site.mysql.database, site.mysql.volume) == (None,) * 4
    assert (site.mysql.mem, Account.of_app(site).user) == (128, "root")
    assert [step.label for step in steps.preparation(site)] == ["image mysql:latest"]
    assert why_untestable(site)
    assert adopt(database(env={"MYSQL_ALLOW_EMPTY_PASSWORD": "yes"})).mysql.root_password is None


@pytest.mark.parametrize(("name", "port"), [("plain", 8500), ("two ports", 31306), ("host network", 3307)])
def test_clients_get_the_port_of_the_server(adopt: Adopt, name: str, port: int) -> None:
    assert Placement.of(adopt(APPS[name]), [task(1, ports=[8500, 31306])]).port == port


def test_the_directory_may_be_an_option_of_docker(adopt: Adopt) -> None:
    app = database({"parameters": [{"key": "volume", "value": f"/data/db/:{DATA}:Z"}]}, "")
    assert adopt(app).mysql.volume == "/data/db"


def test_arguments_reach_the_entrypoint_unchanged(adopt: Adopt, tmp_path: Path) -> None:
    (tmp_path / "docker-entrypoint.sh").write_text("#!/bin/sh\nprintf '%s\\n' \"$@\"\n")
    (tmp_path / "docker-entrypoint.sh").chmod(0o755)
    arguments = mysql_app(adopt(APPS["args"], FILES))["args"]
    output = subprocess.check_output(arguments, env={"PATH": f"{tmp_path}:/bin"}, text=True)
    assert output.splitlines() == APPS["args"]["args"]


@pytest.mark.parametrize(
    ("app", "edits", "message"),
    [
        (database(mem=128), {"mem": 512}, "mysql.mem: no effect"),
        (database(), {"user": None}, "mysql.user has no value"),
        (database(), {"definition": {"mem": "$mysql.men"}}, "did you mean mem"),
        (database(), {"definition": None, "volume": None}, "got nothing"),
        (database(cmd="mysqld | tee log"), {"binary_log_days": 7}, "does not end with mysqld"),
        (database({"parameters": [{"key": "user", "value": "999"}]}), {"improvements": FILES}, "sets a user"),
        (database({"portMappings": []}), {"improvements": CHECK}, "publishes no port"),
    ],
)
def test_a_line_that_cannot_work_is_refused(adopt: Adopt, app: App, edits: App, message: str) -> None:
    with pytest.raises(ParameterError, match=message) as refused:
        adopt(app, **edits)
    assert len(refused.value.problems) == 1


@pytest.mark.parametrize(
    ("app", "cause"),
    [
        (database(volume=""), "would start empty"),
        (database(constraints=[]), "is not tied"),
        (database(upgradeStrategy=None), "a second server"),
        (database({"image": "mysql", "forcePullImage": True}), "would pull"),
    ],
)
def test_a_restart_that_could_lose_data_is_refused(adopt: Adopt, app: App, cause: str) -> None:
    site = adopt(app, mem=900)
    (refusal,) = restart.dangers(site, app, mysql_app(site), HOST)
    assert cause in refusal.cause


def test_password_files_do_not_replace_an_images_own_command(adopt: Adopt) -> None:
    site, official = adopt(database(), FILES), {"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["mysqld"]}
    assert not list(restart.unfit_image(site, mysql_app(site), official))
    assert list(restart.unfit_image(site, mysql_app(site), official | {"Cmd": ["mysqld", "--ansi"]}))
