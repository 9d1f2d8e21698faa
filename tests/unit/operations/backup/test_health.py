"""The health and the proof of each part: which backup is `last`, and what the commands and the daily check show."""

import re
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from runbook.cluster.causes.thresholds import Thresholds
from runbook.engine.hosts import Hosts
from runbook.errors import BackupError
from runbook.operations.backup.database.part import DatabasePart
from runbook.operations.cluster_check import backups
from runbook.site import Site
from runbook.store import Recipients, Store
from runbook.store.attempts import ItemChange, RestoreAttempt
from runbook.store.proofs import ProofResult, keep_proofs, proofs_of, refuted
from tests.support.doubles.marathon import parameters
from tests.support.samples.backups import CORRUPT, DEAD, DROPPED, ORDERS, USERS, WHOLE, command, made


@pytest.fixture
def store(tmp_path: Path) -> Store:
    return Store.create(tmp_path / "backups")


def test_last_is_decided_by_the_wanted_parts(store: Store, tmp_path: Path) -> None:
    whole = made(store, 40, database=WHOLE, software={})
    partial, future = made(store, 10, database=WHOLE, software=DEAD), made(store, -400, database=WHOLE)
    made(store, 5, apps={})
    made(store, 30, site="other", database=WHOLE)
    assert store.find(parts=["database"]).id == partial.id
    assert store.find(parts=["database", "software"]).id == whole.id
    assert store.passed_over(whole, ["database", "software"]) == [
        f"skipped the newer backup {partial.id}: software: {DEAD}; whole in it: database",
        f"skipped the newer backup {future.id}: it is dated in the future",
    ]
    assert future.id in command("extract", store, "--only", "database", "--to", tmp_path / "out").stderr
    assert (tmp_path / "out" / "content").read_text() == "10\n"


@pytest.mark.parametrize("now", [DROPPED, CORRUPT])
def test_a_selected_item_is_found_in_the_newest_backup_that_holds_it(store: Store, now: dict[str, Any]) -> None:
    older, newer = made(store, 9, database=WHOLE), made(store, 1, database=now)
    assert store.find(wanted={"database": ORDERS.__eq__}).id == older.id
    assert store.find(wanted={"database": USERS.__eq__}).id == newer.id
    assert store.find(parts=["database"]).id == (newer.id if now is DROPPED else older.id)
    assert ORDERS in store.passed_over(older, ["database"])[0]
    with pytest.raises(BackupError, match="no backup holds any of the selected items"):
        store.find(wanted={"database": "table shop.typo".__eq__})


def test_an_item_that_no_earlier_backup_holds_does_not_pin_last(store: Store) -> None:
    made(store, 3, database=DROPPED)
    newest = made(store, 1, database=CORRUPT)
    assert (store.find().id, newest.manifest.complete) == (newest.id, False)


def test_a_backup_that_did_not_find_an_app_is_not_the_last_of_its_data(store: Store) -> None:
    whole = made(store, 3, data={"holds": ["data node1:/srv/wiki"], "apps": ["/wiki"]})
    made(store, 1, data={"lacks": {"app /wiki": "Marathon has no such app"}})
    assert store.find(parts=["data"]).id == whole.id


def test_a_repository_that_cannot_be_listed_stands_for_its_images(store: Store) -> None:
    whole = made(store, 3, registry={"holds": ["image web:1"]})
    made(store, 1, registry={"lacks": {"repository web": "a name that is not UTF-8: \udcb6"}})
    assert store.find(parts=["registry"]).id == whole.id


def test_a_damaged_backup_of_another_site_or_of_the_future_does_not_hide_last(store: Store) -> None:
    last = made(store, 3, apps={})
    for damaged in (made(store, 1, site="other", apps={}), made(store, -9, apps={})):
        (damaged.directory / "manifest.json").unlink()
    assert store.find("last", "test").id == last.id


def test_the_previous_copy_is_a_routine_one_of_the_same_site(store: Store) -> None:
    made(store, 5, database=WHOLE)
    previous = made(store, 4, database=CORRUPT, software=DEAD)
    made(store, 3, database=WHOLE, before="another")
    made(store, 2, database=WHOLE, site="a-test")
    made(store, -9, database=WHOLE)
    with store.writer("test", Recipients()) as writer:
        assert writer.previous("database") == previous.manifest.health("database")
        assert writer.previous("software") is None


