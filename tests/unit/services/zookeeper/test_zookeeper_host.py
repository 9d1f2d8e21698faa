"""A member on its host: installation, user, unit, admin server, and the files that administrators maintain."""

from __future__ import annotations

import io
import subprocess
import tarfile
from pathlib import Path

import pytest
from local_host import ME, PRESENT, LocalHost, encoded
from zookeeper_payloads import HADOOP, site, site_in

from runbook.errors import ParameterError, StepFailed
from runbook.hashing import sha256
from runbook.operations.cluster_check.zookeeper import after_reboot
from runbook.operations.members.ensemble import require_reconfig
from runbook.operations.members.transition import check_restarts
from runbook.remote.engine.step import Change, Step
from runbook.remote.hosts import Output
from runbook.remote.ssh.shell import Piece
from runbook.services.zookeeper.boot import MemberUnit
from runbook.services.zookeeper.config import PROCESS, ZooCfg, foreign_settings
from runbook.services.zookeeper.files import MemberFiles
from runbook.services.zookeeper.install import Installation, installation
from runbook.services.zookeeper.process import UNIT_FILE
from runbook.services.zookeeper.running import RunningMember
from runbook.services.zookeeper.steps import identity, service, settings
from runbook.site import Site, zookeeper_archive

RUNS = "pid=7\nticks=1000\nhertz=100\nuptime=1000\nnow=5000.0\nunit=\njava=yes\nlaunch=read\nruns=java\n"
"""A process that started at 4010."""
OUTDATED = f"{RUNS}watched=4500 /etc/zookeeper/conf/zoo.cfg\n"
ENV = "/etc/zookeeper/conf/zookeeper-env.sh"


def change_of(step: Step, state: str, *pending: str) -> Change:
    change = step.plan(state, frozenset(pending))
    assert change is not None
    return change


def file_state(content: str) -> str:
    data = content.encode()
    return f"kind=file\nmode=644\nsize={len(data)}\nsha256={sha256(data)}\ncontent={encoded(content)}\n"


@pytest.fixture(params=PRESENT)
def host(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LocalHost:
    monkeypatch.setattr("runbook.remote.ssh.state_directory.STATE_DIR", f"{tmp_path}/state")
    return LocalHost(request.param, tmp_path / "state")


# the archive

RELEASE = ("zk/bin/zkServer.sh", "zk/lib/zookeeper-3.8.4.jar", "zk/conf/logback.xml")


def with_archive(root: Path, names: tuple[str, ...] = RELEASE, conf: str = "etc") -> Site:
    with tarfile.open(root / "zk.tar.gz", "w:gz") as tar:
        for name in names:
            tar.addfile(tarfile.TarInfo(name), io.BytesIO())
    more = (
        f"artifacts: {{zookeeper: {{file: {root}/zk.tar.gz, sha256: '{sha256((root / 'zk.tar.gz').read_bytes())}'}}}}"
    )
    places = {"home": "home", "conf_dir": conf, "data_dir": "data", "pid_dir": "run", "log_dir": "home/logs"}
    return site(3, more, **{parameter: f"{root}/{name}" for parameter, name in places.items()})


def test_without_an_archive_nothing_is_installed() -> None:
    assert installation(site()) == ()
    site().check_files()


@pytest.mark.parametrize(
    ("names", "message"),
    [
        (("zk/bin/zkServer.sh", "zk/pom.xml"), "like a release of the sources"),
        (("bin/zkServer.sh", "lib/zookeeper-3.8.4.jar"), "does not consist of one directory"),
        ((*RELEASE, "zk/../x"), "leads out of its directory"),
    ],
)
def test_other_archives_are_refused_on_this_machine(tmp_path: Path, names: tuple[str, ...], message: str) -> None:
    with pytest.raises(ParameterError, match=message):
        with_archive(tmp_path, names).check_files()


@pytest.mark.parametrize("conf", ["etc", "home/conf"])
def test_the_archive_is_installed_once(host: LocalHost, tmp_path: Path, conf: str) -> None:
    parameters = with_archive(tmp_path, conf=conf)
    parameters.check_files()
    assert zookeeper_archive.version(tmp_path / "zk.tar.gz") == "3.8.4"
    step = Installation(parameters)
    change = change_of(step, host.probe(step) + "java=yes\n")
    assert change.observed == "3.8.4"
    (upload,) = change.uploads
    Path(upload.remote).parent.mkdir(parents=True)
    Path(upload.remote).write_bytes(upload.local.read_bytes())
    frame = host.make(step, change)
    assert (frame.status, frame.err) == (0, "")
    assert host.plan(step) is None
    assert (tmp_path / "home/conf").resolve() == tmp_path / conf
    assert {path.name for path in (tmp_path / conf).iterdir()} == {"zoo.cfg", "zookeeper-env.sh", "logback.xml"}
    assert f"ZOOPIDFILE={tmp_path}/run/zookeeper_server.pid" in (tmp_path / conf / "zookeeper-env.sh").read_text()
    assert all((tmp_path / name).is_dir() for name in ("data", "run", "home/logs"))
    with pytest.raises(StepFailed, match="another archive"):
        host.plan(Installation(with_archive(tmp_path, (*RELEASE, "zk/NOTICE"), conf)))


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("home/bin/zkServer.sh", "home is not empty"),
        ("data/version-2/snapshot.0", "data/version-2 has the data of another installation"),
        ("txns/version-2/log.1", "txns/version-2 has the data of another installation"),
    ],
)
def test_nothing_is_installed_over_another_installation(
    host: LocalHost, tmp_path: Path, path: str, message: str
) -> None:
    for name, text in ((path, ""), ("etc/zoo.cfg", f"dataLogDir={tmp_path}/txns\n")):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    with pytest.raises(StepFailed, match=message):
        host.plan(Installation(with_archive(tmp_path)))


