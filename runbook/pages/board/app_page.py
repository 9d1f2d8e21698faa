"""The part of the board about one app: its tasks and their output, where its next instance fits, its definition."""

import re
import threading
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from importlib.resources import files
from typing import Any

import anywidget
import ipywidgets
import traitlets
from markupsafe import Markup

from runbook._util.html_text import html
from runbook.errors import RunbookError, SecretsUnknown
from runbook.pages.board import markup, readers, rows
from runbook.pages.board.actions import KillTask, Restart, Scale
from runbook.pages.board.labels import Labels
from runbook.pages.board.sources import Publish, Source
from runbook.pages.board.state import MesosState
from runbook.pages.board.table import DataTable, Row
from runbook.pages.markup import badge, definitions, mono, quiet
from runbook.pages.markup import error as error_message
from runbook.pages.scrolling import ScrollAnchor
from runbook.pages.widgets import button, row, set_visible
from runbook.secrets import MASK, mask_data
from runbook.services.marathon.apps.capacity import AppPlacement, ClusterCapacity
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import app_of_task, list_set_fields
from runbook.services.marathon.task_history import KnownTask, merge_tasks
from runbook.services.mesos.model import ClusterState
from runbook.site import Site
from runbook.steps.api import ApiStep

MOST_INSTANCES = 100_000
"""The highest number of instances that the page accepts."""
MOST_ENDED = 10
"""The number of ended tasks that are listed."""

ReadOutput = Callable[[KnownTask, str, bool], str]
"""Returns the end of a task's `stdout` or `stderr`, masked. The flag asks for a log whose secrets are not known."""


class OutputView(anywidget.AnyWidget):
    """The output of a task. It scrolls to new lines, unless the user has scrolled up."""

    _esm = files(__package__).joinpath("log.js").read_text(encoding="utf-8")
    text = traitlets.Unicode().tag(sync=True)
    label = traitlets.Unicode().tag(sync=True)


