"""The causes that Marathon's log reveals. It includes the messages of systemd and of the start script."""

from runbook.cluster.causes import Kind, KnownCause
from runbook.services.marathon.task_failures import BOARD
from runbook.services.mesos.log_causes import CANNOT_BIND, LOG, LOOPBACK, STATUS, apply

FLAG_FILES = "ls -lt /etc/marathon/conf /etc/default/marathon"

NEW_FRAMEWORK_ID = (
    "end the old tasks that still run, which interrupts their apps, or they will run twice on the same data; then "
    "restart the leading instance, which registers with a new id; if it keeps the old id, as later versions do, "
    "follow 'Framework ID' of Marathon's documentation"
)
"""The hint if Mesos has removed the framework."""

UNKNOWN_FLAG = KnownCause(
    "marathon.unknown-flag",
    "a file in /etc/marathon/conf or a variable MARATHON_* names a flag that Marathon does not have",
    hint="move that file elsewhere (mv it to /root/), or remove the variable from /etc/default/marathon",
    on_host=FLAG_FILES,
    source="scallop; bin/marathon-framework",
    pattern=r"Unknown option '",
)
INVALID_FLAG = KnownCause(
    "marathon.invalid-flag",
    "a flag is given twice (by a file and by a variable MARATHON_*), or its value has the wrong type",
    hint="correct the variable in /etc/default/marathon, or (up to Marathon 1.4) the file in /etc/marathon/conf",
    on_host=FLAG_FILES,
    source="scallop; bin/marathon-framework",
    pattern=r"Bad arguments for option '",
)
FRAMEWORK_REMOVED = KnownCause(
    "marathon.framework-removed",
    "Mesos removed the framework: by a teardown, or after Marathon was away longer than its failover_timeout",
    hint=NEW_FRAMEWORK_ID,
    command=BOARD,
    source="Marathon's 'Framework ID'; MarathonScheduler.scala",
    pattern=r"Framework has been removed",
)
OF_MARATHON = (
    KnownCause(
        "marathon.no-master",
        "no file or variable that this package of Marathon reads has the address of the masters",
        hint="check that marathon.version is the installed version, then apply chapter 4, which sets --master",
        command=apply(4),
        source="scallop; bin/marathon-framework",
        pattern=r"Required option 'master' not found",
    ),
    KnownCause(
        "marathon.no-libmesos",
        "libmesos.so, which Marathon uses to talk to Mesos, is missing on the host",
        hint="install the package mesos there (chapter 2); its services may stay disabled",
        on_host=LOG,
        source="Mesos' Java binding, MesosNativeLibrary.java",
        pattern=r"no mesos in java.library.path|[Ff]ailed to load native Mesos library|Failed to load libmesos",
    ),
    KnownCause(
        "marathon.znode-refused",
        "a znode of Marathon (group:root, or a deployment) exceeds ZooKeeper's limit of about 1 MB",
        hint="keep each znode below 400 KB: use fewer apps and labels and shorter commands, and set Marathon's flags "
        "zk_max_versions to 3 and zk_compression to true",
        command="runbook operate cluster_check SITE --mode verify",
        source="ZooKeeper's Administrator's Guide, jute.maxbuffer",
        pattern=r"Len error|Packet len ?\d* is out of range|jute\.maxbuffer|(?:ConnectionLoss|store).{0,200}group:root",
    ),
    KnownCause(
        "marathon.zookeeper-unreachable",
        "ZooKeeper does not answer at an address in Marathon's flag zk; without any, 1.1 opens no HTTP port",
        hint="check that ZooKeeper has a quorum, and that {host} reaches its members",
        command=STATUS,
        source="the log of Marathon 1.1.1; Marathon's Main.scala",
        pattern=r"[Uu]nable to connect to Zoo[Kk]eeper|KeeperErrorCode = ConnectionLoss(?!.*group:root)"
        r"|Session 0x0 for server null, unexpected error",
        ended_by=r"Session establishment complete on server",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "marathon.zk-url-invalid",
        "Marathon's flag zk has an address without a port, or no path",
        hint="apply chapter 4, which writes the flag as zk://HOST:PORT,HOST:PORT/PATH",
        command=apply(4),
        source="the log of Marathon 1.1.1",
        pattern=r"expected host:port for zk servers|Validation failure for 'zk' option|is not of the form zk://",
    ),
    KnownCause(
        "marathon.failed-over",
        "another instance registered as the leader while this one was paused or cut off, so this one exited",
        hint="wait: systemd restarts it; keep the znode framework:id, although the log suggests deleting it",
        command=STATUS,
        source="the log of Marathon 1.1.1",
        pattern=r"Error: Framework failed over",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "marathon.framework-id-missing",
        "Marathon has instances in its state, but the znode with its framework id is gone",
        hint="look up Marathon's framework id in Mesos, and write it back with Marathon's storage tool; see "
        "'Framework ID' in Marathon's documentation",
        on_host=LOG,
        source="Marathon 1.8.222, 'Framework ID' of its documentation",
        pattern=r"Refusing to create a new Framework ID",
    ),
    KnownCause(
        "marathon.state-too-new",
        "a later version of Marathon has written the state in ZooKeeper",
        hint="install the later version again; to stay on the installed version, "
        "restore a backup of the state from before the upgrade",
        on_host=LOG,
        source="Marathon 1.8.222, Migration.scala",
        pattern=r"Migration from .* is not supported as it is newer",
    ),
    KnownCause(
        "marathon.state-too-old",
        "the state in ZooKeeper is too old for this version of Marathon",
        hint="install the previous version again, and upgrade through the version that the log line names",
        on_host=LOG,
        source="Marathon 1.1.1 and 1.8.222, Migration.scala",
        pattern=r"Migration from versions < .* not supported",
    ),
    KnownCause(
        "marathon.migration-unfinished",
        "a migration of the state is running, or was interrupted and has left it half changed",
        hint="if no instance is still migrating, restore the backup of the state; removing only the znode that marks "
        "the migration leaves the state half changed",
        on_host=LOG,
        source="Marathon 1.8.222, ZkPersistenceStore.scala",
        pattern=r"Migration is already in progress",
    ),
    KnownCause(
        "marathon.libmesos-too-old",
        "the package mesos on this host is older than this version of Marathon requires",
        hint="upgrade Mesos first, or set marathon.version to an earlier one",
        on_host=LOG,
        source="Marathon 1.8.222, LibMesos.scala",
        pattern=r"libmesos version .* is incompatible with minimum required",
    ),
    KnownCause(
        "marathon.leadership-lost",
        "the leader abdicated, or its ZooKeeper session ended, and it exited",
        hint="wait: systemd restarts it within 60 s; if it recurs, check ZooKeeper and the load of the host",
        command=STATUS,
        source="Marathon 1.8.222: its election service, and marathon.systemd.service",
        pattern=r"Lost leadership; crashing",
        kind=Kind.EFFECT,
    ),
    KnownCause(
        "marathon.zookeeper-denies",
        "the ACL of Marathon's znodes does not admit it; 1.1.1 ignores the credentials in its flag zk",
        hint="for 1.1.1 open the ACL of its znodes, and for later versions use the credentials with which they were "
        "created; do not remove the znodes: they hold all apps",
        on_host=LOG,
        source="the log of Marathon 1.1.1; ZooKeeper, KeeperException.java",
        pattern=r"KeeperErrorCode = (?:NoAuth|AuthFailed)",
    ),
    UNKNOWN_FLAG,
    INVALID_FLAG,
    FRAMEWORK_REMOVED,
    LOOPBACK,
    CANNOT_BIND,
)
"""What keeps an instance from working."""
