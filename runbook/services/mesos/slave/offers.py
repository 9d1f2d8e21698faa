"""The check that slaves offer the ports of the parameters, and run with their flags (3.3)."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import pandas as pd

from runbook._util.wording import first
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.services.common.daemon.addresses import ip_of
from runbook.services.common.versions import version_numbers
from runbook.services.mesos.client import State
from runbook.services.mesos.flags import (
    containerizers_of,
    flag_differences,
    running_slave_flags,
    runs_docker,
    slave_warnings,
)
from runbook.services.mesos.model import SlaveRecord
from runbook.services.mesos.questions import slave_registrations
from runbook.services.mesos.slave.forecast import slave_states
from runbook.site import HostParameters, Site
from runbook.site.as_found import found_flags
from runbook.site.ports import PortRanges
from runbook.site.resources import parse_attributes


def offered(site: Site, hosts: Hosts) -> CheckOutcome:
    """Check that the slaves of these hosts offer the ports in the parameters and run with the configured flags."""
    registrations = slave_registrations(Cluster(site))
    if registrations.cluster is None:
        assert registrations.problem is not None
        return CheckOutcome.of_error(registrations.problem)
    states = slave_states(site, tuple(hosts))
    offers = [_Offer.of(site, host, registrations.slaves.get(host.name), states.get(host.name)) for host in hosts]
    at_other_ports = {host.name: registrations.at_other_ports(host.name) for host in hosts}
    offers = [offer.beside(at_other_ports[offer.host]) for offer in offers]
    table = pd.DataFrame([offer.row for offer in offers], columns=["host", "ports", "containerizers", "findings"])
    hosts_by_problem: dict[str, list[str]] = {}  # the hosts with each problem
    for offer in offers:
        for problem in offer.problems:
            hosts_by_problem.setdefault(problem, []).append(offer.host)
    ports = " or ".join(dict.fromkeys(offer.ports for offer in offers))
    text = "; ".join(f"{first(names, 5)}: {problem}" for problem, names in hosts_by_problem.items())
    text = text or f"{len(offers)} slaves offer {ports}"
    hint = "run section 3.2 again: it writes the files and restarts the slave"
    if any(at_other_ports.values()):
        hint = f"stop any slave that was started by hand, and end its tasks; then {hint}"
    return CheckOutcome(not hosts_by_problem, text, table, hint).blaming(
        *(offer.host for offer in offers if offer.problems)
    )


@dataclass(frozen=True)
class _Offer:
    """What one slave offers, and how it differs from the parameters."""

    host: str
    problems: Sequence[str]
    warnings: Sequence[str] = ()
    ports: str = ""
    containerizers: str = ""

    @classmethod
    def of(cls, site: Site, host: HostParameters, entry: SlaveRecord | None, state: State | None) -> _Offer:
        """Compare the entry of a slave in the leader's state, and its own state, with the parameters."""
        site = site.on(host)
        if entry is None:
            return cls(host.name, ["not registered"])
        ports, desired = entry.resources.ports, site.mesos.slave.ports
        problems = []
        if ports != desired and "resources" not in found_flags(site, host.name, "mesos_slave"):
            problems.append(f"it offers {ports}, expected {desired}")
        flags = state["flags"] if state is not None else {}
        if not flags:
            warning = f"its port {site.mesos.slave.port} does not answer this machine"
            return cls(host.name, problems, [warning], str(ports))
        detected = {"ip": ip_of(host), "hostname": entry.hostname}  # the entry was found by that address
        problems += flag_differences(running_slave_flags(site, host), detected | flags, host)
        return cls(
            host.name,
            problems,
            list(_find_risky_settings(site, host, flags, ports)),
            str(ports),
            flags.get("containerizers", ""),
        )

    def beside(self, slaves: Sequence[SlaveRecord]) -> _Offer:
        """Return the offer with a problem for each of these slaves, which run on the same host at other ports."""
        problems = (f"a slave at another port, {slave.pid}, offers {slave.resources.ports}" for slave in slaves)
        return replace(self, problems=[*self.problems, *problems])

    @property
    def row(self) -> tuple[str, ...]:
        findings = [*(f"✗ {problem}" for problem in self.problems), *(f"⚠ {warning}" for warning in self.warnings)]
        return self.host, self.ports, self.containerizers, "\n".join(findings) or "✓"


def _find_risky_settings(
    site: Site, host: HostParameters, flags: Mapping[str, str], ports: PortRanges
) -> Iterator[str]:
    """Yield a warning for each setting of a slave that will cause a failure.

    A missing containerizer `docker` gets a warning of its own, because it is missing until chapter 5 installs Docker.
    """
    containerizers = containerizers_of(site, host.name)
    if runs_docker(containerizers) and not runs_docker(flags.get("containerizers")):
        yield "it runs no Docker tasks yet: chapter 5 installs Docker and adds that containerizer"
        flags = {**flags, "containerizers": containerizers}
    yield from slave_warnings(flags, ports=ports, open_ports=site.open_ports)
    if site.having("marathon") and version_numbers(site.marathon.version) < (1, 2):  # Constraints.scala of 1.1.7
        for name, value in parse_attributes(flags.get("attributes")).items():
            if not isinstance(value, str):
                yield f"Marathon 1.1 reads its attribute {name} as empty: for constraints, use a non-numeric value"
