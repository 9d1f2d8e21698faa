"""The text of a script as people see it: without its payloads and secrets.

Everything that is shown was sent. What is left out is decided by the script's syntax alone, so it also holds for the
scripts of a user's steps, and for secrets that the parameters do not declare.
"""

import re
from functools import lru_cache

from runbook.secrets import mask, redact
from runbook.secrets.scripts import CONTENT, mask_script

HASH = "‹hash›"
"""What stands in the place of a SHA-256: that of a short file can reveal a password in it."""
KEPT = 2000
"""Characters that are kept of the beginning of a long output, and of its end."""

_FILE_CONTENT = re.compile(r"(?<=<<'_END_'\n)[A-Za-z0-9+/=\n]*+(?=_END_)")  # of `shell.heredoc`
_BASE64 = re.compile(r"[A-Za-z0-9+/]{60,}={0,2}(?:\n[A-Za-z0-9+/]{2,76}={0,2}$)*", re.MULTILINE)
# After these words, the same digits name an image or a container.
_SHA256 = re.compile(r"(?<![0-9a-f])(?<!sha256:)(?<!docker kill )(?<!docker rm )[0-9a-f]{64}(?![0-9a-f])")


def shown(script: str) -> str:
    """Return a script without here-documents, Base64 that it decodes, hashes, exported values and secrets."""
    text = _FILE_CONTENT.sub(f"{CONTENT}\n", script) if "_END_" in script else script
    return redact(_mask_script(redact(text)))


@lru_cache(maxsize=256)  # by now, the script of a step is the same on most hosts
def _mask_script(script: str) -> str:
    return mask_script(_SHA256.sub(HASH, script))


def shown_output(output: str) -> str:
    """Return what a script printed, without hashes, Base64 and secrets. Of a long text, the middle is left out."""
    if not (output := output.strip("\n")):
        return ""
    return shorten_output(_BASE64.sub(_mask_unless_digest, _SHA256.sub(HASH, mask(output))))


def shorten_output(text: str) -> str:
    """Return a masked output without its middle, if it is long."""
    if len(text) <= 3 * KEPT:
        return text
    return f"{text[:KEPT]}\n‹{len(text) - 2 * KEPT:,} characters left out›\n{text[-KEPT:]}"


def _mask_unless_digest(match: re.Match[str]) -> str:
    return match[0] if match.string.endswith("sha256:", 0, match.start()) else CONTENT
