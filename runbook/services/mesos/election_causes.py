"""The findings of `election.judge_masters`: symptoms of masters that disagree. Other rules find the causes."""

from dataclasses import replace

from runbook.cluster.causes import Kind, KnownCause
from runbook.errors import RunbookError
from runbook.views.findings import Finding, Severity


def _define_symptom(name: str, cause: str, hint: str, severity: Severity = Severity.PROBLEM) -> KnownCause:
    source = "the answers of the masters, compared with their znodes"
    return KnownCause(f"master.{name}", cause, hint=hint, source=source, kind=Kind.SYMPTOM, severity=severity)


SILENT = _define_symptom("silent", "the master does not answer", "start it and read its log", Severity.WARNING)
NONE_ANSWERS = _define_symptom(
    "none-answers", "no master answers", "start the masters, one at a time, and read their logs"
)
NONE_KNOWS = _define_symptom(
    "leader-unknown", "no master knows a leader", "check that ZooKeeper has a quorum, then wait about 10 s"
)
UNAWARE = _define_symptom(
    "unaware", "knows no leader, while other masters do", "wait about 10 s; then check the connection to ZooKeeper"
)
DISAGREE = _define_symptom(
    "leaders-differ", "masters name different leaders", "wait about 10 s; then check their ZooKeeper"
)
SEVERAL = _define_symptom(
    "several-leaders",
    "several masters claim leadership",
    "wait for ZooKeeper's session time-out (10 s); then stop the one that ZooKeeper does not name, and start it again "
    "with chapter 2: the quorum may need it",
)
UNREGISTERED = _define_symptom(
    "none-registered",
    "no master is registered in ZooKeeper",
    "check that ZooKeeper answers and that /etc/mesos/zk names it",
)
FORMER = _define_symptom(
    "former-leader",
    "masters name a leader that ZooKeeper does not",
    "wait about 10 s, until the session of the former leader expires",
)
PASSIVE = _define_symptom(
    "elected-passive",
    "the elected master does not act as the leader",
    "check that this machine reaches that address, and read the log of its mesos-master",
)
RECOVERING = _define_symptom(
    "recovering",
    "the elected master has not recovered the registry",
    "wait up to 60 s; after that it exits unless it has a quorum of log replicas",
)
OTHER_QUORUM = _define_symptom(
    "quorums-differ",
    "masters run with another quorum",
    "apply chapter 2, which sets /etc/mesos-master/quorum and restarts the masters in a safe order; with too small a "
    "quorum the log can split",
)
NO_LOG_QUORUM = _define_symptom(
    "log-without-quorum",
    "the masters' replicated log has no quorum",
    "start the other masters; check that each announces an address (--ip) that the others reach",
)
REPLICAS_MISSING = _define_symptom(
    "replicas-missing", "log replicas are missing", "start the missing master; check the --ip of each", Severity.WARNING
)
REPLICA_TWICE = _define_symptom(
    "replica-twice",
    "a master announces several log replicas",
    "wait for the session time-out (10 s) of the master that ran there before",
    Severity.WARNING,
)
STRANGER = _define_symptom(
    "replica-unknown",
    "a log replica has no registered master",
    "wait until its session expires; an extra master can corrupt the log",
    Severity.WARNING,
)
ALL = (
    NONE_ANSWERS,
    NONE_KNOWS,
    DISAGREE,
    SEVERAL,
    UNREGISTERED,
    FORMER,
    PASSIVE,
    RECOVERING,
    NO_LOG_QUORUM,
    REPLICAS_MISSING,
    REPLICA_TWICE,
    STRANGER,
)
"""Those that only the comparison with the znodes reports."""


def silent(host: str, error: RunbookError) -> Finding:
    """Return the finding for a master that does not answer."""
    return replace(SILENT.finding(host, error.message), hint=error.hint or SILENT.hint)
