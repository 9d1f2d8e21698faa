"""Steps on many hosts over SSH: modes, failures, lost connections, waves, uploads, gates, one host after the other."""

import os
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from runbook import events, secrets
from runbook._util.concurrency import poll
from runbook._util.hashing import sha256
from runbook.engine.applying import script_runner
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome
from runbook.engine.choices import Choices
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult
from runbook.engine.step import FactStep
from runbook.engine.targets import Limit, Targets
from runbook.errors import ApplyFailed, AuthenticationRefused, CheckFailed, GateRefused, RecordError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import Probe
from runbook.hosts.facts.paths import LARGEST
from runbook.hosts.ssh import session
from runbook.records.history import History
from runbook.site import HostParameters
from runbook.steps import Command, File, Package, Rpm, Service
from tests.support.hosts.local import MINE, one_line
from tests.support.hosts.loopback import Fleet, deadline_at, keep_state_at_home, running, within
from tests.support.hosts.ssh_server import Faults, SshServer

OK, CHANGED, WOULD = Status.OK, Status.CHANGED, Status.WOULD_CHANGE
FAILED, SKIPPED, UNREACHABLE = Status.FAILED, Status.SKIPPED, Status.UNREACHABLE
HOSTS = 3
ALL = ("node1", "node2", "node3")


def once(name: str, script: str = ":", seconds: float = 0.0, **options: Any) -> Command:
    """Return a command that must not run twice, and that logs each of its runs."""
    return Command(
        name,
        f"test -e {name}.done",
        f"echo run >> {name}.runs; sleep {seconds}; {script}; touch {name}.done\n",
        **options,
    )


def runs(fleet: Fleet, host: str, name: str) -> int:
    path = fleet[host].home / f"{name}.runs"
    return len(path.read_text().splitlines()) if path.exists() else 0


def statuses(result: object) -> dict[str, list[Status]]:
    assert isinstance(result, ApplyResult)
    return {host: [step.status for step in result if step.host == host] for host in result.hosts}


def everywhere(*steps: Status) -> dict[str, list[Status]]:
    return {host: [*steps] for host in ALL}


def failure(call: Callable[[], object]) -> tuple[ApplyFailed, dict[str, list[Status]]]:
    with pytest.raises(ApplyFailed) as failed:
        call()
    return failed.value, statuses(failed.value.result)


def file_on(fleet: Fleet, content: str = "a\n", name: str = "file") -> Callable[[HostParameters], list[FactStep]]:
    return lambda host: [File(str(fleet.home(host) / name), content, **MINE)]


def of_kind(emitted: list[events.Event], kind: str) -> list[events.Event]:
    return [event for event in emitted if event["event"] == kind]


# modes


def test_apply_changes_what_differs_and_then_nothing(fleet: Fleet, emitted: list[events.Event]) -> None:
    with fleet.hosts() as hosts:
        result = hosts.apply(file_on(fleet), "files")
        assert (result.name, statuses(result)) == ("files", everywhere(CHANGED))
        assert [(fleet.home(host) / "file").read_text() for host in hosts] == ["a\n"] * 3
        assert statuses(hosts.apply(file_on(fleet))) == everywhere(OK)
    assert [len(server.commands) for server in fleet.servers.values()] == [3, 3, 3]  # 2 the first time, 1 the second
    assert [server.connections for server in fleet.servers.values()] == [1, 1, 1]
    results = of_kind(emitted, "step")
    assert [event["status"] for event in results] == ["changed"] * 3 + ["ok"] * 3
    assert "+a" in results[0]["diff"]


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.VERIFY])
def test_plan_and_verify_change_nothing_and_show_the_difference(fleet: Fleet, mode: Mode) -> None:
    with fleet.hosts(mode) as hosts:
        result = hosts.apply(lambda host: [*file_on(fleet)(host), once("command")])
    assert statuses(result) == everywhere(WOULD, WOULD)
    assert all("+a" in step.diff for step in result if step.step.startswith("file"))
    for server in fleet.servers.values():
        assert sorted(path.name for path in server.home.iterdir()) == ["bin"]
        assert len(server.commands) == 1


