"""What the adapters of tables share."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import pandas as pd

from runbook.services.common.typed_table import typed_table


def table(rows: Iterable[Mapping[str, Any]], columns: str, **types: str) -> pd.DataFrame:
    """Return a table with these columns, which are text unless `types` has another type. A row may lack values."""
    rows = list(rows)
    schema = {name: types.get(name, "string") for name in columns.split()}
    return typed_table(schema, {name: [row.get(name) for row in rows] for name in schema})


def widened(frame: pd.DataFrame, rows: Iterable[Mapping[str, Any]], columns: str, **types: str) -> pd.DataFrame:
    """Return a table with the further columns that it once had. `rows` has one row for each of its own."""
    former = table(rows, columns, **types)
    return frame.assign(**{name: former[name].array for name in former.columns if name not in frame.columns})
