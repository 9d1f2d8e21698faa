"""Mask the log of a task or a container with the secrets in its own environment, which no parameter file need name."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from runbook.secrets import literals
from runbook.secrets.masking import mask
from runbook.secrets.recognition import holds_secret, telling_parts
from runbook.secrets.redaction import SHORTEST, Redactor
from runbook.secrets.words import has_code, is_secret_value

_IDENTIFIES = re.compile(r"(?:MESOS|MARATHON|LIBPROCESS)_\w+|HOST|HOSTNAME")
"""The variables in which Mesos, Marathon and Docker pass ids, which look like keys."""
_CODE = re.compile(r"(?!/|\w+://)\S+")
"""One word that is neither a path nor a URL."""


def list_secrets(environment: Mapping[str, object]) -> set[str]:
    """Return the secrets among the values of an environment: by name, by syntax, or because they look like a key.

    >>> sorted(list_secrets({"API_KEY": "tiger", "DB": "mysql://me:heron@db/x", "X": "q8Zr3LmXw7", "MODE": "live"}))
    ['heron', 'me:heron', 'q8Zr3LmXw7', 'tiger']
    """
    values = (
        part
        for name, value in environment.items()
        if isinstance(value, str)  # later versions of Marathon also take a reference to a secret
        for part in _find_secret_parts(name, value)
    )
    lines = (line.strip() for value in values for line in value.splitlines())
    return {line for line in lines if len(line) >= SHORTEST and line.isprintable()}


def _find_secret_parts(name: str, value: str) -> Iterator[str]:
    if is_secret_value(name, value):
        yield value
    elif holds_secret(name, value):
        if value.startswith(("{", "[")):
            yield from telling_parts(name, value)
        yield from find_literals(value)
    elif _CODE.fullmatch(value) and has_code(value) and not _IDENTIFIES.fullmatch(name):
        yield value


def find_literals(text: str, earlier: Sequence[str] | None = None) -> Iterator[str]:
    """Yield the secrets in a text, as a log may repeat them. `earlier`: see `literals.spans`."""
    for start, end in literals.spans(text, (), earlier):
        yield from (text[start:end], text[start:end].partition(":")[2])  # a URL has `user:password`


def mask_log(text: str, secrets: Iterable[str]) -> str:
    """Return a log as `mask` does, and without these values of `list_secrets`, in any common encoding."""
    redactor = Redactor()
    for secret in secrets:
        redactor.register(secret)
    return mask(redactor.redact_cut(text))
