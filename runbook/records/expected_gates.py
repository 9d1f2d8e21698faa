"""The gates that a plan foresees, as its briefing, its summaries and its report show them."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from runbook.engine.gates.cost import GateCost
from runbook.engine.gates.cost_text import CostText
from runbook.engine.typed_events import (
    ExpectedGate,
)
from runbook.records.section_history import SectionHistory, expected_gates


@dataclass(frozen=True)
class ExpectedApproval:
    """A cost, and the entries of the gates of one section that ask for it."""

    cost: GateCost
    gates: list[ExpectedGate]

    @property
    def is_outage(self) -> bool:
        return any(gate.is_outage for gate in self.gates)

    @property
    def heading(self) -> str:
        """Such as `Outage in 5.2, needs approval (restart-docker)`."""
        subject = "Outage" if self.is_outage else "Change"
        if section := self.gates[0].section:
            subject += f" in {section}"
        need = "2 approvers" if any(gate.approvers > 1 for gate in self.gates) else "approval"
        return f"{subject}, needs {need} ({', '.join(dict.fromkeys(gate.name for gate in self.gates))})"

    def __str__(self) -> str:
        cost = CostText(rest="see report.html in the record").text(self.cost)
        return f"{self.heading}\n{cost}"


def expected_approvals(sections: Iterable[SectionHistory]) -> list[ExpectedApproval]:
    """Return the approvals that applying the plan in these sections will ask for, outages first."""
    approvals: dict[tuple[str, str | None, str], ExpectedApproval] = {}
    for gate in expected_gates(sections):
        cost = gate.cost
        key = gate.chapter, gate.section, repr(cost)
        approvals.setdefault(key, ExpectedApproval(cost, [])).gates.append(gate)
    return sorted(approvals.values(), key=lambda approval: not approval.is_outage)


def may_ask_again(approvals: Sequence[ExpectedApproval]) -> bool:
    """Return whether the apply may meet further gates: it changes several hosts, and ended tasks may move there."""
    hosts = {host for approval in approvals for gate in approval.gates for host in gate.hosts}
    ends_tasks = any(app.is_share or not app.name for approval in approvals for app in approval.cost.apps)
    return ends_tasks and len(hosts) > 1
