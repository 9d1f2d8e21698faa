"""Recorded answers and files of real ZooKeepers (tests/payloads/zookeeper-*), and a site of three members."""

from pathlib import Path

from runbook.site import Site
from tests.support.models.host import STARTED, ModelHost
from tests.support.paths import PAYLOADS

HADOOP = """\
#
# as Ambari writes it: ambari-server, HDP 2.x, ZOOKEEPER/package/templates/zoo.cfg.j2
clientPort=2181
initLimit=10
autopurge.purgeInterval=24
syncLimit=5
tickTime=2000
dataDir=/var/lib/zookeeper
autopurge.snapRetainCount=30
server.1=198.51.100.11:2888:3888
server.2=198.51.100.12:2888:3888
server.3=198.51.100.13:2888:3888
"""
"""The zoo.cfg of a member in Hadoop's distribution, with the members of `site()`."""


def recorded(name: str) -> str:
    """Return a recorded text, for instance `zookeeper-3.8/leader.srvr.txt`."""
    return (PAYLOADS / name).read_text()


def site(members: int = 3, more: str = "", **parameters: object) -> Site:
    """Return a site with the members node1, node2, …; `parameters` replace those of zookeeper."""
    hosts = "\n".join(
        f"  - {{name: node{number}, address: 198.51.100.{10 + number}, roles: [zookeeper]}}"
        for number in range(1, members + 1)
    )
    plain = Site.parse(f"name: test\nhosts:\n{hosts}\nzookeeper: {{allow_even: true}}\n{more}", Path("test.yml"))
    return plain.model_copy(update={"zookeeper": plain.zookeeper.model_copy(update=parameters)})


def site_in(root: Path) -> Site:
    """Return a site whose ZooKeeper directories are new ones below `root`."""
    for name in ("conf", "data", "logs"):
        (root / name).mkdir()
    places = {"conf_dir": "conf", "data_dir": "data", "pid_dir": "data", "log_dir": "logs"}
    return site(**{parameter: f"{root}/{name}" for parameter, name in places.items()})


ZOO_CFG, PID_FILE = "/etc/zookeeper/conf/zoo.cfg", "/var/lib/zookeeper/zookeeper_server.pid"


def running_member(options: str = "", outdated: bool = False, unit: str = "", **details: object) -> ModelHost:
    """Return a host of `site()` with Java, whose member is process 7. `details` are those of `ModelHost.run`."""
    host = ModelHost().write("/usr/bin/java", "", mode=0o755).write(PID_FILE, "7")
    host.write(ZOO_CFG, HADOOP, STARTED + 100 if outdated else 1.0)
    if unit:
        host.unit(unit, 7)
        details["cgroups"] = f"1:name=systemd:/system.slice/{unit}.service\n"
    return host.run(7, "java", *options.split(), "QuorumPeerMain", ZOO_CFG, **details)
