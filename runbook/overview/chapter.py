"""Chapter 0: topology, readiness of the hosts, addresses, and installed software."""

import re
from collections.abc import Callable, Sequence
from functools import partial

import pandas as pd
from IPython.display import display

from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import DriftFound
from runbook.hosts.facts import FactUnknown, HostFacts, Unknown
from runbook.hosts.facts.containers import AllContainers
from runbook.hosts.facts.files import matching_files
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.facts.logs import MatchingLines
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.facts.system import OS_RELEASE, ProgramVersion, Uname, os_release
from runbook.overview import leftovers, preflight
from runbook.overview.host_report import has_zookeeper, zookeeper_script
from runbook.run.chapter import Chapter, section
from runbook.services.common.machines import MachineReport, is_numeric
from runbook.services.common.sections import check_selected
from runbook.services.versions.inventory import zookeeper_jar_version
from runbook.site import Site
from runbook.views.findings import Severity
from runbook.views.tables import Table
from runbook.views.topology import Topology

NOT_INSTALLED = "not installed"

SOFTWARE = ("OS", "kernel", "ZooKeeper", "mesos", "marathon", "docker", "registry")
"""The software whose versions section 0.3 shows, in the order of the columns."""

_MESOS, _DOCKER = ProgramVersion("mesos-master"), ProgramVersion("docker")


def versions(site: Site, host: HostFacts) -> dict[str, str]:
    """Return the version of each of SOFTWARE, NOT_INSTALLED, or `unknown`. Raises the errors of the connection."""
    site = site.on(host.name)
    marathon = InstalledPackage(site.marathon.package)
    host.load([OS_RELEASE, Uname(), zookeeper_script(site), _MESOS, marathon, _DOCKER, AllContainers()])
    readers: dict[str, Callable[[], str | None]] = {
        "OS": lambda: os_release(host).get("PRETTY_NAME"),
        "kernel": lambda: host.need(Uname()).kernel,
        "ZooKeeper": lambda: _read_zookeeper_version(site, host),
        "mesos": lambda: _read_program_version(host, _MESOS),
        "marathon": lambda: next((package.version.rpartition("-")[0] for package in host.existing([marathon])), None),
        "docker": lambda: _read_program_version(host, _DOCKER),
        "registry": lambda: _find_registry_image(site, host),
    }
    installed = {}
    for name, read in readers.items():
        try:
            installed[name] = read() or NOT_INSTALLED
        except FactUnknown:
            installed[name] = "unknown"
    return installed


def _read_zookeeper_version(site: Site, host: HostFacts) -> str | None:
    """Return ZooKeeper's version from its log, as the 2016 guide does, or else from its jar; None if not installed."""
    if not has_zookeeper(site, host):
        return None
    files = matching_files(host, f"{site.zookeeper.log_dir}/*zookeeper*.log")
    logs = host.existing(MatchingLines(file.path, ("zookeeper[.]version=",)) for file in files)
    if lines := [line for log in logs for line in log.lines]:
        # `3.4.6-169--1, built on 02/10/2016 05:49 GMT`; the builds of Debian contain an unexpanded ${…}
        return re.sub(r"(-\$\{.*?\})?,.*", "", lines[-1].rpartition("zookeeper.version=")[2])
    return zookeeper_jar_version(host, site.zookeeper.home) or "installed, never started"


def _read_program_version(host: HostFacts, program: ProgramVersion) -> str | None:
    """Return the version that a program prints; None if it is missing. Raises FactUnknown if it hangs."""
    try:
        line = host.value(program)
    except FactUnknown as error:
        if error.cause == FactBatch((program,)).hung.cause:
            raise
        return "installed, does not start"
    return line and re.sub(r"^Docker version (\S+?),? .*", r"\1", line.removeprefix("mesos "))


def _find_registry_image(site: Site, host: HostFacts) -> str | None:
    containers = host.value(AllContainers()) or ()
    return next((container.image for container in containers if container.name == site.registry.container), None)


def agreement(address: str, own: Sequence[str]) -> str:
    """Describe whether `address` is one of the host's `own` addresses. Host names are not compared."""
    if not is_numeric(address):
        return "– a name"
    return "✓ the same" if address in own else "⚠ not on any interface"


