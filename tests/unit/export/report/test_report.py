"""The report of an export: causes, decisions for all apps, addresses, and the exports of earlier releases."""

import html
import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.export import run  # noqa: F401  its modules define the causes
from runbook.export.ledger import CAUSES, leaves
from tests.support.samples.export import DATABASE, PASSWORD, PLAIN, POD, SAMPLES, WEB, docker

EARLIER = Path(__file__).parents[3] / "payloads" / "exports"
TARGETS = ("kubernetes", "compose")


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("out").mkdir()


def export(apps: Any, decisions: str = "", *options: str, target: str = "kubernetes") -> str:
    Path("apps.json").write_text(json.dumps(apps))
    if decisions:
        Path("out/decisions.yml").write_text(decisions)
    result = CliRunner().invoke(main, ["export", target, "apps.json", "--to", "out", *options], catch_exceptions=False)
    assert result.exit_code in (0, 3), result.output  # export/test_repairs.py checks which
    return result.output


def report() -> dict[str, Any]:
    return json.loads(Path("out/report.json").read_text())


def written() -> dict[str, str]:
    return {str(path): path.read_text() for path in Path("out").rglob("*.yaml")}


def test_a_thousand_apps_fit_on_a_screen_with_the_worst_cause_first() -> None:
    apps = [docker(f"/a{number}", env={"DB": f"db{number}.marathon.mesos"}) for number in range(995)]
    lines = export([*apps, *SAMPLES]).splitlines()
    assert len(lines) <= 24
    assert lines[1].startswith("! data loss")
    assert [line.split()[2] for line in lines if " old-cluster " in line] == ["996"]
    harms = [cause["harm"] for cause in report()["causes"]]
    assert harms == sorted(harms, key=["data loss", "exposure", "outage", "behaviour", "none"].index)
    page = Path("out/report.html").read_text()
    assert "db994.marathon.mesos" in page
    assert set(re.findall('href="#(.*?)"', page)) <= set(re.findall(' id="(.*?)"', page))


def test_equal_remarks_are_printed_once_unless_details_are_asked_for() -> None:
    apps = [docker(id, novel=1) for id in ("/a", "/b")]
    assert "! /a novel, /b novel: not a known field" in export(apps)
    assert export(apps, "", "--details").count("! novel: unknown") == 2


def test_one_decision_applies_to_all_apps_and_groups_unless_an_app_has_its_own() -> None:
    group = {"id": "/", "novel": 1, "apps": [docker(id, novel=1, env={"L": "kq7", "M": "old"}) for id in ("/a", "/b")]}
    output = export(
        group,
        "all_apps: {accept: [unknown-field], secret: [env.L], replace: {old: common}}\n"
        "apps: {/b: {plain: [env.L], replace: {old: special}}}",
    )
    assert "accepted: unknown-field (3)" in output
    assert "needs a decision" not in output
    found = [re.findall("kq7|common|special", written()[f"out/apps/{name}.yaml"]) for name in "ab"]
    assert found == [["common"], ["kq7", "special"]]


@pytest.mark.parametrize("target", TARGETS)
def test_accepting_everything_changes_no_app_and_publishes_none(target: str) -> None:
    apps = [*SAMPLES, docker("/admin", labels={"HAPROXY_0_VHOST": "admin.example.org"})]
    export(apps, target=target)
    before = written()
    fields = [remark["field"] for app in report()["apps"] for remark in app["remarks"]]
    output = export(apps, json.dumps({"all_apps": {"accept": [*CAUSES, *fields]}}), target=target)
    assert written() == before
    assert "Ingress" not in before["out/apps/admin.yaml"]
    assert "cannot close a remark that blocks an app: no-image" in output
    assert all((app["status"] == "ready") == bool(app["file"]) for app in report()["apps"])


@pytest.mark.parametrize("decision", ["plain", "secret"])
def test_the_label_of_a_port_can_be_decided(decision: str) -> None:
    app = docker("/a")
    app["container"]["docker"]["portMappings"][0]["labels"] = {"VIP_0": "/kq7:80"}
    export(app, json.dumps({"apps": {"/a": {decision: ["container.docker.portMappings[0].labels.VIP_0"]}}}))
    assert ("kq7" in written()["out/apps/a.yaml"]) == (decision == "plain")


def test_the_page_marks_code_and_escapes_the_definition() -> None:
    export(docker("/a", cmd=f"x db.marathon.mesos '<b>' --token {PASSWORD}", **{"`<b>`": 1}))
    page = Path("out/report.html").read_text()
    assert "<code>replace</code>" in page
    assert "<b>" not in page


def test_no_cause_is_named_like_a_field() -> None:
    assert CAUSES.keys().isdisjoint({*PLAIN, *WEB, *DATABASE, *POD})


@pytest.mark.parametrize("target", TARGETS)
def test_the_proposed_replacements_can_be_pasted(target: str) -> None:
    server, old = docker("/db"), "db.marathon.l4lb.thisdcos.directory:81"
    server["container"]["docker"]["portMappings"][0]["labels"] = {"VIP_0": "/db:81"}
    apps = [server, docker("/web", env={"DB": old})]
    output = export(apps, target=target)
    (new,) = [change["new"] for change in report()["apps"][0]["addresses"] if change["old"] == old]
    pasted = html.unescape(re.findall("(?s)<pre>(all_apps.*?)</pre>", Path("out/report.html").read_text())[0])
    assert pasted in output
    assert pasted in Path("out/decisions.yml").read_text().replace("\n#", "\n")
    assert "ready: 2" in export(apps, pasted, target=target)
    assert new in written()["out/apps/web.yaml"]
    assert "l4lb" not in written()["out/apps/web.yaml"]


@pytest.mark.parametrize("target", TARGETS)
def test_the_export_of_an_earlier_release_is_repeated(target: str) -> None:
    def keys() -> set[tuple[str, ...]]:
        return {tuple(part for part in leaf if isinstance(part, str)) for leaf in leaves(report())}

    shutil.copytree(EARLIER / target, "out", dirs_exist_ok=True)
    apps, old_keys = json.loads((EARLIER / "apps.json").read_text()), keys()
    output = export(apps, target=target)
    assert old_keys - keys() <= {("apps", "remarks", "open")}  # it is left out where it is false
    assert "matches no remark, and can be removed: volumes (apps./web), env.PASSENGER_APP_ENV" in output
    assert "SECRET_CMD_1" in next(line for line in output.splitlines() if "another value" in line)
    assert "/web env.PASSENGER_APP_ENV: no longer has a secret that the last export found" in output
    text = written()["out/apps/web.yaml"]
    assert [word for word in (PASSWORD, "kq7", "Ingress", "3600") if word in text] == ["3600"]

    # `cmd` was accepted for its old name. That $HOST:8500 leads elsewhere is a later remark.
    assert "node-service" in output.partition("closed because their field is accepted")[2]
    assert "accepted by field: 1 app" in Path("out/report.html").read_text()
    confirmed = Path("out/decisions.yml").read_text().replace("[cmd,", "[cmd, node-service,")
    assert "node-service" not in export(apps, confirmed, target=target).partition("closed because")[2]