def test_backups_are_stored_under_the_name_of_the_record(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RUNBOOK_RECORD", "/somewhere/outputs/20261124T000000Z it's")
    with fleet.hosts() as hosts:
        for content in ("one", "two"):
            hosts.only("node1").apply(file_on(fleet, content))
    backup = f"{fleet['node1'].home}/state/backup/20261124T000000Z it's{fleet['node1'].home}/file"
    assert Path(backup).read_text() == "one"


def test_hosts_without_steps_are_not_connected(fleet: Fleet) -> None:
    with fleet.hosts() as hosts:
        result = hosts.apply(lambda host: [once("command")] if host.name == "node2" else [])
        assert statuses(result) == {"node2": [CHANGED]}
        assert hosts.apply([]).results == ()
        assert hosts.only().apply([once("other")]).results == ()
    assert [server.connections for server in fleet.servers.values()] == [0, 1, 0]


def test_two_steps_with_one_label_are_refused(fleet: Fleet) -> None:
    with fleet.hosts() as hosts, pytest.raises(ValueError, match="more than one step is called 'lines in /etc/x'"):
        hosts.apply([once("command"), one_line("/etc/x", "a"), one_line("/etc/x", "b")])
    assert fleet["node1"].connections == 0


def test_outputs_are_returned_by_host_in_order(fleet: Fleet) -> None:
    fleet["node2"].faults.refuse_key = True
    with fleet.hosts() as hosts:
        outputs = hosts.run("pwd; echo no >&2; exit 3")
    assert list(outputs) == [*ALL]
    assert outputs["node1"].stdout == f"{fleet['node1'].home}\n"
    assert (outputs["node1"].stderr, outputs["node1"].status, outputs["node1"].ok) == ("no\n", 3, False)
    assert isinstance(outputs["node2"].error, AuthenticationRefused)
    assert not outputs["node2"].ok


@pytest.mark.parametrize("size", [0, LARGEST, LARGEST + 1, 8 * LARGEST])
def test_a_file_of_any_size_is_read(fleet: Fleet, size: int) -> None:
    text, path = ("0123456\n" * size)[:size], fleet["node1"].home / "draining.json"
    path.write_text(text)
    with fleet.hosts() as hosts:
        assert hosts.only("node1").read(str(path)) == {"node1": text}


def test_selections_share_connections_until_they_are_closed(fleet: Fleet) -> None:
    with fleet.hosts() as hosts:
        for selection in (hosts, hosts.having("docker"), hosts.only("node1")):
            selection.run(":")
    assert [server.connections for server in fleet.servers.values()] == [1, 1, 1]
    transports = [transport for server in fleet.servers.values() for transport in server.transports]
    assert poll(lambda: not any(transport.is_active() for transport in transports), seconds=10, interval=0.02)


# failures


def test_the_results_of_all_hosts_are_kept(fleet: Fleet, emitted: list[events.Event]) -> None:
    fleet["node2"].faults.refuse_key = True
    fleet.know([fleet["node1"], fleet["node2"]])
    with fleet.hosts() as hosts:
        error, result = failure(lambda: hosts.apply([once("a"), once("b")], "both"))
    assert result == {"node1": [CHANGED] * 2, "node2": [UNREACHABLE] * 2, "node3": [UNREACHABLE] * 2}
    assert error.message.startswith("both: 2 of 3 hosts failed\n")
    assert "node2: root@127.0.0.2" in error.message
    assert "SHA256:" in error.message
    assert "ssh-keygen -lf" in error.message
    assert len(of_kind(emitted, "step")) == 6


class Undone(File):
    """Its script succeeds, and leaves no file."""

    def script(self, change):
        return ":"


class Refused(File):
    """Its script fails."""

    def script(self, change):
        return "exit 4"


class Unreadable(File):
    """Its probe fails once the file exists."""

    @property
    def needed_facts(self):
        return (Probe(f"[ ! -e {self.path} ] || exit 3"), *super().needed_facts)

    def plan_on(self, host, pending):
        host.need(self.needed_facts[0])
        return super().plan_on(host, pending)


@pytest.mark.parametrize("kind", [Undone, Unreadable])
def test_a_change_in_the_script_of_an_unconfirmed_one_is_reported(fleet: Fleet, kind: type[File]) -> None:
    home = fleet["node1"].home
    steps = [kind(f"{home}/a", "x", **MINE), File(f"{home}/b", "x", **MINE), once("last"), once("next")]
    with fleet.hosts() as hosts:
        error, result = failure(lambda: hosts.only("node1").apply(steps))
    assert (home / "b").read_text() == "x"
    assert [runs(fleet, "node1", name) for name in ("last", "next")] == [1, 0]
    assert result == {"node1": [FAILED, CHANGED, CHANGED, SKIPPED]}
    assert "the change was made, but" in error.message


def test_a_change_after_a_failing_one_in_its_script_is_skipped(fleet: Fleet) -> None:
    home = fleet["node1"].home
    steps = [Undone(f"{home}/a", "x", **MINE), Refused(f"{home}/b", "x", **MINE), File(f"{home}/c", "x", **MINE)]
    with fleet.hosts() as hosts:
        _, result = failure(lambda: hosts.only("node1").apply(steps))
    assert not (home / "c").exists()
    assert result == {"node1": [FAILED, FAILED, SKIPPED]}


def test_a_failed_step_ends_its_host(fleet: Fleet) -> None:
    bad = once("bad", "echo out; echo 'no space' >&2; [ $(basename $PWD) != node2 ] || exit 4")
    with fleet.hosts() as hosts:
        error, result = failure(lambda: hosts.apply([once("a"), bad, once("c")]))
    assert result == {"node1": [CHANGED] * 3, "node2": [CHANGED, FAILED, SKIPPED], "node3": [CHANGED] * 3}
    assert "node2: bad: run: no space" in error.message
    assert [runs(fleet, "node2", name) for name in ("a", "bad", "c")] == [1, 1, 0]


@pytest.mark.parametrize(
    ("step", "messages"),
    [
        (Command("mute", "false", "exit 4"), ["node1: mute: run: exited with status 4"]),
        (Command("idle", "echo still so; false", "true"), ["the host still differs", "-still so"]),
    ],
)
def test_a_change_that_fails_or_has_no_effect_is_a_failure(fleet: Fleet, step: FactStep, messages: list[str]) -> None:
    with fleet.hosts() as hosts:
        error, _ = failure(lambda: hosts.only("node1").apply([step]))
    assert all(message in error.message for message in messages)


class WithoutState(Command):
    """A step whose probe fails."""

    _probe = Probe("echo 'cannot open it' >&2; exit 5")


@pytest.mark.parametrize("mode", list(Mode))
def test_a_state_that_is_unusable_or_unknown_fails_only_its_step(fleet: Fleet, mode: Mode) -> None:
    home = fleet["node1"].home
    (home / "link").symlink_to("elsewhere")
    for step, message in {
        File(f"{home}/link", "x", **MINE): f"node1: file {home}/link: {home}/link is a symbolic link to elsewhere",
        WithoutState("b", "true", "true"): "node1: b: could not determine the current state: cannot open it",
    }.items():
        (home / "a").unlink(missing_ok=True)
        with fleet.hosts(mode) as hosts:
            steps = [File(f"{home}/a", "x", **MINE), step, once("c")]
            error, result = failure(lambda hosts=hosts, steps=steps: hosts.only("node1").apply(steps))  # type: ignore[misc]
        assert result == {"node1": [CHANGED if mode is Mode.APPLY else WOULD, FAILED, SKIPPED]}
        assert message in error.message


def test_a_bug_in_a_step_is_raised_before_anything_is_changed(fleet: Fleet) -> None:
    class Wrong(Command):
        def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
            raise ZeroDivisionError

    def steps(host: HostParameters) -> list[FactStep]:
        return [Wrong("a", "true", "true")] if host.name == "node2" else [once("a")]

    with fleet.hosts() as hosts, pytest.raises(ZeroDivisionError):
        hosts.apply(steps)
    assert [runs(fleet, host, "a") for host in ALL] == [0, 0, 0]


@pytest.mark.parametrize("names", ["a", "ab"])
def test_a_result_that_cannot_be_recorded_ends_the_call(fleet: Fleet, names: str) -> None:
    def full(event: events.Event) -> None:
        if event["event"] == "step":
            raise RecordError("cannot write the journal: No space left on device")

    unsubscribe = events.subscribe(full)
    try:
        with fleet.hosts() as hosts, pytest.raises(RecordError, match="No space left"):
            hosts.only("node1").apply([once(name) for name in names])
    finally:
        unsubscribe()


# deadlines


def test_a_hanging_host_is_left_and_the_others_finish(fleet: Fleet) -> None:
    stuck = once("stuck", "[ $(basename $PWD) != node2 ] || sleep 60")
    with fleet.hosts() as hosts, within(40):
        error, result = failure(lambda: hosts.apply([once("a"), stuck, once("c")], deadline=4))
    assert result == {"node1": [CHANGED] * 3, "node2": [CHANGED, UNREACHABLE, UNREACHABLE], "node3": [CHANGED] * 3}
    assert "node2: node2 did not finish within its deadline" in error.message
    assert "it was running 'stuck'" in error.message
    assert "may still be running there" in error.message


def test_the_changes_before_a_hanging_one_are_reported(fleet: Fleet) -> None:
    home = fleet["node1"].home
    steps = [File(f"{home}/a", "x", **MINE), File(f"{home}/b", "x", **MINE), once("stuck", "sleep 60"), once("next")]
    with fleet.hosts() as hosts, deadline_at("begin change-2"):
        _, result = failure(lambda: hosts.only("node1").apply(steps))
    assert result == {"node1": [CHANGED, CHANGED, UNREACHABLE, UNREACHABLE]}


@pytest.mark.parametrize(("kind", "expected"), [(File, CHANGED), (Undone, FAILED)])
def test_a_hanging_change_is_told_from_one_that_was_not_sent(fleet: Fleet, kind, expected) -> None:
    steps = [kind(f"{fleet['node1'].home}/a", "x", **MINE), once("stuck", "sleep 60"), once("next")]
    with fleet.hosts() as hosts, deadline_at("begin change-1"):
        error, result = failure(lambda: hosts.only("node1").apply(steps))
    assert result == {"node1": [expected, UNREACHABLE, UNREACHABLE]}
    assert "may still be running there" in error.message
    assert ["may have been made" in step.summary for step in error.result] == [False, True, False]


def test_a_hanging_probe_is_named(fleet: Fleet) -> None:
    with fleet.hosts() as hosts, deadline_at("begin probe-1"):
        error, result = failure(lambda: hosts.only("node1").apply([once("a"), Command("b", "sleep 60", "true")]))
    assert result == {"node1": [UNREACHABLE] * 2}
    assert "it was running 'b'" in error.message


def test_the_next_call_waits_for_a_script_that_still_runs(fleet: Fleet) -> None:
    """The deadline passes during a command that must not run twice; the next call finds its work done."""
    steps = [once("slow", seconds=0.7), once("next")]
    with fleet.hosts() as hosts:
        node = hosts.only("node1")
        with deadline_at("begin change-0"):
            failure(lambda: node.apply(steps))
        result = node.apply(steps)
    assert statuses(result) == {"node1": [CHANGED, CHANGED]}
    assert [runs(fleet, "node1", name) for name in ("slow", "next")] == [1, 1]


def test_waiting_at_a_gate_does_not_use_up_the_deadline(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    waited = 0.0

    def approve(*_: object, **_named: object) -> str:
        nonlocal waited
        waited += 500.0
        return "a person"

    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + waited)
    for module in (script_runner, session):
        monkeypatch.setattr(module, "time", clock)
    with fleet.hosts() as hosts:
        monkeypatch.setattr(type(hosts.approval), "ask", approve)
        result = hosts.only("node1").apply([once("a", gate="hurt")], deadline=100)
    assert statuses(result) == {"node1": [CHANGED]}


# lost connections

MARKS = 10
"""Marks of the script that changes three steps."""


@pytest.mark.parametrize("marks", range(1, MARKS + 2))
def test_nothing_is_done_twice_after_a_lost_connection(fleet: Fleet, server: SshServer, marks: int) -> None:
    steps = [once("a"), once("b", seconds=0.1), *file_on(fleet)(fleet.site().hosts[0]), once("c")]
    with fleet.hosts() as hosts:
        node = hosts.only("node1")
        node.run(":")
        server.faults = Faults(drop_after_marks=marks, times=1)
        result = node.apply(steps)
        assert server.faults.times < 1 or marks > MARKS
    assert statuses(result) == {"node1": [CHANGED] * 4}
    assert [runs(fleet, "node1", name) for name in "abc"] == [1, 1, 1]


class Unguarded(Command):
    """A step whose script does not run its probe again, like those of packages and services."""

    def script(self, change: Change) -> str:
        return self.command


def test_a_script_that_lost_its_connection_is_awaited_before_the_next_probe(fleet: Fleet) -> None:
    step = Unguarded("slow", "test -e slow.done", "echo run >> slow.runs; sleep 0.7; touch slow.done")
    fleet["node1"].faults = Faults(drop_at=b"begin change-0", times=1)
    with fleet.hosts() as hosts:
        assert statuses(hosts.only("node1").apply([step])) == {"node1": [CHANGED]}
    assert runs(fleet, "node1", "slow") == 1


@pytest.mark.parametrize("sent", [0, 1, 150, 400, 1000])
def test_steps_continue_after_a_connection_broke_within_the_output(fleet: Fleet, sent: int) -> None:
    with fleet.hosts() as hosts:
        node = hosts.only("node1")
        node.run(":")
        fleet["node1"].faults = Faults(drop_after_bytes=sent, times=2)
        assert statuses(node.apply([once("a"), once("b")])) == {"node1": [CHANGED] * 2}
    assert [runs(fleet, "node1", name) for name in "ab"] == [1, 1]


def test_a_connection_that_breaks_repeatedly_ends_the_host(fleet: Fleet) -> None:
    steps = [once("a"), once("b"), once("c")]
    fleet["node1"].faults = Faults(drop_at=b"begin change-")
    with fleet.hosts() as hosts:
        error, result = failure(lambda: hosts.apply(steps))
        assert result == {"node1": [CHANGED, CHANGED, UNREACHABLE], "node2": [CHANGED] * 3, "node3": [CHANGED] * 3}
        assert "node1: node1: connection lost" in error.message
        assert "it was running 'c'" in error.message
        fleet["node1"].faults = Faults()
        hosts.apply(steps)
    assert [runs(fleet, "node1", name) for name in "abc"] == [1, 1, 1]


def test_completed_steps_are_reported_after_the_last_lost_connection(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(script_runner, "MAX_RECONNECTS", 0)
    fleet["node1"].faults = Faults(drop_at=b"begin change-1", times=1)
    with fleet.hosts() as hosts:
        _, result = failure(lambda: hosts.only("node1").apply([once("a"), once("b"), once("c")]))
    assert result == {"node1": [CHANGED, UNREACHABLE, UNREACHABLE]}


def test_the_others_finish_without_an_unreachable_host(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "CONNECT_TIMEOUT", 1.0)
    fleet["node3"].faults.silent = True
    with fleet.hosts() as hosts:
        _, result = failure(lambda: hosts.apply([once("a")]))
    assert result == {"node1": [CHANGED], "node2": [CHANGED], "node3": [UNREACHABLE]}


# selected hosts and limits


def limited(hosts: Hosts, *selected: str, errors: str = "", concurrency: str = "") -> Hosts:
    limits = [Limit.parse(limit) if limit else None for limit in (errors, concurrency)]
    return replace(hosts, targets=Targets(frozenset(selected) or None, *limits))


def test_hosts_that_are_not_selected_are_read_and_not_changed(fleet: Fleet) -> None:
    with fleet.hosts() as every:
        hosts = limited(every, "node2")
        result = hosts.apply([once("a")])
        assert statuses(result) == {"node1": [SKIPPED], "node2": [CHANGED], "node3": [SKIPPED]}
        assert result.results[0].summary == "not selected"
        assert [output.ok for output in hosts.run("true").values()] == [True] * 3
        assert [host.name for host in hosts.having("docker").selected()] == ["node2"]
    assert [runs(fleet, host, "a") for host in ALL] == [0, 1, 0]


def test_rolling_asks_about_all_hosts_and_changes_the_selected(fleet: Fleet, ensemble: Ensemble) -> None:
    with fleet.hosts() as every:
        result = rolled(limited(every, "node3"), ensemble)
    assert statuses(result) == {"node1": [SKIPPED], "node2": [SKIPPED], "node3": [CHANGED]}
    assert ensemble.log == ["before node3 0", "until node3 1"]


@pytest.mark.parametrize(("errors", "changed"), [("0", [0, 0]), ("33%", [0, 0]), ("1", [1, 1]), ("", [1, 1])])
def test_further_hosts_are_not_started_after_too_many_errors(fleet: Fleet, errors: str, changed: list[int]) -> None:
    def steps(host: HostParameters) -> list[FactStep]:
        return [once("a", "exit 1" if host.name == "node1" else ":")]

    with fleet.hosts() as every:
        error, result = failure(lambda: limited(every, errors=errors, concurrency="1").apply(steps))
    assert [runs(fleet, host, "a") for host in ALL] == [1, *changed]
    if changed == [0, 0]:
        assert result == {"node1": [FAILED], "node2": [SKIPPED], "node3": [SKIPPED]}
        summary = error.result.results[1].summary  # type: ignore[attr-defined]
        assert summary == f"not started: node1 failed, and --max-errors is {errors}"


# waves


RPM_QUERY = """\
for name; do :; done
version=$(cat "$HOME/installed" 2>/dev/null) || { echo "package $name is not installed"; exit 1; }
case $* in (*INSTALLTIME*) echo "$name $version 1";; (*) echo "$version";; esac"""


@pytest.fixture
def packages(fleet: Fleet) -> Fleet:
    """Hosts with doubles of rpm and yum, whose package installs a file."""
    for server in fleet.servers.values():
        server.program("rpm", RPM_QUERY)
        install = 'echo 1.0-1 > "$HOME/installed"; mkdir "$HOME/etc"; echo theirs > "$HOME/etc/conf"'
        listing = "echo 'Error: No matching Packages to list'; exit 1"
        server.program("yum", f'case "$*" in (*" install "*) {install};; (*" list available "*) {listing};; esac')
    return fleet


def with_package(fleet: Fleet) -> list[FactStep]:
    home = fleet["node1"].home
    return [
        File(f"{home}/before", "a\n", **MINE),
        Package("rehearsal"),
        File(f"{home}/etc/conf", "ours\n", **MINE),
        one_line(f"{home}/etc/conf.d", "a=1"),
    ]


def test_steps_that_a_package_may_affect_are_probed_after_it(packages: Fleet) -> None:
    with packages.hosts() as hosts:
        result = hosts.only("node1").apply(with_package(packages))
        assert statuses(result) == {"node1": [CHANGED] * 4}
        assert next(step for step in result if "conf" in step.step).diff.splitlines()[3:] == ["-theirs", "+ours"]
        assert len(packages["node1"].commands) == 5  # the reading, the platform, the offer of yum, and two waves
        hosts.only("node1").apply(with_package(packages))
        assert len(packages["node1"].commands) == 6


@pytest.mark.parametrize("without", ["", "chosen"], ids=["this release", "earlier release"])
def test_an_apply_installs_the_version_that_its_plan_chose(packages: Fleet, without: str) -> None:
    def offer(version: str) -> None:
        install = 'for spec; do :; done; echo "${spec#rehearsal-}" > "$HOME/installed"'
        listing = f"echo rehearsal.noarch {version} own"
        packages["node1"].program("yum", f'case "$*" in (*" install "*) {install};; (*" list "*) {listing};; esac')

    offer("1.0-1")
    entries: list[events.Event] = []
    unsubscribe = events.subscribe(lambda event: entries.append(event | {"chapter": "5", "section": "5.1", "time": ""}))
    try:
        with packages.hosts(Mode.PLAN) as hosts:
            hosts.only("node1").apply([Package("rehearsal")])
    finally:
        unsubscribe()
    planned = History.of(entry for entry in entries if entry["event"] != without).choices
    offer("2.0-1")
    with packages.hosts() as hosts:
        result = replace(hosts, choices=Choices(planned["5"])).only("node1").apply([Package("rehearsal")])
    assert result.results[0].summary == "install rehearsal 1.0-1, as first planned"
    assert (packages["node1"].home / "installed").read_text() == "1.0-1\n"


def test_a_plan_names_the_step_on_which_a_state_depends(packages: Fleet) -> None:
    with packages.hosts(Mode.PLAN) as hosts:
        result = hosts.only("node1").apply(with_package(packages))
    assert [(step.status, step.summary) for step in result] == [
        (WOULD, "create"),
        (WOULD, "install rehearsal"),
        (WOULD, "unknown until 'package rehearsal' is applied (currently: create)"),
        (WOULD, "unknown until 'package rehearsal' is applied (currently: create)"),
    ]
    assert [row.get("uncertain") for row in result.rows()] == [None, None, True, True]


@pytest.mark.parametrize(("mode", "uncertain"), [(Mode.PLAN, True), (Mode.VERIFY, False)])
def test_the_package_of_an_earlier_call_may_bring_a_file(packages: Fleet, mode: Mode, uncertain: bool) -> None:
    file = [File(f"{packages['node1'].home}/file", "a\n", **MINE)]
    with packages.hosts(mode) as hosts:
        (before,) = hosts.only("node1").apply(file)
        hosts.only("node1").apply([Package("rehearsal")])
        after, elsewhere = hosts.only("node1", "node2").apply(file)
    assert [result.uncertain for result in (before, after, elsewhere)] == [False, uncertain, False]
    assert after.summary.startswith("unknown until 'package rehearsal' is applied") is uncertain
    assert after.diff == before.diff


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.VERIFY])
def test_a_missing_service_is_no_failure_before_its_package_is_installed(packages: Fleet, mode: Mode) -> None:
    packages["node1"].program("systemctl", "echo LoadState=not-found; echo ActiveState=inactive; echo SubState=dead")
    with packages.hosts(mode) as hosts:
        result = hosts.only("node1").apply([Package("rehearsal"), Service("rehearsal")])
    assert result.results[1].summary == (
        "unknown until 'package rehearsal' is applied (currently: systemd has no service rehearsal)"
    )


