"""What steps find in a directory, read by this machine's shells (golden/probes.yml)."""

import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml

from runbook.errors import StepFailed
from tests.support.hosts.local import ME, MY_GROUP, LocalHost
from tests.support.samples.golden_steps import GOLDEN, step_of

PROBES: Mapping[str, dict[str, Any]] = yaml.safe_load((GOLDEN / "probes.yml").read_text())


def plant(directory: Path, members: Mapping[str, Any]) -> None:
    for name, content in members.items():
        path = directory / name
        if isinstance(content, dict):
            path.mkdir(mode=0o755)
            plant(path, content)
        elif content.startswith("-> "):
            path.symlink_to(content.removeprefix("-> "))
        else:
            path.write_text(content)
            path.chmod(0o644)


def filled(data: Any, values: Mapping[str, str]) -> Any:
    """Return the data with every `{name}` in its texts replaced."""
    if isinstance(data, str):
        return re.sub(r"\{(\w+)\}", lambda match: values.get(match[1], match[0]), data)
    if isinstance(data, dict):
        return {filled(key, values): filled(value, values) for key, value in data.items()}
    return [filled(value, values) for value in data] if isinstance(data, list) else data


@pytest.mark.parametrize("name", PROBES)
def test_a_reading_finds_the_state_and_changes_nothing(
    host: LocalHost, tree: Path, program: Callable[[str, str], None], name: str
) -> None:
    values = {"tree": str(tree), "me": ME, "us": MY_GROUP}
    case = filled(PROBES[name], values)
    plant(tree, case["tree"])
    for double, text in case.get("programs", {}).items():
        program(double, text)
    before = sorted(tree.rglob("*"))
    assert case.keys() & {"state", "plans", "fails"}
    step = step_of(case)
    state = host.probe(step)
    if "state" in case:
        expected = r"[0-9]+(\.[0-9]+)?".join(map(re.escape, case["state"].split("#")))
        (printed,) = state.existing(step.needed_facts)
        assert re.fullmatch(expected, printed), printed
    if "asks" in case:
        assert [type(fact).__name__ for fact in step.needed_facts] == case["asks"]
    if "fails" in case:
        with pytest.raises(StepFailed, match=re.escape(case["fails"])):
            step.plan_on(state, frozenset())
    if "plans" in case:
        change = step.plan_on(state, frozenset())
        assert (change and change.summary) == case["plans"]
        assert case.get("shows", "") in (change.diff if change else "")
    assert sorted(tree.rglob("*")) == before
    assert not host.state.exists()
