"""The results of a call on hosts: as text, as HTML, as rows."""

from __future__ import annotations

import io

from IPython.core.formatters import DisplayFormatter
from rich.console import Console

from runbook.remote.modes import Mode, Status
from runbook.remote.results import ApplyResult, StepResult

FAILED = "run: <b>no space</b>\n  hint: make some"
RESULT = ApplyResult(
    "configure <it>",
    Mode.APPLY,
    (
        StepResult("node1", "file /etc/a", Status.CHANGED, "edit", "@@ -1 +1 @@\n-<old>\n+new\n", 0.1234),
        StepResult("node1", "service x", Status.OK),
        StepResult("node2", "file /etc/a", Status.CHANGED, "edit", "@@ -1 +1 @@\n-<old>\n+new\n"),
        StepResult("node2", "service x", Status.FAILED, FAILED),
        StepResult("node3", "file /etc/a", Status.UNREACHABLE, "node3 did not answer\n  hint: look"),
        StepResult("node3", "service x", Status.UNREACHABLE, "node3 did not answer"),
        StepResult("node4", "service x", Status.SKIPPED, "gate 'x' was not approved"),
    ),
)


def test_results_are_counted_by_status() -> None:
    assert RESULT.hosts == ["node1", "node2", "node3", "node4"]
    assert RESULT.steps == ["file /etc/a", "service x"]
    assert (RESULT.changed, RESULT.failed) == (True, True)
    assert RESULT.counts == {
        Status.CHANGED: 2,
        Status.OK: 1,
        Status.FAILED: 1,
        Status.UNREACHABLE: 2,
        Status.SKIPPED: 1,
    }
    assert RESULT.heading() == "configure <it> (apply): 2 changed, 1 failed, 1 ok, 1 skipped, 2 unreachable"
    assert ApplyResult("", Mode.PLAN, ()).heading() == "steps (plan): nothing to do"
    assert not ApplyResult("", Mode.PLAN, ()).failed


def test_no_table_is_shown_without_steps() -> None:
    result = ApplyResult("apps", Mode.PLAN, ())
    assert "<table" not in result._repr_html_()
    assert printed(result, 80) == ["apps (plan): nothing to do"]


def test_only_a_difference_that_all_hosts_share_is_shown_once() -> None:
    results = [
        StepResult(host, step, Status.CHANGED, "edit", f"+{host}" if step == "ip" else "+same")
        for host in ("node1", "node2")
        for step in ("ip", "port", "quorum")
    ]
    page = ApplyResult("flags", Mode.APPLY, tuple(results))._repr_html_()
    assert (page.count("on all 2 hosts"), page.count("<details>")) == (2, 4)


def test_a_service_is_not_called_a_host() -> None:
    result = ApplyResult("apps", Mode.PLAN, (StepResult("marathon", "app /web", Status.OK),))
    assert "<tr><th>step</th><th>marathon</th></tr>" in result._repr_html_()


def test_an_unreachable_host_is_one_problem() -> None:
    assert RESULT.problems() == (f"node2: service x: {FAILED}\nnode3: node3 did not answer\n  hint: look")


def test_rows_have_the_fields_of_the_journal() -> None:
    assert RESULT.rows()[0] == {
        "host": "node1",
        "step": "file /etc/a",
        "status": "changed",
        "summary": "edit",
        "diff": "@@ -1 +1 @@\n-<old>\n+new\n",
        "seconds": 0.123,
    }


def test_a_notebook_stores_the_table_and_a_text_without_the_steps_that_are_ok() -> None:
    data, _ = DisplayFormatter().format(RESULT)
    assert data["text/html"] == RESULT._repr_html_()
    assert set(str(RESULT).splitlines()) - set(data["text/plain"].splitlines()) == {"  node1: service x: ok"}


def test_html_shows_every_difference_escaped() -> None:
    page = RESULT._repr_html_()
    assert "configure &lt;it&gt; (apply)" in page
    assert page.count("<details>") == 2
    assert "-&lt;old&gt;" in page
    assert "&lt;b&gt;no space&lt;/b&gt;" in page
    assert "<old>" not in page
    assert "<b>no space" not in page


def test_text_shows_a_difference_once_for_all_its_hosts() -> None:
    output = io.StringIO()
    Console(file=output, width=100).print(RESULT)
    text = output.getvalue()
    assert "node1, node2: file /etc/a: edit" in text
    assert text.count("-<old>") == 1
    assert "node2: service x: run: <b>no space</b>" in text
    for host in RESULT.hosts:
        assert host in text


def printed(result: ApplyResult, width: int) -> list[str]:
    output = io.StringIO()
    Console(file=output, width=width).print(result)
    return output.getvalue().splitlines()


def test_a_result_that_is_wider_than_the_terminal_lists_hosts_by_status() -> None:
    results = [
        StepResult(f"node{host:02}.example.org", f"step {step}", Status.FAILED if host == step == 7 else Status.OK)
        for host in range(12)
        for step in range(14)
    ]
    result = ApplyResult("many", Mode.APPLY, tuple(results))
    narrow, wide = printed(result, 80), printed(result, 400)
    assert max(map(len, narrow)) <= 80
    assert any("step 7" in line and "✗ failed" in line and "node07.example.org" in line for line in narrow)
    assert any(line.count("✓ ok") == 12 for line in wide)
