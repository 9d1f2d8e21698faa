"""A restart with a gate on hosts of the loopback, and the person who answers it."""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.engine.step import FactStep
from runbook.hosts.facts.fact import Probe
from tests.support.hosts.loopback import Fleet

WELL = CheckOutcome(True, "well")


@dataclass(frozen=True)
class Restart(FactStep):
    """Creates the file `restarted`. The file `tasks` names what that ends; with any, the change has a gate."""

    probe_of: Callable[[str], CheckOutcome] | None = None

    label = "restart"

    needed_facts = (Probe("if [ -e restarted ]; then echo done; else cat tasks 2>/dev/null || :; fi"),)

    def plan_on(self, host, pending):
        tasks = host.need(self.needed_facts[0]).strip()
        return (
            None
            if tasks == "done"
            else Change("restart", gate="restart" if tasks else None, consequence=f"ends {tasks}")
        )

    def script(self, change):
        return "touch restarted"

    def preconditions(self, host, change):
        return [Precondition(f"{host} is spare", lambda: self.probe_of(host), 0.0)] if self.probe_of else []


@dataclass
class Person:
    """Approves the first `patience` questions, and calls `meanwhile` before each answer."""

    patience: int = 99
    meanwhile: Callable[[], object] = lambda: None
    asked: list[list[str]] = field(default_factory=list)

    def __call__(self, request: GateRequest, require_reason: bool) -> GateAnswer:
        self.asked.append([" ".join(row.values()) for row in request.rows] or [request.question])
        self.meanwhile()
        return GateAnswer(len(self.asked) <= self.patience, "terminal")


def tasks(fleet: Fleet, host: str) -> Path:
    return fleet[host].home / "tasks"


def restarted(fleet: Fleet) -> list[str]:
    return [name for name in fleet.servers if (fleet[name].home / "restarted").exists()]
