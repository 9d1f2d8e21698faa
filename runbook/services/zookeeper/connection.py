"""The steps for /etc/mesos/zk (1.1). Masters, slaves and Marathon read that file at their next start, or crash."""

from __future__ import annotations

from collections.abc import Iterator

from runbook.facts import FactUnknown, Unknown
from runbook.facts.files import text_of
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts
from runbook.services.common.daemon.addresses import connection_file
from runbook.services.common.daemon.flag_source import ZK_FILE, FlagSource
from runbook.services.common.daemon.refusals import RefusedSettings
from runbook.services.common.daemon.znodes import is_other, refusal_of_move
from runbook.services.marathon.daemon import steps as marathon
from runbook.services.mesos.configuration import daemon
from runbook.services.mesos.flags import MASTER, SLAVE, flag_source
from runbook.site import HostParameters, Role, Site


def connection_steps(hosts: Hosts) -> tuple[Step, ...]:
    """Read the hosts; return the steps that write the file, or a failing one if a daemon uses another znode."""
    site, urls = hosts.site, hosts.examine(lambda host: text_of(host, ZK_FILE) or "")
    if not any(_may_name_other_znode(urls[host.name], site.mesos_zk, host) for host in hosts):
        return connection_file(site)
    sources: dict[Role, FlagSource] = {
        "mesos_master": flag_source(MASTER, site),
        "mesos_slave": flag_source(SLAVE, site),
        "marathon": marathon.flag_source(site),
    }
    if refusal := refusal_of_move(hosts, sources):
        return (RefusedSettings.because(ZK_FILE, refusal),)
    return connection_file(site)


def readers(site: Site, host: HostParameters) -> Iterator[Step]:
    """Yield the steps of the daemons that read the file on a host."""
    for role, program in (("mesos_master", MASTER), ("mesos_slave", SLAVE)):
        if role in host.roles:
            yield daemon(site.on(host), program, host)
    if "marathon" in host.roles:
        yield marathon.service(site.on(host), host)


def _may_name_other_znode(url: str | Unknown, desired: str, host: HostParameters) -> bool:
    """Return whether a host's /etc/mesos/zk (`url`) names another znode than `desired`, or is unreadable."""
    if isinstance(url, Unknown):
        return isinstance(url.error, FactUnknown)
    return is_other(url.strip(), desired, host)
