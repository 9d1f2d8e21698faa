"""`runbook init --timers --install`: hand the units to the systemd of this machine, and start the timers.

The units are copied: a link would let their owner run anything as root, and a home may not be mounted at boot.
"""

import os
import re
import shlex
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

from runbook.errors import RunbookError

UNITS = Path("/etc/systemd/system")
BOOTED = Path("/run/systemd/system")
"""Exists if systemd runs this machine (sd_booted(3))."""


def require_systemd() -> None:
    """Raise RunbookError unless systemd runs this machine."""
    if not BOOTED.is_dir():
        hint = "use a machine with systemd; or leave out --install, and run each unit's ExecStart from cron"
        raise RunbookError("this machine was not booted with systemd", hint)


def install(units: Sequence[Path], show: Callable[[str], None]) -> None:
    """Copy a site's existing `units` to systemd, enable and start their timers, and stop and remove the others. `show`
    gets each command.

    Raises RunbookError if a command fails; and, before any runs, if a name is taken by units of something else.
    """
    written = [path for path in units if path.exists()]
    installed = [UNITS / path.name for path in units if os.path.lexists(UNITS / path.name)]
    own_origin = set().union(*map(_read_origin, written))
    for path in installed:
        origin = _read_origin(path)
        if not origin or not origin <= own_origin:
            hint = (
                "change `name` in the parameter file. If this unit is obsolete, disable its timer instead, and remove "
                f"the .timer and the .service from {UNITS}"
            )
            raise RunbookError(
                f"{path}: this unit is masked, or was not written for this directory and parameter file", hint
            )
    names = {path.name for path in written}
    commands = []
    if outdated := [path for path in installed if path.name not in names]:
        commands += [
            ["systemctl", verb, timer] for timer in _list_timer_names(outdated) for verb in ("stop", "disable")
        ]
        commands.append(["rm", *map(str, outdated)])
    commands.append(["install", "-m", "644", "-t", str(UNITS), "--", *map(str, written)])
    commands.append(["systemctl", "daemon-reload"])
    commands += [
        ["systemctl", "--quiet", verb, *_list_timer_names(written)] for verb in ("enable", "start")
    ]  # 219 has no --now
    for command in commands:
        _run_as_root(command, show)


def _list_timer_names(units: Sequence[Path]) -> list[str]:
    return [path.name for path in units if path.suffix == ".timer"]


def _read_origin(unit: Path) -> set[str]:
    """Return the parts of a unit that name its writer, its working directory and its parameter file."""
    try:
        text = unit.read_text(encoding="utf-8", errors="replace")
    except OSError as error:
        raise RunbookError(f"{unit}: cannot be read: {error.strerror}", "make it readable, or remove it") from error
    return set(re.findall(r"(?m)^# Written by `runbook|^WorkingDirectory=.*|/\S+(?= runbook )", text))


def _run_as_root(command: list[str], show: Callable[[str], None]) -> None:
    """Show a command and run it on this machine, with sudo unless root. Raises RunbookError if it fails."""
    if os.geteuid() != 0:
        command = ["sudo", *command]
    show(f"+ {shlex.join(command)}")
    hint = "the timers may not be active: fix the cause, and repeat the command"
    try:
        status = subprocess.run(command, check=False).returncode
    except OSError as error:
        raise RunbookError(f"{command[0]} could not be started: {error.strerror}", hint) from error
    if status:
        raise RunbookError(f"{shlex.join(command)} exited with status {status}", hint)