def test_a_proof_that_was_not_tried_erases_no_verdict(store: Store) -> None:
    backup = made(store, 1, database=WHOLE, znodes={})
    of_format_1 = {"time": "2016-05-01T00:00:00Z", "record": "old", "parts": ["database", "znodes"], "holds": False}
    backup.annotate("proof", of_format_1)
    assert refuted(backup) == {"database", "znodes"}
    keep_proofs(backup, "second", {"database": ProofResult.EQUAL})
    keep_proofs(backup, "third", dict.fromkeys(["database", "znodes", "apps"], ProofResult.NOT_TRIED))
    assert {part: (proof.result, proof.record) for part, proof in proofs_of(backup).items()} == {
        "database": ("equal", "second"),
        "znodes": ("differs", "old"),
        "apps": ("not tried", "third"),
    }


@pytest.mark.parametrize("name", ["list", "verify"])
def test_the_commands_show_health_and_proof_of_each_part(store: Store, name: str) -> None:
    backup = made(store, 2, database=CORRUPT, znodes={})
    keep_proofs(backup, "record", {"database": ProofResult.DIFFERS, "znodes": ProofResult.NOT_TRIED})
    made(store, 1, apps={}, before=backup.id, during="FIRST")
    output = command(name, store).output
    assert "partial: database not whole" in output
    assert re.search(r"proof failed \S+: database; proof not tried \S+: znodes", output)
    assert "taken during an unfinished restore (the earlier state is in FIRST)" in output


def test_extract_joins_entries_but_writes_nothing_outside(store: Store, tmp_path: Path) -> None:
    made(store, 2, database={"joined": {"../../outside": ["database/content"]}})
    options = "--only", "database", "--to", tmp_path / "out"
    assert (command("extract", store, *options).exit_code, list(tmp_path.iterdir())) == (1, [store.root])
    made(store, 1, database={"joined": {"dump.sql": ["database/content"] * 2}})
    assert command("extract", store, *options).exit_code == 0
    assert (tmp_path / "out" / "dump.sql").read_text() == "1\n1\n"


