"""Chapter 1 from an archive of Apache's layout: a second ensemble beside that of the cluster, with a user and a unit.

The tests build on each other. The archive has Debian's jars, and the lab's zkServer.sh with Apache's paths.
"""

import base64
import hashlib
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml

from rehearsal import Lab
from runbook.cluster.causes import ExaminedCluster
from runbook.cluster.cluster import Cluster
from runbook.errors import ApplyFailed, DriftFound, GateRefused
from runbook.services.common.zookeeper_session import session_of
from runbook.services.zookeeper.chapter import ZooKeeper
from runbook.services.zookeeper.checks import commits
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost
from runbook.site import Site
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import Open, changed

pytestmark = pytest.mark.long(part="changes")

ROOT = "/opt/second"
ZK, CONF, DATA, TXNS = f"{ROOT}/home/bin/zkServer.sh", f"{ROOT}/conf", f"{ROOT}/data", f"{ROOT}/txns"
PID = f"$(cat {ROOT}/run/zookeeper_server.pid)"
PARAMETERS = {
    "home": f"{ROOT}/home",
    "conf_dir": CONF,
    "data_dir": DATA,
    "log_dir": f"{ROOT}/logs",
    "pid_dir": f"{ROOT}/run",
    "client_port": 2182,
    "quorum_port": 2889,
    "election_port": 3889,
    "lock_path": None,
    "allowed_settings": ["autopurge.*", "4lw.*", "dataLogDir"],
}

BUILD = r"""
set -e
cd "$(mktemp -d)"; mkdir -p apache-zookeeper-3.8.0-bin; cd apache-zookeeper-3.8.0-bin; mkdir bin conf lib
cp -L /usr/share/java/zookeeper.jar lib/zookeeper-3.8.0.jar
for jar in zookeeper-jute slf4j-api slf4j-log4j12 log4j-1.2 metrics-core snappy-java commons-io; do
  cp -L /usr/share/java/$jar.jar lib
done
cp /etc/zookeeper/conf/log4j.properties conf
sed -e 's,^conf_dir=.*,conf_dir=$(dirname "$0")/../conf,' -e 's,^classpath=.*,classpath=$conf_dir:$conf_dir/../lib/*,' \
  -e 's,^jars=.*,SERVER_JVMFLAGS="-XX:+UseSerialGC -XX:TieredStopAtLevel=1 ${SERVER_JVMFLAGS:-}",' \
  -e 's,$conf_dir/../lib,$(dirname "$0")/../lib,' /usr/hdp/*/zookeeper/bin/zkServer.sh > bin/zkServer.sh
chmod +x bin/zkServer.sh; cd ..
tar -cz apache-zookeeper-3.8.0-bin | base64; rm -r "$PWD"
"""
REMOVE = f"""
systemctl disable --now zookeeper.service; rm -f /etc/systemd/system/zookeeper.service
systemctl daemon-reload; systemctl reset-failed zookeeper.service
[ ! -x {ZK} ] || {ZK} stop
rm -rf {ROOT} /var/lib/runbook/zookeeper-started-with /var/lib/runbook/artifacts/*/second.tar.gz; userdel -f second; :
"""

Variant = Callable[..., Path]


@pytest.fixture(scope="module")
def variant(lab: Lab, ask: Ask, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Variant]:
    """Writes the parameters of the second ensemble, with further ones of `zookeeper`."""
    archive = tmp_path_factory.mktemp("archive") / "second.tar.gz"
    archive.write_bytes(base64.b64decode(ask(lab.nodes[0], BUILD)))
    artifact = {"file": str(archive), "sha256": hashlib.sha256(archive.read_bytes()).hexdigest()}

    def write(**zookeeper: object) -> Path:
        file = changed(lab.site_file, tmp_path_factory.mktemp("site"))
        given = yaml.safe_load(file.read_text())
        hosts = [{"name": node.name, "address": node.address, "roles": ["zookeeper"]} for node in lab.nodes[:3]]
        parameters = {"name": "second", "ssh": given["ssh"], "hosts": hosts, "zookeeper": PARAMETERS | zookeeper}
        file.write_text(yaml.safe_dump(parameters | {"artifacts": {"zookeeper": artifact}}))
        return file

    for node in lab.nodes[:3]:
        ask(node, f"{REMOVE}\nuseradd --system second")
    yield write
    for node in lab.nodes[:3]:
        ask(node, REMOVE)


def converge(open_chapter: Open, file: Path, mode: str = "apply", *, yes: bool = False) -> set[str]:
    """Run the sections that concern only the members, and return the statuses of their steps."""
    chapter = open_chapter(ZooKeeper, mode, file, yes=yes)
    try:
        results = [*chapter.write_member_ids(), *chapter.write_member_list()]
        chapter.check_foreign_settings()
        results += chapter.start()
        if mode != "plan":
            assert chapter.check_leader().holds
        if mode == "verify":
            chapter.finish()
    finally:
        chapter.close()
    return {result.status.value for result in results}


def epoch(file: Path) -> int:
    site = Site.load(file)
    commits(site)
    (leader,) = zookeeper_ensemble(Cluster(site)).leaders
    assert leader.stats is not None
    return leader.stats.epoch


def down_after_reboot(file: Path) -> list[str]:
    site = Site.load(file)
    with ExaminedCluster(site, patience=None) as cluster:
        return [host.name for host in site.hosts if ZooKeeperOnHost(cluster, cluster.host(host.name)).why_not_at_boot()]


