"""The desired state of a ZooKeeper host: myid, zoo.cfg and the daemon (2016 guide: 1, 2.2.1, 2.2.2)."""

import posixpath
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from runbook._util.shell_text import sh
from runbook.cluster.cluster import Afresh, Cluster
from runbook.engine.change import Change
from runbook.engine.diff import Differences
from runbook.engine.step import FactStep
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import PathStatus
from runbook.services.zookeeper import boot, process
from runbook.services.zookeeper.admin_server import AdminServer
from runbook.services.zookeeper.config import PROCESS, myid_path, pid_file, server_lines, zoo_cfg_path
from runbook.services.zookeeper.guard import MemberGuard
from runbook.services.zookeeper.member import HostMember
from runbook.services.zookeeper.member_service import ManagedMember, MemberService
from runbook.services.zookeeper.process import UNIT_FILE
from runbook.services.zookeeper.running import RunningSettings
from runbook.services.zookeeper.writing import DeclaredKeys, Settings
from runbook.site import HostParameters, Site
from runbook.steps import File
from runbook.steps.units import SafePaths


@dataclass(frozen=True)
class MyId(File):
    """The file `myid`, which may also belong to the owner of its directory, or be a link to the right id.

    `is_optional`: the member runs alone, and then needs no id.
    """

    is_optional: bool = field(default=False, kw_only=True)

    @property
    def _directory(self) -> PathStatus:
        return PathStatus(posixpath.dirname(self.path))

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, self._directory)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan the write of `myid`; None if it needs none. Replacing another id is marked irreversible."""
        step = self
        file = host.value(self._file)
        if file is None and self.is_optional and host.as_found.accepts(self.label, "absent"):
            return None
        if file is None or file.kind != "file":
            return super().plan_on(host, pending)
        desired = self._bytes.strip()
        if file.is_link and file.data.partition(b"\n")[0] == desired:
            return None
        if file.content == desired:  # a missing newline is not worth a restart
            step = replace(step, content=desired)
        if file.owner != "root" and file.owner == host.need(self._directory).owner:
            step = replace(step, owner=str(file.uid), group=str(file.gid))
        change = super(MyId, step).plan_on(host, pending)
        if change is not None and (file.content or b"").strip() != desired:
            return change.as_irreversible("the member's id changes").keeping_copies()
        return change


def identity(site: Site, host: HostParameters) -> tuple[FactStep, ...]:
    """Return the step that writes the member's id to `myid` in dataDir (2.2.1).

    The 2016 guide writes it to a directory that ZooKeeper does not read.
    """
    site = site.on(host)
    return (MyId(myid_path(site), f"{host.myid}\n", is_optional=len(site.having("zookeeper")) == 1),)


@dataclass(frozen=True)
class MemberPaths(SafePaths):
    """The files and directories of a member, which may also belong to its user. That user keeps access to dataDir."""

    site: Site = field(kw_only=True, repr=False, compare=False)

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, *HostMember.needed_facts(self.site))

    def _owners(self, host: HostFacts) -> tuple[str, ...]:
        member = HostMember(self.site, host)
        return (*self.owners, member.user, member.last_user)

    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        """Compare owners and modes. If dataDir's must change, its desired owner is the member's user instead
        of root.
        """
        user, data_dir = HostMember(self.site, host).user, self.site.zookeeper.data_dir
        differences = dict(super().compare_on(host, pending))
        mode, owner = (differences.get(f"{attribute} of {data_dir}") for attribute in ("mode", "owner"))
        if user != "root" and mode and owner and (mode[0] != mode[1] or owner[0] != owner[1]):
            differences[f"owner of {data_dir}"] = (owner[0], user)
        return differences

    def script(self, change: Change) -> str:
        """Return the sh text that corrects owners and modes. It gives dataDir to the member's user, not to root."""
        data_dir = self.site.zookeeper.data_dir
        others = tuple(action for action in change.actions if action != f"owner of {data_dir}")
        owner = sh(t'chown "$(member_user)" {data_dir} || exit 1\n') if others != change.actions else ""
        return process.functions(self.site) + owner + super().script(replace(change, actions=others))


def settings(
    site: Site, host: HostParameters | None = None, former: HostParameters | None = None, *, defers: bool = False
) -> tuple[FactStep, ...]:
    """Return the steps that write zoo.cfg (2.2.2), and correct the owners and modes of ZooKeeper's paths.

    `peerType` and the `settings` of one member need `host`. `former` is a member that has left.
    `defers`: as in `Settings`.
    """
    site = site.on(host) if host else site
    zookeeper = site.zookeeper
    values = {
        "tickTime": zookeeper.tick_time,
        "initLimit": zookeeper.init_limit,
        "syncLimit": zookeeper.sync_limit,
        "dataDir": zookeeper.data_dir,
        "clientPort": zookeeper.client_port,
    }
    declared = site.declared(host, "zookeeper") if host else zookeeper.settings
    config = Settings(
        path=zoo_cfg_path(site),
        values=tuple((key, str(value)) for key, value in (values | declared).items() if value is not None),
        members=tuple(server_lines(site).items()),
        data_dir=zookeeper.data_dir,
        client_port=zookeeper.client_port,
        observer=host.observer if host else None,
        pid_file=pid_file(site),
        own=f"server.{host.myid}" if host else "",
        former=f"server.{former.myid}" if former else "",
        admin_server=AdminServer.of(site, host) if host else None,
        declared=DeclaredKeys(site, declared) if declared else None,
        defers=defers,
    )
    paths = (zookeeper.conf_dir, zoo_cfg_path(site), zookeeper.data_dir)
    return config, MemberPaths("zookeeper", paths, ("zookeeper",), site=site)  # the user of Hadoop's distribution


# the daemon


def service(
    site: Site,
    running_settings: RunningSettings | None = None,
    *,
    afresh: Afresh = Cluster,
    former: HostParameters | None = None,
) -> MemberService:
    """Return the step for the ZooKeeper daemon, which zkServer.sh or its unit starts and stops (1.2, 1.3).

    `zkServer.sh stop` is itself `kill -9` in 3.4.6. ZooKeeper tolerates that, because acknowledged writes are on disk;
    the step makes sure that the process is ZooKeeper (`CommandService`).

    The step refuses to start a member without its id and the member list, and to start or stop one if that could cost
    the quorum or data (`MemberGuard`). `afresh`: makes the readings of these checks, on the members. `former`: a member
    that was just removed from `site` and will never run again. For a host with `overrides`, pass `site.on(host)`.
    """
    script = f"{site.zookeeper.home}/bin/zkServer.sh"
    return ManagedMember(
        "zookeeper",
        start=(script, "start"),
        stop=(script, "stop"),
        pid_file=pid_file(site),
        process=PROCESS,
        restart_if_newer=(zoo_cfg_path(site), myid_path(site), *([UNIT_FILE] if site.zookeeper.start_at_boot else [])),
        timeout=5,
        directory=site.zookeeper.log_dir,  # it logs there if zkEnv.sh sets no ZOO_LOG_DIR
        zoo_cfg=zoo_cfg_path(site),
        running_settings=running_settings,
        guard=MemberGuard(site, afresh, former),
        user=site.zookeeper.user,
        has_guards=True,
        site=site,
    )


def with_unit(site: Site, daemon: MemberService) -> tuple[FactStep, ...]:
    """Return the step of a daemon and, with `zookeeper.start_at_boot`, those of its unit.

    The unit is enabled only after it has started the member.
    """
    return (boot.MemberUnit(site), daemon, boot.enabled()) if site.zookeeper.start_at_boot else (daemon,)
