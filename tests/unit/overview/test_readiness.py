"""The claim of chapter 0 that the hosts are ready."""

from runbook.engine.hosts import Hosts
from runbook.overview.chapter import readiness
from runbook.overview.preflight import Preflight
from runbook.views.findings import Finding, Severity
from tests.support.samples.mesos_site import site


def test_an_unknown_check_does_not_pass_for_a_ready_host() -> None:
    hosts = Hosts.of(site())
    unknown = Finding("node1", "unknown", "could not ask df: out of luck", "", Severity.UNKNOWN)
    result = Preflight("test", (), {"disks": [unknown]})
    outcome = readiness(result, hosts)
    assert (outcome.holds, outcome.evaluated) == (False, False)
    assert "node1: could not ask df" in outcome.text
    assert readiness(result, hosts.only("node2")).holds
