"""Split shell text into commands and words, and keep where each stands. Source: POSIX, "Shell Command Language".

`shlex` gives no positions, and knows neither substitutions nor here-documents. Any text can be split, in linear time.
"""

import re
from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

SUBSTITUTION = "\ue001"
"""The character that stands for `$(…)`, `<(…)` or backquotes in the value of a word."""
_DEEPEST = 20  # substitutions in each other; a deeper one is read as text

_TOKEN = re.compile(
    r"""(?>(?:[ \t]|\\\n)*)
        (?: (?P<plain>[^ \t\n;&|<>()'"`\\\#][^ \t\n;&|<>()'"`\\]*+(?![^ \t\n;&|]))
          | (?P<newline>\n) | \#[\#\ ]*+(?P<comment>[^\n]*)
          | (?P<redirection>\d*+(?:<<[<-]?|[<>][>&|]?+(?!\()) | &>>?)
          | (?P<operator>[;&]|\|[|&]?|\(\(?|\)) | (?P<end>\Z) | (?P<word>) )""",
    re.VERBOSE,
)
_UNQUOTED = re.compile(
    r"""(?P<text>(?:[^ \t\n;&|<>()'"`\\$]+|\$\{[^{}$`'"\n]*\}|\$(?![('"]))+) | (?P<escape>\\.?)
      | (?P<substitution>[$<>]\(|`) | (?P<quote>\$?['"])
      | (?P<parenthesis>\((?:[^\s()'"`$;&|]*\))?|\)(?=[^\s;&|<>)]))""",
    re.VERBOSE | re.DOTALL,
)
_QUOTED = {
    "'": re.compile(r"(?P<text>[^']+)|(?P<quote>')"),
    "$'": re.compile(r"(?P<escape>\\['\\])|(?P<text>[^'\\]+|\\)|(?P<quote>')"),
    '"': re.compile(
        r"""(?P<escape>\\[$`"\\\n])|(?P<substitution>\$\(|`)|(?P<text>(?:[^"\\$`]+|\$(?!\())+|\\)|(?P<quote>")"""
    ),
}
# Lines that no quote, backslash or pipe joins with the next.
_WHOLE_LINES = re.compile(
    r"""(?: (?> (?: [^\n'"\\|\#]+ | \\. | \|(?![&\s]*[\n\#]) | (?<!\S)\#.* | (?<=[$\w{])\# | (?<!\$)'[^'\n]*'
                  | "(?>(?:[^"\\$`\n]+|\\.|\$(?!\()|\$\([^()'"\n]*\))*)" )* ) \n )*""",
    re.VERBOSE,
)
_ARITHMETIC = re.compile(r"\(\([^\n]{0,200}?\)\)")


class WordPart(NamedTuple):
    """A part of a word: its value, where it stands, the quote around it, and its commands if it is a substitution."""

    value: str
    start: int
    end: int
    quote: str = ""
    commands: tuple[ShellCommand, ...] = ()


class Word(NamedTuple):
    """A word. `value` is what the program gets, with variables as they are written."""

    value: str
    start: int
    end: int
    pieces: tuple[WordPart, ...]


@dataclass(slots=True)
class ShellCommand:
    """A simple command. `others` are comments and the files of redirections; `reader` gets its output by a pipe."""

    words: list[Word] = field(default_factory=list)
    others: list[Word] = field(default_factory=list)
    here_strings: list[Word] = field(default_factory=list)
    reader: ShellCommand | None = None


