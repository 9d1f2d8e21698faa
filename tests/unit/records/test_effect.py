"""A record of several runs states what is different in the end, with the reason of each change."""

from itertools import count, pairwise
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from runbook.engine.diff import unified_diff
from runbook.hosts.executions.execution import OWN_COMMAND
from runbook.records import banner, report
from runbook.records.briefing.shown import ShownRecord
from runbook.records.briefing.whole import briefing, report_summary
from runbook.records.effect import Fate, NetEffect
from runbook.records.filtering import Filtering
from runbook.records.history import OPENED, History
from runbook.records.host_history import ChangeFilter
from runbook.records.record import FORMAT
from runbook.views.lines import plain
from runbook.views.values import changed_rows

PARAMETERS = {"hosts": [{"name": name, "address": f"{name}.example"} for name in ("node1", "node2")]}
SOURCE = {"file": "mine.yml", "commit": None, "dirty": None}
GATE = {"name": "restart", "question": "restart?", "plan": "1" * 64, "hosts": ["node1"], "outage": True}


def step(label, status="changed", diff="", **more):
    return {
        "event": "step",
        "host": "node1",
        "step": label,
        "status": status,
        "summary": "edit",
        "diff": diff,
        "seconds": 1,
    } | more


def edit(before, after, path="/etc/shop.cfg"):
    contents = (None if text is None else f"{text}\n".encode() for text in (before, after))
    return step(f"file {path}", diff=unified_diff(path, *contents))


def gate(answer):
    return {"event": "gate", **GATE, "answer": answer, "by": "ann"}


def run(reason, *events, mode="apply", outcome="changed"):
    started = {"event": "chapter_started", "title": "Shop", "mode": mode, "again": True, "reason": reason}
    section = [
        {"event": "section_started", "title": "Settings", "call": "c"},
        *events,
        {"event": "section_finished", "outcome": outcome, "seconds": 1},
    ]
    return [
        started | {"parameters": PARAMETERS, "parameter_source": SOURCE},
        *({**event, "section": "2.1"} for event in section),
        {"event": "chapter_finished", "outcome": outcome},
    ]


def history_of(*runs):
    opening = {**dict.fromkeys(OPENED), "mode": "plan", "format": FORMAT, "parameters": PARAMETERS}
    entries = [{"event": "record_opened", **opening, "record": "r", "site": "shop", "operator": "ann"}]
    entries += [{**entry, "chapter": "2", "run": str(number)} for number, run in enumerate(runs) for entry in run]
    moments = (f"2027-01-01T00:{second // 60:02}:{second % 60:02}Z" for second in count())
    return History.of({**entry, "time": next(moments)} for entry in entries)


def briefed(history):
    return plain(briefing(ShownRecord(Path("outputs/r"), history)), 200)


SITTING = history_of(
    run("more threads", edit("threads=1", "threads=2")),
    run("a name", edit(None, "north", "/etc/name"), gate("approved"), step("service shop")),
    run("less logging", gate("refused"), outcome="failed"),
    run(
        "a typo",
        edit("threads=2", "threads=x"),
        step("service shop", "failed"),
        step("rollback of /etc/shop.cfg"),
        step("rollback of service shop"),
        outcome="failed",
    ),
    run("still more", edit("threads=2", "threads=4")),
)


def test_a_sitting_begins_with_its_net_effect_and_has_its_history_below():
    assert briefed(SITTING)[:20] == [
        "In effect after all runs of this record:",
        "Shop (2.1): changed on node1",
        "  reason: a name; restart approved by ann",
        "  ● file /etc/name: edit",
        "      (none) → north",
        "  ● service shop: edit",
        "Shop (2.1): changed on node1",
        "  reason: still more",
        "  ● file /etc/shop.cfg:1: edit",
        "      threads: 1 → 4",
        "",
        "History, not in effect:",
        "Shop (2.1): overtaken on node1",
        "  reason: more threads",
        "  ↷ file /etc/shop.cfg:1: edit",
        "      threads: 1 → 2",
        "Shop (2.1): rolled back on node1",
        "  reason: a typo",
        "  ↶ file /etc/shop.cfg:1: edit",
        "      threads: 2 → x",
    ]
    assert "Shop (2.1): restart: refused by ann; it was asked for: less logging" in briefed(SITTING)
    assert (SITTING.counts["changed"], SITTING.counts["rolled_back"]) == (4, 1)


