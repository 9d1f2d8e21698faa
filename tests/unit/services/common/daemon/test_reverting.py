"""Which former values return. tests/simulation/test_reverted_lines.py runs that through a chapter."""

import json
from dataclasses import asdict
from pathlib import Path
from unittest.mock import Mock

import pytest

from runbook.engine.hosts import Hosts
from runbook.engine.undo import host_note
from runbook.engine.undo.life_cycle import FormerSetting
from runbook.hosts.facts.docker import SETTINGS
from runbook.operations.adopt.survey import daemon_steps
from runbook.services.common.daemon.reverting import OPAQUE, RevertDecision, RevertibleFlags, label_of
from runbook.services.docker.daemon import RevertibleDaemonJson
from runbook.services.docker.writing import DeclaredDockerSettings
from runbook.services.mesos.flags import SLAVE, flag_source
from runbook.services.mesos.master.chapter import MesosMasters
from runbook.services.syslog.steps import HEADER
from runbook.services.zookeeper import steps as zookeeper
from runbook.services.zookeeper.chapter import ZooKeeper
from runbook.services.zookeeper.process import OWN_UNIT, UNIT_FILE
from runbook.site import Site
from runbook.site.declared import DECLARED_IN
from runbook.steps.json_file import merge_patch
from tests.support.models.host import ModelHost, on_models
from tests.support.running.opening import opener

FORMAT_1 = Path(__file__).parents[4] / "payloads" / "host-notes" / "format-1.json"


def comparison(known, declared, current):
    result = RevertDecision()
    result.add_declared(known, declared, current, ["unloaded"], "now")
    result.add_removed({name: known[name] for name in known.keys() - declared}, current, ())
    return result


@pytest.mark.parametrize(
    ("name", "current", "remembered"),
    [
        ("gc_delay", {}, {"gc_delay": FormerSetting(None, ("new",), "now")}),
        ("gc_delay", {"gc_delay": "old"}, {"gc_delay": FormerSetting("old", ("new",), "now")}),
        ("gc_delay", {"gc_delay": "new"}, {}),
        ("unloaded", {"unloaded": "drift"}, {"unloaded": FormerSetting("drift", ("new",), "now", was_in_force=False)}),
        ("gc_delay", {"gc_delay": OPAQUE}, {}),
        ("store_password", {"store_password": "old"}, {}),
    ],
)
def test_only_a_plain_value_that_changes_is_remembered(name, current, remembered):
    assert comparison({}, {name: "new"}, current).remembered == remembered


@pytest.mark.parametrize(("now", "former"), [("a", "old"), ("by hand", "by hand")])
def test_the_first_former_value_outlasts_only_our_own_values(now, former):
    known = {"gc_delay": FormerSetting("old", ("a",), "first")}
    remembered = comparison(known, {"gc_delay": "b"}, {"gc_delay": now}).remembered
    assert remembered == {"gc_delay": FormerSetting(former, ("b",), "now")}


def test_a_former_value_that_was_not_in_force_does_not_return():
    result = comparison(
        {"gc_delay": FormerSetting("drift", ("a",), "first", was_in_force=False)}, {}, {"gc_delay": "a"}
    )
    assert (result.returning, result.stuck) == ({}, ["gc_delay"])


def test_a_withdrawn_value_gives_way_to_the_one_in_force():
    in_force, pending = (FormerSetting("old", (value,), record, was_in_force=False) for value, record in ("a1", "b2"))
    result = RevertDecision()
    result.add_removed({"x": pending}, {"x": "b"}, {"2"}, in_force={"x": in_force})
    assert (result.returning, result.remembered) == ({"x": "a"}, {"x": in_force})


def test_declared_flags_are_remembered_as_their_files_will_have_them():
    hosts = [{"name": f"node{n}", "address": f"127.0.0.{n}", "roles": list(DECLARED_IN)} for n in (1, 2, 3)]
    flags = {"gc_delay": "2days", "gc_disk_headroom": 0.2, "perf_events": None}
    site = Site.parse(json.dumps({"name": "x", "hosts": hosts, "mesos": {"slave": {"flags": flags}}}), Path("x.yml"))
    declared = RevertibleFlags(site, site.hosts[0], flag_source(SLAVE, site)).declared()
    assert declared == {"gc_delay": "2days", "gc_disk_headroom": "0.2", "perf_events": None}


@pytest.mark.parametrize(("now", "returning"), [("a", {"gc_delay": "old"}), ("by hand", {}), (None, {}), ("old", {})])
def test_only_our_own_value_is_reverted(now, returning):
    result = comparison({"gc_delay": FormerSetting("old", ("a",), "first")}, {}, {"gc_delay": now})
    assert (result.returning, bool(result.remembered)) == (returning, bool(returning))


def daemon_json(settings):
    hosts = [{"name": "a", "address": "127.0.0.1", "roles": ["docker"]}]
    text = json.dumps({"name": "x", "hosts": hosts, "docker": {"settings": settings}})
    site = Site.parse(text, Path("x.yml"))
    return RevertibleDaemonJson(site, site.hosts[0])


