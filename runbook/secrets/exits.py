"""The one mask for all text that leaves the process, and its forms for HTML, streams and Jupyter's messages.

What was read from a cluster has passed `mask` or `mask_script` already, and those know more about their kind of text.
This mask also sees prose and the user's own output, so it keeps words about secrets, and what is masked already.
"""

import html
import operator
import re
from collections.abc import Mapping
from functools import partial
from itertools import takewhile
from typing import Any

from runbook.secrets.masking import KEY_IN_PROSE, mask_data, mask_message, may_have_secret
from runbook.secrets.redaction import MASK, redact, redact_data, redact_shortened, split_unfinished

_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
_MARKUP = re.compile(r"(<(?:style|script)\b.*?</(?:style|script)>|</?[A-Za-z][\w:-]*(?:[\s/][^<>]*)?>)", re.DOTALL)
_ATTRIBUTE = re.compile(r"""\b(?:title|href|value|alt)=(["'])(.*?)\1""", re.DOTALL)
_IS_HTML = re.compile(r"</\w+>")
_PLAIN = ("text/plain", "text", "evalue", "traceback")
_NO_TEXT = re.compile(r"image/(?!svg)|application/(?:pdf|javascript)|_(?!options_labels)")
"""The keys of pictures, and of a widget's code and names. A pattern would only damage these."""
_KEY_HEADER = "-----BEGIN PRIVATE KEY-----"
_UNDECIDED = re.compile(r'(?://[^/\s]*+|\{"[^\n\r]*+)\Z')
"""The end of a text whose secrets only what follows can show: the login of a URL, and JSON."""
_CONTEXT = 8192
"""The most characters of a stream that are kept to understand what follows."""


def mask_output(text: str, *, is_note: bool = False) -> str:
    """Return a text without the secrets that any rule recognises. Pass it whole, before it is shortened or wrapped.

    `is_note`: a person has written it, so a variable is masked only for its name or its look.

    >>> print(mask_output("the password is required\\nDB_PASSWORD=tiger mysql -pheron shop"))
    the password is required
    DB_PASSWORD=*** mysql -p*** shop
    """
    plain = _COLOUR.sub("", text) if "\x1b" in text else text  # a traceback colours each token
    mask_text, masked = partial(mask_message, is_note=is_note), plain
    if "\\n" in plain:  # the lines of a string, as Python or JSON shows it
        masked = "\\n".join(map(mask_text, KEY_IN_PROSE.sub(MASK, redact(plain)).split("\\n")))
    masked = redact_shortened(mask_text(masked))
    return text if masked == plain else masked


def mask_html(markup: str) -> str:
    """Return HTML with `mask_output` applied to its texts, titles and links."""
    parts = _MARKUP.split(redact_shortened(redact(markup)))
    for position, part in enumerate(parts):
        if may_have_secret(part):
            is_tag = position % 2
            parts[position] = _ATTRIBUTE.sub(_mask_attribute, part) if is_tag else _mask_escaped(part)
    return "".join(parts)


def _mask_attribute(attribute: re.Match[str]) -> str:
    return attribute[0].replace(attribute[2], _mask_escaped(attribute[2])) if attribute[2] else attribute[0]


def _mask_escaped(escaped: str) -> str:
    text = html.unescape(escaped)
    masked = mask_output(text)
    return escaped if masked == text else html.escape(masked)


def mask_outputs(data: Any, key: str = "") -> Any:
    """Return JSON-like data with each text masked for its kind: a cell's outputs, or a widget's state."""
    if _NO_TEXT.match(key):
        return redact_data(data)
    if key == "application/json":
        return mask_data(data)
    if isinstance(data, str):
        return mask_html(data) if key not in _PLAIN and _IS_HTML.search(data) else mask_output(data)
    if isinstance(data, Mapping):
        return {redact_data(name): mask_outputs(value, str(name)) for name, value in data.items()}
    if isinstance(data, list | tuple):
        items = [mask_outputs(item, key) for item in data]
        return tuple(items) if isinstance(data, tuple) else items
    return redact_data(data)


class MaskedStream:
    """Masks a text that arrives in pieces, which may end within a name or a secret.

    `_context` is the unfinished line or private key that was passed on already, and `_shown` its masked form.
    """

    def __init__(self) -> None:
        self._context = self._shown = self._held = ""

    def feed(self, piece: str) -> str:
        """Return what may be shown of a piece. What may yet turn out to be a secret waits for the next one."""
        ready, self._held = split_unfinished(self._held + piece)
        if undecided := _UNDECIDED.search(self._context + ready, max(0, len(self._context + ready) - _CONTEXT)):
            start = max(0, undecided.start() - len(self._context))
            ready, self._held = ready[:start], ready[start:] + self._held
        return self._pass_on(ready)

    def flush(self) -> str:
        """Return what has been waiting."""
        ready, self._held = self._held, ""
        return self._pass_on(ready)

    def _pass_on(self, piece: str) -> str:
        if not piece:
            return ""
        whole = self._context + piece
        masked = mask_output(whole)
        # If a mask reaches back into what was shown, that cannot be taken back.
        is_plain = masked == whole and self._shown == self._context
        new = piece if is_plain else masked[_count_equal(self._shown, masked) :]
        line = whole[max(whole.rfind("\n"), whole.rfind("\r")) + 1 :][-_CONTEXT:]
        is_in_key = any(key["cut"] is not None and key.end() == len(whole) for key in KEY_IN_PROSE.finditer(whole))
        self._context = f"{_KEY_HEADER}\n{line}" if is_in_key else line
        self._shown = mask_output(self._context)
        return new


def _count_equal(text: str, other: str) -> int:
    """Return the length of the beginning that two texts share."""
    return sum(takewhile(bool, map(operator.eq, text, other, strict=False)))
