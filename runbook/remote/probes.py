"""Parts of probes that several services share: processes that listen on ports, host names, containers, and clocks."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from runbook.remote.hosts import Output
from runbook.remote.ssh.shell import facts, quote, shared, shared_value
from runbook.secrets import mask

DOCKER_INFO = shared("timeout 30 docker info 2>/dev/null")
"""Prints `docker info`."""

VALUE_OF = r"""
value_of() {
  _line='
'
  _value=$_line$2
  case $_value in
    (*"$_line$1="*) _value=${_value#*"$_line$1="}; _value=${_value%%"$_line"*};;
    (*) _value=;;
  esac
}
"""
"""Defines the sh function `value_of NAME TEXT`, which sets `$_value` from the first line `NAME=VALUE` of a text."""

_PROPERTIES = "MainPID,User,LoadState,FragmentPath,DropInPaths,NeedDaemonReload,ExecMainStartTimestamp"


def unit_properties(unit: str, **variables: str) -> str:
    """Return the sh text that sets variables to properties of a unit, as in `pid="MainPID"`; empty if unknown.

    All probes of an execution share one `systemctl show` for the unit, which reads `_PROPERTIES`.
    """
    show = shared_value(f"systemctl show -p {_PROPERTIES} {quote(unit.removesuffix('.service'))} 2>/dev/null")
    settings = "".join(f'value_of {name} "$_shown"; {variable}=$_value\n' for variable, name in variables.items())
    return f"{VALUE_OF}_shown={show} || :\n# shellcheck disable=SC2218 # it may be defined again\n{{\n{settings}}}\n"


COMMAND_OF = r"""
command_of() { tr '\0\n' '  ' 2>/dev/null < "/proc/$1/cmdline" | sed 's/ *$//'; }
"""
"""Defines the sh function `command_of PID`, which prints the command line of a process.

It prints nothing for a kernel thread or a process that has ended.
"""

# The brackets keep grep from finding its own command line.
HOST_PROCESSES = r"""
# shellcheck disable=SC3013 # bash and dash have -ef
in_container() {
  [ "/proc/$1/ns/pid" -ef /proc/self/ns/pid ] && [ "/proc/$1/root" -ef / ] && return 1
  [ -e "/proc/$1/ns/pid" ] && [ -e "/proc/$1/root" ]
}
host_processes() {
  for _file in $(grep -lzE -e "[${1%"${1#?}"}]${1#?}" /proc/[0-9]*/cmdline 2>/dev/null); do
    _file=${_file%/cmdline}
    in_container "${_file#/proc/}" || echo "${_file#/proc/}"
  done
}
"""
"""Defines the sh functions that tell the daemons of a host from those in its containers, which /proc shows as well.

`in_container PID` succeeds if a process has another PID namespace or, as with `docker run --pid host`, another root
directory (namespaces(7), proc(5)). A process that cannot be inspected counts as the host's. `host_processes PATTERN`
prints the ids of the host's own processes with an argument that matches an extended regular expression, whose first
character must be literal.
"""

# Both ss and netstat print the local address and port in the fourth field. They show the process as
# users:(("java",pid=12,fd=3)) (ss), users:(("java",12,3)) (ss of CentOS 7.2), or 12/java (netstat).
_LISTENERS = r"""
{ ss -ltnp 2>/dev/null || netstat -ltnp 2>/dev/null || echo '? ? ? :unknown'; } | awk '
  { n = split($4, part, ":"); port = part[n]; pid = "" }
  port == "unknown" { print "unknown" }
  port !~ /^[0-9]+$/ { next }
  match($0, /pid=[0-9]+/) { pid = substr($0, RSTART + 4, RLENGTH - 4) }
  pid == "" && match($0, /",[0-9]+,/) { pid = substr($0, RSTART + 2, RLENGTH - 3) }
  pid == "" && match($0, / [0-9]+\//) { pid = substr($0, RSTART + 1, RLENGTH - 2) }
  { print port, pid }' | sort -u | while read -r port pid; do
  printf 'listen=%s %s ' "$port" "${pid:-?}"; tr '\0\n' '  ' 2>/dev/null < "/proc/${pid:-0}/cmdline"; echo
  if [ -n "$pid" ] && in_container "$pid"; then echo "contained=$pid"; fi
done
"""
LISTENERS = COMMAND_OF + HOST_PROCESSES + _LISTENERS
"""Prints a line `listen=PORT PID COMMAND` for every process that listens on a TCP port, at any address.

PID is `?` if it is unknown (without root, or for a port that the Linux kernel itself uses). A host that has neither ss
nor netstat prints `listen=unknown ? `. A line `contained=PID` follows for a process in a container.
"""


INSPECT_EACH = """\
inspect_each() {
  format=$1; shift
  [ $# -gt 0 ] || return 0
  if all=$(docker inspect --type container -f "$format" "$@" 2>/dev/null); then printf '%s\\n' "$all"; return 0; fi
  for id; do docker inspect --type container -f "$format" "$id" 2>/dev/null; done
  return 0
}
"""
"""Defines the sh function `inspect_each FORMAT ID…`: `docker inspect` for those containers that still exist.

Given several containers, a Docker client before 17.05 stops at the first missing one (1.11: api/client/inspect.go,
inspectElements). The function then inspects them one by one.
"""


OWN_NAMES = r"""
own_names() {
  h=$(uname -n)
  for n in "$h" "${h%%.*}" "$@"; do
    awk -v n="$n" '{ sub(/#.*/, "") }
      $1 ~ /^[0-9.]+$/ { for (i = 2; i <= NF; i++) if (tolower($i) == tolower(n)) { print "maps=" n, $1, NR; exit } }
    ' /etc/hosts 2>/dev/null
  done
}
"""
"""Defines the sh function `own_names NAME…`, which looks up the host's own names and the given ones in /etc/hosts.

It prints `maps=NAME ADDRESS LINE` for each name found; LINE is the line number. Only IPv4 addresses count, and only the
first line with a name, as for the resolver.
"""


def loopback_names(output: str) -> tuple[tuple[str, str, int], ...]:
    """Return the names that /etc/hosts maps to a loopback address, as tuples (name, address, line number).

    `output` is that of `own_names`. The usual entry, `localhost` with 127.0.0.1, is left out.
    """
    entries = (line.split(" ") for line in dict.fromkeys(values(output, "maps")))
    return tuple(
        (name, address, int(line))
        for name, address, line in entries
        if address.startswith("127.") and not (name == "localhost" and address == "127.0.0.1")
    )


@dataclass(frozen=True)
class Listener:
    """A process that listens on a TCP port; `pid` is None if it is unknown. `contained`: it runs in a container."""

    port: int
    pid: int | None
    command: str
    contained: bool = False

    def is_daemon(self, process: str) -> bool:
        """Return whether this is the host's own daemon, which has `process` in its command line."""
        return process in self.command and not self.contained

    def __str__(self) -> str:
        place = " in a container" if self.contained else ""
        return f"pid {self.pid or '?'} ({shortened(self.command) or 'unknown process'}){place}"


def listeners(output: str) -> tuple[Listener, ...] | None:
    """Return the listeners that LISTENERS printed, or None if the host could not determine them."""
    listeners, contained = [], values(output, "contained")
    for line in values(output, "listen"):
        port, pid, command = (*line.rstrip(" ").split(" ", 2), "")[:3]
        if port == "unknown":
            return None
        listeners.append(Listener(int(port), int(pid) if pid.isdecimal() else None, command, pid in contained))
    return tuple(listeners)


def timed(script: str) -> str:
    """Return `script`, extended to print the host's clock before and after it. `ahead` evaluates the output."""
    clock = 'echo "{}=$(date +%s.%N)"\n'
    return clock.format("first") + script.rstrip("\n") + "\n" + clock.format("last")


def ahead(output: Output) -> tuple[float, float]:
    """Return the minimum and maximum number of seconds by which a host's clock is ahead of this machine's.

    Negative numbers mean that it is behind. `output` is that of a `timed` script, which read the host's clock between
    `sent` and `received`.
    """
    clock = facts(output.stdout)
    return float(clock["last"]) - output.received, float(clock["first"]) - output.sent


def skew(output: Output) -> float:
    """Return the smallest possible offset of a host's clock in seconds (negative: behind); 0 if it may be right.

    `output` is that of a `timed` script.
    """
    least, most = ahead(output)
    return least if least > 0 else most if most < 0 else 0.0


def values(output: str, key: str) -> tuple[str, ...]:
    """Return the values of all lines `key=value` in a probe's output, in order."""
    prefix = f"{key}="
    return tuple(line[len(prefix) :] for line in output.split("\n") if line.startswith(prefix))


def shortened(command: str, length: int = 80) -> str:
    """Return a command line, shortened to `length` characters for messages.

    Secrets are masked (Marathon has `--http_credentials`). The class path and the options of a Java program are left
    out.
    """
    command = mask(command)
    words: Iterable[str] = command.split()
    if command.partition(" ")[0].rpartition("/")[2] == "java":
        words = ["java", *(word for word in list(words)[1:] if not word.startswith("-") and ".jar" not in word)]
    text = " ".join(words)
    return text if len(text) <= length else f"{text[: length - 1]}…"
