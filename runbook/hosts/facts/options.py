"""The one parser of the options on a daemon's command line.

Sources: stout's `flags.hpp` (Mesos); Scallop (Marathon); Go's `pflag` (Docker).
"""

from collections.abc import Iterable
from typing import NamedTuple


class CommandOption(NamedTuple):
    """An option as it is written, with its dashes. `value`: None for a switch."""

    name: str
    value: str | None


def parse_options(
    words: Iterable[str], *, separate: bool = True, several: bool = True, prefixes: tuple[str, ...] = ("-",)
) -> list[CommandOption]:
    """Return the options among some words, in their order.

    `separate`: whether the words after an option are its value, as for Marathon and Docker. Mesos needs `=`.
    `several`: whether a value may have more than one word, as for Marathon.
    `prefixes`: what an option may begin with.
    """
    options: list[CommandOption] = []
    for word in words:
        if word.startswith(prefixes) and word != "--":
            name, equals, value = word.partition("=")
            options.append(CommandOption(name, value if equals else None))
        elif separate and options and (several or options[-1].value is None):
            name, begun = options.pop()
            options.append(CommandOption(name, word if begun is None else f"{begun} {word}"))
    return options


def parse_flags(words: Iterable[str], *, separate: bool = False) -> dict[str, str]:
    """Return the flags of Mesos or Marathon by their names without dashes. `--x` is `true`, and `--no-x` is `false`."""
    flags = {}
    for option, value in parse_options(words, separate=separate, prefixes=("--",)):
        name = option.removeprefix("--")
        if value is not None:
            flags[name] = value
        elif name.startswith("no-"):
            flags[name.removeprefix("no-")] = "false"
        else:
            flags[name] = "true"
    return flags
