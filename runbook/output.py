"""Keep every line that a notebook's Jupyter kernel prints, and mask the secrets in it.

Masking in the kernel covers prints, results, displays, tracebacks and widgets, whichever program runs the notebook.

ipykernel publishes output on a ZeroMQ socket that drops messages without an error when its reader falls 1,000 messages
behind (nteract/nteract#4188). `keep_all` makes that socket wait for the reader (ZMQ_XPUB_NODROP, zmq_setsockopt(3)),
and joins text that is printed in quick succession into one message, so that readers keep up.

A reader that stops reading must not stop the kernel: after `PATIENCE` seconds output is cut and counted until the
reader continues. The number of lost messages is written to the notebook (standard error of the cell) and, in an open
chapter, to the journal (`output_cut`).
"""

import atexit
import contextlib
import os
import sys
import threading
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from runbook.errors import RunbookError
lazy from runbook.secrets.exits import MaskedStream, mask_outputs  # a command without a kernel may not need pydantic

PATIENCE = 20.0
"""Seconds to wait for a reader; less than the 30 s after which ipykernel gives up ending its output thread."""
PAUSE = 0.05
"""Seconds during which printed text is collected into one message: at most 20 messages per second and stream."""
RETRY = 1.0
"""Seconds between two attempts to send to a reader that stopped reading."""
KEPT = 1000
"""Maximum number of non-output messages (status, errors, …) that are kept while the reader is stalled."""

OUTPUT = frozenset({"stream", "display_data", "update_display_data", "execute_result"})
_OF_CELLS = OUTPUT | {"error", "clear_output"}
_OF_WIDGETS = frozenset({"comm_open", "comm_msg"})
DELIMITER = b"<IDS|MSG>"  # jupyter_client.session.DELIM

_publisher: Publisher | None = None


def keep_all() -> None:
    """Keep the Jupyter kernel of this process from losing output or showing secrets.

    Does nothing without a kernel, or if called again.
    """
    global _publisher
    application = sys.modules.get("ipykernel.kernelapp")
    if application is None or _publisher is not None or not application.IPKernelApp.initialized():
        return
    kernel = application.IPKernelApp.instance()
    thread = getattr(kernel, "iopub_thread", None)
    if thread is None or not hasattr(thread.socket, "setsockopt"):  # a kernel inside another program has no socket
        return
    _publisher = Publisher(thread, kernel.session)
    thread.schedule(_publisher.install)
    _keep_main_pipe(thread)
    for stream in (sys.stdout, sys.stderr):
        if (copy := getattr(stream, "_original_stdstream_copy", None)) is not None:
            _mask_echo(copy)
    atexit.register(thread.schedule, _publisher.release)
    atexit.register(_stop_control_thread, kernel.control_thread)


def _mask_echo(descriptor: int) -> None:
    """Mask what ipykernel copies to its own terminal: the output of child processes (`OutStream._watch_pipe_fd`)."""
    terminal, (reading, writing) = os.dup(descriptor), os.pipe()
    os.dup2(writing, descriptor)
    os.close(writing)
    atexit.register(os.dup2, terminal, descriptor)  # the thread ends before the kernel's last words
    stream = MaskedStream()

    def copy() -> None:
        with open(reading, errors="replace", encoding="utf-8", newline="") as lines:
            for line in lines:
                with contextlib.suppress(OSError):  # without a terminal, the pipe must still be emptied
                    os.write(terminal, stream.feed(line).encode())

    threading.Thread(target=copy, name="masked echo", daemon=True).start()


def _keep_main_pipe(thread: Any) -> None:
    """Let the main thread print during the exit, when an open chapter closes its record.

    Every 10 s ipykernel closes the pipes of ended threads (`IOPubThread._event_pipe_gc`). During the exit the main
    thread counts as ended. So its pipe is listed under a placeholder that never ends; ipykernel still closes it last.
    """
    with thread._event_pipe_gc_lock:
        if (pipe := thread._event_pipes.pop(threading.main_thread(), None)) is not None:
            thread._event_pipes[_NeverEnded()] = pipe


class _NeverEnded:
    def is_alive(self) -> bool:
        return True


def _stop_control_thread(thread: Any) -> None:
    """Stop the control thread, which answers requests such as shutdown, before ipykernel ends its output thread.

    The control thread flushes output after each request. If ipykernel 7 ends the output thread meanwhile, the
    flush never returns (`IOPubThread.schedule`), and the kernel hangs until it is killed.
    """
    if thread is not None and thread.is_alive():
        thread.stop()
        thread.join()


