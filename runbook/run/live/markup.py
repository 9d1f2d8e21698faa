"""The HTML of the live view. It needs no script, and its colours are readable on light and dark pages."""

from collections.abc import Iterable
from dataclasses import replace

from markupsafe import Markup

from runbook._util.html_text import html
from runbook._util.wording import clock, first, size
from runbook.engine.checks import CheckResult
from runbook.engine.modes import Verdict
from runbook.engine.outcomes import describe_checks
from runbook.engine.results import ApplyResult
from runbook.events import Event
from runbook.run.live.state import Call, LiveState, Part
from runbook.views.marks import LITERAL, MARKS, PENDING
from runbook.views.tables import Table

ROWS = 30
"""Maximum number of hosts that the order of a rolling change names."""
MOST = 6
"""Maximum number of uploads, and of hosts that are named for a running step."""
RUNNING = "◐"


def status(state: LiveState, seconds: float) -> Markup:
    """Return HTML for the running section: the call, the elapsed time, the current host, uploads and waits."""
    lines = [html(t"<b>{RUNNING} running</b> {clock(seconds)}")]
    call = next((call for call in state.calls if call.planned), None)
    if call is not None:
        done = sum(map(call.is_done, call.planned))
        lines[0] += html(t" · {call.name or 'steps'}: {done} of {len(call.planned)} hosts done")
        if call.order and done < len(call.planned):
            lines.append(html(t"one host at a time: {_render_host_order(call)}"))
    if isinstance(last := state.parts[-1] if state.parts else None, CheckResult):
        lines.append(_render_verdict(last))
    lines += [html(t"{state.waiting}")] if state.waiting else []
    uploads = [event for event in state.active.values() if event.get("unit") == "bytes"]
    running: dict[str, list[str]] = {}
    for host, event in state.active.items():
        if event not in uploads:
            running.setdefault(event["step"], []).append(host)
    lines += [html(t"{RUNNING} {step}: {first(hosts, MOST)}") for step, hosts in running.items()]
    lines += map(_render_upload, uploads[:MOST])
    return html(t'<div class="runbook-live {LITERAL}">{Markup("<br>").join(lines)}</div>')


def parts(state: LiveState) -> Markup:
    """Return an HTML table of the steps' results so far. Checks are left out."""
    result = _merge_calls(state.parts)
    if result is None:
        return _wrap_in_div()
    table = replace(result.arrange(), heading=f"{result.name} ({result.mode}), so far:")
    return _wrap_in_div(table.format_html())


def final(left: Iterable[Part], *, is_folded: bool = False) -> Markup:
    """Return HTML for the final results of these calls and checks. Fold them above a failure, which has the news."""
    left = list(left)
    result = _merge_calls(left)
    steps = result._repr_html_() if result else Markup()
    content = _wrap_in_div(steps, _render_checks([part for part in left if isinstance(part, CheckResult)]))
    return html(t"<details><summary>Steps and checks</summary>{content}</details>") if is_folded else content


def final_text(left: Iterable[Part]) -> str:
    """Return the final results of these calls, and the checks that fail, as plain text."""
    left = list(left)
    result = _merge_calls(left)
    steps = [result.arrange().format_text()] if result else []
    checks = [part for part in left if isinstance(part, CheckResult)]
    if not checks:
        return "\n".join(steps)
    heading = f"checks: {describe_checks(check.verdict_text for check in checks)}"
    return "\n".join([*steps, heading, *(str(check) for check in checks if check.verdict is Verdict.FAILS)])


def _merge_calls(parts: Iterable[Part]) -> ApplyResult | None:
    """Return the results of all calls as one, so that each step has one row; None if there are no results."""
    calls = [part for part in parts if isinstance(part, Call) and part.results]
    if not calls:
        return None
    host_calls = [call for call in calls if call.planned] or calls  # a rollback, or an API step, has only its label
    names = list(dict.fromkeys(call.name or "steps" for call in host_calls))
    return ApplyResult(first(names, 2), calls[0].mode, tuple(step for call in calls for step in call.result))


def ended(text: str) -> Markup:
    """Return the line that replaces the status at the end."""
    return html(t'<small class="runbook-live">{text}</small>')


def _wrap_in_div(*parts: Markup) -> Markup:
    return html(t'<div class="{LITERAL}">{parts}</div>')


def _render_host_order(call: Call) -> Markup:
    """Return HTML for the hosts of a rolling change in their order, each marked as done, current or pending."""

    def described(host: str) -> Markup:
        mark = MARKS["ok"] if call.is_done(host) else PENDING
        if host == call.current:
            return html(t"<b>{RUNNING} {host}</b>")
        return html(t"{mark.symbol} {host}")

    start = 0
    if len(call.order) > ROWS and call.current in call.order:
        start = call.order.index(call.current)
    shown = Markup(" → ").join(map(described, call.order[start : start + ROWS]))
    if later := len(call.order[start + ROWS :]):
        shown += html(t" and {later:,} more")
    return shown


def _render_upload(event: Event) -> Markup:
    done, total = event["done"], event["total"]
    label = f"{event['host']}: {event['step']}"
    return html(t'<progress value="{done}" max="{total}"></progress> {label}, {size(done)} of {size(total)}')


def _render_checks(checks: list[CheckResult]) -> Markup:
    """Return the checks as a collapsible list headed by their count. Those that do not hold are in view."""
    if not checks:
        return Markup()
    order = [Verdict.FAILS, Verdict.NOT_EVALUATED, Verdict.HOLDS]
    worst = min(checks, key=lambda check: order.index(check.verdict))
    heading = html(t"{_render_symbol(worst)} checks: {describe_checks(check.verdict_text for check in checks)}")
    failed = [_render_check(check) for check in checks if check.verdict is Verdict.FAILS]
    others = [_render_check(check) for check in checks if check.verdict is not Verdict.FAILS]
    return html(t"<details><summary>{heading}</summary>{others}</details>{failed}" if others else t"{heading}{failed}")


def _render_check(check: CheckResult) -> Markup:
    """Return a check's verdict and duration as HTML; if it has a table, that unfolds below the line."""
    line = html(t"{_render_verdict(check)} <small>({check.seconds:.1f} s)</small>")
    if check.outcome.table is None:
        return html(t'<p style="margin:.2em 1em">{line}</p>')
    table = Table(check.outcome.table).static_html()
    return html(t'<details style="margin:.2em 1em"><summary>{line}</summary>{table}</details>')


def _render_verdict(check: CheckResult) -> Markup:
    return html(t"{_render_symbol(check)} {check.name}: {check.outcome.text}")


def _render_symbol(check: CheckResult) -> Markup:
    mark = MARKS[check.verdict]
    return html(t'<span style="background:{mark.tone.tint}">{mark.symbol}</span>')
