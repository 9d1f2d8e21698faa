"""The desired state of a ZooKeeper host: myid, zoo.cfg and the daemon (document 1, 2.2.1, 2.2.2)."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from runbook.errors import StepFailed
from runbook.facts import HostFacts
from runbook.facts.fact import AnyFact
from runbook.facts.files import PathStatus
from runbook.remote.diff import Differences
from runbook.remote.engine.change import Change
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts
from runbook.remote.ssh.shell import quote
from runbook.services.common.machines import MachineReport
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.zookeeper import boot, process
from runbook.services.zookeeper.admin_server import AdminServer
from runbook.services.zookeeper.config import (
    BOM,
    PROCESS,
    PropertyLine,
    ServerLine,
    ZooCfg,
    member_differences,
    natural_lines,
    parse_settings,
    pid_file,
    same_path,
    server_lines,
    zoo_cfg_path,
)
from runbook.services.zookeeper.config import myid_path as myid_path
from runbook.services.zookeeper.daemon import WRITTEN_TOGETHER as WRITTEN_TOGETHER
from runbook.services.zookeeper.daemon import ManagedMember
from runbook.services.zookeeper.daemon import MemberService as MemberService
from runbook.services.zookeeper.guard import MemberGuard
from runbook.services.zookeeper.member import ConfigFiles, HostMember
from runbook.services.zookeeper.process import UNIT_FILE
from runbook.services.zookeeper.running import RunningMember as RunningMember
from runbook.services.zookeeper.running import RunningSettings as RunningSettings
from runbook.services.zookeeper.running import refuse_split as refuse_split
from runbook.services.zookeeper.settings import DeclaredKeys
from runbook.site import HostParameters, Site
from runbook.steps import EditedFile, File
from runbook.steps.units import SafePaths


@dataclass(frozen=True)
class MyId(File):
    """The file `myid`, which may also belong to the owner of its directory, or be a link to the right id.

    `is_optional`: the member runs alone, and then needs no id.
    """

    is_optional: bool = field(default=False, kw_only=True)

    @property
    def _directory(self) -> PathStatus:
        return PathStatus(posixpath.dirname(self.path))

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, self._directory)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        step = self
        file = host.value(self._file)
        if file is None and self.is_optional and host.as_found.accepts(self.label, "absent"):
            return None
        if file is None or file.kind != "file":
            return super().plan_on(host, pending)
        desired = self._bytes.strip()
        if file.is_link and file.data.partition(b"\n")[0] == desired:
            return None
        if file.content == desired:  # a missing newline is not worth a restart
            step = replace(step, content=desired)
        if file.owner != "root" and file.owner == host.need(self._directory).owner:
            step = replace(step, owner=str(file.uid), group=str(file.gid))
        change = super(MyId, step).plan_on(host, pending)
        if change is not None and (file.content or b"").strip() != desired:
            return replace(change, irreversible="the member's id changes")
        return change


def identity(site: Site, host: HostParameters) -> tuple[Step, ...]:
    """Return the step that writes the member's id to `myid` in dataDir (2.2.1).

    The document writes it to a directory that ZooKeeper does not read.
    """
    site = site.on(host)
    return (MyId(myid_path(site), f"{host.myid}\n", is_optional=len(site.having("zookeeper")) == 1),)


@dataclass(frozen=True)
class Settings(EditedFile):
    """Settings and members in zoo.cfg. The rest of the file, which belongs to Hadoop's distribution, stays unchanged.

    A line that already has the desired meaning is left alone, even if it is written differently, unless zkServer.sh
    would misread it: this script reads dataDir and clientPort with sed. A setting that occurs twice is reduced to one
    line. A `server.N` that is not a member is removed, unless it is an observer. The data directory is never changed,
    because the member would start without its data. From 3.5 on a dynamic file may contain the members: then they are
    compared but not changed, because that needs `reconfig`.
    """

    path: str
    values: tuple[tuple[str, str], ...]
    members: tuple[tuple[str, str], ...]
    data_dir: str
    client_port: int
    observer: bool | None = None
    pid_file: str = ""
    same_dirs: frozenset[str] = frozenset()
    """Values of dataDir that resolve to `data_dir` on this host."""
    keep_servers: bool = False
    own: str = ""
    """The line `server.N` of this member, if it is known."""
    former: str = ""
    """A line `server.N` that is removed even if it is an observer."""
    admin_server: AdminServer | None = None
    machine: MachineReport | None = field(default=None, kw_only=True, repr=False, compare=False)
    declared: DeclaredKeys | None = field(default=None, kw_only=True)
    """The `settings` of the parameters. Those that have a value are among `values`."""
    defers: bool = field(default=False, kw_only=True)
    """Only judge the `declared` settings of a running member. They are written with its restart."""

    @property
    def label(self) -> str:
        return f"lines in {self.path}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, *(self.admin_server.needed_facts if self.admin_server else ()))

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        present, files = host.value(self._file), ConfigFiles(host, self.path, self.pid_file)
        if present is not None and present.kind != "file":
            self.present(host)  # raises
        config = ZooCfg.parse(present.data.removeprefix(BOM.encode("latin-1")) if present else b"")
        step = replace(
            self,
            same_dirs=self._same_dirs(config.values.get("dataDir"), files),
            machine=files.joined(dict(self.members).values()).machine,
        )
        if self.admin_server:
            upcoming = self.declared.applied_to(config) if self.declared else config
            step = replace(step, values=(*self.values, *self.admin_server.settings(upcoming, host).items()))
        if config.dynamic_file is not None:
            step = step._without_members(config, files.dynamic)
        elif config.groups:
            self._check_groups(config)
        step = step._without_found(host, present.data if present else b"", config)
        edit = step._edit(host, pending, config)
        if self.declared is None:
            return edit
        edit = self.declared.judged(edit, config, host)
        if self.defers and HostMember(self.declared.site, host).process is not None:
            own = tuple(pair for pair in step.values if pair[0] not in self.declared.values)
            return replace(step, values=own, declared=None)._edit(host, pending, config)
        return edit

    def _without_found(self, host: HostFacts, content: bytes, config: ZooCfg) -> Settings:
        """Return the step without the keys that stay as found: left to ZooKeeper's default, or written another way."""
        text = content.decode("latin-1").removeprefix(BOM)
        right = self._right(text, dict((*self.values, *self.members)))

        def stays(key: str, value: str) -> bool:
            if not content or key in right or config.values.get(key, value) != value:
                return False
            if key in ("initLimit", "syncLimit") and key not in config.values and len(self.members) > 1:
                return False  # an ensemble does not start without them (QuorumPeerConfig)
            current = "repeated or in another spelling" if key in config.values else "not set"
            return host.as_found.accepts_instead(f"zoo.cfg: {key}", current, value)

        step = replace(self, values=tuple(pair for pair in self.values if not stays(*pair)))
        if len(self.members) == 1 and not config.servers and stays(*self.members[0]):
            return replace(step, members=())
        return step

    def _right(self, text: str, desired: Mapping[str, str]) -> set[str]:
        """Return the keys that occur once, with the desired meaning."""
        lines, settings, right = natural_lines(text), tuple(parse_settings(text)), set()
        for key, value in desired.items():
            match [setting for setting in settings if setting.key == key]:
                case [setting] if self._is_right(setting, value, "".join(lines[setting.first : setting.end])):
                    right.add(key)
        return right

    def _edit(self, host: HostFacts, pending: frozenset[str], config: ZooCfg) -> Change | None:
        """Plan the edit of the file. Going back to another list of members could split the ensemble."""
        edit = super().plan_on(host, pending)
        if edit is not None and edit.content is not None and ZooCfg.parse(edit.content).servers != config.servers:
            return replace(edit, irreversible="the list of members changes")
        return edit

    def _same_dirs(self, value: str | None, files: ConfigFiles) -> frozenset[str]:
        """Return a set with the current value of dataDir if it can stay, or an empty set if it must be rewritten.

        Raises StepFailed if dataDir is not the desired directory.
        """
        if value is None:
            return frozenset()
        if value == self.data_dir:
            return frozenset({value})
        resolved, desired = files.resolved(value, self.data_dir)
        known = value and resolved and desired
        if resolved == desired if known else same_path(value, self.data_dir):
            # a relative path depends on where ZooKeeper is started, so it is replaced
            return frozenset({value} if value.startswith("/") else ())
        directory = resolved if known else posixpath.normpath(value)
        raise StepFailed(
            f"{self.path} has dataDir={value}, expected {self.data_dir}, which does not contain the member's data",
            f"set zookeeper.data_dir to {directory}; or stop ZooKeeper, move the directory and correct zoo.cfg: "
            f"{KEEP_QUORUM}",
        )

    def _without_members(self, config: ZooCfg, dynamic: ZooCfg | None) -> Settings:
        """Return the step for a zoo.cfg with a dynamic file. Raises StepFailed if its members are not the desired
        ones."""
        file = config.dynamic_file
        if beside := ", ".join(sorted({*config.servers, *config.groups})):
            raise StepFailed(
                f"{self.path} has {beside} beside dynamicConfigFile={file}: from 3.5 on ZooKeeper does not "
                "start with both",
                f"remove {beside} from it; or, if ZooKeeper is 3.4, remove dynamicConfigFile",
            )
        if dynamic is None:
            raise StepFailed(
                f"{self.path} names dynamicConfigFile={file}, which cannot be read",
                "restore that file, or move the list of members to zoo.cfg and remove dynamicConfigFile",
            )
        differences = member_differences(dynamic.servers, dict(self.members), self.client_port, self.machine)
        if differences:
            text = "; ".join(
                f"{key} is {value or 'missing'}, expected {desired or 'none'}"
                for key, (value, desired) in differences.items()
            )
            raise StepFailed(
                f"{file}: {text}. ZooKeeper itself writes this file: nothing was changed",
                "correct the parameters; or change the members while ZooKeeper runs (reconfigEnabled=true, as its "
                "superuser): zkCli.sh reconfig -add 'server.N=HOST:2888:3888;2181', or -remove N",
            )
        # ZooKeeper removes clientPort from zoo.cfg if the member's own line has it.
        servers = [ServerLine.parse(value) for key, value in dynamic.servers.items() if self.own in ("", key)]
        values = self.values
        if "clientPort" not in config.values and all(server and server.client_port for server in servers):
            values = tuple(pair for pair in values if pair[0] != "clientPort")
        return replace(self, values=values, members=(), observer=None, keep_servers=True)

    def _check_groups(self, config: ZooCfg) -> None:
        """Raise StepFailed if the groups of zoo.cfg do not match the members: ZooKeeper would not start."""
        grouped = {
            member for key, value in config.groups.items() if key.startswith("group") for member in value.split(":")
        }
        voters = {key.removeprefix("server.") for key, value in self.members if not value.endswith(":observer")}
        if grouped and grouped != voters:
            raise StepFailed(
                f"{self.path}: the lines group.N contain the members {', '.join(sorted(grouped))}, expected "
                f"{', '.join(sorted(voters))}",
                "correct group.N and weight.N on every member by hand, so that each voter is in one group; then run "
                "this again",
            )

    def _edited(self, before: bytes) -> bytes:
        text = before.decode("latin-1").removeprefix(BOM)
        lines, settings = natural_lines(text), tuple(parse_settings(text))
        desired = dict((*self.values, *self.members, *((("peerType", "observer"),) if self.observer else ())))
        current = {key: [setting for setting in settings if setting.key == key] for key in desired}
        right = self._right(text, desired)
        unwanted = [setting for setting in settings if self._is_unwanted(setting)]
        if right == desired.keys() and not unwanted and not before.startswith(BOM.encode("latin-1")):
            return before
        # If the file must be written anyway, keep only values with the desired meaning but another spelling.
        kept = {key for key in right if current[key][0].value != desired[key]}
        rewritten = [setting for key in desired if key not in kept for setting in current[key]]
        for setting in (*unwanted, *rewritten):
            lines[setting.first : setting.end] = [""] * (setting.end - setting.first)
        appended = ""
        for key, value in desired.items():
            if current[key] and key not in kept:
                lines[current[key][0].first] = f"{key}={value}\n"
            elif not current[key]:
                appended += f"{key}={value}\n"
        after = "".join(lines)
        if appended and after and not after.endswith(("\n", "\r")):
            after += "\n"
        return (after + appended).encode("latin-1")

    def _is_unwanted(self, setting: PropertyLine) -> bool:
        """Return whether to remove a setting: one declared as null, a stray voter, or `peerType` of an observer."""
        if self.declared and setting.key in self.declared.values:
            return self.declared.values[setting.key] is None and setting.key not in dict(self.values)
        if setting.key == "peerType":
            return self.observer is False and setting.value.lower() == "observer"
        if self.keep_servers or setting.key in dict(self.members) or not re.fullmatch(r"server\.\d+", setting.key):
            return False
        server = ServerLine.parse(setting.value)
        return server is None or not server.observer or setting.key == self.former

    def _is_right(self, setting: PropertyLine, value: str, line: str) -> bool:
        """Return whether a setting has the desired value, for ZooKeeper and for zkServer.sh."""
        if setting.key in ("dataDir", "clientPort"):
            read_by_script = re.sub(".*=", "", line.removesuffix("\n"))
            return read_by_script == setting.value and setting.value in (value, *self.same_dirs)
        if setting.key in dict(self.members):
            server = ServerLine.parse(setting.value)
            return server is not None and server.means(value, self.client_port, self.machine)
        return setting.value == value