@pytest.mark.parametrize("before", [{}, {"debug": False}, {"log-opts": {"max-size": "1m", "labels": "team"}}])
@pytest.mark.parametrize("staying", [{}, {"log-opts": {"max-file": "3"}}])
def test_daemon_json_returns_member_by_member(before, staying):
    def current(content):
        return daemon_json({}).current(ModelHost().write(SETTINGS, json.dumps(content)).facts())

    before = merge_patch(before, staying)
    added = merge_patch({"debug": True, "log-opts": {"max-size": "9m"}}, staying)
    known = comparison({}, daemon_json(added).declared(), current(before)).remembered
    written, later = merge_patch(before, added), daemon_json(staying)
    returning = comparison(known, later.declared(), current(written)).returning
    assert merge_patch(written, {**staying, **later.as_parameters(returning, current(written))}) == before


def test_a_note_of_format_1_opens():
    note = host_note.read(ModelHost().write(host_note.fact().path, FORMAT_1.read_bytes()).facts())
    (unfinished,) = note.unfinished()
    assert unfinished.startswith("service zookeeper did not come back")
    assert "zoo.cfg" in unfinished
    assert note.replaced["service zookeeper"]["maxClientCnxns"].written == ("200",)
    assert note.confirmed


def read_note(data):
    return host_note.read(ModelHost().write(host_note.fact().path, json.dumps(data)).facts())


@pytest.mark.parametrize(
    ("record", "is_returning", "is_confirmed", "pending"),
    [("earlier", False, True, None), ("record-1142", False, False, ("200",)), ("earlier", True, True, ("60",))],
)
def test_an_unconfirmed_setting_of_format_1_moves_to_its_write(record, is_returning, is_confirmed, pending):
    entry = {"former": "60", "written": ["200"], "record": record, "is_returning": is_returning}
    note = read_note(json.loads(FORMAT_1.read_text()) | {"replaced": {"service zookeeper": {"size": entry}}})
    assert note.replaced == (
        {"service zookeeper": {"size": FormerSetting("60", ("200",), record)}} if is_confirmed else {}
    )
    moved = note.writes[-1].settings.get("service zookeeper", {}).get("size")
    assert (moved and moved.written) == pending


def test_a_note_of_format_2_opens_whole():
    data = json.loads(FORMAT_1.with_name("format-2.json").read_text())
    note = read_note(data)
    assert note.writes[-1].settings["service zookeeper"]["maxClientCnxns"].written == ("300",)
    assert json.loads(json.dumps({"format": 2, **asdict(note)})) == data


def test_the_former_settings_are_kept_under_the_label_of_their_daemon():
    hosts = [{"name": f"node{n}", "address": f"127.0.0.{n}", "roles": list(DECLARED_IN)} for n in (1, 2, 3)]
    site = Site.parse(json.dumps({"name": "x", "hosts": hosts}), Path("x.yml"))
    steps = [zookeeper.service(site), *daemon_steps(site).values()]
    assert [step.label for step in steps] == [label_of(role) for role in DECLARED_IN]


def leftovers(emitted):
    return [event["text"] for event in emitted if event["event"] == "note" and " stays, although" in event["text"]]


def three_hosts(**parameters):
    roles = ["zookeeper", "mesos_master"]
    hosts = [{"name": f"node{n}", "address": f"127.0.0.{n}", "roles": roles} for n in (1, 2, 3)]
    return json.dumps({"name": "x", "hosts": hosts, **parameters})


def have(monkeypatch, path, mark):
    """Give node1 our file, node2 that of an administrator, and node3 none."""
    hosts = {"node1": ModelHost().write(path, f"{mark}\n"), "node2": ModelHost().write(path, "# theirs\n")}
    on_models(monkeypatch, lambda name: hosts.get(name, ModelHost()))


@pytest.mark.parametrize(("mode", "is_named"), [("plan", True), ("verify", False)])
def test_a_plan_names_our_rotation_that_stays(working_directory, monkeypatch, emitted, mode, is_named):
    text = three_hosts(improvements={"log_rotation": False})
    path = Site.parse(text, Path("x.yml")).syslog.config
    have(monkeypatch, path, HEADER)
    opener(MesosMasters, working_directory)(text, mode).configure_syslog()
    named = [f"node1: {path} stays, although improvements.log_rotation is false"] * is_named
    assert [note.partition(";")[0] for note in leftovers(emitted)] == named


@pytest.mark.parametrize("at_boot", [False, True])
def test_a_plan_names_our_unit_that_stays(working_directory, monkeypatch, emitted, at_boot):
    have(monkeypatch, UNIT_FILE, OWN_UNIT)
    monkeypatch.setattr(Hosts, "take_turns", Mock(return_value=None))
    opener(ZooKeeper, working_directory)(three_hosts(zookeeper={"start_at_boot": at_boot}), "plan").start()
    named = [f"node1: {UNIT_FILE} stays, although zookeeper.start_at_boot is false"] * (not at_boot)
    assert [note.partition(";")[0] for note in leftovers(emitted)] == named


def test_only_an_insecure_registry_that_the_runbook_has_added_is_removed():
    def current(*entries):
        content = json.dumps({"insecure-registries": entries})
        return daemon_json({}).current(ModelHost().write(SETTINGS, content).facts())

    declared = daemon_json({"insecure-registries": ["theirs:1", "ours:1"]}).declared()
    known = comparison({}, declared, current("theirs:1")).remembered
    returning = comparison(known, {}, current("theirs:1", "ours:1")).returning
    step = DeclaredDockerSettings.of(daemon_json({}).as_parameters(returning, current("theirs:1", "ours:1")))
    assert json.loads(step._edited(b'{"insecure-registries": ["theirs:1", "ours:1"]}')) == {
        "insecure-registries": ["theirs:1"]
    }
