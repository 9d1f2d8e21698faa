"""Find all hosts of a cluster, beginning with any of them.

zoo.cfg and the daemons' flags name the members of the ensemble. The cluster's own lists (listing.py) name the masters,
the slaves and the instances of Marathon. A name is resolved on the host where it was read, and two addresses are one
host if the same machine answers at both. Clones may share a host key, so the machine id, boot id, host name and network
interfaces must match too.
"""

import json
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import takewhile
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from runbook._util.concurrency import run_concurrently
from runbook.cluster.daemon import DAEMON_ROLES
from runbook.engine.hosts import Hosts
from runbook.hosts.ssh import routes
from runbook.operations.adopt.listing import ListedDaemon, read_lists
from runbook.operations.adopt.protection import protected
from runbook.operations.adopt.reports import DaemonAnswer
from runbook.operations.adopt.survey import (
    DaemonSurvey,
    HostSurvey,
    RefusedLogin,
    machines,
    survey,
    with_url,
    zookeeper_url,
)
from runbook.services.common.machines import is_numeric, is_relative, normal, owners, without_port
from runbook.site import ROLES, Role, Site
from runbook.site.roles import CLUSTER_ROLES
from runbook.site.ssh_config import SshConfig, portable, read_config
from runbook.site.values import Address

_ADDRESS: TypeAdapter[str] = TypeAdapter(Address)
_ASKED_AT_ONCE = 16
DEFAULT_PATH = "/marathon"
"""The path of Marathon's state if its flag `zk` is not set."""


@dataclass(frozen=True)
class Access:
    """How the hosts are reached: the user, the port, the private key, the trusted host keys, and the passwords.

    `password`, that of the login, and `become_password`, that for sudo, are references to secrets.
    """

    user: str = "root"
    port: int = 22
    key: Path | None = None
    known_hosts: Path | None = None
    become_password: str | None = None
    password: str | None = field(default=None, kw_only=True)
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
        """Return {"ssh": {"alias": …}} for the host at an address; {} if it has no alias."""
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
            "key": _format_absolute_path(self.key),
            "password": self.password,
            "known_hosts": _format_absolute_path(self.known_hosts),
            "become": "none" if self.user == "root" else "sudo",
            "become_password": self.become_password,
        }
        return {name: value for name, value in values.items() if value is not None and name not in self.inherited}

    def site(self, addresses: Sequence[str], **sections: object) -> Site:
        """Return a preliminary site with hosts at these addresses, which all have every daemon.

        Raises ParameterError for an invalid address, user or reference.
        """
        hosts = [
            {"name": name, "address": address, "roles": DAEMON_ROLES if position else (*DAEMON_ROLES, "registry")}
            | self.of_host(address)
            for position, (name, address) in enumerate(zip(unique_names(addresses), addresses, strict=True))
        ]
        even = {"zookeeper": {"allow_even": True}, "mesos": {"master": {"allow_even": True}}}
        data = {"name": "preliminary", "ssh": self.parameters, "hosts": hosts, **even, **sections}
        return Site.parse(json.dumps(data), Path("command line"))


