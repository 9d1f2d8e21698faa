"""Read a few cheap facts of a host, and find signs of a fault in them, for `status`.

A host with a sign is then examined by `vital_rules`. So a false sign only costs time, and a missed one hides a fault.
"""

import re
from collections.abc import Iterable, Iterator

from runbook.cluster.causes import ExaminedCluster, Kind
from runbook.engine.undo import host_note
from runbook.errors import RunbookError
from runbook.hosts.facts import Fact, FactAnswer, HostFacts, Unknown
from runbook.hosts.facts.containers import InspectedContainer, RunningContainers
from runbook.hosts.facts.disks import Disk
from runbook.hosts.facts.docker import SETTINGS, DockerInfo
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, PathStatus, text_of
from runbook.hosts.facts.firewall import FilterRules, NatRules
from runbook.hosts.facts.names import Interfaces
from runbook.hosts.facts.processes import CommandLines, Processes
from runbook.hosts.facts.replies import HttpReply
from runbook.hosts.facts.system import Uname
from runbook.places.containers import TASK_PREFIX
from runbook.run.locks.holder import HOST_FILE
from runbook.services.common.machines import is_numeric
from runbook.services.docker.rules.bridged import plan_registry_request
from runbook.services.docker.rules.network import bridge_faults, has_nat, lost_chains
from runbook.services.docker.rules.storage import pool
from runbook.services.marathon.rules.containers import docker_tasks
from runbook.services.platform.rules import disks, kernel, network
from runbook.services.platform.rules.directories import mysql_directory, written_directories
from runbook.services.zookeeper.config import ZooCfg, zoo_cfg_path
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Site
from runbook.views.findings import Finding

CHEAP_RULES = (
    *(disks.known_disks, disks.room, disks.writable, disks.mounted),
    *(kernel.memory, kernel.limits, kernel.forwarding, network.routes, pool),
)
"""They need only this reading, so each is its own sign."""

_BRIDGE = "docker0"
_FILES = (
    *kernel.FILES,
    *("/proc/mounts", "/etc/fstab", "/proc/net/route", "/sys/class/net/lo/flags", f"/sys/class/net/{_BRIDGE}/flags"),
    SETTINGS,
)


class _CheapFacts(HostFacts):
    """A view of a host that reads only the given facts, its containers and its disks. Any other fact is `Unknown`."""

    def __init__(self, host: HostFacts, facts: Iterable[AnyFact]) -> None:
        super().__init__(host._fetch, host.name)
        self._host = host
        self._facts = list(facts)
        host.load(self._facts)

    def __getitem__[T](self, fact: Fact[T]) -> FactAnswer[T]:
        return self._host[fact] if self._is_included(fact) else Unknown("not read")

    def load(self, facts: Iterable[AnyFact]) -> None:
        self._host.load(filter(self._is_included, facts))

    def _is_included(self, fact: AnyFact) -> bool:
        return isinstance(fact, Disk | InspectedContainer) or fact in self._facts


def is_suspect(cluster: ExaminedCluster, name: str) -> bool:
    """Return whether a host shows a sign of a fault, or cannot be read completely. Raises nothing."""
    try:
        return any(signs(cluster, name))
    except RunbookError, OSError, LookupError, ValueError:  # the rules report what is unknown or malformed
        return True


def signs(cluster: ExaminedCluster, name: str) -> Iterator[str]:
    """Read a host, and yield a description of each sign. Raises RunbookError if something is unknown."""
    site = cluster.site.on(name)
    roles = site.host(name).roles
    host = _CheapFacts(cluster.host(name), _list_cheap_facts(site, name))
    requests = list(_list_http_requests(site, name))
    if {"docker", "mesos_slave"} <= set(roles) and (planned := plan_registry_request(site, cluster.host(name))):
        requests.append(planned[1])
        cluster.host(name).load([planned[1], *map(Disk, written_directories(cluster, host))])  # one round trip
    yield from _find_rule_signs(cluster, host)
    yield from _find_process_signs(site, host)
    yield from _find_directory_signs(site, host)
    for request in requests:
        reply = cluster.host(name).need(request)
        if not reply.answered or " 50" in reply.line:
            yield f"port {request.port}: {reply}"
    if "docker" in roles:
        yield from _find_docker_signs(cluster, host)
        yield from _find_registry_trust_signs(site, host)
    if "zookeeper" in roles:
        yield from _find_zookeeper_signs(cluster, host)


def _list_cheap_facts(site: Site, name: str) -> Iterator[AnyFact]:
    """Yield the facts that are read from the host `name` in one batch."""
    yield from (Uname(), Processes(), CommandLines(), DockerInfo(), Disk("/"))
    yield from map(FileText, (*_FILES, zoo_cfg_path(site), _build_ca_path(site)))
    yield from (host_note.fact(), FileText(HOST_FILE))  # for `status`; they cost nothing beside the other files
    yield from map(PathStatus, _list_data_directories(site, name))
    yield from _list_http_requests(site, name)
    if "docker" in site.host(name).roles:
        yield from (RunningContainers(), FilterRules(), NatRules(), Interfaces())


