"""The files that a member reads and writes besides zoo.cfg and myid. They belong to administrators, and are only
compared.

It reads zkServer.sh and zkEnv.sh, which read zookeeper-env.sh and java.env; the settings of its log; and JAAS files. No
parameter describes their content, so they are compared with their state at the last start by the runbook. Without such
a start, a file counts as changed if it is newer than the process. It writes version-2 in dataDir and dataLogDir, its
log, and its pid file.

Sources: zkServer.sh and zkEnv.sh of 3.4.6 and 3.8.4; FileTxnSnapLog.java.
"""

import posixpath
import re
import shlex
import stat
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase

from runbook._util.hashing import sha256
from runbook._util.pipes import pipeline
from runbook._util.shell_text import Sh, quote, sh
from runbook._util.wording import first
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import DirectoryEntries, FileText, PathStatus, text_of
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.users import DeniedPaths, UserName, reader_name
from runbook.hosts.ssh.state_directory import state_path
from runbook.services.zookeeper.config import pid_file, zoo_cfg_path
from runbook.services.zookeeper.member import HostMember, entries, is_directory
from runbook.services.zookeeper.process import UNIT_FILE
from runbook.site import Site
from runbook.steps.loaded import outdating_command
from runbook.steps.services import started_at
from runbook.views.findings import Finding

_SETTINGS = ("zookeeper-env.sh", "java.env", "log4j.properties", "logback.xml")
_SCRIPTS = ("bin/zkEnv.sh", "bin/zkServer.sh")
_JAAS, _DROP_INS = "*jaas*.conf", f"{UNIT_FILE}.d"
_OPTIONS = "-X[A-Za-z0-9:+=._-]+|ZK_SERVER_HEAP=[0-9]+|rootLogger=[A-Z]+"
"""Only options of the virtual machine and the level of the log are saved and shown: other values may be passwords."""
_FIND_OPTIONS = Sh(pipeline("sed 's/#.*//' \"$_file\"", sh(t"grep -aoE -e {_OPTIONS} || [ $? = 1 ]"), r"tr '\n' ,"))


def started_with() -> str:
    """Return the path of the host's file that lists the files of the member at its last start by the runbook."""
    return state_path("zookeeper-started-with")


def note_files(site: Site) -> Sh:
    """Return the sh text that writes the file `started_with()` after a start. It needs `process.functions`."""
    paths, file = [*_list_settings_files(site), *_list_scripts(site)], started_with()
    # An incomplete file would show changes that did not happen.
    return sh(rt"""
note_files() {{
  for _file in {paths} "$conf"/{Sh(_JAAS)} {_DROP_INS}/*.conf; do
    [ -f "$_file" ] || continue
    _options=$({_FIND_OPTIONS}) && _sum=$(sha256sum < "$_file") && _time=$(stat -L -c %.Y "$_file") || return
    echo "started_with=${{_sum%% *}} $_time ,$_options $_file"
  done
}}
mkdir -p {state_path()} && (umask 077; note_files > {file}.new) && mv -f {file}.new {file} || rm -f {file}
""")


def read_paths(site: Site) -> list[str]:
    """Return the files, and directories of files, that a member reads when it starts."""
    return [site.zookeeper.conf_dir, *_list_scripts(site), _DROP_INS]


def _list_settings_files(site: Site) -> list[str]:
    return [f"{site.zookeeper.conf_dir}/{name}" for name in _SETTINGS]


def _list_scripts(site: Site) -> list[str]:
    return [f"{site.zookeeper.home}/{name}" for name in _SCRIPTS]


@dataclass(frozen=True)
class ReadFile:
    """A file that the member reads when it starts. `modified` is in seconds since 1970."""

    sha256: str
    modified: float
    options: tuple[str, ...]

    @classmethod
    def of(cls, file: HostFile) -> ReadFile:
        """Return the checksum, time and JVM options of a file, as the script of `note_files` records them."""
        return cls(sha256(file.data), file.modified, tuple(re.findall(_OPTIONS, re.sub("#.*", "", file.text))))

    @classmethod
    def noted(cls, text: str) -> dict[str, ReadFile]:
        """Parse the content of the file `started_with()`; return the listed files by path."""
        rows = re.findall(r"(?m)^started_with=(\S+) ([0-9.]+) (\S+) (.*)$", text)
        return {
            path: cls(digest, float(modified), tuple(filter(None, options.split(","))))
            for digest, modified, options, path in rows
        }


