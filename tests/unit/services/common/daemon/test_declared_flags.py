"""A flag of the parameter file reaches the next start in each packaging, or is refused before anything is written."""

import json
import re
import subprocess
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.engine.step import FactStep
from runbook.errors import ApplyFailed, ParameterError, StepFailed
from runbook.hosts.facts.system import HelpText
from runbook.hosts.facts.units import SystemdVersion
from runbook.hosts.ssh import routes
from runbook.services.common.daemon.desired import declarable, seen_from
from runbook.services.common.daemon.drift import ForeignFlags
from runbook.services.common.daemon.flag_source import Edit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.refusals import RefusedSettings, refusals
from runbook.services.common.daemon.writing import edits_for, write
from runbook.services.marathon.instances import steps as marathon
from runbook.services.marathon.instances.checks import other_settings
from runbook.services.mesos import steps as mesos
from runbook.services.mesos.flags import MASTER, SLAVE, flag_differences, master_flags
from runbook.services.mesos.master import steps as master_steps
from runbook.services.mesos.slave.forecast import forecast_host
from runbook.site import Site
from runbook.steps import Absent, Directory, File
from tests.support.hosts.loopback import Fleet
from tests.support.models import daemon_settings
from tests.support.models.daemons import install_marathon, install_mesos, start, write_unit
from tests.support.models.host import ModelHost, on_models
from tests.support.models.mesos import MesosHost
from tests.support.samples.mesos_site import site

URL = site().mesos_zk
URLS = {"master": URL, "zk": site().marathon_zk}
USAGE = "  --[no-]quiet   Disable …\n  --gc_delay=VALUE   Maximum …\n  --offer_timeout=VALUE  Duration …\n"
DEFAULTS, CONF, WRAPPER = "/etc/default/mesos-slave", marathon.CONF, "/etc/mesos-chef/mesos-slave"
DROP_IN = "/etc/systemd/system/{}.service.d/runbook-flags.conf"


def declaring(unit: str, flags: dict[str, object], version: str = "1.1.1") -> Site:
    if unit == "marathon":
        plain = site(more=f"marathon: {{version: {version}-1.el7, flags: {json.dumps(flags)}}}")
        hosts = tuple(host.model_copy(update={"roles": (*host.roles, "marathon")}) for host in plain.hosts)
        return plain.model_copy(update={"hosts": hosts})
    return site(more=f"mesos: {{{unit.removeprefix('mesos-')}: {{flags: {json.dumps(flags)}}}}}")


def read(parameters: Site, unit: str, host: ModelHost) -> Flags:
    flags = Flags.read(daemon_settings.source_of(parameters, unit), host.facts())
    return seen_from(parameters, parameters.hosts[0], flags)


def steps(flags: Flags) -> Sequence[FactStep]:
    return [step for step in write(edits_for(flags.declared, flags), flags) if not isinstance(step, Directory)]


def applied(unit: str, host: ModelHost, declared: dict[str, object], version: str = "1.1.1") -> dict[str, str | None]:
    """Write declared flags, check that the next start has them, and return the files that changed."""
    parameters, changed = declaring(unit, declared, version), dict[str, str | None]()
    for step in steps(read(parameters, unit, host)):
        change = host.plan(step)
        if change and isinstance(step, Absent):
            changed[host.files.pop(step.path).path] = None
        elif change:
            changed[step.path] = change.payload.content.decode()
            host.write(step.path, change.payload.content.decode())
    flags = read(parameters, unit, host)
    for name, setting in flags.declared.items():
        assert flags.next_value(name) == (setting and setting.value)
    assert [step for step in steps(flags) if host.plan(step)] == []
    return changed


def slave(files: dict[str, str] | None = None) -> ModelHost:
    host = install_mesos(ModelHost(given={HelpText: USAGE}), SLAVE, variables={"MASTER": URL})
    for path, text in (files or {}).items():
        host.write(path, text)
    return host


def wrapped(*lines: str) -> ModelHost:
    return write_unit(slave({WRAPPER: "\n".join(["#!/bin/sh", *lines, ""])}), SLAVE, f"ExecStart={WRAPPER}")


# Mesos' wrapper


