"""The settings of a service in its unit and drop-ins, as systemd reads them.

Sources: systemd.unit(5); systemd.exec(5); systemd.service(5); conf-parser.c and `split` in util.c of systemd 219.
"""

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping

from runbook.services.common.daemon.start_script import UNKNOWN

Settings = dict[str, list[tuple[str, str]]]
"""The values of each setting, each with its file."""

KEEPS_QUOTES = 219
"""The last version of systemd that is taken to keep quotes inside a word, as in `NO_PROXY="a,b"`."""

_ASSIGNMENT = r"""[ \t]*(\w+)[ \t]*=[ \t]*("[^"]*"|'[^']*'|.*?)[ \t\r]*$"""
_WORD_OF_219 = re.compile(r""""((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|((?:\\.|\S)+)""")


def service_settings(paths: Iterable[str], files: Mapping[str, str]) -> Settings:
    """Return the settings in the sections `[Service]` of these files. An empty value discards those before it."""
    settings: Settings = {}
    for path in paths:
        for name, text, place in service_lines(path, files):
            value = re.sub("%[%A-Za-z]", lambda specifier: "%" if specifier[0] == "%%" else UNKNOWN, text)
            settings[name] = [*settings.get(name, ()), (value, place)] if value else []
    return settings


def service_lines(path: str, files: Mapping[str, str], may_include: bool = True) -> Iterator[tuple[str, str, str]]:
    """Yield the name, the value as it is written, and the file of each setting in the section `[Service]`."""
    section = ""
    for line in files.get(path, "").replace("\\\n", " ").split("\n"):
        if line.strip().startswith("["):
            section = line.strip()
        elif (other := included(path, line)) and may_include:
            yield from service_lines(other, files, may_include=False)
        elif (match := re.match(_ASSIGNMENT, line)) and section == "[Service]":
            yield match[1], match[2], path


def included(path: str, line: str) -> str | None:
    """Return the file that a line `.include` of the unit `path` names."""
    match = re.match(r"\s*\.include\s+(\S+)", line)
    if match is None:
        return None
    return match[1] if match[1].startswith("/") else f"{path.rpartition('/')[0]}/{match[1]}"


def environment_file(text: str) -> dict[str, str]:
    """Parse an EnvironmentFile. Unlike a shell, systemd expands nothing and ignores lines with `export`."""
    lines = re.findall(f"(?m)^{_ASSIGNMENT}", text.replace("\\\n", ""))
    return {name: " ".join(split_words(value)) if value.startswith(("'", '"')) else value for name, value in lines}


def split_words(line: str) -> list[str]:
    """Split a line at blanks outside of quotes, and remove all quotes."""
    try:
        return shlex.split(line)
    except ValueError:  # an unclosed quotation mark
        return line.split()


def split_as_219(line: str) -> list[str]:
    """Split a line of a unit as systemd 219 does: quotes count only at the beginning of a word."""
    return [re.sub(r"""\\([\\"' ])""", r"\1", "".join(groups)) for groups in _WORD_OF_219.findall(line)]


def assignments(words: Iterable[str]) -> dict[str, str]:
    return dict(word.split("=", 1) for word in words if re.match(r"\w+=", word))


def expanded(command: Iterable[str], variables: Mapping[str, str]) -> list[str]:
    """Replace variables in the words of a command as systemd does: `$X` is split into words, `${X}` is not."""
    words: list[str] = []
    for word in command:
        if whole := re.fullmatch(r"\$(\w+)", word):
            words += split_words(variables.get(whole[1], ""))
        else:
            words.append(re.sub(r"\$\{(\w+)\}", lambda name: variables.get(name[1], ""), word))
    return words
