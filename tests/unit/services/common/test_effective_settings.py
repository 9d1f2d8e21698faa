"""Daemons that other tools set up: what they run with, what their next start has, and what the runbook then writes.

The real probe reads the files and the process. The layouts follow AnsibleShipyard/ansible-mesos (variables),
deric/puppet-mesos (files without a newline) and mdsol/mesos_cookbook (a wrapper with all flags).
"""

from __future__ import annotations

import base64
import os
import re
import shlex
import subprocess
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from drift_host import DriftHost, moved
from local_host import ME, PRESENT, LocalHost, encoded
from mesos_site import site

from runbook.errors import HostUnreachable, StepFailed
from runbook.hashing import sha256
from runbook.operations.drain.settings import survive_restart
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Output
from runbook.services.common.daemon import addresses
from runbook.services.common.daemon.fitting import RefusedSettings, desired_flags, fitted, seen_from
from runbook.services.common.daemon.flags import DROP, Flags, OwnUnit
from runbook.services.common.daemon.launch import LaunchQuery
from runbook.services.common.daemon.start_script import UNKNOWN, Shell
from runbook.services.marathon import steps as marathon
from runbook.services.mesos.flags import SLAVE, directories, flag_source, running_slave_flags
from runbook.services.mesos.forecast import forecast_host, probe_of
from runbook.services.mesos.steps import slave_service, slave_settings

SITE = site()
NODE = SITE.hosts[0]
SOURCE = replace(flag_source(SLAVE), names="")  # no search among the processes of this machine
DESIRED = running_slave_flags(SITE, NODE) | {"containerizers": SITE.mesos.slave.containerizers}
WORDS = [f"--{name}={value}" for name, value in DESIRED.items()]
VARIABLES = {f"MESOS_{name.upper()}": value for name, value in DESIRED.items()}
SERVICE = slave_service(SITE, NODE)
WRAPPER = "/etc/mesos-chef/mesos-slave"
PACKAGED = "ExecStart=/usr/bin/mesos-init-wrapper slave"
ACTIVE = {"ActiveState": "active", "SubState": "running", "UnitFileState": "enabled"}


class ForeignHost(DriftHost):
    """A host whose files name each other: their paths are below the test's directory only while a probe runs."""

    def write(self, path: str, text: str) -> None:
        self.file(path, moved(text, self.root))

    def unit(self, *lines: str, name: str = SLAVE) -> None:
        self.write(f"/etc/systemd/system/{name}.service", "\n".join(["[Service]", *lines, ""]))

    def wrapper(self, *words: str) -> None:
        self.unit(f"ExecStart={WRAPPER}")
        command = " \\\n  ".join(["exec /usr/sbin/mesos-slave", *words])
        self.write(WRAPPER, f'#!/bin/bash\nexec 1> >(exec logger -t "slave")\n{command}\n')

    def output(self, script: str) -> str:
        def restored(match: re.Match[str]) -> str:
            return match[1] + encoded(base64.b64decode(match[2]).decode().replace(str(self.root), ""))

        return re.sub(r"(launch_file=\S+ )(\S+)", restored, super().output(script))

    def flags(self) -> Flags:
        return Flags.read(SOURCE, self.output(SOURCE.probe))


@pytest.fixture
def host(tmp_path: Path) -> ForeignHost:
    return ForeignHost(LocalHost(PRESENT[-1], tmp_path / "state"), tmp_path, {"MainPID": "0", **ACTIVE})


def settings(flags: Flags) -> tuple[Step, ...]:
    return fitted(slave_settings(SITE, NODE, docker=True), flags)


def written(flags: Flags) -> set[str]:
    assert not [step for step in settings(flags) if isinstance(step, RefusedSettings)]
    return {name for name, value in desired_flags(settings(flags), SOURCE).items() if value}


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
    host.unit("Environment=MESOS_PORT=1 MESOS_IP=a MESOS_GC_DELAY=1", "EnvironmentFile=-/etc/sysconfig/m", PACKAGED)
    drop_in = "/etc/systemd/system/mesos-slave.service.d/own.conf"
    host.write(drop_in, "[Service]\nExecStart=\nExecStart=/usr/sbin/mesos-slave \\\n $OPTIONS\n")
    host.write("/etc/sysconfig/m", 'MESOS_IP=b\nexport MESOS_GC_DELAY=2\nOPTIONS="--port=2 --strict"\n')
    host.write("/etc/mesos-slave/work_dir", "/stale\n")
    assert {name: (flag.value, flag.source) for name, flag in host.flags().effective.items()} == {
        "port": ("2", drop_in),
        "strict": ("", drop_in),
        "ip": ("b", "MESOS_IP in /etc/sysconfig/m"),
        "gc_delay": ("1", "MESOS_GC_DELAY in /etc/systemd/system/mesos-slave.service"),
    }


