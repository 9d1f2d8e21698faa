"""Run the operator's maintenance command on this machine, for as long as it takes.

The command has a session of its own and writes to a file, not to a pipe. So whatever ends the notebook's kernel does
not cut it off in the middle of its work. An interruption is passed on as SIGINT, which the command can handle.
"""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import IO

from runbook.events import emit
from runbook.remote.changing import begin_change
from runbook.remote.checks import Precondition, require
from runbook.remote.modes import Status
from runbook.remote.results import StepResult
from runbook.secrets import mask
from runbook.wording import duration

LABEL = "command"
HEARTBEAT = 5.0
"""Seconds between two `progress` events, which keep the time limit on silence from ending the cell."""
GRACE = 1.0
"""Seconds to wait for an interrupted command. The kernel has only a few until it is killed."""
LINES = 200
"""The number of last lines of the output that are recorded."""
_TAIL = 1 << 20  # bytes


def run_command(host: str, words: Sequence[str], preconditions: Sequence[Precondition] = ()) -> StepResult:
    """Run a command that maintains `host`, and record its start and its result, even if it is interrupted.

    Raises CheckFailed, without running it, unless the preconditions hold.
    """
    if not require(preconditions):  # while one was awaited, an earlier one may have ceased to hold
        require(replace(precondition, patience=0.0) for precondition in preconditions)
    began = time.monotonic()
    with tempfile.TemporaryFile() as output:

        def record(status: Status, end: str) -> StepResult:
            diff = "".join(f" {line}\n" for line in _last_lines(output))
            summary = f"{mask(shlex.join(words))} {end}"
            return StepResult(host, LABEL, status, summary, diff, time.monotonic() - began).record()

        begin_change(host, LABEL)
        try:
            process = subprocess.Popen(
                words, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, start_new_session=True
            )
        except OSError as error:
            return record(Status.FAILED, f"could not be started: {error.strerror}")
        try:
            while not _ends(process, HEARTBEAT):
                step = f"the command has run for {duration(time.monotonic() - began)}"
                emit(event="progress", host=host, step=step, done=0, total=0)
        except KeyboardInterrupt:
            record(Status.FAILED, _interrupt(process))
            raise
        return record(Status.FAILED if process.returncode else Status.CHANGED, _end_of(process))


def _ends(process: subprocess.Popen[bytes], seconds: float) -> bool:
    try:
        process.wait(seconds)
    except subprocess.TimeoutExpired:
        return False
    return True


def _end_of(process: subprocess.Popen[bytes]) -> str:
    status = process.returncode
    return f"was ended by signal {-status}" if status < 0 else f"exited with status {status}"


def _interrupt(process: subprocess.Popen[bytes]) -> str:
    """Send SIGINT to the command and its children, as Ctrl-C in a shell does. Return what became of it."""
    with suppress(ProcessLookupError):  # it has just ended
        os.killpg(process.pid, signal.SIGINT)
    if _ends(process, GRACE):
        return f"was interrupted, and {_end_of(process)}"
    return f"was interrupted, and still runs as process {process.pid}: let it end before you run this again"


def _last_lines(output: IO[bytes]) -> list[str]:
    """Return the end of the output, masked. The position in the file, which the command shares, stays where it is."""
    start = max(0, os.fstat(output.fileno()).st_size - _TAIL)
    text = os.pread(output.fileno(), _TAIL, start).decode(errors="replace")
    if start:  # a secret in a line that was cut could not be recognized
        text = text.partition("\n")[2]
    return mask(text).splitlines()[-LINES:]
