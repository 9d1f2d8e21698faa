"""The rollback of a restart, over SSH, with real files and a real process on each host."""

import os
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from rehearsal.waiting import until
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.gates.consent import Consent
from runbook.engine.gates.limit import PlanLimit
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.engine.undo.undo_log import UndoLog
from runbook.errors import ApplyFailed, CheckFailed
from runbook.steps import Absent, Command, CommandService
from tests.support.hosts import shops
from tests.support.hosts.shops import Killed, Shop, at, kill

shop = shops.shop

HOSTS = 2


def test_files_that_were_changed_created_and_removed_come_back_and_no_further_host_is_touched(shop: Shop) -> None:
    shop.path("node1", "etc/old flag").write_text("")
    files, other = shop.files(), shop.pid("node2")

    def steps(host):
        changes = shop.file(host, "new", mode="0600"), shop.file(host, "exits", "etc/new's")
        return [*changes, Absent(str(shop.path(host, "etc/old flag"))), shop.service(host)]

    with pytest.raises(ApplyFailed, match="node1: rolled back: service shop runs again") as failure:
        shop.hosts.apply(steps)
    assert (shop.files(), shop.running("node1"), shop.pid("node2")) == (files, "good", other)
    assert [row.host for row in failure.value.result if (row.step, row.status) == ("service shop", Status.FAILED)] == [
        "node1"
    ]
    assert {result.status for result in failure.value.result if result.host == "node2"} == {Status.SKIPPED}


def test_files_of_earlier_calls_come_back_on_all_hosts_and_no_restart_is_due_afterwards(shop: Shop) -> None:
    files = shop.files()
    for content in ("first", "hangs"):
        shop.hosts.apply(lambda host, content=content: [shop.file(host, content), shop.file(host, "kept", "motd")])
    with pytest.raises(CheckFailed, match="runs again, and is healthy"):
        shop.roll("hangs")
    assert (shop.files(), shop.running("node1")) == (files, "good")
    assert shop.path("node1", "motd").read_text() == "kept"
    assert not shop.roll("good").changed


def test_a_host_that_came_back_keeps_its_settings(shop: Shop) -> None:
    values = {"node1": "better", "node2": "exits"}
    with pytest.raises(ApplyFailed):
        shop.hosts.rolling(lambda host: shop.steps(values[host.name])(host), until=shop.works)
    assert [(shop.running(host), shop.path(host).read_text()) for host in values] == [("better",) * 2, ("good",) * 2]


def test_a_link_that_cannot_come_back_is_named_although_the_daemon_is_well(shop: Shop) -> None:
    link = shop.path("node1", "etc/link")
    link.symlink_to(shop.path("node1"))
    shop.hosts.apply(lambda host: [Absent(str(shop.path(host, "etc/link")))])
    with pytest.raises(CheckFailed, match="runs again, and is healthy") as failure:
        shop.roll("hangs")
    assert not link.is_symlink()
    assert f"node1: not put back: {link}: it is no plain file" in failure.value.message


def test_a_file_that_someone_has_edited_since_stays(shop: Shop) -> None:
    edit = at(lambda: shop.path("node1").write_text("by hand"), event="rollback")
    with edit, pytest.raises(ApplyFailed, match="it was edited since this run wrote it") as failure:
        shop.roll("exits")
    assert (shop.path("node1").read_text(), shop.running("node1")) == ("by hand", None)
    assert f"service shop does not run; not put back: {shop.path('node1')}" in failure.value.message


