"""Read the variables and the command of a start script without running it.

Configuration tools write wrappers that set variables, source files, and end with the daemon's command. Whatever only
running the script would show, such as the output of a program or the outcome of a condition, becomes `UNKNOWN`.

Source: POSIX, 'Shell Command Language'.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile

UNKNOWN = "‹unknown›"
"""Stands for the part of a word that cannot be determined."""

_PARENTHESES = r"\((?:[^()]|\([^()]*\))*\)"
_EXPANSION = rf"`[^`]*`|\${_PARENTHESES}|\$\{{[^}}]*\}}|\$[A-Za-z_]\w*|\$[\d@*#?$!]"
_QUOTED = rf"""'[^']*'|"(?>\\.|{_EXPANSION}|[^"\\])*\""""
_TOKEN = re.compile(rf"#[^\n]*|&&|\|\||(?>{_QUOTED}|{_EXPANSION}|{_PARENTHESES}|\\.|[<>]&|&>|[^\s;&|])+|[\n;&|]")
_PART = re.compile(rf"{_QUOTED}|{_EXPANSION}|\\.|.", re.DOTALL)
_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)(\+?)=(.*)", re.DOTALL)
_REDIRECTION = re.compile(r"[\d&]?[<>]+&?(.*)", re.DOTALL)
_FILE_TEST = re.compile(r"(?:\[\[?|test) (! )?-[efrs] (\S+)(?: \]\]?)?")
_NO_DAEMONS = frozenset(
    {"[", "[[", "test", ":", "echo", "exit", "wait", "ulimit", "umask", "cd", "sleep", "logger", "rm"}
)
_HERE_DOCUMENT = re.compile(r"""(?m)((?<!<)<<-?[ \t]*['"\\]?(\w+)\b.*\n)(?:.*\n)*?\t*\2$""")
_DEPTH = 5


