"""Which hosts of a call may be changed, how many at the same time, and how many may fail.

The terms and their meaning follow MaxConcurrency and MaxErrors of AWS Systems Manager Automation (API reference of
StartAutomationExecution).
"""

import json
import os
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import ClassVar

SCOPE_VARIABLE = "RUNBOOK_SCOPE"
"""Environment variable that passes a chapter's `Scope` to its Jupyter kernel."""
READ_ONLY_HINT = "make the change by other means; or, if the runbook may change that host, remove its `read_only`"


@dataclass(frozen=True)
class Limit:
    """A number of hosts, or a percentage of the selected hosts of a call: `10` or `10%`."""

    number: int
    relative: bool = False

    @classmethod
    def parse(cls, text: str) -> Limit:
        """Return the limit that `text` describes. Raises ValueError for anything else."""
        match = re.fullmatch(r"(\d{1,6})(%?)", text, re.ASCII)
        if match is None or (match[2] and int(match[1]) > 100):
            raise ValueError(f"expected a number such as 10, or a percentage such as 10%, got {text!r}")
        return cls(int(match[1]), bool(match[2]))

    def of(self, hosts: int) -> int:
        """Return the limit for this number of hosts. Fractions are dropped: 10% of 15 hosts is 1."""
        return hosts * self.number // 100 if self.relative else self.number

    def __str__(self) -> str:
        return f"{self.number}%" if self.relative else str(self.number)


@dataclass(frozen=True)
class Targets:
    """The limits of a rollout on its hosts.

    selected: the names of the hosts that may be changed; None for all. The others can still be read.
    max_errors: how many hosts may fail in a call; after one more, no further change starts. None for no limit.
    max_concurrency: how many hosts are changed at the same time; None for the default.
    read_only: the names of the hosts that the parameters keep from being changed, whatever is selected.
    incomparable: in a `verify`, why each of those is not compared. It takes the other read-only hosts as any host.
    """

    selected: frozenset[str] | None = None
    max_errors: Limit | None = None
    max_concurrency: Limit | None = None
    read_only: frozenset[str] = frozenset()
    incomparable: Mapping[str, str] = field(default_factory=dict, compare=False)

    def include(self, host: str) -> bool:
        """Return whether the host with this name may be changed."""
        return host not in self.read_only and self.select(host)

    def select(self, host: str) -> bool:
        """Return whether the selection has the host with this name."""
        return self.selected is None or host in self.selected

    def workers(self, hosts: int) -> int | None:
        """Return how many of the selected `hosts` of a call are changed at the same time, at least 1; None: default."""
        return None if self.max_concurrency is None else max(1, self.max_concurrency.of(hosts))

    def stop(self, failed: Collection[str], hosts: int) -> str | None:
        """Return why no further change may be started after these hosts `failed`; None if it may.

        `hosts` is the number of selected hosts in the call.
        """
        if self.max_errors is None or len(failed) <= self.max_errors.of(hosts):
            return None
        return f"not started: {', '.join(failed)} failed, and --max-errors is {self.max_errors}"


class NamedHosts:
    """The hosts that `--hosts` names. They are no argument of a step, so that no caller can leave them out."""

    of_open_chapter: ClassVar[Collection[str] | None] = None

    @classmethod
    def in_force(cls) -> Collection[str]:
        """Return those of the open chapter; in a cell before or after it, those of the kernel. Empty for all hosts."""
        if cls.of_open_chapter is not None:
            return cls.of_open_chapter
        return json.loads(os.environ.get(SCOPE_VARIABLE, "{}")).get("hosts") or ()
