"""Chapter 1 on nodes: drift, a rolling restart, what a verification may write, and the diagnosis of real faults."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from kazoo.client import KazooClient, KazooState
from kazoo.security import make_acl, make_digest_acl

from rehearsal import Lab, Node
from runbook.cluster.cluster import Cluster
from runbook.errors import ChapterFailed, CheckFailed, DriftFound, StepFailed
from runbook.services.zookeeper.chapter import ZooKeeper
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Site
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import Journal, Open, changed

pytestmark = pytest.mark.usefixtures("rolled_out")

ZK = "/usr/hdp/2.4.0.0-169/zookeeper/bin/zkServer.sh"
DATA = "/var/lib/zookeeper"
CFG = "/etc/zookeeper/conf/zoo.cfg"


@contextmanager
def client(site: Site) -> Iterator[KazooClient]:
    """A client of the whole ensemble, whose session outlives a slow election."""
    zookeeper = KazooClient(site.zookeeper_hosts, timeout=40.0)
    zookeeper.start(timeout=60)
    yield zookeeper
    zookeeper.stop()
    zookeeper.close()


def drift(open_chapter: Open, *sections: str) -> str:
    """Return what a verification of these sections reports, or '' if nothing differs."""
    chapter = open_chapter(ZooKeeper, "verify")
    for section in sections:
        getattr(chapter, section)()
    try:
        chapter.finish()
    except (DriftFound, ChapterFailed) as error:
        return str(error)
    return ""


def test_members_have_the_files_of_an_ensemble(site: Site, lab: Lab, ask: Ask) -> None:
    members = ",".join(f"{node.address}:2181" for node in lab.nodes)
    servers = [f"server.{number}={node.address}:2888:3888" for number, node in enumerate(lab.nodes, start=1)]
    for number, node in enumerate(lab.nodes, start=1):
        lines = ask(node, f"cat /etc/mesos/zk {DATA}/myid; grep ^server {CFG}").splitlines()
        assert lines == [f"zk://{members}/mesos", str(number), *servers]


def test_manual_changes_are_drift_until_they_are_removed(open_chapter: Open, lab: Lab, ask: Ask) -> None:
    node = lab.nodes[1]
    # The process runs with another setting than its file, in which one line differs, and one is foreign.
    ask(node, f"cp -p {CFG} /root/cfg; sed -i s/^syncLimit=.*/syncLimit=9/ {CFG}; {ZK} stop; {ZK} start")
    wait_for(lambda: "Mode: " in ask(node, f"{ZK} status 2>/dev/null || true"))
    ask(node, f"cp -p /root/cfg {CFG}; sed -i s/^initLimit=.*/initLimit=30/ {CFG}; echo maxClientCnxns=1 >>{CFG}")
    line = ask(node, f"touch -r /root/cfg {CFG}; grep -n ^initLimit {CFG}").partition(":")[0]
    message = drift(open_chapter, "write_member_list", "check_foreign_settings", "start")
    assert f"node2: lines in {CFG}:{line}:" in message
    assert f"foreign setting: {CFG}: maxClientCnxns=1" in message
    assert re.search(r"node2: service zookeeper: restart, .*syncLimit", message)

    ask(node, f"sed -i /^maxClientCnxns/d {CFG}")
    chapter = open_chapter(ZooKeeper, "apply")
    chapter.write_member_list()
    assert {(result.host, result.status.value) for result in chapter.start()} == {
        ("node1", "ok"),
        ("node2", "changed"),
        ("node3", "ok"),
    }
    assert drift(open_chapter, "write_member_list", "check_foreign_settings", "start") == ""


def test_a_rolling_restart_never_loses_the_quorum(open_chapter: Open, site: Site, lab: Lab, ask: Ask) -> None:
    """A leader without a quorum steps down, so that each loss of the quorum would begin a further epoch."""
    for node in lab.nodes:
        ask(node, f"rm -f /var/lib/runbook/loaded/zookeeper; touch {CFG}")
    (leader,) = zookeeper_ensemble(Cluster(site)).leaders
    assert leader.stats is not None
    states: list[str] = []
    with client(site) as zookeeper:
        zookeeper.add_listener(states.append)
        zookeeper.create("/watched", ephemeral=True)
        result = open_chapter(ZooKeeper, "apply").start()
        wait_for(lambda: zookeeper.state == KazooState.CONNECTED)
        assert zookeeper.exists("/watched")
        assert KazooState.LOST not in states
    assert {step.status.value for step in result} == {"changed"}
    (successor,) = zookeeper_ensemble(Cluster(site)).leaders
    assert successor.stats is not None
    assert successor.stats.epoch == leader.stats.epoch + 1
    started = {node.name: float(ask(node, f"stat -c %.Y {DATA}/zookeeper_server.pid")) for node in lab.nodes}
    assert max(started, key=lambda name: started[name]) == leader.host


@pytest.mark.parametrize("mode", ["plan", "apply"])
def test_a_rollout_does_not_shrink_the_ensemble(open_chapter: Open, site: Site, tmp_path: Path, mode: str) -> None:
    """Restarted as the only member, node1 would accept writes beside the quorum of the other two."""
    hosts = {host.name: {"roles": sorted({*host.roles} - {"zookeeper"})} for host in site.hosts[1:]}
    file = changed(site.file, tmp_path, hosts=hosts, zookeeper={"allow_even": True})
    with pytest.raises(StepFailed, match="runbook operate change_members"):
        open_chapter(ZooKeeper, mode, file, yes=True)
    (end,) = Journal.newest(tmp_path).having("chapter_finished")
    assert "runbook operate change_members" in end["reason"], "a rollout prints this reason"


@pytest.mark.long(part="chapters")
def test_verify_writes_znodes_only_in_active_checks(open_chapter: Open, site: Site) -> None:
    def changes() -> list[tuple[int, int]]:
        with client(site) as zookeeper:
            stats = [zookeeper.exists(path) for path in ("/", site.zookeeper.check_path)]
        return [(stat.cversion, stat.mzxid) for stat in stats if stat]

    before = changes()
    assert open_chapter(ZooKeeper, "verify").check_replication().holds
    assert changes() == before
    assert open_chapter(ZooKeeper, "verify", active_checks=True).check_replication().holds
    assert changes() != before


@pytest.mark.long(part="chapters")
def test_an_acl_that_prevents_checks_is_named(open_chapter: Open, site: Site) -> None:
    with client(site) as owner:
        owner.add_auth("digest", "admin:secret")
        if owner.exists("/runbook"):
            owner.delete("/runbook", recursive=True)
        owner.set_acls("/", [make_digest_acl("admin", "secret", all=True), make_acl("world", "anyone", read=True)])
        chapter = open_chapter(ZooKeeper, "verify", active_checks=True)
        try:
            result = chapter.check_replication()
        finally:
            owner.set_acls("/", [make_acl("world", "anyone", all=True)])
    assert "its ACL is digest:admin:cdrwa, world:anyone:r" in result.outcome.text
    assert result.outcome.final


# 1.3


@pytest.fixture
def stopped(open_chapter: Open, lab: Lab, ask: Ask) -> Iterator[Node]:
    """The third node with its ZooKeeper stopped. Afterwards it has its files again and serves."""
    node = lab.nodes[-1]
    ask(node, f"{ZK} stop")
    yield node
    chapter = open_chapter(ZooKeeper, "apply")
    chapter.write_member_ids()
    chapter.write_member_list()
    chapter.start()


def test_a_stopped_member_is_not_started_alone_beside_the_others(
    open_chapter: Open, stopped: Node, site: Site, tmp_path: Path
) -> None:
    hosts = {host.name: {"roles": sorted({*host.roles} - {"zookeeper"})} for host in site.hosts[:-1]}
    file = changed(site.file, tmp_path, hosts=hosts, zookeeper={"allow_even": True})
    with pytest.raises(StepFailed, match=f"(?s)members on {stopped.name}: .*lost for good"):
        open_chapter(ZooKeeper, "apply", file, yes=True)


@pytest.mark.long(part="chapters")
def test_all_faults_of_a_stopped_member_are_found_at_once(
    open_chapter: Open, lab: Lab, stopped: Node, ask: Ask
) -> None:
    first, second = lab.nodes[0].address, lab.nodes[1].address
    ask(stopped, f"cp -a {DATA} /root/data; cp -p {CFG} /root/cfg")
    sleeper = ask(stopped, "sleep 3600 >/dev/null 2>&1 & echo $!")
    listener = ask(stopped, "nc -lk 2181 >/dev/null 2>&1 & echo $!")
    try:
        ask(stopped, f"echo {sleeper} >{DATA}/zookeeper_server.pid; echo 1 >{DATA}/myid")
        ask(stopped, f"sed -i 's/^server.2={second}/server.2={first}/' {CFG}")
        ask(stopped, f": >$(ls -t {DATA}/version-2/log.* | head -n 1)")
        wait_for(lambda: ask(stopped, "ss -Hltn 'sport = 2181'"))
        findings = open_chapter(ZooKeeper, "verify").show_diagnosis()
    finally:
        ask(stopped, f"kill {sleeper} {listener}; rm -r {DATA}/*; cp -a /root/data/. {DATA}; cp -p /root/cfg {CFG}")
        ask(stopped, "rm -r /root/data")
    assert {finding.subject for finding in findings} == {stopped.name}
    evidence = {finding.cause: finding.evidence for finding in findings}
    expected = {
        "stale pid file: another process now has that pid": rf"{sleeper}, which is `sleep 3600`",
        "the list of members is wrong": rf"server\.2={first}:2888:3888, expected {second}:2888:3888",
        "myid is wrong": rf"the id of {first}",
        "another process uses the port of the daemon": rf"pid {listener} \(nc -lk 2181\) listens at port 2181",
        "the data on disk are damaged": r"log\.\w+ is empty",
    }
    assert evidence.keys() == expected.keys()
    for cause, pattern in expected.items():
        assert re.search(pattern, evidence[cause]), evidence[cause]


@pytest.mark.long(part="chapters")
def test_a_start_without_myid_names_the_section_that_writes_it(open_chapter: Open, stopped: Node, ask: Ask) -> None:
    ask(stopped, f"rm {DATA}/myid")
    with pytest.raises(CheckFailed, match=r"(?s)myid is missing, expected 3.*first apply section 2\.2\.1"):
        open_chapter(ZooKeeper, "apply").start()


@pytest.mark.long(part="chapters")
def test_the_hint_for_damaged_data_restores_them(open_chapter: Open, stopped: Node, ask: Ask, site: Site) -> None:
    with client(site) as zookeeper:
        zookeeper.ensure_path("/damaged")
    log = ask(stopped, f"ls -t {DATA}/version-2/log.* | head -n 1")
    ask(stopped, f"printf '\\377' | dd of={log} bs=1 seek=30 conv=notrunc status=none; {ZK} start >/dev/null 2>&1")
    alive = f"kill -0 $(cat {DATA}/zookeeper_server.pid) 2>/dev/null && echo yes || echo no"
    wait_for(lambda: ask(stopped, alive) == "no")
    (finding,) = open_chapter(ZooKeeper, "verify").show_diagnosis()
    assert (finding.subject, finding.cause) == (stopped.name, "the data on disk are damaged")
    assert "CRC check failed" in finding.evidence

    ask(stopped, finding.command.partition(" && ")[0])
    chapter = open_chapter(ZooKeeper, "apply")
    chapter.start()
    assert list(chapter.show_diagnosis()) == []
    member = KazooClient(f"{stopped.address}:{site.zookeeper.client_port}")
    member.start(timeout=60)
    try:
        member.sync("/damaged")
        assert member.exists("/damaged")  # copied from the others
        member.delete("/damaged")
    finally:
        member.stop()
        member.close()
        ask(stopped, f"rm -r {DATA}/version-2.damaged.*")
