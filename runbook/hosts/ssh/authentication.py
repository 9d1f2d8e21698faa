"""Log in on a connection whose host key is verified: with keys, with a password, or with both (RFC 4252, RFC 4256)."""

import time
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial

import paramiko

from runbook.errors import AuthenticationRefused, SecretError
from runbook.hosts.ssh import passwords
from runbook.hosts.ssh.identities import LoginKeys
from runbook.hosts.ssh.login import Login

PASSWORD_METHODS = ("password", "keyboard-interactive")
"""The methods that take a password, in order of preference. With the second, sshd passes on the questions of PAM."""
_NOT_SENT_AGAIN = "its sshd did not accept the password, which is not sent again"


def password_hint(login: Login) -> str:
    """Return the hint for a password that the host has refused."""
    return (
        f"check the password in {login.password}, and on the host PermitRootLogin and the account "
        f"(`faillock --user {login.user}`, `chage -l {login.user}`); a new command tries the password once more, "
        "and another try may lock the account"
    )


def account_of(login: Login, transport: paramiko.Transport) -> str:
    """Return `user@host:port`. For a direct connection the host is its IP address, which all its names share."""
    if not login.is_direct:
        return str(login)
    address, port, *_ = transport.getpeername()
    return f"{login.user}@{address}:{port}"


class SecondFactor(paramiko.AuthenticationException):
    """The server accepted a key or a password, and requires one of `methods` as well."""

    def __init__(self, methods: Sequence[str], accepted: str = "key") -> None:
        super().__init__("a second factor is required")
        self.methods = methods
        self.accepted = accepted


class PasswordRefused(paramiko.AuthenticationException):
    """The server did not accept the password. The text is the cause."""


class NoAnswer(paramiko.SSHException):
    """The server did not answer a request in time, which is no refusal."""


class Authentication:
    """Logs in with the keys and the password of a login; an `auth_strategy` for paramiko's client.

    Raises AuthenticationRefused, before any connection is opened, if `login.key` is not the file of a key, or if the
    password cannot be fetched, or if this login has failed with it earlier in the command.
    """

    def __init__(self, login: Login, timeout: float) -> None:
        self._login = login
        self._keys = LoginKeys(login, timeout)
        try:
            self._password = login.password.resolve() if login.password else None
        except SecretError as error:
            raise AuthenticationRefused(f"no password for {login}: {error.message}", error.hint) from error
        self._means = f"{login} with {login.key}"
        if self._password is not None and passwords.has_given_up(self._means, self._password.reveal()):
            raise AuthenticationRefused(f"{login} refused the login: {_NOT_SENT_AGAIN}", password_hint(login))

    def authenticate(self, transport: paramiko.Transport) -> None:
        """Log in. A refused password is remembered, so that this command does not try it again. Raises paramiko's
        errors or those of this module, or AuthenticationRefused without a usable key.
        """
        if self._password is None:
            self._try_keys(transport)
            return
        try:
            self._try_allowed_methods(transport)
        except PasswordRefused:
            passwords.give_up(self._means, self._password.reveal())
            raise

    @property
    def skipped(self) -> str:
        """Why keys could not be offered, as an addition to the message of a refused login."""
        return "".join(f"; {error.message}" for error in self._keys.unusable)

    def _try_allowed_methods(self, transport: paramiko.Transport) -> None:
        """Try the keys and the password, each at most once, and only while the server allows it."""
        untried = ["publickey", *PASSWORD_METHODS]
        if not (self._login.key or self._login.identity_files):
            untried = [*PASSWORD_METHODS, "publickey"]  # an agent's keys could use up sshd's MaxAuthTries
        try:
            _send_auth_request(transport, partial(transport.auth_none, self._login.user))
        except paramiko.BadAuthenticationType as error:
            allowed: Sequence[str] = error.allowed_types
            refusal: Exception = error
        else:
            return
        while transport.is_active() and (method := next((name for name in untried if name in allowed), None)):
            try:
                if method == "publickey":
                    untried.remove(method)
                    self._try_keys(transport)
                else:
                    untried = [name for name in untried if name not in PASSWORD_METHODS]
                    self._try_password(transport, method)
            except NoAnswer:
                raise
            except SecondFactor as error:
                allowed, refusal = error.methods, error
            except (paramiko.SSHException, AuthenticationRefused) as error:
                if not isinstance(refusal, PasswordRefused):
                    refusal = error
            else:
                return
        raise refusal

    def _try_keys(self, transport: paramiko.Transport) -> None:
        """Offer one key after another. Raises paramiko's error for the last, or AuthenticationRefused without a key."""
        refusal: paramiko.SSHException | None = None
        with closing(self._keys.keys()) as keys:
            for key in keys:
                try:
                    further = _send_auth_request(transport, partial(transport.auth_publickey, self._login.user, key))
                except paramiko.AuthenticationException as error:
                    refusal = error
                else:
                    if not further:
                        return
                    refusal = SecondFactor(further)
                    if self._password is not None and "publickey" not in further:
                        break
                if not transport.is_active():
                    break
        if refusal is None and self._keys.unusable:
            raise self._keys.unusable[0]
        raise refusal or paramiko.SSHException("no key to offer")

    def _try_password(self, transport: paramiko.Transport, method: str) -> None:
        """Send the password, unless this host has refused it. Raises PasswordRefused, SecondFactor and NoAnswer."""
        assert self._password is not None
        user, password = self._login.user, self._password.reveal()
        if method == "password":
            send = partial(transport.auth_password, user, password, fallback=False)
        else:
            send = partial(transport.auth_interactive, user, _Answers(password))
        try:
            with passwords.attempt(account_of(self._login, transport), password, PasswordRefused, user=user):
                further = _send_password(transport, send)
        except passwords.RefusedBefore as error:
            raise PasswordRefused(str(error) or _NOT_SENT_AGAIN) from None
        if further:
            raise SecondFactor(further, "password")


class _Answers:
    """Answers the first question of PAM with the password. A further one asks for a code, or for a new password."""

    def __init__(self, password: str) -> None:
        self._password = password
        self._is_sent = False

    def __call__(self, _title: str, _instructions: str, prompts: list[tuple[str, bool]]) -> list[str]:
        """Return the password for PAM's first hidden prompt. Raises PasswordRefused for any other question."""
        if not prompts:  # a message
            return []
        is_echoed = prompts[0][1]
        if self._is_sent or len(prompts) > 1 or is_echoed:
            questions = ", ".join(repr(text.strip()) for text, _ in prompts)
            raise PasswordRefused(f"its sshd asks for more than the password: {questions}")
        self._is_sent = True
        return [self._password]


def _send_password(transport: paramiko.Transport, send: Callable[[], list[str]]) -> list[str]:
    """Call `send`, and return the methods still required. Raises PasswordRefused, unless the connection broke."""
    try:
        return _send_auth_request(transport, send)
    except paramiko.AuthenticationException as error:
        has_answered = transport.is_active() or bool(getattr(transport, "farewell", None))
        if has_answered and not isinstance(error, PasswordRefused):
            raise PasswordRefused("its sshd did not accept the password") from error
        raise


def _send_auth_request(transport: paramiko.Transport, request: Callable[[], list[str]]) -> list[str]:
    """Send a request, and return the methods that the server requires in addition. Raises NoAnswer at the time limit.

    paramiko raises the same error for a time-out as for a refusal.
    """
    began = time.monotonic()
    try:
        return request()
    except paramiko.AuthenticationException as error:
        if "timeout" in str(error):
            raise NoAnswer(f"no answer within {time.monotonic() - began:.0f} s") from error
        raise