@dataclass
class Shell:
    """The state of a shell that reads scripts.

    `files`: the text of the host's files, by path. `absent`: paths that are known not to exist. `places`: the file that
    set each variable. `command`: the words of the `exec`, or else of the last command. `complete`: whether every file
    that was sourced could be read.
    """

    files: Mapping[str, str] = field(repr=False)
    absent: frozenset[str] = frozenset()
    variables: dict[str, str] = field(default_factory=dict, repr=False)
    exported: set[str] = field(default_factory=set)
    places: dict[str, str] = field(default_factory=dict)
    command: list[str] = field(default_factory=list, repr=False)
    complete: bool = True
    _arguments: Sequence[str] = field(default=(), repr=False)
    _exports_all: bool = False
    _replaced: bool = False

    @property
    def environment(self) -> dict[str, str]:
        """The variables that a program would inherit."""
        return {name: value for name, value in self.variables.items() if name in self.exported}

    def export(self, variables: Mapping[str, str], place: str) -> None:
        self.variables |= variables
        self.exported |= variables.keys()
        self.places |= dict.fromkeys(variables, place)

    def command_of(self, text: str, place: str, arguments: Sequence[str] = ()) -> list[str]:
        """Interpret a script as a new process would, updating the variables. Return the command that it ends with."""
        self.variables = self.environment
        self.command = [UNKNOWN]
        self._arguments = arguments
        self._exports_all = self._replaced = False
        self._interpret_script(text, place, True, 0)
        return self.command

    def source(self, path: str, certain: bool = True, depth: int = 0) -> None:
        """Apply a file's assignments, as `.` does. `certain`: whether the shell is known to reach that command."""
        if path in self.files and depth < _DEPTH:
            self._interpret_script(self.files[path], path, certain, depth + 1)
        elif path not in self.absent:
            self.complete = False

    def _interpret_script(self, text: str, place: str, certain: bool, depth: int) -> None:
        """Apply each reachable command of `text`, from the file `place`, to this state. Nothing is really run."""
        blocks: list[bool | None] = []  # whether each open block is entered; None if that is unknown
        succeeded: bool | None = None
        for operator, words in _split_commands(text):
            while words and _is_keyword(words[0]):
                blocks = _apply_keyword(words.pop(0), blocks, succeeded)
            if not words or self._replaced or operator == "|":
                continue
            if _opens_block(words):
                blocks.append(None)
                if words[0] == "for":
                    self._mark_unknown(words[1:2], place)
            elif words[0] in ("fi", "done", "esac", "}"):
                del blocks[-1:]
            else:
                is_reached = _is_reached(blocks, operator, succeeded)
                if is_reached:
                    self._interpret_command(words, place, certain, depth)
                    succeeded = self._evaluate_file_test(words)
                elif is_reached is None:
                    self._interpret_command(words, place, certain=False, depth=depth)
                    succeeded = None

    def _evaluate_file_test(self, words: Sequence[str]) -> bool | None:
        """Return the result of a test for a file; None for any other command."""
        match = _FILE_TEST.fullmatch(" ".join(words))
        path = self._expand_word(match[2]) if match else ""
        if match is None or (path not in self.files and path not in self.absent):
            return None
        return (path in self.files) != bool(match[1])

    def _interpret_command(self, words: list[str], place: str, certain: bool, depth: int) -> None:
        """Apply one simple command to this state. Unless it is `certain` to run, what it sets becomes `UNKNOWN`."""
        if words[0].endswith(")") and "(" not in words[0][1:]:  # a pattern of `case`
            words = words[1:]
        self._assign_defaults(words, place, certain)
        assignments = list(takewhile(_ASSIGNMENT.fullmatch, words))
        command = words[len(assignments) :]
        match command:
            case [] | ["export" | "readonly" | "declare" | "local", *_]:
                exports = command[:1] == ["export"] or "-x" in words
                for word in words:
                    self._assign_variable(word, place, certain, exports=exports)
            case ["." | "source", file, *_]:
                self._source_or_forget(self._expand_word(file), certain, depth)
            case ["read", *names]:
                self._mark_unknown(filter(str.isidentifier, names), place)
            case ["unset", *names]:
                self._unset_variables(names, place, certain)
            case ["set", *options]:
                self._apply_set_options(options)
            case ["shift"] if certain:
                self._arguments = self._arguments[1:]
            case ["shift", *_]:
                self._arguments = [UNKNOWN]
            case ["eval", *_]:
                self._mark_all_unknown()
                self.command = [UNKNOWN]
            case _:
                self._record_command(command, assignments, place, certain, depth)

    def _assign_defaults(self, words: Sequence[str], place: str, certain: bool) -> None:
        """Make the assignments of each `${NAME:=default}` in a command."""
        for variable, default in re.findall(r"\$\{(\w+):?=([^}]*)\}", " ".join(words)):
            self._assign_variable(f"{variable}=${{{variable}:-{default}}}", place, certain, exports=False)

    def _source_or_forget(self, path: str, certain: bool, depth: int) -> None:
        """Apply the file `path` as `source` does. If it was not read, all variables first become `UNKNOWN`."""
        if path not in self.files and path not in self.absent:
            self._mark_all_unknown()
        self.source(path, certain, depth)

    def _unset_variables(self, names: Sequence[str], place: str, certain: bool) -> None:
        """Remove these variables; if the command is not `certain` to run, set them to `UNKNOWN` instead."""
        if not certain:
            self._mark_unknown(filter(str.isidentifier, names), place)
            return
        for name in names:
            self.variables.pop(name, None)

    def _apply_set_options(self, options: Sequence[str]) -> None:
        """Apply `set`: `--` makes the arguments `UNKNOWN`; `-a` and `+a` switch the export of all variables."""
        if "--" in options:
            self._arguments = [UNKNOWN] * 9
            return
        for sign in re.findall(r"(?:^| )([-+])(?:o allexport|[a-z]*a)", " ".join(options)):
            self._exports_all = sign == "-"

    def _record_command(
        self, command: list[str], assignments: Sequence[str], place: str, certain: bool, depth: int
    ) -> None:
        """Store a possible daemon in `self.command`, and export `assignments`. After `exec` the script has ended."""
        if command[0] in _NO_DAEMONS or command == ["exec"]:
            return
        self._replaced = command[0] == "exec"
        if self._replaced:
            command = command[1:]
        if certain:
            self.command = [part for word in command for part in self._expand_and_split(word)]
        else:
            self.command = [UNKNOWN]
        is_passed_on = self._replaced or not depth  # in a sourced file, `A=1 b` sets A only for b
        for word in assignments:
            self._assign_variable(word, place, certain and is_passed_on, exports=True)

    def _mark_unknown(self, names: Iterable[str], place: str) -> None:
        for name in names:
            self._assign_variable(f"{name}=", place, certain=False, exports=False)

    def _mark_all_unknown(self) -> None:
        """Set all variables to `UNKNOWN` and clear `complete`: unread code may have set any of them."""
        self.complete = False
        self.variables = dict.fromkeys(self.variables, UNKNOWN)

    def _assign_variable(self, word: str, place: str, certain: bool, *, exports: bool) -> None:
        """Apply `NAME=value`, `NAME+=value` or a bare `NAME` to the variables, and export it if asked."""
        name = word = re.sub(r"""^(["'])(\w+=)""", r"\2\1", word)
        if match := _ASSIGNMENT.fullmatch(word):
            name, appends, text = match.groups()
            value = self._expand_word(text) if certain and not text.startswith("(") else UNKNOWN
            self.variables[name] = (self.variables.get(name, "") if appends else "") + value
            self.places[name] = place
        elif "$" in word or "`" in word:
            self._mark_all_unknown()
        if exports or self._exports_all:
            self.exported.add(name)

    def _expand_word(self, word: str) -> str:
        return "".join(map(self._expand_part, _PART.findall(word)))

    def _expand_and_split(self, word: str) -> list[str]:
        """Expand a word of a command. The values of unquoted expansions are split at blanks."""
        if word.strip('"') in ("$@", "${@}", "$*"):
            return list(self._arguments)
        text = ""
        for part in _PART.findall(word):
            value = self._expand_part(part)
            text += re.sub(r"\s+", "\0", value) if part[0] in "$`" else value
        return list(filter(None, text.split("\0")))

    def _expand_part(self, part: str) -> str:
        """Return the value of one character, quoted string or expansion; `UNKNOWN` if only a run would show it."""
        if len(part) == 1 or part[0] == "\\":
            return part[-1]
        if part[0] == "'":
            return part[1:-1]
        if part[0] == '"':
            return re.sub(rf'\\[$`"\\]|{_EXPANSION}', lambda match: self._expand_part(match[0]), part[1:-1])
        if match := re.fullmatch(r"(?:`|\$\()\s*(?:cat\s|<)\s*(\S+?)\s*[`)]", part):
            path = self._expand_word(match[1])
            return "" if path in self.absent else self.files.get(path, UNKNOWN).rstrip("\n")
        if match := re.fullmatch(r"\$\{?(\w+)(?::-(.*))?\}|[$](\w+)", part):
            name = match[1] or match[3]
            known = self.variables | {str(number): word for number, word in enumerate(self._arguments, start=1)}
            unset = "" if self.complete and name not in ("0", "HOSTNAME", "HOME", "USER", "PWD", "PATH") else UNKNOWN
            return known.get(name, unset) or self._expand_word(match[2] or "")
        return UNKNOWN


