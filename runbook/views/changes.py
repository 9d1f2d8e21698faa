"""What steps have changed or found, once for all hosts that share it. Cells, terminals and reports show this model."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from runbook._util.wording import first
from runbook.views.values import changed_rows, list_values

NAMED = 5
"""Maximum number of hosts that a line names."""
TEXTS = 5
"""Maximum number of different texts that are shown for one step."""
IDLE = "(currently: nothing to do)"
"""Ends the summary of a planned step that may change only because of an earlier one."""
_IMPLIED = ("create", "edit", "replace content")
"""Summaries that add nothing to `former → new`."""


@dataclass(frozen=True)
class ChangeText:
    """The summary of a step, and the rows of its diff."""

    summary: str
    rows: tuple[str, ...]

    def for_any_host(self, name: str, address: str) -> ChangeText:
        """Return the text with placeholders for the name and the address of its host."""
        placeholders = {name: "<its name>", address: "<its address>"}
        own = re.compile(rf"(?<![\w.-])({re.escape(address)}|{re.escape(name)})(?![\w-])")
        summary, *rows = (own.sub(lambda match: placeholders[match[0]], text) for text in (self.summary, *self.rows))
        return ChangeText(summary, tuple(rows))


def describe_change(summary: str, diff: str) -> ChangeText:
    """Return the text of a change: the rows of its diff that differ, and what its summary adds to them."""
    rows = tuple(changed_rows(diff))
    is_file_of_values = diff.startswith("--- ") and list_values(diff) is not None
    if is_file_of_values and summary in _IMPLIED:
        return ChangeText("", rows)
    clauses = (clause for clause in summary.split("; ") if clause.replace(" -> ", " → ") not in rows)
    return ChangeText("; ".join(clauses), rows)


def is_idle(summary: str) -> bool:
    """Return whether a planned step has no present difference, but may change after an earlier one."""
    return summary.endswith(IDLE)


def group_hosts(texts: Sequence[tuple[str, ChangeText]], addresses: Mapping[str, str]) -> dict[ChangeText, list[str]]:
    """Return each distinct text with its hosts, given pairs of a host and its text.

    Hosts whose texts differ only in their own name or their own address, of those in `addresses`, share one.
    """
    exact = _group_by_text(texts, {})
    if len(exact) == 1 or not addresses:
        return exact
    return min(exact, _group_by_text(texts, addresses), key=len)


def _group_by_text(
    texts: Iterable[tuple[str, ChangeText]], addresses: Mapping[str, str]
) -> dict[ChangeText, list[str]]:
    """Group hosts by their texts, with placeholders for those in `addresses`."""
    groups: dict[ChangeText, list[str]] = {}
    for host, text in texts:
        key = text.for_any_host(host, addresses[host]) if host in addresses else text
        groups.setdefault(key, []).append(host)
    return groups


def abridge_hosts(names: Sequence[str], everyone: Sequence[str]) -> str:
    """Name some of `everyone`: `node1, node2`, `node1, node2, node3 and 9 more`, or `all 300 hosts`."""
    if len(names) <= NAMED:
        return ", ".join(names)
    if set(names) == set(everyone):
        return f"all {len(names):,} hosts"
    return first(names, NAMED - 2)
