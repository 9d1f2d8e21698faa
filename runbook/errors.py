"""Every error that the runbook raises on purpose.

The message names the place (file and line, host, step, check) and the cause. The `hint`, the last line of what is
shown, states what to do next.
"""

import shlex
import sys
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

lazy from rich.console import Console

MAY_HAVE_CHANGED = "the change may have been made"
"""Ends the summary of a step whose script was cut off."""
RENEW = "renew the shipped notebooks with `runbook init --upgrade DIRECTORY`"
RERUN = "fix the errors above and rerun the chapter; completed steps are skipped"
RUN_AGAIN = "fix the errors above, then run again; completed steps are skipped"
HINT = "\n  hint: "
"""Separates the message of an error from its hint."""


@dataclass(frozen=True)
class ErrorParts:
    """What the message of an error consists of, so that a briefing can state each part once.

    recorded: the passages of the message that the record has elsewhere: as steps, checks, a gate, or the parts below.
    state: pairs of a host and what became of it. logs: pairs of a host and what its daemon logged before it failed.
    gate: the name of the refused gate. diagnosis: the findings at the end of the message.
    is_way_on: the hint ends with the command that leads on, so the failed one must not be offered again.
    """

    recorded: tuple[str, ...] = ()
    state: tuple[tuple[str, str], ...] = ()
    logs: tuple[tuple[str, str], ...] = ()
    gate: str = ""
    diagnosis: object = None
    is_way_on: bool = False


class RunbookError(Exception):
    """Base class of all named errors.

    `message` states what is wrong and where, the optional `hint` what to do about it. `str()` returns both.
    `blamed` names the hosts whose trouble is its whole cause, as in `CheckOutcome`.
    `keeps_hint` is True if a diagnosis must not replace the hint, such as the way on after a rollback.
    `now` states how things stand, if the error has interrupted a change that no record describes.
    """

    parts = ErrorParts()
    blamed: tuple[str, ...] = ()
    keeps_hint = False
    now = ""

    def __init__(self, message: str, hint: str | None = None) -> None:
        super().__init__(message, hint)
        self.message = message
        self.hint = hint

    def __str__(self) -> str:
        return f"{self.message}{HINT}{self.hint}" if self.hint else self.message

    def with_parts(self, *recorded: str, **parts: Any) -> Self:
        """Add to `parts`, and return the error."""
        self.parts = replace(self.parts, recorded=(*self.parts.recorded, *recorded), **parts)
        return self

    def blaming(self, *hosts: str) -> Self:
        """Set `blamed`, and return the error."""
        self.blamed = hosts
        return self

    def _render_traceback_(self) -> list[str]:
        """Return what a kernel without a chapter shows instead of a traceback: the error's result, then its message."""
        lines = [f"{type(self).__name__}: {self}"]
        result = getattr(self, "result", None)
        if result is not None and not getattr(self, "displayed", False):
            console = Console(width=120, color_system="standard", force_terminal=True, no_color=False)
            with console.capture() as text:
                console.print(result)
            lines.insert(0, text.get())
        return lines


class ResultError(RunbookError):
    """An error that carries a result: `result` holds what the call did before it failed, and notebooks show it.

    `displayed` is True once the notebook shows the result, so that it is not repeated with the message.
    """

    displayed = False

    def __init__(self, message: str, hint: str | None = None, *, result: object = None) -> None:
        super().__init__(message, hint)
        self.result = result

    def explained(self, diagnosis: object, hint: str | None = None) -> Self:
        """Return the same error with the text of a diagnosis below its message, and another hint if one is given."""
        hint = None if self.keeps_hint else hint
        error = type(self)(f"{self.message}\n{diagnosis}", hint or self.hint, result=self.result)
        error.parts = replace(self.parts, diagnosis=diagnosis)
        return error.blaming(*self.blamed)


# parameters and secrets

COMMAND_LINE = Path("command line")
"""The file name shown in a `Problem` with a command's option or argument."""


@dataclass(frozen=True, order=True)
class Problem:
    """Something wrong in a parameter file: its place, a message, and a hint.

    `line` counts from 1; it is 0 if the file could not be read. `field` is the path of the value, with list positions
    from 0 (`hosts[2].address`); it is empty if the problem concerns the whole file.
    """

    file: Path
    line: int
    field: str
    message: str
    hint: str

    @property
    def place(self) -> str:
        """`FILE:LINE`, or the file alone if there is no line."""
        return f"{self.file}:{self.line}" if self.line else str(self.file)

    @property
    def statement(self) -> str:
        """The place, the field and the message."""
        return ": ".join(filter(None, [self.place, self.field, self.message]))

    def __str__(self) -> str:
        return f"{self.statement}{HINT}{self.hint}"


PROBLEMS_SHOWN = 50
"""The most problems in the message of a ParameterError."""


