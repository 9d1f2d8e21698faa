"""Find the secrets that stand in definitions as plain text, by the rules of `runbook.secrets` and a few more."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Any

from runbook.secrets import MASK, SECRET_WORDS, mask

Span = tuple[int, int]

_WORDS = "|".join(SECRET_WORDS).replace("_", "[_.-]?")
_SECRET_NAME = re.compile(rf"{_WORDS}|(?:^|[_.-])(?:key|pw|salt|auth|authorization|auth\.basic.*)$", re.IGNORECASE)
_NAMES_FILE = re.compile(r"(?:file|path|dir)[\s=]*$", re.IGNORECASE)
_NO_LITERAL = re.compile(rf"\$\w+|\$\{{\w+\}}|\$\(.*|`.*|(?=[A-Z_]+\Z)\w*_(?i:{_WORDS})\w*", re.DOTALL)
_MORE = re.compile(
    r"""(?: (?<!\S)(?:-u|--user(?:name)?)[ =]\S+\ +-[pPw]\ *+(?!\d{1,5}(?!\S))  # a password after a user
          | \bredis-cli\b[^|;\n]{0,200}?\ -a\ +
          | [?&](?i:[\w-]*(?:signature|sig|key))=
          | hooks\.slack\.com/services/
        ) ('[^']*'|"[^"]*"|[^\s&'"]+)""",
    re.VERBOSE,
)
_TOKEN = re.compile(r"""[^\s'"=:@;,&]{8,}""")
_SWITCHES = ("", "true", "false", "yes", "no", "on", "off", "0", "1")


def is_secret_pair(name: str, value: str) -> bool:
    """Whether the name of a variable or label marks its value as a secret. A switch, or a file's path, is none."""
    if not _SECRET_NAME.search(name) or value.lower() in _SWITCHES:
        return False
    return not (value.startswith("/") and _NAMES_FILE.search(name))


def named_secrets(data: Any) -> Iterator[str]:
    """Yield the values of all variables in a definition whose names mark them as secrets."""
    if isinstance(data, list):
        for item in data:
            yield from named_secrets(item)
    elif isinstance(data, dict):
        for variables in (data.get("env"), data.get("environment")):
            for name, value in variables.items() if isinstance(variables, dict) else ():
                if isinstance(value, str) and is_secret_pair(name, value):
                    yield value
        yield from named_secrets([data.get("spec"), data.get("containers")])


def spans(text: str, own: Collection[str], others: Collection[str], before: str = "") -> list[Span]:
    """Return where a text has secrets, in order and without overlap.

    `own`: the secrets of its app, which are found anywhere. `others`: those of all apps, which are found as words.
    `before`: the argument that precedes the text, such as `--password`.
    """
    lead = f"{before} " if before.startswith("-") and "=" not in before else ""
    whole = lead + text
    suspects = [*_masked_spans(whole), *(match.span(1) for match in _MORE.finditer(whole))]
    found = [
        (max(start - len(lead), 0), end - len(lead))
        for span in suspects
        for start, end in _literal(whole, *span)
        if end > len(lead)
    ]
    if lead and found and found[0][0] == 0:
        return [(0, len(text))]  # no shell splits an argument at its blanks
    found += [match.span() for value in own if value in text for match in re.finditer(re.escape(value), text)]
    found += [match.span() for match in _TOKEN.finditer(text) if match[0] in others]
    merged: list[Span] = []
    for start, end in sorted(found):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return merged


def _masked_spans(text: str) -> list[Span]:
    """Return the parts that `mask` replaces; the whole text if they cannot be told from what remains."""
    if (masked := mask(text)) == text:
        return []
    first, *rest = masked.split(MASK)
    if not rest or MASK in text or not text.startswith(first) or not text.endswith(rest[-1]):
        return [(0, len(text))]
    found, start = [], len(first)
    for number, kept in enumerate(rest, 1):
        end = len(text) - len(kept) if number == len(rest) else text.find(kept, start + 1)
        if end <= start or (number < len(rest) and len(kept) < 3 and text.count(kept, start) > len(rest)):
            return [(0, len(text))]
        found.append((start, end))
        start = end + len(kept)
    return found


def _literal(text: str, start: int, end: int) -> list[Span]:
    """Return a suspect part without the shell's punctuation; nothing if it is a variable, a command or a path."""
    if (start, end) == (0, len(text)):
        return [(start, end)]
    value = text[start:end].removesuffix(";")
    if len(value) > 1 and value[0] in "'\"" and value[-1] == value[0]:
        start, value = start + 1, value[1:-1]
    is_path = value.startswith("/") and _NAMES_FILE.search(text, max(0, start - 10), start)
    is_expanded = text[start - 1 : start] != "'" and all(map(_NO_LITERAL.fullmatch, value.split(":")))
    return [] if not value or is_path or is_expanded else [(start, start + len(value))]
