"""The values of Mesos resources and attributes as text. `runbook.site.resources` parses them."""

from runbook.site.resources import (
    Value,
)


def show(value: Value | str) -> str:
    """Format a value as Mesos accepts it in a flag."""
    match value:
        case float():
            return f"{value:.3f}".rstrip("0").rstrip(".")
        case frozenset():
            return f"{{{', '.join(sorted(value))}}}"
        case _:
            return str(value)


def readable(amount: float) -> str:
    """Format an amount for tables and messages: 65,536 or 0.25."""
    return f"{amount:,.3f}".rstrip("0").rstrip(".")
