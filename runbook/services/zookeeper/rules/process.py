"""The process of a member: its pid file, the zoo.cfg that it was started with, and its Java."""

import shlex
from collections.abc import Iterator

from runbook.cluster.causes import Kind, KnownCause
from runbook.hosts.facts.files import text_of
from runbook.hosts.facts.listeners import shortened
from runbook.hosts.facts.processes import Process, Processes
from runbook.hosts.facts.system import ProgramPath
from runbook.services.common.rules.log_causes import NO_JAVA
from runbook.services.zookeeper.config import pid_file, zoo_cfg_path
from runbook.services.zookeeper.member import config_of, has_java, is_server
from runbook.services.zookeeper.report import moved
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost, member_rule
from runbook.views.findings import Finding, Severity

_SOURCE = "zkServer.sh and zkEnv.sh of 3.4.6"

PID_REUSED = KnownCause(
    "zookeeper.pid-reused",
    "stale pid file: another process now has that pid",
    hint="remove {path}, then start ZooKeeper; do not run zkServer.sh stop or restart first: "
    "it would kill -9 that process",
    on_host="rm {path}",
    source=_SOURCE,
)
PID_UNNAMED = KnownCause(
    "zookeeper.pid-unnamed",
    "the pid file does not name the running ZooKeeper",
    hint="write ZooKeeper's process id to {path}",
    on_host="echo {pid} > {path}",
    source=_SOURCE,
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
OTHER_PATH = KnownCause(
    "zookeeper.other-path",
    "the pid file or log directory in zookeeper-env.sh differs from the parameters",
    hint="{how}",
    on_host="grep -n -e ZOOPIDFILE -e ZOO_LOG_DIR {conf}/zookeeper-env.sh",
    source=_SOURCE,
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
OTHER_ZOO_CFG = KnownCause(
    "zookeeper.other-zoo-cfg",
    "ZooKeeper runs with another zoo.cfg",
    hint="set zookeeper.conf_dir to the directory that zkServer.sh uses (ZOOCFGDIR), or restart the member with "
    "{conf}/zoo.cfg while the others have a quorum",
    on_host="ps -ww -fp {pid}",
    source=_SOURCE,
)


@member_rule("pid file", PID_REUSED, PID_UNNAMED)
def pid_file_of(member: ZooKeeperOnHost) -> Iterator[Finding]:
    """Find a pid file that names another program, or does not name the running member."""
    report = member.report
    path, pid = pid_file(member.site), report.noted_pid
    process = member.host.value(Process(int(pid))) if pid else None
    if process is not None and is_server(process):
        return
    if pid and (process is not None or int(pid) in member.host.need(Processes()).processes):
        command = shortened(process.command) if process else "(a process of the kernel)"
        place = " in a container" if process and process.in_container else ""
        evidence = (
            f"{path} contains {pid}, which is `{command}`{place}; "
            "`zkServer.sh start` reports 'already running', exits with 0 and starts nothing"
        )
        yield member.then_start(member.finding(PID_REUSED, evidence, path=path), f"rm {shlex.quote(path)}")
    elif member.process is not None and not member.start_command:
        if pid is None:
            state = "does not exist"
        elif pid:
            state = f"contains {pid}, which is gone"
        else:
            state = "is empty"
        evidence = (
            f"process {member.process.pid} is ZooKeeper, and {path} {state}: zkServer.sh cannot stop it, and would "
            "start a second one"
        )
        yield member.finding(PID_UNNAMED, evidence, path=path, pid=member.process.pid)


@member_rule("paths", OTHER_PATH, OTHER_ZOO_CFG)
def paths(member: ZooKeeperOnHost) -> Iterator[Finding]:
    """Find a pid file, log directory or zoo.cfg of the member that differs from the parameters."""
    environment = text_of(member.host, f"{member.site.zookeeper.conf_dir}/zookeeper-env.sh") or ""
    for _, evidence, hint in moved(member.site, environment):
        yield member.finding(OTHER_PATH, evidence, how=hint)
    process = member.report.member.process
    if process is not None and not member.report.member.is_config(config_of(member.host, process)):
        evidence = (
            f"process {process.pid} was started with {process.arguments[-1]}, expected {zoo_cfg_path(member.site)}"
        )
        yield member.finding(OTHER_ZOO_CFG, evidence, pid=process.pid)


@member_rule("Java", NO_JAVA)
def java(member: ZooKeeperOnHost) -> Iterator[Finding]:
    """Find that zkServer.sh lacks Java. The script prints that only to the terminal; a unit logs it."""
    if member.process is not None or member.start_command:
        return
    if not has_java(member.host, member.site.zookeeper.conf_dir) and member.host.value(ProgramPath("java")) is None:
        yield member.finding(NO_JAVA, "no java is in PATH, and neither java.env nor zookeeper-env.sh sets JAVA_HOME")
