"""A setting of each of the five daemons takes the same way, from the parameters to the plan of a rollback."""

import json
from collections.abc import Sequence
from dataclasses import dataclass, replace

import pytest

from runbook.engine.change import Change
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.hosts.facts.docker import SETTINGS, DaemonHelp
from runbook.services.common.daemon.costs import COSTS, add_cost_gates
from runbook.services.common.daemon.desired import seen_from
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.settings import SettingStates, settings_of
from runbook.services.common.daemon.writing import edits_for, write
from runbook.services.docker.steps import configured_service
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos import configuration
from runbook.services.mesos.flags import MASTER, SLAVE
from runbook.services.zookeeper import steps as zookeeper
from runbook.site import Site
from runbook.site.declared import DaemonRole
from runbook.steps.services import starts
from tests.support.models.daemon_settings import source_of
from tests.support.models.daemons import install_marathon, install_mesos, start
from tests.support.models.docker import running_docker
from tests.support.models.host import STARTED, ModelHost
from tests.support.recorded import zookeeper as recorded
from tests.support.samples.mesos_site import site

UNITS = {"mesos_master": MASTER, "mesos_slave": SLAVE, "marathon": "marathon"}


@dataclass(frozen=True)
class Daemon:
    """A daemon with two settings: one costs only a restart, and one needs `gate`."""

    role: DaemonRole
    cheap: dict[str, str]
    costly: dict[str, str]
    gate: str


DAEMONS = [
    Daemon("zookeeper", {"snapCount": "900"}, {"leaderServes": "no"}, "change-setting"),
    Daemon("mesos_master", {"logbufsecs": "5"}, {"roles": "web"}, "interrupt-tasks"),
    Daemon("mesos_slave", {"gc_delay": "2days"}, {"launcher": "posix"}, "interrupt-tasks"),
    Daemon("marathon", {"http_realm": "ops"}, {"failover_timeout": "60"}, "interrupt-tasks"),
    Daemon("docker", {"log-level": "warn"}, {"bip": "10.9.0.1/24"}, "interrupt-tasks"),
]
each_daemon = pytest.mark.parametrize("daemon", DAEMONS, ids=lambda daemon: daemon.role)


def running(role: DaemonRole) -> ModelHost:
    url = site().mesos_zk
    if role == "zookeeper":
        return recorded.running_member()
    if role == "docker":
        host = running_docker("/usr/bin/dockerd").install("docker-engine", "20.10.24-1").write(SETTINGS, "{}")
        host.given[DaemonHelp] = "  --bip string\n  --log-level string\n  --userns-remap string\n"
        return host
    if role == "marathon":
        return start(install_marathon(ModelHost(), {"master": url, "zk": site().marathon_zk}), role)
    variable = "ZK" if role == "mesos_master" else "MASTER"
    return start(install_mesos(ModelHost(), UNITS[role], variables={variable: url}), UNITS[role])


def declaring(role: DaemonRole, declared: dict[str, str]) -> Site:
    if role == "zookeeper":
        return recorded.site(settings=declared)
    section, value = {
        "mesos_master": ("mesos", {"master": {"flags": declared}}),
        "mesos_slave": ("mesos", {"slave": {"flags": declared}}),
        "marathon": ("marathon", {"flags": declared}),
        "docker": ("docker", {"settings": declared}),
    }[role]
    parameters = site(more=f"{section}: {json.dumps(value)}")
    hosts = tuple(host.model_copy(update={"roles": (*host.roles, role)}) for host in parameters.hosts)
    return parameters.model_copy(update={"hosts": hosts})


def steps(role: DaemonRole, declared: dict[str, str], host: ModelHost) -> Sequence[FactStep]:
    """Return the step that writes a setting, and that of the daemon."""
    parameters = declaring(role, declared)
    node = parameters.hosts[0]
    if role == "zookeeper":
        return zookeeper.settings(parameters, node)[0], zookeeper.service(parameters)
    if role == "docker":
        return configured_service(parameters, node)[-2:]
    flags = seen_from(parameters, node, Flags.read(source_of(parameters, UNITS[role]), host.facts()))
    edits = edits_for(flags.declared, flags)
    if role == "marathon":
        return *write(edits, flags), marathon.service(parameters, node, edits=edits)
    return *write(edits, flags), configuration.daemon(parameters, UNITS[role], node, edits)


def gates(role: DaemonRole, declared: dict[str, str]) -> list[str]:
    host = running(role)
    file, service = steps(role, declared, host)
    return [*host.plan(file).gates, *host.plan(service, *file.touches).gates]


def test_every_daemon_is_here() -> None:
    assert {daemon.role for daemon in DAEMONS} == COSTS.keys()


@each_daemon
def test_a_setting_is_written_and_activated_and_can_be_taken_back(daemon: Daemon) -> None:
    host = running(daemon.role)
    file, service = steps(daemon.role, daemon.cheap, host)
    former = service.read_daemon(host.facts())
    assert host.plan(service) is None

    edit = host.plan(file)
    (value,) = daemon.cheap.values()
    assert value.encode() in edit.payload.content
    for path in file.touches:
        host.write(path, edit.payload.content, STARTED + 50)
    assert host.plan(file) is None

    restart = host.plan(service)
    assert starts(restart)
    assert (edit.gates, restart.gates) == ((), ())
    assert former.reads([file.path])
    assert starts(service.plan_rollback(host.facts(), former))


@each_daemon
def test_a_cost_is_asked_once_and_comes_from_the_one_comparison(
    daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert gates(daemon.role, daemon.costly) == [daemon.gate]
    monkeypatch.setattr(SettingStates, "changes", lambda _: [])
    assert gates(daemon.role, daemon.costly) == []


@pytest.mark.parametrize(
    ("role", "declared"),
    [  # the identity of a slave has a guard of its own: the forecast
        ("zookeeper", {"dataLogDir": "/ssd"}),
        ("mesos_master", {"registry": "in_memory"}),
        ("marathon", {"mesos_role": "web"}),
        ("docker", {"userns-remap": "default"}),
    ],
)
def test_another_identity_is_refused_before_the_write(role: DaemonRole, declared: dict[str, str]) -> None:
    host = running(role)
    with pytest.raises(StepFailed, match="is refused"):
        host.plan(steps(role, declared, host)[0])


def test_the_files_stand_in_for_a_process_that_shows_nothing() -> None:
    files = SettingStates("docker", ["mtu"], upcoming=settings_of({"mtu": 1400}, "file"), desired={"mtu": None})
    assert list(map(str, files.changes())) == ["mtu: 1400 -> (not set)"]
    process = replace(files, running=settings_of({"mtu": 1500}, "process"))
    assert list(map(str, process.changes())) == ["mtu: 1500 -> (not set)"]


def test_a_secret_is_compared_but_not_shown() -> None:
    old, new = (settings_of({"log-opts": {"splunk-token": token}}, "file") for token in ("hunter22", "hunter23"))
    settings = SettingStates("docker", ["log-opts"], old, new)
    (change,) = settings.changes()
    assert "hunter" not in f"{change} {settings!r}"


def test_an_uncertain_identity_asks_instead_of_refusing() -> None:
    settings = SettingStates("docker", uncertain={"userns-remap": "its file is newer"})
    assert add_cost_gates(Change("restart"), settings).gates == ("change-setting",)
