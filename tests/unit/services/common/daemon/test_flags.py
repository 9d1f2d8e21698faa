"""The flags that a daemon's files set, those that its process runs with, and flags that no parameter names."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

import pytest

from runbook.engine.change import Change
from runbook.hosts.facts.units import ManagerEnvironment
from runbook.services.common.daemon.costs import ACTIVATE, DROP
from runbook.services.common.daemon.drift import ForeignFlags
from runbook.services.common.daemon.flag_source import FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.running import running_differences
from runbook.services.common.daemon.steps import PackagedDaemon
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.flags import MASTER, SLAVE, flag_source
from runbook.services.mesos.master.steps import master_service
from runbook.services.mesos.slave.steps import slave_service
from tests.support.models.daemons import (
    LATER,
    install_marathon,
    install_mesos,
    start,
    write_flags,
    write_unit,
    write_variables,
)
from tests.support.models.host import ModelHost
from tests.support.samples.mesos_site import site


@dataclass(frozen=True)
class Daemon:
    """A mesos-master, by its files, its variables and its process; `newer`: files that changed after its start."""

    files: Mapping[str, str] = field(default_factory=lambda: {"ip": "198.51.100.11", "quorum": "2"})
    mesos: Mapping[str, str] = field(default_factory=lambda: {"LOGS": "/var/log/mesos"})
    """The variables in /etc/default/mesos."""
    own: Mapping[str, str] = field(default_factory=lambda: {"PORT": "8150", "ZK": "zk://a:2181/mesos"})
    """The variables in /etc/default/mesos-master."""
    words: tuple[str, ...] = (
        *("--zk=zk://a:2181/mesos", "--port=8150", "--log_dir=/var/log/mesos"),
        *("--quorum=2", "--ip=198.51.100.11"),
    )
    environment: Mapping[str, str] = field(
        default_factory=lambda: {"LOGS": "/var/log/mesos", "PORT": "8150", "ZK": "zk://a:2181/mesos"}
    )
    manager: tuple[str, ...] = ()
    command: str = ""
    """The ExecStart of a unit in /etc."""
    newer: tuple[str, ...] = ()
    drop_in: str = ""

    @property
    def host(self) -> ModelHost:
        host = install_mesos(ModelHost(), MASTER, self.files, self.own, common=self.mesos)
        host.given[ManagerEnvironment] = {"PATH": "/usr/bin", **dict.fromkeys(self.manager, "1")}
        if self.command:
            write_unit(host, MASTER, f"ExecStart={self.command}")
        if self.drop_in:
            host.write(self.drop_in, "[Service]\nNice=1\n", LATER).unit(MASTER, drop_ins=(self.drop_in,))
        for path in self.newer:
            host.files[path] = replace(host.files[path], modified=LATER, changed=LATER)
        return start(host, MASTER, self.words, self.environment) if self.words else host


def foreign(daemon: Daemon, *allowed: str) -> Change | None:
    return daemon.host.plan(ForeignFlags(flag_source(MASTER), frozenset(allowed)))


def planned(daemon: Daemon, *allowed: str) -> Change | None:
    parameters = site(more=f"mesos: {{master: {{allowed_flags: [{', '.join(allowed)}]}}}}")
    return daemon.host.plan(master_service(parameters))


def changed(change: Change | None) -> Change:
    assert change is not None
    return change


# the files


def test_the_url_is_read_from_its_file_and_a_secret_becomes_a_hash() -> None:
    host = Daemon(files={"authentication_secret": "geheim-1"}).host.write("/etc/mesos/zk", "zk://b:2181/mesos\n")
    host.write("/etc/default/mesos-master", "PORT=8150\nexport ZK=`cat /etc/mesos/zk`\n")
    flags = Flags.read(flag_source(MASTER), host.facts())
    assert flags.upcoming["zk"].option == "--zk=zk://b:2181/mesos"
    assert flags.upcoming["authentication_secret"].value.startswith("secret:")
    assert "geheim" not in repr(flags)


def test_directories_of_attributes_and_resources_join_as_in_the_start_script() -> None:
    """mesos-init-wrapper: `printf ';%s'` of `name:content` of each file that is not empty."""
    files = {"attributes/rack": "r1", "attributes/level": "3", "resources/ports": "[8401-8599]"}
    host = install_mesos(ModelHost(), SLAVE, files).write("/etc/mesos-slave/attributes/empty", "")
    configured = Flags.read(flag_source(SLAVE), host.facts()).upcoming
    assert configured["attributes"].option == "--attributes=level:3;rack:r1"
    assert configured["resources"].option == "--resources=ports:[8401-8599]"
    assert host.plan(ForeignFlags(flag_source(SLAVE))) is None


def test_a_link_is_a_flag_of_mesos_and_not_of_marathon(source: FlagSource) -> None:
    """mesos-init-wrapper tests with `-f`; Marathon's script runs `find -type f`."""
    link, service = "/etc/mesos-master/roles", master_service(site())
    host = Daemon().host.write(link, "web\n", LATER, is_link=True)
    assert host.plan(service, "/etc/mesos-master/ip").gates == (ACTIVATE, "interrupt-tasks")
    assert start(host.write(link, "web\n", is_link=True), MASTER).plan(service) is None
    host = install_marathon(ModelHost()).write(f"{marathon.CONF}/mesos_role", "web\n", is_link=True)
    assert host.plan(ForeignFlags(source)) is None


