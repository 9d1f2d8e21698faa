"""The notes `loaded/` and `added/` of format 1, as hosts of the lab had them, are still read."""

from pathlib import Path

import pytest

from runbook.hosts.facts.files import PathStatus
from runbook.operations import additions
from runbook.steps.loaded import has_loaded
from tests.support.models.host import ModelHost

NOTES = Path(__file__).parents[2] / "payloads" / "host-notes"
BEGAN = 1799516736.93
QUORUM = "/etc/mesos-master/quorum"


@pytest.mark.parametrize(
    ("quorum", "started", "is_loaded"),
    [("2\n", BEGAN + 1, True), ("3\n", BEGAN + 1, False), ("2\n", BEGAN - 1, False), ("2\n", BEGAN + 9, False)],
)
def test_a_note_counts_for_the_process_that_started_while_it_was_made(quorum, started, is_loaded):
    host = ModelHost().write(QUORUM, quorum)
    host.write("/var/lib/runbook/loaded/mesos-master", (NOTES / "loaded-format-1.txt").read_text(), modified=BEGAN + 3)
    facts = host.facts()
    assert has_loaded(facts, "mesos-master", started, facts.need(PathStatus(QUORUM))) == is_loaded


def test_an_addition_is_reported_with_its_removal():
    host = ModelHost().write("/srv/case-web/web.conf", "port 1")
    host.write("/var/lib/runbook/added/a8fbeae0b1ae5aff.json", (NOTES / "added-format-1.json").read_text())
    (addition,) = additions._read_notes(host.facts())
    summary = host.plan(additions.Undeclared(addition)).summary
    assert "apply Absent('/srv/case-web/web.conf')" in summary
    assert summary.endswith("delete /var/lib/runbook/added/a8fbeae0b1ae5aff.json")
