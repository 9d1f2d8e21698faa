"""Which changes are within a reviewed plan, given what the plan listed and what the apply has done since."""

from dataclasses import replace

import pytest

from runbook.engine.gates.limit import (
    LISTING,
    VERSION,
    ChangeEffect,
    DiffLines,
    HostLimit,
    ListedChange,
    PlanLimit,
    ProposedChange,
)

FILE, OTHER = "/etc/shop/shop.conf", "/etc/other"
UNLISTED, DIFFERENT = "not in the plan", "the plan showed another difference"
RESTART = ProposedChange("node1", "service shop", "restart", activates=frozenset({"/etc/shop"}))


def setting(diff: str, step: str = "setting", subject: str = "app /shop") -> ProposedChange:
    return ProposedChange("node1", step, "change", diff, frozenset({subject}), frozenset({subject}))


def listed(change: ProposedChange, uncertain: bool = False) -> ListedChange:
    return ListedChange(change.step, change.lines, uncertain)


def made(change: ProposedChange, **fields: object) -> ChangeEffect:
    return replace(change.effect(), **{"has_ended": True, "is_complete": True, **fields})


@pytest.mark.parametrize(("is_planned", "objection"), [(True, ""), (False, UNLISTED)])
def test_only_a_planned_change_justifies_the_restart_that_it_needs(is_planned: bool, objection: str) -> None:
    write = setting("-1\n+2", subject=FILE)
    limit = PlanLimit("plan", {"node1": HostLimit([listed(write)] if is_planned else [])})
    with limit.making([write]):
        pass
    assert limit.on("node1").objection(RESTART) == objection


@pytest.mark.parametrize(
    ("path", "objection"), [("/etc/shop", ""), (FILE, ""), ("/etc/shop.old", UNLISTED), ("/etc", UNLISTED)]
)
def test_a_restart_follows_only_from_a_path_that_it_watches(path: str, objection: str) -> None:
    assert HostLimit(effects=[made(setting("+1", subject=path))]).objection(RESTART) == objection


@pytest.mark.parametrize(("has_ended", "objection"), [(True, ""), (False, UNLISTED)])
def test_a_restart_follows_from_a_package_once_that_has_altered_its_file(has_ended: bool, objection: str) -> None:
    package = ChangeEffect("package", files={FILE: ["new"]}, is_broad=True, has_ended=has_ended)
    assert HostLimit(effects=[package]).objection(RESTART) == objection


@pytest.mark.parametrize(
    ("diff", "objection"),
    [
        ("-a\n-b\n+c\n+d", ""),
        ("--- before\n+++ after\n-a\n+c", ""),
        ("--- before\n+++ after\n-x\n+c", DIFFERENT),
        ("-a\n+c", ""),
        ("-a\n+c\n+c", DIFFERENT),
        ("-a\n+x", DIFFERENT),
        ("-x\n+c", DIFFERENT),
        ("", DIFFERENT),
    ],
)
def test_a_change_may_be_the_listed_one_or_a_part_of_it(diff: str, objection: str) -> None:
    assert HostLimit([listed(setting("-a\n-b\n+c\n+d"))]).objection(setting(diff)) == objection


def test_a_diff_that_ordinary_work_changes_is_not_compared_but_must_be_listed() -> None:
    change = replace(setting("-task 2"), is_in_use=True)
    assert HostLimit([listed(setting("-task 1"))]).objection(change) == ""
    assert HostLimit().objection(change) == UNLISTED


EARLIER = setting("-1\n+2", "earlier")
PLANNED = setting("-1\n+3")
ELSEWHERE = made(setting("+2", "earlier", "app /other"))
START = ChangeEffect("service", has_ended=True, is_complete=True)
PACKAGE = replace(START, step="package", touches=frozenset({"rpm"}), is_broad=True)
FAILED = made(PLANNED, is_complete=False)


@pytest.mark.parametrize(
    ("effects", "diff", "if_certain", "if_uncertain"),
    [
        pytest.param([], "-9\n+3", False, False, id="edited by hand"),
        pytest.param([], "+9", False, True, id="it only creates"),
        pytest.param([made(EARLIER)], "-2\n+3", True, True, id="a planned change left this state"),
        pytest.param([made(EARLIER)], "-9\n+3", True, True, id="same aim after a change of what it reads"),
        pytest.param([made(EARLIER)], "-1\n+9", True, True, id="same state after a change of what it reads"),
        pytest.param([made(EARLIER)], "-9\n+8", False, True, id="all differs after a change of what it reads"),
        pytest.param([made(EARLIER, is_planned=False)], "-2\n+3", False, False, id="an unplanned change left it"),
        pytest.param([ELSEWHERE], "-2\n+3", False, False, id="another subject has that line"),
        pytest.param([ELSEWHERE, PACKAGE], "-9\n+3", True, True, id="a package may have altered it"),
        pytest.param([ELSEWHERE, START], "-9\n+8", False, True, id="its service was started"),
        pytest.param([FAILED], "-9\n+3", True, True, id="its failed try may have left anything"),
        pytest.param([FAILED], "-9\n+8", False, True, id="another aim after its failed try"),
        pytest.param([made(PLANNED)], "-9\n+3", False, False, id="edited after it was made"),
        pytest.param([FAILED, made(PLANNED)], "-9\n+3", False, False, id="edited after its second try"),
        pytest.param([made(setting("+4")), made(PLANNED)], "-9\n+3", False, False, id="edited after two parts"),
    ],
)
def test_only_planned_changes_explain_another_difference(
    effects: list[ChangeEffect], diff: str, if_certain: bool, if_uncertain: bool
) -> None:
    limits = (HostLimit([listed(PLANNED, uncertain)], effects=effects) for uncertain in (False, True))
    assert [not limit.objection(setting(diff)) for limit in limits] == [if_certain, if_uncertain]


