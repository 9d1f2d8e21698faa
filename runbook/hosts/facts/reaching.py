"""Whether a host can connect to another. Source: bash(1), /dev/tcp."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from runbook.hosts.facts.fact import Fact, FactAnswer, Fetched, Found, Missing


@dataclass(frozen=True)
class ConnectionFault(Fact[str]):
    """Why a TCP connection from the host fails; missing if it succeeds. Nothing is sent over it."""

    address: str
    port: int

    program = "bash for a connection"
    # A lost SYN is sent again after 1 s. At most 32 attempts run at once.
    script = """\
count=0
while [ $# -gt 0 ]; do
  { error=$(LC_ALL=C timeout 1.5 bash -c 'exec 3<>"/dev/tcp/$0/$1" && echo open' "$1" "$2" 2>&1)
    echo "$1 $2 $? ${error##*: }"; } &
  shift 2; count=$((count + 1)); [ $((count % 32)) != 0 ] || wait
done
wait"""

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[str]]:
        """Return Missing for each connection that opened, and the reason for each that failed or timed out."""
        answers: dict[Self, FactAnswer[str]] = {}
        for address, port, status, text in re.findall(r"(?m)^(\S+) (\d+) (\d+) (.*)$", fetched.out):
            fact = cls(address, int(port))
            if (status, text) == ("0", "open"):
                answers[fact] = Missing()
            elif status == "124":
                answers[fact] = Found("no answer")
            elif status == "1" and re.search("refused|unreachable|No route|not permitted|denied|Invalid arg", text):
                answers[fact] = Found(text)
        return answers
