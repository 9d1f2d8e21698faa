"""Hosts join and leave the running cluster. Each test ends with the members with which it began."""

import itertools
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

import rehearsal as labs
from rehearsal import Lab
from rehearsal.waiting import until
from runbook.cluster.cluster import Cluster
from runbook.errors import CheckFailed, DriftFound, GateRefused, StepFailed
from runbook.services.marathon.apps.stranded import stranded_tasks
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.questions import master_ensemble
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Site
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import Operate, changed, is_settled, sampled

pytestmark = pytest.mark.long(part="members")

ALL = ["zookeeper", "mesos_master", "mesos_slave", "marathon", "docker"]
Variant = Callable[..., Path]


@pytest.fixture(scope="module")
def larger(lab: Lab, site_file: Path) -> Iterator[Lab]:
    """The lab with two further nodes."""
    with labs.up(5) as five:
        yield five
    labs.up().close()


@pytest.fixture
def variant(operate: Operate, larger: Lab, site_file: Path, tmp_path: Path) -> Variant:
    """Write the parameters with other fields of hosts, by their names. None removes a host."""
    numbers = itertools.count()

    def write(**hosts: dict[str, Any] | None) -> Path:
        parameters = yaml.safe_load(site_file.read_text())
        entries = {host["name"]: host for host in parameters["hosts"]}
        for name, fields in hosts.items():
            entries[name] = fields and {"name": name, "address": larger.node(name).address, **fields}
        path = tmp_path / f"variant-{next(numbers)}.yml"
        path.write_text(yaml.safe_dump(parameters | {"hosts": list(filter(None, entries.values()))}))
        return path

    return write


def change(operate: Operate, before: Path, after: Path, chapters: Sequence[int] = (1, 2, 3, 4)) -> None:
    """Change the members. Afterwards neither a second run nor the chapters find a difference."""
    assert operate("change_members", after, previous=str(before)).outcome == "changed"
    assert operate("change_members", after, previous=str(before)).outcome == "ok"
    assert {operate(chapter, after, "verify").outcome for chapter in chapters} == {"ok"}


def replace_lost(operate: Operate, before: Path, after: Path, lost: str) -> None:
    """Replace a lost host. If it led, its tasks are reported until Mesos gives up on its slave, 10 min later."""
    with suppress(DriftFound):
        operate("change_members", after, previous=str(before), lost=lost)
    site = Site.load(after)
    with masters_of(site) as masters, Marathon.of(site) as marathon:
        until(
            lambda: not list(stranded_tasks(masters.cluster(), marathon.tasks(), {}, time.time())),
            seconds=1500,
            pause=5,
        )
    assert operate("change_members", after, previous=str(before), lost=lost).outcome == "ok"
    assert {operate(chapter, after, "verify").outcome for chapter in (1, 2, 3)} == {"ok"}


def stopped_members(site: Site) -> tuple[str, ...]:
    """Return the members of ZooKeeper whose port refuses.

    A missing answer does not count: all followers close their connections when they lose the leader.
    """
    return tuple(
        member.host for member in zookeeper_ensemble(Cluster(site)).members if not (member.runs or member.silent)
    )


def task_ids(site: Site) -> set[str]:
    with Marathon.of(site) as marathon:
        return {task["id"] for task in marathon.tasks()}


def test_marathon_instance_leaves_and_returns(operate: Operate, site: Site, lab: Lab, ask: Ask, tmp_path: Path) -> None:
    fewer = changed(site.file, tmp_path, hosts={"node3": {"roles": [role for role in ALL if role != "marathon"]}})
    with pytest.raises(GateRefused, match=r"(?s)'change-members'.*node3.*marathon.*leaves"):
        operate("change_members", fewer, yes=False, previous=str(site.file))
    assert operate("change_members", fewer, previous=str(site.file)).steps("changed").keys() == {
        ("node3", "service marathon")
    }
    assert ask(lab.nodes[2], "systemctl is-active marathon; systemctl is-enabled marathon; :") == "inactive\ndisabled"
    change(operate, fewer, site.file, chapters=[4])


def test_master_leaves_and_returns(operate: Operate, site: Site, lab: Lab, ask: Ask, tmp_path: Path) -> None:
    """A standby leaves. Three masters and two have the same quorum, so no other master restarts."""
    leader, tasks = master_ensemble(Cluster(site)).leader, task_ids(site)
    standby = next(host for host in reversed(site.hosts) if host.name != leader)
    roles = {standby.name: {"roles": [role for role in standby.roles if role != "mesos_master"]}}
    two = changed(site.file, tmp_path, hosts=roles, mesos={"master": {"allow_even": True}})
    node, log = lab.node(standby.name), f"{site.mesos.master.work_dir}/replicated_log"

    plan = operate("change_members", two, "plan", previous=str(site.file))
    left = operate("change_members", two, previous=str(site.file))
    (gate,) = left.having("gate")
    assert [event["plan"] for event in plan.having("gate_expected")] == [gate["plan"]]
    assert "no master leads for 10 to 12 s" in gate["table"][0]["change"]
    assert len(master_ensemble(Cluster(site)).replicas) == 2
    assert ask(node, f"systemctl is-active mesos-master; ls -d /etc/mesos-master/quorum {log} 2>&-; :") == "inactive"

    returned = operate("change_members", previous=str(two))
    assert returned.having("check", name="3 of node1, node2, node3 vote", holds=True)
    ask(node, f"rm -r {log}.*")
    ensemble = master_ensemble(Cluster(site))
    assert (ensemble.complete().holds, ensemble.leader, task_ids(site)) == (True, leader, tasks)


