"""Find the secrets that stand in definitions as plain text, by the rules of `masking` and `programs`."""

import re
from collections.abc import Iterable, Sequence

from runbook.secrets.masking import Span, mask_by_syntax
from runbook.secrets.programs import find_passwords
from runbook.secrets.redaction import MASK
from runbook.secrets.words import (
    BY_FORM,
    ENDINGS,
    NAMES_FILE,
    WORDS,
    is_secret_pair,
    is_setting,
    is_suspect,
    may_be_secret_pair,
    tokens_in_urls,
)

_NO_LITERAL = re.compile(rf"\$\w+|\$\{{\w+\}}|\$\(.*|`.*|(?=[A-Z_]+\Z)\w*_(?i:{WORDS})\w*", re.DOTALL)
_AFTER_KEY_NAME = re.compile(
    rf"""(?: [_.-](?i:{ENDINGS})=(?!["']?/|(?i:true|false)\b) | [?&](?i:[\w-]*key)= ) ('[^']*'|"[^"]*"|[^\s&'"]+)""",
    re.VERBOSE,
)
_ASSIGNED = re.compile(r"""(?<![\w.-])([\w.-]++)(?:=|"\s*:\s*(?="))(?=('[^']*'|"[^"]*"|[^\s;&'"]{1,4000}))""")
_NAMED = re.compile(
    r"""(?<![\w.-])((?:(?:-e|--env)[ =](?=\w+=))?([\w.-]++))(?=(?:=|"?:\ *|\ +)('[^']*'|"[^"]*"|[^\s;&'"]{1,200}))"""
)
_GOES_ON = re.compile(r"""['";&][^\s&]""")
_KEY_OPTION = re.compile(r"""(?<!\S)(--[\w.-]++)\ +(?!-)('[^']*'|"[^"]*"|[^\s;&'"]+)""")
_OPTION = re.compile(r"(-[\w.-]+)=(.+)", re.DOTALL)
_CONTEXT = 12  # arguments
_EXCERPT = 30  # characters


def spans(
    text: str, known: Iterable[Span], earlier: Sequence[str] | None = None, *, strict: bool = False
) -> list[Span]:
    """Return where a text has secrets, in order and without overlap.

    `known`: where it has values that are known as secrets. `earlier`: if the text is an argument, those before it.
    `strict`: also return what looks like a setting, such as the value of `--token-ttl`.
    """
    before = earlier[-1] if earlier else ""
    option_prefix = f"{before} " if before.startswith("-") and "=" not in before else ""
    whole = option_prefix + text
    found = [
        (max(start - len(option_prefix), 0), end - len(option_prefix))
        for span in _find_suspect_spans(whole, strict)
        for start, end in _trim_to_literal(whole, *span)
        if end > len(option_prefix)
    ]
    if option_prefix and found and found[0][0] == 0:
        return [(0, len(text))]  # no shell splits an argument at its blanks
    found += _find_in_argument(text, earlier, strict) if earlier is not None else []
    found += known
    merged: list[Span] = []
    for start, end in sorted(found):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return merged


def excerpt(text: str, secrets: Sequence[Span], index: int) -> str:
    """Return the words around one of the `secrets` of a text, up to its neighbours: `… -u root -p<VALUE> shop`."""
    start, end = secrets[index]
    earliest = secrets[index - 1][1] if index else 0
    latest = secrets[index + 1][0] if index + 1 < len(secrets) else len(text)
    left, right = max(earliest, start - _EXCERPT), min(latest, end + _EXCERPT // 2)
    shown = f"{'…' if left else ''}{text[left:start]}<VALUE>{text[end:right]}{'…' if right < len(text) else ''}"
    return "".join(char if char.isprintable() else " " for char in shown)


def _find_suspect_spans(text: str, strict: bool) -> list[Span]:
    """Return the spans that any rule takes for a secret. Unless `strict`, names of mere settings are ignored."""
    found = [match.span(1) for match in (*find_passwords(text), *BY_FORM.finditer(text))]
    found += tokens_in_urls(text)
    if not strict:
        text = _NAMED.sub(_hide_harmless_name, text)
    for match in (*_ASSIGNED.finditer(text), *_KEY_OPTION.finditer(text)):
        if _is_secret_field(match[1], match[2].strip("'\"")):
            found.append(match.span(2))
    return [*found, *_find_masked_spans(text), *(match.span(1) for match in _AFTER_KEY_NAME.finditer(text))]


def _hide_harmless_name(match: re.Match[str]) -> str:
    """Return a matched name as x's of the same length if it only names a setting, such as `--token-ttl`.

    The rules that go by names then miss it.
    """
    whole, name, value = match[1], match[2], match[3].strip("'\"")
    if whole == name and not is_suspect(name):
        return whole
    has_more = _GOES_ON.match(match.string, match.end(3)) and is_secret_pair(name, "word")
    is_harmless = value and is_setting(value) and not is_secret_pair(name, value) and not has_more
    return "x" * len(whole) if is_harmless else whole


def _is_secret_field(name: str, value: str) -> bool:
    """Whether an option or a field, such as `AccountKey` in a connection string, is a key. `mask` has the rest."""
    if name.lower().lstrip("-") == "key" and is_setting(value):
        return False
    return name.lower().endswith("key") and is_secret_pair(name, value)


def _find_in_argument(text: str, earlier: Sequence[str], strict: bool) -> list[Span]:
    """Return the spans of secrets in one argument, judged with the `earlier` ones. No shell reads it, so a blank does
    not end it, and `$` begins no variable.
    """
    if (option := _OPTION.fullmatch(text)) and _is_secret_option(option[1], option[2], strict):
        return [option.span(2)]
    follows_option = earlier and re.fullmatch(r"-[\w.-]+", earlier[-1]) and text[:1] != "-"
    if follows_option and _is_secret_option(earlier[-1], text, strict):
        return [(0, len(text))]
    # `-p` is known only by its program, or by the user before it. The value is the argument, or follows the letter.
    context = "".join(f"{word} " for word in (*earlier[:1], *earlier[1:][-_CONTEXT:]))
    line = context + text
    suspects = _find_suspect_spans(line, strict) if context else []
    starts = [start - len(context) for span in suspects for start, _ in _trim_to_literal(line, *span)]
    return [(start, len(text)) for start in starts if start >= 0 and re.fullmatch("(?:-.|['\"])?", text[:start])]


def _is_secret_option(name: str, value: str, strict: bool) -> bool:
    is_secret = may_be_secret_pair if strict else is_secret_pair
    return is_secret(name, value) and not value.startswith("/")  # `--key /etc/tls.key`; `mask` has the rest


def _find_masked_spans(text: str) -> list[Span]:
    """Return the parts that `mask_by_syntax` replaces; the whole text if they cannot be separated from the rest."""
    if (masked := mask_by_syntax(text)) == text:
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


def _trim_to_literal(text: str, start: int, end: int) -> list[Span]:
    """Return the span without quotes and a final `;`, in a list; empty if it is a variable, a command or a path."""
    if (start, end) == (0, len(text)):
        return [(start, end)]
    value = text[start:end].removesuffix(";")
    if len(value) > 1 and value[0] in "'\"" and value[-1] == value[0]:
        start, value = start + 1, value[1:-1]
    is_path = value.startswith("/") and NAMES_FILE.search(text, max(0, start - 10), start)
    is_expanded = text[start - 1 : start] != "'" and all(map(_NO_LITERAL.fullmatch, value.split(":")))
    return [] if not value or is_path or is_expanded else [(start, start + len(value))]
