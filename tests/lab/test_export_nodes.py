"""The apps of the running cluster, exported to Compose, run on the lab's engine and answer as under Marathon."""

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pymysql
import pytest
from click.testing import CliRunner

from rehearsal import Lab
from rehearsal.waiting import until
from runbook.cli import main
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.services.mysql import steps as mysql
from runbook.site import Site
from runbook.site.mysql_definition import DATA, PASSWORD, ROOT_PASSWORD
from runbook.site.secret_files import MOUNT
from tests.support.lab.chapters import Operate
from tests.support.programs import conda_forge

pytestmark = pytest.mark.long(part="export")

Compose = Callable[..., subprocess.CompletedProcess[str]]

TOKEN = "a $ecret of the lab"
SERVE = 'mkdir /www; echo "$MARATHON_APP_ID $API_TOKEN" > /www/index.html; exec httpd -f -p 8000 -h /www'
OVERRIDE = """\
services:
  mysql:
    ports: !override ["3306"]
    volumes: ["./data:{data}", "./secrets:{secrets}:ro"]
networks:
  default:
    driver_opts: {{com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}}
"""
"""Keeps the test to loopback, to free ports and to its own directory."""


@pytest.fixture
def web(operate: Operate, site: Site) -> Iterator[None]:
    docker = {"image": site.image("userland").tag, "network": "BRIDGE", "portMappings": [{"containerPort": 8000}]}
    app = {"id": "/web", "cmd": SERVE, "cpus": 0.1, "mem": 32, "env": {"API_TOKEN": TOKEN}}
    check = {"protocol": "HTTP", "path": "/", "intervalSeconds": 2, "timeoutSeconds": 1, "maxConsecutiveFailures": 60}
    with Marathon.of(site) as marathon:
        change = marathon.put({**app, "container": {"type": "DOCKER", "docker": docker}, "healthChecks": [check]})
        try:
            follow(marathon, change)
            yield
        finally:
            follow(marathon, marathon.delete("/web", force=True))


@pytest.fixture
def compose(lab: Lab, site: Site, tmp_path: Path) -> Iterator[Compose]:
    program, directory = conda_forge.compose(), tmp_path / "export"
    for name in ("userland", site.mysql.image):
        with site.image(name).file.open("rb") as archive:
            lab.engine.client.images.load(archive)

    def run(*words: str, **variables: str) -> subprocess.CompletedProcess[str]:
        command = [program, "-p", f"export-{os.getpid()}", "-f", "compose.yaml", "-f", "override.yaml", *words]
        environment = {"DOCKER_HOST": lab.engine.address, "HOME": str(tmp_path), **variables}
        return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=400)

    yield run
    if (directory / "override.yaml").exists():
        ended = run("down", "--volumes", "--timeout", "1")
        assert ended.returncode == 0, ended.stderr


def test_exported_apps_answer_as_before(
    web: None, lab: Lab, compose: Compose, operate: Operate, site: Site, tmp_path: Path
) -> None:
    directory = tmp_path / "export"
    directory.mkdir()
    like_a_slave = lab.engine.client.containers.get(lab.nodes[0].container).image.tags[0]  # hello needs their `nc`
    decisions = {"base_image": like_a_slave, "apps": {"/mysql": {"may_be_empty": [DATA, MOUNT]}}}
    (directory / "decisions.yml").write_text(json.dumps(decisions))
    assert operate("export_apps", mode="plan", target="compose", to=str(directory)).outcome == "ok"
    assert not [path for path in directory.rglob("*") if path.is_file() and TOKEN in path.read_text()]
    apps = {app["id"]: app for app in json.loads((directory / "report.json").read_text())["apps"]}
    host = mysql.data_host(site).address
    assert ([host], site.mysql.volume) in [(move["hosts"], move["path"]) for move in apps["/mysql"]["data"]]

    (directory / "override.yaml").write_text(OVERRIDE.format(data=DATA, secrets=MOUNT))
    for name in ("data", "secrets"):
        (directory / name).mkdir()
    for name in (ROOT_PASSWORD, PASSWORD):
        (directory / "secrets" / name).write_text("moved-password")
    without_secret = compose("up", "--detach", "web")
    assert without_secret.returncode != 0
    assert "WEB__API_TOKEN" in without_secret.stderr.splitlines()[-1]
    started = compose("up", "--detach", "--wait", "hello", "web", "mysql", WEB__API_TOKEN=TOKEN)
    assert started.returncode == 0, started.stderr + compose("logs").stdout

    lines = compose("ps", "--format", "json").stdout.splitlines()
    ports = {item["Service"]: item["Publishers"][-1]["PublishedPort"] for item in map(json.loads, lines)}

    def is_same(app: str) -> bool:
        words = ["export", "compare", str(site.file), "--new", f"{app}=127.0.0.1:{ports[app]}"]
        result = CliRunner().invoke(main, [*words, *([] if app == "mysql" else ["--path", "/"])])
        print(result.output)
        return result.exit_code == 0

    for app in ("web", "mysql", "hello"):
        until(lambda app=app: is_same(app), seconds=60, pause=1)  # hello does not listen between two requests
    login = {"user": site.mysql.user, "password": "moved-password", "database": site.mysql.database}
    with pymysql.connect(host="127.0.0.1", port=ports["mysql"], **login) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT DATABASE()")
        assert cursor.fetchone() == (site.mysql.database,)