def test_verify_judges_the_current_state(packages: Fleet) -> None:
    """A missing package is one drift: a file that is right does not drift with it."""
    home = packages["node1"].home
    (home / "file").write_text("a\n")
    with packages.hosts(Mode.VERIFY) as hosts:
        result = hosts.only("node1").apply([Package("rehearsal"), File(f"{home}/file", "a\n", **MINE)])
    assert statuses(result) == {"node1": [WOULD, OK]}


@pytest.mark.parametrize(("mode", "service"), [(Mode.PLAN, WOULD), (Mode.VERIFY, OK)])
def test_a_pending_file_restarts_its_service_in_a_plan_only(fleet: Fleet, mode: Mode, service: Status) -> None:
    state = "LoadState=loaded ActiveState=active SubState=running UnitFileState=enabled"
    fleet["node1"].program("systemctl", f"printf '%s\\n' {state} MainPID={os.getpid()}")  # started before this test
    conf = fleet["node1"].home / "conf"
    conf.write_text("old")
    os.utime(conf, (0, 0))
    with fleet.hosts(mode) as hosts:
        result = hosts.only("node1").apply(
            [File(str(conf), "new", **MINE), Service("x", restart_if_newer=(str(conf),))]
        )
    assert statuses(result) == {"node1": [WOULD, service]}


