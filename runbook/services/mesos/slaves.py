"""Configure and start slaves, and check the result. Used by chapters 3 and 5."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

import pandas as pd

from runbook.remote.checks import CheckOutcome
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode
from runbook.remote.results import ApplyResult
from runbook.remote.step import Step
from runbook.services.common import logs
from runbook.services.common.daemon import AllowUnitStart
from runbook.services.mesos import steps
from runbook.services.mesos.checks import MasterEnsemble, Registrations
from runbook.services.mesos.diagnose import REGISTRATION, slave_warnings
from runbook.services.mesos.flags import SLAVE, flag_differences, running_slave_flags, runs_docker
from runbook.services.mesos.forecast import Forecast, forecasts, slave_states
from runbook.services.mesos.reset import ResetSlaveMetadata
from runbook.site import HostParameters, Site
from runbook.site.ports import PortRanges


def roll_out(site: Site, hosts: Hosts) -> ApplyResult:
    """Configure and start the slaves of these hosts, one at a time.

    Chapter 5 calls this again after installing Docker: until then, slaves run without the containerizer `docker`.
    Raises ApplyFailed, CheckFailed and GateRefused, each with the results of all hosts.
    """
    expected = forecasts(site, hosts)
    return hosts.rolling(
        lambda host: start_steps(site, host, expected[host.name], hosts.mode),
        before=lambda host: MasterEnsemble.ask(site).led(),
        until=lambda host: registration(hosts.only(host.name)),
        name="service mesos-slave start",
    )


def start_steps(site: Site, host: HostParameters, forecast: Forecast, mode: Mode) -> Sequence[Step]:
    """Return the steps that configure and start the slave of a host.

    If the forecast requires a reset, the reset comes first, so that nothing is written if its gate is refused.
    """
    reset: tuple[Step, ...] = ()
    if forecast.needs_reset:
        reset = (ResetSlaveMetadata(forecast.work_dir, forecast.slave_id, forecast.differences, forecast.tasks),)
    return (
        *(steps.install(site) if mode is Mode.PLAN else ()),  # a plan includes a package that is not installed yet
        *reset,
        *steps.slave_settings(site, host, docker=forecast.docker),
        *steps.drift(site, SLAVE),
        steps.flag_directory(SLAVE),
        AllowUnitStart(SLAVE),
        steps.slave_service(site, host),
        *steps.without_master(host),
    )


def registration(hosts: Hosts) -> CheckOutcome:
    """Check that the slaves of these hosts are registered, according to the leader and to their own logs (3.2)."""
    outcome = Registrations.ask(hosts.site).registered([host.name for host in hosts])
    if not outcome.holds:
        return outcome
    probe = logs.milestones_probe(hosts.site.mesos.master.log_dir, SLAVE, REGISTRATION)
    unconfirmed = [
        host
        for host, output in hosts.run(probe).items()
        if "is registered" not in logs.find_milestones(output.stdout.splitlines(), REGISTRATION)
    ]
    if unconfirmed:
        text = f"{outcome.text}; the log of {', '.join(unconfirmed)} does not confirm it"
        return CheckOutcome(False, text, outcome.table, "read mesos-slave.INFO there")
    return CheckOutcome(True, f"{outcome.text}, and their logs confirm it", outcome.table)


def offered(site: Site, hosts: Hosts) -> CheckOutcome:
    """Check that the slaves of these hosts offer the ports in the parameters and run with the configured flags."""
    registrations = Registrations.ask(site)
    if registrations.state is None:
        assert registrations.problem is not None
        return CheckOutcome.of_error(registrations.problem)
    desired, states = site.mesos.slave.ports, slave_states(site, tuple(hosts))
    rows = []
    for host in hosts:
        entry, state = registrations.entries.get(host.name), states.get(host.name)
        if entry is None:
            rows.append((host.name, "", "", "✗ not registered"))
            continue
        ports = PortRanges.of_mesos(entry["resources"].get("ports"))
        findings = [] if ports == desired else [f"✗ it offers {ports}, expected {desired}"]
        flags = state["flags"] if state is not None else {}
        if flags:
            differences = flag_differences(running_slave_flags(site, host), flags)
            findings += [f"✗ {difference}" for difference in differences]
            findings += [f"⚠ {warning}" for warning in _warnings(site, flags, ports)]
        else:
            findings.append(f"⚠ its port {site.mesos.slave.port} does not answer this machine")
        rows.append((host.name, str(ports), flags.get("containerizers", ""), "\n".join(findings) or "✓"))
    table = pd.DataFrame(rows, columns=["host", "ports", "containerizers", "findings"])
    wrong = [host for host, _, _, findings in rows if "✗" in findings]
    text = f"{', '.join(wrong)}: see the table" if wrong else f"{len(rows)} slaves offer {desired}"
    return CheckOutcome(not wrong, text, table, "run section 3.2 again: it writes the files and restarts the slave")


def _warnings(site: Site, flags: Mapping[str, str], ports: PortRanges) -> Iterator[str]:
    """Yield a warning for each setting of a slave that will cause a failure.

    A missing containerizer `docker` gets a warning of its own, because it is missing until chapter 5 installs Docker.
    """
    containerizers = site.mesos.slave.containerizers
    if runs_docker(containerizers) and not runs_docker(flags.get("containerizers")):
        yield "it runs no Docker tasks yet: chapter 5 installs Docker and adds that containerizer"
        flags = {**flags, "containerizers": containerizers}
    yield from slave_warnings(flags, ports=ports, open_ports=site.open_ports)
