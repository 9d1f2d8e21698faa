"""The warning of a page whose kernel has ended. The browser shows it by itself, because nothing else can."""

from __future__ import annotations

from importlib.resources import files

import anywidget
import traitlets


class ConnectionWarning(anywidget.AnyWidget):
    """Shows `warning` while the kernel does not answer the browser."""

    _esm = files(__package__).joinpath("connection.js").read_text(encoding="utf-8")
    warning = traitlets.Unicode().tag(sync=True)

    def __init__(self, warning: str) -> None:
        super().__init__(warning=warning)
        self.add_class("rc-connection")
        self.on_msg(lambda *_: self.send({}))