def unique_names(names: Iterable[str]) -> list[str]:
    """Return names for parameter files: in lower case, with hyphens in place of other characters, none twice."""
    unique: list[str] = []
    counts = Counter[str]()
    for name in names:
        plain = re.sub(r"[^a-z0-9]+", "-", name.lower()).strip("-")[:50] or "host"
        same = counts[plain]
        counts[plain] += 1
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
    asked: set[Role] = field(default_factory=set)
    """The roles for which the cluster's own list was read."""
    unplaced: dict[tuple[Role, str], None] = field(default_factory=dict)
    """The entries of those lists that identify no host, such as a loopback address."""
    names: dict[str, dict[str, None]] = field(default_factory=dict)
    """The names that the cluster uses for an address."""
    logins: dict[str, HostSurvey | None] = field(default_factory=dict)
    """The host that answered at each address that was tried."""
    ports: dict[Role, dict[str, int]] = field(default_factory=dict)
    """The port of each listed daemon, by its address."""
    reports: dict[tuple[str, Role], DaemonAnswer] = field(default_factory=dict)
    """The answer of each daemon, by the `key` of its host."""
    frameworks: list[str] | None = None
    """The names of the frameworks besides Marathon; None if no master listed them."""

    def key(self, address: str) -> str:
        """Return one identifier for all addresses of a host: its login address, or `address` if it is not surveyed."""
        host = self.host(address)
        return host.login if host else address

    def daemons(self, role: Role) -> dict[str, tuple[list[str], int]]:
        """Return the addresses and the port of each listed or running daemon of a role, by the `key` of its host."""
        daemons = {}
        for host in self.surveys:
            if host.runs(role):
                daemons[host.login] = ([host.login], host.port(role))
        for address, roles in self.announced.items():
            if role in roles:
                key = self.key(address)
                own_port = daemons[key][1] if key in daemons else 0
                listed_port = self.ports.get(role, {}).get(address)
                if listed_port and (listed := self.host(address)):
                    listed_port = listed.reached_at(role, listed_port)
                daemons[key] = ([address, key], listed_port or own_port or self.usual_port(role))
        return daemons

    def usual_port(self, role: Role) -> int:
        """Return the most common port of a role, among its running daemons and in ZooKeeper's URLs, or its default."""
        ports = [host.port(role) for host in self.surveys if host.runs(role)]
        if role == "zookeeper":
            urls = (host.ensemble[0] for host in with_url(self.surveys) if host.ensemble)
            ports = [*(ListedDaemon.at(members[0]).port for members in urls), *ports]
        return Counter(filter(None, ports or ROLES[role].usual_ports[:1])).most_common(1)[0][0]

    def host(self, address: str) -> HostSurvey | None:
        """Return the survey of the host with this address or name."""
        return self._index.get(normal(address))

    @cached_property
    def _index(self) -> dict[str, HostSurvey]:
        """The survey of each host, by every address and name that identifies it."""
        hosts = {host.login: host for host in self.surveys}
        reached = hosts | {address: host for address, host in self.logins.items() if host}
        claims = [(name, host.login) for host in self.surveys for name in (*host.machine.spellings, *host.advertised)]
        index = reached | {name: hosts[login] for name, login in owners(claims).items() if not is_relative(name)}
        for address, names in self.names.items():
            if address in index:
                index.update({name: index[address] for name in names if name not in index})
        return index

    def add(self, surveys: Iterable[HostSurvey]) -> None:
        """Store surveys and the names in them. A machine that is already known only gains a login address."""
        known = {host.machine.identity: host for host in self.surveys}
        for host in surveys:
            self.logins[host.login] = known.setdefault(host.machine.identity, host)
            for name in host.names:
                if len(addresses := host.meanings(name)) == 1:
                    self.name(addresses[0], name)
        self.surveys = list(known.values())
        self._clear_caches()

    def name(self, address: str, name: str) -> None:
        """Store a name that the cluster uses for an address."""
        if name != address and not is_relative(name):
            self.names.setdefault(address, {})[normal(name)] = None

    def announce(self, addresses: Iterable[str], role: Role) -> None:
        """Store that exactly the hosts at these addresses have a role, and mark the role as asked."""
        addresses = list(addresses)
        for roles in self.announced.values():
            roles.discard(role)
        for address in addresses:
            self.announced.setdefault(address, set()).add(role)
        self.announced = {address: roles for address, roles in self.announced.items() if roles}
        self.asked.add(role)
        self._clear_caches()

    def _clear_caches(self) -> None:
        for cached in ("_index", "_listed"):
            vars(self).pop(cached, None)

    @cached_property
    def _listed(self) -> dict[str, set[Role]]:
        """The roles that the cluster lists for each surveyed host, by its login address."""
        listed: dict[str, set[Role]] = {host.login: set() for host in self.surveys}
        for address, roles in self.announced.items():
            if host := self.host(address):
                listed[host.login] |= roles
        return listed

    def listed_roles(self, host: HostSurvey) -> set[Role]:
        """Return the roles that the cluster lists for a host, under any of its addresses."""
        return self._listed[host.login]

    def is_member(self, address: str) -> bool:
        host = self.host(address)
        return "zookeeper" in (self.listed_roles(host) if host else self.announced.get(address, ()))

    def unsurveyed(self) -> list[str]:
        """Return the addresses that the cluster or its daemons name, and that have not been surveyed yet."""
        named = dict.fromkeys((*self.announced, *(master.address for master in self.fixed_masters())))
        return [address for address in named if not self.host(address) and address not in self.unreachable]

    def fixed_masters(self) -> Iterator[ListedDaemon]:
        """Yield the masters that daemons name directly, and not through ZooKeeper."""
        for host in self.surveys:
            for master in map(ListedDaemon.at, host.fixed_masters):
                yield from (replace(master, address=address) for address in host.meanings(master.address))

    def candidates(self, host: HostSurvey) -> list[str]:
        """Return the names and the IP address of the interface that a host's daemons advertise or the cluster lists.
        The first needs the fewest changes on the host.
        """
        machine = host.machine
        bound = [ip for ip in host.advertised if ip in machine.addresses]
        listed = [ip for ip in machine.addresses if ip in self.announced]
        listed.sort(key=lambda ip: "mesos_slave" not in self.announced[ip])
        ip = next(iter(bound or listed), None)
        spellings = (*host.advertised, *self.names.get(ip, ()), ip) if ip else ()
        return [name for name in dict.fromkeys(spellings) if machine.interface(name) == ip and is_address(name)]

    def address(self, host: HostSurvey) -> str:
        """Return a host's address for the parameters: the best candidate that SSH reached, else its login or an IP."""
        candidates = self.candidates(host)
        if reached := [name for name in candidates if name == host.login or self.logins.get(name) is host]:
            return reached[0]
        if host.machine.is_meant_by(host.login) and not is_relative(host.login):
            return host.login
        return next(filter(is_numeric, candidates), host.login)  # daemons cannot listen on a router's address


