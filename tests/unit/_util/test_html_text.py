"""`html` escapes each slot, unless the value is HTML already."""

import pytest
from markupsafe import Markup

from runbook._util.html_text import html


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("<i> & \"a\" 'b'", "&lt;i&gt; &amp; &#34;a&#34; &#39;b&#39;"),
        (Markup("<i>&amp;</i>"), "<i>&amp;</i>"),
        (["<", Markup("<br>"), 1], "&lt;<br>1"),
        (("<", Markup("<br>")), "&lt;<br>"),
        ([], ""),
        (7, "7"),
    ],
)
def test_a_slot_is_escaped_unless_it_is_markup(value: object, expected: str) -> None:
    assert html(t"<p>{value}</p>") == f"<p>{expected}</p>"


def test_a_result_is_not_escaped_again() -> None:
    inner = html(t"<b>{'&'}</b>")
    assert html(t"<p>{inner}</p>") == "<p><b>&amp;</b></p>"


def test_a_slot_is_formatted_before_it_is_escaped() -> None:
    assert html(t"{1234.56:,.1f} {'<':>2} {['<']!s}") == "1,234.6  &lt; [&#39;&lt;&#39;]"
