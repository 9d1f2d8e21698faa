"""Decide whether a host certificate proves the identity of a host.

Sources: PROTOCOL.certkeys; check_host_cert in sshconnect.c and sshkey_cert_check_host in sshkey.c of OpenSSH 9.2.
"""

import base64
import time
from collections.abc import Collection
from datetime import UTC, datetime

import paramiko
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization


class HostCertificate:
    """The certificate that a host presented. Raises ValueError if it is malformed.

    authority: the public key that signed it, in the format of the SSH protocol.
    """

    def __init__(self, kind: str, blob: bytes) -> None:
        try:
            loaded = serialization.load_ssh_public_identity(kind.encode() + b" " + base64.b64encode(blob))
        except UnsupportedAlgorithm as error:
            raise ValueError(str(error)) from error
        if not isinstance(loaded, serialization.SSHCertificate):
            raise ValueError(f"{kind} is not a certificate")
        line = loaded.signature_key().public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH)
        self.authority = base64.b64decode(line.split()[1])
        signature = paramiko.Message(blob.rpartition(self.authority)[2]).get_binary()
        self._algorithm = paramiko.Message(signature).get_binary()
        self._certificate = loaded

    def defect(self, name: str, authorities: Collection[bytes]) -> str | None:
        """Return why the certificate is not valid for the host `name`, or None if it is valid."""
        certificate, now = self._certificate, time.time()
        if self.authority not in authorities:
            return "is signed by an authority that is not listed for this host"
        if self._algorithm == b"ssh-rsa":
            return "is signed with SHA-1"
        try:
            certificate.verify_cert_signature()
        except InvalidSignature:
            return "has a wrong signature"
        if certificate.type is not serialization.SSHCertificateType.HOST:
            return "is a user certificate"
        if now < certificate.valid_after:
            return "is not valid yet"
        if now >= certificate.valid_before:
            return f"expired on {datetime.fromtimestamp(certificate.valid_before, UTC):%Y-%m-%d %H:%M} UTC"
        principals = [principal.decode("utf-8", "backslashreplace") for principal in certificate.valid_principals]
        if principals and name not in principals:
            return f"is for {', '.join(map(repr, principals))}, not for {name!r}"
        return "has critical options" if certificate.critical_options else None
