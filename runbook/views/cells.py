"""Cells that have a text for people and a value for pandas, and the frame of their values.

A table is built once, as it is shown and recorded. Plain numbers need nothing. A time, a size or a flag is a `Cell`:

    cells = pd.DataFrame([("node1", flag_cell(True), time_cell(started))], columns=[...], dtype=object)

`to_typed(cells)` then has the dtypes `boolean` and `datetime64`. No type is guessed from a text: `1.10` is a version.
"""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Self

lazy import humanize
lazy import pandas as pd

TIME = "datetime64[ns, UTC]"
SPAN = "timedelta64[ns]"
_INFERRED = {
    "string": "str",
    "empty": "str",
    "integer": "Int64",
    "floating": "float64",
    "mixed-integer-float": "float64",
    "boolean": "boolean",
}
"""The dtype for each answer of `infer_dtype`."""


class Cell(str):
    """A text that stands for a `value` of the dtype `kind`; None if the value is missing.

    Build its DataFrame with `dtype=object`, because a column of strings may keep only the text.
    """

    value: object
    kind: str

    def __new__(cls, text: str, value: object, kind: str) -> Self:
        cell = super().__new__(cls, text)
        cell.value = value
        cell.kind = kind
        return cell

    def __reduce__(self) -> tuple[type[Self], tuple[str, object, str]]:
        return type(self), (str(self), self.value, self.kind)

    def __eq__(self, other: object) -> bool:
        # A cache of rows must tell two uptimes apart, even if both read "an hour".
        if isinstance(other, Cell) and self.value != other.value:
            return False
        return super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = str.__hash__


NO_COUNT = Cell("", None, "Int64")
NO_AMOUNT = Cell("", None, "float64")
NO_TIME = Cell("", None, TIME)
NO_SPAN = Cell("", None, SPAN)


def count_cell(count: int | None) -> int | Cell:
    """Return the count, or an empty cell that keeps its column numeric."""
    if count is None:
        return NO_COUNT
    return count


def flag_cell(value: bool, yes: str = "yes", no: str = "no") -> Cell:
    """Return a flag that is shown as the text `yes` or `no`."""
    if value:
        return Cell(yes, True, "boolean")
    return Cell(no, False, "boolean")


def time_cell(time: datetime | float | None, pattern: str = "%Y-%m-%d %H:%M:%S") -> Cell:
    """Return a time that is shown by the pattern. A number is in seconds since 1970; a time without a zone is UTC."""
    if time is None:
        return NO_TIME
    if not isinstance(time, datetime):
        time = datetime.fromtimestamp(time, UTC)
    if time.tzinfo is None:
        time = time.replace(tzinfo=UTC)
    return Cell(time.strftime(pattern), time, TIME)


def span_cell(span: timedelta | float | None, months: bool = True) -> Cell:
    """Return a duration that is shown like `3 days`. A number is in seconds."""
    if span is None:
        return NO_SPAN
    if not isinstance(span, timedelta):
        span = timedelta(seconds=span)
    return Cell(humanize.naturaldelta(span, months=months), span, SPAN)


def to_cells(column: pd.Series[Any], make_cell: Callable[[Any], Cell]) -> pd.Series[Any]:
    """Return a typed column as cells. `make_cell` gets None for a missing value."""
    if column.empty:  # no cell could carry the dtype
        return column
    values = column.astype(object).where(column.notna(), None)
    return pd.Series(list(map(make_cell, values)), column.index, dtype=object)


def to_typed(cells: pd.DataFrame) -> pd.DataFrame:
    """Return a frame with the value of each cell, a dtype for each column, and a missing value for each empty text.

    A column of collections, or of values of several types, keeps the dtype `object`.
    """
    frame = cells.copy()
    for position, (_, column) in enumerate(cells.items()):
        if isinstance(column.dtype, pd.StringDtype):
            frame.isetitem(position, column.mask(column.isin([""])).array)
        elif column.dtype == object:
            frame.isetitem(position, _to_column(column.tolist()).array)
    return frame


def _to_column(cells: Sequence[object]) -> pd.Series[Any]:
    """Return the cells' values as a typed Series; of the dtype `object` if no other holds them all."""
    values = pd.Series(list(map(_get_value, cells)), dtype=object)
    dtype = next((cell.kind for cell in cells if isinstance(cell, Cell)), None)
    dtype = dtype or _INFERRED.get(pd.api.types.infer_dtype(values.dropna()))
    if dtype is None:
        return values.infer_objects()
    try:
        return pd.Series(values.tolist(), dtype=dtype)
    except OverflowError, TypeError, ValueError:  # a host may report what no dtype holds, such as the year 1
        return values


def _get_value(cell: object) -> object:
    if isinstance(cell, Cell):
        return cell.value
    if cell is pd.NA or cell is pd.NaT or (isinstance(cell, str) and not cell):
        return None
    return cell
