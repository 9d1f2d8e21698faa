"""Ask a daemon for its version and flags over the network, which works however it was started.

Sources: 'HTTP Endpoints' of Mesos; `/v2/info` in Marathon's REST API; 'The Four Letter Words' of ZooKeeper.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from runbook.errors import ServiceError
from runbook.services.common.daemon.protection import Protection
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.client import MesosMaster, MesosSlave
from runbook.services.zookeeper.client import four_letter_word, parse_srvr
from runbook.site import Role, Site


@dataclass(frozen=True)
class DaemonAnswer:
    """The version and the flags of a daemon, with its defaults. `problem`: why it gave no answer.

    Marathon's leader answers for every instance, so only its version, port and URLs are kept.
    """

    version: str = ""
    flags: Mapping[str, str] = field(default_factory=dict, repr=False)
    problem: str = ""

    @classmethod
    def ask(cls, site: Site, role: Role, addresses: Iterable[str], port: int) -> DaemonAnswer:
        """Ask a daemon at each address of its host until it answers. `site` has its protection."""
        problems = []
        for address in dict.fromkeys(addresses):
            try:
                return _ask_daemon(site, role, address, port)
            except ServiceError as error:
                problems.append(error.message)
        return cls(problem=problems[0])


def _ask_daemon(site: Site, role: Role, address: str, port: int) -> DaemonAnswer:
    """Return the version and the flags that a role's daemon reports at an address. Raises ServiceError."""
    return _ASKS[role](site, address, port)


def _ask_marathon(site: Site, address: str, port: int) -> DaemonAnswer:
    with marathon_at(site, [f"{address}:{site.marathon.https_port or port}"]) as marathon:
        info = marathon.info()
    urls = {
        "master": (info.get("marathon_config") or {}).get("master"),
        "zk": (info.get("zookeeper_config") or {}).get("zk"),
    }
    flags = {name: str(url) for name, url in urls.items() if url}
    return DaemonAnswer(str(info["version"]), flags | {"http_port": str(port)})


def _ask_master(site: Site, address: str, port: int) -> DaemonAnswer:
    protection = Protection.of_mesos(site)
    with MesosMaster(protection.url(f"{address}:{port}"), protection=protection) as master:
        return DaemonAnswer(master.view().version, master.flags())


def _ask_slave(site: Site, address: str, port: int) -> DaemonAnswer:
    protection = Protection.of_mesos(site)
    with MesosSlave(protection.url(f"{address}:{port}"), protection=protection) as slave:
        state = slave.state()
    return DaemonAnswer(state.get("version", ""), state["flags"])


def _ask_member(_site: Site, address: str, port: int) -> DaemonAnswer:
    """Return a member's version from `srvr`, and its settings from `conf` if that is allowed. Raises ServiceError."""
    version = parse_srvr(four_letter_word(address, port, "srvr")).version
    lines = []
    with suppress(ServiceError):  # from 3.5 on, only `srvr` is allowed by default
        lines = four_letter_word(address, port, "conf").splitlines()
    settings = dict(line.split("=", 1) for line in lines if "=" in line)
    return DaemonAnswer(version, settings | {"clientPort": str(port)})


_ASKS = {"zookeeper": _ask_member, "mesos_master": _ask_master, "mesos_slave": _ask_slave, "marathon": _ask_marathon}


def marathon_at(site: Site, addresses: Iterable[str]) -> Marathon:
    """Return the client for the instances at these `host:port`. `site` has their protection."""
    protection = Protection.of_marathon(site)
    return Marathon({address: protection.url(address) for address in addresses}, protection=protection)
