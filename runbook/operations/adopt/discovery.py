"""Find all hosts of a cluster, beginning with any of them.

zoo.cfg and /etc/mesos/zk name the members of the ensemble. The znodes of the elections name the masters and the
instances of Marathon, and the state of the leading master names the slaves.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

from runbook.errors import RunbookError, SecretError
from runbook.operations.adopt.protection import protected
from runbook.operations.adopt.survey import HostSurvey, survey, zookeeper_url
from runbook.remote.hosts import Hosts
from runbook.services.common.protection import Protection
from runbook.services.common.zookeeper_session import session_of
from runbook.services.marathon.checks import members_of
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.election import address_of, read_election
from runbook.services.zookeeper.config import ServerLine
from runbook.site import ROLES, Role, Site
from runbook.site.ssh_config import SshConfig, portable, read_config

ALL = tuple(role for role in ROLES if role != "registry_web")
DEFAULT_PATH = "/marathon"
"""The path of Marathon's state if its flag `zk` is not set."""


@dataclass(frozen=True)
class Access:
    """How the hosts are reached: the user, the port, the private key, the trusted host keys, and the password for sudo.

    `become_password` is a reference to a secret.
    """

    user: str = "root"
    port: int = 22
    key: Path | None = None
    known_hosts: Path | None = None
    become_password: str | None = None
    ca: Path | None = field(default=None, kw_only=True)
    """The CA of Marathon and Mesos, if they speak HTTPS."""
    config: Path | None = None
    """OpenSSH's configuration, which supplies the fields in `inherited`. Set both with `configured`."""
    inherited: frozenset[str] = frozenset()
    aliases: Mapping[str, str] = field(default_factory=dict)
    """The aliases by which the user named hosts, by address."""

    def configured(self, config: Path, names: Sequence[str], left_out: Collection[str]) -> tuple[Access, list[str]]:
        """Return this access with a configuration of OpenSSH, and the addresses of hosts that may be named by alias.

        `left_out`: which of `user` and `port` the configuration may supply. Raises ParameterError.
        """
        openssh = read_config(config)
        located = dict(map(openssh.locate, names))
        user = openssh.user_of(names) if "user" in left_out else None
        inherited = frozenset(name for name in left_out if name != "user" or user)
        aliases = {address: alias for address, alias in located.items() if alias}
        return replace(self, user=user or self.user, config=config, inherited=inherited, aliases=aliases), list(located)

    def of_host(self, address: str) -> dict[str, dict[str, str]]:
        """Return the section `ssh` of the host that is reached at an address; empty if it has no alias."""
        alias = self.aliases.get(address) or (self._openssh.locate(address)[1] if self._openssh else None)
        return {"ssh": {"alias": alias}} if alias else {}

    @cached_property
    def _openssh(self) -> SshConfig | None:
        return read_config(self.config) if self.config else None

    @property
    def parameters(self) -> dict[str, str | int]:
        """The section `ssh` of the parameters."""
        values: dict[str, str | int | None] = {
            "config": portable(self.config) if self.config else None,
            "user": self.user,
            "port": self.port,
            "key": _absolute(self.key),
            "known_hosts": _absolute(self.known_hosts),
            "become": "none" if self.user == "root" else "sudo",
            "become_password": self.become_password,
        }
        return {name: value for name, value in values.items() if value is not None and name not in self.inherited}

    def site(self, addresses: Sequence[str], **sections: object) -> Site:
        """Return a preliminary site with hosts at these addresses, which have all roles.

        Raises ParameterError for an invalid address, user or reference.
        """
        hosts = [
            {"name": name, "address": address, "roles": [role for role in ALL if role != "registry" or not position]}
            | self.of_host(address)
            for position, (name, address) in enumerate(zip(unique_names(addresses), addresses, strict=True))
        ]
        even = {"zookeeper": {"allow_even": True}, "mesos": {"master": {"allow_even": True}}}
        data = {"name": "preliminary", "ssh": self.parameters, "hosts": hosts, **even, **sections}
        return Site.parse(json.dumps(data), Path("command line"))


def unique_names(names: Iterable[str]) -> list[str]:
    """Return names for parameter files: in lower case, with hyphens in place of other characters, none twice."""
    unique: list[str] = []
    for name in names:
        plain = re.sub(r"[^a-z0-9]+", "-", name.lower()).strip("-")[:50] or "host"
        same = sum(other == plain or other.startswith(f"{plain}-again-") for other in unique)
        unique.append(f"{plain}-again-{same}" if same else plain)
    return unique


