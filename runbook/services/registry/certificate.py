"""Validation of the registry's certificate before any host is changed.

A certificate that Docker would refuse is refused here. Docker verifies certificates like Go's crypto/tls: the
certificate must be signed by a CA in /etc/docker/certs.d/HOST:PORT (or be in that directory itself), be valid now, be
allowed for servers, and contain the registry's address in its subject alternative names. The common name is ignored
(for DNS names, from Go 1.15 on). The verifier of `cryptography` is not used: it follows the stricter rules of public
CAs, and would refuse certificates that Docker accepts.

Sources: 'Verify repository client with certificates' of Docker's documentation; RFC 5280, RFC 6125.
"""

import ipaddress
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import ExtendedKeyUsageOID

from runbook._util.paths import read_regular
from runbook._util.shell_text import quote
from runbook.errors import ParameterError, Problem
from runbook.site import Site

CHAIN_LENGTH = 8
"""Maximum number of certificates in the chain from the registry's certificate to its CA."""
_SERVER = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}


@dataclass(frozen=True)
class Certificate:
    """The contents of the files in `registry.tls`, in PEM format.

    `chain` is the registry's certificate, followed by intermediate certificates if there are any.
    """

    chain: bytes
    key: bytes
    ca: bytes

    @classmethod
    def of(cls, site: Site) -> Certificate | None:
        """Return the certificate of the site's registry, or None if the registry uses plain HTTP.

        Raises ParameterError with every reason why Docker would refuse the certificate now.
        """
        tls = site.registry.tls
        if site.registry.security != "tls" or tls is None or site.registry_address is None:
            return None
        problems: list[Problem] = []

        def refuse(field: str, message: str, hint: str) -> None:
            problems.append(Problem(site.file, 0, f"registry.tls.{field}", message, hint))

        contents: dict[str, bytes] = {}
        for field, path in tls:
            try:
                contents[field] = read_regular(path, 1 << 20)
            except OSError as error:
                refuse(field, f"cannot read {path}: {error.strerror}", "put the file there, or correct the path")
        if not problems:
            host = site.registry_address.rpartition(":")[0]
            for field, message, hint in _find_problems(contents, tls.key, host, datetime.now(UTC)):
                refuse(field, f"{getattr(tls, field)} {message}", hint)
        if problems:
            raise ParameterError(problems)
        return cls(contents["certificate"], contents["key"], contents["ca"])

    @property
    def expires(self) -> datetime:
        """The time when the registry's certificate expires, in UTC."""
        return x509.load_pem_x509_certificates(self.chain)[0].not_valid_after_utc


def _find_problems(
    contents: dict[str, bytes], key_file: Path, host: str, now: datetime
) -> Iterator[tuple[str, str, str]]:
    """Yield field, message and hint of each problem with the contents of the files."""
    certificates = {}
    for field in ("certificate", "ca"):
        try:
            certificates[field] = x509.load_pem_x509_certificates(contents[field])
        except ValueError:
            yield field, "contains no PEM certificate", "use a file that begins with -----BEGIN CERTIFICATE-----"
            return
    chain, authorities = certificates["certificate"], certificates["ca"]
    leaf = chain[0]
    yield from _find_key_problems(contents["key"], key_file, leaf)
    if now >= leaf.not_valid_after_utc:
        yield "certificate", f"expired on {leaf.not_valid_after_utc:%Y-%m-%d %H:%M} UTC", "get a new certificate"
    if now < leaf.not_valid_before_utc:
        begins = f"{leaf.not_valid_before_utc:%Y-%m-%d %H:%M} UTC"
        yield "certificate", f"is not valid before {begins}", "check the clock of this machine, or wait"
    if not _is_valid_for(leaf, host):
        yield (
            "certificate",
            f"is valid for {', '.join(_list_alt_names(leaf)) or 'no address'}, but the registry's address is {host}",
            f"get a certificate with the subject alternative name {'IP' if _is_address(host) else 'DNS'}:{host} "
            "(Docker ignores the common name)",
        )
    usages = _find_extension(leaf, x509.ExtendedKeyUsage)
    if usages is not None and _SERVER.isdisjoint(usages):
        yield (
            "certificate",
            "may not be used by a server",
            "get a certificate with serverAuth in its extended key usages, or without any",
        )
    if (root := _find_root_ca(chain, authorities)) is None:
        subjects = ", ".join(ca.subject.rfc4514_string() or "a CA without a name" for ca in authorities)
        yield (
            "certificate",
            f"is not signed by {subjects}, nor by another certificate in its file",
            "set registry.tls.ca to the CA that signed it (with CA:TRUE in its basic constraints); append intermediate "
            "certificates to the certificate",
        )
    elif now >= root.not_valid_after_utc:
        yield "ca", f"expired on {root.not_valid_after_utc:%Y-%m-%d %H:%M} UTC", "renew the CA"


def _find_key_problems(content: bytes, file: Path, certificate: x509.Certificate) -> Iterator[tuple[str, str, str]]:
    """Yield field, message and hint of each problem with the private key: its mode, format or certificate."""
    mode = file.stat().st_mode
    if mode & (stat.S_IRWXG | stat.S_IRWXO):
        hint = f"chmod 600 {quote(file)}"
        yield "key", f"is accessible to users other than its owner (mode {stat.S_IMODE(mode):o})", hint
    try:
        key = serialization.load_pem_private_key(content, password=None)
    except TypeError:
        yield "key", "is encrypted, but the registry cannot ask for a passphrase", "store it unencrypted, with mode 600"
        return
    except ValueError:
        yield "key", "contains no PEM private key", "use a PEM file whose first line has BEGIN PRIVATE KEY"
        return
    form = (serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    if key.public_key().public_bytes(*form) != certificate.public_key().public_bytes(*form):
        yield "key", "belongs to another certificate", "use the key with which registry.tls.certificate was created"


def _find_extension[Extension: x509.ExtensionType](
    certificate: x509.Certificate, kind: type[Extension]
) -> Extension | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def _list_alt_names(certificate: x509.Certificate) -> tuple[str, ...]:
    """Return the DNS names and IP addresses in the subject alternative names of a certificate."""
    names = _find_extension(certificate, x509.SubjectAlternativeName)
    if names is None:
        return ()
    return (*names.get_values_for_type(x509.DNSName), *map(str, names.get_values_for_type(x509.IPAddress)))


def _is_valid_for(certificate: x509.Certificate, host: str) -> bool:
    """Return whether the certificate is valid for `host`, a DNS name or an IP address."""
    names = [name.lower() for name in _list_alt_names(certificate)]
    label, _, domain = host.partition(".")
    return host in names or bool(label and domain and not _is_address(host) and f"*.{domain}" in names)


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def _find_root_ca(
    chain: Sequence[x509.Certificate], authorities: Sequence[x509.Certificate]
) -> x509.Certificate | None:
    """Return the CA that signed `chain[0]`, directly or through intermediate certificates; None if none did."""
    current = chain[0]
    for _ in range(CHAIN_LENGTH):
        if current in authorities:
            return current
        issuers = [ca for ca in (*authorities, *chain[1:]) if ca != current and _has_signed(ca, current)]
        if not issuers:
            return None
        if issuers[0] in authorities:
            return issuers[0]
        current = issuers[0]
    return None


def _has_signed(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    """Return whether `authority` is a CA (Go requires this of an issuer) and has signed `certificate`."""
    constraints = _find_extension(authority, x509.BasicConstraints)
    if constraints is None or not constraints.ca:
        return False
    try:
        certificate.verify_directly_issued_by(authority)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True
