"""The operations backup, prove_backup and restore, and their commands, with parts that keep their state in memory."""

import errno
import re
import shutil
import subprocess
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from click.testing import CliRunner, Result

from runbook import events
from runbook.cli import main
from runbook.cluster.causes.thresholds import Thresholds
from runbook.engine.gates.request import GateRequest
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import (
    BackupError,
    ChapterFailed,
    CheckFailed,
    DriftFound,
    GateRefused,
    HostUnreachable,
    LockUnavailable,
    ParameterError,
    StepFailed,
    StoreFull,
)
from runbook.hosts.facts import Unknown
from runbook.operations.backup import arguments, restoring, saving
from runbook.operations.backup.addresses import MovedAddresses
from runbook.operations.backup.parameters import ParameterFiles
from runbook.operations.backup.part import Clearance, Difference, Part, RestorablePart, RestorePlan
from runbook.operations.backup.parts import PARTS
from runbook.operations.backup.restoring import Restore
from runbook.operations.backup.saving import BackUp, ProveBackup
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.cluster_check import backups
from runbook.records import journal, record
from runbook.records.history import History
from runbook.records.section_history import SectionHistory
from runbook.run.approvals.approving import Approving
from runbook.run.approvals.reviewed_plan import ReviewedPlan
from runbook.run.rollout.request import RolloutRequest
from runbook.run.supervision import Supervisor, Terms
from runbook.site import Site, settings
from runbook.store import Backup, Identities, Recipients, Store
from runbook.store.attempts import RestoreAttempt, unfinished_restores
from runbook.store.blobs import writing
from runbook.store.ledger import LossLedger
from runbook.store.proofs import list_provable, proofs_of, refuted
from runbook.store.readers import is_in_use
from tests.support.doubles.marathon import parameters
from tests.support.models.parts import FORMAT_1, Apps, InMemory
from tests.support.samples.backups import last_standing, way_back

NOTEBOOKS = Path(__file__).parents[4] / "notebooks"


class Database(InMemory):
    name, item = "database", "table shop.orders"


class Znodes(InMemory):
    name, item, on_request = "znodes", "znodes", True


class Data(InMemory):
    name, item = "data", "data node1:/srv/web"

    def applies(self) -> bool:
        return bool(self.selection.data)


SAVED = {"znodes": "saved znodes", "database": "saved rows", "apps": "saved apps"}
LATER = {"znodes": "later znodes", "database": "later rows", "apps": "later apps"}


@pytest.fixture
def cluster(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """The state of the parts. The working directory has site.yml and the SSH key `key`."""
    for module in (arguments, saving):
        monkeypatch.setattr(module, "PARTS", (ParameterFiles, Znodes, Database, Data, Apps))
    monkeypatch.setattr(restoring, "RESTORABLE", {kind.name: kind for kind in (Znodes, Database, Data, Apps)})
    monkeypatch.setattr(InMemory, "cluster", dict(SAVED))
    monkeypatch.setattr(InMemory, "hooks", {})
    Path("site.yml").write_text(parameters(5).replace("client_port: 1", "client_port: 1, lock_path: null"))
    new_key("key")
    return InMemory.cluster


def new_key(name: str) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", name], check=True)


def store() -> Store:
    return Store.open(Path("backups"), Identities.of(["key"]))


def back_up(mode: str = "apply", **given: Any) -> Backup | None:
    chapter = BackUp.open("site.yml", mode, **{"directory": "backups", "recipients": "key.pub", **given})
    chapter.save()
    chapter.finish()
    return store().backups()[0][-1] if mode == "apply" else None


def restore(mode: str = "apply", yes: bool = True, **given: Any) -> None:
    """Run the restore without the cell that checks the backup."""
    chapter = Restore.open("site.yml", mode, approve_all=yes, **{"directory": "backups", "identities": "key", **given})
    chapter.restore()
    chapter.finish()


def fail() -> None:
    raise HostUnreachable("node1: connection lost")


def damage(name: str) -> None:
    backup = store().find()
    path = backup.blobs.path(backup.entry(name).stored)
    path.write_bytes(path.read_bytes()[:-1])


def command(*words: object, typed: str | None = None) -> Result:
    return CliRunner().invoke(main, list(map(str, words)), input=typed)


def of_kind(emitted: list[events.Event], kind: str, field: str) -> list[Any]:
    return [event[field] for event in emitted if event["event"] == kind]


def notes(emitted: list[events.Event]) -> str:
    return "\n".join(of_kind(emitted, "note", "text"))


# backup


def test_a_backup_is_encrypted_and_names_what_it_leaves_out(cluster: dict[str, str]) -> None:
    back_up(without="znodes")
    manifest = store().find().manifest
    assert manifest.parts.keys() == {"parameters", "database", "apps"}
    assert "the part znodes" in manifest.uncovered
    assert not any(b"saved rows" in path.read_bytes() for path in Path("backups").rglob("*") if path.is_file())


def test_a_new_store_is_announced(cluster: dict[str, str], emitted: list[events.Event]) -> None:
    back_up()
    back_up()
    assert notes(emitted).count(f"created a new store of backups: {Path('backups').absolute()}") == 1


def test_a_store_that_is_gone_raises_the_alarm_after_the_backup(cluster: dict[str, str]) -> None:
    back_up()
    Path("backups").rename("unmounted")
    Path("backups").mkdir()
    Store.create(Path("backups"))  # as a run that was interrupted leaves it
    with pytest.raises(BackupError, match="the earlier backups are gone") as raised:
        back_up()
    assert "if its disk is not mounted" in raised.value.hint
    assert store().find().manifest.complete
    with pytest.raises(BackupError, match="the earlier backups are gone") as raised:
        back_up()
    assert raised.value.hint.endswith(f"runbook backup prune {store().root} --accept-loss store`")
    assert command("backup", "prune", store().root, "--accept-loss", "store").exit_code == 0
    back_up()


def test_a_backup_warns_of_what_the_one_before_had(cluster: dict[str, str], emitted: list[events.Event]) -> None:
    InMemory.hooks["database.save"] = lambda: {"rows": {"shop.orders": 5000}}
    good = back_up()
    assert "lost content" not in notes(emitted)
    InMemory.hooks["database.save"] = lambda: {"rows": {"shop.orders": 3}}
    back_up()
    assert "table shop.orders: the last backup has lost content: from 5,000 rows to 3" in notes(emitted)
    assert f"--backup {good.id}" in notes(emitted)
    assert [loss.item for loss in LossLedger.read(store(), "test", []).losses] == ["table shop.orders"]


def test_a_damaged_ledger_neither_stops_a_backup_nor_is_replaced(
    cluster: dict[str, str], emitted: list[events.Event]
) -> None:
    back_up()
    Path("backups/losses/test.json").write_text("{")
    assert back_up().manifest.complete
    assert "losses are unknown" in notes(emitted)
    assert Path("backups/losses/test.json").read_text() == "{"


def test_a_plan_writes_nothing(cluster: dict[str, str], emitted: list[events.Event]) -> None:
    back_up("plan")
    assert of_kind(emitted, "step", "status") == ["would change"] * 4
    assert not Path("backups").exists()


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"recipients": ""}, "choose whether it is encrypted"),
        ({"unencrypted": True}, "choose whether it is encrypted"),
        ({"recipients": "key"}, "not a public key"),
        ({"only": "mysql"}, "a backup has no part mysql"),
        ({"only": "apps", "without": "apps"}, "no part is left"),
        ({"only": "apps", "lock_tables": True}, "the part database is not saved"),
    ],
)
def test_wrong_arguments_of_a_backup(cluster: dict[str, str], given: dict[str, Any], message: str) -> None:
    with pytest.raises(ParameterError, match=message):
        back_up(**given)
    assert not [*Path("outputs").iterdir(), *Path().glob("backups")]