@pytest.mark.parametrize(
    "moment",
    [
        {"step": "service shop", "status": "failed"},
        {"event": "rollback", "host": "node1"},
        {"steps": ["rollback of service shop"]},
        {"event": "rollback", "host": "node2"},
    ],
    ids=str,
)
def test_the_next_attempt_completes_it_after_a_kill(shop: Shop, moment: dict[str, object]) -> None:
    files = shop.files()
    shop.hosts.apply(lambda host: [shop.file(host, "exits")])
    with at(kill, **moment), pytest.raises(Killed):
        shop.roll("exits")
    shop.resume()
    with pytest.raises(ApplyFailed, match="runs again, and is healthy"):
        shop.roll("exits")
    assert (shop.files(), shop.running("node1")) == (files, "good")
    assert (
        sum(
            event.get("step") == "rollback of service shop" and event.get("status") == "changed"
            for event in shop.journal
        )
        == 1
    )


def test_the_broken_state_can_be_kept_until_the_next_attempt(shop: Shop) -> None:
    shop.hosts = replace(shop.hosts, rolls_back=False)
    shop.hosts.apply(lambda host: [shop.file(host, "exits")])
    with pytest.raises(ApplyFailed, match="not rolled back, as requested: service shop does not run"):
        shop.roll("exits")
    assert [shop.path(host).read_text() for host in shop.hosts] == ["exits", "good"]
    shop.resume()
    with pytest.raises(ApplyFailed, match="rolled back: service shop runs again"):
        shop.roll("exits")
    assert shop.running("node1") == "good"


def test_the_guard_of_the_service_can_refuse_its_start(shop: Shop) -> None:
    def guard(host, change):
        return [Precondition("the quorum stays", lambda: CheckOutcome(not change.undo.is_rollback, "2 of 3"), 0.0)]

    with pytest.raises(CheckFailed, match=r"the rollback failed: .* the quorum stays") as failure:
        shop.roll("hangs", guard=guard)
    assert (shop.path("node1").read_text(), shop.running("node1")) == ("good", "hangs")
    assert "--resume" in failure.value.hint


def test_the_files_of_a_refused_restart_wait_until_they_are_taken_back(shop: Shop) -> None:
    files, pid = shop.files(), shop.pid("node1")
    shop.hosts.apply(lambda host: [shop.file(host, "new")])
    with pytest.raises(CheckFailed, match=r"node1, node2: not restarted; .* untried .*shop\.conf"):
        shop.roll("new", guard=lambda *_: [Precondition("the quorum stays", lambda: CheckOutcome(False, "no"), 0.0)])
    assert shop.path("node1").read_text() == "new"
    shop.hosts.take_back()
    assert (shop.files(), shop.pid("node1")) == (files, pid)


def test_the_repair_of_a_daemon_that_was_unwell_stays(shop: Shop) -> None:
    shop.hosts.apply(lambda host: [shop.file(host, "repaired")])
    with pytest.raises(CheckFailed, match="not rolled back: it runs, and did not pass this check before either"):
        shop.hosts.rolling(shop.steps("repaired"), until=lambda host: CheckOutcome(False, "no quorum"), patience=0.0)
    assert (shop.running("node1"), shop.path("node2").read_text()) == ("repaired", "good")


def test_a_daemon_that_hangs_is_rolled_back_if_a_later_step_fails(shop: Shop) -> None:
    warm_up = Command("warm up", "false", "false")
    with pytest.raises(ApplyFailed, match="runs again, and is healthy"):
        shop.hosts.rolling(lambda host: [*shop.steps("hangs")(host), warm_up], until=shop.works, patience=0.0)
    assert shop.running("node1") == "good"


def test_a_rolling_change_judges_a_restart_that_was_not_confirmed(shop: Shop) -> None:
    shop.hosts.only("node1").apply(shop.steps("hangs"), confirms=False)
    shop.hosts.only("node1").apply(lambda host: [shop.service(host, running=False)])
    with pytest.raises(ApplyFailed, match="rolled back"):
        shop.roll("exits")
    assert shop.running("node1") == "good"


def test_other_hosts_lose_the_bad_file_also_without_a_way_back(shop: Shop) -> None:
    shop.hosts.apply(lambda host: [shop.file(host, "exits")])
    with pytest.raises(ApplyFailed, match="is not rolled back: it migrates"):
        shop.roll("exits", irreversible="it migrates")
    assert [shop.path(host).read_text() for host in shop.hosts] == ["exits", "good"]


