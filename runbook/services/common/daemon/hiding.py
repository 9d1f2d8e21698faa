"""Secret values of flags and variables become hashes, so that they can be compared but never shown."""

import re
from collections.abc import Iterator, Mapping, Sequence

from runbook._util.hashing import sha256
from runbook.secrets import MASK, mask_arguments
from runbook.secrets.recognition import register_guessed
from runbook.secrets.words import is_secret_value, names_secret
from runbook.services.common.daemon.start_script import UNKNOWN


def hidden(name: str, value: str) -> str:
    """Return a value on one line, or its hash if it is a secret.

    A value that looks like a secret is also registered for masking: a diff may show it after the parameters drop it.
    """
    if UNKNOWN in value:
        return UNKNOWN
    if not value.startswith("secret:"):
        register_guessed(name, value)
    is_secret = names_secret(name) or is_secret_value(name, value)
    if is_secret and not re.fullmatch("secret:[0-9a-f]{64}", value):
        return f"secret:{sha256(value.encode())}"
    return value.replace("\n", " ")


def hidden_variables(variables: Mapping[str, str]) -> dict[str, str]:
    """Return a copy of `variables` with each secret value hashed."""
    return {name: hidden(name, value) for name, value in variables.items()}


def hidden_arguments(words: Sequence[str]) -> Iterator[str]:
    """Yield the words of a command with `hidden` values, whether a value follows `=` or is the next word."""
    option = ""
    for word in words:
        name, equals, value = word.partition("=")
        if word.startswith("-"):
            yield f"{name}={hidden(name, value)}" if equals else word
        else:
            yield hidden(option, word)
        option = word if word.startswith("-") and not equals else ""


def shown(value: str) -> str:
    """Return a result of `hidden` for display, with hashes and secrets masked."""
    return MASK if value.startswith("secret:") else mask_arguments(value)