def test_no_heading_joins_the_reasons(tmp_path):
    assert "more threads; a name" not in report.render(tmp_path, SITTING)


def test_a_host_s_history_has_former_values_reasons_and_fates():
    (changing,) = ChangeFilter(["node1"]).runs(SITTING)
    edits = [(item.values, item.reason, item.fate) for item in changing.changes if item.step == "file /etc/shop.cfg"]
    assert edits == [
        (("threads: 1 → 2",), "more threads", "overtaken"),
        (("threads: 2 → x",), "a typo", "rolled back"),
        (("threads: 2 → 4",), "still more", "stands"),
    ]


@pytest.mark.parametrize(("modes", "is_pending"), [("pa", False), ("pav", False), ("p", True), ("pap", True)])
def test_only_a_plan_that_was_not_applied_needs_approval(modes, is_pending):
    runs = {
        "p": run(
            None, step("x", "would change"), {"event": "gate_expected", **GATE}, mode="plan", outcome="would change"
        ),
        "a": run(None, gate("approved"), step("x")),
        "v": run(None, step("x", "ok"), mode="verify", outcome="ok"),
    }
    text = "\n".join(briefed(history_of(*(runs[mode] for mode in modes))))
    assert ("needs approval" in text) is is_pending


def test_a_failed_apply_of_another_section_does_not_make_a_plan_incomplete():
    failed = [{**entry, "section": "2.2"} for entry in run(None, step("y", "failed"), outcome="failed")]
    planned = run(
        None, step("x", "would change"), {"event": "gate_expected", **GATE}, mode="plan", outcome="would change"
    )
    text = "\n".join(briefed(history_of(failed, planned)))
    assert ("needs approval" in text, "a part of the plan failed" in text) == (True, False)


def test_a_failed_write_or_restart_is_rolled_back_without_the_good_one_before_it():
    failed = [step("file /etc/shop.cfg", "failed"), step("rollback of /etc/shop.cfg"), step("rollback of service shop")]
    history = history_of(run("good", edit("a=1", "a=2"), step("service shop")), run("bad", *failed, outcome="failed"))
    fates = {item.step.step: item.fate for item in NetEffect.of(history).edits}
    assert fates == {"file /etc/shop.cfg": "stands", "service shop": "overtaken", "rollback of service shop": "stands"}


def test_the_rollback_of_another_record_is_a_change():
    undoing = step("rollback of /etc/shop.cfg", diff=edit("a=2", "a=1")["diff"])
    assert [item.fate for item in NetEffect.of(history_of(run(None, undoing))).edits] == [Fate.STANDS]


def test_a_secret_that_was_changed_twice_is_not_taken_for_the_former_one():
    masked = step("app /shop", diff="-env.KEY: ***\n+env.KEY: ***\n")
    assert [item.fate for item in NetEffect.of(history_of(run(None, masked), run(None, masked))).edits] == [
        Fate.OVERTAKEN,
        Fate.STANDS,
    ]


@given(st.lists(st.dictionaries(st.sampled_from("abc"), st.sampled_from("123")), min_size=2, max_size=6))
def test_the_standing_edits_lead_from_the_first_file_to_the_last(versions):
    texts = ["\n".join(["# head", *(f"{key}={value}" for key, value in sorted(item.items()))]) for item in versions]
    history = history_of(*(run(None, edit(*pair)) for pair in pairwise(texts) if pair[0] != pair[1]))
    stated = {row for item in NetEffect.of(history).standing for row in changed_rows(item.diff)}
    first, last = versions[0], versions[-1]
    differing = (key for key in {*first, *last} if first.get(key) != last.get(key))
    assert stated == {f"{key}: {first.get(key, '(none)')} → {last.get(key, '(none)')}" for key in differing}


