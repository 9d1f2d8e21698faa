"""Which former values return. tests/simulation/test_reverted_lines.py runs that through a chapter."""

import json
from pathlib import Path

import pytest

from runbook.remote.engine import host_note
from runbook.remote.engine.life_cycle import FormerSetting
from runbook.services.common.daemon.reverting import OPAQUE, RevertDecision
from runbook.services.docker.client import SETTINGS
from runbook.services.docker.revertible import RevertibleDaemonJson
from runbook.site import Site
from runbook.steps.json_file import merge_patch
from tests.support.models.host import ModelHost

FORMAT_1 = Path(__file__).parents[3] / "payloads" / "host-notes" / "format-1.json"


def comparison(known, declared, current):
    result = RevertDecision()
    result.add_declared(known, declared, current, ["unloaded"], "now")
    result.add_removed({name: known[name] for name in known.keys() - declared}, current, (), reverts=True)
    return result


@pytest.mark.parametrize(
    ("name", "current", "remembered"),
    [
        ("gc_delay", {}, {"gc_delay": FormerSetting(None, ("new",), "now")}),
        ("gc_delay", {"gc_delay": "old"}, {"gc_delay": FormerSetting("old", ("new",), "now")}),
        ("gc_delay", {"gc_delay": "new"}, {"gc_delay": FormerSetting("new", ("new",), "now")}),
        ("unloaded", {"unloaded": "drift"}, {}),
        ("gc_delay", {"gc_delay": OPAQUE}, {}),
        ("store_password", {"store_password": "old"}, {}),
    ],
)
def test_only_a_plain_value_in_force_is_remembered(name, current, remembered):
    assert comparison({}, {name: "new"}, current).remembered == remembered


def test_the_first_former_value_outlasts_further_values_and_drift():
    known = {"gc_delay": FormerSetting("old", ("a",), "first")}
    for now in ("a", "by hand"):
        remembered = comparison(known, {"gc_delay": "b"}, {"gc_delay": now}).remembered
        assert remembered == {"gc_delay": FormerSetting("old", ("a", "b"), "first")}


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
