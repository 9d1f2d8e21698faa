"""The kernel of a host: its memory, its tables, its settings and its log. Sources: proc(5); ip-sysctl.rst of Linux."""

import re
from collections.abc import Iterator, Sequence

from runbook._util.wording import size
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule, logged
from runbook.cluster.causes.rule import CannotTell
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import FileText, text_of
from runbook.hosts.facts.logs import JournalLines, LogEnd
from runbook.hosts.facts.system import Clock, Platform
from runbook.steps.sysctl import FORWARDING, LOCAL_PORTS, find_boot_file, find_harm
from runbook.views.findings import Finding, Severity

_LASTING = "add the setting to a file in /etc/sysctl.d, or a reboot undoes it"
_BY_MEMORY = "ps -eo rss,pid,user,comm --sort -rss | head"

NO_MEMORY = KnownCause(
    "host.memory-exhausted",
    "the host has no memory left",
    hint="find what uses it; add memory, or lower what the slave offers (mesos.slave.mem)",
    on_host=_BY_MEMORY,
    source="proc(5), MemAvailable and CommitLimit",
)
TABLE_FULL = KnownCause(
    "host.kernel-table-full",
    "a table of the kernel is full",
    hint=f"raise {{setting}}, and {_LASTING}; if the table fills again, look for the program that leaks",
    on_host="sysctl -w {setting}={doubled}",
    source="proc(5), file-nr and pid_max; nf_conntrack-sysctl.rst of Linux",
)
FEW_PORTS = KnownCause(
    "host.few-local-ports",
    "the host has too few ports for outgoing connections",
    hint=f"restore the default range, and {_LASTING}",
    on_host="sysctl -w net.ipv4.ip_local_port_range='32768 60999'",
    source="ip(7), ip_local_port_range",
)
NO_FORWARDING = KnownCause(
    "host.no-forwarding",
    "the kernel does not forward packets, so other hosts cannot reach bridged containers",
    hint=f"turn forwarding on, and {_LASTING}",
    on_host="sysctl -w net.ipv4.ip_forward=1",
    source="ip(7), ip_forward; Docker 1.11.2, container-communication.md",
)
LOGGED = (
    KnownCause(
        "host.oom-killer",
        "the kernel killed a process for lack of memory",
        hint="find what uses the memory; add memory, or lower what the slave offers (mesos.slave.mem)",
        on_host=_BY_MEMORY,
        source="Linux, mm/oom_kill.c",
        kind=Kind.EFFECT,
        pattern=r"Out of memory: Kill(?:ed)? process",  # that of a cgroup has a small o
    ),
    KnownCause(
        "host.disk-blocks",
        "a process waited minutes for a disk",
        hint="check the disk, its controller and the storage network; daemons lose their sessions meanwhile",
        on_host="dmesg | tail -n 50",
        source="Linux, kernel/hung_task.c",
        kind=Kind.EFFECT,
        pattern=r"blocked for more than \d+ seconds",
    ),
    KnownCause(
        "host.disk-errors",
        "a disk or a filesystem reports errors",
        hint="back the cluster up, move the roles of the host elsewhere, then replace the disk",
        on_host="dmesg | tail -n 50",
        source="Linux 6.1, block/blk-mq.c, fs/ext4/super.c, fs/xfs/xfs_error.c",
        kind=Kind.EFFECT,
        pattern=(  # Virtual machines log errors for their empty floppy and CD drives.
            r"\bI/O error\b(?!.* dev(?:ice)? (?:fd|sr)\d)|EXT4-fs error|XFS \(\S+\): .*[Cc]orruption"
        ),
    ),
    KnownCause(
        "host.packets-dropped",
        "the firewall dropped packets because its table of connections was full",
        hint=f"raise net.netfilter.nf_conntrack_max, and {_LASTING}",
        on_host="sysctl net.netfilter.nf_conntrack_count net.netfilter.nf_conntrack_max",
        source="Linux, net/netfilter/nf_conntrack_core.c",
        kind=Kind.EFFECT,
        pattern=r"nf_conntrack: (?:nf_conntrack: )?table full, dropping packet",
    ),
    KnownCause(
        "host.process-crashed",
        "a process crashed",
        hint="read that program's log for the time of the crash",
        source="Linux, arch/x86/mm/fault.c",
        kind=Kind.RISK,
        severity=Severity.WARNING,
        pattern=r"segfault at ",
    ),
)

RECENT = 15 * 60
"""Seconds for which a message of the kernel counts."""
NEARLY_ALL = 0.95
_TABLES = {
    "net.netfilter.nf_conntrack_max": ("/proc/sys/net/netfilter/nf_conntrack_count", r"(\d+)", "connections"),
    "fs.file-max": ("/proc/sys/fs/file-nr", r"(\d+)", "open files"),
    "kernel.pid_max": ("/proc/loadavg", r"/(\d+)", "threads"),
    "kernel.threads-max": ("/proc/loadavg", r"/(\d+)", "threads"),
}
"""By the setting that limits a table: the file with its size, the pattern of that number, and what it counts."""


