"""Troubles below the daemons. Full disks are small tmpfs; each kernel setting belongs to a node's own namespace."""

from tests.lab.troubles import zookeeper
from tests.lab.troubles.trouble import ADDRESS, HOST, Choice, Trouble, fails, keep, keeps_ending, on, put_back, succeeds
from tests.lab.troubles.zookeeper import DATA, PROCESS, START, START_IN_VAIN, STOP
from tests.soak.cluster import REGISTRY_PORT, Cluster

WORK = "/var/lib/mesos"
OLD_RUN = f"{WORK}/slaves/old-S0/frameworks/old-0000/executors/batch.1/runs/1"
BELOW = "/run/trouble-below"
LIMIT = "/etc/systemd/system/marathon.service.d/memory.conf"
ELECTION = "INPUT -p tcp -m multiport --ports 2888,3888 -j DROP"
MASTER = "INPUT -p tcp --dport 8150 -j REJECT"


def small_disk(directory: str, options: str, *unchanged: str) -> str:
    """Return lines that put a copy of a directory on a tmpfs. Its `unchanged` subdirectories stay on the real disk."""
    lines = [
        f"mkdir -p {BELOW}; mount --bind {directory} {BELOW}; mount --make-private {BELOW}",
        f"mount -t tmpfs -o mode=755,{options} small {directory}; cp -a {BELOW}/. {directory}",
        *(f"mount --bind {BELOW}/{name} {directory}/{name}" for name in unchanged),
    ]
    return "\n".join(lines)


def real_disk(directory: str) -> str:
    return f"for place in {directory} {BELOW}; do ! mountpoint -q $place || umount -l $place; done"


def fill(file: str) -> str:
    """Return a line that fills the tmpfs of a new file to 97 %."""
    missing = "$(df -k --output=size,used . | { read -r _; read -r size used; echo $((size * 97 / 100 - used)); })"
    return f'cd "$(dirname {file})"; [ "$(stat -fc %T .)" = tmpfs ]; fallocate -l {missing}K {file}'


def is_full(directory: str, column: str = "pcent") -> str:
    return f"[ $(df --output={column} {directory} | tr -dc 0-9) -ge 95 ] && mountpoint {directory}"


def without_rule(rule: str) -> str:
    return f"! iptables -C {rule} || iptables -D {rule}"


def registry_is_silent(cluster: Cluster) -> bool:
    return cluster.request("GET", f"http://{cluster.addresses['node1']}:{REGISTRY_PORT}/v2/") is None


def _names(edit: str) -> str:
    return f'names=$(sed "{edit}" /etc/hosts); echo "$names" >/etc/hosts'  # the file is a mount point


_NO_LIMIT = f"[ ! -e {LIMIT} ] || {{ rm -r {LIMIT.rpartition('/')[0]}; systemctl daemon-reload; }}"
_NO_EXCEPTIONS = "iptables -S | sed -n '/^-A INPUT -s .* -d .* -j ACCEPT$/s/^-A/iptables -D/p' | sh"
_NO_HOLDER = "! systemctl is-active -q other-web || systemctl stop other-web"

