"""Chapters that only read run side by side: which ones may, and the threads that run their notebooks.

Each kernel writes to the journal as events happen, so the entries of such chapters alternate, with their true times,
and nothing is lost with a process. A chapter starts only after the one before it has written `chapter_started`.
`History`, and all that is derived from it, therefore has the chapters in order, and those that did not start are last.
"""

import asyncio
import json
import re
import threading
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from jupyter_core.utils import ensure_event_loop
from nbformat import NotebookNode

from runbook.engine.modes import Mode
from runbook.hosts.ssh.login import Login
from runbook.run.notebooks import Notebook
from runbook.site import Site

AT_ONCE = 4
"""Chapters at the same time. Each logs in to a host at most twice, for scripts and for a tunnel; sshd starts to refuse
logins when 10 are under way (MaxStartups 10:30:100)."""
SHIPPED = Path(__file__).parent.parent / "workspace" / "files" / "notebooks"
"""The notebooks that come with the package. In a checkout it is a link to `notebooks/`, which the user may edit."""
ALONE = frozenset({"0"})
"""Chapter 0 measures the clocks and the free memory of the hosts, and records versions that later chapters refine."""
_ONLY_SECTIONS = re.compile(
    r"from runbook\.chapters import (\w+)\n+(\w+) = \1\.open\(\s*site_file(?:,\s+(\w+)=\3)*,?\s*\)\n\2"
    r"(?:\n\2\.\w+\((?:\w+=\d+)?\)"
    r"|\n(\w+) = \2\.\w+\(\)\n\4\n\4 and \4\.frame"
    r'(?:\.query\("[^"@]*"\)|\.eval\("[\w =*]*"\)|\.nlargest\(\d+, "[\w ()]*"\))+'
    r'\[\[(?:"[\w ()]*"(?:, )?)*\]\])*'
)
"""Code that opens a chapter of the package with the notebook's parameters, calls its methods, and queries a table."""


def independent(
    site: Site, prepared: Mapping[Notebook, NotebookNode], mode: Mode, *, active_checks: bool
) -> frozenset[Notebook]:
    """Return the notebooks that may run beside each other: those known to write nothing and to need no order.

    That is known only of the code that comes with the package. Nothing runs side by side behind a jump host or a
    proxy, because each kernel counts only its own logins through it (`HANDSHAKES`).
    """
    if mode is Mode.APPLY or active_checks or not all(Login.of(host).is_direct for host in site.hosts):
        return frozenset()
    candidates = (notebook for notebook in prepared if notebook.number not in ALONE)
    chosen = frozenset(notebook for notebook in candidates if is_shipped(notebook, prepared[notebook]))
    return chosen if len(chosen) > 1 else frozenset()


def is_shipped(notebook: Notebook, nb: NotebookNode) -> bool:
    """Return whether a notebook has the code of the package's chapter. Its text and its parameters may differ."""
    path, code = SHIPPED / notebook.path.name, _list_code_sources(nb.cells)
    if SHIPPED.is_symlink() and not _ONLY_SECTIONS.fullmatch("\n".join(code)):  # it would be compared with itself
        return False
    return path.is_file() and _list_code_sources(json.loads(path.read_bytes())["cells"]) == code


def _list_code_sources(cells: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return the source of each code cell, except the cells with parameters."""
    return [
        "".join(cell["source"])
        for cell in cells
        if cell["cell_type"] == "code"
        and {"parameters", "injected-parameters"}.isdisjoint(cell["metadata"].get("tags", ()))
    ]


class Lanes:
    """Runs chapters in threads; a context manager, at whose end none runs any more.

    Signals reach only the thread that owns the `with` block. An exception there or in a chapter's thread sets `halted`,
    which each running chapter must poll.
    """

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._running: set[str] = set()
        self._begun: set[str] = set()
        self._error: BaseException | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        with self._changed:
            self._error = self._error or error
            self._changed.wait_for(lambda: not self._running)

    def halted(self) -> str | None:
        """Return why all chapters must end now; None while they may go on."""
        return None if self._error is None else str(self._error).partition("\n")[0] or type(self._error).__name__

    def start(self, number: str, run: Callable[[], object]) -> None:
        """Call `run` in a thread. Return when the chapter with this number is `opened`, or has ended without that."""
        threading.Thread(target=self._run_chapter_in_thread, args=(number, run), name=f"chapter {number}").start()
        with self._changed:
            self._changed.wait_for(lambda: number in self._begun)

    def opened(self, number: str) -> None:
        """Note that the journal has the start of a chapter. Any thread may call this."""
        with self._changed:
            self._begun.add(number)
            self._changed.notify_all()

    def wait(self, *, for_all: bool) -> None:
        """Wait until a further chapter may start, or until all have ended. Raises the first exception of a thread."""
        with self._changed:
            self._changed.wait_for(lambda: len(self._running) < (1 if for_all or self._error else AT_ONCE))
            if self._error is not None:
                raise self._error

    def _run_chapter_in_thread(self, number: str, run: Callable[[], object]) -> None:
        """Run one chapter, unless another has raised. Store the first exception for `wait`, and wake the waiters."""
        with self._changed:  # the thread enters itself, because a signal may interrupt `start` at any point
            if self._error is not None:
                self.opened(number)
                return
            self._running.add(number)
        try:
            with asyncio.Runner(loop_factory=ensure_event_loop):  # closes the loop that nbclient uses in this thread
                run()
        except BaseException as error:  # noqa: BLE001 (`wait` raises it)
            with self._changed:
                self._error = self._error or error
        finally:
            with self._changed:
                self._running.remove(number)
                self.opened(number)
