"""Scrolling to a panel that appears far from the button that caused it."""

from importlib.resources import files

import anywidget
import traitlets


class ScrollAnchor(anywidget.AnyWidget):
    """An invisible child of a panel, which lets the kernel scroll to that panel."""

    _esm = files(__package__).joinpath("scrolling.js").read_text(encoding="utf-8")
    requests = traitlets.Int().tag(sync=True)

    def __init__(self) -> None:
        super().__init__(layout={"display": "none"})

    def reveal(self) -> None:
        """Scroll until the panel is in view. Call it after the panel has its content."""
        self.requests += 1
