"""The state of systemd's units.

Sources: systemctl(1); answers of systemd 219-19 and 219-78 (tests/payloads/centos7/).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from runbook.facts.fact import Fact, FactAnswer, Fetched, Found, Missing
from runbook.facts.lines import facts


@dataclass(frozen=True)
class UnitState:
    """A unit as systemd has it in memory. `load` and `active` are its LoadState and ActiveState."""

    load: str
    active: str
    drop_ins: tuple[str, ...] = ()

    @property
    def is_stopped(self) -> bool:
        """Whether it has no process, and systemd is not about to start one."""
        return self.active in ("inactive", "failed")


@dataclass(frozen=True)
class Unit(Fact[UnitState]):
    """A unit by its name. It is missing if it has no file and is inactive: a process can outlive its unit's file."""

    name: str

    program = "systemd"
    # Only properties that every kind of unit has: 219-78 gives up at one that a unit lacks.
    script = 'exec systemctl show -p LoadState,ActiveState,DropInPaths -- "$@"'

    @property
    def arguments(self) -> Sequence[str]:
        return (self.name,)

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[UnitState]]:
        if fetched.status:
            return {}
        # Only the order tells which paragraph belongs to an alias.
        paragraphs = fetched.out.strip().split("\n\n")
        return {fact: _unit(dict(facts(text))) for fact, text in zip(asked, paragraphs, strict=True)}


def _unit(properties: Mapping[str, str]) -> FactAnswer[UnitState]:
    load, active = properties["LoadState"], properties["ActiveState"]
    if (load, active) == ("not-found", "inactive"):
        return Missing()
    return Found(UnitState(load, active, tuple(properties.get("DropInPaths", "").split())))
