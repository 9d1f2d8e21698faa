"""The effective unit of a systemd service, the permissions of its files, and its running process.

`PackagedUnit` reports where the effective unit differs from the one in the package: drop-ins that the runbook did not
write, another unit file in its place, a mask, and files that were edited in place. `SafePaths` removes the write
permissions of group and others.

Sources: systemd.unit(5) of systemd 219 (search path, drop-ins, masking); systemctl(1), `show`; rpm(8), 'Verify
options'.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from runbook.errors import StepFailed
from runbook.remote.diff import Differences, unified_diff
from runbook.remote.engine.step import Change, StateStep, Step, check_name, check_path
from runbook.remote.probes import unit_properties, values
from runbook.remote.ssh.shell import decoded, facts, quote
from runbook.secrets import MASK, SECRET_WORDS, mask_arguments


def _any_case(word: str) -> str:
    return "".join(f"[{char.upper()}{char}]" if char.isalpha() else char for char in word)


_NAMES = [
    _any_case(form)
    for word in SECRET_WORDS
    for form in dict.fromkeys((word, word.replace("_", "-"), word.replace("_", "")))
]

# The same names as in `mask_arguments`. Secrets are sent as hashes, so that they can be compared but never shown.
HIDE = (
    "\nhide() {\n  case $2 in\n    ("
    + "|\\\n".join(f"*{name}*" for name in _NAMES)
    + r""")
      set -- "$1" "$(printf '%s' "$3" | sha256sum)"; set -- "$1" "secret:${2%% *}";;
    (*) case $3 in (*[[:cntrl:]]*) set -- "$1" "$(printf '%s' "$3" | tr '\n' ' ')";; (*) set -- "$1" "$3";; esac;;
  esac
  printf '%s%s\n' "$1" "$2"
}
"""
)
"""Defines the sh function `hide TEXT NAME VALUE`: print TEXT and VALUE on one line; secrets are hashed."""


def shown(value: str) -> str:
    """Return a value that `hide` printed, with secrets masked."""
    return MASK if value.startswith("secret:") else mask_arguments(value)


class ReportOnlyStep(Step):
    """A step that reports drift and never removes it: all its changes are `kept`."""

    def script(self, change: Change) -> str:
        """Raise StepFailed. The engine never calls this: a `kept` change is only reported, not applied."""
        raise StepFailed(f"{self.label}: the runbook leaves it as is")


# the unit

_PROBE_UNIT = """\
unit={unit}
rpm -q {package} >/dev/null 2>&1 && echo installed=yes
file() {{
  [ -e "$2" ] || return 0
  path=$(readlink -f "$2"); owned=no; rpm -qf "$path" >/dev/null 2>&1 && owned=yes
  echo "$1=$owned $(base64 -w 0 < "$path" 2>/dev/null) $path"
}}
rpm -ql {package} 2>/dev/null | grep -F "/systemd/system/$unit" | while IFS= read -r f; do
  case $f in (*.d/*.conf) file packaged_dropin "$f";; (*.d) ;; (*) file packaged "$f";; esac
done
{properties}echo "LoadState=$load"; echo "NeedDaemonReload=$reload"
file fragment "$fragment"
for f in $dropins; do file dropin "$f"; done
"""
_PROBE_FILES = "rpm -V --nodeps {package} 2>/dev/null | sed 's/^/verify=/'\n"

# `rpm -V` prints nine columns for a file, or `missing`. 5 stands for changed content, M for the mode, U and G for user
# and group, L for a link, D for a device. A letter after the columns marks configuration (c), documentation (d), ghosts
# (g), licences (l) and readmes (r).
_VERIFY = re.compile(r"(missing|[.?SM5DLUGTP]{8,9})\s+(?:([cdglr])\s+)?(/.*?)(?:\s\(.*\))?")
_PROGRAMS = ("/usr/", "/lib/", "/lib64/", "/bin/", "/sbin/", "/opt/")


@dataclass(frozen=True)
class UnitFile:
    """A file of a unit; `owned` if a package contains it."""

    path: str
    text: str
    owned: bool

    @classmethod
    def read(cls, output: str, kind: str) -> list[UnitFile]:
        """Return the files of one kind from the output of the probe, with secrets masked."""
        fields = (line.split(" ", 2) for line in values(output, kind))
        return [cls(path, mask_arguments(decoded(text)), owned == "yes") for owned, text, path in fields]

    @property
    def added(self) -> str:
        """The diff of a file that should not exist."""
        return f"+{self.path}\n" + "".join(f"+  {line}\n" for line in self.text.splitlines())


@dataclass(frozen=True)
class PackagedUnit(ReportOnlyStep):
    """The unit of a service as shipped in its package, with no drop-ins except the runbook's.

    own: the paths of the drop-ins that the runbook writes.
    allowed: the file names of drop-ins and units that the parameters accept, such as `proxy.conf`.
    verify: also compare the package's programs and unit files with their state at installation (`rpm -V`).
    command: a regular expression. A unit file that was edited in place is accepted if its only command is an ExecStart
        that this expression matches, and it sets no environment or user.
    """

    unit: str
    package: str
    own: tuple[str, ...] = ()
    allowed: tuple[str, ...] = ()
    verify: bool = True
    command: str | None = None

    def __post_init__(self) -> None:
        for name in (self.unit, self.package):
            check_name(name, "a unit or package")

    @property
    def label(self) -> str:
        return f"unit of {self.unit}"

    def probe(self) -> str:
        name = self.unit if "." in self.unit else f"{self.unit}.service"
        package = quote(self.package)
        files = _PROBE_FILES.format(package=package) if self.verify else ""
        properties = unit_properties(
            name, load="LoadState", reload="NeedDaemonReload", fragment="FragmentPath", dropins="DropInPaths"
        )
        return files + _PROBE_UNIT.format(unit=quote(name), package=package, properties=properties)

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        if "installed" not in facts(state):  # the step of the package reports that
            return None
        differences = self.differences(state)
        if not differences:
            return None
        return Change(
            f"{'; '.join(differences)}: the runbook leaves it as is", "".join(differences.values()), kept=True
        )

    def differences(self, state: str) -> dict[str, str]:
        """Return the differences from the packaged unit, each with its diff. `state` is the output of the probe."""
        differences = dict([*self._unit_file(state), *self._dropins(state), *self._edited_files(state)])
        if facts(state).get("NeedDaemonReload") == "yes":
            differences["systemd uses an older version of the unit (run `systemctl daemon-reload`)"] = ""
        return differences

    def _is_allowed(self, path: str) -> bool:
        return path.rpartition("/")[2] in self.allowed

    def _unit_file(self, state: str) -> Iterator[tuple[str, str]]:
        if facts(state).get("LoadState") == "masked":
            yield f"{self.unit} is masked (to undo: systemctl unmask {self.unit})", f"+{self.unit} -> /dev/null\n"
            return
        packaged = next(iter(UnitFile.read(state, "packaged")), None)
        for file in UnitFile.read(state, "fragment"):
            if file.owned or file.path == (packaged and packaged.path) or self._is_allowed(file.path):
                continue
            if packaged is None:
                yield f"{file.path} is the unit, and no package contains it", file.added
                continue
            diff = unified_diff(packaged.path, packaged.text.encode(), file.text.encode())
            yield f"{file.path} shadows {packaged.path}", diff or f"+{file.path} (same content)\n"

    def _dropins(self, state: str) -> Iterator[tuple[str, str]]:
        dropins = {file.path: file for file in UnitFile.read(state, "dropin")}
        for path, file in dropins.items():
            if not file.owned and path not in self.own and not self._is_allowed(path):
                yield f"foreign drop-in {path}", file.added
        for file in UnitFile.read(state, "packaged_dropin"):
            if file.path not in dropins:
                yield f"the packaged drop-in {file.path} is disabled", f"-{file.path}\n"

    def _edited_files(self, state: str) -> Iterator[tuple[str, str]]:
        """Return the programs and unit files of the package that were changed after its installation."""
        units = {file.path: file for file in UnitFile.read(state, "fragment")}
        for line in values(state, "verify"):
            match = _VERIFY.fullmatch(line.strip())
            if match is None or match[2] or not match[3].startswith(_PROGRAMS):
                continue
            flags, path = match[1], match[3]
            if path.endswith((".service", ".socket")) and self._is_allowed(path):
                continue
            unit = units.get(path)
            if not (flags == "missing" or set(flags) & set("5MDLUG")) or (
                unit is not None and self.command and _starts_only(unit.text, self.command)
            ):
                continue
            diff = f"-{path}: as in package {self.package}\n+{path}: rpm -V: {flags}\n"
            if unit is not None and "5" in flags:
                diff += unit.added.partition("\n")[2]
            change = "was removed" if flags == "missing" else f"was changed after installation (rpm -V: {flags})"
            yield f"{path} {change}", diff


def _starts_only(text: str, command: str) -> bool:
    """Return whether a unit has exactly one command, which matches `command`, and sets no environment or user."""
    starts = re.findall(r"(?m)^ExecStart=(.*)$", text)
    others = re.search(r"(?m)^(Exec(?!Start=)|Environment|PassEnvironment|User|Group|Sockets)\w*=", text)
    return len(starts) == 1 and re.fullmatch(command, starts[0].strip()) is not None and others is None


# permissions


@dataclass(frozen=True)
class SafePaths(StateStep):
    """A daemon's files and directories, which must be owned by root and writable only by their owner.

    Absent paths are ignored, and stricter modes are kept. `owners` are other users that are accepted as owners.
    """

    name: str
    paths: tuple[str, ...]
    owners: tuple[str, ...] = field(default=())

    def __post_init__(self) -> None:
        for path in self.paths:
            check_path(path)

    @property
    def label(self) -> str:
        return f"permissions of {self.name}"

    def probe(self) -> str:
        return (
            f'set --\nfor p in {" ".join(map(quote, self.paths))}; do [ ! -e "$p" ] || set -- "$@" "$p"; done\n'
            "[ $# -eq 0 ] || stat -L -c 'path=%a %U %n' \"$@\"\n"
        )

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        differences = {}
        for line in values(state, "path"):
            mode, owner, path = line.split(" ", 2)
            differences[f"mode of {path}"] = (mode, f"{int(mode, 8) & ~0o022:o}")
            differences[f"owner of {path}"] = (owner, owner if owner in self.owners else "root")
        return differences

    def script(self, change: Change) -> str:
        commands = {"mode": "chmod go-w", "owner": "chown root"}
        parts = (action.partition(" of ") for action in change.actions)
        return "set -e\n" + "".join(f"{commands[attribute]} {quote(path)}\n" for attribute, _, path in parts)


# the process

_PROBE_COMMAND = """\
systemctl show -p ExecStart,Environment {unit} 2>/dev/null | sed 's/^/unit_/'
systemctl show -p EnvironmentFiles {unit} 2>/dev/null | sed -n 's/^EnvironmentFiles\\{{0,1\\}}=\\([^ ]*\\) .*/\\1/p' |
  while IFS= read -r f; do if [ -f "$f" ]; then echo "unit_file=$(base64 -w 0 < "$f")"; fi; done
pid=$(systemctl show -p MainPID {unit} 2>/dev/null | sed -n 's/^MainPID=//p')
[ "${{pid:-0}}" = 0 ] || process "$pid" -
"""
_SHELLS = frozenset({"sh", "bash", "dash", "env"})


def command_probe(unit: str) -> str:
    """Return the sh text that prints the command of a unit and that of its process, for `other_command`."""
    return PROCESS + _PROBE_COMMAND.format(unit=quote(unit))


def other_command(state: str) -> tuple[list[str], list[str]] | None:
    """Return the options of the running process and those configured in its unit, or None if they are the same.

    `state` is the output of `command_probe`. Also returns None if there is no process, or if the unit runs a shell: the
    command line of the process may then differ from the unit's.
    """
    present = facts(state)
    match = re.search(r"argv\[\]=(.*?) ; (?:ignore_errors|flags)=", present.get("unit_ExecStart", ""))
    running = values(state, "runs")
    if match is None or not running:
        return None
    texts = [present.get("unit_Environment", ""), *map(decoded, values(state, "unit_file"))]
    given = expanded(match[1].split(), assignments("\n".join(texts).splitlines()))
    if given[0].rpartition("/")[2] in _SHELLS:
        return None
    options, desired = _options(running), _options(given)
    if mask_arguments(" ".join(options)) == mask_arguments(" ".join(desired)):  # secrets of the process are hashes
        return None
    return options, desired


def assignments(lines: Iterable[str]) -> dict[str, str]:
    """Parse variables as systemd does in Environment= and in an EnvironmentFile."""
    words = (word for line in lines if not line.lstrip().startswith(("#", ";")) for word in split_words(line))
    return dict(word.split("=", 1) for word in words if re.match(r"\w+=", word))


def expanded(command: Iterable[str], variables: Mapping[str, str]) -> list[str]:
    """Replace variables in the words of a command as systemd does: `$X` is split into words, `${X}` is not."""
    words: list[str] = []
    for word in command:
        if whole := re.fullmatch(r"\$(\w+)", word):
            words += split_words(variables.get(whole[1], ""))
        else:
            words.append(re.sub(r"\$\{(\w+)\}", lambda name: variables.get(name[1], ""), word))
    return words


def _options(words: Sequence[str]) -> list[str]:
    """Return the words from the first option on. The words before it may differ between the unit and its process."""
    first = next((place for place, word in enumerate(words) if word.startswith("-")), len(words))
    return " ".join(words[first:]).split()


def split_words(line: str) -> list[str]:
    """Split a line of a unit at blanks outside of quotes."""
    try:
        return shlex.split(line)
    except ValueError:  # an unclosed quotation mark
        return line.split()


# The words of a command line are separated by null bytes; a newline in a word becomes a blank. `hidden` holds the name
# of an option whose value is the next word.
PROCESS = (
    HIDE
    + r"""
process() {
  [ -r "/proc/$1/cmdline" ] || return 0
  hidden=
  tr '\n\0' ' \n' 2>/dev/null < "/proc/$1/cmdline" | while IFS= read -r word; do
    case $word in
      (-*=*) hidden=; hide "runs=${word%%=*}=" "${word%%=*}" "${word#*=}";;
      (-*) hidden=$word; printf 'runs=%s\n' "$word";;
      (*) hide runs= "$hidden" "$word"; hidden=;;
    esac
  done
  tr '\n\0' ' \n' 2>/dev/null < "/proc/$1/environ" | grep -E "^($2)=" | while IFS= read -r word; do
    hide "environ=${word%%=*} " "${word%%=*}" "${word#*=}"
  done
  sed -n 's/^Max open files *\([^ ]*\) .*/files=\1/p' "/proc/$1/limits" 2>/dev/null
}
"""
)
"""Defines the sh function `process PID NAMES`.

It prints the command line of a process, one word per line (`runs=`), the variables of its environment whose names match
the extended regular expression NAMES (`environ=NAME VALUE`), and its limit of open files (`files=`).
"""
