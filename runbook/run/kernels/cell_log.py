"""The cells that this Jupyter kernel has run, with their outputs as a frontend would show them.

The outputs are taken from the socket on which the kernel publishes them (`runbook.output`). ipykernel's display hooks
would miss printed text, and the displays of other threads.
"""

import itertools
import threading
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import cache
from typing import Any

from IPython.core.getipython import get_ipython

from runbook import output

LARGEST_OUTPUT = 64 * 2**20
"""Maximum number of characters of output that a notebook keeps per cell."""
_RESERVE = 2**20
"""Further characters for what follows too much printing: results, displays and standard error."""
_WIDGET = "application/vnd.jupyter.widget-view+json"

Output = dict[str, Any]
"""An output as a notebook stores it. While it can be updated, it also has the key `transient`."""


@dataclass(eq=False)
class RanCell:
    """One run of a cell. `cell_id` is the frontend's id of the cell, and `request` that of the request to run it.

    A cell that ran before the log began has no times and no outputs. `number` counts the others, from 1.
    In the log, the `text` of a stream is a list of pieces.
    """

    source: str
    count: int | None
    cell_id: str | None = None
    request: str = ""
    began: datetime | None = None
    ended: datetime | None = None
    outputs: list[Output] = field(default_factory=list)
    number: int = 0
    size: int = 0
    is_cut: bool = False
    clears_next: bool = False

    def add(self, kind: str, content: dict[str, Any]) -> None:
        """Add a message to `outputs`, after any pending clear. One notice replaces what exceeds the limit.

        Of a text, the beginning is kept. An error is always kept.
        """
        if self.clears_next:
            self.clear()
        room = LARGEST_OUTPUT - self.size
        if content.get("name") != "stdout":
            room += _RESERVE
        size = measure_output(content)
        if kind == "error" or size <= room:
            self._append_output(kind, content)
            return
        if kind == "stream" and room > 0:
            self._append_output(kind, {**content, "text": content["text"][:room]})
        if not self.is_cut:
            self.is_cut = True
            notice = f"runbook: output was cut here; a notebook keeps {LARGEST_OUTPUT} characters per cell\n"
            self._append_output("stream", {"name": "stderr", "text": notice})

    def clear(self) -> None:
        """Remove all outputs. They no longer count for the limit."""
        self.outputs, self.size = [], 0
        self.is_cut = self.clears_next = False

    def _append_output(self, kind: str, content: dict[str, Any]) -> None:
        self.size += measure_output(content)
        last = self.outputs[-1] if self.outputs else {}
        if kind != "stream":
            self.outputs.append({"output_type": kind, **content})
        elif last.get("output_type") == "stream" and last["name"] == content["name"]:
            last["text"].append(content["text"])
        else:
            self.outputs.append({"output_type": kind, **content, "text": [content["text"]]})


def measure_output(content: dict[str, Any]) -> int:
    """Return the number of characters with which the content of a kernel's message counts for `LARGEST_OUTPUT`."""
    return len(content.get("text", "")) + sum(len(str(value)) for value in content.get("data", {}).values())


