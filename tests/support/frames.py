"""What keeps a DataFrame from being used as pandas."""

import ast
import re
from typing import Any

import pandas as pd

_VALUE = re.compile(
    r"-?[\d,]+(\.\d+)?( ?([kMGT]?B|Bytes?|(second|minute|hour|day|week|month|year)s?( ago)?))?"
    r"|\d+ of \d+|\d{4}-\d\d-\d\d \d\d:\d\d(:\d\d)?|([✓✗] )?(yes|no)|True|False"
)
"""A text that is only a number, a size, a duration, a time or a flag."""
COLLECTIONS = {"involves", "items", "reserved"}
"""Columns of tuples and of mappings, for which pandas has no dtype."""
TEXTS = {
    *("section", "tag", "registry API", "id"),  # names that may consist of digits
    "ports",  # a list, which may have one element
    "value",  # of settings and gauges, each of which has its own type or unit
    "reached",  # a finding of the preflight, with its cause
}
"""Columns whose texts may look like values."""


def run_cell(source: str, names: dict[str, Any]) -> Any:
    """Run a notebook's cell with these global names, and return the value of its last expression, if it has one."""
    *statements, last = ast.parse(source).body
    if not isinstance(last, ast.Expr):
        return exec(source, names)
    exec(ast.unparse(statements), names)
    return eval(ast.unparse(last), names)


def list_untyped(frame: pd.DataFrame) -> list[str]:
    """Return a line for each column without a dtype, with an empty text, or with a value as text."""
    faults = []
    for name, column in frame.items():
        texts = [cell for cell in column if isinstance(cell, str)]
        if column.dtype == object and name not in COLLECTIONS:
            faults.append(f"{name}: dtype object")
        elif "" in texts:
            faults.append(f"{name}: an empty text")
        elif texts and name not in TEXTS and all(map(_VALUE.fullmatch, texts)):
            faults.append(f"{name}: {texts[0]!r} is a text")
    return faults
