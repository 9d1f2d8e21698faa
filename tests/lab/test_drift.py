"""Drift on nodes: verify names what an administrator changed on a host, and apply keeps it."""

from collections.abc import Iterator

import pytest

from rehearsal import Lab, Node
from runbook.cluster.cluster import Cluster
from runbook.engine.modes import Status
from runbook.errors import GateRefused
from runbook.services.docker.chapter import DockerHosts
from runbook.services.marathon.chapter import MarathonChapter
from runbook.services.mesos.master.chapter import MesosMasters
from runbook.services.mesos.questions import slave_registrations
from runbook.services.mesos.slave.chapter import MesosSlaves
from runbook.site import Site
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import Open, as_one_rollout, is_settled

pytestmark = [pytest.mark.long(part="chapters"), pytest.mark.usefixtures("rolled_out")]

DAEMONS = (MesosMasters, MesosSlaves, MarathonChapter, DockerHosts)
PIDS = "systemctl show -p MainPID mesos-master marathon docker"

CHANGE = """
set -e
echo 10 >/etc/mesos-master/max_slave_ping_timeouts
echo 'ULIMIT="-n 4096"' >>/etc/default/mesos-master
chmod 0777 /etc/mesos-master
cp /lib/systemd/system/mesos-master.service /etc/systemd/system/mesos-master.service
echo Nice=5 >>/etc/systemd/system/mesos-master.service

# The slave runs with a flag whose file is gone, and its directory has the earlier time.
touch -r /etc/mesos-slave /root/then
echo 1days >/etc/mesos-slave/gc_delay
systemctl restart mesos-slave
slave() { systemctl show -p MainPID mesos-slave | sed 's/.*=//'; }
until tr '\\0' ' ' <"/proc/$(slave)/cmdline" | grep -q gc_delay; do sleep 0.1; done
rm /etc/mesos-slave/gc_delay
touch -r /root/then /etc/mesos-slave

echo http_callback >/etc/marathon/conf/event_subscriber
echo MARATHON_MAX_TASKS_PER_OFFER=5 >>/etc/default/marathon
cp -p /lib/systemd/system/marathon.service /root/marathon.service
echo '# edited' >>/lib/systemd/system/marathon.service

mkdir -p /etc/systemd/system/docker.service.d
printf '[Service]\\nExecStart=\\nExecStart=/usr/bin/dockerd -H fd:// -H tcp://127.0.0.1:2375\\n' \
  >/etc/systemd/system/docker.service.d/tcp.conf
echo ':programname, isequal, "marathon" ~' >/etc/rsyslog.d/10-site.conf
systemctl restart rsyslog
systemctl daemon-reload
"""
REVERT = """
rm -f /etc/mesos-master/max_slave_ping_timeouts /etc/systemd/system/mesos-master.service /etc/rsyslog.d/10-site.conf
rm -f /etc/mesos-slave/gc_delay /etc/marathon/conf/event_subscriber
rm -rf /etc/systemd/system/docker.service.d
sed -i '/^ULIMIT=/d' /etc/default/mesos-master
sed -i '/^MARATHON_MAX/d' /etc/default/marathon
chmod 0755 /etc/mesos-master
[ ! -f /root/marathon.service ] || mv -f /root/marathon.service /lib/systemd/system/marathon.service
systemctl daemon-reload
systemctl restart rsyslog
"""


@pytest.fixture
def node(lab: Lab, ask: Ask, open_chapter: Open, site: Site) -> Iterator[Node]:
    """The third node with changes of an administrator. Afterwards nothing differs from the parameters."""
    node = lab.nodes[2]
    try:
        ask(node, CHANGE)
        wait_for(lambda: slave_registrations(Cluster(site)).registered([node.name]).holds)
        yield node
    finally:
        ask(node, REVERT)
    for daemon in (MesosMasters, MesosSlaves, MarathonChapter):
        open_chapter(daemon, "apply", yes=True).start()  # restarts it if its files have changed
    wait_for(lambda: is_settled(site))
    for kind in DAEMONS:
        assert [str(step) for step in open_chapter(kind, "verify").start() if step.status is not Status.OK] == []


def test_verify_names_manual_changes_and_apply_keeps_them(open_chapter: Open, ask: Ask, node: Node) -> None:
    pids = ask(node, PIDS)
    with as_one_rollout():
        results = [step for kind in DAEMONS for step in open_chapter(kind, "verify").start()]
    masters = open_chapter(MesosMasters, "verify", active_checks=True)
    results += masters.configure_syslog()
    # An earlier rule of rsyslog discards the lines of Marathon.
    discarded = f"no line arrived from {node.name}: marathon"
    wait_for(lambda: masters.check_log_delivery().outcome.text == discarded)

    drift = {step.step: f"{step.summary}\n{step.diff}" for step in results if step.status is not Status.OK}
    assert {step.host for step in results if step.status is not Status.OK} == {node.name}
    expected = {
        "unit of mesos-master": "/etc/systemd/system/mesos-master.service shadows /usr/lib/systemd/system/mesos-master",
        "foreign flags of mesos-master": "--max_slave_ping_timeouts=10 (/etc/mesos-master/max_slave_ping_timeouts",
        "permissions of mesos-master": "-mode of /etc/mesos-master: 777",
        "service mesos-slave": "--gc_delay: --gc_delay=1days",
        "unit of marathon": "/usr/lib/systemd/system/marathon.service was changed after installation (rpm -V: S.5",
        "foreign flags of marathon": "--event_subscriber=http_callback (/etc/marathon/conf/event_subscriber",
        "unit of docker": "foreign drop-in /etc/systemd/system/docker.service.d/tcp.conf",
        "rules before /etc/rsyslog.d/mesos.conf": "/etc/rsyslog.d/10-site.conf line 1 discards the lines of marathon",
    }
    assert drift.keys() == expected.keys()
    for step, text in expected.items():
        assert text in drift[step]
    removable = {step.step for step in results if step.status is Status.WOULD_CHANGE}
    assert removable == {"permissions of mesos-master", "service mesos-slave"}
    assert "ULIMIT=-n 4096 (/etc/default/mesos-master" in drift["foreign flags of mesos-master"]
    assert "MARATHON_MAX_TASKS" in drift["foreign flags of marathon"]

    with pytest.raises(GateRefused, match="drop-settings"):
        open_chapter(MesosSlaves, "apply").start()
    # The slave returns to its flags. What is foreign stays, and is no reason for a restart of Docker.
    applied = [*open_chapter(DockerHosts, "apply").start(), *open_chapter(MesosSlaves, "apply", yes=True).start()]
    assert [(step.step, step.status) for step in applied if step.status is not Status.OK] == [
        ("unit of docker", Status.KEPT),
        ("service mesos-slave", Status.CHANGED),
    ]
    assert ask(node, "ls /etc/systemd/system/docker.service.d") == "tcp.conf"
    assert ask(node, PIDS) == pids