def test_a_line_depends_on_the_file_before_it(fleet: Fleet) -> None:
    home = fleet["node1"].home
    steps = [File(f"{home}/conf", "a=1\n", **MINE), one_line(f"{home}/conf", "b=1", match="b=")]
    with fleet.hosts(Mode.PLAN) as hosts:
        summary = hosts.only("node1").apply(steps).results[1].summary
    assert summary == f"unknown until 'file {home}/conf' is applied (currently: create)"


def test_a_probe_after_a_change_reads_no_shared_answer(fleet: Fleet, server: SshServer) -> None:
    for name in "ab":
        (server.home / name).write_text("old")
    steps = [
        File(f"{server.home}/a", "new", **MINE),
        once("damage", "echo more >> b"),
        File(f"{server.home}/b", "old", **MINE),
    ]
    with fleet.hosts() as hosts:
        assert statuses(hosts.only("node1").apply(steps)) == {"node1": [CHANGED] * 3}
    assert (server.home / "b").read_text() == "old"


# uploads


@pytest.fixture
def artifact(packages: Fleet, tmp_path: Path) -> Rpm:
    for server in packages.servers.values():
        server.program("rpm", f'case $1 in -q) {RPM_QUERY};; *) echo 1.0-1 > "$HOME/installed";; esac')
    content = bytes(range(256)) * 4000
    (tmp_path / "marathon.rpm").write_bytes(content)
    return Rpm("marathon", "1.0-1", tmp_path / "marathon.rpm", sha256(content))


