"""Chapters 2 and 3 on nodes: configured daemons, a leader that dies, and settings that cost tasks."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from rehearsal_support.framework import Framework, task

from rehearsal import Lab, Node
from runbook.cluster.cluster import Cluster
from runbook.engine.modes import Status
from runbook.errors import ApplyFailed, ChapterFailed, DriftFound
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.master.chapter import MesosMasters
from runbook.services.mesos.questions import master_ensemble, slave_registrations
from runbook.services.mesos.slave.chapter import MesosSlaves
from runbook.site import Site
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import NOTEBOOKS, Journal, Open, at_once, changed, is_settled, recording

pytestmark = pytest.mark.usefixtures("rolled_out")

PID = "systemctl show -p MainPID --value"
RESET = "registration of the slave"
LONG = "exec sleep 54321"


# Chapter 2


def test_no_master_ran_before_it_was_configured(lab: Lab, ask: Ask) -> None:
    """The package's quorum of 1 would let a master lead alone."""
    quorums = "journalctl -q -o cat -t mesos-master --no-pager | grep 'Flags at startup' | grep -o 'quorum=\"[0-9]*\"'"
    for node in lab.nodes:
        assert set(ask(node, quorums).split()) == {'quorum="2"'}


def test_daemons_have_the_flags_of_the_document(lab: Lab, ask: Ask, site: Site) -> None:
    for node in lab.nodes:
        flags = ask(node, f"for daemon in master slave; do tr '\\0' '\\n' </proc/$({PID} mesos-$daemon)/cmdline; done")
        advertised = {f"--ip={node.address}", f"--hostname={node.address}", "--work_dir=/var/lib/mesos"}
        assert {"--port=8150", "--quorum=2", "--containerizers=docker,mesos", *advertised} <= set(flags.splitlines())
        assert ask(node, "systemctl is-enabled mesos-master mesos-slave").split() == ["enabled", "enabled"]
    slaves = masters_of(site).leader().state()["slaves"]
    assert {slave["hostname"] for slave in slaves} == {node.address for node in lab.nodes}
    assert {slave["resources"]["ports"] for slave in slaves} == {"[8401-8599, 8601-9100]"}


def test_log_lines_reach_their_file_after_a_rotation(lab: Lab, ask: Ask) -> None:
    node, log = lab.nodes[0], "/var/log/mesos/mesos-master.log"
    ask(node, "logrotate -f /etc/logrotate.d/mesos")
    write = "logger -t 'mesos-master[1]' 'after the rotation'"  # until rsyslog has handled SIGHUP, it uses the old file
    wait_for(lambda: ask(node, f"{write}; grep -s 'after the rotation' {log} || true"))
    assert ask(node, f"grep -c 'Joining the ZK group' {log}.1") != "0"
    assert ask(node, "grep -ls 'after the rotation' /var/log/messages /var/log/syslog || true") == ""


@pytest.mark.long(part="chapters")
def test_a_dead_leader_is_replaced_and_restarted(open_chapter: Open, site: Site, lab: Lab, ask: Ask) -> None:
    leader = str(master_ensemble(Cluster(site)).leader)
    ask(lab.node(leader), "systemctl kill -s KILL mesos-master; systemctl stop mesos-master")
    successor = wait_for(
        lambda: next((name for name in [master_ensemble(Cluster(site)).leader] if name != leader), None)
    )

    chapter = open_chapter(MesosMasters, "verify")
    led = chapter.check_leader()
    with at_once():
        answering = chapter.check_masters()
    assert led.outcome.text.startswith(f"{successor} (")
    assert led.holds
    assert not answering.holds
    with pytest.raises(ChapterFailed, match=rf"{leader}: the master does not answer"):
        chapter.finish()

    result = open_chapter(MesosMasters, "apply").start()
    assert [(step.host, step.step) for step in result.having(Status.CHANGED)] == [(leader, "service mesos-master")]
    wait_for(lambda: is_settled(site))


@pytest.mark.long(part="chapters")
def test_a_stray_file_is_named_before_a_master_ends_on_it(open_chapter: Open, lab: Lab, ask: Ask) -> None:
    node, directory = lab.nodes[1], "/etc/mesos-master"
    pid = ask(node, f"{PID} mesos-master")
    ask(node, f"touch -r {directory} /run/then; touch {directory}/ip.bak")
    try:
        with pytest.raises(ApplyFailed, match=rf"{directory}/ip\.bak: not a flag of mesos-master"):
            open_chapter(MesosMasters, "apply").start()
    finally:
        ask(node, f"rm {directory}/ip.bak; touch -r /run/then {directory}")  # a newer directory causes a restart
    assert ask(node, f"{PID} mesos-master") == pid


