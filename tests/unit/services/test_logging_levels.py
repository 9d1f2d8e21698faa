"""Checks and guards that read INFO lines, with daemons that do not log them."""

import re
from dataclasses import replace
from unittest.mock import Mock

import pytest

from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.hosts.facts.logs import JournalLines, JournalMatches, LogLines, MatchingLines
from runbook.hosts.facts.processes import Process
from runbook.hosts.facts.system import Clock
from runbook.services.common import logs
from runbook.services.marathon.instances import stalls
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.flags import MASTER, SLAVE, directories
from runbook.services.mesos.log_lines import DESTROYED
from runbook.services.mesos.master.chapter import MesosMasters
from runbook.services.mesos.master.checks import catching_up
from runbook.services.mesos.questions import slave_registrations
from runbook.services.mesos.slave.checks import registration
from runbook.steps.services import started_at
from tests.support.models.daemons import PIDS, install_marathon, install_mesos, start
from tests.support.models.host import ModelHost, on_models
from tests.support.samples.mesos_site import site

SITE = site(1, 1, "mesos: {master: {allow_even: true}}")


def quiet(unit: str, monkeypatch: pytest.MonkeyPatch) -> ModelHost:
    host = start(install_mesos(ModelHost(name="node1"), unit, {"logging_level": "WARNING"}), unit)
    on_models(monkeypatch, lambda _: host)
    return host


def test_the_leader_alone_confirms_a_registration(monkeypatch: pytest.MonkeyPatch) -> None:
    quiet(SLAVE, monkeypatch)
    leader = Mock(**{"registered.return_value": CheckOutcome(True, "registered")})
    monkeypatch.setattr(slave_registrations, "ask", lambda _: leader)
    outcome = registration(Hosts.of(SITE, mode=Mode.VERIFY))
    assert (outcome.holds, outcome.text) == (True, "registered; node1: not logged with logging_level WARNING")


def test_errors_are_read_from_the_file_of_the_level(monkeypatch: pytest.MonkeyPatch) -> None:
    host = quiet(SLAVE, monkeypatch)
    search = MatchingLines("/var/log/mesos/mesos-slave.WARNING", (logs.as_extended(DESTROYED.pattern),))
    host.given[search] = LogLines(("destroyed",))
    assert logs.logged_lines(host.facts(), directories(SITE, SLAVE, "log_dir"), SLAVE, [DESTROYED]) == ("destroyed",)


def test_without_log_dir_the_journal_is_read_from_the_start_on() -> None:
    host = start(install_mesos(ModelHost(), SLAVE, {"port": "5051"}, common={}), SLAVE)
    lines = (f"[{second:12.6f}] node1 mesos-slave[1]: ended at {second}" for second in (400, 600))
    host.given[JournalLines] = LogLines(tuple(lines))
    log_dir = directories(SITE, SLAVE, "log_dir")
    assert logs.why_not_logged(host.facts(), log_dir) == "not logged to a file without log_dir"
    assert logs.logged_lines(host.facts(), log_dir, SLAVE, [re.compile("ended")]) == ("ended at 600",)


@pytest.mark.parametrize(("days", "verdict"), [(0, "does not hold"), (400, "does not apply")])
def test_only_a_recent_start_must_be_in_the_log(monkeypatch: pytest.MonkeyPatch, days: int, verdict: str) -> None:
    host = start(install_mesos(ModelHost(given={MatchingLines: None}), MASTER), MASTER)
    host.clock = replace(host.clock, now=host.clock.now + days * 86400, uptime=host.clock.uptime + days * 86400)
    on_models(monkeypatch, lambda _: host)
    chapter = MesosMasters(SITE, Mode.PLAN)
    assert chapter.check_election_log.__wrapped__(chapter).verdict_text == verdict


def test_the_lines_of_the_election_are_not_required(monkeypatch: pytest.MonkeyPatch) -> None:
    quiet(MASTER, monkeypatch)
    chapter = MesosMasters(SITE, Mode.VERIFY)
    assert chapter.check_election_log.__wrapped__(chapter).verdict_text == "does not apply"


@pytest.mark.parametrize(
    ("metric", "age", "copies"), [(0, 99, True), (1, 1, False), (None, 1, True), (None, 99, False)]
)
def test_a_new_replica_is_no_voter(monkeypatch: pytest.MonkeyPatch, metric: int | None, age: int, copies: bool) -> None:
    host = quiet(MASTER, monkeypatch)
    host.write("/var/lib/mesos/replicated_log/LOCK", "", host.facts().need(Clock()).now - age)
    monkeypatch.setattr(MesosMaster, "metrics", lambda _: {"registrar/log/recovered": metric})
    assert bool(catching_up(SITE, Hosts.of(SITE, mode=Mode.VERIFY))) is copies


def test_a_marathon_without_events_is_sound_only_with_the_znode_of_its_start(monkeypatch: pytest.MonkeyPatch) -> None:
    host = start(install_marathon(ModelHost(name="node1", given={JournalMatches: LogLines(())})), "marathon")
    unit = host.units["marathon"]
    properties = {**unit.properties, "ExecMainStartTimestamp": "Sun 2026-12-27 05:16:11 UTC"}
    host.units["marathon"] = replace(unit, properties=properties)
    on_models(monkeypatch, lambda _: host)
    hosts, facts = Hosts.of(SITE, mode=Mode.VERIFY), host.facts()
    started = started_at(facts, facts.need(Process(PIDS["marathon"])))
    assert not stalls.logs_stall(facts)
    assert not stalls.none_stalled(hosts).evaluated
    assert not stalls.none_stalled(hosts, lambda: {"node1": started + 600}).evaluated
    assert stalls.none_stalled(hosts, lambda: {"node1": started + 9}).holds