def listen(listener: Callable[[str, str, dict[str, Any]], None]) -> bool:
    """Call `listener` in the output thread with the type, the request's id and the content of each later output.

    Returns False if this process has no kernel whose output can be followed.
    """
    keep_all()
    if _publisher is None:
        return False
    _publisher.listener = listener
    return True


def flush() -> None:
    """Wait until the listener has all that was printed or displayed so far."""
    if _publisher is not None:
        sys.stdout.flush()
        sys.stderr.flush()
        _publisher.await_thread()


def report_cut() -> None:
    """Emit an event `output_cut` if output was lost since the last such event."""
    if _publisher is not None:
        _publisher.report()


@dataclass
class Message:
    """A message of Jupyter's protocol: its type, and its frames as they are sent, without delimiter and signature."""

    kind: str
    topic: list[bytes]
    header: bytes
    parent: bytes
    metadata: bytes
    content: bytes


class Publisher:
    """Sends a kernel's messages. All methods except `report` and `await_thread` run in ipykernel's output thread."""

    def __init__(self, thread: Any, session: Any) -> None:
        self.listener: Callable[[str, str, dict[str, Any]], None] | None = None
        self._thread = thread
        self._session = session
        self._send: Callable[..., Any] = thread.socket.send_multipart
        self._held: list[Message] = []  # text of one stream that will be sent as one message
        self._streams = {name: MaskedStream() for name in ("stdout", "stderr")}
        self._last_printed: dict[str, Message] = {}  # by stream, of which something may be waiting
        self._pausing = False
        self._stalled = False
        self._kept: deque[tuple[Sequence[bytes], dict[str, Any]]] = deque()
        self._last_cut: Message | None = None
        self._messages = self._bytes = 0  # lost since the last notice in the notebook
        self._unreported = (0, 0)  # lost since the last event
        self._reporting = threading.Lock()

    def install(self) -> None:
        """Make the output socket wait up to `PATIENCE` for its reader, and route its messages through `send`."""
        import zmq

        socket = self._thread.socket
        socket.setsockopt(zmq.XPUB_NODROP, 1)
        socket.setsockopt(zmq.SNDTIMEO, int(PATIENCE * 1000))
        socket.send_multipart = self.send

    def send(self, frames: Sequence[bytes], *flags: Any, **options: Any) -> None:
        """Mask a cell's output, and send the message. The possible beginning of a secret waits for the next one."""
        message = self._parse_frames(frames)
        if message is not None and message.kind == "stream":
            self._send_printed(message, options)
            return
        while self._last_printed:
            name, printed = self._last_printed.popitem()
            if rest := self._streams[name].flush():
                self._forward_text(self._renew_header(printed), rest, {})
        if message is not None and message.kind in _OF_CELLS | _OF_WIDGETS:
            content = self._session.unpack(message.content)
            # An echo returns what the user has just typed. A masked one would overwrite that.
            is_echo = message.kind == "comm_msg" and content["data"].get("method") == "echo_update"
            if not is_echo and (masked := mask_outputs(content)) != content:
                message.content = self._session.pack(masked)
                frames = [*self._build_signed_frames(message), *frames[len(message.topic) + 6 :]]  # and its buffers
        self._forward(frames, options, message)

    def _send_printed(self, message: Message, options: dict[str, Any]) -> None:
        """Send printed text without secrets, also those that a flush has split."""
        content = self._session.unpack(message.content)
        self._last_printed[content["name"]] = message
        if text := self._streams[content["name"]].feed(content["text"]):
            self._forward_text(message, text, options)

    def _renew_header(self, message: Message) -> Message:
        """Return a message with an id of its own: a reader rejects a signature that it has seen before."""
        return replace(message, header=self._session.pack(self._session.msg_header(message.kind)))

    def _forward_text(self, printed: Message, text: str, options: dict[str, Any]) -> None:
        message = replace(printed, content=self._session.pack({**self._session.unpack(printed.content), "text": text}))
        self._forward(self._build_signed_frames(message), options, message)

    def _forward(self, frames: Sequence[bytes], options: dict[str, Any], message: Message | None) -> None:
        """Pass a cell's output to the listener, and send the message. Printed text may be held for `PAUSE`."""
        if message is not None and self.listener is not None and message.kind in _OF_CELLS:
            request = self._session.unpack(message.parent).get("msg_id", "")
            self.listener(message.kind, request, self._session.unpack(message.content))
        if message is None or message.kind != "stream":
            self.release()
            self._send_or_keep(frames, options, message)
            return
        if self._held and (self._held[-1].topic, self._held[-1].parent) != (message.topic, message.parent):
            self.release()
        if self._pausing:
            self._held.append(message)
            return
        self._send_or_keep(frames, options, message)
        self._start_collecting()

    def await_thread(self) -> None:
        """Wait until the output thread has handled the messages so far. A stalled reader holds it for `PATIENCE`."""
        handled = threading.Event()
        self._thread.schedule(handled.set)
        handled.wait(2 * PATIENCE)

    def release(self) -> None:
        """Send the collected text as one message."""
        if not self._held:
            return
        held, self._held = self._held, []
        last = held[-1]
        texts = (self._session.unpack(message.content)["text"] for message in held)
        last.content = self._session.pack({**self._session.unpack(last.content), "text": "".join(texts)})
        self._send_or_keep(self._build_signed_frames(last), {}, last, count=len(held))

    def _start_collecting(self) -> None:
        """Collect printed text for `PAUSE` seconds, then send it. Repeat while further text arrives."""

        def over() -> None:
            self._pausing = False
            if self._held:
                self.release()
                self._start_collecting()

        self._pausing = True
        self._thread.io_loop.call_later(PAUSE, over)

    def _parse_frames(self, frames: Sequence[bytes]) -> Message | None:
        """Return the message in these ZeroMQ frames; None if they are not of Jupyter's protocol."""
        if DELIMITER not in frames:
            return None
        at = list(frames).index(DELIMITER)
        header, parent, metadata, content = frames[at + 2 : at + 6]  # after the signature
        return Message(self._session.unpack(header)["msg_type"], list(frames[:at]), header, parent, metadata, content)

    def _build_signed_frames(self, message: Message) -> list[bytes]:
        parts = [message.header, message.parent, message.metadata, message.content]
        return [*message.topic, DELIMITER, self._session.sign(parts), *parts]

    def _send_or_keep(
        self, frames: Sequence[bytes], options: dict[str, Any], message: Message | None, count: int = 1
    ) -> None:
        """Send a message made of `count` printed texts. If the reader is stalled, keep it or count it as lost."""
        import zmq

        if not self._stalled or self._try_to_resume():
            try:
                self._send(frames, **options)
            except zmq.Again:
                self._stalled = True
                self._thread.io_loop.call_later(RETRY, self._retry_while_stalled)
            else:
                return
        if message is None or (message.kind not in OUTPUT and len(self._kept) < KEPT):
            self._kept.append((frames, options))
            return
        self._last_cut = message
        size = len(message.content)
        self._messages, self._bytes = self._messages + count, self._bytes + size
        self._unreported = (self._unreported[0] + count, self._unreported[1] + size)

    def _retry_while_stalled(self) -> None:
        if self._stalled and not self._try_to_resume():
            self._thread.io_loop.call_later(RETRY, self._retry_while_stalled)

    def _try_to_resume(self) -> bool:
        """Send the loss notice and the kept messages. If all go out, end the stall, `report`, and return True."""
        import zmq

        try:
            if self._last_cut is not None:
                self._send(self._build_loss_notice(self._last_cut), zmq.NOBLOCK)
                self._last_cut, self._messages, self._bytes = None, 0, 0
            while self._kept:
                frames, options = self._kept[0]
                self._send(frames, zmq.NOBLOCK, **options)
                self._kept.popleft()
        except zmq.Again:
            return False
        self._stalled = False
        with contextlib.suppress(RunbookError):  # a journal that cannot be written; the end of the chapter reports it
            self.report()
        return True

    def _build_loss_notice(self, cut: Message) -> list[bytes]:
        """Return the frames of a stderr message that reports the lost output in the cell of `cut`."""
        text = (
            f"runbook: {self._messages} messages ({self._bytes} bytes) of output were cut here: the reader of this "
            f"kernel's output read nothing for {PATIENCE:.0f} s\n"
        )
        content = {"name": "stderr", "text": text}
        message = self._session.msg("stream", content, parent=self._session.unpack(cut.parent))
        return list(self._session.serialize(message, ident=b"stream.stderr"))

    def report(self) -> None:
        """Emit an event `output_cut` if output was lost since the last report, and reset that count."""
        from runbook import events

        with self._reporting:
            messages, size = self._unreported
            if messages:
                events.emit(event="output_cut", messages=messages, bytes=size)
                self._unreported = (self._unreported[0] - messages, self._unreported[1] - size)
