"""Wrapping keeps whole what a reader may copy."""

from runbook.views.lines import Line, paragraphs, plain


def test_names_and_commands_are_never_broken():
    line = Line("restore 20270101T021532Z-mine-01befc, then run `runbook status my-site.yml`.", 1)
    assert plain([line], 20) == [
        "  restore",
        "    20270101T021532Z-mine-01befc,",
        "    then run",
        "    `runbook status my-site.yml`.",
    ]


def test_a_literal_line_is_left_to_the_terminal():
    assert plain([Line("a b c d", literal=True)], 3) == ["a b c d"]


def test_each_row_is_indented_and_harmless():
    assert plain([Line("a\n\x1b[2J", 1)], 80) == ["  a", "  ␛[2J"]


def test_an_empty_block_leaves_no_gap():
    assert plain(paragraphs([], [Line("a")], [], [Line("b")], []), 80) == ["a", "", "b"]
