"""Host keys: read a known_hosts file as OpenSSH does, and accept or refuse the key that a host presents.

paramiko parses the lines. Its class HostKeys supports neither markers (@revoked, @cert-authority) nor patterns, returns
only one key of each type, and compares every line with every other: with 200 hosts that takes longer than their
handshakes. It raises InvalidHostKey for a file with a marker. `ssh-keygen -F` takes 7 ms of CPU per host, in each
kernel: for 50 hosts, that is a third of the client's time in benchmarks/results/converge.md.

Sources: sshd(8), "SSH_KNOWN_HOSTS FILE FORMAT"; hostfile.c and match.c of OpenSSH.
"""

import base64
import hmac
import os
import re
import shlex
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import paramiko
from paramiko.hostkeys import HostKeyEntry, InvalidHostKey

from runbook._util.paths import cached_until_modified, read_regular
from runbook.errors import HostKeyChanged, HostKeyRevoked, HostKeyUnknown
from runbook.hosts.ssh.host_certificates import HostCertificate
from runbook.hosts.ssh.login import Login
from runbook.signing import allowed_signers

LARGEST = 64 << 20
"""Maximum size in bytes of a known_hosts file: some 100,000 hosts."""
_CERT_AUTHORITY, _REVOKED = "@cert-authority", "@revoked"
_HASHED = re.compile(r"\|1\|{0}\|{0}".format("([A-Za-z0-9+/]{26}[AEIMQUYcgkosw048]=)"))  # twice 20 bytes in Base64


@dataclass(frozen=True)
class _Line:
    number: int
    marker: str
    names: str
    key_type: str
    data: str

    def matches(self, name: str) -> bool:
        """Return whether the line applies to `name` (in lower case): a pattern matches, and no negated one does."""
        if not self.names.startswith("|"):
            return allowed_signers.matches(self.names.lower(), name)
        if self._hashed is None:
            return False
        salted, digest = self._hashed
        candidate = salted.copy()
        candidate.update(name.encode())
        return candidate.digest() == digest

    @cached_property
    def _hashed(self) -> tuple[hmac.HMAC, bytes] | None:
        """The HMAC with the line's salt, and the hash of its name; None unless `HashKnownHosts` would write it so.

        Each host is compared with each hashed line, so a line is decoded only once.
        """
        if not (parts := _HASHED.fullmatch(self.names)):
            return None
        salt, digest = map(base64.b64decode, parts.groups())
        return hmac.new(salt, digestmod="sha1"), digest

    def key(self) -> paramiko.PKey | None:
        """Return the key, or None if paramiko does not support its type. Raises ValueError if the line is damaged."""
        try:
            entry = HostKeyEntry.from_line(f"{self.names} {self.key_type} {self.data}")
        except (InvalidHostKey, ValueError, OverflowError, AssertionError, paramiko.SSHException) as error:
            reason = error.exc if isinstance(error, InvalidHostKey) else error
            raise ValueError(f"line {self.number}: {reason}") from error
        if entry is None or entry.key is None:
            return None
        if entry.key.get_name() != self.key_type:
            raise ValueError(
                f"line {self.number}: the key is declared as {self.key_type}, but is {entry.key.get_name()}"
            )
        return entry.key


@dataclass
class KnownKeys:
    """The entries of a known_hosts file for one host.

    keys: trusted keys. One that is also in `revoked` is refused.
    authorities: the line numbers of @cert-authority entries.
    damaged: the number of each unreadable line, with the reason.
    other_port: True if the keys are listed for the address without the port. A different key then counts as unknown,
        not as changed.
    signers: the keys of those authorities.
    """

    keys: list[paramiko.PKey] = field(default_factory=list)
    revoked: list[paramiko.PKey] = field(default_factory=list)
    authorities: list[int] = field(default_factory=list)
    damaged: list[str] = field(default_factory=list)
    other_port: bool = False
    signers: list[paramiko.PKey] = field(default_factory=list)

    @property
    def types(self) -> set[str]:
        """The types of the trusted keys."""
        return {key.get_name() for key in self.keys}