@dataclass(frozen=True)
class MemberPaths(SafePaths):
    """The files and directories of a member, which may also belong to its user. That user keeps access to dataDir."""

    site: Site = field(kw_only=True, repr=False, compare=False)

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, *HostMember.needed_facts(self.site))

    def _owners(self, host: HostFacts) -> tuple[str, ...]:
        member = HostMember(self.site, host)
        return (*self.owners, member.user, member.last_user)

    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        user, data_dir = HostMember(self.site, host).user, self.site.zookeeper.data_dir
        differences = dict(super().compare_on(host, pending))
        mode, owner = (differences.get(f"{attribute} of {data_dir}") for attribute in ("mode", "owner"))
        if user != "root" and mode and owner and (mode[0] != mode[1] or owner[0] != owner[1]):
            differences[f"owner of {data_dir}"] = (owner[0], user)
        return differences

    def script(self, change: Change) -> str:
        data_dir = self.site.zookeeper.data_dir
        others = tuple(action for action in change.actions if action != f"owner of {data_dir}")
        owner = f'chown "$(member_user)" {quote(data_dir)} || exit 1\n' if others != change.actions else ""
        return process.functions(self.site) + owner + super().script(replace(change, actions=others))


def settings(
    site: Site, host: HostParameters | None = None, former: HostParameters | None = None, *, defers: bool = False
) -> tuple[Step, ...]:
    """Return the steps for zoo.cfg (2.2.2) and for the permissions of the files that ZooKeeper reads.

    `peerType` and the `settings` of one member need `host`. `former` is a member that has left.
    `defers`: as in `Settings`.
    """
    site = site.on(host) if host else site
    zookeeper = site.zookeeper
    values = {
        "tickTime": zookeeper.tick_time,
        "initLimit": zookeeper.init_limit,
        "syncLimit": zookeeper.sync_limit,
        "dataDir": zookeeper.data_dir,
        "clientPort": zookeeper.client_port,
    }
    declared = site.declared(host, "zookeeper") if host else zookeeper.settings
    return (
        Settings(
            zoo_cfg_path(site),
            tuple((key, str(value)) for key, value in (values | declared).items() if value is not None),
            tuple(server_lines(site).items()),
            zookeeper.data_dir,
            zookeeper.client_port,
            host.observer if host else None,
            pid_file(site),
            own=f"server.{host.myid}" if host else "",
            former=f"server.{former.myid}" if former else "",
            admin_server=AdminServer.of(site, host) if host else None,
            declared=DeclaredKeys(site, declared) if declared else None,
            defers=defers,
        ),
        # the user `zookeeper` is that of Hadoop's distribution
        MemberPaths(
            "zookeeper", (zookeeper.conf_dir, zoo_cfg_path(site), zookeeper.data_dir), ("zookeeper",), site=site
        ),
    )


