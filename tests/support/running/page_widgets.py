"""How tests find the widgets of a page, and wait for the threads that fill them."""

from collections.abc import Callable, Iterator
from typing import Any

import ipywidgets

from runbook._util.concurrency import poll


def until(condition: Callable[[], object], seconds: float = 120.0) -> None:
    """Wait until `condition` returns a true value; fail after `seconds`."""
    assert poll(condition, seconds=seconds, interval=0.005)


def widgets(root: Any) -> Iterator[Any]:
    """Yield a widget and all that it contains."""
    yield root
    for child in getattr(root, "children", ()):
        yield from widgets(child)


def labelled(root: Any, label: str) -> Any:
    """Return the only button or field with this label."""
    (widget,) = (widget for widget in widgets(root) if getattr(widget, "description", None) == label)
    return widget


def html_of(root: Any) -> str:
    """Return the HTML of all texts in a widget."""
    return "".join(widget.value for widget in widgets(root) if isinstance(widget, ipywidgets.HTML))
