"""JSON exactly as the module `json` reads and writes it, several times faster.

Measured reason: with `json` alone, `record verify` of 200 records takes 7 to 8 s of processor time instead of 5 s.

A record is compared byte for byte with what follows from its journal, so the results must not differ. msgspec refuses
a few texts that `json` accepts, such as NaN, half a surrogate pair or a byte order mark: `json` decides about those.
"""

import json
from typing import Any

import msgspec

_REFUSED = (msgspec.DecodeError, ValueError, RecursionError)


def loads(data: bytes) -> Any:
    """Return `json.loads(data)`. Raises the same errors: ValueError and RecursionError."""
    try:
        return msgspec.json.decode(data)
    except _REFUSED:
        return json.loads(data)


def indented(value: object) -> bytes:
    """Return `json.dumps(value, indent=2, ensure_ascii=False)` in UTF-8. Raises the same errors."""
    try:
        # With `indent`, json does not use its C encoder. msgspec only adds blanks: its floats differ (1e16).
        return msgspec.json.format(json.dumps(value, ensure_ascii=False, check_circular=False).encode(), indent=2)
    except _REFUSED:
        return json.dumps(value, indent=2, ensure_ascii=False).encode()
