"""Units and files of variables are read as systemd and a shell would read them, and none of them is run."""

from dataclasses import replace

import pytest

from runbook.hosts.facts.units import SystemdVersion
from runbook.services.common.daemon.costs import ACTIVATE
from runbook.services.common.daemon.drift import ForeignFlags
from runbook.services.common.daemon.flag_source import ZK_FILE
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.launch import LaunchQuery
from runbook.services.common.daemon.refusals import RefusedSettings
from runbook.services.common.daemon.restart import lost_settings
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.flags import SLAVE, flag_source
from runbook.services.mesos.slave.steps import slave_service
from tests.support.models import daemon_settings
from tests.support.models.daemons import LATER, install_marathon, install_mesos, start, write_unit
from tests.support.models.host import ModelHost
from tests.support.samples.mesos_site import site

SITE = site()
NODE = SITE.hosts[0]
SOURCE, SERVICE = flag_source(SLAVE), slave_service(SITE, NODE)
DEFAULTS = "/etc/default/mesos-slave"
URLS = {"master": SITE.mesos_zk, "zk": SITE.marathon_zk}
DOCKER = LaunchQuery("docker", "docker")

# values that only a run would show


def computing(line: str, running: str | None, modified: float = 1.0) -> ModelHost:
    """A slave with this line in its file. `running`: the value of that variable in its process, if it runs."""
    host, name = install_mesos(ModelHost(), SLAVE).write(ZK_FILE, f"{SITE.mesos_zk}\n"), line.partition("=")[0]
    url = f"MASTER=`cat {ZK_FILE}`\n"
    if running is not None:
        start(host.write(DEFAULTS, f"{url}{name}={running}\n"), SLAVE)
    return host.write(DEFAULTS, f"{url}{line}\n", modified)


def settings(host: ModelHost) -> tuple:
    return daemon_settings.settings(SITE, Flags.read(SOURCE, host.facts()))


@pytest.mark.parametrize("line", ["IP=$(hostname -i)", "MESOS_HOSTNAME=`hostname -i`"])
@pytest.mark.parametrize(("running", "modified"), [(NODE.address, 1.0), (NODE.address, LATER), (None, 1.0)])
def test_a_computed_address_gets_no_second_place(line: str, running: str | None, modified: float) -> None:
    written = daemon_settings.written(SITE, Flags.read(SOURCE, computing(line, running, modified).facts()))
    assert {"ip", "hostname"} & written.keys() == {"hostname" if line.startswith("IP") else "ip"}


@pytest.mark.parametrize("modified", [1.0, LATER])
def test_a_computed_address_with_another_value_is_refused(modified: float) -> None:
    (step,) = settings(computing("IP=$(hostname -i)", "127.0.0.1", modified))
    assert isinstance(step, RefusedSettings)
    assert step.message.startswith(f"IP in {DEFAULTS}")


def test_a_computed_value_is_in_force_while_its_file_is_unchanged() -> None:
    host = computing("ISOLATION=$(choose)", "cgroups/cpu")
    assert f"ISOLATION=cgroups/cpu ({DEFAULTS}; in force)" in host.plan(ForeignFlags(SOURCE)).summary
    assert host.plan(SERVICE) is None
    assert host.plan(SERVICE, ZK_FILE).gates == ()
    host.write(ZK_FILE, f"{SITE.mesos_zk}\n", LATER)
    assert host.plan(SERVICE).gates == ()
    assert lost_settings(Flags.read(SOURCE, host.facts())) == []


def test_a_computed_value_in_a_changed_file_needs_the_gate_already_in_the_plan() -> None:
    planned = computing("ISOLATION=$(choose)", "cgroups/cpu").plan(SERVICE, DEFAULTS)
    written = computing("ISOLATION=$(choose)", "cgroups/cpu", LATER).plan(SERVICE, ZK_FILE)
    assert planned.gates == written.gates == (ACTIVATE, "interrupt-tasks")


def test_a_computed_value_is_unknown_once_a_file_that_it_reads_has_changed() -> None:
    host = computing("ISOLATION=$(cat /etc/isolation | head -1)", "a").write("/etc/isolation", "b\n", LATER)
    assert host.plan(SERVICE, ZK_FILE).gates == (ACTIVATE, "interrupt-tasks")


