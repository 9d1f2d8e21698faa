"""The next action in what a failure has printed."""

import ast
import re
from dataclasses import dataclass

_NEXT = re.compile(r"(?m)^( *)Next: +(.*(?:\n\1 +\S.*)*)")
_LAST_WORDS = re.compile(r"(?m)(?:^To apply this plan|^To plan the repair|\brun): (runbook (?!.*\bSITE\b).*)")
_LOCAL = re.compile(r"(?:!\S*/)?((?:runbook|papermill|ssh-keygen) .*[^.:,])")
_SETTING = re.compile(r'(\w+) = ("[^"]*"|True|False)')


@dataclass(frozen=True)
class Command:
    """A line for `host`, or for the workstation."""

    line: str
    host: str = ""


@dataclass(frozen=True)
class RunAll:
    """Set `values` in the linked notebook, or else in the present one, and run all its cells."""

    link: str
    values: dict[str, str]


@dataclass(frozen=True)
class RunLastCell:
    """Finish the present notebook."""


type Step = Command | RunAll | RunLastCell


def find_steps(text: str) -> list[Step]:
    """Return the steps under each `Next`, without repetitions.

    If they have none, a command that ends a line of advice counts.
    """
    steps: list[Step] = []
    for _, block in _NEXT.findall(text):
        host = sentence = ""
        for line in map(str.strip, block.splitlines()):
            if local := _LOCAL.fullmatch(line):
                steps.append(Command(local[1]))
            elif host and not line[0].isupper():
                steps.append(Command(line, host))
            else:
                sentence = f"{sentence} {line}"
                host = "".join(re.findall(r"as root on (\S+):$", sentence))
                if "run all cells" in line.lower():
                    steps += [RunLastCell()] * ("run the last cell" in line.lower())
                    link = "".join(re.findall(r"(?i)open the notebook \S+ <(\S+)>", line)[:1])
                    steps.append(
                        RunAll(link, {name: ast.literal_eval(value) for name, value in _SETTING.findall(line)})
                    )
    if not steps:
        steps += map(Command, _LAST_WORDS.findall(text)[-1:])
    return [step for place, step in enumerate(steps) if step not in steps[:place]]