def test_file_values_are_read_unless_they_are_secrets(host: ForeignHost) -> None:
    host.wrapper(f"--master=file://{host.root}/etc/url", f"--credential=file://{host.root}/etc/login")
    host.write("/etc/url", "zk://a:2181/m\n")
    host.write("/etc/login", "ops effective-7\n")
    flags = host.flags()
    assert flags.value("master") == "zk://a:2181/m"
    assert "/etc/login" not in flags.launch.files


@pytest.mark.parametrize("layout", ["defaults", "sourced", "environment file", "files", "wrapper"])
def test_flags_in_force_from_another_place_cause_no_change(host: ForeignHost, layout: str) -> None:
    assignments = "".join(f'{name}="{value}"\n' for name, value in VARIABLES.items())
    host.unit(PACKAGED, "EnvironmentFile=-/etc/sysconfig/mesos")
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
    host.file("/var/lib/mesos/meta/boot_id", Path("/proc/sys/kernel/random/boot_id").read_text())
    host.file("/var/lib/mesos/meta/slaves/1-S0", "").with_name("latest").symlink_to("1-S0")
    host.file("/bin/docker", "#!/bin/sh\n").chmod(0o755)
    with host.running(*WORDS) if layout in ("files", "wrapper") else host.running(**VARIABLES):
        host.write("/etc/mesos/zk", "zk://localhost:2181/mesos\n")  # newer than the process, and not read
        state = host.output(probe_of(SITE))
    forecast = forecast_host(SITE, NODE, Output(state, status=0), None, {"1-S0": ("web",)})
    assert (forecast.slave_id, forecast.outcome) == ("1-S0", "– unchanged")
    assert forecast.flags is not None
    assert (written(forecast.flags), forecast.flags.lost()) == (set(), [])


def test_a_flag_of_a_foreign_wrapper_is_refused_with_its_place(host: ForeignHost) -> None:
    host.wrapper(*map(shlex.quote, WORDS), "--port=6000")
    (step,) = settings(host.flags())
    with pytest.raises(StepFailed, match=f"{WRAPPER}: --port of mesos-slave is 6000, expected 5051"):
        step.plan("")


def test_a_variable_of_the_start_script_gets_no_second_place(host: ForeignHost) -> None:
    host.unit(PACKAGED)
    host.write("/etc/default/mesos", f"IP={NODE.address}\nexport MESOS_PORT=1\n")
    flags = host.flags()
    assert written(flags) == DESIRED.keys() - {"ip"}
    assert "directory /etc/mesos-slave" in [step.label for step in settings(flags)]
    host.write("/etc/default/mesos", "IP=192.0.2.1\n")
    with pytest.raises(StepFailed, match="IP in /etc/default/mesos: --ip"):
        settings(host.flags())[0].plan("")


def test_a_restart_that_loses_a_setting_asks_and_a_drain_is_refused(host: ForeignHost) -> None:
    host.wrapper("--port=5051", "--credential=effective-8")
    with host.running("--port=5052", "--gc_delay=1days", "--credential=effective-8", GLOG_v="1"):
        state = host.state(SERVICE)
    change = SERVICE.plan(state)
    assert change is not None
    assert change.gates == (DROP,)
    assert "drops --gc_delay=1days, GLOG_v=1" in change.consequence
    hosts = Mock(site=SITE, run=lambda _: {NODE.name: Output(state, status=0)})
    outcome = survive_restart(hosts, NODE, ["mesos_slave"]).probe()
    assert (outcome.holds, "would lose --gc_delay=1days" in outcome.text) == (False, True)


def test_a_computed_value_is_known_only_from_a_process_of_the_same_wrapper(host: ForeignHost) -> None:
    host.wrapper("--work_dir=$(largest-disk)")
    with pytest.raises(StepFailed, match=f"without running {WRAPPER}"):
        host.flags().value("work_dir")
    with host.running("--work_dir=/data"):
        flags = host.flags()
    for unchanged in (True, False):
        lost = replace(flags, launch=replace(flags.launch, unchanged=unchanged)).lost()
        assert ("--work_dir=/data" in lost) is not unchanged


