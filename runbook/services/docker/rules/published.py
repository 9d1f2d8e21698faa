"""Find what keeps a running container from serving a published port. The rules of several services use this."""

import shlex
from dataclasses import replace
from itertools import pairwise

from runbook._util.wording import first
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import ContainerDetails
from runbook.hosts.facts.firewall import FilterRules, Packet
from runbook.hosts.facts.processes import Processes
from runbook.services.common.rules.network import BLOCKED
from runbook.views.findings import Finding


def blocked(host: HostFacts, port: int, container_port: int, packet: Packet | None = None) -> Finding | None:
    """Return a finding if iptables has rules that discard packets for this port. Call it after a failed connection.

    A forwarded packet has the port in the container. If the first `packet` of the connection is given, the finding's
    command inserts rules that accept it.
    """
    table = host.value(FilterRules())
    if not table:
        return None
    rules = []
    for rule in table.rules:
        own = port if rule.chain in ("INPUT", "OUTPUT") else container_port
        options = set(pairwise(rule.words))
        if rule.target in ("DROP", "REJECT") and options & {("--dport", str(own)), ("--ctorigdstport", str(port))}:
            rules.append(rule)
    if not rules:
        return None
    evidence = f"iptables blocks port {port}: {first([f'`{rule}`' for rule in rules], 2)}"
    finding = BLOCKED.finding(host.name, evidence)
    if packet is None or not (packet.source and packet.destination):
        return finding
    match = ["-s", packet.source, "-p", "tcp", "-m", "conntrack", "--ctorigdst", packet.destination]
    match += ["--ctorigdstport", str(port)]
    commands = (shlex.join(["iptables", "-I", rule.chain, *match, "-j", "ACCEPT"]) for rule in rules)
    return replace(finding, command=" && ".join(dict.fromkeys(commands)))


def suspended(host: HostFacts, container: ContainerDetails) -> list[int]:
    """Return the pids of a container's first process and its children, as far as a signal has stopped them."""
    table = host.need(Processes())
    pids = (container.pid, *table.children(container.pid))
    return [pid for pid in pids if pid in table.processes and table.processes[pid].state in ("T", "t")]
