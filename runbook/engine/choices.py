"""Choices: what a run resolves where its parameters leave it open, such as the backup `last` or the newest package.

Whatever makes a choice records it, and takes the `fixed` value if there is one. The apply of a plan gets the choices of
that plan, and a resumed rollout those of its earlier attempts.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from runbook.events import emit

BACKUP = "backup"
"""The name of the choice of an operation that reads a backup."""


@dataclass(frozen=True)
class Choices:
    """The choices that are `fixed` for one chapter, by their names. `plan`: the name of the reviewed plan, if any."""

    fixed: Mapping[str, str] = field(default_factory=dict)
    plan: str = ""

    @property
    def origin(self) -> str:
        """What has fixed the choices, for a message."""
        if self.plan:
            return f"the reviewed plan {self.plan}"
        return "an earlier attempt"


def of_step(host: str, label: str) -> str:
    """Return the name of the choice of a step on a host."""
    return f"{host}: {label}"


def record_choice(name: str, value: str) -> None:
    """Write a choice to the journal of the open chapter. Raises RecordError."""
    emit(event="chosen", name=name, value=value)