def test_an_artifact_is_sent_once(fleet: Fleet, artifact: Rpm, emitted: list[events.Event]) -> None:
    with fleet.hosts() as hosts:
        assert statuses(hosts.apply([artifact])) == everywhere(CHANGED)
        size = artifact.file.stat().st_size
        assert [server.uploaded for server in fleet.servers.values()] == [size] * 3
        (fleet["node1"].home / "installed").unlink()
        result = hosts.apply([artifact])
        assert statuses(result) == {"node1": [CHANGED], "node2": [OK], "node3": [OK]}
        assert result.results[0].summary == "install marathon.rpm"
        assert [server.uploaded for server in fleet.servers.values()] == [size] * 3
    progress = [event for event in of_kind(emitted, "progress") if event["step"] == "upload marathon.rpm"]
    assert {event["host"] for event in progress} == {*ALL}
    assert progress[-1]["done"] == progress[-1]["total"] == size


def test_an_interrupted_upload_is_resumed_within_the_call(fleet: Fleet, server: SshServer, artifact: Rpm) -> None:
    server.faults = Faults(drop_upload_after=500_000, times=1)
    with fleet.hosts() as hosts:
        assert statuses(hosts.only("node1").apply([artifact])) == {"node1": [CHANGED]}
    assert server.uploaded == artifact.file.stat().st_size  # no byte twice


