"""Read and write a host's *state file*, `changes.json`. Names in this module call it the *note*.

The file holds a `HostUndo` (`life_cycle.py`): the writes and restarts that are not confirmed yet, and the former values
of settings. With it, any later run on any workstation can finish or roll back a change. A write is *confirmed* once its
daemon has come back healthy with it.

docs/record-format.md describes the format. Only root can read the file: a former setting may be a secret.
"""

import json
import stat
from dataclasses import asdict, replace

from runbook._util.decoding import from_builtins
from runbook._util.shell_text import Sh, sh
from runbook.engine.undo.life_cycle import HostUndo
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import FileText
from runbook.hosts.ssh.shell import Piece, heredoc
from runbook.hosts.ssh.state_directory import FSYNC, state_path

FORMAT = 2
KEY = "note"
"""The key of the script piece that writes the state file."""


class NoteDamaged(StepFailed):
    """The state file of a host cannot be trusted, so no rollback or revert is based on it."""


def fact() -> FileText:
    """Return the fact for the text of the state file. Fetch it with other facts to save `read` a round trip."""
    return FileText(state_path("changes.json"))


def read(host: HostFacts) -> HostUndo | None:
    """Read and validate the state file of a host, and return its state; None if there is no such file.

    Format 1 is converted. Raises NoteDamaged, StepFailed for the format of a later release, FactUnknown, and the errors
    of a connection.
    """
    file = host.value(fact())
    if file is None:
        return None
    if file.is_link or file.content is None or file.mode & (stat.S_IWGRP | stat.S_IWOTH):
        raise _build_damage_error("it is a link, too large, or writable by others than its owner")
    try:
        data = json.loads(file.content)
        if data["format"] > FORMAT:
            raise StepFailed(
                f"{file.path} has format {data['format']}, which a later release of the runbook wrote",
                "update the runbook",
            )
        state = from_builtins(data, HostUndo)
    except ValueError, LookupError, TypeError, RecursionError:  # the error's text may quote a secret
        raise _build_damage_error(f"it is not a state file of format 1 or {FORMAT}") from None
    files = (*state.confirmed, *(kept for write in state.writes for kept in write.files))
    if not all(write.files for write in state.writes):
        raise _build_damage_error("an entry of `writes` names no file")
    if not all(kept.is_well_formed for kept in files):
        raise _build_damage_error("it lists an invalid path for a changed file, or for that file's backup")
    if data["format"] == 1:
        return _upgrade_format_1(state)
    return state


def _upgrade_format_1(state: HostUndo) -> HostUndo:
    """Return a state that was read in format 1, converted to the current format.

    Format 1 keeps all former settings in `replaced`. Now only the confirmed ones are there. The others move to the last
    unconfirmed write that their daemon reads.
    """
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


def _build_damage_error(cause: str) -> NoteDamaged:
    """Return the error that reports a damaged state file with this cause."""
    return NoteDamaged(
        f"{fact().path} is damaged: {cause}",
        "rollback and revert now ignore this file, and cannot undo the changes that it lists; "
        "the next change on that host renames it to changes.json.damaged",
    )


def writing(state: HostUndo, *, is_damaged: bool = False) -> Piece:
    """Return the script piece that atomically replaces the state file with `state`. Nothing is run here.

    With `is_damaged`, the piece first renames the old file to `changes.json.damaged`.
    """
    content = json.dumps({"format": FORMAT, **asdict(state)}).encode()
    set_aside = Sh('mv -fT "$note" "$note.damaged"\n' if is_damaged else "")
    script = sh(t"""\
set -e
note={fact().path}
mkdir -p "${{note%/*}}"
umask 077
rm -f "$note.new"
base64 -d > "$note.new" {heredoc(content)}
{FSYNC} of="$note.new"
{set_aside}mv -fT "$note.new" "$note"
""")
    return Piece(KEY, script, must_succeed=True, subject="write the host's state file")
