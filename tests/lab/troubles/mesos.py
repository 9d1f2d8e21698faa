"""Troubles of the daemons of Mesos and Marathon, which are doubles on the lab."""

from tests.lab.troubles import apps
from tests.lab.troubles.trouble import HOST, Choice, Trouble, fails, in_turn, keep, keeps_ending, on, put_back
from tests.soak.cluster import Cluster
from tests.soak.schedule import HOSTS

RESOURCES = "/etc/mesos-slave/resources"
CONTAINERIZERS = "/etc/mesos-slave/containerizers"
QUORUM = "/etc/mesos-master/quorum"
STRAY = "/etc/mesos-master/quorum.bak"
ZK = "/etc/mesos/zk"
RESTART_SLAVE = "systemctl restart mesos-slave"
RESTART_MASTER = "systemctl restart mesos-master"


def slaves(cluster: Cluster) -> dict[str, bool]:
    """Return whether each slave that the leader lists is active, by its address."""
    states = filter(None, (cluster.get(host, "mesos-master", "/master/state") for host in HOSTS))
    return {slave["hostname"]: slave["active"] for state in states for slave in state["slaves"]}


def slave_is_inactive(cluster: Cluster) -> bool:
    return not slaves(cluster).get(cluster.addresses[HOST])


def slave_is_given_up(cluster: Cluster) -> bool:
    """Wait for this, because a slow repair would otherwise race with the master's time-out."""
    return cluster.addresses[HOST] not in slaves(cluster)


def has_wrong_quorum(cluster: Cluster) -> bool:
    return (cluster.get(HOST, "mesos-master", "/state") or {}).get("flags", {}).get("quorum") == "3"


TROUBLES = [
    Trouble(
        name="slave-stopped",
        source="d2iq-archive/mesos-deb-packaging#76",
        plant=on(HOST, "systemctl stop mesos-slave"),
        is_there=slave_is_inactive,
        undo=on(HOST, "systemctl start mesos-slave"),
        cause="daemon.stopped",
        mentions="mesos-slave",
    ),
    Trouble(
        name="resources-of-a-slave-changed",
        source="AnsibleShipyard/ansible-mesos#65",
        plant=on(HOST, keep(RESOURCES), f"sed -i s/mem:768/mem:512/ {RESOURCES}", RESTART_SLAVE),
        is_there=slave_is_given_up,
        undo=on(HOST, put_back(RESOURCES, RESTART_SLAVE)),
        cause="mesos.slave-info-changed",
        mentions="Incompatible",
    ),
    Trouble(
        name="containerizer-missing",
        source="daskos/mentor#41",
        plant=in_turn(
            on(HOST, keep(CONTAINERIZERS), f"echo mesos >{CONTAINERIZERS}", RESTART_SLAVE), apps.deploy_pinned
        ),
        is_there=apps.is_failing,
        undo=in_turn(apps.remove, on(HOST, put_back(CONTAINERIZERS, RESTART_SLAVE))),
        cause="slave.no-containerizer",
        mentions="containerizers",
    ),
    Trouble(
        name="quorum-is-wrong",
        source="yeasy/docker_practice#429",
        plant=on(HOST, keep(QUORUM), f"echo 3 >{QUORUM}", RESTART_MASTER),
        is_there=has_wrong_quorum,
        undo=on(HOST, put_back(QUORUM, RESTART_MASTER)),
        cause="master.quorum-wrong",
        mentions="3",
    ),
    Trouble(
        name="stray-file-among-the-flags",
        source="projectcalico/calicoctl#649",
        plant=on(HOST, f"cp {QUORUM} {STRAY}", RESTART_MASTER),
        is_there=keeps_ending("mesos-master"),
        undo=on(HOST, f"rm -f {STRAY} /root/quorum.bak*", RESTART_MASTER),
        cause="mesos.unknown-flag",
        mentions="quorum.bak",
    ),
    Trouble(
        name="slave-looks-in-another-znode",
        source="d2iq-archive/marathon#2514",
        plant=on(HOST, keep(ZK), f"sed -i s,/mesos$,/mesos-test, {ZK}", RESTART_SLAVE),
        is_there=slave_is_given_up,
        undo=on(HOST, put_back(ZK, RESTART_SLAVE)),
        cause="mesos.zk-url-wrong",
        mentions="mesos-test",
        before=Choice("that its tasks at the other place may end", on(HOST, "systemctl stop mesos-slave")),
    ),
    Trouble(
        name="unit-not-enabled",
        source="d2iq-archive/marathon-pkg#24",
        plant=on(HOST, "systemctl disable marathon"),
        is_there=fails(HOST, "systemctl is-enabled marathon"),
        undo=on(HOST, "systemctl enable marathon"),
        cause="daemon.not-at-boot",
        mentions="marathon",
        daily=True,
    ),
    Trouble(
        name="unit-masked",
        source="kubernetes/minikube#4425",
        plant=on(HOST, "systemctl stop marathon", "systemctl mask marathon"),
        is_there=fails(HOST, "systemctl is-active marathon"),
        undo=on(HOST, "systemctl unmask marathon", "systemctl start marathon"),
        cause="daemon.masked",
        mentions="marathon",
    ),
]
