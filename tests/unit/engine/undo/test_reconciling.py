"""What a stored state is still worth, given the files and the process; and the keys under which it is stored."""

from dataclasses import fields, replace

import pytest

from runbook.engine.change import Change, ChangeUndo
from runbook.engine.gates.cost import GateCost
from runbook.engine.gates.limit import ChangeEffect
from runbook.engine.restartable import DaemonReading
from runbook.engine.restarting.rollback import plan_file_rollback
from runbook.engine.undo.former_files import KeptFile, WriteTrace
from runbook.engine.undo.life_cycle import FormerSetting, HostUndo, OpenRestart, RestartStage, UnprovedWrite
from runbook.engine.undo.reconciling import Observation, reconcile

LABEL, PATH = "service shop", "/etc/shop.conf"
STORED_KEYS = {
    HostUndo: "writes restarts confirmed replaced",
    UnprovedWrite: "files irreversible record has_copies settings",
    OpenRestart: "label former was_well irreversible keeps_former failed has_begun record loaded",
    FormerSetting: "former written record is_returning was_in_force",
    KeptFile: "path directory drift is_costly is_secret",
    DaemonReading: "instance settings costly shared started details",
    ChangeEffect: "step touches added files is_broad is_planned has_ended is_complete",
    GateCost: "question consequences apps",
}


@pytest.mark.parametrize("kind", STORED_KEYS, ids=lambda kind: kind.__name__)
def test_the_stored_keys_stay(kind):
    """Decoding ignores an unknown key, so a renamed field would silently get its default."""
    assert [field.name for field in fields(kind)] == STORED_KEYS[kind].split()


def process(started: float) -> DaemonReading:
    return DaemonReading(f"since {started}" if started else "", (PATH,), started=started)


def write(name: str, former: str, written: str) -> UnprovedWrite:
    settings = {LABEL: {"size": FormerSetting(former, (written,), name)}}
    return UnprovedWrite((KeptFile(PATH, name),), record=name, settings=settings)


FIRST, SECOND = write("first", "a", "b"), write("second", "a", "c")
TRACES = {FIRST.files[0]: WriteTrace("a", "b", 20.0), SECOND.files[0]: WriteTrace("b", "c", 40.0)}
WAITING = OpenRestart(LABEL, process(10), was_well=True, has_begun=False, record="first")
BEGUN = replace(WAITING, has_begun=True, irreversible="it was reset")
FAILED = replace(WAITING, has_begun=True, failed="since 30", loaded={"since 30": (PATH,)})


def reconciled(writes, restart, started, content, *, is_healthy=True, traces=TRACES) -> HostUndo:
    observed = Observation(LABEL, process(started), traces, {PATH: content})
    return reconcile(HostUndo(writes, (restart,) if restart else ()), observed, is_healthy=is_healthy)


@pytest.mark.parametrize("restart", [None, WAITING, BEGUN, FAILED])
def test_a_write_with_which_a_healthy_process_has_started_is_confirmed(restart):
    assert reconciled((FIRST,), restart, 30, "b") == HostUndo(confirmed=FIRST.files, replaced=FIRST.settings)


def test_a_later_write_waits_for_that_process_and_inherits_nothing():
    state = reconciled((FIRST, SECOND), BEGUN, 30, "c")
    assert (state.writes, state.restarts) == ((SECOND,), (replace(WAITING, former=process(30), record="second"),))
    assert state.replaced == FIRST.settings


def test_a_new_container_has_only_the_writes_of_the_run_that_restarted_it():
    observed = Observation(LABEL, DaemonReading("a new container", (PATH,)), TRACES, {PATH: "c"})
    assert reconcile(HostUndo((FIRST, SECOND), (BEGUN,)), observed, is_healthy=True).writes == (SECOND,)


