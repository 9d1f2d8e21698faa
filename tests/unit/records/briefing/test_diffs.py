"""A briefing shortens a diff only where nothing can be lost."""

import pytest

from runbook.records.briefing.diffs import LONGEST, lines

ADDED = [f"+line {number}" for number in range(LONGEST + 2)]


def test_a_diff_that_only_adds_is_cut() -> None:
    shown = [line.text for line in lines(ADDED, 0, whole=False)]
    assert shown == [*ADDED[:LONGEST], "and 2 more lines, which --verbose shows"]


@pytest.mark.parametrize("rows", [[*ADDED, "-server.3=node3"], ["-server.3=node3", *ADDED]])
def test_a_diff_that_removes_a_line_is_shown_whole(rows: list[str]) -> None:
    assert [line.text for line in lines(rows, 0, whole=False)] == rows
