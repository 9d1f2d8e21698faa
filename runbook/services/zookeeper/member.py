"""Read a member on its host: its process, user, zoo.cfg, directories and id, and what starts it.

Everything is fetched when it is first used, and raises FactUnknown if the host does not show it. So a member that
cannot be read never counts as stopped. The sh functions of process.py find the same process, user and unit.

Sources: zkServer.sh and zkEnv.sh of 3.4.6 and 3.8.4; proc(5); systemd.unit(5) of systemd 219.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from functools import cached_property

from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import DirectoryEntries, FileText, FileTree, PathStatus, RealPath, text_of
from runbook.hosts.facts.names import resolved_names
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.processes import CommandLines, Process, ProcessDetails
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.hosts.facts.users import reader_name
from runbook.services.common.machines import MachineReport
from runbook.services.zookeeper.config import PROCESS, ZooCfg, myid_path, pid_file, server_lines, zoo_cfg_path
from runbook.services.zookeeper.process import OWN_UNIT, START_COMMAND, UNIT_FILE
from runbook.site import Site

_LONGEST_NAME = 255
"""NAME_MAX of Linux."""
_SYSTEM_PATH = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin")
"""The PATH that systemd gives to a unit."""


# processes


def server_processes(host: HostFacts) -> list[ProcessDetails]:
    """Return all ZooKeeper servers of a host by ascending id, without those in containers."""
    candidates = host.existing(map(Process, host.need(CommandLines()).matching(PROCESS)))
    return [process for process in candidates if is_server(process)]


def is_server(process: ProcessDetails) -> bool:
    """Return whether a process is a ZooKeeper server of the host itself."""
    return PROCESS in process.command and not process.in_container


def config_of(host: HostFacts, process: ProcessDetails) -> str | None:
    """Return the real path of the zoo.cfg of a server, which is its last argument; None if that is no file."""
    path = process.arguments[-1]
    is_path = "\n" not in path and all(len(name.encode()) <= _LONGEST_NAME for name in path.split("/"))
    if not is_path or PROCESS in path:  # a command that only mentions ZooKeeper
        return None
    path = _make_absolute(process, path)
    host.load([PathStatus(path), RealPath(path)])
    file = host.value(PathStatus(path))
    if file is None or file.kind != "file":
        return None
    return host.need(RealPath(path))


def unit_of(host: HostFacts, process: ProcessDetails) -> str:
    """Return the unit that started a server, such as `zookeeper.service`; empty if none did.

    systemd 219 takes the only daemon that rc.local leaves for the main process of rc-local.service (GuessMainPID). A
    restart of that unit would run all of rc.local again.
    """
    service = process.service
    if service in ("", "rc-local"):
        return ""
    if re.search("[Zz]oo[Kk]eeper", service) or (host.value(Unit(service)) or NO_UNIT).main_pid == process.pid:
        return f"{service}.service"
    return ""


def _make_absolute(process: ProcessDetails, path: str) -> str:
    """Return `path` as an absolute path, taking a relative one from the working directory of `process`."""
    if not path.startswith("/") and not process.directory:
        raise FactUnknown(
            Process.program,
            f"ZooKeeper uses the relative path {path}, and its working directory /proc/{process.pid}/cwd is not "
            "readable",
        )
    return posixpath.join(process.directory, path)


# files


def entries(host: HostFacts, directory: str, pattern: str = "*") -> list[HostFile]:
    """Return the entries of a directory that a shell pattern matches, sorted by name; none if it is missing."""
    files = host.value(DirectoryEntries(directory)) or ()
    return [file for file in files if fnmatchcase(file.name, pattern) and not file.name.startswith(".")]


def newest_log(host: HostFacts, directory: str) -> HostFile | None:
    """Return the log in a directory that the member wrote last. Raises FactUnknown."""
    logs = newest_first([*entries(host, directory, "*zookeeper*.log"), *entries(host, directory, "*zookeeper*.out")])
    return logs[0] if logs else None


def newest_first(files: Iterable[HostFile]) -> list[HostFile]:
    """Return files in the order of `ls -t`."""
    return sorted(files, key=lambda file: (-file.modified, file.name))


def is_directory(host: HostFacts, path: str) -> bool:
    """Return whether a path is a directory, or a link to one."""
    file = host.value(PathStatus(path))
    return file is not None and file.kind == "directory"


def has_java(host: HostFacts, conf_dir: str) -> bool:
    """Return whether zkServer.sh finds Java without the variables of a login."""
    files = [FileText(f"{conf_dir}/{name}") for name in ("zookeeper-env.sh", "java.env")]
    programs = [PathStatus(f"{directory}/java") for directory in _SYSTEM_PATH]
    host.load([*files, *programs])
    if any(map(_is_executable, host.existing(programs))):
        return True
    return any(_has_line(file, "[^#]*JAVA_HOME=") for file in host.existing(files))


_UNITS = FileTree("/etc/systemd/system")
_INIT_SCRIPTS = DirectoryEntries("/etc/rc3.d")
_RC_LOCAL = FileText("/etc/rc.local")
_CRONTAB, _CRONTABS = FileText("/etc/crontab"), (FileTree("/etc/cron.d"), FileTree("/var/spool/cron"))


def boot_starters(host: HostFacts) -> Iterator[str]:
    """Yield the files that start ZooKeeper at boot: enabled units and init scripts, rc.local, and crontabs."""
    host.load([_UNITS, _INIT_SCRIPTS, _RC_LOCAL, _CRONTAB, *_CRONTABS])
    yield from _find_enabled_units(host)
    yield from (file.path for file in entries(host, _INIT_SCRIPTS.path, "S*zookeeper*") if _is_executable(file))
    for file in host.existing([_RC_LOCAL]):
        if _is_executable(file) and _has_line(file, START_COMMAND):
            yield file.path
    tables = [*host.existing([_CRONTAB]), *(file for files in host.existing(_CRONTABS) for file in files)]
    for file in tables:
        if not file.name.startswith(".") and _has_line(file, f"@reboot{START_COMMAND}"):
            yield file.path


def _find_enabled_units(host: HostFacts) -> Iterator[str]:
    """Yield the paths of enabled units that have ZooKeeper's name, or a line that starts it."""
    for unit in host.value(_UNITS) or ():
        if unit.kind != "file" or not fnmatchcase(unit.path, f"{_UNITS.path}/*.wants/*.service"):
            continue
        if unit.name in ("zookeeper.service", "zookeeper-server.service") or _has_line(unit, START_COMMAND):
            yield unit.path


