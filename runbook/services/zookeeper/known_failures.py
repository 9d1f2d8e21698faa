"""Log lines of a ZooKeeper that does not start or serve, with their causes.

The hints refer to the member's directories: `{data}`, `{txns}` (transaction logs), `{conf}` and `{logs}`.
"""

from __future__ import annotations

import re

from runbook.services.common.known_failures import KnownFailure


def _failure(pattern: str, cause: str, hint: str) -> KnownFailure:
    source = "provoked with ZooKeeper 3.8.0 (tests/payloads/zookeeper-3.8), or from the source of 3.4.6 and 3.8.0"
    return KnownFailure(cause, re.compile(pattern), cause, hint, source)


TXNS_AMONG_SNAPSHOTS = _failure(
    r"Snapshot directory has log files",
    "transaction logs are in the snapshots' directory",
    "zoo.cfg has dataDir and dataLogDir, and earlier log.* files are in the first: mv {data}/version-2/log.* "
    "{txns}/version-2/ (or remove dataLogDir from zoo.cfg), then start (section 1.2)",
)
SNAPSHOTS_AMONG_TXNS = _failure(
    r"Log directory has snapshot files",
    "snapshots are in the transaction logs' directory",
    "zoo.cfg has dataDir and dataLogDir, and snapshot.* files are in the second: mv {txns}/version-2/snapshot.* "
    "{data}/version-2/ (or remove dataLogDir from zoo.cfg), then start (section 1.2)",
)