def test_a_host_that_is_not_rolled_back_keeps_its_files_when_another_fails_too(shop: Shop) -> None:
    """A daemon that keeps ending has a process now and then, and must not be taken for one that ran before."""

    def steps(host):
        fails = ["sh", "-c", '"$0" start; exit 1', str(shop.path(host, "shop.sh"))]
        return [shop.file(host, "new"), replace(shop.service(host), start=fails)]

    shop.hosts.apply(lambda host: [shop.service(host, running=False)])
    with pytest.raises(ApplyFailed) as failure:
        shop.hosts.apply(steps)
    assert failure.value.message.count("is not rolled back: it did not run before") == 2
    assert [shop.path(host).read_text() for host in shop.hosts] == ["new", "new"]


def test_a_stopped_daemon_that_does_not_start_leaves_no_bad_file_where_one_runs(shop: Shop) -> None:
    shop.hosts.only("node1").apply(lambda host: [shop.service(host, running=False)])
    shop.hosts.apply(lambda host: [shop.file(host, "exits")])
    with pytest.raises(ApplyFailed):
        shop.roll("exits")
    assert (shop.path("node2").read_text(), shop.running("node1")) == ("good", None)


def test_a_secret_file_has_no_copy_and_the_plan_shows_that(shop: Shop) -> None:
    def steps(host):
        return [shop.file(host, "exits", secret=True), shop.service(host)]

    cause = f"{shop.path('node1')} is secret, so no copy of it is kept"
    assert replace(shop.hosts, mode=Mode.PLAN).apply(steps).results[1].summary == f"restart; no rollback: {cause}"
    with pytest.raises(ApplyFailed) as failure:
        shop.hosts.apply(steps)
    assert f"service shop is not rolled back: {cause}" in failure.value.message
    assert not list(shop.path("node1", "state").rglob("copy"))
    assert shop.running("node2") == "good"


def test_the_plan_names_a_step_that_a_rollback_does_not_undo(shop: Shop) -> None:
    migration = Command("migrate", "false", "true")
    plan = replace(shop.hosts, mode=Mode.PLAN).apply(lambda host: [migration, *shop.steps("new")(host)])
    assert plan.results[2].summary.endswith(f"a rollback does not undo {migration.label}")


# a new run, which has only the notes of the hosts


def _note(shop: Shop) -> Path:
    return shop.path("node1", "state/changes.json")


def test_a_new_run_names_the_change_that_was_killed_and_takes_it_back(shop: Shop) -> None:
    files = shop.files()
    with at(kill, event="rollback"), pytest.raises(Killed):
        shop.roll("exits")
    assert _note(shop).stat().st_mode & 0o777 == 0o600
    shop.begin_anew()
    with pytest.raises(ApplyFailed, match="runs again, and is healthy"):
        shop.roll("exits")
    assert any(text.startswith("unfinished change on node1, when this apply began: ") for text in shop.notes())
    assert (shop.files(), shop.running("node1")) == (files, "good")


@pytest.mark.parametrize("content", ["good", "corrected"])
def test_a_new_run_completes_a_killed_change_with_its_own_parameters(shop: Shop, content: str) -> None:
    with at(kill, event="rollback"), pytest.raises(Killed):
        shop.roll("exits")
    shop.begin_anew()
    shop.roll(content)
    assert [shop.running(host) for host in shop.hosts] == [content, content]
    shop.begin_anew()
    shop.roll(content)
    assert not shop.notes()


def _kill_before_rollback(shop: Shop, content: str) -> None:
    with at(kill, event="rollback"), pytest.raises(Killed):
        shop.roll(content)
    shop.begin_anew()


def _restart_by_hand(shop: Shop, host: str) -> None:
    os.kill(shop.pid(host), signal.SIGKILL)
    until(lambda: not shop.running(host), seconds=30)
    subprocess.run([shop.path(host, "shop.sh"), "start"], check=True)


