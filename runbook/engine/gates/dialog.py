"""The dialog of a gate in JupyterLab: what would happen and to whom, a reason, and two buttons.

The cell is still running when a button is pressed. Only a subshell of the Jupyter kernel can process that message
(Jupyter's messaging protocol 5.5). `runbook open` turns on JupyterLab's setting for that, which is off by default.
Without subshells the answer is typed, because standard input has a channel of its own.

After the answer, static HTML replaces the dialog, so that the saved notebook shows it without the widget.
"""

import threading
from datetime import UTC, datetime
from importlib.resources import files

import anywidget
import traitlets
from IPython.core.getipython import get_ipython
from IPython.display import HTML, display
from markupsafe import Markup

from runbook._util.html_text import html
from runbook._util.interactive import operator
from runbook.engine.gates.request import RECORDED, GateAnswer, GateRequest
from runbook.secrets import redact
from runbook.views.marks import LITERAL, MARKS
from runbook.views.tables import Table

SUBSHELL_DEADLINE = 5.0
"""Seconds to wait before checking whether the frontend has opened a subshell for the messages of the dialog."""
AFTER_RELOAD = (
    "<p><small>No buttons, as after a reload of the page? Choose <i>Kernel &gt; Interrupt Kernel</i>, and run this "
    "cell again to be asked again. The interrupt approves nothing.</small></p>"
)
"""A reloaded page cannot fetch the widget: it needs an answer from the kernel's main shell, which the cell blocks."""


class GateDialog(anywidget.AnyWidget):
    """The widget. `answer` is empty until a button is pressed, and then has `approved` and `reason`."""

    _esm = files(__package__).joinpath("dialog.js").read_text(encoding="utf-8")
    _css = files(__package__).joinpath("dialog.css").read_text(encoding="utf-8")
    gate = traitlets.Unicode().tag(sync=True)
    content = traitlets.Unicode().tag(sync=True)
    require_reason = traitlets.Bool().tag(sync=True)
    answer = traitlets.Dict().tag(sync=True)


def ask_person(request: GateRequest, require_reason: bool, deadline: float) -> GateAnswer:
    """Show the dialog and return the answer. Without an answer within `deadline` seconds the gate is refused."""
    dialog = GateDialog(gate=request.name, content=_render_request(request), require_reason=require_reason)
    answered = threading.Event()
    dialog.observe(lambda _: answered.set(), "answer")
    shown = display(dialog, display_id=True)
    hint = display(HTML(AFTER_RELOAD), display_id=True)
    # Since version 7.4, ipykernel routes the messages of a widget to the shell that displayed it, which this cell
    # blocks. Without this entry, they go to the subshell that the frontend names.
    dialog.comm.__dict__.pop("_reply_subshell_id", None)
    answer = GateAnswer(False)
    try:
        if not answered.wait(SUBSHELL_DEADLINE) and not _has_subshell():
            answer = _ask_for_typed_answer(request, require_reason)
        elif answered.wait(deadline):
            answer = GateAnswer(dialog.answer["approved"], "button", dialog.answer["reason"])
    finally:
        shown.update(HTML(answer_html(request, answer)))
        hint.update(HTML(""))
        dialog.close()
    return answer


def _ask_for_typed_answer(request: GateRequest, require_reason: bool) -> GateAnswer:
    """Prompt for the gate's name and, if required, a reason. The answer approves only if both are given."""
    prompt = f"Buttons do not work in this frontend while a cell runs. Type {request.name} to approve: "
    approved = input(prompt) == request.name
    reason = input("Reason: ").strip() if approved and require_reason else ""
    return GateAnswer(approved and bool(reason or not require_reason), "typed", reason)


def _render_request(request: GateRequest) -> Markup:
    """Return a gate's question, values and table as HTML. For apps, show the cost, and fold the table away."""
    evidence = "" if request.evidence is None else Table(request.evidence).static_html(RECORDED)
    table = html(t"<div class='runbook-gate-table'>{evidence}</div>")
    values = Markup()
    if text := request.values_text:
        values = html(t"<pre class='runbook-gate-values' style='white-space:pre-wrap'>{text}</pre>")
    if not request.shown_cost.apps:
        return html(t"<p>{request.question}</p>{values}{table}")
    cost = html(t"<p style='white-space:pre-wrap'>{request.text}</p>")
    return html(t"{cost}{values}<details><summary>Every task and container</summary>{table}</details>")


def answer_html(request: GateRequest, answer: GateAnswer) -> Markup:
    """Return the answer as one line of HTML that expands to show the question when clicked."""
    if answer.how:
        word, mark = ("approved", MARKS["ok"]) if answer.approved else ("refused", MARKS["failed"])
        text = f"{word} by {operator()} ({answer.how}), {datetime.now(UTC):%Y-%m-%d %H:%M} UTC"
        text += f": {redact(answer.reason)}" if answer.reason else ""
    else:
        mark, text = MARKS["skipped"], "not answered, so the change was not made"
    return html(
        t'<details class="runbook-gate {LITERAL}"><summary><span style="background:{mark.tone.tint}">{mark.symbol} '
        t"gate <b>{request.name}</b> {text}</span></summary>"
        t"{_render_request(request)}</details>"
    )


def _has_subshell() -> bool:
    """Return whether this Jupyter kernel has an open subshell. JupyterLab opens one for widgets."""
    thread = getattr(getattr(get_ipython(), "kernel", None), "shell_channel_thread", None)
    return thread is not None and bool(thread.manager.list_subshell())
