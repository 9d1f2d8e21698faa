"""Upload large files by SFTP, resuming interrupted uploads, and put them in place as root."""

import hashlib
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import paramiko

from runbook._util.hashing import file_sha256
from runbook._util.shell_text import Sh, sh
from runbook.errors import StepFailed
from runbook.events import emit_progress
from runbook.hosts.executions.execution import MAIN
from runbook.hosts.ssh.state_directory import FSYNC, Upload, state_path

Progress = Callable[[int, int], None]
"""Called with the number of bytes sent so far and the total number."""

CACHE = ".cache/runbook"
"""Where files arrive, named by their hash: a directory in the home of the login's user."""

_LARGE = 32 * 1024 * 1024
_LONGEST_WAIT = 20.0
"""Seconds for which a large upload waits for its turn. The limit keeps slow or stalled hosts from delaying others."""
_turns = threading.Semaphore(3)


@contextmanager
def take_turn(size: int) -> Iterator[None]:
    """Let three large uploads run at a time, so that the first hosts unpack their file while the next receive it."""
    has_turn = size >= _LARGE and _turns.acquire(timeout=_LONGEST_WAIT)
    try:
        yield
    finally:
        if has_turn:
            _turns.release()


def reporting(host: str, upload: Upload) -> Progress:
    """Return the function that emits the progress of an upload to `host`."""
    step = f"upload {upload.local.name}"
    return lambda done, total: emit_progress(step, host=host, done=done, total=total, unit="bytes")


def artifact_size(upload: Upload) -> int:
    """Return the size of a local artifact in bytes.

    Raises StepFailed if the file cannot be read or does not have the hash in the parameters.
    """
    try:
        digest = file_sha256(upload.local)
        size = upload.local.stat().st_size
    except OSError as error:
        raise StepFailed(
            f"the artifact {upload.local} cannot be read: {error.strerror}", "put the file there, or correct its path"
        ) from error
    if digest != upload.sha256:
        raise StepFailed(
            f"the artifact {upload.local} has SHA-256 {digest}, expected {upload.sha256}",
            "get the file again, or correct its sha256 in the parameters",
        )
    return size


def send(
    sftp: paramiko.SFTPClient,
    upload: Upload,
    total: int,
    sha256_of: Callable[[str], str],
    on_progress: Progress | None = None,
) -> str:
    """Send a local file of `total` bytes to the home directory of the login's user, and return its path there.

    `sha256_of(path)` returns the hash of a file on the host. If the host has a part of the file from an interrupted
    upload, and it equals the beginning of the local file, only the rest is sent. Raises OSError if the host did not
    store all bytes.
    """
    directory = f"{sftp.normalize('.')}/{CACHE}"
    for path in (directory.removesuffix("/runbook"), directory):
        try:
            sftp.stat(path)
        except FileNotFoundError:
            sftp.mkdir(path, 0o700)
    remote = f"{directory}/{upload.sha256}"
    try:
        done = sftp.stat(remote).st_size or 0
    except FileNotFoundError:
        done = 0
    if done and sha256_of(remote) != _sha256_of_beginning(upload, done):
        sftp.remove(remote)
        done = 0
    with upload.local.open("rb") as source, sftp.open(remote, "ab") as target:
        source.seek(done)
        target.set_pipelined(True)
        while chunk := source.read(1 << 18):
            target.write(chunk)
            done += len(chunk)
            if on_progress:
                on_progress(done, total)
    # paramiko ignores the answers to pipelined writes, including failures.
    if (stored := sftp.stat(remote).st_size) != total:
        raise OSError(f"{stored} of {total} bytes were stored")
    return remote


def _sha256_of_beginning(upload: Upload, size: int) -> str:
    digest = hashlib.sha256()
    with upload.local.open("rb") as file:
        while chunk := file.read(min(size, 1 << 20)):
            digest.update(chunk)
            size -= len(chunk)
    return digest.hexdigest()


def placing(upload: Upload, arrived: str) -> Sh:
    """Return the sh text that moves an uploaded file from `arrived` to `upload.remote` if its hash is correct."""
    return sh(t"""\
set -e
src={arrived}; dst={upload.remote}
mkdir -p -m 700 {state_path("artifacts")}; mkdir -p "$(dirname "$dst")"
mv -f "$src" "$dst.part"
s=$(sha256sum < "$dst.part")
if [ "${{s%% *}}" != {upload.sha256} ]; then
  rm -f "$dst.part"; echo {upload.local.name} was damaged on its way: run again >&2; exit 1
fi
chown 0:0 "$dst.part"; chmod 0644 "$dst.part"
{FSYNC} of="$dst.part"
{MAIN}mv -fT "$dst.part" {upload.remote}
""")