def _plan(shop: Shop, content: str, mode: Mode = Mode.PLAN, works=None) -> list[StepResult]:
    """Return the rollbacks that a new run in this mode shows."""
    shop.begin_anew()
    results = replace(shop.hosts, mode=mode).rolling(shop.steps(content), until=works or shop.works, patience=0.0)
    return [result for result in results if result.step.startswith("rollback of")]


def test_a_plan_shows_the_rollback_of_a_daemon_that_hangs_after_another_run(shop: Shop) -> None:
    _kill_before_rollback(shop, "hangs")
    _restart_by_hand(shop, "node1")
    note = _note(shop).read_text()
    file, daemon = _plan(shop, "hangs")
    assert (file.status, file.uncertain, daemon.summary) == (Status.WOULD_CHANGE, False, "restart")
    assert [line for line in file.diff.splitlines() if line[1:] in ("hangs", "good")] == ["-hangs", "+good"]
    assert shop.notes()[0].startswith("unfinished change on node1: service shop did not come back")
    assert (_plan(shop, "hangs", Mode.VERIFY), len(shop.notes())) == ([], 1)
    assert _note(shop).read_text() == note


def test_a_plan_shows_a_rollback_that_depends_on_the_next_start_as_uncertain(shop: Shop) -> None:
    _kill_before_rollback(shop, "exits")
    assert [(result.host, result.uncertain) for result in _plan(shop, "exits")] == [("node1", True)] * 2


@pytest.mark.parametrize("outage", ["all fail", "it is silent"])
def test_the_change_of_another_run_stays_without_evidence_against_its_daemon(shop: Shop, outage: str) -> None:
    def works(host) -> CheckOutcome:
        if outage == "all fail":
            return CheckOutcome(False, "no leader")
        return CheckOutcome(host.name != "node1", "no answer", evaluated=False)

    with at(kill, event="check", name="node1 is back"), pytest.raises(Killed):
        shop.roll("new")
    assert _plan(shop, "new", works=works) == []
    shop.begin_anew()
    with pytest.raises(CheckFailed, match="nothing shows that this change is the cause"):
        shop.hosts.rolling(shop.steps("new"), until=works, patience=0.0)
    assert (shop.running("node1"), shop.path("node1").read_text()) == ("new", "new")


def test_a_daemon_that_exits_in_an_outage_keeps_the_change_of_another_run(shop: Shop) -> None:
    _kill_before_rollback(shop, "exits")
    with pytest.raises(ApplyFailed, match="nothing shows that this change is the cause"):
        shop.hosts.rolling(shop.steps("exits"), until=lambda host: CheckOutcome(False, "no leader"), patience=0.0)
    assert shop.path("node1").read_text() == "exits"


def test_the_same_change_again_keeps_the_way_back_of_a_process_that_has_failed(shop: Shop) -> None:
    _kill_before_rollback(shop, "hangs")
    assert [(result.host, result.uncertain) for result in _plan(shop, "hangs")] == [("node1", True)] * 2
    shop.begin_anew()
    with pytest.raises(CheckFailed, match="node1: rolled back"):
        shop.roll("hangs")
    assert (shop.running("node1"), shop.path("node1").read_text()) == ("good", "good")


def test_a_call_without_a_check_does_not_confirm_the_restart_of_another_run(shop: Shop) -> None:
    with at(kill, event="check", name="node1 is back"), pytest.raises(Killed):
        shop.roll("hangs")
    shop.begin_anew()
    assert not shop.hosts.only("node1").apply(shop.steps("hangs"), confirms=False).changed
    with pytest.raises(CheckFailed, match="node1: rolled back"):
        shop.roll("hangs")