def test_arguments_of_marathons_wrapper_are_not_written_again(host: ForeignHost) -> None:
    host.unit("ExecStart=/etc/wrapper", name="marathon")
    host.write("/etc/wrapper", f"#!/bin/sh\nexec /usr/bin/marathon --master {SITE.mesos_zk} --zk {SITE.marathon_zk}\n")
    source = replace(marathon.flag_source(SITE), names="")
    steps = fitted(marathon.settings(SITE, NODE), Flags.read(source, host.output(source.probe)))
    assert {name for name, value in desired_flags(steps, source).items() if value} == {"hostname", "LIBPROCESS_IP"}


@pytest.mark.parametrize("unit", ["mesos-agent", ""])
def test_a_daemon_outside_its_unit_is_not_started_again(unit: str) -> None:
    state = f"launch=read\nlaunch_pid=7\nlaunch_unit={unit}\nruns=--port=5051\n"
    for step in (SERVICE, OwnUnit(SOURCE)):
        with pytest.raises(StepFailed, match="nor starts a second one"):
            step.plan(state, frozenset({"/etc/mesos-slave/port"}))


@pytest.mark.parametrize("output", [Output(error=HostUnreachable("no route")), Output("", status=0)])
def test_a_host_that_was_not_read_gets_no_flags(output: Output) -> None:
    hosts = Mock(run=lambda *_: {"node1": output})
    (step,) = settings(Flags.ask(SOURCE, hosts)["node1"])
    with pytest.raises(StepFailed, match="could not determine the settings"):
        step.plan("")
    assert not directories(SITE, SLAVE, "log_dir").run(hosts, str)["node1"].ok


def test_a_script_gets_the_directory_of_the_process(host: ForeignHost) -> None:
    hosts = Mock(run=lambda script, _: {"node1": Output(host.output(script), status=0)}, only=lambda _: hosts)
    with host.running(MESOS_LOG_DIR="/data/logs"):
        outputs = directories(SITE, SLAVE, "log_dir").run(hosts, lambda path: f"echo {path}\n")
    assert outputs["node1"].stdout == "/data/logs\n"