def with_own_command():
    script = {"host": "node2", "step": OWN_COMMAND, "script": "k", "language": "script", "section": "2.1"}
    command = [
        {"event": "sent", **script, "text": "rm -f /tmp/x"},
        {"event": "returned", **script, "status": 0, "output": ""},
    ]
    refused, approved = (
        run("why", gate(answer), outcome=end) for answer, end in (("refused", "failed"), ("approved", "ok"))
    )
    return history_of([*refused[:-1], *approved[1:-2], *command, *approved[-2:]])


def test_the_first_cell_has_a_refusal_that_was_overruled_and_the_own_commands(tmp_path):
    history = with_own_command()
    source = banner.build_cell(tmp_path, history, history.chapters[0], {})["source"]
    for text in ("restart: refused by ann", "restart: approved by ann", "own command on node2: rm -f /tmp/x"):
        assert text in source


def test_the_filter_of_a_host_keeps_own_commands_and_apps():
    for history in (with_own_command(), history_of(run(None, step("app /a", host="marathon", machines=["node2"])))):
        filtering = Filtering(history)
        changed = filtering.section(history.sections[-1]).partition('data-changed="')[2].partition('"')[0]
        assert filtering.position("node2") in changed.split()


def test_the_reason_of_a_run_without_a_change_is_history():
    history = history_of(run("a look", mode="verify", outcome="ok"), run("a repair", step("x")))
    assert briefed(history)[5:7] == ["History, not in effect:", "no change is on record for the reason: a look"]


def fates_of(*steps):
    return [item.fate for item in NetEffect.of(history_of(*(run(None, item) for item in steps))).edits]


@pytest.mark.parametrize(
    "versions",
    [
        ("[server]\nssl=1\n[client]", "[server]\n[client]", "[server]\n[client]\nssl=1"),
        ('"a": {\n on\n},\n"b": {\n off', '"a": {\n off\n},\n"b": {\n off', '"a": {\n off\n},\n"b": {\n on'),
    ],
)
def test_equal_lines_of_different_sections_do_not_cancel_out(versions):
    assert fates_of(*(edit(*pair) for pair in pairwise(versions))) == [Fate.STANDS] * 2


def test_a_change_of_which_a_value_remains_is_no_history(tmp_path):
    history = history_of(run(None, edit("a=1\nb=1", "a=2\nb=2")), run(None, edit("a=2\nb=2", "a=3\nb=2")))
    assert {"      a: 1 → 3", "      b: 1 → 2"} <= set(briefed(history))
    first_cell = banner.build_cell(tmp_path, history, history.chapters[0], {})["source"]
    assert "not in effect" not in "".join([*briefed(history), first_cell])


def test_the_steps_of_one_app_overtake_each_other():
    scaled = step("instances of /shop", diff="-instances: 2\n+instances: 5\n")
    assert fates_of(scaled, step("app /shop", diff="-instances: 5\n+instances: 2\n")) == [Fate.OVERTAKEN, Fate.REVERTED]
    assert fates_of(scaled, step("app /shop", diff="-/shop\n")) == [Fate.OVERTAKEN, Fate.STANDS]


def test_the_rollback_of_another_record_s_secret_is_no_part_of_an_own_one():
    foreign = step("rollback of /etc/secret") | {"summary": "undo the write of record r0"}
    history = history_of(run(None, edit("a=1", "a=2"), step("rollback of /etc/shop.cfg"), foreign))
    assert [item.step.step for item in NetEffect.of(history).standing] == ["rollback of /etc/secret"]


def test_a_restart_is_overtaken_by_the_next_one_of_its_cell():
    assert fates_of(step("service shop"), step("service shop")) == [Fate.OVERTAKEN, Fate.STANDS]


def test_the_report_of_a_sitting_has_its_effect_and_refused_values_before_its_failures():
    refused = run("a label", gate("refused") | {"values": "site: north → south"}, outcome="failed")
    history = history_of(run("more", edit("a=1", "a=2")), refused)
    text = "\n".join(plain(report_summary(ShownRecord(Path("r"), history, in_report=True)), 200))
    assert (
        text.index("a: 1 → 2") < text.index("it was asked for: a label") < text.index("north → south") < text.index("✗")
    )
