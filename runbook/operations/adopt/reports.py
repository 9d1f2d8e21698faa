"""Ask a daemon for its version and flags over the network, which works however it was started.

Sources: 'HTTP Endpoints' of Mesos; `/v2/info` in Marathon's REST API; 'The Four Letter Words' of ZooKeeper.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from runbook.errors import ServiceError
from runbook.services.common.daemon.protection import Protection
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.client import MesosMaster, MesosSlave
from runbook.services.zookeeper.client import four_letter_word, parse_srvr
from runbook.site import Role, Site

USUAL_PORTS: Mapping[Role, tuple[int, ...]] = {
    "zookeeper": (2181,),
    "mesos_master": (5050, 8150),
    "mesos_slave": (5051,),
    "marathon": (8080,),
}
"""The default ports of the programs, and that of the 2016 guide's masters."""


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
    if role == "zookeeper":
        return _ask_zookeeper_member(address, port)
    if role == "marathon":
        with marathon_at(site, [f"{address}:{site.marathon.https_port or port}"]) as marathon:
            info = marathon.info()
        urls = {
            "master": (info.get("marathon_config") or {}).get("master"),
            "zk": (info.get("zookeeper_config") or {}).get("zk"),
        }
        flags = {name: str(url) for name, url in urls.items() if url}
        return DaemonAnswer(str(info["version"]), flags | {"http_port": str(port)})
    protection = Protection.of_mesos(site)
    url = protection.url(f"{address}:{port}")
    if role == "mesos_master":
        with MesosMaster(url, protection=protection) as master:
            return DaemonAnswer(master.view().version, master.flags())
    with MesosSlave(url, protection=protection) as slave:
        state = slave.state()
    return DaemonAnswer(state.get("version", ""), state["flags"])


def _ask_zookeeper_member(address: str, port: int) -> DaemonAnswer:
    """Return a member's version from `srvr`, and its settings from `conf` if that is allowed. Raises ServiceError."""
    version = parse_srvr(four_letter_word(address, port, "srvr")).version
    lines = []
    with suppress(ServiceError):  # from 3.5 on, only `srvr` is allowed by default
        lines = four_letter_word(address, port, "conf").splitlines()
    settings = dict(line.split("=", 1) for line in lines if "=" in line)
    return DaemonAnswer(version, settings | {"clientPort": str(port)})


def marathon_at(site: Site, addresses: Iterable[str]) -> Marathon:
    """Return the client for the instances at these `host:port`. `site` has their protection."""
    protection = Protection.of_marathon(site)
    return Marathon({address: protection.url(address) for address in addresses}, protection=protection)
