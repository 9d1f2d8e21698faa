"""How the gates of a rollout are answered, besides `--yes`: `--approve`, `--plan`, `--reason`, `--no-input`."""

from __future__ import annotations

import difflib
import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from runbook.engine.gates.consent import Consent
from runbook.errors import COMMAND_LINE, ParameterError, Problem
from runbook.site import GATES

if TYPE_CHECKING:
    from runbook.run.approvals.reviewed_plan import ReviewedPlan


@dataclass(frozen=True)
class Approving:
    """The gates approved by name, a reviewed plan, the reason for both, and whether the terminal is `asked`."""

    gates: tuple[str, ...] = ()
    plan: ReviewedPlan | None = None
    reason: str = ""
    asked: bool = False

    def options(self) -> dict[str, Any]:
        """Return the options as the record keeps them."""
        return {name: value for name, value in (("approve", list(self.gates)), ("reason", self.reason)) if value}

    def consent(self, chapter: str) -> Consent:
        """Return the approvals that apply to the chapter with this number."""
        if self.plan is None:
            return Consent(frozenset(self.gates), reason=self.reason)
        consequences, diffs = self.plan.consequences(chapter), self.plan.diffs(chapter)
        return Consent(frozenset(self.gates), self.plan.name, consequences, self.reason, diffs)

    def validate(self, code: str, own_gates: tuple[str, ...] = ()) -> None:
        """Raise ParameterError for a name in `--approve` that is no gate of the runbook, `code` or `own_gates`.

        `code` is that of the notebooks. Nothing is checked if it imports another package, which may have any gate.
        """
        if re.search(r"^\s*(from|import) (?!runbook\b(?!\.own\b))", code, re.MULTILINE):
            return
        notebook_gates = re.findall(r"""(?:gate=|ask\(|GateRequest\()\s*["']([^"']+)""", code)
        if problems := [
            Problem(COMMAND_LINE, 0, "--approve", f"there is no gate {gate!r}", _suggest_gate(gate))
            for gate in self.gates
            if gate not in (*GATES, *notebook_gates, *own_gates)
        ]:
            raise ParameterError(problems)


def _suggest_gate(gate: str) -> str:
    similar = difflib.get_close_matches(gate, GATES, 1)
    return f"did you mean {similar[0]}?" if similar else f"use one of {', '.join(GATES)}"


NOTHING = Approving()
