"""Write the settings and the members to zoo.cfg, behind the gates of the restart that will follow."""

import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.services.common.daemon.costs import add_cost_gates
from runbook.services.common.daemon.settings import SettingStates, settings_of
from runbook.services.common.machines import MachineReport
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.versions.inventory import zookeeper_jar_version
from runbook.services.zookeeper.admin_server import AdminServer
from runbook.services.zookeeper.config import (
    BOM,
    DEFAULTS,
    PropertyLine,
    ServerLine,
    ZooCfg,
    member_differences,
    natural_lines,
    parse_settings,
    same_path,
)
from runbook.services.zookeeper.member import ConfigFiles, HostMember, is_directory
from runbook.services.zookeeper.settings import KEYS_SINCE, versions_with
from runbook.site import Site
from runbook.site.errors import did_you_mean
from runbook.steps import EditedFile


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
        """Plan the edit of zoo.cfg with its gates. With `defers`, omit the `declared` keys of a running member."""
        present = host.value(self._file)
        if present is not None and present.kind != "file":
            self.present(host)  # raises
        content = present.data if present else b""
        config = ZooCfg.parse(content.removeprefix(BOM.encode("latin-1")))
        step = self._adapt_to_host(host, config)._drop_keys_kept_as_found(host, content, config)
        edit = step._plan_edit(host, pending, config)
        if self.declared is None:
            return edit
        edit = self.declared.judged(edit, config, host)
        if self.defers and HostMember(self.declared.site, host).process is not None:
            own = tuple(pair for pair in step.values if pair[0] not in self.declared.values)
            return replace(step, values=own, declared=None)._plan_edit(host, pending, config)
        return edit

    def _select_values(self, lines: Sequence[str]) -> Sequence[str]:
        names = dict((*self.values, *self.members))
        return [line for line in lines if line.partition("=")[0].strip() in names]

    def _adapt_to_host(self, host: HostFacts, config: ZooCfg) -> Settings:
        """Return a copy for the paths, names and version of a host. Raises StepFailed if zoo.cfg must not change."""
        files = ConfigFiles(host, self.path, self.pid_file)
        step = replace(
            self,
            same_dirs=self._find_equivalent_data_dir(config.values.get("dataDir"), files),
            machine=files.joined(dict(self.members).values()).machine,
        )
        if self.admin_server:
            upcoming = self.declared.applied_to(config) if self.declared else config
            step = replace(step, values=(*self.values, *self.admin_server.settings(upcoming, host).items()))
        if config.dynamic_file is not None:
            return step._adapt_to_dynamic_file(config, files.dynamic)
        if config.groups:
            self._check_groups(config)
        return step

    def _drop_keys_kept_as_found(self, host: HostFacts, content: bytes, config: ZooCfg) -> Settings:
        """Return a copy without the keys that were accepted as found: unset, repeated, or spelled differently."""
        text = content.decode("latin-1").removeprefix(BOM)
        right = self._find_correct_keys(text, dict((*self.values, *self.members)))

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

    def _find_correct_keys(self, text: str, desired: Mapping[str, str]) -> set[str]:
        """Return the keys that occur once, with the desired meaning."""
        lines, settings, right = natural_lines(text), tuple(parse_settings(text)), set()
        for key, value in desired.items():
            match [setting for setting in settings if setting.key == key]:
                case [setting] if self._is_right(setting, value, "".join(lines[setting.first : setting.end])):
                    right.add(key)
        return right

    def _plan_edit(self, host: HostFacts, pending: frozenset[str], config: ZooCfg) -> Change | None:
        """Plan the edit of the file. A change of members is irreversible: a rollback could split the ensemble."""
        edit = super().plan_on(host, pending)
        edited = edit.payload.content if edit else None
        if edit and edited is not None and ZooCfg.parse(edited).servers != config.servers:
            return edit.as_irreversible("the list of members changes").keeping_copies()
        return edit

    def _find_equivalent_data_dir(self, value: str | None, files: ConfigFiles) -> frozenset[str]:
        """Return a set with the current value of dataDir if it can stay, or an empty set if it must be rewritten.

        Raises StepFailed if dataDir is not the desired directory.
        """
        if value is None:
            return frozenset()
        if value == self.data_dir:
            return frozenset({value})
        resolved, desired = files.resolved(value, self.data_dir)
        both_exist = value and resolved and desired
        is_same = resolved == desired if both_exist else same_path(value, self.data_dir)
        if is_same:
            # a relative path depends on where ZooKeeper is started, so it is replaced
            return frozenset({value} if value.startswith("/") else ())
        directory = resolved if both_exist else posixpath.normpath(value)
        raise StepFailed(
            f"{self.path} has dataDir={value}, expected {self.data_dir}, which does not contain the member's data",
            f"set zookeeper.data_dir to {directory}; or stop ZooKeeper, move the directory and correct zoo.cfg: "
            f"{KEEP_QUORUM}",
        )

    def _adapt_to_dynamic_file(self, config: ZooCfg, dynamic: ZooCfg | None) -> Settings:
        """Return a copy that leaves the members to the dynamic file. Raises StepFailed if they are wrong there."""
        file = config.dynamic_file
        if beside := ", ".join(sorted({*config.servers, *config.groups})):
            raise StepFailed(
                f"{self.path} has {beside} beside dynamicConfigFile={file}: from 3.5 on ZooKeeper does not "
                "start with both",
                f"remove {beside} from zoo.cfg; or, if ZooKeeper is 3.4, remove dynamicConfigFile",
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
        groups = (value for key, value in config.groups.items() if key.startswith("group"))
        grouped = {member for value in groups for member in value.split(":")}
        voters = {key.removeprefix("server.") for key, value in self.members if not value.endswith(":observer")}
        if grouped and grouped != voters:
            raise StepFailed(
                f"{self.path}: the lines group.N contain the members {', '.join(sorted(grouped))}, expected "
                f"{', '.join(sorted(voters))}",
                "correct group.N and weight.N on every member by hand, so that each voter is in one group; then "
                "repeat this command",
            )

    def _edited(self, before: bytes) -> bytes:
        """Return zoo.cfg with the desired settings and members; `before` itself if nothing must change."""
        text = before.decode("latin-1").removeprefix(BOM)
        desired = dict((*self.values, *self.members))
        if self.observer:
            desired["peerType"] = "observer"
        right = self._find_correct_keys(text, desired)
        unwanted = [setting for setting in parse_settings(text) if self._is_unwanted(setting)]
        if right == desired.keys() and not unwanted and not before.startswith(BOM.encode("latin-1")):
            return before
        # If the file must be written anyway, keep only values with the desired meaning but another spelling.
        current = ZooCfg(text).values
        kept = {key for key in right if current[key] != desired[key]}
        written = {key: value for key, value in desired.items() if key not in kept}
        return _rewrite_lines(text, written, unwanted).encode("latin-1")

    def _is_unwanted(self, setting: PropertyLine) -> bool:
        """Return whether to remove a line: declared as null, a server that is no member, or a voter's
        `peerType=observer`.
        """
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
class DeclaredKeys:
    """The `settings` of one member. None: the key must not be set."""

    site: Site = field(repr=False, compare=False)
    values: Mapping[str, str | None]

    def applied_to(self, config: ZooCfg) -> ZooCfg:
        """Return the settings that a zoo.cfg has once these are written."""
        values = {**config.values, **self.values}
        return ZooCfg("".join(f"{key}={value}\n" for key, value in values.items() if value is not None))

    def changed(self, config: ZooCfg) -> dict[str, str | None]:
        """Return the declared settings whose value in `config` is different."""
        return {key: value for key, value in self.values.items() if config.values.get(key) != value}

    def judged(self, edit: Change | None, config: ZooCfg, host: HostFacts) -> Change | None:
        """Return `edit` with the gates of the restart that will follow.

        They are asked here, because any start activates the file. Raises StepFailed for a key that the member does not
        read, or with which it would lose its data.
        """
        self._refuse_unknown_keys()
        changed = self.changed(config)
        if edit is None or not changed:
            return edit
        member = HostMember(self.site, host)
        has_run = member.process is not None or is_directory(host, f"{member.data_dir}/version-2")
        self._require_version([key for key, value in changed.items() if value is not None], host, has_run)
        if not has_run:
            return edit
        return add_cost_gates(edit, settings_to_write(member, config, changed))

    def _refuse_unknown_keys(self) -> None:
        """Raise StepFailed for a key that is given a value, and that no version of ZooKeeper reads."""
        for key, value in self.values.items():
            if value is not None and versions_with(key) is None:
                hint = (
                    did_you_mean(key, " ".join(KEYS_SINCE.values()).split())
                    or "remove the key from the `settings` of zookeeper in the parameters"
                )
                raise StepFailed(f"ZooKeeper has no setting {key}, and would ignore it", hint)

    def _require_version(self, keys: list[str], host: HostFacts, has_run: bool) -> None:
        """Raise StepFailed if the installed version lacks one of `keys`, or is unknown and the member has run."""
        zookeeper = self.site.zookeeper
        for key in keys:
            versions = versions_with(key)
            if versions is None or not versions.first:
                continue
            version = zookeeper_jar_version(host, zookeeper.home) or zookeeper.version
            if version and version not in versions:
                message = f"ZooKeeper {version} has no setting {key}, and would ignore it: it needs {versions}"
                raise StepFailed(message, "remove the key from the `settings` of zookeeper in the parameters")
            if not version and has_run:
                message = f"{key} needs ZooKeeper {versions}, and no jar in {zookeeper.home} shows the version"
                raise StepFailed(message, "set zookeeper.version")


def settings_to_write(member: HostMember, config: ZooCfg, values: Mapping[str, str | None]) -> SettingStates:
    """Return the current and the new value of each key in `values`; None means its default. Raises FactUnknown."""
    defaults = {**DEFAULTS, "dataLogDir": member.data_dir or None}
    upcoming = settings_of({key: config.values.get(key) or defaults.get(key) for key in values}, member.files.path)
    written = settings_of({key: value or defaults.get(key) for key, value in values.items()}, "settings")
    return SettingStates(
        "zookeeper",
        names=list(values),
        upcoming=upcoming,
        desired={key: written.get(key) for key in values},
        same=lambda _key, old, new: same_path(old.value, new.value),
    )


def _rewrite_lines(text: str, values: Mapping[str, str], unwanted: Sequence[PropertyLine]) -> str:
    """Return a zoo.cfg without the `unwanted` lines, and with one line for each value: its first, or a new last one."""
    lines = natural_lines(text)
    replaced = [setting for setting in parse_settings(text) if setting.key in values]
    for setting in (*unwanted, *replaced):
        lines[setting.first : setting.end] = [""] * (setting.end - setting.first)
    first_line = {setting.key: setting.first for setting in reversed(replaced)}
    appended = ""
    for key, value in values.items():
        if key in first_line:
            lines[first_line[key]] = f"{key}={value}\n"
        else:
            appended += f"{key}={value}\n"
    edited = "".join(lines)
    if appended and edited and not edited.endswith(("\n", "\r")):
        edited += "\n"
    return edited + appended