def test_a_part_that_fails_makes_the_backup_partial_and_the_run_fail(cluster: dict[str, str]) -> None:
    whole = back_up()
    cluster |= LATER
    InMemory.hooks["apps.save"] = fail
    with pytest.raises(BackupError, match=r"is partial: it lacks all or some of apps\n"):
        back_up()
    partial = store().backups()[0][-1]
    assert ("database" in partial.manifest.parts, "apps" in partial.manifest.parts) == (True, False)
    assert whole is not None
    assert store().find().id == whole.id
    with pytest.raises(ParameterError, match="saving apps failed"):
        restore(backup=partial.id)
    cluster |= SAVED
    restore(backup=partial.id, without="apps")
    assert cluster == SAVED | {"database": "later rows"}


def test_verify_finds_a_damaged_file(cluster: dict[str, str]) -> None:
    back_up()
    back_up("verify")
    damage("apps/text")
    with pytest.raises(ChapterFailed, match="1 damaged"):
        back_up("verify")


# restore


def test_a_restore_saves_first_and_can_be_run_again_and_undone(cluster: dict[str, str]) -> None:
    whole = back_up()
    cluster |= LATER
    InMemory.hooks["database.restore"] = fail
    with pytest.raises(HostUnreachable):
        restore()
    assert cluster == LATER | {"database": "saved rows"}
    before = store().backups()[0][-1]
    assert whole is not None
    assert (before.manifest.before_restore, before.manifest.recipients) == (whole.id, whole.manifest.recipients)
    InMemory.hooks.clear()
    restore()
    assert cluster == SAVED | {"znodes": "later znodes"}
    restore(backup=before.id)
    assert cluster == LATER
    retention = store().retention(store().backups()[0])
    assert {*retention.protected, *retention.last_copies} == {whole.id}


def test_a_restore_of_the_last_backup_names_the_one_to_continue_with(
    cluster: dict[str, str], emitted: list[events.Event]
) -> None:
    last = back_up()
    assert last is not None
    cluster |= LATER
    InMemory.hooks["database.restore"] = fail
    with pytest.raises(HostUnreachable):
        restore()
    assert f"--backup {last.id}" in last_standing(emitted).splitlines()[-1]
    assert not [event for event in emitted if event["event"] == "note" and event.get("at_once")]


def test_a_backup_ends_with_its_name(cluster: dict[str, str], emitted: list[events.Event]) -> None:
    backup = back_up(without="znodes")
    assert backup is not None
    assert of_kind(emitted, "conclusion", "verdict")[-1].startswith(f"✓ Backup {backup.id} is complete: ")
    assert "  - not selected: znodes" in of_kind(emitted, "conclusion", "lines")[-1]


def test_a_failed_restore_ends_with_its_state_and_the_way_back(
    cluster: dict[str, str], emitted: list[events.Event]
) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks["apps.restore"] = fail
    with pytest.raises(HostUnreachable):
        restore(save_to="other place")
    assert "The part apps may be partly restored." in last_standing(emitted)
    assert "--save-to 'other place'" in last_standing(emitted).splitlines()[-1]
    assert of_kind(emitted, "conclusion", "commands")[-1] == []
    other = Store.open(Path("other place").resolve())
    assert way_back(emitted) == [{"directory": str(other.root), "backup": other.backups()[0][-1].id}]


def test_what_changes_after_it_was_saved_is_saved_again(cluster: dict[str, str]) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks["database.restore"] = lambda: cluster.update(apps="written meanwhile")
    restore()
    assert [item.json("apps/text") for item in store().backups()[0][1:]] == ["later apps", "written meanwhile"]


def test_last_is_the_newest_backup_that_has_the_parts(cluster: dict[str, str]) -> None:
    back_up()
    cluster["apps"] = "newer apps"
    back_up(only="apps")
    restore()
    assert cluster == SAVED
    restore(only="apps")
    assert cluster["apps"] == "newer apps"


def test_znodes_are_restored_only_on_request(cluster: dict[str, str]) -> None:
    back_up()
    cluster |= LATER
    restore(only="znodes")
    assert cluster == LATER | {"znodes": "saved znodes"}


def test_plan_verify_and_a_refused_gate_change_nothing(cluster: dict[str, str], emitted: list[events.Event]) -> None:
    whole = back_up()
    cluster |= LATER
    restore("plan")
    assert whole is not None
    origin = f"from backup {whole.id}, which was less than an hour old when this was planned"
    questions = [f"{origin}: replace {name}" for name in ("database", "apps")]
    assert of_kind(emitted, "gate_expected", "question") == questions
    with pytest.raises(DriftFound):
        restore("verify")
    with pytest.raises(GateRefused):
        restore(yes=False)
    assert (cluster, store().ids()) == (LATER, [whole.id])


@pytest.mark.parametrize(
    ("gate", "beginning"),
    [
        ("restore-database", "to keep the live tables"),
        ("restore-data", "to keep the live files"),
        ("change-app", "if you accept"),
    ],
)
def test_a_refused_gate_first_offers_the_way_that_loses_nothing(
    cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch, gate: str, beginning: str
) -> None:
    back_up()
    plan = RestorePlan((Difference("memory", "database", "replace"),), (GateRequest(gate, "replace"),))
    monkeypatch.setattr(Database, "plan", lambda self, backup: plan)
    with pytest.raises(GateRefused, match=f"--approve {gate}") as refused:
        restore(yes=False)
    assert str(refused.value.hint).startswith(beginning)


