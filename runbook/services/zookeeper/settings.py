"""The keys of zoo.cfg that each version reads. config.py parses the file.

ZooKeeper turns a key that it does not know into the Java property `zookeeper.KEY`, so a mistyped one has no effect and
causes no error. The lists have the keys of `QuorumPeerConfig` and the properties that the server reads.

Sources: the server's code at each release from 3.4.6 to 3.7.2, and at 3.8.4. A key stands under the first stable
release that has it, or under its series.
"""

from fnmatch import fnmatchcase

from runbook.services.versions.table import VersionRange
from runbook.services.zookeeper.config import ZooCfg, foreign_settings
from runbook.site.declared_rules import why_refused

KEYS_SINCE = {
    (): """dataLogDir clientPortAddress maxClientCnxns minSessionTimeout maxSessionTimeout electionAlg syncEnabled
        quorumListenOnAllIPs autopurge.snapRetainCount autopurge.purgeInterval cnxTimeout forceSync leaderServes
        globalOutstandingLimit preAllocSize snapCount skipACL serverCnxnFactory observer.syncEnabled authProvider.*
        superUser allowSaslFailedClients kerberos.removeHostFromPrincipal kerberos.removeRealmFromPrincipal kinit
        sasl.serverconfig security.auth_to_local jmx.log4j.disable""",
    (3, 4, 9): "fsync.warningthresholdms",
    (3, 4, 10): "4lw.commands.whitelist quorum.auth.* quorum.cnxn.threads.size",
    (3, 4, 11): "tcpKeepAlive ipReachableTimeout",
    (3, 5): """standaloneEnabled reconfigEnabled localSessionsEnabled localSessionsUpgradingEnabled secureClientPort
        secureClientPortAddress sslQuorum portUnification sslQuorumReloadCertFiles ssl.* admin.enableServer
        admin.serverAddress admin.serverPort admin.commandURL admin.idleTimeout commitProcessor.* nio.*
        datadir.autocreate extendedTypesEnabled emulate353TTLNodes snapshotSizeFactor leader.maxConcurrentSnapshot*
        X509AuthenticationProvider.superUser""",
    (3, 5, 6): "electionPortBindRetry snapshot.trust.empty",
    (3, 5, 7): "client.portUnification",
    (3, 5, 9): "sessionRequireClientSASLAuth",
    (3, 5, 10): "jvm.pause.*",
    (3, 6): """observerMasterPort clientPortListenBacklog connectToLearnerMasterLimit metricsProvider.* multiAddress.*
        admin.portUnification audit.* closeSessionTxn.enabled commitLogCount connection_throttle_* db.autocreate
        digest.enabled enableEagerACLCheck ensembleAuthName fastleader.* flushDelay largeRequestMaxBytes
        largeRequestThreshold leader.maxConcurrent*Syncs leader.maxTimeToWaitForEpoch maxBatchSize maxCnxns
        maxGetChildrenResponseCacheSize maxResponseCacheSize maxWriteQueuePollTime messageTracker.* netty.*
        observer.election.DelayMs observer.reconnectDelayMs observerMaster.sizeLimit pathStats.* quorumCnxnTimeoutMs
        request_stale_* request_throttle* snapSizeLimitInKb snapshot.compression.method txnLogSizeLimitInKb
        watchManagerName watcherClean*""",
    (3, 6, 3): "admin.forceHttps learner.asyncSending",
    (3, 7): """DigestAuthenticationProvider.digestAlg DigestAuthenticationProvider.enabled
        clientTcpKeepAlive enforce.auth.* enforceQuota kerberos.canonicalizeHostNames leader.closeSocketAsync
        learner.closeSocketAsync throttled_op_wait_time""",
    (3, 7, 2): "client.certReload",
    (3, 8): "oraclePath",
}


def versions_with(key: str) -> VersionRange | None:
    """Return the versions that read a key; None if none does."""
    for first, names in KEYS_SINCE.items():
        if any(fnmatchcase(key, name) for name in names.split()):
            return VersionRange(first)
    return None


def declarable(config: ZooCfg) -> dict[str, str]:
    """Return the non-default settings of a zoo.cfg that the parameter `settings` accepts."""
    return {
        key: value
        for key, value in foreign_settings(config, (), {}).items()
        if versions_with(key) and not why_refused("zookeeper", key, value)
    }
