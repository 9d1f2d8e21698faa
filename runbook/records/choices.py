"""The choices of a record (`runbook.remote.engine.choices`), also of one that was written before the event `chosen`."""

from __future__ import annotations

import re

from runbook.records.history import History
from runbook.remote.engine.choices import BACKUP, of_step

# Earlier releases stated their choices only in these sentences.
_BACKUP = re.compile(r"backup (\S+), from .* UTC: the needed files are intact")
_PACKAGE = re.compile(r"install \S+ (\S+-\S+), the newest")


def choices_of(history: History) -> dict[str, dict[str, str]]:
    """Return the choices of a rollout, by the number of the chapter and their name."""
    choices = _parse_old_choices(history)
    for number, chosen in history.choices.items():
        choices.setdefault(number, {}).update(chosen)
    return choices


def _parse_old_choices(history: History) -> dict[str, dict[str, str]]:
    """Return the backup and the package versions that an earlier release named only in notes and summaries."""
    choices: dict[str, dict[str, str]] = {}
    for note in history.notes:
        if history.operation and (match := _BACKUP.fullmatch(note)):
            choices[history.operation] = {BACKUP: match[1]}
    for chapter in history.chapters:
        for step in (step for section in chapter.sections for step in section.steps):
            if match := _PACKAGE.search(step["summary"]):
                choices.setdefault(chapter.number, {})[of_step(step["host"], step["step"])] = match[1]
    return choices
