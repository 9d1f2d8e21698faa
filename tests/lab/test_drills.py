"""Failover drills on the running cluster."""

from collections.abc import Iterator

import pytest

from rehearsal import Lab
from runbook.engine.hosts import Hosts
from runbook.errors import GateRefused
from runbook.operations.drills import chapter, faults
from runbook.site import Site
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import Operate, is_settled

TRACES = "ps -e -o stat=,comm= | grep ^T; ls /run | grep runbook-drill; iptables -S | grep -E 'PUT -. .*DROP'; :"
DRILLS = [
    ("marathon-leader", "", {"Marathon"}),
    ("zookeeper-leader", "", {"ZooKeeper"}),
    ("master-leader", "", {"Mesos master"}),
    ("quorum", "", {"ZooKeeper", "Mesos master"}),
    ("slave", "node1", {"tasks"}),
    ("host", "node2", set()),
    ("partition", "node3", set()),
]
"""Drill, host, and the subjects on which the drill must have a measurable effect."""


@pytest.fixture(autouse=True)
def leaves_no_trace(lab: Lab, ask: Ask, site: Site, operate: Operate) -> Iterator[None]:
    yield
    assert [ask(node, TRACES) for node in lab.nodes] == [""] * len(lab.nodes)
    wait_for(lambda: is_settled(site))


@pytest.mark.long(part="members")
@pytest.mark.parametrize(("drill", "host", "affected"), DRILLS)
def test_cluster_takes_over_and_recovers(operate: Operate, drill: str, host: str, affected: set[str]) -> None:
    planned = operate("failover_drill", mode="plan", drill=drill, host=host)
    assert not planned.steps()
    assert planned.having("active_check", subject="/runbook-canary", state="planned")
    (expected,) = planned.having("gate_expected")
    journal = operate("failover_drill", drill=drill, host=host)
    assert journal.having("gate", name=f"drill-{drill}", answer="approved", plan=expected["plan"])
    rows = journal.check("the cluster is as before")["table"]
    assert affected <= {row["subject"] for row in rows if int(row["measured"]) and int(row["predicted at most"])}
    if host:  # after a failover of the masters, the drill does not wait for the removal
        removal = journal.check(f"Mesos removes the slave of {host}")
        assert removal["holds"] or (drill != "slave" and "not rehearsed" in removal["evidence"])
    assert "/runbook-canary received an offer" in journal.check("Marathon works")["evidence"]
    assert operate("failover_drill", mode="verify", drill=drill, host=host).outcome == "ok"


def test_yes_approves_a_drill_only_on_a_lab(operate: Operate, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chapter, "is_lab", lambda site: False)
    with pytest.raises(GateRefused, match=r"--yes approves a drill only on a lab; .*--approve drill-quorum"):
        operate("failover_drill", drill="quorum")


@pytest.mark.long(part="members")
def test_interrupted_drill_ends_its_fault(operate: Operate, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(chapter, "_check_reaction", interrupt)
    with pytest.raises(KeyboardInterrupt):
        operate("failover_drill", drill="slave", host="node3")


@pytest.mark.long(part="members")
def test_host_ends_a_fault_without_this_machine(site: Site, lab: Lab, ask: Ask) -> None:
    with Hosts.of(site, mode="apply") as hosts:
        assert hosts.only("node3").apply([faults.frozen(site, ["mesos_slave"]).begun("abandoned", 4)]).changed
    wait_for(lambda: not ask(lab.nodes[2], TRACES))
