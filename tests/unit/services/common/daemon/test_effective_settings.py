"""Daemons that other tools set up: what they run with, what their next start has, and what the runbook then writes.

The layouts follow AnsibleShipyard/ansible-mesos (variables),
deric/puppet-mesos (files without a newline) and mdsol/mesos_cookbook (a wrapper with all flags).
"""

import os
import shlex
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from runbook._util.hashing import sha256
from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.errors import HostUnreachable, StepFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.units import ManagerEnvironment
from runbook.hosts.ssh import routes
from runbook.operations.drain.settings import survive_restart
from runbook.services.common.daemon import addresses
from runbook.services.common.daemon.costs import DROP
from runbook.services.common.daemon.desired import seen_from
from runbook.services.common.daemon.drift import OwnUnit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.launch import LaunchQuery
from runbook.services.common.daemon.refusals import RefusedSettings
from runbook.services.common.daemon.restart import lost_settings
from runbook.services.common.daemon.start_script import UNKNOWN, Shell
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.flags import SLAVE, directories, flag_source, running_slave_flags
from runbook.services.mesos.master.steps import master_service
from runbook.services.mesos.slave.forecast import forecast_host
from runbook.services.mesos.slave.steps import slave_service
from tests.support.hosts.local import PRESENT, LocalHost, write_program
from tests.support.models import daemon_settings
from tests.support.models.daemons import LATER, start, write_flags, write_unit
from tests.support.models.host import ModelHost, on_models
from tests.support.models.mesos import MesosHost
from tests.support.samples.mesos_site import site

SITE = site()
NODE = SITE.hosts[0]
SOURCE = flag_source(SLAVE)
DESIRED = running_slave_flags(SITE, NODE) | {"containerizers": SITE.mesos.slave.containerizers}
WORDS = [f"--{name}={value}" for name, value in DESIRED.items()]
VARIABLES = {f"MESOS_{name.upper()}": value for name, value in DESIRED.items()}
SERVICE = slave_service(SITE, NODE)
WRAPPER = "/etc/mesos-chef/mesos-slave"
PACKAGED = "ExecStart=/usr/bin/mesos-init-wrapper slave"


class ForeignHost(MesosHost):
    """A host on which another tool has written the unit and the wrappers."""

    def service(self, *lines: str, name: str = SLAVE) -> None:
        write_unit(self, name, *lines)

    def wrapper(self, *words: str) -> None:
        self.service(f"ExecStart={WRAPPER}")
        command = " \\\n  ".join(["exec /usr/sbin/mesos-slave", *words])
        self.write(WRAPPER, f'#!/bin/bash\nexec 1> >(exec logger -t "slave")\n{command}\n')

    def start(self, *words: str, name: str = SLAVE, **environment: str) -> None:
        start(self, name, words, environment)

    def flags(self) -> Flags:
        return Flags.read(SOURCE, self.facts())


@pytest.fixture
def host() -> ForeignHost:
    return ForeignHost()


@pytest.fixture
def hosts(host: ForeignHost, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hosts]:
    on_models(monkeypatch, lambda _: host)
    yield Hosts.of(SITE).only(NODE.name)
    routes.forget()


def settings(flags: Flags) -> tuple[FactStep, ...]:
    return daemon_settings.settings(SITE, flags)


def written(flags: Flags) -> set[str]:
    assert not [step for step in settings(flags) if isinstance(step, RefusedSettings)]
    return {name for name, value in daemon_settings.written(SITE, flags).items() if value}


@pytest.mark.parametrize(
    "script",
    [
        "A='1 2'\nexec printf '%s\\n' $A \"$A\" x${A}y '$A' \\\n  --b=\"${B:-3}\" # comment",
        'A=1; A="$A 2"\n# not continued \\\nprintf \'%s\\n\' $A "$@" 2>&1',
        "if [ -f /nonexistent ]; then A=1; else A=2; fi\nexec printf '%s\\n' $A $1",
        "[ ! -f /nonexistent ] || A=1\nexport B='c:1;d:[1-2]'\nexec printf '%s\\n' a$A \"$B\"\nprintf later",
    ],
)
def test_a_wrapper_is_read_as_a_shell_runs_it(script: str) -> None:
    real = subprocess.run(["sh", "-c", script, "sh", "first"], env={}, capture_output=True, text=True, check=True)
    assert Shell({}, frozenset({"/nonexistent"})).command_of(script, "", ["first"])[2:] == real.stdout.splitlines()