def test_gates_come_first_and_are_asked_again_if_more_is_lost(
    cluster: dict[str, str], emitted: list[events.Event]
) -> None:
    back_up()
    cluster |= {"database": "later rows", "apps": ""}
    InMemory.hooks["database.restore"] = lambda: cluster.update(apps="written meanwhile")
    restore()
    started = [event for event in emitted if event["event"] in ("gate", "change_started")]
    order = [event.get("table") or event["steps"] for event in started if event.get("host", "restore") == "restore"]
    items = [row for event in started if event.get("host", "restore") != "restore" for row in event["changes"]]
    assert [(item["summary"].startswith("restore from backup "), bool(item["gates"])) for item in items] == [(1, 1)] * 2
    assert order == [[{"lost": "later rows"}], [{"lost": ""}], ["database"], [{"lost": "written meanwhile"}], ["apps"]]
    assert store().backups()[0][-1].json("apps/text") == "written meanwhile"


def test_the_condition_of_a_later_part_is_shown_and_precedes_all_gates_and_changes(cluster, emitted) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks["apps.busy"] = lambda: True
    restore("plan")
    assert of_kind(emitted, "check", "holds") == [True, False]
    assert "an apply changes nothing until it is ready" in notes(emitted)
    with pytest.raises(CheckFailed):
        restore()
    assert (cluster, of_kind(emitted, "gate", "name")) == (LATER, [])


@pytest.mark.parametrize(
    "hook",
    [
        {"apps.save": fail},
        {"apps.save": lambda: {"lacks": {"app /web": "no answer"}}},
        {"apps.plan": lambda: {"unreadable": True}},
    ],
    ids=["part not saved", "item not saved", "item unreadable"],
)
def test_what_cannot_be_saved_first_is_a_question(cluster, hook, emitted) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks |= hook
    Path("site.yml").write_text(f"{Path('site.yml').read_text()}approvals: [change-app]\n")
    with pytest.raises(GateRefused, match="restore-unsaved"):
        restore(yes=False)
    assert cluster == LATER
    restore()
    assert "skipped" not in of_kind(emitted, "step", "status")  # which would make the restore `partial`
    assert cluster == SAVED | {"znodes": "later znodes"}


def fill_store() -> None:
    with writing(Path("backups")):
        raise OSError(errno.ENOSPC, "No space left on device")


def test_a_full_store_ends_the_backup_at_its_first_part(cluster) -> None:
    InMemory.hooks |= {"apps.save": fill_store, "database.save": lambda: pytest.fail("it was tried")}
    with pytest.raises(StoreFull, match=r"backups: cannot be written: No space left.*\n.*backup prune"):
        back_up()
    assert store().ids() == []


def test_a_copy_without_room_offers_another_directory(cluster) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks["database.save"] = fill_store
    Path("site.yml").write_text(f"{Path('site.yml').read_text()}approvals: [change-app]\n")
    with pytest.raises(GateRefused, match=r"hint: the disk of backups is full.*--save-to"):
        restore(yes=False)
    assert cluster == LATER


def save_under_locks(self: InMemory, backup: Backup, plan: RestorePlan, clearance: Clearance) -> None:
    self.hooks["database.save"] = self.hooks["under locks"]
    clearance.save(plan)
    self.restore(backup, plan)


def test_a_copy_without_room_is_not_tried_again_once_its_loss_is_approved(cluster, monkeypatch) -> None:
    back_up()
    cluster |= LATER
    monkeypatch.setattr(Database, "restore_in_use", save_under_locks)
    InMemory.hooks |= {"database.save": fill_store, "under locks": lambda: pytest.fail("it was tried")}
    restore()
    assert cluster["database"] == SAVED["database"]


def test_a_second_copy_without_room_stops_the_restore(cluster, monkeypatch) -> None:
    back_up()
    cluster |= LATER
    monkeypatch.setattr(Database, "restore_in_use", save_under_locks)
    InMemory.hooks["under locks"] = fill_store
    with pytest.raises(BackupError, match=r"No space left on device\n.*--save-to"):
        restore()
    assert cluster == LATER


def test_a_plan_shows_the_gate_for_what_is_unreadable(cluster, emitted) -> None:
    back_up()
    cluster["database"] = "corrupt"
    InMemory.hooks["database.plan"] = lambda: {"unreadable": True}
    restore("plan")
    assert of_kind(emitted, "gate_expected", "name") == ["change-app", "restore-unsaved"]


@pytest.mark.parametrize(
    "hook", [{"database.plan": lambda: {"obstacle": "stale"}}, {"database.restore": lambda: {"trigger t": "stale"}}]
)
def test_an_item_fails_alone(cluster, emitted, hook) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks |= hook
    with pytest.raises(StepFailed, match="still different from the backup"):
        restore()
    assert cluster["apps"] == "saved apps"
    assert "runbook restore" in last_standing(emitted).splitlines()[-1]
    assert sum("cannot be restored: stale" in text for text in of_kind(emitted, "step", "summary")) == 1


def test_a_plan_fails_only_if_it_can_restore_nothing(cluster) -> None:
    back_up()
    cluster["database"] = "later"
    InMemory.hooks["database.plan"] = lambda: {"obstacle": "its host does not answer"}
    with pytest.raises(ChapterFailed, match="nothing can be restored: database"):
        restore("plan")
    cluster |= LATER
    restore("plan")


def test_a_part_that_has_ended_has_a_result_when_a_later_one_fails(cluster, emitted) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks["apps.restore"] = fail
    with pytest.raises(HostUnreachable):
        restore()
    history = SectionHistory("2", "Restore", Mode.APPLY)
    for event in emitted:
        history.add(event)
    assert history.unknown == []


def interrupt(cluster: dict[str, str], part: str = "database", **given: Any) -> None:
    """Leave a part half restored."""
    InMemory.hooks[f"{part}.restore"] = lambda: cluster.update({part: "half"}) or fail()
    with pytest.raises(HostUnreachable):
        restore(**given)
    InMemory.hooks.clear()


