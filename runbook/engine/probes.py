"""Parts of the few scripts that are no facts: the test for a host's own process, and the offset of its clock."""

from runbook._util.shell_text import Sh, sh
from runbook.engine.hosts import Output
from runbook.hosts.facts.lines import facts

# The brackets keep grep from finding its own command line.
HOST_PROCESSES = Sh(r"""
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
""")
"""Defines the sh functions that tell the daemons of a host from those in its containers, which /proc shows as well.

`in_container PID` succeeds if a process has another PID namespace or, as with `docker run --pid host`, another root
directory (namespaces(7), proc(5)). A process that cannot be inspected counts as the host's. `host_processes PATTERN`
prints the ids of the host's own processes with an argument that matches an extended regular expression, whose first
character must be literal.
"""


def timed(script: str) -> Sh:
    """Return `script`, extended to print the host's clock before and after it. `ahead` evaluates the output."""
    body = Sh(script.rstrip("\n"))
    return sh(t'echo "first=$(date +%s.%N)"\n{body}\necho "last=$(date +%s.%N)"\n')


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
