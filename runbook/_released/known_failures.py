"""The known failures of 0.3.0, made from today's catalogue of causes. The name of each is the id of its cause."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum, auto

from runbook._released import warn
from runbook.causes import Area, KnownCause, logged
from runbook.causes.catalogue import causes_of
from runbook.causes.cause import in_general
from runbook.findings import Finding
from runbook.services.docker.rules import messages as docker
from runbook.services.mysql.rules import messages as mysql
from runbook.services.registry import docker_errors
from runbook.services.registry.rules import server as registry
from runbook.services.zookeeper.rules import log_causes as zookeeper


class FailureKey(StrEnum):
    NO_DOCKER_CONTAINERIZER = auto()
    EXECUTOR_TOO_LATE = auto()
    PORT_TAKEN = auto()
    OWN_PORT_TAKEN = auto()
    FIREWALL_CHAINS_GONE = auto()
    DISK_NEARLY_FULL = auto()
    DOCKER_VERSION = auto()
    DOCKER_TOO_NEW = auto()
    FRAMEWORK_UNREACHABLE = auto()
    BOUND_TO_LOOPBACK = auto()
    REGISTRY_REFUSES = auto()
    REGISTRY_UNREACHABLE = auto()
    REGISTRY_STORAGE = auto()


_KEYS = {
    "app.no-containerizer": FailureKey.NO_DOCKER_CONTAINERIZER,
    "app.starts-too-slowly": FailureKey.EXECUTOR_TOO_LATE,
    "app.port-taken": FailureKey.PORT_TAKEN,
    "mesos.cannot-bind": FailureKey.OWN_PORT_TAKEN,
    "docker.chains-gone": FailureKey.FIREWALL_CHAINS_GONE,
    "mesos.sandboxes-pruned": FailureKey.DISK_NEARLY_FULL,
    "mesos.docker-version-unreadable": FailureKey.DOCKER_VERSION,
    "app.docker-too-new": FailureKey.DOCKER_TOO_NEW,
    "mesos.answers-lost": FailureKey.FRAMEWORK_UNREACHABLE,
    "mesos.bound-to-loopback": FailureKey.BOUND_TO_LOOPBACK,
    "pull.connection-refused": FailureKey.REGISTRY_REFUSES,
    "pull.unreachable": FailureKey.REGISTRY_UNREACHABLE,
    "pull.storage": FailureKey.REGISTRY_STORAGE,
}


@dataclass(frozen=True)
class KnownFailure:
    name: str
    pattern: re.Pattern[str]
    cause: str
    hint: str
    source: str
    at_least: int = 1
    key: FailureKey | None = None

    @property
    def remedy(self) -> str:
        warn("KnownFailure.remedy", "hint")
        return self.hint


def select(failures: Iterable[KnownFailure], *keys: FailureKey) -> tuple[KnownFailure, ...]:
    """Return the failures with these keys, in their own order. Raises KeyError if one of them is missing."""
    selected = tuple(failure for failure in failures if failure.key in keys)
    if missing := set(keys) - {failure.key for failure in selected}:
        raise KeyError(f"no known failure has the key {', '.join(sorted(missing))}")
    return selected


@dataclass(frozen=True)
class LoggedFailure:
    """A known failure in a log, with the last line that reveals it, masked."""

    failure: KnownFailure
    last: str

    def finding(self, subject: str) -> Finding:
        """Return the failure as a finding about a host."""
        return Finding(subject, self.failure.cause, self.last, self.failure.hint)


def find_failures(lines: Iterable[str], failures: Iterable[KnownFailure]) -> list[LoggedFailure]:
    by_cause = {_as_cause(failure): failure for failure in failures}
    return [LoggedFailure(by_cause[cause], last) for cause, last in logged(lines, by_cause)]


def find_known(output: str) -> KnownFailure | None:
    cause = docker_errors.find_known(output)
    return _as_failure(cause) if cause else None


def _as_cause(old: KnownFailure) -> KnownCause:
    return KnownCause(old.name, old.cause, hint=old.hint, source=old.source, pattern=old.pattern, at_least=old.at_least)


def _as_failure(cause: KnownCause) -> KnownFailure:
    assert cause.pattern is not None
    hint = in_general(cause.hint)
    return KnownFailure(cause.id, cause.pattern, cause.cause, hint, cause.source, cause.at_least, _KEYS.get(cause.id))


def _as_failures(causes: Iterable[KnownCause]) -> tuple[KnownFailure, ...]:
    return tuple(_as_failure(cause) for cause in causes if cause.pattern)


OF_MESOS = _as_failures(causes_of((Area.MASTERS, Area.SLAVES, Area.MARATHON, Area.APPS)))
OF_MESOS_HOSTS = OF_MESOS + select(_as_failures(causes_of([Area.DOCKER])), FailureKey.FIREWALL_CHAINS_GONE)
OF_DAEMON = _as_failures(docker.OF_DAEMON)
OF_STARTS = _as_failures(docker.OF_STARTS)
OF_IMAGES = _as_failures(docker.OF_IMAGES)
OF_MYSQL = _as_failures(mysql.KNOWN)
OF_PULLS = _as_failures(docker_errors.KNOWN)
TRANSIENT_ERRORS = _as_failures(docker_errors.TRANSIENT_ERRORS)
TRANSIENT = frozenset(failure.name for failure in TRANSIENT_ERRORS)
AT_START = _as_failures(registry.AT_START)
OF_STORAGE = _as_failures(registry.OF_STORAGE)
OF_WEB_UI = _as_failures(causes_of([Area.WEB_UI]))
TXNS_AMONG_SNAPSHOTS = _as_failure(zookeeper.TXNS_AMONG_SNAPSHOTS)
SNAPSHOTS_AMONG_TXNS = _as_failure(zookeeper.SNAPSHOTS_AMONG_TXNS)
NOT_STARTING = _as_failures(zookeeper.NOT_STARTING)
NOT_SERVING = _as_failures(zookeeper.NOT_SERVING)
NO_SNAPSHOT = "No snapshot found, but there are log entries"