def test_a_rerun_names_the_state_before_the_first_run(cluster, emitted) -> None:
    back_up()
    cluster |= LATER
    interrupt(cluster)
    emitted.clear()
    restore()
    _, before, during = store().backups()[0]
    directory = str(store().root.resolve())
    assert way_back(emitted) == [
        {"directory": directory, "backup": during.id, "only": "apps"},
        {"directory": directory, "backup": before.id, "only": "database"},
    ]
    assert (before.json("database/text"), during.manifest.during_restore) == ("later rows", before.id)
    assert unfinished_restores(store()) == []


def test_a_successful_rerun_ends_without_a_word_on_the_interruption(cluster, emitted) -> None:
    back_up()
    cluster |= LATER
    interrupt(cluster)
    emitted.clear()
    restore()
    assert {event.get("level") for event in emitted if event["event"] == "note"} == {"detail"}


def test_a_restore_that_leaves_an_earlier_one_unfinished_tells_how_to_go_on(cluster, emitted) -> None:
    whole = back_up()
    cluster |= LATER
    interrupt(cluster)
    restore(tables="shop.orders")
    assert f"--backup {whole.id} --only database,apps --mode verify`" in notes(emitted)


def test_a_comparison_advises_only_while_the_restore_is_unfinished(cluster, emitted) -> None:
    """So the instruction of an old record does no harm."""
    whole = back_up()
    cluster |= LATER
    interrupt(cluster)
    with pytest.raises(DriftFound):
        restore("verify")
    assert f"--backup {whole.id} --only database,apps" in of_kind(emitted, "conclusion", "commands")[-1][0]
    restore()
    cluster |= LATER
    emitted.clear()
    with pytest.raises(DriftFound):
        restore("verify")
    assert "runbook restore" not in str(emitted)


def test_a_restore_that_loses_the_lock_states_what_it_has_changed(cluster, emitted) -> None:
    def lose() -> None:
        raise LockUnavailable("the lock is lost")

    back_up()
    cluster |= LATER
    InMemory.hooks["apps.restore"] = lose
    with pytest.raises(LockUnavailable):
        restore()
    assert "The part apps may be partly restored." in last_standing(emitted)
    assert len(unfinished_restores(store())) == 1


def test_a_refused_gate_has_no_second_instruction(cluster, emitted) -> None:
    back_up()
    cluster |= LATER
    with pytest.raises(GateRefused):
        restore(yes=False)
    assert last_standing(emitted) == "This run has changed nothing."


def test_a_partial_backup_states_what_it_lacks_and_how_to_repeat_it(cluster, emitted) -> None:
    InMemory.hooks["database.save"] = fail
    with pytest.raises(BackupError):
        back_up(without="znodes")
    assert "It lacks these parts: database." in last_standing(emitted)
    assert last_standing(emitted).endswith("site.yml --directory backups --recipient key.pub --without znodes")


def test_a_wider_rerun_can_be_undone(cluster, emitted) -> None:
    back_up()
    cluster |= LATER
    interrupt(cluster, only="database")
    interrupt(cluster, "apps")
    restore()
    for step in way_back(emitted):
        restore(**step)
    assert cluster == LATER


def test_undoing_a_rerun_keeps_what_was_written_to_a_part_that_the_first_run_did_not_reach(cluster, emitted) -> None:
    back_up()
    cluster |= LATER
    interrupt(cluster)
    assert "The restore of apps has not begun." in last_standing(emitted)
    cluster["apps"] = "written between the runs"
    restore()
    for step in way_back(emitted):
        restore(**step)
    assert cluster == LATER | {"apps": "written between the runs"}


def test_the_next_command_leaves_out_a_database_that_is_restored(cluster, emitted) -> None:
    backup = back_up()
    cluster |= LATER
    interrupt(cluster, "apps")
    [command] = re.findall(r"runbook restore \S*site.yml (.*)", last_standing(emitted).splitlines()[-1])
    assert command == f"--directory backups --identity key --backup {backup.id} --only apps"


def test_no_change_begins_that_the_note_of_the_run_would_deny(cluster, monkeypatch) -> None:
    def refuse(*_: object) -> None:
        raise BackupError("no space left on device")

    back_up()
    cluster |= LATER
    InMemory.hooks["database.restore"] = lambda: monkeypatch.setattr(RestoreAttempt, "keep", refuse)
    with pytest.raises(BackupError, match="stops before its next change"):
        restore()
    assert cluster["apps"] == "later apps"


def test_a_run_that_has_saved_twice_can_be_undone(cluster, emitted) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks["database.restore"] = lambda: cluster.update(apps="written meanwhile")
    restore()
    InMemory.hooks.clear()
    for step in way_back(emitted):
        restore(**step)
    assert cluster == LATER | {"apps": "written meanwhile"}


def test_a_rerun_that_saves_elsewhere_finishes_the_first_run(cluster, emitted) -> None:
    back_up()
    cluster |= LATER
    interrupt(cluster)
    restore(save_to="elsewhere")
    step = way_back(emitted)[-1]
    assert Path(step["directory"]).samefile("backups")
    assert store().backup(step["backup"]).json("database/text") == "later rows"
    assert unfinished_restores(store()) == []


def test_the_restored_backup_is_not_called_the_earlier_state(cluster) -> None:
    back_up()
    cluster["database"] = ""
    interrupt(cluster)
    restore()
    assert store().backups()[0][-1].manifest.during_restore == ""


def test_a_part_that_has_ended_need_not_be_restored_again(cluster) -> None:
    back_up()
    cluster |= LATER
    interrupt(cluster, "apps")
    InMemory.hooks["database.half"] = fail
    restore(only="apps")
    assert unfinished_restores(store()) == []


@pytest.mark.parametrize("half", [[], ["table shop.orders"]])
def test_a_failed_item_is_remembered_if_it_is_half_restored(cluster, half) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks |= {"database.restore": lambda: {"table shop.orders": "dropped"}, "database.half": lambda: half}
    with pytest.raises(StepFailed):
        restore(only="database")
    assert len(unfinished_restores(store())) == len(half)


def test_a_backup_without_data_starts_no_app_on_half_of_it(cluster) -> None:
    cluster["data"] = "saved files"
    whole = back_up(data="web")
    back_up(only="apps")
    cluster |= LATER | {"data": "later files"}
    interrupt(cluster, "data", backup=whole.id)
    with pytest.raises(CheckFailed, match="--only data") as refusal:
        restore(only="apps")
    Path(refusal.value.hint.rpartition("delete ")[2]).unlink()
    restore(only="apps")
    assert cluster["apps"] == "saved apps"


