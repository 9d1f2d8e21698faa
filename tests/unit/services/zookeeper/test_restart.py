"""A restart of ZooKeeper keeps what the process has, or is refused before the stop."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from runbook._util.concurrency import poll
from runbook.errors import StepFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.units import ManagerEnvironment
from runbook.services.zookeeper.config import member_differences, server_lines
from runbook.services.zookeeper.member import HostMember
from runbook.services.zookeeper.process import OWN_UNIT, UNIT_FILE
from runbook.services.zookeeper.running import RunningMember
from runbook.services.zookeeper.steps import identity, service, settings
from tests.support.hosts.local import PRESENT, LocalHost, write_program
from tests.support.models.host import STARTED, ModelHost
from tests.support.recorded.zookeeper import running_member, site, site_in

CONF, HOME = site().zookeeper.conf_dir, site().zookeeper.home
ENV = f"{CONF}/zookeeper-env.sh"
START = f"[Service]\nExecStart={HOME}/bin/zkServer.sh start\n"


def member(options: str, env_file: str = "", unit: str = "", user: str = "root", **environment: str) -> ModelHost:
    """Return the host of a member whose zoo.cfg is newer than its process."""
    host = running_member(f"-Dzookeeper.log.dir=. -cp a.jar {options}", True, unit, user=user, environment=environment)
    host.write(f"{HOME}/bin/zkServer.sh", 'java "-Dzookeeper.log.dir=${ZOO_LOG_DIR}" $JVMFLAGS')
    host.write(f"{HOME}/bin/zkEnv.sh", 'export SERVER_JVMFLAGS="-Xmx${ZK_SERVER_HEAP}m $SERVER_JVMFLAGS"')
    if unit:
        host.write(f"/etc/systemd/system/{unit}.service", START)
    return host.write(ENV, env_file)


def without_systemd(host: ModelHost) -> ModelHost:
    host.given[ManagerEnvironment] = Unknown("Failed to get D-Bus connection")
    return host


@pytest.mark.parametrize(
    ("state", "exports"),
    [
        (member("-Xmx1000m -Xmx300m", SERVER_JVMFLAGS="-Xmx1000m -Xmx300m"), b"export SERVER_JVMFLAGS=-Xmx300m\n"),
        (member("-Xss1m -Da=b", 'JVMFLAGS="$JVMFLAGS -Da=b"', JVMFLAGS="-Xss1m -Da=b"), b"export JVMFLAGS=-Xss1m\n"),
        (member("-Xmx2000m", ZK_SERVER_HEAP="2000"), b"export ZK_SERVER_HEAP=2000\n"),
        (member("", JAVA_HOME="/opt/jdk", TERM="xterm"), b"export JAVA_HOME=/opt/jdk\n"),
        (member("-Xmx2g", "JVMFLAGS=-Xmx$(size)"), None),
        (member("-Xmx2g", "export JVMFLAGS=-Xmx2g", JVMFLAGS="-Xmx2g", unit="zk"), None),
    ],
    ids=["profile", "appended", "heap variable", "Java", "computed", "unit"],
)
def test_a_member_inherits_what_no_file_sets(state: ModelHost, exports: bytes | None) -> None:
    change = service(site()).plan_on(state.facts(), frozenset())
    assert change is not None
    assert (change.payload.shell.encode() or None, change.gates) == (exports, ())


@pytest.mark.parametrize(
    ("state", "message"),
    [
        (member("-Xmx2g"), "would lose -Xmx2g"),
        (member("-Xmx2g", "JVMFLAGS=-Xss1m", JVMFLAGS="-Xmx2g"), "would lose -Xmx2g"),
        (member("-Xmx2g", JVMFLAGS="-Xmx2g", unit="zk"), "zk.service would lose -Xmx2g"),
        (
            member("-Xmx2g", JVMFLAGS="-Xmx2g").write(UNIT_FILE, f"{OWN_UNIT}\n{START}"),
            "zookeeper.service would lose -Xmx2g",
        ),
        (member("", unit="zk", user="zk"), "would lose user zk"),
        (
            member("").write("/srv/zoo.cfg", "").run(7, "java", "QuorumPeerMain", "/srv/zoo.cfg"),
            "the configuration /srv/zoo.cfg",
        ),
        (member("-Dx.superDigest=super:c2Vj"), r"superDigest=\*\*\*"),
        (without_systemd(member("")), "could not determine"),
    ],
    ids=["by hand", "overwritten", "unit", "own unit", "user", "zoo.cfg", "secret", "unknown"],
)
def test_a_member_that_would_lose_a_setting_is_not_stopped(state: ModelHost, message: str) -> None:
    with pytest.raises(StepFailed, match=message):
        service(site(start_at_boot=True)).plan_on(state.facts(), frozenset())


def test_an_edited_heap_is_not_overridden_by_the_old_one() -> None:
    state = member("-Xmx1g", JVMFLAGS="-Xmx1g").write(ENV, 'export JVMFLAGS="-Xmx2g $JVMFLAGS"', STARTED + 100)
    change = service(site()).plan_on(state.facts(), frozenset())
    assert change is not None
    assert (change.payload.shell, change.gates) == ("", ("activate-foreign-flags",))
    assert "-Xmx1g gets another value" in change.consequence


ZKSERVER = """\
cd "${0%/*}/.."
[ "$1" = start ] || { kill "$(cat "$ZOOPIDFILE")"; exit; }
sh bin/java $SERVER_JVMFLAGS QuorumPeerMain "$PWD/conf/zoo.cfg" >/dev/null 2>&1 &
echo $! > zookeeper_server.pid"""


@pytest.mark.parametrize("shell", PRESENT)
def test_the_heap_of_a_login_survives_a_restart(tmp_path: Path, shell: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runbook.hosts.ssh.state_directory.STATE_DIR", f"{tmp_path}/state")
    monkeypatch.setattr("runbook.steps.services.STEADY", 0.6)
    systemctl = r"printf '%s\n' PATH=/bin LoadState=not-found ActiveState=inactive"
    for name, text in {"zkServer.sh": ZKSERVER, "java": "read -r _ < forever", "systemctl": systemctl}.items():
        write_program(tmp_path / "bin", name, text)
    os.mkfifo(tmp_path / "forever")
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf/zoo.cfg").touch()
    places = dict.fromkeys(("home", "data_dir", "pid_dir", "log_dir"), str(tmp_path))
    step, path = service(site(conf_dir=f"{tmp_path}/conf", **places)), {"PATH": f"{tmp_path}/bin:/usr/bin:/bin"}
    host, pid_file = LocalHost(shell, tmp_path / "state", environment=path), tmp_path / "zookeeper_server.pid"

    def command() -> str:
        return Path(f"/proc/{int(pid_file.read_text())}/cmdline").read_text()

    subprocess.run([tmp_path / "bin/zkServer.sh", "start"], env=path | {"SERVER_JVMFLAGS": "-Xmx300m"}, check=True)
    try:
        pid, before = pid_file.read_text(), poll(command, until=lambda text: "-Xmx300m" in text, seconds=60)
        change = step.plan_on(host.probe(step), frozenset({f"{tmp_path}/conf/zoo.cfg"}))
        assert change is not None
        frame = host.make(step, change)
        assert (frame.status, frame.err, command()) == (0, "", before)
        assert pid_file.read_text() != pid
    finally:
        os.kill(int(pid_file.read_text()), signal.SIGKILL)


def test_myid_may_be_a_link() -> None:
    (myid,) = identity(site(), site().hosts[0])
    assert ModelHost().write(myid.path, "1\n", is_link=True, target="/etc/myid").plan(myid) is None
    with pytest.raises(StepFailed, match="link"):
        ModelHost().write(myid.path, "2\n", is_link=True, target="/etc/myid").plan(myid)


GETENT = """case $2 in
  (zk[123]) echo "198.51.100.1${2#zk} STREAM $2";;
  (loop) echo "127.0.1.1 STREAM $2";;
  (pool) printf '198.51.100.1%s STREAM\\n' 1 2;;
  (*) exit 2;;
