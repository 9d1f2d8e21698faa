"""The causes that the logs of masters and slaves reveal. Those of a failing task are in `marathon.task_failures`."""

from runbook.cluster.causes import Kind, KnownCause
from runbook.services.mesos.log_lines import DESTROYED
from runbook.views.findings import ApplyCommand

_RECORDED = "recorded from Mesos 0.28.0"
LOG = "journalctl -n 50 --no-pager SYSLOG_IDENTIFIER={program}"
FLAG_FILES = "ls -lt /etc/{program} /etc/default/{program}"
STATUS = "runbook status SITE"


def apply(chapters: int | str) -> str:
    """Return the command that applies chapters to the host of a finding."""
    return ApplyCommand(chapters, "{host}")


LOOPBACK = KnownCause(
    "mesos.bound-to-loopback",
    "--ip (LIBPROCESS_IP for a framework) is not set, and the name of the host resolves to 127.0.0.1",
    hint="chapter {chapter} sets ip, or Marathon's LIBPROCESS_IP, to the host's address, "
    "unless as_found or improvements.libprocess_ip keeps it unset",
    command=apply("{chapter}"),
    source=f"{_RECORDED}: slave-incompatible-resources.log",
    pattern=r"(?:Slave|Agent|Master|Scheduler driver) bound to loopback interface",
)
ANSWERS_LOST = KnownCause(
    "mesos.answers-lost",
    "the master's answers are lost: it cannot reach the address that the framework or slave announced",
    hint="check that the masters reach the host's address, which chapters 3 and 4 set as ip and LIBPROCESS_IP",
    on_host=LOG,
    source="Mesos, src/master/master.cpp",
    pattern=r"already (?:registered|subscribed), resending acknowledgement",
    kind=Kind.EFFECT,
    at_least=3,
)
FLAG_TWICE = KnownCause(
    "mesos.flag-twice",
    "a flag is set by a file and by a variable in /etc/default, or under its old and its new name",
    hint="remove the flag from one of the two places; if it is the master's port, keep PORT in "
    "/etc/default/mesos-master",
    on_host=FLAG_FILES,
    source="stout, flags.hpp; Mesosphere's mesos-init-wrapper",
    pattern=r"Duplicate flag '|is already loaded via name '",
)
UNKNOWN_FLAG = KnownCause(
    "mesos.unknown-flag",
    "the daemon refuses an unknown flag; every file among its flags becomes one, even a backup",
    hint="move that file out of /etc/{program}",
    on_host=FLAG_FILES,
    source="stout, flags.hpp; Mesosphere's mesos-init-wrapper",
    pattern=r"Failed to load unknown flag '",
)
INVALID_FLAG = KnownCause(
    "mesos.invalid-flag",
    "a flag has a value that Mesos does not accept",
    hint="correct the file or the variable of the flag that the evidence names",
    on_host=FLAG_FILES,
    source="stout, flags.hpp; Mesos 1.11.0, src/master/master.cpp",
    pattern=r"Failed to load (?:non-boolean |boolean )?flag '|Invalid value '.*' for --",
)
CANNOT_BIND = KnownCause(
    "mesos.cannot-bind",
    "the daemon cannot listen: its port is taken, its ip is no address of its host, or that name does not resolve",
    hint="compare the address in the evidence with the host's address in the parameters, and with what listens there",
    on_host="ip addr; ss -ltnp",
    source="libprocess 1.11.0, src/process.cpp; java.net.BindException",
    pattern=(
        r"Address already in use|Failed to bind.*Cannot assign requested address|Failed to obtain the IP address for"
    ),
    kind=Kind.EFFECT,
)
OF_BOTH = (
    KnownCause(
        "mesos.zookeeper-unreachable",
        "ZooKeeper does not answer at the addresses in /etc/mesos/zk, or has no quorum",
        hint="check that ZooKeeper has a quorum, and that {host} reaches its members",
        command=STATUS,
        source=f"{_RECORDED}: KEY-LOG-LINES.log",
        pattern=r"Timed out waiting to connect to ZooKeeper",
        ended_by=r"Group process .*connected to ZooKeeper",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "mesos.flag-missing",
        "the daemon started without a flag that it needs: its files are missing, or are not read",
        hint="apply chapter {chapter}; for a slave of Apache's RPM, set mesos.packaging to apache",
        command=apply("{chapter}"),
        source="stout, flags.hpp; Mesos 1.11.0, src/master/main.cpp, src/slave/main.cpp",
        pattern=r"is required, but it was not provided|Missing required option|--work_dir needed|specify --quorum",
    ),
    KnownCause(
        "mesos.zk-url-invalid",
        "/etc/mesos/zk does not contain a URL such as zk://host:2181/mesos",
        hint="apply chapter {chapter}, which writes the file",
        command=apply("{chapter}"),
        source="Mesos 1.11.0, src/master/main.cpp, src/slave/main.cpp",
        pattern=r"Failed to create a master (?:detector|contender)|Error parsing ZooKeeper URL",
    ),
    KnownCause(
        "mesos.directory-denied",
        "the daemon cannot create its work_dir or log_dir",
        hint="check that the directory in the evidence is on a mounted file system, and that the user who runs "
        "{program} may write there",
        on_host=LOG,
        source="Mesos 1.11.0, src/master/main.cpp, src/slave/slave.cpp, src/logging/logging.cpp",
        pattern=r"Failed to create (?:agent )?work directory|initialize logging: Failed to create directory",
        kind=Kind.EFFECT,
    ),
    LOOPBACK,
    FLAG_TWICE,
    UNKNOWN_FLAG,
    INVALID_FLAG,
    CANNOT_BIND,
)
"""What either daemon can log."""

