"""Lines of the journal and of log files. They may contain secrets: mask them before they are shown.

Sources: journalctl(1); answers of systemd 219-19 and 219-78 (tests/payloads/centos7/).
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime

from runbook.hosts.facts.fact import Fetched, Missing, SingleFact, Unknown
from runbook.hosts.facts.paths import FILE_SYSTEM

SYSTEM_LOGS = ("/var/log/messages", "/var/log/syslog")
"""The general log of syslog on CentOS, and on Debian and Ubuntu."""

_ENTRY = re.compile(r"\[ *(\d+\.\d+)\] \S+ [^ ]+: (.*)")
_STAMPED = re.compile(r"(\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)) (.*)", re.DOTALL)
_ABSENT = "No such file or directory"
_NO_ENTRY = "Failed to get data: Cannot assign requested address"
"""What 219-19 prints with `-o cat` if no entry matches. Its status is 1 then, with any format."""


@dataclass(frozen=True)
class LogLines:
    """Lines of a log, the oldest first."""

    lines: tuple[str, ...] = field(repr=False)

    @property
    def entries(self) -> list[tuple[float, str]]:
        """The uptime and the message of each line of the journal in the format `short-monotonic`."""
        return [(float(entry[1]), entry[2]) for entry in map(_ENTRY.fullmatch, self.lines) if entry]

    def messages_since(self, uptime: float) -> list[str]:
        """Return the messages of the `entries` from a moment on."""
        return [message for written, message in self.entries if written >= uptime]

    def stamped_since(self, moment: float) -> list[str]:
        """Return the messages from a moment on, in seconds since 1970, for lines of `docker logs --timestamps`.

        With the driver journald, Docker 1.11 prints local time (daemon/logger/journald/read.go). A line without a
        time is returned as it is.
        """
        messages = []
        for line in self.lines:
            stamped = _STAMPED.fullmatch(line)
            if stamped is None:
                messages.append(line)
            elif datetime.fromisoformat(stamped[1]).timestamp() >= moment:
                messages.append(stamped[2])
        return messages


@dataclass(frozen=True)
class JournalLines(SingleFact[LogLines]):
    """The last `count` lines of the journal. `selection`: arguments of journalctl, such as `--since` and matches."""

    selection: tuple[str, ...]
    count: int = 300
    format: str = "cat"

    program = "journalctl"
    # `tail`, because before systemd 254 `-n` with `--since` shows the first lines (issues 1477 and 26657).
    script = """\
count=$1; shift
{ journalctl -q --no-pager "$@"; echo "status $?"; } | tail -n "$((count + 1))\""""
    seconds = 60

    @property
    def arguments(self) -> Sequence[str]:
        return (str(self.count), "-o", self.format, *self.selection)

    def read(self, fetched: Fetched) -> LogLines | Unknown:
        """Return the lines before the final status line, which may be none; Unknown if journalctl failed."""
        *lines, status = fetched.out.splitlines()
        is_empty = status == "status 1" and not lines and fetched.err.strip() in ("", _NO_ENTRY)
        if status != "status 0" and not is_empty:
            return fetched.failure(self.program)
        return LogLines(tuple(lines))


@dataclass(frozen=True)
class JournalMatches(JournalLines):
    """The last `count` texts that an extended regular expression matches, in a journal of any length.

    Texts in which the expression `ignored` is found do not count.
    """

    pattern: str = field(kw_only=True)
    ignored: str = field(default="^$", kw_only=True)

    script = """\
pattern=$1 ignored=$2 count=$3; shift 3
{ journalctl -q --no-pager "$@"; echo "status $?"; } |
  grep -aoE -e "$pattern" -e '^status [0-9]+$' | grep -avE -e "$ignored" | tail -n "$((count + 1))\""""

    @property
    def arguments(self) -> Sequence[str]:
        return (self.pattern, self.ignored, *super().arguments)


@dataclass(frozen=True)
class LogEnd(SingleFact[LogLines]):
    """The lines in the last `size` bytes of a file. The first may be cut."""

    path: str
    size: int = 65536

    program = FILE_SYSTEM
    script = 'exec tail -v -c "$2" -- "$1"'  # the heading tells an empty file from no answer
    statuses = (0, 1)

    def read(self, fetched: Fetched) -> LogLines | Missing | Unknown:
        """Return the lines after the heading of `tail -v`; Missing without the file, Unknown after another error."""
        if fetched.status:
            return Missing() if _ABSENT in fetched.err else fetched.failure(self.program)
        heading, *lines = fetched.out.splitlines()
        if not heading.startswith("==> "):
            raise ValueError(f"the output of `tail -v` lacks its first line, `==> {self.path} <==`")
        return LogLines(tuple(lines))


@dataclass(frozen=True)
class MatchingLines(SingleFact[LogLines]):
    """The lines of a file of any size in which one of some extended regular expressions is found."""

    path: str
    patterns: tuple[str, ...]

    program = FILE_SYSTEM
    script = 'exec grep -aHE -e "$2" -- "$1"'  # the file's name before each line tells it from other output
    statuses = (0, 1, 2)
    seconds = 300

    @property
    def arguments(self) -> Sequence[str]:
        return (self.path, "|".join(f"({pattern})" for pattern in self.patterns))

    def read(self, fetched: Fetched) -> LogLines | Missing | Unknown:
        """Return the lines that grep found; Missing without the file, Unknown if grep failed."""
        if fetched.status == 2 and _ABSENT in fetched.err:
            return Missing()
        *lines, rest = fetched.out.split("\n")
        if fetched.err or fetched.status != (0 if lines else 1):
            return fetched.failure(self.program)
        prefix = f"{self.path}:"
        if rest or not all(line.startswith(prefix) for line in lines):
            raise ValueError(f"grep printed a line that is cut, or does not begin with `{prefix}`")
        return LogLines(tuple(line.removeprefix(prefix) for line in lines))


@dataclass(frozen=True)
class LogMatches(SingleFact[LogLines]):
    """The last `count` lines of a file of any size in which the expression `pattern` is found, and `ignored` is not."""

    path: str
    count: int
    pattern: str
    ignored: str = "^$"

    program = FILE_SYSTEM
    script = """\
{ grep -aE -e "$3" -- "$1"; echo "status $?"; } | grep -avE -e "$4" | tail -n "$(($2 + 1))\""""
    seconds = 60

    def read(self, fetched: Fetched) -> LogLines | Missing | Unknown:
        """Return the lines that grep found, which may be none; Missing without the file, Unknown if grep failed."""
        *lines, status = fetched.out.removesuffix("\n").split("\n")
        if status in ("status 0", "status 1"):
            return LogLines(tuple(lines))
        if status == "status 2" and _ABSENT in fetched.err:
            return Missing()
        return fetched.failure(self.program)
