"""Large binary output and input of a script on a host, as chunks. Memory does not grow with the data.

    for chunk in read_stream(hosts.session("node1"), "tar -C /etc -cf - mesos", "read /etc/mesos"): ...
    write_stream(session, "cat > /x.part && input_complete && mv /x.part /x", chunks, "write /x")

Scripts run as root, like all others. Each has its own channel on the host's connection, so several can run at once.
POSIX sh has no `pipefail`: join commands with `shell.pipeline`.
"""

import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import cast

import paramiko

from runbook._util.shell_text import Sh, sh
from runbook._util.wording import duration, size
from runbook.errors import HostTimeout, HostUnreachable, StepFailed
from runbook.events import emit_progress
from runbook.hosts import trace
from runbook.hosts.executions import recording
from runbook.hosts.ssh import channels
from runbook.hosts.ssh.connection import reason_of
from runbook.hosts.ssh.full_disks import explain_failure
from runbook.hosts.ssh.heartbeat import BEAT, BEATING
from runbook.hosts.ssh.session import EOF_GRACE, SshSession, exclusive_prologue
from runbook.hosts.ssh.shell import Piece, TranscriptReader, compose, new_marker, question
from runbook.hosts.ssh.transport import Transport
from runbook.secrets import mask

SILENCE = 300.0
"""Default number of seconds for which a script may transfer nothing and not `beat`."""
STALL = 10.0
"""Seconds of silence after which a `Dialogue` looks for the cause, again and again."""
_START = 60.0
"""Seconds that connecting and sending the script may take, however short the silence is."""
CHUNK = 1 << 20
_KEPT = 1 << 15
"""Bytes that are kept of the beginning of a text, and of its end."""

KEEP_INPUT, TAKE_INPUT = Sh("exec 8>&0\n"), Sh("exec <&8 8<&-\n")
"""A piece has no standard input. The first text keeps it before the piece, and the second takes it there.

`8>&0` copies the descriptor as `8<&0` does. With the latter, bash 4.2 would share the buffer of its script between
both descriptors and free it twice, which aborts the shell or corrupts its memory (`copy_buffered_stream` in input.c).
"""


def read_stream(
    session: SshSession, script: str, label: str, *, total: int = 0, silence: float = SILENCE
) -> Generator[bytes]:
    """Yield the standard output of a read-only script. Closing the generator closes the script's output.

    label: what is transferred, for progress and errors. total: the expected bytes, for progress.
    silence: seconds without output after which it fails. The script may call the functions of `heartbeat.BEATING`.

    Raises StepFailed if the script's exit status is not 0, HostUnreachable if the connection is cut, HostTimeout, and
    BecomeFailed. The output is whole only if the iteration ends without an error.
    """
    with _Stream(session, label, total, silence) as stream:
        channel = stream.start(question(script))
        _protect_transfer(channel)
        channels.end_input(channel)
        for chunk in stream.output():
            stream.count(len(chunk))
            yield chunk
        stream.conclude()


def write_stream(
    session: SshSession,
    script: str,
    chunks: Iterable[bytes],
    label: str,
    *,
    total: int = 0,
    silence: float = SILENCE,
    exclusive: bool = True,
) -> str:
    """Run a script with `chunks` as its standard input, and return its output (of a long one, beginning and end).

    If `chunks` raises an error or the connection is cut, the script sees an early end of its input. So before it puts
    anything in place, it must call the sh function `input_complete`, which fails unless all input has been read.
    `exclusive`: wait for other scripts that change the host. The caller calls `begin_change`.
    The record gets the script and its status, but neither input nor output, which are data.

    Raises what `read_stream` and `chunks` do, and StepFailed if the script ends before all input was sent.
    """
    prologue = KEEP_INPUT + (exclusive_prologue(max(1, int(silence) - 2)) if exclusive else "")
    printed = _Excerpt()
    with _Stream(session, label, total, silence) as stream:
        stream.record(script)
        channel = stream.start(with_input(script), prologue)
        _protect_transfer(channel)
        # Until the script runs, the shell may read ahead, and would take the input for more of the script.
        while not (stream.has_begun or stream.has_ended):
            printed.add(stream.receive(wait=True))
        is_sent = all(stream.send(frame, printed) for frame in _split_into_frames(chunks))
        channels.end_input(channel)
        for chunk in stream.output():
            printed.add(chunk)
        stream.conclude()
    if not is_sent:
        raise StepFailed(f"{session.name}: {label}: the script ended before it had read all of its input")
    return printed.text()