# foreign flags


def test_flags_of_the_runbook_and_of_the_package_are_not_foreign() -> None:
    assert foreign(Daemon(mesos={"LOGS": "/var/log/mesos", "ULIMIT": "-n 8192"})) is None


def test_a_foreign_file_is_reported_with_its_path_and_kept() -> None:
    change = changed(foreign(Daemon(files={"max_slave_ping_timeouts": "10"})))
    file = "/etc/mesos-master/max_slave_ping_timeouts"
    assert change.kept
    assert f"--max_slave_ping_timeouts=10 ({file}; activated by the next start)" in change.summary
    assert change.diff == f"+{file}: --max_slave_ping_timeouts=10\n"


def test_a_foreign_flag_of_the_process_is_in_force() -> None:
    daemon = Daemon(files={"?no-authenticate": ""}, words=("--no-authenticate",))
    assert "--no-authenticate (/etc/mesos-master/?no-authenticate; in force)" in changed(foreign(daemon)).summary


@pytest.mark.parametrize(
    ("daemon", "place", "name"),
    [
        (Daemon(files={"max_slave_ping_timeouts": "10"}), "/etc/mesos-master/max_slave", "max_slave_ping_timeouts"),
        (Daemon(files={"?no-authenticate": ""}), "/etc/mesos-master/?no-authenticate", "authenticate"),
        (Daemon(own={"ULIMIT": "-n 100"}), "/etc/default/mesos-master", "ULIMIT"),
        (Daemon(own={"MESOS_RATE_LIMITS": "/x"}), "/etc/default/mesos-master", "rate_limits"),
        (Daemon(own={"MESOS_RATE_LIMITS": "/x"}), "/etc/default/mesos-master", "MESOS_RATE_LIMITS"),
        (Daemon(mesos={"GLOG_v": "2"}), "/etc/default/mesos", "GLOG_v"),
        (Daemon(mesos={"CLUSTER": "x"}), "/etc/default/mesos", "cluster"),
    ],
)
def test_parameters_allow_foreign_flags(daemon: Daemon, place: str, name: str) -> None:
    assert place in changed(foreign(daemon)).summary
    assert foreign(daemon, name) is None


def test_another_limit_in_the_packages_file_is_foreign() -> None:
    assert "ULIMIT=-n 64 (/etc/default/mesos" in changed(foreign(Daemon(mesos={"ULIMIT": "-n 64"}))).summary


def test_a_variable_of_systemd_is_foreign_and_no_reason_to_restart() -> None:
    daemon = Daemon(manager=("MESOS_QUORUM",), environment={**Daemon().environment, "MESOS_QUORUM": "1"})
    assert "MESOS_QUORUM=1 (systemctl set-environment; in force)" in changed(foreign(daemon)).summary
    assert planned(daemon) is None


def test_secrets_are_compared_and_never_shown() -> None:
    daemon = Daemon(files={"authentication_secret": "secret:1"}, words=("--authentication_secret=secret:2",))
    change = changed(foreign(daemon))
    assert "--authentication_secret=*** (/etc/mesos-master/authentication_secret; activated" in change.summary
    shown = f"{change.summary}{change.diff}{changed(planned(daemon, 'authentication_secret')).diff}"
    assert "secret:1" not in shown
    assert "secret:2" not in shown


# the process and its files


def test_a_process_with_the_flags_of_its_files_is_left_alone() -> None:
    assert planned(Daemon()) is None


