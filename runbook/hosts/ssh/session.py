"""`SshSession`: run scripts on one host and upload files to it, over one SSH connection that is kept open.

A script goes to the standard input of `/bin/sh`. It consists of *pieces* (`shell.py`). The *transcript* of an execution
has a *frame* for each piece that began: its output and, if it ended, its exit status. *Noise* is output outside frames.

Each script gets a new shell, unless all its pieces have `shares_shell`. Those scripts use one *kept shell*, which saves
two round trips and the start of a login shell and of sudo.

A *deadline* is a value of `time.monotonic()`. A *watchdog* closes the connection when it passes; a *heartbeat* of the
script moves it. A host is *silent* if it does not answer at all. That is remembered for the rest of the command
(`silence.py`), so that nobody waits for it twice.
"""

import codecs
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial

import paramiko
lazy import fabric
lazy import tenacity

from runbook._util.shell_text import Sh, sh
from runbook._util.wording import plural
from runbook.errors import (
    BecomeFailed,
    HostTimeout,
    HostUnreachable,
    LoginShellFailed,
    RunbookError,
    StepFailed,
)
from runbook.events import emit_progress
from runbook.hosts import trace
from runbook.hosts.ssh import channels, passwords, silence, sudo, time_limits
from runbook.hosts.ssh.authentication import account_of
from runbook.hosts.ssh.connection import Gateway, answers_login, connect, is_silence, reason_of
from runbook.hosts.ssh.heartbeat import BEAT, Watchdog
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.shell import EXIT, Piece, Transcript, TranscriptReader, compose, new_marker
from runbook.hosts.ssh.state_directory import Upload, state_path
from runbook.hosts.ssh.sudo import SUDO, SUDO_REFUSED, sudo_hint
from runbook.hosts.ssh.transport import Transport
from runbook.hosts.ssh.uploads import Progress, artifact_size, send
from runbook.secrets import mask

CONNECT_TIMEOUT = 15.0
"""Seconds within which a host must answer, including retries, unless it has a ConnectTimeout."""
SHORTEST_RETRY = 1.0
"""Seconds that must be left for another attempt. A shorter one would time out, and hide why the earlier ones failed."""
SILENT_AFTER = 4.0
"""Seconds of failed attempts after which a host is remembered as silent. TCP repeats a lost SYN after 1 and 3 s."""
EOF_GRACE = 2.0
"""Seconds to wait for more output after the exit status has arrived.

After that the output counts as complete, even if its end has not arrived.
"""
SLOWEST_SHELL = 5.0
"""Seconds within which a kept shell must begin a script. A ForceCommand may wait for the end of its input instead."""

BUSY = 98
"""The exit status of a script that did not get the lock in time."""


def exclusive_prologue(seconds: int) -> Sh:
    """Return the sh text that waits until no other exclusive script runs on the host.

    After `seconds` without the lock, the script exits with status BUSY.
    """
    lock = state_path("lock")
    # A script whose connection broke, or whose deadline passed, may still run when the next one starts. Scripts that
    # change something therefore wait for each other, with a lock that is released when the process that holds it ends.
    return sh(t"""\
mkdir -p {state_path()} && exec 9>>{lock} || exit 1
flock -w {seconds} 9 || {{ echo "process $(cat {lock}) holds {lock}" >&2; exit {BUSY}; }}
echo $$ >{lock}
""")


class _Interrupted(RunbookError):
    """A script did not run to its end. `transcript` shows how far it got."""

    def __init__(self, message: str, hint: str | None, transcript: Transcript) -> None:
        super().__init__(message, hint)
        self.transcript = transcript


class ConnectionLost(_Interrupted, HostUnreachable):
    """The connection broke while a script ran."""


class DeadlinePassed(_Interrupted, HostTimeout):
    """The deadline passed while a script ran."""


class ShellBroken(_Interrupted, StepFailed):
    """The shell of the host did not run a script as a POSIX shell must."""


def may_have_run(error: RunbookError) -> bool:
    """Return whether a script may have begun before an error of `execute`. Others are of the login or the lock."""
    return isinstance(error, _Interrupted)