OF_MASTERS = (
    KnownCause(
        "mesos.registry-unreadable",
        "the leader found no quorum of log replicas: masters are down, or have a wrong quorum or --ip",
        hint="start the other masters, and check that {host} reaches them",
        on_host=LOG,
        source="recorded from Mesos 0.28.0: KEY-LOG-LINES.log; mantl/mantl#1225",
        pattern=r"Failed to perform fetch within",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "mesos.registry-unwritable",
        "the leader lost the quorum of log replicas, and exited at its next write",
        hint="start the missing masters; systemd restarts the leader that exited",
        on_host=LOG,
        source=f"{_RECORDED}: quorum-loss-leader-abort.log",
        pattern=r"Failed to perform store within",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "mesos.leadership-lost",
        "the ZooKeeper session of the leader expired (10 s), and it exited to prevent two leaders",
        hint="check the quorum of ZooKeeper and the network to it; systemd restarts the master as a standby",
        command=STATUS,
        source=f"{_RECORDED}: KEY-LOG-LINES.log",
        pattern=r"(?:Lost leadership|Lost candidacy|Conceded leadership).*committing suicide",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "mesos.replica-locked",
        "another process, usually a second master, has the replicated log of this work_dir open",
        hint="stop the master that was started by hand, but only while the others keep the quorum without it; do "
        "not remove LOCK or the log",
        on_host="pgrep -a mesos-master",
        source="Mesos 1.11.0, src/log/replica.cpp",
        pattern=r"Failed to recover the log: .*LOCK",
    ),
    KnownCause(
        "mesos.replica-damaged",
        "the replica of the registry's log on this host is damaged",
        hint="only while a quorum of the other masters runs: move replicated_log out of the work_dir on this host",
        on_host=LOG,
        source="Mesos 1.11.0, src/log/replica.cpp, src/log/leveldb.cpp",
        pattern=r"Failed to recover the log: (?:Corruption|Bad record|Failed to deserialize)",
    ),
    KnownCause(
        "mesos.removal-limit",
        "more slaves stayed away after an election than recovery_slave_removal_limit allows",
        hint="start the slaves, or repair the network to them; raise that flag of the masters only if the slaves are "
        "gone for good",
        on_host=LOG,
        source="Mesos 1.11.0, src/master/master.cpp",
        pattern=r"Post-recovery (?:slave|agent) removal limit exceeded",
        kind=Kind.EFFECT,
    ),
    *OF_BOTH,
)
"""What keeps a master from working."""

