"""Known values: the secrets that this process has resolved, and the redactor that removes them from any output."""

import base64
import hmac
import html
import json
import re
import threading
from collections.abc import Iterable, Mapping
from typing import Any, NoReturn
from urllib.parse import quote, quote_plus

from runbook.errors import SecretError

MASK = "***"
"""The text that replaces a secret."""

SHORTEST = 4
"""Minimum length of a secret in characters: masking a shorter one would mask half of every output, and so reveal it.

It is longer than `MASK`: a mask never contains a secret, so masking always terminates.
"""

_CUT_LINE = 120
"""The length from which a line may have been cut: less than any limit of a probe, with room for masks."""
_ELLIPSIS = re.compile(r"(\.\.\.|…)")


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


def _list_encodings(value: str) -> set[str]:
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
    once = plain | _escape_for_json(plain)
    return once | _escape_for_json(once)  # the outputs in a notebook's JSON may be JSON themselves


def _escape_for_json(forms: set[str]) -> set[str]:
    escaped = {json.dumps(form, ensure_ascii=ascii)[1:-1] for form in forms for ascii in (True, False)}
    return escaped | {form.replace("/", "\\/") for form in escaped}


def _mask_cut_end(line: str, values: Iterable[str]) -> str:
    """Mask the end of a long line if it is the beginning of one of the secret `values`, and return the line."""
    return line if len(line) < _CUT_LINE else _mask_beginning(line, values)


def _mask_beginning(line: str, values: Iterable[str]) -> str:
    ends = (length for value in values for length in range(SHORTEST, len(value)) if line.endswith(value[:length]))
    return line[:-length] + MASK if (length := max(ends, default=0)) else line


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
            raise SecretError("the secret is empty", "store the secret in the variable, file or keyring entry")
        if len(value) < SHORTEST:
            raise SecretError(
                f"the secret is shorter than {SHORTEST} characters and cannot be masked in outputs",
                "choose a longer secret",
            )
        if re.search(r"[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]", value):
            raise SecretError(
                "the secret contains a newline or another control character",
                "remove that character from the stored secret: the secret must be one line",
            )
        with self._lock:
            if value not in self._known:
                self._known |= {value}
                forms = set(self._longest_first) | _list_encodings(value)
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

    def redact_cut(self, text: str) -> str:
        """Return `redact(text)`, with the beginning of a secret at the end of a long line masked too.

        Hosts cut long lines (`cut -c`) before they send them, wherever the limit happens to fall.
        """
        text, known = self.redact(text), self._known
        if not known:
            return text
        return "\n".join(_mask_cut_end(line, known) for line in text.split("\n"))

    def redact_shortened(self, text: str) -> str:
        """Mask the beginning of a secret before `...` or `…`, where pandas or another program has cut a value."""
        if not self._known:
            return text
        parts = _ELLIPSIS.split(text)
        for position in range(0, len(parts) - 1, 2):
            masked = _mask_beginning(parts[position], self._known)
            beginning = parts[position][len(masked) - len(MASK) :]
            if not (beginning.isalpha() and beginning.islower()):  # masking a word would tell how the secret begins
                parts[position] = masked
        return "".join(parts)

    def split_unfinished(self, text: str) -> tuple[str, str]:
        """Return `redact(text)` in two parts, of which the second may be the beginning of a secret that continues."""
        text = self.redact(text)
        forms = self._longest_first
        if forms:
            for start in range(max(text.rfind("\n") + 1, len(text) - len(forms[0])), len(text)):
                if any(form.startswith(text[start:]) for form in forms):
                    return text[:start], text[start:]
        return text, ""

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


_redactor = Redactor()
register = _redactor.register
redact = _redactor.redact
redact_cut = _redactor.redact_cut
redact_data = _redactor.redact_data
redact_shortened = _redactor.redact_shortened
split_unfinished = _redactor.split_unfinished
