"""The way to a host's SSH server, as resolved from OpenSSH's configuration."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any


@dataclass(frozen=True)
class ProxyCommand:
    """A command whose input and output lead to an SSH server. It may hold a password, so only `place` is shown."""

    command: str
    place: str

    def __repr__(self) -> str:
        return f"the ProxyCommand in {self.place}"


@dataclass(frozen=True)
class Route:
    """Everything that OpenSSH would use to log in to one host.

    identity_files: empty for the default keys.
    agent: the socket of ssh-agent; None for $SSH_AUTH_SOCK, empty for no agent.
    other_trust: the options, with their places, by which only `ssh` accepts a host key that is in no file.
    connect_timeout: the seconds of ConnectTimeout.
    """

    hostname: str
    user: str
    port: int
    known_hosts: tuple[Path, ...]
    identity_files: tuple[Path, ...] = ()
    identities_only: bool = False
    certificate_files: tuple[Path, ...] = ()
    agent: str | None = None
    host_key_alias: str | None = None
    jump: Route | None = None
    proxy: ProxyCommand | None = None
    other_trust: tuple[str, ...] = ()
    connect_timeout: float | None = None

    def recorded(self) -> dict[str, Any]:
        """Return the route as JSON-like data, without empty values and without the text of a ProxyCommand."""
        values = {
            name: list(map(str, value)) if isinstance(value, tuple) else value for name, value in vars(self).items()
        }
        del values["other_trust"]  # only explains a refusal
        values |= {"jump": self.jump and self.jump.recorded(), "proxy": self.proxy and self.proxy.place}
        return {name: value for name, value in values.items() if value}
