"""zoo.cfg as ZooKeeper reads it, foreign settings, and how a running member differs from its file."""

import pytest

from runbook.services.zookeeper.config import (
    ServerLine,
    VotingRule,
    ZooCfg,
    foreign_properties,
    foreign_settings,
    member_differences,
    server_lines,
)
from runbook.services.zookeeper.running import running_differences
from tests.support.recorded.zookeeper import HADOOP, recorded, site

# the format


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("dataDir=/a", "/a"),
        ("dataDir=/a\r\n", "/a"),
        ("dataDir=/a\rtickTime=1\r", "/a"),
        ("dataDir=/a   \t\n", "/a"),
        ("  \t\fdataDir = /a\n", "/a"),
        ("dataDir : /a\n", "/a"),
        ("dataDir /a\n", "/a"),
        ("dataDir\t/a\n", "/a"),
        ("dataDir==/a\n", "=/a"),
        ("dataDir=/a\\:b\\ c\n", "/a:b c"),
        ("dataDir=/\\u0061\n", "/a"),
        ("data\\\n   Dir=/a\\\r\n  /b\n", "/a/b"),
        ("dataDir=/a\\\\\ntickTime=1\n", "/a\\"),
        ("#dataDir=/b\n ! dataDir=/c\ndataDir=/a\n", "/a"),
        ("# a comment is not continued \\\ndataDir=/a\n", "/a"),
        ("dataDir=/b\ndataDir=/a\n", "/a"),
        ("\ufeffdataDir=/a\n".encode().decode("latin-1"), None),
        ("data-Dir=/a\n", None),
    ],
)
def test_a_setting_is_read_like_in_java(text: str, value: str | None) -> None:
    """java.util.Properties.load, and the trim() of QuorumPeerConfig.parseProperties."""
    assert ZooCfg(text).values.get("dataDir") == value


@pytest.mark.parametrize(
    ("value", "server"),
    [
        ("h:2888:3888", ServerLine((("h", 2888, 3888),))),
        ("H:2888", ServerLine((("h", 2888, None),))),
        ("h:2888:3888:participant", ServerLine((("h", 2888, 3888),))),
        ("h:2888:3888:OBSERVER", ServerLine((("h", 2888, 3888),), observer=True)),
        ("h:2888:3888;2181", ServerLine((("h", 2888, 3888),), client_port=2181)),
        ("h:2888:3888:observer;0.0.0.0:2182", ServerLine((("h", 2888, 3888),), True, 2182)),
        ("[2001:db8::1]:2888:3888", ServerLine((("[2001:db8::1]", 2888, 3888),))),
        ("a:2888:3888|b:2889:3889;2181", ServerLine((("a", 2888, 3888), ("b", 2889, 3889)), client_port=2181)),
        ("nonsense", None),
        ("h:2888:3888:voter", None),
        ("h:2888:3888;x", None),
    ],
)
def test_a_server_line_is_read_like_in_zookeeper(value: str, server: ServerLine | None) -> None:
    """QuorumPeer.QuorumServer.initializeWithAddressString."""
    assert ServerLine.parse(value) == server


def test_members_are_compared_by_their_meaning() -> None:
    desired = server_lines(site())
    later = {key: f"{value}:participant;0.0.0.0:2181" for key, value in desired.items()}
    assert member_differences(later, desired, 2181) == {}
    junk = {**desired, "server.1": "junk"}
    assert member_differences(junk, desired, 2181) == {"server.1": ("junk", desired["server.1"])}


@pytest.mark.parametrize(
    ("cfg", "members", "quorum"),
    [
        ("", {1, 2}, True),
        ("", {1}, False),
        ("", {1, 4}, False),  # 4 does not vote
        ("group.1=1:2\ngroup.2=3\n", {1, 2}, False),  # one group of two
        ("group.1=1:2\ngroup.2=3\n", {1, 2, 3}, True),
        ("group.1=1:2\ngroup.2=3\n", {1, 3}, False),  # half of the first
        ("group.1=1:2\ngroup.2=3\nweight.2=0\n", {1, 3}, True),
        ("group.1=1:2\ngroup.2=3\nweight.3=0\n", {1, 2}, True),  # a group without weight does not count
    ],
)
def test_a_quorum_is_a_majority_of_voters_or_groups(cfg: str, members: set[int], quorum: bool) -> None:
    """QuorumMaj and QuorumHierarchical.containsQuorum."""
    assert VotingRule.of((1, 2, 3), ZooCfg(cfg)).is_quorum(members) is quorum


# foreign settings


@pytest.mark.parametrize(
    ("lines", "foreign"),
    [
        ("", {}),
        ("maxClientCnxns=1\n", {"maxClientCnxns": "1"}),
        ("maxClientCnxns = 60 \r\n", {}),
        ("minSessionTimeout=4000\nmaxSessionTimeout=40000\n", {}),
        ("maxSessionTimeout=600000\n", {"maxSessionTimeout": "600000"}),
        ("dataLogDir=/var/lib/zookeeper/\n", {}),
        ("dataLogDir=/srv/txn\n", {"dataLogDir": "/srv/txn"}),
        ("4lw.commands.whitelist=*\nadmin.enableServer=false\n", {}),
        ("forceSync=no\nskipACL=yes\n", {"forceSync": "no", "skipACL": "yes"}),
        ("server.4=h:2888:3888:observer\ngroup.1=1:2:3\n", {"server.4": "h:2888:3888:observer", "group.1": "1:2:3"}),
        ("standaloneEnabled=TRUE\n", {}),
        ("ticktime=9\n", {"ticktime": "9"}),
    ],
)
def test_settings_without_a_parameter_or_default_are_foreign(lines: str, foreign: dict[str, str]) -> None:
    allowed = site().zookeeper.allowed_settings
    assert foreign_settings(ZooCfg(HADOOP + lines), allowed, server_lines(site())) == foreign