def test_last_is_not_taken_unasked_without_data_that_an_earlier_backup_has(cluster) -> None:
    cluster["data"] = "saved files"
    whole = back_up(data="web")
    InMemory.hooks["data.save"] = lambda: {"holds": [], "lacks": {Data.item: "no answer"}}
    with pytest.raises(BackupError):
        back_up(data="web")
    with pytest.raises(ParameterError, match=f"--only data --backup {whole.id}"):
        restore()
    restore(without="data")


def test_a_narrower_restore_does_not_finish_an_interrupted_one(cluster) -> None:
    whole = back_up()
    cluster |= LATER
    interrupt(cluster)
    restore(tables="shop.orders")
    assert [attempt.backup for attempt in unfinished_restores(store())] == [whole.id]


def test_a_backup_of_a_half_restored_cluster_is_not_taken_unasked(cluster) -> None:
    whole = back_up()
    cluster |= LATER
    interrupt(cluster)
    back_up()
    with pytest.raises(ParameterError, match=f"finish that restore, use --backup {whole.id}"):
        restore()


@pytest.mark.parametrize("answer", [lambda: ["table shop.orders"], fail], ids=["marked", "silent"])
def test_no_app_starts_on_half_of_a_database(cluster, answer) -> None:
    back_up()
    cluster |= LATER
    interrupt(cluster)
    InMemory.hooks["database.half"] = answer
    with pytest.raises(CheckFailed, match="--only database"):
        restore(only="apps")
    assert cluster["apps"] == "later apps"


def test_a_dead_host_hides_no_newer_dump(cluster, emitted) -> None:
    back_up()
    cluster["database"] = "newer rows"
    InMemory.hooks["apps.save"] = fail
    with pytest.raises(BackupError):
        back_up()
    restore("plan")
    back_up("verify")
    assert notes(emitted).count(f"skipped the newer backup {store().backups()[0][-1].id}") == 2
    cluster["database"] = ""
    restore(only="database")
    assert cluster["database"] == "newer rows"


@pytest.mark.parametrize(
    ("part", "selected", "other"),
    [
        ("database", "table shop.orders", "table shop.orders_old"),
        ("database", "view crm.names", "table crm2.names"),
        ("database", "database crm", "database shop"),
        ("registry", "image shop/web:1", "image shop/web2:1"),
        ("registry", "image api:2", "image api:3"),
    ],
)
def test_items_are_selected_by_whole_names(part, selected, other) -> None:
    selection = BackupSelection(images=("shop/web", "api:2"), databases=("crm",), tables=("shop.orders",))
    assert (selection.selects(part, selected), selection.selects(part, other)) == (True, False)


def test_what_is_dropped_is_not_recorded_as_restored(cluster, emitted, monkeypatch) -> None:
    monkeypatch.setattr(Database, "summarizes_state", True)
    back_up()
    cluster.update(LATER)
    InMemory.hooks["database.plan"] = lambda: {"drops": True}
    restore("plan", only="database")
    restore(only="database")
    assert {"replace; a restore drops it", "dropped; before: replace"} <= set(of_kind(emitted, "step", "summary"))


def test_each_further_comparison_has_its_reason(cluster, emitted) -> None:
    back_up()
    cluster.update(LATER)
    restore(only="database")
    reasons = re.findall(r"compare database([^']*)", str(emitted))
    assert len(reasons) == len(set(reasons)) == 4


def test_a_part_counts_only_on_what_the_run_has_yet_to_restore(cluster, monkeypatch) -> None:
    coming = []
    monkeypatch.setattr(Apps, "plan", lambda part, _: coming.append(part.coming) or RestorePlan())
    back_up()
    cluster.update(LATER)
    restore("plan", only="apps")
    restore("plan")
    restore()
    assert coming[:3] == [set(), {"database"}, {"database"}]
    assert coming[-1] == set()


@pytest.mark.parametrize(
    ("argument", "typo", "name"), [("tables", "shop.order", "shop.orders"), ("apps", "/wep", "/web")]
)
def test_a_mistyped_item_is_named_with_its_option_and_a_near_name(cluster, argument, typo, name) -> None:
    back_up()
    with pytest.raises(ParameterError) as caught:
        restore(**{argument: typo})
    (problem,) = caught.value.problems
    assert problem.field == argument
    assert problem.message.endswith(typo)
    assert name in problem.hint


def test_the_contents_are_what_is_selected_with_its_proof(cluster, monkeypatch) -> None:
    monkeypatch.setattr(Apps, "prove", RestorablePart.prove)
    back_up()
    chapter = Restore.open("site.yml", "plan", directory="backups", identities="key", only="apps", tables="shop.orders")
    assert chapter.contents().cells[["part", "restored", "proof", "selected"]].to_numpy().tolist() == [
        ["database", "yes", "not proved yet", "shop.orders"],
        ["apps", "yes", "none for this part", "all"],
        ["parameters", "no", "none for this part", ""],
        ["znodes", "no", "not proved yet", ""],
    ]
    chapter.restore()
    chapter.finish()


def test_a_restore_without_effect_is_not_recorded_as_a_change(
    cluster: dict[str, str], emitted: list[events.Event]
) -> None:
    back_up()
    cluster["apps"] = ""
    InMemory.hooks["apps.restore"] = lambda: cluster.update(apps="")
    emitted.clear()
    with pytest.raises(StepFailed, match="apps: still different from the backup"):
        restore()
    assert of_kind(emitted, "step", "status") == ["ok", "failed", "failed"]


def test_a_restore_that_cannot_be_confirmed_has_a_result(cluster, emitted, monkeypatch) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks["database.restore"] = lambda: {"table shop.orders": "the disk is full"}
    monkeypatch.setattr(Database, "compare", lambda *_: fail())
    message = "database may be partly restored, and cannot be compared: node1: connection lost"
    with pytest.raises(HostUnreachable, match=message):
        restore()
    assert of_kind(emitted, "step", "summary")[-1] == message
    assert of_kind(emitted, "step", "status")[-1] == "unreachable"
    assert "table shop.orders: the disk is full" in notes(emitted)
    assert len(unfinished_restores(store())) == 1
    assert cluster["apps"] == "later apps"


def test_what_a_failed_restore_has_changed_is_recorded(cluster: dict[str, str], emitted: list[events.Event]) -> None:
    back_up()
    cluster["database"] = ""
    InMemory.hooks["database.restore"] = fail
    emitted.clear()
    with pytest.raises(HostUnreachable):
        restore()
    assert of_kind(emitted, "step", "status") == ["unreachable", "changed"]


