"""A daemon that the kernel holds back: it is suspended, or at a limit of memory, files, threads or processor time.

Sources: proc(5); the kernel's documentation of cgroups v1 (freezer) and v2; systemd.resource-control(5).
"""

import re
import shlex
from collections.abc import Iterator
from dataclasses import replace

from runbook._util.wording import size
from runbook.cluster.causes import KnownCause
from runbook.hosts.facts import Found
from runbook.hosts.facts.files import FileText, text_of
from runbook.hosts.facts.logs import JournalLines
from runbook.hosts.facts.processes import OpenFiles, ProcessDetails
from runbook.services.common.rules.daemon import HostDaemon, daemon_rule
from runbook.services.common.rules.log_causes import TOO_FEW_FILES, TOO_FEW_THREADS
from runbook.views.findings import Finding

SUSPENDED = KnownCause(
    "daemon.suspended",
    "the process of the daemon is suspended",
    hint="let {program} continue. If its ZooKeeper session has expired meanwhile, it exits and must be started again",
    on_host="kill -CONT {pid}",
    source="signal(7), SIGSTOP; the freezer of cgroups; docker pause",
)
OUT_OF_MEMORY = KnownCause(
    "daemon.out-of-memory",
    "the daemon was killed for lack of memory",
    hint="{how}, then start {program}",
    on_host="systemctl cat {unit}",
    source="systemd.resource-control(5), MemoryLimit=; the kernel's mm/oom_kill.c",
)
THROTTLED = KnownCause(
    "daemon.throttled",
    "the daemon gets almost no processor time",
    hint="remove the CPUQuota of the unit {unit}: the command does so until the next boot, so also edit the drop-in "
    "that sets it",
    on_host="systemctl set-property --runtime {unit} CPUQuota=",
    source="systemd.resource-control(5), CPUQuota=",
)

_CGROUPS = "/sys/fs/cgroup"
_UNLIMITED = 1 << 62
"""systemd 219 prints the largest number where later versions print `infinity`."""
_MEMORY_SETTING = "Memory(Max|Limit)="
_SPARE = 2
"""So few free descriptors or threads are none: each connection needs one."""
_LEAST_QUOTA = 50
"""Milliseconds of processor time in each second, up to which a daemon starves."""


@daemon_rule("suspended", SUSPENDED)
def suspended(daemon: HostDaemon) -> Iterator[Finding]:
    """Yield a finding if a signal, a debugger, Docker or a cgroup has stopped the process."""
    process, container = daemon.process, daemon.container
    if process is None:
        return

    def finding(state: str) -> Finding:
        return daemon.finding(SUSPENDED, f"process {process.pid} ({daemon.program}) {state}", pid=process.pid)

    if container and container.details and container.details.inspected["State"].get("Paused"):
        paused = finding(f"is in the paused container {container.name}")
        yield replace(paused, command=f"docker unpause {shlex.quote(container.name)}")
    elif process.state == "T":
        yield finding("is in state T: it got SIGSTOP")
    elif daemon.unit_property("FreezerState") == "frozen":
        yield replace(finding("is in a frozen unit"), command=f"systemctl thaw {shlex.quote(daemon.unit_name)}")
    else:
        switches = dict(_list_freezer_files(process))
        for file in daemon.host.existing(map(FileText, switches)):
            if file.text.strip() in ("1", "FROZEN", "FREEZING"):
                thaw = f"echo {switches[file.path]} > {shlex.quote(file.path)}"
                yield replace(finding(f"is frozen by {file.path}"), command=thaw)


def _list_freezer_files(process: ProcessDetails) -> Iterator[tuple[str, str]]:
    """Yield the files that can freeze a process, each with the word that thaws it."""
    for path in re.findall(r"(?m)^\d+:freezer:(/.+)$", process.cgroups):
        yield f"{_CGROUPS}/freezer{path}/freezer.state", "THAWED"
    for path in re.findall(r"(?m)^0::(/.+)$", process.cgroups):
        yield f"{_CGROUPS}{path}/cgroup.freeze", "0"


def _find_lowest_limit(daemon: HostDaemon, *names: str) -> int | None:
    """Return the lowest of these limits of the unit; None if none is set."""
    values = [int(value) for value in map(daemon.unit_property, names) if value.isdigit()]
    return min((value for value in values if value < _UNLIMITED), default=None)


def _list_memory_drop_ins(daemon: HostDaemon) -> list[str]:
    """Return the drop-ins that limit the memory of its unit."""
    files = daemon.host.existing(map(FileText, daemon.unit.drop_ins if daemon.unit else ()))
    return [file.path for file in files if re.search(rf"(?m)^{_MEMORY_SETTING}\d", file.text)]


