"""What a rollback restores, starts and reports, on hosts that exist only in memory."""

import math
from dataclasses import replace
from types import SimpleNamespace

import pytest

from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.limit import is_part_of_a_change
from runbook.engine.modes import Status
from runbook.engine.restarting import rollback
from runbook.engine.restarting.rollback import DaemonHealth, FormerDaemon, Rollback, RollbackReport, plan_file_rollback
from runbook.engine.results import StepResult
from runbook.engine.undo.former_files import FormerFile, KeptFile
from runbook.engine.undo.life_cycle import HostUndo, UnprovedWrite, paths_of
from runbook.errors import GateRefused, HostUnreachable, StepFailed
from tests.support.models import rollbacks
from tests.support.models.rollbacks import (
    AFTER,
    BEFORE,
    CONF,
    FAILED,
    FORMER,
    RESTART,
    SHOP,
    TILL,
    WAITING,
    Daemon,
    Host,
    health,
    undo_log,
    waiting,
    write,
)

timeouts = rollbacks.timeouts

HEALTHY = "a: rolled back: shop runs again, and is healthy"


def rollback_of(host: Host, *others: Host, checked=None) -> Rollback:
    undo = undo_log(host, *others)
    return Rollback(host, host.restarts, others, undo, None, checked or health("a"), RollbackReport())


def roll_back(host: Host, *others: Host, **options) -> Rollback:
    made = rollback_of(host, *others, **options)
    made.make()
    return made


@pytest.mark.parametrize(
    ("checked", "peers", "is_blamed"),
    [
        (health(), [], True),
        (health("c"), ["b", "c"], True),
        (health(), ["b"], False),
        (health("a", "b"), ["b"], False),
        (DaemonHealth(), [], False),
        (DaemonHealth(lambda host: CheckOutcome(False, "silent", evaluated=False)), [], False),
    ],
)
def test_a_daemon_is_blamed_at_once_if_it_fails_where_a_peer_passes(timeouts, checked, peers, is_blamed):
    assert (checked.blames("a", peers), timeouts) == (is_blamed, [])


def test_the_files_come_back_newest_first_then_the_daemon_then_its_own_shared_files(timeouts):
    restart = replace(FAILED, former=replace(FORMER, shared=("/address", "/theirs")))
    writes = [write(), write("/address"), write("/theirs", "theirs"), write("/shop/env"), write("/other")]
    host = Host(restarts=[restart], writes=writes)
    made = roll_back(host, checked=health("a", patience=7.0))
    assert host.done == ["rollback of /shop/env", CONF, SHOP, "rollback of /address"]
    assert [result.step for result in made.report.results] == host.done
    assert (paths_of(made.undo["a"].writes), timeouts) == (["/other", "/theirs"], [7.0])


@pytest.mark.parametrize(
    ("outcomes", "line", "hint", "stays_open"),
    [
        ({}, HEALTHY, "correct", False),
        ({CONF: Status.SKIPPED}, "a: not put back: /shop/conf: why", "correct", False),
        ({CONF: Status.FAILED}, "a: the rollback failed: /shop/conf: why", "complete", True),
        ({CONF: Status.KEPT}, "a: shop runs; not put back: /shop/conf", "repair", False),
        ({SHOP: Status.UNREACHABLE}, "a: the rollback failed: shop: why", "complete", True),
        ({SHOP: Status.SKIPPED}, "a: shop runs", "complete", True),
        ({SHOP: Status.FAILED}, "a: changes rolled back: /shop/conf", "repair", False),
    ],
)
def test_a_rollback_stays_open_only_if_another_attempt_can_help(timeouts, outcomes, line, hint, stays_open):
    made = roll_back(Host(restarts=[FAILED], outcomes=outcomes))
    assert line in made.report.lines
    assert (made.report.hint.split()[0], bool(made.undo["a"].restarts)) == (hint, stays_open)
    assert (HEALTHY in made.report.lines) is (hint == "correct")


@pytest.mark.parametrize(("status", "hint"), [(Status.UNREACHABLE, "complete"), (Status.KEPT, "correct")])
def test_one_waiting_host_that_is_worth_a_retry_keeps_the_rollback_open(timeouts, status, hint):
    made = roll_back(Host(restarts=[FAILED]), waiting(outcomes={CONF: status}), replace(waiting(), host="c"))
    assert [line for line in made.report.lines if "may" in line] == ["b: may still have the new files: /shop/conf: why"]
    assert (made.report.hint.split()[0], bool(made.undo["a"].restarts)) == (hint, hint == "complete")