def test_a_damaged_backup_is_refused_before_any_change(cluster: dict[str, str]) -> None:
    back_up()
    cluster |= LATER
    damage("apps/text")
    with pytest.raises(BackupError, match="is damaged"):
        restore()
    assert cluster == LATER


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"identities": ""}, "the backup is encrypted"),
        ({"identities": "other"}, "none of the given keys"),
        ({"directory": "outputs"}, "not a directory of backups"),
        ({"of_site": "another"}, "no complete backup of another"),
        ({"signers": "signers"}, "it is not signed"),
        ({"only": "parameters"}, "a restore does not write parameters"),
        ({"only": "znodes", "apps": "web"}, "Marathon must be stopped"),
        ({"apps": "web", "without": "apps"}, "both named and left out"),
        ({"tables": "orders"}, "orders names no database"),
        ({"hosts": "node9"}, "no host node9"),
    ],
)
def test_wrong_arguments_of_a_restore(cluster: dict[str, str], given: dict[str, Any], message: str) -> None:
    back_up()
    new_key("other")
    Path("signers").write_text(f"ops@example.org {Path('key.pub').read_text()}")
    with pytest.raises(ParameterError, match=message):
        restore(**given)


def test_a_backup_of_another_site_must_be_named(cluster: dict[str, str]) -> None:
    whole = back_up()
    assert whole is not None
    cluster |= LATER
    Path("site.yml").write_text(Path("site.yml").read_text().replace("name: test", "name: staging"))
    with pytest.raises(ParameterError, match="--of-site test"):
        restore(backup=whole.id)
    with pytest.raises(ParameterError, match=r"only backups of test(?s:.*)--of-site test"):
        restore()
    restore(of_site="test")
    assert cluster["apps"] == "saved apps"


def reviewed(monkeypatch: pytest.MonkeyPatch, run: Callable[[], None], without: str = "") -> None:
    """Run a plan, and give its choices to the chapters that open afterwards. `without`: an event that it lacks."""
    earlier = set(record.all_of(Path("outputs")))
    run()
    (directory,) = set(record.all_of(Path("outputs"))) - earlier
    opening, *entries = (entry for entry in journal.read(directory / journal.NAME) if entry["event"] != without)
    opening["options"] = {"operation": record.history_of(directory).chapters[0].number}
    if without:
        opening["format"] = 4  # the last one that may lack `chosen`
    history = History.of([opening, *entries])
    request = RolloutRequest(Path(), approving=Approving(plan=ReviewedPlan(directory, history, ())))
    supervisor = SimpleNamespace(choices=request.choices, terms=lambda chapter: Terms(), check_lock=lambda host: None)
    supervisor.is_stopping, supervisor.trace = lambda: False, None
    monkeypatch.setattr(Supervisor, "of_environment", lambda: supervisor)


def plan_a_restore() -> None:
    chapter = Restore.open("site.yml", "plan", directory="backups", identities="key")
    chapter.contents()
    chapter.restore()
    chapter.finish()


@pytest.mark.parametrize("without", ["", "chosen"], ids=["this release", "earlier release"])
def test_a_plan_is_applied_with_its_backup_although_there_is_a_newer_one(
    cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch, without: str
) -> None:
    back_up()
    cluster |= LATER
    reviewed(monkeypatch, plan_a_restore, without)
    back_up()
    restore()
    assert cluster["database"] == "saved rows"


def later(monkeypatch: pytest.MonkeyPatch, **by: float) -> None:
    """Let restores run at a later time."""
    monkeypatch.setattr(restoring, "datetime", SimpleNamespace(now=lambda zone: datetime.now(zone) + timedelta(**by)))


def test_a_gate_states_the_age_of_the_plan_however_late_it_is_applied(
    cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch, emitted: list[events.Event]
) -> None:
    back_up()
    cluster |= LATER
    later(monkeypatch, hours=14)
    reviewed(monkeypatch, plan_a_restore)
    later(monkeypatch, days=3)
    restore()
    assert "which was 14 hours old when this was planned" in of_kind(emitted, "gate", "question")[0]
    assert of_kind(emitted, "gate", "plan") == of_kind(emitted, "gate_expected", "plan")


def test_an_approval_by_hash_outlasts_the_age_of_the_backup(
    cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch, emitted: list[events.Event]
) -> None:
    back_up()
    cluster |= LATER
    later(monkeypatch, hours=2)
    restore("plan", only="database")
    [plan] = of_kind(emitted, "gate_expected", "plan")
    with Path("site.yml").open("a") as file:
        file.write(f"\napprovals: [{{gate: change-app, reason: reviewed, plan: '{plan}'}}]\n")
    later(monkeypatch, days=3)
    restore(yes=False, only="database")
    assert cluster["database"] == "saved rows"


def test_before_takes_the_newest_backup_that_had_ended(cluster: dict[str, str], emitted: list[events.Event]) -> None:
    back_up()
    cluster["database"] = "rows before the accident"
    back_up()
    cluster |= LATER
    running = back_up()
    assert running is not None
    accident = running.manifest.started + (running.manifest.finished - running.manifest.started) / 2
    chapter = Restore.open(
        "site.yml", "apply", approve_all=True, directory="backups", identities="key", before=str(accident)
    )
    chapter.contents()
    chapter.restore()
    chapter.finish()
    assert cluster["database"] == "rows before the accident"
    assert f"--before is {accident:%Y-%m-%d %H:%M:%S} UTC; skipped 1 backup that ended later" in notes(emitted)


def test_a_plan_keeps_its_backup_when_before_has_got_another_meaning(
    cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """After midnight, `today 23:50` is in the future."""
    back_up()
    cluster |= LATER
    reviewed(monkeypatch, plan_a_restore)
    back_up()
    restore(before="2999-01-01")
    assert cluster["database"] == "saved rows"


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"before": "teatime"}, "'teatime' is not a time"),
        ({"before": "2999-01-01"}, "is in the future"),
        ({"before": "2 days ago"}, "no backup had ended by(?s:.*)the first one ran from .* to .*:.*:.*; to take it"),
        ({"before": "1 min ago", "backup": "2"}, "--backup has already chosen"),
        ({"before": "0 min ago", "tables": "shop.new"}, r"no backup holds the table shop.new \(--before is "),
        ({"into": "copy"}, "only tables or data directories"),
        ({"into": "copy", "only": "database"}, "only tables or data directories"),
        ({"into": "copy", "tables": "shop.orders", "apps": "web"}, "only tables or data directories"),
        ({"into": "copy", "tables": "shop.orders", "data": "web"}, "only tables or data directories"),
        ({"into": "copy", "tables": "shop.orders", "databases": "blog"}, "several databases: blog, shop"),
        ({"into": "copy", "tables": "shop.orders", "save_to": "other"}, "saves nothing"),
        ({"into": "shop.old", "tables": "shop.orders"}, "letters, digits and underscores"),
        ({"into": "MySQL", "tables": "shop.orders"}, "belongs to the server"),
        ({"into": "runbook_restore_unfinished", "tables": "shop.orders"}, "belongs to the server or to the restore"),
        ({"into": "copy", "data": "web"}, "not a plain path"),
        ({"into": "/etc/copy", "data": "web"}, "it overlaps /etc"),
    ],
)
def test_wrong_before_and_into(cluster: dict[str, str], given: dict[str, Any], message: str) -> None:
    back_up()
    cluster |= LATER
    with pytest.raises(ParameterError, match=message):
        restore(**given)
    assert cluster == LATER