@pytest.mark.parametrize("line", ["A=$(hostname -i)", "A=1; if pgrep x; then A=2; fi", ". /unread", "x && A=1"])
def test_what_only_a_run_would_show_is_unknown(line: str) -> None:
    assert Shell({}).command_of(f"{line}\nexec daemon --a=$A", "") == ["daemon", f"--a={UNKNOWN}"]


def test_the_next_start_follows_the_precedence_of_systemd_and_mesos(host: ForeignHost) -> None:
    host.service("Environment=MESOS_PORT=1 MESOS_IP=a MESOS_GC_DELAY=1", "EnvironmentFile=-/etc/sysconfig/m", PACKAGED)
    drop_in = "/etc/systemd/system/mesos-slave.service.d/own.conf"
    host.write(drop_in, "[Service]\nExecStart=\nExecStart=/usr/sbin/mesos-slave \\\n $OPTIONS\n")
    host.write("/etc/sysconfig/m", 'MESOS_IP=b\nexport MESOS_GC_DELAY=2\nOPTIONS="--port=2 --strict"\n')
    host.write("/etc/mesos-slave/work_dir", "/stale\n")
    assert {name: (flag.value, flag.origin) for name, flag in host.flags().effective.items()} == {
        "port": ("2", drop_in),
        "strict": ("true", drop_in),
        "ip": ("b", "MESOS_IP in /etc/sysconfig/m"),
        "gc_delay": ("1", "MESOS_GC_DELAY in /etc/systemd/system/mesos-slave.service"),
    }


def test_file_values_are_read_unless_they_are_secrets(host: ForeignHost) -> None:
    host.wrapper("--master=file:///etc/url", "--credential=file:///etc/login")
    host.write("/etc/url", "zk://a:2181/m\n")
    host.write("/etc/login", "ops effective-7\n")
    flags = host.flags()
    assert flags.value("master") == "zk://a:2181/m"
    assert "/etc/login" not in flags.launch.files


@pytest.mark.parametrize("layout", ["defaults", "sourced", "environment file", "files", "wrapper"])
def test_flags_in_force_from_another_place_cause_no_change(host: ForeignHost, layout: str) -> None:
    assignments = "".join(f'{name}="{value}"\n' for name, value in VARIABLES.items())
    host.service(PACKAGED, "EnvironmentFile=-/etc/sysconfig/mesos")
    files = {
        "defaults": {"/etc/default/mesos-slave": assignments},
        "sourced": {"/etc/default/mesos-slave": ". /etc/own\n", "/etc/own": assignments},
        "environment file": {"/etc/sysconfig/mesos": assignments},
        "files": {f"/etc/mesos-slave/{name}": value for name, value in DESIRED.items()},
        "wrapper": {"/etc/mesos-slave/work_dir": "/stale\n", "/etc/default/mesos-slave": "MASTER=`cat /etc/mesos/zk`"},
    }
    for path, text in files[layout].items():
        host.write(path, text)
    if layout == "wrapper":
        host.wrapper(*map(shlex.quote, WORDS))
    host.register("1-S0")
    if layout in ("files", "wrapper"):
        host.start(*WORDS)
    else:
        host.start(**VARIABLES)
    host.write("/etc/mesos/zk", "zk://localhost:2181/mesos\n", LATER)  # newer than the process, and not read
    forecast = forecast_host(SITE, NODE, host.facts(), None, {"1-S0": ("web",)})
    assert (forecast.slave_id, forecast.outcome) == ("1-S0", "– unchanged")
    assert forecast.flags is not None
    assert (written(forecast.flags), lost_settings(forecast.flags)) == (set(), [])


def test_a_flag_of_a_foreign_wrapper_is_refused_with_its_place(host: ForeignHost) -> None:
    host.wrapper(*map(shlex.quote, WORDS), "--port=6000")
    (step,) = settings(host.flags())
    with pytest.raises(StepFailed, match=f"{WRAPPER}: --port of mesos-slave is 6000, expected 5051"):
        step.plan_on(ModelHost().facts(), frozenset())


