"""Secrets: references instead of values in parameter files, and a redactor for every output.

A parameter file holds a `SecretReference`. `resolve()` fetches the value when it is needed, wraps it in a `Secret` and
registers it with the redactor. From then on `redact` and `redact_data` mask the value, in all common encodings, in
everything that this process prints or writes. Each process (a rollout, the kernels of its notebooks) has a redactor of
its own, which masks a secret only after the process has resolved the reference itself.
"""

from __future__ import annotations

import base64
import hmac
import html
import json
import os
import re
import shlex
import stat
import threading
from collections.abc import Callable, Container, Iterable, Mapping
from pathlib import Path
from typing import Any, ClassVar, NoReturn, TypeGuard
from urllib.parse import quote, quote_plus

from pydantic import GetCoreSchemaHandler, ValidationInfo
from pydantic_core import CoreSchema, PydanticCustomError, core_schema

from runbook.errors import SecretError
from runbook.paths import open_regular

MASK = "***"
"""The text that replaces a secret."""

SHORTEST = 4
"""Minimum length of a secret in characters: masking a shorter one would mask half of every output, and so reveal it.

It is longer than `MASK`: a mask never contains a secret, so masking always terminates.
"""

LONGEST = 65536
"""Maximum size of a file with a secret, in bytes: a longer secret fits into no variable or header."""


class Secret:
    """A value that only `reveal()` returns. It is masked when formatted, and cannot be serialised (pickle, JSON)."""

    __slots__ = ("_value",)

    def __init__(self, value: str) -> None:
        self._value = value

    def reveal(self) -> str:
        """Return the value, for the one call that needs it."""
        return self._value

    def __str__(self) -> str:
        return MASK

    def __repr__(self) -> str:
        return f"Secret({MASK})"

    def __format__(self, format_spec: str) -> str:
        return format(MASK, format_spec)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Secret):
            return NotImplemented
        return hmac.compare_digest(self._value.encode(), other._value.encode())

    def __hash__(self) -> int:
        return hash((Secret, self._value))

    def __copy__(self) -> Secret:
        return self

    def __deepcopy__(self, memo: object) -> Secret:
        return self

    def __reduce__(self) -> NoReturn:
        raise TypeError("a Secret cannot be pickled: pass its SecretReference and resolve it in the other process")


