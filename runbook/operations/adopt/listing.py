"""Read the cluster's own lists of its masters, slaves, instances of Marathon and frameworks.

Each list has two sources, so that one silent service does not hide the others. The masters are in their znodes, or
are those that daemons name. The instances are in their znodes, or behind the `webui_url` of their framework.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NoNodeError

from runbook.cluster.cluster import Cluster
from runbook.errors import ServiceError, UnexpectedAnswer
from runbook.operations.adopt.reports import marathon_at
from runbook.operations.adopt.survey import zookeeper_url
from runbook.services.common.daemon.protection import Protection
from runbook.services.common.machines import is_relative, without_port
from runbook.services.common.zookeeper_session import session_of
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.questions import election_members
from runbook.services.mesos.client import Masters, MesosMaster
from runbook.services.mesos.election import Election, read_election
from runbook.services.mesos.model import ClusterState, FrameworkRecord
from runbook.site import Role, Site


@dataclass(frozen=True)
class ListedDaemon:
    """A daemon in a list: the address and the name of its host, and its port."""

    address: str
    name: str
    port: int

    @classmethod
    def at(cls, address: str, name: str = "") -> ListedDaemon:
        """Return the daemon at `host:port`. The port is 0 if the text has none."""
        host, port = without_port(address), address.rpartition(":")[2]
        return cls(host, name or host, int(port) if port.isdecimal() else 0)


@dataclass
class ClusterLists:
    """The daemons by role. A role whose list is not known is missing, and `problems` has the reason.

    `frameworks`: the names of the frameworks besides this Marathon; None if no master listed them.
    """

    daemons: dict[Role, list[ListedDaemon]] = field(default_factory=dict)
    frameworks: list[str] | None = None
    problems: list[str] = field(default_factory=list)

    @contextmanager
    def asking(self, subject: str) -> Iterator[None]:
        """Catch a ServiceError in the block, and add it to `problems`."""
        try:
            yield
        except ServiceError as error:
            self.problems.append(f"{subject} could not be listed: {error.message}")


def read_lists(site: Site, path: str | None, masters: Sequence[str], *, has_members: bool = True) -> ClusterLists:
    """Ask ZooKeeper, Mesos and Marathon for the lists. `site` has the members, credentials and Marathon's znode.

    `path`: the znode of the masters, if a daemon names it. `masters`: `host:port` of the masters known so far.
    """
    lists = ClusterLists()
    if has_members:
        with lists.asking("the masters"), session_of(site) as zookeeper:
            election = read_election(zookeeper, path) if path else _find_only_election(zookeeper)
            listed_masters = [ListedDaemon.at(master.address, without_port(master.name)) for master in election.masters]
            lists.daemons["mesos_master"] = listed_masters
            is_local = is_relative(site.hosts[0].address)
            elected = (master.address for master in election.masters)
            masters = [
                *(address for address in elected if is_local or not is_relative(without_port(address))),
                *masters,
            ]
    frameworks: list[FrameworkRecord] = []
    with lists.asking("the slaves and frameworks"):
        state = _fetch_cluster_state(site, masters)
        slaves = (ListedDaemon.at(slave.endpoint, slave.hostname) for slave in state.slaves)
        lists.daemons["mesos_slave"] = list(slaves)
        frameworks, lists.frameworks = state.frameworks, []
    instances: list[str] = []
    if has_members:
        with lists.asking("the instances of Marathon"):
            instances = [instance.address for instance in election_members(Cluster(site))]
            lists.daemons["marathon"] = []
    marathon_framework = _find_marathon_framework(frameworks, instances)
    if marathon_framework is not None and not instances:
        with lists.asking("the instances of Marathon at its webui_url"):
            instances = _find_marathon_instances(site, marathon_framework)
    if instances:
        lists.daemons["marathon"] = list(map(ListedDaemon.at, instances))
    if lists.frameworks is not None:
        lists.frameworks = [framework.name for framework in frameworks if framework is not marathon_framework]
    return lists


def _find_only_election(zookeeper: KazooClient) -> Election:
    """Return the masters' election in the first two levels of znodes. Raises ServiceError if there are several."""
    tops = _list_child_paths(zookeeper, "")
    for paths in (tops, (path for top in tops for path in _list_child_paths(zookeeper, top))):
        used = [path for path in paths if any("/json.info_" in child for child in _list_child_paths(zookeeper, path))]
        if len(used) > 1:
            raise UnexpectedAnswer(
                f"several clusters use this ZooKeeper: {', '.join(used)}", "pass a master's host to `adopt`"
            )
        if used:
            return read_election(zookeeper, used[0])
    return Election()


def _list_child_paths(zookeeper: KazooClient, path: str) -> list[str]:
    """Return the full paths of a znode's children; [] if it is missing or may not be read."""
    try:
        return [f"{path}/{name}" for name in zookeeper.get_children(path or "/")]
    except NoAuthError, NoNodeError:  # those of other applications
        return []


def _fetch_cluster_state(site: Site, addresses: Sequence[str]) -> ClusterState:
    """Ask the masters at these `host:port` for the leader's slaves and frameworks. Raises ServiceError."""
    if not addresses:
        raise ServiceError("found no Mesos master to query from this machine", "pass a master's host to `adopt`")
    protection = Protection.of_mesos(site)
    urls = map(protection.url, dict.fromkeys(addresses))
    with Masters(MesosMaster(url, protection=protection) for url in urls) as masters:
        return masters.cluster()


def _find_marathon_framework(frameworks: Sequence[FrameworkRecord], instances: Sequence[str]) -> FrameworkRecord | None:
    """Return the framework of the cluster's own Marathon: by its address, by its name, or by its answer."""
    active = sorted(frameworks, key=lambda framework: not framework.active)
    for framework in active:
        if _parse_web_address(framework) in instances:
            return framework
    for framework in active:
        if framework.name == "marathon":
            return framework
    if instances:
        return None
    return next(filter(_answers_as_marathon, active), None)


def _answers_as_marathon(framework: FrameworkRecord) -> bool:
    """Return whether a framework's web UI answers as Marathon. Sends no credentials: it may be any program."""
    if not _parse_web_address(framework):
        return False
    try:
        with Marathon({framework.name: framework.webui_url or ""}) as marathon:
            marathon.info()
    except ServiceError:
        return False
    return True


def _parse_web_address(framework: FrameworkRecord) -> str:
    """Return `host:port` of a framework's web UI; empty if it has no valid URL."""
    with suppress(ValueError):
        url = urlsplit(framework.webui_url or "")
        if url.hostname and url.scheme in ("http", "https"):
            return f"{url.hostname}:{url.port or (443 if url.scheme == 'https' else 80)}"
    return ""


def _find_marathon_instances(site: Site, framework: FrameworkRecord) -> list[str]:
    """Return `host:port` of the instances in the znodes that Marathon names, or else that of its leader.

    Marathon is asked at its framework's `webui_url`, which may be a proxy's.
    """
    if not (address := _parse_web_address(framework)):
        raise ServiceError("Marathon's framework has no webui_url", "pass a host that runs Marathon to `adopt`")
    with marathon_at(site, [address]) as marathon:
        info = marathon.info()
    if url := zookeeper_url((info.get("zookeeper_config") or {}).get("zk") or ""):
        moved = site.model_copy(update={"marathon": site.marathon.model_copy(update={"zk_path": url[1]})})
        with suppress(ServiceError):  # a silent ZooKeeper has been noted
            if members := election_members(Cluster(moved)):
                return [member.address for member in members]
    return [info["leader"] or address]
