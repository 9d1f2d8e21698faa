"""The results of a call on hosts: as text, as HTML, as rows."""

import io
import re

from IPython.core.formatters import DisplayFormatter
from rich.console import Console

from runbook.engine.diff import unified_diff
from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from tests.support.visible import visible_text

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


def visible(result):
    """Return what a cell shows without a click: the text of its HTML, and its plain text."""
    data, _ = DisplayFormatter().format(result)
    return visible_text(data["text/html"]), data["text/plain"]


def flag(host, before, after, status=Status.WOULD_CHANGE):
    return StepResult(
        host,
        "file /etc/flag",
        status,
        "create" if before is None else "replace content",
        unified_diff("/etc/flag", before, after),
    )


def test_changes_come_first_with_their_values_and_the_rest_is_one_line():
    hosts = ("node1", "node2", "node3")
    results = [
        StepResult(host, f"step {number}", Status.OK, values=("hidden",)) for host in hosts for number in range(6)
    ]
    results += [flag(host, b"30\n" if host == "node2" else None, b"40\n") for host in hosts]
    results += [StepResult(host, "service master", Status.WOULD_CHANGE, "restart") for host in hosts]
    page, text = visible(ApplyResult("master", Mode.PLAN, tuple(results)))
    assert text.splitlines() == [
        "master (plan): 2 changes planned",
        "○ file /etc/flag  node1, node3         (none) → 40",
        "                  node2                30 → 40",
        "○ service master  node1, node2, node3  restart",
        "✓ 6 other steps are in order on node1, node2, node3",
    ]
    assert page.split() == text.split()


def test_a_summary_does_not_repeat_a_value():
    result = StepResult("marathon", "app /a", Status.CHANGED, "mem: 16 -> 32; restarts 1 task", "-mem: 16\n+mem: 32\n")
    _, text = visible(ApplyResult("apps", Mode.APPLY, (result,)))
    assert text.splitlines()[1:] == ["● app /a  marathon  restarts 1 task", "                    mem: 16 → 32"]


def test_a_few_values_are_shown_when_nothing_differs():
    results = [StepResult(host, "file quorum", Status.OK, values=("2",)) for host in ("node1", "node2")]
    _, text = visible(ApplyResult("quorum", Mode.VERIFY, tuple(results)))
    assert text.splitlines() == ["quorum (verify): nothing differs", "✓ file quorum  node1, node2  2"]


def test_a_failure_is_never_folded_and_a_hosts_text_stays_text():
    page, text = visible(RESULT)
    for shown in (page, text):
        assert shown.index("failed: run: <b>no space</b>") < shown.index("node3 did not answer") < shown.index("-<old>")
        assert "hint: make some" in shown
        assert "skipped: gate 'x' was not approved" in shown
        assert shown.count("service x") == shown.count("node3 did not answer") == 1
    assert printed(RESULT, 200) == text.splitlines()


def test_a_long_diff_shows_its_beginning():
    content = "".join(f"line {number}\n" for number in range(100)).encode()
    result = ApplyResult("files", Mode.APPLY, (flag("node1", None, content, Status.CHANGED),))
    assert all("+line 11" in shown and "+line 12" not in shown for shown in visible(result))
    assert "+line 99" in result._repr_html_()


def test_500_hosts_give_one_screen():
    addresses = {f"node{number}": f"10.0.{number // 200}.{number % 200}" for number in range(500)}
    results = []
    for number, (host, address) in enumerate(addresses.items()):
        results += [
            flag(host, None, f"{address}\n".encode()),
            StepResult(host, "id", Status.WOULD_CHANGE, "set", f"+id: {number}\n"),
            StepResult(host, "service", Status.FAILED if number == 77 else Status.SKIPPED, "why"),
            StepResult(host, "package", Status.OK),
        ]
    page, text = visible(ApplyResult("slaves", Mode.PLAN, tuple(results), addresses=addresses))
    assert len(text.splitlines()) <= 20
    assert page.split() == text.split()
    assert re.search(r"all 500 hosts +\(none\) → <its address>", text)
    assert re.search(r"node77 +failed: why", text)


def printed(result: ApplyResult, width: int) -> list[str]:
    output = io.StringIO()
    Console(file=output, width=width).print(result)
    return output.getvalue().splitlines()
