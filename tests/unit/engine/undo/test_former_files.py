"""When the rollback of one file restores it, leaves it alone, or has nothing to do. The host is a table of files."""

from dataclasses import replace

import pytest

from runbook.engine.change import Change
from runbook.engine.undo.former_files import FormerFile, KeptFile, WriteTrace, keeping, read_trace, signature
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.ssh.state_directory import state_path
from tests.support.models.undo import PATH, Disk, signed

OLDER, KEPT, NEWER, NEWEST = (KeptFile(PATH, f"/kept/{number}") for number in range(4))
RESTORE = Change("put the former file back")
NEVER_RAN = Change("the daemon never ran with the former file, so it stays", kept=True, is_evaluated=False)
MEBIBYTE = 1024 * 1024


def plan(disk: Disk, file: KeptFile = KEPT, pending=(), **options) -> Change | None:
    return FormerFile(file, **options).plan_on(disk, frozenset(pending))


def changed_lines(change: Change) -> list[str]:
    return [line for line in change.diff.splitlines() if not line.startswith(("---", "+++", "@@", "\\"))]


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({"mode": 0o640, "uid": 3, "gid": 4}, "61 640 3:4"),
        ({"size": 16 * MEBIBYTE}, "61 644 0:0"),
        ({"size": 16 * MEBIBYTE + 1}, "other"),
        ({"is_link": True}, "other"),
        ({"kind": "directory"}, "other"),
        ({"kind": "other"}, "other"),
    ],
)
def test_only_a_regular_file_of_up_to_16_mib_has_a_signature(status, expected):
    assert signature(Disk().put(PATH, "a", **status), PATH) == expected


@pytest.mark.parametrize(
    ("path", "directory", "is_safe"),
    [
        (PATH, "backup/r/1", True),
        (PATH, "backups/r/1", False),
        (PATH, "backup/../r", False),
        (PATH, "backup/r\0", False),
        ("etc/shop.conf", "backup/r/1", False),
        ("/etc/\0", "backup/r/1", False),
    ],
)
def test_a_stored_file_needs_an_absolute_path_and_a_copy_among_the_backups(path, directory, is_safe):
    assert KeptFile(path, state_path(directory)).is_well_formed is is_safe


def test_a_change_is_dated_by_its_end_and_otherwise_by_its_file():
    disk = Disk().change(KEPT, "a", "b", at=20).put(PATH, "c", modified=30)
    assert read_trace(disk, KEPT) == WriteTrace(signed("a"), signed("b"), 20)
    assert read_trace(disk.put("/kept/1/after", None), KEPT) == WriteTrace(signed("a"), "", 30)
    assert read_trace(Disk(), KEPT) == WriteTrace("", "", 0)


@pytest.mark.parametrize(("moment", "is_after"), [(19, True), (20, False), (21, False)])
def test_a_change_comes_after_an_earlier_moment_only(moment, is_after):
    assert KEPT.came_after(moment, Disk().change(KEPT, "a", "b", at=20)) is is_after


def test_only_a_script_that_rewrites_files_keeps_copies():
    assert keeping([], "true") == "true"
    assert "/kept/1" in keeping([KEPT], "true")


@pytest.mark.parametrize(
    ("before", "after", "now", "expected"),
    [
        ("a", "b", "b", RESTORE),
        ("b", "a", "a", RESTORE),
        ("a", None, None, RESTORE),
        (None, "b", "b", Change("remove the file, which did not exist before")),
        ("z", "b", "b", RESTORE),
        ("a", "b", "a", None),
        ("a", "a", "edited", None),
        ("a", "c", "b", Change("it was edited since this run wrote it; the former file is /kept/1/copy", kept=True)),
        (None, "b", "c", Change("it was edited since this run wrote it; it did not exist before", kept=True)),
    ],
)
def test_a_file_is_rolled_back_only_while_it_is_as_the_run_wrote_it(before, after, now, expected):
    assert plan(Disk().change(KEPT, before, after).put(PATH, now)) == expected


