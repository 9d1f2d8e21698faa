"""Gates on the page: a question with its evidence and two buttons.

The action that asks waits in its own thread, so that the page continues to respond.
"""

import threading
from collections.abc import Callable
from dataclasses import dataclass, field

from runbook.engine.gates.approval import BUTTON_DEADLINE, Approval
from runbook.engine.gates.request import GateAnswer, GateRequest


class PageGate:
    """Shows at most one question at a time. `changed` is called when a question appears and when it is answered."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._answered = threading.Event()
        self._answer = GateAnswer(False)
        self._closed = False
        self.question: GateRequest | None = None
        self.require_reason = False

    def ask(self, question: GateRequest, require_reason: bool) -> GateAnswer:
        """Show a question and return its answer. No answer within `BUTTON_DEADLINE` seconds counts as a refusal."""
        self._answer = GateAnswer(False)
        self._answered.clear()
        if self._closed:
            return self._answer
        self.require_reason = require_reason
        self.question = question
        self._changed()
        self._answered.wait(BUTTON_DEADLINE)
        self.question = None
        self._changed()
        return self._answer

    def answer(self, question: GateRequest, approved: bool, reason: str = "") -> None:
        """Answer a question. Does nothing if it is no longer open, or if an approval lacks the required reason."""
        if approved and self.require_reason and not reason:
            return
        if question is self.question and not self._answered.is_set():
            self._answer = GateAnswer(approved, "button on the page", reason)
            self._answered.set()

    def close(self) -> None:
        """Refuse the current question and all later ones."""
        self._closed = True
        self._answered.set()


@dataclass(frozen=True)
class PageApproval(Approval):
    """Approval by a button of the page, every time: `--yes` and approvals in the parameters do not count."""

    gate: PageGate = field(kw_only=True)

    def _answer(self, request: GateRequest) -> GateAnswer:
        return self.gate.ask(request, self.require_reason)
