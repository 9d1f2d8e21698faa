"""DataFrames whose columns have declared types, even if there are no rows."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any

lazy import numpy as np
lazy import pandas as pd

from runbook.views.cells import SPAN, TIME

Schema = Mapping[str, str]
"""The type of each column by its name."""


def typed_table(schema: Schema, columns: Mapping[str, Sequence[Any]]) -> pd.DataFrame:
    """Return a DataFrame with exactly the columns and types of the schema.

    `columns` holds the values by column name: times in seconds since 1970, spans in seconds.
    """
    return pd.DataFrame({name: _build_series(columns[name], kind) for name, kind in schema.items()})


@lru_cache(maxsize=4096)
def shared_frame(columns: tuple[str, ...], rows: tuple[tuple[object, ...], ...]) -> pd.DataFrame:
    """Return these rows as a DataFrame that must not be modified: a polled check shows the same rows many times."""
    return pd.DataFrame(list(rows), columns=list(columns), dtype=object)


def whole_numbers(texts: pd.Series[Any]) -> pd.Series[Any]:
    """Return a column of decimal digits as numbers, so that it is sorted by value; other texts count as missing."""
    return pd.to_numeric(texts, errors="coerce").astype("Int64")


def _build_series(values: Sequence[Any], kind: str) -> pd.Series[Any]:
    """Return a column of the type `kind`. Times and spans are given in seconds."""
    if kind == TIME:
        # Mesos writes microseconds, and 0 for never
        seconds = np.array([value or np.nan for value in values], dtype=float)
        return pd.Series(pd.to_datetime(seconds, unit="s", utc=True).round("us"), dtype=kind)
    if kind == SPAN:
        return pd.Series(pd.to_timedelta(np.array(values, dtype=float), unit="s"), dtype=kind)
    return pd.Series(values, dtype=kind)
