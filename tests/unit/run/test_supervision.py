"""The lock is checked before each change: by a chapter that holds it, or by the rollout of its kernel."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from runbook._util.concurrency import run_concurrently
from runbook.engine.changing import begin_change
from runbook.errors import LockHeld, LockUnavailable
from runbook.records import journal
from runbook.run import supervision
from runbook.run.chapter import Chapter
from runbook.run.locks.lock import SiteLock
from runbook.run.supervision import Supervisor, Terms, supervising
from tests.support.running.notebook_runs import SITE


class Empty(Chapter):
    number, title = "1", "Empty"


def test_a_chapter_that_lost_its_lock_starts_no_change(
    working_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(SiteLock, "check", Mock(side_effect=[None, LockHeld("held by other@there")]))
    chapter = Empty.open(SITE, "apply")
    begin_change("node1", "first")
    with pytest.raises(LockHeld, match="other@there"):
        begin_change("node1", "second")
    entries = journal.read(chapter.directory / journal.NAME)
    assert [entry["steps"] for entry in entries if entry["event"] == "change_started"] == [["first"]]


def test_a_kernel_asks_its_rollout_for_the_lock() -> None:
    check = Mock(side_effect=[*[None] * 64, LockHeld("held by other@there", "wait")])
    with supervising(lambda chapter: Terms(), check, None) as variables:
        supervisor = Supervisor(variables[supervision.VARIABLE])
        run_concurrently(lambda _: supervisor.check_lock(), range(64))
        with pytest.raises(LockHeld, match="other@there") as held:
            supervisor.check_lock()
    assert held.value.hint == "wait"
    with pytest.raises(LockUnavailable, match="has ended"):
        supervisor.check_lock()