@contextmanager
def serving(session: SshSession, script: str, label: str, *, silence: float = SILENCE) -> Iterator[None]:
    """Keep a script running during a `with` block, such as one that provides a temporary server.

    The block begins when the script prints something. The script then reads its standard input, which ends with the
    block or with the connection, and cleans up. Raises what `read_stream` does.
    """
    with _Stream(session, label, 0, silence) as stream:
        channel = stream.start(sh(t"{TAKE_INPUT}{Sh(script)}"), KEEP_INPUT)
        is_ready = False
        while not (is_ready or stream.is_over):
            is_ready = bool(stream.receive(wait=True))
        try:
            if is_ready:
                yield
        finally:
            channels.end_input(channel)
            for _ in stream.output():
                continue
        stream.conclude()
    if not is_ready:
        raise StepFailed(f"{session.name}: {label}: the script ended before it was ready")


class Dialogue:
    """A running script that answers its input piece by piece. Methods raise what `read_stream` does.

    `exclusive`: as in `write_stream`. A cut connection looks to the script like the end of its input.
    `on_stall` is called after each `STALL` seconds of silence, if the host answers. Its error ends the wait.
    """

    def __init__(
        self,
        session: SshSession,
        script: str,
        label: str,
        *,
        silence: float,
        exclusive: bool,
        on_stall: Callable[[], None] | None = None,
    ) -> None:
        self._stream = stream = _Stream(session, label, 0, silence)
        stream.on_stall = on_stall
        self._printed = bytearray()
        prologue = KEEP_INPUT + (exclusive_prologue(max(1, int(silence) - 2)) if exclusive else "")
        try:
            _protect_transfer(stream.start(sh(t"{TAKE_INPUT}{Sh(script)}"), prologue))
            while not (stream.has_begun or stream.has_ended):
                self._printed += stream.receive(wait=True)
        except BaseException as error:
            stream.close(error)  # or the script would get the host's lock later, and keep it
            raise

    def announce(self, label: str) -> None:
        """Name what is transferred from now on, for progress and errors."""
        self._stream.relabel(label)

    def send(self, data: bytes) -> bool:
        """Send input, and return whether the script took it."""
        is_taken = self._stream.write(data, self._printed.extend)
        self._stream.count(len(data))
        return is_taken

    def receive(self) -> bytes:
        """Wait for output and return it; a final line break is held back. Raises StepFailed if the script ends."""
        chunk = bytes(self._printed)
        self._printed.clear()
        while not (chunk or self._stream.has_ended):
            self._stream.count(0)
            chunk = self._stream.receive(wait=True)
        if not chunk:
            self._stream.conclude()
            raise StepFailed(f"{self._stream.place}: the script ended before it had answered")
        self._stream.count(len(chunk))
        return chunk

    def close(self) -> None:
        """End the script's input and output."""
        self._stream.close()


def with_input(script: str) -> Sh:
    """Return the sh text that runs `script` on the frames from descriptor 8."""
    # A cut connection looks like the end of the input. So the input is sent in frames, each after a line with its size,
    # and ends with the size 0. `head -c` of coreutils reads no more than it prints.
    return sh(t"""\
_ended=$(mktemp) || exit 1
trap 'rm -f "$_ended"' EXIT
input_complete() {{ [ -s "$_ended" ] || {{ echo "the input is incomplete" >&2; return 1; }}; }}
_frames() {{
  while read -r _size; do
    if [ "$_size" = 0 ]; then echo yes > "$_ended"; return; fi
    head -c "$_size" 2>/dev/null || return
  done
}}
_script() {{ :
{Sh(script.rstrip("\n"))}
}}
_frames <&8 | _script 8<&-
""")


def _protect_transfer(channel: paramiko.Channel) -> None:
    cast(Transport, channel.get_transport()).protect_transfer(channel)


