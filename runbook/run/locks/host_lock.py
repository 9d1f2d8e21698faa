"""The cluster's lock on one host: a shell there holds a file with flock(1) for as long as its holder sends beats.

The shell has an SSH connection of its own, because sshd's MaxSessions may be 1. It ends with that connection, or after
`SILENCE` seconds without a beat. The file is in /run, so a full disk does not keep anyone from a repair.
"""

import secrets
import threading
from contextlib import suppress
from time import monotonic

import paramiko

from runbook._util.shell_text import Sh, sh
from runbook.errors import HostUnreachable, LockUnavailable
from runbook.hosts.ssh import channels
from runbook.hosts.ssh.connection import is_silence, reason_of
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.state_directory import state_path
from runbook.run.locks.holder import HOST_FILE, Holder
from runbook.secrets import mask

SILENCE = 60
"""Seconds without a beat after which a host releases the lock of a holder that is frozen or cut off."""
GLANCE = 3.0
"""Seconds in which a host must accept a connection, unless the lock cannot do without it."""
ANSWER = 20.0
"""Seconds for an answer of the shell."""


class HostHeld(Exception):
    """Another holder has the lock of a host. `holder` is None if its name cannot be read."""

    def __init__(self, holder: Holder | None) -> None:
        super().__init__(holder)
        self.holder = holder


def build_script(holder: Holder, marker: str) -> Sh:
    """Return the sh text that holds the lock. It prints `marker`, `taken` or `held`, and the last or present holder."""
    last = state_path("last-holder").lstrip("/")
    # Descriptor 8 makes locking the file and writing the name one act. A shell of the same holder is left from a
    # connection that broke. The wait of 2 s is for a holder that has just ended. A beat is an empty line. Any other is
    # echoed, and shows that no host has refused this holder: only then does it become the last one, which a reboot does
    # not erase.
    # RUNBOOK_HOST_ROOT keeps hosts apart that share a file system, as those of the tests do.
    return sh(t"""\
{{
holder={holder.data()} is_last='' lock=$RUNBOOK_HOST_ROOT{HOST_FILE} last=$RUNBOOK_HOST_ROOT/{last}
mkdir -p "${{last%/*}}"
umask 077
mkdir -p "${{lock%/*}}" && exec 8<"${{lock%/*}}" 9>>"$lock" && flock -w 15 8 || exit 1
if ! flock -n 9; then
  read -r pid other < "$lock"
  [ "$other" != "$holder" ] || kill -9 "$pid"
  flock -w 2 9 || {{ printf '\\n%s held %s\\n' {marker} "$other"; exit 0; }}
fi
printf '%s %s\\n' $$ "$holder" > "$lock"
exec 8<&-
printf '\\n%s taken %s\\n' {marker} "$(cat "$last" 2>/dev/null)"
while line=$(exec 9>&-; timeout {SILENCE} sh -c 'read -r line && echo "$line"'); do
  [ -n "$line" ] || continue
  [ -n "$is_last" ] || printf '%s\\n' "$holder" > "$last"
  is_last=yes
  echo "$line"
done
: > "$lock"
exit 0
}}
""")


class HostLock:
    """The lock on the host of a session, which it uses alone. Thread-safe."""

    def __init__(self, session: SshSession, holder: Holder) -> None:
        self.name = session.name
        self._session = session
        self._holder = holder
        self._channel: paramiko.Channel | None = None
        self._asking = threading.Lock()

    @property
    def is_open(self) -> bool:
        """Whether the lock was taken, and its end has not been noticed. Only `confirm` proves that it is held."""
        channel = self._channel
        return channel is not None and not (channel.closed or channel.eof_received)

    def take(self, *, is_patient: bool) -> Holder | None:
        """Log in, lock the host, and return who held the lock last. Raises HostHeld, and the errors of a login.

        `is_patient`: wait for a silent host as long as a step would.
        """
        with self._asking:
            self.release()
            marker = secrets.token_hex(8)
            try:
                self._log_in(is_patient)
                channel = self._session.start(build_script(self._holder, marker), monotonic() + ANSWER)
                channel.settimeout(ANSWER)
                answer, _, other = self._read_answer(channel, marker).strip().partition(" ")
                if answer != "taken":
                    raise HostHeld(Holder.of(other))
            except BaseException:
                self.release()
                raise
            self._channel = channel
            return Holder.of(other)

    def beat(self) -> None:
        """Tell the host that the holder is alive, without waiting for it."""
        if (channel := self._channel) is not None:
            with suppress(*channels.BROKEN):  # `confirm` finds the loss before the next change
                channel.sendall(b"\n")

    def confirm(self) -> bool:
        """Ask the host whether the lock is still held."""
        with self._asking:
            channel, marker = self._channel, secrets.token_hex(8)
            if channel is None:
                return False
            try:
                channel.sendall(f"{marker}\n".encode())
                self._read_answer(channel, marker)
            except (LockUnavailable, *channels.BROKEN):
                self.release()
                return False
            return True

    def release(self) -> None:
        """Close the connection, which releases the lock. A second call does nothing."""
        self._channel = None
        self._session.close()

    def _log_in(self, is_patient: bool) -> None:
        try:
            self._session.connect(patience=GLANCE, retries=False)
        except HostUnreachable as error:
            if not (is_patient and is_silence(error)):
                raise
            self._session.connect()

    def _read_answer(self, channel: paramiko.Channel, marker: str) -> str:
        """Return the rest of the line with `marker`. Raises LockUnavailable if the shell ends or is silent."""
        received = b""
        try:
            while data := channel.recv(1 << 15):
                received += data
                answer, is_whole, _ = received.partition(marker.encode())[2].partition(b"\n")
                if is_whole:
                    return answer.decode(errors="replace")
            cause = mask(channel.recv_stderr(1 << 15).decode(errors="replace").strip()) or "the shell has ended"
        except channels.BROKEN as error:
            cause = reason_of(error)
        hint = "check that the login can run commands as root there, and that flock and timeout are installed"
        raise LockUnavailable(f"{self.name}: {HOST_FILE} cannot be locked: {cause}", hint)
