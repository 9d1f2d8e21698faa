"""The next action in what a failure has printed."""

import ast
import re

_NEXT = re.compile(r"(?m)^( *)Next: +(.*(?:\n\1 +\S.*)*)")
_FINDING = re.compile(r"(?m)^ +next(?: \(on (\S+)\))?: (.*)")
_PLAN = re.compile(r"(?m)^To apply this plan: (runbook .*)")
_LOCAL = re.compile(r"(runbook|papermill|ssh-keygen|ssh-keyscan|mkdir|chmod) .*[^.:,]")


def find_commands(text: str) -> list[tuple[str, str]]:
    """Return the commands of the first next action, each after its host; that is empty for the workstation.

    Without a next action, that of the first finding counts, and then the command that applies a plan.
    """
    if not (block := _NEXT.search(text)):
        return _FINDING.findall(text)[:1] or [("", command) for command in _PLAN.findall(text)]
    commands, sentence = [], ""
    for line in map(str.strip, block[2].splitlines()):
        if host := re.search(r"as root on (\S+):$", sentence):
            commands.append((host[1], line))
        elif _LOCAL.fullmatch(line):
            commands.append(("", line))
        else:
            sentence = f"{sentence} {line}"
            continue
        sentence = ""
    return commands


def find_settings(text: str) -> dict[str, object]:
    """Return the values that the first next action tells a person to set in a notebook."""
    block = _NEXT.search(text)
    pairs = re.findall(r'(\w+) = ("[^"]*"|True|False|\d+)', " ".join(block[2].split()) if block else "")
    return {name: ast.literal_eval(value) for name, value in pairs}
