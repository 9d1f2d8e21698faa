"""Let libyaml read the forms that stored parameter files have, and that it refuses.

`runbook adopt` of 0.8.0 wrote `[-listen, :8080]` and `[a:?b]`, which are YAML 1.2, and U+0085 as the end of a line
inside quotes. Such characters get stand-ins while the text is parsed, so that every line and position stays as it is.
"""

from __future__ import annotations

import re

_COLON, _QUESTION_MARK, _NEWLINE, _NOTHING = "\ufdd0\ufdd1\ufdd2\ufdd3"
"""Unicode reserves these for use inside programs. The parser refuses a file that has one."""
_INSERTED = str.maketrans({":": _COLON, "?": _QUESTION_MARK})
_RESTORED = str.maketrans({_COLON: ":", _QUESTION_MARK: "?", _NEWLINE: "\n", _NOTHING: None})

_PUNCTUATION_AS_TEXT = re.compile(r"(?<=:)\?|(?<=[\[{,:])\s*+(?:\?(?=\S)|:(?=[^\s,\[\]{}]))")
_NEXT_LINE = re.compile(r"(?<!\x85)(\x85++)  +")
_BLANK_LINE = re.compile(r"^[ \t]++(?=#|\r?$)", re.MULTILINE)
_BLOCK_SCALAR = re.compile(r"(?<!\S)[|>][-+0-9]*+[ \t]*+(?:#|\r?$)", re.MULTILINE)


def insert(text: str) -> str:
    """Return a document with stand-ins, and with blanks for the tabs of empty lines and before comments."""
    if "\t" in text and not _BLOCK_SCALAR.search(text):  # below `|` or `>`, such a tab may be part of the value
        text = _BLANK_LINE.sub(lambda blanks: " " * len(blanks[0]), text)
    text = _NEXT_LINE.sub(_fold_lines, text)
    return _PUNCTUATION_AS_TEXT.sub(lambda found: found[0].translate(_INSERTED), text)


def restore(value: str) -> str:
    """Return the value of a scalar without stand-ins."""
    return value.translate(_RESTORED)


def _fold_lines(found: re.Match[str]) -> str:
    """Return what 0.8.0 read for ends of lines and their indentation: a blank for one, a newline for each further."""
    folded = _NEWLINE * (len(found[1]) - 1) or " "
    return folded.ljust(len(found[0]), _NOTHING)
