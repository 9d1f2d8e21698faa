"""Named errors as a notebook shows them."""

import sys

import pytest
from IPython.core.interactiveshell import InteractiveShell
from traitlets.config import Config

from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from runbook.errors import ApplyFailed, HostUnreachable, RunbookError


def shown(error: RunbookError, capsys: pytest.CaptureFixture[str]) -> str:
    """Return what IPython prints for an error that a cell raises."""
    shell = InteractiveShell(config=Config({"HistoryManager": {"enabled": False}}))
    try:
        raise error
    except RunbookError:
        shell.showtraceback(sys.exc_info())
    return capsys.readouterr().out


def test_an_error_is_shown_without_a_traceback(capsys: pytest.CaptureFixture[str]) -> None:
    error = HostUnreachable("node1: connection refused", "check that sshd runs")
    assert shown(error, capsys) == "HostUnreachable: node1: connection refused\n  hint: check that sshd runs\n"


def test_the_result_of_an_error_is_shown_before_it(capsys: pytest.CaptureFixture[str]) -> None:
    steps = (
        StepResult("node1", "file /etc/conf", Status.OK),
        StepResult("node2", "file /etc/conf", Status.FAILED, "no"),
    )
    text = shown(ApplyFailed("node2: no", result=ApplyResult("conf", Mode.APPLY, steps)), capsys)
    assert text.index("✗ file /etc/conf") < text.index("failed: no") < text.index("ApplyFailed: node2: no")
    assert "Traceback" not in text