class SshSession:
    """The connection to one host. It opens on first use, and again after a loss. Calls of several threads take turns.

        transcript = session.execute([Piece("a", "uptime")], deadline=time.monotonic() + 60)
        transcript.frames["a"].out

    A piece that exits with an error raises nothing: its frame has the status. Only a failure of the connection, of sudo
    or of the shell raises.
    """

    def __init__(self, name: str, login: Login, gateway: Gateway | None = None) -> None:
        self.name = name
        self.login = login
        self._gateway = gateway
        self._lock = threading.RLock()
        self._connection: fabric.Connection | None = None
        self._set_aside: list[fabric.Connection] = []  # they have refused a channel, and still carry others
        self._kept_shell: paramiko.Channel | None = None
        self._can_keep_shell = True
        self._was_reached = False
        self.logged_in_at = 0.0
        """The `time.monotonic()` at which the last login ended."""

    def without_sudo(self) -> SshSession:
        """Return a new session to this host whose scripts run as the login's user. The caller closes it."""
        return SshSession(self.name, replace(self.login, become=False), self._gateway)

    # the connection

    def connect(self, deadline: float | None = None, *, patience: float | None = None, retries: bool = True) -> None:
        """Open the connection unless it is already open. Raises HostUnreachable or one of its subclasses.

        The host must answer within `patience` seconds and before `deadline`, a value of `time.monotonic()`, or else
        within its ConnectTimeout. The authentication has a time limit of its own (`time_limits.py`).
        A host that has stayed silent earlier in this command fails at once, until it answers again (`silence.py`).
        Without `retries`, the first failure is final.
        """
        patience = patience or CONNECT_TIMEOUT
        if deadline is not None:
            patience = min(patience, _seconds_until(deadline))
        seconds = time_limits.to_answer(patience, self.login.connect_timeout)
        if self._was_reached:  # a short ConnectTimeout must not cut the wait for an sshd that restarts
            seconds = max(seconds, patience)
        limit = time.monotonic() + seconds
        with self._lock:
            if self._is_connected:
                return
            try:
                self._connection = self._open_unless_silent(limit, retries)
            except HostUnreachable as error:
                error.blaming(self.name)
                raise
            self._was_reached = True
            self.logged_in_at = time.monotonic()

    @property
    def has_lost_connection(self) -> bool:
        """Whether the host has answered before, and no connection is open now."""
        return self._was_reached and not self._is_connected

    def has_fallen_silent(self) -> bool:
        """Log in again if the connection is lost, and return whether the host is silent.

        If its jump host is silent, nothing is known of the host, and the result is False.
        """
        if not self.has_lost_connection:
            return False
        try:
            self.connect()
        except HostUnreachable as error:
            return not error.is_of_gateway and silence.is_remembered(str(self.login))
        return False

    def _open_unless_silent(self, limit: float, retries: bool) -> fabric.Connection:
        """Log in by the time `limit`, and return the new connection. Raises HostUnreachable.

        A host that is known to be silent fails at once. A new silence is stored in a file, and a background thread
        probes the host until it answers.
        """
        probe = partial(answers_login, self.login, CONNECT_TIMEOUT, self._gateway)
        if known := silence.recall(str(self.login), probe):
            raise known.as_error()
        began = time.monotonic()
        try:
            return self._open_with_retries(limit) if retries else self._log_in_once(_seconds_until(limit))
        except HostUnreachable as error:
            if is_silence(error) and time.monotonic() - began >= SILENT_AFTER:
                address = self.login.advertised or self.login.address
                found = silence.Silence(self.name, address, error.message, error.hint, error.is_of_gateway)
                silence.remember(str(self.login), found, probe)
            raise

    def _open_with_retries(self, limit: float) -> fabric.Connection:
        """Log in, with retries until the time `limit`, and return the new connection. Raises HostUnreachable."""
        try:
            return self._log_in_once(_seconds_until(limit))
        except HostUnreachable as error:
            return self._retry_login(error, limit)

    def _retry_login(self, failure: HostUnreachable, limit: float) -> fabric.Connection:
        """Log in again after the first attempt ended with `failure`, and return the new connection.

        Raises the last attempt's error at the time `limit`. Subclasses of HostUnreachable are not retried.
        """
        # If the host was reachable before, its sshd may be restarting: retry until the time is up, not just twice.
        stop: tenacity.stop.stop_base = tenacity.stop_before_delay(limit - time.monotonic() - SHORTEST_RETRY)
        if not self._was_reached:
            stop = tenacity.stop_after_attempt(3) | stop
        for attempt in tenacity.Retrying(
            retry=tenacity.retry_if_exception(lambda error: type(error) is HostUnreachable),
            stop=stop,
            wait=tenacity.wait_random(0.1, 1.0),
            reraise=True,
        ):
            with attempt:
                if attempt.retry_state.attempt_number == 1:
                    raise failure
                connection = self._log_in_once(_seconds_until(limit))
        return connection

    def _log_in_once(self, timeout: float) -> fabric.Connection:
        """Make one attempt to log in, through the gateway if there is one, and return the new connection."""
        with trace.span(self.name, lambda: f"log in as {self.login}", "the SSH login"):
            if self._gateway:
                return self._gateway.connect(self.login, timeout)
            return connect(self.login, timeout)

    @property
    def _is_connected(self) -> bool:
        return self._connection is not None and self._connection.is_connected

    @property
    def _transport(self) -> Transport:
        assert self._connection is not None
        transport: Transport = self._connection.transport
        return transport

    @property
    def host_key(self) -> paramiko.PKey:
        """The key with which the host proved its identity. The connection must be open."""
        return self._transport.get_remote_server_key()

    def close(self) -> None:
        """Close the connection, if it is open, and those that were set aside."""
        with self._lock:
            self._kept_shell = None
            while self._set_aside:
                self._set_aside.pop().close()
            if self._connection is not None:
                self._connection.close()
                self._connection = None

    def close_kept_shell(self) -> None:
        """Give the next script a new shell. Call it for each change, which may alter what a login finds."""
        with self._lock:
            if self._kept_shell is not None:
                channels.close(self._kept_shell)
                self._kept_shell = None

    # scripts

    def execute(
        self,
        pieces: Iterable[Piece],
        deadline: float,
        on_mark: Callable[[str, str], None] | None = None,
        *,
        environment: str = "",
        exclusive: bool = False,
    ) -> Transcript:
        """Run `pieces` in one execution of /bin/sh, and return their output.

        deadline: a value of `time.monotonic()`. A login moves it, and so does each heartbeat (`heartbeat.py`).
        on_mark: called with `begin` or `end` and the key of a piece, while the script runs.
        environment: sh text before the pieces.
        exclusive: first wait until no other exclusive script runs on the host.

        The transcript has a frame with an exit status for each piece that ran. Raises HostUnreachable or one of its
        subclasses, such as ConnectionLost and DeadlinePassed; BecomeFailed if sudo refuses; and ShellBroken if the
        host's shell does not run the script as a POSIX shell must.
        """
        pieces = list(pieces)
        awaited = {piece.key: piece.awaited for piece in pieces}

        def note_mark(word: str, key: str) -> None:
            if word == "begin":
                span.awaited = awaited.get(key) or trace.ANSWER
            if on_mark is not None:
                on_mark(word, key)

        with trace.span(self.name, lambda: _describe_pieces(pieces)) as span:
            transcript = self._run_pieces(pieces, deadline, note_mark, environment, exclusive)
            statuses = [frame.status or 0 for frame in transcript.frames.values()]
            span.status = f"exit status {max(statuses, default=0)}"
        return transcript

    def _run_pieces(
        self,
        pieces: list[Piece],
        deadline: float,
        on_mark: Callable[[str, str], None] | None,
        environment: str,
        exclusive: bool,
    ) -> Transcript:
        """Compose one script from the pieces, run it, and return its transcript. Raises if that is incomplete."""
        marker = new_marker()
        if exclusive:
            environment += exclusive_prologue(max(1, int(_seconds_until(deadline)) - 2))
        script = compose(pieces, marker, environment)
        reader = TranscriptReader(marker, on_mark)
        with self._hold_connection(deadline, reader) as watchdog:

            def on_beat() -> None:
                watchdog.renew()
                emit_progress("the script makes progress", host=self.name)

            if exclusive:
                self.close_kept_shell()
            if pieces and all(piece.shares_shell for piece in pieces) and self._can_keep_shell and not exclusive:
                status = self._run_in_kept_shell(watchdog, script.removesuffix(EXIT), reader)
            else:
                status = self._run_on_channel(watchdog, script, reader, on_beat)
        transcript = reader.close()
        if not transcript.done or transcript.broken or transcript.lacking(pieces):
            raise self.broken_off(status, transcript)
        return transcript

    def start(self, script: str, deadline: float) -> paramiko.Channel:
        """Start /bin/sh as root, send it `script`, and return the channel, which the caller reads and closes.

        Its standard input stays open. Other calls do not wait for it. Raises BecomeFailed, and HostUnreachable.
        """
        with self._hold_connection(deadline, TranscriptReader("")) as watchdog:
            channel = self._open_channel(watchdog)
            try:
                self._send_script(channel, script, watchdog)
            except BaseException:
                channels.close(channel)
                raise
            return channel

    @contextmanager
    def _hold_connection(self, deadline: float, reader: TranscriptReader) -> Iterator[Watchdog]:
        """Reserve the connection for a `with` block, and yield a watchdog that closes it at the deadline.

        That ends any call that hangs. If the connection breaks inside the block, it is closed, and DeadlinePassed is
        raised, or ConnectionLost before the deadline. Both carry the output that `reader` has received.
        """
        called = time.monotonic()

        def close_transport() -> None:
            for connection in (self._connection, *self._set_aside):
                if connection is not None and connection.is_connected:
                    connection.transport.close()

        with self._lock:
            deadline += max(0.0, self.logged_in_at - called)  # this call has waited for the login of another
            if time.monotonic() >= deadline:
                raise self._build_timeout_error(reader.close())
            with Watchdog(deadline, close_transport) as watchdog:
                try:
                    yield watchdog
                except channels.BROKEN as error:
                    late = watchdog.expired
                    farewell = getattr(self._connection and self._connection.transport, "farewell", "")
                    self.close()
                    transcript = reader.close()
                    if late:
                        raise self._build_timeout_error(transcript) from error
                    raise self._build_lost_error(farewell or reason_of(error), transcript) from error

    def _ensure_logged_in(self, watchdog: Watchdog) -> None:
        """Open the connection unless it is open. The login does not count against the deadline of a script."""
        if watchdog.expired:
            raise TimeoutError
        with watchdog.paused():
            self.connect(watchdog.deadline)

    def _open_channel(self, watchdog: Watchdog) -> paramiko.Channel:
        """Open and return a channel. If the open connection turns out to be dead, reconnect: nothing was sent yet.

        If sshd refuses the channel, as it does beyond MaxSessions, log in once more. The other channels keep working.
        So does a transfer on a connection that has only stalled.
        """
        if self._is_connected:
            try:
                return self._transport.open_session(timeout=min(CONNECT_TIMEOUT, _seconds_until(watchdog.deadline)))
            except paramiko.ChannelException:
                self._set_connection_aside()
            except channels.BROKEN:
                self._drop_connections_without_transfer()
        self._ensure_logged_in(watchdog)
        try:
            return self._transport.open_session(timeout=min(CONNECT_TIMEOUT, _seconds_until(watchdog.deadline)))
        except paramiko.ChannelException as error:
            raise self._build_no_shell_error(f"sshd opened no session ({error.text})") from error

    def _drop_connections_without_transfer(self) -> None:
        """Close the connections, but set aside those that carry a transfer: they have their own time limit."""
        connections = [*self._set_aside, *filter(None, [self._connection])]
        self._kept_shell = None  # it ends with its connection
        self._connection, self._set_aside = None, []
        for connection in connections:
            if connection.is_connected and connection.transport.carries_transfer:
                self._set_aside.append(connection)
            else:
                connection.close()

    def _set_connection_aside(self) -> None:
        """Stop using the connection for new channels. Close all that were set aside, and have no open channel."""
        assert self._connection is not None
        if self._kept_shell is not None:  # it may hold the only session that sshd allows
            self.close_kept_shell()
            self._can_keep_shell = False
        self._set_aside.append(self._connection)
        self._connection = None
        for connection in list(self._set_aside):
            if not _has_open_channel(connection):
                self._set_aside = [other for other in self._set_aside if other is not connection]  # `==` is by host
                connection.close()

    def _run_on_channel(
        self, watchdog: Watchdog, script: str, reader: TranscriptReader, on_beat: Callable[[], None]
    ) -> int:
        """Run a script on a new channel, feed its output to `reader`, and return its exit status.

        `on_beat` is called at each heartbeat. Raises EOFError if the channel closes too early.
        """
        channel = self._open_channel(watchdog)
        try:
            if self._send_script(channel, script, watchdog):
                channel.shutdown_write()
            return _read_to_end(channel, reader, on_beat)
        finally:
            channels.close(channel)

    def _run_in_kept_shell(self, watchdog: Watchdog, script: str, reader: TranscriptReader) -> int:
        """Do what `_run_on_channel` does, but reuse the last shell, and keep it if the script has reached its end."""
        kept, self._kept_shell = self._kept_shell, None
        # In an outage, a script would wait for the watchdog, which ends transfers too. A new channel fails sooner.
        if kept is not None and (kept.eof_received or kept.exit_status_ready() or self._transport.carries_transfer):
            channels.close(kept)
            kept = None
        channel = kept or self._open_channel(watchdog)
        try:
            if channel is kept:
                channels.send(channel, script)
            else:
                self._send_script(channel, script, watchdog)
            sent = time.monotonic()

            def is_over() -> bool:
                is_late = not reader.has_begun and time.monotonic() - sent > SLOWEST_SHELL
                return reader.done or bool(reader.broken) or is_late

            _read_output(channel, reader, lambda: None, is_over)
            if reader.done and not reader.broken:
                self._kept_shell = channel
                return 0
            self._can_keep_shell = False
            channels.end_input(channel)
            return _read_to_end(channel, reader)
        finally:
            if channel is not self._kept_shell:
                channels.close(channel)

    def _send_script(self, channel: paramiko.Channel, script: str, watchdog: Watchdog) -> bool:
        """Start the shell, through sudo if the login needs that, and send the script. Return whether all of it went."""
        if not self.login.become:
            self._start_command(channel, "/bin/sh -s")
            return channels.send(channel, script)
        password = self.login.become_password().reveal() if self.login.become_password else ""
        self._start_command(channel, SUDO)
        if password:
            self._answer_sudo(channel, password, watchdog)
        return channels.send(channel, f"\n{script}")

    def _answer_sudo(self, channel: paramiko.Channel, password: str, watchdog: Watchdog) -> None:
        """Give sudo the password if it needs one, unless it has refused it in this command. Raises BecomeFailed."""
        prompt = sudo.SudoPrompt(channel)
        if prompt.offer_password():
            try:
                self._try_password(channel, prompt, password, watchdog)
            except passwords.RefusedBefore as error:
                cause = str(error) or "it did not accept the password, which is not sent again"
                raise self._build_sudo_error(cause, sudo.wrong_password_hint(self.login)) from None
            except sudo.WrongPassword as error:
                raise self._build_sudo_error(str(error), sudo.wrong_password_hint(self.login)) from None
            if not prompt.is_granted:
                raise self._build_sudo_error(prompt.output, sudo_hint(self.login, prompt.output))
        elif not prompt.is_granted:
            reader = TranscriptReader(new_marker())
            reader.feed("err", prompt.output)
            raise self.broken_off(_read_to_end(channel, reader), reader.close())

    def _try_password(
        self, channel: paramiko.Channel, prompt: sudo.SudoPrompt, password: str, watchdog: Watchdog
    ) -> None:
        """Send the password to sudo, while all other tries for this account wait. `prompt` then shows the outcome.

        Raises WrongPassword if sudo refuses it, or may have counted a failure, and RefusedBefore if it has refused this
        password earlier. Another failure of sudo returns with `prompt.is_granted` False.
        """
        account = f"sudo of {account_of(self.login, self._transport)}"
        with ExitStack() as stack:
            with watchdog.paused():
                attempt = passwords.attempt(account, password, sudo.WrongPassword, user=f"sudo of {self.login.user}")
                was_accepted = stack.enter_context(attempt)
            prompt.send_password(password)
            if prompt.is_granted:
                return
            if prompt.asks_again:
                if not self._kill_sudo(prompt.pid):
                    passwords.count_further_refusal(f"sudo of {self.login.user}", password)
                raise sudo.WrongPassword(f"it did not accept the password; its output: {prompt.output or 'nothing'}")
            _read_to_end(channel, TranscriptReader(new_marker()))  # a lost connection is no refusal
            if was_accepted and "incorrect password" not in prompt.output:  # another fault must not bar a rollback
                return
            if not sudo.spares_password(prompt.output):
                raise sudo.WrongPassword(prompt.output)

    def _kill_sudo(self, pid: int) -> bool:
        """End the sudo that waits at its second prompt, where PAM would count the end of input as a second failure.

        sudo handles any other signal like the end of input. Return False if it cannot be killed, as with
        `MaxSessions 1`: it then ends with its channel.
        """
        with suppress(*channels.BROKEN), self._transport.open_session(timeout=CONNECT_TIMEOUT) as channel:
            channel.exec_command(sh(t"kill -9 {pid}"))
            return channel.recv_exit_status() == 0
        return False

    def _start_command(self, channel: paramiko.Channel, command: str) -> None:
        """Start a command. Raises LoginShellFailed if sshd refuses to run one for this login."""
        try:
            channel.exec_command(command)
        except paramiko.SSHException as error:
            if not self._transport.is_active():
                raise
            raise self._build_no_shell_error("sshd refused to run a command") from error

    # uploads

    def upload(self, upload: Upload, deadline: float, on_progress: Progress | None = None) -> str:
        """Send a local file to the host by SFTP, resuming an interrupted upload, and return its path on the host.

        The file arrives in the home directory of the login's user; the script that `placing` returns moves it to its
        final path as root. Raises DeadlinePassed, ConnectionLost, and StepFailed if the local file does not have the
        expected hash or the host cannot store it.

        `deadline` bounds silence: it moves whenever bytes were sent, so the call may return long after it.
        """
        total = artifact_size(upload)
        with (
            trace.span(self.name, lambda: f"upload {upload.local.name}", f"the upload of {upload.local.name}"),
            self._hold_connection(deadline, TranscriptReader("")) as watchdog,
        ):

            def progress(done: int, total: int) -> None:
                watchdog.renew()
                if on_progress:
                    on_progress(done, total)

            try:
                with self._open_sftp(watchdog) as sftp:
                    return self._send_file(sftp, upload, total, watchdog.deadline, progress)
            except paramiko.SFTPError as error:
                raise StepFailed(
                    f"{self.name}: its SFTP server sent an invalid response ({error})",
                    f"silence the shell profile of {self.login.user} (such as ~/.bashrc) in non-interactive sessions",
                ) from error

    @contextmanager
    def _open_sftp(self, watchdog: Watchdog) -> Iterator[paramiko.SFTPClient]:
        """Yield an SFTP client, and close it afterwards. Raises StepFailed if the host has no SFTP."""
        channel = self._open_channel(watchdog)
        try:
            try:
                channel.invoke_subsystem("sftp")
                sftp = paramiko.SFTPClient(channel)
            except paramiko.SSHException as error:
                if not self._is_connected:
                    raise
                raise StepFailed(
                    f"{self.name} offers no SFTP ({error})", "enable `Subsystem sftp` in the host's sshd_config"
                ) from error
            yield sftp
        finally:
            channels.close(channel)

    def _send_file(
        self, sftp: paramiko.SFTPClient, upload: Upload, total: int, deadline: float, on_progress: Progress | None
    ) -> str:
        """Send a file of `total` bytes over SFTP, and return its path on the host.

        Raises StepFailed if the host cannot store it. An error of the connection is passed on.
        """
        try:
            return send(sftp, upload, total, lambda path: self._compute_sha256(path, deadline), on_progress)
        except OSError as error:
            channel = sftp.get_channel()
            if isinstance(error, ConnectionError | TimeoutError) or channel is None or channel.closed:
                raise
            raise StepFailed(
                f"{self.name}: {upload.local.name} cannot be stored in ~/.cache/runbook: {error}",
                f"check disk space and permissions in the home of {self.login.user}",
            ) from error

    def _compute_sha256(self, path: str, deadline: float) -> str:
        """Return the SHA-256 of a file on the host, in hex; empty if the file cannot be read."""
        piece = Piece("0", sh(t"sha256sum < {path}"), subject="check an upload", awaited="the checksum of an upload")
        frame = self.execute([piece], deadline).frames["0"]
        return frame.out.partition(" ")[0]

    # errors

    def broken_off(self, status: int, transcript: Transcript) -> RunbookError:
        """Return the error for a script that ended with exit status `status` but did not run completely."""
        noise = mask(transcript.noise.strip())
        if status == BUSY:
            return HostTimeout(
                f"{self.name}: another script of the runbook is still running there: {noise}",
                "wait until it ends, or see on the host what it waits for (ps -ef --forest), then repeat this command",
            )
        if transcript.pid is None:
            if self.login.become and (status == SUDO_REFUSED or sudo.is_of_sudo(noise)):
                return self._build_sudo_error(noise, sudo_hint(self.login, noise))
            return self._build_no_shell_error(f"the login's command ended with exit status {status}", noise)
        if transcript.frames and status > 128 and not transcript.broken:
            return self._build_lost_error(f"the script's shell was ended by signal {status & 127}", transcript)
        place = f"after {_describe_completed(transcript)}"
        if unfinished := [(key, frame) for key, frame in transcript.frames.items() if frame.status is None]:
            key, frame = unfinished[0]
            place += f", in '{key}'"
            noise = "\n".join(filter(None, (mask((frame.out + frame.err).strip()), noise)))
        cause = f"the frame {transcript.broken} is out of order" if transcript.broken else f"exit status {status}"
        shell = f"bash {transcript.shell}" if transcript.shell else "not bash, or it did not start"
        return ShellBroken(
            f"{self.name}: the host's shell did something unexpected {place}: {cause}; its output: {noise or 'none'}",
            f"/bin/sh there is {shell}: check that it is a POSIX shell (`/bin/sh --version`, `ls -l /bin/sh`) and that "
            "nothing ended it (ulimit, out of memory: dmesg)",
            transcript,
        )

    def _build_sudo_error(self, cause: str, hint: str) -> BecomeFailed:
        """Return the error for a sudo that has refused the login's user, with secrets in `cause` masked."""
        return BecomeFailed(f"{self.name}: sudo refused {self.login.user}: {mask(cause)}", hint)

    def _build_no_shell_error(self, cause: str, output: str = "") -> LoginShellFailed:
        """Return the error for a login that sshd accepted without starting `/bin/sh -s`."""
        return LoginShellFailed(
            f"{self.name}: {self.login} accepted the login but started no shell: {cause}; its output: "
            f"{output.strip() or 'none'}",
            _choose_shell_hint(self.login.user, output),
        )

    def _build_lost_error(self, reason: str, transcript: Transcript) -> ConnectionLost:
        """Return the error for a connection that broke during a script. It says how many pieces had ended."""
        return ConnectionLost(
            f"{self.name}: connection lost after {_describe_completed(transcript)} ({reason})",
            "repeat this command; completed steps are skipped",
            transcript,
        )

    def _build_timeout_error(self, transcript: Transcript) -> DeadlinePassed:
        """Return the error for a script that passed its deadline. It names the process that may still run."""
        left = f"; process {transcript.pid} may still be running there" if transcript.pid else ""
        return DeadlinePassed(
            f"{self.name} did not finish within its deadline: it ended after {_describe_completed(transcript)}{left}",
            "check the host (load, disk, a hanging mount), then repeat this command; completed steps are skipped",
            transcript,
        )


