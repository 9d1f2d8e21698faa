"""The host as a whole."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from runbook.facts.fact import Fact, FactAnswer, Fetched, Found


@dataclass(frozen=True)
class ReaderId(Fact[int]):
    """The id of the user as whom facts are read. Only root sees the environments and sockets of all processes."""

    program = "id"
    script = "exec id -u"

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[int]]:
        return dict.fromkeys(asked, Found(int(fetched.out)))
