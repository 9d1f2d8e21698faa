"""A table with a row for each step that is worth a look, as HTML that needs no script and no style sheet, and as text.

○ file /etc/mesos-master/max_completed_frameworks  node1, node3  (none) → 40
                                                   node2         30 → 40
○ service mesos-master                             all 9 hosts   restart
✓ 18 steps are in order
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from markupsafe import Markup

from runbook._util.html_text import html
from runbook._util.stdio import VISIBLE
from runbook._util.wording import plural
from runbook.views.lines import Line
from runbook.views.marks import LITERAL, MARKS, Tone

SHORT = 12
"""Maximum number of lines of a diff that are shown without a click."""
WIDEST = 400
"""Maximum number of characters of such a line."""
_LABEL_WIDTH = 56
_TINTS = {"+": Tone.GOOD.tint, "-": Tone.BAD.tint}
_CELL = "text-align:left;vertical-align:top"  # JupyterLab aligns cells right


@dataclass(frozen=True)
class Variant:
    """What a step did on some hosts. `word` is their status, `summary` a text for people, and `rows` the diff.

    `is_whole`: nothing of it may be folded.
    """

    word: str
    hosts: str
    summary: str = ""
    rows: tuple[str, ...] = ()
    is_whole: bool = False

    def split_rows(self) -> tuple[list[str], list[str]]:
        """Return the diff's rows to show, cut to `SHORT` and `WIDEST`; and all rows if any was cut, else none."""
        if self.is_whole:
            return list(self.rows), []
        shown = [row if len(row) <= WIDEST else f"{row[:WIDEST]}…" for row in self.rows[:SHORT]]
        if shown == list(self.rows):
            return shown, []
        return shown, list(self.rows)


@dataclass(frozen=True)
class StepRow:
    """A step, or several with the same fate. The first variant gives the row its mark."""

    label: str
    variants: tuple[Variant, ...]


@dataclass(frozen=True)
class Fold:
    """Rows behind one line of text, which a click opens. `word` gives the line its mark."""

    word: str
    title: str
    rows: Sequence[StepRow]


@dataclass(frozen=True)
class ChangeTable:
    """A heading, the rows that are visible, and the folded rest."""

    heading: str
    rows: Sequence[StepRow]
    folds: Sequence[Fold] = ()

    def format_html(self) -> Markup:
        """Return the table as HTML. All text is escaped."""
        parts = [html(t"<p><b>{self.heading}</b></p>"), _format_table(self.rows)]
        for fold in self.folds:
            title = f"{MARKS[fold.word].symbol} {fold.title}"
            parts.append(html(t"<details><summary>{title}</summary>{_format_table(fold.rows)}</details>"))
        return Markup(html(t'<div class="runbook-result {LITERAL}">{parts}</div>').translate(VISIBLE))

    def format_text(self) -> str:
        """Return the visible part as plain text."""
        return "\n".join(line.text.translate(VISIBLE) for line in self.list_lines())

    def list_lines(self) -> Iterator[Line]:
        """Yield the visible part as lines with three columns."""
        yield Line(self.heading, style="bold")
        label_width = max((len(row.label) for row in self.rows if len(row.label) <= _LABEL_WIDTH), default=0)
        hosts_width = max((len(variant.hosts) for row in self.rows for variant in row.variants), default=0)
        for row in self.rows:
            yield from _list_row_lines(row, label_width, hosts_width)
        for fold in self.folds:
            yield Line(f"{MARKS[fold.word].symbol} {fold.title}", style="dim")


def _list_row_lines(row: StepRow, label_width: int, hosts_width: int) -> Iterator[Line]:
    """Yield a step's text lines in three columns: its label, each variant's hosts, and their summary and diff."""
    mark = MARKS[row.variants[0].word]
    left = f"{mark.symbol} {row.label}"
    if len(row.label) > label_width:
        yield Line(left, style=mark.tone.style, literal=True)
        left = ""
    for variant in row.variants:
        shown, all_rows = variant.split_rows()
        texts = [*_describe_variant(variant, row).splitlines(), *shown]
        if len(all_rows) > len(shown):
            texts.append(f"and {plural(len(all_rows) - len(shown), 'more line')}")
        hosts = variant.hosts
        for text in texts or [""]:
            line = f"{left:{label_width + 2}}  {hosts:{hosts_width}}  {text}"
            yield Line(line.rstrip(), style=MARKS[variant.word].tone.style, literal=True)
            left = hosts = ""


def _describe_variant(variant: Variant, row: StepRow) -> str:
    """Return the summary of a variant, after its status unless that is a plain one and the row's mark shows it."""
    is_evident = variant.word in ("changed", "would change", "drift", "ok")
    if is_evident and variant.word == row.variants[0].word:
        return variant.summary
    return ": ".join(filter(None, [variant.word, variant.summary]))


def _format_table(rows: Sequence[StepRow]) -> Markup:
    """Return the steps as an HTML table with a row for each variant; empty without steps."""
    if not rows:
        return Markup()
    lines = []
    for row in rows:
        mark = MARKS[row.variants[0].word]
        title = _allow_breaks(f"{mark.symbol} {row.label}")
        label = html(t'<td rowspan="{len(row.variants)}" style="{_CELL};background:{mark.tone.tint}">{title}</td>')
        for variant in row.variants:
            hosts = html(t'<td style="{_CELL}">{variant.hosts}</td>')
            change = html(t'<td style="{_CELL};overflow-wrap:anywhere">{_format_variant(variant, row)}</td>')
            lines.append(html(t"<tr>{label}{hosts}{change}</tr>"))
            label = Markup()
    return html(t'<table cellpadding="6" style="margin-left:0;table-layout:auto"><tbody>{lines}</tbody></table>')


def _allow_breaks(label: str) -> Markup:
    """Return a label in which only a long path may break."""
    if len(label) <= _LABEL_WIDTH:
        return html(t'<span style="white-space:nowrap">{label}</span>')
    return html(t'<span style="overflow-wrap:anywhere">{label}</span>')


def _format_variant(variant: Variant, row: StepRow) -> Markup:
    """Return a variant's summary and diff as HTML. If the diff is shortened, add the whole one in a fold."""
    shown, all_rows = variant.split_rows()
    parts = [*_describe_variant(variant, row).splitlines(), *map(_format_diff_row, shown)]
    content = Markup("<br>").join(parts)
    if all_rows:
        whole = Markup("<br>").join(map(_format_diff_row, all_rows))
        title = f"the whole diff, {plural(len(all_rows), 'line')}"
        content += html(t"<details><summary>{title}</summary>{whole}</details>")
    return content


def _format_diff_row(row: str) -> Markup:
    """Return a row of a diff. Backgrounds mark its sign, because they are readable on light and dark pages."""
    tint = _TINTS.get(row[:1], "none")
    return html(t'<code style="white-space:pre-wrap;padding:0;background:{tint}">{row}</code>')