class SecretReference(str):
    """The place where a secret is stored: `env:NAME`, `file:PATH` or `keyring:SERVICE/USER`.

    The reference itself may be shown, logged and recorded. Any other text raises SecretError; the message does not
    repeat the text, which may be the secret itself. In a parameter file, PATH is relative to that file.
    """

    _FORMS: ClassVar[Mapping[str, str]] = {
        "env": r"[A-Za-z_][A-Za-z0-9_]*",
        "file": r"[^\x00-\x1f\x7f]+",
        "keyring": r"[^\x00-\x1f\x7f]+/[^/\x00-\x1f\x7f]+",
    }

    __slots__ = ()

    def __new__(cls, text: str) -> SecretReference:
        kind, _, target = text.partition(":")
        if kind not in cls._FORMS or not re.fullmatch(cls._FORMS[kind], target):
            raise SecretError(
                "must be a reference to a secret, not the secret itself",
                "store the secret in the environment, a file with mode 600 or the keyring, and write env:NAME, "
                "file:PATH or keyring:SERVICE/USER here; if this file contained the secret, change the secret",
            )
        return super().__new__(cls, text)

    @property
    def kind(self) -> str:
        """`env`, `file` or `keyring`."""
        return self.partition(":")[0]

    @property
    def target(self) -> str:
        """The part after the kind: the variable, the path, or `SERVICE/USER`."""
        return self.partition(":")[2]

    def within(self, directory: Path) -> SecretReference:
        """Return the reference with the PATH of a `file:` made absolute, relative to `directory`.

        Raises SecretError if PATH begins with the home of an unknown user (`~name`).
        """
        if self.kind != "file":
            return self
        return SecretReference(f"file:{os.path.abspath(directory / _expanded(self.target))}")

    def resolve(self) -> Secret:
        """Fetch the secret, and mask it in every output of this process from now on.

        The newline at the end of a file is not part of the secret. Raises SecretError if the secret is missing, if
        other users can access its file, if there is no keyring, or if the value cannot be masked.
        """
        fetch: Callable[[str], str] = {"env": _environment, "file": _file, "keyring": _keyring}[self.kind]
        try:
            value = fetch(self.target)
            register(value)
        except SecretError as error:
            raise SecretError(f"{self}: {error.message}", error.hint) from error.__cause__
        return Secret(value)

    @classmethod
    def __get_pydantic_core_schema__(cls, source: object, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.with_info_plain_validator_function(
            cls._validate, serialization=core_schema.to_string_ser_schema()
        )

    @classmethod
    def _validate(cls, value: object, info: ValidationInfo) -> SecretReference:
        directory = getattr(info.context, "directory", None)
        try:
            reference = cls(value if isinstance(value, str) else "")
            return reference if directory is None else reference.within(directory)
        except SecretError as error:
            reason = {"message": error.message, "hint": error.hint}
            raise PydanticCustomError("refused", "{message}", reason) from None


def _environment(name: str) -> str:
    try:
        return os.environ[name]
    except KeyError:
        raise SecretError(
            "the environment variable is not set",
            f"set it without leaving it in the shell's history: read -rs {name}; export {name}",
        ) from None


def _expanded(name: str) -> Path:
    try:
        return Path(name).expanduser()
    except RuntimeError:
        raise SecretError("the path begins with the home of an unknown user", "write an absolute path") from None


def _file(name: str) -> str:
    path = _expanded(name)
    hint = "write the secret to the file in one line, with mode 600"
    try:
        with open_regular(path) as file:
            mode = os.fstat(file.fileno()).st_mode
            if mode & (stat.S_IRWXG | stat.S_IRWXO):
                raise SecretError(
                    f"users other than its owner have access to the file (mode {stat.S_IMODE(mode):o})",
                    f"chmod 600 {shlex.quote(str(path))}; change the secret if they may have read it",
                )
            content = file.read(LONGEST + 1)
        if len(content) > LONGEST:
            raise SecretError(f"the file is longer than {LONGEST} bytes", hint)
        return content.decode().removesuffix("\n").removesuffix("\r")
    except OSError as error:
        raise SecretError(f"the file cannot be read: {error.strerror}", hint) from error
    except UnicodeDecodeError:
        raise SecretError("the file is not UTF-8 text", hint) from None


def _keyring(name: str) -> str:
    service, _, user = name.rpartition("/")
    try:
        import keyring
        import keyring.errors
    except ImportError as error:
        raise SecretError("the package `keyring` is not installed", "pip install 'runbook[keyring]'") from error
    try:
        value: str | None = keyring.get_password(service, user)
    except keyring.errors.KeyringError as error:
        raise SecretError(
            f"the keyring cannot be used: {error}", "unlock it, or store the secret in a file or the environment"
        ) from error
    if value is None:
        raise SecretError("the keyring has no such secret", f"keyring set {shlex.quote(service)} {shlex.quote(user)}")
    return value


def _forms(value: str) -> set[str]:
    """Return the secret and its encodings, as hosts, shells and APIs print them."""
    data = value.encode()
    plain = {
        value,
        quote(value, safe=""),
        quote(value),
        quote_plus(value),
        quote_plus(value, safe="/"),
        html.escape(value),
        html.escape(value).replace("&#x27;", "&#39;").replace("&quot;", "&#34;"),  # as markupsafe and jinja2 do
        html.escape(value, quote=False),
        value.replace("'", "'\"'\"'"),  # within single quotes of a shell, by shlex and dash
        value.replace("'", "'\\''"),  # the same by bash
        re.sub(r'(["$`\\])', r"\\\1", value),  # within double quotes of a shell
        re.sub(r"([^\w@%+=:,./-])", r"\\\1", value, flags=re.ASCII),  # as printf %q
        repr(value)[1:-1],
    }
    plain |= {re.sub(r"%[0-9A-F]{2}", lambda match: match[0].lower(), form) for form in plain}
    for altchars in (b"+/", b"-_"):
        for before in range(3):
            # The digits that depend only on the secret, if it begins at byte 0, 1 or 2 of a group of three.
            digits = base64.b64encode(bytes(before) + data, altchars).decode().rstrip("=")
            plain.add(digits[-(-before * 8 // 6) : (before + len(data)) * 8 // 6])
        plain.add(base64.b64encode(data, altchars).decode())
    once = plain | _in_json(plain)
    return once | _in_json(once)  # the outputs in a notebook's JSON may be JSON themselves


def _in_json(forms: set[str]) -> set[str]:
    escaped = {json.dumps(form, ensure_ascii=ascii)[1:-1] for form in forms for ascii in (True, False)}
    return escaped | {form.replace("/", "\\/") for form in escaped}


class Redactor:
    """A set of secrets and the functions that mask them. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._known: frozenset[str] = frozenset()
        self._longest_first: tuple[str, ...] = ()

    def register(self, value: str) -> None:
        """Mask `value` from now on.

        Raises SecretError if the value is shorter than `SHORTEST`, or has control characters: it is passed to programs
        in one line.
        """
        if not value:
            raise SecretError("the secret is empty", "store the secret there")
        if len(value) < SHORTEST:
            raise SecretError(
                f"the secret is shorter than {SHORTEST} characters and cannot be masked in outputs",
                "choose a longer secret",
            )
        if re.search(r"[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]", value):
            raise SecretError("the secret contains a newline or another control character", "remove the character")
        with self._lock:
            if value not in self._known:
                self._known |= {value}
                forms = set(self._longest_first) | _forms(value)
                self._longest_first = tuple(sorted(forms, key=len, reverse=True))

    def redact(self, text: str) -> str:
        """Return `text` with every secret replaced by `MASK`, also in Base64, URL, JSON, HTML and shell encoding.

        Pass whole texts or whole lines: a part of a secret is not recognised.
        """
        # Repeated because a mask and the text around it may form another secret that begins with asterisks.
        while matches := [form for form in self._longest_first if form in text]:
            for form in matches:
                text = text.replace(form, MASK)
        return text

    def redact_data(self, data: Any) -> Any:
        """Return JSON-like data with every secret masked: in texts, keys and numbers at any depth, and each `Secret`.

        Mappings are returned as dicts, sets as lists.
        """
        if isinstance(data, str):
            return self.redact(data)
        if isinstance(data, Mapping):
            return {self.redact_data(key): self.redact_data(value) for key, value in data.items()}
        if isinstance(data, tuple):
            return tuple(self.redact_data(item) for item in data)
        if isinstance(data, list | set | frozenset):
            return [self.redact_data(item) for item in data]
        if data is None or isinstance(data, bool):
            return data
        text = str(data)
        return data if self.redact(text) == text and not isinstance(data, Secret) else MASK


SECRET_WORDS = ("pass", "pwd", "secret", "credential", "token", "api_key", "private_key")
"""Parts of the names of options and variables whose values are secrets. Case is ignored, and `_` is optional."""

_PROSE = "passw|passphrase|secret|credential|token|private[_-]?key"
_WORD = "|".join(SECRET_WORDS).replace("_", "[_-]?")
_IN_ARGUMENTS = re.compile(
    rf"""//(?P<login>[^/\s'"]+)@
    | (?P<around>['"])(?P<whole>(?=[\w.-]*?(?:{_WORD}))[\w.-]++=)(?!['"])(?:(?!(?P=around)).)+(?=(?P=around))
    | (?<![\w.-])(?P<name>
        (?=-[\w.-]*?(?:{_WORD}))[\w.-]++(?:\s|\\\n)++(?=[^\s-])  # its value may be in the next line of a unit
        | (?=[\w.-]*?(?:{_WORD}))[\w.-]++(?:=|["']?:[ \t]?)
        | (?=[\w.-]*?(?:{_PROSE}))[\w.-]++[ \t]++(?=[^\s-])(?!\\\n)
      )
      (?: "(?:[^"\\]|\\.)*"(?=\s|[,;\]}})]|\Z) | '[^']*'(?=\s|[,;\]}})]|\Z)  # any other quote is part of the value
        | (?:\\.|"[^"\n]*"|'[^'\n]*'|[^\s'"]|['"](?=[^\s'"]))+
      )""",
    re.IGNORECASE | re.VERBOSE,
)


def mask_arguments(text: str) -> str:
    """Mask the secrets in a command line or unit file by their names: `--password x`, `X_SECRET=x`, `token: x`, and the
    login in a URL.

    Programs on the hosts have secrets that are not in the parameters, so the redactor cannot know them.
    """
    return _IN_ARGUMENTS.sub(_without_value, text)


def _without_value(match: re.Match[str]) -> str:
    if match["login"]:
        return f"//{MASK}@"
    if match["whole"]:
        return f"{match['around']}{match['whole']}{MASK}"
    value = match[0][len(match["name"]) :]
    quote = value[0] if value[0] in "'\"" and value[-1] == value[0] and len(value) > 1 else ""
    return f"{match['name']}{quote}{MASK}{quote}"


_redactor = Redactor()
register = _redactor.register
redact = _redactor.redact
redact_data = _redactor.redact_data


Place = tuple[str | int, ...]
"""The keys and list positions that lead to a value in JSON-like data."""


def references(data: Any, names: frozenset[str] = frozenset()) -> Iterable[SecretReference]:
    """Return every reference in JSON-like data: SecretReference objects and mappings such as `{secret: "env:NAME"}`.

    `{secret: NAME}` is not a reference if NAME is in `names` or is defined by an app in the data (`names_of_secrets`):
    that is Marathon's own notation for its secret store. Raises SecretError for an invalid reference.
    """
    return [reference for _, reference in located_references(data, names=names)]


def located_references(
    data: Any, place: Place = (), names: frozenset[str] = frozenset()
) -> list[tuple[Place, SecretReference]]:
    """Like `references`, but return each reference with its place. `place` is the place of `data` itself."""
    references: list[tuple[Place, SecretReference]] = []
    _replaced(data, lambda *reference: references.append(reference), place, names)
    return references


def reveal(data: Any, names: frozenset[str] = frozenset()) -> Any:
    """Return a copy of JSON-like data with each reference replaced by its secret, to be sent in a request.

    `names` as for `references`. Raises SecretError if a reference cannot be resolved.
    """
    return _replaced(data, lambda _, reference: reference.resolve().reveal(), (), names)


def _replaced(data: Any, replace: Callable[[Place, SecretReference], Any], place: Place, names: frozenset[str]) -> Any:
    """Return a copy of the data with `replace(place, reference)` in place of each reference."""
    names |= names_of_secrets(data)
    if isinstance(data, SecretReference):
        return replace(place, data)
    if is_reference(data, names) and isinstance(data["secret"], str):
        return replace(place, SecretReference(data["secret"]))
    if isinstance(data, Mapping):
        return {key: _replaced(value, replace, (*place, key), names) for key, value in data.items()}
    if isinstance(data, list | tuple):
        return [_replaced(item, replace, (*place, position), names) for position, item in enumerate(data)]
    return data


def is_reference(data: object, names: Container[str] = ()) -> TypeGuard[Mapping[str, Any]]:
    """Return whether `data` is a reference in an app definition, `{secret: "env:NAME"}`.

    `{secret: NAME}` with one of `names` is Marathon's own notation for a secret that the app defines under `secrets`.
    """
    if not isinstance(data, Mapping) or data.keys() != {"secret"}:
        return False
    return not (isinstance(data["secret"], str) and data["secret"] in names)


def names_of_secrets(app: object) -> frozenset[str]:
    """Return the names that an app defines for Marathon's secret store: the keys of its `secrets`.

    Source: `secrets.raml` of Marathon 1.5; the field exists since 1.3.
    """
    defined = app.get("secrets") if isinstance(app, Mapping) else None
    return frozenset(map(str, defined)) if isinstance(defined, Mapping) else frozenset()
