"""Read the shell commands that a chapter's text gives under "By hand"."""

import re
from dataclasses import dataclass
from pathlib import Path

import nbformat

BLOCK = re.compile(r"^```sh\n(.*?)^```", re.MULTILINE | re.DOTALL)
_HOSTS = re.compile(r"^\*\*By hand,\*\* on (each|one|the) ", re.MULTILINE)


@dataclass(frozen=True)
class Commands:
    """The commands of one text cell. Unless they are for each host, the lab runs them on its first."""

    cell: str
    script: str
    on_each_host: bool


def read_commands(notebook: Path) -> list[Commands]:
    """Return the commands of an English notebook, in order."""
    commands = []
    for cell in nbformat.read(notebook, as_version=4).cells:
        for script in BLOCK.findall(cell.source):
            (hosts,) = _HOSTS.findall(cell.source)
            commands.append(Commands(f"{notebook.stem}: {cell.id}", script, hosts == "each"))
    return commands
