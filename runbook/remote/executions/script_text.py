"""The text of a script as people see it: without its payloads and secrets.

Everything that is shown was sent. What is left out is decided by the script's syntax alone, so it also holds for the
scripts of a user's steps, and for secrets that the parameters do not declare.
"""

from __future__ import annotations

import re
from functools import lru_cache

from runbook.secrets import MASK, mask, redact

CONTENT, HASH = "‹content›", "‹hash›"
"""What stands in the place of a payload, and of a SHA-256: that of a short file can reveal a password in it."""
KEPT = 2000
"""Characters that are kept of the beginning of a long output, and of its end."""

# The delimiter may be quoted a second time, if the script passes a part of itself to another shell.
_START = r"""(?<!<)<<-?[ \t]*['"\\]*(?P<word>[A-Za-z_][\w.-]*)(?![\w.-]).*\n"""
_HERE_DOCUMENT = re.compile(rf"""(?m)(?P<start>{_START})(?:.*\n)*?(?P<end>\t*(?P=word)['"]*$)""")
# Without a delimiter, `<<` inside quotes or `$((` begins no document.
_UNENDED = re.compile(rf"""(?m)^(?P<start>(?>[^'"(\n]|'[^'\n]*'|"[^"\n]*"|\((?!\())*?{_START})(?!{CONTENT})[\s\S]*""")
_WORD = r"""(?>'[^']*'|"(?:[^"\\]|\\.)*"|\$\([^)]*\)|\\.|[^\s;&|])+"""
_HERE_STRING = re.compile(rf"(<<<[ \t]*){_WORD}")
_EXPORT = re.compile(rf"\bexport(?:[ \t]+{_WORD})+")
_ASSIGNMENT = re.compile(rf"([^\s=]+=){_WORD}")
_DECODED = re.compile(r"""(?<=[\s'"])(?:[A-Za-z0-9+/]{4}\n?)+[A-Za-z0-9+/=]{0,4}(?=\n?['"]?[ \t]*\|[ \t]*base64\b)""")
_BASE64 = re.compile(r"[A-Za-z0-9+/]{60,}={0,2}(?:\n[A-Za-z0-9+/]{2,76}={0,2}$)*", re.MULTILINE)
# After these words, the same digits name an image or a container.
_SHA256 = re.compile(r"(?<![0-9a-f])(?<!sha256:)(?<!docker kill )(?<!docker rm )[0-9a-f]{64}(?![0-9a-f])")


def shown(script: str) -> str:
    """Return a script without here-documents, Base64 that it decodes, hashes, exported values and secrets."""
    text = script
    if "<<" in text:
        text = _HERE_DOCUMENT.sub(rf"\g<start>{CONTENT}\n\g<end>", text)
        text = _UNENDED.sub(rf"\g<start>{CONTENT}\n", text)
    if "base64" in text:
        text = _DECODED.sub(CONTENT, text)
    return redact(_masked(_SHA256.sub(HASH, redact(text))))


@lru_cache(maxsize=256)  # by now, the script of a step is the same on most hosts
def _masked(script: str) -> str:
    text = _HERE_STRING.sub(rf"\1{CONTENT}", script)
    return mask(_EXPORT.sub(lambda export: _ASSIGNMENT.sub(rf"\1{MASK}", export[0]), text))


def shown_output(output: str) -> str:
    """Return what a script printed, without hashes, Base64 and secrets. Of a long text, the middle is left out."""
    if not (output := output.strip("\n")):
        return ""
    text = _BASE64.sub(_unless_digest, _SHA256.sub(HASH, mask(output)))
    if len(text) <= 3 * KEPT:
        return text
    return f"{text[:KEPT]}\n‹{len(text) - 2 * KEPT:,} characters left out›\n{text[-KEPT:]}"


def _unless_digest(match: re.Match[str]) -> str:
    return match[0] if match.string.endswith("sha256:", 0, match.start()) else CONTENT