def test_an_allowed_computed_value_restarts_the_daemon_once() -> None:
    service = replace(SERVICE, allowed=frozenset({"isolation"}))
    change = computing("ISOLATION=$(choose)", "a", LATER).plan(service)
    assert (change.actions, change.gates) == (("restart",), ("interrupt-tasks",))
    assert computing("ISOLATION=$(choose)", "b").plan(service) is None


def test_a_computed_address_of_marathon_is_not_rewritten() -> None:
    host = start(install_marathon(ModelHost(), URLS, {"LIBPROCESS_IP": NODE.address}), "marathon")
    host.write(marathon.DEFAULTS, "LIBPROCESS_IP=$(hostname -i)\n")
    source = marathon.flag_source(SITE)
    values = daemon_settings.written(SITE, Flags.read(source, host.facts()))
    assert {name for name, value in values.items() if value} == {"master", "zk", "hostname"}


def test_the_computed_znode_of_a_stopped_marathon_is_not_replaced() -> None:
    later = site(more="marathon: {version: 1.8.222-1.el7}")
    host = install_marathon(ModelHost()).write(marathon.DEFAULTS, "MARATHON_ZK=$(find-zk)\n")
    (step,) = daemon_settings.settings(later, Flags.read(marathon.flag_source(later), host.facts()))
    assert "could not determine the znode" in step.message


def test_an_assignment_before_a_command_is_not_missed_in_the_process() -> None:
    host = start(install_marathon(ModelHost(), URLS, {"LIBPROCESS_IP": NODE.address}), "marathon")
    host.write(marathon.DEFAULTS, f"LIBPROCESS_IP={NODE.address}\nJAVA_OPTS=-Xms2g -Xmx2g\n")
    assert host.plan(replace(marathon.service(SITE, NODE), allowed=frozenset({"JAVA_OPTS"}))) is None


# what only systemd reads


def test_values_in_marathons_environment_file_need_no_quotes() -> None:
    variables = {"MARATHON_HTTP_CREDENTIALS": "ops:Tr0ub>x7", "JAVA_OPTS": "-Xms2g -Xmx2g"}
    host = install_marathon(ModelHost(), URLS)
    host.write(marathon.ENVIRONMENT, "".join(f"{name}={value}\n" for name, value in variables.items()))
    words = ("--master", URLS["master"], "--zk", URLS["zk"], "--http_credentials", "ops:Tr0ub>x7")
    start(host, "marathon", words, variables)
    assert host.plan(replace(marathon.service(SITE, NODE), allowed=frozenset(variables))) is None
    summary = host.plan(ForeignFlags(marathon.flag_source(SITE))).summary
    assert "JAVA_OPTS=-Xms2g -Xmx2g (/etc/sysconfig/marathon; in force)" in summary
    assert "Tr0ub" not in summary


def lost(host: ModelHost, *words: str, **environment: str) -> list[str]:
    host.run(7, "/usr/bin/docker", *words, environment=environment).unit("docker", 7)
    return DOCKER.read(host.facts()).lost("NO_PROXY")


@pytest.mark.parametrize(("version", "quote"), [(219, '"'), (252, "")])
def test_systemd_219_keeps_quotes_inside_a_word(version: int, quote: str) -> None:
    host = ModelHost(given={SystemdVersion: version})
    write_unit(host, "docker", 'Environment=NO_PROXY="a,b"', 'ExecStart=/usr/bin/docker --label="a=b"')
    assert lost(host, f"--label={quote}a=b{quote}", NO_PROXY=f"{quote}a,b{quote}") == []


def test_a_unit_may_include_another() -> None:
    host = write_unit(ModelHost(), "docker", "ExecStart=/usr/bin/docker --graph=/srv", package="docker")
    host.write("/etc/systemd/system/docker.service", ".include /usr/lib/systemd/system/docker.service\n")
    assert lost(host, "--graph=/srv") == []


@pytest.mark.parametrize(
    ("heading", "expected"), [("[Service]", []), ("[Unit]", ["--graph=/srv"]), ("", ["--graph=/srv"])]
)
def test_settings_count_only_in_the_section_service(heading: str, expected: list[str]) -> None:
    host = write_unit(ModelHost(), "docker", "ExecStart=/usr/bin/docker")
    text = f"{heading}\nExecStart=\nExecStart=/usr/bin/docker --graph=/srv\n"
    assert lost(host.write("/etc/systemd/system/docker.service.d/graph.conf", text), "--graph=/srv") == expected
