"""Steps as data: golden/steps.yml has the change that each step plans from a state, golden/scripts/ has its script.

After an intended change of a script, run `python tests/unit/steps/test_steps_golden.py` and read the diff.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml

from runbook import steps
from runbook.errors import StepFailed
from runbook.hashing import sha256
from runbook.remote.engine.step import Change, Step

GOLDEN = Path(__file__).parents[1] / "golden"
ARTIFACT = sha256(b"an RPM")

CASES: Mapping[str, dict[str, Any]] = yaml.safe_load((GOLDEN / "steps.yml").read_text())
CHANGES = [name for name, case in CASES.items() if "change" in case]


def step_of(case: Mapping[str, Any]) -> Step:
    [(kind, arguments)] = case["step"].items()
    arguments = {key: tuple(value) if isinstance(value, list) else value for key, value in arguments.items()}
    if kind == "Rpm":
        arguments |= {"file": Path("/srv/artifacts") / arguments["file"], "sha256": ARTIFACT}
    step = getattr(steps, kind)(**arguments)
    assert isinstance(step, Step)
    return step


def plan_of(case: Mapping[str, Any], state: str | None = None) -> Change | None:
    return step_of(case).plan(case["state"] if state is None else state, frozenset(case.get("pending", ())))


def as_case(change: Change) -> dict[str, Any]:
    """Return a change as steps.yml writes it. Actions are omitted if they are the names of what differs."""
    fields = {
        "summary": change.summary,
        "diff": change.diff,
        "actions": list(change.actions),
        "gate": change.gate,
        "consequence": change.consequence,
        "uploads": [upload.remote for upload in change.uploads],
    }
    return {key: value for key, value in fields.items() if value}


@pytest.mark.parametrize("name", CASES)
def test_a_state_leads_to_a_plan(name: str) -> None:
    case = CASES[name]
    if "fails" in case:
        with pytest.raises(StepFailed) as refusal:
            plan_of(case)
        assert case["fails"] in refusal.value.message
        return
    change = plan_of(case)
    assert ("nothing" if change is None else as_case(change)) == (
        "nothing" if case.get("nothing") else yaml.safe_load(yaml.dump(case["change"]).replace("{sha256}", ARTIFACT))
    )


@pytest.mark.parametrize(
    ("name", "reason"), [(name, reason) for name, case in CASES.items() for reason in case.get("because", ())]
)
def test_each_fact_that_keeps_a_step_from_changing_matters(name: str, reason: dict[str, str]) -> None:
    facts = {key: value for key, value in reason.items() if key != "summary"}
    kept = [line for line in CASES[name]["state"].splitlines() if line.partition("=")[0] not in facts]
    state = "\n".join([*(f"{key}={value}" for key, value in facts.items()), *kept, ""])
    change = plan_of(CASES[name], state)
    assert change is not None
    assert change.summary == reason["summary"]


@cache
def script_of(name: str) -> str:
    change = plan_of(CASES[name])
    assert change is not None
    return step_of(CASES[name]).script(change)


@pytest.mark.parametrize("name", CHANGES)
def test_a_change_leads_to_a_script(name: str) -> None:
    assert script_of(name) == (GOLDEN / "scripts" / f"{name}.sh").read_text()


def test_every_golden_script_belongs_to_a_case() -> None:
    assert sorted(path.stem for path in (GOLDEN / "scripts").iterdir()) == sorted(CHANGES)


def test_every_kind_of_step_has_cases() -> None:
    for kind in ("File", "Lines", "Directory", "Package", "Rpm", "Service", "CommandService", "Command"):
        cases = [case for case in CASES.values() if kind in case["step"]]
        assert any("change" in case for case in cases), kind
        assert any("because" in case for case in cases), kind


if __name__ == "__main__":
    for old in (GOLDEN / "scripts").iterdir():
        old.unlink()
    for changing in CHANGES:
        (GOLDEN / "scripts" / f"{changing}.sh").write_text(script_of(changing))
