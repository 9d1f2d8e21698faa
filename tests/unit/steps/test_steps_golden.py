"""Steps as data: golden/steps.yml has the change that each step plans on a host, golden/scripts/ has its script.

After an intended change of a script, run `python -m tests.unit.steps.test_steps_golden` and read the diff.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml

from runbook import steps
from runbook._util.hashing import sha256
from runbook.engine.change import Change
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.fact import Fact, Probe
from tests.support.models.host import ModelHost

GOLDEN = Path(__file__).parents[1] / "golden"
ARTIFACT = sha256(b"an RPM")

CASES: Mapping[str, dict[str, Any]] = yaml.safe_load((GOLDEN / "steps.yml").read_text())
CHANGES = [name for name, case in CASES.items() if "change" in case]


def step_of(case: Mapping[str, Any]) -> FactStep:
    [(kind, arguments)] = case["step"].items()
    arguments = {key: tuple(value) if isinstance(value, list) else value for key, value in arguments.items()}
    if kind == "Rpm":
        arguments |= {"file": Path("/srv/artifacts") / arguments["file"], "sha256": ARTIFACT}
    step = getattr(steps, kind)(**arguments)
    assert isinstance(step, FactStep)
    return step


def fact_classes(base: type = Fact) -> Iterator[type]:
    for kind in base.__subclasses__():
        yield kind
        yield from fact_classes(kind)


def model_of(described: Mapping[str, Any]) -> ModelHost:
    """Return the `host` of a case."""
    host = ModelHost()
    for path, fields in described.get("files", {}).items():
        status = {name: value for name, value in fields.items() if name != "content"}
        content = fields.get("content", "")
        host.write(path, content or "", **status)
        if content is None:  # too large, or unreadable
            host.files[path] = replace(host.files[path], content=None)
    for name, fields in described.get("units", {}).items():
        host.unit(name, **fields)
    for pid, fields in described.get("processes", {}).items():
        details = dict(fields)
        host.run(pid, *details.pop("arguments"), **details)
    for name, version in described.get("packages", {}).items():
        host.install(name, version)
    kinds = {kind.__name__: kind for kind in fact_classes()}
    for name, value in described.get("given", {}).items():
        is_unknown = isinstance(value, dict) and "unknown" in value
        host.given[kinds[name]] = Unknown(value["unknown"]) if is_unknown else value
    return host


def merged(current: Any, patch: Any) -> Any:
    """Return data after a merge patch (RFC 7396)."""
    if not isinstance(patch, dict):
        return patch
    members = {**(current or {}), **{key: merged((current or {}).get(key), value) for key, value in patch.items()}}
    return {key: value for key, value in members.items() if patch.get(key, True) is not None}


def plan_of(case: Mapping[str, Any]) -> Change | None:
    step = step_of(case)
    host = model_of(case.get("host", {}))
    host.given[Probe] = case.get("state", "")
    return step.plan_on(host.facts(), frozenset(case.get("pending", ())))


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
