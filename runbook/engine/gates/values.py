"""The values that a gate asks about, as `former → new`."""

from collections.abc import Iterable
from dataclasses import dataclass

from runbook._util.stdio import VISIBLE
from runbook._util.wording import plural
from runbook.engine.diff import masked_diff
from runbook.engine.gates.cost_text import some
from runbook.secrets import mask_message
from runbook.views.change_table import WIDEST
from runbook.views.lines import INDENT
from runbook.views.values import changed_rows

MOST_ROWS = 40
"""Maximum number of rows of one diff."""
MOST_CHANGES = 20
"""Maximum number of different diffs."""


@dataclass(frozen=True)
class ChangedValues:
    """The `diff` of the step `label` on a host or a service. It is not masked yet."""

    host: str
    label: str
    diff: str


def format_values(changes: Iterable[ChangedValues]) -> str:
    """Return the masked rows of each diff, below its step and all hosts that share it."""
    hosts: dict[tuple[str, str], list[str]] = {}
    for change in dict.fromkeys(changes):
        if change.diff:
            hosts.setdefault((change.label, change.diff), []).append(change.host)
    lines = []
    for (label, diff), names in list(hosts.items())[:MOST_CHANGES]:
        rows = [row if len(row) <= WIDEST else f"{row[:WIDEST]}…" for row in changed_rows(masked_diff(diff))]
        if len(rows) > MOST_ROWS:
            rows[MOST_ROWS:] = [f"and {plural(len(rows) - MOST_ROWS, 'more line')}, which a plan shows"]
        lines += [mask_message(f"{some(names)}: {label}"), *(INDENT + row for row in rows)]
    if len(hosts) > MOST_CHANGES:
        lines.append(f"and {plural(len(hosts) - MOST_CHANGES, 'more change')}, which a plan shows")
    return "\n".join(lines).translate(VISIBLE)
