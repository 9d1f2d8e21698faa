"""The one instruction after an unfinished restore, before and after a comparison."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from runbook.operations.backup.part import Difference
from runbook.operations.backup.standing import RestoreAdvice, RestoreEntry, RestoreStanding
from runbook.store.attempts import ItemChange, RestoreAttempt

WHOLE = {"database": ()}
LEFTOVERS = Difference("mysql", "leftovers", "present", overwrites=False, is_leftover=True)


def run(changes: str, name: str = "entry", backup: str = "B", **fields: Any) -> RestoreEntry:
    """Return a run of the part `database`. `changes` has words TABLE=CHANGE."""
    items = {f"table d.{word[0]}": ItemChange(word[2:]) for word in changes.split()}
    fields = {"parts": WHOLE, "items": items, "cleanup": ("DROP DATABASE staging;",)} | fields
    return RestoreEntry(RestoreAttempt("test", backup, datetime.now(UTC), **fields), Path(name))


def standing(*runs: RestoreEntry, **fields: Any) -> RestoreStanding:
    return RestoreStanding(runs[-1], "restore", runs[:-1], **fields)


def rows(table: str) -> Difference:
    return Difference("mysql", f"table d.{table}", "rows have other values", only_rows=True)


def missing(item: str) -> Difference:
    return Difference("mysql", item, "missing", overwrites=False)


def compared(runs: RestoreStanding, *differences: Difference) -> RestoreAdvice:
    return runs.advise_after(WHOLE, {"database": differences})


@pytest.mark.parametrize(
    ("runs", "compares"),
    [
        ([run("x=unchanged")], False),
        ([run("x=unknown")], True),
        ([run("x=replaced")], True),
        ([run("", items=None)], True),
        ([run("x=replaced"), run("x=unchanged")], True),
        ([run("x=replaced", ended=("database",)), run("", parts={}, selected=WHOLE)], True),
        ([run("x=replaced", backup="A"), run("x=unchanged")], False),
    ],
)
def test_a_comparison_comes_first_once_a_table_may_be_restored(runs: list[RestoreEntry], compares: bool) -> None:
    advice = standing(*runs).advise()
    assert advice.command == "restore --backup B --only database" + " --mode verify" * compares
    assert "discard" in " ".join([*advice.lines, advice.hint])


def test_giving_up_names_the_statements_and_files_of_all_runs() -> None:
    earlier = run("x=unchanged", "first", cleanup=("SET GLOBAL a = 1;",))
    assert standing(earlier, run("x=unchanged", "second")).advise().lines[-1] == (
        "If you want to give up the restore, run `SET GLOBAL a = 1; DROP DATABASE staging;` as root in MySQL, "
        "then run `rm -f first second` on this machine."
    )


def test_a_failed_table_is_restored_alone() -> None:
    ended = run("x=replaced y=unchanged", ended=("database",))
    assert standing(ended, failed={"database": ["table d.y"]}).advise().command == "restore --backup B --tables d.y"


def test_rows_of_clients_are_kept_and_the_other_parts_follow() -> None:
    last = run("x=replaced", selected={"database": (), "apps": ()})
    advice = compared(standing(last), rows("x"), rows("y"))
    assert "DROP DATABASE IF EXISTS runbook_restore_unfinished;" in advice.hint
    assert advice.command == "restore --backup B --only apps"


def test_without_newer_rows_the_restore_itself_tidies_up() -> None:
    assert compared(standing(run("x=unknown")), LEFTOVERS).command == "restore --backup B --only database"


@pytest.mark.parametrize("last", [run("x=unknown"), run("x=unchanged y=replaced"), run("", items=None)])
def test_other_rows_are_not_taken_for_those_of_clients_unless_the_table_was_restored(last: RestoreEntry) -> None:
    advice = compared(standing(last), rows("x"))
    assert advice.hint.startswith("Stop the apps that write to d.x,")
    assert "discards" in advice.hint


def test_the_rest_leaves_out_tables_with_newer_rows_or_warns_of_their_loss() -> None:
    runs = standing(run("x=replaced"))
    advice = compared(runs, rows("x"), missing("view d.v"))
    assert (advice.hint, advice.command) == ("Plan the rest of the restore.", "restore --backup B --tables d.v")
    advice = compared(runs, rows("x"), missing("procedure d.p"))
    assert advice.hint.startswith("Stop the apps that write to d.x,")


def test_a_wider_comparison_does_not_widen_the_restore() -> None:
    advice = compared(standing(run("x=unknown", parts={"database": ("d.x",)})), missing("table d.x"), rows("y"))
    assert advice.command == "restore --backup B --tables d.x"
    assert "d.y" not in str(advice)


def test_the_mark_and_the_file_of_another_selection_stay() -> None:
    other = run("y=unknown", "other", parts={"database": ("d.y",)})
    advice = compared(standing(other, run("x=replaced", parts={"database": ("d.x",)})), rows("x"))
    assert "rm -f entry`" in advice.hint
    assert "runbook_restore_unfinished" not in advice.hint


def test_a_table_that_clients_have_created_since_is_kept() -> None:
    created = Difference("mysql", "table d.n", "not in the backup", drops=True)
    advice = compared(standing(run("x=replaced")), created)
    assert "Clients have written to d.n since the restore." in advice.lines
    assert not advice.command
    assert compared(standing(run("x=replaced n=unchanged")), created).command
