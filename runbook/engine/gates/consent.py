"""What the operator approved on the command line: gates by their names, or the consequences in a reviewed plan."""

from dataclasses import dataclass, field

from runbook.engine.gates.limit import PlanLimit
from runbook.engine.gates.request import DiffHashes, GateAnswer, GateRequest


@dataclass(frozen=True)
class Consent:
    """The options `--approve`, `--plan` and `--reason` of a command.

    gates: the names of the gates that are approved, whatever their consequences.
    plan: the name of the record of a reviewed plan. consequences: those that it showed (`GateRequest.consequences`).
    diffs: what its gated steps would write (`GateRequest.diffs`).
    limit: the changes that the plan allows. Unlike its approvals, this also binds a resumed apply without `--plan`.
    """

    gates: frozenset[str] = frozenset()
    plan: str = ""
    consequences: frozenset[str] = frozenset()
    reason: str = ""
    diffs: DiffHashes = frozenset()
    limit: PlanLimit | None = field(default=None, compare=False, repr=False)

    def answer(self, request: GateRequest) -> GateAnswer | None:
        """Return the approval of a request; None if the options do not cover it."""
        if self.plan and request.consequences <= self.consequences and not self.differs(request):
            return GateAnswer(True, f"reviewed plan {self.plan}", self.reason)
        if request.name in self.gates:
            return GateAnswer(True, "--approve", self.reason)
        return None

    def differs(self, request: GateRequest) -> bool:
        """Return whether a step would write something else than in the plan. Plans of older releases have no diffs."""
        planned = {step for step, _ in self.diffs}
        return any(step in planned for step, _ in request.diffs - self.diffs)
