"""Changes, diffs and gaps in a briefing."""

import json

import pytest

from runbook._util.paths import upwards
from runbook.engine.diff import before_after, unified_diff
from runbook.engine.undo.prediction import unknown_until
from tests.support.recorded.briefings import text_of
from tests.support.samples.records import chapter, check, section, step


def briefing(*events, mode="plan", outcome="would change", hosts=3, verbose=False, later=(), **options):
    """The briefing on a run whose section 2.1 has these events, without the last two lines."""
    members = [{"name": f"node{n}", "address": f"10.0.{n // 256}.{n % 256}"} for n in range(1, hosts + 1)]
    opened = {"event": "record_opened", "record": "R", "site": "s", "mode": mode, "parameters": {"hosts": members}}
    opened |= {"operator": "ann", "commit": None, "dirty": None, "format": 5}
    opened["options"] = {"yes": False, "notebooks": str(upwards("notebooks")), **options}
    sections = [*section("2.1", "Install", outcome, *events), *section("2.2", "Start", outcome, *later)]
    entries = [opened, *chapter("2", "Masters", mode, outcome, *sections), {"event": "record_closed"}]
    lines = text_of([{"time": "", **entry} for entry in entries], verbose=verbose).splitlines()[:-2]
    return [line for line in lines if line and not line.startswith("To apply")]


def edit(number, before, after, status="would change"):
    return step(f"node{number}", "file /f", status, "edit", unified_diff("/f", before.encode(), after.encode()))


def test_hosts_share_a_diff_whatever_surrounds_it():
    steps = [edit(n, f"id={n}\nlimit=1\n", f"id={n}\nlimit=2\n") for n in range(1, 301)]
    assert briefing(*steps, hosts=300) == [
        "Masters (2.1): would change on all 300 hosts",
        "  ○ file /f:2: edit",
        "      limit: 1 → 2",
    ]


def test_hosts_share_a_diff_with_their_own_address():
    steps = [edit(n, "", f"ip=10.0.0.{n}\nname=node{n}\npeer=10.0.0.11\n") for n in (1, 2, 3)]
    assert briefing(*steps)[2:] == [
        "      ip: (none) → <its address>",
        "      name: (none) → <its name>",
        "      peer: (none) → 10.0.0.11",
    ]


def test_an_address_that_all_hosts_get_is_shown():
    assert briefing(*(edit(n, "", "zk=10.0.0.1\n") for n in (1, 2, 3)))[2:] == ["      zk: (none) → 10.0.0.1"]


def test_the_one_host_with_another_diff_is_named():
    steps = [edit(n, "", "2\n" if n == 77 else "1\n") for n in range(1, 301)]
    assert briefing(*steps, hosts=300)[2:] == [
        "    node1, node2, node3 and 296 more: edit",
        "      (none) → 1",
        "    node77: edit",
        "      (none) → 2",
    ]


def test_diffs_that_are_left_out_are_announced_and_verbose_has_them():
    steps = [edit(n, "", f"id={n}\n") for n in range(1, 301)]
    lines = briefing(*steps, hosts=300)
    assert len(lines) < 15
    assert lines[-1].endswith("and 292 more: other diffs, which --verbose shows")
    assert "      +id=300" in briefing(*steps, hosts=300, verbose=True)


def test_only_a_diff_that_removes_nothing_is_cut():
    text = "".join(f"{n}\n" for n in range(100))
    assert briefing(edit(1, "", text))[-1].strip() == "and 76 more lines, which --verbose shows"
    assert briefing(edit(1, text, ""))[-1].strip() == "-99"


@pytest.mark.parametrize(
    ("after", "rows"),
    [
        ({"dns": ["a", "c"]}, ["entry of dns: b → c"]),
        ({"dns": ["a", "b"], "labels": ["x"]}, ["entry of labels: (none) → x"]),
    ],
)
def test_a_member_of_json_is_shown_with_its_name(after, rows):
    change = edit(1, *(json.dumps(content, indent=2) + "\n" for content in ({"dns": ["a", "b"]}, after)))
    assert [line[6:] for line in briefing(change)[2:]] == rows


def test_a_named_value_takes_one_row():
    diff = before_after({"mode": ("600", "644"), "owner": ("-", "root")})
    assert briefing(step("node1", "file", "would change", "set", diff))[2:] == [
        "      mode: 600 → 644",
        "      owner: (none) → root",
    ]


def test_a_change_that_a_later_section_repeats_is_shown_once():
    change = edit(1, "1\n", "2\n")
    assert briefing(change, later=[change]) == briefing(change)


def test_steps_that_only_await_an_earlier_one_share_a_line():
    idle, missing = unknown_until("package", ""), unknown_until("package", "create")
    summaries = {"package": "replace", "file a": idle, "file b": missing, "file c": idle}
    steps = [step("node1", name, "would change", text) for name, text in summaries.items()]
    assert briefing(*steps)[1:] == [
        "  ○ package: replace",
        f"  ○ file b: {missing}",
        "  ○ may change after an earlier step: file a, file c",
    ]


