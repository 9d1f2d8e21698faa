"""Collect the secret values of definitions, and find the same values in other fields and other apps."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from runbook.export.decisions import AppDecisions
from runbook.export.ledger import dotted
from runbook.secrets.masking import Span
from runbook.secrets.programs import URL_PASSWORD
from runbook.secrets.words import is_distinctive, is_secret_pair
from runbook.site.source import Location

_SHORTEST = 6
_TOKEN = re.compile(r"""[^\s'"=:@;,&]{8,}""")
_SHELL_WORD = re.compile(r"""[^\s'"]{8,}""")
_EVERYDAY = re.compile(
    r"password|secret|default|example|production|development|staging|testing|public|private|master|server|docker"
    r"|database|postgres|postgresql|mariadb|mongodb|rabbitmq|elastic|oracle",
    re.IGNORECASE,
)


def shared(id: str, data: Any, decided: AppDecisions) -> dict[str, str]:
    """Return the secrets of a definition that are searched for in all apps, each with the field that has it."""
    return {
        value: f"{field} of {id}"
        for value, field in _collect_secret_values(data, decided).items()
        if is_distinctive(value)
    }


class KnownSecrets:
    """Finds known values in the texts of one definition. `others`: what `shared` returned for all apps.

    A distinctive value is found anywhere in its own app, and as a word in others. A password that is an ordinary word
    is found only in its own app, as a word, and only if the app has no other use for that word.
    """

    def __init__(self, data: Any, decided: AppDecisions, others: Mapping[str, str]) -> None:
        """Collect the definition's own secret values, except short ones and ordinary words that it also uses."""
        named = _collect_secret_values(data, decided)
        self._others = others
        self._own = {
            value: field
            for value, field in named.items()
            if len(value) >= _SHORTEST and (is_distinctive(value) or not _has_other_use(value, data))
        }

    def find(self, text: str) -> dict[Span, str]:
        """Return where a text has known values, each with the field from which it is known."""
        words = [*_TOKEN.finditer(text), *_SHELL_WORD.finditer(text)] if self._others else []
        found = {word.span(): self._others[word[0]] for word in words if word[0] in self._others}
        for value, field in self._own.items():
            if value in text:
                pattern = re.escape(value) if is_distinctive(value) else rf"(?<![\w./-]){re.escape(value)}(?![\w./-])"
                found |= {match.span(): field for match in re.finditer(pattern, text)}
        return found


def _collect_secret_values(data: Any, decided: AppDecisions) -> dict[str, str]:
    """Return the values of variables and labels that are secrets, and the passwords in their URLs, with the fields."""
    field_by_value = {}
    for field, name, value in _list_variables_and_labels(data):
        if field in decided.secret or (field not in decided.plain and is_secret_pair(name, value)):
            field_by_value[value] = field
        elif field not in decided.plain:
            for password in URL_PASSWORD.findall(value):
                field_by_value.setdefault(password, f"the password in {field}")
    return field_by_value


def _has_other_use(word: str, data: Any) -> bool:
    """Return whether a word is common, is in the id, an image or a variable's name, or is a plain variable's value."""
    for _, name, value in _list_variables_and_labels(data):
        if word.lower() in name.lower() or (word == value and not is_secret_pair(name, value)):
            return True
    names = [str(part.get(key, "")) for _, part in _list_nested_objects(data) for key in ("id", "image")]
    return bool(_EVERYDAY.fullmatch(word)) or any(word in name for name in names)


def _list_variables_and_labels(data: Any) -> Iterator[tuple[str, str, str]]:
    for place, part in _list_nested_objects(data):
        for key in ("env", "environment", "labels"):
            group = part[key] if isinstance(part.get(key), dict) else {}
            for name in sorted(group):
                if isinstance(group[name], str):
                    yield dotted((*place, key, name)), name, group[name]
        if part.get("key") in ("env", "e"):  # a parameter of Docker
            name, _, value = str(part.get("value")).partition("=")
            yield dotted(place), name, value


def _list_nested_objects(data: Any, place: Location = ()) -> Iterator[tuple[Location, dict[str, Any]]]:
    """Yield the objects of a definition that can have variables or labels."""
    if isinstance(data, list):
        for index, item in enumerate(data):
            yield from _list_nested_objects(item, (*place, index))
    elif isinstance(data, dict):
        yield place, data
        for key in ("spec", "containers", "container", "docker", "parameters"):
            yield from _list_nested_objects(data.get(key), (*place, key))
