"""Work that runs beside the build of the node image."""

import threading
from concurrent.futures import CancelledError

import pytest

from rehearsal.engine import Progress
from rehearsal.errors import LabError
from rehearsal.waiting import in_background, until


def test_stages_are_shown_only_after_the_block() -> None:
    stages: list[str] = []
    begun = threading.Event()

    def work(report: Progress) -> str:
        report("early")
        begun.set()
        until(lambda: report("late") or stages, seconds=60)
        return "built"

    with in_background(work, stages.append) as future:
        assert begun.wait(60)
    assert (future.result(), stages) == ("built", ["late"])


def test_an_error_of_the_work_is_raised_after_the_block() -> None:
    def work(report: Progress) -> None:
        raise LabError("no space")

    with pytest.raises(LabError, match="no space"), in_background(work, print):
        pass


def test_an_interrupt_cancels_the_work() -> None:
    def work(report: Progress) -> None:
        until(lambda: report("building"), seconds=60)

    with pytest.raises(KeyboardInterrupt), in_background(work, print) as future:
        raise KeyboardInterrupt
    assert isinstance(future.exception(), CancelledError)