@pytest.mark.parametrize(
    ("files", "declared", "changed"),
    [
        ({}, {"gc_delay": "2days"}, {"/etc/mesos-slave/gc_delay": "2days\n"}),
        ({}, {"strict": False}, {"/etc/mesos-slave/?no-strict": ""}),
        ({"/etc/mesos-slave/gc_delay": "48hrs"}, {"quiet": None}, {}),
        ({"/etc/mesos-slave/gc_delay": "1days"}, {"gc_delay": None}, {"/etc/mesos-slave/gc_delay": None}),
        (
            {"/etc/mesos-slave/?no-strict": ""},
            {"strict": True},
            {"/etc/mesos-slave/?no-strict": None, "/etc/mesos-slave/?strict": ""},
        ),
        (
            {DEFAULTS: "export MESOS_GC_DELAY=1days\n"},
            {"gc_delay": "2days"},
            {DEFAULTS: "export MESOS_GC_DELAY=2days\n"},
        ),
        ({DEFAULTS: "ISOLATION=a\n"}, {"isolation": "b,c"}, {DEFAULTS: "ISOLATION=b,c\n"}),
        ({DEFAULTS: "", "/etc/default/mesos": "ISOLATION=a\n"}, {"isolation": "b"}, {DEFAULTS: "ISOLATION=b\n"}),
        ({DEFAULTS: "", "/etc/default/mesos": "ULIMIT='-n 1'\n"}, {"ULIMIT": "-n 2"}, {DEFAULTS: "ULIMIT='-n 2'\n"}),
        (
            {"/etc/default/mesos": "MESOS_GC_DELAY=1days\n"},
            {"gc_delay": "2days"},
            {"/etc/mesos-slave/gc_delay": "2days\n"},
        ),
        (
            {DEFAULTS: "export MESOS_GC_DELAY=1days GLOG_v=1\n"},
            {"gc_delay": "2days"},
            {"/etc/mesos-slave/gc_delay": "2days\n"},
        ),
        (
            {DEFAULTS: "MESOS_GC_DELAY=1days\n", "/etc/mesos-slave/gc_delay": "2days\n"},
            {"gc_delay": None},
            {DEFAULTS: "", "/etc/mesos-slave/gc_delay": None},
        ),
    ],
)
def test_a_flag_of_mesos_is_written_where_only_its_daemon_reads_it(
    files: dict[str, str], declared: dict[str, object], changed: dict[str, str | None]
) -> None:
    assert applied(SLAVE, slave(files), declared) == changed


def test_a_value_in_another_spelling_is_left_alone() -> None:
    assert (
        steps(read(declaring(SLAVE, {"gc_delay": "2days"}), SLAVE, slave({"/etc/mesos-slave/gc_delay": "48hrs"}))) == []
    )


def test_nothing_is_removed_from_the_file_that_the_master_reads_too() -> None:
    with pytest.raises(
        StepFailed, match=r"^GLOG_v in /etc/default/mesos: GLOG_v of mesos-slave is 1, expected not set"
    ):
        applied(SLAVE, slave({"/etc/default/mesos": "GLOG_v=1\n"}), {"GLOG_v": None})


AWKWARD = """it's "$HOME" `id` 5% a;b"""


def test_a_value_is_one_word_for_the_shell(tmp_path: Path) -> None:
    (tmp_path / "file").write_text(applied(SLAVE, slave(), {"GLOG_vmodule": AWKWARD})[DEFAULTS] or "")
    script = f'. {tmp_path}/file; printf %s "$GLOG_vmodule"'
    assert subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=True).stdout == AWKWARD


# Marathon


@pytest.mark.parametrize("version", ["1.1.1", "1.4.13"])
def test_marathon_gets_files_and_variables(version: str) -> None:
    host = install_marathon(ModelHost(), {"?metrics": ""})
    declared = {"max_apps": 5, "metrics": False, "disable_store_cache": True, "JAVA_OPTS": "-Xms1g -Xmx1g"}
    assert applied("marathon", host, declared, version) == {
        f"{CONF}/max_apps": "5\n",
        f"{CONF}/?metrics": None,
        f"{CONF}/?disable_metrics": "",
        f"{CONF}/?disable_store_cache": "",
        marathon.DEFAULTS: "JAVA_OPTS='-Xms1g -Xmx1g'\n",
    }


def test_marathon_from_1_5_on_gets_variables_and_a_switch_is_an_empty_one() -> None:
    host = install_marathon(ModelHost(), variables={"MARATHON_METRICS": ""})
    changed = applied("marathon", host, {"max_apps": 5, "metrics": False}, "1.8.222")
    assert changed == {marathon.DEFAULTS: "MARATHON_MAX_APPS=5\nMARATHON_DISABLE_METRICS=''\n"}


