"""The page of the board: its widgets, and how they follow the sources.

Each source has a thread that reads it. One more thread, the painter, turns new data into rows and HTML, at most every
`PAUSE` seconds and only for what changed. All threads hold `_lock` while they use widgets.
"""

import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import fields
from pathlib import Path
from typing import Any

import ipywidgets

from runbook.engine.modes import Mode
from runbook.pages.board import charts, markup, overview, rows
from runbook.pages.board.actions import RollBack
from runbook.pages.board.app_page import AppPage, ReadOutput
from runbook.pages.board.causes import CausesView
from runbook.pages.board.charts_view import ChartsView
from runbook.pages.board.connections import Sources, sources_of
from runbook.pages.board.health import ClusterReadings, node_states
from runbook.pages.board.labels import Labels
from runbook.pages.board.sources import Reading, Source
from runbook.pages.board.state import MarathonEvent, MarathonState, ProgressSample
from runbook.pages.board.table import DataTable
from runbook.pages.markup import heading, quiet, style
from runbook.pages.panel import SessionPanel
from runbook.pages.session import ActionRun, ActionSession
from runbook.pages.widgets import button, row, set_visible
from runbook.services.mesos.host_names import slave_endpoints
from runbook.site import Site
from runbook.steps.api import ApiStep
from runbook.views.topology import topology

PAUSE = 0.2
"""Minimum number of seconds between two updates of the page."""
TICK = 5.0
"""Seconds after which the ages of the data are updated if nothing else changes."""
TABS = ("overview", "apps", "slaves", "tasks", "containers", "registry", "services", "events")
_OF_NODES = {item.name for item in fields(ClusterReadings)}
"""The sources that decide the states of hosts and apps."""