def test_foreign_settings_are_allowed_by_name_and_by_pattern() -> None:
    allowed = ("maxClientCnxns", "server.*", "*Timeout")
    config = ZooCfg(HADOOP + "maxClientCnxns=1\nserver.4=h:2888:3888:observer\nminSessionTimeout=1\n")
    assert foreign_settings(config, allowed, server_lines(site())) == {
        "autopurge.purgeInterval": "24",
        "autopurge.snapRetainCount": "30",
    }


def test_java_properties_of_the_process_may_be_foreign() -> None:
    command = (
        "java -Dzookeeper.log.dir=/l -Dzookeeper.4lw.commands.whitelist=* -Dzookeeper.skipACL=yes "
        "-Djute.maxbuffer=4194304 "
        "-Dzookeeper.DigestAuthenticationProvider.superDigest=x -Dcom.sun.management.jmxremote "
        "org.apache.zookeeper.server.quorum.QuorumPeerMain /etc/zookeeper/conf/zoo.cfg"
    )
    names = {"skipACL", "jute.maxbuffer", "DigestAuthenticationProvider.superDigest"}
    assert set(foreign_properties(command, ())) == names
    assert foreign_properties(command, ("skipACL", "jute.*", "Digest*")) == {}


# settings in force


CONFIGURED = """\
tickTime=2000
initLimit=10
syncLimit=5
dataDir=/tmp/zk/n2/data/
clientPort=2181
server.1=127.0.2.1:2888:3888
server.2=127.0.2.2:2888:3888
server.3=127.0.2.3:2888:3888
"""


@pytest.mark.parametrize(
    ("configured", "myid", "differences"),
    [
        (CONFIGURED, 2, {}),
        (CONFIGURED.replace("\n", " \r\n"), 2, {}),
        (CONFIGURED.replace(":3888\n", ":3888:participant;2181\n"), 2, {}),
        (CONFIGURED.replace("syncLimit=5", "syncLimit=7"), 2, {"syncLimit": ("5", "7")}),
        (CONFIGURED + "maxClientCnxns=1\n", 2, {"maxClientCnxns": ("60", "1")}),
        (CONFIGURED + "maxSessionTimeout=60000\n", 2, {"maxSessionTimeout": ("40000", "60000")}),
        (CONFIGURED.replace("/tmp/zk/n2/data/", "/srv/zk"), 2, {"dataDir": ("/tmp/zk/n2/data", "/srv/zk")}),
        (CONFIGURED, 3, {"myid": ("2", "3")}),
        (
            CONFIGURED.replace("127.0.2.3", "127.0.2.9"),
            2,
            {"server.3": ("127.0.2.3:2888:3888:participant", "127.0.2.9:2888:3888")},
        ),
        (CONFIGURED + "server.4=h:1:2:observer\n", 2, {"server.4": ("none", "h:1:2:observer")}),
    ],
)
def test_a_running_member_is_compared_with_its_file(
    configured: str, myid: int, differences: dict[str, tuple[str, str]]
) -> None:
    """`conf` is the answer of a leader of 3.8."""
    conf = recorded("zookeeper-3.8/leader.conf.txt")
    assert running_differences(conf, ZooCfg(configured), myid) == differences


def test_a_zoo_cfg_that_zookeeper_rewrote_is_in_force() -> None:
    """The first start with reconfigEnabled=true, as recorded in tests/payloads/zookeeper-3.8/reconfig."""
    before, static, members = (
        ZooCfg(recorded(f"zookeeper-3.8/reconfig/zoo.cfg{suffix}")) for suffix in (".before", "", ".dynamic.100000000")
    )
    assert static.servers == {}
    assert static.dynamic_file == "/tmp/z3/zoo.cfg.dynamic.100000000"
    assert member_differences(members.servers, before.servers, 2181) == {}
    assert running_differences(recorded("zookeeper-3.8/reconfig/conf.txt"), static.joined(members), 3) == {}


def test_conf_of_3_4_6_has_no_members() -> None:
    """ConfCommand of 3.4.6, QuorumPeer.dumpConf."""
    conf = (
        "clientPort=2181\ndataDir=/var/lib/zookeeper/version-2\ndataLogDir=/var/lib/zookeeper/version-2\n"
        "tickTime=2000\nmaxClientCnxns=60\nminSessionTimeout=4000\nmaxSessionTimeout=40000\nserverId=1\ninitLimit=10\n"
        "syncLimit=5\nelectionAlg=3\nelectionPort=3888\nquorumPort=2888\npeerType=0\n"
    )
    assert running_differences(conf, ZooCfg(HADOOP), 1) == {}
    assert running_differences(conf.replace("syncLimit=5", "syncLimit=9"), ZooCfg(HADOOP), 1) == {
        "syncLimit": ("9", "5")
    }