def _build_sysctl_path(setting: str) -> str:
    return f"/proc/sys/{setting.replace('.', '/')}"


FILES = (
    "/proc/meminfo",
    "/proc/net/dev",
    *(counted for counted, *_ in _TABLES.values()),
    *map(_build_sysctl_path, (*_TABLES, "vm.overcommit_memory", "net.ipv4.ip_local_port_range", "net.ipv4.ip_forward")),
)
"""What the rules for memory, limits and forwarding read."""


def _read_sysctl(host: HostFacts, name: str) -> list[int]:
    """Return the numbers of a setting; none if this kernel lacks it."""
    return [int(word) for word in (text_of(host, _build_sysctl_path(name)) or "").split()]


@host_rule(Area.HOST, "memory", NO_MEMORY)
def memory(_: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a host with less than 2 % of its memory left, or of what it may commit where that is limited."""
    lines = re.findall(r"(?m)^(\w+): +(\d+) kB", host.need(FileText("/proc/meminfo")).text)
    amounts = {name: int(kilobytes) * 1024 for name, kilobytes in lines}
    total, available = amounts["MemTotal"], amounts.get("MemAvailable", amounts["MemFree"] + amounts["Cached"])
    if available < 0.02 * total:
        yield NO_MEMORY.finding(host.name, f"{size(available)} of {size(total)} are available")
    elif _read_sysctl(host, "vm.overcommit_memory") == [2] and amounts["Committed_AS"] > 0.98 * amounts["CommitLimit"]:
        committed = f"{size(amounts['Committed_AS'])} of {size(amounts['CommitLimit'])}"
        yield NO_MEMORY.finding(host.name, f"{committed} are committed, and vm.overcommit_memory=2 allows no more")


@host_rule(Area.HOST, "limits of the kernel", TABLE_FULL, FEW_PORTS)
def limits(_: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find tables of the kernel that are nearly full, and a range of local ports that is too small."""
    host.load(
        FileText(path) for setting, (counted, *_) in _TABLES.items() for path in (counted, _build_sysctl_path(setting))
    )
    for setting, (path, pattern, things) in _TABLES.items():
        count, limit = re.search(pattern, text_of(host, path) or ""), _read_sysctl(host, setting)
        if count and limit and 0 < NEARLY_ALL * limit[0] <= int(count[1]):
            evidence = f"{int(count[1]):,} {things}; {setting} is {limit[0]:,}"
            yield TABLE_FULL.finding(host.name, evidence, setting=setting, doubled=2 * limit[0])
    yield from _judge_setting(host, LOCAL_PORTS, FEW_PORTS)


@host_rule(Area.DOCKER, "forwarding", NO_FORWARDING)
def forwarding(_: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a host with Docker's bridge that forwards nothing. Docker turns forwarding on only when it starts."""
    yield from _judge_setting(host, FORWARDING, NO_FORWARDING)


def _judge_setting(host: HostFacts, name: str, cause: KnownCause) -> Iterator[Finding]:
    """Yield the cause if the running value of a parameter does harm, with the file that sets it at boot."""
    numbers = [str(number) for number in _read_sysctl(host, name)]
    if find_harm(host, name, " ".join(numbers)):
        path = find_boot_file(host, name)
        at_boot = f"; at boot, {path} sets it" if path else ""
        yield cause.finding(host.name, f"{name} is {' to '.join(numbers)}{at_boot}")


@host_rule(Area.HOST, "the kernel's log", *LOGGED)
def log(_: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find the troubles that the kernel has reported recently."""
    return (cause.finding(host.name, line) for cause, line in logged(_read_recent_messages(host), LOGGED))


def _read_recent_messages(host: HostFacts) -> Sequence[str]:
    """Return the kernel's last 15 min of messages from the journal, or else kern.log. Raises CannotTell
    without both.
    """
    if host.need(Platform()).has_systemd:
        return host.need(JournalLines(("--since", f"{RECENT} sec ago", "_TRANSPORT=kernel"), 1000)).lines
    # Without a journal, syslog's lines carry the seconds since the boot.
    file = host.value(LogEnd("/var/log/kern.log"))
    if file is None:
        raise CannotTell
    text = "\n".join(file.lines)
    stamped = re.findall(r"kernel: \[ *(\d+)\.\d+\] (.*)", text.rpartition("Linux version ")[2])
    uptime = host.need(Clock()).uptime
    return [message for seconds, message in stamped if 0 <= uptime - int(seconds) <= RECENT]
