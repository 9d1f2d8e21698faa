"""Characters that a reader overlooks: invisible ones, and those that look like the punctuation of YAML and JSON.

An input method for Chinese types full-width punctuation and spaces; word processors and web pages bring curly quotes,
dashes and no-break spaces.
"""

import re
import unicodedata
from collections.abc import Mapping

_INVISIBLE = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef\ufffd]"
)
"""Letters and marks that are not visible: Unicode's Default_Ignorable_Code_Point beyond Cf, and the Braille blank.
U+FFFD stands for a character that was lost."""
_HIDDEN = ("Cc", "Cf", "Cs", "Co", "Cn", "Zl", "Zp")
_NAMES: Mapping[str, str] = {
    "\n": "a newline",
    "\t": "a tab",
    "\r": "a carriage return",
    "\ufffd": "a character that is not UTF-8",
}

_MEANT: Mapping[str, str] = {
    **{chr(code): chr(code - 0xFEE0) for code in range(0xFF01, 0xFF5F)},  # the full-width forms of ASCII
    **dict.fromkeys("\u00a0\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B))), " "),
    **dict.fromkeys("\u201c\u201d\u201e", '"'),
    **dict.fromkeys("\u2018\u2019", "'"),
    **dict.fromkeys("\u2010\u2011\u2013\u2014\u2212", "-"),
    "\u3001": ",",
    "\u3002": ".",
    "\u3010": "[",
    "\u3011": "]",
}
_TO_ASCII = str.maketrans(dict(_MEANT))


def hidden(text: str, allowed: str = "") -> str | None:
    """Return the first character of a text that is not visible and not `allowed`, or None.

    These are control characters, line separators, invisible letters, and code points that are unassigned or for private
    use.
    """
    if text.isascii() and text.isprintable():
        return None
    others = (char for char in text if char not in allowed)
    return next((char for char in others if unicodedata.category(char) in _HIDDEN or _INVISIBLE.match(char)), None)


def describe_hidden(character: str) -> str:
    return f"contains {_NAMES.get(character, 'a control or invisible character')} (U+{ord(character):04X})"


def lookalike(text: str, of: str | None = None) -> str | None:
    """Return the first character that looks like an ASCII character (like one in `of`, if given), or None."""
    if text.isascii():
        return None
    return next((char for char in text if char in _MEANT and (of is None or _MEANT[char] in of)), None)


def as_ascii(text: str) -> str:
    """Return a text with the ASCII character in place of each that looks like one."""
    return text.translate(_TO_ASCII)


def describe_lookalike(character: str) -> tuple[str, str]:
    """Return message and hint for a character that `lookalike` found."""
    meant = "an ordinary blank" if _MEANT[character] == " " else f"the ASCII character `{_MEANT[character]}`"
    name = f"U+{ord(character):04X}, {unicodedata.name(character).lower()}"
    return f"contains '{character}' ({name})", f"replace it with {meant}"