@pytest.mark.long(part="chapters")
@pytest.mark.failing_start
def test_a_master_that_does_not_start_stops_the_rollout_with_its_log(
    open_chapter: Open, lab: Lab, ask: Ask, site: Site, site_file: Path, tmp_path: Path
) -> None:
    quorum, flag = "/etc/mesos-master/quorum", "/etc/mesos-master/zk_session_timeout"
    for node in lab.nodes:
        ask(node, f"touch -r {quorum} /run/then; touch {quorum}")  # so that all masters are to be restarted
        ask(node, "rm -f /var/lib/runbook/loaded/mesos-master")
    first, *others = (lab.node(host.name) for host in master_ensemble(Cluster(site)).order(site.hosts))
    pids = [ask(node, f"{PID} mesos-master") for node in others]
    allowed = {"master": {"allowed_flags": ["slave_ping_timeout", "zk_session_timeout"]}}
    ask(first, f"echo nonsense >{flag}")
    try:
        with pytest.raises(ApplyFailed, match=r"(?s)Failed to load flag 'zk_session_timeout'.*nonsense"):
            open_chapter(MesosMasters, "apply", changed(site_file, tmp_path, mesos=allowed)).start()
    finally:
        ask(first, f"rm {flag}")
        for node in lab.nodes:
            ask(node, f"touch -r /run/then {quorum}")
    assert [ask(node, f"{PID} mesos-master") for node in others] == pids
    result = open_chapter(MesosMasters, "apply").start()
    assert {step.host for step in result.having(Status.CHANGED)} <= {first.name}  # systemd starts it after 20 s
    wait_for(lambda: is_settled(site))


# Chapter 3


@pytest.fixture
def slave(site: Site, lab: Lab) -> Iterator[tuple[Node, str, Framework]]:
    """The third node, the id of its slave, and a framework with the task `long` there."""
    node = lab.nodes[2]
    with Framework(masters_of(site).leader().endpoint.url, name="rehearsal", failover_timeout=600) as framework:
        offer = framework.offer(lambda offer: offer["hostname"] == node.address)
        framework.launch(offer, task("long", LONG), refuse_seconds=600)
        framework.status("long", "TASK_RUNNING")
        yield node, offer["agent_id"]["value"], framework
    # Only after its teardown: the framework keeps the offers that Marathon needs to replace lost tasks.
    wait_for(lambda: is_settled(site))


def executors(slave_id: str) -> str:
    """Return a script that prints the processes that a slave has started."""
    return f"grep -lzx 'MESOS_SLAVE_ID={slave_id}' /proc/[0-9]*/environ 2>/dev/null || true"


def papermill(chapter: int, directory: Path, site_file: Path) -> subprocess.CompletedProcess[str]:
    """Apply a notebook with papermill, as an operator would."""
    parameters = ["-p", "site_file", str(site_file), "-p", "mode", "apply"]
    command = [sys.executable, "-m", "papermill", str(NOTEBOOKS[chapter]), f"{directory}/out.ipynb", *parameters]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)


def test_a_restarted_slave_keeps_its_tasks(
    open_chapter: Open, ask: Ask, slave: tuple[Node, str, Framework], site: Site
) -> None:
    node, slave_id, _ = slave
    process = ask(node, f"pgrep -xf '{LONG.removeprefix('exec ')}'")
    ask(node, "rm -f /var/lib/runbook/loaded/mesos-slave; touch /etc/mesos-slave/hostname")
    result = open_chapter(MesosSlaves, "apply").start()
    assert [(step.host, step.step) for step in result.having(Status.CHANGED)] == [(node.name, "service mesos-slave")]
    assert slave_registrations(Cluster(site)).slaves[node.name].id == slave_id
    assert ask(node, f"pgrep -xf '{LONG.removeprefix('exec ')}'") == process


@pytest.mark.long(part="chapters")
def test_a_setting_that_costs_tasks_needs_an_approval(
    open_chapter: Open,
    ask: Ask,
    slave: tuple[Node, str, Framework],
    site: Site,
    site_file: Path,
    tmp_path: Path,
) -> None:
    node, slave_id, framework = slave
    file = changed(site_file, tmp_path, hosts={node.name: {"slave": {"attributes": {"rack": "r3"}}}})

    (reset,) = (step for step in open_chapter(MesosSlaves, "plan", file).start() if step.step == RESET)
    assert (reset.host, reset.status) == (node.name, Status.WOULD_CHANGE)
    assert "-task long (TASK_RUNNING, rehearsal)" in reset.diff

    chapter = open_chapter(MesosSlaves, "verify", file)
    chapter.start()
    with pytest.raises(DriftFound, match=RESET):
        chapter.finish()

    # A headless run stops at the gate, before it changes anything.
    state = f"{PID} mesos-slave; readlink /var/lib/mesos/meta/slaves/latest; ls -R /etc/mesos-slave"
    before = ask(node, state)
    with recording(tmp_path):
        refused = papermill(3, tmp_path, file)
    assert refused.returncode == 1
    assert "GateRefused" in refused.stderr
    journal = Journal.newest(tmp_path)
    assert journal.having("gate", name="reset-slave-metadata", answer="refused")
    assert journal.statuses["changed"] == 0
    assert ask(node, state) == before

    # With an approval the slave registers again, and nothing of the earlier one is left running.
    try:
        chapter = open_chapter(MesosSlaves, "apply", file, yes=True)
        chapter.start()
        chapter.check_registration()
        framework.status("long", "TASK_LOST")
        entry = slave_registrations(Cluster(site)).slaves[node.name]
        assert entry.attributes == {"rack": "r3"}
        assert entry.id != slave_id
        assert ask(node, executors(slave_id)) == ""
        assert not chapter.end_orphaned_tasks().having(Status.CHANGED)
        assert ask(node, "ls -d /var/lib/mesos/replicated_log /var/lib/mesos/meta/slaves/" + slave_id)
    finally:
        ask(node, "docker ps -q --filter name=mesos- | xargs -r docker rm -f")  # `docker stop` takes ten seconds
        chapter = open_chapter(MesosSlaves, "apply", yes=True)
        chapter.start()
        chapter.end_orphaned_tasks()
