"""Keep daemons on the znode on which their cluster runs.

On another znode, masters form a second election and a second replicated log, slaves find no master, and Marathon has
no apps while their tasks keep running. Two URLs name the same znode if their paths are equal and they share a member
of ZooKeeper, so that members may join and leave.

| a daemon | another znode is refused |
| --- | --- |
| runs | always; and if its znode is unknown, any change of the URL |
| is stopped, or new | while another daemon runs on a former znode, or may |
| is a stopped Marathon | also if its state would stay behind. Mesos keeps no state in ZooKeeper |

Sources: Mesos, `src/master/main.cpp`; Marathon's bin/marathon-framework, and its `ZookeeperConf.scala`.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from runbook._util.wording import first, plural
from runbook.engine.hosts import Hosts
from runbook.errors import ServiceError, StepFailed
from runbook.services.common.daemon.flag_source import FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.protection import without_digest
from runbook.services.common.daemon.spellings import same_znode, znode_path
from runbook.services.common.daemon.start_script import UNKNOWN
from runbook.services.common.zookeeper_session import session_of
from runbook.site import HostParameters, Role, Site

MESOS, MARATHON = "mesos.zk_path", "marathon.zk_path"
"""The parameters that name a znode."""
_SHIPPED = "zk://localhost:2181/mesos"
"""The content of /etc/mesos/zk in the packages of Mesos."""
_GUIDE = "docs/how-to/change-the-hosts.md"
_NAMED = 3
"""The number of daemons that a message names."""


def is_other(url: str, desired: str, host: HostParameters | None) -> bool:
    """Return whether `url` names another znode than `desired`. The package's default counts only by its path."""
    path = znode_path(url)
    if path is None or (url == _SHIPPED and path == znode_path(desired)):
        return False
    return not same_znode(host, url, desired)


@dataclass(frozen=True, repr=False)
class ZnodeFlag:
    """The flag `name` of one daemon, and the URL that the parameters give it."""

    flags: Flags
    name: str
    desired: str

    @property
    def parameter(self) -> str:
        """The parameter with the path of the desired znode."""
        return self.flags.source.znodes[self.name]

    @property
    def runs(self) -> bool:
        """Whether the daemon is known to run."""
        return self.flags.launch.process is not None

    @property
    def url(self) -> str:
        """The URL of the process, or else that of the next start; empty if none was found."""
        return self._running_url or self.flags.next_value(self.name) or ""

    @property
    def _running_url(self) -> str:
        url = self.flags.running_value(self.name) or ""
        return "" if UNKNOWN in url else url

    @property
    def is_unknown(self) -> bool:
        """Whether the daemon may run on any znode."""
        if self.flags.launch.problem:
            return True
        # Only a master works without its URL. If its quorum can be read, so could the URL.
        is_standalone = self.flags.running_value("quorum") and self.flags.running_value(self.name) is None
        return self.runs and not (self._running_url or is_standalone)

    @property
    def is_elsewhere(self) -> bool:
        """Whether the daemon runs on another znode, or is configured for one."""
        falls_back = self.name not in self.flags.upcoming
        is_unconfigured = not self.runs and (self.flags.mesos_url if falls_back else self.url) == _SHIPPED
        return not is_unconfigured and is_other(self.url, self.desired, self.flags.host)

    @property
    def leaves_state(self) -> bool:
        """Whether this is a stopped Marathon whose flag names another znode for its state."""
        return self.parameter == MARATHON and not self.runs and self.name in self.flags.upcoming and self.is_elsewhere

    @property
    def daemon(self) -> str:
        """The daemon and its host, for messages."""
        host, unit = self.flags.host, self.flags.source.unit
        return f"{unit} on {host.name}" if host else unit

    def __str__(self) -> str:
        verb = "runs with" if self._running_url else "is configured with"
        return f"{self.daemon} {verb} --{self.name}={without_digest(self.url)}"

    def require_same(self, *, changes: bool) -> None:
        """Raise StepFailed if the desired URL would, or might, move this daemon to another znode.

        `changes`: its URL is about to be written, or it is about to be restarted.
        """
        if (self.runs and self.is_elsewhere) or self.leaves_state:
            raise _build_other_znode_error([self])
        if changes and self.parameter == MARATHON and not self.runs and self.flags.is_computed(self.name):
            raise StepFailed(
                f"could not determine the znode in --{self.name} of {self.daemon}, where Marathon keeps its apps",
                f"write it as plain text in {self.flags.upcoming[self.name].origin}, then repeat this command",
            )
        if changes and self.is_unknown:
            raise StepFailed(
                f"could not determine the znode in --{self.name} of the running {self.daemon}",
                f"check that it uses the znode in {self.parameter}; then stop it by hand, and repeat this command",
            )