def test_a_variable_of_the_start_script_gets_no_second_place(host: ForeignHost) -> None:
    host.service(PACKAGED)
    host.write("/etc/default/mesos", f"IP={NODE.address}\nexport MESOS_PORT=1\n")
    flags = host.flags()
    assert written(flags) == DESIRED.keys() - {"ip"}
    assert "directory /etc/mesos-slave" in [step.label for step in settings(flags)]
    host.write("/etc/default/mesos", "IP=192.0.2.1\n")
    with pytest.raises(StepFailed, match="IP in /etc/default/mesos: --ip"):
        settings(host.flags())[0].plan_on(ModelHost().facts(), frozenset())


def test_a_restart_that_loses_a_setting_asks_and_a_drain_is_refused(host: ForeignHost, hosts: Hosts) -> None:
    host.wrapper("--port=5051", "--credential=effective-8")
    host.start("--port=5052", "--gc_delay=1days", "--credential=effective-8", GLOG_v="1")
    change = host.plan(SERVICE)
    assert change is not None
    assert change.gates == (DROP,)
    assert "drops --gc_delay=1days, GLOG_v=1" in change.consequence
    outcome = survive_restart(hosts, NODE, ["mesos_slave"]).probe()
    assert (outcome.holds, "would lose --gc_delay=1days" in outcome.text) == (False, True)


def test_a_computed_value_is_known_only_from_a_process_of_the_same_wrapper(host: ForeignHost) -> None:
    host.wrapper("--work_dir=$(largest-disk)")
    with pytest.raises(StepFailed, match=f"without running {WRAPPER}"):
        host.flags().value("work_dir")
    host.start("--work_dir=/data")
    assert "--work_dir=/data" not in lost_settings(host.flags())
    host.write(WRAPPER, host.files[WRAPPER].text, LATER)
    assert "--work_dir=/data" in lost_settings(host.flags())


def test_arguments_of_marathons_wrapper_are_not_written_again(host: ForeignHost) -> None:
    host.service("ExecStart=/etc/wrapper", name="marathon")
    host.write("/etc/wrapper", f"#!/bin/sh\nexec /usr/bin/marathon --master {SITE.mesos_zk} --zk {SITE.marathon_zk}\n")
    source = marathon.flag_source(SITE)
    values = daemon_settings.written(SITE, Flags.read(source, host.facts()))
    assert {name for name, value in values.items() if value} == {"hostname", "LIBPROCESS_IP"}


@pytest.mark.parametrize("unit", ["mesos-agent", ""])
def test_a_daemon_outside_its_unit_is_not_started_again(unit: str) -> None:
    host = ModelHost().run(
        7, "/usr/sbin/mesos-slave", "--port=5051", cgroups=f"1:name=systemd:/{unit or 'sshd'}.service"
    )
    if unit:
        host.unit(unit, 7)
    for step in (SERVICE, OwnUnit(SOURCE)):
        with pytest.raises(StepFailed, match="nor starts a second one"):
            host.plan(step, "/etc/mesos-slave/port")


UNREAD = [Unknown("no route", HostUnreachable("no route")), Unknown("systemd printed no answer")]


@pytest.mark.parametrize("answer", UNREAD, ids=str)
def test_a_host_that_was_not_read_gets_no_flags_and_shows_no_environment(
    host: ForeignHost, hosts: Hosts, answer: Unknown
) -> None:
    host.start("--port=1", DSN="effective-9")
    host.given[ManagerEnvironment] = answer
    (step,) = settings(Flags.ask(SOURCE, hosts)["node1"])
    with pytest.raises(StepFailed, match="could not determine the settings"):
        step.plan_on(ModelHost().facts(), frozenset())
    directory = hosts.examine(directories(SITE, SLAVE, "log_dir").on)["node1"]
    assert isinstance(directory, Unknown)
    assert "effective-9" not in f"{step.message} {directory}"


def test_the_directory_is_that_of_the_process(host: ForeignHost) -> None:
    host.start(MESOS_LOG_DIR="/data/logs")
    assert directories(SITE, SLAVE, "log_dir").on(host.facts()) == ("/data/logs",)