def test_nothing_is_installed_without_java(tmp_path: Path) -> None:
    with pytest.raises(StepFailed, match="Java is not installed"):
        Installation(with_archive(tmp_path)).plan("installed=\nstaged=\n")


# the user


def test_a_restart_names_the_user_that_it_keeps() -> None:
    assert change_of(service(site()), f"{OUTDATED}user=zk\n").summary == "restart (as user zk)"
    assert service(site()).plan(f"{RUNS}user=zk\n") is None


def test_another_user_than_that_of_the_parameters_is_a_difference() -> None:
    step = service(site(user="zk"))
    assert step.plan(f"{RUNS}user=zk\nrunning_user=zk\n") is None
    assert change_of(step, f"{RUNS}user=zk\nrunning_user=root\n").diff == "-user: root\n+user: zk\n"
    with pytest.raises(StepFailed, match=r"other\.service runs ZooKeeper as root"):
        step.plan(f"{RUNS}user=zk\nrunning_user=root\nunit=other.service\n")


def test_a_member_is_not_stopped_if_its_user_could_not_start_it() -> None:
    with pytest.raises(StepFailed, match="no access") as refused:
        service(site()).plan(f"{OUTDATED}user=zk\ndenied=/d/version-2\ndenied=/d/version-2/log.1\ndenied=/var/log\n")
    assert refused.value.hint == "chown -R zk /d/version-2 && chown zk /var/log"
    with pytest.raises(StepFailed, match="useradd --system zk"):
        service(site()).plan(f"{OUTDATED}user=zk\nnouser=zk\n")


def test_the_user_keeps_its_files() -> None:
    _, paths = settings(site())
    assert paths.plan("user=zk\npath=755 zk /var/lib/zookeeper\n") is None
    # without the group's right to write, it could not write its pid file
    assert "+owner of /var/lib/zookeeper: zk" in change_of(paths, "user=zk\npath=775 root /var/lib/zookeeper\n").diff
    (myid,) = identity(site(), site().hosts[0])
    state = file_state("1\n") + "owner=zk\ngroup=zk\nuid=9\ngid=9\n"
    assert myid.plan(f"{state}directory_owner=zk\n") is None
    assert change_of(myid, f"{state}directory_owner=root\n").summary == "set owner, group"