def _has_open_channel(connection: fabric.Connection) -> bool:
    """Return whether a connection carries a channel. paramiko has no public list of them."""
    return connection.is_connected and any(not channel.closed for channel in connection.transport._channels.values())


def _describe_pieces(pieces: Iterable[Piece]) -> str:
    """Return the subjects of the pieces, for the trace. Their scripts are left out, because they may hold secrets."""
    return "; ".join(dict.fromkeys(piece.subject for piece in pieces if piece.subject)) or "run a script"


def _read_to_end(
    channel: paramiko.Channel, reader: TranscriptReader, on_beat: Callable[[], None] = lambda: None
) -> int:
    """Feed the output of a program to `reader` until it ends, and return its exit status.

    Raises EOFError if the channel closed before the exit status and all of the output had arrived.
    """
    _read_output(channel, reader, on_beat)
    status = channel.recv_exit_status() if channel.exit_status_ready() else -1
    if status == -1:  # paramiko's value for a missing one
        raise EOFError("it ended without an exit status")
    # sshd may send the exit status before the last of the output.
    if channel.closed and not channel.eof_received and not reader.done:
        raise EOFError("it ended before all of the output had arrived")
    return status & 0xFF


def _read_output(
    channel: paramiko.Channel,
    reader: TranscriptReader,
    on_beat: Callable[[], None],
    is_over: Callable[[], bool] = lambda: False,
) -> None:
    """Feed both output streams to `reader`, until the program has ended and its output is complete, or `is_over`.

    Heartbeats are removed from standard error, and reported to `on_beat`. Also returns if the channel is closed.
    """
    arrival = channels.Arrival(channel)
    decoders = {name: codecs.getincrementaldecoder("utf-8")("backslashreplace") for name in ("out", "err")}
    exited: float | None = None
    while True:
        ended = channel.eof_received or channel.closed
        drained = True
        if channel.recv_ready():
            reader.feed("out", decoders["out"].decode(channel.recv(1 << 20)))
            drained = False
        if channel.recv_stderr_ready():
            text = decoders["err"].decode(channel.recv_stderr(1 << 20))
            if BEAT in text:
                on_beat()
            reader.feed("err", text.replace(BEAT, ""))
            drained = False
        if not drained:
            exited = None
            continue
        if channel.exit_status_ready():
            exited = exited or time.monotonic()
            if ended or reader.done or time.monotonic() - exited > EOF_GRACE:
                return
        elif channel.closed or is_over():
            return
        # After the end of the output or of the script only the exit status can follow, and that is no arrival.
        if ended or reader.done:
            channel.status_event.wait(1.0)
        else:
            arrival.take(1.0)


def _choose_shell_hint(user: str, output: str) -> str:
    """Return the hint for a login that starts no shell, chosen by the `output` that it printed instead."""
    if re.search("password (has )?(expired|change)|change your password", output, re.IGNORECASE):
        return f"the password of {user} has expired: set a new one (`passwd {user}` as root), see `chage -l {user}`"
    return (
        f"check on the host what runs instead of a shell: `getent passwd {user}` (nologin, false or a menu: "
        f"`usermod -s /bin/bash {user}`), ForceCommand in sshd_config, command= in authorized_keys, an `exit` "
        "or `exec` in the shell's profile, /etc/nologin"
    )


def _describe_completed(transcript: Transcript) -> str:
    """Return how many pieces have ended, as a text such as `2 completed steps`."""
    return plural(sum(frame.status is not None for frame in transcript.frames.values()), "completed step")


def _seconds_until(deadline: float) -> float:
    """Return the seconds until `deadline`, at least 0.1: some calls interpret 0 as no limit."""
    return max(0.1, deadline - time.monotonic())
