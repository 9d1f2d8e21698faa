"""How a daemon runs on a host, and how systemd would start it next, whichever tool set it up.

The next start is read from the files on the disk, because every start by the runbook reloads systemd first.

Sources: proc(5); systemd.unit(5) (search path, drop-ins); systemd.exec(5) (Environment, EnvironmentFile);
systemd.service(5) (command lines).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from itertools import dropwhile

from runbook.errors import StepFailed
from runbook.hashing import sha256
from runbook.remote.hosts import Hosts
from runbook.remote.probes import HOST_PROCESSES, VALUE_OF, values
from runbook.remote.ssh.shell import decoded, facts, quote
from runbook.secrets import SECRET_WORDS
from runbook.services.common.daemon.start_script import UNKNOWN, Shell
from runbook.steps.units import PROCESS, assignments, expanded, shown, split_words

_SECRET = "|".join(word.replace("_", "[-_]?") for word in SECRET_WORDS)
_SHELL = re.compile(r"(.*/)?(ba|da)?sh")
_SHEBANG = re.compile(r"#!.*\b(ba|da)?sh\b")
_PREFIXES = ("nice", "ionice", "numactl", "taskset", "chrt", "setsid", "stdbuf")
"""Programs that run the command after their options, with the same user and environment."""
_WRAPPERS = 6
"""The number of wrappers that may call each other."""

# A process with MESOS_SANDBOX is a task. Children of a slave have its name until they call exec.
DAEMON_PROCESSES = (
    HOST_PROCESSES
    + r"""
daemon_processes() {
  for _comm in $(grep -lxE "$1" /proc/[0-9]*/comm 2>/dev/null); do
    _path=${_comm%/comm}
    grep -qszxE -e "$2" "$_path/cmdline" && ! grep -qszxE -e '--(help|version)' "$_path/cmdline" || continue
    ! grep -qsF /mesos_executors.slice "$_path/cgroup" && ! grep -qsz '^MESOS_SANDBOX=' "$_path/environ" || continue
    in_container "${_path#/proc/}" || echo "${_path#/proc/}"
  done
}
"""
)
"""Defines the sh function `daemon_processes NAMES WORD`, which prints process ids (see `LaunchQuery`)."""

FILE_TEXTS = rf"""
file_text() {{
  case " ${{printed-}} " in (*" $1 "*) return 1;; esac
  printed="${{printed-}} $1"
  [ -e "$1" ] || echo "launch_absent=$1"
  [ -f "$1" ] && [ -r "$1" ] || return 1
  _stat=$(stat -L -c '%s %.Z' "$1") && [ "${{_stat% *}}" -le 65536 ] || return 1
  echo "launch_file=${{_stat#* }} $(base64 -w 0 < "$1") $1"
}}
file_values() {{
  for _value in $(grep -asHoE "[A-Za-z_]*=?[\"']?file:///[-A-Za-z0-9_./]+" "$@" |
    sed -rn 's,^[^:]*/,,; /({_SECRET}).*file:/Id; s,.*file://,,p'); do file_text "$_value" || :; done
}}
"""
"""Defines the sh functions that fill `Launch.files`.

