"""Build the sh script for one SSH execution, and parse its output.

`compose` joins *pieces*, such as the probes of several steps, into one script. `TranscriptReader` splits the script's
output into one *frame* per piece, with its standard output, standard error and exit status:

    marker = new_marker()
    script = compose([Piece("kernel", "uname -r")], marker)
    reader = TranscriptReader(marker)
    reader.feed("out", output)  # while the script runs; likewise "err"
    reader.close().frames["kernel"].out

Each piece is framed by a begin line and an end line with its exit status, on both output streams. These lines contain a
random word, the *marker*, so that the output of a login profile or of a piece cannot be mistaken for them. After a lost
connection they show how far the script got. The whole script is one function that is called at the end: a shell that
received only a part of it runs nothing.

The 2016 guide uses CentOS 7, whose /bin/sh is bash 4.2. Inside `$( )` it parses `case` only if each pattern
has both parentheses, `(pattern)`, and it drops null strings in the right side of an expansion such as `${x:+'' y}`.
"""

import base64
import secrets
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from runbook._util.shell_text import Sh, sh
from runbook.hosts.executions.execution import marked
from runbook.hosts.facts.docker import LEAVE_STOPPED

EXIT = Sh("exit 0\n")
"""The last line of a script. Without it, the shell waits for another one."""


def heredoc(data: bytes) -> Sh:
    """Return a here-document with `data` in Base64, for `base64 -d`. So the data never appears in a process list."""
    encoded = base64.encodebytes(data).decode("ascii")
    return sh(t"<<'_END_'\n{Sh(encoded)}_END_")  # base64 has no underscore


def question(script: str) -> Sh:
    """Return the read-only `script`, extended so that its `docker` commands do not start a stopped Docker.

    If systemd listens on Docker's socket, any client that connects starts Docker (systemd.socket(5)).
    """
    return sh(t"{LEAVE_STOPPED}{marked(script)}") if "docker" in script else Sh(script)


@dataclass(frozen=True)
class Piece:
    """A part of a script. `key` identifies its output. If a piece with `must_succeed` fails, the script ends.

    The output is sent while the piece runs. Only the standard output of a `short` piece, such as a probe, is sent in
    one packet when the piece ends, with exactly one newline at its end. `setup` is sh text that runs first, in the
    parent shell: the variables that it sets remain for the later pieces. `subject` names the piece in the trace.
    `awaited` completes "waiting for", which the operator sees if the piece is slow. A piece that `shares_shell`
    leaves no process behind, so later scripts may use the same shell.
    """

    key: str
    text: str
    must_succeed: bool = False
    short: bool = False
    setup: str = ""
    subject: str = field(default="", kw_only=True, compare=False)
    awaited: str = field(default="", kw_only=True, compare=False)
    shares_shell: bool = field(default=False, kw_only=True, compare=False)


@dataclass
class Frame:
    """The output of one piece of a script. `status`: its exit status; None if its end marker did not arrive."""

    out: str = ""
    err: str = ""
    status: int | None = None

    @property
    def printed(self) -> str:
        """Standard output, then standard error."""
        return "\n".join(filter(None, (self.out.strip("\n"), self.err.strip("\n"))))


@dataclass
class Transcript:
    """The output of one execution: a frame per piece, in order, and whether the script reached its end.

    `pid` is the process id of the shell on the host, `shell` its version if it is bash. `noise` is output that belongs
    to no piece: that of a login profile, and errors of the shell itself. `broken` is the first frame line in a wrong
    place.
    """

    frames: dict[str, Frame] = field(default_factory=dict)
    done: bool = False
    pid: int | None = None
    noise: str = ""
    shell: str = ""
    broken: str = ""

    def lacking(self, pieces: Iterable[Piece]) -> list[str]:
        """Return the keys of the `pieces` whose exit status did not arrive.

        Pieces after a failed one with `must_succeed` are not counted: the script ended there on purpose.
        """
        lacking = []
        for piece in pieces:
            frame = self.frames.get(piece.key)
            if frame is None or frame.status is None:
                lacking.append(piece.key)
            elif piece.must_succeed and frame.status:
                break
        return lacking


def compose(pieces: Iterable[Piece], marker: str, prologue: str = "") -> Sh:
    """Return the script that runs `pieces` one after the other, each in a subshell without standard input.

    `marker` is the random word that marks the frames (`new_marker`). `prologue` is sh text that runs before the pieces
    in the parent shell. If it opens descriptor 9 (a lock), that is closed for the pieces: otherwise a daemon that a
    piece starts would keep the lock. The marker and the keys stand between quotes, so they must be plain words.
    """
    pieces = list(pieces)
    marks = [sh(t'"begin {piece.key}"') for piece in pieces] + [Sh("done")]
    parts = [_build_prelude(marker, prologue), sh(t"_mark {marks[0]}\n")]
    for piece, following in zip(pieces, marks[1:], strict=True):
        parts += [Sh(piece.setup), _wrap_piece(piece)]
        if piece.must_succeed:
            parts.append(sh(t'[ $_status -eq 0 ] || {{ _mark "end {piece.key} $_status" done; return 0; }}\n'))
        parts.append(sh(t'_mark "end {piece.key} $_status" {following}\n'))
    return Sh("").join([*parts, Sh("}\n_main\n"), EXIT])


