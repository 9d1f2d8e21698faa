"""Chapter 0: topology, readiness of the hosts, addresses, and installed software."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial

import pandas as pd
from IPython.display import display

from runbook.chapter import Chapter, section
from runbook.concurrency import run_concurrently
from runbook.errors import DriftFound
from runbook.findings import Severity
from runbook.remote.checks import CheckOutcome
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode
from runbook.remote.probes import values
from runbook.remote.ssh.shell import facts, quote
from runbook.services.common.machines import MachineReport, is_numeric, machine_probe
from runbook.services.common.sections import check_selected
from runbook.services.overview import leftovers, preflight
from runbook.site import Site
from runbook.views.tables import Table
from runbook.views.topology import Topology

NOT_INSTALLED = "not installed"

SOFTWARE = ("OS", "kernel", "ZooKeeper", "mesos", "marathon", "docker", "registry")
"""The software whose versions section 0.3 shows, in the order of the columns."""

# The document's commands, except those that search a log for a version: log rotation removes those lines. `.` runs in a
# subshell, because a POSIX shell exits if the file that `.` reads is missing or malformed.
_VERSIONS = r"""
( . /etc/os-release && echo "OS=$PRETTY_NAME" ) 2>/dev/null
echo "kernel=$(uname -r)"
if [ -x {home}/bin/zkServer.sh ]; then
  v=$(cat {logs}/*zookeeper*.log 2>/dev/null | grep -a 'zookeeper.version=' | tail -n 1)
  for j in {home}/zookeeper-[0-9]*.jar {home}/lib/zookeeper-[0-9]*.jar; do
    [ -e "$j" ] && echo "zookeeper_jar=${{j##*/zookeeper-}}"
  done
  echo "ZooKeeper=${{v##*zookeeper.version=}}"
fi
command -v mesos-master >/dev/null 2>&1 && echo "mesos=$(mesos-master --version 2>/dev/null | head -n 1)"
v=$(rpm -q --qf '%{{VERSION}}\n' {marathon} 2>/dev/null) && echo "marathon=$v"
if command -v docker >/dev/null 2>&1; then
  echo "docker=$(docker --version 2>/dev/null)"
  docker ps -a --format '{{{{.Names}}}} {{{{.Image}}}}' 2>/dev/null | sed 's/^/container=/'
fi
:
"""


def question(site: Site) -> str:
    """Return the sh text that prints the versions of the software on a host."""
    return _VERSIONS.format(
        home=quote(site.zookeeper.home), logs=quote(site.zookeeper.log_dir), marathon=quote(site.marathon.package)
    )


def versions(site: Site, output: str) -> dict[str, str]:
    """Return the version of each of SOFTWARE, or NOT_INSTALLED, from the output of `question`."""
    reported = facts(output)
    installed = dict.fromkeys(SOFTWARE, NOT_INSTALLED)
    installed |= {name: reported[name] for name in ("OS", "kernel", "marathon") if reported.get(name)}
    if "ZooKeeper" in reported:
        # `3.4.6-169--1, built on 02/10/2016 05:49 GMT`; the builds of Debian contain an unexpanded ${…}
        logged = re.sub(r"(-\$\{.*?\})?,.*", "", reported["ZooKeeper"])
        jar = reported.get("zookeeper_jar", "installed, never started").removesuffix(".jar")
        installed["ZooKeeper"] = logged or jar
    if "mesos" in reported:
        installed["mesos"] = reported["mesos"].removeprefix("mesos ") or "installed, does not start"
    if "docker" in reported:
        version = re.sub(r"^Docker version (\S+?),? .*", r"\1", reported["docker"])
        installed["docker"] = version or "installed, does not start"
    for name, image in (line.split(" ", 1) for line in values(output, "container")):
        if name == site.registry.container:
            installed["registry"] = image
    return installed


def agreement(address: str, own: Sequence[str]) -> str:
    """Describe whether `address` is one of the host's `own` addresses. Host names are not compared."""
    if not is_numeric(address):
        return "– a name"
    return "✓ the same" if address in own else "⚠ not on any interface"


def readiness(result: preflight.Preflight, hosts: Hosts) -> CheckOutcome:
    """Return whether preflight found none of `hosts` with a problem. No chapter repairs one."""
    names = {host.name for host in hosts}
    problems = [finding for finding in result.having(Severity.PROBLEM) if finding.subject in names]
    text = "; ".join(f"{finding.subject}: {finding.evidence}" for finding in problems) or "no host has a problem"
    hint = "follow the hints in the table, or leave out a host with --hosts"
    return CheckOutcome(not problems, text, result.frame.reset_index(), hint, blocks=True)


class Overview(Chapter):
    """Chapter 0: the planned cluster and the state of its hosts. It changes nothing in any mode."""

    number = "0"
    title = "Overview"

    @section("0.1", "Topology")
    def topology(self) -> Topology:
        """0.1: the services of the cluster, their connections, and the hosts, as in the parameters."""
        return Topology(self.site)

    @section("0", "Preflight: are the hosts ready?")
    def preflight(self) -> preflight.Preflight:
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
    def addresses(self) -> Table:
        """0.2: the addresses that each host has, compared with its address in the parameters."""
        rows = []
        hosts = self.hosts()
        outputs = run_concurrently(
            lambda host: hosts.only(host.name).run(machine_probe([host.address]))[host.name], self.site.hosts
        )
        for host, output in zip(self.site.hosts, outputs, strict=True):
            if output.ok:
                machine = MachineReport.read(output.stdout)
                ip = machine.interface(host.address) or next(iter(machine.resolve(host.address)), host.address)
                own = ", ".join((*machine.addresses, *machine.bridges))
                rows.append((host.name, host.address, own, machine.hostname, agreement(ip, machine.addresses)))
            else:
                rows.append((host.name, host.address, "", "", f"unreachable: {output.failure()}"))
        frame = pd.DataFrame(rows, columns=["host", "in the parameters", "on the host", "hostname", "state"])
        return Table(frame, "addresses (IPv4)", states=("state",))

    @section("0.3", "Versions")
    def software(self) -> Table:
        """0.3: the versions of the software on every host, which are also recorded."""
        rows = []
        for host, output in self.hosts().run(question(self.site)).items():
            installed = versions(self.site, output.stdout) if output.ok else dict.fromkeys(SOFTWARE, "no answer")
            self.versions(host, installed)
            rows.append({"host": host, **installed})
        return Table(pd.DataFrame(rows, columns=["host", *SOFTWARE]), "software", states=SOFTWARE)

    @section("0.3 leftovers", "Leftovers of a manual installation")
    def leftovers(self) -> Table:
        """Files and containers of a manual installation that this runbook does not use, and how to remove them."""
        return leftovers.table(self.site, self.hosts())
