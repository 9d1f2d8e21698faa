"""Whether something runs: present, absent, or unknown. Only evidence of absence counts as absent."""

from collections.abc import Iterator
from enum import StrEnum

from runbook.errors import RunbookError, TunnelFailed
from runbook.hosts.ssh.routes import open_connection


class Presence(StrEnum):
    """The three answers to the question whether a daemon, a task or a host runs.

    It has no truth value: `if not presence` would count `unknown` as one of the other two.
    """

    PRESENT = "present"
    ABSENT = "absent"
    UNKNOWN = "unknown"

    def __bool__(self) -> bool:
        raise TypeError("compare a Presence with PRESENT, ABSENT or UNKNOWN")


def listening(address: str, port: int, timeout: float = 3.0) -> Presence:
    """Connect to a TCP port for up to `timeout` seconds. Return PRESENT, ABSENT if it refuses, or else UNKNOWN."""
    try:
        open_connection(address, port, timeout).close()
    except (OSError, TunnelFailed) as error:
        return presence_of(error)
    return Presence.PRESENT


def presence_of(error: BaseException) -> Presence:
    """Return what a failed request shows about its server: absent if the connection was refused, otherwise unknown.

    A time-out, a reset and a missing route also happen to a server that runs. Behind a tunnel that failed, a refusal
    is that of an SSH server.
    """
    if failed_tunnel(error) is not None:
        return Presence.UNKNOWN
    refused = any(isinstance(cause, ConnectionRefusedError) for cause in _walk_causes(error))
    return Presence.ABSENT if refused else Presence.UNKNOWN


def failed_tunnel(error: BaseException) -> TunnelFailed | None:
    """Return the failure of a tunnel that is, or caused, `error`; None if there is none."""
    return next((cause for cause in _walk_causes(error) if isinstance(cause, TunnelFailed)), None)


def cause_of(error: BaseException) -> BaseException | None:
    """Return the error directly behind `error`; None if there is none.

    A request that is made inside an `except` block has the earlier failure as its context, which is not its cause.
    """
    if error.__cause__ is not None:
        return error.__cause__
    context = error.__context__
    if isinstance(error, RunbookError) or isinstance(context, TunnelFailed):
        return context
    return None if isinstance(context, RunbookError) else context


def _walk_causes(error: BaseException) -> Iterator[BaseException]:
    """Yield an error and those behind it. urllib3 keeps the cause in `reason`, and requests in the arguments."""
    seen: set[int] = set()
    left: list[object] = [error]
    while left:
        cause = left.pop()
        if isinstance(cause, BaseException) and id(cause) not in seen:
            seen.add(id(cause))
            yield cause
            left += [cause_of(cause), getattr(cause, "reason", None), *cause.args]