@pytest.mark.parametrize(
    ("effect", "diff", "objection"),
    [
        (made(EARLIER), "-2\n+3", ""),
        (made(EARLIER), "-2\n-9\n+3", UNLISTED),
        (made(EARLIER), "+3", UNLISTED),
        (ELSEWHERE, "-2\n+3", UNLISTED),
    ],
)
def test_an_unlisted_change_may_replace_only_what_a_planned_one_has_written(
    effect: ChangeEffect, diff: str, objection: str
) -> None:
    assert HostLimit(effects=[effect]).objection(setting(diff)) == objection


@pytest.mark.parametrize(
    ("is_complete", "diff", "objection"),
    [(False, "-stopped\n+started", ""), (True, "-8\n+running", ""), (True, "-8\n+started", DIFFERENT)],
)
def test_a_daemon_that_the_apply_has_touched_may_be_in_another_state(
    is_complete: bool, diff: str, objection: str
) -> None:
    planned = replace(RESTART, diff="-7\n+running")
    limit = HostLimit([listed(planned)], effects=[made(RESTART, is_complete=is_complete)])
    assert limit.objection(replace(RESTART, diff=diff)) == objection


def writing(diff: str, mark: str) -> ProposedChange:
    return replace(setting(diff, subject=FILE), files={FILE: [mark]})


@pytest.mark.parametrize(
    ("effects", "mark", "is_edited"),
    [
        ([], "planned", False),
        ([], "other", True),
        ([ChangeEffect("a", files={FILE: ()})], "other", False),
        ([ChangeEffect("a", files={OTHER: ()})], "other", True),
        ([ChangeEffect(mark, files={FILE: [mark]}, has_ended=True) for mark in "ab"], "b", False),
        ([ChangeEffect(mark, files={FILE: [mark]}, has_ended=True) for mark in "ab"], "a", True),
    ],
)
def test_a_file_is_edited_unless_the_plan_saw_it_so_or_the_apply_left_it_so(
    effects: list[ChangeEffect], mark: str, is_edited: bool
) -> None:
    limit = HostLimit([listed(writing("+1", mark))], {FILE: ["planned"]}, effects)
    assert limit.objection(writing("+1", mark)) == (f"changed since the plan: {FILE}" if is_edited else "")


@pytest.mark.parametrize(("key", "mark"), [(f"{LISTING}/etc/shop", FILE), (VERSION + FILE, "new")])
@pytest.mark.parametrize(("touched", "objection"), [(FILE, ""), (OTHER, f"changed since the plan: {FILE}")])
def test_a_new_file_or_version_is_foreign_unless_the_apply_touched_it(
    key: str, mark: str, touched: str, objection: str
) -> None:
    change = replace(setting("+1"), files={key: [mark]})
    limit = HostLimit([listed(change)], {key: []}, [made(setting("+2", "earlier", touched))])
    assert limit.objection(change) == objection


@pytest.mark.parametrize(("seen", "objection"), [({FILE: ["planned"]}, ""), ({}, UNLISTED)])
def test_a_file_that_a_package_has_replaced_is_written_again_if_the_plan_saw_it(
    seen: dict[str, list[str]], objection: str
) -> None:
    limit = HostLimit([], seen, [replace(PACKAGE, files={FILE: ["new"]})])
    assert limit.objection(writing("-1\n+2", "new")) == objection
    assert HostLimit([], seen, [PACKAGE]).objection(writing("-1\n+2", "planned")) == UNLISTED


def test_a_failed_write_does_not_explain_the_content_of_its_file() -> None:
    planned = writing("-1\n+2", "planned")
    limit = HostLimit([listed(planned)], effects=[made(planned, is_complete=False, files={})])
    assert limit.objection(writing("-9\n+2", "other")) == DIFFERENT


def test_an_unedited_file_may_get_other_content_after_a_package() -> None:
    limit = HostLimit([listed(writing("-1\n+2", "planned"))], {FILE: ["planned"]}, [PACKAGE])
    assert limit.objection(writing("-8\n+9", "planned")) == ""


def test_the_end_of_a_change_replaces_only_its_own_beginning() -> None:
    limit = HostLimit()
    for effect in (made(PLANNED), EARLIER.effect(), PLANNED.effect(), PLANNED.effect(), FAILED):
        limit.add(effect)
    assert limit.effects == [made(PLANNED), EARLIER.effect(), FAILED]


def test_a_change_that_raises_stays_begun() -> None:
    limit = PlanLimit("plan", {"node1": HostLimit([listed(PLANNED)])})
    with pytest.raises(TimeoutError), limit.making([PLANNED]):
        raise TimeoutError
    assert limit.on("node1").effects == [PLANNED.effect()]


def test_the_gate_lists_only_the_changes_beyond_the_plan() -> None:
    limit = PlanLimit("plan", {"node1": HostLimit([listed(PLANNED)])})
    (request,) = limit.requests([PLANNED, replace(PLANNED, host="node2")])
    assert (request.name, request.hosts, limit.requests([PLANNED])) == ("unplanned-change", ["node2"], [])


def test_a_first_line_that_resembles_no_header_counts() -> None:
    assert DiffLines.of("--- a\n+++ b\n-1\n+2") == DiffLines.of("-1\n+2") != DiffLines.of("+2")
