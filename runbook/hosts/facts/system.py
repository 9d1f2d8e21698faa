"""The host as a whole: its names, its clock, its users, its programs, and what the runbook can do there."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Self

from runbook._util.shell_text import sh
from runbook.errors import StepFailed
from runbook.hosts.facts.dpkg import CHOOSE_MANAGER
from runbook.hosts.facts.fact import Fact, FactAnswer, Fetched, Found, Missing, SingleFact, Unknown
from runbook.hosts.facts.files import FileText, text_of
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.units import NO_MANAGER

_YES = {"yes": True, "no": False}

OS_RELEASE = FileText("/etc/os-release")


def os_release(host: HostFacts) -> dict[str, str]:
    """Return the well-formed variables of os-release(5); none if the file is missing. Raises FactUnknown."""
    return _parse_os_release(text_of(host, OS_RELEASE.path) or "")


def _parse_os_release(text: str) -> dict[str, str]:
    lines = re.findall(r"""(?m)^(\w+)=(["']?)([^"'\n]*)\2[ \t]*$""", text)
    return {name: value for name, _, value in lines}


@dataclass(frozen=True)
class HostPlatform:
    """The kind of a host. `package_manager`: rpm, dpkg, or empty. `has_systemd`: whether systemd is its init."""

    name: str = "CentOS Linux 7 (Core)"
    package_manager: str = "rpm"
    has_systemd: bool = True


class Platform(SingleFact[HostPlatform]):
    """The name of the host's system, its package manager, and whether it runs systemd."""

    program = "the host for its system"
    # /run/systemd/system is the test of sd_booted(3). A host with another init may have systemctl too.
    script = sh(t"""{CHOOSE_MANAGER}init=systemd
if ! command -v systemctl >/dev/null; then init=other
elif [ ! -d /run/systemd/system ]; then
  ! LC_ALL=C systemctl show-environment 2>&1 | grep -qE {NO_MANAGER} || init=other
fi
echo "$manager $init"; [ ! -e /etc/os-release ] || exec cat /etc/os-release""")

    def read(self, fetched: Fetched) -> HostPlatform:
        manager, init = re.findall(r"\A(rpm|dpkg|none) (systemd|other)\n", fetched.out)[0]
        name = _parse_os_release(fetched.out).get("PRETTY_NAME", "an unnamed Linux")
        return HostPlatform(name, manager.removeprefix("none"), init == "systemd")


class SupportLevel(IntEnum):
    """What the runbook can do for a daemon. Each level includes the lower ones."""

    READ = 1
    CHANGE = 2
    INSTALL = 3

    def __str__(self) -> str:
        return ", ".join(("read and back up", "verify, change and restart", "install and upgrade")[: self.value])


@dataclass(frozen=True)
class DaemonSupport:
    """The `level` of support for a daemon on a host. `cause`: why it is not higher. `hint`: what to do instead."""

    level: SupportLevel
    cause: str = ""
    hint: str = ""

    def require(self, level: SupportLevel, action: str) -> None:
        """Raise StepFailed if `action`, such as `restart marathon`, needs a higher level."""
        if self.level < level:
            raise StepFailed(f"cannot {action}: {self.cause}", self.hint)


def support_for(
    platform: HostPlatform, *, container: str = "", has_unit: bool = True, is_packaged: bool = True
) -> DaemonSupport:
    """Return what the runbook can do for a daemon on a host, and why not more.

    container: the name of the container in which the daemon runs. has_unit: False if it runs, and no unit started it.
    is_packaged: False if it runs, and does not come from the package in the parameters. The defaults describe a daemon
    that does not run.
    """
    by_hand = "change and restart it with the tool that set it up, one host at a time"
    own_tool = "install or upgrade it with the tool that set it up, and put the installed version into the parameters"
    if container:
        return DaemonSupport(SupportLevel.READ, f"it runs in the container {container}", by_hand)
    if not platform.has_systemd:
        return DaemonSupport(SupportLevel.READ, "the host does not run systemd", by_hand)
    if not has_unit:
        return DaemonSupport(SupportLevel.READ, "no unit of systemd started it", by_hand)
    if platform.package_manager != "rpm":
        manager = platform.package_manager or "neither rpm nor dpkg"
        cause = f"the runbook installs only with RPM, and {platform.name} has {manager}"
        return DaemonSupport(SupportLevel.CHANGE, cause, own_tool)
    if not is_packaged:
        return DaemonSupport(SupportLevel.CHANGE, "it already runs, but not from that package", own_tool)
    return DaemonSupport(SupportLevel.INSTALL)


@dataclass(frozen=True)
class SystemName:
    """The host's own name, the release of its kernel, and its architecture."""

    hostname: str
    kernel: str = "3.10.0-327.el7.x86_64"
    machine: str = "x86_64"


class Uname(SingleFact[SystemName]):
    """The names that the kernel reports."""

    program = "uname"
    script = "exec uname -nrm"

    def read(self, fetched: Fetched) -> SystemName:
        """Return the three words that `uname -nrm` printed. Raises ValueError if the second is no version."""
        hostname, kernel, machine = fetched.out.split()
        if not kernel[0].isdigit():
            raise ValueError("the second word of `uname -nrm` is not a kernel version")
        return SystemName(hostname, kernel, machine)


HOSTS_FILE = "/etc/hosts"
NAME_FACTS = (Uname(), FileText(HOSTS_FILE))
"""The facts that `loopback_names` reads."""


def loopback_names(host: HostFacts, *names: str) -> tuple[tuple[str, str, int], ...]:
    """Return those of the host's own names and of `names` that /etc/hosts maps to a loopback address.

    Each is a tuple (name, address, line number). Only IPv4 addresses count, and only the first line with a name, as for
    the resolver (hosts(5)). The usual entry, `localhost` with 127.0.0.1, is left out. Raises FactUnknown.
    """
    host.load(NAME_FACTS)
    entries: dict[str, tuple[str, int]] = {}
    for number, line in enumerate((text_of(host, HOSTS_FILE) or "").split("\n"), start=1):
        words = line.partition("#")[0].lower().split()
        if words and re.fullmatch(r"[0-9.]+", words[0]):
            for alias in words[1:]:
                entries.setdefault(alias, (words[0], number))
    hostname = host.need(Uname()).hostname
    result = []
    for name in dict.fromkeys([hostname, hostname.partition(".")[0], *names]):
        address, number = entries.get(name.lower(), ("", 0))
        if address.startswith("127.") and (name, address) != ("localhost", "127.0.0.1"):
            result.append((name, address, number))
    return tuple(result)


class ReaderId(SingleFact[int]):
    """The id of the user as whom facts are read. Only root sees the environments and sockets of all processes."""

    program = "id"
    script = "exec id -u"

    def read(self, fetched: Fetched) -> int:
        return int(fetched.out)


@dataclass(frozen=True)
class ClockReading:
    """One moment on a host: `now` in seconds since 1970, `uptime` in seconds. `hertz`: clock ticks in a second."""

    now: float
    uptime: float
    hertz: int = 100

    @property
    def booted(self) -> float:
        """When the host started at the latest, by its present clock. Setting the clock moves this too."""
        return self.now - self.uptime

    def time_of(self, ticks: int) -> float:
        """Return the moment of a process's start (`HostProcess.started`), in seconds since 1970."""
        return self.booted + ticks / self.hertz


class Clock(SingleFact[ClockReading]):
    """The clocks of the host."""

    program = "the clock"
    # The uptime is rounded down, and on a busy host `date` runs long after it was read. Both make the boot seem later,
    # never earlier, so the best sample is that with the earliest boot. One within a tick of the uptime is enough.
    script = """\
for _ in 1 2 3 4 5 6 7 8 9; do
  read -r before _ < /proc/uptime; date "+%s.%N $before" || exit; read -r after _ < /proc/uptime
  [ "$before" != "$after" ] || break
done
exec getconf CLK_TCK"""

    def read(self, fetched: Fetched) -> ClockReading:
        *samples, hertz = fetched.out.splitlines()
        readings = [ClockReading(float(now), float(uptime), int(hertz)) for now, uptime in map(str.split, samples)]
        return min(readings, key=lambda reading: reading.booted)


@dataclass(frozen=True)
class ProgramPath(Fact[str]):
    """The path at which the shell finds a program."""

    name: str

    program = "sh"
    script = 'for name; do command -v "$name" || echo none; done'

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[str]]:
        """Return the path of each program, and Missing for each that the shell does not find."""
        answers: dict[Self, FactAnswer[str]] = {}
        for fact, path in zip(asked, fetched.out.splitlines(), strict=True):
            if path == "none":
                answers[fact] = Missing()
            elif path.endswith(fact.name):
                answers[fact] = Found(path)
            else:
                raise ValueError(f"`command -v {fact.name}` did not print the path of that program")
        return answers


@dataclass(frozen=True)
class LoadableModule(SingleFact[bool]):
    """Whether the kernel could load a module. `modprobe -n` loads nothing."""

    name: str

    program = "modprobe"
    script = 'if modprobe -n "$1" >/dev/null 2>&1; then echo yes; else echo no; fi'

    def read(self, fetched: Fetched) -> bool:
        return _YES[fetched.out.strip()]


@dataclass(frozen=True)
class HelpText(SingleFact[str]):
    """The text that an installed program prints for `--help`, whatever its exit status.

    `option` precedes `--help`, and must be no secret. Mesos loads it first, and prints why it cannot.
    """

    name: str
    option: str = ""

    program = "a daemon for its flags"
    script = 'command -v "$1" >/dev/null || { echo none; exit; }\nexec "$1" ${2:+"$2"} --help 2>&1'
    statuses = (0, 1)

    def read(self, fetched: Fetched) -> str | Missing | Unknown:
        """Return the help text; Missing without the program, Unknown if the output names no option."""
        if fetched.out.strip() == "none":
            return Missing()
        if "--" not in fetched.out:
            return Fetched(fetched.status, err=fetched.out).failure(self.name)
        return fetched.out


@dataclass(frozen=True)
class ProgramVersion(SingleFact[str]):
    """The first line that an installed program prints for `--version`."""

    name: str

    program = "a program for its version"
    script = 'command -v "$1" >/dev/null || { echo none; exit; }\nexec "$1" --version'

    def read(self, fetched: Fetched) -> str | Missing:
        """Return the first line; Missing without the program. Raises ValueError if the line has no version number."""
        line = fetched.out.splitlines()[0]
        if line == "none":
            return Missing()
        if not re.search(r"\d\.\d", line):
            raise ValueError(f"the first line of `{self.name} --version` has no version number")
        return line


@dataclass(frozen=True)
class HostCapacity:
    """The number of online processors, and the memory in bytes."""

    processors: int
    memory: int


class Capacity(SingleFact[HostCapacity]):
    """The processors and the memory of the host."""

    program = "the kernel"
    script = "getconf _NPROCESSORS_ONLN && exec grep ^MemTotal: /proc/meminfo"

    def read(self, fetched: Fetched) -> HostCapacity:
        processors, _, kilobytes, _ = fetched.out.split()
        return HostCapacity(int(processors), int(kilobytes) * 1024)


BOOT_ID = FileText("/proc/sys/kernel/random/boot_id")
"""The file whose text is different after each boot."""

OWN_CGROUPS = FileText("/proc/self/cgroup")
"""The file with a line for each hierarchy of cgroups. That of the unified hierarchy begins with `0::`."""