def test_a_rollback_that_succeeds_keeps_the_hint_of_one_that_did_not(timeouts):
    made = rollback_of(Host(restarts=[FAILED]))
    made.report.hint = "repair b"
    made.make()
    assert made.report.hint == "repair b"


@pytest.mark.parametrize(
    ("other", "restarts", "done"),
    [
        (waiting(writes=[write(), write("/other")]), [FAILED], [CONF]),
        (waiting(writes=[write(record="theirs")]), [FAILED], [CONF]),
        (waiting(writes=[write(record="theirs")], restarts=[]), [FAILED], []),
        (waiting(writes=[write(record="theirs")], daemons={}), [FAILED], []),
        (waiting(restarts=[]), [FAILED], [CONF]),
        (waiting(restarts=[RESTART]), [FAILED], []),
        (waiting(restarts=[WAITING, TILL]), [FAILED, TILL], []),
        (waiting(instance="by hand", started=AFTER), [FAILED], []),
        (waiting(instance=""), [FAILED], [CONF]),
        (waiting(instance=""), [FAILED, replace(TILL, irreversible="it migrates")], [CONF]),
        (waiting(instance=""), [replace(FAILED, irreversible="it migrates")], []),
        (waiting(), [replace(FAILED, irreversible="it migrates")], [CONF]),
        (waiting(writes=[], error=HostUnreachable("down")), [FAILED], []),
    ],
)
def test_a_waiting_host_loses_only_the_unloaded_files_of_the_failed_daemon(timeouts, other, restarts, done):
    assert rollback_of(Host(restarts=restarts), other).restore_waiting_hosts()
    assert other.done == done


@pytest.mark.parametrize(("irreversible", "done"), [("", ["rollback of /address"]), ("it migrates", [])])
def test_a_shared_file_returns_on_other_hosts_only_with_its_daemon(timeouts, irreversible, done):
    restart = replace(FAILED, former=replace(FORMER, shared=("/address",)), irreversible=irreversible)
    other = waiting(writes=[write("/address")])
    rollback_of(Host(restarts=[restart]), other).restore_waiting_hosts()
    assert other.done == done


def test_one_irreversible_write_keeps_all_files_of_its_host(timeouts):
    other = waiting(writes=[write(), write("/shop/a", irreversible="first"), write("/shop/b", irreversible="second")])
    made = rollback_of(Host(), other)
    made.restore_waiting_hosts()
    assert (other.done, made.report.lines) == ([], ["b: keeps its new files: first"])


@pytest.mark.parametrize(
    ("instance", "writes", "was_well", "healthy", "is_started"),
    [
        ("later", [], True, "a", False),
        ("later", [], False, "b", False),
        ("later", [], True, "b", True),
        ("later", [write()], True, "a", True),
        ("new", [], True, "a", True),
        ("", [], True, "a", True),
    ],
)
def test_a_daemon_is_started_unless_it_has_recovered(
    timeouts, emitted, instance, writes, was_well, healthy, is_started
):
    host = Host(instance=instance, restarts=[replace(FAILED, was_well=was_well)], writes=writes)
    roll_back(host, checked=health(healthy))
    assert (SHOP in host.done) is is_started
    assert ("rollback" in [event["event"] for event in emitted]) is is_started  # only then a full disk lets it start


def test_a_former_daemon_that_runs_again_gets_time_to_rejoin_before_a_second_restart(timeouts):
    host = Host(instance="later", restarts=[FAILED], writes=[])
    made = roll_back(host, checked=DaemonHealth(lambda host: CheckOutcome(bool(timeouts), "it joins"), patience=7.0))
    assert (host.done, made.report.lines) == ([], [HEALTHY])


@pytest.mark.parametrize(
    ("instance", "is_spare", "done"), [("new", False, []), ("new", True, [SHOP]), ("", False, [SHOP])]
)
def test_a_process_is_ended_only_if_the_cluster_can_spare_it(timeouts, instance, is_spare, done):
    host = Host(instance=instance, restarts=[FAILED], writes=[])
    roll_back(host, checked=health("a", can_spare=lambda host: CheckOutcome(is_spare, "")))
    assert host.done == done