# the daemon


def service(
    site: Site,
    running_settings: RunningSettings | None = None,
    *,
    hosts: Hosts | None = None,
    former: HostParameters | None = None,
) -> MemberService:
    """Return the step for the ZooKeeper daemon, which zkServer.sh or its unit starts and stops (1.2, 1.3).

    `zkServer.sh stop` is itself `kill -9` in 3.4.6. ZooKeeper tolerates that, because acknowledged writes are on disk;
    the step makes sure that the process is ZooKeeper (`CommandService`).

    The step refuses to start a member without its id and the member list, and to start or stop one if that could cost
    the quorum or data (`MemberGuard`). `hosts`: open connections to the members, for these checks. `former`: a member
    that was just removed from `site` and will never run again. For a host with `overrides`, pass `site.on(host)`.
    """
    script = f"{site.zookeeper.home}/bin/zkServer.sh"
    return ManagedMember(
        "zookeeper",
        start=(script, "start"),
        stop=(script, "stop"),
        pid_file=pid_file(site),
        process=PROCESS,
        restart_if_newer=(zoo_cfg_path(site), myid_path(site), *([UNIT_FILE] if site.zookeeper.start_at_boot else [])),
        timeout=5,
        directory=site.zookeeper.log_dir,  # it logs there if zkEnv.sh sets no ZOO_LOG_DIR
        zoo_cfg=zoo_cfg_path(site),
        running_settings=running_settings,
        guard=MemberGuard(site, hosts, former),
        user=site.zookeeper.user,
        has_guards=True,
        site=site,
    )


def with_unit(site: Site, daemon: MemberService) -> tuple[Step, ...]:
    """Return the step of a daemon and, with `zookeeper.start_at_boot`, those of its unit.

    The unit is enabled only after it has started the member.
    """
    return (boot.MemberUnit(site), daemon, boot.enabled()) if site.zookeeper.start_at_boot else (daemon,)
