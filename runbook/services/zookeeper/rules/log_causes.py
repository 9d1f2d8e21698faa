"""The causes that the log of a member reveals. Their texts may use the paths of `ZooKeeperOnHost.finding`."""

from runbook.cluster.causes import KnownCause
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.common.rules.daemon import ROLLOUT
from runbook.services.common.rules.log_causes import (
    CANNOT_WRITE,
    JAVA_MEMORY,
    LOGGED_BY_ANY,
    TOO_FEW_FILES,
    TOO_FEW_THREADS,
)

SOURCE = "ZooKeeper 3.4.6 or 3.8.0, QuorumPeerConfig.java"

_LIST = "ls -l {stores}"
_THEN_RESTART = f", then restart: {KEEP_QUORUM}"
_JAVA = "grep -s . {conf}/java.env {conf}/zookeeper-env.sh"


def _define_log_cause(
    name: str, pattern: str, cause: str, hint: str, *, command: str = "", on_host: str = "", source: str = SOURCE
) -> KnownCause:
    """Return a cause that `pattern` recognises in the log. Its default command shows zoo.cfg."""
    if not command and not on_host:
        on_host = "grep '^[^#]' {conf}/zoo.cfg"
    return KnownCause(
        f"zookeeper.{name}",
        cause,
        hint=hint,
        source=source,
        command=command,
        on_host=on_host,
        pattern=pattern,
    )


TXNS_AMONG_SNAPSHOTS = _define_log_cause(
    "logs-among-snapshots",
    r"Snapshot directory has log files",
    "transaction logs are in the snapshots' directory",
    "zoo.cfg has dataDir and dataLogDir: move log.* from {data}/version-2 to {txns}/version-2, or remove "
    "dataLogDir; then start",
    on_host="mv -n {data}/version-2/log.* {txns}/version-2/",
    source="recorded from ZooKeeper 3.8.0: snapshots-folder-has-logs.log",
)
SNAPSHOTS_AMONG_TXNS = _define_log_cause(
    "snapshots-among-logs",
    r"Log directory has snapshot files",
    "snapshots are in the transaction logs' directory",
    "zoo.cfg has dataDir and dataLogDir: move snapshot.* from {txns}/version-2 to {data}/version-2, or remove"
    " dataLogDir; then start",
    on_host="mv -n {txns}/version-2/snapshot.* {data}/version-2/",
    source="recorded from ZooKeeper 3.8.0: logs-folder-has-snapshots.log",
)
NO_DATA_DIRECTORY = _define_log_cause(
    "no-data-directory",
    r"dataLogDir \S+ is missing|Missing (data|snap) directory|Unable to create (data|snap) directory",
    "a data directory is missing",
    "mount the disk of {stores} if it is missing. Otherwise create the directory for the user of ZooKeeper, "
    "and start the member only while the others have a quorum, from which it copies all data",
    on_host="ls -ld {directories}; cat /etc/fstab",
    source="ZooKeeper 3.8.0, FileTxnSnapLog.java",
)
NO_ACCESS = _define_log_cause(
    "no-access",
    r"Cannot write to (data|snap) directory|\(Permission denied\)|AccessDeniedException",
    "ZooKeeper has no access to its files",
    "make the user that runs ZooKeeper the owner of its files (chown -R), then start it",
    on_host="ls -lR {directories} {logs}",
    source="recorded from ZooKeeper 3.8.0: permission.log",
)
MYID_MISSING = _define_log_cause(
    "myid-missing",
    r"myid file is missing",
    "myid is missing",
    "write {myid} to {data}/myid, and start the member",
    command=ROLLOUT,
    source="recorded from ZooKeeper 3.8.0: myid-missing.log",
)
_UNRESOLVED = _define_log_cause(
    "name-unresolved",
    r"Address unresolved|UnknownHostException|<unresolved>|UnresolvedAddressException",
    "a host name in zoo.cfg cannot be resolved",
    "make the names in the server lines and in clientPortAddress resolve (getent hosts NAME), then apply chapter 1",
    source="recorded from ZooKeeper 3.8.0: unresolved.log",
)
TOO_MANY_CONNECTIONS = _define_log_cause(
    "connections-exhausted",
    r"Too many connections from",
    "a client has reached ZooKeeper's connection limit",
    "on the host in the evidence, find and restart the process that holds them; or raise maxClientCnxns in zoo.cfg",
    on_host="ss -tnp dport = :{port} or sport = :{port}",
    source="ZooKeeper 3.4.6, NIOServerCnxnFactory.java",
)
RECORD_TOO_LONG = _define_log_cause(
    "record-too-long",
    r"Unreasonable length = \d+",
    "a record on disk is longer than jute.maxbuffer",
    "if jute.maxbuffer was ever set higher, set -Djute.maxbuffer in java.env above that length, the same on every "
    "member and on clients that read it. Otherwise the file is damaged",
    on_host=_JAVA,
    source="ZooKeeper 3.4.6, BinaryInputArchive.java",
)