TROUBLES = [
    Trouble(
        name="sandboxes-fill-the-disk",
        source="lake-lerna/hydra#26",
        plant=on(
            HOST,
            small_disk(WORK, "size=64m", "meta", "replicated_log"),
            f"mkdir -p {OLD_RUN}",
            fill(f"{OLD_RUN}/stdout"),
        ),
        is_there=succeeds(HOST, is_full(WORK)),
        undo=on(HOST, real_disk(WORK)),
        cause="host.disk-full",
        mentions="sandbox",
        after=Choice("which sandbox can go", on(HOST, f"rm -r {OLD_RUN}")),
    ),
    Trouble(
        name="name-is-loopback",
        source="mesos/elasticsearch#416",
        plant=on(HOST, keep("/etc/hosts"), _names(rf"s/^.*\s{HOST}$/127.0.1.1 {HOST}/")),
        is_there=succeeds(HOST, f"getent ahostsv4 {HOST} | grep ^127"),
        undo=on(HOST, put_back("/etc/hosts")),
        cause="host.name-is-loopback",
        mentions="127.0.1.1",
        daily=True,
        after=Choice("how to edit the line", on(HOST, _names(f"s/^127.0.1.1/{ADDRESS}/"))),
    ),
    Trouble(
        name="name-does-not-resolve",
        source="d2iq-archive/marathon#1936",
        plant=on(HOST, keep("/etc/hosts"), _names(rf"/\s{HOST}$/d")),
        is_there=fails(HOST, f"getent hosts {HOST}"),
        undo=on(HOST, put_back("/etc/hosts")),
        cause="host.name-unresolved",
        mentions="/etc/hosts",
        daily=True,
    ),
    Trouble(
        name="firewall-drops-elections",
        source="31z4/zookeeper-docker#35",
        plant=on(HOST, f"iptables -I {ELECTION}", STOP, START),
        is_there=succeeds(HOST, "echo srvr | nc localhost 2181 | grep 'not currently serving'"),
        undo=on(HOST, _NO_EXCEPTIONS, without_rule(ELECTION), START),
        cause="daemon.blocked",
        mentions="3888",
        after=Choice("that the rule has no purpose", on(HOST, without_rule(ELECTION))),
    ),
    Trouble(
        name="snapshots-fill-the-disk",
        source="mantl/mantl#1294",
        plant=on(HOST, STOP, small_disk(DATA, "size=64m"), fill(f"{DATA}/version-2/snapshot.1"), START),
        is_there=lambda cluster: cluster.zookeeper_mode(HOST) and succeeds(HOST, is_full(DATA))(cluster),
        undo=on(HOST, STOP, real_disk(DATA), START),
        cause="host.disk-full",
        mentions="snapshot",
        after=Choice("which snapshot can go; the lab has no zkCleanup.sh", on(HOST, f"rm {DATA}/version-2/snapshot.1")),
    ),
    Trouble(
        name="forwarding-is-off",
        source="moby/moby#30205",
        plant=on("node1", "sysctl -w net.ipv4.ip_forward=0"),
        is_there=registry_is_silent,
        undo=on("node1", "sysctl -w net.ipv4.ip_forward=1"),
        cause="host.no-forwarding",
        mentions="ip_forward",
        subject="node1",
    ),
    Trouble(
        name="port-is-taken",
        source="d2iq-archive/marathon#6974",
        plant=on(
            HOST,
            "systemctl stop marathon",
            "systemd-run --collect --unit other-web ncat -lk 8080 -c true",
            "until ss -ltn | grep :8080; do sleep 0.1; done",
            "systemctl start marathon",
        ),
        is_there=keeps_ending("marathon"),
        undo=on(HOST, _NO_HOLDER, "systemctl restart marathon"),
        cause="daemon.port-taken",
        mentions="ncat",
        after=Choice("that nothing needs the other program", on(HOST, _NO_HOLDER, "systemctl restart marathon")),
    ),
    Trouble(
        name="inodes-are-used-up",
        source="moby/moby#10613",
        plant=on(
            HOST,
            small_disk(WORK, "size=64m,nr_inodes=8000", "meta", "replicated_log"),
            f"mkdir -p {OLD_RUN}; cd {OLD_RUN}",
            "seq $(($(stat -fc %d .) - 20)) | xargs touch",
        ),
        is_there=succeeds(HOST, is_full(WORK, "ipcent")),
        undo=on(HOST, real_disk(WORK)),
        cause="host.inodes-full",
        mentions=WORK,
        after=Choice("which files can go", on(HOST, f"rm -r {OLD_RUN}")),
    ),
    Trouble(
        name="firewall-rejects-a-master",
        source="d2iq-archive/marathon#1140",
        plant=on(HOST, f"iptables -I {MASTER}"),
        is_there=lambda cluster: cluster.get(HOST, "mesos-master", "/version") is None,
        undo=on(HOST, _NO_EXCEPTIONS, without_rule(MASTER)),
        cause="daemon.blocked",
        mentions="8150",
        after=Choice("that the workstation needs the port too", on(HOST, without_rule(MASTER))),
    ),
    Trouble(
        name="daemon-killed-for-memory",
        source="IBM/event-streams#7",
        plant=on(
            HOST,
            f"mkdir -p {LIMIT.rpartition('/')[0]}; printf '[Service]\\nMemoryLimit=6M\\n' >{LIMIT}",
            "systemctl daemon-reload; systemctl restart marathon",
        ),
        is_there=keeps_ending("marathon"),
        undo=on(HOST, _NO_LIMIT, "systemctl restart marathon"),
        cause="daemon.out-of-memory",
        mentions=LIMIT,
        after=Choice("the new limit", on(HOST, _NO_LIMIT, "systemctl restart marathon")),
    ),
    Trouble(
        name="too-many-open-files",
        source="d2iq-archive/marathon#2954",
        plant=on(HOST, f"prlimit --pid $({PROCESS}) --nofile=16:"),
        is_there=zookeeper.does_not_serve,
        undo=on(HOST, STOP, START),
        cause="daemon.open-files",
        mentions="may have 16",
    ),
    Trouble(
        name="filesystem-is-read-only",
        source="coreos/bugs#2586",
        plant=on(HOST, STOP, small_disk(DATA, "size=256m"), f"mount -o remount,ro {DATA}", START_IN_VAIN),
        is_there=zookeeper.does_not_serve,
        undo=on(HOST, STOP, real_disk(DATA), START),
        cause="host.read-only",
        mentions=DATA,
        after=Choice(
            "that the disk is sound, so that the member may start", on(HOST, f"mount -o remount,rw {DATA}", START)
        ),
    ),
]