class KnownHosts:
    """The lines of a known_hosts file, indexed by host name."""

    def __init__(self, text: str) -> None:
        self._named: dict[str, list[_Line]] = defaultdict(list)
        self._others: list[_Line] = []  # with patterns or hashed names
        for line in _parse_lines(text):
            if set(line.names) & set("*?!|"):
                self._others.append(line)
            else:
                for name in line.names.lower().split(","):
                    self._named[name].append(line)

    def known(self, address: str, port: int) -> KnownKeys:
        """Return the entries for a host.

        For a port other than 22, its keys are listed under `[address]:port`. If there are none, those of the address
        alone count (check_host_key in OpenSSH's sshconnect.c).
        """
        return _look_up_host([self], address, port)

    def lines(self, name: str) -> list[_Line]:
        """Return the lines that apply to a name in lower case."""
        return [*self._named.get(name, ()), *(line for line in self._others if line.matches(name))]


def _look_up_host(files: Sequence[KnownHosts], address: str, port: int) -> KnownKeys:
    """Return the entries for `[address]:port` in these files; if it has no keys, add those of the bare address."""
    bare = _collect_entries(files, address.lower())
    if port == paramiko.config.SSH_PORT:
        return bare
    known = _collect_entries(files, f"[{address.lower()}]:{port}")
    if known.keys:
        return known
    return KnownKeys(
        bare.keys,
        bare.revoked + known.revoked,
        list(dict.fromkeys(bare.authorities + known.authorities)),
        list(dict.fromkeys(bare.damaged + known.damaged)),
        other_port=True,
        signers=known.signers or bare.signers,
    )


def _collect_entries(files: Sequence[KnownHosts], name: str) -> KnownKeys:
    """Return the keys, revoked keys, authorities and damaged lines that these files have for a name."""
    known = KnownKeys()
    by_marker = {"": known.keys, _REVOKED: known.revoked, _CERT_AUTHORITY: known.signers}
    for line in (line for file in files for line in file.lines(name)):
        if line.marker == _CERT_AUTHORITY:
            known.authorities.append(line.number)
        try:
            key = line.key()
        except ValueError as error:
            known.damaged.append(str(error))
        else:
            by_marker[line.marker].extend([key] if key else [])
    return known


def _parse_lines(text: str) -> Iterator[_Line]:
    """Yield the lines with a key. Comments, empty lines, unknown markers and keys of SSH 1 are skipped.

    OpenSSH also skips `@revoked` if a tab follows it and a blank follows later; here such a line counts.
    """
    for number, line in enumerate(text.split("\n"), 1):
        fields = re.split(r"[ \t\r]+", line.strip(" \t\r"))
        if fields[0].startswith("#"):
            continue
        marker = fields.pop(0) if fields[0].startswith("@") else ""
        if marker in ("", _CERT_AUTHORITY, _REVOKED) and len(fields) > 2 and not fields[1].isdecimal():
            yield _Line(number, marker, *fields[:3])


@cached_until_modified
def _read_known_hosts(path: Path) -> KnownHosts:
    return KnownHosts(read_regular(path, LARGEST).decode("utf-8", errors="surrogateescape"))


def known_keys(login: Login) -> KnownKeys:
    """Return the known_hosts entries for the host of `login`. Raises HostKeyUnknown if a file cannot be read."""
    present = [path for path in login.known_hosts_files if os.path.isfile(path)]
    files = []
    for path in present if login.known_hosts_files else [login.known_hosts]:
        try:
            files.append(_read_known_hosts(path))
        except OSError as error:
            message = f"the known_hosts file {path} cannot be read: {error.strerror}"
            raise HostKeyUnknown(message, _build_file_hint(login)) from error
    if login.host_key_alias:  # listed without a port
        return _look_up_host(files, login.host_key_alias, paramiko.config.SSH_PORT)
    return _look_up_host(files, login.address, login.port)


def _build_file_hint(login: Login) -> str:
    return f"correct ssh.known_hosts; `{login.keyscan}` prints the host's keys, to be compared before they are added"


