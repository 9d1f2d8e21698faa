"""The roles of hosts, and the facts of each role: ports, memory, packages, ….

What a daemon does is in its `Daemon` (`cluster/daemon.py`). Other modules ask these two, and name no role.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pkgutil import resolve_name
from typing import Any, Literal

Role = Literal["zookeeper", "mesos_master", "mesos_slave", "marathon", "docker", "registry", "registry_web"]
"""What a host runs."""


@dataclass(frozen=True, kw_only=True)
class RoleFacts:
    """The facts of one role. Fields of the parameter file are given by their dotted names (`mesos.master.port`)."""

    title: str
    daemon: str = ""  # its subclass of `Daemon`, as MODULE:CLASS; empty if the role runs in a container
    unit: str = ""  # the usual name of the systemd unit of that daemon
    aliases: str = ""  # matches the names of its units and programs
    # For `daemon_processes`: they match the name of its process, and one of the arguments.
    process_patterns: tuple[str, str] = ("", "")
    image: str = ""  # matches the name of its image or container, where someone runs it in one
    settings: tuple[str, str] | None = None  # the field with its further settings: that of the site, and that of a host
    registers: bool = False  # whether the leaders know its daemons, so that the cluster is incomplete without one
    has_leader: bool = False  # whether its daemons elect one of them
    has_quorum: bool = False  # whether that needs a majority of them
    has_observers: bool = False  # whether a host with `observer: true` runs it without a vote
    needs: Role | None = None  # the role that at least one host of the site must have
    ports: tuple[str, ...] = ()  # the fields with the ports on which it listens
    usual_ports: tuple[int, ...] = ()  # where `adopt` looks for it; the first is the default of the program
    ping: bytes = b"GET /ping HTTP/1.0\r\n\r\n"  # a harmless request to its first port
    public_port: str | None = None  # the entry of `ports` used by browsers and API clients outside the cluster
    process: str = ""  # part of the command line of the process that listens there
    other_processes: tuple[str, ...] = ()  # the names that other packages give this process
    syslog_name: str = ""  # the name under which its start script sends all output to syslog; `site` is the site
    # MB of memory that the role itself needs: Java's heap and overhead, or a daemon with room for its state. For a
    # slave, the 1 GB that Mesos leaves to the host (mesos-slave, Slave::recover, default resources).
    memory: int = 128
    # GB of disk space that should be free, by directory or by the field that names the directory
    disk: Mapping[str, float] = field(default_factory=dict)
    package: str | None = None  # the field with the name of its RPM package
    usual_packages: tuple[str, ...] = ()  # the names that its package may have on any host
    tools: tuple[str, ...] = ()  # the programs that it needs on a host, in addition to those that every host needs
    # the section of the 2016 guide that creates the role's container. The container's parameters are in the section of
    # the parameter file that has the name of the role.
    created_in: str = ""
    caption: str = ""  # the line below the title in the topology; `site` is the site
    chip: str = ""  # what follows the title on the card of a `host` in the topology
    box: tuple[int, int, int]  # left edge, top edge and width in the topology
    colour: str  # visible on white and on black

    def import_daemon(self) -> type[Any]:
        """Import and return its subclass of `Daemon`, a type of a higher layer."""
        kind: type[Any] = resolve_name(self.daemon)
        return kind

    @property
    def software(self) -> str:
        """The section with the name and the version of its package; empty if it has none."""
        return (self.package or "").partition(".")[0]

    @property
    def fewest_redundant(self) -> int:
        """The fewest voters with which the service outlasts the loss of one."""
        return 3 if self.has_quorum else 2


ROLES: Mapping[Role, RoleFacts] = {
    "zookeeper": RoleFacts(
        title="ZooKeeper",
        daemon="runbook.services.zookeeper.daemon:ZooKeeperDaemon",
        unit="zookeeper",
        aliases="zookeeper(-server)?|.*QuorumPeerMain",
        process_patterns=("java", ".*QuorumPeerMain"),
        image=r"([\w-]*-)?(zookeeper|exhibitor)",
        settings=("zookeeper.settings", "zookeeper.settings"),
        registers=True,
        has_leader=True,
        has_quorum=True,
        has_observers=True,
        ports=("zookeeper.client_port", "zookeeper.quorum_port", "zookeeper.election_port"),
        usual_ports=(2181,),
        ping=b"ruok",
        process="QuorumPeerMain",
        memory=1024,
        disk={"zookeeper.data_dir": 1, "zookeeper.log_dir": 0.5},
        usual_packages=("zookeeper", "zookeeper-server", "mesosphere-zookeeper"),
        tools=("java",),
        caption="{site.zookeeper.client_port} for clients; between members {site.zookeeper.quorum_port} to the leader, "
        "{site.zookeeper.election_port} for elections",
        chip=" {host.myid}",
        box=(20, 300, 680),
        colour="#c77d0a",
    ),
    "mesos_master": RoleFacts(
        title="Mesos master",
        daemon="runbook.services.mesos.master.daemon:MasterDaemon",
        unit="mesos-master",
        aliases="mesos-master",
        process_patterns=("(lt-)?mesos-master", ".*"),  # where Mesos was built, libtool adds the prefix
        image="mesos-master",
        settings=("mesos.master.flags", "master.flags"),
        registers=True,
        has_leader=True,
        has_quorum=True,
        needs="zookeeper",
        ports=("mesos.master.port",),
        usual_ports=(5050, 8150),  # the second is that of the 2016 guide
        public_port="mesos.master.port",
        process="mesos-master",
        syslog_name="mesos-master",
        memory=512,
        disk={"mesos.master.work_dir": 0.5, "mesos.master.log_dir": 1},
        package="mesos.package",
        usual_packages=("mesos",),
        tools=("yum", "rpm"),
        caption="{site.mesos.master.port}, also for masters",
        box=(270, 140, 180),
        colour="#2f6fdb",
    ),
    "mesos_slave": RoleFacts(
        title="Mesos slave",
        daemon="runbook.services.mesos.slave.daemon:SlaveDaemon",
        unit="mesos-slave",
        aliases="mesos-(slave|agent)",
        process_patterns=("(lt-)?mesos-(slave|agent)", ".*"),
        image="mesos-(slave|agent)",
        settings=("mesos.slave.flags", "slave.flags"),
        registers=True,
        needs="mesos_master",
        ports=("mesos.slave.port",),
        usual_ports=(5051,),
        process="mesos-slave",
        other_processes=("mesos-agent",),
        syslog_name="{site.mesos.slave_program}",
        memory=1024,
        disk={"mesos.slave.work_dir": 2, "syslog.log_dir": 1},
        package="mesos.package",
        usual_packages=("mesos",),
        tools=("yum", "rpm"),
        caption="{site.mesos.slave.port}",
        box=(520, 140, 180),
        colour="#0e8f7e",
    ),
    "marathon": RoleFacts(
        title="Marathon",
        daemon="runbook.services.marathon.daemon:MarathonDaemon",
        unit="marathon",
        aliases=r"marathon|mesosphere\.marathon\.Main|.*/marathon(-assembly[^/]*\.jar)?",
        process_patterns=("java|marathon", "mesosphere[.]marathon[.]Main|/usr/.*/marathon|.*/marathon[^/]*[.]jar"),
        image="marathon",
        settings=("marathon.flags", "marathon.flags"),
        registers=True,
        has_leader=True,
        needs="mesos_master",
        ports=("marathon.http_port", "marathon.libprocess_port", "marathon.https_port"),
        usual_ports=(8080,),
        public_port="marathon.http_port",
        process="marathon",
        syslog_name="marathon",
        memory=768,
        package="marathon.package",
        usual_packages=("marathon",),
        tools=("rpm", "java"),
        caption="{site.marathon.http_port}",
        box=(20, 140, 180),
        colour="#8a4fd3",
    ),
    "docker": RoleFacts(
        title="Docker",
        daemon="runbook.services.docker.daemon:DockerDaemon",
        unit="docker",
        aliases=r"dockerd?(-current|-latest)?|docker\.socket|containerd",  # Docker's unit stops with the last two
        process_patterns=("dockerd?(-current|-latest)?", "daemon|(.*/)?dockerd(-current|-latest)?"),
        settings=("docker.settings", "docker.settings"),
        memory=256,
        disk={"/var/lib/docker": 5},
        package="docker.package",
        usual_packages=(
            *("docker-engine", "docker-ce", "docker-ee", "docker.io", "lxc-docker"),
            *("docker", "docker-latest", "docker-io", "moby-engine"),
        ),
        tools=("yum", "rpm"),
        caption="containers of tasks",
        box=(770, 140, 160),
        colour="#1887b5",
    ),
    "registry": RoleFacts(
        title="Registry",
        ports=("registry.port",),
        public_port="registry.port",
        process="docker-proxy",
        memory=256,
        disk={"registry.data_dir": 5},
        created_in="7.3",
        caption="{site.registry.port}",
        box=(770, 275, 160),
        colour="#cf3f6b",
    ),
    "registry_web": RoleFacts(
        title="Registry web",
        needs="registry",
        ports=("registry_web.port",),
        public_port="registry_web.port",
        process="docker-proxy",
        created_in="8.2",
        caption="{site.registry_web.port}",
        box=(770, 395, 160),
        colour="#b0527f",
    ),
}
"""The facts of each role."""

CLUSTER_ROLES = tuple(role for role, facts in ROLES.items() if facts.registers)
"""The roles whose daemons form the cluster. They find each other through ZooKeeper, and may run in containers."""
ROLE_OF_UNIT: Mapping[str, Role] = {facts.unit: role for role, facts in ROLES.items() if facts.unit}
