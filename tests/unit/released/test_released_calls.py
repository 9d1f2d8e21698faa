"""The adapters for the first release give its results, and its records line up with later ones."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from runbook import __version__
from runbook.errors import NoLeader
from runbook.records import query, record
from runbook.records.difference import compare
from runbook.records.record_json import derive
from runbook.remote.modes import Mode
from runbook.services import marathon as marathon_package
from runbook.services import mesos as mesos_package
from runbook.services import registry as registry_package
from runbook.services.common.http.client import Answer
from runbook.site import Site

marathon: Any = marathon_package
mesos: Any = mesos_package
registry: Any = registry_package

PAYLOADS = Path(__file__).parents[2] / "payloads"
MASTERS = PAYLOADS / "mesos-0.28.0" / "three-masters"
pytestmark = pytest.mark.filterwarnings("ignore:.* is deprecated. use:DeprecationWarning")


def payload(name: str) -> Any:
    return json.loads((MASTERS / f"{name}.json").read_bytes())


def journal(ending: str) -> Path:
    [directory] = (PAYLOADS / "journals").glob(f"*-{ending}")
    return directory


def test_views_of_masters_have_their_former_fields() -> None:
    state = payload("leader_state")
    view = mesos.MasterView.of(state)
    assert (view.hostname, view.slaves) == (state["hostname"], state["activated_slaves"])
    views = {"a": view, "b": NoLeader("down", "start it")}
    table = mesos.masters_table(views, mesos.Election())
    assert (table["answers"].tolist(), table["problem"][1]) == ([True, False], "down")
    findings = mesos.verdict(views, mesos.Election(), quorum=2, slaves=99)
    assert not mesos.works(findings)
    assert any(f"{view.slaves} of 99 slaves" in finding.what for finding in findings)


def test_tables_of_the_state_take_their_former_arguments() -> None:
    state, metrics = payload("leader_state_after-failover_orphan-task"), payload("leader_metrics_snapshot")
    assert len(mesos.tasks_table(state)) > len(mesos.tasks_table(state, slave_id="none")) == 0
    assert set(mesos.metrics_table(metrics, everything=True)["metric"]) >= set(metrics)
    assert "without their framework" in next(mesos.cluster_findings(state)).what
    assert mesos.fit_table(state, cpus=1000)["lacks"].str.startswith("cpus: 1000 wanted").all()
    assert mesos.fit_table(state)["fits"].all()
    assert mesos.slaves_table(state)["address"].tolist() == [item["pid"].partition("@")[2] for item in state["slaves"]]
    assert mesos.frameworks_table(state)["cpus_used"].tolist() == [0.2, 0.0]


def test_tables_of_marathon_have_their_former_columns() -> None:
    apps = json.loads((PAYLOADS / "marathon" / "1.1.1" / "apps.json").read_bytes())["apps"]
    assert marathon.apps_table(apps)["staged"].tolist() == [app["tasksStaged"] for app in apps]
    task = {"id": "a.1", "appId": "/a", "host": "h", "slaveId": "S1", "healthCheckResults": [{"alive": False}]}
    assert marathon.tasks_table([task]).loc[0, ["slave_id", "problem"]].tolist() == ["S1", "no answer yet"]


def test_logs_of_mesos_are_diagnosed() -> None:
    log = (MASTERS / "slave-incompatible-resources.log").read_text()
    with pytest.warns(DeprecationWarning, match="runbook.causes.logged"):
        diagnoses = mesos.diagnose(log.splitlines())
    assert mesos.diagnoses_table(diagnoses)["remedy"][0] == diagnoses[0].failure.remedy
    [difference, *_] = mesos.incompatible(*mesos.SlaveInfo.of_log(log))
    assert difference.wanted != difference.stored
    table = mesos.milestones_table(["I1 slave.cpp:1] Finished recovery"], mesos.REGISTRATION)
    assert table["reached"].tolist() == [True, False, False]


def test_ranges_are_written_as_by_mesos() -> None:
    ranges = mesos.Ranges.parse("[1-10]")
    assert str(ranges - mesos.Ranges([(4, 5)])) == "[1-3, 6-10]"
    listening = "State Recv-Q Send-Q Local\nLISTEN 0 128 *:2 *:*\nLISTEN 0 128 :::3 :::*\nLISTEN 0 128 *:22 *:*"
    assert list(mesos.foreign_listeners(listening, ranges, mesos.Ranges([(3, 3)]))) == [2]
    assert "offers no ports" in list(mesos.slave_findings({}, ports=mesos.Ranges()))[-1].what


def test_marathon_has_its_former_methods(monkeypatch: pytest.MonkeyPatch) -> None:
    sent = []
    app = {"id": "/a", "instances": 1, "deployments": [], "version": "v1", "cmd": "old"}

    def send(method: str, path: str, body: object = None, **query: object) -> Answer:
        sent.append((method, path, body, query))
        return Answer(path, 200, {}, json.dumps({"app": app, "deploymentId": "d", "version": "v2"}).encode())

    with marathon.Marathon({"one": "http://127.0.0.1:9"}, auth=("user", "a password")) as client:
        monkeypatch.setattr(client, "_send", send)
        [difference] = client.put(wanted={"id": "a", "cmd": "new"}).differences
        assert (difference.field, difference.present, difference.wanted) == ("cmd", "old", "new")
        sent.clear()
        client.kill(["t"], scale=True)
        client.restart("a", force=True)
        client.cancel("d")
        client.reset_delay("a")
    assert sent == [
        ("POST", "/v2/tasks/delete", {"ids": ["t"]}, {"scale": True}),
        ("POST", "/v2/apps/a/restart", None, {"force": True}),
        ("DELETE", "/v2/deployments/d", None, {"force": True}),
        ("DELETE", "/v2/queue/a/delay", None, {}),
    ]
    queued = [{"app": app, "count": 2, "delay": {"timeLeftSeconds": 3}}]
    assert marathon.queue_table(queued).loc[0, ["app", "waiting", "delay"]].tolist() == ["/a", 2, 3]


def test_images_have_their_history_and_former_members(monkeypatch: pytest.MonkeyPatch) -> None:
    layer = registry.Descriptor("layer", "sha256:1", 7)
    manifest = registry.Manifest("r", "application/vnd.oci.image.manifest.v1+json", "sha256:2", b"{}", layers=(layer,))
    config = registry.ImageConfig.parse(
        b'{"history": [{"created_by": "ENV", "empty_layer": true}, {"created_by": "ADD"}]}'
    )
    assert registry.history_table(manifest, config)["size"].fillna(0).tolist() == [0, 7]
    survey = registry.Survey(("r",), tagged=(registry.Tagged("r", "1", "sha256:2", manifest, (manifest,)),), at=0.0)
    assert (survey.tagged[0].size, survey.tagged[0].images, manifest.size) == (7, (manifest,), 2)
    assert registry.tags_table(found=survey)["tag"].tolist() == ["1"]

    def catalog(size: int, after: str | None) -> Iterator[list[str]]:
        yield from [["a", "b"], ["c"]][bool(after) :]

    with registry.Registry("http://127.0.0.1:9") as client:
        monkeypatch.setattr(client, "catalog", catalog)
        assert (client.page(2), client.page(2, "b")) == ((["a", "b"], "b"), (["c"], None))
        assert (client.address, client.each(len, ["ab"])) == ("127.0.0.1:9", [2])


@pytest.mark.parametrize("order", [1, -1])
def test_the_same_drift_in_records_of_two_releases_is_no_difference(order: int) -> None:
    old, new = (record.history_of(journal(ending)) for ending in ("23225d", "495ab3"))
    differences = compare(*(old, new)[::order])
    assert len(differences.pop(f"only in {new.opened['record']}")) == 2
    [[line]] = differences.values()
    assert "permissions of zookeeper" in line  # a step that the first release did not have


def test_a_query_finds_the_hints_of_the_first_release() -> None:
    [(hint,)] = query.select("SELECT hint FROM checks WHERE NOT holds", [journal("7c9593")]).rows
    assert hint


def test_a_record_has_the_version(tmp_path: Path) -> None:
    site = Site.parse("name: s\nhosts: [{name: a, address: 127.0.0.1, roles: [docker]}]", tmp_path / "site.yml")
    directory = record.begin(tmp_path, site, Mode.PLAN)
    record.release(directory)
    assert query.select("SELECT version FROM records", [directory]).rows == [(__version__,)]
    assert json.loads(derive(record.history_of(directory), b"{}\n", {}, None))["version"] == __version__
