"""Which restarts a call confirms, rolls back or leaves open, on hosts that exist only in memory."""

from dataclasses import replace

import pytest

from runbook import events
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.request import GateAnswer
from runbook.engine.modes import Mode, Status
from runbook.engine.restarting import rollback
from runbook.engine.restarting.restarts import CallRestarts
from runbook.engine.restarting.rollback import DaemonHealth
from runbook.engine.results import StepResult
from runbook.engine.undo.life_cycle import HostUndo
from runbook.errors import CheckFailed, HostUnreachable, RecordError, StepFailed
from runbook.hosts.facts.fact import FactUnknown
from runbook.hosts.ssh import silence
from tests.support.models.rollbacks import (
    BEFORE,
    CONF,
    FAILED,
    RESTART,
    SHOP,
    TILL,
    WAITING,
    Daemon,
    Host,
    health,
    timeouts,  # noqa: F401
    undo_log,
    waiting,
    write,
)

pytestmark = pytest.mark.usefixtures("timeouts")

FOREIGN = replace(RESTART, record="theirs")
KEPT = replace(RESTART, keeps_former=True)
MIGRATES = replace(KEPT, irreversible="it migrates")
BOTH = {label: Daemon(label) for label in ("shop", "till")}


@pytest.fixture
def waits(request) -> list[float]:
    return request.getfixturevalue("timeouts")


@pytest.fixture
def notes():
    seen = []
    unsubscribe = events.subscribe(lambda event: seen.append(str(event)) if event["event"] == "note" else None)
    yield seen
    unsubscribe()


def call_on(*hosts: Host, checked=None, peers="abc", **options) -> CallRestarts:
    return CallRestarts(hosts, [], undo_log(*hosts), Approval(), checked or health(), peers=list(peers), **options)


def having(host: Host, **attributes) -> Host:
    vars(host).update(attributes)
    return host


def await_in_vain(call: CallRestarts, host: Host) -> None:
    with pytest.raises(CheckFailed):
        call.await_host(host, lambda: CheckOutcome(False, "no answer"))


# the beginning of a call


@pytest.mark.parametrize(
    ("host", "healthy", "stays_open", "done"),
    [
        (Host(), "a", False, []),
        (Host(restarts=[KEPT]), "a", False, ["discard old"]),
        (Host(restarts=[MIGRATES]), "a", False, []),
        (Host(restarts=[KEPT]), "b", True, []),
        (Host(restarts=[KEPT], instance="old"), "a", True, []),
        (Host(restarts=[KEPT], instance=""), "a", True, []),
        (Host(restarts=[KEPT], mode=Mode.PLAN), "a", False, []),
        (Host(restarts=[FAILED]), "a", True, []),
        (Host(restarts=[FAILED], mode=Mode.VERIFY), "a", False, []),
        (Host(error=StepFailed("no ps")), "a", True, []),
        (Host(error=HostUnreachable("down")), "a", True, []),
    ],
)
def test_a_new_healthy_process_ends_an_open_restart(host, healthy, stays_open, done):
    call = call_on(host, checked=health(healthy))
    call.reconcile()
    assert (bool(call.open_on(host)), host.done) == (stays_open, done)
    assert bool(call.undo.unsaved("a")) is (host.mode is Mode.APPLY and not stays_open)


def test_a_due_rollback_does_not_keep_the_next_daemon_from_being_examined():
    call = call_on(Host(restarts=[FAILED, TILL], daemons=BOTH))
    call.reconcile()
    assert call.undo.examined("a") == {"till"}


@pytest.mark.parametrize(
    ("restart", "mode", "healthy", "count"),
    [
        (RESTART, Mode.APPLY, "b", 0),
        (FOREIGN, Mode.APPLY, "b", 1),
        (RESTART, Mode.PLAN, "b", 1),
        (FOREIGN, Mode.PLAN, "a", 0),
    ],
)
def test_a_restart_that_remains_is_announced_unless_this_apply_owns_it(notes, restart, mode, healthy, count):
    call_on(Host(restarts=[restart], mode=mode), checked=health(healthy)).reconcile()
    assert ["when this apply began" in note for note in notes] == [mode is Mode.APPLY] * count