def memory_evidence(daemon: HostDaemon) -> str:
    """Return why a daemon that is down seems to have been killed for memory; empty if it does not."""
    if daemon.process is not None:
        return ""
    if daemon.container and daemon.container.details:
        was_killed = daemon.container.details.inspected["State"].get("OOMKilled")
        return f"Docker reports OOMKilled for the container {daemon.container.name}" if was_killed else ""
    if daemon.unit is None or not (daemon.was_killed or daemon.unit_property("Result") == "oom-kill"):
        return ""
    if (limit := _find_lowest_limit(daemon, "MemoryLimit", "MemoryMax")) is not None:
        return f"{daemon.unit_name}.service was killed, and may use only {size(limit)}"
    if limiting := _list_memory_drop_ins(daemon):
        return f"{daemon.unit_name}.service was killed, and {limiting[-1]} limits its memory"
    if daemon.unit_property("Result") == "oom-kill":
        return daemon.state
    kernel = daemon.host[JournalLines(("-k", "-n", "300"))]
    victim = f"Killed process {daemon.unit_property('ExecMainPID')} "
    return next((line for line in kernel.value.lines if victim in line), "") if isinstance(kernel, Found) else ""


@daemon_rule("memory", OUT_OF_MEMORY)
def memory(daemon: HostDaemon) -> Iterator[Finding]:
    """Yield a finding if the kernel has killed the daemon for memory."""
    if not (evidence := memory_evidence(daemon)):
        return
    limiting = _list_memory_drop_ins(daemon)
    if not limiting:
        how = "raise its limit of memory if it has one, or else free memory on the host"
        yield daemon.then_start(daemon.finding(OUT_OF_MEMORY, evidence, how=how))
        return
    how = f"raise the limit in {', '.join(limiting)}, run `systemctl daemon-reload`"
    yield daemon.finding(OUT_OF_MEMORY, evidence, how=how)


@daemon_rule("limits", TOO_FEW_FILES, TOO_FEW_THREADS, THROTTLED)
def limits(daemon: HostDaemon) -> Iterator[Finding]:
    """Yield a finding for each limit that a running daemon has reached, with a command that raises it live."""
    process = daemon.process
    if process is None:
        return
    status, own_limits = (f"/proc/{process.pid}/{name}" for name in ("status", "limits"))
    daemon.host.load([OpenFiles(process.pid), FileText(status), FileText(own_limits)])
    name = f"process {process.pid} ({daemon.program})"

    used = daemon.host.value(OpenFiles(process.pid)) or 0
    if process.open_files.isdigit() and used + _SPARE >= int(process.open_files):
        finding = daemon.finding(TOO_FEW_FILES, f"{name} has {used} open files, and may have {process.open_files}")
        yield replace(finding, command=_build_prlimit_command(process, "nofile", used))

    tasks, most = _find_lowest_limit(daemon, "TasksCurrent"), _find_lowest_limit(daemon, "TasksMax")
    threads = re.search(r"(?m)^Threads:\s+(\d+)", text_of(daemon.host, status) or "")
    allowed = re.search(r"(?m)^Max processes +(\d+)", text_of(daemon.host, own_limits) or "")
    if tasks is not None and most is not None and tasks + _SPARE >= most:
        finding = daemon.finding(TOO_FEW_THREADS, f"{daemon.unit_name}.service has {tasks} tasks, and TasksMax={most}")
        yield replace(finding, command=f"systemctl set-property {shlex.quote(daemon.unit_name)} TasksMax=infinity")
    elif process.uid and threads and allowed and int(threads[1]) + _SPARE >= int(allowed[1]):  # root is exempt
        finding = daemon.finding(TOO_FEW_THREADS, f"{name} has {threads[1]} threads, and may have {allowed[1]}")
        yield replace(finding, command=_build_prlimit_command(process, "nproc", int(threads[1])))

    quota = re.fullmatch(r"([\d.]+)ms", daemon.unit_property("CPUQuotaPerSecUSec"))
    if quota and float(quota[1]) <= _LEAST_QUOTA:
        yield daemon.finding(THROTTLED, f"{daemon.unit_name}.service has CPUQuota={float(quota[1]) / 10:g}%")


def _build_prlimit_command(process: ProcessDetails, resource: str, used: int) -> str:
    return f"prlimit --pid {process.pid} --{resource}={max(8192, 2 * used)}"
