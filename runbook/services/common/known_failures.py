"""Known failures of services, as data: the log lines that reveal them, their causes, and what to do."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum, auto

from runbook._released import released_members
from runbook.findings import Finding
from runbook.secrets import mask


class FailureKey(StrEnum):
    """The known failures that code refers to. Their names are display text, and may be reworded."""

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


@released_members
@dataclass(frozen=True)
class KnownFailure:
    """A failure that log lines reveal: `pattern` matches them, `source` is where it is documented or was recorded.

    It is reported only if at least `at_least` lines match. `key` is set if code refers to it (`select`).
    """

    name: str
    pattern: re.Pattern[str]
    cause: str
    hint: str
    source: str
    at_least: int = 1
    key: FailureKey | None = None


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
    """Return the known failures in log lines, in the order of their first lines."""
    failures = tuple(failures)
    matches: dict[KnownFailure, list[str]] = {}
    for line in lines:
        for failure in failures:
            if failure.pattern.search(line):
                matches.setdefault(failure, []).append(line.strip())
    return [
        LoggedFailure(failure, mask(matching[-1]))
        for failure, matching in matches.items()
        if len(matching) >= failure.at_least
    ]