@pytest.mark.parametrize(
    ("restart", "done"), [(FAILED, ["not changed, because a is rolled back"]), (RESTART, []), (WAITING, [])]
)
def test_a_due_rollback_stops_the_changes_of_all_hosts(restart, done):
    other = waiting()
    assert call_on(Host(restarts=[restart]), other).skip_all_if_rollback_due() is bool(done)
    assert other.done == done


@pytest.mark.parametrize(
    ("host", "checked", "was_well", "allowed"),
    [
        (Host(restarts_daemon=True), health("a", patience=60.0), True, [5.0]),
        (Host(restarts_daemon=True), health(patience=2.0), False, [2.0]),
        (Host(), health("a", patience=60.0), True, []),
        (Host(daemons={}), health("a"), False, []),
    ],
)
def test_the_check_before_a_restart_tolerates_a_short_election(waits, host, checked, was_well, allowed):
    call_on(host, checked=checked).before_turn(host)
    assert (host.was_well, waits) == (was_well, allowed)


# the plan


@pytest.mark.parametrize(
    ("host", "will_start", "healthy", "steps", "is_certain"),
    [
        (Host(), False, "b", [CONF, SHOP], True),
        (Host(), True, "b", [], False),
        (Host(), False, "", [], False),
        (Host(), False, "ab", [], False),
        (Host(restarts=[MIGRATES]), False, "b", [], False),
        (Host(instance=""), False, "b", [CONF, SHOP], False),
        (Host(instance="old"), False, "b", [CONF], False),
        (Host(restarts=[replace(RESTART, loaded={"new": ()})]), False, "", [CONF, SHOP], False),
        (Host(restarts=[], started=BEFORE), True, "b", [CONF], False),
        (Host(restarts=[], started=BEFORE), False, "b", None, False),
        (Host(restarts=[], writes=[]), True, "b", None, False),
        (Host(error=StepFailed("no ps")), True, "b", None, False),
        (Host(error=HostUnreachable("down")), True, "b", None, False),
    ],
)
def test_a_plan_shows_the_rollback_that_the_apply_may_make(host, will_start, healthy, steps, is_certain):
    host.predicted = [(Daemon("shop"), None)] if will_start else []
    planned = call_on(host, checked=health(*healthy)).plan_rollbacks()
    assert [(run.results, not run.condition) for run in planned] == ([] if steps is None else [(steps, is_certain)])


# the wait


@pytest.mark.parametrize(
    ("restarts", "options", "timeout"),
    [
        ([RESTART, TILL], {}, 20.0),
        ([RESTART], {"rollback_after": lambda: 90.0}, 60.0),
        ([RESTART], {"rollback_after": None}, 60.0),
        ([RESTART], {"rolls_back": False}, 60.0),
        ([TILL], {}, 60.0),
        ([MIGRATES], {}, 60.0),
    ],
)
def test_the_wait_is_shortened_only_if_a_rollback_could_help(waits, restarts, options, timeout):
    host = Host(restarts=restarts, daemons=BOTH)
    await_in_vain(call_on(host, checked=health(patience=60.0), **{"rollback_after": lambda: 20.0, **options}), host)
    assert waits == [timeout]


@pytest.mark.parametrize(
    ("instance", "is_final", "text"),
    [("", False, "shop on a exited"), ("", True, "no answer"), ("new", False, "no answer")],
)
def test_a_failed_wait_names_a_daemon_that_has_exited(instance, is_final, text):
    host = Host(instance=instance)
    with pytest.raises(CheckFailed, match=text):
        call_on(host).await_host(host, lambda: CheckOutcome(False, "no answer", final=is_final))