@pytest.fixture
def with_mysql(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(DatabasePart, "applies", lambda self: True)


def checked(store: Store, subject: str, days_later: int = 0) -> list[str]:
    """Return the causes of the daily check's findings about a subject."""
    now = datetime.now(UTC) + timedelta(days=days_later)
    with Hosts.of(Site.parse(parameters(5), Path("test.yml"))) as hosts:
        findings = backups.findings(hosts, Thresholds.of({"backups": str(store.root)}), now)
        return [finding.cause for finding in findings if finding.subject == subject]


@pytest.mark.usefixtures("with_mysql")
def test_the_daily_check_follows_each_unsaved_item_future_backup_and_unfinished_restore(store: Store) -> None:
    lacks = {f"table shop.t{number}": "denied" for number in range(45)}
    partial = made(store, 0.1, database={"holds": [USERS], "lacks": lacks})
    future = made(store, -400, database=WHOLE)
    RestoreAttempt("test", partial.id, datetime.now(UTC), {"database": ()}).keep(store)
    with Hosts.of(Site.parse(parameters(5), Path("test.yml"))) as hosts:
        findings = backups.findings(hosts, Thresholds.of({"backups": str(store.root)}), datetime.now(UTC))
        items = {finding.id: finding.items for finding in findings}
    assert set(items["backup.partial"]) == set(lacks)
    assert items["backup.dated-in-future"] == (future.id,)
    assert partial.id in items["backup.restore-unfinished"][0]


@pytest.mark.usefixtures("with_mysql")
def test_the_daily_check_gives_the_age_of_each_part(store: Store) -> None:
    assert checked(store, "") == ["no usable backup"]
    old = made(store, 90, database=WHOLE)
    made(store, 0.1, apps={}, database=CORRUPT, configuration=DEAD)
    made(store, -400, database=WHOLE)
    RestoreAttempt("test", old.id, datetime.now(UTC), {"database": ()}).keep(store)
    assert checked(store, "apps") == ["the last backup is recent"]
    assert checked(store, "database")[:2] == ["the last backup is too old", "the newest backup is not whole"]
    assert checked(store, "configuration") == ["no usable backup"]
    assert checked(store, "parameters") == ["was never backed up"]
    assert checked(store, "")[:2] == ["a backup is dated in the future", "a restore has not finished"]


@pytest.mark.parametrize(
    ("change", "ended", "evidence", "hint"),
    [
        (ItemChange.UNCHANGED, (), "has replaced no table", "discards the rows written since the backup"),
        (ItemChange.UNKNOWN, (), "may have changed table shop.orders", "--tables shop.orders --mode verify"),
        (ItemChange.REPLACED, (), "has replaced table shop.orders", "--tables shop.orders --mode verify"),
        (ItemChange.REPLACED, ("database",), "Do not restore the database again", "Nothing is left to restore"),
    ],
)
def test_the_daily_check_advises_no_rerun_that_discards_rows(store: Store, change, ended, evidence, hint) -> None:
    parts = {"database": ("shop.orders",)}
    RestoreAttempt("test", "NAME", datetime.now(UTC), parts, (), ended, {"table shop.orders": change}).keep(store)
    [finding] = backups._report_unfinished_restores(store, "test")
    assert evidence in finding.evidence
    assert hint in finding.hint
    assert "--mode apply" not in finding.hint


@pytest.mark.usefixtures("with_mysql")
def test_the_daily_check_gives_the_proof_of_each_part(store: Store) -> None:
    older, last = made(store, 2, database=WHOLE), made(store, 1, database=WHOLE)
    keep_proofs(last, "record", {"database": ProofResult.NOT_TRIED})
    assert checked(store, "database")[-1] == "no restore was proved"
    keep_proofs(older, "record", {"database": ProofResult.EQUAL})
    assert checked(store, "database")[-1] == "the last proved restore is recent"
    assert checked(store, "database", 32)[-1] == "the last proved restore is too old"
    assert checked(store, "database", -1)[-1] == "no restore was proved"
    keep_proofs(last, "record", {"database": ProofResult.DIFFERS})
    keep_proofs(older, "record", {"database": ProofResult.EQUAL})
    assert checked(store, "database")[-1] == "the last proof of a restore failed"


@pytest.mark.usefixtures("with_mysql")
@pytest.mark.parametrize(
    ("part", "before", "after"),
    [
        ("database", WHOLE, {"holds": ["account app", "database shop"]}),
        ("database", WHOLE, {"holds": [ORDERS, USERS, "view shop.a", "view shop.b"], "empty": [ORDERS, USERS]}),
        ("apps", {"holds": ["app /mysql", "app /web"]}, {"holds": ["app /mysql"]}),
        ("znodes", {"holds": ["znodes"]}, {"holds": ["znodes"], "empty": ["znodes"]}),
    ],
    ids=["new server", "new schema", "only MySQL", "no state"],
)
def test_a_backup_of_a_server_that_lost_its_data_is_not_taken_silently(
    store: Store, part: str, before: dict[str, Any], after: dict[str, Any]
) -> None:
    history = (4, before), (3, before), (2, after), (0.1, after)
    _, good, _, last = (made(store, days, **{part: summary}) for days, summary in history)
    (warning,) = store.passed_over(last, [part])
    assert f"--backup {good.id}" in warning
    assert "the last backup has lost content" in checked(store, part)
    has_no_size = part != "database"  # these tables have no rows to speak of
    assert ("the last backup has lost content" in checked(store, part, 8)) == has_no_size


@pytest.mark.usefixtures("with_mysql")
def test_an_emptied_table_is_named_once_and_ordinary_changes_are_not(store: Store) -> None:
    tables = {"holds": [ORDERS, USERS, "table shop.items"]}
    for days in (3, 2):
        good = made(store, days, database=tables, registry={"holds": ["image web:1"]}, data={"holds": ["data a:/b"]})
    last = made(store, 1, database=tables | {"empty": [ORDERS]}, registry={"holds": ["image web:2"]}, data={})
    (warning,) = store.passed_over(last)
    assert f"but not in {good.id}: {ORDERS};" in warning
    assert "the last backup has lost content" not in checked(store, "database")


@pytest.mark.usefixtures("with_mysql")
@pytest.mark.parametrize("nights", [1, 3])
def test_the_tables_that_were_dropped_last_are_named(store: Store, nights: int) -> None:
    kept = [USERS, "table shop.a", "table shop.b", "table shop.c"]
    made(store, 6, database={"holds": [*kept, ORDERS, "table shop.obsolete"]})
    good = made(store, 5, database={"holds": [*kept, ORDERS, "view shop.report"]})
    for night in range(nights):
        last = made(store, 4 - night, database={"holds": kept})
    (warning,) = store.passed_over(last, ["database"])
    assert f"but not in {good.id}: {ORDERS}; if that is a loss, use --backup {good.id}" in warning
    assert "the last backup has lost content" not in checked(store, "database")


def test_a_machine_whose_clock_is_before_all_backups_finds_the_last(store: Store) -> None:
    _, last = made(store, -8, apps={}), made(store, -9, apps={})
    assert store.find().id == last.id
    assert "check the clock" in store.passed_over(last)[0]
    (last.directory / "manifest.json").unlink()
    with pytest.raises(BackupError, match="is damaged"):
        store.find()


def test_verify_names_the_backups_that_are_newer_than_last(store: Store) -> None:
    _, newer = made(store, 40, database=WHOLE), made(store, 1, database=CORRUPT)
    assert f"skipped the newer backup {newer.id}" in command("verify", store, "--backup", "last").stderr
