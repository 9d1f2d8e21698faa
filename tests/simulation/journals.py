"""The stored journals of fixed scenarios, which show whether an edit of the code has changed what the product does.

`python -m tests.simulation.journals` prints the differences, and `--renew` stores today's journals.
"""

import difflib
import json
import lzma
import random
import re
import sys
from collections import Counter
from pathlib import Path

import click

from . import drawing, search
from .invariants import Entry
from .simulation import Simulation, afresh, simulated

STORED = Path(__file__).parents[1] / "payloads" / "simulation" / "journals.json.xz"
NUMBERS = range(1, 201)
"""The scenarios of seed 1 whose journals are stored."""

_VARYING_KEYS = ("time", "seconds", "read_at")
_VARYING_TEXT = {
    r"/[\w/.-]*runbook-simulation-\w+(/tmp\w+)?": "DIRECTORY",
    r"\d{4}-?\d\d-?\d\d[T ]\d\d:?\d\d(:?\d\d(\.\d+)?)?(Z|\+00:00| UTC)?": "TIME",
    r"\b\d\d:\d\d:\d\d\b": "TIME",
    r"TIME-model-[0-9a-f]{6}": "BACKUP",
    r"\b[0-9a-f]{12,}\b": "ID",
    r'\{"(boot|host|machine)[^{}]*"pid": \d+[^{}]*\}': "PROCESS",
}


def play(number: int) -> list[str]:
    """Play a scenario. Return a line for each command, for each entry that it wrote, and for its error."""
    choose = random.Random(f"1/{number}").choice
    with afresh():
        simulation = Simulation(drawing.setup(choose), Counter())
        search.play_turns(choose, simulation)
    lines = []
    for run in simulation.runs:
        lines.append(f"$ {run.command}")
        lines += map(_format_entry, run.judge.entries if hasattr(run, "judge") else ())
        lines.append(f"{type(run.error).__name__}: {run.error}" if run.error else "no error")
    return _drop_varying_text("\n".join(lines)).splitlines()


def _format_entry(entry: Entry) -> str:
    lasting = {key: value for key, value in entry.items() if key not in _VARYING_KEYS}
    return json.dumps(lasting, sort_keys=True, ensure_ascii=False, default=str)


def _drop_varying_text(text: str) -> str:
    for pattern, word in _VARYING_TEXT.items():
        text = re.sub(pattern, word, text)
    return text


def play_all(numbers: range = NUMBERS) -> dict[str, list[str]]:
    with simulated():
        return {str(number): play(number) for number in numbers}


def find_differences(journals: dict[str, list[str]]) -> list[str]:
    """Return a diff for each of these journals that is not the stored one."""
    stored = json.loads(lzma.decompress(STORED.read_bytes()))
    return [
        "\n".join(difflib.unified_diff(stored[name], lines, f"stored {name}", f"today's {name}", n=0, lineterm=""))
        for name, lines in journals.items()
        if lines != stored[name]
    ]


@click.command()
@click.option("--first", default=NUMBERS[0], show_default=True, help="The first scenario to compare.")
@click.option("--last", default=NUMBERS[-1], show_default=True, help="The last one.")
@click.option("--renew", is_flag=True, help="Store today's journals. Explain the differences in the commit message.")
def main(first: int, last: int, renew: bool) -> None:
    """Compare today's journals with the stored ones. Exit with 1 if they differ."""
    if renew:
        STORED.write_bytes(lzma.compress(json.dumps(play_all(), ensure_ascii=False, indent=0).encode()))
        return
    journals = play_all(range(first, last + 1))
    differences = find_differences(journals)
    click.echo("\n".join([*differences, f"{len(journals) - len(differences)} of {len(journals)} journals are equal"]))
    sys.exit(bool(differences))


if __name__ == "__main__":
    main()