class CellLog:
    """Follows the cells of this kernel from its creation on. `on_change` is called before and after each cell."""

    def __init__(self, shell: Any) -> None:
        self.on_change: Callable[[], None] | None = None
        self._shell = shell
        self._turn = threading.Lock()  # outputs arrive in ipykernel's output thread
        self._numbers = itertools.count(1)
        self._changed: set[RanCell] = set()
        self._nested: list[Any] = []  # IPython's descriptions of the cells that run within the running one
        history = shell.history_manager.input_hist_raw[1:-1]  # the first is empty, and the last is running
        failed = shell.history_manager.exceptions  # they have prepared nothing, and their errors are not in the log
        self._cells = [RanCell(source, count) for count, source in enumerate(history, 1) if count not in failed]
        request = shell.kernel.get_parent("shell")
        self._add_cell(request.get("content", {}).get("code", ""), len(history) + 1)
        shell.events.register("pre_run_cell", self._begin_cell)
        shell.events.register("post_run_cell", self._end_cell)

    def list_cells(self) -> list[RanCell]:
        """Return copies of the cells in the order in which they ran, with the outputs that a file can show."""
        output.flush()
        with self._turn:
            return [replace(cell, outputs=_select_static(cell.outputs)) for cell in self._cells]

    def take_changed(self) -> list[RanCell]:
        """Return such copies of the cells that have begun, ended or got output since the last call."""
        output.flush()
        with self._turn:
            changed, self._changed = sorted(self._changed, key=lambda cell: cell.number), set()
            return [replace(cell, outputs=_select_static(cell.outputs)) for cell in changed]

    def forget(self, keeps: Callable[[RanCell], bool]) -> None:
        """Drop the cells that have ended, except those for which `keeps` is true."""
        with self._turn:
            self._cells = [cell for cell in self._cells if keeps(cell) or (cell.began and not cell.ended)]
            self._changed.intersection_update(self._cells)

    def receive(self, kind: str, request: str, content: dict[str, Any]) -> None:
        """Add a kernel message to the outputs of the cell that `request` ran, or clear or update those outputs."""
        with self._turn:
            if kind == "update_display_data":
                self._update_display(content)
                return
            cell = next((cell for cell in reversed(self._cells) if cell.request == request), None)
            if cell is None or not request:  # the handler of a widget has sent it
                return
            self._changed.add(cell)
            if kind != "clear_output":
                cell.add(kind, content)
            elif content.get("wait"):
                cell.clears_next = True
            else:
                cell.clear()

    def _update_display(self, content: dict[str, Any]) -> None:
        """Replace the data of each logged output that has the display id of `content`."""
        for cell in self._cells:
            for shown in cell.outputs:
                if shown.get("transient") == content["transient"]:
                    shown |= {"data": content["data"], "metadata": content["metadata"]}
                    self._changed.add(cell)

    def _add_cell(self, source: str, count: int | None) -> None:
        """Append a cell to the log as running since now, with the ids of the kernel's current request."""
        request = self._shell.kernel.get_parent("shell")
        cell_id = (request.get("metadata") or {}).get("cellId")
        cell = RanCell(source, count, cell_id, request["header"]["msg_id"], datetime.now(UTC))
        cell.number = next(self._numbers)
        with self._turn:
            self._cells.append(cell)
            self._changed.add(cell)

    def _find_running(self) -> RanCell | None:
        last = self._cells[-1] if self._cells else None
        if last is not None and last.began and not last.ended:
            return last
        return None

    def _begin_cell(self, info: Any) -> None:
        """Add a cell, and call `on_change`. Ignore one that the running cell starts, as `%%capture` does."""
        running = self._find_running()
        if running is not None and running.request == self._shell.kernel.get_parent("shell")["header"]["msg_id"]:
            self._nested.append(info)
            return
        self._nested.clear()
        self._add_cell(info.raw_cell, len(self._shell.history_manager.input_hist_raw))
        if self.on_change is not None:
            self.on_change()

    def _end_cell(self, result: Any) -> None:
        """Store the end time of the running cell, if there is one, and call `on_change`."""
        if self._nested and (result is None or result.info is self._nested[-1]):
            self._nested.pop()
            return
        running = self._find_running()
        if running is None:  # IPython announces only the end of an empty cell
            return
        with self._turn:
            running.ended = datetime.now(UTC)
            self._changed.add(running)
        if self.on_change is not None:
            self.on_change()


@cache
def start() -> CellLog | None:
    """Return this kernel's cell log, started by the first call; None if there is no kernel's output to follow."""
    shell = get_ipython()
    if getattr(shell, "kernel", None) is None:
        return None
    log = CellLog(shell)
    if not output.listen(log.receive):
        return None
    return log


def _select_static(outputs: list[Output]) -> list[Output]:
    """Return copies of the outputs without widgets, which die with their kernel, and without emptied displays."""
    selected = []
    for shown in outputs:
        data = shown.get("data", {})
        is_empty = "data" in shown and not any(data.values())
        if shown["output_type"] == "stream":  # a secret that is printed in pieces is found only in joined text
            selected.append({**shown, "text": "".join(shown["text"])})
        elif _WIDGET not in data and not is_empty:
            selected.append({name: value for name, value in shown.items() if name != "transient"})
    return selected
