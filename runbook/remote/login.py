"""How to reach a host over SSH."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import paramiko

from runbook.secrets import Secret
from runbook.site import HostParameters


@dataclass(frozen=True)
class Login:
    """The address, user and key with which a host is reached.

    key: the private key file. If it is None, the keys of ssh-agent and the user's default keys are tried.
    become: run scripts as root with sudo.
    become_password: returns the password for sudo.
    gateway: the login of the jump host, if there is one.
    relay: the host may exchange uploaded files with other hosts (`relay.py`).
    """

    address: str
    user: str
    port: int
    key: Path | None
    known_hosts: Path
    become: bool = False
    become_password: Callable[[], Secret] | None = None
    gateway: Login | None = None
    relay: bool = False

    @classmethod
    def of(cls, host: HostParameters) -> Login:
        """Return the login that the parameters describe."""
        ssh = host.ssh
        via = ssh.gateway
        gateway = Login(via.address, via.user, via.port, via.key, ssh.known_hosts) if via else None
        password = ssh.become_password.resolve if ssh.become_password else None
        return cls(
            host.address,
            ssh.user,
            ssh.port,
            ssh.key,
            ssh.known_hosts,
            ssh.become == "sudo",
            password,
            gateway,
            ssh.relay,
        )

    def __str__(self) -> str:
        via = f" (by way of {self.gateway})" if self.gateway else ""
        return f"{self.user}@{self.address}:{self.port}{via}"

    @property
    def is_direct(self) -> bool:
        """Whether this machine connects to the SSH server itself, without a jump host or a proxy."""
        return self.gateway is None

    @property
    def host_key_name(self) -> str:
        """The name of the host in known_hosts files."""
        return self.address if self.port == paramiko.config.SSH_PORT else f"[{self.address}]:{self.port}"

    @property
    def keyscan(self) -> str:
        """The command that prints the host's keys as lines for a known_hosts file."""
        return f"ssh-keyscan -p {self.port} {self.address}"
