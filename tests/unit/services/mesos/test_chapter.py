"""Chapters 2 and 3 on selected hosts: the others still have their earlier settings, and are not judged."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.targets import Targets
from runbook.events import Event
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.master import checks
from runbook.services.mesos.master.chapter import MesosMasters
from runbook.services.mesos.questions import master_ensemble
from runbook.services.mesos.slave import daemon as slaves
from runbook.services.mesos.slave import effect, forecast, offers
from runbook.services.mesos.slave.chapter import MesosSlaves
from tests.support.running.opening import opener

SITE = "name: test\nhosts:\n" + "".join(
    f"  - {{name: node{n}, address: 127.0.0.{n}, roles: [zookeeper, mesos_master, mesos_slave, docker]}}\n"
    for n in (1, 2, 3)
)


@pytest.fixture(autouse=True)
def only_node1(monkeypatch: pytest.MonkeyPatch) -> None:
    selected, targets = Hosts.selected, Targets(frozenset({"node1"}))
    monkeypatch.setattr(Hosts, "selected", lambda hosts: selected(replace(hosts, targets=targets)))


def claims(emitted: list[Event]) -> list[tuple[object, ...]]:
    return [(event["name"], event["holds"], event["evaluated"]) for event in emitted if event["event"] == "check"]


def test_only_selected_slaves_must_offer_the_new_resources(
    working_directory: Path, monkeypatch: pytest.MonkeyPatch, emitted: list[Event]
) -> None:
    monkeypatch.setattr(offers, "offered", lambda _, hosts: CheckOutcome([h.name for h in hosts] == ["node1"], ""))
    opener(MesosSlaves, working_directory)(SITE, "apply").check_offers()
    assert claims(emitted) == [
        ("the slave offers its resources on node2, node3", False, False),
        ("the slave offers its resources on node1", True, True),
    ]


def test_only_selected_masters_must_have_the_new_flags(
    working_directory: Path, monkeypatch: pytest.MonkeyPatch, emitted: list[Event]
) -> None:
    monkeypatch.setattr(master_ensemble, "ask", lambda _: Mock(complete=lambda: CheckOutcome(True, "")))
    monkeypatch.setattr(MesosMaster, "flags", lambda master: {})
    monkeypatch.setattr(
        checks, "flag_differences", lambda _, flags, host: [] if host.name == "node1" else ["cluster differs"]
    )
    opener(MesosMasters, working_directory)(SITE, "apply").check_masters()
    assert claims(emitted) == [
        ("the master runs with the desired flags on node2, node3", False, False),
        ("every master answers and holds its log replica", True, True),
    ]


@pytest.mark.parametrize(
    ("mode", "batch", "reads"), [("verify", True, 1), ("verify", False, 2), ("plan", True, 2), ("apply", True, 2)]
)
def test_only_a_verify_in_batch_reuses_the_forecast_of_the_section_before(
    working_directory: Path, monkeypatch: pytest.MonkeyPatch, mode: str, batch: bool, reads: int
) -> None:
    read = Mock(side_effect=lambda _, hosts: {host.name: effect.Forecast(host.name) for host in hosts})
    for module in (forecast, slaves):
        monkeypatch.setattr(module, "forecasts", read)
    monkeypatch.setattr("runbook.run.launcher.Launcher.is_batch", batch)
    monkeypatch.setattr(Hosts, "take_turns", Mock(return_value=None))
    opened = opener(MesosSlaves, working_directory)(SITE, mode)
    opened.show_forecast()
    opened.start()
    assert read.call_count == reads
    opened.start()
    assert read.call_count == reads + 1
