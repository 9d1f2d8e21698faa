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
