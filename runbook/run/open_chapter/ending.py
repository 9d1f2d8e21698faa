"""How a chapter has ended. That follows from its sections, never from what papermill or another runner reports."""

from collections.abc import Sequence
from dataclasses import replace

from runbook._util.wording import chapter_heading
from runbook.engine import outcomes
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.errors import RERUN, ChapterFailed, DriftFound
from runbook.records.history import ChapterHistory
from runbook.records.section_history import SectionHistory, last_runs
from runbook.records.summary import Summary
from runbook.run.resuming.scope import Scope
lazy from runbook.run.chapter import Chapter

REMOVE_DRIFT = "review the differences, then run in mode apply: it removes all but foreign settings"
FOLLOW_HINTS = "follow the hints of the findings"
CLOSE_GAPS = "supply what is missing, or leave it out with --hosts or --chapters"


def summarize(
    chapter: Chapter,
    scope: Scope,
    started: Sequence[SectionHistory],
    not_run: list[str] | None,
    undone: Sequence[str] = (),
) -> Summary:
    """Return the summary of a chapter. Of a section that was `started` several times, the last run counts.

    A change counts in any run. `undone` are the sections that have not run again since a rollback. The chapter
    cannot pass with them.
    """
    sections = last_runs(started)
    initial = Outcome.OK if chapter.is_page else scope.outcome  # a page need not run any action
    counted = set(map(id, sections))
    replaced = (section for section in started if id(section) not in counted)
    notable_reruns = [section for section in replaced if section.has_changed or section.outcome.is_failure]
    changed = [Outcome.CHANGED for section in notable_reruns if section.has_changed]
    gaps = [Outcome.INCOMPLETE for section in sections if section.gaps]
    outcome = outcomes.of_chapter((initial, *changed, *gaps, *(section.outcome for section in sections)))
    history = ChapterHistory(chapter.number, chapter.title, chapter.mode, outcome, sections=sections, not_run=not_run)
    if undone and not outcome.is_failure:
        history.outcome = Outcome.FAILED
        history.reason = f"a rollback has taken changes back: run {', '.join(undone)} again, in this order"
        if not_run:  # the restart may be among them
            history.reason += ", and then the cells that did not run"
    steps = [step for section in started for step in section.steps]
    summary = Summary(history, chapter.directory, scope.selection(), earlier=notable_reruns, steps=steps)
    is_in_rollout = scope.span is not None  # that names the read-only hosts once, at its end
    if chapter.is_operation or chapter.mode is Mode.VERIFY or is_in_rollout:
        return summary
    return replace(summary, read_only=[host.name for host in chapter.site.hosts if host.read_only])


def find_error(chapter: Chapter, summary: Summary) -> ChapterFailed | DriftFound | None:
    """Return the error with the failures and the differences of all sections; None if the chapter has passed."""
    history = summary.chapter
    hosts = [host.name for host in chapter.site.hosts]
    differences = history.differences(hosts) if chapter.mode is Mode.VERIFY or history.outcome is Outcome.DRIFT else []
    heading = f"{chapter_heading(chapter.number, chapter.title)}: {history.outcome}"
    message = "\n".join([heading, *history.failures(hosts), *summary.rollback.list_lines(), *differences])
    if history.outcome.is_failure:
        return ChapterFailed(message, RERUN, result=summary)
    if history.outcome is Outcome.DRIFT:
        return DriftFound(message, FOLLOW_HINTS if chapter.is_operation else REMOVE_DRIFT, result=summary)
    if history.outcome is Outcome.INCOMPLETE:
        gaps = outcomes.describe_all((gap for section in history.sections for gap in section.gaps), hosts)
        return ChapterFailed("\n".join([heading, *gaps]), CLOSE_GAPS, result=summary)
    return None
