"""An ordinary app is ready. One that would lose data, a neighbour or a secret is not."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from runbook.errors import BackupError
from runbook.export import run
from runbook.export.decisions import template
from runbook.export.reading import sources
from runbook.export.report.result import ExportReport
from runbook.operations.bundle.archive import Member
from runbook.operations.bundle.screening import require_no_secrets
from tests.support.samples.export import Json, docker

on_both = pytest.mark.parametrize("target", ["kubernetes", "compose"])


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def export(target: run.Target, *apps: Json, **decisions: Any) -> ExportReport:
    Path("out").mkdir()
    Path("out/decisions.yml").write_text(json.dumps(decisions))
    Path("apps.json").write_text(json.dumps(apps))
    return run.export(target, sources.read([Path("apps.json")]), Path("out"))


def causes(report: ExportReport) -> set[str]:
    return {remark.cause for remark in report.apps[0].remarks if remark.open}


def app(*paths: str, option: str = "", settings: Json | None = None, **fields: Any) -> Json:
    result = docker("/a", **fields)
    key, _, value = option.partition("=")
    result["container"]["volumes"] = [{"hostPath": path, "containerPath": f"/v{i}"} for i, path in enumerate(paths)]
    result["container"]["docker"] |= {"parameters": [{"key": key, "value": value}] if key else [], **(settings or {})}
    return result


def on_host(cmd: str) -> Json:
    return app(cmd=cmd, settings={"network": "HOST", "portMappings": []})


@on_both
@pytest.mark.parametrize(
    "definition",
    [
        app(healthChecks=[{"path": "/health"}]),
        app(instances=3, settings={"portMappings": [{"containerPort": 80, "servicePort": 10001}]}),
        app("/etc/localtime", cmd="mkdir -p /tmp/cache && exec web"),
        app(uris=["http://files.test/web.conf"], cmd="web -c $MESOS_SANDBOX/web.conf"),
        app(option="label=team=shop"),
        app(option="log-opt=max-size=10m"),
        on_host("web --port $PORT0 --db-port 5432"),
    ],
)
def test_an_ordinary_app_is_ready(target: run.Target, definition: Json) -> None:
    assert causes(export(target, definition)) == set()


@on_both
@pytest.mark.parametrize(
    ("definition", "cause"),
    [
        (app(option="volume=pg:/var/lib/pg"), "lost-volume"),
        (app(option="volume=/srv/pg:/var/lib/pg:Z"), "lost-volume"),
        (app(option="volumes-from=store"), "lost-volume"),
        (app(option="security-opt=no-new-privileges"), "exposure"),
        (app(option="net=none"), "exposure"),
        (app(option="label=SERVICE_NAME=web"), "no-equivalent"),
        (app("/run/media/disk/db"), "data"),
        (app("/etc/localtime", image="postgres:9"), "data"),
        (app("pgdata", image="postgres:9"), "data"),
        (app("/var/run/mysqld"), "old-cluster"),
        (app(labels={"consul": ""}), "old-cluster"),
        (app(labels={"DCOS_SERVICE_PORT_INDEX": "0"}), "old-cluster"),
        (app(cmd="web --statsd-host $HOST"), "node-service"),
        (app(cmd="export CONSUL_HOST=${HOST}; web"), "node-service"),
        (app(cmd="web --proxy $HOST:80"), "node-service"),
        (on_host("web --bind 127.0.0.1:$PORT0"), "node-service"),
        (on_host("web --port $PORT0 --admin-port 9990"), "port"),
        (app(uris=["http://files.test/a"], cmd="mv $MESOS_SANDBOX/a /etc && web"), "restart"),
    ],
)
def test_a_change_is_reported_under_its_cause(target: run.Target, definition: Json, cause: str) -> None:
    assert cause in causes(export(target, definition))


def test_a_check_for_which_another_app_waits_stays_open_under_compose() -> None:
    assert causes(export("compose", app(healthChecks=[{}]), docker("/b", dependencies=["/a"]))) == {"unhealthy"}


def test_a_directory_inside_another_moves_with_it() -> None:
    export("kubernetes", app("/srv/db/logs", "/srv/db", "/srv/db2", tasks=[{"host": "s1"}]))
    _, pod = yaml.safe_load_all(Path("out/data/a/fill.yaml").read_text())
    assert [volume["hostPath"]["path"] for volume in pod["spec"]["volumes"][1:]] == ["/srv/db", "/srv/db2"]


def test_a_directory_of_a_pod_moves_with_one_that_ends_in_a_slash() -> None:
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in "ab"]
    volumes = [{"name": "a", "host": "/srv/db/"}, {"name": "b", "host": "/srv/db/logs"}]
    container = {"name": "c", "image": {"id": "x"}, "volumeMounts": mounts}
    export("compose", {"id": "/a", "containers": [container], "volumes": volumes})
    filler = yaml.safe_load(Path("out/apps/a.yaml").read_text())["services"]["a-fill"]
    assert [volume["source"] for volume in filler["volumes"]] == ["/srv/db"]


@pytest.mark.parametrize(("second", "is_merged"), [("w1", True), ("w2", False)])
def test_the_data_of_two_slaves_needs_two_nodes(second: str, is_merged: bool) -> None:
    definition = app("/srv/db", instances=2, tasks=[{"host": "s1"}, {"host": "s2"}])
    assert ("merged-data" in causes(export("kubernetes", definition, nodes={"s1": "w1", "s2": second}))) == is_merged


def test_the_template_proposes_a_node_for_each_slave() -> None:
    lines = template("kubernetes", [], [], ["s1", "s2"], {}).splitlines()
    assert [line.split()[-1] for line in lines if "worker-" in line] == ["worker-1", "worker-2"]


def test_a_decision_that_matches_nothing_gets_a_warning() -> None:
    decisions = {"registries": {"old.test": "new.test"}, "apps": {"/a": {"service_type": "NodePort"}}}
    warning, _ = export("kubernetes", app(settings={"portMappings": []}), **decisions).warnings
    assert "registries.old.test" in warning
    assert "apps./a.service_type" in warning


@pytest.mark.parametrize(
    "fields",
    [
        {"env": {"PASSWORD": "/swordfish/soup"}},
        {"env": {"SECRET_KEY": "swordfish.key"}},
        {"env": {"HOOK": "https://discord.com/api/webhooks/1/swordfish"}},
        {"cmd": "redis-server --masterauth swordfish"},
        {"args": ["--masterauth", "swordfish"]},
        {"cmd": "consul agent -encrypt swordfish"},
    ],
)
def test_a_secret_reaches_no_file(fields: Json) -> None:
    export("kubernetes", app(**fields))
    assert [path for path in Path("out").rglob("*.*") if "swordfish" in path.read_text()] == []


@pytest.mark.parametrize(
    "fields",
    [
        {"env": {"DB_PASSWORD_ENGINE": "hunter2"}},
        {"env": {"DB_PASSWORD": "disabled"}},
        {"cmd": "run --secret-url=https://files.test/correct/horse"},
        {"args": ["--project-key", "hunter2"]},
    ],
)
def test_a_bundle_refuses_what_an_export_takes_for_a_setting(fields: Json) -> None:
    with pytest.raises(BackupError, match="a secret in"):
        require_no_secrets([Member.of_bytes("parameters/a.json", json.dumps(fields).encode())])


def test_quotes_are_followed_from_one_secret_to_the_next() -> None:
    cmd = """echo "# --password abc1 $(echo --token abc2 .) ." ' --password abc3 .' --password abc4"""
    export("kubernetes", app(cmd=cmd))
    deployment, _ = yaml.safe_load_all(Path("out/apps/a.yaml").read_text())
    command = [word.replace("$$", "$") for word in deployment["spec"]["template"]["spec"]["containers"][0]["command"]]
    output = subprocess.check_output(command, env={f"SECRET_CMD_{n}": f"';{n}" for n in range(1, 5)}, text=True)
    assert output == "# --password ';1 --token ';2 . .  --password ';3 . --password ';4\n"


def test_an_image_that_was_not_inspected_gets_a_warning_although_its_app_is_ready() -> None:
    report = export("kubernetes", app())
    assert report.apps[0].status == "ready"
    assert [warning.partition(":")[0] for warning in report.warnings] == ["1 image not inspected"]