def test_the_archive_becomes_an_ensemble_of_its_user(open_chapter: Open, variant: Variant, lab: Lab, ask: Ask) -> None:
    file = variant(user="second")
    assert "failed" not in converge(open_chapter, file, "plan")
    assert "changed" in converge(open_chapter, file)
    assert converge(open_chapter, file, "verify") == {"ok"}
    assert [ask(node, f"stat -c %U /proc/{PID}") for node in lab.nodes[:3]] == ["second"] * 3
    assert len(down_after_reboot(file)) == 3


def test_it_is_not_installed_over_data(open_chapter: Open, variant: Variant) -> None:
    with pytest.raises(ApplyFailed, match=f"{DATA}/version-2 has the data of another installation"):
        converge(open_chapter, variant(home=f"{ROOT}/other"))


def test_a_restart_keeps_the_user_and_needs_no_mntr(open_chapter: Open, variant: Variant, lab: Lab, ask: Ask) -> None:
    for node in lab.nodes[:3]:
        ask(node, f"sed -i s/^4lw.*/4lw.commands.whitelist=srvr/ {CONF}/zoo.cfg")
    assert "changed" in converge(open_chapter, variant())
    assert zookeeper_ensemble(Cluster(Site.load(variant()))).leaders[0].refuses_mntr
    assert [ask(node, f"find {DATA}/version-2 {ROOT}/logs {ROOT}/run -user root") for node in lab.nodes[:3]] == [""] * 3


def test_the_unit_takes_over_with_one_election(open_chapter: Open, variant: Variant, lab: Lab, ask: Ask) -> None:
    file = variant(start_at_boot=True)
    before = epoch(file)
    assert "changed" in converge(open_chapter, file)
    assert epoch(file) == before + 1, "each loss of the quorum would begin a further epoch"
    assert converge(open_chapter, file, "verify") == {"ok"}
    assert down_after_reboot(file) == []
    node = lab.nodes[0]
    assert ask(node, "systemctl show -p MainPID zookeeper") == ask(node, f"echo MainPID={PID}")
    # what a boot may leave: no directory for the pid file, or a pid file that names another program
    for left in (f"rm -r {ROOT}/run", f"echo 1 > {ROOT}/run/zookeeper_server.pid"):
        ask(node, f"systemctl stop zookeeper; {left}; systemctl start zookeeper")
        assert ask(node, f"stat -c %U /proc/{PID}") == "second"
    wait_for(lambda: zookeeper_ensemble(Cluster(Site.load(file))).complete().holds)


def test_a_changed_heap_is_drift_and_needs_a_gate(open_chapter: Open, variant: Variant, lab: Lab, ask: Ask) -> None:
    file, node = variant(), lab.nodes[1]
    ask(node, f"echo SERVER_JVMFLAGS=-Xmx200m >> {CONF}/zookeeper-env.sh")
    with pytest.raises(DriftFound, match=r"zookeeper-env.sh was changed \(now -Xmx200m\)"):
        converge(open_chapter, file, "verify")
    assert converge(open_chapter, file) == {"ok"}
    ask(node, f"rm -f /var/lib/runbook/loaded/zookeeper; touch {CONF}/zoo.cfg")
    with pytest.raises(GateRefused, match="activate-foreign-flags"):
        converge(open_chapter, file)
    converge(open_chapter, file, yes=True)
    assert converge(open_chapter, file, "verify") == {"ok"}
    assert "zookeeper.service" in ask(node, f"cat /proc/{PID}/cgroup"), "the restart keeps the unit"


def test_the_hint_for_files_of_root_lets_it_start(open_chapter: Open, variant: Variant, lab: Lab, ask: Ask) -> None:
    file, node = variant(), lab.nodes[2]
    ask(node, "rm -f /var/lib/runbook/loaded/zookeeper")
    pid = ask(node, f"chown -R root {DATA}/version-2 {ROOT}/logs; touch {CONF}/zoo.cfg; echo {PID}")
    with pytest.raises(ApplyFailed, match="the user second has no access") as refused:
        converge(open_chapter, file)
    assert ask(node, f"echo {PID}") == pid
    ask(node, re.findall(r"chown -R .*", str(refused.value))[0])
    assert "changed" in converge(open_chapter, file)


def test_the_hint_for_an_empty_log_in_data_log_dir(open_chapter: Open, variant: Variant, lab: Lab, ask: Ask) -> None:
    file, node = variant(), lab.nodes[2]
    with session_of(Site.load(file)) as zookeeper:  # no data is set aside in favour of an empty ensemble
        zookeeper.ensure_path("/data/that/the/others/have")
    ask(node, f"systemctl stop zookeeper; mkdir -p {TXNS}/version-2; mv {DATA}/version-2/log.* {TXNS}/version-2")
    ask(node, f": > {TXNS}/version-2/log.f00000001; chown -R second {TXNS}; echo dataLogDir={TXNS} >> {CONF}/zoo.cfg")
    chapter = open_chapter(ZooKeeper, "verify", file)
    finding, stopped = chapter.show_diagnosis()
    chapter.close()
    assert (DATA in finding.way_out, stopped.id) == (False, "daemon.stopped")
    repair, _, start = finding.command.partition(" && ")
    ask(node, repair)
    with pytest.raises(ApplyFailed, match="without its snapshots or its latest transactions"):
        converge(open_chapter, file)  # an apply cannot tell this from a mistyped dataLogDir
    ask(node, start)
    converge(open_chapter, file)
    assert zookeeper_ensemble(Cluster(Site.load(file))).complete().holds