def test_a_change_that_did_not_begin_has_nothing_to_roll_back():
    assert plan(Disk().put(PATH, "a")) is None
    assert plan(Disk().change(KEPT, "a", "b").put("/kept/1/before", None)) is None


def test_a_file_stays_if_its_change_did_not_end():
    change = plan(Disk().change(KEPT, "a", "b").put("/kept/1/after", None))
    assert change == Change("it is unknown who wrote it; the former file is /kept/1/copy", kept=True)


@pytest.mark.parametrize("moment", ["before", "after"])
def test_what_is_no_plain_file_stays_without_counting_as_drift(moment):
    change = plan(Disk().change(KEPT, "a", "b").put(f"/kept/1/{moment}", "other"))
    assert change == Change("it is no plain file of settings, so it stays", kept=True, is_evaluated=False)


@pytest.mark.parametrize(("now", "is_done"), [("a", True), ("0", False), ("edited", False)])
def test_a_file_that_was_rolled_back_further_is_not_taken_for_edited(now, is_done):
    disk = Disk().change(OLDER, "a", "b").change(KEPT, "b", "c").change(NEWER, "c", "d").put(PATH, now)
    assert (plan(disk, NEWER, earlier=(OLDER, KEPT)) is None) is is_done


def test_a_plan_continues_from_the_file_that_the_later_rollbacks_leave():
    disk = Disk().change(KEPT, "a\n", "b\n").change(NEWEST, "b\n", "c\n")  # NEWER did not begin
    later = (NEWER, NEWEST)
    assert plan(disk, pending=[PATH], later=later) == RESTORE
    assert changed_lines(plan(disk, pending=[PATH], later=later, of_record="first")) == ["-b", "+a"]
    assert plan(disk, later=later).kept
    assert plan(disk, pending=[PATH], later=(NEWER,)).kept


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"in_force_at": 4}, NEVER_RAN),
        ({"in_force_at": 5}, RESTORE),
        ({"in_force_at": 6}, RESTORE),
        ({"is_drift": True}, NEVER_RAN),
    ],
)
def test_a_former_file_that_the_daemon_never_ran_with_is_not_restored(options, expected):
    assert plan(Disk().change(KEPT, "a", "b", former_at=5), **options) == expected


@pytest.mark.parametrize(
    ("confirmed", "is_drift", "drift", "expected"),
    [
        ("c", True, None, None),
        ("c", False, ("size",), None),
        ("c", False, (), RESTORE),
        ("b", True, None, RESTORE),
        ("a", True, None, NEVER_RAN),
        ("d", True, None, NEVER_RAN),
        ("a", False, ("size",), RESTORE),
    ],
)
def test_content_with_which_the_daemon_came_back_is_never_drift(confirmed, is_drift, drift, expected):
    disk = Disk().change(OLDER, None, confirmed).change(KEPT, "b", "c")
    assert plan(disk, replace(KEPT, drift=drift), confirmed=OLDER, is_drift=is_drift) == expected


@pytest.mark.parametrize(
    ("before", "after", "lines"),
    [("same\na\n", "same\nb\n", ["-b", "+a"]), (None, "b\n", ["-b"]), ("a\n", None, ["+a"])],
)
def test_the_rollback_of_another_record_shows_the_changed_lines_alone(before, after, lines):
    change = plan(Disk().change(KEPT, before, after), of_record="first")
    assert (change.summary, changed_lines(change)) == ("undo the write of record first", lines)


@pytest.mark.parametrize(
    ("mode", "is_secret", "is_shown"),
    [(0o644, False, True), (0o604, False, True), (0o644, True, False), (0o640, False, False), (0o773, False, False)],
)
def test_a_secret_or_private_file_has_no_diff(mode, is_secret, is_shown):
    change = plan(Disk().change(KEPT, "a", "b", mode=mode), replace(KEPT, is_secret=is_secret), of_record="first")
    assert bool(change.diff) is is_shown


def test_a_copy_that_is_too_large_to_read_has_no_diff():
    disk = Disk().change(KEPT, "a", "b")
    disk.files["/kept/1/copy"] = HostFile("/kept/1/copy")
    assert plan(disk, of_record="first") == Change("undo the write of record first")
