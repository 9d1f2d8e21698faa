"""The end of a task's output."""

from collections.abc import Sequence

from markupsafe import Markup

from runbook._util.html_text import html
from runbook._util.stdio import VISIBLE
from runbook.views.marks import LITERAL


class TaskLog(str):
    """Masked text that a notebook shows line by line, below its `heading`."""

    heading = ""

    @classmethod
    def of(cls, lines: Sequence[str], heading: str) -> TaskLog:
        log = cls("".join(f"{line}\n" for line in lines))
        log.heading = heading
        return log

    def __repr__(self) -> str:
        return f"{self.heading}\n{self}".translate(VISIBLE)

    def _repr_html_(self) -> Markup:
        text = self.translate(VISIBLE)
        return html(t'<div class="{LITERAL}"><b>{self.heading}</b><pre style="white-space:pre-wrap">{text}</pre></div>')