def _split_into_frames(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the chunks in frames of about `CHUNK` bytes: each costs the host a process."""
    pending = bytearray()
    for chunk in chunks:
        pending += chunk
        if len(pending) >= CHUNK:
            yield b"%d\n" % len(pending) + pending
            pending.clear()
    if pending:
        yield b"%d\n" % len(pending) + pending
    yield b"0\n"


@dataclass
class _Excerpt:
    """The beginning and the end of a text of any length."""

    _kept: bytearray = field(default_factory=bytearray)

    def add(self, data: bytes) -> None:
        self._kept += data
        if len(self._kept) > 2 * _KEPT:
            self._kept[_KEPT:-_KEPT] = b"\n...\n"

    def text(self) -> str:
        return self._kept.decode("utf-8", "backslashreplace")


class _Stream:
    """A running script of one piece (`shell.compose`), whose output is separated from its framing as it arrives."""

    _channel: paramiko.Channel
    on_stall: Callable[[], None] | None = None
    _stalled = 0.0

    def __init__(self, session: SshSession, label: str, total: int, silence: float) -> None:
        self._session, self._label, self._total, self._silence = session, label, total, silence
        self._marker = new_marker()
        self._begin, self._end = f"\n{self._marker} begin 0\n".encode(), f"\n{self._marker} end 0 ".encode()
        self._framing, self._errors = _Excerpt(), _Excerpt()
        self._held = b""  # output that may be the first part of a line of the framing
        self._done, self._reported = 0, 0.0
        self._active = time.monotonic()
        self._is_started = self._is_past_output = False
        self.has_begun = self.has_ended = False
        self._span: trace.TraceSpan | None = trace.TraceSpan(session.name, lambda: label)
        self._execution: recording.NewExecution | None = None
        self._status: int | None = None

    def __enter__(self) -> _Stream:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.close(error)

    def record(self, script: str) -> None:
        """Record the script of a change, and its status when the stream is closed."""
        self._execution = recording.sending(self._session.name, self._label, script)

    def close(self, error: BaseException | None = None) -> None:
        """Close the channel, end the trace span with `error`, and record a change's exit status. Acts only once."""
        if self._is_started:
            channels.close(self._channel)
        span, self._span = self._span, None
        if span is None:
            return
        if self._status is not None:
            span.status = f"exit status {self._status}"
        span.end(error)
        if self._execution is not None and self._status is not None:
            self._execution.end(self._status)

    @property
    def is_over(self) -> bool:
        """Whether the piece has ended, or the connection."""
        return self.has_ended or self._is_past_output

    def start(self, script: str, prologue: str = "") -> paramiko.Channel:
        """Start the script, and return its channel. It is in braces, so the shell reads all of it and nothing more."""
        text = compose([Piece("0", script)], self._marker, BEATING + prologue)
        self._channel = self._session.start(sh(t"{{\n{text}}}\n"), time.monotonic() + max(self._silence, _START))
        self._is_started = True
        self._channel.settimeout(0.2)
        self._arrival = channels.Arrival(self._channel)
        return self._channel

    def output(self) -> Iterator[bytes]:
        """Yield the rest of the piece's output."""
        self._active = time.monotonic()
        while not self.has_ended:
            if chunk := self.receive(wait=True):
                yield chunk
                self._active = time.monotonic()  # the reader's time is not the script's silence

    def receive(self, *, wait: bool) -> bytes:
        """Return the piece's output that has arrived, which may be none; with `wait`, then pause up to a second. Store
        its standard error, set `has_ended`, and call `on_stall` if due. Raises HostTimeout and HostUnreachable.
        """
        channel = self._channel
        is_last = channel.eof_received or channel.closed
        try:
            errors = channel.recv_stderr(CHUNK) if channel.recv_stderr_ready() else b""
            data = channel.recv(CHUNK) if channel.recv_ready() else b""
        except channels.BROKEN as error:  # reading also sends: it adjusts the window
            raise self._build_lost_error(reason_of(error)) from error
        if data or BEAT.encode() in errors:
            self._active = time.monotonic()
            self.count(0)
        self._errors.add(errors.replace(BEAT.encode(), b""))
        idle = time.monotonic() - self._active
        if not (data or errors):
            # A daemon that the script started may keep the output open.
            is_left_open = self._is_past_output and channel.exit_status_ready() and idle > EOF_GRACE
            self.has_ended = bool(is_last or is_left_open)
            if wait and not self.has_ended:
                self._arrival.take(1.0)
        if idle > self._silence and not self.has_ended:
            message = f"{self.place}: no progress for {duration(self._silence)} after {size(self._done)}"
            raise HostTimeout(message, "check the host (load, disk, a hanging mount), then repeat this command")
        has_stalled = not self.has_ended and min(idle, time.monotonic() - self._stalled) > STALL
        # In an outage of the network, a script of `on_stall` would time out, which closes the connection.
        if self.on_stall and has_stalled and cast(Transport, channel.get_transport()).is_answering:
            self.on_stall()
            self._stalled = time.monotonic()
        return self._strip_framing(data)

    def _strip_framing(self, data: bytes) -> bytes:
        """Return the script's own output in `data`. Store the rest in `_framing`, and track its begin and end."""
        data, self._held = self._held + data, b""
        if not self.has_begun:
            noise, line, data = data.partition(self._begin)
            if not line:
                self._framing.add(noise if self.has_ended else self._hold_back_partial_marker(noise))
                return b""
            self._framing.add(noise + line)
            self.has_begun = True
        if self._is_past_output:
            self._framing.add(data)
            return b""
        output, line, rest = data.partition(self._end)
        self._framing.add(line + rest)
        self._is_past_output = bool(line)
        return output if line else self._hold_back_partial_marker(output)

    def _hold_back_partial_marker(self, data: bytes) -> bytes:
        """Return `data` without a tail that may begin a marker line. Keep that tail in `_held` for the next call."""
        start = data.rfind(b"\n", -len(self._begin))
        if start < 0 or not (self._begin.startswith(data[start:]) or self._end.startswith(data[start:])):
            return data
        self._held = data[start:]
        return data[:start]

    def send(self, frame: bytes, printed: _Excerpt) -> bool:
        """Send a frame, and return whether the script took it. What it prints meanwhile is added to `printed`."""
        if not self.write(frame, printed.add):
            return False
        self.count(len(frame) - frame.index(b"\n") - 1)
        return True

    def write(self, data: bytes, collect: Callable[[bytes], None]) -> bool:
        """Send data, and return whether the script took it. `collect` is called with what it prints meanwhile."""
        self._active, sent = time.monotonic(), 0
        while sent < len(data):
            collect(self.receive(wait=False))
            if self.is_over:
                return False
            try:
                count = self._channel.send(data[sent : sent + _KEPT])
            except TimeoutError:
                continue
            except channels.BROKEN as error:
                if self._channel.closed:
                    return False
                raise self._build_lost_error(reason_of(error)) from error
            self._active, sent = time.monotonic(), sent + count
        return True

    def relabel(self, label: str) -> None:
        """Begin to count another transfer."""
        self._label, self._done = label, 0
        self.count(0)

    def count(self, more: int) -> None:
        """Add to the transferred bytes, and report them once a second."""
        self._done += more
        if time.monotonic() - self._reported >= 1:
            self._reported = time.monotonic()
            step = self._label if self._total or not self._done else f"{self._label}: {size(self._done)}"
            done = min(self._done, self._total)
            emit_progress(step, host=self._session.name, done=done, total=self._total, unit="bytes")

    def conclude(self) -> None:
        """Store the script's exit status; raise unless it is 0. After a lack of space, measure the host's disks."""
        reader = TranscriptReader(self._marker)
        reader.feed("out", self._framing.text())
        reader.feed("err", self._errors.text())
        transcript = reader.close()
        frame = transcript.frames.get("0")
        if frame is None or frame.status is None:
            self._channel.status_event.wait(self._silence)
            if self._channel.exit_status == -1:
                raise self._build_lost_error("the script ended without an exit status")
            error = self._session.broken_off(self._channel.exit_status & 0xFF, transcript)
            raise explain_failure(self._session, error) or error
        self._status = frame.status
        if frame.status:
            message = mask(frame.err.strip())[-2000:] or "no message"
            error = StepFailed(f"{self.place}: exit status {frame.status}: {message}")
            raise explain_failure(self._session, error) or error

    @property
    def place(self) -> str:
        return f"{self._session.name}: {self._label}"

    def _build_lost_error(self, reason: str) -> HostUnreachable:
        return HostUnreachable(
            f"{self.place}: connection lost after {size(self._done)} ({reason})", "repeat this command"
        )
