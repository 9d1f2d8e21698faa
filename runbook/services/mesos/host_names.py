"""Map the slaves, names and addresses that Mesos or Marathon reports to the hosts of a site.

A task carries the `--hostname` of its slave, which may be any text. The slave's `pid` has the address where it listens.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any

from runbook._util.concurrency import run_concurrently
from runbook.errors import RunbookError
from runbook.services.common.daemon.addresses import machine_of
from runbook.services.common.machines import normal, owners
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.model import ClusterState, SlaveRecord
from runbook.site import Site


def host_names(site: Site, state: ClusterState | Mapping[str, Any] | None = None) -> Mapping[str, str]:
    """Return the names of a site's hosts by any spelling of their address.

    Looking up an address of the parameters contacts nothing, and iteration yields only those. For another spelling the
    leading master is asked once, unless its `state` is given, and then the hosts that match none of its slaves. A
    spelling is missing if it is ambiguous, or if those that could explain it do not answer.
    """
    return _HostNames(site, None if state is None else ClusterState.of(state))


def names_of_slaves(site: Site, state: ClusterState) -> dict[str, str]:
    """Return the names of a site's hosts by the addresses and hostnames of their slaves, unless these are ambiguous."""
    names = host_names(site, state)
    spellings = (spelling for slave in state.slaves for spelling in (slave.address, slave.hostname))
    return {spelling: names[spelling] for spelling in spellings if spelling in names}


class _HostNames(Mapping[str, str]):
    def __init__(self, site: Site, state: ClusterState | None) -> None:
        self._site, self._state, self._declared = site, state, site.names

    def __iter__(self) -> Iterator[str]:
        return iter(self._declared)

    def __len__(self) -> int:
        return len(self._declared)

    def __getitem__(self, spelling: str) -> str:
        if not spelling:
            raise KeyError(spelling)
        key = normal(spelling)
        return self._declared.get(key) or self._registered.get(key) or self._reported[key]

    @cached_property
    def _slaves(self) -> list[tuple[str, str]]:
        """The host name and the IP address of each registered slave."""
        slaves = _fetch_registered_slaves(self._site) if self._state is None else self._state.slaves
        return [(normal(slave.hostname), slave.address) for slave in slaves]

    @cached_property
    def _registered(self) -> dict[str, str]:
        """The hosts by the spellings of their slaves, as far as the parameters identify them."""
        return self._map_slaves_to_hosts(self._declared)

    @cached_property
    def _reported(self) -> dict[str, str]:
        """Names of the hosts without a matched slave, by the addresses that they report. This contacts them."""
        matched = set(self._registered.values())
        hosts = [host for host in self._site.having("mesos_slave") if host.name not in matched]
        machines = zip(hosts, run_concurrently(machine_of, hosts), strict=True)
        names = owners((spelling, host.name) for host, machine in machines if machine for spelling in machine.spellings)
        names |= self._map_slaves_to_hosts(names | self._declared)
        return {spelling: name for spelling, name in names.items() if name}

    def _map_slaves_to_hosts(self, known: Mapping[str, str]) -> dict[str, str]:
        """Return the host of each slave's hostname and IP, by the names in `known`; empty if unknown or ambiguous."""
        claims = [
            (spelling, known.get(ip) or self._declared.get(hostname, ""))
            for hostname, ip in self._slaves
            for spelling in (hostname, ip)
        ]
        return {spelling: "" for spelling, _ in claims} | owners(claims)


def _fetch_registered_slaves(site: Site) -> list[SlaveRecord]:
    """Return the slaves that the leading master lists; none if it cannot be asked."""
    if not site.having("mesos_master"):
        return []
    try:
        with masters_of(site) as masters:
            return masters.cluster().slaves
    except RunbookError:
        return []  # the hosts themselves are asked instead


def host_name(slave: SlaveRecord, names: Mapping[str, str]) -> str:
    """Return the name of a slave's host in the parameters, or else the slave's own hostname.

    The address at which it listens counts first: its hostname may be any text, even that of another host.
    """
    return names.get(slave.address) or names.get(slave.hostname) or slave.hostname


def slave_endpoints(site: Site) -> dict[str, str]:
    return {host.name: f"{host.address}:{site.on(host).mesos.slave.port}" for host in site.having("mesos_slave")}


def slaves_by_host(
    state: ClusterState, endpoints: Mapping[str, str], names: Mapping[str, str]
) -> dict[str, SlaveRecord | None]:
    """Return the slave of each host in `endpoints`, or None, and then the slaves of other machines.

    `names`: the hosts by the spellings of their addresses. Of several slaves the one at the host's address and port
    counts, then the active one: a slave that has registered again is listed beside its earlier registration.
    """

    def rank(slave: SlaveRecord) -> tuple[bool, bool, bool]:
        address, _, port = endpoints.get(host_name(slave, names), "").rpartition(":")
        return slave.address == address, slave.endpoint.endswith(f":{port}"), slave.active

    slaves: dict[str, SlaveRecord | None] = dict.fromkeys(endpoints)
    for slave in sorted(state.slaves, key=rank):
        name = host_name(slave, names)
        if name in endpoints and slave.address not in names and slave.hostname not in names:
            name = f"{slave.hostname} at {slave.endpoint}"  # another machine, which is only called like that host
        slaves[name] = slave
    return slaves