def test_a_plan_shows_the_rollback_of_a_write_that_named_no_daemon(shop: Shop) -> None:
    shop.hosts.only("node1").apply(lambda host: [shop.file(host, "exits")])
    (result,) = _plan(shop, "exits")
    assert (result.host, "+good" in result.diff) == ("node1", True)


def test_a_plan_shows_no_former_daemon_for_a_start_without_a_way_back(shop: Shop) -> None:
    os.kill(shop.pid("node1"), signal.SIGKILL)
    until(lambda: not shop.running("node1"), seconds=30)
    shop.hosts.only("node1").apply(lambda host: [shop.file(host, "exits")])
    assert [result.step for result in _plan(shop, "exits")] == [f"rollback of {shop.path('node1')}"]


def test_a_planned_rollback_does_not_show_a_secret_file(shop: Shop) -> None:
    shop.hosts.only("node1").apply(lambda host: [shop.file(host, "otter-over-sand", "etc/licence", secret=True)])
    (result,) = _plan(shop, "good")
    assert (result.step.endswith("/licence"), result.diff) == (True, "")


def test_a_reviewed_plan_that_lacks_a_rollback_refuses_it(shop: Shop) -> None:
    _kill_before_rollback(shop, "hangs")
    _restart_by_hand(shop, "node1")
    approval = replace(shop.hosts.approval, yes=False, consent=Consent(limit=PlanLimit("empty")))
    shop.hosts = replace(shop.hosts, approval=approval)
    with pytest.raises(CheckFailed, match=r"the rollback failed: .*unplanned-change"):
        shop.roll("hangs")
    assert (shop.running("node1"), shop.path("node1").read_text()) == ("hangs", "hangs")


@pytest.mark.parametrize("is_known", [True, False], ids=["healthy", "unknown"])
def test_a_new_change_returns_to_the_process_that_runs_now(shop: Shop, is_known: bool) -> None:
    shop.hosts.apply(lambda host: [shop.file(host, "new")], read_by=lambda host: [shop.service(host)])
    _restart_by_hand(shop, "node1")
    shop.begin_anew()
    works = shop.works if is_known else lambda host: CheckOutcome(False, "no answer", evaluated=False)
    with pytest.raises(ApplyFailed, match="node1: rolled back"):
        shop.hosts.rolling(shop.steps("exits"), until=works, patience=0.0)
    assert [(shop.running(host), shop.path(host).read_text()) for host in shop.hosts] == [("new",) * 2, ("good",) * 2]


def test_a_second_bad_value_after_a_kill_returns_to_the_good_one(shop: Shop) -> None:
    with at(kill, event="check", name="node1 is back"), pytest.raises(Killed):
        shop.roll("hangs")
    shop.begin_anew()
    with pytest.raises(ApplyFailed, match="node1: rolled back"):
        shop.roll("exits")
    assert (shop.running("node1"), shop.path("node1").read_text()) == ("good", "good")


def test_no_mode_names_a_change_that_a_healthy_process_runs_with(shop: Shop) -> None:
    with at(kill, event="check", name="node1 is back"), pytest.raises(Killed):
        shop.roll("new")
    for mode in (Mode.PLAN, Mode.VERIFY, Mode.APPLY):
        assert '"restarts": []' not in _note(shop).read_text()
        assert (_plan(shop, "new", mode), shop.notes()) == ([], [])
    assert '"restarts": []' in _note(shop).read_text()


def test_a_rollback_that_is_due_is_not_cancelled_by_a_step_without_a_change(shop: Shop) -> None:
    shop.hosts = replace(shop.hosts.only("node1"), rolls_back=False)
    with pytest.raises(CheckFailed, match="not rolled back, as requested"):
        shop.roll("hangs")
    _restart_by_hand(shop, "node1")
    shop.resume()
    with pytest.raises(ApplyFailed, match="node1: rolled back"):
        shop.hosts.apply(shop.steps("hangs"))
    assert shop.running("node1") == "good"


