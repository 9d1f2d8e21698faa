"""Remember which hosts have not answered, so that a command waits for each of them only once.

A *silence* is the error with which such a wait has ended. While it is remembered, callers raise it again at once.
A thread keeps probing the host, and forgets the silence at the first answer. So whoever polls for a host, as after a
reboot, still finds it. A silence is never evidence that something is stopped or absent.

The memory lasts as long as the outermost `remembering` block. It is a private directory with one file for each
silence, because a rollout has a process for each chapter. Outside such a block nothing is remembered.
"""

import json
import os
import shutil
import tempfile
import threading
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from runbook._util.concurrency import poll
from runbook._util.hashing import sha256
from runbook._util.wording import duration, first
from runbook.errors import HostUnreachable
from runbook.events import Note, emit_note, emit_progress

VARIABLE = "RUNBOOK_SILENCES"
"""Environment variable with the directory that the processes of one command share."""
PROBE_INTERVAL = 0.5
"""Seconds after the first probe until the next. They double up to LONGEST_INTERVAL: sshd may limit logins."""
LONGEST_INTERVAL = 4.0
FIRST_ANSWER = 1.0
"""Seconds for which a process awaits its first probe. The host may have returned while no process was probing."""
LIFETIME = 40.0
"""Seconds for which a silence holds after its last probe."""
OUTAGE = 180.0
"""Seconds for which a silent host is awaited if a rollback is owed to it, or if a transfer would be lost."""
REPEATS = 2
"""How often work is repeated for hosts that have returned. A host may fall silent again."""

Probe = Callable[[], bool]
"""Tries a host again, and returns whether it has answered."""

_watched: set[Path] = set()
_watching = threading.Lock()


@dataclass(frozen=True)
class Silence:
    """The parts of the error with which the wait for a host has ended. `host` and `address` are those in the site."""

    host: str
    address: str
    message: str
    hint: str | None = None
    is_of_gateway: bool = False
    since: float = field(default_factory=time.time, compare=False)

    def as_error(self) -> HostUnreachable:
        """Return the error, to raise it again."""
        error = HostUnreachable(self.message, self.hint)
        error.is_of_gateway = self.is_of_gateway
        return error


@contextmanager
def remembering() -> Iterator[None]:
    """Share the silences with all threads and processes during the `with` block. An enclosing block keeps its own."""
    if os.environ.get(VARIABLE):
        yield
        return
    directory = Path(tempfile.gettempdir(), f"runbook-silences-{os.urandom(16).hex()}")
    with suppress(OSError):  # without the directory a dead host only costs time
        directory.mkdir(mode=0o700)
    os.environ[VARIABLE] = str(directory)
    try:
        yield
    finally:
        os.environ.pop(VARIABLE, None)
        shutil.rmtree(directory, ignore_errors=True)


def remember(subject: str, silence: Silence, probe: Probe) -> None:
    """Remember that `subject`, such as a login, is silent, until `probe` gets an answer."""
    path = _find_path(subject)
    if path is None:
        return
    with suppress(OSError):  # as in `remembering`
        path.write_text(json.dumps(asdict(silence)))
    _start_watcher(path, probe)


def recall(subject: str, probe: Probe) -> Silence | None:
    """Return the silence of `subject`, or None. If there is one, this process probes for its end from now on."""
    path = _find_path(subject)
    if path is None:
        return None
    if _read_silence(path) is None:
        return None
    if watcher := _start_watcher(path, probe):
        watcher.join(FIRST_ANSWER)
    return _read_silence(path)


def is_remembered(subject: str) -> bool:
    """Return whether `subject` has a silence. Unlike `recall`, this starts no probe."""
    path = _find_path(subject)
    return path is not None and _read_silence(path) is not None


def list_silent_hosts() -> set[str]:
    """Return the names of the hosts that have a silence."""
    return {silence.host for silence in _read_all()}


def are_all_silent(hosts: Collection[str]) -> bool:
    """Return whether `hosts` names any host, and each of them has a silence."""
    return bool(hosts) and list_silent_hosts().issuperset(hosts)


def repeat_after_outages(attempt: Callable[[], Collection[str]], reason: str) -> None:
    """Call `attempt`, which returns the hosts that it could not reach. Call it again when one of them answers.

    So the work on the other hosts comes first. While a host is awaited, a note gives `reason`.
    """
    missed = attempt()
    for _ in range(REPEATS):
        _await_return(missed, reason)
        if list_silent_hosts().issuperset(missed):
            return
        missed = attempt()


def _await_return(hosts: Collection[str], reason: str) -> None:
    """Wait until the silent ones among `hosts` answer.

    The wait ends `OUTAGE` seconds after the latest silence began, however often it is called. A note gives `reason`.
    """
    silences = [silence for silence in _read_all() if silence.host in hosts]
    silent = {silence.host for silence in silences}
    seconds = max((silence.since + OUTAGE - time.time() for silence in silences), default=0.0)
    if seconds > 0:
        text = f"waiting up to {duration(seconds)} for an answer from {first(sorted(silent), 6)}: {reason}"
        emit_note(Note.detail(text, at_once=True))
        poll(list_silent_hosts, until=silent.isdisjoint, seconds=seconds, waiting=lambda _: emit_progress(text))


def _read_all() -> list[Silence]:
    directory = os.environ.get(VARIABLE)
    if not directory:
        return []
    return list(filter(None, map(_read_silence, Path(directory).glob("*"))))


def _find_path(subject: str) -> Path | None:
    directory = os.environ.get(VARIABLE)
    return Path(directory, sha256(subject.encode())) if directory else None


def _read_silence(path: Path) -> Silence | None:
    try:
        if time.time() - path.stat().st_mtime > LIFETIME:
            return None
        return Silence(**json.loads(path.read_text()))
    except OSError, ValueError:  # there is none, or another process is writing it
        return None


def _start_watcher(path: Path, probe: Probe) -> threading.Thread | None:
    """Start and return the thread that ends the silence in `path`. Return None if this process has one already."""
    with _watching:
        if path in _watched:
            return None
        _watched.add(path)
    watcher = threading.Thread(target=_forget_at_answer, args=(path, probe), name="silent host", daemon=True)
    watcher.start()
    return watcher


def _forget_at_answer(path: Path, probe: Probe) -> None:
    """Probe a host at growing intervals, and keep its file fresh. Delete the file when the host answers."""
    interval = PROBE_INTERVAL
    try:
        while path.exists() and not probe():
            with suppress(FileNotFoundError):  # another process has had an answer, or the command has ended
                os.utime(path)
            time.sleep(interval)
            interval = min(2 * interval, LONGEST_INTERVAL)
    finally:  # also if the probe fails: a silence that nobody watches would never end
        with _watching:
            path.unlink(missing_ok=True)
            _watched.remove(path)
