"""Whether a host, or one of its containers, gets an answer from a server of HTTP.

A published port accepts connections even if no process listens behind it (docker-proxy), so only a line of HTTP counts
as an answer. Hosts need no curl: bash opens the connection through /dev/tcp. Sources: bash(1); nsenter(1).
"""

from dataclasses import dataclass

from runbook._util.shell_text import sh
from runbook.hosts.facts.fact import Fetched, SingleFact

WAIT = 3
"""Seconds after which a server counts as silent."""
_TLS_ALERT = "\x15\x03"
"""How a server of TLS that was built with Go before 1.12 answers plain HTTP."""


@dataclass(frozen=True)
class Reply:
    """The first line that was received, or else the error."""

    line: str = ""
    error: str = ""

    @property
    def answered(self) -> bool:
        """Whether a server of HTTP or HTTPS has answered."""
        return self.line.startswith(("HTTP/", _TLS_ALERT))

    def __str__(self) -> str:
        return self.error or self.line


@dataclass(frozen=True)
class HttpReply(SingleFact[Reply]):
    """The reply to a GET without credentials. With `pid`, it is sent from the network of that process."""

    address: str
    port: int
    path: str = "/"
    pid: int = 0

    program = "bash for a connection"
    # bash's own printf writes line by line. A TLS server closes after the first, and the next would end with SIGPIPE.
    script = sh(rt"""
request='echo began; exec 2>&1; exec 3<>"/dev/tcp/$0/$1" || exit
env printf "GET %s HTTP/1.0\r\nHost: %s\r\n\r\n" "$2" "$0" >&3 || exit
IFS= read -r line <&3; printf "line %s\n" "$line"'
pid=$4; set -- bash -c "$request" "$1" "$2" "$3"
[ "$pid" = 0 ] || set -- nsenter -t "$pid" -n "$@"
timeout {WAIT} "$@"; echo "status $?"
""")

    def read(self, fetched: Fetched) -> Reply:
        """Return the first line of the server's reply, or why there was none."""
        began, *lines, status = fetched.out.rstrip("\n").split("\n")
        if began != "began" or not status.startswith("status "):
            raise ValueError(f"bash did not run the HTTP request to {self.address}:{self.port}")
        if status == "status 124":
            return Reply(error=f"no answer within {WAIT} s")
        if not lines[-1].startswith("line "):  # such as `bash: /dev/tcp/…: Connection refused`
            return Reply(error=lines[-1].rpartition(": ")[2])
        if line := lines[-1].removeprefix("line ").strip()[:200]:
            return Reply(line)
        return Reply(error="the connection ended without an answer")
