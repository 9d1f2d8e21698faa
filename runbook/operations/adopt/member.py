"""Find and read the ZooKeeper of a host without parameters. Sources: zkServer.sh and zkEnv.sh of 3.4.6 and 3.8.4."""

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.hosts.facts.contained import ContainedProcess
from runbook.hosts.facts.files import FileText, PathStatus, RealPath, matching_files, text_of
from runbook.hosts.facts.processes import ProcessDetails
from runbook.hosts.facts.system import DaemonSupport, HostPlatform, support_for
from runbook.operations.adopt.reports import DaemonAnswer
from runbook.services.common.daemon.launch import DaemonProcess
from runbook.services.zookeeper import settings as zookeeper
from runbook.services.zookeeper.config import DIRECTORIES, ServerLine, ZooCfg, foreign_properties, foreign_settings
from runbook.services.zookeeper.member import ConfigFiles, server_processes, unit_of
from runbook.services.zookeeper.process import OWN_UNIT, UNIT
from runbook.steps.installing import in_container

_CONF_DIR = "/etc/zookeeper/conf"
_HOMES = (
    "/usr/hdp/[0-9]*/zookeeper",
    "/opt/*zookeeper*",
    "/usr/local/*zookeeper*",
    "/usr/lib/zookeeper",
    "/usr/share/zookeeper",
)
_PID_FILE = "zookeeper_server.pid"
_REPORTED = re.compile(r"tickTime|initLimit|syncLimit|clientPort|server\.\d+")
"""The settings in the answer to `conf` that have a parameter. Its directories may be those of a container."""


