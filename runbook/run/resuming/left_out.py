"""Report the operator's apps that a rollout did not reach, so that no one assumes they were deployed."""

from collections import defaultdict

from runbook._util.wording import first
from runbook.engine.modes import Status
from runbook.events import Note
from runbook.records import record
from runbook.records.history import History
from runbook.run.recording import Recording
from runbook.site import Site
from runbook.site.app_chapters import own_apps

NAMED = 20
"""Maximum number of apps that a line names."""
_BEFORE_MARATHON = ("0", "1", "2", "3")
"""No one expects a run of only these chapters to deploy an app."""


def note_left_out(site: Site, recording: Recording) -> list[str]:
    """Record a note for each chapter's own apps that the rollout did not reach, and return those lines."""
    if not own_apps(site):  # saves reading the journal
        return []
    history = record.history_of(recording.directory)
    lines = apps_left_out(site, history)
    is_about_apps = any(chapter.number not in _BEFORE_MARATHON for chapter in history.chapters)
    for line in lines:
        recording.note(line if is_about_apps else Note.detail(line))
    return lines


def apps_left_out(site: Site, history: History) -> list[str]:
    """Return a line for each chapter with own apps that have no result in a record, or only that they were skipped."""
    steps = (step for section in history.sections for step in section.steps)
    reached = {step.step for step in steps if step.status != Status.SKIPPED}
    missing = defaultdict(list)
    for key, chapter in own_apps(site).items():
        if f"app /{key}" not in reached:
            missing[chapter].append(f"/{key}")
    return [f"apps of chapter {chapter} left out: {first(missing[chapter], NAMED)}" for chapter in sorted(missing)]
