"""An instance of Marathon restarts only while another one can take over."""

from dataclasses import replace

import pytest

from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.services.marathon import guards
from runbook.services.marathon.client import InstanceView
from runbook.services.marathon.instances.checks import Instances
from tests.support.models.marathon_instances import down, instances, members, view
from tests.support.samples.mesos_site import site


def silent(name: str) -> InstanceView:
    return replace(down(name), silent=True)


ALONE = instances(down("node2"), down("node3"))
SILENT_ALONE = instances(silent("node1"), down("node2"), down("node3"))


@pytest.mark.parametrize(
    ("asked", "holds", "evaluated"),
    [
        (instances(down("node2")), True, True),
        (instances(silent("node1")), True, True),
        (instances(znodes=()), True, True),
        (ALONE, False, True),
        (SILENT_ALONE, False, False),
        (replace(ALONE, misled=("node2",)), True, True),
        (replace(SILENT_ALONE, misled=("node2",)), False, False),
        (Instances({"node1": view("node1")}, members("node1")), True, True),
        (instances(down("node1"), down("node2"), down("node3"), znodes=()), True, True),
        (instances(down("node1")), True, True),
        (instances(down("node1"), view("node2", leader=None), znodes=()), False, True),
    ],
)
def test_an_instance_is_spared_if_it_serves_nobody_or_has_a_successor(
    asked: Instances, holds: bool, evaluated: bool
) -> None:
    outcome = asked.can_spare("node1")
    assert (outcome.holds, outcome.evaluated) == (holds, evaluated)


@pytest.mark.parametrize(
    ("asked", "host", "successors_work", "holds"),
    [
        (instances(), "node1", True, True),
        (instances(), "node1", False, False),
        (instances(), "node2", False, True),
        (ALONE, "node1", True, False),
    ],
)
def test_the_leader_stays_while_a_successor_has_stalled(
    asked: Instances, host: str, successors_work: bool, holds: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guards.stalls, "none_stalled", lambda *_: CheckOutcome(successors_work, "stalled"))
    monkeypatch.setattr(guards, "_can_rejoin", lambda *_: CheckOutcome(True, "open"))
    assert guards.can_spare(Hosts.of(site()), site().host(host), asked).holds is holds


def test_an_instance_is_back_if_it_answers_or_only_misses_the_name_of_the_leader() -> None:
    asked = replace(ALONE, misled=("node2",))
    assert [asked.is_back(host).holds for host in asked.views] == [True, True, False]


def test_instances_that_serve_nobody_restart_first_and_the_leader_last() -> None:
    order = instances(silent("node2"), down("node3")).order(site().hosts)
    assert [host.name for host in order] == ["node3", "node2", "node1"]
