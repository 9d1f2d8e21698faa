"""Find the secrets that stand in definitions as plain text, by the rules of `runbook.secrets` and a few more."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from typing import Any

from runbook.secrets import MASK, SECRET_WORDS, mask

Span = tuple[int, int]

_WORDS = "|".join(SECRET_WORDS).replace("_", "[_.-]?")
_ENDINGS = r"key|key_b64|key_base64|pw|salt|auth|authorization|erlang_cookie"
_SECRET_NAME = re.compile(rf"{_WORDS}|(?:^|[_.-])(?:{_ENDINGS}|auth\.basic.*)$|(?-i:[a-z]Key)$", re.IGNORECASE)
_NAMES_FILE = re.compile(r"(?:file|path|dir)[\s=]*$", re.IGNORECASE)
_NO_LITERAL = re.compile(rf"\$\w+|\$\{{\w+\}}|\$\(.*|`.*|(?=[A-Z_]+\Z)\w*_(?i:{_WORDS})\w*", re.DOTALL)
_MORE = re.compile(
    rf"""(?: (?<!\S)(?:-u|--user(?:name)?)[ =]\S+\ +-[pPw]\ *+(?!\d{{1,5}}(?!\S))  # a password after a user
          | \bredis-cli\b[^|;\n]{{0,200}}?\ -a\ +
          | \bsshpass\ +-p\ *
          | [_.-](?i:{_ENDINGS})=(?!["']?/|(?i:true|false)\b)
          | --auth\ +(?=[^\s:]+:)
          | :(?=[^\s:]{{1,200}}@(?:tcp|unix)\()  # a data source of Go's driver for MySQL
          | \bjdbc:oracle:\w+:\w+/
          | [?&](?i:[\w-]*(?:signature|sig|key))=
          | hooks\.slack\.com/services/
        ) ('[^']*'|"[^"]*"|[^\s&'"]+)""",
    re.VERBOSE,
)
_OPTION = re.compile(r"(-[\w.-]+)=(.+)", re.DOTALL)
_URL_PASSWORD = re.compile(r"://[^\s:/@]*:([^\s/@$][^\s/@]*)@")
_TOKEN = re.compile(r"""[^\s'"=:@;,&]{8,}""")
_CONTEXT = 12  # arguments
_SWITCHES = ("", "true", "false", "yes", "no", "on", "off", "0", "1")


def is_secret_pair(name: str, value: str) -> bool:
    """Whether the name of a variable or label marks its value as a secret. A switch, or a file's path, is none."""
    if not _SECRET_NAME.search(name) or value.lower() in _SWITCHES:
        return False
    return not (value.startswith("/") and _NAMES_FILE.search(name))


def named_secrets(data: Any) -> Iterator[str]:
    """Yield the values of a definition's variables and labels that are named as secrets, and passwords in URLs."""
    if isinstance(data, list):
        for item in data:
            yield from named_secrets(item)
    elif isinstance(data, dict):
        groups = [data.get(key) for key in ("env", "environment", "labels")]
        pairs = [pair for group in groups if isinstance(group, dict) for pair in group.items()]
        if data.get("key") in ("env", "e"):  # a parameter of Docker
            pairs.append(str(data.get("value")).partition("=")[::2])
        for name, value in pairs:
            if isinstance(value, str):
                yield from [value] if is_secret_pair(name, value) else _URL_PASSWORD.findall(value)
        yield from named_secrets([data.get(key) for key in ("spec", "containers", "container", "docker", "parameters")])


def spans(text: str, own: Collection[str], others: Collection[str], earlier: Sequence[str] | None = None) -> list[Span]:
    """Return where a text has secrets, in order and without overlap.

    `own`: the secrets of its app, which are found anywhere. `others`: those of all apps, which are found as words.
    `earlier`: if the text is an argument, those that precede it.
    """
    before = earlier[-1] if earlier else ""
    lead = f"{before} " if before.startswith("-") and "=" not in before else ""
    whole = lead + text
    found = [
        (max(start - len(lead), 0), end - len(lead))
        for span in _suspects(whole)
        for start, end in _literal(whole, *span)
        if end > len(lead)
    ]
    if lead and found and found[0][0] == 0:
        return [(0, len(text))]  # no shell splits an argument at its blanks
    found += _in_argument(text, earlier) if earlier is not None else []
    found += [match.span() for value in own if value in text for match in re.finditer(re.escape(value), text)]
    found += [match.span() for match in _TOKEN.finditer(text) if match[0] in others]
    merged: list[Span] = []
    for start, end in sorted(found):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return merged


def _suspects(text: str) -> list[Span]:
    return [*_masked_spans(text), *(match.span(1) for match in _MORE.finditer(text))]


def _in_argument(text: str, earlier: Sequence[str]) -> list[Span]:
    """Return the secret of an argument that no shell reads: a blank does not end it, and `$` begins no variable."""
    if (option := _OPTION.fullmatch(text)) and _is_secret_option(option[1], option[2]):
        return [option.span(2)]
    if earlier and re.fullmatch(r"-[\w.-]+", earlier[-1]) and text[:1] != "-" and _is_secret_option(earlier[-1], text):
        return [(0, len(text))]
    # `-p` is known only by its program, or by the user before it. The value is the argument, or follows the letter.
    lead = "".join(f"{word} " for word in (*earlier[:1], *earlier[1:][-_CONTEXT:]))
    line = lead + text
    starts = [start - len(lead) for span in _suspects(line) for start, _ in _literal(line, *span)] if lead else []
    return [(start, len(text)) for start in starts if start == 0 or (start == 2 and text[0] == "-")]


def _is_secret_option(name: str, value: str) -> bool:
    return is_secret_pair(name, value) and not value.startswith("/")  # `--key /etc/tls.key`; `mask` has the rest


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