def test_three_hosts_become_five_and_three_again(
    operate: Operate, variant: Variant, site: Site, larger: Lab, ask: Ask
) -> None:
    five = variant(node4={"roles": ALL}, node5={"roles": ["zookeeper", "mesos_master"]})
    tasks, grown, node5 = task_ids(site), Site.load(five), larger.nodes[4]
    assert operate("change_members", five, "plan", previous=str(site.file)).outcome == "would change"

    ask(node5, "mkdir -p /var/lib/zookeeper/version-2; touch /var/lib/zookeeper/version-2/snapshot.1")
    with pytest.raises(StepFailed, match="node5: /var/lib/zookeeper/version-2 has data"):
        operate("change_members", five, previous=str(site.file))
    assert len(zookeeper_ensemble(Cluster(grown)).followers) == 3
    wait_for(lambda: is_settled(site))
    ask(node5, "rm -r /var/lib/zookeeper/version-2")

    with sampled(lambda: stopped_members(site)) as stopped:
        change(operate, site.file, five, chapters=(1, 2, 3, 4, 5, 7))
        assert {view.quorum for view in master_ensemble(Cluster(grown)).answering.values()} == {3}
        change(operate, five, site.file)
    assert set(stopped) <= {(), ("node1",), ("node2",), ("node3",)}
    assert any(stopped)
    assert task_ids(site) == tasks
    for node in larger.nodes[3:]:
        assert ask(node, "ss -Hltn | grep -E ':(2181|8150|5051|8080) '; :") == ""


@pytest.mark.timeout(3600)  # each of the two lost hosts costs ten more minutes if its master led
def test_lost_host_is_replaced(operate: Operate, variant: Variant, site: Site, larger: Lab, ask: Ask) -> None:
    replaced = variant(node3=None, node4={"roles": ALL})
    with pytest.raises(CheckFailed, match="node3 is declared lost, but answers"):
        operate("change_members", replaced, previous=str(site.file), lost="node3")
    larger.kill(larger.nodes[2])
    replace_lost(operate, site.file, replaced, "node3")
    larger.kill(larger.nodes[3])
    larger.reset(larger.nodes[2])
    replace_lost(operate, replaced, site.file, "node4")
    larger.reset(larger.nodes[3])


def test_leaders_are_replaced_while_they_run(operate: Operate, variant: Variant, site: Site) -> None:
    leaders = {
        "zookeeper": zookeeper_ensemble(Cluster(site)).leaders[0].host,
        "mesos_master": master_ensemble(Cluster(site)).leader,
    }
    hosts: dict[str, dict[str, Any]] = {"node5": {"roles": list(leaders), "myid": 5}}
    for host in site.hosts:
        roles = [role for role in host.roles if leaders.get(role) != host.name]
        hosts[host.name] = {
            "roles": roles,
            "slave": host.slave.model_dump(),
            **({"myid": host.myid} if "zookeeper" in roles else {}),
        }
    replaced, tasks = variant(**hosts), task_ids(site)
    change(operate, site.file, replaced, chapters=(1, 2, 3))
    change(operate, replaced, site.file, chapters=(1, 2, 3))
    assert task_ids(site) == tasks


def test_reconfig_restarts_no_member(operate: Operate, variant: Variant, site: Site, larger: Lab, ask: Ask) -> None:
    five = variant(node4={"roles": ["zookeeper"]}, node5={"roles": ["zookeeper"]})
    for node in larger.nodes:
        ask(node, "cd /etc/zookeeper/conf; cp zoo.cfg /run/; printf 'reconfigEnabled=true\\nskipACL=yes\\n' >> zoo.cfg")
    operate(1)
    pids = [ask(node, "pgrep java") for node in larger.nodes[:3]]
    for before, after, followers in ((site.file, five, 4), (five, site.file, 2)):
        journal = operate("change_members", after, previous=str(before))
        assert {("zookeeper", f"reconfig server.{myid}") for myid in (4, 5)} <= journal.steps("changed").keys()
        assert len(zookeeper_ensemble(Cluster(Site.load(five))).followers) == followers
        assert operate("change_members", after, previous=str(before)).outcome == "ok"
        assert not operate(1, after, "plan").steps("would change")
    assert [ask(node, "pgrep java") for node in larger.nodes[:3]] == pids
    for node in larger.nodes:  # there is no rolling way back to a static list
        ask(node, f"{site.zookeeper.home}/bin/zkServer.sh stop")
        ask(node, "cd /etc/zookeeper/conf; cp /run/zoo.cfg .; rm -f zoo.cfg.dynamic*")
    operate(1)
    wait_for(lambda: is_settled(site))
