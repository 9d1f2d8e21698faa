"""What a member reads and writes besides zoo.cfg and myid. These files belong to administrators, and are only compared.

It reads zkServer.sh and zkEnv.sh, which read zookeeper-env.sh and java.env; the settings of its log; and JAAS files. No
parameter describes their content, so they are compared with their state at the last start by the runbook. Without such
a start, a file counts as changed if it is newer than the process. It writes version-2 in dataDir and dataLogDir, its
log, and its pid file.

Sources: zkServer.sh and zkEnv.sh of 3.4.6 and 3.8.4; FileTxnSnapLog.java.
"""

from __future__ import annotations

import posixpath
import shlex
import stat
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase

from runbook.findings import Finding
from runbook.remote.probes import values
from runbook.remote.ssh.shell import facts, quote
from runbook.remote.ssh.state_directory import state_path
from runbook.services.zookeeper.process import UNIT_FILE
from runbook.steps.move_me import started_at
from runbook.wording import first

# Only options of the virtual machine and the level of the log are printed: other values may be passwords.
READ_FILES = rf"""
read_files() {{
  for _file in "$conf/zookeeper-env.sh" "$conf/java.env" "$conf/log4j.properties" "$conf/logback.xml" \
    "$conf"/*jaas*.conf "$home/bin/zkEnv.sh" "$home/bin/zkServer.sh" {UNIT_FILE}.d/*.conf; do
    [ -f "$_file" ] || continue
    _options=$(sed 's/#.*//' "$_file" |
      grep -aoE -e '-X[[:alnum:]:+=._-]+|ZK_SERVER_HEAP=[0-9]+|rootLogger=[A-Z]+' | tr '\n' ,)
    echo "$1=$(sha256sum < "$_file" | cut -c 1-64) $(stat -L -c %.Y "$_file") ,$_options $_file"
  done
}}
"""
"""Defines the sh function `read_files KEY`, which prints a line for each `ReadFile`."""

_PROBE = r"""
read_files read
cat {started_with} 2>/dev/null
user=$(member_user); echo "user=$user"; echo "running_user=$(running_user)"
for p in "$conf/zookeeper-env.sh" "$conf/java.env" "$conf/log4j.properties" "$conf/logback.xml" \
  "$data/version-2" "$txns" "$txns/version-2" "$logs" "${{pids%/*}}"; do
  [ ! -e "$p" ] || stat -L -c 'access=%a %U %n' "$p"
done
stat -L -c 'installer=%U' "$home" 2>/dev/null
if ! id -u "$user" >/dev/null 2>&1; then echo "nouser=$user"
elif [ "$user" != "$(id -un)" ]; then
  denied() {{
    test=$1; shift
    for p; do shift; [ ! -e "$p" ] || set -- "$@" "$p"; done
    (cd / && as_user "$user" sh -c 'for p; do test "$0" "$p" || echo "denied=$p"; done' "$test" "$@")
  }}
  for d in "$data" "$txns"; do if [ -d "$d/version-2" ]; then denied -w "$d/version-2"; else denied -w "$d"; fi; done
  denied -w "$txns"/version-2/log.* "${{pids%/*}}" "$logs" "$logs/zookeeper.out" "$logs/zookeeper.log" \
    "$logs/zookeeper-$user"-*
  denied -r "$conf/zoo.cfg" "$data"/version-2/*
  pid_of >/dev/null || denied -w "$pids"
fi
"""


def started_with() -> str:
    """Return the path of the file in which a start by the runbook notes the files that the member read."""
    return state_path("zookeeper-started-with")


def probe() -> str:
    """Return the sh text that prints what `MemberFiles` reads. It needs `process.functions`."""
    return READ_FILES + _PROBE.format(started_with=started_with())