def _is_executable(file: HostFile) -> bool:
    return file.kind == "file" and bool(file.mode & 0o111)


def _has_line(file: HostFile, pattern: str) -> bool:
    return file.kind == "file" and any(re.match(pattern, line) for line in file.text.split("\n"))


@dataclass(frozen=True)
class ConfigFiles:
    """The zoo.cfg at `path`, and the files and directories that it names.

    A relative path starts in the working directory of the process in `pid_file`, or else in that of the login.
    """

    host: HostFacts = field(repr=False)
    path: str
    pid_file: str = ""

    @cached_property
    def pid_text(self) -> str | None:
        """The content of the pid file; None if it is missing."""
        return text_of(self.host, self.pid_file) if self.pid_file else None

    @cached_property
    def named_process(self) -> ProcessDetails | None:
        """The process whose id is the whole content of the pid file, even if it is not ZooKeeper."""
        pid = (self.pid_text or "").rstrip("\n")
        return self.host.value(Process(int(pid))) if re.fullmatch("[0-9]+", pid) else None

    @cached_property
    def static(self) -> ZooCfg | None:
        """zoo.cfg alone; None if it is missing."""
        return self._read_config(self.path)

    @cached_property
    def dynamic_path(self) -> str | None:
        """The absolute path of the dynamic file; None if the members are in zoo.cfg."""
        return self.path_of("dynamicConfigFile")

    @cached_property
    def dynamic(self) -> ZooCfg | None:
        """The dynamic file; None if there is none, or if it is missing."""
        return self._read_config(self.dynamic_path) if self.dynamic_path else None

    def joined(self, desired: Iterable[str] = ()) -> ZooCfg:
        """Return zoo.cfg with its dynamic file; empty if it is missing.

        If it names other hosts than the `desired` values of `server.N`, both are resolved on the host (`machine`).
        """
        config = (self.static or ZooCfg("")).joined(self.dynamic)
        expected = [line.partition(":")[0].lower() for line in desired]
        names = [line.partition(":")[0].lower() for line in config.servers.values()]
        if set(names) <= set(expected):
            return config
        return replace(config, machine=MachineReport("", "", (), (), resolved_names(self.host, [*names, *expected])))

    def path_of(self, setting: str) -> str | None:
        """Return the absolute path in a setting of zoo.cfg; None if it is not set."""
        value = self.static.values.get(setting) if self.static else None
        return self.absolute(value) if value else None

    def absolute(self, path: str) -> str:
        """Return a path of zoo.cfg as an absolute one."""
        if path.startswith("/"):
            return path
        if self.named_process is not None:
            return _make_absolute(self.named_process, path)
        return posixpath.join(self.host.need(RealPath("/proc/self/cwd")), path)

    def resolved(self, *directories: str) -> list[str]:
        """Return the real path of each directory; an empty text for one that does not exist."""
        paths = list(map(self.absolute, directories))
        self.host.load([*map(PathStatus, paths), *map(RealPath, paths)])
        return [self.host.need(RealPath(path)) if is_directory(self.host, path) else "" for path in paths]

    def _read_config(self, path: str) -> ZooCfg | None:
        file = self.host.value(FileText(path))
        if file is None or file.kind == "link":
            return None
        return ZooCfg.parse(file.data)


