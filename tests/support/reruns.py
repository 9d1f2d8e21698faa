"""Which tests may be repeated after a failure. A second try hides a step that converges only on its second run."""

import re
from collections.abc import Iterable

import pytest

WITH_DAEMONS = re.compile(r"(rehearsal/)?tests/(lab|browser|contract)/")
"""Matches the ids of the tests that depend on real daemons, which can miss a deadline on a busy machine."""


def refuse_unjustified(items: Iterable[pytest.Item]) -> None:
    """Raise UsageError unless each mark `flaky` is on a test with daemons, has a reason, and allows one rerun."""
    problems = [
        f"{item.nodeid}: {problem}"
        for item in items
        for mark in item.iter_markers("flaky")
        if (problem := _problem(item.nodeid, mark))
    ]
    if problems:
        raise pytest.UsageError("\n".join(problems))


def _problem(nodeid: str, mark: pytest.Mark) -> str:
    if not WITH_DAEMONS.match(nodeid):
        return "a unit test gets no rerun: remove the mark flaky, and fix the cause"
    if not str(mark.kwargs.get("reason") or "").strip():
        return 'a rerun needs its reason: @pytest.mark.flaky(reason="…")'
    if mark.kwargs.get("reruns", mark.args[0] if mark.args else 1) != 1:
        return "a test gets at most one rerun"
    return ""