class ParameterError(RunbookError):
    """A parameter file is invalid. `problems` holds everything that is wrong with it, in the order of the file."""

    def __init__(self, problems: Iterable[Problem]) -> None:
        self.problems = tuple(sorted(problems))
        count = len(self.problems)
        self.heading = f"{count} problem{'s' if count != 1 else ''} in the parameters"
        self.shown = self.problems[:PROBLEMS_SHOWN]
        lines = [self.heading, *map(str, self.shown)]
        if count > PROBLEMS_SHOWN:
            lines.append(f"and {count - PROBLEMS_SHOWN:,} more")
        super().__init__("\n".join(lines))
        self.args = (self.problems,)  # the arguments with which pickle and copy call the class

    @classmethod
    def of(cls, file: Path, field: str, message: str, hint: str, *, line: int = 0) -> Self:
        """Return the error for a single `Problem`. For an option, `file` is COMMAND_LINE and `field` its name."""
        return cls([Problem(file, line, field, message, hint)])


class SecretError(RunbookError):
    """A referenced secret cannot be read, or cannot be masked."""


class SecretsUnknown(RunbookError):
    """A log is not shown, because the secrets of its task are not known."""


# reaching hosts


class HostUnreachable(RunbookError):
    """A host cannot be reached, or the connection to it was lost."""

    is_of_gateway = False
    """Whether the login to a jump host failed, so that the host itself was not tried."""


class HostKeyUnknown(HostUnreachable):
    """The known_hosts file has no key of this host. The message has the fingerprint of the host's key."""


class HostKeyChanged(HostUnreachable):
    """A host's key differs from the one in known_hosts: another machine answers, or someone intercepts."""


class HostKeyRevoked(HostUnreachable):
    """A host presents a key that known_hosts marks as revoked."""


class AuthenticationRefused(HostUnreachable):
    """A host or its gateway refused the user, the key or the password."""


class LoginTimeout(HostUnreachable):
    """A host or its gateway finished the key exchange, but neither accepted nor refused the login in time."""


class LoginShellFailed(HostUnreachable):
    """A host accepted the login but started no POSIX shell for it (nologin, ForceCommand, an expired password)."""


class HostTimeout(HostUnreachable):
    """A host answered but did not finish before the deadline."""


class BecomeFailed(RunbookError):
    """sudo refused to run the script: a wrong password, a user without sudo rights, or no terminal."""


# steps, checks, gates


class StepFailed(RunbookError):
    """A step failed on one host: its script failed, or the host does not show the desired state afterwards."""


class HostDiskFull(StepFailed):
    """A disk of a host is full. The message names the host and the directory. Trying again there does not help."""


class ApplyFailed(ResultError):
    """Steps failed on at least one host. `result` holds the results of all hosts."""


class DriftFound(ResultError):
    """Verify mode found differences between the desired and the current state. `result` holds them."""


class CheckFailed(ResultError):
    """A claim about the cluster does not hold. The message has the evidence.

    `result` holds what was done on each host, if the check interrupted steps on hosts.
    """


class GateRefused(ResultError):
    """A gate was refused, or no one could answer and it was not approved in advance.

    `result` holds what was done on each host, if the gate interrupted steps on hosts.
    """


# services over HTTP


class ServiceError(RunbookError):
    """A service did not answer as expected. `answer` is its response (`services.common.http.Answer`), if any."""

    def __init__(self, message: str, hint: str | None = None, *, answer: object = None) -> None:
        super().__init__(message, hint)
        self.answer = answer


class EndpointUnreachable(ServiceError):
    """Nothing answers at an address: connection refused, no route, unknown name, TLS refused."""


class TlsFailed(EndpointUnreachable):
    """A program answers at an address, but the TLS handshake with it failed."""


class TunnelFailed(EndpointUnreachable):
    """SSH could not carry a connection to a service. Whether the service runs is unknown."""


class ForwardingForbidden(TunnelFailed):
    """The SSH servers on the way to a service do not allow TCP forwarding."""


class EndpointTimeout(ServiceError):
    """A connection, a pause within an answer, or a whole answer exceeded its time limit."""


class ConnectionCut(ServiceError):
    """The connection ended before the answer was complete."""


class UnexpectedAnswer(ServiceError):
    """A service answered with an unexpected status or format, or redirected to another host."""


class NotReady(ServiceError):
    """A service cannot answer yet (503): it is recovering, or has no leader."""


class NoLeader(ServiceError):
    """No leader was found in a group of masters. The message has the answer of each."""


class LeaderUnreachable(ServiceError):
    """A standby answered but could not forward the request to its leader (500, 502, 504)."""


class NotFound(ServiceError):
    """A service has nothing under the requested name (404)."""