def discover(addresses: Sequence[str], access: Access) -> Discovery:
    """Survey the hosts at `addresses`, and all other hosts of their cluster.

    Raises nothing for a host or a service that fails.
    """
    discovery, waiting = Discovery(), list(dict.fromkeys(map(str.lower, addresses)))
    access.site(waiting)  # refuses what the operator mistyped; an invalid address in the cluster is only a finding
    while waiting:
        _survey_into_discovery(discovery, access, waiting)
        discovery.announce(members(discovery.surveys), "zookeeper")
        if not (waiting := discovery.unsurveyed()):
            _probe_candidate_addresses(discovery, access)
            _ask_services(discovery, access)
            waiting = discovery.unsurveyed()
    _probe_candidate_addresses(discovery, access)
    failures = discovery.unreachable.items()
    discovery.unreachable = {address: reason for address, reason in failures if not discovery.host(address)}
    _ask_daemons(discovery, access)
    return discovery


def _survey_into_discovery(discovery: Discovery, access: Access, addresses: Sequence[str]) -> None:
    """Survey hosts, and store the results in `discovery`. Retry failures by name: known_hosts may have only that."""
    results = _survey_addresses(access, addresses)
    failed = {address: result for address, result in results.items() if isinstance(result, str)}
    discovery.unreachable |= failed
    discovery.logins |= dict.fromkeys(failed)
    surveys = [result for result in results.values() if isinstance(result, HostSurvey)]
    if not discovery.surveys and not any(host.leader_flags for host in surveys):  # no process leads to the others
        surveys = [host.probed(access.site([host.login])) for host in surveys]
    discovery.add(surveys)
    missing = [address for address in failed if not discovery.host(address)]
    if access.password:  # under each of its names, the host would count another failure
        missing = [address for address in missing if not isinstance(failed[address], RefusedLogin)]
    address_by_name = {name: address for address in missing for name in discovery.names.get(address, ())}
    answers = (
        result for result in _survey_addresses(access, list(address_by_name)).values() if isinstance(result, HostSurvey)
    )
    # On this machine, the name may be that of another host.
    discovery.add(host for host in answers if address_by_name[host.login] in host.machine.addresses)


def _survey_addresses(access: Access, addresses: Sequence[str]) -> dict[str, HostSurvey | str]:
    """Return the survey of the host at each address, or the reason why there is none."""
    results: dict[str, HostSurvey | str] = dict.fromkeys(addresses, "neither an IPv4 address nor a host name")
    if valid := list(filter(is_address, addresses)):
        with Hosts.of(access.site(valid)) as hosts:
            results |= survey(hosts)
    return results


def _probe_candidate_addresses(discovery: Discovery, access: Access) -> None:
    """Log in at each address preferred to a host's login. Set its `discovery.logins` to that host, or else to None."""
    untried: dict[str, HostSurvey] = {}
    for host in discovery.surveys:
        for address in takewhile(host.login.__ne__, discovery.candidates(host)):
            if is_numeric(address) and access.of_host(host.login):
                discovery.logins[address] = host  # SSH goes by the alias, whatever the address
            elif address not in discovery.logins:
                untried[address] = host
    if untried:
        with Hosts.of(access.site(list(untried))) as hosts:
            identities = {address: machine.identity for address, machine in machines(hosts).items()}
        for address, host in untried.items():
            discovery.logins[address] = host if identities.get(address) == host.machine.identity else None


def members(surveys: Iterable[HostSurvey]) -> Iterator[str]:
    """Yield the addresses of the ZooKeeper members, in the order of the daemons' URL, then as zoo.cfg lists them.

    The running members decide who is one. The URL, which may name a proxy or a former member, counts without them.
    """
    surveys = tuple(surveys)
    in_urls = dict.fromkeys(
        address
        for host in with_url(surveys)
        if host.ensemble
        for member in host.ensemble[0]
        for address in host.meanings(without_port(member))
    )
    running = [host for host in surveys if host.member.running]
    in_zoo_cfg = dict.fromkeys(
        address
        for host in running or surveys
        for server in host.member.servers.values()
        for address in host.meanings(server.addresses[0][0])
    )
    if running and len(in_zoo_cfg) > 1:
        in_urls = {address: None for address in in_urls if address in in_zoo_cfg}
    yield from in_urls | in_zoo_cfg or (host.login for host in running)


