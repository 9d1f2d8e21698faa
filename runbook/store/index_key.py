"""The secret with which the index of an encrypted store names the content of apps' files.

With plain digests, whoever has the store could confirm a guess at a file. The secret therefore lies beside the
operator's settings. Only a writer needs it: after its loss, the next backup stores all pieces again.
"""

import secrets
from contextlib import suppress

from runbook._util.ownership import make_private_directory
from runbook.errors import RecordError
from runbook.events import Note, emit_note
from runbook.records import files
from runbook.site import settings

_LENGTH = 32


def load_index_key() -> bytes:
    """Return this user's secret, and create its file if it is missing. If that fails, warn and return a new one."""
    path, new = settings.directory() / "index.key", secrets.token_bytes(_LENGTH)
    try:
        if not path.exists():
            make_private_directory(path.parent, exist_ok=True)
            with suppress(FileExistsError):  # the backup of another site was faster
                files.create(path, new)
        key = files.read(path)
    except (OSError, RecordError) as error:
        reason = getattr(error, "message", error)
    else:
        if len(key) >= _LENGTH:
            return key
        reason = "it is too short; delete it"
    emit_note(Note.warning(f"{path} cannot be used, so all data of the apps is stored again: {reason}"))
    return new
