"""The directories to which the daemons and containers of a host write, and how to make room in each."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from runbook.cluster.cluster import Cluster, derived_question
from runbook.errors import StepFailed
from runbook.hosts.facts import Found, HostFacts
from runbook.hosts.facts.containers import InspectedContainer, RunningContainers
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.files import text_of
from runbook.services.common.daemon.containers import is_system_path
from runbook.services.common.precautions import FREE_DOCKER_SPACE
from runbook.services.mesos.flags import MASTER, SLAVE, directories, flag_source
from runbook.services.mysql.steps import data_host
from runbook.services.zookeeper.config import ZooCfg, zoo_cfg_path
from runbook.site import Site

SYSTEM_LOGS = "/var/log"


@dataclass(frozen=True)
class Content:
    """What a directory holds, and how to make room in it."""

    name: str
    way_out: str


ZOOKEEPER = Content(
    "ZooKeeper's data",
    "remove old snapshots only with ZooKeeper's zkCleanup.sh -n 3, and set autopurge.purgeInterval in zoo.cfg",
)
SANDBOXES = Content(
    "the slave's sandboxes",
    "remove the sandboxes of ended tasks, with their output, below slaves/, but nothing in meta/ or volumes/, and "
    "lower the slave's gc_delay",
)
REPLICA = Content("the master's log replica", "keep replicated_log")
DOCKER = Content("Docker's images and containers", FREE_DOCKER_SPACE)
REGISTRY = Content("the registry's images", "delete images only with `runbook console SITE`")
MOUNTED = Content("data of a container", "keep the files of containers, such as MySQL's, which are data")
LOGS = Content("logs", "compress or remove rotated logs")
SYSTEM = Content("the system", "remove only files that you know")
_MESOS = {"mesos_master": (MASTER, REPLICA), "mesos_slave": (SLAVE, SANDBOXES)}


def written_directories(cluster: Cluster, host: HostFacts) -> dict[str, Content]:
    """Return the content of each directory in use, by path. Unreadable settings are taken from the parameters."""
    site = cluster.site.on(host.name)
    roles = site.host(host.name).roles
    daemons = [_MESOS[role] for role in _MESOS if role in roles]
    host.load(fact for program, _ in daemons for fact in flag_source(program, site).needed_facts)  # in one script
    paths = dict.fromkeys(("/", "/tmp", "/run"), SYSTEM) | {SYSTEM_LOGS: LOGS, site.syslog.log_dir: LOGS}
    if "docker" in roles:
        paths |= dict.fromkeys(_read_or_default(lambda: _list_container_mounts(host), []), MOUNTED)
        paths |= dict.fromkeys(_read_or_default(lambda: _read_docker_root(host), ["/var/lib/docker"]), DOCKER)
    if volume := mysql_directory(site, host.name):
        paths.setdefault(volume, MOUNTED)
    if "registry" in roles:
        paths[site.registry.data_dir] = REGISTRY
    if "zookeeper" in roles:
        paths[site.zookeeper.log_dir] = LOGS
        paths |= dict.fromkeys(
            _read_or_default(lambda: _read_zookeeper_directories(site, host), [site.zookeeper.data_dir]), ZOOKEEPER
        )
    for program, content in daemons:
        paths |= _read_mesos_directories(cluster, host, program, content)
    return paths


def mysql_directory(site: Site, name: str) -> str | None:
    """Return the directory of MySQL's data, if the parameters put it on the host with this name."""
    if site.mysql.image not in site.images or "mesos_slave" not in site.host(name).roles:
        return None
    return site.mysql.volume if data_host(site).name == name else None


def _read_or_default(read: Callable[[], Iterable[str]], expected: list[str]) -> list[str]:
    """Return the paths from `read`, or `expected` if it finds none or raises StepFailed."""
    with suppress(StepFailed):  # the rules of that daemon report why
        return list(read()) or expected
    return expected


def _list_container_mounts(host: HostFacts) -> Iterator[str]:
    """Yield the host paths to which running containers may write, except task sandboxes and system paths."""
    rows = host.value(RunningContainers()) or ()
    for container in host.existing(InspectedContainer(row.id) for row in rows):
        # Each task mounts its sandbox, which the slave's work_dir stands for.
        sandbox = container.mounts.get(container.environment.get("MESOS_SANDBOX", ""))
        yield from (path for path in container.writable_paths if path != sandbox and not is_system_path(path))


def _read_docker_root(host: HostFacts) -> Iterator[str]:
    if isinstance(info := host[DockerInfo()], Found) and (root := dict(info.value.values).get("Docker Root Dir")):
        yield root


def _read_zookeeper_directories(site: Site, host: HostFacts) -> list[str]:
    values = ZooCfg(text_of(host, zoo_cfg_path(site)) or "").values
    return [values[name] for name in ("dataDir", "dataLogDir") if values.get(name, "").startswith("/")]


@derived_question  # several rules need them, and the flags are slow to parse
def _read_mesos_directories(cluster: Cluster, host: HostFacts, program: str, content: Content) -> dict[str, Content]:
    used = directories(cluster.site.on(host.name), program, "work_dir", "log_dir")
    work_dir, log_dir = _read_or_default(lambda: used.on(host), list(used.expected.values()))
    return {log_dir or "/": LOGS, work_dir or "/": content}