def test_a_variable_of_marathon_gets_no_file_beside_it() -> None:
    host = install_marathon(ModelHost()).write(marathon.ENVIRONMENT, "MARATHON_MAX_APPS=4\n")
    assert applied("marathon", host, {"max_apps": 5}) == {marathon.ENVIRONMENT: "MARATHON_MAX_APPS=5\n"}
    write_unit(host, "marathon", "Environment=MARATHON_ZK_TIMEOUT=1", "ExecStart=/usr/bin/marathon")
    assert applied("marathon", host, {"zk_timeout": 2}) == {marathon.DEFAULTS: "MARATHON_ZK_TIMEOUT=2\n"}


def test_a_switch_without_an_opposite_is_removed() -> None:
    host = install_marathon(ModelHost(), {"?disable_http": ""})
    assert steps(read(declaring("marathon", {"disable_http": False}), "marathon", host)) == [
        Absent(f"{CONF}/?disable_http")
    ]


def test_a_process_of_1_4_is_compared_by_its_variables() -> None:
    parameters = declaring("marathon", {"max_apps": 5, "metrics": False}, "1.4.13")
    host = install_marathon(ModelHost(), URLS | {"max_apps": "5", "?disable_metrics": ""})
    passed = {f"MARATHON_CMD_{name.upper()}": value for name, value in (URLS | {"disable_metrics": ""}).items()}
    service = marathon.service(parameters, parameters.hosts[0])
    assert start(host, "marathon", (), passed | {"MARATHON_CMD_MAX_APPS": "5"}).plan(service) is None
    change = start(host, "marathon", (), passed | {"MARATHON_CMD_MAX_APPS": "4"}).plan(service)
    assert change.diff == f"-process, --max_apps: --max_apps=4\n+process, --max_apps: --max_apps=5 ({CONF}/max_apps)\n"


# a foreign unit


@pytest.mark.parametrize("systemd", [219, 252])
def test_a_foreign_wrapper_gets_variables_from_a_drop_in(systemd: int) -> None:
    host, path = wrapped("exec /usr/sbin/mesos-slave --port=5051"), DROP_IN.format(SLAVE)
    host.given[SystemdVersion] = systemd
    assert applied(SLAVE, host, {"strict": False}) == {path: '[Service]\nEnvironment="MESOS_STRICT=false"\n'}
    assert "5%% a;b" in (applied(SLAVE, host, {"strict": True, "GLOG_vmodule": AWKWARD})[path] or "")
    assert applied(SLAVE, host, {"strict": None, "GLOG_vmodule": None}) == {path: "[Service]\n"}


@pytest.mark.parametrize(
    "lines",
    [
        ["exec /usr/sbin/mesos-slave --gc_delay=1days"],
        ["export MESOS_GC_DELAY=1days", "exec /usr/sbin/mesos-slave"],
        ["unset MESOS_GC_DELAY", "exec /usr/sbin/mesos-slave"],
        ["exec /usr/sbin/mesos-slave $(flags)"],
    ],
)
def test_what_a_wrapper_overrides_is_refused_with_its_place(lines: list[str]) -> None:
    with pytest.raises(StepFailed, match=f"{WRAPPER}: --gc_delay of mesos-slave is .*, expected 2days"):
        applied(SLAVE, wrapped(*lines), {"gc_delay": "2days"})


def test_the_environment_file_of_a_foreign_unit_is_changed_in_place() -> None:
    path = "/etc/sysconfig/mesos-slave"
    host = write_unit(
        slave({path: "MESOS_GC_DELAY=1days\n"}), SLAVE, f"EnvironmentFile={path}", "ExecStart=/usr/sbin/mesos-slave"
    )
    assert applied(SLAVE, host, {"gc_delay": "2days"}) == {path: "MESOS_GC_DELAY=2days\n"}


@pytest.mark.parametrize(("version", "variable"), [("1.1.1", ""), ("1.4.13", "CMD_MAX_APPS"), ("1.8.222", "MAX_APPS")])
def test_java_gets_only_variables_that_this_marathon_reads(version: str, variable: str) -> None:
    host = write_unit(ModelHost(), "marathon", "ExecStart=/usr/bin/java -jar /opt/marathon.jar")
    if variable:
        changed = applied("marathon", host, {"max_apps": 5}, version)
        assert changed == {DROP_IN.format("marathon"): f'[Service]\nEnvironment="MARATHON_{variable}=5"\n'}
    else:
        with pytest.raises(StepFailed, match="cannot edit that place"):
            applied("marathon", host, {"max_apps": 5}, version)


