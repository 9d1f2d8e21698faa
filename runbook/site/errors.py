"""Convert pydantic's errors to problems of a parameter file."""

import difflib
import re
from collections.abc import Iterable, Mapping
from types import UnionType
from typing import Any, get_args, get_origin

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from runbook.site.schema import SiteParameters
from runbook.site.source import Location, ParameterFile
from runbook.site.values import SWITCH_HINT, shortened


def record_errors(
    error: ValidationError, file: ParameterFile, model: type[BaseModel] = SiteParameters, *, within: Location = ()
) -> None:
    """Record each of pydantic's errors as a problem of the file, unless the value is already refused.

    `model` describes the whole file. `within`: the location of the value, if it was validated alone.
    """
    details = [((*within, *_get_error_location(detail)), detail) for detail in error.errors(include_url=False)]
    for location, detail in [(location, detail) for location, detail in details if not file.is_refused(location)]:
        file.refuse_value(location, detail["input"], *_explain_error(detail, location, model))


def did_you_mean(word: str, known: Iterable[str]) -> str | None:
    """Return a hint with the most similar known word, if there is one."""
    matches = difflib.get_close_matches(word, list(known), n=1)
    return f"did you mean {matches[0]}?" if matches else None


def type_mismatch(expected: str, value: object) -> str:
    """Return the message for a value of the wrong type: `expected a number, got a string`."""
    return f"expected {expected}, got {_TYPES.get(type(value), 'another type')}"


_TYPES: Mapping[type, str] = {
    bool: "true or false",
    int: "a number",
    float: "a decimal number",
    str: "a string",
    list: "a list",
    dict: "a mapping",
    type(None): "nothing",
}
STRING_HINT = "put the value in quotes"
NUMBER_HINT = "write decimal digits, without quotes"
_EXPECTED: Mapping[str, tuple[str, str]] = {
    "string_type": ("a string", STRING_HINT),
    "path_type": ("a string", STRING_HINT),
    "int_type": ("a whole number", NUMBER_HINT),
    "float_type": ("a number", NUMBER_HINT),
    "bool_type": ("true or false", SWITCH_HINT),
    "tuple_type": ("a list", "write `- …` lines, or [a, b]"),
    "dict_type": ("a mapping", "write `key: value` lines, or {key: value}"),
    "model_type": ("a mapping", "write `key: value` lines, or {key: value}"),
}
"""The expected kind of value and the hint, by the type of pydantic's error."""


_CONFUSED = {"flags": "settings", "settings": "flags"}
"""Keys that mean the same in the sections of different daemons."""


def _get_error_location(detail: ErrorDetails) -> Location:
    return tuple(part for part in detail["loc"] if part != "[key]")


def _explain_error(detail: ErrorDetails, location: Location, model: type[BaseModel]) -> tuple[str, str]:
    """Return the message and hint for an error. They contain the value only if it cannot be a secret."""
    value, context = detail["input"], detail.get("ctx", {})
    match detail["type"]:
        case "refused":  # by runbook.site.values.refusal
            return context["message"], context["hint"]
        case "extra_forbidden":
            if location[-2:] == ("ssh", "password"):
                return "logins with a password are not supported", "install a public key on the hosts, and set ssh.key"
            known = _list_known_keys(location[:-1], model)
            meant = _CONFUSED.get(str(location[-1]), "")
            guess = did_you_mean(meant if meant in known else str(location[-1]), known)
            return "unknown parameter", guess or f"known here: {', '.join(known)}"
        case "missing":
            return "required parameter missing", f"add `{location[-1]}: …`"
        case "literal_error":
            choices = re.findall(r"'([^']*)'", context["expected"])
            listed = f"known: {', '.join(choices)}"
            # No guesses for gates: approving the wrong one is disruptive.
            guess = None if location[0] == "approvals" else did_you_mean(str(value), choices)
            return f"unknown value {shortened(repr(value))}", guess or listed
        case "greater_than" | "greater_than_equal" | "less_than_equal":
            return f"{shortened(value)} is out of range", detail["msg"].replace("Input should be", "write a number")
        case kind if kind in _EXPECTED:
            expected, hint = _EXPECTED[kind]
            return type_mismatch(expected, value), "write a value, or remove the key" if value is None else hint
    return detail["msg"], "see parameters/README.md"


def _list_known_keys(location: Location, model: type[BaseModel]) -> list[str]:
    kind: Any = model
    for part in location:
        item = {tuple: 0, list: 0, dict: 1}.get(get_origin(kind))
        kind = kind.model_fields[part].annotation if item is None else get_args(kind)[item]
        if get_origin(kind) is UnionType:  # `Section | None`
            kind = get_args(kind)[0]
    return list(kind.model_fields)
