"""The programs that contract tests start: doubles, or the real ones whose commands environment variables name."""

import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from rehearsal.rpms import DOUBLES

MODULES = {"master": "mesos.master", "slave": "mesos.slave", "marathon": "marathon.daemon"}


def real_command(program: str) -> list[str]:
    """Return the words of RUNBOOK_CONTRACT_PROGRAM_COMMAND. There are none if the variable is not set."""
    return shlex.split(os.environ.get(f"RUNBOOK_CONTRACT_{program.upper()}_COMMAND", ""))


def start(program: str, flags: list[str], log: Path) -> subprocess.Popen[bytes]:
    """Start `master`, `slave` or `marathon`. A double starts as on a node, where `doubles` is a package of its own."""
    code = (
        f"import sys; sys.path.insert(0, {str(DOUBLES.parent)!r}); from doubles.{MODULES[program]} import main; main()"
    )
    command = _of_release(program) or [sys.executable, "-c", code]
    environment = {key: value for key, value in os.environ.items() if not key.startswith(("MESOS_", "MARATHON_"))}
    environment["LIBPROCESS_IP"] = "127.0.0.1"
    with log.open("ab") as output:
        return subprocess.Popen([*command, *flags], stdout=output, stderr=output, env=environment)


def is_real(program: str) -> bool:
    return bool(_of_release(program))


def _of_release(program: str) -> list[str]:
    return real_command(f"later_{program}" if "REHEARSAL_RELEASES" in os.environ else program)


@contextmanager
def later_releases() -> Iterator[None]:
    """Start Mesos 1.11.0 and Marathon 1.8.222 meanwhile: doubles, or RUNBOOK_CONTRACT_LATER_PROGRAM_COMMAND."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("REHEARSAL_RELEASES", "later")
        yield
