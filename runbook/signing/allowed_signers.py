"""Whose signatures count: the allowed signers file of ssh-keygen.

Each line has principals, optional options, the type of the key and the key in base64. Sources: ssh-keygen(1), "ALLOWED
SIGNERS"; sshsig.c of OpenSSH.
"""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from runbook.errors import SigningError
from runbook.paths import NotText, decode, read_regular
from runbook.signing.keys import fingerprint

NAMESPACE = "runbook"
"""The namespace of the runbook's signatures, for lines with the option `namespaces`."""
LARGEST = 1 << 20
"""Maximum size in bytes of the file."""
_FIELD = re.compile(r'(?:[^\s"]|"(?:[^"\\]|\\.)*")+')
_OPTION = re.compile(r'([\w-]+)(?:="((?:[^"\\]|\\.)*)"|=([^",]*))?(?:,|$)')
_KEY_TYPE = re.compile(r"(ssh|ecdsa|sk)-[\w.@-]+")
_TIME = re.compile(r"(\d{8}|\d{12}|\d{14})(Z?)")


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
    """The content of an allowed signers file."""

    path: Path
    signers: tuple[AllowedSigner, ...] = field(repr=False)

    @classmethod
    def load(cls, path: Path) -> AllowedSigners:
        """Read an allowed signers file.

        Raises SigningError, with the line, for a line that is damaged or has `cert-authority`, which is not supported.
        """
        try:
            text = decode(read_regular(path, LARGEST), comments=True)
        except (OSError, NotText) as error:
            reason = error.strerror if isinstance(error, OSError) else error
            raise SigningError(f"{path}: cannot be read: {reason}", "name an allowed signers file") from error
        lines = ((number, line.strip()) for number, line in enumerate(text.splitlines(), 1))
        return cls(path, tuple(_parse(path, number, line) for number, line in lines if line and line[0] != "#"))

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


def _parse(path: Path, number: int, line: str) -> AllowedSigner:
    def refused(message: str, hint: str) -> SigningError:
        return SigningError(f"{path}:{number}: {message}", hint)

    form = "write: PRINCIPALS [OPTIONS] ssh-ed25519 KEY, as ssh-keygen(1) describes under ALLOWED SIGNERS"
    fields = _FIELD.findall(line) or [""]
    options: Mapping[str, str] = {}
    if _KEY_TYPE.fullmatch(fields[0]):
        raise refused("no principals before the key", form)
    if len(fields) > 1 and not _KEY_TYPE.fullmatch(fields[1]):
        text = fields.pop(1)
        parsed = list(_OPTION.finditer(text))
        options = {match[1].lower(): match[2] if match[2] is not None else match[3] or "" for match in parsed}
        if "cert-authority" in options:
            raise refused("cert-authority is not supported", "list the keys of the signers instead")
        unknown = options.keys() - {"namespaces", "valid-after", "valid-before"}
        if unknown or "".join(match[0] for match in parsed) != text:
            raise refused(f"unknown options: {text}", "use namespaces, valid-after and valid-before")
    if len(fields) < 3 or not _KEY_TYPE.fullmatch(fields[1]):
        raise refused("not a line of an allowed signers file", form)
    try:
        return AllowedSigner(
            number,
            fields[0].strip('"'),
            fingerprint(fields[2]),
            options.get("namespaces"),
            _time(options.get("valid-after")),
            _time(options.get("valid-before")),
        )
    except ValueError as error:
        raise refused(str(error), form) from None


def _time(text: str | None) -> datetime | None:
    """Return a time of ssh-keygen, `YYYYMMDD[HHMM[SS]][Z]`. Without Z it is in the time zone of this machine."""
    if text is None:
        return None
    match = _TIME.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not a time like 20261231 or 202612312359Z")
    time = datetime.strptime(match[1].ljust(14, "0"), "%Y%m%d%H%M%S")
    return time.replace(tzinfo=UTC) if match[2] else time.astimezone(UTC)