@pytest.mark.parametrize("mode", list(Mode))
def test_a_missing_artifact_fails_a_plan_too(fleet: Fleet, artifact: Rpm, mode: Mode) -> None:
    artifact.file.unlink()
    with fleet.hosts(mode) as hosts:
        error, result = failure(lambda: hosts.only("node1").apply([artifact]))
    assert result == {"node1": [FAILED]}
    assert "marathon.rpm cannot be read: No such file" in error.message


def test_a_failed_upload_fails_only_its_step(fleet: Fleet, server: SshServer, artifact: Rpm) -> None:
    server.faults.refuse_upload = True
    with fleet.hosts() as hosts:
        steps = [File(f"{server.home}/a", "x", **MINE), artifact, once("c")]
        error, result = failure(lambda: hosts.only("node1").apply(steps))
    assert result == {"node1": [CHANGED, FAILED, SKIPPED]}
    assert "node1: rpm marathon: node1: marathon.rpm cannot be stored" in error.message


def relayed(fleet: Fleet, artifact: Rpm, ssh: str, mode: Mode = Mode.APPLY) -> list[str]:
    """Apply with `ssh.relay` and this double of ssh. Return the notes of the results; no key may remain."""
    keys = [server.home / ".ssh" / "authorized_keys" for server in fleet.servers.values()]
    for server, path in zip(fleet.servers.values(), keys, strict=True):
        server.program("ssh", ssh)
        path.parent.mkdir()
        path.write_text("a key\n")
    try:
        with fleet.hosts(mode, ssh={"relay": True}) as hosts:
            return [result.summary.partition("; ")[2] for result in hosts.apply([artifact])]
    finally:
        assert {path.read_text() for path in keys} == {"a key\n"}
        assert not list(fleet.directory.glob("*/.cache/runbook/*"))


def test_a_relay_uses_the_address_within_the_cluster(fleet: Fleet, artifact: Rpm) -> None:
    for server in fleet.servers.values():
        server.program("ssh", f'echo "$@" > {server.home}/arguments; cat {artifact.file}')
        (server.home / ".ssh").mkdir()
        (server.home / ".ssh" / "authorized_keys").write_text("a key\n")
    (fleet.directory / "config").write_text("Host 127.0.0.99\n HostName 127.0.0.1\n")
    both = (("node1", "127.0.0.99"), ("node2", "127.0.0.2"))
    entries = [{"name": n, "address": a, "roles": ["docker"], "ssh": {"port": fleet[n].port}} for n, a in both]
    with fleet.hosts(ssh={"relay": True, "config": "config"}, hosts=entries) as hosts:
        hosts.apply([artifact])
    assert f"-p {fleet['node1'].port} -l root 127.0.0.99" in (fleet["node2"].home / "arguments").read_text()


def test_a_relayed_file_is_uploaded_once(fleet: Fleet, artifact: Rpm) -> None:
    assert relayed(fleet, artifact, f"cat {artifact.file}") == ["", "relayed by node1", "relayed by node1"]
    assert sum(server.uploaded for server in fleet.servers.values()) == artifact.file.stat().st_size


@pytest.mark.parametrize(
    ("ssh", "reason"), [("echo no route >&2; exit 255", "no route"), ("echo hi", "received 3 bytes, expected 1024000")]
)
def test_a_failed_relay_is_replaced_by_uploads(fleet: Fleet, artifact: Rpm, ssh: str, reason: str) -> None:
    assert relayed(fleet, artifact, ssh) == ["", f"not relayed by node1: {reason}", ""]
    assert {server.uploaded for server in fleet.servers.values()} == {artifact.file.stat().st_size}