def test_a_member_that_its_pid_file_does_not_name_is_not_stopped(host: LocalHost, tmp_path: Path) -> None:
    parameters = site_in(tmp_path)
    for name in ("conf/zoo.cfg", "other.cfg"):
        (tmp_path / name).touch()
    for name, unnamed in (("other.cfg", False), ("conf/zoo.cfg", True)):
        command = ["sh", "-c", "echo; read line", PROCESS, name]
        with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as java:
            assert java.stdout is not None
            java.stdout.readline()
            member = RunningMember.parse(host.run(Piece("0", RunningMember.probe(parameters)))["0"].out)
            state = host.probe(service(parameters))
            java.kill()
        assert member.unnamed is unnamed
    assert MemberFiles(state).user == ME
    with pytest.raises(StepFailed, match=f"echo {java.pid} > {tmp_path}/data/zookeeper_server.pid"):
        service(parameters).plan(state)


@pytest.mark.parametrize(("further", "unnamed"), [("", False), ("1\n", True)])
def test_a_pid_file_must_name_the_member_alone(host: LocalHost, tmp_path: Path, further: str, unnamed: bool) -> None:
    """zkServer.sh would kill every process in the file."""
    parameters = site_in(tmp_path)
    (tmp_path / "conf/zoo.cfg").touch()
    command = ["sh", "-c", "echo; read line", PROCESS, "conf/zoo.cfg"]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as java:
        java.stdout.readline()
        (tmp_path / "data/zookeeper_server.pid").write_text(f"{java.pid}\n{further}")
        member = RunningMember.parse(host.run(Piece("0", RunningMember.probe(parameters)))["0"].out)
    assert member.unnamed is unnamed


# the unit


def test_the_unit_has_the_user_of_the_member() -> None:
    step = MemberUnit(site())
    content = (change_of(step, "kind=absent\nuser=zk\n").content or b"").decode()
    assert "\nUser=zk\n" in content
    assert step.plan(f"{file_state(content)}user=zk\nstarter=zookeeper.service\n") is None


@pytest.mark.parametrize("state", [file_state("[Unit]\n"), "kind=absent\nstarter=/etc/rc.local\n"])
def test_the_unit_does_not_compete_with_that_of_an_administrator(state: str) -> None:
    with pytest.raises(StepFailed, match="start_at_boot to false"):
        MemberUnit(site()).plan(f"{state}user=root\n")


def test_the_unit_takes_over_once_it_exists() -> None:
    step = service(site(start_at_boot=True))
    assert step.plan(RUNS) is None
    assert change_of(step, RUNS, UNIT_FILE).actions == ("stop", "start")
    assert "+started by: zookeeper.service" in change_of(step, f"{RUNS}own_unit=yes\n").diff
    assert step.plan(f"{RUNS}own_unit=yes\nunit=zookeeper.service\n") is None
    with pytest.raises(StepFailed, match="would not find Java"):
        step.plan(f"{RUNS.replace('java=yes', '')}own_unit=yes\n")


@pytest.mark.parametrize(("unit", "restarted"), [("zk.service", "zk.service\n"), ("rc-local.service", "")])
def test_rc_local_is_not_the_unit_of_a_member(host: LocalHost, unit: str, restarted: str) -> None:
    main_process = f"pid_of() {{ echo 7; }}; sed() {{ echo {unit}; }}; systemctl() {{ echo MainPID=7; }}\n"
    assert host.run(Piece("0", f"{service(site()).functions}{main_process}running_unit\n"))["0"].out == restarted


def test_cluster_check_names_the_members_that_a_reboot_leaves_down() -> None:
    outputs = {"node1": Output("zookeeper_starter=/etc/rc.local\n", status=0), "node2": Output(status=0)}
    assert [finding.subject for finding in after_reboot(site(), outputs | {"node3": Output()})] == ["node2"]


# the admin server


def zoo_cfg_beside(roles: str) -> Step:
    hosts = ", ".join(f"{{name: n{n}, address: 198.51.100.1{n}, roles: [zookeeper{roles}]}}" for n in (1, 2, 3))
    parameters = Site.parse(f"name: x\nhosts: [{hosts}]\n", Path("x.yml"))
    return settings(parameters, parameters.hosts[0])[0]