@dataclass(frozen=True)
class MemberSurvey:
    """A ZooKeeper. `pid` is 0 if none runs, and each text is empty if the host does not show it.

    config: zoo.cfg with its dynamic file. homes: the directories that have bin/zkServer.sh. problem: why the host
    does not show it. report: its own answer, if it was asked. It answers the same questions as a `DaemonSurvey`.
    """

    pid: int = 0
    command: str = field(default="", repr=False)
    user: str = ""
    config: ZooCfg = field(default_factory=lambda: ZooCfg(""))
    conf_dir: str = ""
    pid_dir: str = ""
    myid: str = ""
    homes: tuple[str, ...] = ()
    start_at_boot: bool = False
    process: DaemonProcess | None = None
    problem: str = ""
    report: DaemonAnswer | None = None
    undetermined: tuple[str, ...] = ()

    @property
    def running(self) -> bool:
        """Whether the member has a process, or answers over the network."""
        return bool(self.pid or (self.report and not self.report.problem))

    @property
    def is_installed(self) -> bool:
        """Whether the survey has found the program on the host itself."""
        return bool(self.homes)

    @property
    def servers(self) -> Mapping[int, ServerLine]:
        lines = self.config.servers.items()
        return {int(key.partition(".")[2]): server for key, line in lines if (server := ServerLine.parse(line))}

    @property
    def waiting(self) -> tuple[str, ...]:
        """The keys without a parameter whose value is in zoo.cfg, but not yet in the process."""
        reported = self.report.flags if self.report else {}
        written = foreign_settings(self.config, DIRECTORIES, self.config.servers)
        return tuple(key for key, value in written.items() if value.isdecimal() and reported.get(key, value) != value)

    @property
    def settings(self) -> Mapping[str, Any]:
        """The settings without a parameter that `settings` may have."""
        return zookeeper.declarable(self.config)

    def list_undeclared(self, declared: Collection[str], usual: Sequence[str], peers: Sequence[Any]) -> Iterator[str]:
        """Yield the settings that `verify` reports despite `declared` and the `usual` allowed ones."""
        servers = {key: line for peer in peers for key, line in peer.config.servers.items()}
        yield from foreign_settings(self.config, (*usual, *declared), servers)
        yield from foreign_properties(self.command, usual)

    def port(self, _flag: str, default: int) -> str:
        """Return the port for clients; for a container, the port of the host that leads to it."""
        in_lines = (str(server.client_port) for server in self.servers.values() if server.client_port)
        return host_port(self.process, self.config.values.get("clientPort") or next(in_lines, str(default)))

    def judge_process(self, platform: HostPlatform, _unit: str, _is_packaged: bool) -> tuple[DaemonSupport, str]:
        """Return the support for its process, and what prevents a change. zkServer.sh needs no unit and no package."""
        assert self.process is not None
        is_identifiable = self.process.unit or self.pid_dir or self.problem
        obstacle = "" if is_identifiable else "no unit started it, and no pid file names it"
        return support_for(platform, container=self.process.container), obstacle

    def reporting(self, report: DaemonAnswer) -> MemberSurvey:
        """Return a copy with the member's network answer, which replaces a zoo.cfg that was not read."""
        if report.problem or (self.pid and self.config.values):
            return replace(self, report=report)
        text = "".join(f"{key}={value}\n" for key, value in report.flags.items() if _REPORTED.fullmatch(key))
        myid = report.flags.get("serverId", "")
        return MemberSurvey(
            self.pid,
            config=ZooCfg.parse(text.encode()),
            myid=myid,
            process=self.process,
            problem=self.problem,
            report=report,
        )

    @classmethod
    def read(cls, host: HostFacts) -> MemberSurvey:
        """Read the newest server of a host, else one in a container, else the usual zoo.cfg."""
        member = cls()
        try:
            if processes := server_processes(host):
                newest = processes[-1]
                member = cls(newest.pid, process=DaemonProcess(newest.pid, newest.user, (), {}, ""))
            elif contained := in_container(host, "zookeeper"):
                return cls._read_in_container(host, contained)
            member = replace(cls._read_on_host(host, processes), process=member.process)
            if member.process is None:
                return member
            unit = unit_of(host, processes[-1]).removesuffix(".service")
            return replace(member, process=replace(member.process, unit=unit))
        except FactUnknown as error:
            return replace(member, problem=error.message)

    @classmethod
    def _read_in_container(cls, host: HostFacts, contained: ContainedProcess) -> MemberSurvey:
        """Read a server in a container through its process's root directory. Its home and user are left empty."""
        server, container = contained.process, contained.container
        process = DaemonProcess(server.pid, server.user, (), {}, "", container=container.name, mounts=container.mounts)
        process = replace(process, published=container.published_ports)

        def inside(path: str) -> str:
            return contained.inside(posixpath.normpath(_resolve_path(server, path)))

        config = ConfigFiles(host, inside(server.arguments[-1])).static or ZooCfg("")
        if dynamic := config.values.get("dynamicConfigFile"):
            config = config.joined(ConfigFiles(host, inside(dynamic)).static)
        conf_dir = posixpath.dirname(_resolve_path(server, server.arguments[-1]))
        myid = _read_myid(host, inside(config.values.get("dataDir", "")))
        return cls(server.pid, server.command, config=config, conf_dir=conf_dir, myid=myid, process=process)

    @classmethod
    def _read_on_host(cls, host: HostFacts, processes: Sequence[ProcessDetails]) -> MemberSurvey:
        """Read the configuration, directories and id of the last of `processes`; without one, use the usual zoo.cfg."""
        process = processes[-1] if processes else ProcessDetails(0, user="")
        path = posixpath.join(process.directory, process.arguments[-1]) if processes else f"{_CONF_DIR}/zoo.cfg"
        host.load([FileText(f"{_CONF_DIR}/zoo.cfg"), RealPath(_CONF_DIR)])
        homes = [*(file.path for file in matching_files(host, *_HOMES)), *_guess_homes_from_class_path(process)]
        config, conf_dir, pid_dir, myid = ZooCfg(""), "", "", ""
        if path.startswith("/") and (static := ConfigFiles(host, path).static) is not None:
            config = static
            if dynamic := static.values.get("dynamicConfigFile"):
                config = static.joined(ConfigFiles(host, _resolve_path(process, dynamic)).static)
            # zkServer.sh names the directory through a link in its home.
            conf_dir, usual = host.existing([RealPath(posixpath.dirname(path)), RealPath(_CONF_DIR)])
            homes.append(posixpath.dirname(conf_dir))
            if conf_dir == usual:
                conf_dir = _CONF_DIR
            data_dir = _resolve_path(process, static.values.get("dataDir", ""))
            pid_dir = _find_pid_dir(host, process, data_dir)
            myid = _read_myid(host, data_dir)
        scripts = host.existing(PathStatus(f"{home}/bin/zkServer.sh") for home in dict.fromkeys(homes))
        homes = [script.path.removesuffix("/bin/zkServer.sh") for script in scripts if script.mode & 0o111]
        units = matching_files(host, f"/etc/systemd/system/*.wants/{UNIT}")
        is_enabled = any(OWN_UNIT in (text_of(host, unit.path) or "").split("\n") for unit in units)
        return cls(
            process.pid, process.command, process.user, config, conf_dir, pid_dir, myid, tuple(homes), is_enabled
        )


def host_port(process: DaemonProcess | None, port: str) -> str:
    """Return the port of the host that leads to a port in the settings of a process."""
    return str(process.host_port(int(port))) if process and port.isdecimal() else port


def _read_myid(host: HostFacts, data_dir: str) -> str:
    return re.sub("[^0-9]", "", (text_of(host, f"{data_dir}/myid") or "").partition("\n")[0])


def _resolve_path(process: ProcessDetails, path: str) -> str:
    return posixpath.join(process.directory or "/", path)


def _guess_homes_from_class_path(process: ProcessDetails) -> Iterator[str]:
    for entry in sorted(":".join(process.arguments).split(":")):
        if match := re.fullmatch(r"(/.*?)(/bin/[.][.])?(/lib)?/[^/]*(jar|[*])", entry):
            yield match[1]


def _find_pid_dir(host: HostFacts, process: ProcessDetails, data_dir: str) -> str:
    """Return the directory whose pid file holds the pid of `process`; empty if there is none."""
    from_variable = posixpath.dirname((process.variables or {}).get("ZOOPIDFILE", ""))
    directories = (from_variable, "/run/zookeeper", "/var/run/zookeeper", data_dir)
    files = [FileText(f"{directory}/{_PID_FILE}") for directory in directories if directory.startswith("/")]
    own = (file for file in host.existing(files) if file.kind == "file" and file.text.strip() == str(process.pid))
    return next((posixpath.dirname(file.path) for file in own), "")
