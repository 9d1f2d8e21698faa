"""The settings that a restore never turns back: passwords, and the places of the daemons' data.

Neither the servers' passwords nor their data go back with the configuration, so the old values would not fit them.
"""

import re
from pathlib import PurePosixPath

from runbook.secrets import mask
from runbook.secrets.words import names_secret_file

_DATA_PLACE = re.compile(r"(?i)work_dir|dataDir|dataLogDir|data-root|rootdirectory|\bgraph\b|[\s\"']-g[\s=]")


def find_newer_setting(path: PurePosixPath, saved: bytes, present: bytes) -> str | None:
    """Describe the password or data directory that a file has now, and its saved content lacks; None without one."""
    old = {line.strip() for line in saved.decode(errors="replace").splitlines()}
    new = [line for line in map(str.strip, present.decode(errors="replace").splitlines()) if line and line not in old]
    settings = [line for line in new if not line.startswith("#")]
    if not settings:
        return None
    if names_secret_file(path.name) or path.name == "htpasswd" or any(mask(line) != line for line in settings):
        return "a password or key"
    if any(map(_DATA_PLACE.search, (path.name, *settings))):
        return "a data directory"
    return None
