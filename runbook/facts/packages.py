"""Installed packages.

Source: answers of rpm 4.11.3 (tests/payloads/centos7/). With a broken database, it prints errors and then calls every
package "not installed".
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from runbook.facts.fact import Fact, FactAnswer, Fetched, Found, Missing


@dataclass(frozen=True)
class RpmVersion(Fact[str]):
    """The `VERSION-RELEASE` of an installed package; of several, the one that rpm lists last."""

    name: str

    program = "rpm"
    script = r'''exec rpm -q --qf '%{NAME} %{VERSION}-%{RELEASE}\n' "$@"'''

    @property
    def arguments(self) -> Sequence[str]:
        return (self.name,)

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[str]]:
        if re.search(r"(?m)^error: ", fetched.err):
            return {}
        versions = dict(re.findall(r"(?m)^(\S+) (\S+)$", fetched.out))
        missing = re.findall(r"(?m)^package (\S+) is not installed$", fetched.out)
        answers: dict[Self, FactAnswer[str]] = {fact: Missing() for fact in asked if fact.name in missing}
        return answers | {fact: Found(versions[fact.name]) for fact in asked if fact.name in versions}