NOT_STARTING: tuple[KnownFailure, ...] = (
    TXNS_AMONG_SNAPSHOTS,
    SNAPSHOTS_AMONG_TXNS,
    _failure(
        r"dataLogDir \S+ is missing|Missing (data|snap) directory|Unable to create (data|snap) directory",
        "a data directory is missing",
        "mkdir -p {data}/version-2 {txns}/version-2 as the user that runs ZooKeeper, then start (section 1.2)",
    ),
    _failure(
        r"Cannot write to (data|snap) directory|\(Permission denied\)|AccessDeniedException",
        "ZooKeeper has no access to its files",
        "ls -lR {data} {txns} {logs}; make the user that runs ZooKeeper their owner (chown -R), then start it",
    ),
    _failure(
        r"Unreasonable length = \d+",
        "a record on disk is longer than jute.maxbuffer",
        "set -Djute.maxbuffer in java.env above that length, the same on every member and on clients that read it; "
        "if it was never set higher, the file is damaged: its name is in the log",
    ),
    _failure(
        r"must be in a separate dynamic config file",
        "zoo.cfg has members beside dynamicConfigFile",
        "remove the lines server.N, group.N and weight.N from {conf}/zoo.cfg, then start (section 1.2)",
    ),
    _failure(
        r"dynamic file shouldn't have version|Unrecognised parameter: ",
        "the dynamic file is invalid",
        "leave only server.N, group.N and weight.N in the file that dynamicConfigFile names, then start (section 1.2)",
    ),
    _failure(
        r"client address for this server .* is different",
        "clientPort differs between zoo.cfg and the dynamic file",
        "remove clientPort from {conf}/zoo.cfg, or use the same port in both, then start (section 1.2)",
    ),
    _failure(
        r"My id \d+ not in the peer list|No QuorumServer corresponding to myid",
        "no server line has its id",
        "apply sections 2.2.1 and 2.2.2, then start (section 1.2)",
    ),
    _failure(
        r"serverid .* is not a number",
        "myid is not a number",
        "apply section 2.2.1: {data}/myid must contain only the number, without blanks; then start (section 1.2)",
    ),
    _failure(
        r"Address unresolved|UnknownHostException|UnresolvedAddressException",
        "a host name in a server line cannot be resolved",
        "make each name in the server lines resolvable on this host (getent hosts NAME), then start (section 1.2)",
    ),
    _failure(
        r"Observers w/o",
        "there are observers and too few voting members",
        "make at least two members voters, then start (section 1.2)",
    ),
    _failure(
        r"is not in a group|is in multiple groups|Every server must be in exactly one group",
        "the groups of zoo.cfg do not contain each voting member once",
        "correct group.N in {conf}/zoo.cfg, the same on all members, then start (section 1.2)",
    ),
    _failure(
        r"myid file is missing",
        "myid is missing",
        "apply section 2.2.1, which writes {data}/myid; then start (section 1.2)",
    ),
    _failure(
        r"(dataDir|clientPort|tickTime|initLimit|syncLimit) is not set",
        "zoo.cfg lacks a required setting",
        "apply section 2.2.2, then start (section 1.2)",
    ),
    _failure(
        r"Missing election port for server|Client and election port must be different",
        "a server line has wrong ports",
        "apply section 2.2.2, which writes server.N=HOST:2888:3888; then start (section 1.2)",
    ),
    _failure(
        r"minSessionTimeout must not be larger than maxSessionTimeout",
        "the limits of the session time-out contradict each other",
        "correct minSessionTimeout and maxSessionTimeout in {conf}/zoo.cfg (by default 2 and 20 ticks), then start it",
    ),
    _failure(
        r"Invalid electionAlg value",
        "this ZooKeeper no longer has the configured election algorithm",
        "remove electionAlg from {conf}/zoo.cfg on all members, then start (section 1.2)",
    ),
    _failure(
        r"Could not configure server because SASL configuration|No JAAS configuration section named",
        "ZooKeeper cannot log in with its JAAS file",
        "check the file that -Djava.security.auth.login.config names in {conf}, and its keytab",
    ),
    _failure(
        r"Cannot boot MetricsProvider|metrics provider class was not found",
        "the metrics provider does not start",
        "correct metricsProvider.className in {conf}/zoo.cfg, and free its metricsProvider.httpPort (by default 7000)",
    ),
    _failure(
        r"Port already in use: \d+",
        "another process uses its JMX port",
        "set JMXPORT in {conf}/zookeeper-env.sh to a free port, then start (section 1.2)",
    ),
    _failure(
        r"Too many open files",
        "ZooKeeper may open too few files",
        "raise nofile for its user in /etc/security/limits.d, and look for a client that leaks connections",
    ),
    _failure(
        r"Read-only file system|Input/output error",
        "the disk of its data has failed",
        "see dmesg, and repair the file system of {data} and {txns}; only then start (section 1.2)",
    ),
    _failure(
        r"Cannot assign requested address",
        "its own server line has an address that the host does not have",
        "correct the address of the host in the parameters, apply section 2.2.2, then start (section 1.2)",
    ),
    _failure(
        r"(Unable to start|Problem starting) AdminServer",
        "the port of the AdminServer is in use",
        "its default (admin.serverPort) is 8080, the same as Marathon's: set admin.enableServer=false in zoo.cfg, then "
        "start (section 1.2)",
    ),
    _failure(
        r"Address already in use",
        "another process uses its port",
        "the port is free now: start again (section 1.2)",
    ),
    _failure(
        r"(java: (command )?not found|failed to run command .*java|JAVA_HOME is not set)",
        "Java is missing",
        "install Java, or set JAVA_HOME in ZooKeeper's java.env",
    ),
    _failure(
        r"UnsupportedClassVersionError|Unsupported major.minor version",
        "Java is too old for this ZooKeeper",
        "install the required Java (8 from ZooKeeper 3.5 on), or set JAVA_HOME in java.env",
    ),
    _failure(
        r"Could not find or load main class|NoClassDefFoundError: org/(apache|slf4j)",
        "Java does not find ZooKeeper's classes",
        "check that the jars are below zookeeper.home and in its lib directory, and CLASSPATH in zookeeper-env.sh",
    ),
    _failure(
        r"Unrecognized (VM )?option|Could not create the Java Virtual Machine|Invalid (maximum|initial) heap size",
        "Java refuses its options",
        "correct JVMFLAGS and SERVER_JVMFLAGS in java.env and zookeeper-env.sh, then start (section 1.2)",
    ),
    _failure(
        r"OutOfMemoryError|Could not reserve enough space|Cannot allocate memory",
        "ZooKeeper has too little memory",
        "raise -Xmx in JVMFLAGS (java.env), or free memory on the host",
    ),
    _failure(
        r"No space left on device|Disk quota exceeded",
        "the disk was full",
        "check that there is space now, then start again (section 1.2)",
    ),
    _failure(
        r"Not able to truncate the log|Unable to truncate Txn log|Failed to process transaction type",
        "its transaction log cannot be brought to the leader's state",
        "while the others have a quorum, move version-2 aside in {data} and in {txns}, then start (section 1.2)",
    ),
    _failure(
        r"Unable to load database on disk|Found null in .*Epoch|(current|accepted)Epoch|the (current|accepted) epoch",
        "the files on disk do not match each other",
        "copy version-2; then, while the others have a quorum, move version-2 aside in {data} and in {txns}, and "
        "start (section 1.2)",
    ),
    _failure(
        r"Invalid config, exiting abnormally|ConfigException|Invalid arguments, exiting abnormally",
        "zoo.cfg is invalid",
        "read the error in the log, and correct zoo.cfg",
    ),
)
"""Failures of a member that does not run; the most specific first, because one failure logs several lines."""

