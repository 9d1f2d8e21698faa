"""Find the secrets that an app's definition passes to its tasks, which may print them."""

from collections.abc import Iterator, Mapping
from typing import Any

from runbook.secrets.logs import find_literals, list_secrets
from runbook.secrets.recognition import holds_secret
from runbook.secrets.redaction import SHORTEST

_OF_VARIABLES = ("env", "e")
"""The options of `docker run` that set a variable."""
_OF_MARATHON = ("tasks", "lastTaskFailure")


def list_task_secrets(app: Mapping[str, Any]) -> set[str]:
    """Return the secrets in an app's variables, Docker's parameters, labels, command, arguments and URLs.

    >>> docker = {"parameters": [{"key": "env", "value": "API_KEY=tiger"}]}
    >>> sorted(list_task_secrets({"cmd": "serve --password heron", "container": {"docker": docker}}))
    ['heron', 'tiger']
    """
    secrets = list_secrets(app.get("env") or {})
    labels = list((app.get("labels") or {}).items())
    for key, value in _list_parameters(app):
        name, _, rest = value.partition("=")
        if key in _OF_VARIABLES:
            secrets |= list_secrets({name: rest})
        else:
            labels.append((name, rest))
    for name, value in labels:
        if holds_secret(name, value):
            secrets |= list_secrets({name: value})
    parts = _find_in_data({field: value for field, value in app.items() if field not in ("env", *_OF_MARATHON)})
    return secrets | {part for part in parts if len(part) >= SHORTEST and part.isprintable()}


def reads_host_variables(app: Mapping[str, Any]) -> bool:
    """Return whether Docker takes variables of an app's tasks from a file, which Marathon does not know."""
    return any(key == "env-file" for key, _ in _list_parameters(app))


def _list_parameters(app: Mapping[str, Any]) -> list[tuple[str, str]]:
    docker = (app.get("container") or {}).get("docker") or {}
    return [(str(item.get("key")), str(item.get("value"))) for item in docker.get("parameters") or ()]


def _find_in_data(data: object, earlier: list[str] | None = None) -> Iterator[str]:
    """Yield the secrets in all texts of JSON-like data. `earlier` has the arguments before a text in a list."""
    if isinstance(data, str):
        yield from find_literals(data, earlier)
    elif isinstance(data, Mapping):
        for value in data.values():
            yield from _find_in_data(value)
    elif isinstance(data, list):
        for position, item in enumerate(data):
            yield from _find_in_data(item, [word for word in data[:position] if isinstance(word, str)])
