"""Daemons stay on the znode of their cluster, and get no flag that excludes one which they have."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.errors import HostUnreachable, NotReady, StepFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.units import Unit
from runbook.hosts.ssh import routes
from runbook.services.common.daemon import addresses, znodes
from runbook.services.common.daemon.flag_source import ZK_FILE, FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.refusals import RefusedSettings, steps_by_host
from runbook.services.common.daemon.restart import lost_settings
from runbook.services.common.daemon.spellings import same_znode
from runbook.services.marathon.client import InstanceView
from runbook.services.marathon.instances import steps as marathon
from runbook.services.marathon.instances.checks import Instances
from runbook.services.mesos.flags import MASTER, SLAVE, flag_source
from runbook.services.zookeeper.connection import connection_steps
from tests.support.models import daemon_settings
from tests.support.models.daemons import install_marathon, start, write_flags, write_unit, write_variables
from tests.support.models.host import ModelHost, on_models
from tests.support.samples.mesos_site import site

_PLAIN = site()
SITE = _PLAIN.model_copy(
    update={"hosts": tuple(host.model_copy(update={"roles": (*host.roles, "marathon")}) for host in _PLAIN.hosts)}
)
NODE = SITE.hosts[0]
ENSEMBLE = f"zk://{SITE.zookeeper_hosts}"
FORMER, SHIPPED = f"{ENSEMBLE}/former", "zk://localhost:2181/mesos"
SOURCES = {MASTER: flag_source(MASTER, SITE), SLAVE: flag_source(SLAVE, SITE), "marathon": marathon.flag_source(SITE)}
NEW = ModelHost()


def stopped(unit: str, url: str) -> ModelHost:
    """A host with a daemon whose files have this URL: for Marathon, that of its state."""
    if unit == "marathon":
        return write_flags(ModelHost(), marathon.CONF, {"master": SITE.mesos_zk, "zk": url})
    return write_variables(ModelHost(), f"/etc/default/{unit}", {"ZK" if unit == MASTER else "MASTER": url})


def running(unit: str, url: str, files: str = "", *more: str) -> ModelHost:
    words = {MASTER: [f"--zk={url}"], SLAVE: [f"--master={url}"], "marathon": ["--master", SITE.mesos_zk, "--zk", url]}
    return start(stopped(unit, files or url), unit, [*words[unit], *more], {})


def desired(unit: str) -> str:
    return SITE.marathon_zk if unit == "marathon" else SITE.mesos_zk


def refusal(steps: Sequence[FactStep]) -> str:
    """Return why the steps are refused; empty if they are not."""
    if not any(isinstance(step, RefusedSettings) for step in steps):
        return ""
    (step,) = steps  # nothing is written before it
    return step.message


def alone(unit: str, state: ModelHost) -> tuple[FactStep, ...]:
    return daemon_settings.settings(SITE, Flags.read(SOURCES[unit], state.facts()))


def written(unit: str, state: ModelHost) -> dict[str, str | None]:
    return daemon_settings.written(SITE, Flags.read(SOURCES[unit], state.facts()))


Cluster = Callable[..., Hosts]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """Return hosts with this /etc/mesos/zk, and these states of daemons on node1 to node3; None: no answer."""

    def hosts(states: dict[str, list[ModelHost | None]], url: str = "") -> Hosts:
        def model(name: str) -> ModelHost:
            host = ModelHost().write(ZK_FILE, f"{url}\n") if url else ModelHost()
            for unit, daemons in states.items():
                daemon = dict(zip(("node1", "node2", "node3"), daemons, strict=False)).get(name, NEW)
                if daemon is None:
                    host.given[Unit(unit)] = Unknown("no route", HostUnreachable("no route"))
                    continue
                host.files |= daemon.files
                host.units |= daemon.units
                host.processes |= daemon.processes
            return host

        on_models(monkeypatch, model)
        return Hosts.of(SITE)

    yield hosts
    routes.forget()


def of_first(hosts: Hosts, unit: str, **others: FlagSource) -> str:
    return refusal(
        steps_by_host(SOURCES[unit], hosts, lambda _, flags: daemon_settings.settings(SITE, flags), others)(NODE)
    )


# one daemon


@pytest.mark.parametrize("unit", SOURCES)
@pytest.mark.parametrize("url", [FORMER, f"{ENSEMBLE}/chroot{{}}", f"{ENSEMBLE}{{}}/below", "zk://192.0.2.1:2181{}"])
@pytest.mark.parametrize("is_written", [False, True])
def test_a_running_daemon_keeps_its_znode(unit: str, url: str, is_written: bool) -> None:
    url = url.format(desired(unit).removeprefix(ENSEMBLE))
    message = refusal(alone(unit, running(unit, url, desired(unit) if is_written else "")))
    assert f"={url}, expected {desired(unit)}" in message


@pytest.mark.parametrize("unit", SOURCES)
@pytest.mark.parametrize("members", [f"{NODE.address}:2181,192.0.2.1:2181", f"{NODE.address}:2182"])
def test_members_of_zookeeper_may_change(unit: str, members: str) -> None:
    assert not refusal(alone(unit, running(unit, desired(unit).replace(SITE.zookeeper_hosts, members))))


@pytest.mark.parametrize("unit", SOURCES)
def test_a_file_with_another_znode_than_its_process_is_repaired(unit: str) -> None:
    assert desired(unit) in written(unit, running(unit, desired(unit), FORMER)).values()


def test_names_are_compared_as_the_host_resolves_them(monkeypatch: pytest.MonkeyPatch) -> None:
    known = {"zk.test": (SITE.hosts[1].address,)}
    monkeypatch.setattr(addresses, "machine_of", lambda *_: Mock(resolve=lambda name: known.get(name, ())))
    same = [same_znode(NODE, f"zk://{name}:2181/mesos/", SITE.mesos_zk) for name in ("zk.test", "localhost", "x.test")]
    assert same == [True, True, False]


def test_a_refusal_shows_no_digest() -> None:
    message = refusal(alone(MASTER, running(MASTER, FORMER.replace("//", "//ann:hush-4412@"))))
    assert (FORMER in message, "hush-4412" in message) == (True, False)


def unread(host: ModelHost, unit: str) -> ModelHost:
    """Start a process that shows no flags."""
    return start(host, unit, (), {})


def marathon_1_4(host: ModelHost, url: str) -> ModelHost:
    """Start Marathon 1.3.7 to 1.4, whose start script passes all flags in variables."""
    return start(host, "marathon", (), {"MARATHON_CMD_MASTER": SITE.mesos_zk, "MARATHON_CMD_ZK": url})


def test_marathon_1_4_is_restarted_on_its_znode() -> None:
    host = marathon_1_4(stopped("marathon", SITE.marathon_zk), SITE.marathon_zk)
    change = host.plan(marathon.service(SITE, NODE), f"{marathon.CONF}/zk")
    assert change is not None
    assert (change.actions, change.gates) == (("restart",), ())


@pytest.mark.parametrize("version", ["1.4.13-1.0.683.el7", "1.6.549-1.el7"])
def test_marathon_1_4_gets_other_members_or_is_upgraded_only_on_its_znode(version: str) -> None:
    desired_site = SITE.model_copy(update={"marathon": SITE.marathon.model_copy(update={"version": version})})

    def refused(url: str) -> str:
        flags = Flags.read(marathon.flag_source(desired_site), marathon_1_4(ModelHost(), url).facts())
        return refusal(daemon_settings.settings(desired_site, flags))

    assert not refused(f"zk://{NODE.address}:2181/marathon")
    assert f"runs with --zk={FORMER}" in refused(FORMER)


@pytest.mark.parametrize("unit", SOURCES)
def test_no_url_is_written_for_a_process_whose_znode_is_unknown(unit: str) -> None:
    assert "could not determine the znode" in refusal(alone(unit, unread(ModelHost(), unit)))
    assert FORMER in refusal(alone(unit, unread(stopped(unit, FORMER), unit)))
    assert not refusal(alone(unit, unread(stopped(unit, desired(unit)), unit)))


@pytest.mark.parametrize(
    ("state", "message"),
    [
        (running("marathon", FORMER), "none of its apps"),
        (unread(stopped("marathon", SITE.marathon_zk), "marathon"), "determine"),
    ],
    ids=["another", "unknown"],
)
def test_marathon_is_restarted_only_on_the_znode_of_its_process(state: ModelHost, message: str) -> None:
    with pytest.raises(StepFailed, match=message):
        state.plan(marathon.service(SITE, NODE), f"{marathon.CONF}/zk")


# the cluster


@pytest.mark.parametrize("unit", SOURCES)
@pytest.mark.parametrize("own", ["new", "former", "desired"])
def test_a_daemon_that_does_not_run_follows_those_that_do(cluster: Cluster, unit: str, own: str) -> None:
    state = {"new": NEW, "former": stopped(unit, FORMER), "desired": stopped(unit, desired(unit))}[own]
    assert f"{unit} on node2 runs with" in of_first(cluster({unit: [state, running(unit, FORMER)]}), unit)


def test_one_stray_slave_does_not_hold_up_those_on_the_right_znode(cluster: Cluster) -> None:
    assert not of_first(cluster({SLAVE: [running(SLAVE, SITE.mesos_zk), running(SLAVE, FORMER)]}), SLAVE)


@pytest.mark.parametrize(
    ("slave", "message"),
    [
        (running(SLAVE, FORMER), "mesos-slave on node1 runs with"),
        (None, "unknown whether"),
        (stopped(SLAVE, FORMER), ""),
    ],
    ids=["runs", "silent", "stopped"],
)
def test_mesos_moves_only_if_all_its_daemons_are_known_to_be_stopped(
    cluster: Cluster, slave: ModelHost | None, message: str
) -> None:
    hosts = cluster({MASTER: [stopped(MASTER, FORMER)] * 3, SLAVE: [slave]}, FORMER)
    for text in (of_first(hosts, MASTER, mesos_slave=SOURCES[SLAVE]), refusal(connection_steps(hosts))):
        assert (message in text, bool(text)) == (True, bool(message))


def test_the_shared_file_stays_while_marathon_runs_on_it(cluster: Cluster) -> None:
    state = start(write_flags(ModelHost(), marathon.CONF, {"master": FORMER, "zk": SITE.marathon_zk}), "marathon")
    assert f"--master={FORMER}" in refusal(connection_steps(cluster({"marathon": [state]}, FORMER)))


def test_the_shared_file_is_repaired_while_a_host_is_down(cluster: Cluster) -> None:
    hosts = cluster({MASTER: [stopped(MASTER, FORMER), running(MASTER, SITE.mesos_zk), None]}, FORMER)
    assert not refusal(connection_steps(hosts))
    assert not of_first(hosts, MASTER)


def test_the_url_of_the_package_is_no_former_znode(cluster: Cluster) -> None:
    assert not of_first(cluster({SLAVE: [stopped(SLAVE, SHIPPED), running(SLAVE, SHIPPED), None]}), SLAVE)


@pytest.mark.parametrize("first", [NEW, stopped("marathon", FORMER)], ids=["new", "former"])
def test_a_stopped_marathon_does_not_leave_its_state(cluster: Cluster, first: ModelHost) -> None:
    message = of_first(cluster({"marathon": [first, stopped("marathon", FORMER)]}), "marathon")
    assert f"is configured with --zk={FORMER}" in message


@pytest.mark.parametrize(
    ("existing", "is_refused"),
    [({"/a/marathon/state"}, True), (set(), False), ({"/a/marathon/state", "/marathon/state"}, False), (None, True)],
    ids=["state", "new cluster", "moved", "no answer"],
)
def test_zookeeper_decides_about_the_fallback_of_marathon(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, existing: set[str] | None, is_refused: bool
) -> None:
    exists = Mock(side_effect=NotReady("no member listens") if existing is None else existing.__contains__)
    monkeypatch.setattr(znodes, "session_of", lambda _: nullcontext(Mock(exists=exists)))
    state = write_flags(ModelHost(), marathon.CONF, {"master": SITE.mesos_zk}).write(ZK_FILE, f"{ENSEMBLE}/a/mesos\n")
    installed = install_marathon(ModelHost(files=dict(state.files)))
    assert bool(of_first(cluster({"marathon": [installed]}), "marathon")) is is_refused
    assert bool(of_first(cluster({"marathon": [state]}), "marathon")) is (is_refused and existing is not None)


@pytest.mark.parametrize(("url", "is_refused"), [("zk://192.0.2.1:2181/mesos", True), (SHIPPED, False)])
def test_the_fallback_of_marathon_on_another_ensemble(cluster: Cluster, url: str, is_refused: bool) -> None:
    hosts = cluster({"marathon": [install_marathon(ModelHost()).write(ZK_FILE, f"{url}\n")]})
    assert bool(of_first(hosts, "marathon")) is is_refused


def test_no_instance_starts_beside_those_that_elect_elsewhere() -> None:
    views = {
        "node1": InstanceView("node1", "a:8080", problem="connection refused"),
        "node2": InstanceView("node2", "b:8080", leader="b:8080"),
    }
    outcome = Instances(views, ()).can_spare("node1")
    assert (outcome.holds, "no instance has a znode" in outcome.text) == (False, True)


# flags that exclude each other


def with_flag(unit: str, place: str, name: str) -> ModelHost:
    """A host with a stopped daemon that has the flag `name` in a place."""
    variable = f"MESOS_{name.upper()}"
    if place == "file":
        return write_flags(ModelHost(), f"/etc/{unit}", {name: "x"})
    if place == "variable":
        return write_variables(ModelHost(), "/etc/default/mesos", {variable: "x"})
    lines = f"Environment={variable}=x", "ExecStart=/usr/bin/mesos-init-wrapper x"
    return write_unit(ModelHost(), unit, *lines, package="mesos")


@pytest.mark.parametrize("unit", [MASTER, SLAVE])
@pytest.mark.parametrize("place", ["file", "variable", "unit"])
def test_no_flag_is_written_beside_one_that_excludes_it(unit: str, place: str) -> None:
    discovering = with_flag(unit, place, "ip_discovery_command")
    values = written(unit, discovering)
    assert ("ip" in values, "hostname" in values) == (False, True)
    both = refusal(alone(unit, write_flags(discovering, f"/etc/{unit}", {"ip": NODE.address})))
    assert both.startswith(f"/etc/{unit}/ip: {unit} does not start with both --ip and --ip_discovery_command")
    assert "--master_detector" in refusal(alone(unit, with_flag(unit, place, "master_detector")))


@pytest.mark.parametrize("name", ["hostname_lookup", "advertise_ip"])
def test_other_flags_about_the_address_exclude_nothing(name: str) -> None:
    assert {"ip", "hostname"} <= written(MASTER, with_flag(MASTER, "file", name)).keys()


def test_ip_replaces_a_command_that_only_the_process_has() -> None:
    state = running(MASTER, SITE.mesos_zk, "", "--ip_discovery_command=x")
    assert "ip" in written(MASTER, state)
    assert lost_settings(Flags.read(SOURCES[MASTER], state.facts())) == ["--ip_discovery_command=x"]
