"""Standard output and error that accept every text, whatever their encoding, and even if they are closed."""

from __future__ import annotations

import contextlib
import errno
import io
import os
import sys
from collections.abc import Iterator

_NO_SYMBOL = (*range(127, 160), *range(0x2028, 0x202F), *range(0x2066, 0x206A))
"""DEL, the C1 controls, Unicode's separators of lines, and the controls that reverse the direction of text."""
VISIBLE = {code: 0x2400 + code for code in range(32) if chr(code) not in "\n\t"} | dict.fromkeys(_NO_SYMBOL, "�")
"""Table for `str.translate` that makes control characters in text from hosts or records harmless in a terminal."""


class OutputFailed(OSError):
    """Standard output cannot be written, for instance because it goes to a full disk."""


class _Output(io.TextIOWrapper):
    """Standard output that raises OutputFailed if it cannot be written; click handles a closed pipe."""

    def write(self, text: str, /) -> int:
        with _translate_write_errors():
            return super().write(text)

    def flush(self) -> None:
        with _translate_write_errors():
            super().flush()

    def close(self) -> None:
        """Flush only. The buffer belongs to the original stream, which is still in use when this one is collected."""
        if not self.closed:
            self.flush()

    def __del__(self) -> None:
        """Do not flush again: `robust_output` has handled a failure, for which Python 3.13 would print a traceback."""


@contextlib.contextmanager
def _translate_write_errors() -> Iterator[None]:
    """Raise an OSError of the `with` block as OutputFailed, except that of a closed pipe."""
    try:
        yield
    except OSError as error:
        if error.errno == errno.EPIPE:
            raise
        raise OutputFailed(error.errno, error.strerror) from error


@contextlib.contextmanager
def robust_output() -> Iterator[None]:
    """Run a command with standard output and error that accept every text, even if they are closed.

    Characters that an encoding lacks are replaced. The output of closed streams is dropped. If standard output cannot
    be written, the process ends with a message and exit status 1. Afterwards `sys.stdout` is the original stream again.
    """
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name)
        if stream is None:  # closed before the start
            setattr(sys, name, open(os.devnull, "w", encoding="utf-8"))  # noqa: SIM115 (stays open until the exit)
        elif isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="replace")
    stream, output = sys.stdout, None
    if type(stream) is io.TextIOWrapper and stream is sys.__stdout__:
        stream.flush()
        # The streams share a buffer, so that code which holds the original one can use it.
        sys.stdout = output = _Output(
            stream.buffer,
            stream.encoding,
            errors="replace",
            line_buffering=stream.line_buffering,
            write_through=stream.write_through,
        )
    try:
        try:
            yield
        finally:
            if output is not None and sys.stdout is output:  # click replaces it after a closed pipe
                sys.stdout = stream
                output.close()
    except OutputFailed as error:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # Python flushes the rest of the buffer at its exit
        message = f"Error: standard output cannot be written: {error.strerror}; its text is incomplete"
        print(message, file=sys.stderr)
        sys.exit(1)


def write_to_terminal(text: str) -> None:
    """Write to the descriptor of standard error, unless it is closed.

    A signal handler may call this, whereas print() fails if the signal has interrupted another print(). The text of a
    kernel also reaches the terminal of its launcher.
    """
    with contextlib.suppress(OSError):  # the terminal may be gone
        os.write(2, text.encode())


def print_note(text: str) -> None:
    """Print a note on standard error."""
    print(text.translate(VISIBLE), file=sys.stderr, flush=True)
