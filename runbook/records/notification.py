"""Run the operator's command when a record closes: a mail, a webhook, a metric. See docs/how-to/notify.md.

The command comes from `--notify`, the site's parameters or the operator's settings, in that order of precedence. It
never comes from a record, because records may have been written by others.
"""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from runbook.errors import ParameterError

VARIABLE = "RUNBOOK_NOTIFY"
"""Environment variable with a command, as for `--notify`, which takes precedence."""
DEADLINE = 30.0
"""Seconds after which the command is ended."""


def send(directory: Path, outcome: str, note: Callable[[str], None], of_site: str | None = None) -> None:
    """Run the command, if there is one, with the directory and the outcome of a closed record as its last arguments.

    `of_site` is the command in the parameters of the site. `note` is called if the command fails.
    """
    from runbook import settings  # imports pydantic, which the readers of records do not need

    try:
        command = settings.environment().get(VARIABLE) or of_site or settings.load().notify
        problem = _run([*shlex.split(command), str(directory.absolute()), outcome]) if command else None
    except (ParameterError, OSError, ValueError) as error:  # ValueError: a quote that is not closed
        problem = str(error)
    if problem:
        note(f"{directory.name}: the notification failed: {problem}")


def _run(command: list[str]) -> str | None:
    """Run a command for up to `DEADLINE` seconds, and return what went wrong."""
    with tempfile.TemporaryFile() as output:  # a pipe would wait for processes that the command leaves behind
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, start_new_session=True
        )
        try:
            status = process.wait(DEADLINE)
        except subprocess.TimeoutExpired:
            return f"{command[0]} was ended after {DEADLINE:.0f} s"
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        output.seek(0)
        last = output.read().decode(errors="replace").strip().rpartition("\n")[2]
    return ": ".join(filter(None, [command[0], f"exit status {status}", last])) if status else None
