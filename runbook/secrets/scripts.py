"""Mask a script, and keep each of its commands: a mask never reaches beyond a word.

The rules are those of `masking` and `programs`. They see one command at a time, as a line in which a word has neither
blanks nor quotes. Then they see each quoted word: as a script if a shell gets it, and otherwise as a text.
"""

import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate
from typing import NamedTuple

from runbook.secrets import masking
from runbook.secrets.masking import Span
from runbook.secrets.programs import READS_PASSWORD
from runbook.secrets.redaction import MASK, redact
from runbook.secrets.shell_words import SUBSTITUTION, ShellCommand, ShellText, Word
from runbook.secrets.words import compile_marks

CONTENT = "‹content›"
"""What stands in the place of a payload."""

_DEEPEST = 6  # scripts in the words of each other; a deeper one is masked as a text
_FILLER = "\ue000"
_SYNTAX = re.compile(r"""[\s'"\\;&|<>]""")
_PROSE = re.compile(r"""[\s'"]""")
_PAYLOAD_MARKS = ("<<", "export", "base64")
_MARK = compile_marks((*masking.MARKS, *_PAYLOAD_MARKS))
_NO_VARIABLE = re.compile(r"""-e(?:\n| "?[^\s='"\\]+"?\s)""")  # the most frequent mark: `set -e`, `[ -e FILE ]`
_DOCUMENT = re.compile(r"""(?<!<)<<-?[ \t]*['"\\]*[A-Za-z_].*""")
_ASSIGNED = re.compile(r"[^\s=]+=")
_HARMLESS_ARGUMENT = re.compile(r"-\w|--[a-z-]+|(?:~|\.{0,2})/[\w./-]*|\$\w+")
_PRINTS_NO_VALUE = re.compile(r"""-[neE]+|(['"]?)(?:%s|\\n|:)+\1|"?\$\w+"?""")  # an option, a format, a variable
_READS_PASSWORD = re.compile(READS_PASSWORD, re.VERBOSE)
_SHELLS = frozenset({"sh", "ash", "bash", "dash", "ksh", "zsh", "su", "runuser", "flock"})
_SCRIPT_OPTION = re.compile(r"-[a-z]*c[a-z]*|--command")
_NO_SCRIPT = re.compile(r"-|\w+=")
_KEY_LINE = re.compile(r"[A-Za-z0-9+/=]+")
# The options of these programs that take a value, and how many operands stand before the command.
_RUNNERS = {"ssh": ("BDEFIJLOQRSWbceilmopw", 1), "watch": ("n", 0), "eval": ("", 0), "trap": ("", 0)}
_PRINTERS = frozenset({"echo", "printf", "yes"})
_BEFORE_A_COMMAND = frozenset({"sudo", "xargs", "-exec", "-execdir", "then", "else", "do", "if", "!"})
_URL_PASSWORD = re.compile(r"""://[^\s/:@'"]+:([^\s/@'"]*[;&|][^\s/@'"]*)@""")
"""A password in a URL whose quotes were forgotten. The shell splits it, but it is a secret all the same."""
_TAKE_NAMES = frozenset(
    {"cat", "chgrp", "chmod", "chown", "cp", "diff", "du", "find", "grep", "head", "kill", "ln", "ls", "mkdir", "mv"}
    | {"reboot", "rm", "rmdir", "shred", "stat", "systemctl", "tail", "tar", "tee", "touch", "truncate", "wc", "yum"}
)
"""Programs whose operands are files or other names: in `rm credentials notes`, no secret follows its name."""


class Replacement(NamedTuple):
    """A part of a text, and what is shown instead."""

    start: int
    end: int
    text: str = MASK


def mask_script(script: str) -> str:
    """Return shell text without its secrets, exported values, here-documents and what it pipes to `base64`.

    >>> mask_script("docker exec -e A=b db mysql -e 'select 1;' -pX && rm -f credentials notes")
    "docker exec -e A=*** db mysql -e 'select 1;' -p*** && rm -f credentials notes"
    """
    text = redact(script)
    parts, position = [], 0
    for start, end, shown in _merge_replacements(_find_in_script(text, 0)):
        parts += [text[position:start], shown]
        position = end
    return redact("".join(parts) + text[position:])


def _find_in_script(text: str, depth: int) -> Iterator[Replacement]:
    """Yield a replacement for each secret and payload in shell text. `depth` counts the scripts around it."""
    lower = text.encode("ascii", "replace").decode().lower()  # of the same length
    if not (
        mark_positions := [mark.start() for mark in _MARK.finditer(lower) if not _NO_VARIABLE.match(text, mark.start())]
    ):
        return
    values = masking.find_in_structures(text)
    keys = [key.span() for key in masking.PRIVATE_KEY.finditer(text) if "-----END" in key[0]]
    script = ShellText(text, None if values or keys else mark_positions)
    yield from _find_in_commands(script, depth)
    yield from _find_across_words(script, values, keys)
    yield from (Replacement(*url.span(1)) for url in _URL_PASSWORD.finditer(text))
    if (start := script.malformed_from) is None:
        return
    # No shell runs this part, and its words are a guess. So it is also masked as a text, and with the quotes reversed.
    rest = text[start:]
    secrets = [Replacement(*span) for span in masking.find_secrets(rest)]
    if (document := _DOCUMENT.search(rest)) and document.end() < len(rest):
        secrets.append(Replacement(document.end(), len(rest), f"\n{CONTENT}\n"))
    for quote in "'\"":
        if quote in rest:
            secrets += _find_in_commands(ShellText(rest.replace(quote, _FILLER, 1)), _DEEPEST - 1)
    yield from (Replacement(start + secret.start, start + secret.end, secret.text) for secret in secrets)


