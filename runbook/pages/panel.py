"""The widgets of a session: the question at a gate, the running action or its result, and the list of all actions."""

import threading
from collections.abc import Callable
from functools import partial
from importlib.resources import files

import anywidget
import ipywidgets
import traitlets

from runbook.engine.gates.request import GateRequest
from runbook.pages import markup
from runbook.pages.scrolling import ScrollAnchor
from runbook.pages.session import ActionRun, ActionSession
from runbook.pages.texts import ENGLISH, PageTexts
from runbook.pages.widgets import button, row, set_visible


class ConnectionWarning(anywidget.AnyWidget):
    """Shows `warning` while the kernel does not answer the browser."""

    _esm = files(__package__).joinpath("connection.js").read_text(encoding="utf-8")
    warning = traitlets.Unicode().tag(sync=True)

    def __init__(self, warning: str) -> None:
        super().__init__(warning=warning)
        self.add_class("rc-connection")
        self.on_msg(lambda *_: self.send({}))


class SessionPanel:
    """The widgets of one session. `lock` protects the widgets of the page; `end` is called to end the session.

    `widget` has the question or the result, `log` the actions. `connection`, `end_button` and `ended` belong at the top
    of the page.
    """

    def __init__(
        self, session: ActionSession, lock: threading.RLock, end: Callable[[], object], texts: PageTexts = ENGLISH
    ) -> None:
        self._session, self._lock, self._end, self._texts = session, lock, end, texts
        self._ended_run: ActionRun | None = None
        self.question: GateRequest | None = None
        self.message = ipywidgets.HTML()
        # Sent once, when the field is left: updates while typing are throttled, and a click could overtake them.
        self.reason = ipywidgets.Text(
            description=texts.reason, placeholder=texts.reason_required, continuous_update=False
        )
        self.approve = button(texts.approve, partial(self._answer_question, True), texts.approve, "danger")
        self.refuse = button(texts.refuse, partial(self._answer_question, False), texts.refuse)
        self._dismiss = button(texts.close, self.dismiss, texts.close)
        self._anchor = ScrollAnchor()
        self._revealed: GateRequest | ActionRun | None = None
        buttons = row(self.reason, self.approve, self.refuse, self._dismiss)
        self.widget = ipywidgets.VBox([self.message, buttons, self._anchor])
        self.widget.add_class("rc-panel")
        self.actions, self.ended = ipywidgets.HTML(), ipywidgets.HTML()
        title = ipywidgets.HTML(markup.section(texts.actions))
        self.log = ipywidgets.VBox([title, self.actions]).add_class("rc-log")
        self.connection = ConnectionWarning(texts.disconnected)
        self.end_button = button(texts.end, self._on_end, texts.end)

    def show(self) -> None:
        """Update all widgets from the session: the question, running action or last result, the log, and the end.

        A new question, action or result is scrolled into view.
        """
        session = self._session
        with self._lock:
            question = session.gate.question
            if question is not self.question:
                self.question, self.reason.value = question, ""
            run = session.runs[-1] if session.busy else self._ended_run
            if question is not None:
                self.message.value = markup.question(question, self._texts)
            elif run is not None:
                self.message.value = markup.action(run, session.progress, self._texts)
            set_visible(question is not None, self.approve, self.refuse)
            set_visible(question is not None and session.gate.require_reason, self.reason)
            set_visible(question is None and not session.busy, self._dismiss)
            set_visible(question is not None or run is not None, self.widget)
            self.actions.value = markup.log(session.runs, self._texts)
            self.ended.value = markup.summary(session.summary, self._texts) if session.summary else ""
            self.end_button.disabled = session.closed
            shown = question or run
            if shown is not None and shown is not self._revealed:
                self._anchor.reveal()
            self._revealed = shown

    def keep(self, run: ActionRun | None) -> None:
        """Set the action whose result stays visible until it is dismissed, or until another one begins."""
        with self._lock:
            self._ended_run = run

    def dismiss(self) -> None:
        """Close the result of the last action."""
        self.keep(None)
        self.show()

    def _answer_question(self, approved: bool) -> None:
        """Pass the answer and the typed reason to the gate. If a required reason is missing, focus its field."""
        with self._lock:
            question, reason = self.question, self.reason.value.strip()
        if question is not None:
            self._session.gate.answer(question, approved, reason)
            if approved and not reason and self._session.gate.require_reason:
                self.reason.focus()

    def _on_end(self) -> None:
        threading.Thread(target=self._end, name="end", daemon=True).start()
