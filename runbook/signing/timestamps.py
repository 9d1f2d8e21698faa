"""Timestamps of RFC 3161: a timestamp authority (TSA) confirms that data existed at a time. `openssl ts` does the work.

Source: openssl-ts(1ssl); RFC 3161, section 3.4 (transport over HTTP).
"""

import re
import subprocess
from datetime import UTC, datetime
from pathlib import Path

lazy import requests
lazy import urllib3

from runbook._util.hashing import sha256
from runbook.errors import SigningError

PATIENCE = 10.0
"""Seconds to wait for the authority to connect, and for its answer."""
LARGEST = 1 << 16
"""Maximum size in bytes of an answer; a timestamp with its certificates has a few thousand."""
_HINT = "check that signing.tsa in the settings is the URL of a working timestamp authority (RFC 3161)"
_VERIFY_HINT = (
    "check that the file in --authorities has the root certificate of the timestamp authority; "
    "if it has, the timestamp may be damaged or belong to other data"
)


def request(url: str, data: bytes) -> bytes:
    """Return the timestamp of `data` from the authority at `url`: a TimeStampResp in DER.

    Only the SHA-256 of the data is sent. Raises SigningError if the authority does not grant a timestamp, or if
    the timestamp is not for this request (RFC 3161, 2.2).
    """
    query = _run_openssl_ts("-query", "-digest", sha256(data), "-sha256", "-cert")
    headers = {"Content-Type": "application/timestamp-query"}
    try:
        with requests.post(url, data=query, headers=headers, timeout=PATIENCE, stream=True) as answer:
            answer.raise_for_status()
            response = answer.raw.read(LARGEST + 1, decode_content=True)
    except (requests.RequestException, urllib3.exceptions.HTTPError, OSError) as error:  # `raw` raises urllib3's
        raise SigningError(f"{url}: no timestamp: {error}", _HINT) from error
    if len(response) > LARGEST:
        raise SigningError(f"{url}: no timestamp: the answer is larger than {LARGEST} bytes", _HINT)
    time_of(response)
    asked, granted = _read_digest_and_nonce("-query", query), _read_digest_and_nonce("-reply", response)
    if differing := [name for name in asked if asked[name] != granted[name]]:
        raise SigningError(f"{url}: no timestamp: the answer has a different {' and '.join(differing)}", _HINT)
    return bytes(response)


def _read_digest_and_nonce(kind: str, message: bytes) -> dict[str, list[str]]:
    """Return the parts of a request (`-query`) that its answer (`-reply`) must repeat."""
    text = _run_openssl_ts(kind, "-in", "/dev/stdin", "-text", stdin=message).decode(errors="replace")
    return {
        "digest": re.findall(r"^(?:Hash Algorithm: .*| +[0-9a-f]{4} - .*)$", text.partition("\nNonce:")[0], re.M),
        "nonce": re.findall(r"^Nonce: .*$", text, re.M),
    }


def time_of(response: bytes) -> datetime:
    """Return the time in a timestamp, which is not verified. Raises SigningError if it is damaged or not granted."""
    text = _run_openssl_ts("-reply", "-in", "/dev/stdin", "-text", stdin=response).decode(errors="replace")
    time = re.search(r"^Time stamp: (\w{3} +\d+ [\d:]{8})(?:\.\d+)? (\d{4}) GMT$", text, re.MULTILINE)
    if time is None:
        status = re.search(r"^Status: (.*)$", text, re.MULTILINE)
        raise SigningError(f"the authority granted no timestamp: {status[1] if status else 'no status'}", _HINT)
    return datetime.strptime(f"{time[1]} {time[2]}", "%b %d %H:%M:%S %Y").replace(tzinfo=UTC)


def verify(response: bytes, data: bytes, authorities: Path) -> datetime:
    """Verify with openssl that the timestamp `response` is for `data`, and return its time.

    `authorities` is a PEM file with the root certificates that are trusted. The certificate of the authority must have
    been valid at the time of the timestamp. Raises SigningError if the timestamp is not valid.
    """
    time = time_of(response)
    valid = ("-CAfile", str(authorities), "-attime", str(int(time.timestamp())))
    _run_openssl_ts("-verify", "-digest", sha256(data), "-in", "/dev/stdin", *valid, stdin=response)
    return time


def _run_openssl_ts(*arguments: str, stdin: bytes = b"") -> bytes:
    """Run `openssl ts`, and return its output. Raises SigningError if it fails or is not installed."""
    try:
        return subprocess.run(["openssl", "ts", *arguments], input=stdin, capture_output=True, check=True).stdout
    except FileNotFoundError as error:
        raise SigningError("timestamps need openssl, which is not installed", "install openssl") from error
    except subprocess.CalledProcessError as error:
        lines = error.stderr.decode(errors="replace").strip().splitlines()
        hint = _VERIFY_HINT if arguments[0] == "-verify" else _HINT
        raise SigningError(f"openssl ts {arguments[0]}: {lines[-1] if lines else 'failed'}", hint) from error
