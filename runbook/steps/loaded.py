"""What a service has loaded: the digests of its watched files at its last start by the runbook.

A file's time shows only that someone has written it. With this note, a file that was written again unchanged
stays in force.
docs/record-format.md describes the format. Only root can read it: the digest of a short file can reveal a password.
"""

import posixpath
import re
from collections.abc import Sequence

from runbook._util.shell_text import Sh, quote, sh
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import DirectoryEntries, FileDigest, FileText
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.ssh.state_directory import state_path

_TICKS = 0.05
"""Seconds by which the start of a process, which the kernel counts in ticks, may seem earlier than it was."""


def noting_loaded(name: str, paths: Sequence[str], start: str) -> Sh:
    """Return the sh text `start`, which exits if the service does not come up, with the writing of its note."""
    if not paths:
        return Sh(start)
    directory, note = state_path("loaded"), _locate_note(name)
    # Without a note the times decide, so no failure here may fail the start.
    return sh(t"""\
_loaded=$(echo "format 1, from $(date +%s.%N)"
  find -L {list(paths)} -maxdepth 1 -type f -size -16M -exec sha256sum {{}} + 2>/dev/null) || :
{Sh(start)}(umask 077; mkdir -p {directory} && printf '%s\\n' "$_loaded" > {note}) 2>/dev/null || :
""")


def has_loaded(host: HostFacts, name: str, started: float, file: HostFile) -> bool:
    """Return whether the process that `started` then has loaded what a file, or a directory of files, has now.

    A note counts only for a process that started while it was made. Raises FactUnknown.
    """
    note = host.value(FileText(_locate_note(name)))
    began = re.match(r"format 1, from (\d+\.\d+)\n", note.text) if note and note.content else None
    if note is None or began is None or not float(began[1]) - _TICKS <= started <= note.modified:
        return False
    digests = {path: digest for digest, path in re.findall(r"(?m)^([0-9a-f]{64})  (.*)$", note.text)}
    noted = {path: digest for path, digest in digests.items() if file.path in (path, posixpath.dirname(path))}
    present = host.value(DirectoryEntries(file.path)) or () if file.kind == "directory" else (file,)
    if {entry.path for entry in present} != noted.keys() or any(entry.kind != "file" for entry in present):
        return False
    host.load(map(FileDigest, noted))
    return all(host.value(FileDigest(path)) == digest for path, digest in noted.items())


def outdating_command(name: str, path: str) -> str:
    """Return the command after which an apply restarts a service that watches `path`, although nothing has changed."""
    return f"rm -f {quote(_locate_note(name))}; touch {quote(path)}"


def _locate_note(name: str) -> str:
    return state_path("loaded", name.removesuffix(".service").replace("/", "+"))
