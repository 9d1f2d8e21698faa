"""The start page of `runbook open`: the cluster's state, the notebooks by purpose, the last runs, and the chapters.

Its styles are inline, because JupyterLab drops a style sheet from an output that it has not run.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import NamedTuple
from urllib.parse import quote

from markupsafe import Markup

from runbook._util.html_text import html
from runbook.errors import RecordError
from runbook.records import record
from runbook.run.workspace.state import NOT_FINISHED, WorkspaceState, describe_outcome, find_record, read_title
from runbook.views.findings import Severity
from runbook.views.marks import UNFINISHED, Tone, mark_of
lazy from runbook.records import index

JOBS: Mapping[str, Sequence[tuple[str, str]]] = {
    "Apps": (
        ("Deploy an app", "app"),
        ("Revert an app", "app"),
        ("Retire an app", "app"),
        ("Manage images", "registry_console"),
        ("Export the apps", "export_apps"),
    ),
    "Health": (
        ("Open the board", "cluster_board"),
        ("Investigate", "investigate"),
        ("Check for risks", "cluster_check"),
        ("Collect diagnostics", "collect"),
        ("Test a failover", "failover_drill"),
    ),
    "Data": (
        ("Make a backup", "backup"),
        ("Restore a table", "restore"),
        ("Restore an app", "restore"),
        ("Prove a backup", "prove_backup"),
    ),
    "Hosts": (
        ("Drain slaves", "drain_slaves"),
        ("Return slaves", "return_slaves"),
        ("Change the hosts", "change_members"),
        ("Move the registry", "move_registry"),
    ),
}
"""By topic, each job with the name of its notebook in `operations/`."""
LAST_RUNS = 4
"""The number of runs on the page."""


@dataclass(frozen=True)
class StatusPanel:
    """The status of the cluster. `rows`: the name, the state and the summary of each part.

    `is_empty`: every host was read, and none has its daemons. `command` finds the cause of a trouble in a terminal.
    """

    caption: str
    rows: tuple[tuple[str, Severity, str], ...]
    command: str = ""
    is_empty: bool = False


class LastRun(NamedTuple):
    """A row of the last runs."""

    when: str
    what: str
    outcome: str
    remark: str


@dataclass(frozen=True, repr=False)
class StartPage:
    """The output of the start page's cell. `status` is None if the cluster was not asked."""

    status: StatusPanel | None
    workspace: WorkspaceState

    def __repr__(self) -> str:
        lines = [self.status.caption, *(": ".join(row) for row in self.status.rows)] if self.status else []
        lines += [f"{chapter.title}: {' '.join(filter(None, texts))}" for chapter, *texts in self.workspace.rows()]
        return "\n".join(lines)

    def _repr_html_(self) -> Markup:
        """Return the page. JupyterLab opens relative links itself; with `mathjax_ignore`, `$` begins no formula."""
        state = self._render_status(self.status) if self.status else ""
        sections = [self._render_jobs(), self._render_last_runs(), self._render_chapters(), self._render_hosts()]
        return html(t'<div class="runbook-workspace mathjax_ignore">{state}{sections}</div>')

    def _render_status(self, status: StatusPanel) -> Markup:
        """Return a mark for each part, which unfolds to its summary, and then the troubles or the first rollout."""
        marks = [html(t"{_render_badge(state, part)} ") for part, state, _ in status.rows]
        folded = html(t"<details><summary>{marks}</summary>{_render_parts(status.rows)}</details>")
        advice = Markup()
        if status.is_empty:
            advice = self._propose_rollout()
        elif troubles := [row for row in status.rows if row[1] is not Severity.OK]:
            tone = Tone.BAD if any(row[1] is Severity.PROBLEM for row in troubles) else Tone.WARNING
            advice = _render_box(tone, html(t"{_render_parts(troubles)}{self._propose_search(status)}"))
        return html(t'<p style="margin:0 0 .3em"><b>{status.caption}</b></p>{folded}{advice}')

    def _propose_rollout(self) -> Markup:
        start = Markup()
        if chapters := self.workspace.chapters:
            start = html(t", beginning with {_render_link(chapters[0].path.name, chapters[0].title)}")
        text = html(t"<b>No daemon is installed yet.</b> For a first rollout, run the chapters in order{start}.")
        return _render_box(Tone.GOOD, text)

    def _propose_search(self, status: StatusPanel) -> Markup:
        if (self.workspace.directory / "operations" / "investigate.ipynb").is_file():
            return html(t"<b>{_render_link('operations/investigate.ipynb', 'Investigate the cause')}</b>")
        return html(t"For the cause, run <code>{status.command}</code>")

    def _render_jobs(self) -> Markup:
        """Return a column for each topic with the jobs whose notebooks exist, and one for the user's own operations."""
        paths = {path.stem: path for path in sorted(self.workspace.directory.glob("operations/*.ipynb"))}
        shipped = {name for jobs in JOBS.values() for _, name in jobs}
        own = [(read_title(path), name) for name, path in paths.items() if name not in shipped]
        columns = []
        for topic, jobs in {**JOBS, "Your own": own}.items():
            links = [_render_link(f"operations/{name}.ipynb", job) for job, name in jobs if name in paths]
            if links:
                style = "display:inline-block;vertical-align:top;margin:0 1.4em .4em 0;line-height:1.6"
                columns.append(html(t'<div style="{style}"><b>{topic}</b><br>{Markup("<br>").join(links)}</div>'))
        return _render_section("Jobs", html(t"{columns}")) if columns else Markup()

    def _render_last_runs(self) -> Markup:
        runs = islice(self._list_runs(), LAST_RUNS)
        rows = [(run.when, run.what, _render_badge(run.outcome), run.remark) for run in runs]
        return _render_section("Last runs", _render_table(rows) if rows else "This site has no runs yet.")

    def _list_runs(self) -> Iterator[LastRun]:
        """Yield the runs of this record, and then the site's other records; each with the newest first."""
        history = self.workspace.history
        for run in reversed(history.chapters):
            yield LastRun("in this record", f"{run.title} ({run.mode})", describe_outcome(run), "")
        site, own = history.opened["site"], find_record(self.workspace.directory)
        try:
            rows = index.rows(record.parent_of(own))
        except RecordError as error:
            yield LastRun("earlier", "other records", Severity.UNKNOWN, error.message)
            return
        for row in reversed(rows):
            if row.problem and f"Z-{site}-" in row.record:
                yield LastRun("earlier", row.record, Severity.UNKNOWN, "cannot be read")
            elif row.site == site and row.record != record.name_of(own):
                outcome = row.outcome_text if row.closed else NOT_FINISHED
                remark = ": ".join(filter(None, [row.operator, row.reason]))
                yield LastRun(f"{row.started[:16].replace('T', ' ')} UTC", row.ran, outcome, remark)

    def _render_chapters(self) -> Markup:
        rows = [
            (_render_link(chapter.path.name, chapter.title), _render_badge(status), how, remark, chapter.hint)
            for chapter, status, how, remark in self.workspace.rows()
        ]
        table = _render_table(rows, ("chapter", "in this record", "last run", "", ""))
        return _render_section("Set up, change or verify a service", table)

    def _render_hosts(self) -> Markup:
        hosts = self.workspace.history.opened["parameters"]["hosts"]
        rows = [(host["name"], host["address"], ", ".join(host["roles"])) for host in hosts]
        return _render_section("Hosts", _render_table(rows))


