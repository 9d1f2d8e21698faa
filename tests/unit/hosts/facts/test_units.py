"""Units, and the step for a service, on the recorded answers of systemd in CentOS 7.2 and 7.9."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.engine.step import plan_alone
from runbook.errors import StepFailed
from runbook.hosts.facts import Found, Missing, Unknown
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.facts.units import Enablement, ManagerEnvironment, SystemdVersion, Unit
from runbook.steps import Service, services
from tests.support.hosts.local import LocalHost
from tests.support.models.given_facts import of_centos7, printing, unit_shown
from tests.support.models.host import ModelHost

Recorded = Callable[[str], Fetched]

SYSTEMCTL_219_78 = """\
case $1 in
  (start) touch {started};;
  (show)
    if [ -e {started} ]; then state=active; else state=inactive; fi
    printf '%s\\n' LoadState=loaded UnitFileState=enabled ActiveState=$state
    case $* in (*MainPID*) exit 1;; esac;;
esac"""
"""Shows a unit without a main process. As in the recording, it fails when it is asked for that."""


@pytest.fixture(params=["systemd-219-19", "systemd-219-78"])
def recorded(request: pytest.FixtureRequest) -> Recorded:
    return lambda arguments: of_centos7(request.param, f"systemctl {arguments}")


def test_several_units(recorded: Recorded) -> None:
    units = [Unit(name) for name in ("demo", "idle", "nosuch", "crash", "fails", "bad")]
    host = printing({Unit: recorded("show -p Id,LoadState,ActiveState,SubState")})
    host.load(units)
    stopped = {unit.name: state.is_stopped for unit in units if (state := host.value(unit))}
    assert stopped == {"demo": False, "idle": True, "crash": False, "fails": True, "bad": True}
    assert host[Unit("nosuch")] == Missing()
    demo = host.need(Unit("demo"))
    assert (demo.id, demo.sub, demo.enablement, demo.needs_reload) == ("demo.service", "running", "enabled", False)
    assert demo.main_pid in (75, 80)
    assert demo.active_since > 0


@pytest.mark.parametrize(("name", "word"), [("demo", "enabled"), ("idle", "disabled"), ("systemd-journald", "static")])
def test_enablement(recorded: Recorded, name: str, word: str) -> None:
    assert printing({Enablement: recorded(f"is-enabled {name}")})[Enablement(name)] == Found(word)


def test_an_error_is_no_enablement(recorded: Recorded) -> None:
    assert isinstance(printing({Enablement: recorded("is-enabled nosuch")})[Enablement("nosuch")], Unknown)


def test_the_manager(recorded: Recorded) -> None:
    host = printing({SystemdVersion: recorded("--version"), ManagerEnvironment: recorded("show-environment")})
    assert host.need(SystemdVersion()) == 219
    assert host.need(ManagerEnvironment())["X"] == "y$z"
    assert "y$z" not in repr(host[ManagerEnvironment()])


def test_a_unit_that_runs_without_its_file_is_not_missing() -> None:
    assert not printing({Unit: unit_shown("active", "not-found")}).value(Unit("marathon")).is_stopped


def test_a_unit_at_which_systemctl_gives_up_hides_no_other() -> None:
    def show(batch: FactBatch) -> Fetched:
        if "job.timer" in batch.arguments:
            return of_centos7("systemd-219-78", "systemctl show -p Id,ActiveState,MainPID job.timer")
        return unit_shown("active")

    host = printing({Unit: show})
    host.load([Unit("job.timer"), Unit("docker")])
    assert host[Unit("job.timer")] == Unknown("systemd exited with status 1")
    assert host.value(Unit("docker")).active == "active"


@pytest.mark.parametrize("name", ["job.timer", "job.socket"])
def test_a_timer_and_a_socket_are_read_and_started_on_219_78(
    host: LocalHost, program: Callable[[str, str], None], monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.setattr(services, "STEADY", 0.04)
    program("systemctl", SYSTEMCTL_219_78.format(started=host.state.with_name("started")))
    assert host.apply(Service(name)).summary == "start"


@pytest.mark.parametrize(("answer", "status", "summary"), [("enabled", 0, None), ("disabled", 1, "enable")])
def test_an_init_script_is_enabled_only_if_it_is_not(
    recorded: Recorded, answer: str, status: int, summary: str | None
) -> None:
    shown = Fetched(0, f"{recorded('show -p LoadState,UnitFileState legacy').out}ActiveState=active\n")
    redirected = "legacy.service is not a native service, redirecting to /sbin/chkconfig.\n"
    step = Service("legacy")
    change = plan_alone(step, printing({Unit: shown, Enablement: Fetched(status, f"{answer}\n", redirected)}))
    assert (change and change.summary) == summary


@pytest.mark.parametrize("load", ["masked", "not-found"])
def test_a_unit_that_cannot_start_but_still_runs_is_stopped_behind_its_gate(load: str) -> None:
    step = Service("mesos-master", running=False, enabled=False, gate="stop-master")
    change = ModelHost().unit("mesos-master", 7, load=load, enablement="bad").plan(step)
    assert change == Change("stop", "-state: active (running)\n+state: inactive\n", actions=("stop",), gate=step.gate)
    assert ModelHost().unit("mesos-master", load=load, enablement="bad").plan(step) is None


def test_a_masked_unit_that_still_runs_is_not_in_order() -> None:
    with pytest.raises(StepFailed, match="the unit of mesos-master is masked"):
        ModelHost().unit("mesos-master", 7, load="masked").plan(Service("mesos-master"))


ENDS_AT_THE_EIGHTH_LOOK = """\
echo "$1" >>{calls}
if grep -qx restart {calls} || [ "$(grep -cx show {calls})" -lt 8 ]; then
  echo ActiveState=active
else
  echo ActiveState=activating
fi
"""


def test_a_service_that_may_end_once_is_started_again_if_it_ends_late(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """A slave of Mesos 0.28.0 recovered for 3 s before its master shut it down."""
    monkeypatch.setattr(services, "STEADY", 0)
    calls = tmp_path / "calls"
    systemctl = f"systemctl() {{\n{ENDS_AT_THE_EIGHTH_LOOK.format(calls=calls)}}}\n"
    script = Service("shop", may_end_once=True).script(Change("start", actions=("start",)))
    subprocess.run(["sh", "-c", systemctl + script], check=True)
    assert calls.read_text().split().count("restart") == 1
