"""Findings in a notebook."""

from runbook.views.findings import Findings


def test_the_subject_is_escaped_when_nothing_was_found() -> None:
    assert Findings("/<i>shop", ())._repr_html_() == "<p>✓ <b>/&lt;i&gt;shop: nothing found</b></p>"