def test_an_untried_file_that_someone_has_edited_is_not_taken_back(shop: Shop) -> None:
    shop.hosts.apply(lambda host: [shop.file(host, "new")], read_by=lambda host: [shop.service(host)])
    shop.path("node1").write_text("by hand")
    shop.hosts.take_back()
    assert [shop.path(host).read_text() for host in shop.hosts] == ["by hand", "good"]
    assert any(text.startswith("node1: the next start") for text in shop.notes())


def test_a_drift_that_was_repaired_does_not_return(shop: Shop) -> None:
    shop.path("node1").write_text("drift")
    shop.hosts.apply(lambda host: [shop.file(host, "good")], read_by=lambda host: [shop.service(host)])
    shop.hosts.take_back()
    assert shop.path("node1").read_text() == "good"


@pytest.mark.parametrize(("knows_reader", "left"), [(True, "drift"), (False, "exits")])
def test_the_time_of_a_costly_file_decides_only_if_no_daemon_was_asked_about_it(
    shop: Shop, monkeypatch: pytest.MonkeyPatch, knows_reader: bool, left: str
) -> None:
    """The daemon calls the drift harmless, if it is asked. Its time shows only that the daemon never ran with it."""
    read, path = CommandService.read_daemon, str(shop.path("node1"))
    monkeypatch.setattr(CommandService, "read_daemon", lambda *arguments: replace(read(*arguments), costly=(path,)))
    shop.hosts = shop.hosts.only("node1")
    shop.path("node1").write_text("drift")
    readers = {"read_by": lambda host: [shop.service(host)]} if knows_reader else {}
    shop.hosts = replace(shop.hosts, undo=UndoLog())
    shop.hosts.apply(lambda host: [shop.file(host, "exits")], **readers)
    with pytest.raises(ApplyFailed):
        shop.roll("exits")
    assert shop.path("node1").read_text() == left


@pytest.mark.parametrize("text", ["", "[]", '{"format": 1, "writes": 3}', '{"format": 1, "writes": [{"files": []}]}'])
def test_a_damaged_note_is_reported_and_set_aside_by_the_next_change(shop: Shop, text: str) -> None:
    _note(shop).write_text(text)
    shop.begin_anew()
    pid = shop.pid("node1")
    shop.roll("good")
    assert "changes.json is damaged" in shop.notes()[0]
    assert (shop.pid("node1"), _note(shop).read_text()) == (pid, text)
    shop.roll("new")
    assert _note(shop).with_suffix(".json.damaged").read_text() == text


def test_the_note_of_a_later_release_refuses_a_change(shop: Shop) -> None:
    _note(shop).write_text('{"format": 3}')
    shop.begin_anew()
    with pytest.raises(ApplyFailed, match="format 3, which a later release"):
        shop.roll("new")
    assert (shop.path("node1").read_text(), _note(shop).read_text()) == ("good", '{"format": 3}')


# signals


def _interrupt() -> None:
    os.kill(os.getpid(), signal.SIGINT)


@pytest.fixture
def in_the_foreground() -> Iterator[None]:
    """A process that a shell has started in the background ignores SIGINT."""
    former = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, former)


@pytest.mark.parametrize(
    ("content", "error", "running"), [("new", KeyboardInterrupt, "new"), ("exits", ApplyFailed, "good")]
)
@pytest.mark.usefixtures("in_the_foreground")
def test_ctrl_c_lets_a_restart_end_with_its_rollback_and_begins_no_other(
    shop: Shop, content: str, error: type[BaseException], running: str
) -> None:
    signals, other = [_interrupt], shop.pid("node2")
    with at(lambda: signals and signals.pop()(), event="undo_log", host="node1"), pytest.raises(error):
        shop.roll(content)
    assert (shop.running("node1"), shop.path("node1").read_text()) == (running, running)
    assert (shop.pid("node2"), shop.path("node2").read_text()) == (other, "good")
    assert any("a stop was requested" in note for note in shop.notes()) == (error is not KeyboardInterrupt)
