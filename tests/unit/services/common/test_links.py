"""A daemon is not restarted while a connection is blocked that its new process must open."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook.cluster.cluster import reading_over
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.firewall import FilterRules
from runbook.hosts.facts.names import NameAddresses
from runbook.hosts.facts.reaching import ConnectionFault
from runbook.services.common.links import check_routes
from runbook.services.marathon import guards as marathon
from runbook.services.mesos.master import guards as masters
from runbook.services.mesos.questions import master_ensemble
from runbook.services.zookeeper.config import ZooCfg
from runbook.services.zookeeper.peers import can_rejoin
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.services.zookeeper.running import RunningMember
from runbook.site import Site
from tests.support.models.host import ModelHost

NAMES = ("node1", "node2", "node3")
ROLES = "[zookeeper, mesos_master, marathon]"
HOSTS = ", ".join(f"{{name: {name}, address: 198.51.100.1{name[-1]}, roles: {ROLES}}}" for name in NAMES)
SITE = Site.parse(f"name: test\nhosts: [{HOSTS}]\n", Path("test.yml"))
REFUSED, SILENT = "Connection refused", "no answer"
FOLLOWERS = {("node2", 2888): REFUSED, ("node3", 2888): REFUSED}
"""Only the leader, node1, listens at its quorum port."""


def hosts_with(faults: dict[tuple[str, int], str], rules: str = "") -> SimpleNamespace:
    """Return hosts that meet these faults, by called host and port. `rules` are those of node3."""

    def reading(name: str):
        host = ModelHost(name)
        own = rules if name == "node3" else ""
        host.given[FilterRules] = FilterRules().read(Fetched(0, f"-P INPUT ACCEPT\n-P OUTPUT ACCEPT\n{own}\n"))
        host.given[ConnectionFault] = lambda fact: faults.get((SITE.names.get(fact.address, fact.address), fact.port))
        host.given[NameAddresses] = lambda fact: None
        return host.facts()

    return SimpleNamespace(site=SITE, reading=reading)


def elect_on(monkeypatch: pytest.MonkeyPatch, prefix: str) -> None:
    """Let the members run with a zoo.cfg whose addresses have this prefix."""
    config = ZooCfg("".join(f"server.{number}={prefix}{number}:2888:3888\n" for number in "123"))
    monkeypatch.setattr(RunningMember, "read", lambda *_: RunningMember("7", "java", config))


@pytest.fixture
def modes(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    modes = {"node1": "leader", "node2": "follower", "node3": "follower"}

    def ask(_: object) -> SimpleNamespace:
        members = [SimpleNamespace(host=name, mode=mode, votes=mode != "observer") for name, mode in modes.items()]
        return SimpleNamespace(members=members)

    monkeypatch.setattr(zookeeper_ensemble, "ask", ask)
    elect_on(monkeypatch, "198.51.100.1")
    return modes


@pytest.mark.parametrize(
    ("faults", "rules", "port"),
    [
        ({}, "", None),
        ({("node3", 3888): SILENT}, "", 3888),
        ({("node1", 2888): "No route to host"}, "", 2888),
        ({("node3", 2888): SILENT}, "-A INPUT -p tcp --dport 2888 -j DROP", 2888),
        ({}, "-A INPUT -p tcp --dport 2888 -j REJECT --reject-with tcp-reset", 2888),
        ({}, "-A INPUT -p tcp --dport 2888 -j DROP", None),  # the refusal shows that the rule does not apply
        ({}, "-A INPUT -i eth1 -j ACCEPT\n-A INPUT -j REJECT --reject-with icmp-port-unreachable", None),
        ({}, "-A INPUT -i eth0 -p tcp --dport 2888 -j REJECT", None),  # the peers may use another interface
        ({}, "-A INPUT -m iprange --src-range 1-2 -j ACCEPT\n-A INPUT -p tcp --dport 2888 -j REJECT", None),
        ({}, "-A INPUT -p tcp --dport 2888 -m set ! --match-set zk src -j REJECT", None),
        ({}, "-A INPUT -i eth0 -j public\n-A public -p tcp --dport 2888 -j REJECT", None),
        ({}, "-A INPUT -j own\n-A own -p tcp --dport 2888 -j REJECT", 2888),
        ({("node3", 3888): REFUSED}, "", 3888),
        ({("node2", 3888): REFUSED, ("node3", 3888): REFUSED}, "", 3888),
        ({(name, 3888): REFUSED for name in NAMES}, "", 3888),
        ({("node2", 3888): REFUSED}, "", None),  # its own restart brings its listener back
    ],
)
def test_a_member_needs_both_peer_ports(modes, faults, rules: str, port: int | None) -> None:
    outcome = can_rejoin(SITE, "node2", reading_over(hosts_with(FOLLOWERS | faults, rules)))
    assert outcome.holds is (port is None)
    assert port is None or f"cannot connect to port {port}" in outcome.text
    assert port is None or not rules or f"--dport {port} -j ACCEPT" in outcome.hint


@pytest.mark.parametrize(
    ("host", "mode", "port"),
    [("node2", "not serving", 3888), ("node3", "no answer", 3888), ("node3", "observer", 2888)],
)
def test_a_port_that_no_serving_member_needs_is_ignored(modes, host: str, mode: str, port: int) -> None:
    modes[host] = mode
    assert can_rejoin(SITE, "node2", reading_over(hosts_with(FOLLOWERS | {("node3", port): SILENT}))).holds


@pytest.mark.parametrize(("closed", "holds"), [(NAMES[:2], True), (NAMES[1:], True), (NAMES, False)])
def test_a_client_needs_one_member(closed: tuple[str, ...], holds: bool) -> None:
    hosts = hosts_with({(name, 2181): SILENT for name in closed})
    client = SITE.hosts[0].model_copy(update={"name": "client", "address": "198.51.100.20", "roles": ()})
    hosts.site = SITE.model_copy(update={"hosts": (*SITE.hosts, client)})
    assert check_routes(hosts, [], "client").holds is holds


@pytest.mark.parametrize("closed", [None, "node1", "node3"])
def test_masters_and_marathon_need_their_ports(monkeypatch: pytest.MonkeyPatch, closed: str | None) -> None:
    cluster = SimpleNamespace(answering=dict.fromkeys(NAMES), leader="node1")
    monkeypatch.setattr(master_ensemble, "ask", lambda *_, **__: cluster)
    to_master = hosts_with({(closed, SITE.mesos.master.port): SILENT})
    to_marathon = hosts_with({(closed, SITE.marathon.api_port): SILENT})
    assert masters.can_rejoin(SITE, "node2", reading_over(to_master)).holds is (closed is None)
    assert marathon._can_rejoin(to_marathon, SITE.hosts[1], cluster).holds is (closed is None)
    assert marathon._can_rejoin(to_master, SITE.hosts[1], cluster).holds is (closed != "node1")


@pytest.mark.parametrize(("elsewhere", "holds"), [({}, True), ({("203.0.113.3", 3888): REFUSED}, False)])
def test_members_may_elect_on_the_network_of_their_zoo_cfg(modes, monkeypatch, elsewhere, holds: bool) -> None:
    elect_on(monkeypatch, "203.0.113.")
    faults = FOLLOWERS | {(name, 3888): REFUSED for name in NAMES} | elsewhere
    assert can_rejoin(SITE, "node2", reading_over(hosts_with(faults))).holds is holds


def test_a_connection_that_was_not_tried_does_not_count_as_open(modes) -> None:
    outcome = can_rejoin(
        SITE, "node2", reading_over(hosts_with(FOLLOWERS | {("node3", 3888): Unknown("bash was killed")}))
    )
    assert (outcome.holds, outcome.evaluated) == (False, False)
    assert "bash was killed" in outcome.text


def test_a_name_that_does_not_resolve_does_not_count_as_open() -> None:
    hosts = hosts_with({})
    hosts.site = Site.parse(f"name: test\nhosts: [{HOSTS.replace('198.51.100.13', 'three.test')}]\n", Path("test.yml"))
    outcome = check_routes(hosts, [("node1", "node3", 5050)], "node1")
    assert (outcome.holds, outcome.evaluated) == (False, False)
    assert "node1 did not resolve three.test" in outcome.text
    assert check_routes(hosts, [("node1", "node2", 5050)], "node1").holds  # one member of ZooKeeper is enough


@pytest.mark.parametrize(("fault", "holds"), [(Unknown("no route"), True), (SILENT, False)])
def test_the_route_of_a_host_that_may_be_down_counts_only_if_it_was_tried(fault: object, holds: bool) -> None:
    hosts = hosts_with({("node2", 5050): fault})
    outcome = check_routes(hosts, [], "node1", if_up=[("node3", "node2", 5050)])
    assert outcome.holds is holds
    assert ("could not try the connections from node3" in outcome.text) is holds
