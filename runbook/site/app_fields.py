"""Validate and convert the fields of a Marathon app, in the same way for `apps:`, app files and the export.

A definition keeps the form of Marathon's API. What has only one reading is converted: `no` for a boolean, `2G` for
memory, a number for a text, and `"2"` for a number. A field that is not listed here is kept as it is: which fields
exist depends on the version of Marathon, and `runbook.services.marathon.definitions.dropped_fields` reports those
that it would ignore.

Sources: AppDefinition.json of Marathon 1.1, and app.raml of 1.5 and later.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path
from typing import Any

from pydantic import JsonValue

from runbook import secrets
from runbook.errors import SecretError
from runbook.secrets import SecretReference
from runbook.secrets.words import is_certain_secret
from runbook.site import characters, secret_files
from runbook.site.errors import NUMBER_HINT, did_you_mean, type_mismatch
from runbook.site.schema import AppDefinition
from runbook.site.source import Location, ParameterFile
from runbook.site.values import LEAST, MEMORY_HINT, SWITCH_HINT, as_megabytes, as_switch, shortened

STATE = frozenset(
    {"version", "versionInfo", "deployments", "lastTaskFailure", "readinessCheckResults", "taskStats", "tasksStats"}
    | {"tasks", "tasksStaged", "tasksRunning", "tasksHealthy", "tasksUnhealthy"}
)
"""Fields that Marathon sets: they describe the state of an app and are not part of its definition."""


class _Kind(Enum):
    """The type of a single value. A shape is a kind, a tuple of choices, `[shape]`, or `{field: shape}`."""

    TEXT = auto()
    CONTENT = auto()  # a text, or a reference to a secret that stands for the whole text
    SWITCH = auto()
    AMOUNT = auto()
    MEGABYTES = auto()
    COUNT = auto()
    PORT = auto()
    SHARE = auto()
    ANY = auto()


_TEXT, _CONTENT, _SWITCH, _ANY = _Kind.TEXT, _Kind.CONTENT, _Kind.SWITCH, _Kind.ANY
_AMOUNT, _MEGABYTES, _COUNT, _PORT, _SHARE = _Kind.AMOUNT, _Kind.MEGABYTES, _Kind.COUNT, _Kind.PORT, _Kind.SHARE
_EVERY = "*"
"""In a shape, stands for each key of a mapping."""
_LABELS = {_EVERY: _CONTENT}
_PORT_MAPPING = {
    **dict.fromkeys(("containerPort", "hostPort", "servicePort"), _PORT),
    "protocol": _TEXT,
    "name": _TEXT,
    "labels": _LABELS,
    "networkNames": _ANY,
}
_SCHEDULE = dict.fromkeys(("gracePeriodSeconds", "intervalSeconds", "timeoutSeconds", "delaySeconds"), _COUNT)
_APP: Mapping[str, Any] = {
    **dict.fromkeys(("user", "executor", "role"), _TEXT),
    **dict.fromkeys(("cpus", "backoffFactor", "backoffSeconds", "maxLaunchDelaySeconds"), _AMOUNT),
    **dict.fromkeys(("mem", "disk"), _MEGABYTES),
    **dict.fromkeys(("instances", "gpus", "taskKillGracePeriodSeconds"), _COUNT),
    **dict.fromkeys(("requirePorts", "tty"), _SWITCH),
    **{name: [_TEXT] for name in ("acceptedResourceRoles", "dependencies")},
    **{name: [_CONTENT] for name in ("args", "uris", "storeUrls")},
    **dict.fromkeys(("env", "secrets", "check", "executorResources", "resourceLimits", "unreachableStrategy"), _ANY),
    "cmd": _CONTENT,
    "labels": _LABELS,
    secret_files.FIELD: {_EVERY: _ANY},
    "constraints": [[_TEXT]],
    "ports": [_PORT],
    "portDefinitions": [{"port": _PORT, "protocol": _TEXT, "name": _TEXT, "labels": _LABELS}],
    "fetch": [{"uri": _CONTENT, "destPath": _TEXT, **dict.fromkeys(("extract", "executable", "cache"), _SWITCH)}],
    "networks": [{"mode": ("host", "container", "container/bridge"), "name": _TEXT, "labels": _LABELS}],
    "ipAddress": {"networkName": _TEXT, "groups": [_TEXT], "labels": _LABELS, "discovery": _ANY},
    "upgradeStrategy": {"minimumHealthCapacity": _SHARE, "maximumOverCapacity": _SHARE},
    "residency": {"relaunchEscalationTimeoutSeconds": _COUNT, "taskLostBehavior": _TEXT},
    "killSelection": _TEXT,
    "container": {
        **dict.fromkeys(("appc", "linuxInfo"), _ANY),
        "type": ("DOCKER", "MESOS"),
        "portMappings": [_PORT_MAPPING],
        "docker": {
            "image": _TEXT,
            "network": ("HOST", "BRIDGE", "USER", "NONE"),
            "portMappings": [_PORT_MAPPING],
            "privileged": _SWITCH,
            "forcePullImage": _SWITCH,
            "parameters": [{"key": _TEXT, "value": _CONTENT}],
            "credential": {"principal": _TEXT, "secret": _CONTENT},
            "pullConfig": _ANY,
        },
        "volumes": [
            {
                "containerPath": _TEXT,
                "hostPath": _TEXT,
                "mode": ("RO", "RW"),
                "persistent": {
                    "size": _MEGABYTES,
                    "maxSize": _MEGABYTES,
                    **dict.fromkeys(("type", "profileName", "constraints"), _ANY),
                },
                "external": {"name": _TEXT, "provider": _TEXT, "size": _COUNT, "options": _ANY, "shared": _ANY},
                "secret": _ANY,
            }
        ],
    },
    "healthChecks": [
        {
            **_SCHEDULE,
            "protocol": ("HTTP", "HTTPS", "TCP", "COMMAND", "MESOS_HTTP", "MESOS_HTTPS", "MESOS_TCP"),
            "path": _CONTENT,
            "port": _PORT,
            "portIndex": _COUNT,
            "maxConsecutiveFailures": _COUNT,
            "ignoreHttp1xx": _SWITCH,
            "ipProtocol": _ANY,
            "command": _ANY,
        }
    ],
    "readinessChecks": [
        {
            **_SCHEDULE,
            **dict.fromkeys(("name", "protocol", "portName"), _TEXT),
            "path": _CONTENT,
            "httpStatusCodesForReady": [_COUNT],
            "preserveLastResponse": _SWITCH,
        }
    ],
}
_OWN_SHAPE: Mapping[type, Any] = {dict: {}, list: [_ANY], str: _TEXT}
"""The shape of a value that is not listed, by its type."""
_LARGEST = {_PORT: 65535, _SHARE: 1, _COUNT: 2**31 - 1}
_QUOTED_NUMBER = re.compile(r"-?(0|[1-9][0-9]{0,17})(\.[0-9]{1,18})?")
"""A text with only one reading as a number. `010` may be octal, and `1,5` a list."""
_IN_TEXTS = "\n\t\r\u200d\ufe0f"
"""The invisible characters that the texts of an app may have: scripts have lines, and emoji have joiners."""


def checked(app: Mapping[str, Any], file: ParameterFile, location: Location) -> AppDefinition:
    """Return the definition of the app at a location of a file, and record its problems in `file`.

    The result has no `id`, no state and no null fields, and each `file:PATH` of a secret is absolute.
    """
    fields = {name: value for name, value in app.items() if name != "id" and name not in STATE}
    for place, message, hint in environment_violations(fields, location):
        if not file.is_refused(place):
            at_fault = fields.get("env") if place == (*location, "env") else None
            file.refuse_value(place, at_fault, message, hint)
    definition: AppDefinition = _Checker(file, secrets.names_of_secrets(app)).value(fields, _APP, location) or {}
    for place, message, hint in secret_files.find_violations(definition, location):
        if not any(refused[: len(place)] == place for refused in file.refused):
            file.refuse(place, message, hint)
    return definition


def converted(value: Any, file: ParameterFile, place: Location, shape: Any = _APP) -> Any:
    """Return an app with the conversions of `checked`. Whatever that would refuse or drop stays as it is."""
    if isinstance(shape, dict) and isinstance(value, dict):
        shapes = {name: shape.get(name) or shape.get(_EVERY) for name in value}
        return {name: converted(inner, file, (*place, name), shapes[name]) for name, inner in value.items()}
    if isinstance(shape, list) and isinstance(value, list):
        return [converted(inner, file, (*place, position), shape[0]) for position, inner in enumerate(value)]
    if shape in (_TEXT, _CONTENT) and isinstance(value, int | float):
        return file.written.get(place, value)
    if shape is _SWITCH:
        return as_switch(value)
    if shape in (_AMOUNT, _MEGABYTES, _COUNT, _PORT, _SHARE):
        return _as_number(value, shape)
    return value


def unknown_fields(value: Any, place: Location, shape: Any = _APP) -> Iterator[tuple[Location, str | None]]:
    """Yield the place of each field of an app that no release of Marathon has, and a hint if one is similar."""
    if isinstance(shape, list) and isinstance(value, list):
        for position, inner in enumerate(value):
            yield from unknown_fields(inner, (*place, position), shape[0])
    elif isinstance(shape, dict) and isinstance(value, dict) and _EVERY not in shape:
        for name, inner in value.items():
            if name in shape:
                yield from unknown_fields(inner, (*place, name), shape[name])
            else:
                yield (*place, name), did_you_mean(name, sorted(shape))


def _as_number(value: Any, kind: _Kind) -> Any:
    """Return a quoted number, or for megabytes a size such as `2G`, as a number; any other value unchanged."""
    number = as_megabytes(value) if kind is _MEGABYTES else value
    if isinstance(number, str) and _QUOTED_NUMBER.fullmatch(number):
        return float(number) if "." in number else int(number)
    return number


@dataclass(frozen=True)
class _Checker:
    """Converts the values of one app. `names`: the secrets of Marathon that the app defines."""

    file: ParameterFile
    names: frozenset[str]

    def value(self, value: Any, shape: Any, place: Location) -> Any:
        """Return `value` converted to `shape`. If it does not fit, record a problem in `file` and return None."""
        if self.file.is_refused(place):
            return None
        if shape in (_CONTENT, _ANY) and secrets.is_reference(value) and isinstance(value["secret"], str):
            return self._convert_reference(value, place)
        if shape is _ANY:
            shape = _OWN_SHAPE.get(type(value))
        match shape:
            case None:
                return value
            case dict():
                return self._convert_mapping(value, shape, place)
            case [item] if isinstance(shape, list):
                if isinstance(value, list):
                    return [self.value(inner, item, (*place, position)) for position, inner in enumerate(value)]
                return self._refuse_type(place, value, "a list", "write `- …` lines, or [a, b]")
            case tuple():
                return self._convert_choice(value, shape, place)
            case _Kind.TEXT | _Kind.CONTENT:
                return self._convert_text(value, place)
            case _Kind.SWITCH:
                switch = as_switch(value)
                if isinstance(switch, bool):
                    return switch
                return self._refuse_type(place, value, "true or false", SWITCH_HINT)
        return self._convert_number(value, shape, place)

    def _convert_mapping(self, value: Any, shape: Mapping[str, Any], place: Location) -> Any:
        """Return a mapping with its values converted and null fields dropped; or record a problem and return None."""
        if not isinstance(value, dict):
            return self._refuse_type(place, value, "a mapping", "write `key: value` lines, or {key: value}")
        if secrets.is_reference(value, self.names) and isinstance(value["secret"], str):
            message = "a mapping whose only key is `secret` is read as a reference, which is not allowed here"
            return self.file.refuse(place, message, "write KEY: {secret: REFERENCE}, or add another key")
        return {
            name: self.value(inner, shape.get(name) or shape.get(_EVERY, _ANY), (*place, name))
            for name, inner in value.items()
            if inner is not None or _EVERY in shape
        }

    def _convert_reference(self, value: Mapping[str, Any], place: Location) -> Any:
        """Return a reference to a secret with its path made absolute; or record a problem and return None."""
        if not secrets.is_reference(value, self.names) or self.file.is_refused((*place, "secret")):
            return dict(value)
        try:
            return {"secret": SecretReference(value["secret"]).within(self.file.directory)}
        except SecretError as error:
            return self.file.refuse((*place, "secret"), error.message, error.hint or "")

    def _convert_text(self, value: Any, place: Location) -> Any:
        """Return a string, or a number or boolean as the file spells it; or record a problem and return None."""
        text = value if isinstance(value, str) else self.file.written.get(place)
        if text is None:
            return self._refuse_type(place, value, "a string", "put the value in quotes")
        if character := characters.hidden(text, allowed=_IN_TEXTS):
            return self.file.refuse(place, characters.describe_hidden(character), "remove the character")
        return text

    def _convert_choice(self, value: Any, choices: tuple[str, ...], place: Location) -> Any:
        """Return the choice that equals `value` in any case; or record a problem and return None."""
        if not isinstance(value, str):
            return self._refuse_type(place, value, "a string", f"known: {', '.join(choices)}")
        if choice := next((choice for choice in choices if choice.lower() == value.lower()), None):
            return choice
        hint = did_you_mean(value, choices) or f"known: {', '.join(choices)}"
        return self.file.refuse_value(place, value, f"unknown value {shortened(repr(value))}", hint)

    def _convert_number(self, value: Any, kind: _Kind, place: Location) -> Any:
        """Return a value as a number of this kind; or record a problem with its type or range, and return None."""
        number = _as_number(value, kind)
        if isinstance(number, bool) or not isinstance(number, int | float):
            return self._refuse_type(place, value, "a number", MEMORY_HINT if kind is _MEGABYTES else NUMBER_HINT)
        if kind in (_COUNT, _PORT) and number != int(number):
            return self._refuse_type(place, value, "a whole number", NUMBER_HINT)
        if kind in _LARGEST and not 0 <= number <= _LARGEST[kind]:
            return self.file.refuse(place, f"{number} is out of range", f"write a number from 0 to {_LARGEST[kind]}")
        if kind not in _LARGEST and number != 0 and number < LEAST:
            return self.file.refuse(place, f"{number} is out of range", f"write 0, or at least {LEAST}")
        return int(number) if kind in (_COUNT, _PORT) else number

    def _refuse_type(self, place: Location, value: Any, expected: str, hint: str) -> Any:
        return self.file.refuse_value(place, value, type_mismatch(expected, value), hint)


# environments


def environment_violations(app: Mapping[str, Any], location: Location) -> Iterator[tuple[Location, str, str]]:
    """Yield place, message and hint for each problem of `env` and `secrets` in the app at a location."""
    defined = {} if app.get("secrets") is None else app["secrets"]
    if not isinstance(defined, dict):
        message = type_mismatch("a mapping", defined)
        yield (*location, "secrets"), message, "write `NAME: {source: …}` lines"
    names = secrets.names_of_secrets(app)
    for name in sorted(names):
        if _find_reference_error(name) is None:
            message = "the name of a Marathon secret must not look like a reference"
            hint = "choose a name that does not begin with env:, file: or keyring:"
            yield (*location, "secrets", name), message, hint
    environment = {} if app.get("env") is None else app["env"]
    if not isinstance(environment, dict):
        message = type_mismatch("a mapping", environment)
        yield (*location, "env"), message, "write `NAME: value` lines"
        return
    for variable, value in environment.items():
        place = (*location, "env", variable)
        if secrets.is_reference(value, names):
            if error := _find_reference_error(value["secret"]):
                message, hint = error.message, error.hint or ""
                if defined:
                    message = "is neither a reference to a secret nor a name that the app's `secrets` defines"
                    hint = f"define the name under `secrets`, or: {hint}"
                yield (*place, "secret"), message, hint
        elif secrets.is_reference(value):
            continue  # a secret of Marathon
        elif not isinstance(value, str):
            hint = 'write "text" or {secret: "env:NAME"}'
            yield place, type_mismatch("a string or a reference to a secret", value), hint
        elif is_certain_secret(variable, value):
            hint = (
                'write {secret: "env:NAME"} (or file:PATH, keyring:SERVICE/USER), and change the secret: it has been '
                "readable in this file"
            )
            yield place, "must be a reference to a secret, not the secret itself", hint


def _find_reference_error(text: JsonValue) -> SecretError | None:
    """Return the error if `text` is not a valid reference to a secret; otherwise None. Nothing is resolved."""
    try:
        SecretReference(str(text)).within(Path("/"))
    except SecretError as error:
        return error
    return None