@dataclass(frozen=True)
class FileChange:
    """A change of a file that the member reads. `waits`: the running process has not read it."""

    path: str
    change: str
    waits: bool

    def __str__(self) -> str:
        return f"{self.path} {self.change}"


@dataclass(frozen=True)
class MemberFiles:
    """The files of a member. The methods raise FactUnknown."""

    member: HostMember

    @classmethod
    def read(cls, site: Site, host: HostFacts) -> MemberFiles:
        """Fetch the member's settings files and scripts from a host, and return a reader of them."""
        site = site.on(host.name)
        paths = (started_with(), *_list_settings_files(site), *_list_scripts(site))
        listings = map(DirectoryEntries, (site.zookeeper.conf_dir, _DROP_INS))
        host.load([*HostMember.needed_facts(site), *map(FileText, paths), *listings])
        return cls(HostMember(site, host))

    @property
    def user(self) -> str:
        """The user as which the member must start."""
        return self.member.user

    def changes(self, allowed: Collection[str]) -> list[FileChange]:
        """Return the changes of files whose names are not `allowed`, in which `*` and `?` are wildcards."""
        return [
            change
            for change in self._find_changes()
            if not any(fnmatchcase(posixpath.basename(change.path), pattern) for pattern in allowed)
        ]

    def _find_changes(self) -> Iterator[FileChange]:
        """Yield the files added, changed or removed since the runbook's last start, or else since the process began."""
        site, host, process = self.member.site, self.member.host, self.member.process
        further = [*entries(host, site.zookeeper.conf_dir, _JAAS), *entries(host, _DROP_INS, "*.conf")]
        paths = [*_list_settings_files(site), *_list_scripts(site), *(file.path for file in further)]
        current = {file.path: ReadFile.of(file) for file in host.existing(map(FileText, paths)) if file.kind == "file"}
        earlier = ReadFile.noted(text_of(host, started_with()) or "")
        started = started_at(host, process) if process else None
        for path, file in current.items():
            waits = started is not None and file.modified > started
            if not earlier:
                if waits:
                    yield FileChange(path, f"was changed{_describe_option_changes((), file.options)}", waits)
            elif path not in earlier:
                yield FileChange(path, f"was added{_describe_option_changes((), file.options)}", waits)
            elif earlier[path].sha256 != file.sha256:
                yield FileChange(
                    path, f"was changed{_describe_option_changes(earlier[path].options, file.options)}", waits
                )
        for path in sorted(earlier.keys() - current.keys()):
            yield FileChange(path, "was removed", started is not None)

    def obstacle(self) -> tuple[str, str] | None:
        """Return message and hint if the member's user does not exist or lacks access to its files; otherwise None."""
        if self.user == reader_name(self.member.host):
            return None
        if self.member.host.value(UserName(self.user)) is None:
            hint = f"create it (useradd --system {self.user}), or set zookeeper.user to an existing user"
            return f"the user {self.user}, as which ZooKeeper must run, does not exist", hint
        if not (denied := self._list_denied_paths()):
            return None
        # Other programs may share the remaining directories, so only version-2 is changed with all its files.
        data = dict.fromkeys("".join(path.partition("/version-2")[:2]) for path in denied if "/version-2" in path)
        others = [path for path in denied if "/version-2" not in path]
        commands = [shlex.join(["chown", "-R", self.user, *data])] if data else []
        commands += [shlex.join(["chown", self.user, *others])] if others else []
        return f"the user {self.user} has no access to {first(denied, 5)}", " && ".join(commands)

    def _list_denied_paths(self) -> list[str]:
        """Return the existing paths that the user must write or read, and may not."""
        member = self.member
        site, host, logs = member.site, member.host, member.site.zookeeper.log_dir
        snapshots, transactions = (f"{directory}/version-2" for directory in self._stores)
        host.load(
            [*map(DirectoryEntries, (snapshots, transactions, logs)), *map(PathStatus, (snapshots, transactions))]
        )
        stores = [path if is_directory(host, path) else posixpath.dirname(path) for path in (snapshots, transactions)]
        places = [*stores, site.zookeeper.pid_dir, logs, *([] if member.process else [pid_file(site)])]
        written = [*host.existing(map(PathStatus, places)), *entries(host, transactions, "log.*")]
        for pattern in ("zookeeper.out", "zookeeper.log", f"zookeeper-{self.user}-*"):
            written += entries(host, logs, pattern)
        readable = [*host.existing([PathStatus(zoo_cfg_path(site))]), *entries(host, snapshots)]
        paths = (tuple(file.path for file in files if file.kind != "link") for files in (written, readable))
        return list(host.need(DeniedPaths(self.user, *paths)))

    @property
    def _stores(self) -> tuple[str, str]:
        """The site's data directory, and the directory of the transaction logs."""
        data_dir = self.member.site.zookeeper.data_dir
        return data_dir, self.member.files.path_of("dataLogDir") or data_dir

    def findings(self, host: str, allowed: Collection[str]) -> Iterator[Finding]:
        """Yield a finding for each changed file that is not `allowed`, a user that cannot start it, and
        unsafe modes.
        """
        restart = f"run `{outdating_command('zookeeper', zoo_cfg_path(self.member.site))}` there, and apply section 1.2"
        for change in self.changes(allowed):
            name = posixpath.basename(change.path)
            accept = restart if change.waits else f"run `rm {started_with()}` there"
            hint = (
                f"undo the change if it is unwanted. To keep it, {accept}. To ignore this file from now on, "
                f"set zookeeper.allowed_settings: [{name}]"
            )
            when = (
                "ZooKeeper started, and takes effect at its next start"
                if change.waits
                else "the runbook started ZooKeeper"
            )
            yield Finding(host, "a file was changed outside the runbook", f"{change} after {when}", hint)
        if obstacle := self.obstacle():
            yield Finding(host, "ZooKeeper cannot start as its user", *obstacle)
        yield from self._find_unsafe_permissions(host)

    def _find_unsafe_permissions(self, name: str) -> Iterator[Finding]:
        """Yield a finding for each of the member's paths that is world-writable or has a foreign owner."""
        site, host = self.member.site, self.member.host
        data, txns = self._stores
        places = [f"{data}/version-2", txns, f"{txns}/version-2", site.zookeeper.log_dir, site.zookeeper.pid_dir]
        statuses = [PathStatus(path) for path in dict.fromkeys([*_list_settings_files(site), *places])]
        home = PathStatus(site.zookeeper.home)
        host.load([*statuses, home])
        owners = {"root", "zookeeper", self.user, *(file.owner for file in host.existing([home]))}
        if self.member.process is not None:
            owners.add(self.member.process.user)
        for file in host.existing(statuses):
            path = file.path
            if file.kind != "link" and file.mode & (stat.S_IWOTH | stat.S_ISVTX) == stat.S_IWOTH:
                evidence = f"{path} has mode {file.mode:o}"
                yield Finding(name, "any user may write a file", evidence, f"chmod o-w {quote(path)}")
            if file.owner not in owners:
                evidence = f"{path} belongs to {file.owner}, and ZooKeeper runs as {self.user}"
                yield Finding(name, "a file belongs to another user", evidence, shlex.join(["chown", self.user, path]))


def _describe_option_changes(earlier: Collection[str], current: Collection[str]) -> str:
    """Return the options that differ, in parentheses; nothing if there are none."""
    removed = " ".join(option for option in earlier if option not in current)
    added = " ".join(option for option in current if option not in earlier)
    parts = [f"{label} {options}" for label, options in (("was", removed), ("now", added)) if options]
    return f" ({', '.join(parts)})" if parts else ""