NOT_SERVING: tuple[KnownFailure, ...] = (
    _failure(
        r"Epoch of leader is lower|Leaders epoch, .* is less than accepted epoch|less than our accepted epoch",
        "the leader's history is older than its own",
        "do not remove its data: it has changes that the leader lacks. Find the members that lost their version-2 or "
        "were restored; stop the ensemble, start the members with the newest data first, then the others",
    ),
    _failure(
        r"UnknownHostException|<unresolved>|UnresolvedAddressException",
        "a host name in a server line cannot be resolved",
        "make each name in the server lines resolvable on this host (getent hosts NAME), then restart (section 1.2)",
    ),
    _failure(
        r"As I'm leaving the listener thread|Leaving listener thread for address",
        "it no longer listens at its election port",
        "check that the port is free and that its server line has an address of the host, then restart (section 1.2)",
    ),
    _failure(
        r"Server failed to authenticate quorum learner|Authentication failed against server addr",
        "the members do not accept each other's credentials",
        "make quorum.auth.* in zoo.cfg and the JAAS files agree on all members, then restart (section 1.2)",
    ),
    _failure(
        r"Invalid server id: \d+",
        "a member that is not in its list takes part in the election",
        "apply section 2.2.2 on all members, then restart (section 1.2); stop a former member that still runs",
    ),
    _failure(
        r"Unreasonable length = \d+",
        "a record of the leader is longer than jute.maxbuffer",
        "set the same -Djute.maxbuffer, above that length, in java.env on all members, then restart (section 1.2)",
    ),
    _failure(
        r"OutOfMemoryError",
        "ZooKeeper has too little memory",
        "raise -Xmx in JVMFLAGS (java.env), then restart (section 1.2)",
    ),
    _failure(
        r"fsync-ing the write ahead log in .* took \d{5,}ms",
        "its disk is too slow for the time limits of the ensemble",
        "put dataLogDir on a disk of its own, or raise zookeeper.sync_limit and zookeeper.init_limit",
    ),
)
"""Failures of a member that runs but cannot serve."""

NO_SNAPSHOT = "No snapshot found, but there are log entries"
DAMAGED_DATA = re.compile(
    rf"CRC check failed|invalid magic number|{NO_SNAPSHOT}|Unreasonable length = (-\d|\d{{9}})|"
    r"Last transaction was partial|(transaction|snapshot).*(EOFException|corrupt)"
)
"""Log lines about damaged files.

A record length below 100 MB is not included: the record may be intact, and jute.maxbuffer too small.
"""