@pytest.mark.parametrize(("writes", "record"), [((FIRST,), "first"), ((FIRST, SECOND), "second")])
def test_a_run_that_writes_for_a_stopped_daemon_takes_over_its_restart(writes, record):
    start = OpenRestart(LABEL, process(0), record="second")
    assert HostUndo(writes, (BEGUN,)).with_begun(start, Change("start")).restart_by(LABEL).record == record


@pytest.mark.parametrize(("started", "is_healthy"), [(10, True), (0, True), (0, False), (30, False)])
def test_nothing_is_decided_without_a_new_and_healthy_process(started, is_healthy):
    assert reconciled((FIRST,), BEGUN, started, "b", is_healthy=is_healthy) == HostUndo((FIRST,), (BEGUN,))


@pytest.mark.parametrize(("started", "stage"), [(30, RestartStage.RESTARTING), (15, RestartStage.WRITTEN)])
def test_a_restart_by_hand_awaits_its_verdict_if_it_has_loaded_the_write(started, stage):
    state = reconciled((FIRST,), WAITING, started, "b", is_healthy=False)
    assert (state.writes, state.restart_by(LABEL).stage) == ((FIRST,), stage)


def test_writes_that_were_undone_are_forgotten_with_their_settings():
    assert reconciled((FIRST, SECOND), WAITING, 10, "a") == HostUndo()


def test_writes_that_were_edited_are_forgotten_but_not_the_former_value():
    settings = {LABEL: {"size": FormerSetting("a", ("b", "c"), "second")}}
    assert reconciled((FIRST, SECOND), WAITING, 10, "by hand") == HostUndo(replaced=settings)


def test_an_edit_between_two_writes_ends_only_the_first():
    traces = TRACES | {SECOND.files[0]: WriteTrace("by hand", "c", 40.0)}
    assert reconciled((FIRST, SECOND), WAITING, 10, "c", traces=traces).writes == (SECOND,)


def test_a_write_that_was_undone_leaves_the_one_before_it():
    assert reconciled((FIRST, SECOND), WAITING, 10, "b").writes == (FIRST,)


@pytest.mark.parametrize(("trace", "left"), [(WriteTrace("a", "", 20.0), (FIRST,)), (WriteTrace("", "", 5.0), ())])
def test_a_write_counts_once_its_script_has_begun(trace, left):
    assert reconciled((FIRST,), WAITING, 10, "a", traces={FIRST.files[0]: trace}).writes == left


def test_a_write_without_a_copy_cannot_be_known_to_be_replaced():
    secret = replace(FIRST, has_copies=False)
    assert reconciled((secret,), WAITING, 10, "anything").writes == (secret,)


def test_a_process_whose_files_were_restored_still_needs_its_restart():
    assert reconciled((FIRST,), FAILED, 30, "a") == HostUndo(restarts=(FAILED,))


def test_a_confirmed_revert_ends_the_entry():
    revert = replace(FIRST, settings={LABEL: {"size": FormerSetting("a", ("a",), "first", is_returning=True)}})
    assert HostUndo((revert,), replaced=SECOND.settings).with_in_force([revert]).replaced == {}


def test_only_the_way_back_from_another_record_names_its_record():
    steps = plan_file_rollback(HostUndo((FIRST, SECOND)), [FIRST, SECOND], [process(10)], "second")
    assert [step.of_record for step in steps] == ["", "first"]


def test_the_change_of_the_running_record_is_not_named_as_unfinished():
    state = HostUndo((FIRST,), (WAITING,))
    assert list(state.unfinished(apart_from="first")) == []
    assert list(state.unfinished(apart_from="second")) == [state.describe(WAITING)]


@pytest.mark.parametrize(("started", "is_open"), [(10, True), (0, False)])
def test_only_a_running_container_is_kept_as_the_way_back(started, is_open):
    restart = OpenRestart(LABEL, process(started), keeps_former=True, record="first")
    state = HostUndo().with_begun(restart, Change("recreate", undo=ChangeUndo(keeps_former=True)))
    assert state.restarts == ((restart,) if is_open else ())
