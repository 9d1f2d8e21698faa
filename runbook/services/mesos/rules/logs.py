"""Rules that search the log of a master or a slave for the cause, if that daemon does not work."""

import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import replace

from runbook.cluster.causes import ExaminedCluster
from runbook.cluster.causes.rule import Rule
from runbook.errors import ServiceError
from runbook.hosts.facts import HostFacts
from runbook.services.common.daemon.flag_source import FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.rules.daemon import HostDaemon
from runbook.services.common.rules.log import log_rule
from runbook.services.mesos.election import MasterView
from runbook.services.mesos.flags import MASTER, SLAVE, flag_source
from runbook.services.mesos.log_causes import OF_MASTERS, OF_SLAVES
from runbook.services.mesos.questions import leading, master_views
from runbook.services.mesos.rules.daemons import MasterOnHost, SlaveOnHost
from runbook.services.mesos.rules.slaves import registrations
from runbook.site import Site
from runbook.views.findings import ApplyCommand, Finding

_REFUSED = re.compile(r"(?:unknown flag|Failed to load (?:\S+ )?flag|Unknown option|arguments for option) '([^']+)'")


def naming_flag_files(rule: Rule, kind: type[HostDaemon], source: Callable[[Site], FlagSource]) -> Rule:
    """Return `rule`, changed so that a finding about a refused flag names the flag's file and how to repair it."""

    def judge(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
        for finding in rule.function(cluster, host):
            assert isinstance(finding, Finding)
            if refused := _REFUSED.search(finding.evidence):
                yield _add_flag_origin(kind(cluster, host), Flags.read(source(cluster.site), host), finding, refused[1])
            else:
                yield finding

    return replace(rule, function=judge)


def _add_flag_origin(daemon: HostDaemon, flags: Flags, finding: Finding, name: str) -> Finding:
    """Return `finding` with the place that sets the refused flag `name`, and a hint on how to repair it."""
    flag = flags.upcoming.get(name)
    if flag is None:
        return finding
    finding = replace(finding, evidence=f"{flag.origin}: {finding.evidence}")
    if name in flags.source.own:
        hint = f"chapter {daemon.chapter} restores the value of the parameters, and starts {daemon.program}"
        command = ApplyCommand(daemon.chapter, daemon.host.name)
        return replace(finding, hint=hint, command=command, command_host="")
    if flag.variable or not flag.path.startswith(f"{flags.source.directory}/"):
        return replace(finding, hint=f"correct or remove {flag.origin}, then start {daemon.program}")
    if not finding.id.endswith(".unknown-flag"):  # without a flag such as `acls`, it would run unprotected
        return replace(finding, hint=f"correct the value in {flag.path}, then start {daemon.program}")
    hint = f"correct the name of {flag.path}, or move it away: {daemon.program} then starts without that flag"
    return daemon.then_start(replace(finding, hint=hint), f"mv --backup=numbered {shlex.quote(flag.path)} /root/")


def _is_master_working(master: MasterOnHost) -> bool:
    view = master_views(master.cluster)[master.host.name]
    return isinstance(view, MasterView) and bool(view.leader) and bool(leading(master.cluster))


def _is_slave_working(slave: SlaveOnHost) -> bool:
    """Return whether the leader lists the slave as connected; also True if no leader can be asked."""
    try:
        registration = registrations(slave.cluster)[slave.host.name]
    except ServiceError:  # without a leader, nothing speaks against a slave that runs
        return True
    return registration is not None and registration.is_connected


MASTER_LOG = naming_flag_files(
    log_rule(MasterOnHost, OF_MASTERS, works=_is_master_working), MasterOnHost, lambda site: flag_source(MASTER, site)
)
SLAVE_LOG = naming_flag_files(
    log_rule(SlaveOnHost, OF_SLAVES, works=_is_slave_working, skips=lambda slave: slave.is_drained),
    SlaveOnHost,
    lambda site: flag_source(SLAVE, site),
)
RULES = (MASTER_LOG, SLAVE_LOG)