@pytest.mark.parametrize(
    ("checked", "was_well", "text", "hint"),
    [
        (health("a"), True, "shop, till runs again, and is healthy", "correct"),
        (health(), True, "the rollback failed: no answer", "repair"),
        (health(), False, "nothing beyond that was checked", "correct"),
        (DaemonHealth(), True, "nothing beyond that was checked", "correct"),
    ],
)
def test_health_is_required_if_one_daemon_was_healthy_before(timeouts, checked, was_well, text, hint):
    daemons = {label: Daemon(label) for label in ("shop", "till")}
    made = roll_back(Host(restarts=[replace(FAILED, was_well=was_well), TILL], daemons=daemons), checked=checked)
    assert text in "\n".join(made.report.lines)
    assert made.report.hint.startswith(hint)


@pytest.mark.parametrize(
    ("options", "earlier", "text"),
    [
        ({"instance": ""}, ("a", CONF, Status.OK), "shop does not run"),
        ({}, ("b", CONF, Status.CHANGED), "shop runs; not put back: /shop/conf"),
        ({"error": StepFailed("no ps")}, ("a", CONF, Status.OK), "its state is unknown: no ps"),
    ],
)
def test_a_postponed_rollback_describes_its_host_and_restores_only_the_others(timeouts, options, earlier, text):
    host, other = Host(**options), waiting()
    made = rollback_of(host, other)
    made.report.results.append(StepResult(*earlier))
    made.postpone()
    assert (made.report.lines[0], host.done, other.done) == (f"a: not rolled back, as requested: {text}", [], [CONF])


def test_a_report_names_six_files_and_counts_the_others(timeouts):
    made = rollback_of(Host(writes=[write(f"/shop/{number}") for number in range(8)]))
    made.postpone()
    made.make()
    assert [line.endswith("/shop/5 and 2 more") for line in made.report.lines] == [True, True, False]


def test_only_the_oldest_write_of_a_path_meets_what_others_left_there():
    writes = [write(record="theirs"), write("/shop/env"), write(), write(record="")]
    first, env, second, third = (item.files[0] for item in writes)
    confirmed = KeptFile("/shop/conf", "/kept/confirmed")
    daemon = replace(FORMER, costly=("/shop/conf",))
    assert plan_file_rollback(HostUndo(confirmed=(confirmed,)), writes, [daemon], "mine") == [
        FormerFile(third, earlier=(first, second)),
        FormerFile(second, earlier=(first,), later=(third,)),
        FormerFile(env, math.inf),
        FormerFile(first, BEFORE, later=(second, third), confirmed=confirmed, of_record="theirs"),
    ]
    assert not rollback.way_back(HostUndo(), writes, FormerFile)[-1].of_record


@pytest.mark.parametrize("is_costly", [True, False])
def test_known_drift_stays_away_only_if_it_is_costly(is_costly):
    file = KeptFile("/shop/conf", "/kept", drift=("port",), is_costly=is_costly)
    steps = plan_file_rollback(HostUndo(), [UnprovedWrite((file,))], [replace(FORMER, costly=(file.path,))], "mine")
    assert steps == [FormerFile(file, is_drift=is_costly)]


@pytest.mark.parametrize("stopped", [None, StepFailed("no"), GateRefused("no")])
def test_only_the_rollback_of_a_foreign_change_needs_its_own_approval(monkeypatch, stopped):
    covered = []
    waves = SimpleNamespace(stopped=stopped, make=lambda runs, conditions: covered.append(is_part_of_a_change()))
    monkeypatch.setattr(rollback, "Waves", lambda *arguments: waves)
    own = FormerFile(write().files[0])
    foreign = rollback.plan_former_daemon(Host(), replace(RESTART, record="theirs"), "new")
    assert rollback.apply_rollback_steps(Host(), [own, Daemon("till")], None) == [CONF, "till"]
    if isinstance(stopped, GateRefused):
        with pytest.raises(GateRefused):
            rollback.apply_rollback_steps(Host(), [own, foreign], None)
    else:
        assert rollback.apply_rollback_steps(Host(), [own, foreign], None) == [CONF, SHOP]
    assert covered == [True, True, False]


def test_the_former_daemon_is_started_as_a_rollback_unless_it_has_returned():
    daemon = SimpleNamespace(has_returned=lambda host, *_: host == "up", plan_rollback=lambda *_: Change("start"))
    step = FormerDaemon(daemon, FORMER, "new")
    assert step.plan_on("up", frozenset()) is None
    assert step.plan_on("down", frozenset()).undo.is_rollback