def _render_section(title: str, content: str) -> Markup:
    return html(t'<p style="margin:.8em 0 .2em;font-size:1.15em"><b>{title}</b></p>{content}')


def _render_box(tone: Tone, content: Markup) -> Markup:
    style = f"border-left:4px solid {tone.colour};padding:.2em .6em;margin-top:.5em"
    return html(t'<div style="{style}">{content}</div>')


def _render_link(path: str, text: str) -> Markup:
    return html(t'<a href="{quote(path)}">{text}</a>')


def _render_parts(rows: Sequence[tuple[str, Severity, str]]) -> Markup:
    cells = [
        (part, _render_badge(state), html(t'<span style="word-break:break-word">{summary}</span>'))
        for part, state, summary in rows
    ]
    return _render_table(cells)


def _render_table(rows: Sequence[Sequence[str]], titles: Sequence[str] = ()) -> Markup:
    head = html(t"<thead>{_render_row(titles, 'th')}</thead>") if titles else ""
    body = [_render_row(row, "td") for row in rows]
    return html(t'<table style="margin:0;table-layout:auto">{head}<tbody>{body}</tbody></table>')


def _render_row(cells: Sequence[str], tag: str) -> Markup:
    elements = [html(t'<{tag} style="text-align:left;padding:.3em .5em">{cell}</{tag}>') for cell in cells]
    return html(t"<tr>{elements}</tr>")


def _render_badge(status: str, text: str = "") -> Markup:
    mark = UNFINISHED if status == NOT_FINISHED else mark_of(status)
    style = f"background:{mark.tone.tint};padding:.1em .5em;border-radius:3px;white-space:nowrap"
    return html(t'<span style="{style}">{mark.symbol} {text or status}</span>')
