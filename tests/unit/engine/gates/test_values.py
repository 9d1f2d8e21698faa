"""A gate shows the values that it asks about, and no secrets."""

from dataclasses import replace

from runbook import secrets
from runbook.engine.change import Change
from runbook.engine.diff import before_after
from runbook.engine.gates import values
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.engine.gates.values import ChangedValues
from runbook.engine.modes import Mode
from runbook.pages import markup
from runbook.steps import api


class Scale(api.ApiStep):
    service, label = "marathon", "app /web"

    def read(self, client):
        return client["instances"]

    def plan(self, state):
        if state == "3":
            return None
        return Change("scale", before_after({"instances": (state, "3")}), gate="change-app")

    def apply(self, client, change):
        client["instances"] = "3"


def test_the_person_at_the_gate_of_an_api_step_sees_its_values():
    prompts = []

    def answer(request, require_reason):
        prompts.append(request.prompt)
        return GateAnswer(True, "terminal")

    api.run(Scale(), {"instances": "1"}, Mode.APPLY, Approval(terminal=answer))
    assert prompts == ["scale\nmarathon: app /web\n  instances: 1 → 3"]


def test_values_are_masked_and_abridged_and_change_no_hash():
    secrets.register("a-secret-at-a-gate")
    diff = "+a-secret-at-a-gate \x1b[2J\n" + "+line\n" * values.MOST_ROWS
    changes = tuple(ChangedValues("a", f"step {number}", diff) for number in range(values.MOST_CHANGES + 2))
    request = GateRequest("restart", "restart it", values=changes)
    assert request.values_text.startswith("a: step 0\n  +*** ␛[2J\n")
    assert request.values_text.endswith("  and 1 more line, which a plan shows\nand 2 more changes, which a plan shows")
    assert request.consequences == replace(request, values=()).consequences


def test_the_question_of_a_page_has_the_values():
    asked = []

    def answer(request, require_reason):
        asked.append(request)
        return GateAnswer(True, "terminal")

    api.run(Scale(), {"instances": "1"}, Mode.APPLY, Approval(terminal=answer))
    assert "instances: 1 → 3" in markup.question(asked[0])