class RequestMalformed(ServiceError):
    """A service could not parse a request (400): invalid JSON, or values of the wrong types."""


class AppInvalid(ServiceError):
    """An app definition breaks Marathon's rules (422), or requests a change that Marathon cannot make."""


class AppExists(ServiceError):
    """An app with this id exists already (409)."""


class AppLocked(ServiceError):
    """A running deployment locks the app (409). `deployments` holds the ids of the deployments."""

    def __init__(
        self, message: str, hint: str | None = None, *, answer: object = None, deployments: tuple[str, ...] = ()
    ) -> None:
        super().__init__(message, hint, answer=answer)
        self.deployments = deployments


class DeploymentLimit(ServiceError):
    """Marathon already runs as many deployments as it allows (403)."""


class DeploymentFailed(ResultError):
    """A deployment did not finish in time, or was cancelled. `result` holds the causes that were found."""


# registries


class RepositoryUnknown(NotFound):
    """A registry has no repository of this name (NAME_UNKNOWN)."""


class ManifestUnknown(NotFound):
    """A repository has no such tag or digest (MANIFEST_UNKNOWN), or its manifest is lost."""


class BlobUnknown(NotFound):
    """A registry lacks a layer or configuration that was requested or referred to (BLOB_UNKNOWN)."""


class NameInvalid(RequestMalformed):
    """The name of a repository or tag breaks the registry's grammar (NAME_INVALID, TAG_INVALID)."""


class DigestInvalid(RequestMalformed):
    """A text is not a digest (DIGEST_INVALID)."""


class DigestMismatch(ServiceError):
    """The content that a registry sent or received does not match its digest: it is damaged, or other content."""


class CredentialsRefused(ServiceError):
    """A registry or its token server requires credentials, or refused the given ones (401, UNAUTHORIZED)."""


class AccessDenied(ServiceError):
    """A registry accepted the credentials, but the user may not do this (403, DENIED)."""


class DeleteDisabled(ServiceError):
    """A registry runs without REGISTRY_STORAGE_DELETE_ENABLED (405, UNSUPPORTED)."""


class RegistryReadOnly(ServiceError):
    """A registry is read-only (405 on every change)."""


class MountRefused(ServiceError):
    """A registry did not mount a blob from another of its repositories."""


class TooManyRequests(ServiceError):
    """A registry, or a proxy in front of it, limits requests (429). `seconds` is how long to wait, if it was given."""

    def __init__(
        self, message: str, hint: str | None = None, *, answer: object = None, seconds: float | None = None
    ) -> None:
        super().__init__(message, hint, answer=answer)
        self.seconds = seconds


class RegistryTooOld(ServiceError):
    """A registry speaks version 1 of the API, or a manifest format that the runbook does not support."""


class TlsMismatch(EndpointUnreachable):
    """One side of a connection speaks TLS and the other does not."""


class CertificateRefused(EndpointUnreachable):
    """A certificate is not from the trusted CA, not for this address, or expired."""


# databases


class LoginRefused(ServiceError):
    """A database refused the login: the password, the client's host, or the user's privileges."""


class StatementRefused(ServiceError):
    """A database refused a statement. The message contains the database's own error message."""


# image archives


class ImageUnavailable(RunbookError):
    """An image cannot be pulled or archived: no engine, no registry, no such tag, or no disk space."""


# rollouts


class RecordError(RunbookError):
    """A record cannot be written or read, or its chain of hashes is broken."""


class OutdatedInput(RunbookError):
    """A cell would act on a parameter that has changed since its chapter was opened, or on that of an ended run."""


class BackupError(RunbookError):
    """A backup or bundle cannot be written, found, decrypted or trusted."""


class StoreFull(BackupError):
    """The disk of the backups is full. That concerns every item, so no further one is tried."""


class WrongPath(RunbookError):
    """A path or name that the user gave does not exist. Its exit status differs from that for damage."""


class NoSuchRecord(RecordError, WrongPath):
    """No record has this name or path."""


class NoSuchBackups(BackupError, WrongPath):
    """There is no directory of backups, or no bundle, at this path."""


class SigningError(RunbookError):
    """A key cannot sign, a signature or timestamp is not valid, or a file of allowed signers is damaged."""


class ChapterFailed(ResultError):
    """A chapter ended with failed sections. `result` is its summary."""


class LockHeld(RunbookError):
    """Another rollout of the same cluster is running. The message names the lock's holder and the start time."""


class LockUnavailable(RunbookError):
    """The lock of a cluster cannot be taken on any host, or the rollout that held it has ended."""


def install_hint(requirement: str, *more: str) -> str:
    """Return the hint that installs requirements for the running Python.

    Never name an extra of the runbook: on the package index, `runbook` is another project.
    """
    return f"run: {shlex.join([sys.executable, '-m', 'pip', 'install', requirement, *more])}"
