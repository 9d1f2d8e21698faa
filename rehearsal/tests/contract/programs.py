"""The programs that contract tests start: doubles, or the real ones whose commands environment variables name."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from pathlib import Path

from rehearsal.rpms import DOUBLES

MODULES = {"master": "mesos.master", "slave": "mesos.slave", "marathon": "marathon.daemon"}


def real_command(program: str) -> list[str]:
    """Return the words of RUNBOOK_CONTRACT_PROGRAM_COMMAND. There are none if the variable is not set."""
    return shlex.split(os.environ.get(f"RUNBOOK_CONTRACT_{program.upper()}_COMMAND", ""))


def start(program: str, flags: list[str], log: Path) -> subprocess.Popen[bytes]:
    """Start `master`, `slave` or `marathon`. A double starts as on a node, where `doubles` is a package of its own.

    The later releases exist only as doubles.
    """
    code = (
        f"import sys; sys.path.insert(0, {str(DOUBLES.parent)!r}); from doubles.{MODULES[program]} import main; main()"
    )
    command = real_command(program) if is_real(program) else [sys.executable, "-c", code]
    environment = {key: value for key, value in os.environ.items() if not key.startswith(("MESOS_", "MARATHON_"))}
    environment["LIBPROCESS_IP"] = "127.0.0.1"
    with log.open("ab") as output:
        return subprocess.Popen([*command, *flags], stdout=output, stderr=output, env=environment)


def is_real(program: str) -> bool:
    return bool(real_command(program)) and "REHEARSAL_RELEASES" not in os.environ
