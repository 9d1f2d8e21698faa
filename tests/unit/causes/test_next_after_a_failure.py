"""A failed apply does not offer itself as the next command."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from runbook.causes.catalogue import causes_of
from runbook.errors import ApplyFailed
from runbook.findings import Finding, Findings
from runbook.remote.engine.targets import Targets
from runbook.remote.modes import Mode
from runbook.running.diagnosis import SectionDiagnosis

APPLY = "runbook apply site.yml --chapters"


def explain(command: str, mode: Mode = Mode.APPLY, selected: frozenset[str] | None = None, number: str = "2") -> str:
    """Return the error of a section whose diagnosis has a finding with this command."""
    findings = Findings("masters", (Finding("node1", "it is down", "", "repair it", command=command),))
    hosts = SimpleNamespace(targets=Targets(selected))
    chapter = SimpleNamespace(mode=mode, number=number, hosts=lambda: hosts, _diagnose=lambda *_: findings)

    def fail() -> None:
        raise ApplyFailed("the start has failed")

    with pytest.raises(ApplyFailed, match="hint: repair it") as failed:
        SectionDiagnosis(chapter).call("2.2.6", fail)
    return failed.value.message


def test_no_cause_of_the_catalogue_offers_the_apply_that_has_failed() -> None:
    commands = {cause.command for cause in causes_of() if cause.command.startswith("runbook apply")}
    assert commands
    for template in commands:
        command = template.format(chapter="2", host="node1")
        assert "next" not in explain(command, number=command.split()[4]), template


@pytest.mark.parametrize(
    ("command", "mode", "selected"),
    [
        (f"{APPLY} 1 --hosts node1", Mode.APPLY, None),
        (f"{APPLY} 2 --hosts node1", Mode.APPLY, frozenset({"node2"})),
        (f"{APPLY} 2", Mode.APPLY, frozenset({"node2"})),
        (f"{APPLY} 2", Mode.PLAN, None),
        ("systemctl cat mesos-master", Mode.APPLY, None),
    ],
)
def test_another_command_stays(command: str, mode: Mode, selected: frozenset[str] | None) -> None:
    assert f"next: {command}" in explain(command, mode, selected)