def test_into_neither_ends_nor_begins_an_interrupted_restore(
    cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    back_up()
    cluster |= LATER
    InMemory.hooks["database.restore"] = fail
    with pytest.raises(HostUnreachable):
        restore(tables="shop.orders")
    interrupted = unfinished_restores(store())
    monkeypatch.setattr(restoring, "DatabaseBeside", lambda hosts, selection, into: Database(hosts, selection))
    cluster["database"] = ""
    with pytest.raises(HostUnreachable):
        restore(tables="shop.orders", into="copy")
    InMemory.hooks.clear()
    restore(tables="shop.orders", into="copy")
    assert len(interrupted) == 1
    assert unfinished_restores(store()) == interrupted


def test_a_plan_whose_backup_is_gone_is_refused(cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    planned = back_up()
    assert planned is not None
    reviewed(monkeypatch, plan_a_restore)
    back_up()
    shutil.rmtree(planned.directory)
    with pytest.raises(ParameterError, match=f"chose the backup {planned.id}, which is not in"):
        restore()


def test_a_plan_whose_backup_has_failed_its_proof_since_is_refused(
    cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    planned = back_up()
    assert planned is not None
    reviewed(monkeypatch, plan_a_restore)
    InMemory.hooks["database.differs"] = lambda: True
    proof = ProveBackup.open("site.yml", "verify", directory="backups", identities="key", backup=planned.id)
    proof.prove()
    proof.close()
    with pytest.raises(ParameterError, match="whose proof has since failed for database"):
        restore()


def test_the_plan_of_a_proof_fixes_its_backup(cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    planned = back_up()
    reviewed(monkeypatch, lambda: prove("plan"))
    newer = back_up()
    prove("apply")
    assert planned is not None
    assert newer is not None
    assert (bool(proofs_of(planned)), bool(proofs_of(newer))) == (True, False)


def test_a_plan_that_does_not_name_its_last_backup_is_refused(
    cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    back_up()
    reviewed(monkeypatch, lambda: prove("plan"), without="chosen")
    with pytest.raises(ParameterError, match="does not record which backup was the last one"):
        prove("apply")


def test_addresses_are_replaced_whole_and_once() -> None:
    moved = MovedAddresses({"127.0.0.1": "127.0.0.2", "127.0.0.2": "127.0.0.1", "db": "db2"})
    assert moved.replace("127.0.0.1:5000,127.0.0.2 127.0.0.12 db.example.org my-db db") == (
        "127.0.0.2:5000,127.0.0.1 127.0.0.12 db.example.org my-db db2"
    )


# proofs, and the daily check


def prove(mode: str = "verify") -> None:
    chapter = ProveBackup.open("site.yml", mode, directory="backups", identities="key")
    chapter.prove()
    chapter.finish()


@pytest.mark.parametrize("way", ["earlier", "anyway", "accepted", "other part"])
def test_last_is_refused_after_a_loss_of_a_selected_item(cluster: dict[str, str], way: str) -> None:
    InMemory.hooks["database.save"] = lambda: {"rows": {"shop.orders": 4000}}
    good = back_up()
    InMemory.hooks["database.save"] = lambda: {"rows": {"shop.orders": 100}}
    cluster["database"] = "damaged rows"
    damaged = back_up()
    cluster |= LATER
    for selection in ({}, {"tables": "shop.orders"}):
        with pytest.raises(ParameterError, match=rf"(?s)from 4,000 rows to 100.*before with --backup {good.id}"):
            restore(**selection)
    assert cluster == LATER
    if way == "accepted":
        assert command("backup", "prune", store().root, "--accept-loss", "shop.orders").exit_code == 0
    ways = {"earlier": {"backup": good.id}, "anyway": {"backup": damaged.id}, "other part": {"only": "apps"}}
    restore(**ways.get(way, {}))
    assert cluster["database"] == {"earlier": "saved rows", "other part": "later rows"}.get(way, "damaged rows")


def test_a_restore_marks_its_backup_as_in_use_until_it_ends(cluster: dict[str, str]) -> None:
    backup = back_up()
    chapter = Restore.open("site.yml", "plan", directory="backups", identities="key")
    assert is_in_use(backup)
    chapter.restore()
    chapter.finish()
    assert not is_in_use(backup)


def test_a_backup_whose_proof_failed_is_restored_only_by_name(cluster: dict[str, str]) -> None:
    last = back_up()
    assert last is not None
    InMemory.hooks["database.differs"] = lambda: True
    with pytest.raises(ChapterFailed):
        prove()
    cluster |= LATER
    with pytest.raises(ParameterError, match=f"{last.id}, and its proof failed"):
        restore()
    assert cluster == LATER
    restore(backup=last.id)
    assert cluster["database"] == "saved rows"


def test_a_plan_states_that_it_proves_nothing(cluster: dict[str, str]) -> None:
    back_up()
    chapter = ProveBackup.open("site.yml", "plan", directory="backups", identities="key")
    chapter.prove()
    assert chapter.finish().limits() == ["partial: section 1: a plan starts no scratch server"]


def test_a_proof_that_cannot_start_is_no_verdict(cluster) -> None:
    back_up()
    InMemory.hooks["znodes.differs"] = fail
    with pytest.raises(ChapterFailed, match="is not proved: the proof of znodes could not be tried"):
        prove()
    results = {part: proof.result for part, proof in proofs_of(store().find()).items()}
    assert results == {"znodes": "not tried", "database": "equal", "apps": "equal"}
    cluster |= LATER
    restore(only="znodes")
    assert cluster["znodes"] == "saved znodes"


def test_a_proof_names_the_backup_with_a_part_that_it_leaves_out(cluster, emitted) -> None:
    whole = back_up()
    back_up(only="znodes")
    prove()
    assert f"does not prove the last backup of database: {whole.id}" in notes(emitted)


def test_a_failed_proof_concerns_its_own_part(cluster) -> None:
    back_up()
    InMemory.hooks["znodes.differs"] = lambda: True
    with pytest.raises(ChapterFailed):
        prove()
    cluster |= LATER
    restore(only="database")
    assert cluster["database"] == "saved rows"


def test_a_proof_holds_although_it_cannot_be_noted(cluster, emitted) -> None:
    (back_up().directory / "proof.note.json").mkdir()
    prove()
    assert "not beside the backup" in notes(emitted)


def test_damage_replaces_an_earlier_proof(cluster: dict[str, str]) -> None:
    back_up()
    prove()
    damage("apps/text")
    with pytest.raises(ChapterFailed, match="is damaged"):
        prove("plan")
    assert not refuted(store().find())
    with pytest.raises(ChapterFailed, match="is damaged"):
        prove()
    assert refuted(store().find())


def test_the_daily_check_names_the_hosts_that_could_not_be_rebuilt(
    cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def found() -> list[tuple[str, str]]:
        with Hosts.of(Site.load("site.yml")) as hosts:
            findings = backups.findings(hosts, Thresholds.of({"backups": "backups"}), datetime.now(UTC))
            return [(item.subject, item.cause) for item in findings if "rebuilt" in item.cause]

    back_up()
    assert found() == [("", "no host could be rebuilt")]
    with store().writer("test", Recipients()) as writer:
        writer.parts["software"] = {"text": writer.add_json("software/contents.json", {}).sha256}
        writer.finish()
    monkeypatch.setattr(backups, "rebuildable", lambda backup, hosts: {"node1": ["the package mesos"], "node2": []})
    assert found() == [("node1", "could not be rebuilt"), ("", "hosts that could be rebuilt")]
    hung = Unknown("Docker does not answer")
    monkeypatch.setattr(backups, "rebuildable", lambda backup, hosts: {"node1": [hung], "node2": [hung, "package a"]})
    unknown = "it is unknown whether it could be rebuilt"
    assert found() == [("node1", unknown), ("node2", unknown), ("node2", "could not be rebuilt")]


# commands


def test_verify_checks_files_and_signers(cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(settings.KEY, str(Path("key").absolute()))
    back_up()
    new_key("other")
    for name in ("key", "other"):
        Path(f"{name}.signers").write_text(f"{name}@example.org {Path(f'{name}.pub').read_text()}")
    good = command("backup", "verify", "backups", "--identity", "key", "--signers", "key.signers")
    assert (good.exit_code, "intact, complete, signed by key@example.org" in good.output) == (0, True), good.output
    assert command("backup", "verify", "backups", "--signers", "other.signers").exit_code == 1
    assert command("backup", "verify", "backups", "--identity", "other").exit_code == 1
    damage("apps/text")
    bad = command("backup", "verify", "backups")
    assert (bad.exit_code, "apps/text: damaged" in bad.output) == (1, True), bad.output


def test_prune_names_its_cut_off_first_and_keeps_the_last_backup(cluster: dict[str, str]) -> None:
    back_up()
    last = back_up()
    assert last is not None
    assert command("backup", "prune", "backups", "--keep", "3m").exit_code == 2
    asked = command("backup", "prune", "backups", "--keep", "9999-01-01", typed="n\n")
    assert asked.output.startswith("cut-off: begun before 9999-01-01 00:00:00+00:00; 1 of 2 backups to remove")
    assert len(store().ids()) == 2
    assert command("backup", "prune", "backups", "--keep", "9999-01-01", "--yes").exit_code == 0
    assert store().ids() == [last.id]
    assert last.id in command("backup", "list", "backups").output


def test_the_parameters_are_extracted_with_their_app_files(cluster: dict[str, str]) -> None:
    Path("apps").mkdir()
    Path("apps/web.json").write_text('{"id": "web", "cmd": "serve"}')
    Path("site.yml").write_text(f"{Path('site.yml').read_text()}app_files: [apps/web.json]\n")
    back_up()
    words = "backup", "extract", "backups", "--identity", "key", "--to", "new/again"
    assert command(*words).exit_code == 0
    assert list(Site.load("new/again/site.yml").apps) == ["web"]
    assert "again exists" in command(*words).output


@pytest.mark.parametrize(
    ("words", "mode", "given"),
    [
        ("backup site.yml --directory backups --unencrypted", "apply", {"unencrypted": True}),
        (
            "backup --directory backups site.yml --unencrypted --only apps",
            "apply",
            {"unencrypted": True, "only": "apps"},
        ),
        ("restore site.yml --directory backups --identity key --apps web", "plan", {"apps": "web"}),
        ("backup verify backups --identity key --restore site.yml", "verify", {}),
    ],
)
def test_short_commands_run_the_operations(
    cluster: dict[str, str], monkeypatch: pytest.MonkeyPatch, words: str, mode: str, given: dict[str, Any]
) -> None:
    def start(site: Path, options: dict[str, Any]) -> None:
        started.update(options)
        raise SystemExit(0)

    started: dict[str, Any] = {}
    monkeypatch.setattr("runbook.run.rollout.start.start", start)
    back_up()
    result = command(*words.split(), "--notebooks", NOTEBOOKS)
    assert (result.exit_code, started.get("mode")) == (0, mode), result.output
    assert started["parameters"].items() >= {"directory": str(Path("backups").absolute()), **given}.items()


@pytest.mark.parametrize("empty", ["", " ", ","])
def test_an_empty_selection_does_not_restore_everything(cluster: dict[str, str], empty: str) -> None:
    result = command("restore", "site.yml", "--directory", "backups", "--apps", empty)
    assert (result.exit_code, "'--apps': a name is empty" in result.output) == (2, True)


def test_a_backup_of_format_1_is_read(tmp_path: Path) -> None:
    """tests/payloads/README.md describes it."""
    shutil.copytree(FORMAT_1, tmp_path / "store")
    assert command("backup", "verify", tmp_path / "store").exit_code == 0
    backup = Store.open(tmp_path / "store").find(parts=["apps", "znodes", "mesos"])
    assert backup.json("apps/apps.json")["apps"]["/web"]["definition"]["instances"] == 2


def test_the_store_knows_which_parts_can_be_proved() -> None:
    manifest = SimpleNamespace(parts={kind.name: {"sqlite": 1} for kind in PARTS})
    assert {kind.name for kind in PARTS if kind.prove is not Part.prove} == list_provable(manifest)
