"""The hosts and apps on the board's first tab: only a healthy one has a tick, and it comes last."""

from dataclasses import replace

from benchmarks.board import site_of
from runbook.cluster.causes.diagnosis import Diagnosis
from runbook.errors import EndpointUnreachable
from runbook.pages.board.health import ClusterReadings
from runbook.pages.board.labels import Labels
from runbook.pages.board.overview import judge_apps, judge_hosts
from runbook.pages.board.sources import Reading
from runbook.pages.board.state import MarathonState
from runbook.views.findings import Finding


def test_a_host_has_the_worst_state_of_its_roles_and_causes() -> None:
    site = site_of(4)
    states = {(host.name, role): "running" for host in site.hosts for role in host.roles}
    states["node1", "docker"] = states["node3", "docker"] = "unknown"
    states["node3", "mesos_slave"] = "not registered"
    readings = ClusterReadings(causes=Reading(Diagnosis({Finding("node2", "the disk is full", "", ""): ()})))
    assert [row[1:] for row in judge_hosts(site, states, readings)] == [
        ("node2", "problem", "the disk is full"),
        ("node3", "not registered", "mesos_slave"),
        ("node1", "unknown", "docker"),
        ("node0", "healthy", ""),
    ]


def test_an_app_is_only_running_while_marathon_answers() -> None:
    apps = [{"id": name, "instances": 2, "tasksRunning": count} for name, count in (("/api", 2), ("/web", 0))]
    reading = Reading(MarathonState((), apps, (), ()))
    rows = judge_apps(ClusterReadings(marathon=reading), Labels())
    assert [row[1:] for row in rows] == [("/web", "down", "0 of 2 running"), ("/api", "running", "2 of 2 running")]
    failing = replace(reading, error=EndpointUnreachable("connection refused"))
    assert {row[2] for row in judge_apps(ClusterReadings(marathon=failing), Labels())} == {"unknown"}
