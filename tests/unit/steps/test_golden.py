"""Steps as data: golden/steps.yml has the change that each step plans on a host, golden/scripts/ has its script.

After an intended change of a script, run `python -m tests.unit.steps.test_golden` and read the diff.
"""

from functools import cache
from typing import Any

import pytest
import yaml

from runbook.engine.change import Change
from runbook.errors import StepFailed
from tests.support.samples.golden_steps import (
    ARTIFACT,
    CASES,
    CHANGES,
    GOLDEN,
    plan_of,
    step_of,
)


def merged(current: Any, patch: Any) -> Any:
    """Return data after a merge patch (RFC 7396)."""
    if not isinstance(patch, dict):
        return patch
    members = {**(current or {}), **{key: merged((current or {}).get(key), value) for key, value in patch.items()}}
    return {key: value for key, value in members.items() if patch.get(key, True) is not None}


def as_case(change: Change) -> dict[str, Any]:
    """Return a change as steps.yml writes it. Actions are omitted if they are the names of what differs."""
    fields = {
        "summary": change.summary,
        "diff": change.diff,
        "actions": list(change.actions),
        "gate": change.gate,
        "consequence": change.consequence,
        "uploads": [upload.remote for upload in change.payload.uploads],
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
def test_each_fact_that_keeps_a_step_from_changing_matters(name: str, reason: dict[str, Any]) -> None:
    case = CASES[name]
    patch = {key: value for key, value in reason.items() if key not in ("summary", "state")}
    state = reason.get("state", case.get("state", ""))
    change = plan_of({**case, "host": merged(case.get("host"), patch), "state": state})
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
    scripts = {changing: script_of(changing) for changing in CHANGES}
    for old in (GOLDEN / "scripts").iterdir():
        old.unlink()
    for changing, script in scripts.items():
        (GOLDEN / "scripts" / f"{changing}.sh").write_text(script)
