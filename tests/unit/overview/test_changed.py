"""The parts that are not well are compared with their parameters, by the steps of the chapters."""

import json
from dataclasses import asdict
from pathlib import Path

import pytest

from runbook.cluster.causes import Area
from runbook.cluster.causes.diagnosis import Diagnosis
from runbook.engine.undo import host_note
from runbook.engine.undo.life_cycle import FormerSetting, HostUndo
from runbook.hosts.facts import Unknown
from runbook.overview import changed
from runbook.overview.changed import Comparison, StepDifference, compare_unwell
from runbook.overview.changed_text import comparison_lines
from runbook.overview.comparison import compared_sections
from runbook.overview.parts import PartStatus
from runbook.site import Site
from runbook.views.findings import Finding, Severity
from tests.support.models.cluster import ModelCluster
from tests.support.models.host import ModelHost

HOSTS = "".join(f"- {{name: node{n}, address: 127.0.0.{n}, roles: [zookeeper]}}\n" for n in (1, 2, 3))
SITE = Site.parse(f"name: x\nhosts:\n{HOSTS}", Path("x.yml"))
UNWELL = PartStatus("ZooKeeper", Severity.WARNING, "", {"node1": "leader", "node2": "no answer", "node3": "follower"})


@pytest.fixture(autouse=True)
def only_the_ids(monkeypatch):
    """The other sections also ask the members."""

    def sections(*arguments):
        return [section for section in compared_sections(*arguments) if section.number == "2.2.1"]

    monkeypatch.setattr(changed, "compared_sections", sections)
    monkeypatch.setattr(changed, "_find_last_error", lambda cluster, area, host: "")


def member(myid):
    return ModelHost().write(f"{SITE.zookeeper.data_dir}/myid", f"{myid}\n")


def compared(second, part=UNWELL, **diagnosis):
    with ModelCluster(SITE, {"node1": member(1), "node2": second, "node3": member(3)}) as cluster:
        return {item.subject: item for item in compare_unwell(cluster, [part], Diagnosis(**diagnosis))}


def test_without_a_cause_all_members_are_compared_and_the_ill_one_comes_first():
    comparisons = compared(ModelHost().mkdir(SITE.zookeeper.data_dir))
    assert list(comparisons) == ["node2", "node1", "node3"]
    (difference,) = comparisons["node2"].differences
    assert difference.step.endswith("/myid")
    assert "+2" in difference.diff
    assert comparisons["node1"] == Comparison(Area.ZOOKEEPER, "node1")


def test_a_setting_that_an_apply_would_revert_is_compared_with_its_former_value(monkeypatch):
    site = Site.parse(f"name: x\nhosts:\n{HOSTS}", Path("x.yml"))
    note = HostUndo(replaced={"service zookeeper": {"maxClientCnxns": FormerSetting("60", ("200",), "earlier")}})
    host = member(2).write(f"{site.zookeeper.conf_dir}/zoo.cfg", "maxClientCnxns=200\n")
    host.write(host_note.fact().path, json.dumps({"format": 1, **asdict(note)}))
    monkeypatch.setattr(
        changed,
        "compared_sections",
        lambda *given: [item for item in compared_sections(*given) if item.number == "2.2.2"],
    )
    with ModelCluster(site, {"node1": member(1), "node2": host, "node3": member(3)}) as cluster:
        second, *_ = compare_unwell(cluster, [UNWELL], Diagnosis())
    assert "+maxClientCnxns=60" in "".join(difference.diff for difference in second.differences)


def test_a_root_cause_narrows_the_comparison():
    stopped = Finding("node2", "stopped", "", "", id="daemon.stopped")
    assert list(compared(member(2), roots={stopped: ()})) == ["node2"]


def test_a_part_that_is_well_is_not_compared():
    assert compared(member(9), PartStatus("ZooKeeper", Severity.OK, "", {})) == {}


def test_what_could_not_be_read_is_not_called_equal():
    lines = list(comparison_lines([compared(Unknown("stat hangs"))["node2"]]))
    assert lines[1] == "  node2 (ZooKeeper): not fully compared"
    assert "stat hangs" in lines[2]


def test_a_difference_is_worded_as_a_guess_beside_the_last_error():
    difference = StepDifference("file /etc/ip", "edit", "--- a\n+++ b\n@@ -1 +1 @@\n-old\n+new\n")
    equal = [Comparison(Area.SLAVES, name) for name in ("node1", "node3")]
    assert list(comparison_lines([*equal, Comparison(Area.SLAVES, "node2", [difference], [], "cannot bind")])) == [
        "Compared with the parameters (- current, + desired). A difference may be the cause, or be unrelated:",
        "  node2 (slaves): 1 difference",
        "    file /etc/ip",
        "      -old",
        "      +new",
        "    last error: cannot bind",
        "  node1, node3 (slaves): no difference",
    ]


def test_a_foreign_setting_is_not_shown_as_desired():
    foreign = StepDifference("foreign flags", "quiet", "+--quiet\n", is_foreign=True)
    assert list(comparison_lines([Comparison(Area.SLAVES, "node2", [foreign])]))[-1] == "    foreign flags: quiet"


@pytest.mark.parametrize(("cause", "is_compared"), [("app.image-missing", True), ("app.tasks-fail", False)])
def test_a_missing_image_makes_the_registry_a_suspect(monkeypatch, cause, is_compared):
    monkeypatch.setattr(changed, "_compare_suspect", lambda cluster, suspect: Comparison(*suspect))
    site = Site.parse("name: x\nhosts: [{name: node1, address: 127.0.0.1, roles: [docker, registry]}]", Path("x.yml"))
    apps = PartStatus("apps", Severity.PROBLEM, "", {"/shop": "down"})
    diagnosis = Diagnosis({Finding("/shop", "", "", "", id=cause): ()}, has_cause=True)
    comparisons = compare_unwell(ModelCluster(site), [apps], diagnosis)
    assert (Comparison(Area.REGISTRY, "node1") in comparisons) is is_compared
