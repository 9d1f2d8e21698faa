"""A failed apply does not offer itself as the next command."""

from copy import deepcopy
from dataclasses import replace
from types import SimpleNamespace

import pytest

from runbook.cluster.causes.catalogue import causes_of
from runbook.cluster.causes.diagnosis import for_site
from runbook.engine.modes import Mode
from runbook.engine.targets import Targets
from runbook.errors import ApplyFailed
from runbook.run.open_chapter.diagnosis import SectionDiagnosis
from runbook.views.findings import ApplyCommand, Finding, Findings


def explain(command: str, mode: Mode = Mode.APPLY, selected: frozenset[str] | None = None, number: str = "2") -> str:
    """Return the error of a section whose diagnosis has a finding with this command."""
    findings = Findings("masters", (Finding("node1", "it is down", "", "repair it", command=command),))
    hosts = SimpleNamespace(targets=Targets(selected))
    chapter = SimpleNamespace(mode=mode, number=number, hosts=lambda: hosts, explain_failure=lambda *_: findings)

    def fail() -> None:
        raise ApplyFailed("the start has failed")

    with pytest.raises(ApplyFailed, match="hint: repair it") as failed:
        SectionDiagnosis(chapter).call("2.2.6", fail)
    return failed.value.message


def test_no_cause_of_the_catalogue_offers_the_apply_that_has_failed() -> None:
    causes = [cause for cause in causes_of() if cause.command.startswith("runbook apply")]
    assert causes
    site = SimpleNamespace(file="my site.yml", hosts=())
    for cause in causes:
        finding = for_site(replace(cause, hint="").finding("node1", "", chapter=2), site)
        assert finding.command == cause.command.format(chapter=2, host="node1").replace("SITE", "'my site.yml'")
        assert "next" not in explain(deepcopy(finding.command), number=finding.command.split()[5]), cause.id


@pytest.mark.parametrize(
    ("command", "mode", "selected"),
    [
        (ApplyCommand(1, "node1"), Mode.APPLY, None),
        (ApplyCommand(2, "node1"), Mode.APPLY, frozenset({"node2"})),
        (ApplyCommand(2), Mode.APPLY, frozenset({"node2"})),
        (ApplyCommand(2), Mode.PLAN, None),
        ("systemctl cat mesos-master", Mode.APPLY, None),
    ],
)
def test_another_command_stays(command: str, mode: Mode, selected: frozenset[str] | None) -> None:
    assert f"next: {command}" in explain(command, mode, selected)
