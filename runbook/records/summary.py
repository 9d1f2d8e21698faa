"""The summary of a chapter: a table of its sections, shown by its last cell."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import ClassVar

from markupsafe import Markup
lazy import pandas as pd
lazy from rich.table import Table
lazy from rich.text import Text

from runbook._util.html_text import html
from runbook._util.wording import chapter_heading
from runbook.engine import outcomes
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.engine.typed_events import (
    StepEvent,
)
from runbook.engine.undone import UndoneChanges
from runbook.records.coverage import Coverage
from runbook.records.expected_gates import expected_approvals
from runbook.records.history import ChapterHistory
from runbook.records.section_history import SectionHistory, describe_active_checks
from runbook.views.cells import to_typed
from runbook.views.marks import MARKS
from runbook.views.table_html import STYLE


@dataclass(frozen=True, repr=False)
class Summary:
    """The result of a chapter. `directory` is that of its record, `options` are `--from`, `--to` and `--hosts`.

    `commands` has a note on each command that the operator has run from a cell. `earlier` has the runs of sections
    that changed something or failed, and that a later run has replaced. `steps` are the results of all runs and of the
    chapter's own rollback, in order. `warnings` name the restarts that it has left open. `is_reviewable`: the
    record has only this run, so the parameter `plan` can name it. `conclusion`: the verdict of an operation, and its
    next commands.
    """

    chapter: ChapterHistory
    directory: Path
    options: Mapping[str, str] = field(default_factory=dict)
    read_only: Sequence[str] = ()
    commands: Sequence[str] = ()
    earlier: Sequence[SectionHistory] = ()
    steps: Sequence[StepEvent] = ()
    warnings: Sequence[str] = ()
    is_reviewable: bool = False
    conclusion: Sequence[str] = ()

    COLUMNS: ClassVar = ("section", "title", "outcome", "steps", "checks", "seconds")

    @property
    def outcome(self) -> Outcome:
        return self.chapter.outcome

    @property
    def heading(self) -> str:
        """The chapter, its outcome and its mode in one line."""
        text = f"{chapter_heading(self.chapter.number, self.chapter.title)}: {self.outcome} ({self.chapter.mode})"
        return ", ".join(filter(None, [text, self.rollback.describe()]))

    @cached_property
    def rollback(self) -> UndoneChanges:
        """What the rollbacks of this run have undone."""
        return UndoneChanges.of(self.steps)

    def rows(self) -> list[tuple[str, ...]]:
        """Return a row per section, with the columns of `COLUMNS`. Its `earlier` runs come before it."""
        words = {id(self.steps[position]): "undone" for position in self.rollback.positions}
        words |= {id(self.steps[position]): "restored" for position in self.rollback.own_positions}
        rows = []
        unlisted_earlier_runs = list(self.earlier)
        for section in self.chapter.sections:
            replaced = filter(section.repeats, unlisted_earlier_runs)
            rows += [_format_row(run, f"{run.title} (earlier run)", words) for run in replaced]
            unlisted_earlier_runs = [run for run in unlisted_earlier_runs if not section.repeats(run)]
            rows.append(_format_row(section, section.title, words))
        return rows

    @property
    def frame(self) -> pd.DataFrame:
        """A row per section, with the columns of `COLUMNS`."""
        return to_typed(pd.DataFrame(self.rows(), columns=list(self.COLUMNS)).astype({"seconds": float}))

    def limits(self) -> list[str]:
        """Return lines on the sections that were left out, and on the scope if it is limited."""
        coverage = replace(Coverage.of_chapters([self.chapter], self.options), read_only=self.read_only)
        return [*coverage.left_out(), *([f"scope: {coverage.selection}"] if self.options or self.read_only else [])]

    def remarks(self) -> list[str]:
        """Return the lines below the table: warnings, failures, `limits`, `commands`, tests, gates, `conclusion`."""
        failures = [line for run in self.earlier for line in run.describe_replaced_failures(())]
        commands = [f"⚠ {note}" for note in dict.fromkeys(self.commands)]
        tests = describe_active_checks([*self.earlier, *self.chapter.sections])
        gates = list(map(str, expected_approvals(self.chapter.counted)))
        warnings = [f"⚠ {text}" for text in (*self.rollback.list_lines(), *self.warnings)]
        lines = [*warnings, *failures, *self.limits(), *commands, *tests, *gates]
        if not self.outcome.is_failure:  # a later section may have disproved it
            lines += filter(None, self.conclusion)
        has_work = self.outcome is Outcome.WOULD_CHANGE or (gates and not self.outcome.is_failure)
        if self.is_reviewable and self.chapter.mode is Mode.PLAN and has_work:
            lines.append(f"To apply this plan, run the notebook with mode apply and plan {self.directory}")
        return lines

    def __rich__(self) -> Table:
        """Return the table of sections for a terminal, coloured by outcome, with `remarks` below it."""
        table = Table(
            *self.COLUMNS, title=self.heading, caption=Text("\n".join(self.remarks())), caption_justify="left"
        )
        for row in self.rows():
            table.add_row(*row, style=MARKS[row[2]].tone.style)
        return table

    def __repr__(self) -> str:
        return "\n".join([self.heading, *("  ".join(filter(None, row)) for row in self.rows()), *self.remarks()])

    def _repr_html_(self) -> Markup:
        """Return the table of sections for a notebook, coloured by outcome, with `remarks` below it."""

        def line(tag: str, cells: tuple[str, ...]) -> list[Markup]:
            return [html(t"<{tag}>{cell}</{tag}>") for cell in cells]

        rows = [html(t'<tr style="background:{MARKS[row[2]].tone.tint}">{line("td", row)}</tr>') for row in self.rows()]
        remarks = [html(t"<p>{remark}</p>") for remark in self.remarks()]
        return html(
            t'<div class="runbook-summary">{STYLE}<div class="rb"><table><caption>{self.heading}</caption>'
            t"<thead><tr>{line('th', self.COLUMNS)}</tr></thead><tbody>{rows}</tbody></table></div>"
            t'<div style="white-space:pre-wrap">{remarks}</div></div>'
        )


def _format_row(section: SectionHistory, title: str, words: Mapping[int, str]) -> tuple[str, ...]:
    """Return the cells of a section. `words` replace the status of some steps, by their `id`."""
    counts = _format_counts(section, words)
    return section.number, title, _format_outcome(section), *counts, f"{section.seconds or 0.0:.1f}"


def _format_outcome(section: SectionHistory) -> str:
    """Return `done` in place of `ok` for a section without steps and checks: its table may list problems."""
    if section.outcome is Outcome.OK and not (section.steps or section.checks):
        return "done"
    return section.outcome_text


def _format_counts(section: SectionHistory, words: Mapping[int, str]) -> tuple[str, str]:
    """Describe the steps by status and the checks by verdict: `1 changed, 2 ok` and `2 of 3 hold, 1 not evaluated`."""
    steps = Counter(words.get(id(step), step.status) for step in section.steps)
    checks = outcomes.describe_checks(check.verdict_text for check in section.checks)
    return ", ".join(f"{count} {status}" for status, count in steps.items()), checks
