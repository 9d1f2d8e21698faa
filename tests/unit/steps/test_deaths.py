"""Services and containers that keep dying, by what systemd and Docker report."""

import time
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.engine.staying_up import judge_processes
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import ContainerDetails, ContainerEvents
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.logs import JournalLines, LogLines
from runbook.operations.own_daemons import OwnDaemons
from runbook.steps import Service
from runbook.steps.deaths import list_container_deaths
from tests.support.models.host import CLOCK, ModelHost

WEB = Service("web", enabled=None)
OF_219 = "web.service holdoff time over, scheduling restart."
OF_252 = "web.service: Scheduled restart job, restart counter is at 2."


def live_through(starts, message=OF_219, last_runs=1):
    """Return a host on which `web` was started every 8 s: by systemd for `auto`, otherwise on request."""
    lines, last = [], CLOCK.uptime - last_runs
    for position, how in enumerate(starts, start=1 - len(starts)):
        texts = [message if how == "auto" else "Stopping Web...", "Started Web."]
        lines += [f"[{last + 8 * position:12.6f}] node1 systemd[1]: {text}" for text in texts]
    host = ModelHost(given={JournalLines: LogLines(tuple(lines))})
    return host.run(7, "web").unit("web", 7, active_since=last, properties={"Restart": "always"})


def judge(host, *, has_changed=False):
    daemons = OwnDaemons()
    daemons.note([StepResult("node1", WEB.label, Status.CHANGED if has_changed else Status.OK, "")], time.monotonic())
    chosen = SimpleNamespace(examine=lambda read: {"node1": read(host.facts())})
    hosts = SimpleNamespace(
        mode=Mode.VERIFY, site=SimpleNamespace(marathon=SimpleNamespace(watch_seconds=0)), only=lambda *_: chosen
    )
    return daemons.judge(hosts, {"node1": [WEB]})


@pytest.mark.parametrize("message", [OF_219, OF_252])
def test_three_restarts_by_systemd_are_a_series(message):
    outcome = judge(live_through(["asked", "auto", "auto", "auto"], message))
    assert outcome.text == "node1: service web keeps dying: 3 processes in a row ended after about 8 s"


@pytest.mark.parametrize(
    "host",
    [
        live_through(["asked", "auto", "auto"]),
        live_through(["asked"] * 5),
        live_through(["asked", "auto", "auto", "auto", "asked"]),
        live_through(["asked", "auto", "auto", "auto"], last_runs=60),
    ],
    ids=["two", "requested", "repaired", "recovered"],
)
def test_other_restarts_are_no_series(host):
    assert judge(host) is None


def test_after_a_change_one_death_is_too_many():
    assert "has ended after 8 s" in judge(live_through(["asked", "auto"], last_runs=0), has_changed=True).text
    assert judge(live_through(["auto", "asked"]), has_changed=True).holds


@pytest.mark.parametrize("has_changed", [True, False])
def test_a_service_that_has_ended_since_its_step_fails(has_changed):
    assert judge(ModelHost().unit("web"), has_changed=has_changed).text == "node1: service web has ended"


def test_a_start_after_systemd_has_given_up_was_requested():
    host = live_through(["asked", "auto", "auto", "auto"])
    *earlier, last = host.given[JournalLines].lines
    host.given[JournalLines] = LogLines((*earlier, last.replace("Started", "Failed to start"), last))
    assert judge(host) is None


def test_an_unreadable_journal_proves_nothing():
    host = live_through(["asked"])
    host.given[JournalLines] = Unknown("journalctl failed")
    assert "could not tell whether service web keeps running" in judge(host).text


def test_an_old_service_needs_no_journal():
    host = live_through(["asked"])
    host.units["web"] = replace(host.units["web"], active_since=CLOCK.uptime - 700)
    del host.given[JournalLines]
    assert judge(host) is None


@pytest.mark.parametrize(("restarts", "is_dying"), [(4, True), (2, False), (0, False)])
@pytest.mark.parametrize("actions", [("die", "start"), ("die",)])
def test_a_container_counts_only_dockers_own_restarts(actions, restarts, is_dying):
    times = [datetime.fromtimestamp(CLOCK.now - 8 * age, UTC).isoformat() for age in range(4, -1, -1)]
    printed = "".join(f"{time} container {action} abc (image=web)\n" for time in times for action in actions)
    host = ModelHost(given={ContainerEvents: ContainerEvents("abc").read(Fetched(0, f"abc\n{printed}"))})
    state = {"Running": True, "StartedAt": times[-1]}
    deaths = list_container_deaths(
        host.facts(), ContainerDetails({"Id": "abc", "RestartCount": restarts, "State": state})
    )
    assert bool(judge_processes(deaths, CLOCK.now)) == is_dying
