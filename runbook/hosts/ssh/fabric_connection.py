"""fabric's part of a connection. It is imported at the first login, which a command may never need."""

from functools import cache
from typing import Protocol

import fabric
import paramiko


class Carrier(Protocol):
    """A gateway or a proxy."""

    def close(self) -> None: ...


@cache
def plain_config() -> fabric.Config:
    """Return fabric's default configuration, without reading any configuration file."""
    return fabric.Config(lazy=True, ssh_config=paramiko.SSHConfig())


class FabricConnection(fabric.Connection):  # type: ignore[misc]  # fabric has no types
    """A fabric connection that does not modify its configuration, which the threads of all hosts share.

    fabric stores a value in the configuration if the class has no attribute of that name, which it finds out with
    `dir` at each assignment. While fabric merges the value, other threads see an empty configuration.
    """

    __setattr__ = object.__setattr__
    carrier: Carrier | None = None
    """The gateway or proxy that serves only this connection, and ends with it."""

    def close(self) -> None:
        super().close()
        self.client.close()  # fabric leaves the thread of a transport that never opened
        if self.carrier is not None:
            self.carrier.close()
