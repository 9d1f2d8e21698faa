"""Four-letter words: commands that a ZooKeeper server answers even while it serves no clients.

Sources: ZooKeeper's Administrator's Guide ("ZooKeeper Commands: The Four Letter Words") of 3.4.6 and 3.8.0, and the
answers of real members in tests/payloads/zookeeper-*.
"""

import re
import time
from dataclasses import dataclass

from runbook.errors import ConnectionCut, EndpointTimeout, EndpointUnreachable, NotReady, UnexpectedAnswer
from runbook.hosts import trace
from runbook.hosts.ssh.routes import name_hosts, open_connection
from runbook.secrets import mask
from runbook.services.common.zookeeper_session import ANSWER_TIMEOUT


def four_letter_word(address: str, port: int, word: str, timeout: float = ANSWER_TIMEOUT) -> str:
    """Send `ruok`, `srvr`, `mntr`, `stat`, `conf` or `envi` to the ZooKeeper at `address`, and return its answer.

    `timeout` is in seconds, for connecting and for the whole exchange. Raises EndpointUnreachable, EndpointTimeout,
    ConnectionCut, NotReady if the member runs without a quorum, and UnexpectedAnswer if the word is not allowed.
    """
    member = f"ZooKeeper at {address}:{port}"
    received = b""
    try:
        with (
            trace.span(f"{address}:{port}", lambda: f"ZooKeeper's {word}", "ZooKeeper"),
            open_connection(address, port, timeout) as connection,
        ):
            deadline = time.monotonic() + timeout
            connection.sendall(word.encode())
            while True:
                connection.settimeout(max(0.01, deadline - time.monotonic()))
                if not (chunk := connection.recv(1 << 16)):
                    break
                received += chunk
    except TimeoutError as error:
        message = f"{member} did not answer `{word}` within {timeout:g} s"
        hint = f"check that the network accepts connections to port {port}, and the load of the host"
        raise EndpointTimeout(message, hint).blaming(*name_hosts(address)) from error
    except ConnectionRefusedError as error:
        raise EndpointUnreachable(
            f"{member} does not listen", "start it (section 1.2), or run the diagnosis (section 1.3)"
        ) from error
    except ConnectionError as error:
        raise ConnectionCut(
            f"{member} closed the connection: {error.strerror}", "read its log in zookeeper.log_dir"
        ) from error
    except OSError as error:
        message = f"{member} cannot be reached: {error.strerror or error}"
        hint = "check the host's address in the parameters, and the route from this machine to it"
        raise EndpointUnreachable(message, hint).blaming(*name_hosts(address)) from error
    answer = received.decode(errors="replace")
    if "not currently serving requests" in answer:
        raise NotReady(
            f"{member} runs, but is not part of a quorum", "check that a majority of the members runs (section 1.3)"
        )
    if "not in the whitelist" in answer:
        hint = f"set 4lw.commands.whitelist=srvr,ruok,mntr,{word} in zoo.cfg"
        raise UnexpectedAnswer(f"{member} does not allow `{word}`", hint)
    if not answer:
        raise ConnectionCut(f"{member} closed the connection without an answer", "read its log in zookeeper.log_dir")
    return answer


@dataclass(frozen=True)
class ServerStats:
    """The statistics of a serving member.

    `latency` is in milliseconds, measured since the member started or its statistics were last reset.
    """

    version: str
    mode: str
    zxid: int
    connections: int
    znodes: int
    latency: tuple[float, float, float]
    """Minimum, mean, maximum."""

    @property
    def epoch(self) -> int:
        """The epoch of the last change: the upper 32 bits of the zxid. Each election increments the epoch."""
        return self.zxid >> 32


def parse_srvr(text: str) -> ServerStats:
    """Parse the answer to `srvr`, or to `stat`, which also lists the connections.

    The mean latency is an integer in 3.4.6 and has a fraction in 3.8. Raises UnexpectedAnswer for any other text.
    """
    values = dict(line.split(": ", 1) for line in text.splitlines() if ": " in line)
    try:
        least, mean, most = values["Latency min/avg/max"].split("/")
        return ServerStats(
            version=re.sub(r"(-\$\{.*?\})?,.*", "", values["Zookeeper version"]),  # Debian left a variable in it
            mode=values["Mode"],
            zxid=int(values["Zxid"], 16),
            connections=int(values["Connections"]),
            znodes=int(values["Node count"]),
            latency=(float(least), float(mean), float(most)),
        )
    except (KeyError, ValueError) as error:
        raise UnexpectedAnswer(
            f"not an answer of ZooKeeper to `srvr`: {mask(text)[:200]!r}",
            "check that no other program listens at zookeeper.client_port",
        ) from error


def parse_mntr(text: str) -> dict[str, str]:
    """Parse the answer to `mntr`: values by name, without the prefix `zk_`: `server_state`, `synced_followers`, …

    3.8 renamed `followers` to `learners`; the result has both names.
    """
    values = dict(line.removeprefix("zk_").split("\t", 1) for line in text.splitlines() if "\t" in line)
    return {"followers": values["learners"]} | values if "learners" in values else values