OF_SLAVES = (
    KnownCause(
        "mesos.no-cgroup-v1",
        "the slave needs the hierarchies systemd and cpu of cgroup v1, which a host with cgroup v2 lacks",
        hint="if /sys/fs/cgroup/cgroup.controllers exists, boot the host with systemd.unified_cgroup_hierarchy=0",
        on_host="grep cgroup /proc/mounts",
        source="Mesos, src/linux/systemd.cpp and src/docker/docker.cpp",
        pattern=r"Failed to locate systemd cgroups hierarchy|Failed to find a mounted cgroups hierarchy",
    ),
    KnownCause(
        "mesos.slave-info-changed",
        "resources, attributes, hostname or port of a registered slave have changed",
        hint="chapter 3 restores the values of the parameters; if those have changed, it shows which tasks a reset"
        " loses, and asks for approval",
        command=apply(3),
        source=f"{_RECORDED}: slave-incompatible-*.log",
        pattern=r"Incompatible (?:slave|agent) info detected",
    ),
    KnownCause(
        "mesos.slave-returned",
        "the master had removed the slave after 75 s of missed pings, so the slave exits",
        hint="wait 20 s: systemd restarts it, and it registers with a new id",
        command=STATUS,
        source=f"{_RECORDED}: slave-reregister-after-removal.log",
        pattern=r"re-register after removal",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "mesos.no-pings",
        "no master leads, or the leader does not reach the slave",
        hint="check that a master leads, and that it reaches {host} at mesos.slave.port",
        on_host=LOG,
        source=f"{_RECORDED}: KEY-LOG-LINES.log",
        pattern=r"No pings from master received within",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "mesos.authentication-refused",
        "the master does not accept the credential of the slave or framework",
        hint="compare its principal and secret with those in the file that --credentials of the master names",
        on_host=LOG,
        source="Mesos 1.11.0, src/slave/slave.cpp, src/sched/sched.cpp",
        pattern=r"Master (?:\S+ )?refused authentication",
    ),
    KnownCause(
        "mesos.resources-invalid",
        "the slave cannot parse its flag resources",
        hint="apply chapter 3, which writes the flag from the parameters",
        command=apply(3),
        source="Mesos 1.11.0, src/slave/slave.cpp",
        pattern=r"Failed to determine (?:slave|agent) resources",
    ),
    KnownCause(
        "mesos.change-not-permitted",
        "the reconfiguration_policy of the slave does not allow its new resources or attributes",
        hint="chapter 3 restores the values of the parameters; if those have changed, it asks before it resets the"
        " slave",
        command=apply(3),
        source="Mesos 1.11.0, src/slave/compatibility.cpp",
        pattern=r"Configuration change not permitted under",
    ),
    KnownCause(
        "mesos.slave-needs-docker",
        "the slave has the containerizer docker, but Docker is missing, stopped or hangs",
        hint="start Docker. Do not remove meta/slaves/latest in the work_dir, or the containers, although the slave's "
        "log suggests that",
        on_host="systemctl status docker",
        source="Mesos 1.11.0, src/docker/docker.cpp, src/slave/slave.cpp",
        pattern=r"(?:Timed out getting|Failed to get) docker version|Failed to perform recovery: .*docker.* ps ",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "mesos.docker-too-old",
        "the installed Docker is older than this version of Mesos requires",
        hint="raise docker.version to the version that the evidence names, and apply chapter 5",
        on_host="docker --version",
        source="Mesos 1.11.0, src/docker/docker.cpp",
        pattern=r"Insufficient version '.*' of Docker",
    ),
    KnownCause(
        "mesos.no-systemd",
        "systemd is not process 1 on the host of the slave",
        hint="create the empty file /etc/{program}/?no-systemd_enable_support, and add systemd_enable_support to "
        "mesos.slave.allowed_flags",
        on_host=LOG,
        source=f"{_RECORDED}: slave-systemd-support-exit1.log",
        pattern=r"Failed to locate systemd runtime directory",
    ),
    KnownCause(
        "mesos.docker-version-unreadable",
        "`docker --version` prints a version with a suffix, as on Debian (20.10.24+dfsg1)",
        hint="install the docker-engine package, which prints a plain version",
        on_host="docker --version",
        source="seen with Mesos 0.28.0 and Debian's docker.io",
        pattern=r"Failed to parse docker version",
    ),
    *OF_BOTH,
)
"""What keeps a slave from registering."""

OF_THE_PAST = (
    KnownCause(
        "mesos.sandboxes-pruned",
        "the disk of the work_dir was so full that the slave kept no sandbox of an ended task",
        hint="in mesos.slave.flags, lower gc_delay (default: 1weeks) and docker_remove_delay (default: 6hrs); or "
        "enlarge that disk",
        on_host="df -h",
        source=f"{_RECORDED}: the form of the line, KEY-LOG-LINES.log; Mesos, src/slave/slave.cpp",
        pattern=r"Current disk usage (?:9\d|100)(?:\.\d+)?%",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "mesos.restart-destroys-containers",
        "the slave could not read the cgroups of a task when it restarted, and destroyed its container",
        hint="if /proc/self/cgroup has a line `0::`, use a kernel that does not show this line, "
        "or drain each slave before a restart",
        on_host="cat /proc/self/cgroup",
        source=f"{_RECORDED}: slave-restart-destroys-docker-task.log",
        pattern=DESTROYED.pattern,
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "mesos.slave-removed",
        "the slave missed 5 pings of 15 s, and its tasks are lost: the host or the network is down or overloaded",
        hint="check the load and network of the host; when the slave returns, it exits and starts again with a new id",
        on_host=LOG,
        source=f"{_RECORDED}: KEY-LOG-LINES.log",
        pattern=r"Removed slave .*: health check timed out|with message 'health check timed out'",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "mesos.slave-marked-unreachable",
        "the slave missed its pings, so its tasks may be replaced: the host or the network is down or overloaded",
        hint="check the load and network of the host; the slave keeps its id when it returns",
        on_host=LOG,
        source="Mesos 1.11.0, src/master/master.cpp",
        pattern=r"Marked agent .* unreachable: health check timed out",
        kind=Kind.EFFECT,
    ),
)
"""What explains a loss afterwards. It says nothing about the present: only `collect` seeks it."""