def test_a_file_that_a_sender_modified_is_not_installed(fleet: Fleet, artifact: Rpm) -> None:
    with pytest.raises(ApplyFailed, match="was damaged on its way"):
        relayed(fleet, artifact, f"tr a b < {artifact.file}")
    assert [(server.home / "installed").exists() for server in fleet.servers.values()] == [True, False, False]


def test_a_plan_names_the_key_of_a_relay(fleet: Fleet, artifact: Rpm) -> None:
    assert ["authorized_keys" in note for note in relayed(fleet, artifact, "exit 1", Mode.PLAN)] == [True] * 3
    assert not any(server.uploaded for server in fleet.servers.values())


# gates


@pytest.mark.parametrize("approved", [{"yes": True}, {"approvals": ["restart-docker"]}])
def test_an_approved_change_is_made(fleet: Fleet, emitted: list[events.Event], approved: dict[str, Any]) -> None:
    with fleet.hosts(**approved) as hosts:
        result = hosts.apply([once("a", gate="restart-docker", consequence="containers end")])
    assert statuses(result) == everywhere(CHANGED)
    [gate] = of_kind(emitted, "gate")
    assert (gate["name"], gate["answer"]) == ("restart-docker", "approved")


def test_a_refused_gate_skips_its_hosts_only(fleet: Fleet) -> None:
    def steps(host: HostParameters) -> list[FactStep]:
        gate = None if host.name == "node3" else "restart-docker"
        return [once("a"), once("b", gate=gate, consequence="containers end"), once("c")]

    (fleet["node2"].home / "b.done").touch()  # nothing to do there, so nothing to approve
    with fleet.hosts() as hosts, pytest.raises(GateRefused) as refused:
        hosts.apply(steps)
    result = refused.value.result
    assert isinstance(result, ApplyResult)
    assert statuses(result) == {
        "node1": [CHANGED, SKIPPED, SKIPPED],
        "node2": [CHANGED, OK, CHANGED],
        "node3": [CHANGED] * 3,
    }
    assert "restart-docker on node1" in refused.value.message
    assert "containers end" in refused.value.message
    assert "node2" not in refused.value.message
    assert "--approve restart-docker" in str(refused.value.hint)
    assert [step.summary for step in result if step.host == "node1"][1:] == [
        "gate 'restart-docker' was not approved",
        "another step of this host: gate 'restart-docker' was not approved",
    ]
    assert runs(fleet, "node1", "b") == 0


def test_nothing_of_a_refused_wave_is_done(fleet: Fleet) -> None:
    home = fleet["node1"].home
    with fleet.hosts() as hosts, pytest.raises(GateRefused):
        hosts.only("node1").apply([File(f"{home}/conf", "x", **MINE), once("b", gate="hurt")])
    assert not (home / "conf").exists()


def test_a_gate_is_asked_once_despite_a_lost_connection(fleet: Fleet, emitted: list[events.Event]) -> None:
    with fleet.hosts(yes=True) as hosts:
        hosts.run(":")
        fleet["node1"].faults = Faults(drop_after_marks=3, times=1)
        hosts.apply([once("a", gate="hurt", seconds=0.2)])
    assert len(of_kind(emitted, "gate")) == 1


def test_a_plan_asks_for_no_approval(fleet: Fleet, emitted: list[events.Event]) -> None:
    with fleet.hosts(Mode.PLAN) as hosts:
        hosts.apply([once("a", gate="hurt")])
    assert not of_kind(emitted, "gate")


# one host after the other


