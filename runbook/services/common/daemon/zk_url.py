"""The one parser of `zk://[user:password@]host:port,host:port/path`.

Source: Mesos' `src/zookeeper/url.hpp`.
"""

import re
from dataclasses import dataclass, field

DIGEST = re.compile(r"(?<=zk://)[^\s/]*@")
"""The credentials in a URL, anywhere in a text."""

_CLIENT_PORT = "2181"


@dataclass(frozen=True)
class ZkUrl:
    """A znode and its ensemble.

    `members`: `host:port`, also where the URL leaves the port out. `path`: without a final slash, but for the root.
    `digest`: `user:password`, or empty.
    """

    members: tuple[str, ...]
    path: str
    digest: str = field(default="", repr=False)

    @classmethod
    def parse(cls, text: str) -> ZkUrl | None:
        """Return the parts of a URL; None for any other text."""
        match = re.fullmatch(r"zk://(?:([^/]*)@)?([^/@]+)(/.*)?", text.strip())
        if match is None:
            return None
        members = tuple(member if ":" in member else f"{member}:{_CLIENT_PORT}" for member in match[2].split(","))
        return cls(members, f"/{(match[3] or '').strip('/')}", match[1] or "")

    @property
    def hosts(self) -> list[str]:
        """The names or addresses of the members."""
        return [member.rpartition(":")[0] for member in self.members]