@pytest.mark.parametrize(("running", "is_written"), [("n1.test", False), (NODE.address, True)])
def test_another_name_of_the_host_stays_if_it_is_in_force(
    running: str, is_written: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(addresses, "machine_of", lambda *_: Mock(resolve=lambda _: (NODE.address,)))
    host = write_flags(ModelHost(), "/etc/mesos-slave", {"hostname": "n1.test"})
    flags = Flags.read(SOURCE, start(host, SLAVE, [f"--hostname={running}", f"--master={SITE.mesos_zk}"]).facts())
    assert ("hostname" in written(seen_from(SITE, NODE, flags))) is is_written


@pytest.mark.parametrize(
    "lines",
    [
        ': "${A:=/data}"',
        "read -r A < /etc/a",
        "for A in /a /b; do :; done",
        "A=/default\n. $(dirname $0)/settings",
        'A=/default\neval "$(settings)"',
        "A=/default\nexport $(xargs < /etc/settings)",
        "A=/data\nmountpoint /data || unset A",
        "set -- /data\nA=$1",
        'export "A=/data"',
        "A=/data\ncat > /tmp/note <<'END'\nA=/other\nEND",
    ],
)
def test_a_value_of_a_wrapper_is_right_or_unknown(lines: str) -> None:
    assert Shell({}).command_of(f'{lines}\nexec daemon "$A"', "")[1:] in (["/data"], [UNKNOWN])


@pytest.mark.parametrize(
    "text",
    [
        'D="/etc/site"\nF=${D}/mesos\n[ -f "$F" ] && . "$F"\nexec /usr/sbin/mesos-slave --work_dir=$WORK',
        "D=/etc/site\nexec $D/inner",
        "/etc/site/inner",
        "exec nice -n 5 numactl --interleave=all /etc/site/inner",
        "nohup /usr/sbin/mesos-agent --work_dir=/data &\necho $! > /run/pid\nsleep 2\nlogger started",
    ],
)
def test_a_handwritten_wrapper_is_followed(host: ForeignHost, text: str) -> None:
    host.service(f"ExecStart={WRAPPER}")
    host.write(WRAPPER, f"#!/bin/sh\ntouch /etc/ran\n{text}\n")
    host.write("/etc/site/mesos", "WORK=/data\nX=$(touch /etc/ran)\n")
    host.write("/etc/site/inner", "#!/bin/sh\nexec /usr/sbin/mesos-slave --work_dir=/data\n")
    assert host.flags().value("work_dir") == "/data"


@pytest.mark.parametrize("command", ["/usr/sbin/mesos-slave", WRAPPER])
def test_a_file_that_only_systemd_reads_gives_flags(host: ForeignHost, command: str) -> None:
    host.wrapper()
    host.service("EnvironmentFile=/etc/default/mesos-slave", f"ExecStart={command}")
    host.write("/etc/default/mesos-slave", "MESOS_WORK_DIR=/data\nON_STOP=nice touch /etc/ran\n")
    assert host.flags().value("work_dir") == "/data"


def shell_with_unit(directory: Path, properties: str) -> LocalHost:
    """This machine, on which systemd shows these properties for any unit."""
    write_program(directory, "systemctl", f"printf '%s\\n' LoadState=loaded ActiveState=active {properties}")
    return LocalHost(PRESENT[-1], directory / "state", environment={"PATH": f"{directory}:{os.environ['PATH']}"})


def test_a_reading_runs_no_wrapper_and_no_file_of_variables(tmp_path: Path) -> None:
    unit, wrapper, variables, environment, ran = (tmp_path / name for name in ("unit", "marathon", "a", "b", "ran"))
    unit.write_text(f"[Service]\nEnvironmentFile={environment}\nExecStart={wrapper}\n")
    wrapper.write_text(f"#!/bin/sh\ntouch {ran}\nexec /usr/bin/marathon\n")
    variables.write_text(f"X=$(touch {ran})\nMARATHON_ZK=zk://a/m\n")
    environment.write_text(f"MARATHON_HOSTNAME=a>{ran}\nON_STOP=nice touch {ran}\n")
    files = {"defaults": (str(environment), str(variables)), "environment_files": (str(environment),)}
    source = replace(marathon.flag_source(SITE), directory="", **files)
    flags = Flags.read(source, shell_with_unit(tmp_path, f"FragmentPath={unit}").facts())
    assert (flags.value("zk"), flags.value("hostname")) == ("zk://a/m", f"a>{ran}")
    assert not ran.exists()


def test_a_launcher_that_cannot_be_read_gives_no_defaults(host: ForeignHost) -> None:
    host.service("ExecStart=/usr/bin/supervisord -n -c /etc/mesos.ini")
    with pytest.raises(StepFailed, match="could not determine --work_dir"):
        host.flags().value("work_dir")


def test_the_daemon_is_found_below_a_supervisor_that_is_the_main_process(tmp_path: Path) -> None:
    query = LaunchQuery(SLAVE, "sed", f".*{sha256(bytes(tmp_path))}")
    command = ["timeout", "600", "sed", "-u", f"#{sha256(bytes(tmp_path))}"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as supervisor:
        assert supervisor.stdin is not None
        assert supervisor.stdout is not None
        supervisor.stdin.write(b"ready\n")
        supervisor.stdout.readline()
        process = query.read(shell_with_unit(tmp_path, f"MainPID={supervisor.pid}").facts()).process
    assert process is not None
    assert (process.arguments[0], process.unit) == ("sed", SLAVE)


@pytest.mark.parametrize("flag", ["--work_dir=/data", "--quorum=2", "--zk=zk://a/m", "--master=zk://a/m"])
def test_no_approval_drops_the_place_of_the_state(host: ForeignHost, flag: str) -> None:
    unit = "mesos-master" if flag.startswith(("--quorum", "--zk")) else SLAVE
    host.service(f"ExecStart=/usr/sbin/{unit} --port=5051", name=unit)
    host.start("--port=5052", flag, name=unit)
    with pytest.raises(StepFailed, match=f"would lose {flag}"):
        host.plan(SERVICE if unit == SLAVE else master_service(SITE))


def test_a_stale_url_or_quorum_is_a_loss() -> None:
    host = write_flags(ModelHost(), "/etc/mesos-master", {"quorum": "1", "zk": "zk://localhost/m"})
    start(host, "mesos-master", ["--quorum=2", "--zk=zk://a/m"])
    assert lost_settings(Flags.read(flag_source("mesos-master"), host.facts())) == ["--quorum=2", "--zk=zk://a/m"]


@pytest.mark.parametrize(("path", "lost"), [("marathon", []), ("shop", ["--zk=zk://a/shop"])])
def test_marathon_falls_back_only_on_the_url_of_mesos(host: ForeignHost, path: str, lost: list[str]) -> None:
    host.service("ExecStart=/usr/bin/marathon", name="marathon")
    host.write("/etc/mesos/zk", "zk://a/mesos\n")
    source = marathon.flag_source(SITE)
    host.start("--master", "zk://a/mesos", "--zk", f"zk://a/{path}", name="marathon")
    assert lost_settings(Flags.read(source, host.facts())) == lost


def test_marathon_is_not_restarted_on_its_fallback_unless_its_file_is_written(host: ForeignHost) -> None:
    host.service("ExecStart=/usr/bin/marathon", name="marathon")
    shop = site(more="marathon: {zk_path: /shop}")
    host.write("/etc/mesos/zk", f"{shop.mesos_zk}\n")
    step = marathon.service(shop, NODE, edits=daemon_settings.edits(shop, daemon_settings.new(shop, "marathon")))
    host.start("--master", shop.mesos_zk, "--zk", shop.marathon_zk, name="marathon")
    host.write("/etc/default/marathon", "", LATER)
    state = host.facts()
    with pytest.raises(StepFailed, match=f"would lose --zk={shop.marathon_zk}"):
        step.plan_on(state, frozenset())
    assert step.plan_on(state, frozenset({"/etc/marathon/conf/zk"})) is not None


def test_a_stopped_slave_with_computed_resources_has_a_forecast(host: ForeignHost) -> None:
    host.wrapper(*map(shlex.quote, WORDS), "--resources=mem:$(free-memory)", "--port=$(free-port)")
    forecast = forecast_host(SITE, NODE, host.register("1-S0").facts(), None, {})
    assert (forecast.problem, forecast.needs_reset) == ("", False)


def test_an_environment_is_shown_nowhere(host: ForeignHost) -> None:
    host.start("--port=1", JAVA_OPTS="-Xmx1g -Dssl.keyStorePassword=effective-9", DSN="effective-9")
    flags = host.flags()
    assert "effective-9" not in f"{lost_settings(flags)} {flags!r}"