esac"""


@pytest.mark.parametrize("shell", PRESENT)
@pytest.mark.parametrize("name", ["zk1", "zk2", "loop", "pool", "unknown"])
def test_a_name_stays_if_it_resolves_to_its_member(tmp_path: Path, shell: str, name: str) -> None:
    parameters = site_in(tmp_path)
    step, _ = settings(parameters)
    text = f"tickTime=2000\ninitLimit=10\nsyncLimit=5\nclientPort=2181\ndataDir={tmp_path}/data\n"
    text += f"server.1={name}:2888:3888\nserver.2 = zk2:2888:3888\nserver.3=198.51.100.13:2888:3888\n"
    (tmp_path / "conf/zoo.cfg").write_text(text)
    write_program(tmp_path / "bin", "getent", GETENT)
    host = LocalHost(shell, tmp_path / "state", environment={"PATH": f"{tmp_path}/bin:/usr/bin:/bin"})
    change = host.plan(step)
    assert (change and change.additions[1:]) == (None if name == "zk1" else ["server.1=198.51.100.11:2888:3888"])
    for config in (RunningMember.read(parameters, host.facts()).config, HostMember(parameters, host.facts()).config):
        differences = member_differences(config.servers, server_lines(parameters), 2181, config.machine)
        assert list(differences) == ([] if name == "zk1" else ["server.1"])
