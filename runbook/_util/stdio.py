"""Standard output and error that accept every text, whatever their encoding, and even if they are closed."""

import contextlib
import io
import os
import sys

_NO_SYMBOL = (*range(127, 160), *range(0x2028, 0x202F), *range(0x2066, 0x206A))
"""DEL, the C1 controls, Unicode's separators of lines, and the controls that reverse the direction of text."""
VISIBLE = {code: 0x2400 + code for code in range(32) if chr(code) not in "\n\t"} | dict.fromkeys(_NO_SYMBOL, "�")
"""Table for `str.translate` that makes control characters in text from hosts or records harmless in a terminal."""


def accept_any_text() -> None:
    """Let standard output and error replace the characters that their encoding lacks.

    A closed stream is opened on /dev/null; otherwise the next file, such as a journal, would get its descriptor.
    """
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name)
        if stream is None:
            setattr(sys, name, open(os.devnull, "w", encoding="utf-8"))  # noqa: SIM115 (stays open until the exit)
        elif isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="replace")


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
