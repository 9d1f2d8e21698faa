"""The one shape of a failure, for terminals, notebooks and reports: what happened, evidence, the state, the way on.

✗ node2: service marathon: restart failed (section 4.2)
  It printed:  Unknown option 'task_lunch_timeout'
  Now:         All changes of this run were rolled back.
  Next:        Correct the setting. Then plan again:
               runbook plan parameters/mine.yml --chapters 4
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Protocol, Self

from markupsafe import Markup

from runbook._util.html_text import html
from runbook.errors import DriftFound, ParameterError, RunbookError
from runbook.views.findings import Finding
from runbook.views.lines import Line
from runbook.views.marks import LITERAL, MARKS, Mark
from runbook.views.next_action import NextAction, as_sentence, fill_in_site

PRINTED = "It printed"
UNCHANGED = "No host or service was changed."
LABEL_WIDTH = 13
_ID = re.compile(r" \([\w.-]*[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\)")
"""The id of a task or a deployment in parentheses, which nobody types."""

type Row = tuple[str, str]
"""A label and its text."""


class Advice(Protocol):
    """Renders the texts that may have commands."""

    def render_text(self, text: str) -> Markup: ...

    def render_actions(self, actions: Sequence[NextAction]) -> Markup: ...


@dataclass(frozen=True)
class ShownFailure:
    """`what` happened and where, in one line, with `details` below it.

    evidence: what supports it, such as the program's own error line.
    now: the state in which things are. next: the parts of the one way on, in their order.
    folded: what a notebook and a report show after a click.
    """

    what: str
    details: Sequence[Line] = ()
    evidence: Sequence[Row] = ()
    now: Sequence[str] = ()
    next: Sequence[NextAction] = ()
    folded: Sequence[Row] = ()
    mark: Mark = MARKS["failed"]

    @classmethod
    def of_message(cls, message: str, hint: str | None = None) -> Self:
        what, *further = message.split("\n")
        return cls(what, [Line(text, 1) for text in further], next=[NextAction.of_hint(hint)] if hint else [])

    @classmethod
    def of_finding(cls, finding: Finding, evidence: str) -> Self:
        """Return a finding with its id, and with this part of its evidence."""
        what = f"{finding.title} [{finding.id}]" if finding.id else finding.title
        rows = [("Evidence", drop_ids(evidence))] if evidence else []
        return cls(what, evidence=rows, next=[finding.next_action], mark=MARKS[finding.severity])

    def on_site(self, site: str) -> Self:
        """Return it with the parameter file `site` in its commands."""
        now = [fill_in_site(text, site) for text in self.now]
        return replace(self, now=now, next=[action.on_site(site) for action in self.next])

    @property
    def state(self) -> list[str]:
        """`now` as sentences."""
        return list(map(as_sentence, self.now))

    def lines(self) -> Iterator[Line]:
        """Yield the lines for a terminal. A command stands alone on its line, so that it can be copied."""
        yield Line(f"{self.mark.symbol} {self.what}", style=self.mark.tone.style)
        yield from self.details
        for label, text in self.evidence:
            yield from label_lines(label, [Line(text)])
        yield from label_lines("Now", map(Line, self.state))
        yield from format_actions(self.next)

    def render(self, advice: Advice) -> Markup:
        """Return it as HTML without a style sheet. `advice` fits its commands to the place that shows it."""
        rows = [(label, html(t"<code>{text}</code>") if label == PRINTED else text) for label, text in self.evidence]
        rows += [("Now", advice.render_text("\n".join(self.state))), ("Next", advice.render_actions(self.next))]
        details = [html(t'<div style="margin-left:{line.depth}em">{line.text}</div>') for line in self.details]
        more = html(t"<details><summary>Details</summary>{_render_rows(self.folded)}</details>") if self.folded else ""
        style = f"border-left:4px solid {self.mark.tone.colour};padding:.3em .8em;white-space:pre-wrap"
        return html(
            t'<div class="runbook-failure {LITERAL}" style="{style}"><b>{self.mark.symbol} {self.what}</b>'
            t"{details}{_render_rows(rows)}{more}</div>"
        )


def describe_error(error: RunbookError, now: Sequence[str]) -> list[ShownFailure]:
    """Return an error that no record explains: one failure, or one for each problem in the parameters.

    `now` is the state as the caller knows it. The error's own comes first.
    """
    now = [error.now] if error.now else now
    if isinstance(error, ParameterError):
        failures = [ShownFailure.of_message(problem.statement, problem.hint) for problem in error.shown]
        return conclude(failures, error.heading, now, [])
    mark = MARKS["drift" if isinstance(error, DriftFound) else "failed"]
    return [replace(ShownFailure.of_message(error.message, error.hint), now=now, mark=mark)]


def conclude(
    failures: Sequence[ShownFailure], heading: str, now: Sequence[str], actions: Sequence[NextAction]
) -> list[ShownFailure]:
    """Add the state and the way on that all failures share: to the only one, or else below them, under `heading`."""
    if len(failures) != 1:
        return [*failures, ShownFailure(heading, now=now, next=actions)]
    (failure,) = failures
    return [replace(failure, now=[*failure.now, *now], next=[*failure.next, *actions])]


def format_actions(actions: Iterable[NextAction]) -> Iterator[Line]:
    """Return the lines under `Next`."""
    lines = []
    for action in filter(None, actions):
        lines.append(Line(action.sentence))
        lines += (Line(command, style="bold", literal=True) for command in action.command.splitlines())
    return label_lines("Next", lines)


def label_lines(label: str, lines: Iterable[Line]) -> Iterator[Line]:
    """Yield the lines in the column of texts, the first one after its label."""
    margin = f"{label}:".ljust(LABEL_WIDTH)
    for line in lines:
        for text in line.text.split("\n"):
            yield replace(line, text=margin + text, depth=1, hang=LABEL_WIDTH)
            margin = " " * LABEL_WIDTH


def drop_ids(text: str) -> str:
    return _ID.sub("", text)


def _render_rows(rows: Iterable[Row]) -> Markup:
    cells = [
        html(t'<div style="opacity:.7">{label}:</div><div style="overflow-wrap:anywhere">{text}</div>')
        for label, text in rows
        if text
    ]
    return html(t'<div style="display:grid;grid-template-columns:6em 1fr;gap:.3em 1em;margin:.4em 0">{cells}</div>')
