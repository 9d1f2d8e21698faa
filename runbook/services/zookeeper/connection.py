"""The steps for /etc/mesos/zk (1.1). Masters, slaves and Marathon read that file at their next start, or crash."""

from runbook.cluster.daemon import daemon_of
from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.hosts.facts import FactUnknown, Unknown
from runbook.hosts.facts.files import text_of
from runbook.services.common.daemon.addresses import connection_file
from runbook.services.common.daemon.flag_source import ZK_FILE, FlagSource
from runbook.services.common.daemon.refusals import RefusedSettings
from runbook.services.common.daemon.znodes import is_other, refusal_of_move
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.flags import MASTER, SLAVE, flag_source
from runbook.site import HostParameters, Role

_READERS: tuple[Role, ...] = ("mesos_master", "mesos_slave", "marathon")


def connection_steps(hosts: Hosts) -> tuple[FactStep, ...]:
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


def readers(hosts: Hosts, host: HostParameters) -> list[FactStep]:
    """Return the steps of the daemons that read the file on a host."""
    return [daemon_of(role, hosts).service(host) for role in _READERS if role in host.roles]


def _may_name_other_znode(url: str | Unknown, desired: str, host: HostParameters) -> bool:
    """Return whether a host's /etc/mesos/zk (`url`) names another znode than `desired`, or is unreadable."""
    if isinstance(url, Unknown):
        return isinstance(url.error, FactUnknown)
    return is_other(url.strip(), desired, host)
