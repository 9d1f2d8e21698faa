"""What `adopt` prints, from what it found on the lab (tests/payloads/adoptions)."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
from ruamel.yaml import YAML

from runbook.hosts.facts.system import DaemonSupport, SupportLevel
from runbook.operations.adopt.inventory import FoundService, ServiceInventory
from runbook.operations.adopt.summary import comment, summary
from runbook.views.findings import Finding, Severity
from runbook.views.lines import Line, plain

STORED = Path(__file__).parents[3] / "payloads" / "adoptions"
ENDING = [Line("(the file)"), Line("(the next command)")]


def stored(layout: str) -> tuple[list[FoundService], list[Finding]]:
    data = json.loads((STORED / f"{layout}.json").read_text())
    for row in data["services"]:
        if support := row["support"]:
            row["support"] = DaemonSupport(**support | {"level": SupportLevel(support["level"])})
    findings = [Finding(**row | {"severity": Severity(row["severity"]), "involves": ()}) for row in data["findings"]]
    return [FoundService(**row) for row in data["services"]], findings


def printed(services: list[FoundService], findings: list[Finding]) -> str:
    lines = plain(summary(ServiceInventory(tuple(services)), findings, ENDING), 100)
    assert len(lines) + sum(len(line) > 100 for line in lines) <= 30
    return "\n".join(lines) + "\n"


@pytest.mark.parametrize("layout", ["plain", "debian"])
def test_the_whole_text(layout: str) -> None:
    assert printed(*stored(layout)) == (STORED / f"{layout}.txt").read_text(encoding="utf-8")


def test_300_hosts_with_many_findings_fit_and_the_worst_comes_first() -> None:
    services, findings = stored("debian")
    services = [replace(row, host=row.host and f"{row.host}-{n}") for n in range(100) for row in services]
    findings += [Finding(f"node{n}", f"file {n % 50}", f"edit\n-a\n+{n}", "correct it") for n in range(300)]
    text = printed(services, findings)
    assert "Needs attention\n  ✗ node0, node50, node100 and 3 more: file 0\n    edit\n    hint: correct it\n" in text
    assert "more problems, 1 more unknown, 2 more warnings\n" in text
    assert "#     +299\n" in comment(findings, 120)


def test_text_from_a_host_stays_a_comment() -> None:
    text = "a\nb: 1\rc: 2\u2028d: 3\x85e: 4\x1b"
    assert YAML(typ="safe").load("name: x\n" + comment([Finding(text, text, text, text)], 120)) == {"name": "x"}