class Ensemble:
    """The checks `before` and `until`, with a log of their calls and of the number of changed hosts at that time."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.log: list[str] = []
        self.refuses: dict[str, str] = {}

    def before(self, host: HostParameters) -> CheckOutcome:
        return self._outcome("before", host)

    def until(self, host: HostParameters) -> CheckOutcome:
        return self._outcome("until", host)

    def _outcome(self, check: str, host: HostParameters) -> CheckOutcome:
        changed = [name for name in self.fleet.servers if runs(self.fleet, name, "a")]
        entry = f"{check} {host.name} {len(changed)}"
        if entry not in self.log:
            self.log.append(entry)
        return CheckOutcome(self.refuses.get(check) != host.name, f"{check} {host.name}")


@pytest.fixture
def ensemble(fleet: Fleet) -> Ensemble:
    return Ensemble(fleet)


def rolled(hosts: Hosts, ensemble: Ensemble, step: FactStep | None = None, **options: Any) -> ApplyResult:
    checks = {"before": ensemble.before, "until": ensemble.until, "patience": 0.3}
    return hosts.rolling([step or once("a")], name="restart", **checks, **options)  # type: ignore[arg-type]


def test_rolling_changes_one_host_at_a_time_in_order(fleet: Fleet, ensemble: Ensemble) -> None:
    with fleet.hosts() as hosts:
        result = rolled(hosts, ensemble, order=lambda members: members[::-1])
    assert statuses(result) == everywhere(CHANGED)
    assert result.hosts == [*ALL]
    assert ensemble.log[:-2] == [
        *("before node3 0", "until node3 1", "before node2 1", "until node2 2"),
        *("until node3 2", "before node1 2", "until node1 3"),
    ]
    assert sorted(ensemble.log[-2:]) == ["until node2 3", "until node3 3"]


def test_rolling_needs_no_spare_quorum_for_a_host_without_changes(fleet: Fleet, ensemble: Ensemble) -> None:
    (fleet["node2"].home / "a.done").touch()
    with fleet.hosts() as hosts:
        assert statuses(rolled(hosts, ensemble)) == {"node1": [CHANGED], "node2": [OK], "node3": [CHANGED]}
    assert [entry for entry in ensemble.log if "node2" in entry] == ["until node2 1", "until node2 2"]


def test_rolling_probes_again_before_each_host(fleet: Fleet, ensemble: Ensemble) -> None:
    def until(host: HostParameters) -> CheckOutcome:
        (fleet["node3"].home / "a.done").touch()  # someone else did it meanwhile
        return CheckOutcome(True, "")

    with fleet.hosts() as hosts:
        result = hosts.rolling([once("a")], until=until, before=ensemble.before)
    assert statuses(result) == {"node1": [CHANGED], "node2": [CHANGED], "node3": [OK]}
    assert runs(fleet, "node3", "a") == 0


@pytest.mark.parametrize("check", ["before", "until"])
def test_rolling_stops_at_the_first_failed_check(fleet: Fleet, ensemble: Ensemble, check: str) -> None:
    ensemble.refuses = {check: "node2"}
    with fleet.hosts() as hosts, pytest.raises(CheckFailed) as failed:
        rolled(hosts, ensemble)
    result = failed.value.result
    assert isinstance(result, ApplyResult)
    second = SKIPPED if check == "before" else CHANGED
    assert statuses(result) == {"node1": [CHANGED], "node2": [second], "node3": [SKIPPED]}
    assert f"{check} node2" in failed.value.message
    assert result.results[2].summary.startswith("not changed, because of an earlier host: ")
    assert "node2" in result.results[2].summary
    assert [runs(fleet, host, "a") for host in ALL] == [1, int(check == "until"), 0]


def test_rolling_changes_nothing_if_a_host_is_unreachable(fleet: Fleet, ensemble: Ensemble) -> None:
    fleet["node3"].faults.refuse_key = True
    with fleet.hosts() as hosts:
        error, result = failure(lambda: rolled(hosts, ensemble))
    assert result == {"node1": [SKIPPED], "node2": [SKIPPED], "node3": [UNREACHABLE]}
    assert ensemble.log == []
    assert isinstance(error.result, ApplyResult)
    assert error.result.results[0].summary == "not changed, because node3 failed or cannot be reached"


def test_rolling_stops_at_a_failed_host(fleet: Fleet, ensemble: Ensemble) -> None:
    bad = Command("a", "test -e a.done", "[ $(basename $PWD) != node2 ] && touch a.done")
    with fleet.hosts() as hosts:
        _, result = failure(lambda: rolled(hosts, ensemble, bad))
    assert result == {"node1": [CHANGED], "node2": [FAILED], "node3": [SKIPPED]}


def test_rolling_asks_a_gate_once_for_all_hosts(fleet: Fleet, ensemble: Ensemble, emitted: list[events.Event]) -> None:
    with fleet.hosts(yes=True) as hosts:
        rolled(hosts, ensemble, once("a", gate="restart"))
    [gate] = of_kind(emitted, "gate")
    assert gate["question"] == "restart on node1, node2, node3"


def test_rolling_changes_nothing_if_the_gate_is_refused(fleet: Fleet, ensemble: Ensemble) -> None:
    with fleet.hosts() as hosts, pytest.raises(GateRefused) as refused:
        rolled(hosts, ensemble, once("a", gate="restart"))
    assert statuses(refused.value.result) == everywhere(SKIPPED)
    assert ensemble.log == []


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.VERIFY])
def test_rolling_changes_nothing_in_other_modes(fleet: Fleet, ensemble: Ensemble, mode: Mode) -> None:
    with fleet.hosts(mode) as hosts:
        assert statuses(rolled(hosts, ensemble)) == everywhere(WOULD)
    assert sorted(ensemble.log) == [f"until {host} 0" for host in ALL if mode is Mode.VERIFY]


def test_an_order_that_omits_hosts_is_refused(fleet: Fleet, ensemble: Ensemble) -> None:
    message = "`order` must return each of node1, node2, node3 once"
    with fleet.hosts() as hosts, pytest.raises(ValueError, match=message):
        rolled(hosts, ensemble, order=lambda members: members[:2])


# secrets and scale


def test_secrets_are_masked_in_results_errors_and_events(fleet: Fleet, emitted: list[events.Event]) -> None:
    secrets.register("hunter22-in-the-test")
    steps = [
        File(f"{fleet['node1'].home}/shown", "password=hunter22-in-the-test\n", mode="0644", **MINE),
        File(f"{fleet['node1'].home}/secret", "hunter22-in-the-test\n", mode="0600", secret=True, **MINE),
        Command("leaky", "echo hunter22-in-the-test; false", "echo aHVudGVyMjItaW4tdGhlLXRlc3Q= >&2; exit 1"),
    ]
    with fleet.hosts() as hosts:
        error, _ = failure(lambda: hosts.only("node1").apply(steps))
    result = error.result
    assert isinstance(result, ApplyResult)
    shown = "\n".join([str(error), repr(error), str(result), result._repr_html_(), repr(result), repr(emitted)])
    assert "password=***" in shown
    assert "hunter22" not in shown
    assert "aHVudGVy" not in shown
    assert (fleet["node1"].home / "secret").read_text() == "hunter22-in-the-test\n"
    assert not any("hunter22" in command for command in fleet["node1"].commands)


def test_the_number_of_hosts_at_work_is_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    keep_state_at_home(monkeypatch)
    monkeypatch.setattr("runbook._util.concurrency.WORKERS", 4)
    monkeypatch.setattr("runbook.engine.hosts.OPENING", 4)
    with running(tmp_path, 20) as fleet:
        for server in fleet.servers.values():
            server.faults.delay = 0.02
        fleet["node7"].faults.refuse_key = True
        fleet["node13"].faults.drop_after_marks = 3
        fleet["node13"].faults.times = 1
        with fleet.hosts() as hosts:
            _, result = failure(lambda: hosts.apply(lambda host: [*file_on(fleet)(host), once("a")]))
        assert result.pop("node7") == [UNREACHABLE] * 2
        assert len(result) == 19
        assert set(map(tuple, result.values())) == {(CHANGED, CHANGED)}
        assert 1 < fleet.load.peak <= 4