def test_many_changes_are_counted_once_made_but_never_in_a_plan():
    made = [step("node1", f"file {n}", "changed") for n in range(40)]
    kept = step("node2", "rules", "kept", "left as it is")
    assert briefing(*made, kept, mode="apply", outcome="changed") == [
        "● Masters: 40 changes on node1",
        "To list them: runbook record show outputs/R --changed",
        "Masters (2.1): kept on node2",
        "  ≠ rules: left as it is",
    ]
    assert len(briefing(*({**change, "status": "would change"} for change in made))) == 41


def test_a_plan_that_does_not_fit_leads_to_a_new_plan():
    large = step("marathon", "app /shop", "would change", "create") | {"lacks_room": True}
    assert briefing(large, chapters="4")[-2:] == [
        "The slaves have no room for app /shop.",
        "Free resources or request fewer, then plan again: runbook plan SITE --chapters 4",
    ]


def test_drift_leads_to_a_plan_of_the_same_scope():
    lines = briefing(edit(1, "1\n", "2\n"), mode="verify", outcome="drift", chapters="2", hosts=1)
    assert lines[-1] == "To plan the repair: runbook plan SITE --chapters 2"


@pytest.mark.parametrize("mark", [{"routine": True}, {"applies": False}])
def test_a_routine_gap_is_named_by_a_verify_and_explained_by_verbose(mark):
    gap = check("logs arrive", False, "it writes", evaluated=False, **mark)
    assert briefing(gap, outcome="ok") == []
    assert briefing(gap, mode="verify", outcome="ok") == ['not verified: "Install" in Masters (--verbose shows why)']
    assert "it writes" in briefing(gap, outcome="ok", verbose=True)[0]


@pytest.mark.parametrize("mode", ["plan", "apply", "verify"])
def test_any_other_gap_has_its_reason(mode):
    routine = check("logs arrive", False, "it writes", evaluated=False, routine=True)
    gap = check("it pulls", False, "no image", evaluated=False)
    assert briefing(routine, gap, mode=mode, outcome="ok")[0].endswith("section 2.1: no image")


def test_a_plan_without_changes_warns_of_a_check_that_fails():
    lines = briefing(check("one leader", False, "two lead"), outcome="ok")
    assert lines == ["⚠ does not hold (2.1): one leader: two lead"]


def test_a_check_that_fails_beside_a_change_keeps_all_its_evidence():
    evidence = "; ".join(f"node{n}: {'down' if n == 300 else 'old flag'}" for n in range(1, 301))
    lines = briefing(edit(1, "", "1\n"), check("masters work", False, evidence), hosts=300)
    assert lines[-1] == "check fails now (2.1): node1, node2, node3 and 296 more: old flag; node300: down"


def gate(*rows):
    return {"event": "gate_expected", "name": "g", "question": "drop", "outage": True, "plan": "p", "table": rows}


def test_a_list_of_tasks_is_left_to_its_gate():
    ending = step("node1", "tasks", "would change", "end 1", "-task web.1\n") | {"lists_tasks": True}
    assert briefing(ending, gate())[1] == "  ○ tasks: see the gate below"
    assert briefing(ending)[2] == "      -task web.1"


def test_a_gate_lists_each_item_that_it_destroys():
    assert briefing(gate(*({"item": f"table {n}"} for n in range(40))))[-1].strip() == "table 39"


def test_the_next_command_keeps_other_notebooks():
    lines = briefing(edit(1, "1\n", "2\n"), mode="verify", outcome="drift", notebooks="/srv/mine")
    assert lines[-1].endswith("--notebooks /srv/mine")


def test_no_verdict_of_success_follows_a_failure():
    concluded = {"event": "conclusion", "verdict": "✓ In service", "lines": [], "commands": []}
    lines = briefing(concluded, later=[check("leader", False, "none")], mode="apply", outcome="failed", operation="o")
    assert "Reported before the run failed: In service" in lines


def test_an_entry_that_cannot_be_shown_leaves_the_outcome():
    assert "cannot be summarized" in briefing(gate() | {"cost": {"apps": 1}})[0]


def test_a_huge_row_is_cut_unless_verbose():
    huge = edit(1, "", "x" * 50_000 + "\n")
    row, more = briefing(huge)[-2:]
    assert (len(row.strip()), more.strip()) == (2000, "and 48,009 more characters of that line, which --verbose shows")
    assert max(map(len, briefing(huge, verbose=True))) > 50_000


def test_further_lines_of_a_note_are_indented():
    assert briefing({"event": "note", "text": "one\nok: two"})[-2:] == ["note: one", "  ok: two"]
