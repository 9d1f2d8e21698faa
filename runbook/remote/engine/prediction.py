"""The summary of a step whose plan depends on an earlier step that is not applied yet."""

from __future__ import annotations

_IDLE = "(currently: nothing to do)"


def unknown_until(earlier: str, currently: str) -> str:
    """Return the summary. `earlier` is the label of that step; `currently` is the present difference, if any."""
    ending = f"(currently: {currently})" if currently else _IDLE
    return f"unknown until '{earlier}' is applied {ending}"


def is_idle(summary: str) -> bool:
    """Return whether `unknown_until` wrote this for a step without a present difference. For display only."""
    return summary.endswith(_IDLE)