def _find_in_commands(script: ShellText, depth: int) -> Iterator[Replacement]:
    """Yield a replacement for each here-document of a parsed script, and for the secrets in each command."""
    for start, end in script.documents:
        yield Replacement(start, end, f"\n{CONTENT}" if end < len(script.text) else f"\n{CONTENT}\n")
    for command in script.commands:
        if command.words or command.others or command.here_strings:
            yield from _find_in_command(command, script.text, depth)


def _find_across_words(script: ShellText, values: Sequence[Span], keys: Sequence[Span]) -> Iterator[Replacement]:
    """Yield the secrets of data that the shell splits: the quoted values of bare JSON, the lines of a private key."""
    if not values and not keys:
        return
    pieces = [piece for command in script.commands for word in command.words for piece in word.pieces]
    starts = [piece.start for piece in pieces]
    for start, end in values:
        index = bisect_right(starts, start) - 1
        if index >= 0 and pieces[index].quote and not pieces[index].commands and end <= pieces[index].end:
            yield Replacement(start, end)
    for start, end in keys:
        for piece in pieces[bisect_right(starts, start) : bisect_right(starts, end)]:
            if _KEY_LINE.fullmatch(piece.value) and piece.value not in _PRINTERS | _TAKE_NAMES:
                yield Replacement(piece.start, piece.end)


def _find_in_command(command: ShellCommand, text: str, depth: int, gives_secret: bool = False) -> Iterator[Replacement]:
    """Yield what to replace in a command. `gives_secret`: its output becomes a secret, as in `-p$(echo x)`."""
    words = command.words
    secrets: list[list[Replacement]] = [[] for _ in words]
    scripts: set[int] = set()
    if gives_secret or command.reader or _MARK.search(" ".join([word.value for word in words]).lower()):
        programs = [word.value.rpartition("/")[2] for word in words]
        scripts.update(_find_script_words(words, programs, text))
        for index, secret in _find_by_rules(words, programs, scripts):
            secrets[index].append(secret)
        for index, secret in _find_by_role(command, programs, text, gives_secret):
            secrets[index].append(secret)
    for index, word in enumerate(words):
        if secrets[index] or len(word.value) < word.end - word.start:  # a plain word has nothing inside
            yield from _find_in_word(word, secrets[index], index in scripts, text, depth)
    for word in command.others:
        spans = masking.find_secrets(word.value) if masking.may_have_secret(word.value) else []
        yield from _find_in_word(word, [Replacement(*span) for span in spans], False, text, depth)
    for word in command.here_strings:
        if SUBSTITUTION in word.value:
            yield from _find_in_word(word, [Replacement(0, len(word.value), CONTENT)], False, text, depth)
        else:
            yield Replacement(word.start, word.end, CONTENT)


def _find_script_words(words: Sequence[Word], programs: Sequence[str], text: str) -> Iterator[int]:
    """Yield the numbers of the quoted words that a shell reads as a script: those of `sh -c`, `ssh HOST` or `eval`."""
    has_shell, options, operands = False, "", -1
    previous = ""
    for index, word in enumerate(words):
        is_script = has_shell and _SCRIPT_OPTION.fullmatch(previous) is not None
        is_option = word.value.startswith("-") or (len(previous) > 1 and previous[0] == "-" and previous[-1] in options)
        if operands >= 0 and not is_option:
            is_script, operands = is_script or operands == 0, operands - 1
        if is_script and len(word.value) < word.end - word.start and not _NO_SCRIPT.match(text, word.start):
            yield index
        elif programs[index] in _RUNNERS:
            options, operands = _RUNNERS[programs[index]]
        has_shell, previous = has_shell or programs[index] in _SHELLS, word.value


def _find_by_rules(
    words: Sequence[Word], programs: Sequence[str], scripts: set[int]
) -> Iterator[tuple[int, Replacement]]:
    """Yield the secrets that the rules find in a command, each with the number of its word."""
    if not masking.may_have_secret(" ".join([word.value for word in words])):
        return
    line = " ".join([_SYNTAX.sub(_FILLER, word.value) or _FILLER for word in words])
    starts = list(accumulate((max(len(word.value), 1) + 1 for word in words), initial=0))
    first_blank_or_quote = [
        match.start() if (match := _PROSE.search(word.value)) else len(word.value) for word in words
    ]
    names = _find_name_operands(programs)
    for is_by_name, spans in ((True, masking.find_by_names(line)), (False, masking.find_by_programs(line))):
        for start, end in spans:
            index = bisect_right(starts, start) - 1
            value, offset = words[index].value, start - starts[index]
            if not value or offset > first_blank_or_quote[index]:  # the rules see the inside of this word later
                continue
            follows_name = is_by_name and offset == 0 and index > 0 and not words[index - 1].value.startswith("-")
            if follows_name and (index in names or _are_paths(words[index - 1].value, value)):
                continue
            if index in scripts and (offset or follows_name):
                continue
            yield index, Replacement(offset, min(end - starts[index], len(value)))
            while line[start] == "[" and end > starts[index + 1]:  # the items of a list
                index += 1
                yield index, Replacement(0, len(words[index].value))