@pytest.mark.parametrize(
    ("host", "status", "is_confirmed", "done"),
    [
        (Host(), Status.OK, True, []),
        (Host(instance=""), Status.OK, True, []),
        (Host(restarts=[KEPT]), Status.CHANGED, True, ["discard old"]),
        (Host(restarts=[MIGRATES]), Status.CHANGED, True, []),
        (Host(restarts=[KEPT]), Status.SKIPPED, False, []),
        (Host(restarts=[FAILED]), Status.CHANGED, False, []),
        (Host(restarts=[FOREIGN], failed=True), Status.CHANGED, False, []),
    ],
)
def test_a_healthy_host_confirms_the_restarts_that_succeeded(host, status, is_confirmed, done):
    call = call_on(having(host, results=[StepResult("a", "shop", status)]))
    call.await_host(host, lambda: CheckOutcome(True, ""))
    assert (bool(call.undo["a"].confirmed), not call.open_on(host), host.done) == (is_confirmed, is_confirmed, done)


@pytest.mark.parametrize("error", [StepFailed("busy"), HostUnreachable("busy")])
def test_a_former_instance_that_cannot_be_removed_is_only_a_warning(notes, error):
    host = having(Host(restarts=[KEPT], error=error), results=[StepResult("a", "shop", Status.CHANGED)])
    call_on(host).confirm(host)
    assert "a: could not remove the former shop: busy" in notes[0]


@pytest.mark.parametrize(
    ("restart", "stays_open"), [(WAITING, False), (FOREIGN, False), (RESTART, True), (FAILED, True)]
)
def test_stopping_a_daemon_closes_its_restart_unless_this_record_began_it(restart, stays_open):
    host = having(Host(restarts=[restart], daemons={}), results=[StepResult("a", "shop", Status.CHANGED)])
    call = call_on(host)
    call.confirm(host)
    assert (bool(call.undo["a"].restarts), call.undo["a"].writes) == (stays_open, (write(),))


# the end of an apply


@pytest.mark.parametrize(
    ("restart", "instance", "checked", "peers", "is_rolled_back"),
    [
        (RESTART, "new", health(), "abc", True),
        (RESTART, "new", health("a"), "abc", False),
        (FOREIGN, "new", health("b"), "abc", True),
        (FOREIGN, "new", health(), "abc", False),
        (FOREIGN, "new", health(), "a", True),
        (FOREIGN, "", health("b"), "abc", True),
        (FOREIGN, "", health("a"), "abc", False),
        (FOREIGN, "", health(), "a", True),
        (FOREIGN, "", DaemonHealth(), "abc", True),
    ],
)
def test_after_a_failed_wait_a_foreign_restart_needs_evidence(restart, instance, checked, peers, is_rolled_back):
    host = Host(instance=instance, restarts=[restart])
    call = call_on(host, checked=checked, peers=peers)
    await_in_vain(call, host)
    report = call.conclude()
    assert host.done == ([CONF, SHOP] if is_rolled_back else [])
    assert ("nothing shows" in "".join(report.lines)) is (restart is FOREIGN and not is_rolled_back)


@pytest.mark.parametrize(
    ("failed", "checked", "done", "allowed"),
    [
        (True, health(patience=9.0), [CONF, SHOP], [9.0, 9.0]),
        (True, health("a", patience=9.0), [], [9.0]),
        (True, DaemonHealth(), [], []),
        (False, health(patience=9.0), [], []),
    ],
)
def test_after_a_failed_step_a_running_daemon_gets_time_to_become_healthy(waits, failed, checked, done, allowed):
    host = Host(failed=failed)
    call_on(host, checked=checked).conclude()
    assert (host.done, waits) == (done, allowed)


@pytest.mark.parametrize(("writes", "restarts"), [((write(),), (WAITING,)), ((), ())])
def test_a_restart_that_did_not_happen_stays_open_only_for_its_files(writes, restarts):
    call = call_on(Host(instance="old", writes=writes))
    assert call.conclude().lines == []
    assert call.undo["a"] == HostUndo(writes, restarts)


@pytest.mark.parametrize(("refused", "done"), [(["shop"], []), (["till"], [CONF, SHOP])])
def test_a_rollback_does_not_make_a_start_that_was_refused(refused, done):
    host = having(Host(instance="", restarts=[WAITING]), refused_steps=refused)
    call_on(host).conclude()
    assert host.done == done


