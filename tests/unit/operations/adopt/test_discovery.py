"""`adopt` finds each machine once, however the cluster spells it, and reports where the cluster's lists differ."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from runbook.engine.hosts import Hosts
from runbook.hosts.facts.system import HelpText
from runbook.operations.adopt import discovery
from runbook.operations.adopt.draft import Draft
from runbook.operations.adopt.listing import ClusterLists, ListedDaemon
from runbook.operations.adopt.member import MemberSurvey
from runbook.operations.adopt.parameters import parameters
from runbook.operations.adopt.reports import DaemonAnswer
from runbook.operations.adopt.survey import DaemonSurvey, HostSurvey
from runbook.services.common.machines import MachineReport
from runbook.services.zookeeper.config import ZooCfg
from runbook.site import Site
from tests.support.models.adopted_hosts import STEPS
from tests.support.models.host import ModelHost

IPS = ["192.0.2.1", "192.0.2.2", "192.0.2.3"]
ALIASES = ["zk1", "zk2", "zk3"]
SECOND = ["203.0.113.1", "203.0.113.2", "203.0.113.3"]
ROLES = ["zookeeper", "mesos_master", "mesos_slave"]


def daemon(unit: str, **flags: str) -> DaemonSurvey:
    """Return a daemon that no file of the package configures."""
    words = [f"/usr/sbin/{unit}", *(f"--{name}={value}" for name, value in flags.items())]
    return DaemonSurvey.read(STEPS[unit], ModelHost(given={HelpText: None}).run(9, *words).facts())


def clone(number: int, members: list[str], url: str = "", itself: str = "") -> HostSurvey:
    """Return one of three machines with the same keys and id. `itself`: its own line in zoo.cfg."""
    ip, url = IPS[number], url or f"zk://{','.join(members)}/shop"
    servers = [itself if itself and other == number else name for other, name in enumerate(members)]
    config = "".join(f"server.{11 + other}={name}:2888:3888\n" for other, name in enumerate(servers))
    resolved = {name: (address,) for name, address in zip([*ALIASES, "self"], [*IPS, "127.0.1.1"], strict=True)}
    machine = MachineReport(f"node{number + 1}", "0", (ip, SECOND[number]), ("172.17.0.1",), resolved)
    member = MemberSurvey(7, config=ZooCfg.parse(config.encode()), homes=("/opt/zookeeper",))
    daemons = {
        "mesos-master": daemon("mesos-master", zk=url, quorum="2", ip=ip),
        "mesos-slave": daemon("mesos-slave", master=url, ip=ip, hostname=ALIASES[number], work_dir="/data/slave"),
    }
    return HostSurvey(ip, machine.hostname, machine, daemons, member, zk="zk://localhost:2181/mesos")


@dataclass
class Network:
    """`reachable`: the machine that SSH reaches at each address. `slaves`: None if the master is silent."""

    reachable: dict[str, HostSurvey] = field(default_factory=dict)
    masters: list[str] = field(default_factory=IPS.copy)
    slaves: list[str] | None = field(default_factory=IPS.copy)

    def lay_out(self, members: list[str], at: list[str] = IPS, **options: str) -> None:
        self.reachable |= {address: clone(number, members, **options) for number, address in enumerate(at)}

    def survey(self, hosts: Hosts) -> dict[str, HostSurvey | str]:
        surveys = {address: replace(host, login=address) for address, host in self.reachable.items()}
        return {host.address: surveys.get(host.address, "no route") for host in hosts}

    def machines(self, hosts: Hosts, names: Iterable[str] = ()) -> dict[str, Any]:
        return {host.address: self.reachable[host.address].machine for host in hosts if host.address in self.reachable}

    def lists(self, site: Site, path: str | None, masters: list[str], *, has_members: bool) -> ClusterLists:
        assert path == "/shop"
        lists = ClusterLists({"mesos_master": [ListedDaemon(ip, ip, 5050) for ip in self.masters]})
        if self.slaves is None:
            lists.problems.append("the master is silent")
        else:
            lists.daemons["mesos_slave"] = [ListedDaemon(ip, ip, 5051) for ip in self.slaves]
        return lists


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> Network:
    network = Network()
    monkeypatch.setattr(discovery, "survey", network.survey)
    monkeypatch.setattr(discovery, "machines", network.machines)
    monkeypatch.setattr(discovery, "read_lists", network.lists)
    monkeypatch.setattr(DaemonAnswer, "ask", lambda *_: DaemonAnswer(problem="no route"))
    return network


def adopted(*addresses: str, apps: Iterable[dict[str, Any]] = ()) -> Draft:
    found = discovery.discover(addresses, discovery.Access())
    assert (found.unreachable, found.problems) == ({}, {})
    return parameters(found, discovery.Access(), "test", list(apps))


def problems(draft: Draft) -> list[tuple[str, str]]:
    return [(finding.subject, finding.evidence) for finding in draft.findings if "other ports" not in finding.cause]


@pytest.mark.parametrize("members", [IPS, ALIASES, SECOND])
@pytest.mark.parametrize("itself", ["", "0.0.0.0", "localhost", "self"])
@pytest.mark.parametrize("url", ["", "zk://localhost/shop", "zk://172.17.0.1/shop"])
def test_each_machine_is_listed_once(network: Network, members: list[str], itself: str, url: str) -> None:
    network.lay_out(members, url=url, itself=itself)
    draft = adopted(IPS[1])
    hosts = sorted((host["address"], host["myid"], host["roles"]) for host in draft.data["hosts"])
    assert hosts == [(ip, 11 + number, ROLES) for number, ip in enumerate(IPS)]
    assert (draft.data["mesos"]["zk_path"], draft.data["mesos"]["slave"]["work_dir"]) == ("/shop", "/data/slave")
    assert problems(draft) == []


def test_two_interfaces_are_one_host_at_the_address_of_its_slave(network: Network) -> None:
    network.lay_out(SECOND)
    network.lay_out(SECOND, at=SECOND)
    assert [host.address for host in adopted(SECOND[1], IPS[1]).hosts] == IPS


def test_a_name_is_used_only_if_it_leads_to_the_same_machine_from_here(network: Network) -> None:
    network.lay_out(ALIASES)
    network.reachable |= {
        "zk1": clone(0, ALIASES),
        "zk3": HostSurvey("zk3", "node3", MachineReport("node3", "", ("192.0.2.99",), (), {})),
    }
    assert [host.address for host in adopted(IPS[1]).hosts] == ["zk1", *IPS[1:]]


def test_hosts_that_ssh_knows_only_by_name_are_matched_to_tasks(network: Network) -> None:
    network.lay_out(ALIASES, at=ALIASES)
    mysql = {"id": "/mysql", "cpus": 1, "mem": 64, "instances": 1, "container": {"docker": {"image": "mysql:5"}}}
    draft = adopted("zk2", apps=[mysql | {"tasks": [{"host": IPS[2]}]}])
    assert [host.address for host in draft.hosts] == ALIASES
    assert draft.data["mysql"]["host"] == "node3"


def test_a_silent_host_with_two_spellings_is_listed_once(network: Network) -> None:
    network.lay_out(ALIASES, at=IPS[:2])
    found = discovery.discover(IPS[:1], discovery.Access())
    hosts = parameters(found, discovery.Access(), "test", []).data["hosts"]
    assert [(host["address"], host["myid"]) for host in hosts] == list(zip(IPS, (11, 12, 13), strict=True))
    assert found.unreachable == {IPS[2]: "no route"}


def test_differences_from_the_lists_are_named(network: Network) -> None:
    network.lay_out(IPS)
    network.reachable[IPS[1]] = replace(clone(1, IPS), daemons={})
    network.masters, network.slaves = IPS[::2], [*IPS[:2], "127.0.1.1"]
    assert problems(adopted(IPS[0]))[:3] == [
        ("node2", "it is among the slaves of the leading master, but no such daemon was found running on it"),
        ("node3", "it runs mesos-slave, but is not among the slaves of the leading master"),
        ("", "the slaves of the leading master include 127.0.1.1, which does not identify a host"),
    ]


def test_a_quorum_that_suggests_more_masters_is_named(network: Network) -> None:
    network.lay_out(IPS[:1])
    network.masters = network.slaves = IPS[:1]
    assert problems(adopted(IPS[0])) == [("node1", "its quorum is 2, and the majority of the masters found is 1 of 1")]


def test_lists_that_could_not_be_asked_are_named(network: Network) -> None:
    network.lay_out(IPS)
    network.slaves = None
    found = discovery.discover(IPS[:1], discovery.Access())
    assert list(found.problems) == ["the master is silent"]
    assert "mesos_slave" not in found.asked


def test_a_home_of_zookeeper_that_was_not_found_is_named(network: Network) -> None:
    network.lay_out(IPS)
    host = network.reachable[IPS[1]]
    network.reachable[IPS[1]] = replace(host, member=replace(host.member, homes=()))
    assert problems(adopted(IPS[0])) == [("node2", "bin/zkServer.sh was not found")]