def _list_http_requests(site: Site, name: str) -> Iterator[HttpReply]:
    """Yield the HTTP requests to send from this host: to the registry if it has Docker, and to its own web UI."""
    host = site.host(name)
    if "docker" in host.roles:
        for registry in site.having("registry"):
            yield HttpReply(registry.address, site.registry.port, "/v2/")
    if "registry_web" in host.roles:
        yield HttpReply(host.address, site.registry_web.port)


def _list_data_directories(site: Site, name: str) -> Iterator[str]:
    """Yield the data directories of the registry, ZooKeeper and MySQL that the host `name` should have."""
    roles = site.host(name).roles
    if "registry" in roles:
        yield site.registry.data_dir
    if "zookeeper" in roles:
        yield f"{site.zookeeper.data_dir}/version-2"
    if volume := mysql_directory(site, name):
        yield from (volume, f"{volume}/mysql")
        if site.mysql.database:
            yield f"{volume}/{site.mysql.database}"


def _build_ca_path(site: Site) -> str:
    return f"/etc/docker/certs.d/{site.registry_address}/ca.crt"


def _find_rule_signs(cluster: ExaminedCluster, host: HostFacts) -> Iterator[str]:
    """Run `CHEAP_RULES` on a host, and yield the cause of each finding that is more than a risk."""
    for rule in CHEAP_RULES:
        risks = {cause.id for cause in rule.causes if cause.kind is Kind.RISK}
        for item in rule.function(cluster, host):
            if isinstance(item, Finding) and item.id not in risks:
                yield item.cause


def _find_process_signs(site: Site, host: HostFacts) -> Iterator[str]:
    """Yield a sign for a suspended process, and for a wrong `--quorum`, `--ip` or `--containerizers`."""
    own = site.host(host.name)
    if any(process.state == "T" for process in host.need(Processes()).processes.values()):
        yield "a process is suspended"
    commands = host.need(CommandLines())
    if commands.matching(rf"^--quorum=(?!{site.quorum}$)"):
        yield "another quorum"
    if is_numeric(own.address) and commands.matching(rf"^--ip=(?!{re.escape(own.address)}$)"):
        yield "another address"
    if {"mesos_slave", "docker"} <= set(own.roles) and not commands.matching("^--containerizers=.*docker"):
        yield "no containerizer for Docker"


def _find_directory_signs(site: Site, host: HostFacts) -> Iterator[str]:
    """Yield a sign for each data directory that is missing or closed to its owner, and for MySQL's if root owns it."""
    for path in _list_data_directories(site, host.name):
        directory = host.value(PathStatus(path))
        if directory is None or directory.mode & 0o700 != 0o700:
            yield f"{path} is missing, or closed to its owner"
        elif site.mysql.volume and path.startswith(site.mysql.volume) and directory.uid == 0:
            yield f"{path} belongs to root"


def _find_docker_signs(cluster: ExaminedCluster, host: HostFacts) -> Iterator[str]:
    """Yield a text for a paused container, fewer task containers than Marathon lists, and a broken network.

    That is: each iptables chain that no longer leads to Docker's, no NAT for docker0 while containers run, and a
    docker0 that is down or gone. Marathon is asked for the host's tasks, once per reading.
    """
    containers = host.need(RunningContainers())
    if any("Paused" in container.status for container in containers):
        yield "a container is paused"
    if sum(container.name.startswith(TASK_PREFIX) for container in containers) < len(docker_tasks(cluster, host)):
        yield "fewer containers than tasks"
    yield from lost_chains(host)
    nat, gateway = host.value(NatRules()), dict(host.need(Interfaces())).get(_BRIDGE)
    if containers and nat and gateway and not has_nat(cluster, host, nat, gateway):
        yield "the bridge has no NAT"
    yield from (finding.cause for finding in bridge_faults(host, _BRIDGE))


def _find_registry_trust_signs(site: Site, host: HostFacts) -> Iterator[str]:
    """Yield a sign if Docker lacks the registry's CA, or does not list the registry as insecure."""
    address = site.registry_address
    if address is None:
        return
    if site.registry.security == "tls" and site.registry.tls:
        if text_of(host, _build_ca_path(site)) != site.registry.tls.ca.read_text():
            yield "Docker lacks the registry's CA"
        return
    reported = host.need(DockerInfo()).insecure_registries
    if reported is None:  # before Docker 1.12
        is_named = address in (text_of(host, SETTINGS) or "")
        is_named |= bool(host.need(CommandLines()).matching(f"{re.escape(address)}$"))
    else:
        is_named = address in reported
    if not is_named:
        yield "Docker's settings do not name the registry"


def _find_zookeeper_signs(cluster: ExaminedCluster, host: HostFacts) -> Iterator[str]:
    """Yield a sign if the member reports as many connections in all as maxClientCnxns allows a single client."""
    settings = ZooCfg(text_of(host, zoo_cfg_path(cluster.site.on(host.name))) or "").values
    stats = zookeeper_ensemble(cluster)[host.name].stats
    if stats and 0 < int(settings.get("maxClientCnxns", 60)) <= stats.connections:
        yield "as many connections as one client may have"
