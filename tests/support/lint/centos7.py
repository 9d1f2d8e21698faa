"""Check that CentOS 7.2 can run a sh script, with its programs and its bash 4.2.

The table in centos7.yml lists the programs with their options and subcommands; everything else is rejected, so that
newer features need not be known here. `RULES` covers what these versions accept, but interpret differently. Scripts
that cannot be parsed are rejected as well.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

import yaml

from tests.support.paths import CHECKOUT

TABLE: Mapping[str, Any] = yaml.safe_load((CHECKOUT / "tests" / "centos7.yml").read_text())

RESERVED = frozenset(["!", "{", "}", "if", "then", "elif", "else", "fi", "while", "until", "do", "done", "esac"])
"""Reserved words that can precede a command (POSIX, 2.4)."""


# parser


@dataclass(frozen=True)
class Command:
    """A simple command, with its words as written in the script."""

    words: tuple[str, ...]
    redirected: bool = False
    """Whether its errors are discarded (`2>/dev/null`): the script expects that it can fail."""

    @property
    def plain(self) -> tuple[str, ...]:
        """The words without quotes."""
        return tuple(map(plain, self.words))


def plain(word: str) -> str:
    """Remove the quotes from a word. Expansions stay as written."""
    return re.sub(r"'([^']*)'|\"((?:[^\"\\]|\\.)*)\"|\\(.)", lambda m: next(x for x in (*m.groups(), "") if x), word)


class ScriptError(ValueError):
    """The script cannot be parsed."""


@dataclass
class _Parser:
    """Splits a script into its simple commands, including those in command substitutions."""

    text: str
    at: int = 0
    commands: list[Command] = field(default_factory=list)
    functions: set[str] = field(default_factory=set)
    heredocs: list[str] = field(default_factory=list)
    pipes: list[tuple[int, str]] = field(default_factory=list)

    def read(self, closing: str = "") -> None:
        """Parse up to `closing` (a parenthesis), or to the end."""
        words: list[str] = []
        quiet = pattern = False
        while self.at < len(self.text):
            char = self.text[self.at]
            if char == closing:
                self._end(words, quiet)
                return
            if char in " \t":
                self.at += 1
            elif self.text.startswith("\\\n", self.at):
                self.at += 2
            elif char == "#":
                self.at = self._find("\n")
            elif char in "\n;&|":
                if char == "|" and "||" not in self.text[self.at - 1 : self.at + 2]:
                    self.pipes.append((self.at, next((word for word in words if word not in RESERVED), "")))
                # `in` and `;;` are followed by a pattern, not by a command.
                pattern = words[:1] == ["case"] or self.text.startswith(";;", self.at) or (pattern and not words)
                self.at += 2 if self.text.startswith(";;", self.at) else 1
                self._end(words, quiet)
                words, quiet = [], False
                if char == "\n":
                    self._heredocs()
            elif char == "(":
                self.at += 1
                if pattern or (words[:1] == ["case"] and words[-1] == "in"):
                    while not self.text.startswith(")", self.at):
                        self._part(in_quotes=False)
                    self.at, words, pattern = self.at + 1, [], False
                elif words and self.text.startswith(")", self.at):
                    self.functions.add(words.pop())
                    self.at += 1
                else:
                    self.nested(")")
            elif match := re.compile(r"([0-9]*)(<<-?|>>|<&|>&|<|>)[ \t]*").match(self.text, self.at):
                self.at = match.end()
                target = self._word()
                if match[2].startswith("<<"):
                    self.heredocs.append(plain(target))
                quiet = quiet or (match[1], target) == ("2", "/dev/null")
            else:
                words.append(self._word())
                pattern = False
        if closing:
            raise ScriptError(f"no {closing!r} after {self.text[-60:]!r}")
        self._end(words, quiet)

    def nested(self, closing: str) -> None:
        """Parse the text in parentheses, including the closing one."""
        self.read(closing)
        if not self.text.startswith(closing, self.at):
            raise ScriptError(f"no {closing!r}")
        self.at += 1

    def _end(self, words: list[str], quiet: bool) -> None:
        while words and words[0] in RESERVED:
            words = words[1:]
        if words:
            self.commands.append(Command(tuple(words), quiet))

    def _find(self, text: str) -> int:
        position = self.text.find(text, self.at)
        return len(self.text) if position < 0 else position

    def _heredocs(self) -> None:
        while self.heredocs:
            end = self.heredocs.pop(0)
            match = re.compile(rf"(?ms)^{re.escape(end)}$\n?").search(self.text, self.at)
            if match is None:
                raise ScriptError(f"a heredoc does not end with {end}")
            self.at = match.end()

    def _word(self) -> str:
        begin = self.at
        while self.at < len(self.text) and self.text[self.at] not in " \t\n;&|()<>":
            self._part(in_quotes=False)
        if begin == self.at:
            raise ScriptError(f"{self.text[max(0, begin - 30) : begin + 10]!r}")
        return self.text[begin : self.at]

    def _part(self, *, in_quotes: bool) -> None:
        """Skip a character of a word, or the quotation or expansion that it starts."""
        char = self.text[self.at]
        if char == "\\":
            self.at += 2
        elif char == "'" and not in_quotes:
            self.at += 1
            self.at = self._find("'") + 1
        elif char == '"' and not in_quotes:
            self.at += 1
            while not self.text.startswith('"', self.at):
                if self.at >= len(self.text):
                    raise ScriptError("a double quote is not closed")
                self._part(in_quotes=True)
            self.at += 1
        elif self.text.startswith("$((", self.at):
            self.at = self._find("))") + 2
        elif self.text.startswith("$(", self.at):
            self.at += 2
            inner = _Parser(self.text, self.at, self.commands, self.functions, pipes=self.pipes)
            inner.nested(")")
            self.at = inner.at
        elif self.text.startswith("${", self.at):
            self.at += 2
            while not self.text.startswith("}", self.at):
                if self.at >= len(self.text):
                    raise ScriptError("an expansion is not closed")
                if self.text[self.at] == '"':
                    self._part(in_quotes=False)
                else:
                    self._part(in_quotes=in_quotes)
            self.at += 1
        else:
            self.at += 1


def commands(script: str) -> tuple[list[Command], set[str]]:
    """Return the simple commands of a script and the names of its functions. Raises ScriptError."""
    parser = _Parser(script)
    parser.read()
    return parser.commands, parser.functions


def plain_pipes(script: str) -> list[str]:
    """Return the lines with a pipe that hides a failure: not made by `pipeline`, and not fed by `printf` or `echo`."""
    parser = _Parser(script)
    parser.read()
    return [
        script[script.rfind("\n", 0, at) + 1 :].partition("\n")[0].strip()
        for at, feeder in parser.pipes
        if feeder not in ("printf", "echo") and not script.endswith(("|| echo $? >&7; } ", ">&6; } 7>&1 "), 0, at)
    ]


def without_quotations(script: str) -> str:
    """Remove the text in single quotes, heredocs and comments."""
    kept, at = [], 0
    pattern = re.compile(
        r"(?P<comment>(?:(?<=\s)|\A)#[^\n]*)|\\.|(?P<double>\"(?:[^\"\\]|\\.)*\")|(?P<single>'[^']*')"
        r"|<<-?\s*'?(?P<end>\w+)'?(?P<rest>[^\n]*\n)(?P<body>.*?\n)(?P=end)(?=\n|\Z)",
        re.DOTALL,
    )
    for match in pattern.finditer(script):
        kept.append(script[at : match.start()])
        at = match.end()
        if match["comment"] is not None:
            continue
        kept.append("''" if match["single"] == "''" else "'x'" if match["single"] is not None else "")
        if match["single"] is None:
            kept.append(f"<<{match['end']}{match['rest']}" if match["end"] else match[0])
    return "".join([*kept, script[at:]])


# programs

WRAPPERS: Mapping[str, int] = {
    "timeout": 1,
    "flock": 1,
    **dict.fromkeys(("xargs", "env", "nsenter", "command", "exec", "nohup", "sudo"), 0),
}
"""Programs that run another program, with the number of operands that precede it."""


def problems_of_command(words: Sequence[str], functions: set[str]) -> Iterator[str]:
    """Yield the programs, options and subcommands that CentOS 7 does not have."""
    while words and re.match(r"\w+=", words[0]):
        words = words[1:]
    if not words or words[0] in ("for", "case"):
        return
    if words[0].startswith(("$", '"$', "/", "./")) and words[0] != "/bin/sh":
        return  # a path from the parameters, like the script of ZooKeeper
    name, arguments = words[0].rpartition("/")[2], list(words[1:])
    if name in functions:
        programs = [at for at, word in enumerate(arguments) if word in ("docker", "nsenter", "systemctl")]
        if programs:
            yield from problems_of_command(arguments[programs[0] :], functions)
        return
    entry = TABLE["programs"].get(name)
    if entry is None:
        yield f"{name}: not in centos7.yml; if CentOS 7 has it, add it with its options and their source"
        return
    if "builtin" in entry:
        if name in ("command", "exec") and arguments and not arguments[0].startswith("-"):
            yield from problems_of_command(arguments, functions)
        return
    if "verbs" in entry:
        yield from _with_verbs(name, entry, arguments)
        return
    operands = yield from _options(name, entry, arguments)
    if entry.get("no_operands") and operands:
        yield f"{name} {operands[0]}: takes no operand in CentOS 7 ({entry['source']})"
    if name in WRAPPERS:
        yield from problems_of_command(operands[WRAPPERS[name] :], functions)
    elif "operands" in entry:
        if "-exec" in operands:  # the words up to `+` or `;` are a command of their own
            start = operands.index("-exec") + 1
            end = next((at for at in range(start, len(operands)) if operands[at] in ("+", ";")), len(operands))
            yield from problems_of_command(operands[start:end], functions)
            del operands[start:end]
        for word in operands:
            if re.match("-[^0-9]", word) and word not in entry["operands"].split():
                yield f"{name} {word}: not in CentOS 7 ({entry['source']})"


def _with_verbs(name: str, entry: Mapping[str, Any], arguments: list[str]) -> Iterator[str]:
    words = yield from _options(name, entry, arguments, stop=not entry.get("permuted"))
    if not words:
        return
    verb, rest = words[0], words[1:]
    if verb.startswith("$"):
        return
    known = entry["verbs"]
    if verb not in known:
        yield f"{name} {verb}: not in CentOS 7 ({entry['source']})"
        return
    if isinstance(known, Mapping):
        yield from _options(f"{name} {verb}", {"source": entry["source"], **(known[verb] or {})}, rest)


def _options(
    name: str, entry: Mapping[str, Any], arguments: list[str], stop: bool = False
) -> Iterator[Any]:  # returns the operands
    short, long = str(entry.get("short", "")), str(entry.get("long", "")).split()
    stop = stop or short.startswith("+")
    takes = {option.rstrip("=?"): option[-1] for option in long}
    operands: list[str] = []
    left = list(arguments)
    while left:
        word = left.pop(0)
        if word == "--":
            return [*operands, *left]
        if entry.get("operands") or word == "-" or not word.startswith("-"):
            operands.append(word)
            if stop:
                return [*operands, *left]
        elif word.startswith("--"):
            option, equals, _ = word[2:].partition("=")
            if option not in takes or (equals and takes[option] not in "=?"):
                yield f"{name} --{option}{equals}: not in CentOS 7 ({entry['source']})"
            elif takes[option] == "=" and not equals and left:
                left.pop(0)
        else:
            letters = word[1:]
            while letters:
                letter, letters = letters[0], letters[1:]
                at = short.find(letter)
                if at < 0 or letter in ":+":
                    yield f"{name} -{letter}: not in CentOS 7 ({entry['source']})"
                elif short.startswith("::", at + 1):
                    letters = ""
                elif short.startswith(":", at + 1):
                    if not letters and left:
                        left.pop(0)
                    letters = ""
    return operands


# rules


@dataclass(frozen=True)
class Rule:
    """A construct that CentOS 7 accepts, but interprets differently. `finds` yields its occurrences in a script."""

    name: str
    why: str
    source: str
    finds: Callable[[str, Sequence[Command]], Iterator[str]]


def _text(pattern: str) -> Callable[[str, Sequence[Command]], Iterator[str]]:
    """Find a regular expression outside of quotations."""
    expression = re.compile(pattern, re.MULTILINE)
    return lambda script, _: (match[0].strip() for match in expression.finditer(without_quotations(script)))


def _called(
    name: str, wrong: Callable[[list[str], Command], bool]
) -> Callable[[str, Sequence[Command]], Iterator[str]]:
    """Find calls of a program with wrong arguments, including calls through `timeout` and similar programs."""

    def finds(_: str, calls: Sequence[Command]) -> Iterator[str]:
        for command in calls:
            words = list(command.plain)
            first = next((at for at, word in enumerate(words) if word == name), None)
            if first is None or not (first == 0 or words[0] in WRAPPERS or words[0] == "try" or "=" in words[0]):
                continue
            if ("sh", "-c") in pairwise(words[:first]):  # an argument of a script, as of a fact
                continue
            if wrong(words[first + 1 :], command):
                yield " ".join(words)[:120]

    return finds


def _bare_patterns(script: str, _: Sequence[Command]) -> Iterator[str]:
    """Find patterns of `case` without an opening parenthesis."""
    text = without_quotations(script)
    for match in re.finditer(
        r"\bcase\b(?:[^\n]|\\\n)*?\sin\b\s*(?P<first>[^(\s])|;;\s*(?P<next>(?!esac\b)[^(\s])", text
    ):
        at = match.start("first") if match["first"] else match.start("next")
        if text[at:].startswith("esac"):
            continue
        yield text[at : at + 40].split("\n")[0]


def _inspects_several(arguments: list[str], _: Command) -> bool:
    if not arguments or arguments[0] != "inspect":
        return False
    left, operands = arguments[1:], []
    while left:
        word = left.pop(0)
        if word in ("-f", "--format", "--type"):
            left = left[1:]
        elif not word.startswith("-"):
            operands.append(word)
    return len(operands) > 1 or any(re.fullmatch(r"\$\{?ids\}?|\$\(.*\)", word) for word in operands)


RULES: tuple[Rule, ...] = (
    Rule(
        "a pattern without its opening parenthesis",
        "bash 4.2 takes the closing one for the end of the surrounding $( )",
        "bash CHANGES, bash-4.3-alpha and 5.2 (parse_comsub)",
        _bare_patterns,
    ),
    Rule(
        "a null string in an expansion",
        "bash before 5.0 drops it next to other words",
        "bash CHANGES, bash-5.0: null strings on the rhs of expansions … discarded incorrectly",
        _text(r"\$\{\w+:?[-+=?][^}\n]*?(?:''|(?<![\w}])\"\"(?![\w$]))"),
    ),
    Rule(
        "a copy of standard input by <&0",
        "bash 4.2 then frees the buffer of a script on standard input twice; >&0 makes the same copy",
        "bash 4.2.45 under valgrind; input.c, copy_buffered_stream",
        _text(r"\d<&0"),
    ),
    Rule(
        "process substitution",
        "/bin/sh of CentOS 7 is bash in POSIX mode, which does not support it",
        "bash 4.2, POSIX mode, 6.11: process substitution is not available",
        _text(r"(?:^|\s)[<>]\("),
    ),
    Rule(
        "a command substitution in backquotes",
        "its quoting differs between shells",
        "POSIX, 2.6.3",
        _text(r"(?<!\\)`"),
    ),
    Rule(
        "journalctl --since with -n",
        "before systemd 254, it shows the first lines instead of the last: use tail",
        "lnykryn/systemd-rhel rhel-7.2, src/journal/journalctl.c:2011; systemd issues 1477, 26657",
        _called(
            "journalctl",
            lambda words, _: (
                any(word.startswith("--since") for word in words)
                and any(re.match(r"-n|--lines", word) for word in words)
            ),
        ),
    ),
    Rule(
        "docker inspect of several",
        "before 17.05, it stops at the first missing object: inspect each by itself",
        "moby v1.11.1, api/client/inspect.go, inspectElements",
        _called("docker", _inspects_several),
    ),
    Rule(
        "docker info -f without 2>/dev/null",
        "the option was added in 1.13",
        "moby v1.11.1, api/client/info.go",
        _called(
            "docker",
            lambda words, command: (
                words[:1] == ["info"] and any(word in ("-f", "--format") for word in words) and not command.redirected
            ),
        ),
    ),
    Rule(
        "systemctl kill from a rotation",
        "SELinux of 7.2 does not permit it for logrotate",
        "fedora-selinux/selinux-policy-contrib e4637c2bb",
        lambda script, calls: (
            " ".join(command.plain)
            for command in calls
            if "postrotate" in script and command.plain[:2] == ("systemctl", "kill")
        ),
    ),
    Rule(
        "marathon --version",
        "the start script of 1.1 prints its whole command line, including secrets: use rpm",
        "mesosphere/marathon v1.1.1, bin/marathon-framework",
        _called("marathon", lambda words, _: True),
    ),
    Rule(
        "a time zone with a colon",
        "`date -Iseconds` writes +0000 before 8.25, later +00:00",
        "coreutils NEWS, 8.25",
        _called("date", lambda words, _: any(re.match(r"-I|--iso-8601|--rfc-3339", word) for word in words)),
    ),
    Rule(
        "an unsupported format of stat",
        "%W (birth) is - or 0 before 8.31, and %Hd, %Ld, %r are newer",
        "coreutils v8.22, src/stat.c, print_stat; NEWS, 8.31 and 8.32",
        _called(
            "stat",
            lambda words, _: any(
                letter not in "nNdDiaAfFhuUgGtTmsBbowxXyYzZClScr%" or letter == "r"
                for before, word in zip(["", *words], words, strict=False)
                if before in ("-c", "-Lc", "--format", "--printf") or word.startswith(("--format=", "--printf="))
                for letter in re.findall(r"%[-+ #0']*[\d.]*(.)", word)
            ),
        ),
    ),
    Rule(
        "printf %q",
        "neither POSIX nor coreutils before 8.25 has it",
        "coreutils NEWS, 8.25",
        _called("printf", lambda words, _: "%q" in "".join(words[:1])),
    ),
    Rule(
        "a feature of newer awk versions",
        "gawk 4.0 has no typeof, no -i inplace and no --csv",
        "gawk NEWS, 4.1, 4.2 and 5.3",
        _called("awk", lambda words, _: bool(re.search(r"\btypeof\(|\bmkbool\(|@namespace", " ".join(words)))),
    ),
    Rule(
        "an unknown column of ps",
        "procps 3.3.10 fails with 'unknown user-defined format specifier'",
        "procps-ng v3.3.10, ps/output.c, format_array",
        _called("ps", lambda words, _: _unknown_columns(words)),
    ),
    Rule(
        "a newer template function of docker",
        "Docker 1.11 has json, split, join, title, lower, upper, and the functions of Go",
        "moby v1.11.1, utils/templates/templates.go",
        lambda _, calls: (
            match[0]
            for command in calls
            if "docker" in command.plain
            for word in command.plain
            for match in re.finditer(r"\{\{-|-\}\}|\{\{[^}]*\b(?:slice|pad|truncate|table)\b[^}]*\}\}", word)
        ),
    ),
)


def _unknown_columns(words: Sequence[str]) -> bool:
    columns = set(str(TABLE["ps_columns"]).split())
    formats = [words[at + 1] for at, word in enumerate(words[:-1]) if word in ("-o", "-eo", "-Ao", "o")]
    return any(name.partition("=")[0] not in columns for name in ",".join(formats).split(",") if name)


def violations(script: str) -> list[str]:
    """Describe everything in a script that CentOS 7 rejects or interprets differently."""
    problems = []
    calls: list[Command] = []
    functions: set[str] = set()
    try:
        calls, functions = commands(script)
    except ScriptError as error:
        problems.append(f"cannot be parsed: {error}")
    for rule in RULES:
        problems += [f"{rule.name}: {text!r}: {rule.why} ({rule.source})" for text in rule.finds(script, calls)]
    for command in calls:
        problems += problems_of_command(command.plain, functions)
    return list(dict.fromkeys(problems))
