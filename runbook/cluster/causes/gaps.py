"""Record which requests of a rule got no answer (*gaps*), even if the rule handles the error itself."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum, auto

from runbook.cluster.causes.areas import Area
from runbook.errors import (
    AccessDenied,
    BecomeFailed,
    ConnectionCut,
    CredentialsRefused,
    EndpointTimeout,
    EndpointUnreachable,
    HostTimeout,
    HostUnreachable,
    RunbookError,
    SecretError,
)
from runbook.hosts.presence import Presence, failed_tunnel, presence_of
lazy from runbook.hosts.ssh.connection import is_closed_port  # paramiko is slow to import

_state = threading.local()


class Obstacle(Enum):
    """Why a request got no answer."""

    BARRED = auto()
    """A gateway, a tunnel, a key, sudo, a secret or credentials failed. That tells nothing about the cluster."""
    SILENCE = auto()
    """Nothing usable came back. The other side may hang, or work for everybody else."""
    CLOSED_PORT = auto()
    """The connection was refused: nothing listens there, or a firewall rejects this machine."""
    HIDDEN_PORT = auto()
    """The connection was refused, but other daemons report that this one may serve."""


@dataclass(frozen=True)
class Gap:
    """A request without an answer. `area` is that of the service, or HOST for SSH. `host` is empty if unknown."""

    area: Area
    host: str
    obstacle: Obstacle
    message: str
    hint: str

    @classmethod
    def of(cls, area: Area, host: str, obstacle: Obstacle, error: RunbookError) -> Gap:
        return cls(area, host, obstacle, error.message, error.hint or "fix this error, then repeat this command")


@dataclass
class Contacts:
    """The answered and the unanswered requests on which one result rests.

    `answered`: the area and the host of each that got an answer. `is_complete`: none has failed, in any way.
    """

    gaps: set[Gap] = field(default_factory=set)
    answered: set[tuple[Area, str]] = field(default_factory=set)
    is_complete: bool = True

    def add(self, other: Contacts) -> None:
        """Merge the requests of `other` into these."""
        self.gaps |= other.gaps
        self.answered |= other.answered
        self.is_complete &= other.is_complete

    def is_barred(self, area: Area, host: str) -> bool:
        """Return whether this machine lacks access to a daemon."""
        return any((gap.area, gap.host, gap.obstacle) == (area, host, Obstacle.BARRED) for gap in self.gaps)


def current_contacts() -> Contacts:
    """Return the requests of the rule or the question that runs in this thread."""
    return getattr(_state, "contacts", None) or Contacts()


@contextmanager
def noting() -> Iterator[Contacts]:
    """Within the block, record this thread's requests in a new `Contacts`, which is yielded."""
    outer = getattr(_state, "contacts", None)
    _state.contacts = Contacts()
    try:
        yield _state.contacts
    finally:
        _state.contacts = outer


def note(area: Area, host: str, answer: object, obstacle: Obstacle | None = None) -> None:
    """Record a daemon's answer or error in `current_contacts`. A question that returns errors calls this for each.

    `obstacle`: for a caller that knows more than the error shows.
    """
    contacts = current_contacts()
    if isinstance(answer, RunbookError):
        contacts.is_complete = False
        if obstacle := obstacle or obstacle_of(answer):
            contacts.gaps.add(Gap.of(area, host, obstacle, answer))
            return
    contacts.answered.add((area, host))


def note_failure(error: Exception) -> None:
    """Mark `current_contacts` incomplete after a rule or question raised; add a gap if access was denied."""
    contacts = current_contacts()
    contacts.is_complete = False
    if not isinstance(error, RunbookError) or any(gap.message == error.message for gap in contacts.gaps):
        return
    if obstacle_of(error) is Obstacle.BARRED:
        contacts.gaps.add(Gap.of(Area.HOST, "", Obstacle.BARRED, error))


def obstacle_of(error: RunbookError) -> Obstacle | None:
    """Return what kept a request from being answered; None if the error is the answer of the other side."""
    if isinstance(error, SecretError | BecomeFailed | CredentialsRefused | AccessDenied) or failed_tunnel(error):
        return Obstacle.BARRED
    if isinstance(error, HostUnreachable):
        return _classify_login_error(error)
    if getattr(getattr(error, "answer", None), "status", None) in (401, 403, 407):
        return Obstacle.BARRED
    if not isinstance(error, EndpointUnreachable | EndpointTimeout | ConnectionCut):
        return None
    return Obstacle.CLOSED_PORT if presence_of(error) is Presence.ABSENT else Obstacle.SILENCE


def _classify_login_error(error: HostUnreachable) -> Obstacle:
    """Return the obstacle for a failed SSH login: a closed port, silence, or else BARRED."""
    if error.is_of_gateway:
        return Obstacle.BARRED
    if type(error) is not HostUnreachable and not isinstance(error, HostTimeout):
        return Obstacle.BARRED
    return Obstacle.CLOSED_PORT if is_closed_port(error) else Obstacle.SILENCE