@pytest.mark.parametrize(
    ("shop", "reads", "due"),
    [(RESTART, "/shop", ["shop", "till"]), (RESTART, "/till", ["shop"]), (MIGRATES, "/shop", [])],
)
def test_a_running_daemon_is_due_with_a_failed_one_whose_file_it_reads(shop, reads, due):
    till = replace(TILL, former=replace(TILL.former, settings=(reads,)), has_begun=False)
    host = having(Host(restarts=[shop, till], daemons=BOTH), failed_scripts=["shop"])
    call = call_on(host, rolls_back=False)
    call.conclude()
    assert [item.label for item in call.open_on(host) if item.failed == "new" and item.has_begun] == due
    assert host.done == []


@pytest.mark.parametrize(
    ("restarts", "is_reported"),
    [([RESTART, replace(TILL, has_begun=False)], True), ([WAITING], False), ([MIGRATES], False)],
)
def test_a_silent_host_is_reported_if_it_may_need_a_rollback_and_the_next_is_still_judged(restarts, is_reported):
    other = Host("b", restarts=[FAILED])
    silent = Host(restarts=restarts, daemons=BOTH, error=HostUnreachable("down"))
    report = call_on(silent, other, checked=health("b")).conclude()
    assert ("a: it is unknown whether its daemon came back: down" in report.lines) is is_reported
    assert (report.hint.startswith("when the host answers"), other.done) == (is_reported, [CONF, SHOP])


@pytest.mark.parametrize(("returns", "rolls_back"), [(True, True), (False, True), (True, False)])
def test_a_silent_host_is_awaited_for_its_rollback_after_the_others(returns, rolls_back, monkeypatch):
    other = Host("b", restarts=[FAILED])
    silent = having(Host(restarts=[RESTART], daemons=BOTH, error=HostUnreachable("down")), failed_scripts=["shop"])

    def probe():
        if returns and other.done:
            silent.error = None
        return silent.error is None

    monkeypatch.setattr(silence, "OUTAGE", 30.0 if returns else 0.3)
    with silence.remembering():
        silence.remember("root@a", silence.Silence("a", "192.0.2.1", "down"), probe)
        report = call_on(silent, other, checked=health("b"), rolls_back=rolls_back).conclude()
    is_rolled_back = returns and rolls_back
    assert silent.done == ([CONF, SHOP] if is_rolled_back else [])
    assert ("a: it is unknown whether its daemon came back: down" in report.lines) is not is_rolled_back


def test_a_host_that_has_returned_during_the_rollback_of_another_is_rolled_back(monkeypatch):
    silent = having(Host(restarts=[RESTART], daemons=BOTH, error=HostUnreachable("down")), failed_scripts=["shop"])
    monkeypatch.setattr(silence, "_read_all", lambda: setattr(silent, "error", None) or [])  # no silence is left
    call_on(silent, Host("b", restarts=[FAILED]), checked=health("b")).conclude()
    assert silent.done == [CONF, SHOP]


def test_nothing_is_judged_once_the_record_cannot_be_written():
    with pytest.raises(RecordError):
        call_on(Host(error=RecordError("the disk is full"))).conclude()


@pytest.mark.parametrize(
    ("restart", "reason"),
    [
        (MIGRATES, "it migrates"),
        (replace(RESTART, former=replace(RESTART.former, instance="")), "it did not run before"),
    ],
)
def test_a_restart_without_a_way_back_is_closed_and_only_the_waiting_hosts_are_restored(restart, reason):
    host, other = having(Host(restarts=[restart]), failed_scripts=["shop"]), waiting()
    call = call_on(host, other)
    report = call.conclude()
    assert report.lines[0].startswith(f"a: shop is not rolled back: {reason}; ")
    assert (host.done, other.done, call.open_on(host), report.logs, report.hint) == ([], [CONF], [], [], "")


@pytest.mark.parametrize(("label", "done"), [("shop", []), ("till", [CONF])])
def test_a_daemon_that_was_not_rolled_back_keeps_its_files_when_it_fails_elsewhere(label, done):
    host = Host(instance="", restarts=[replace(MIGRATES, label=label)], daemons=BOTH)
    call_on(host, Host("b", restarts=[FAILED])).conclude()
    assert host.done == done