@pytest.mark.parametrize(
    ("words", "environment", "diff"),
    [
        (
            ("--quorum=1",),
            {},
            "-process, --quorum: --quorum=1\n+process, --quorum: --quorum=2 (/etc/mesos-master/quorum)\n",
        ),
        (
            ("--max_slave_ping_timeouts=10",),
            {},
            "-process, --max_slave_ping_timeouts: --max_slave_ping_timeouts=10\n"
            "+process, --max_slave_ping_timeouts: (no file sets it)\n",
        ),
        ((), {"MESOS_QUIET": "1"}, "-process, MESOS_QUIET: 1\n+process, MESOS_QUIET: (no file sets it)\n"),
        ((), {"LOGS": "/tmp"}, "-process, LOGS: /tmp\n+process, LOGS: /var/log/mesos (/etc/default/mesos)\n"),
    ],
)
def test_a_process_with_other_flags_is_restarted(
    words: tuple[str, ...], environment: dict[str, str], diff: str
) -> None:
    healthy = Daemon()
    change = changed(
        planned(replace(healthy, words=(*healthy.words, *words), environment={**healthy.environment, **environment}))
    )
    assert (change.actions, change.gate, change.diff) == (
        ("restart",),
        DROP if "no file sets it" in diff else None,
        diff,
    )


def test_a_process_without_a_flag_of_its_files_is_restarted() -> None:
    change = changed(planned(replace(Daemon(), words=Daemon().words[:4])))
    assert change.diff == "-process, --ip: (not set)\n+process, --ip: --ip=198.51.100.11 (/etc/mesos-master/ip)\n"


def test_a_variable_that_extends_that_of_the_shell_is_not_compared() -> None:
    daemon = Daemon(mesos={"LOGS": "/var/log/mesos", "PATH": "/bin:/opt/x"})
    assert planned(daemon, "PATH") is None
    assert "(/etc/default/mesos; read at the next start)" in changed(foreign(daemon)).summary


def test_variables_that_the_start_script_does_not_export_are_not_missed() -> None:
    """Some versions of mesos-init-wrapper read the files without allexport, and only make flags of them."""
    assert planned(Daemon(own={**Daemon().own, "MESOS_QUIET": "1"}, environment={}), "quiet") is None


def test_a_unit_that_does_not_run_the_start_script_is_not_compared() -> None:
    """The files have no effect on its process; the step of the unit reports the other ExecStart."""
    daemon = Daemon(command="/usr/sbin/mesos-master", words=("--quorum=1",))
    assert not Flags.read(flag_source(MASTER), daemon.host.facts()).uses_script
    assert planned(daemon) is None


def test_the_limit_of_open_files_is_compared() -> None:
    variables = {**Daemon().own, "ULIMIT": "-n 77"}
    change = changed(planned(Daemon(own=variables, environment={**Daemon().environment, "ULIMIT": "-n 77"}), "ULIMIT"))
    assert "+process, open files: 77 (ULIMIT in /etc/default/mesos-master)\n" in change.diff


# what a restart activates

PINGS = {**Daemon().files, "max_slave_ping_timeouts": "10"}


def test_a_foreign_flag_alone_is_no_reason_to_restart() -> None:
    daemon = Daemon(files=PINGS, newer=("/etc/mesos-master",))
    assert planned(daemon) is None
    change = changed(planned(daemon, "max_slave_ping_timeouts"))
    assert (change.actions, change.gate) == (("restart",), "change-setting")


def test_a_foreign_variable_is_reported_with_the_value_of_its_own_file() -> None:
    daemon = Daemon(
        mesos={"LOGS": "/var/log/mesos", "ULIMIT": "-n 8192"},
        own={**Daemon().own, "ULIMIT": "-n 64"},
        environment={**Daemon().environment, "ULIMIT": "-n 8192"},
        newer=("/etc/default/mesos-master",),
    )
    assert changed(foreign(daemon)).diff == "+/etc/default/mesos-master: ULIMIT=-n 64\n"
    assert planned(daemon) is None


def test_a_restart_with_another_quorum_needs_a_gate() -> None:
    change = changed(master_service(site(masters=5)).plan_on(Daemon(files={"quorum": "3"}).host.facts(), frozenset()))
    assert (change.gate, change.consequence.partition(":")[0]) == ("change-quorum", "quorum 2 -> 3")


