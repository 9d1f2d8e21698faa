"""Read what a script printed on a host."""

from __future__ import annotations

import base64

from runbook.remote.hosts import Output


def decoded(text: str) -> str:
    """Return the text that a probe printed in Base64. Bytes that are not UTF-8 are replaced."""
    return base64.b64decode(text).decode("utf-8", "replace")


def failure_of(output: Output, otherwise: str = "") -> str:
    """Return why a script has no result: the connection's error, else stderr, `otherwise`, or the exit status."""
    if output.error:
        return output.error.message
    return output.stderr.strip() or otherwise or f"exit status {output.status}"
