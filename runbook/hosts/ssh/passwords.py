"""Remember where sshd or sudo has refused a password, so that one command does not lock an account with it.

pam_faillock locks an account after three failures by default, and a directory such as LDAP counts those of all hosts
together (faillock.conf(5), `local_users_only`). A command logs in from many threads, and from a kernel for each
chapter. So the memory is a private directory, with one file for each login and each user. The name of a file is an HMAC
whose key is only in the environment of the command: nothing on the disk allows a guess at the password.
"""

import atexit
import fcntl
import hmac
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

VARIABLE = "RUNBOOK_COMMAND_KEY"
"""Environment variable with the random key that the processes of one command share."""

MOST_REFUSALS = 2
"""The number of hosts that may refuse a password which no host has accepted."""

_ACCEPTED, _REFUSED = b"+", b"-"
_OWN_KEY = os.urandom(16).hex()
"""The key of a process that no command has started, such as a kernel of papermill."""


class RefusedBefore(Exception):
    """The host did not accept this password earlier in the command."""


class RefusedElsewhere(RefusedBefore):
    """Other hosts did not accept this password for the same user, and none did. The text is the cause."""


@contextmanager
def one_command() -> Iterator[None]:
    """Share the refusals with all processes that the `with` block starts. An enclosing command keeps its own."""
    if os.environ.get(VARIABLE):
        yield
        return
    os.environ[VARIABLE] = key = os.urandom(16).hex()
    try:
        yield
    finally:
        os.environ.pop(VARIABLE, None)
        _remove_directory(key)


@contextmanager
def attempt(account: str, password: str, refusal: type[Exception], *, user: str = "") -> Iterator[bool]:
    """Guard a `with` block that sends a password, and store the outcome. The block raises `refusal` if refused.

    Until any host has accepted the password for `user`, hosts are tried one at a time, and at most `MOST_REFUSALS`.
    Yields whether an earlier attempt was accepted.
    A first attempt without an outcome counts as refused too: the host may have counted it. Raises RefusedBefore, and
    OSError if the memory cannot be written; the block does not run then.
    """
    path = _locate_history(account, password)
    path.parent.mkdir(mode=0o700, exist_ok=True)
    with open(path, "a+b", buffering=0) as history, ExitStack() as stack:
        fcntl.flock(history, fcntl.LOCK_EX)
        outcomes = path.read_bytes()
        if outcomes.endswith(_REFUSED):
            raise RefusedBefore
        if not outcomes:
            stack.enter_context(_count_across_hosts(user or account, password))
            history.write(_REFUSED)  # stays the outcome if this process is killed
        try:
            yield bool(outcomes)
        except refusal:
            history.write(_REFUSED)
            raise
        if not outcomes:
            history.write(_ACCEPTED)


@contextmanager
def _count_across_hosts(user: str, password: str) -> Iterator[None]:
    """Count the `with` block as a refusal unless it ends without an error. Raises RefusedElsewhere before it."""
    path = _locate_history(f"on any host: {user}", password)
    with open(path, "a+b", buffering=0) as history:
        fcntl.flock(history, fcntl.LOCK_EX)
        outcomes = path.read_bytes()
        if _ACCEPTED in outcomes:
            fcntl.flock(history, fcntl.LOCK_UN)  # from now on, hosts log in concurrently
            yield
            return
        if len(outcomes) >= MOST_REFUSALS:
            cause = f"other hosts have counted {len(outcomes)} failures with it, or gave no answer"
            raise RefusedElsewhere(f"the password was not sent, because {cause}")
        history.write(_REFUSED)
        yield
        history.write(_ACCEPTED)


def count_further_refusal(user: str, password: str) -> None:
    """Remember that a host counts the running `attempt` as two failures. No second host is tried then."""
    with open(_locate_history(f"on any host: {user}", password), "ab") as history:
        history.write(_REFUSED)


def give_up(login: str, password: str) -> None:
    """Remember that a login has failed with this password and with every key. Call it after an `attempt`."""
    _locate_history(login, password).with_suffix(".failed").touch()


def has_given_up(login: str, password: str) -> bool:
    """Return whether `give_up` was called in this command. A further connection would only cost time and log lines."""
    return _locate_history(login, password).with_suffix(".failed").exists()


def _locate_history(account: str, password: str) -> Path:
    key = os.environ.get(VARIABLE) or _OWN_KEY
    return _locate_directory(key) / _compute_hmac(key, f"{account}\0{password}")


def _compute_hmac(key: str, text: str) -> str:
    return hmac.new(key.encode(), os.fsencode(text), "sha256").hexdigest()


def _locate_directory(key: str) -> Path:
    return Path(tempfile.gettempdir(), f"runbook-logins-{_compute_hmac(key, 'directory')[:24]}")


def _remove_directory(key: str) -> None:
    shutil.rmtree(_locate_directory(key), ignore_errors=True)  # it exists only if a password was sent


atexit.register(_remove_directory, _OWN_KEY)
