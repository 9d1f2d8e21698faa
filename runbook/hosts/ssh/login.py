"""How to reach a host over SSH."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

import paramiko

from runbook.secrets import Secret, SecretReference
from runbook.site import HostParameters
from runbook.site.ssh_route import ProxyCommand, Route


@dataclass(frozen=True)
class Login:
    """The address, user, key and password with which a host is reached.

    address: where SSH connects to. With `ssh.config` it can differ from the address that services advertise.
    key: the only key to offer. If it is None, the keys of ssh-agent and `identity_files` are tried.
    become: run scripts as root with sudo.
    become_password: returns the password for sudo.
    gateway: the login of the jump host, if there is one.
    relay: the host may exchange uploaded files with other hosts (`relay.py`).
    passphrase: returns the passphrase of the key files.
    advertised: the address of the host within the cluster, if it is not `address`.
    password: where the password of the login is. Without it, only keys are offered.
    known_hosts_files: all files with host keys, of which any may be missing. If it is empty, `known_hosts` must exist.
    The other fields are those of `Route`.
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
    passphrase: Callable[[], Secret] | None = field(default=None, compare=False)  # hosts share equal gateways
    advertised: str | None = None
    known_hosts_files: tuple[Path, ...] = ()
    identity_files: tuple[Path, ...] = ()
    identities_only: bool = False
    certificate_files: tuple[Path, ...] = ()
    agent: str | None = None
    host_key_alias: str | None = None
    proxy: ProxyCommand | None = None
    other_trust: tuple[str, ...] = field(default=(), compare=False)
    password: SecretReference | None = None
    connect_timeout: float | None = None

    @classmethod
    def of(cls, host: HostParameters) -> Login:
        """Return the login of a host of a loaded site, with what `ssh.config` contributes."""
        ssh = host.ssh
        passphrase = ssh.passphrase.resolve if ssh.passphrase else None
        if host.route is not None:
            login = cls._build_from_route(host.route, passphrase)
        else:
            gateway = None
            if via := ssh.gateway:
                gateway = cls(via.address, via.user, via.port, via.key, ssh.known_hosts, passphrase=passphrase)
            login = cls(
                host.address, ssh.user, ssh.port, ssh.key, ssh.known_hosts, gateway=gateway, passphrase=passphrase
            )
        if login.gateway and ssh.gateway and ssh.gateway.password:
            login = replace(login, gateway=replace(login.gateway, password=ssh.gateway.password))
        return replace(
            login,
            password=ssh.password,
            become=ssh.become == "sudo",
            become_password=ssh.become_password.resolve if ssh.become_password else None,
            relay=ssh.relay,
            advertised=host.address if host.address != login.address else None,
        )

    @classmethod
    def _build_from_route(cls, route: Route, passphrase: Callable[[], Secret] | None) -> Login:
        """Return the login for a route of `ssh.config`, with a nested `gateway` login for each jump host."""
        return cls(
            route.hostname,
            route.user,
            route.port,
            key=None,
            known_hosts=route.known_hosts[0],
            gateway=cls._build_from_route(route.jump, passphrase) if route.jump else None,
            passphrase=passphrase,
            known_hosts_files=route.known_hosts,
            identity_files=route.identity_files,
            identities_only=route.identities_only,
            certificate_files=route.certificate_files,
            agent=route.agent,
            host_key_alias=route.host_key_alias,
            proxy=route.proxy,
            other_trust=route.other_trust,
            connect_timeout=route.connect_timeout,
        )

    def __str__(self) -> str:
        via = "" if self.is_direct else f" (by way of {self.gateway or self.proxy})"
        return f"{self.user}@{self.address}:{self.port}{via}"

    @property
    def is_direct(self) -> bool:
        """Whether this machine connects to the SSH server itself, without a jump host or a proxy."""
        return self.gateway is None and self.proxy is None

    @property
    def host_key_name(self) -> str:
        """The name of the host in known_hosts files."""
        if self.host_key_alias:
            return self.host_key_alias
        return self.address if self.port == paramiko.config.SSH_PORT else f"[{self.address}]:{self.port}"

    @property
    def keyscan(self) -> str:
        """The command that prints the host's keys as lines for a known_hosts file."""
        return f"ssh-keyscan -p {self.port} {self.address}"