def _build_prelude(marker: str, prologue: str) -> Sh:
    """Return the beginning of a script, up to its first piece."""
    # Each write of a program becomes a packet, which costs both sides about as much as the work of a probe. So the end
    # line of a piece and the begin line of the next one are written together; the output of a short piece is part of
    # the same write.
    return sh(t"""\
LC_ALL=C; export LC_ALL
PATH=${{_login_path:=$PATH}}:/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin; export PATH
umask 022
_out=; _newline='
'
_mark() {{
  if [ $# -eq 2 ]
  then printf '%s\\n{marker} %s\\n\\n{marker} %s\\n' "$_out" "$1" "$2"
  else printf '%s\\n{marker} %s\\n' "$_out" "$1"
  fi
  printf '\\n{marker} %s\\n' "$@" >&2
  _out=
}}
_mark "shell $$ ${{BASH_VERSION-}}"
_main() {{
{Sh(prologue.rstrip("\n"))}
""")


def _wrap_piece(piece: Piece) -> Sh:
    """Return the sh text that runs a piece in a subshell, and sets `$_status`."""
    text = Sh(piece.text.rstrip("\n"))
    if not piece.short:
        return sh(t"""\
( :
{text}
) </dev/null 9>&-
_status=$?
""")
    # The text of the piece is in a function, outside `$( )`, because old shells can misparse what is inside `$( )`.
    return sh(t"""\
_piece() {{ :
{text}
}}
_out=$( _piece </dev/null 9>&- )
_status=$?
_out=${{_out:+$_out$_newline}}
""")


def new_marker() -> str:
    """Return a random word that no output can contain by chance."""
    return f"runbook-{secrets.token_hex(12)}"


class TranscriptReader:
    """Reads the two output streams of a framed script as they arrive, and returns them as a Transcript.

    `on_mark(word, key)` is called for each `begin` and `end` line on standard output when it arrives.
    """

    def __init__(self, marker: str, on_mark: Callable[[str, str], None] | None = None) -> None:
        self._marker = marker
        self._on_mark = on_mark
        self._rest = {"out": "", "err": ""}  # by stream: the text after its last newline
        self._current: dict[str, str | None] = {"out": None, "err": None}  # by stream: the key of the running piece
        self._kept: dict[tuple[str, str | None], list[str]] = {}  # lines by stream and key; None: outside any piece
        self._frames: dict[str, Frame] = {}
        self._done: set[str] = set()
        self._pid: int | None = None
        self._shell = ""
        self.broken = ""
        self.has_begun = False  # on standard output, which a ForceCommand may hold back

    @property
    def done(self) -> bool:
        """Whether the end of the script arrived on both streams."""
        return len(self._done) == 2

    def feed(self, stream: str, text: str) -> None:
        """Parse more text of `stream`, 'out' or 'err'. An incomplete last line is kept for the next call."""
        lines = (self._rest[stream] + text).split("\n")
        self._rest[stream] = lines.pop()
        for line in lines:
            self._parse_line(stream, line)

    def close(self) -> Transcript:
        """End the reading, and return the transcript. An incomplete last line belongs to the piece that was running."""
        for stream, rest in self._rest.items():
            self._store_output(stream, rest)
            self._rest[stream] = ""
        for key, frame in self._frames.items():
            frame.out = self._join_output("out", key)
            frame.err = self._join_output("err", key)
        noise = self._join_output("out", None) + self._join_output("err", None)
        return Transcript(self._frames, self.done, self._pid, noise, self._shell, self.broken)

    def _join_output(self, stream: str, key: str | None) -> str:
        """Return what the piece `key` has printed on a stream; for None, what was printed outside any piece."""
        return "".join(self._kept.get((stream, key), ()))

    def _parse_line(self, stream: str, line: str) -> None:
        """Store a line of output or, if it begins with the marker, update the state of the frames.

        A marker line names the shell, begins or ends a piece, or ends the script. The first one in a wrong place is
        remembered as `broken`. A begin or end on standard output is also passed to `on_mark`.
        """
        words = line.split(" ")
        if words[0] != self._marker or len(words) < 2:
            self._store_output(stream, line + "\n")
            return
        current = self._current[stream]
        match words[1:]:
            case ["shell", pid, version] if pid.isdecimal() and current is None:
                self._pid, self._shell = int(pid), version
                self.has_begun |= stream == "out"
            case ["begin", key] if current is None and (stream, key) not in self._kept:
                self._frames.setdefault(key, Frame())
                self._kept[stream, key] = []
                self._current[stream] = key
            case ["end", key, status] if status.isdecimal() and current == key:
                # The newline before the end line belongs to the framing, not to the output.
                if kept := self._kept[stream, key]:
                    kept[-1] = kept[-1].removesuffix("\n")
                self._current[stream] = None
                if stream == "out":
                    self._frames[key].status = int(status)
            case ["done"] if current is None:
                self._done.add(stream)
            case _:
                self.broken = self.broken or f"'{' '.join(words[1:])}' on std{stream}"
                return
        if self._on_mark and stream == "out" and words[1] in ("begin", "end"):
            self._on_mark(words[1], words[2])

    def _store_output(self, stream: str, text: str) -> None:
        """Add text to the output of the running piece. Outside a piece it is stored as noise, unless it is blank."""
        key = self._current[stream]
        if key is not None or text.strip():
            self._kept.setdefault((stream, key), []).append(text)


def decoded(text: str) -> str:
    """Return the text that a probe printed in Base64. Bytes that are not UTF-8 are replaced."""
    return base64.b64decode(text).decode("utf-8", "replace")