NOT_STARTING: tuple[KnownCause, ...] = (
    TXNS_AMONG_SNAPSHOTS,
    SNAPSHOTS_AMONG_TXNS,
    NO_DATA_DIRECTORY,
    NO_ACCESS,
    RECORD_TOO_LONG,
    _define_log_cause(
        "members-beside-dynamic",
        r"must be in a separate dynamic config file",
        "zoo.cfg has both server lines and dynamicConfigFile",
        "remove the lines server.N, group.N and weight.N from {conf}/zoo.cfg, then start",
    ),
    _define_log_cause(
        "dynamic-file-invalid",
        r"dynamic file shouldn't have version|Unrecognised parameter: ",
        "the dynamic file is invalid",
        "leave only server.N, group.N and weight.N in the file that dynamicConfigFile names, then start",
    ),
    _define_log_cause(
        "client-ports-differ",
        r"client address for this server .* is different",
        "clientPort differs between zoo.cfg and the dynamic file",
        "remove clientPort from {conf}/zoo.cfg, or use the same port in both, then start",
    ),
    _define_log_cause(
        "id-not-listed",
        r"My id \d+ not in the peer list|No QuorumServer corresponding to myid",
        "no server line has the id in myid",
        "let chapter 1 write myid and the server lines, and start the member",
        command=ROLLOUT,
        source="recorded from ZooKeeper 3.8.0: no-such-id.log",
    ),
    _define_log_cause(
        "myid-not-a-number",
        r"serverid .* is not a number",
        "myid is not a number",
        "{data}/myid must contain only the number, without blanks: let chapter 1 write it, and start the member",
        command=ROLLOUT,
    ),
    _UNRESOLVED,
    _define_log_cause(
        "too-few-voters",
        r"Observers w/o",
        "there are observers and too few voting members",
        "make at least two members voters, then start",
    ),
    _define_log_cause(
        "groups-invalid",
        r"is not in a group|is in multiple groups|Every server must be in exactly one group",
        "the groups of zoo.cfg do not contain each voting member once",
        "correct group.N in {conf}/zoo.cfg, the same on all members, then start",
    ),
    MYID_MISSING,
    _define_log_cause(
        "setting-missing",
        r"(dataDir|clientPort|tickTime|initLimit|syncLimit) is not set",
        "zoo.cfg lacks a required setting",
        "let chapter 1 write the setting, and start the member",
        command=ROLLOUT,
    ),
    _define_log_cause(
        "server-ports-wrong",
        r"Missing election port for server|Client and election port must be different",
        "a server line has wrong ports",
        "let chapter 1 write server.N=HOST:2888:3888, and start the member",
        command=ROLLOUT,
    ),
    _define_log_cause(
        "session-limits",
        r"minSessionTimeout must not be larger than maxSessionTimeout",
        "the limits of the session time-out contradict each other",
        "correct minSessionTimeout and maxSessionTimeout in {conf}/zoo.cfg (by default 2 and 20 ticks), then start it",
    ),
    _define_log_cause(
        "election-algorithm",
        r"Invalid electionAlg value",
        "this ZooKeeper no longer has the configured election algorithm",
        "remove electionAlg from {conf}/zoo.cfg on all members, then start",
    ),
    _define_log_cause(
        "jaas",
        r"Could not configure server because SASL configuration|No JAAS configuration section named",
        "ZooKeeper cannot log in with its JAAS file",
        "check the file that -Djava.security.auth.login.config names in {conf}, and its keytab",
        on_host=_JAVA,
        source="ZooKeeper 3.4.6, ServerCnxnFactory.java",
    ),
    _define_log_cause(
        "metrics-provider",
        r"Cannot boot MetricsProvider|metrics provider class was not found",
        "the metrics provider does not start",
        "correct metricsProvider.className in {conf}/zoo.cfg, and free its metricsProvider.httpPort (by default 7000)",
    ),
    _define_log_cause(
        "jmx-port-taken",
        r"Port already in use: \d+",
        "another process uses its JMX port",
        "set JMXPORT in {conf}/zookeeper-env.sh to a free port, then start",
        on_host="ss -lntp",
        source="messages of OpenJDK 8",
    ),
    _define_log_cause(
        "foreign-address",
        r"Cannot assign requested address",
        "its own server line has an address that the host does not have",
        "correct the address of {host} in the parameters; chapter 1 then writes it, and starts the member",
        command=ROLLOUT,
        source="recorded from ZooKeeper 3.8.0: own-address-elsewhere.log",
    ),
    _define_log_cause(
        "admin-port-taken",
        r"(Unable to start|Problem starting) AdminServer",
        "the port of the AdminServer is in use",
        "its default (admin.serverPort) is 8080, the same as Marathon's: set admin.enableServer=false in zoo.cfg,"
        " then start",
        source="ZooKeeper 3.8.0, JettyAdminServer.java",
    ),
    _define_log_cause(
        "port-was-taken",
        r"Address already in use|BindException: (?!Cannot assign|Permission denied)",  # Java translates the message
        "another process used its port when it started",
        "the port is free now: start the member again",
        command=ROLLOUT,
        source="recorded from ZooKeeper 3.8.0: port-taken.log",
    ),
    _define_log_cause(
        "classes-missing",
        r"Could not find or load main class|NoClassDefFoundError: org/(apache|slf4j)",
        "Java does not find ZooKeeper's classes",
        "check that the jars are below zookeeper.home and in its lib directory, and CLASSPATH in zookeeper-env.sh",
        on_host="ls -l {home} {home}/lib",
        source="messages of OpenJDK 8",
    ),
    *LOGGED_BY_ANY,
    _define_log_cause(
        "log-not-truncated",
        r"Not able to truncate the log|Unable to truncate Txn log|Failed to process transaction type",
        "its transaction log cannot be brought to the leader's state",
        "while the others have a quorum, move {stores} aside, then start",
        on_host=_LIST,
        source="ZooKeeper 3.4.6, Learner.java and FileTxnSnapLog.java",
    ),
    _define_log_cause(
        "files-disagree",
        r"Unable to load database on disk|Found null in .*Epoch|(current|accepted)Epoch|the (current|"
        r"accepted) epoch",
        "the files on disk do not match each other",
        "copy version-2; then, while the others have a quorum, move {stores} aside, and start",
        on_host=_LIST,
        source="recorded from ZooKeeper 3.8.0: epochs.log",
    ),
    _define_log_cause(
        "zoo-cfg-invalid",
        r"Invalid config, exiting abnormally|ConfigException|Invalid arguments, exiting abnormally",
        "zoo.cfg is invalid",
        "read the error in the log, and correct zoo.cfg",
        source="recorded from ZooKeeper 3.8.0: bad-server-line.log",
    ),
)
"""Causes for a member that has ended; the most specific first, because one failure logs several lines."""