def test_the_admin_server_leaves_its_port_to_marathon() -> None:
    step, state = zoo_cfg_beside(", mesos_master, marathon"), file_state(HADOOP)
    assert change_of(step, f"{state}jetty=yes\n").content == f"{HADOOP}admin.enableServer=false\n".encode()
    assert step.plan(state) is None, "3.4 has no admin server"
    assert step.plan(f"{state}jetty=yes\nadmin=admin.enableServer=false\n") is None
    assert step.plan(file_state(f"{HADOOP}admin.serverPort=9090\n") + "jetty=yes\n") is None
    assert zoo_cfg_beside("").plan(f"{state}jetty=yes\n") is None
    with pytest.raises(StepFailed, match=r"port 8080, which is marathon\.http_port"):
        step.plan(file_state(f"{HADOOP}admin.enableServer=true\n") + "jetty=yes\n")
    assert foreign_settings(ZooCfg("admin.enableServer=false\n"), (), {}) == {}


# files of administrators


def evidence(state: str, *allowed: str) -> list[str]:
    return [finding.evidence for finding in MemberFiles(state).findings("node1", allowed)]


def test_a_changed_heap_is_named_even_after_a_restart_by_hand() -> None:
    state = f"{RUNS}started_with=a 1000 ,-Xmx256m,-Xss1m, {ENV}\nread=b 4000 ,-Xmx64m,-Xss1m, {ENV}\n"
    assert evidence(state) == [f"{ENV} was changed (was -Xmx256m, now -Xmx64m) after the runbook started it"]
    assert evidence(state, "*.sh") == []
    assert evidence(f"{RUNS}started_with=a 1000 , {ENV}\nread=a 4500 , {ENV}\n") == [], "it was only touched"
    assert evidence(f"{RUNS}read=a 4000 , {ENV}\n") == [], "the runbook has never started it"


def test_a_changed_file_restarts_nothing_and_a_restart_asks() -> None:
    changed = f"read=b 4500 ,-Xmx64m, {ENV}\n"
    assert len(evidence(RUNS + changed)) == 1
    assert service(site()).plan(RUNS + changed) is None
    change = change_of(service(site()), OUTDATED + changed)
    assert (change.gate, "-Xmx64m" in change.consequence) == ("activate-foreign-flags", True)
    assert change_of(service(site(allowed_settings=("zookeeper-env.sh",))), OUTDATED + changed).gate is None


def test_the_probe_prints_options_but_no_passwords(host: LocalHost, tmp_path: Path) -> None:
    parameters = site_in(tmp_path)
    (tmp_path / "conf/java.env").write_text('# -Xmx1m\nJVMFLAGS="-Xmx2g -Dzookeeper.ssl.keyStore.password=hunter2"\n')
    (tmp_path / "logs").chmod(0o777)
    state = host.probe(service(parameters))
    assert (f" ,-Xmx2g, {tmp_path}/conf/java.env" in state, "hunter2" in state) == (True, False)
    assert evidence(state) == [f"{tmp_path}/logs has mode 777"]


def test_a_foreign_owner_is_named() -> None:
    state = "user=zk\naccess=755 zk /a\naccess=1777 root /b\naccess=755 nobody /c\n"
    assert evidence(state) == ["/c belongs to nobody, and ZooKeeper runs as zk"]


# changes of members


@pytest.mark.parametrize("version", ["3.5.0-alpha", "3.5.8-f439ca5", "3.6.0", "3.6.1--104dcb3"])
def test_versions_whose_new_leader_may_commit_nothing_are_refused(version: str) -> None:
    with pytest.raises(StepFailed, match="ZOOKEEPER-3829"):
        check_restarts(version)
    for fixed in ("3.4.6-1569965", "3.5.9", "3.5.10", "3.6.2", "3.8.0"):
        check_restarts(fixed)


def test_a_dynamic_file_is_not_enough_for_reconfig() -> None:
    allows, refuses = (RunningMember("7", "", ZooCfg(text)) for text in ("reconfigEnabled=TRUE", "dynamicConfigFile=x"))
    require_reconfig({"node1": allows})
    with pytest.raises(StepFailed, match=r"^node2: zoo\.cfg lacks reconfigEnabled=true"):
        require_reconfig({"node1": allows, "node2": refuses})