# costs


def restart(declared: dict[str, object], files: dict[str, str] | None = None) -> Change:
    """The restart of a master in the wave that writes its declared flags."""
    parameters = declaring(MASTER, declared)
    host = start(install_mesos(ModelHost(), MASTER, {"quorum": "2", **(files or {})}, {"ZK": URL}), MASTER)
    flags = read(parameters, MASTER, host)
    edits = edits_for(flags.declared, flags)
    return host.plan(master_steps.master_service(parameters, edits=edits), *(edit.path for edit in edits))


@pytest.mark.parametrize(
    ("name", "gates"), [("webui_dir", ()), ("roles", ("interrupt-tasks",)), ("hooks", ("change-setting",))]
)
def test_a_restart_has_the_gates_of_its_cost_and_shows_both_values(name: str, gates: tuple[str, ...]) -> None:
    change = restart({name: "new"}, {name: "old"})
    assert (change.actions, change.gates) == (("restart",), gates)
    assert f"-process, --{name}: --{name}=old\n+process, --{name}: --{name}=new" in change.diff
    assert restart({name: None}, {name: "old"}).gates == gates


def test_a_change_of_identity_is_refused_unless_the_daemon_is_new() -> None:
    with pytest.raises(StepFailed, match=r"registry: \(not set\) -> in_memory .* is refused"):
        restart({"registry": "in_memory"})
    assert applied("marathon", install_marathon(ModelHost()), {"mesos_role": "web"})
    with pytest.raises(StepFailed, match="mesos_role"):
        applied("marathon", install_marathon(ModelHost(), URLS), {"mesos_role": "web"})


def test_a_restart_does_not_activate_the_work_dir_of_somebody_else() -> None:
    host = start(install_mesos(ModelHost(), MASTER, {"quorum": "2", "work_dir": "/a"}, {"ZK": URL}), MASTER)
    with pytest.raises(StepFailed, match=r"work_dir: /a -> /b .* is refused"):
        host.write("/etc/mesos-master/work_dir", "/b\n").plan(master_steps.master_service(site()))


def test_a_master_may_move_to_the_work_dir_of_the_parameters_if_that_has_a_replica() -> None:
    desired = site().mesos.master.work_dir
    host = start(install_mesos(ModelHost(), MASTER, {"quorum": "2", "work_dir": "/a"}, {"ZK": URL}), MASTER)
    host.write("/etc/mesos-master/work_dir", f"{desired}\n")
    with pytest.raises(StepFailed, match=r"work_dir: /a -> .* is refused"):
        host.plan(master_steps.master_service(site()))
    assert host.mkdir(f"{desired}/replicated_log").plan(master_steps.master_service(site())).actions == ("restart",)


def test_a_disabled_marathon_keeps_its_identity() -> None:
    host = install_marathon(ModelHost(), URLS | {"hostname": "a"}).unit("marathon", enablement="disabled")
    with pytest.raises(StepFailed, match=r"mesos_role: .* is refused"):
        applied("marathon", host, {"mesos_role": "web"})


def test_null_removes_a_flag_under_both_its_names() -> None:
    host = install_mesos(ModelHost(), MASTER, {"slave_ping_timeout": "1mins"})
    assert applied(MASTER, host, {"agent_ping_timeout": None}) == {"/etc/mesos-master/slave_ping_timeout": None}


def test_no_declared_flag_is_written_if_its_restart_is_refused(fleet: Fleet, tmp_path: Path) -> None:
    parameters, flag = declaring(MASTER, {"roles": "web"}), tmp_path / "roles"
    daemon = master_steps.master_service(parameters, edits=[Edit("roles", "web", str(flag))])
    refused = [File(str(flag), "web\n"), RefusedSettings(MASTER, "it would not start", "repair it"), daemon]
    with fleet.hosts(Mode.APPLY) as hosts, pytest.raises(ApplyFailed, match="it would not start"):
        hosts.only("node1").apply(refused)
    assert not flag.exists()


@pytest.mark.parametrize("declared", [{"default_role": "web"}, {"domain": '{"fault_domain": {}}'}])
def test_a_flag_of_the_registration_needs_a_reset(declared: dict[str, object]) -> None:
    parameters, host = declaring(SLAVE, declared), MesosHost()
    install_mesos(host, SLAVE, daemon_settings.written(site(), daemon_settings.new(site(), SLAVE)))
    start(host.register("1-S0"), SLAVE)
    assert not forecast_host(site(), site().hosts[0], host.facts(), None, {}).needs_reset
    assert forecast_host(parameters, parameters.hosts[0], host.facts(), None, {}).needs_reset