def test_the_report_has_the_last_error_and_the_last_five_lines_of_the_log():
    log = ["ERROR first", "ERROR last", "0", "1", "2", "3", "4", "x" * 301, "INFO routine"]
    report = call_on(having(Host(instance=""), log=log)).conclude()
    shown = ["ERROR last", "1", "2", "3", "4", "x" * 300]
    assert report.logs == [("a", "\n".join(shown))]
    assert report.lines[:7] == ["a: shop logged:", *(f"  {line}" for line in shown)]


def test_a_log_that_cannot_be_read_does_not_prevent_the_rollback():
    class Unlogged(Daemon):
        def last_log_lines(self, host):
            raise FactUnknown("journalctl", "no journal")

    host = Host(instance="", daemons={"shop": Unlogged("shop")})
    assert call_on(host).conclude().logs == [("a", "(unknown: could not ask journalctl: no journal)")]
    assert host.done == [CONF, SHOP]


def test_the_files_of_skipped_restarts_are_reported_in_one_line_unless_a_host_failed():
    writes = [write(f"/shop/{number}") for number in range(8)]
    hosts = [having(Host(f"h{number}", restarts=[], writes=writes), withheld_daemons=["shop"]) for number in range(22)]
    unwritten = having(Host("c", restarts=[], writes=[write("/other")]), withheld_daemons=["shop"])
    report = call_on(waiting(), unwritten, *hosts).conclude()
    (line,) = report.lines
    assert "h19 and 2 more: not restarted; " in line
    assert line.endswith("/shop/5 and 2 more")
    assert [host for host, _ in report.state] == [host.host for host in hosts]
    assert "untried" not in "".join(
        call_on(Host(restarts=[replace(TILL, failed="new")], daemons=BOTH), *hosts).conclude().lines
    )


# further attempts after an outage


def returning_after_the_first_attempt(host: Host, monkeypatch) -> Host:
    host.error = HostUnreachable("down")
    monkeypatch.setattr(silence, "_await_return", lambda *_: setattr(host, "error", None))
    return host


@pytest.mark.parametrize("returns", [True, False])
def test_a_waiting_host_is_restored_or_named_also_if_the_failed_restart_has_no_way_back(returns, monkeypatch):
    other = waiting(error=HostUnreachable("refused"))
    if returns:
        returning_after_the_first_attempt(other, monkeypatch)
    report = call_on(having(Host(restarts=[MIGRATES]), failed_scripts=["shop"]), other).conclude()
    assert other.done == ([CONF] if returns else [])
    assert ("b: may still have the new files: refused" in report.lines) is not returns


def test_a_refused_gate_is_not_asked_again_because_another_host_was_away(monkeypatch):
    asked = []

    def refuse(request, require_reason):
        asked.append(request.question)
        return GateAnswer(False)

    def ask(run, steps, approval, conditions):
        approval.ask("restart-docker", f"restart {run.host}")

    monkeypatch.setattr(rollback, "apply_rollback_steps", ask)
    call = call_on(Host(restarts=[FAILED]), waiting(error=HostUnreachable("refused")), Host("c", restarts=[FAILED]))
    report = replace(call, approval=Approval(terminal=refuse)).conclude()
    assert asked == ["restart a", "restart c"]
    assert sum("the rollback failed: gate 'restart-docker'" in line for line in report.lines) == 2
    assert report.hint.startswith("complete the rollback")


@pytest.mark.parametrize(("outcomes", "hint"), [({}, "correct the setting"), ({SHOP: Status.FAILED}, "repair")])
def test_the_hint_of_an_ended_rollback_outlasts_the_outage_of_another_host(outcomes, hint, monkeypatch):
    other = returning_after_the_first_attempt(Host("b", writes=[]), monkeypatch)
    report = call_on(Host(restarts=[FAILED], outcomes=outcomes), other, checked=health("a", "b")).conclude()
    assert report.hint.startswith(hint)
