"""The operator's own settings, which apply to every site: how to sign records, and what to run when a record closes.

They are read from `$XDG_CONFIG_HOME/runbook/settings.yml` (without that variable, `~/.config/runbook/settings.yml`), or
from the file that RUNBOOK_SETTINGS names:

    signing:
      key: ~/.ssh/id_ed25519         # or: agent, agent:SHA256:…
      tsa: http://tsa.example.org    # optional: a timestamp authority (RFC 3161)
    notify: /usr/local/bin/announce  # optional: a command
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

from pydantic import ValidationError

from runbook._util.paths import NotLocal, local_path
from runbook.errors import COMMAND_LINE, ParameterError
from runbook.site.errors import record_errors
from runbook.site.schema import Parameters
from runbook.site.source import read_text
from runbook.site.values import Notification
from runbook.site.yaml_source import parse

FILE = "RUNBOOK_SETTINGS"
"""Environment variable that names another file of settings."""
KEY = "RUNBOOK_SIGN"
"""Environment variable with the key that signs records, instead of `signing.key`; empty: do not sign."""

_given: ContextVar[tuple[tuple[str, str], ...]] = ContextVar("given", default=())


class SigningSettings(Parameters):
    """The key that signs records (see `runbook.signing.keys.load`), and the URL of a timestamp authority."""

    key: str | None = None
    tsa: str | None = None


class OperatorSettings(Parameters):
    """All settings. `notify` is a command that is run when a record closes."""

    signing: SigningSettings = SigningSettings()
    notify: Notification | None = None


def directory() -> Path:
    """Return the directory of the operator's settings. A relative XDG_CONFIG_HOME is ignored, as XDG specifies."""
    home = os.environ.get("XDG_CONFIG_HOME", "")
    return (Path(home) if home.startswith("/") else Path.home() / ".config") / "runbook"


def path() -> Path:
    """Return the path of the file, which need not exist."""
    return Path(os.path.expanduser(os.environ.get(FILE, "")) or directory() / "settings.yml")


def load() -> OperatorSettings:
    """Return the settings; the defaults if there is no file.

    Raises ParameterError with every problem of the file, each with its line.
    """
    place = path()
    if not os.path.lexists(place) and not os.environ.get(FILE):
        return OperatorSettings()
    file = parse(read_text(place), place, may_be_empty=True)
    try:
        settings = OperatorSettings.model_validate(file.data)
    except ValidationError as error:
        record_errors(error, file, OperatorSettings)
    if file.problems:
        raise ParameterError(file.problems)
    return settings


@contextmanager
def given(variable: str, value: str | None) -> Iterator[None]:
    """Let an option of the command take the place of an environment variable in the `with` block. None: not given."""
    token = _given.set(_given.get() + (() if value is None else ((variable, value),)))
    try:
        yield
    finally:
        _given.reset(token)


def environment() -> dict[str, str]:
    """Return a copy of the environment, with the variables that options override through `given`."""
    return {**os.environ, **dict(_given.get())}


@contextmanager
def override(variable: str, value: str | None) -> Iterator[None]:
    """Set an environment variable in the `with` block, also for processes that it starts. None: leave it as it is."""
    before = os.environ.get(variable)
    try:
        if value is not None:
            os.environ[variable] = value
        yield
    finally:
        if before is None:
            os.environ.pop(variable, None)
        else:
            os.environ[variable] = before


def signing() -> SigningSettings:
    """Return the signing settings. The environment variable RUNBOOK_SIGN overrides the key.

    Raises ParameterError, also for a key that is not on this machine.
    """
    settings = load().signing
    if (key := environment().get(KEY)) is not None:
        _check_key(key, COMMAND_LINE, KEY)
        return settings.model_copy(update={"key": key or None})
    _check_key(settings.key, path(), "signing.key")
    return settings


def _check_key(key: str | None, place: Path, field: str) -> None:
    """Raise ParameterError for `field` if the key's path is not a local one, such as a URL. `agent:` keys pass."""
    if not key or key.startswith("agent:"):
        return
    try:
        local_path(key, is_input=True)
    except NotLocal as error:
        raise ParameterError.of(place, field, error.message, error.hint) from None
