"""The causes at the top of the board."""

from runbook.cluster.causes.diagnosis import Diagnosis, for_site
from runbook.pages.board.causes import MOST, CausesView
from runbook.pages.board.labels import Labels
from runbook.services.marathon.rules.apps import INCOMPLETE
from runbook.views.findings import Finding
from tests.support.doubles.marathon import site_of


def shown(*roots: Finding) -> str:
    view = CausesView(Labels(), print)
    view.fill(Diagnosis(dict.fromkeys(roots, ())))
    return view.value


def test_a_cause_links_its_app_and_does_not_advise_the_board() -> None:
    content = shown(for_site(INCOMPLETE.finding("/web", "<b>"), site_of(9)))
    assert 'data-app="/web"' in content
    assert "read its tasks and their output" in content
    assert "runbook board" not in content
    assert "<b>" not in content


def test_other_commands_stay_and_further_causes_are_counted() -> None:
    content = shown(*(Finding(f"node{number}", "full", "", "", command="df -h") for number in range(MOST + 2)))
    assert "next: df -h" in content
    assert "and 2 more" in content
    assert "data-app" not in content


def test_a_healthy_cluster_has_no_causes() -> None:
    assert shown() == ""