def _ask_services(discovery: Discovery, access: Access) -> None:
    """Ask ZooKeeper and the leading master for the masters, slaves and Marathons, and store them in `discovery`."""
    discovery.unplaced.clear()
    if not discovery.surveys:
        return
    paths = Counter(host.ensemble[1] for host in with_url(discovery.surveys) if host.ensemble)
    listed = {address: discovery.host(address) for address in members(discovery.surveys)}
    names = dict.fromkeys(discovery.address(host) if host else address for address, host in listed.items())
    ensemble = list(filter(is_address, names))
    site = protected(access.site(ensemble or [discovery.surveys[0].login]), discovery.surveys, access.ca)
    instances = [host.daemon("marathon") for host in discovery.surveys]
    sections = {  # they are not validated: an invalid value is a finding about the parameters
        "zookeeper": site.zookeeper.model_copy(update={"client_port": discovery.usual_port("zookeeper")}),
        "marathon": site.marathon.model_copy(update={"zk_path": marathon_path(instances)}),
    }
    masters = [f"{master.address}:{master.port}" for master in discovery.fixed_masters()]
    masters += (
        f"{discovery.address(host)}:{host.port('mesos_master')}"
        for host in discovery.surveys
        if host.runs("mesos_master")
    )
    routes.use(site)
    path = max(paths, key=paths.__getitem__, default=None)
    lists = read_lists(site.model_copy(update=sections), path, masters, has_members=bool(ensemble))
    if not lists.daemons.get("mesos_master") and (fixed := list(discovery.fixed_masters())):
        lists.daemons["mesos_master"] = fixed
    discovery.problems, discovery.frameworks = dict.fromkeys(lists.problems), lists.frameworks
    for role, entries in lists.daemons.items():
        discovery.ports[role] = dict(_place_entries(discovery, role, _resolve_entry_names(discovery, access, entries)))
        discovery.announce(discovery.ports[role], role)


def _ask_daemons(discovery: Discovery, access: Access) -> None:
    """Ask each listed or running daemon for its version and flags, even without SSH. Set `discovery.reports`."""
    questions = [(key, role, *place) for role in CLUSTER_ROLES for key, place in discovery.daemons(role).items()]
    if not questions:
        return
    site = services_site(discovery, access)
    reports = run_concurrently(
        lambda question: DaemonAnswer.ask(site, *question[1:]), questions, workers=_ASKED_AT_ONCE
    )
    discovery.reports = {question[:2]: report for question, report in zip(questions, reports, strict=True)}


def services_site(discovery: Discovery, access: Access) -> Site:
    """Return a preliminary site with the services' credentials and TLS settings, and activate its routes."""
    site = protected(access.site([host.login for host in discovery.surveys]), discovery.surveys, access.ca)
    routes.use(site)
    return site


def _place_entries(discovery: Discovery, role: Role, entries: Iterable[ListedDaemon]) -> Iterator[tuple[str, int]]:
    """Yield the host address and port of each entry. Store its name in `discovery`, or the entry as `unplaced`."""
    bridges = {address for host in discovery.surveys for address in host.machine.bridges}
    for entry in entries:
        texts = (entry.address, entry.name)
        usable = [normal(text) for text in texts if not is_relative(text) and text not in bridges]
        if usable:
            discovery.name(usable[0], entry.name)
            yield usable[0], entry.port
        else:
            discovery.unplaced[role, entry.address] = None


def _resolve_entry_names(discovery: Discovery, access: Access, entries: Sequence[ListedDaemon]) -> list[ListedDaemon]:
    """Return the entries with the names of unknown hosts replaced by addresses, resolved on a host of the cluster."""
    unknown = [
        entry.address for entry in entries if not is_numeric(entry.address) and not discovery.host(entry.address)
    ]
    if not unknown:
        return list(entries)
    with Hosts.of(access.site([discovery.surveys[0].login])) as hosts:
        answers = machines(hosts, unknown).values()
    ips = {name: ip for machine in answers for name in unknown for ip in machine.resolve(name)[:1]}
    return [replace(entry, address=ips.get(entry.address, entry.address)) for entry in entries]


def marathon_path(daemons: Sequence[DaemonSurvey]) -> str:
    """Return the path of Marathon's state in ZooKeeper, from the first instance that sets it."""
    running = [daemon for daemon in daemons if daemon.running]
    urls = (zookeeper_url(daemon.flag("zk") or "") for daemon in running or daemons)
    return next((url[1] for url in urls if url), DEFAULT_PATH)


def _format_absolute_path(path: Path | None) -> str | None:
    return str(path.expanduser().absolute()) if path else None


def is_address(text: str) -> bool:
    """Return whether a text can be the address of a host in the parameters."""
    try:
        return _ADDRESS.validate_python(text) == text
    except ValidationError:
        return False
