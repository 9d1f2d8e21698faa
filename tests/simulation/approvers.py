"""Gates that need two persons. The second one signs whatever is put before them, but must be asked."""

import pytest

from runbook.engine.gates.request import GateRequest
from runbook.records.approvals import SecondApproval


def install(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(SecondApproval, "__call__", lambda waiting, request, answer: "a colleague")


def only_the_worst_gate(patch: pytest.MonkeyPatch) -> None:
    """Put back the defect that the gate of a worse consequence replaces the others, with their approvers."""
    patch.setattr(GateRequest, "gates", property(lambda request: (request.name,)))
