"""The root causes at the top of the board, as `runbook status` finds them."""

import re
from collections.abc import Callable
from dataclasses import replace
from importlib.resources import files

import anywidget
import traitlets
from markupsafe import Markup

from runbook._util.html_text import html
from runbook.cluster.causes.diagnosis import Diagnosis
from runbook.pages.board.labels import Labels
from runbook.pages.board.markup import heading
from runbook.pages.markup import badge, quiet, table
from runbook.views.findings import Finding
from runbook.views.marks import mark_of

MOST = 5
"""The most causes that the page lists."""
_COMMAND = "runbook board"


class CausesView(anywidget.AnyWidget):
    """A table of causes; empty if the cluster is healthy. `open_app` is called with an app whose name was clicked."""

    _esm = files(__package__).joinpath("causes.js").read_text(encoding="utf-8")
    value = traitlets.Unicode().tag(sync=True)

    def __init__(self, labels: Labels, open_app: Callable[[str], None]) -> None:
        super().__init__()
        self._labels = labels
        self.on_msg(lambda *message: open_app(str(message[1]["app"])))

    def fill(self, diagnosis: Diagnosis) -> None:
        self.value = _render_causes(diagnosis, self._labels) if diagnosis.roots else ""


def _render_causes(diagnosis: Diagnosis, labels: Labels) -> Markup:
    count = len(diagnosis.roots)
    rows = [
        (_render_subject(root.subject), badge("", root.cause, mark_of(root.severity)), root.evidence, _advise(root))
        for root in diagnosis.findings("").items[: min(count, MOST)]
    ]
    head = [labels(name) for name in ("where", "cause", "evidence", "hint")]
    more = quiet(labels.texts.more.format(count - MOST)) if count > MOST else ""
    return heading(labels("wrong")) + table(head, rows) + more


def _render_subject(subject: str) -> str:
    if not subject.startswith("/"):
        return subject
    return html(t'<button type="button" class="bd-link" data-app="{subject}">{subject}</button>')


def _advise(finding: Finding) -> str:
    """Return the way out of a finding, without the advice to open the board."""
    if finding.command.startswith(f"{_COMMAND} "):
        finding = replace(finding, command="")
    return re.sub(rf" in `{_COMMAND}[^`]*`", "", finding.way_out)