def refusal_of_cluster(hosts: Hosts, read: Mapping[str, Flags], others: Mapping[Role, FlagSource]) -> StepFailed | None:
    """Return the error if daemons must not be configured or started for the parameters' znodes; else None.

    `read`: the daemons of one role, by host name. `others`: further roles, read only if one of `read` would move.
    """
    flags = list(_list_znode_flags(hosts.site, read))
    if not any(flag.is_elsewhere for flag in flags):
        return None
    return _find_first_refusal(hosts.site, [*flags, *_read_znode_flags(hosts, others)])


def refusal_of_move(hosts: Hosts, sources: Mapping[Role, FlagSource]) -> StepFailed | None:
    """Read all daemons of `sources`. Return the error if a file that they share must not get another znode."""
    return _find_first_refusal(hosts.site, _read_znode_flags(hosts, sources), moves=True)


def _read_znode_flags(hosts: Hosts, sources: Mapping[Role, FlagSource]) -> list[ZnodeFlag]:
    """Read the daemons of `sources` on all hosts with their roles, and return their flags that name a znode."""
    flags: list[ZnodeFlag] = []
    for role, source in sources.items():
        members = replace(hosts, members=tuple(hosts.site.having(role)))
        flags += _list_znode_flags(hosts.site, Flags.ask(source, members))
    return flags


def _list_znode_flags(site: Site, daemons: Mapping[str, Flags]) -> Iterator[ZnodeFlag]:
    """Yield each flag of these daemons that names a znode, with the URL that the parameters give it."""
    urls = {MESOS: site.mesos_zk, MARATHON: site.marathon_zk}
    for host in site.hosts:
        if host.name in daemons:
            daemon = replace(daemons[host.name], host=host)
            yield from (ZnodeFlag(daemon, name, urls[parameter]) for name, parameter in daemon.source.znodes.items())


def _find_first_refusal(site: Site, flags: Sequence[ZnodeFlag], *, moves: bool = False) -> StepFailed | None:
    """Return the error that forbids the desired znode of Mesos, or else that of Marathon; None without one."""
    for parameter in (MESOS, MARATHON):
        group = [flag for flag in flags if flag.parameter == parameter]
        if refusal := _find_znode_refusal(site, parameter, group, moves=moves):
            return refusal
    return None


def _find_znode_refusal(site: Site, parameter: str, flags: Sequence[ZnodeFlag], *, moves: bool) -> StepFailed | None:
    """Return the error if the daemons in `flags` must not get the znode of `parameter`; else None.

    `moves`: a file that they share is about to get that znode.
    """
    elsewhere = [flag for flag in flags if flag.is_elsewhere]
    if running := [flag for flag in elsewhere if flag.runs]:
        return _build_other_znode_error(running)
    if any(flag.runs and not flag.is_unknown for flag in flags):
        return None  # the cluster runs on the desired znode, so a file with another one is drift
    if parameter == MARATHON:
        behind = [flag for flag in elsewhere if _has_state(site, flag)]
        return _build_other_znode_error(behind) if behind else None
    if moves or elsewhere:
        return _find_unknown_znode_refusal(parameter, flags)
    return None


def _find_unknown_znode_refusal(parameter: str, flags: Sequence[ZnodeFlag]) -> StepFailed | None:
    """Return an error that names the daemons whose znode is unknown; None if there are none."""
    unknown = [flag.daemon for flag in flags if flag.is_unknown]
    if not unknown:
        return None
    return StepFailed(
        f"{parameter} names another znode than the hosts' files, "
        f"and it is unknown whether {first(unknown, _NAMED)} still runs on the former one",
        f"make sure that every host is reachable, and stop these daemons ({_GUIDE})",
    )


def _has_state(site: Site, flag: ZnodeFlag) -> bool:
    """Return whether a stopped Marathon may have its state on the znode of its next start.

    Without a flag, its start script derives that znode from /etc/mesos/zk, as on a new host. Then ZooKeeper decides.
    """
    if flag.leaves_state:
        return True
    former, is_installed = znode_path(flag.url), flag.flags.launch.next_start is not None
    if is_other(flag.url, f"zk://{site.zookeeper_hosts}{former}", flag.flags.host):
        return is_installed
    try:
        with session_of(site) as zookeeper:
            return bool(zookeeper.exists(f"{former}/state")) and not zookeeper.exists(f"{site.marathon.zk_path}/state")
    except ServiceError:  # a first plan precedes ZooKeeper and the package
        return is_installed


def _build_other_znode_error(flags: Sequence[ZnodeFlag]) -> StepFailed:
    """Return the error for daemons that use another znode than the desired one. It names the first."""
    flag = flags[0]
    others = f" (likewise {plural(len(flags) - 1, 'other daemon')})" if flags[1:] else ""
    effect = "Marathon would find none of its apps there"
    if flag.parameter == MESOS:
        effect = "daemons on different znodes do not form one cluster"
    return StepFailed(
        f"{flag}{others}, expected {without_digest(flag.desired)}: {effect}",
        f"set {flag.parameter} and the ZooKeeper hosts to the values in use; to move on purpose, see {_GUIDE}",
    )