class AppPage:
    """The widgets for the selected app. A separate thread reads the app while it is shown.

    `mesos` returns the last state of Mesos, `read_output` the output of a task; `start` starts an
    action. `lock` protects the widgets of the page.
    """

    def __init__(
        self,
        site: Site,
        labels: Labels,
        lock: threading.RLock,
        mesos: Callable[[], MesosState | None],
        read_output: ReadOutput,
        start: Callable[[ApiStep[Any, Any]], None],
    ) -> None:
        self._site, self._labels, self._lock = site, labels, lock
        self._mesos, self._read_output, self._start = mesos, read_output, start
        self.name: str | None = None
        """The id of the shown app."""
        self._app_source: Source[tuple[Mapping[str, Any], Sequence[Row]]] | None = None
        self._output_source: Source[str] | None = None
        self._listed: dict[str, KnownTask] = {}
        self._instances: int | None = None
        self._requested: str | None = None  # the task whose log is shown although its secrets are not known
        self._create_widgets(labels)
        self._show_nothing()

    def _create_widgets(self, labels: Labels) -> None:
        """Create the widgets as attributes, and arrange them in `widget`."""
        self._heading, self._definition, self._error = ipywidgets.HTML(), ipywidgets.HTML(), ipywidgets.HTML()
        # A field for numbers would turn 2.7 into 2, and an empty text into the last number.
        self._number = ipywidgets.Text(description=labels("number"), continuous_update=False)
        self._number_error, self._task_note = ipywidgets.HTML(), ipywidgets.HTML()
        self._number.add_class("bd-instances")
        self._buttons = (
            button(labels("scale"), self._on_scale, labels("scale")),
            button(labels("restart"), self._on_restart, labels("restart")),
            button(labels("suspend"), self._on_suspend, labels("suspend")),
        )
        self._kill = button(labels("kill"), self._on_kill, labels("kill"))
        self._stream = ipywidgets.ToggleButtons(options=["stdout", "stderr"]).add_class("bd-tabs")
        self._stream.observe(lambda _: self._follow_output(), "value")
        self._following = button(labels("pause"), self._on_follow, labels("follow"))
        self._anyway = button(labels("anyway"), self._on_anyway, labels("anyway"))
        set_visible(False, self._anyway)
        self._output = OutputView(label=labels("log"))
        self.tasks = DataTable(
            labels("tasks"),
            rows.instance_columns(labels),
            labels,
            self._lock,
            self._on_task,
            searchable=False,
        )
        self.fit = DataTable(labels("fit"), rows.fit_columns(labels), labels, self._lock, sort=0)
        self._log = ipywidgets.VBox(
            [row(self._stream, self._following, self._anyway, self._kill), self._task_note, self._output]
        )
        self._log.add_class("bd-output")
        fit = ipywidgets.VBox([markup.title(labels("fit")), self.fit]).add_class("bd-half")
        definition = ipywidgets.VBox([markup.title(labels("definition")), self._definition]).add_class("bd-half")
        close = button(labels("back"), self.close, labels("back"))
        self._parts = ipywidgets.VBox(
            [
                row(self._number, *self._buttons, close),
                self._number_error,
                self._error,
                self.tasks,
                self._log,
                ipywidgets.HBox([fit, definition]).add_class("bd-halves"),
            ]
        ).add_class("bd-part")
        self._anchor = ScrollAnchor()
        self.widget = ipywidgets.VBox([self._heading, self._parts, self._anchor]).add_class("bd-part")

    def open(self, name: str) -> None:
        """Show an app in place of the current one, and start a thread that reads it every 4 seconds."""
        self.close()
        with self._lock:
            self.name, self._number.disabled = name, True
            markup.put(self._heading, _render_title(name, badge("", self._labels("reading"))))
            self._listed, self._instances = {}, None
            for widget in (self._definition, self._error, self._number_error):
                markup.put(widget, "")
            self.tasks.select(None)
            self.tasks.fill(())
            self.fit.fill(())
            marathon = Marathon.of(self._site)
            read = partial(self._read_app, marathon, name)
            self._app_source = Source(f"app {name}", read, 4.0, self._on_app, marathon.close, marathon.close)
            set_visible(True, self._parts)
            set_visible(False, self._log)
            self._anchor.reveal()
            self._app_source.start()

    def close(self) -> None:
        """Show no app, and stop reading."""
        with self._lock:
            closed = (self._app_source, self._output_source)
            self._app_source = self._output_source = None
            self._show_nothing()
        for source in closed:
            if source is not None:
                source.close()

    def refresh(self) -> None:
        """Read the app again, after something changed."""
        if self._app_source is not None:
            self._app_source.refresh()

    def enable(self, enabled: bool) -> None:
        for widget in (*self._buttons, self._kill):
            widget.disabled = not enabled

    def _show_nothing(self) -> None:
        self.name = None
        markup.put(self._heading, quiet(self._labels("select_app")))
        set_visible(False, self._parts)

    # reading

    @property
    def _names(self) -> Mapping[str, str]:
        """The names of the hosts, also by the hostnames of their slaves."""
        mesos = self._mesos()
        return {**self._site.names, **(mesos.names if mesos else {})}

    def _read_app(
        self, marathon: Marathon, name: str, publish: Publish[tuple[Mapping[str, Any], Sequence[Row]]]
    ) -> None:
        """Read the app from Marathon, and publish it with a row for each slave: does one more instance fit?"""
        app, mesos = marathon.app(name), self._mesos()
        capacity = ClusterCapacity(mesos.cluster.slaves if mesos else ()).seen_by(marathon)
        publish((app, _build_fit_rows(capacity.place(app), self._names)))

    def _on_app(self, source: Source[tuple[Mapping[str, Any], Sequence[Row]]]) -> None:
        """Show the app's new data or error in the widgets, unless another app was opened meanwhile."""
        reading = source.reading
        with self._lock:
            if source is not self._app_source:
                return
            markup.put(self._error, error_message(reading.error))
            if reading.data is None:
                return
            app, fit = reading.data
            is_dying = bool(readers.list_dying([app], self._mesos()))
            state = "unknown" if reading.error else rows.app_state(app, dying=is_dying)
            markup.put(self._heading, _render_title(app["id"], badge(state)))
            is_first_reading = self._instances is None
            if app["instances"] != self._instances:  # otherwise the field keeps what the user has typed
                self._instances = app["instances"]
                self._number.value = str(self._instances)
                self._number.disabled = False
            self._listed = self._list_tasks(app)
            self._show_task_end()
            self.tasks.fill(rows.instance_rows(app["tasks"], self._listed, self._names))
            self.fit.fill(fit)
            markup.put(self._definition, _render_definition(app))
            if reading.error:
                self.tasks.forget_states()
            if is_first_reading:  # the page has grown
                self._anchor.reveal()

    # the output of a task

    def _list_tasks(self, app: Mapping[str, Any]) -> dict[str, KnownTask]:
        """Return the app's live tasks, those that ended last, and in any case the selected one, by id."""
        mesos, names = self._mesos(), self._names
        state = mesos.cluster if mesos else ClusterState("", [], [])
        hosts = {**names, **{slave.id: names.get(slave.address, slave.hostname) for slave in state.slaves}}
        tasks = merge_tasks((task for task in state.all_tasks if app_of_task(task.id) == app["id"]), [app], hosts)
        most = sum(task.ended is None for task in tasks) + MOST_ENDED
        selected = [task for task in (*tasks, *self._listed.values()) if task.id == self.tasks.selected]
        return {task.id: task for task in reversed([*tasks[:most], *selected])}

    def _show_task_end(self) -> None:
        """If the selected task has ended, show a note in place of the button that kills it."""
        task, data = self.tasks.selected, self._app_source.reading.data if self._app_source else None
        has_ended = task is not None and data is not None and all(item["id"] != task for item in data[0]["tasks"])
        markup.put(self._task_note, quiet(self._labels("task_ended", task)) if has_ended else "")
        set_visible(not has_ended, self._kill)

    def _on_task(self, name: str) -> None:
        """Show the output of a task: `stderr` if it has failed."""
        task = self._listed.get(name)
        stream = "stderr" if task and task.failed else "stdout"
        if self._stream.value == stream:
            self._follow_output()
        else:
            self._stream.value = stream  # its observer follows the output

    def _follow_output(self) -> None:
        """Stop the thread that reads a task's output, and start one for the selected task, if any."""
        with self._lock:
            before, self._output_source = self._output_source, None
            task = self.tasks.selected
            set_visible(task in self._listed, self._log)
            self._show_task_end()
            if task is not None and task in self._listed:
                read = partial(self._read_tail, self._listed[task], self._stream.value)
                self._output.text = self._labels("reading")
                self._output_source = Source(f"output {task}", read, 2.0, self._on_output)
                self._following.description = self._labels("pause")
                self._output_source.start()
        if before is not None:
            before.close()

    def _read_tail(self, task: KnownTask, stream: str, publish: Publish[str]) -> None:
        is_requested = task.id == self._requested
        warning = f"⚠ {self._labels('unmasked')}\n" if is_requested else ""
        publish(warning + self._read_output(task, stream, is_requested))

    def _on_anyway(self) -> None:
        self._requested = self.tasks.selected
        self._follow_output()

    def _on_output(self, source: Source[str]) -> None:
        """Show the task's new output or error, unless another task or stream was selected meanwhile."""
        with self._lock:
            if source is self._output_source:
                error = source.reading.error
                set_visible(isinstance(error, SecretsUnknown), self._anyway)
                self._output.text = error.message if error else source.reading.data or ""

    def _on_follow(self) -> None:
        with self._lock:
            source, self._output_source = self._output_source, None
            self._following.description = self._labels("follow")
        if source is not None:
            source.close()
        else:
            self._follow_output()

    # actions

    def _on_scale(self) -> None:
        """Start the action that scales the app, or show why the number is invalid."""
        text, error = self._number.value.strip(), None
        if not re.fullmatch(r"[0-9]{1,9}", text) or int(text) > MOST_INSTANCES:
            hint = self._labels("number_range", f"{MOST_INSTANCES:,}")
            error = RunbookError(self._labels("bad_number", text or self._labels("empty_field")), hint)
        with self._lock:
            markup.put(self._number_error, error_message(error))
        if self.name is not None and self._instances is not None and error is None:
            self._start(Scale(self._site, self.name, int(text)))

    def _on_restart(self) -> None:
        if self.name is not None:
            self._start(Restart(self._site, self.name))

    def _on_suspend(self) -> None:
        if self.name is not None:
            self._start(Scale(self._site, self.name, 0))

    def _on_kill(self) -> None:
        if self.name is not None and self.tasks.selected is not None:
            self._start(KillTask(self._site, self.name, self.tasks.selected))


def _render_title(name: str, state: str) -> Markup:
    return html(t'<h2 class="bd-app">{mono(name)} {state}</h2>')


def _render_definition(app: Mapping[str, Any]) -> Markup:
    """Return an app's non-empty fields as HTML. Secrets are masked, and so are all values of its environment."""
    fields = list_set_fields(mask_data(app))
    items = definitions((path, mono(MASK if path.startswith("env.") else value)) for path, value in fields)
    return html(t'<dl class="bd-definition">{items}</dl>')


_FITS = {True: "ok", False: "skipped", None: "unknown"}


def _build_fit_rows(placement: AppPlacement, names: Mapping[str, str]) -> Sequence[Row]:
    """Return for each slave whether one more instance fits, and what is missing."""
    fits = ((fit.slave.hostname, fit) for fit in placement.slaves)
    return [(host, names.get(host, host), _FITS[fit.fits], fit.reason) for host, fit in fits]