@dataclass
class Discovery:
    """The hosts that were found. `announced`: the roles that other hosts report for an address."""

    surveys: list[HostSurvey] = field(default_factory=list)
    unreachable: dict[str, str] = field(default_factory=dict)
    announced: dict[str, set[Role]] = field(default_factory=dict)
    problems: dict[str, None] = field(default_factory=dict)
    """The errors of services that could not be asked for their hosts."""

    def host(self, address: str) -> HostSurvey | None:
        """Return the survey of the host with this address or name."""
        return next((host for host in self.surveys if host.has(address)), None)

    def announce(self, addresses: Iterable[str], role: Role) -> None:
        """Note that the hosts at these addresses have a role."""
        for address in addresses:
            self.announced.setdefault(address, set()).add(role)

    def unsurveyed(self) -> list[str]:
        """Return the announced addresses that have not been surveyed yet."""
        return [address for address in self.announced if not self.host(address) and address not in self.unreachable]


def discover(addresses: Sequence[str], access: Access) -> Discovery:
    """Survey the hosts at `addresses`, and all other hosts of their cluster.

    Raises nothing for a host that fails, and SecretError if a secret of a protected cluster is missing.
    """
    discovery, waiting = Discovery(), list(dict.fromkeys(addresses))
    while waiting:
        with Hosts.of(access.site(waiting)) as hosts:
            for address, result in survey(hosts).items():
                if isinstance(result, str):
                    discovery.unreachable[address] = result
                elif discovery.host(address) is None:
                    discovery.surveys.append(result)
        discovery.announce(members(discovery.surveys), "zookeeper")
        if not (waiting := discovery.unsurveyed()):
            _ask_services(discovery, access)
            waiting = discovery.unsurveyed()
    return discovery


def members(surveys: Iterable[HostSurvey]) -> Iterator[str]:
    """Yield the addresses of the ZooKeeper members, in the order of /etc/mesos/zk, then as zoo.cfg lists them."""
    surveys = tuple(surveys)
    for host in surveys:
        if host.ensemble:
            yield from (member.rpartition(":")[0] or member for member in host.ensemble[0])
    for host in surveys:
        for line in host.member.config.servers.values():
            if server := ServerLine.parse(line):
                yield server.addresses[0][0]


def _ask_services(discovery: Discovery, access: Access) -> None:
    """Ask ZooKeeper and the leading master for the masters, slaves and Marathon instances, and note their roles."""
    ensemble = next((host.ensemble for host in discovery.surveys if host.ensemble), None)
    if ensemble is None:
        return
    addresses, path = ensemble
    names, port = zip(*(address.rsplit(":", 1) for address in addresses), strict=True)
    sections: Mapping[str, object] = {
        "zookeeper": {"allow_even": True, "client_port": int(port[0])},
        "marathon": {"zk_path": marathon_path(discovery.surveys)},
    }
    try:
        site = protected(access.site(names, **sections), discovery.surveys, access.ca)
        with session_of(site) as zookeeper:
            election = read_election(zookeeper, path)
        discovery.announce((_host(master.address) for master in election.masters), "mesos_master")
        discovery.announce((_host(instance.address) for instance in members_of(site)), "marathon")
        if election.leader:
            protection = Protection.of_mesos(site)
            with MesosMaster(protection.url(election.leader.address), protection=protection) as leader:
                slaves = leader.state()["slaves"]
            discovery.announce((_host(address_of(slave["pid"])) for slave in slaves), "mesos_slave")
    except SecretError:
        raise
    except RunbookError as error:
        discovery.problems[error.message] = None


def marathon_path(surveys: Iterable[HostSurvey]) -> str:
    """Return the path of Marathon's state in ZooKeeper, from the first host that sets it."""
    urls = (zookeeper_url(host.daemon("marathon").flag("zk") or "") for host in surveys)
    return next((url[1] for url in urls if url), DEFAULT_PATH)


def _absolute(path: Path | None) -> str | None:
    return str(path.expanduser().absolute()) if path else None


def _host(address: str) -> str:
    return address.rpartition(":")[0]