# what the program refuses


@pytest.fixture
def _routes() -> Iterator[None]:
    yield
    routes.forget()


@pytest.mark.usefixtures("_routes")
@pytest.mark.parametrize(
    ("unit", "declared", "message"),
    [
        (SLAVE, {"gc_dealy": "1days"}, "has no flag --gc_dealy, and would not start (found on node3)"),
        (SLAVE, {"quiet": "loud"}, "is a switch"),
        (SLAVE, {"gc_delay": True}, "is not a switch"),
        ("marathon", {"max_aps": 1}, "has no flag --max_aps"),
        ("marathon", {"plugin_dir": "/p"}, "with --plugin_dir unless --plugin_conf"),
    ],
)
def test_what_one_host_refuses_stops_all(
    monkeypatch: pytest.MonkeyPatch, unit: str, declared: dict[str, object], message: str
) -> None:
    on_models(monkeypatch, lambda name: slave() if name == "node3" else ModelHost(given={HelpText: None}))
    hosts = Hosts.of(declaring(unit, declared))
    refused = refusals(hosts, Flags.ask(daemon_settings.source_of(hosts.site, unit), hosts), {})
    assert refused.keys() == {"node1", "node2", "node3"}
    assert message in refused["node1"].message


def test_a_daemon_without_a_unit_is_refused_only_a_value_that_it_lacks() -> None:
    host = ModelHost()
    host.run(22, "/usr/sbin/mesos-slave", f"--master={URL}", "--gc_delay=2days")
    assert steps(read(declaring(SLAVE, {"gc_delay": "2days"}), SLAVE, host)) == []
    with pytest.raises(StepFailed, match=r"outside mesos-slave\.service|cannot edit that"):
        steps(read(declaring(SLAVE, {"gc_delay": "3days"}), SLAVE, host))


def refused_on(patch: pytest.MonkeyPatch, parameters: Site, unit: str, models: Callable[[str], ModelHost]) -> str:
    on_models(patch, models)
    hosts = Hosts.of(parameters)
    refused = refusals(hosts, Flags.ask(daemon_settings.source_of(parameters, unit), hosts), {})
    return refused["node1"].message if refused else ""


@pytest.mark.usefixtures("_routes")
def test_mesos_judges_a_value_but_reads_no_file_for_that(monkeypatch: pytest.MonkeyPatch) -> None:
    # Recorded from mesos-slave 0.28.0.
    failure = "Failed to load flag 'gc_delay': Failed to load value '2dayz': Unknown duration unit 'dayz'\n\n"
    host = slave()
    host.given[HelpText] = lambda fact: USAGE if fact.option in ("", "--gc_delay=2days") else failure + USAGE
    messages = [
        refused_on(monkeypatch, declaring(SLAVE, {"gc_delay": value}), SLAVE, lambda _: host)
        for value in ("2dayz", "2days", "file:///etc/delay")
    ]
    assert messages[0].endswith("Failed to load value '2dayz': Unknown duration unit 'dayz' (found on node1)")
    assert messages[1:] == ["", ""]


def test_a_duration_of_marathon_has_no_unit() -> None:
    with pytest.raises(ParameterError, match="task_launch_timeout: expected a whole number"):
        declaring("marathon", {"task_launch_timeout": "5mins"})


@pytest.mark.usefixtures("_routes")
@pytest.mark.parametrize(("running", "message"), [({}, "ha: (not set) -> false"), ({"?disable_ha": ""}, "")])
def test_a_new_marathon_gets_no_other_identity_than_those_that_run(
    monkeypatch: pytest.MonkeyPatch, running: dict[str, str], message: str
) -> None:
    parameters = declaring("marathon", {})
    new = parameters.hosts[2]
    new = new.model_copy(update={"marathon": new.marathon.model_copy(update={"flags": {"ha": "false"}})})
    parameters = parameters.model_copy(update={"hosts": (*parameters.hosts[:2], new)})
    old = start(install_marathon(ModelHost(), URLS | running), "marathon")
    refused = refused_on(monkeypatch, parameters, "marathon", lambda name: ModelHost() if name == "node3" else old)
    assert refused.startswith(message) if message else refused == ""
    assert ("(found on node3)" in refused) is bool(message)