def readiness(result: preflight.Preflight, hosts: Hosts) -> CheckOutcome:
    """Check that preflight found no problem on any of `hosts`. No chapter repairs such a problem."""
    names = {host.name for host in hosts}
    problems = [finding for finding in result.having(Severity.PROBLEM) if finding.subject in names]
    if not problems and (unknown := [finding for finding in result.unevaluated if finding.subject in names]):
        causes = "; ".join(f"{finding.subject}: {finding.evidence}" for finding in unknown)
        return CheckOutcome.not_evaluated(f"no problem was found, but some checks are unknown: {causes}")
    text = "; ".join(f"{finding.subject}: {finding.evidence}" for finding in problems) or "no host has a problem"
    hint = next((finding.hint for finding in problems), None)
    outcome = CheckOutcome(not problems, text, result.frame.reset_index(), hint, blocks=True)
    return outcome.blaming(*(finding.subject for finding in problems))


class Overview(Chapter):
    """Chapter 0: the planned cluster and the state of its hosts. It changes nothing in any mode."""

    number = "0"
    title = "Overview"

    @section("0.1", "Topology")
    def show_topology(self) -> Topology:
        """0.1: the services of the cluster, their connections, and the hosts, as in the parameters."""
        return Topology(self.site)

    @section("0", "Preflight: are the hosts ready?")
    def check_hosts(self) -> preflight.Preflight:
        """Check that every selected host is ready for its roles. A problem fails the section in every mode.

        Missing files are only shown here; the chapters that need them fail. So are the problems of hosts outside
        `--hosts`. Raises CheckFailed in apply mode, and DriftFound in verify mode if an address has a warning.
        """
        result = preflight.run(self.site, self.hosts())
        if not result.fit:
            display(result)
        check_selected("host", "is ready for its roles", self.hosts(), partial(readiness, result), deadline=0)
        warnings = (finding for finding in result.checks["address"] if finding.severity is Severity.WARNING)
        names = [finding for finding in warnings if self.hosts().targets.include(finding.subject)]
        if names and self.mode is Mode.VERIFY:
            text = "\n".join(f"{finding.subject}: {finding.evidence}" for finding in names)
            raise DriftFound(text, names[0].hint, result=result)
        return result

    @section("0.2", "Addresses of the hosts")
    def show_addresses(self) -> Table:
        """0.2: the addresses that each host has, compared with its address in the parameters."""
        rows = []
        addresses = {host.name: host.address for host in self.site.hosts}
        machines = self.hosts().examine(lambda host: MachineReport.read(host, [addresses[host.name]]))
        for host in self.site.hosts:
            machine = machines[host.name]
            if not isinstance(machine, Unknown):
                ip = machine.interface(host.address) or next(iter(machine.resolve(host.address)), host.address)
                own = ", ".join((*machine.addresses, *machine.bridges))
                rows.append((host.name, host.address, own, machine.hostname, agreement(ip, machine.addresses)))
            else:
                rows.append((host.name, host.address, "", "", leftovers.unknown_state(machine)))
        frame = pd.DataFrame(rows, columns=["host", "in the parameters", "on the host", "hostname", "state"])
        return Table(frame, "addresses (IPv4)", states=("state",))

    @section("0.3", "Versions")
    def show_versions(self) -> Table:
        """0.3: the versions of the software on every host, which are also recorded."""
        rows = []
        for host, answer in self.hosts().examine(partial(versions, self.site)).items():
            installed = dict.fromkeys(SOFTWARE, "no answer") if isinstance(answer, Unknown) else answer
            self.versions(host, installed)
            rows.append({"host": host, **installed})
        return Table(pd.DataFrame(rows, columns=["host", *SOFTWARE]), "software", states=SOFTWARE)

    @section("0.3 leftovers", "Leftovers of a manual installation")
    def show_leftovers(self) -> Table:
        """Files and containers of a manual installation that this runbook does not use, and how to remove them."""
        return leftovers.table(self.site, self.hosts())
