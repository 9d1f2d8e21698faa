"""Match the leader's slaves with the hosts of a site, for `status`, `verify`, the rules and the board."""

from collections.abc import Mapping

from runbook.services.mesos.model import ClusterState, SlaveRecord
from runbook.site import Site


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
