"""Record the return values of an operation's sections as `result` events of the journal.

A result has a `caption`, and `columns` and `rows` unless the caption is all. Steps and checks have their own events.
"""

import math
from collections.abc import Mapping
from dataclasses import asdict
from typing import Any

import pandas as pd

from runbook import events
from runbook.engine.checks import CheckResult
from runbook.engine.results import ApplyResult
from runbook.secrets import mask, mask_data
from runbook.site.values import shortened
from runbook.views.findings import ComparedFindings, Findings
from runbook.views.headroom import Headroom
from runbook.views.tables import Table

EVENT = "result"
ROWS = 1000
"""Maximum number of rows in an event. The notebook of the record has all."""
LONGEST = 2000
"""Maximum number of characters of a result that is no table."""


class StepTable(Table):
    """A table of steps. It is not recorded as a result, because the journal already has the steps."""


def record(title: str, value: object) -> None:
    """Emit a section's return value, masked, as a `result` event, unless other events have its content."""
    if content := _build_result_fields(value):
        events.emit(event=EVENT, title=title, **content)


def _build_result_fields(value: object) -> dict[str, Any] | None:
    """Return the fields of the `result` event for a section's return value; None if it needs no event."""
    match value:
        case None | StepTable() | ApplyResult():
            return None
        case CheckResult():
            return None if value.outcome.table is None else _convert_table(value.outcome.table, str(value))
        case Findings():
            content = _convert_table(pd.DataFrame(map(asdict, value)), value.table.caption)
            for row, finding in zip(content["rows"], value, strict=False):
                # These are not read from the cluster; masking by names would garble their options.
                row.update(hint=finding.hint, command=finding.command, involves=list(finding.involves))
                row.update(items=mask_data(list(finding.items)))
            if isinstance(value, ComparedFindings):
                content.update(gone=list(value.gone), margin=value.margin)
            return {**content, "kind": "findings"}
        case Headroom():
            return _convert_table(
                _tabulate_fullest_gauges(value),
                f"{len(value.gauges)} values measured; of each kind, the nearest to its limit",
            )
        case Table():
            hidden = {"hidden": list(value.hidden)} if value.hidden else {}
            return _convert_table(value.cells, value.caption) | hidden
        case pd.DataFrame():
            return _convert_table(value, "")
    return {"kind": "text", "caption": shortened(mask(_format_value(value)), LONGEST)}


def _convert_table(frame: pd.DataFrame, caption: str) -> dict[str, Any]:
    """Return the event fields for a table: its caption, columns, first `ROWS` rows (masked) and the rest's count."""
    index = frame.index.name
    shown = frame.head(ROWS).reset_index(drop=index is None or index in frame.columns)
    columns = [str(name) for name in shown.columns]
    cells = shown.astype(object).itertuples(index=False, name=None)
    rows = mask_data([dict(zip(columns, map(_convert_cell, row), strict=True)) for row in cells])
    return {
        "kind": "table",
        "caption": mask(caption),
        "columns": columns,
        "rows": rows,
        "more": len(frame) - len(shown),
    }


def _convert_cell(value: object) -> object:
    """Return a JSON value: a number stays one, a missing value is None, and anything else becomes its text."""
    if value is None or value is pd.NA or value is pd.NaT or (isinstance(value, float) and math.isnan(value)):
        return None
    return (
        value if isinstance(value, int) or (isinstance(value, float) and math.isfinite(value)) else _format_value(value)
    )


def _format_value(value: object) -> str:
    """Return a value as text. Data is masked first: its text no longer shows what is an environment."""
    return str(mask_data(value) if isinstance(value, Mapping | list | tuple) else value)


def _tabulate_fullest_gauges(headroom: Headroom) -> pd.DataFrame:
    """Return a row for each kind of value: the number of measurements, and the one that is nearest to its limit."""
    rows: dict[str, dict[str, object]] = {}
    for gauge in sorted(headroom.gauges, key=lambda gauge: -gauge.share):
        if gauge.name not in rows:
            count = sum(other.name == gauge.name for other in headroom.gauges)
            nearest = {"nearest": gauge.subject, "value": gauge.value, "% of limit": round(100 * gauge.share, 1)}
            rows[gauge.name] = {"what": gauge.name, "measured": count, **nearest}
    return pd.DataFrame(rows.values())
