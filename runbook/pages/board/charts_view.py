"""The widgets of the charts. A separate thread draws the visible charts."""

import threading
from collections.abc import Callable, Sequence
from functools import partial

import ipywidgets

from runbook.errors import RunbookError
from runbook.pages.board import charts, markup
from runbook.pages.board.labels import Labels
from runbook.pages.board.state import MesosState, ProgressSample
from runbook.pages.markup import error as error_message
from runbook.pages.markup import quiet
from runbook.pages.workers import CancelToken, Throttle, Worker
from runbook.site import Site
from runbook.views.plots import Chart

INTERVAL = 6.0
"""Minimum number of seconds between two pictures of the same chart."""


class ChartsView:
    """Two charts for the slaves and two for the apps. `lock` protects the widgets of the page."""

    def __init__(self, site: Site, labels: Labels, lock: threading.RLock) -> None:
        self._site, self._labels, self._lock = site, labels, lock
        names = ("resources", "instances", "progress", "failures")
        self._html = {name: ipywidgets.HTML().add_class("bd-chart") for name in names}
        self.slaves = ipywidgets.HBox([self._html["resources"], self._html["instances"]]).add_class("bd-charts")
        self.apps = ipywidgets.HBox([self._html["progress"], self._html["failures"]]).add_class("bd-charts")
        self._tab = ""
        self._mesos: MesosState | None = None
        self._samples: Sequence[ProgressSample] = ()
        self._due = Throttle(INTERVAL)
        self._worker = Worker("board charts", self._on_error)

    def show(self, tab: str) -> None:
        """Draw the charts of this tab from now on. Only the tabs `slaves` and `apps` have charts."""
        self._tab = tab
        self._request_drawing()

    def update(self, mesos: MesosState, samples: Sequence[ProgressSample]) -> None:
        """Replace the data, and draw again if `INTERVAL` has passed."""
        self._mesos, self._samples = mesos, samples
        if self._due():
            self._request_drawing()

    def close(self) -> None:
        self._worker.close()

    def _request_drawing(self) -> None:
        if self._tab in ("slaves", "apps") and self._mesos is not None:
            self._worker.submit(partial(self._draw_charts, self._tab, self._mesos, tuple(self._samples)))

    def _draw_charts(self, tab: str, mesos: MesosState, samples: Sequence[ProgressSample], token: CancelToken) -> None:
        """Draw the two charts of a tab into their widgets. Raises Superseded if the job is cancelled."""
        names, labels = {**self._site.names, **mesos.names}, self._labels
        pictures: dict[str, Callable[[], Chart] | str] = {
            "resources": lambda: charts.resources(mesos, names, labels),
            "instances": lambda: charts.instances(mesos, names, labels),
        }
        if tab == "apps":
            failed = mesos.cluster.failures
            pictures = {
                "progress": (lambda: charts.progress(samples, labels)) if samples else labels("no_progress"),
                "failures": (lambda: charts.failures(failed, labels)) if failed else labels("no_failures"),
            }
        for name, picture in pictures.items():
            token.check()
            self._show_html(name, quiet(picture) if isinstance(picture, str) else picture().svg())

    def _show_html(self, name: str, content: str) -> None:
        with self._lock:
            markup.put(self._html[name], content)

    def _on_error(self, error: RunbookError) -> None:
        self._show_html("resources" if self._tab == "slaves" else "progress", error_message(error))