`file_text PATH` prints a small file once. `file_values FILE…` prints the files that these name as `file://`, except for
secrets.
"""

# A process that was started from a login, by cron or by rc.local is in the cgroup of that service. So a unit counts
# only if its main process is the daemon or a shell above it, or if it is an init script, which has no main process.
_PROBE = r"""
main_of() { systemctl show -p MainPID "$1" 2>/dev/null | sed -n 's/^MainPID=//p'; }
is_shell() {
  case $(readlink "/proc/$1/exe" 2>/dev/null) in
    (*/sh|*/bash|*/bash[\ \;]*|*/dash|*/su|*/sudo|*/runuser) ;; # after an update, the link ends with "(deleted)"
    (*) return 1;;
  esac
}
is_wrapper() { is_shell "$1" || ! grep -qsxE "$names" "/proc/$1/comm"; }
is_below() {
  [ "$1" != "$2" ] || return 0
  set -- "$(sed -n 's/^PPid:[[:space:]]*//p' "/proc/$1/status" 2>/dev/null)" "$2" "${3:-is_shell}"
  [ "${1:-0}" != 0 ] && "$3" "$1" && is_below "$@"
}
follow() {
  file_text "$1" || return 0
  followed="$followed $1"
  for named in $(awk -v programs="^($programs)\$" '!/^[ \t]*[#;]/ {
    line = " "; rest = $0; gsub(/"/, "", rest)
    while (match(rest, /[$]([{][A-Za-z0-9_]+[}]|[A-Za-z0-9_]+)/)) {
      key = substr(rest, RSTART, RLENGTH)
      line = line substr(rest, 1, RSTART - 1); rest = substr(rest, RSTART + RLENGTH)
      gsub(/[${}]/, "", key); line = line ((key in paths) ? paths[key] : "$")
    }
    line = line rest
    runs = line ~ /^ ExecStart *=/ || line ~ /[ \t](exec|nohup)[ \t]/ || line ~ /^[ \t]*\//
    gsub(/[<]/, " cat ", line); n = split(line, word, /[ \t\047`();=]+/)
    for (i = 2; i <= n; i++) {
      sub(/^-/, "", word[i])
      if (word[i] ~ /^\// && index(line, word[i - 1] "=")) paths[word[i - 1]] = word[i]
      if (word[i] !~ /^\/[-A-Za-z0-9_.@*\/]+$/ || word[i] ~ programs) continue
      if (word[i - 1] ~ /^([.]|source|cat|EnvironmentFile)$/ || (runs && word[i - 1] ~ /sh$/)) print word[i]
      else if (runs) print "script:" word[i]
    } }' "$1"); do
    case $named in
      (script:*) named=${named#*:}; [ -f "$named" ] && [ "$(head -c 2 "$named" 2>/dev/null)" = '#!' ] || continue;;
    esac
    follow "$named"
  done
}
properties=MainPID,FragmentPath,ExecStart,Environment
shown=$(systemctl show -p $properties "$name" 2>/dev/null) || exit 0
value_of MainPID "$shown"; main=${_value:-0}
pid=${launch_pid:-$main}; owner=$name; followed=; fragment=; replaced=
if [ -n "$names" ] && { [ "$pid" = 0 ] || is_wrapper "$pid"; }; then
  for other in $(daemon_processes "$names" "$word"); do
    if [ "$pid" = 0 ] || { ! is_shell "$other" && is_below "$other" "$pid" is_wrapper; }; then pid=$other; fi
  done
fi
if [ "$pid" != 0 ] && ! is_below "$pid" "$main" true; then
  owner=$(sed -n 's/^[0-9]*:\(name=systemd\)\{0,1\}:.*\/\([^\/]*\)[.]service$/\2/p' "/proc/$pid/cgroup" 2>/dev/null |
    head -n 1)
  if [ -n "$owner" ] && [ "$owner" != "$name" ]; then
    main=$(main_of "$owner")
    if is_below "$pid" "$main" || { [ "$main" = 0 ] && [ -f "/etc/init.d/$owner" ]; }; then
      name=$owner; shown=$(systemctl show -p $properties "$name" 2>/dev/null) || exit 0
    else owner=; fi
  fi
fi
printf '%s\n' "$shown" | sed -n 's/^ExecStart=/script=&/p; s/^Environment=/unit_&/p'
systemctl show-environment 2>/dev/null | while IFS= read -r line; do
  hide "launch_manager=${line%%=*} " "${line%%=*}" "${line#*=}"
done
value_of FragmentPath "$shown"
for f in "/etc/systemd/system/$name.service" "/run/systemd/system/$name.service" \
  "$_value" "/usr/lib/systemd/system/$name.service"; do
  if [ -e "$f" ]; then echo "launch_fragment=$f"; fragment=$f; follow "$f"; break; fi
done
for d in /usr/lib/systemd/system /run/systemd/system /etc/systemd/system; do
  for f in "$d/$name.service.d"/*.conf; do
    [ -f "$f" ] || continue
    echo "launch_dropin=$f"; follow "$f"
    ! grep -qsx 'ExecStart= *' "$f" || replaced=$fragment
  done
done
may_run() { [ -z "$fragment" ] || grep -qsE "^[^#]*($1)" /dev/null ${followed#" $replaced"}; }
for f in $further; do follow "$f"; done
if [ "$pid" != 0 ] && { read -r stat < "/proc/$pid/stat"; } 2>/dev/null; then
  set -- ${stat##*) }; read -r up _ < /proc/uptime
  echo "launch_clock=$(date +%s.%N) $up ${20} $(getconf CLK_TCK)"
  uid=$(awk '$1 == "Uid:" { print $3 }' "/proc/$pid/status" 2>/dev/null); user=$(getent passwd "${uid:-0}")
  echo "launch_pid=$pid"; echo "launch_unit=$owner"; echo "launch_user=${user%%:*}"; echo "launch_uid=$uid"
  [ -r "/proc/$pid/environ" ] || [ ! -e "/proc/$pid" ] || echo "launch_denied=/proc/$pid/environ"
  process "$pid" '[A-Za-z_][A-Za-z0-9_]*'
fi
file_values "/proc/$pid/cmdline" "/proc/$pid/environ" $followed
echo launch=read
"""


@dataclass(frozen=True)
class DaemonProcess:
    """A running daemon. `unit`: the service that started it; empty if none did. Secret values are hashes."""

    pid: int
    user: str
    arguments: tuple[str, ...] = field(repr=False)
    environment: Mapping[str, str] = field(repr=False)
    unit: str


@dataclass(frozen=True)
class NextStart:
    """What a unit and its wrappers would start. Secret values are hashes, and any text may contain `UNKNOWN`.

    `places`: the file that sets each variable. `place`: the file with the command. `complete`: whether all names of
    options and variables are known. `kill_mode`: the KillMode of the unit; empty if it has no file.
    """

    user: str
    arguments: tuple[str, ...] = field(repr=False)
    environment: Mapping[str, str] = field(repr=False)
    places: Mapping[str, str]
    place: str
    complete: bool = True
    kill_mode: str = ""


@dataclass(frozen=True)
class Launch:
    """A daemon on one host: unknown if there is a `problem`, otherwise running if there is a `process`.

    `next_start`: None if it has no unit. `files`: the text of the unit and of the files that it names, directly or not.
    `unchanged`: whether a unit started the process, and none of these files has changed since.
    """

    name: str
    problem: str = ""
    process: DaemonProcess | None = None
    next_start: NextStart | None = None
    files: Mapping[str, str] = field(default_factory=dict, repr=False)
    unchanged: bool = False
    changed: Mapping[str, float] = field(default_factory=dict, repr=False)
    """When each file last changed, in seconds since 1970."""
    absent: frozenset[str] = field(default=frozenset(), repr=False)
    """The paths that the files name, and that do not exist."""

    def require_known(self) -> None:
        """Raise StepFailed if the daemon could not be read."""
        if self.problem:
            message = f"could not determine the settings of {self.name}: {self.problem}"
            raise StepFailed(message, "check the host, then run this again")

    def lost(self, variables: str = "", *, options: bool = True) -> list[str]:
        """Describe what the process has and its next start would lack, with secrets masked.

        Compares the user, the variables whose names match the regular expression `variables`, and the `options`. What
        cannot be determined counts as lost, unless no file has changed. Raises StepFailed if the daemon is unknown.
        """
        self.require_known()
        process, start = self.process, self.next_start
        if process is None:
            return []
        start = start or NextStart(process.user, (), {}, {}, "")
        lost = [] if start.user in (process.user, UNKNOWN) else [f"user {process.user}"]
        pairs = [(name, value) for name, value in process.environment.items() if re.fullmatch(variables, name)]
        pairs += _options(process.arguments) if options else ()
        upcoming = [*start.environment.items(), *_options(start.arguments)]
        for name, value in pairs:
            candidates: list[str | None] = [other for key, other in upcoming if key == name]
            if not any(self.keeps(value, other) for other in candidates or [None]):
                lost.append(f"{name}={shown(value)}" if value else name)
        return lost

    def keeps(self, value: str, upcoming: str | None) -> bool:
        """Return whether a value of the process survives a restart. `upcoming`: its next value, if one was found."""
        if upcoming is None:
            return self.unchanged and self.next_start is not None and not self.next_start.complete
        return self.unchanged if UNKNOWN in upcoming else value.split() == upcoming.split()


@dataclass(frozen=True)
class LaunchQuery:
    """The question of how one daemon is launched.

    `unit`: the expected name of its service. If that has no process, or only a wrapper, the daemon is the process whose
    name matches `names` and one of whose arguments matches `word`. `programs` matches the paths that are not read as
    wrappers. All three are extended regular expressions. `files`: further files that these programs source.
    """

    unit: str
    names: str = ""
    word: str = ".*"
    programs: str = ""
    files: tuple[str, ...] = ()

    @property
    def probe(self) -> str:
        """The sh text whose output `read` parses. If `$launch_pid` is set, it is the daemon's process."""
        return self.probe_with("")

    def probe_with(self, text: str) -> str:
        """Return `probe` with more sh text. There, `may_run PATTERN` fails if the next start names no such program."""
        given = {"name": self.unit, "names": self.names, "word": self.word, "programs": self.programs or "-"}
        given["further"] = " ".join(self.files)
        variables = "; ".join(f"{name}={quote(value)}" for name, value in given.items())
        return f"{VALUE_OF}{PROCESS}{DAEMON_PROCESSES}{FILE_TEXTS}(\nset +e; {variables}{_PROBE}{text})\n"

    def ask(self, hosts: Hosts) -> dict[str, Launch]:
        """Read the daemon on these hosts, by host name. A host that does not answer has a `problem`."""
        return {
            host: self.read(output.stdout) if output.ok else Launch(self.unit, output.failure())
            for host, output in hosts.run(self.probe).items()
        }

    def read(self, state: str) -> Launch:
        """Parse the output of `probe`."""
        output = facts(state)
        if "launch" not in output:
            return Launch(self.unit, "systemd did not answer")
        if "launch_denied" in output:
            return Launch(self.unit, f"{output['launch_denied']} is not readable")
        entries = [line.split(" ", 2) for line in values(state, "launch_file")]
        files = {path: decoded(text) for _, text, path in entries}
        changed = {path: float(moment) for moment, _, path in entries}
        process, unchanged = None, False
        if arguments := values(state, "runs"):
            pid, user = int(output.get("launch_pid", "0")), output.get("launch_user", "root")
            unit = output.get("launch_unit", self.unit)
            process = DaemonProcess(pid, user, arguments, _variables(state, "environ"), unit)
        if process and process.unit and "launch_clock" in output:
            now, uptime, ticks, hertz = map(float, output["launch_clock"].split())
            unchanged = max(changed.values(), default=0) <= now - uptime + ticks / hertz
        absent = frozenset(values(state, "launch_absent"))
        start = self._next_start(state, Shell(files, absent))
        return Launch(self.unit, "", process, start, files, unchanged, changed, absent)

    def recognises(self, program: str) -> bool:
        """Return whether a path is the daemon or one of `programs`, and not a launcher that could not be read."""
        return bool(re.fullmatch(self.programs, program) or re.fullmatch(self.names, program.rpartition("/")[2]))

    def _next_start(self, state: str, shell: Shell) -> NextStart | None:
        files = shell.files
        service, output = _service(state, files), facts(state)
        if not service.get("ExecStart"):
            return None
        shell.export(_variables(state, "launch_manager"), "systemctl set-environment")
        for line, place in service.get("Environment", ()):
            shell.export(assignments([line]), place)
        for line, _ in service.get("EnvironmentFile", ()):
            pattern = line.removeprefix("-")
            paths = sorted(path for path in files if fnmatchcase(path, pattern))
            shell.complete &= bool(paths) or pattern in shell.absent
            for path in paths:
                shell.export(_environment_file(files[path]), path)
        line, place = service["ExecStart"][-1]
        words = expanded(split_words(line.lstrip("-").replace("$$", "\0")), shell.environment)
        command, place = self._unwrapped([word.replace("\0", "$") for word in words], place, shell)
        users = [name for name, _ in service.get("User", ())] or ["root"]
        user = output["launch_user"] if users[-1] == output.get("launch_uid") else users[-1]
        return NextStart(
            UNKNOWN if UNKNOWN in command[0] else user,
            tuple(_hidden_arguments(command)),
            {name: hidden(name, value) for name, value in shell.environment.items()},
            shell.places,
            place,
            shell.complete and not any(UNKNOWN in word.partition("=")[0] for word in command),
            (service.get("KillMode") or [("control-group", "")])[-1][0] if "launch_fragment" in output else "",
        )

    def _unwrapped(self, command: list[str], place: str, shell: Shell) -> tuple[list[str], str]:
        """Follow wrappers to the daemon's command. Return it with the file that contains it."""
        for _ in range(_WRAPPERS):
            program, *arguments = command or [UNKNOWN]
            name = program.rpartition("/")[2]
            if re.fullmatch(self.programs, program):
                break
            if name in ("env", "nohup"):
                while arguments and re.match(r"\w+=", arguments[0]):
                    variable, value = arguments.pop(0).split("=", 1)
                    shell.export({variable: value}, place)
                command = arguments
            elif name in _PREFIXES:
                command = list(dropwhile(lambda word: not (word.startswith("/") or self.recognises(word)), arguments))
            elif _SHELL.fullmatch(program) and len(arguments) > 1 and arguments[0] in ("-c", "-ec"):
                command = shell.command_of(arguments[1], place, arguments[3:])
            elif _SHELL.fullmatch(program) and arguments and re.fullmatch(self.programs, arguments[0]):
                command = arguments
            elif _SHELL.fullmatch(program) and arguments and arguments[0] in shell.files:
                command, place = shell.command_of(shell.files[arguments[0]], arguments[0], arguments[1:]), arguments[0]
            elif _SHEBANG.match(shell.files.get(program, "")):
                command, place = shell.command_of(shell.files[program], program, arguments), program
            elif program in shell.files or _SHELL.fullmatch(program) or name in ("su", "runuser", "sudo"):
                command = [UNKNOWN]
        return command or [UNKNOWN], place


def hidden(name: str, value: str) -> str:
    """Return a value as the probe prints it: hashed if `name` is that of a secret."""
    if UNKNOWN in value:
        return UNKNOWN
    is_secret = re.search(_SECRET, name, re.IGNORECASE) and not re.fullmatch("secret:[0-9a-f]{64}", value)
    return f"secret:{sha256(value.encode())}" if is_secret else value


def _hidden_arguments(words: Sequence[str]) -> Iterator[str]:
    option = ""
    for word in words:
        name, equals, value = word.partition("=")
        if word.startswith("-"):
            yield f"{name}={hidden(name, value)}" if equals else word
        else:
            yield hidden(option, word)
        option = word if word.startswith("-") and not equals else ""


def _options(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield each option of a command with its value, whether that follows `=` or is the next word."""
    for word, following in zip(words, [*words[1:], ""], strict=False):
        name, equals, value = word.partition("=")
        if word.startswith("-"):
            yield name, value if equals or following.startswith("-") else following


def _variables(state: str, key: str) -> dict[str, str]:
    return {name: value for name, _, value in (line.partition(" ") for line in values(state, key))}


def _service(state: str, files: Mapping[str, str]) -> dict[str, list[tuple[str, str]]]:
    """Return the values of each setting of a unit, each with its file. An empty value discards those before it."""
    output = facts(state)
    settings: dict[str, list[tuple[str, str]]] = {}
    if "launch_fragment" not in output and (command := re.search(r"argv\[\]=(.*?) ;", output.get("script", ""))):
        settings["ExecStart"] = [(command[1], "its unit")]  # a transient unit has no file
        settings["Environment"] = [(output.get("unit_Environment", ""), "its unit")]
    drop_ins = {path.rpartition("/")[2]: path for path in values(state, "launch_dropin")}
    for path in (*values(state, "launch_fragment"), *(drop_ins[name] for name in sorted(drop_ins))):
        for name, text in _lines(files.get(path, "").replace("\\\n", " ")):
            value = re.sub("%[%A-Za-z]", lambda specifier: "%" if specifier[0] == "%%" else UNKNOWN, text)
            settings[name] = [*settings.get(name, ()), (value, path)] if value else []
    return settings


def _environment_file(text: str) -> dict[str, str]:
    """Parse an EnvironmentFile. Unlike a shell, systemd expands nothing and ignores lines with `export`."""
    lines = _lines(text.replace("\\\n", ""))
    return {name: " ".join(split_words(value)) if value.startswith(("'", '"')) else value for name, value in lines}


def _lines(text: str) -> list[tuple[str, str]]:
    return re.findall(r"""(?m)^[ \t]*(\w+)[ \t]*=[ \t]*("[^"]*"|'[^']*'|.*?)[ \t\r]*$""", text)