def _is_keyword(word: str) -> bool:
    """Return whether a word precedes a command without being part of it. So does the name of a new function."""
    return word in ("if", "then", "else", "elif", "do") or word.endswith("()")


def _apply_keyword(keyword: str, blocks: list[bool | None], succeeded: bool | None) -> list[bool | None]:
    """Return whether each open block is entered after a keyword. `succeeded`: the result of the last command."""
    if keyword == "if":
        return [*blocks, True]
    if not blocks:
        return blocks
    *outer, is_entered = blocks
    if keyword == "then":
        return [*outer, is_entered and succeeded]
    if keyword == "else":
        return [*outer, _negate(is_entered)]
    if keyword == "elif":
        return [*outer, None]
    return blocks


def _opens_block(words: Sequence[str]) -> bool:
    return words[0] in ("for", "while", "until", "case") or "{" in words or words[0].endswith("(){")


def _is_reached(blocks: Sequence[bool | None], operator: str, succeeded: bool | None) -> bool | None:
    """Return whether the command after `operator` runs; None if that is unknown."""
    conditions = list(blocks)
    if operator == "&&":
        conditions.append(succeeded)
    elif operator == "||":
        conditions.append(_negate(succeeded))
    if False in conditions:
        return False
    if None in conditions:
        return None
    return True


def _negate(condition: bool | None) -> bool | None:
    return None if condition is None else not condition


def _split_commands(text: str) -> Iterator[tuple[str, list[str]]]:
    """Yield each simple command as the operator before it and its words, still quoted, without redirections."""
    words: list[str] = []
    operator, is_target = "", False
    uncommented = re.sub(r"(?m)^[ \t]*#.*", "", text)  # a backslash does not continue a comment
    for token in _TOKEN.findall(_HERE_DOCUMENT.sub(r"\1", uncommented).replace("\\\n", "") + "\n"):
        if token in ("\n", ";", "&", "|", "&&", "||"):
            if words:
                yield operator, words
                operator, words = token, []
        elif is_target or token.startswith("#"):
            is_target = False
        elif redirection := _REDIRECTION.fullmatch(token):
            is_target = not redirection[1]
        else:
            words.append(token)
