"""The gates that can be approved in advance are those that parameters/README.md documents and the code names."""

import re
from pathlib import Path

from runbook.operations.drills.scenario import DRILLS
from runbook.services.mesos.flags import MASTER, SLAVE
from runbook.services.mesos.steps import stopped
from runbook.services.registry.tags import RETAG
from runbook.site import GATES
from runbook.steps import Service

ROOT = Path(__file__).parents[3]
CONSTANT = re.compile(r'^([A-Z_]+)(?:: \w+)? = "([a-z-]+)"', re.MULTILINE)
USE = re.compile(r"(?:\bgate=|\bGateRequest\(\s*)([A-Z_]+)\b")


def sources() -> list[str]:
    return [path.read_text(encoding="utf-8") for path in (ROOT / "runbook").rglob("*.py")]


def test_every_gate_is_documented() -> None:
    gates = (ROOT / "parameters" / "README.md").read_text(encoding="utf-8").partition("## Gates")[2]
    assert set(re.findall(r"^\| `([a-z-]+)`", gates, re.MULTILINE)) == set(GATES)


def test_every_gate_is_named_by_the_code() -> None:
    constants = {value for source in sources() for _, value in CONSTANT.findall(source)}
    stops = {stopped(Service, program, "")[-1].gate for program in (MASTER, SLAVE)}
    assert set(GATES) - constants == stops | {f"drill-{drill}" for drill in DRILLS}


def test_a_gate_that_a_module_defines_and_requests_can_be_approved() -> None:
    requested = set()
    for source in sources():
        used = USE.findall(source)
        requested |= {value for name, value in CONSTANT.findall(source) if name in used}
    assert requested - set(GATES) == {RETAG}  # only the console asks for it
