"""The file in which a host remembers its changes (`life_cycle.py`), for any later run on any workstation.

docs/record-format.md describes the format. Only root can read the file: a former setting may be a secret.
"""

from __future__ import annotations

import json
import stat
from dataclasses import asdict, replace

from runbook._util.decoding import from_builtins
from runbook.errors import StepFailed
from runbook.facts import HostFacts
from runbook.facts.files import FileText
from runbook.remote.engine.life_cycle import HostUndo
from runbook.remote.ssh.shell import Piece, heredoc, quote
from runbook.remote.ssh.state_directory import FSYNC, state_path

FORMAT = 2
KEY = "note"
"""The key of the piece that writes the note."""

_WRITE = """\
set -e
note={note}
mkdir -p "${{note%/*}}"
umask 077
rm -f "$note.new"
base64 -d > "$note.new" {content}
{fsync} of="$note.new"
{set_aside}mv -fT "$note.new" "$note"
"""
_SET_ASIDE = 'mv -fT "$note" "$note.damaged"\n'


class NoteDamaged(StepFailed):
    """The note of a host cannot be trusted. Nothing is taken back or reverted because of it."""


def fact() -> FileText:
    """Return the fact that `read` needs."""
    return FileText(state_path("changes.json"))


def read(host: HostFacts) -> HostUndo | None:
    """Return what a host remembers; None if it has no note.

    Raises NoteDamaged, StepFailed for the format of a later release, FactUnknown, and the errors of a connection.
    """
    file = host.value(fact())
    if file is None:
        return None
    if file.is_link or file.content is None or file.mode & (stat.S_IWGRP | stat.S_IWOTH):
        raise _damaged("it is not a small file that only its owner can write")
    try:
        data = json.loads(file.content)
        if data["format"] > FORMAT:
            raise StepFailed(f"{file.path} has format {data['format']}, of a later release", "update the runbook")
        state = from_builtins(data, HostUndo)
    except (ValueError, LookupError, TypeError, RecursionError):  # the error's text may quote a secret
        raise _damaged(f"it is not a note of format 1 or {FORMAT}") from None
    files = (*state.confirmed, *(kept for write in state.writes for kept in write.files))
    if not all(write.files for write in state.writes):
        raise _damaged("it has a write without a file")
    if not all(kept.is_well_formed for kept in files):
        raise _damaged("it names a copy outside the runbook's backups")
    return _upgrade_format_1(state) if data["format"] == 1 else state


def _upgrade_format_1(state: HostUndo) -> HostUndo:
    """Move the settings of unconfirmed writes to the last of these. Format 1 has all settings in `replaced`."""
    for label, settings in state.replaced.items():
        restart = state.restart_by(label)
        writes = state.read_by(restart.former) if restart else []
        records = {write.record for write in writes}
        confirmed, pending = {}, {}
        for name, setting in settings.items():
            if setting.is_returning:
                pending[name] = replace(setting, written=(setting.former,))
            if setting.record not in records:
                confirmed[name] = replace(setting, is_returning=False)
            elif not setting.is_returning:
                pending[name] = setting
        state = state.with_replaced({label: confirmed})
        if writes and pending:
            last = replace(writes[-1], settings={**writes[-1].settings, label: pending})
            state = replace(state, writes=tuple(last if write is writes[-1] else write for write in state.writes))
    return state


def _damaged(cause: str) -> NoteDamaged:
    return NoteDamaged(
        f"{fact().path} is damaged: {cause}",
        "nothing is taken back or reverted because of it; the next change on that host sets it aside",
    )


def writing(state: HostUndo, *, is_damaged: bool = False) -> Piece:
    """Return the piece that replaces the note. A damaged one is kept beside it."""
    content = json.dumps({"format": FORMAT, **asdict(state)}).encode()
    set_aside = _SET_ASIDE if is_damaged else ""
    script = _WRITE.format(note=quote(fact().path), content=heredoc(content), fsync=FSYNC, set_aside=set_aside)
    return Piece(KEY, script, must_succeed=True, subject="write the host's note")