NOT_SERVING: tuple[KnownCause, ...] = (
    _define_log_cause(
        "leader-is-older",
        r"Epoch of leader is lower|Leaders epoch, .* is less than accepted epoch|"
        r"less than our accepted epoch",
        "the leader's history is older than its own",
        "do not remove its data: it has changes that the leader lacks. Find the members that lost their version-2"
        " or were restored; stop the ensemble, start the members with the newest data first, then the others",
        on_host=_LIST,
        source="ZooKeeper 3.4.6, Follower.java and Learner.java",
    ),
    _UNRESOLVED,
    _define_log_cause(
        "election-port-closed",
        r"As I'm leaving the listener thread|Leaving listener thread for address",
        "it no longer listens at its election port",
        "check that the port is free and that its server line has an address of the host" + _THEN_RESTART,
        on_host="ss -lntp",
        source="ZooKeeper 3.4.6, QuorumCnxManager.java",
    ),
    _define_log_cause(
        "peer-credentials",
        r"Server failed to authenticate quorum learner|Authentication failed against server addr",
        "the members do not accept each other's credentials",
        "make quorum.auth.* in zoo.cfg and the JAAS files agree on all members" + _THEN_RESTART,
        source="ZooKeeper 3.8.0, LearnerHandler.java and SaslQuorumAuthLearner.java",
    ),
    _define_log_cause(
        "foreign-member",
        r"Invalid server id: \d+",
        "a server that is not in the member list takes part in the election",
        "stop a former member that still runs; if it is a member, run chapter 1 on all hosts",
        command="runbook plan SITE --chapters 1",
        source="ZooKeeper 3.4.6, QuorumCnxManager.java",
    ),
    _define_log_cause(
        "leader-record-too-long",
        r"Unreasonable length = \d+",
        "a record of the leader is longer than jute.maxbuffer",
        "set the same -Djute.maxbuffer, above that length, in java.env on all members" + _THEN_RESTART,
        on_host=_JAVA,
        source="ZooKeeper 3.4.6, BinaryInputArchive.java",
    ),
    _define_log_cause(
        "slow-disk",
        r"fsync-ing the write ahead log in .* took \d{5,}ms",
        "its disk is too slow for the time limits of the ensemble",
        "put dataLogDir on a disk of its own, or raise zookeeper.sync_limit and zookeeper.init_limit",
        on_host="df {txns}; cat /proc/loadavg",
        source="ZooKeeper 3.4.6, FileTxnLog.java",
    ),
    TOO_MANY_CONNECTIONS,
    JAVA_MEMORY,
    TOO_FEW_FILES,
    TOO_FEW_THREADS,
    CANNOT_WRITE,
)
"""Causes for a member that runs but does not serve."""
