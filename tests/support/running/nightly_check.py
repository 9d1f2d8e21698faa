"""Run the daily check as its timer does, a day later each time: the chapter, its record, the briefing and the mail."""

import email
import email.policy
import re
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from email.message import EmailMessage
from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook.engine.modes import Mode
from runbook.errors import RunbookError
from runbook.operations.cluster_check import ClusterCheck, chapter
from runbook.records import closing, notification, record
from runbook.records.briefing.shown import ShownRecord
from runbook.records.briefing.whole import briefing
from runbook.site import Site
from runbook.views.lines import plain

NIGHTS = 100
"""How many days ago the first night is. The store refuses backups that are dated in the future."""


class NightlyCheck:
    """The checks of the site in `file`. `mail` is what the last one has sent, if anything."""

    def __init__(self, file: Path, patch: pytest.MonkeyPatch) -> None:
        self.file = file
        self.night = 0
        self.mail: EmailMessage | None = None
        self._start = datetime.now(UTC) - timedelta(days=NIGHTS)
        self._patch = patch
        patch.setattr(chapter, "time", SimpleNamespace(time=lambda: self.now.timestamp()))
        patch.setattr(chapter, "datetime", SimpleNamespace(now=lambda _: self.now))
        patch.setattr(notification, "_run_command", self._receive)
        patch.delenv(notification.VARIABLE, raising=False)

    @property
    def now(self) -> datetime:
        """The time of the last check."""
        return self._start + timedelta(days=self.night)

    def day(self, night: int) -> date:
        """Return the date of a night; the first is 1."""
        return (self._start + timedelta(days=night)).date()

    def run(self) -> str:
        """Run the check of the next night, and return its briefing."""
        self.night += 1
        self.mail = None
        site = Site.load(self.file)
        name = f"{self.now:%Y%m%dT%H%M%S}Z-{site.name}-{self.night:06x}"
        inputs = {"site_file": str(self.file), "options": {"operation": ClusterCheck.number}, "sources": {}}
        directory = record.begin(self.file.parent / "outputs", site, Mode.VERIFY, name, inputs)
        self._patch.setenv(record.VARIABLE, str(directory))
        check = ClusterCheck.open(self.file, mode="verify")
        for section in (check.findings, check.headroom, check.access, check.backups):
            section()
        with suppress(RunbookError):  # the outcome is in the record
            check.finish()
        closing.close(directory, lambda _: None)
        history = record.history_of(directory)
        notification.send(directory, history.outcome, pytest.fail, "mailto:ops@example.org")
        return "\n".join(plain(briefing(ShownRecord(directory, history)), 120))

    def paste(self, text: str) -> None:
        """Append to the parameter file the lines that a briefing offers."""
        offered = re.search(r"^To accept a warning.*?:\n(.*?\n)\n", text, re.MULTILINE | re.DOTALL)
        assert offered, text
        self.file.write_text(self.file.read_text() + offered[1])

    def _receive(self, command: list[str], stdin: bytes = b"") -> None:
        self.mail = email.message_from_bytes(stdin, policy=email.policy.default)