@pytest.mark.parametrize(("running", "is_written"), [("n1.test", False), (NODE.address, True)])
def test_another_name_of_the_host_stays_if_it_is_in_force(
    running: str, is_written: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(addresses, "machine_of", lambda *_: Mock(resolve=lambda _: (NODE.address,)))
    process = f"runs=--hostname={running}\nruns=--master={SITE.mesos_zk}\n"
    flags = Flags.read(SOURCE, f"launch=read\ngiven=hostname n1.test\n{process}")
    assert ("hostname" in written(seen_from(NODE, flags))) is is_written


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
def test_a_handwritten_wrapper_is_followed_and_not_run(host: ForeignHost, text: str) -> None:
    host.unit(f"ExecStart={WRAPPER}")
    host.write(WRAPPER, f"#!/bin/sh\ntouch /etc/ran\n{text}\n")
    host.write("/etc/site/mesos", "WORK=/data\nX=$(touch /etc/ran)\n")
    host.write("/etc/site/inner", "#!/bin/sh\nexec /usr/sbin/mesos-slave --work_dir=/data\n")
    assert host.flags().value("work_dir") == "/data"
    assert not (host.root / "etc/ran").exists()


@pytest.mark.parametrize("start", ["/usr/sbin/mesos-slave", WRAPPER])
def test_a_file_that_only_systemd_reads_is_not_run(host: ForeignHost, start: str) -> None:
    host.wrapper()
    host.unit("EnvironmentFile=/etc/default/mesos-slave", f"ExecStart={start}")
    host.write("/etc/default/mesos-slave", "MESOS_WORK_DIR=/data\nON_STOP=nice touch /etc/ran\n")
    assert host.flags().value("work_dir") == "/data"
    assert not (host.root / "etc/ran").exists()


def test_a_launcher_that_cannot_be_read_gives_no_defaults(host: ForeignHost) -> None:
    host.unit("ExecStart=/usr/bin/supervisord -n -c /etc/mesos.ini")
    with pytest.raises(StepFailed, match="could not determine --work_dir"):
        host.flags().value("work_dir")


def test_the_daemon_is_found_below_a_supervisor_that_is_the_main_process(host: ForeignHost) -> None:
    query = LaunchQuery(SLAVE, "sed", f".*{sha256(bytes(host.root))}")
    command = ["timeout", "600", "sed", "-u", f"#{sha256(bytes(host.root))}"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as supervisor:
        assert supervisor.stdin is not None
        assert supervisor.stdout is not None
        supervisor.stdin.write(b"ready\n")
        supervisor.stdout.readline()
        host.properties["MainPID"] = str(supervisor.pid)
        process = query.read(host.output(query.probe)).process
    assert process is not None
    assert (process.arguments[0], process.unit) == ("sed", SLAVE)


@pytest.mark.parametrize("flag", ["--work_dir=/data", "--quorum=2", "--zk=zk://a/m", "--master=zk://a/m"])
def test_no_approval_drops_the_place_of_the_state(host: ForeignHost, flag: str) -> None:
    host.wrapper("--port=5051")
    with host.running("--port=5052", flag), pytest.raises(StepFailed, match=f"would lose {flag}"):
        host.plan(SERVICE)


def test_a_stale_url_or_quorum_is_a_loss() -> None:
    state = "launch=read\ngiven=quorum 1\ngiven=zk zk://localhost/m\nruns=--quorum=2\nruns=--zk=zk://a/m\n"
    assert Flags.read(flag_source("mesos-master"), state).lost() == ["--quorum=2", "--zk=zk://a/m"]


@pytest.mark.parametrize(("path", "lost"), [("marathon", []), ("shop", ["--zk=zk://a/shop"])])
def test_marathon_falls_back_only_on_the_url_of_mesos(host: ForeignHost, path: str, lost: list[str]) -> None:
    host.unit("ExecStart=/usr/bin/marathon", f"User={ME}", name="marathon")
    host.write("/etc/mesos/zk", "zk://a/mesos\n")
    source = replace(marathon.flag_source(SITE), names="")
    with host.running("--master", "zk://a/mesos", "--zk", f"zk://a/{path}"):
        assert Flags.read(source, host.output(source.probe)).lost() == lost


def test_marathon_is_not_restarted_on_its_fallback_unless_its_file_is_written(host: ForeignHost) -> None:
    host.unit("ExecStart=/usr/bin/marathon", name="marathon")
    shop = site(more="marathon: {zk_path: /shop}")
    host.write("/etc/mesos/zk", f"{shop.mesos_zk}\n")
    step = marathon.service(shop, NODE)
    with host.running("--master", shop.mesos_zk, "--zk", shop.marathon_zk):
        state = host.state(step)
    with pytest.raises(StepFailed, match=f"would lose --zk={shop.marathon_zk}"):
        step.plan(state)
    assert step.plan(state, frozenset({"/etc/marathon/conf/zk"})) is not None


def test_a_stopped_slave_with_computed_resources_has_a_forecast(host: ForeignHost) -> None:
    host.wrapper(*map(shlex.quote, WORDS), "--resources=mem:$(free-memory)", "--port=$(free-port)")
    host.file("/var/lib/mesos/meta/boot_id", Path("/proc/sys/kernel/random/boot_id").read_text())
    latest = host.file("/var/lib/mesos/meta/slaves/1-S0", "").with_name("latest")
    latest.symlink_to("1-S0")
    os.utime(latest, (2**31 - 1,) * 2, follow_symlinks=False)
    forecast = forecast_host(SITE, NODE, Output(host.output(probe_of(SITE)), status=0), None, {})
    assert (forecast.problem, forecast.needs_reset) == ("", False)


def test_an_environment_is_shown_nowhere() -> None:
    state = "runs=--port=1\nenviron=JAVA_OPTS -Xmx1g -Dssl.keyStorePassword=effective-9\nenviron=DSN effective-9\n"
    flags = Flags.read(SOURCE, f"launch=read\n{state}")
    assert "effective-9" not in f"{flags.lost()} {flags!r}"
    for output in (Output(state, status=137), Output(state, error=HostUnreachable("connection lost"))):
        hosts = Mock(run=Mock(return_value={"node1": output}))
        assert "effective-9" not in Flags.ask(SOURCE, hosts)["node1"].launch.problem
        assert "effective-9" not in directories(SITE, SLAVE, "log_dir").run(hosts, str)["node1"].stdout