# the member of a site


@dataclass(frozen=True)
class HostMember:
    """The member of `site` in one reading of its host."""

    site: Site = field(repr=False)
    host: HostFacts = field(repr=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "site", self.site.on(self.host.name))

    @staticmethod
    def needed_facts(site: Site) -> Sequence[AnyFact]:
        """Return the facts to fetch first: the pid file, zoo.cfg and myid."""
        return [FileText(path) for path in (pid_file(site), zoo_cfg_path(site), myid_path(site))]

    @cached_property
    def files(self) -> ConfigFiles:
        """The member's zoo.cfg and pid file."""
        return ConfigFiles(self.host, zoo_cfg_path(self.site), pid_file(self.site))

    @cached_property
    def config(self) -> ZooCfg:
        """The member's zoo.cfg with its dynamic file and the addresses of its host names; empty if it is missing."""
        return self.files.joined(server_lines(self.site).values())

    @property
    def data_dir(self) -> str:
        """dataDir in zoo.cfg, or else the directory in the parameters."""
        return self.files.path_of("dataDir") or self.site.zookeeper.data_dir

    @property
    def data_log_dir(self) -> str:
        """The directory of the transaction logs: dataLogDir in zoo.cfg, or else `data_dir`."""
        return self.files.path_of("dataLogDir") or self.data_dir

    @property
    def myid(self) -> str:
        """The digits in the first line of the site's file `myid`; empty if it is missing."""
        text = text_of(self.host, myid_path(self.site)) or ""
        return re.sub("[^0-9]", "", text.partition("\n")[0])

    @cached_property
    def process(self) -> ProcessDetails | None:
        """The server that the pid file names, or else one of `candidates` that a unit runs in the foreground."""
        named = self.files.named_process
        if named is not None and is_server(named):
            return named
        return next((process for process in self.candidates if unit_of(self.host, process)), None)

    @cached_property
    def candidates(self) -> list[ProcessDetails]:
        """The servers that run with the site's zoo.cfg, whatever the pid file contains."""
        return [process for process in server_processes(self.host) if self.is_config(config_of(self.host, process))]

    def is_config(self, real_path: str | None) -> bool:
        """Return whether a result of `config_of` is the site's zoo.cfg."""
        return real_path is not None and real_path == self.host.need(RealPath(self.files.path))

    @property
    def unit(self) -> str:
        """The unit that started `process`; empty if none did."""
        return unit_of(self.host, self.process) if self.process else ""

    @property
    def has_own_unit(self) -> bool:
        """Whether the unit of `zookeeper.start_at_boot` exists."""
        return OWN_UNIT in (text_of(self.host, UNIT_FILE) or "").split("\n")

    @cached_property
    def last_user(self) -> str:
        """The user of the process. For a stopped member, the owner of the newest file that it wrote."""
        if self.process is not None:
            return self.process.user
        zookeeper = self.site.zookeeper
        written = entries(self.host, f"{zookeeper.data_dir}/version-2")
        written = written or entries(self.host, zookeeper.log_dir, "zookeeper*.out")
        return newest_first(written)[0].owner if written else reader_name(self.host)

    @property
    def user(self) -> str:
        """The user as which the member must start: `zookeeper.user`, or else `last_user`."""
        return self.site.zookeeper.user or self.last_user
