"""Let libyaml read the forms that stored parameter files have, and that it refuses.

`runbook adopt` of 0.8.0 wrote `[-listen, :8080]` and `[a:?b]`, which are YAML 1.2, and U+0085, U+2028 and U+2029 as
ends of lines inside single quotes. Comments may have any encoding. Such characters get stand-ins while the text is
parsed, so that every line and position stays as it is.
"""

import re

_COLON, _QUESTION_MARK, _NEWLINE, _LINE_SEPARATOR, _PARAGRAPH_SEPARATOR = "\ufdd0\ufdd1\ufdd2\ufdd3\ufdd4"
"""Unicode reserves these, and the next two, for use inside programs. The parser refuses a file that has one."""
FOLDED = "\ufdd5"
"""Stands for the indentation after such an end of a line. It has a meaning only inside single quotes."""
UNDECODED = "\ufdd6"
"""Stands for each character beyond ASCII in a file of an unknown encoding."""
_ORIGINALS = {
    _COLON: ":",
    _QUESTION_MARK: "?",
    _NEWLINE: "\n",
    _LINE_SEPARATOR: "\u2028",
    _PARAGRAPH_SEPARATOR: "\u2029",
}
_INSERTED = str.maketrans(":?\x85\u2028\u2029", "".join(_ORIGINALS))
_RESTORED = str.maketrans({**_ORIGINALS, FOLDED: ""})

_ESCAPED_BYTE = re.compile(r"[\udc80-\udcff]")
_BEYOND_ASCII = re.compile(r"[^\x00-\x7f]")
_PUNCTUATION_AS_TEXT = re.compile(r"(?<=:)\?|(?<=[\[{,:])[ \t\r\n]*+(?:\?(?=\S)|:(?=[^\s,\[\]{}]))")
_NEXT_LINE = re.compile(r"(?<![\x85\u2028\u2029])([\x85\u2028\u2029]++)  +")
_BLANK_LINE = re.compile(r"^[ \t]++(?=#|\r?$)", re.MULTILINE)
_BLOCK_SCALAR = re.compile(r"(?<!\S)[|>][-+0-9]*+[ \t]*+(?:#|\r?$)", re.MULTILINE)


def insert(text: str) -> str:
    """Return a document with stand-ins, and with blanks for the tabs of empty lines and before comments."""
    if _ESCAPED_BYTE.search(text):  # then the bytes that form UTF-8 do so by chance
        text = _BEYOND_ASCII.sub(UNDECODED, text)
    if "\t" in text and not _BLOCK_SCALAR.search(text):  # below `|` or `>`, such a tab may be part of the value
        text = _BLANK_LINE.sub(lambda blanks: " " * len(blanks[0]), text)
    text = _NEXT_LINE.sub(_fold_lines, text)
    return _PUNCTUATION_AS_TEXT.sub(lambda found: found[0].translate(_INSERTED), text)


def restore(value: str) -> str:
    return value.translate(_RESTORED)


def _fold_lines(found: re.Match[str]) -> str:
    """Return what 0.8.0 read for ends of lines and their indentation: they lose a first U+0085, or are a blank."""
    folded = found[1].removeprefix("\x85").translate(_INSERTED) or " "
    return folded.ljust(len(found[0]), FOLDED)