def _find_name_operands(programs: Sequence[str]) -> set[int]:
    """Return the numbers of the words that are operands of a program of `_TAKE_NAMES`."""
    names = set()
    takes_names = False
    for index, program in enumerate(programs):
        if index == 0 or programs[index - 1] in _BEFORE_A_COMMAND:
            takes_names = program in _TAKE_NAMES
        elif takes_names:
            names.add(index)
    return names


def _are_paths(first: str, second: str) -> bool:
    return "/" in first and second.startswith(("/", "~/", "./"))


def _find_by_role(
    command: ShellCommand, programs: Sequence[str], text: str, gives_secret: bool
) -> Iterator[tuple[int, Replacement]]:
    """Yield what a command exports, and what it prints for a reader of secrets, each with the number of its word."""
    placeholder = MASK
    reader = " ".join([word.value for word in command.reader.words]) if command.reader else ""
    if "base64" in reader:
        placeholder = CONTENT
    prints_secret = gives_secret or placeholder == CONTENT or bool(reader and _READS_PASSWORD.search(reader))
    if not prints_secret and "export" not in programs:
        return
    is_printed = is_exported = False
    for index, word in enumerate(command.words):
        value = word.value
        if is_exported and (name := _ASSIGNED.match(value)):
            yield index, Replacement(name.end(), len(value))
        elif is_printed and prints_secret:
            if not _PRINTS_NO_VALUE.fullmatch(text, word.start, word.end):
                yield index, Replacement(0, len(value), placeholder)
        elif gives_secret and index and not _HARMLESS_ARGUMENT.fullmatch(value) and programs[0] not in _TAKE_NAMES:
            yield index, Replacement(0, len(value))
        is_printed = is_printed or programs[index] in _PRINTERS
        is_exported = is_exported or value == "export"


def _find_in_word(
    word: Word, secrets: list[Replacement], is_script: bool, text: str, depth: int
) -> Iterator[Replacement]:
    """Yield what to replace in a word, by its place in `text`. Extends `secrets`, the known parts of its value."""
    value = word.value
    if (is_script or _SYNTAX.search(value)) and _MARK.search(value.lower()):
        is_read = depth < _DEEPEST and (is_script or any(mark in value for mark in _PAYLOAD_MARKS))
        if is_read:
            secrets += _find_in_script(value, depth + 1)
        if not (is_read and is_script):
            secrets += (Replacement(*span) for span in masking.find_secrets(value))
    if not secrets and SUBSTITUTION not in value:
        return
    offsets = list(accumulate((len(piece.value) for piece in word.pieces), initial=0))
    hidden: set[int] = set()
    for secret in _merge_replacements(secrets):
        start = secret.start
        for index in range(bisect_right(offsets, start) - 1, bisect_right(offsets, secret.end - 1)):
            if word.pieces[index].commands:
                hidden.add(index)
                yield from _locate_in_script(word, offsets, Replacement(start, offsets[index], secret.text))
                start = offsets[index + 1]
        yield from _locate_in_script(word, offsets, Replacement(start, secret.end, secret.text))
    for index, piece in enumerate(word.pieces):
        for command in piece.commands:
            yield from _find_in_command(command, text, depth, index in hidden)


def _locate_in_script(word: Word, offsets: Sequence[int], secret: Replacement) -> Iterator[Replacement]:
    """Yield the place in the script of a part of a word's value, unless it is empty. The quotes stay balanced."""
    if secret.start >= secret.end:
        return
    first, last = bisect_right(offsets, secret.start) - 1, bisect_right(offsets, secret.end - 1) - 1
    opening, closing = word.pieces[first], word.pieces[last]
    start = opening.start + secret.start - offsets[first]
    end = closing.end - (offsets[last + 1] - secret.end)
    if opening.quote == closing.quote:
        yield Replacement(start, end, secret.text)
    elif secret.end == len(word.value):
        yield Replacement(start, word.end, secret.text + opening.quote)
    else:
        yield Replacement(start, end, secret.text + opening.quote + closing.quote)


def _merge_replacements(replacements: Iterable[Replacement]) -> list[Replacement]:
    """Return the replacements that are not empty, in order, with those that overlap as one."""
    merged: list[Replacement] = []
    for replacement in sorted(replacements, key=lambda item: (item.start, -item.end)):
        if merged and replacement.start < merged[-1].end:
            merged[-1] = merged[-1]._replace(end=max(replacement.end, merged[-1].end))
        elif replacement.start < replacement.end:
            merged.append(replacement)
    return merged
