"""No restart of a member of ZooKeeper, a master or Marathon begins while a deployment runs."""

from collections.abc import Iterator

import pytest

from runbook.engine.change import Change
from runbook.services.common.deployments import CLAIM, none_runs
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.master.guards import MasterGuard
from runbook.services.zookeeper.guard import MemberGuard
from runbook.steps import Service
from tests.support.doubles.http_server import Loopback, Request, answer
from tests.support.doubles.marathon import marathon_site, site_of
from tests.support.samples.marathon_answers import JETTY

RESTART = Service("x").change({"configuration": ("older", "current")})
STOP = Service("x", running=False).change({"state": ("active (running)", "inactive")})
START = Service("x").change({"state": ("inactive (dead)", "active")})
AFTER_CRASH = Service("x").change({"state": ("activating (auto-restart)", "active")})


@pytest.mark.parametrize(("change", "waits"), [(RESTART, True), (STOP, True), (START, False), (AFTER_CRASH, False)])
def test_each_daemon_waits_before_it_is_interrupted(change: Change, waits: bool) -> None:
    with marathon_site() as (site, fake):
        fake.deployments = [{"id": "d7", "affectedApps": ["/web"]}]
        guards = (
            MemberGuard(site),
            MasterGuard(site, lambda *_: ()),
            marathon.service(site, site.hosts[0]).preconditions,
        )
        for guard in guards:
            outcomes = [claim.probe() for claim in guard("node1", change) if claim.claim == CLAIM]
            assert [(outcome.holds, outcome.text) for outcome in outcomes] == [
                (False, "Marathon is deploying /web (d7)")
            ] * waits


@pytest.mark.parametrize(
    ("reply", "holds"),
    [
        (answer(200, []), True),
        (answer(503, JETTY.format(status=503, reason="Could not determine the current leader")), True),
        (answer(200), False),  # a standby whose leader is silent
        (answer(401), False),
    ],
    ids=["none", "no leader", "silent leader", "unauthorized"],
)
def test_only_evidence_lets_a_restart_begin(reply: bytes, holds: bool) -> None:
    def serve(request: Request) -> Iterator[bytes]:
        yield reply

    with Loopback(serve) as server:
        assert none_runs(site_of(server.port)).holds is holds


def test_a_marathon_that_does_not_run_has_no_deployment() -> None:
    assert none_runs(site_of(5)).holds
