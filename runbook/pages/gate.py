"""Gates on the page: a question with its evidence and two buttons.

The action that asks waits in its own thread, so that the page continues to respond.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass, field

from runbook.remote.gate_request import GateAnswer, GateRequest
from runbook.remote.gates import BUTTON_DEADLINE, Approval


class PageGate:
    """Shows at most one question at a time. `changed` is called when a question appears and when it is answered."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._answered = threading.Event()
        self._approved = False
        self._closed = False
        self.question: GateRequest | None = None

    def ask(self, question: GateRequest) -> bool:
        """Show a question and return whether it is approved. It is refused after `BUTTON_DEADLINE` seconds."""
        self._approved = False
        self._answered.clear()
        if self._closed:
            return False
        self.question = question
        self._changed()
        self._answered.wait(BUTTON_DEADLINE)
        self.question = None
        self._changed()
        return self._approved

    def answer(self, question: GateRequest, approved: bool) -> None:
        """Answer a question. Does nothing if the question was already answered or is no longer shown."""
        if question is self.question and not self._answered.is_set():
            self._approved = approved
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
        return GateAnswer(self.gate.ask(request), "button on the page")
