"""How long a host may take to answer a connection, and then to authenticate the user."""

from collections.abc import Iterator
from contextlib import contextmanager

AUTHENTICATION = 60.0
"""Seconds for each answer of a host that has finished the key exchange, and is therefore alive.

CentOS 7's sshd has `UseDNS yes`: each name server that is silent delays its first answer by 10 s (resolv.conf(5)).
"""

_hurries: list[None] = []
"""One entry for each `hurried` block that is running."""


@contextmanager
def hurried() -> Iterator[None]:
    """During the `with` block, a ConnectTimeout can only shorten the wait for a dead host, in all threads."""
    _hurries.append(None)
    try:
        yield
    finally:
        _hurries.pop()


def to_answer(usual: float, configured: float | None) -> float:
    """Return the seconds for the TCP connection and the key exchange. `configured` is the host's ConnectTimeout."""
    if configured is None:
        return usual
    if _hurries:
        return min(usual, configured)
    return configured


def to_authenticate(configured: float | None) -> float:
    """Return the seconds for each answer during the authentication. `configured` is the host's ConnectTimeout."""
    return max(AUTHENTICATION, configured or 0.0)