class ShellText:
    """A script, split.

    documents: where the bodies of here-documents stand, each from the line break before it.
    malformed_from: the beginning of the first line with a quote or a substitution that is never closed, if any.

    `places` are offsets of interest, and must include each `<<`. A self-contained line without one may be skipped.
    """

    def __init__(self, text: str, places: Sequence[int] | None = None) -> None:
        """Parse `text` into `commands`."""
        self.text = text
        self._places = places
        self.documents: list[tuple[int, int]] = []
        self.malformed_from: int | None = None
        self._position = self._line_start = 0
        self._delimiters: list[str] = []
        self._skip_lines()
        self.commands = self._read_commands("", 0)

    def _read_commands(self, closer: str, depth: int) -> tuple[ShellCommand, ...]:
        """Return the commands up to the end of the text, or the `closer` of a substitution, and advance past them.

        Here-documents and unclosed quotes are noted in `documents` and `malformed_from`.
        """
        commands = [ShellCommand()]
        writer: ShellCommand | None = None
        is_arithmetic = closer == ")" and _ARITHMETIC.match(self.text, self._position - 1) is not None
        parentheses, redirection = 0, ""
        while (token := _TOKEN.match(self.text, self._position)) and token.lastgroup != "end":
            kind, command, self._position = token.lastgroup or "", commands[-1], token.end()
            value, start = token[kind], token.start(kind)
            if (
                closer
                and kind != "comment"
                and self.text.startswith(closer, start)
                and (closer == "`" or not parentheses)
            ):
                self._position = start + 1
                return tuple(commands)
            if kind in ("plain", "word"):
                word = _make_plain_word(value, start) if value else self._read_word(closer, depth, parentheses > 0)
                self._add_word(command, word, "" if is_arithmetic else redirection)
                redirection = ""
                if writer:
                    writer.reader, writer = command, None
            elif kind == "comment":
                command.others.append(_make_plain_word(value, start))
            elif kind == "redirection":
                redirection = value.lstrip("0123456789")
            else:
                commands.append(ShellCommand())
                redirection = ""
                if value == "\n":
                    self._read_documents(closer)
                    if not depth and not writer:
                        self._skip_lines()
                elif value in ("|", "|&"):
                    writer = command
                elif value == ")":
                    parentheses = max(parentheses - 1, 0)
                    is_arithmetic = is_arithmetic and parentheses > 0
                elif value[0] == "(":
                    parentheses += len(value)
                    is_arithmetic = is_arithmetic or _ARITHMETIC.match(self.text, start) is not None
        self._position = len(self.text)
        if closer:
            self._note_malformed()
        return tuple(commands)

    def _skip_lines(self) -> None:
        """Advance the position from the start of a line past the whole lines before the next of `places`."""
        if self._places is not None:
            index = bisect_left(self._places, self._position)
            limit = self._places[index] if index < len(self._places) else len(self.text)
            if lines := _WHOLE_LINES.match(self.text, self._position, limit):
                self._position = lines.end()
        self._line_start = self._position

    def _add_word(self, command: ShellCommand, word: Word, redirection: str) -> None:
        """Add a word to `command` as its `redirection` demands, or store it as a here-document's delimiter."""
        if not redirection:
            command.words.append(word)
        elif redirection == "<<<":
            command.here_strings.append(word)
        elif redirection.startswith("<<"):
            tabs = "\t*" if redirection == "<<-" else ""
            self._delimiters.append(tabs + re.escape(word.value))
        else:
            command.others.append(word)

    def _read_word(self, closer: str, depth: int, is_in_subshell: bool) -> Word:
        """Return the word at the position, and advance past it. An unclosed quote sets `malformed_from`."""
        start, quote, limit = self._position, "", len(self.text)
        pieces: list[WordPart] = []
        while part := _QUOTED.get(quote, _UNQUOTED).match(self.text, self._position, limit):
            kind, value = part.lastgroup, part[0]
            if not quote and (value == closer or (value == ")" and is_in_subshell)):
                break
            self._position = part.end()
            if kind == "quote" and quote:
                quote = ""
            elif kind == "quote":
                quote = value.replace('$"', '"')
                if self.text.find(quote[-1], self._position) < 0:
                    limit = self._find_line_end()
            elif kind == "substitution" and depth < _DEEPEST:
                commands = self._read_commands("`" if value == "`" else ")", depth + 1)
                pieces.append(WordPart(SUBSTITUTION, part.start(), self._position, quote[-1:], commands))
            elif value != "\\\n" or kind == "text":
                pieces.append(WordPart(value[-1] if kind == "escape" else value, *part.span(), quote[-1:]))
        if quote:
            self._note_malformed()
        return Word("".join([piece.value for piece in pieces]), start, self._position, tuple(pieces))

    def _read_documents(self, closer: str) -> None:
        """Add the announced here-documents to `documents`, and advance past them. One without an end takes the rest."""
        for delimiter in self._delimiters:
            start = self._position - 1
            end = re.compile(rf"\n{delimiter}(?![^\n{closer}])").search(self.text, start)
            self.documents.append((start, end.start() if end else len(self.text)))
            if end is None:
                self._position = len(self.text)
                break
            self._position = end.end() + self.text.startswith("\n", end.end())
        self._delimiters.clear()

    def _find_line_end(self) -> int:
        end = self.text.find("\n", self._position)
        return len(self.text) if end < 0 else end

    def _note_malformed(self) -> None:
        if self.malformed_from is None:
            self.malformed_from = self._line_start


def _make_plain_word(value: str, start: int) -> Word:
    end = start + len(value)
    return Word(value, start, end, (WordPart(value, start, end),))
