"""Whether the bridge and the rules of iptables that a running Docker made at its start are still there.

Source: Docker 1.11.2, 'Customize the docker0 bridge'; netdevice(7) for the flags of an interface.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from runbook.causes import Area, ClusterReading, KnownCause, host_rule
from runbook.facts import HostFacts
from runbook.facts.docker import SETTINGS, DockerInfo, daemon_json, daemon_options, docker_daemon
from runbook.facts.files import FileText, text_of
from runbook.facts.firewall import FilterRules, NatRules
from runbook.facts.names import Interfaces
from runbook.findings import Finding
from runbook.services.common.precautions import RESTART_HARM

_IS_UP = 0x1

CHAINS_GONE = KnownCause(
    "docker.chains-gone",
    "firewalld or another program removed the iptables rules of Docker",
    hint=f"a restart of Docker writes them again. {RESTART_HARM}",
    on_host="docker ps",
    source="moby/moby#16816",
    pattern=re.compile(r"No chain/target/match by that name"),
)
BRIDGE_DOWN = KnownCause(
    "docker.bridge-down",
    "Docker's bridge is down, which cuts off its containers",
    hint="bring {bridge} up; that restarts nothing",
    on_host="ip link set {bridge} up",
    source="ip-link(8)",
)
BRIDGE_GONE = KnownCause(
    "docker.bridge-gone",
    "Docker's bridge, or its address, is gone",
    hint=f"a restart of Docker creates it again. {RESTART_HARM}",
    on_host="docker ps",
    source="Docker 1.11.2, 'Customize the docker0 bridge'",
)


def _settings(host: HostFacts) -> Mapping[str, str] | None:
    """Return the options of a Docker that has finished its start and has a bridge; otherwise None."""
    host.load([DockerInfo(), FileText(SETTINGS)])
    daemon = docker_daemon(host)
    if daemon is None or host.value(DockerInfo()) is None:
        return None
    settings = {f"--{name}": str(value) for name, value in daemon_json(host).items()}
    settings |= daemon_options(daemon.arguments)
    return None if settings.get("--bridge") == "none" else settings


@host_rule(Area.DOCKER, "iptables chains", CHAINS_GONE)
def chains(cluster: ClusterReading, host: HostFacts) -> Iterator[Finding]:
    """Find the tables in which nothing leads to Docker's chains any more, as after a reload of the firewall."""
    host.load([FilterRules(), NatRules()])
    settings = _settings(host)
    if settings is None or settings.get("--iptables", "").lower() == "false":
        return
    if lacking := lost_chains(host):
        yield CHAINS_GONE.finding(host.name, f"no rule in {' or in '.join(lacking)} leads to the chain DOCKER")


def lost_chains(host: HostFacts) -> list[str]:
    """Return the chains in which no rule leads to Docker's own. Raises FactUnknown."""
    lacking = []
    for name, fact, chain in (("nat", NatRules(), "PREROUTING"), ("filter", FilterRules(), "FORWARD")):
        table = host.value(fact)
        if table and not any(
            rule.chain == chain and rule.target in ("DOCKER", "DOCKER-FORWARD") for rule in table.rules
        ):
            lacking.append(f"{chain} of the table {name}")
    return lacking


@host_rule(Area.DOCKER, "bridge", BRIDGE_DOWN, BRIDGE_GONE)
def bridge(cluster: ClusterReading, host: HostFacts) -> Iterator[Finding]:
    """Find a bridge that is down or has no address. One without containers has no carrier, which is no fault."""
    host.load([Interfaces()])
    settings = _settings(host)
    if settings is None:
        return
    yield from bridge_faults(host, settings.get("--bridge") or "docker0")


def bridge_faults(host: HostFacts, name: str) -> Iterator[Finding]:
    """Yield a finding if the bridge with this name is gone or down. Raises FactUnknown."""
    if name not in dict(host.need(Interfaces())):
        yield BRIDGE_GONE.finding(host.name, f"`ip addr` shows no address of {name}")
    elif (flags := text_of(host, f"/sys/class/net/{name}/flags")) and not int(flags, 16) & _IS_UP:
        yield BRIDGE_DOWN.finding(host.name, f"{name} is DOWN", bridge=name)
