"""What a restart of Mesos activates: its gates, its forecast, and weights that have no effect."""

from dataclasses import fields, replace
from unittest.mock import Mock

import pytest

from runbook.engine.modes import Mode
from runbook.services.mesos.master.checks import ignored_weights
from runbook.services.mesos.master.steps import master_service
from runbook.services.mesos.model import TaskRecord
from runbook.services.mesos.slave.effect import Forecast
from runbook.services.mesos.slave.forecast import forecast_host
from runbook.services.mesos.slave.steps import start_steps
from tests.support.models.adopted_hosts import model_of, replacing
from tests.support.models.daemons import LATER
from tests.support.models.host import ModelHost
from tests.support.models.mesos import MesosHost
from tests.support.samples.mesos_site import site


@pytest.mark.parametrize(
    ("running", "waiting", "parameters", "gates"),
    [
        ({}, "", "containerizers: mesos", ("interrupt-tasks",)),
        ({}, "", "flags: {isolation: cgroups/cpu}", ("interrupt-tasks",)),
        ({}, "isolation", "allowed_flags: [isolation]", ("interrupt-tasks",)),
        ({}, "isolation", "flags: {gc_delay: 1days}", ("activate-foreign-flags", "interrupt-tasks")),
        ({}, "hooks", "allowed_flags: [hooks]", ("change-setting",)),
        ({"docker,mesos": "mesos"}, "", "", ()),
    ],
)
def test_the_forecast_has_the_gates_of_the_restart(
    running: dict[str, str], waiting: str, parameters: str, gates: tuple[str, ...]
) -> None:
    desired = site(more=f"mesos: {{slave: {{{parameters}}}}}")
    node = desired.hosts[0]
    model = model_of(site(), node, replacing(running))
    host = MesosHost(**{item.name: getattr(model, item.name) for item in fields(ModelHost)}).register("S1")
    if waiting:
        host.write(f"/etc/mesos-slave/{waiting}", "other\n", LATER)
    forecast = forecast_host(desired, node, host.facts(), None, {"S1": ()})
    service = start_steps(desired, node, forecast, Mode.APPLY)[-1]
    assert host.plan(service, *(edit.path for edit in service.edits)).gates == gates
    expected = f"⚠ asks at {', '.join(gates)}: " if gates else "✓ restarts, its tasks continue"
    assert forecast.outcome.startswith(expected)


def test_the_forecast_warns_if_the_restart_of_another_slave_has_ended_tasks() -> None:
    task = TaskRecord(id="shop.1", slave_id="S1", state="TASK_RUNNING")
    forecast = Forecast("node1", "S1", known_from="the slave", tasks=("shop.1",), live=(task,), destructive=True)
    assert forecast.outcome.startswith("⚠ the restart of a slave has ended tasks")


def test_an_own_chapter_is_asked_before_it_writes_a_costly_flag() -> None:
    path, host = "/etc/mesos-master/roles", model_of(site(), site().hosts[0])
    service = replace(master_service(site()), allowed=frozenset({"roles"}), watched=(path,), restart_if_newer=(path,))
    before = host.plan(service, path)
    assert before.gates == ("interrupt-tasks",)
    assert host.write(path, "web\n", LATER).plan(service).consequence == before.consequence


def test_weights_in_the_registry_override_the_flag() -> None:
    later, masters = site(more="mesos: {version: 1.11.0, master: {flags: {weights: web=3}}}"), Mock()
    masters.leader().flags.return_value = {"weights": "web=3"}
    masters.leader().weights.return_value = {"web": 2.0}
    assert "the weight of web is 2, expected 3" in ignored_weights(later, masters).text
    assert ignored_weights(site(more="mesos: {master: {flags: {weights: web=3}}}"), masters) is None
    masters.leader().weights.return_value = {"web": 3.0, "batch": 1.0}
    assert ignored_weights(later, masters) is None
