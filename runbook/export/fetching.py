"""Fill a sandbox before an app starts. Source: Mesos' `src/launcher/fetcher.cpp`."""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Sequence

from runbook.export.model import SANDBOX, FetchedFile, SecretKey

_ARCHIVES = {
    "tar -xf": (".tar", ".tgz", ".tar.gz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz"),
    "unzip -oq": (".zip",),
    "gzip -df": (".gz",),
}


def fetch_script(downloads: Sequence[FetchedFile]) -> str:
    """Return the shell script that fills the sandbox as Mesos' fetcher does. A secret URL is in its variable."""
    lines = ["set -e", f"cd {SANDBOX}"]
    for download in downloads:
        uri, file = download.uri, shlex.quote(f"./{download.file}")
        if directory := posixpath.dirname(download.file):
            lines.append(f"mkdir -p {shlex.quote(f'./{directory}')}")
        lines.append(f"wget -q -O {file} " + (f'"${uri.key}"' if isinstance(uri, SecretKey) else shlex.quote(uri)))
        unpack = next((command for command, ends in _ARCHIVES.items() if download.file.endswith(ends)), None)
        if download.executable or (download.extract and unpack):
            lines.append(f"{'chmod +x' if download.executable else unpack} {file}")
    return "\n".join([*lines, "chmod -R a+rwX .\n"])  # the app may run as any user