def place_for_key(login: Login) -> str:
    """Return, for a hint, the file to which a host's key belongs and the command that prints it."""
    file = "a file that you name in ssh.known_hosts" if login.known_hosts == Path(os.devnull) else login.known_hosts
    return f"{file} (`{login.keyscan}` prints the line)"


def fingerprint(key: paramiko.PKey) -> str:
    """Return the fingerprint of a key as OpenSSH prints it: `ssh-ed25519 SHA256:…`."""
    return f"{key.get_name()} {key.fingerprint}"


class HostKeyPolicy(paramiko.MissingHostKeyPolicy):
    """A paramiko policy that accepts the known keys and valid certificates of a host, and refuses all others.

    paramiko itself is given no known keys, because it would compare only one of each type. So it calls this policy for
    every host key.
    """

    def __init__(self, login: Login, known: KnownKeys) -> None:
        self._login = login
        self._known = known

    def missing_host_key(self, client: paramiko.SSHClient, hostname: str, key: paramiko.PKey) -> None:
        """Accept a known key or valid certificate. Raises HostKeyRevoked, HostKeyChanged or HostKeyUnknown."""
        if self._login.proxy is not None:  # it may have just written the key, as FreeIPA's sss_ssh_knownhostsproxy does
            self._known = known_keys(self._login)
        login, known, presented = self._login, self._known, key.asbytes()
        if any(presented == revoked.asbytes() for revoked in known.revoked):
            raise HostKeyRevoked(
                f"{login} presents a host key that {login.known_hosts} marks as @revoked: {fingerprint(key)}",
                "do not connect: others have this key. Give the host a new one (remove the old file in /etc/ssh, "
                f"`ssh-keygen -A`, restart sshd), then add its public key to {login.known_hosts}",
            )
        defect = self._find_certificate_defect(key)
        if defect is None or any(presented == trusted.asbytes() for trusted in known.keys):
            return
        if known.keys and not known.other_port:
            raise HostKeyChanged(
                f"{login} presents a host key that differs from {login.known_hosts}: {fingerprint(key)} instead of "
                f"{' or '.join(map(fingerprint, known.keys))}",
                "find out why first: the host was reinstalled, or someone intercepts the connection. If its console "
                "shows the new key too, remove the old one with "
                f"`ssh-keygen -R {login.host_key_name} -f {shlex.quote(str(login.known_hosts))}`, and add the new one "
                f"to {place_for_key(login)}",
            )
        if known.damaged:
            raise HostKeyUnknown(
                f"the known_hosts file {login.known_hosts} is damaged: {'; '.join(known.damaged)}",
                _build_file_hint(login),
            )
        lines = ", ".join(map(str, known.authorities))
        authorities = f"; {defect} (@cert-authority, line {lines})" if lines else ""
        ignored = (
            f"; unlike ssh, the runbook does not follow {', '.join(login.other_trust)}" if login.other_trust else ""
        )
        raise HostKeyUnknown(
            f"{login.host_key_name} presents a host key that is not in {login.known_hosts}: {fingerprint(key)}"
            f"{authorities}{ignored}",
            "compare the fingerprint with the host's own (ssh-keygen -lf /etc/ssh/ssh_host_*_key.pub on its console), "
            f"then add the key to {place_for_key(login)}",
        )

    def _find_certificate_defect(self, key: paramiko.PKey) -> str | None:
        """Return why no certificate vouches for a key, or None if one does. Raises HostKeyRevoked."""
        login, known = self._login, self._known
        if key.public_blob is None:
            return "it presents no certificate"
        try:
            certificate = HostCertificate(key.public_blob.key_type, key.public_blob.key_blob)
        except ValueError as error:
            return f"its certificate is malformed: {error}"
        if any(certificate.authority == revoked.asbytes() for revoked in known.revoked):
            raise HostKeyRevoked(
                f"{login} presents a certificate of an authority that {login.known_hosts} marks as @revoked",
                "do not connect: others can sign with this authority. Have another authority sign the host's key",
            )
        name = (login.host_key_alias or login.address).lower()
        defect = certificate.defect(name, [signer.asbytes() for signer in known.signers])
        return defect and f"its certificate {defect}"