@dataclass(frozen=True)
class ReadFile:
    """A file that the member reads when it starts. `modified` is in seconds since 1970."""

    sha256: str
    modified: float
    options: tuple[str, ...]

    @classmethod
    def all_of(cls, output: str, key: str) -> dict[str, ReadFile]:
        """Return the files that `read_files KEY` printed, by path."""
        lines = (line.split(" ", 3) for line in values(output, key))
        return {
            path: cls(sha256, float(modified), tuple(filter(None, options.split(","))))
            for sha256, modified, options, path in lines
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
    """The output of `probe`, after that of `CommandService.probe`."""

    output: str

    @property
    def user(self) -> str:
        """The user as which the member must start."""
        return facts(self.output).get("user", "root")

    def changes(self, allowed: Collection[str]) -> list[FileChange]:
        """Return the changes of files whose names are not `allowed`, in which `*` and `?` are wildcards."""
        return [
            change
            for change in self._changes()
            if not any(fnmatchcase(posixpath.basename(change.path), pattern) for pattern in allowed)
        ]

    def _changes(self) -> Iterator[FileChange]:
        current, earlier = ReadFile.all_of(self.output, "read"), ReadFile.all_of(self.output, "started_with")
        started = started_at(facts(self.output))
        for path, file in current.items():
            waits = started is not None and file.modified > started
            if not earlier:
                if waits:
                    yield FileChange(path, f"was changed{_difference((), file.options)}", waits)
            elif path not in earlier:
                yield FileChange(path, f"was added{_difference((), file.options)}", waits)
            elif earlier[path].sha256 != file.sha256:
                yield FileChange(path, f"was changed{_difference(earlier[path].options, file.options)}", waits)
        for path in sorted(earlier.keys() - current.keys()):
            yield FileChange(path, "was removed", started is not None)

    def obstacle(self) -> tuple[str, str] | None:
        """Return message and hint if the member could not run as its user."""
        if "nouser" in facts(self.output):
            hint = f"create it (useradd --system {self.user}), or set zookeeper.user to an existing user"
            return f"the user {self.user}, as which ZooKeeper must run, does not exist", hint
        if not (denied := list(dict.fromkeys(values(self.output, "denied")))):
            return None
        # Other programs may share the remaining directories, so only version-2 is changed with all its files.
        data = dict.fromkeys("".join(path.partition("/version-2")[:2]) for path in denied if "/version-2" in path)
        others = [path for path in denied if "/version-2" not in path]
        commands = [shlex.join(["chown", "-R", self.user, *data])] if data else []
        commands += [shlex.join(["chown", self.user, *others])] if others else []
        return f"the user {self.user} has no access to {first(denied, 5)}", " && ".join(commands)

    def findings(self, host: str, allowed: Collection[str]) -> Iterator[Finding]:
        """Yield the changed files, and the files and directories with a wrong owner or mode."""
        for change in self.changes(allowed):
            name = posixpath.basename(change.path)
            accept = "touch zoo.cfg and apply section 1.2" if change.waits else f"rm {started_with()}"
            hint = f"undo the change; or, to keep it: {accept}; or accept any: zookeeper.allowed_settings: [{name}]"
            when = "ZooKeeper started, and takes effect at its next start" if change.waits else "the runbook started it"
            yield Finding(host, "foreign change of a file", f"{change} after {when}", hint)
        if obstacle := self.obstacle():
            yield Finding(host, "ZooKeeper cannot start as its user", *obstacle)
        reported = facts(self.output)
        owners = {"root", "zookeeper", self.user, reported.get("running_user"), reported.get("installer")}
        for line in dict.fromkeys(values(self.output, "access")):
            mode, owner, path = line.split(" ", 2)
            if int(mode, 8) & (stat.S_IWOTH | stat.S_ISVTX) == stat.S_IWOTH:
                yield Finding(host, "any user may write a file", f"{path} has mode {mode}", f"chmod o-w {quote(path)}")
            if owner not in owners:
                evidence = f"{path} belongs to {owner}, and ZooKeeper runs as {self.user}"
                yield Finding(host, "a file has a foreign owner", evidence, shlex.join(["chown", self.user, path]))


def _difference(earlier: Collection[str], current: Collection[str]) -> str:
    """Return the options that differ, in parentheses; nothing if there are none."""
    removed = " ".join(option for option in earlier if option not in current)
    added = " ".join(option for option in current if option not in earlier)
    parts = [f"{label} {options}" for label, options in (("was", removed), ("now", added)) if options]
    return f" ({', '.join(parts)})" if parts else ""
