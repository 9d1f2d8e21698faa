"""The cases of tests/unit/golden/steps.yml as steps, hosts and plans."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import yaml

from runbook import steps
from runbook._util.hashing import sha256
from runbook.engine.change import Change
from runbook.engine.step import FactStep
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.fact import Fact, Probe
from tests.support.models.host import ModelHost
from tests.support.paths import CHECKOUT

GOLDEN = CHECKOUT / "tests" / "unit" / "golden"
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


def plan_of(case: Mapping[str, Any]) -> Change | None:
    step = step_of(case)
    host = model_of(case.get("host", {}))
    host.given[Probe] = case.get("state", "")
    return step.plan_on(host.facts(), frozenset(case.get("pending", ())))