class BoardPage:
    """The widgets of one session.

    `record` is the directory of its record, `end` is called to end it. `read_output` returns the output of a task.
    `connect` returns the sources.
    """

    def __init__(
        self,
        session: ActionSession,
        site: Site,
        mode: Mode,
        record: Path,
        end: Callable[[], object],
        read_output: ReadOutput,
        labels: Labels,
        connect: Callable[[Site, Callable[[Source[Any]], None]], Sources] = sources_of,
    ) -> None:
        self._session, self._site, self._labels = session, site, labels
        self._read_output = read_output
        self._slave_endpoints = slave_endpoints(site)
        self._lock = threading.RLock()
        self._panel = SessionPanel(session, self._lock, end, labels.texts)
        self._changed: set[str] = set()
        self._last_event: MarathonEvent | None = None
        self._wake, self._closed = threading.Event(), threading.Event()
        self._sources = connect(site, self._on_source)
        self._samples: deque[ProgressSample] = deque(maxlen=5000)
        self._heading = ipywidgets.HTML(heading(labels("title", site.name), site, mode, record, labels.texts))
        self._create_widgets()
        self.widget = self._arrange_widgets()
        session.on_change, session.on_finish = self._show_session, self._on_finish
        self._show_session()
        self._paint_sources({*self._sources})
        self._painter = threading.Thread(target=self._paint_until_closed, name="board painter", daemon=True)
        self._painter.start()
        for source in self._sources.values():
            source.start()

    # widgets

    def _create_widgets(self) -> None:
        """Create the HTML widgets, tables, app view and charts as attributes."""
        labels = self._labels
        names = ("ages", "errors", "topology", "members", "masters", "marathons", "deployments", "queue", "silent")
        self._html = {name: ipywidgets.HTML() for name in names}
        self.causes = CausesView(labels, self._open_app)
        self.host_states = self._create_table("hosts", overview.host_columns, searchable=False)
        self.app_states = self._create_table("apps", overview.app_columns, self._open_app, searchable=False)
        self.app = AppPage(
            self._site,
            labels,
            self._lock,
            lambda: self._get_source_data("mesos"),
            self._read_output,
            self._start_action,
        )
        self.apps = self._create_table("apps", rows.app_columns, self.app.open, sort=0)
        self.deployments = self._create_table(
            "deployments", rows.deployment_columns, self._update_buttons, searchable=False
        )
        self.slaves = self._create_table("slaves", rows.slave_columns, sort=0)
        self.tasks = self._create_table("tasks", rows.task_columns, sort=0)
        self.containers = self._create_table("containers", rows.container_columns, sort=0)
        self.repositories = self._create_table("registry", rows.repository_columns, sort=0)
        self.events = self._create_table("events", rows.event_columns)
        self._roll_back = button(labels("roll_back"), self._on_roll_back, labels("roll_back"))
        self._charts = ChartsView(self._site, labels, self._lock)

    def _create_table(
        self,
        name: str,
        columns: Callable[[Labels], Any],
        selected: Callable[[str], None] | None = None,
        **options: Any,
    ) -> DataTable:
        """Return a table widget with translated labels. `selected` is called with the key of a selected row."""
        return DataTable(self._labels(name), columns(self._labels), self._labels, self._lock, selected, **options)

    def _arrange_widgets(self) -> ipywidgets.VBox:
        """Create the tabs and their contents as attributes, and return the whole page as one widget."""
        labels, html = self._labels, self._html
        hosts = ipywidgets.VBox([markup.title(labels("hosts")), self.host_states])
        apps = ipywidgets.VBox([markup.title(labels("apps")), self.app_states])
        services = _split_in_halves(_stack_widgets(html["members"], html["marathons"]), _stack_widgets(html["masters"]))
        self._deployed = ipywidgets.VBox([self.deployments, row(self._roll_back)])
        deployments = (markup.title(labels("deployments")), html["deployments"], self._deployed, html["queue"])
        self._parts = {
            "overview": _split_in_halves(hosts, apps),
            "apps": _stack_widgets(self.apps, self.app.widget, *deployments, self._charts.apps),
            "slaves": _stack_widgets(self.slaves, self._charts.slaves),
            "tasks": _stack_widgets(self.tasks),
            "containers": _stack_widgets(html["silent"], self.containers),
            "registry": _stack_widgets(self.repositories),
            "services": _stack_widgets(services, html["topology"]),
            "events": _stack_widgets(self.events),
        }
        self._tabs = ipywidgets.ToggleButtons(options=[(labels(name), name) for name in TABS]).add_class("bd-tabs")
        self._tabs.observe(lambda _: self._on_tab(), "value")
        self._on_tab()
        return ipywidgets.VBox(
            [
                ipywidgets.HTML(style() + style("runbook.pages.board", "board.css")),
                self._panel.connection,
                row(self._heading, self._panel.end_button).add_class("rc-top"),
                self._panel.ended,
                self.causes,
                html["errors"],
                html["ages"],
                self._panel.widget,
                self._tabs,
                *self._parts.values(),
                self._panel.log,
            ]
        ).add_class("rc-page")

    def show(self, tab: str) -> None:
        """Show one part of the page: one of TABS."""
        self._tabs.value = tab

    def _open_app(self, name: str) -> None:
        self.show("apps")
        self.apps.select(name)
        self.app.open(name)

    def _on_tab(self) -> None:
        """Show the selected tab, hide the others, and have its charts drawn."""
        with self._lock:
            for name, part in self._parts.items():
                set_visible(name == self._tabs.value, part)
            self._charts.show(self._tabs.value)

    # following the sources

    def stop(self) -> None:
        """End all threads: at once, or when their current request has ended."""
        self._closed.set()
        self._wake.set()
        for source in self._sources.values():
            source.close()
        self.app.close()
        self._charts.close()

    def join(self, seconds: float) -> bool:
        """Wait for the threads to end after `stop`. Returns False if a thread takes longer than `seconds`."""
        self._painter.join(seconds)
        return not self._painter.is_alive() and all(source.join(seconds) for source in self._sources.values())

    def _get_source_data(self, name: str) -> Any:
        """Return the last data of a source, or None."""
        source = self._sources.get(name)
        return source.reading.data if source else None

    def _on_source(self, source: Source[Any]) -> None:
        """Queue a changed source for repainting. After a new event of Marathon, also read apps and tasks again."""
        if source.name == "events" and source.reading.data and source.reading.data[0] is not self._last_event:
            self._last_event = source.reading.data[0]
            self.refresh()
        self._changed.add(source.name)
        self._wake.set()

    def refresh(self) -> None:
        """Read apps and tasks again at once."""
        for name in ("marathon", "mesos"):
            if name in self._sources:
                self._sources[name].refresh()

    def _paint_until_closed(self) -> None:
        """Repaint the changed sources whenever woken, and at least every `TICK` seconds, until `stop`.

        Then remove the marks that claim a current state.
        """
        while not self._closed.is_set():
            self._wake.wait(TICK)
            self._wake.clear()
            names = set()
            while self._changed:
                names.add(self._changed.pop())
            self._paint_sources(names)
            self._closed.wait(PAUSE)
        last = ((self._labels(name), source.reading) for name, source in self._sources.items())
        self._show_html("ages", markup.sources(last, None, self._labels))
        self._show_html("topology", topology(self._site))
        self.host_states.forget_states()
        self.app_states.forget_states()
        for name in self._sources:
            self._forget_states(name)

    def _paint_sources(self, names: set[str]) -> None:
        """Show the named sources' data and the states that follow from it, and every source's age and error."""
        readings: Mapping[str, Reading[Any]] = {name: source.reading for name, source in self._sources.items()}
        for name in names:
            if (data := readings[name].data) is not None:
                self._paint_source(name, data)
            if readings[name].error:
                self._forget_states(name)
        ages = ((self._labels(name), reading) for name, reading in readings.items())
        with self._lock:
            self._show_html("ages", markup.sources(ages, time.time(), self._labels))
            self._show_html("errors", markup.problems(readings.values()))
            if names & _OF_NODES:
                self._paint_states(ClusterReadings(**{name: readings[name] for name in _OF_NODES & readings.keys()}))

    def _paint_states(self, readings: ClusterReadings) -> None:
        states = node_states(self._site, readings)
        self.host_states.fill(overview.judge_hosts(self._site, states, readings))
        self.app_states.fill(overview.judge_apps(readings, self._labels))
        self._show_html("topology", topology(self._site, states))

    def _forget_states(self, name: str) -> None:
        """Remove the states that a source has reported, because it fails or is closed."""
        match name:
            case "zookeeper":
                self._show_html("members", "")
            case "masters":
                self._show_html("masters", "")
            case "mesos":
                self.slaves.forget_states()
                self.tasks.forget_states()
            case "marathon":
                self.apps.forget_states()
                self._show_html("marathons", "")

    def _paint_source(self, name: str, data: Any) -> None:
        """Show the data of one source in its widgets."""
        match name:
            case "zookeeper":
                self._show_html("members", markup.members(data, self._labels))
            case "masters":
                self._show_html("masters", markup.masters(data, self._labels))
            case "mesos":
                names = {**self._site.names, **data.names}
                self.slaves.fill(rows.slave_rows(data, names, self._slave_endpoints))
                self.tasks.fill(rows.task_rows(data, names))
                self._charts.update(data, self._samples)
            case "marathon":
                self._paint_marathon(data)
            case "causes":
                with self._lock:
                    self.causes.fill(data)
            case "events":
                self.events.fill(rows.event_rows(data))
            case "containers":
                self.containers.fill(rows.container_rows(data))
                self._show_html(
                    "silent", quiet(self._labels("hosts_missing", ", ".join(data.errors))) if data.errors else ""
                )
            case "registry":
                self.repositories.fill(rows.repository_rows(data))

    def _paint_marathon(self, data: MarathonState) -> None:
        """Show Marathon's apps, deployments, instances and queue. Add the samples of progress."""
        self._samples.extend(charts.sample_progress(self._samples, data.apps, time.time()))
        self.apps.fill(rows.app_rows(data))
        self.deployments.fill(rows.deployment_rows(data))
        with self._lock:
            self._show_html("marathons", markup.marathons(data, self._labels))
            self._show_html("queue", markup.queue(data.queue, self._labels))
            none = "" if data.deployments else quiet(self._labels("no_deployments"))
            self._show_html("deployments", none)
            set_visible(bool(data.deployments), self._deployed)
            self._update_buttons()

    def _show_html(self, name: str, content: str) -> None:
        with self._lock:
            markup.put(self._html[name], content)

    # actions

    def _on_roll_back(self) -> None:
        if self.deployments.selected is not None:
            self._start_action(RollBack(self._site, self.deployments.selected))

    def _start_action(self, step: ApiStep[Any, Any]) -> None:
        self._panel.keep(None)
        self._session.start(step)

    def _on_finish(self, run: ActionRun) -> None:
        """Show the result of an action, and read what it may have changed."""
        self._panel.keep(run)
        self.refresh()
        self.app.refresh()
        self._show_session()

    def _show_session(self) -> None:
        with self._lock:
            self._panel.show()
            self._update_buttons()

    def _update_buttons(self, selected: str = "") -> None:
        """Enable the buttons of the actions that are possible now, and disable the others."""
        with self._lock:
            free = not (self._session.busy or self._session.closed)
            running = {item["id"] for item in getattr(self._get_source_data("marathon"), "deployments", ())}
            self._roll_back.disabled = not free or self.deployments.selected not in running
            self.app.enable(free)


def _split_in_halves(left: ipywidgets.Widget, right: ipywidgets.Widget) -> ipywidgets.HBox:
    return ipywidgets.HBox([left, right]).add_class("bd-halves")


def _stack_widgets(*widgets: ipywidgets.Widget) -> ipywidgets.VBox:
    return ipywidgets.VBox(list(widgets)).add_class("bd-part")