def test_a_flag_is_not_written_beside_its_other_name() -> None:
    host = install_mesos(ModelHost(), MASTER, {"slave_ping_timeout": "1mins"})
    with pytest.raises(StepFailed, match="both --agent_ping_timeout and --slave_ping_timeout"):
        applied(MASTER, host, {"agent_ping_timeout": "2mins"})


def test_the_flags_of_marathon_1_1_are_those_of_its_help() -> None:
    usage = (Path(__file__).parents[4] / "payloads/marathon-1.1.1/help.txt").read_text()
    listed = set(re.findall(r"(?m)^ {2,6}(?:-\w, )?--(\w+)", usage)) - {"help"}
    assert len(listed) > 60
    assert listed <= marathon.flag_source(site()).options


# reports


def test_a_declared_flag_is_not_foreign() -> None:
    parameters, host = declaring(SLAVE, {"gc_delay": "1days"}), slave({DEFAULTS: "MESOS_GC_DELAY=1days\n"})
    report = next(step for step in mesos.drift(parameters, read(parameters, SLAVE, host)) if type(step) is ForeignFlags)
    assert (host.plan(report), bool(host.plan(replace(report, allowed=frozenset())))) == (None, True)


@pytest.mark.parametrize(
    ("name", "declared", "reported", "differs"),
    [
        ("offer_timeout", "90secs", "1.5mins", False),
        ("offer_timeout", "90secs", "1mins", True),
        ("slave_ping_timeout", "7days", "1weeks", False),
        ("quiet", "true", "false", True),
        ("domain", '{"a": 1, "b": 2}', '{"b":2,"a":1}', False),
        ("rate_limits", '{"limits": [{"qps": 1}]}', "limits {\n  qps: 1\n}\n", False),
    ],
)
def test_mesos_reports_a_declared_flag_in_its_own_spelling(
    name: str, declared: str, reported: str, differs: bool
) -> None:
    parameters = declaring(MASTER, {name: declared})
    desired = master_flags(parameters, parameters.hosts[0])
    running = master_flags(site(), site().hosts[0]) | {name.replace("slave", "agent"): reported}
    assert bool(flag_differences(desired, running)) is differs


def test_the_leader_of_marathon_reports_declared_flags() -> None:
    parameters = declaring("marathon", {"leader_proxy_read_timeout": 7, "checkpoint": True})
    config = {"leader_proxy_read_timeout_ms": 10000, "checkpoint": True, "ha": True}
    assert other_settings(parameters, {"marathon_config": config}, with_flags=False) == []
    assert other_settings(parameters, {"marathon_config": config}) == [
        "--leader_proxy_read_timeout is 10000, expected 7"
    ]


def test_what_runs_beyond_the_own_flags_can_be_declared() -> None:
    variables = f"MASTER={URL}\nMESOS_GC_DELAY=2days\nGLOG_v=1\nMESOS_OPTION_PREFIX=x\nMESOS_OFFER_TIMEOUT=$(t)\n"
    host = start(slave({DEFAULTS: variables, "/etc/mesos-slave/?no-quiet": "", "/etc/mesos-slave/port": "5051"}), SLAVE)
    declared = declarable(read(site(), SLAVE, host), host.facts())
    assert declared == {"gc_delay": "2days", "GLOG_v": "1", "quiet": "false"}
    assert applied(SLAVE, host, dict(declared)) == {}


def test_a_drop_in_beside_a_unit_of_debian_is_read() -> None:
    unit = "/lib/systemd/system/mesos-slave.service"
    host = ModelHost().write(unit, "[Service]\nExecStart=/usr/sbin/mesos-slave\n").unit(SLAVE, fragment=unit)
    host.write(f"{unit}.d/gc.conf", "[Service]\nEnvironment=MESOS_GC_DELAY=1days\n")
    assert read(site(), SLAVE, host).value("gc_delay") == "1days"
    assert applied(SLAVE, host, {"gc_delay": "2days"}).keys() == {DROP_IN.format(SLAVE)}


def test_a_value_that_the_script_of_marathon_would_split_is_refused() -> None:
    host = install_marathon(ModelHost(), variables={"MARATHON_HTTP_REALM": "shop"})
    with pytest.raises(StepFailed, match="MARATHON_HTTP_REALM in /etc/default/marathon"):
        applied("marathon", host, {"http_realm": "our shop"})
