"""Whose signatures count: the allowed signers file of ssh-keygen.

Each line has principals, optional options, the type of the key and the key in base64. Sources: ssh-keygen(1), "ALLOWED
SIGNERS"; sshsig.c of OpenSSH.
"""

import base64
import fnmatch
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from runbook._util.paths import decode, read_regular
from runbook.errors import SigningError
from runbook.signing.keys import TYPE, SshPublicKey, fingerprint

NAMESPACE = "runbook"
"""The namespace of the runbook's signatures, for lines with the option `namespaces`."""
LARGEST = 1 << 20
"""Maximum size in bytes of the file."""
_FIELD = re.compile(r'(?:[^\s"]|"(?:[^"\\]|\\.)*")+')
_OPTION = re.compile(r'([\w-]+)(?:="((?:[^"\\]|\\.)*)"|=([^",]*))?(?:,|$)')
_OPTIONS = frozenset({"namespaces", "valid-after", "valid-before"})
_TIME = re.compile(r"(\d{8}|\d{12}|\d{14})(Z|UTC)?", re.IGNORECASE)
_FORM = "write: PRINCIPALS [OPTIONS] ssh-ed25519 KEY, as ssh-keygen(1) describes under ALLOWED SIGNERS"


@dataclass(frozen=True)
class AllowedSigner:
    """A line of the file. `principals` are comma-separated patterns, normally mail addresses."""

    line: int
    principals: str
    fingerprint: str
    namespaces: str | None = None
    valid_after: datetime | None = None
    valid_before: datetime | None = None

    def objection(self, time: datetime) -> str | None:
        """Return why a signature that was made at `time` does not count; None if it does."""
        if self.namespaces is not None and not matches(self.namespaces, NAMESPACE):
            return f"its key is only for the namespaces {self.namespaces}, not for {NAMESPACE}"
        if self.valid_after is not None and time < self.valid_after:
            return f"its key is valid only after {self.valid_after:%Y-%m-%d %H:%M} UTC"
        if self.valid_before is not None and time > self.valid_before:
            return f"its key was valid only before {self.valid_before:%Y-%m-%d %H:%M} UTC"
        return None


@dataclass(frozen=True)
class AllowedSigners:
    path: Path
    signers: tuple[AllowedSigner, ...] = field(repr=False)

    @classmethod
    def load(cls, path: Path) -> AllowedSigners:
        """Read an allowed signers file.

        Raises SigningError, with the line, for a line that ssh-keygen rejects, and for `cert-authority`. Unlike for
        ssh-keygen, the single value of an option needs no quotes.
        """
        try:
            text = decode(read_regular(path, LARGEST), errors="replace")  # comments may have any encoding
        except OSError as error:
            raise SigningError(f"{path}: cannot be read: {error.strerror}", "name an allowed signers file") from error
        lines = ((number, line.strip()) for number, line in enumerate(text.splitlines(), 1))
        return cls(path, tuple(_parse_line(path, number, line) for number, line in lines if line and line[0] != "#"))

    def find(self, key: str, time: datetime) -> tuple[str | None, str]:
        """Look up the signer of a signature that was made at `time` with the key of this fingerprint.

        Returns the principals and an empty text, or None and the reason why the signature does not count.
        """
        reason = f"its key is not in {self.path}"
        for signer in self.signers:
            if signer.fingerprint == key:
                objection = signer.objection(time)
                if objection is None:
                    return signer.principals, ""
                reason = f"{self.path}:{signer.line}: {objection}"
        return None, reason


def matches(patterns: str, name: str) -> bool:
    """Return whether a pattern list of ssh_config(5) accepts `name`: one pattern matches, and no negated one does."""
    listed = [pattern.replace("[", "[[]") for pattern in patterns.split(",")]  # only * and ? are special
    if any(fnmatch.fnmatchcase(name, pattern[1:]) for pattern in listed if pattern.startswith("!")):
        return False
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in listed if not pattern.startswith("!"))


def _parse_line(path: Path, number: int, line: str) -> AllowedSigner:
    """Return the signer in a line of the file. Raises SigningError with the path and the line's number."""
    try:
        return _parse_signer(number, _FIELD.findall(line))
    except SigningError as error:
        raise SigningError(f"{path}:{number}: {error.message}", error.hint) from None
    except ValueError as error:
        raise SigningError(f"{path}:{number}: {error}", _FORM) from None


def _parse_signer(number: int, fields: Sequence[str]) -> AllowedSigner:
    """Return the signer of a line. Raises SigningError and ValueError for a line that ssh-keygen does not accept."""
    position = next((index for index in range(3) if _is_key(*fields[index : index + 2])), None)
    if position is None:
        raise ValueError("no valid public key: it is missing, damaged, or does not match the key type before it")
    if position == 0:
        raise ValueError("no principals before the key")
    if "\ufffd" in "".join(fields[:position]):
        raise SigningError("not UTF-8 text", "save the file as UTF-8")
    principals = fields[0].strip('"')
    if all(pattern.startswith("!") or not pattern for pattern in principals.split(",")):
        raise SigningError(
            f"the principals {fields[0]} are all negated or empty, so they match no name", "add a principal without `!`"
        )
    options = _parse_options(fields[1]) if position == 2 else {}
    after, before = _parse_time(options.get("valid-after")), _parse_time(options.get("valid-before"))
    if after and before and before <= after:
        raise SigningError("valid-before is not later than valid-after", "correct one of the times")
    key = fingerprint(fields[position + 1])
    return AllowedSigner(number, principals, key, options.get("namespaces"), after, before)


def _is_key(kind: str = "", encoded: str = "") -> bool:
    """Return whether two fields are a type and a key of that type, which begins with its type (RFC 4253, 6.6)."""
    try:
        blob = base64.b64decode(encoded, validate=True)
        if kind == TYPE:
            SshPublicKey.parse(f"{kind} {encoded}")
    except ValueError:
        return False
    return bool(kind) and blob.startswith(len(kind).to_bytes(4) + kind.encode())


def _parse_options(text: str) -> dict[str, str]:
    """Return the values of a line's options by their names in lower case. Raises SigningError."""
    parsed = list(_OPTION.finditer(text))
    names = [match[1].lower() for match in parsed]
    if "cert-authority" in names:
        raise SigningError("cert-authority is not supported", "list the keys of the signers instead")
    if set(names) - _OPTIONS or "".join(match[0] for match in parsed) != text or text.endswith(","):
        raise SigningError(f"unknown options: {text}", "use namespaces, valid-after and valid-before")
    for name, match in zip(names, parsed, strict=True):
        if names.count(name) > 1:
            raise SigningError(f"{name} is given twice", "keep one of them")
        if match[2] is None and not match[3]:
            raise SigningError(f"{name} has no value", f'write: {name}="VALUE"')
    return {name: match[3] or match[2] for name, match in zip(names, parsed, strict=True)}


def _parse_time(text: str | None) -> datetime | None:
    """Return a time of ssh-keygen, `YYYYMMDD[HHMM[SS]][Z|UTC]`. Without a suffix it is this machine's local time."""
    if text is None:
        return None
    match = _TIME.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not a time like 20261231 or 202612312359Z")
    time = datetime.strptime(match[1].ljust(14, "0"), "%Y%m%d%H%M%S")
    return time.replace(tzinfo=UTC) if match[2] else time.astimezone(UTC)