def test_a_restart_that_activates_a_foreign_flag_needs_a_gate() -> None:
    daemon = Daemon(files={**PINGS, "quorum": "3"})
    change = changed(planned(daemon))
    assert change.gate == ACTIVATE
    flag = "--max_slave_ping_timeouts=10 (/etc/mesos-master/max_slave_ping_timeouts)"
    assert change.consequence == f"the restart activates 1 foreign flag: {flag}"
    assert f"+foreign {flag}\n" in change.diff
    gated = replace(master_service(site()), gate="change-quorum", consequence="quorum 2 -> 3")
    change = changed(gated.plan_on(daemon.host.facts(), frozenset()))
    assert change.gate == "change-quorum"
    assert change.consequence.startswith("quorum 2 -> 3; the restart activates 1 foreign flag")


def test_a_restart_that_activates_a_foreign_drop_in_needs_a_gate() -> None:
    path = "/etc/systemd/system/mesos-master.service.d/nice.conf"
    daemon = Daemon(files={**Daemon().files, "quorum": "3"}, drop_in=path)
    change = changed(planned(daemon))
    assert (change.gate, path in change.consequence) == (ACTIVATE, True)
    allowed = site(more="mesos: {master: {allowed_drop_ins: [nice.conf]}}")
    assert changed(master_service(allowed).plan_on(daemon.host.facts(), frozenset())).gate is None


def test_a_start_asks_about_the_foreign_flags_that_it_activates() -> None:
    change = changed(planned(Daemon(files=PINGS, words=(), environment={})))
    assert (change.actions, change.gate) == (("start",), "activate-foreign-flags")
    assert "+foreign --max_slave_ping_timeouts=10 (/etc/mesos-master/max_slave_ping_timeouts)\n" in change.diff


# Marathon

ADDRESS = "198.51.100.11"


@pytest.fixture
def source() -> FlagSource:
    return marathon.flag_source(site())


def test_foreign_flags_of_marathon_are_files_and_variables(source: FlagSource) -> None:
    flags, own = {"hostname": ADDRESS}, {"LIBPROCESS_IP": ADDRESS}
    host = start(install_marathon(ModelHost(), flags, own), "marathon")
    assert host.plan(ForeignFlags(source)) is None
    write_flags(host, marathon.CONF, {"event_subscriber": "http_callback", "http_credentials": "secret:1"})
    variables = {"MARATHON_MAX_TASKS_PER_OFFER": "5", "MARATHON_APP_ID": "x", "JAVA_OPTS": "-Xmx1g"}
    state = write_variables(host, marathon.DEFAULTS, own | variables).facts()
    summary = changed(ForeignFlags(source).plan_on(state, frozenset())).summary
    for text in (
        "--event_subscriber=http_callback (/etc/marathon/conf/event_subscriber; activated",
        "--http_credentials=*** (/etc/marathon/conf/http_credentials; activated",
        "MARATHON_MAX_TASKS_PER_OFFER=5 (/etc/default/marathon; activated",
        "JAVA_OPTS=-Xmx1g (/etc/default/marathon; activated",
    ):
        assert text in summary
    assert "MARATHON_APP_ID" not in summary
    names = frozenset({"event_subscriber", "http_credentials", "max_tasks_per_offer", "JAVA_OPTS"})
    assert ForeignFlags(source, names).plan_on(state, frozenset()) is None


def test_a_marathon_with_other_flags_than_its_files_differs(source: FlagSource) -> None:
    words = ("--hostname", ADDRESS, "--http_credentials", "secret:1", "--https_port", "8443")
    host = install_marathon(ModelHost(), {"hostname": ADDRESS}, {"LIBPROCESS_IP": ADDRESS})
    start(host, "marathon", words, {"LIBPROCESS_IP": "127.0.0.1"})
    assert running_differences(Flags.read(source, host.facts()), frozenset()) == {
        "process, --http_credentials": ("--http_credentials=***", "(no file sets it)"),
        "process, --https_port": ("--https_port=8443", "(no file sets it)"),
        "process, LIBPROCESS_IP": ("127.0.0.1", "198.51.100.11 (/etc/default/marathon)"),
    }


def test_every_daemon_of_mesos_and_marathon_is_compared() -> None:
    parameters = site(more="marathon: {allowed_flags: [event_subscriber], allowed_drop_ins: [nice.conf]}")
    services = [master_service(parameters), slave_service(parameters, parameters.hosts[0])]
    services.append(marathon.service(parameters, parameters.hosts[0]))
    assert [service.flags.unit for service in services] == ["mesos-master", "mesos-slave", "marathon"]
    assert all(isinstance(service, PackagedDaemon) for service in services)
    assert (services[2].allowed, services[2].allowed_drop_ins) == (frozenset({"event_subscriber"}), ("nice.conf",))
