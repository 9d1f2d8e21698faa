"""Troubles of ZooKeeper. The lab's has no unit, like that of the document."""

from tests.lab.troubles.trouble import HOST, Choice, Trouble, in_turn, keep, on, put_back
from tests.soak.cluster import Cluster

DATA = "/var/lib/zookeeper"
SCRIPT = "/usr/hdp/2.4.0.0-169/zookeeper/bin/zkServer.sh"
SETTINGS = "/etc/zookeeper/conf/zookeeper-env.sh"
PROCESS = "pgrep -f '^java .*QuorumPeerMain'"
STOP = f"{SCRIPT} stop; while {PROCESS}; do sleep 0.1; done"
START = f"{PROCESS} || setsid {SCRIPT} start"
START_IN_VAIN = f"{SCRIPT} start || true; while {PROCESS}; do sleep 0.1; done"
TORN_LOG = f"{DATA}/version-2/log.7fffffff00000001"


def does_not_serve(cluster: Cluster) -> bool:
    return not cluster.zookeeper_mode(HOST)


TROUBLES = [
    Trouble(
        name="zookeeper-stopped",
        source="d2iq-archive/marathon-pkg#24",
        plant=on(HOST, STOP),
        is_there=does_not_serve,
        undo=on(HOST, START),
        cause="daemon.stopped",
        mentions="zookeeper",
    ),
    Trouble(
        name="myid-missing",
        source="31z4/zookeeper-docker#13",
        plant=on(HOST, keep(f"{DATA}/myid"), STOP, f"rm {DATA}/myid", START_IN_VAIN),
        is_there=does_not_serve,
        undo=on(HOST, put_back(f"{DATA}/myid"), START),
        cause="zookeeper.myid-missing",
        mentions=f"{DATA}/myid",
    ),
    Trouble(
        name="transaction-log-torn",
        source="strimzi/strimzi-kafka-operator#3222",
        plant=on(HOST, STOP, f"printf ZKL >{TORN_LOG}", START_IN_VAIN),
        is_there=does_not_serve,
        undo=on(HOST, f"rm -rf {TORN_LOG} {DATA}/version-2?*", START),
        cause="zookeeper.data-damaged",
        mentions="log.7fffffff00000001",
    ),
    Trouble(
        name="zookeeper-without-quorum",
        source="d2iq-archive/marathon#3725",
        plant=in_turn(on("node2", STOP), on(HOST, STOP)),
        is_there=lambda cluster: not cluster.zookeeper_mode("node1"),
        undo=in_turn(on("node2", START), on(HOST, START)),
        cause="daemon.stopped",
        mentions="quorum",
        subject="node2",
        also_on=(HOST,),
    ),
    Trouble(
        name="heap-too-large",
        source="wurstmeister/kafka-docker#69",
        plant=on(HOST, keep(SETTINGS), STOP, f"sed -i s/-Xmx256m/-Xmx256000g/ {SETTINGS}", START_IN_VAIN),
        is_there=does_not_serve,
        undo=on(HOST, put_back(SETTINGS), START),
        cause="daemon.java-memory",
        mentions="-Xmx",
        after=Choice("the size of the heap", on(HOST, put_back(SETTINGS), START)),
    ),
]
