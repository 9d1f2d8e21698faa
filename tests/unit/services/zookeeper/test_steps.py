"""The steps of a member: myid, zoo.cfg and the daemon."""

import subprocess
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.engine.diff import before_after
from runbook.errors import ParameterError, StepFailed
from runbook.hosts.facts.files import PathStatus, RealPath
from runbook.hosts.facts.names import NameAddresses
from runbook.services.common.daemon.addresses import connection_file
from runbook.services.zookeeper.config import ZooCfg, server_lines
from runbook.services.zookeeper.member import ConfigFiles
from runbook.services.zookeeper.running import RunningMember, RunningSettings, refuse_split
from runbook.services.zookeeper.steps import identity, service, settings
from runbook.services.zookeeper.writing import Settings
from runbook.site import Site
from tests.support.hosts.local import PRESENT, LocalHost
from tests.support.models.host import STARTED, ModelHost
from tests.support.recorded.zookeeper import HADOOP, ZOO_CFG, running_member, site, site_in

STATIC = """\
tickTime=2000
initLimit=10
syncLimit=5
dataDir=/var/lib/zookeeper
reconfigEnabled=true
dynamicConfigFile=/etc/zookeeper/conf/zoo.cfg.dynamic.100000000
"""
DYNAMIC = """\
server.1=198.51.100.11:2888:3888:participant;0.0.0.0:2181
server.2=198.51.100.12:2888:3888:participant;0.0.0.0:2181
server.3=198.51.100.13:2888:3888:participant;0.0.0.0:2181"""
"""Both files as in zookeeperReconfig.md of 3.5 and later."""


DYNAMIC_FILE = "/etc/zookeeper/conf/zoo.cfg.dynamic.100000000"


def state(content: str | bytes, dynamic: str | None = None, places: dict[str, str] | None = None) -> str:
    """The state of a host with this zoo.cfg and dynamic file. `places`: the real path of each directory."""
    host = ModelHost().write(ZOO_CFG, content.encode("latin-1") if isinstance(content, str) else content)
    if dynamic is not None:
        host.write(DYNAMIC_FILE, dynamic)
    host.given |= {NameAddresses: None, RealPath("/proc/self/cwd"): "/root"}
    for path, real in (places or {}).items():
        host.mkdir(path).given[RealPath(path)] = real
    return host.facts()


def edited(content: str | bytes, *, members: int = 3, **more: object) -> str | None:
    """Return the new content of a zoo.cfg; None if it stays unchanged. `more`: as for `state`."""
    step, _ = settings(site(members))
    change = step.plan_on(state(content, **more), frozenset())
    if change is None:
        return None
    assert change.payload.content is not None
    after = change.payload.content.decode("latin-1")
    assert step.plan_on(state(after, **more), frozenset()) is None, "a second run would change it again"
    return after


def changed(change: Change | None) -> Change:
    assert change is not None
    return change


# files


def test_myid_is_in_the_data_directory() -> None:
    (step,) = identity(site(), site().having("zookeeper")[2])
    assert step.label == "file /var/lib/zookeeper/myid"
    assert changed(step.plan_on(ModelHost().facts(), frozenset())).payload.content == b"3\n"


def test_the_connection_file_lists_all_members() -> None:
    change = changed(connection_file(site())[1].plan_on(ModelHost().facts(), frozenset()))
    assert change.payload.content == b"zk://198.51.100.11:2181,198.51.100.12:2181,198.51.100.13:2181/mesos\n"


def test_only_root_and_zookeeper_may_write_its_files() -> None:
    _, step = settings(site())
    host = ModelHost().mkdir("/etc/zookeeper/conf").mkdir("/var/lib/zookeeper", owner="zookeeper")
    assert host.plan(step) is None
    host.write(ZOO_CFG, "", mode=0o666, owner="zookeeper").mkdir("/var/lib/zookeeper", owner="nobody")
    change = changed(host.plan(step))
    assert change.diff == (
        "-mode of /etc/zookeeper/conf/zoo.cfg: 666\n+mode of /etc/zookeeper/conf/zoo.cfg: 644\n"
        "-owner of /var/lib/zookeeper: nobody\n+owner of /var/lib/zookeeper: root\n"
    )
    for path in ("/etc/zookeeper/conf", "/etc/zookeeper/conf/zoo.cfg", "/var/lib/zookeeper"):
        assert PathStatus(path) in step.needed_facts


# zoo.cfg


def test_zoo_cfg_gets_the_settings_of_an_ensemble_and_keeps_the_rest() -> None:
    before = (
        "# of Hadoop's distribution\ntickTime=2000\ninitLimit = 10\ndataDir = /var/lib/zookeeper\nclientPort: 2181\n"
        "autopurge.purgeInterval=24\nserver.1=10.0.0.1:2888:3888\nserver.4=10.0.0.4:2888:3888\n"
    )
    assert edited(before) == (
        "# of Hadoop's distribution\ntickTime=2000\ninitLimit=10\ndataDir=/var/lib/zookeeper\nclientPort=2181\n"
        "autopurge.purgeInterval=24\nserver.1=198.51.100.11:2888:3888\nsyncLimit=5\n"
        "server.2=198.51.100.12:2888:3888\nserver.3=198.51.100.13:2888:3888\n"
    )


@pytest.mark.parametrize(
    "content",
    [
        HADOOP,
        HADOOP.rstrip("\n"),
        HADOOP.replace("syncLimit=5", "syncLimit \t= 5  "),
        HADOOP.replace("initLimit=10", "initLimit: 10"),
        HADOOP.replace("server.1=", " server.1 = "),
        HADOOP.replace(":3888\n", ":3888:participant\n"),
        HADOOP.replace(":3888\n", ":3888;2181\n"),
        HADOOP.replace("/var/lib/zookeeper", "/var/lib/zookeeper/"),
        HADOOP.replace("/var/lib/zookeeper", "/var//lib/./mesos/../zookeeper"),
        HADOOP + "server.4=198.51.100.14:2888:3888:observer\n",
        HADOOP + "group.1=1:2\ngroup.2=3\nweight.1=2\n",
    ],
)
def test_lines_with_the_right_meaning_are_left_alone(content: str) -> None:
    assert edited(content) is None


@pytest.mark.parametrize(
    "content",
    [
        # zkServer.sh would misread these (with sed)
        HADOOP.replace("dataDir=/var/lib/zookeeper", "dataDir = /var/lib/zookeeper"),
        HADOOP.replace("dataDir=/var/lib/zookeeper", "dataDir: /var/lib/zookeeper"),
        HADOOP.replace("dataDir=/var/lib/zookeeper", "dataDir=/var/lib/zookeeper "),
        HADOOP + "tickTime=2000\n",
        HADOOP + "server.4=198.51.100.14:2888:3888\n",
        HADOOP + "server.4=198.51.100.14:2888:3888:participant;2181\n",
        "\ufeff".encode() + HADOOP.encode(),
    ],
)
def test_misread_repeated_and_unwanted_lines_are_corrected(content: str | bytes) -> None:
    assert edited(content) == HADOOP


def test_of_a_file_with_crlf_only_its_own_lines_are_rewritten() -> None:
    """zkServer.sh of 3.4.6 uses the text after the last `=` as dataDir, with the CR, and creates that directory."""
    after = edited(HADOOP.replace("\n", "\r\n"))
    assert after is not None
    assert "dataDir=/var/lib/zookeeper\n" in after
    assert "clientPort=2181\n" in after
    assert "autopurge.purgeInterval=24\r\n" in after
    assert ZooCfg(after).values == ZooCfg(HADOOP).values


def test_bytes_that_are_not_utf_8_stay() -> None:
    after = edited(b"# caf\xe9\n" + HADOOP.encode().replace(b"tickTime=2000", b"tickTime=3000"))
    assert after == f"# caf\xe9\n{HADOOP}"


def test_server_1_is_not_confused_with_server_10() -> None:
    after = edited("server.10=old\nserver.1=old\n", members=11)
    assert after is not None
    lines = after.splitlines()
    assert lines[:2] == ["server.10=198.51.100.20:2888:3888", "server.1=198.51.100.11:2888:3888"]
    assert len([line for line in lines if line.startswith("server.")]) == 11


# the data directory


def test_another_data_directory_is_refused_with_a_usable_hint() -> None:
    with pytest.raises(StepFailed, match=r"dataDir=/hadoop/\./zookeeper/, expected /var/lib/zookeeper") as failed:
        edited(HADOOP.replace("/var/lib/zookeeper", "/hadoop/./zookeeper/"))
    assert str(failed.value.hint).startswith("set zookeeper.data_dir to /hadoop/zookeeper; or")
    Site.parse(
        "name: x\nhosts: [{name: a, address: a, roles: [zookeeper]}]\n"
        "zookeeper: {allow_even: true, data_dir: /hadoop/zookeeper}\n",
        Path("x.yml"),
    )


def test_the_data_directory_may_be_a_link() -> None:
    content = HADOOP.replace("/var/lib/zookeeper", "/hadoop/zookeeper")
    places = {"/hadoop/zookeeper": "/srv/zk", "/var/lib/zookeeper": "/srv/zk"}
    assert edited(content, places=places) is None
    with pytest.raises(StepFailed, match="dataDir=/hadoop/zookeeper, expected /var/lib/zookeeper"):
        edited(content, places=places | {"/var/lib/zookeeper": "/srv/other"})


def test_a_relative_data_directory_becomes_absolute() -> None:
    content = HADOOP.replace("/var/lib/zookeeper", "lib/zookeeper")
    places = {"/root/lib/zookeeper": "/var/lib/zookeeper", "/var/lib/zookeeper": "/var/lib/zookeeper"}
    assert edited(content, places=places) == HADOOP
    with pytest.raises(StepFailed, match=r"set zookeeper\.data_dir to /root/lib/zookeeper"):
        edited(content, places=places | {"/root/lib/zookeeper": "/root/lib/zookeeper"})


# observers and groups


def with_observer(voters: int = 3) -> Site:
    """Return a site whose last member observes."""
    hosts = [f"{{name: node{n}, address: 198.51.100.{10 + n}, roles: [zookeeper]}}" for n in range(1, voters + 1)]
    hosts.append(f"{{name: node{voters + 1}, address: 198.51.100.99, roles: [zookeeper], observer: true}}")
    return Site.parse(f"name: test\nhosts: [{', '.join(hosts)}]\n", Path("test.yml"))


def test_an_observer_of_the_parameters_observes_in_zoo_cfg() -> None:
    parameters = with_observer()
    line = "server.4=198.51.100.99:2888:3888:observer\n"
    voter, _ = settings(parameters, parameters.hosts[0])
    observer, _ = settings(parameters, parameters.hosts[3])
    assert voter.plan_on(state(HADOOP + line), frozenset()) is None
    change = changed(observer.plan_on(state(HADOOP + line), frozenset()))
    assert change.payload.content == f"{HADOOP}{line}peerType=observer\n".encode()
    assert observer.plan_on(state(change.payload.content), frozenset()) is None
    becomes_voter = changed(voter.plan_on(state(f"{HADOOP}{line}peerType = observer\n"), frozenset()))
    assert becomes_voter.payload.content == f"{HADOOP}{line}".encode()


def test_observers_need_voters_and_the_role() -> None:
    with pytest.raises(ParameterError, match="1 voting member: ZooKeeper needs at least 2 to accept observers"):
        with_observer(1)
    with pytest.raises(ParameterError, match="no effect, because a does not have the role zookeeper"):
        Site.parse("name: x\nhosts: [{name: a, address: a, roles: [docker], observer: true}]\n", Path("x.yml"))
    assert len(with_observer(3).having("zookeeper")) == 4  # and no warning about an even number


def test_groups_must_contain_the_members() -> None:
    message = r"group\.N contain the members 1, 2, 3, 4, expected 1, 2, 3"
    with pytest.raises(StepFailed, match=message):
        edited(HADOOP + "server.4=h:2888:3888\ngroup.1=1:2\ngroup.2=3:4\n")


# the dynamic file of 3.5 and later


def test_members_in_a_dynamic_file_are_not_written_to_zoo_cfg() -> None:
    observer = "\nserver.4=198.51.100.14:2888:3888:observer;0.0.0.0:2181"
    assert edited(STATIC, dynamic=DYNAMIC) is None
    assert edited(STATIC, dynamic=DYNAMIC + observer) is None
    assert edited(STATIC.replace("syncLimit=5", "syncLimit=7"), dynamic=DYNAMIC) == STATIC


@pytest.mark.parametrize(
    ("static", "file", "message"),
    [
        (STATIC, DYNAMIC.replace("100.12", "100.99"), r"server\.2 is 198\.51\.100\.99.*, expected 198\.51\.100\.12:2"),
        (STATIC, "\n".join(DYNAMIC.splitlines()[:2]), r"server\.3 is missing, expected"),
        (STATIC, DYNAMIC + "\nserver.4=h:2888:3888;2181", r"server\.4 is h:2888:3888;2181, expected none"),
        (STATIC, DYNAMIC.replace(":2181", ":2182"), r"server\.1 is .*2182, expected"),
        (STATIC, "", r"(?s)reconfig -add 'server\.N=HOST"),
        (STATIC + "server.1=198.51.100.11:2888:3888\n", DYNAMIC, r"has server\.1 beside dynamicConfigFile"),
        (STATIC, None, "which cannot be read"),
    ],
)
def test_other_members_in_the_dynamic_file_are_refused(static: str, file: str | None, message: str) -> None:
    with pytest.raises(StepFailed, match=message):
        edited(static, dynamic=file)


# real files


def prepared(root: Path) -> tuple[Site, Settings]:
    parameters = site_in(root)
    step, _ = settings(parameters)
    assert isinstance(step, Settings)
    return parameters, step


@pytest.fixture(params=PRESENT)
def local(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LocalHost:
    """This machine, with a login that starts in the test's directory."""
    monkeypatch.chdir(tmp_path)
    return LocalHost(request.param, tmp_path / "state")


@pytest.mark.parametrize("written", ["{root}/link", "{root}/conf/../data/", "./conf/../data"])
def test_the_same_directory_is_recognised_in_any_notation(tmp_path: Path, written: str, local: LocalHost) -> None:
    parameters, step = prepared(tmp_path)
    (tmp_path / "link").symlink_to(tmp_path / "data")
    value = written.format(root=tmp_path)
    lines = {**dict(step.values), "dataDir": value, **server_lines(parameters)}
    (tmp_path / "conf/zoo.cfg").write_text("".join(f"{key}={text}\n" for key, text in lines.items()))
    change = local.plan(step)
    if value.startswith("/"):
        assert change is None
    else:
        assert f"+dataDir={tmp_path / 'data'}" in changed(change).diff


def test_a_relative_directory_starts_where_zookeeper_was_started(tmp_path: Path) -> None:
    _, step = prepared(tmp_path)
    (tmp_path / "conf/zoo.cfg").write_text("dataDir=data\n")
    with subprocess.Popen(["sleep", "60"], cwd=tmp_path) as zookeeper:
        (tmp_path / "data/zookeeper_server.pid").write_text(str(zookeeper.pid))
        files = ConfigFiles(LocalHost("dash", tmp_path / "state").facts(), step.path, step.pid_file)
        resolved = files.resolved("data", step.data_dir)
        zookeeper.kill()
    assert resolved == [f"{tmp_path}/data"] * 2


def test_step_and_guard_read_the_dynamic_file(tmp_path: Path, local: LocalHost) -> None:
    parameters, step = prepared(tmp_path)
    static = STATIC.replace("/var/lib/zookeeper", str(tmp_path / "data"))
    (tmp_path / "conf/zoo.cfg").write_text(static.replace("/etc/zookeeper/conf", "conf"))  # relative
    with pytest.raises(StepFailed, match="which cannot be read"):
        local.plan(step)
    (tmp_path / "conf/zoo.cfg.dynamic.100000000").write_text(DYNAMIC)
    assert local.plan(step) is None
    member = RunningMember.read(parameters, local.facts())
    assert member.pid == ""
    assert set(member.config.servers) == {"server.1", "server.2", "server.3"}


# the daemon


def runs(written: float, dynamic: float | None = None) -> str:
    """The state of a member whose zoo.cfg, and dynamic file, were written so many seconds after its start."""
    host = running_member().write(ZOO_CFG, HADOOP if dynamic is None else STATIC, STARTED + written)
    if dynamic is not None:
        host.write(DYNAMIC_FILE, DYNAMIC, STARTED + dynamic)
    return host.facts()


def test_a_member_restarts_if_it_is_older_than_its_settings() -> None:
    step = service(site())
    assert step.restart_if_newer == ("/etc/zookeeper/conf/zoo.cfg", "/var/lib/zookeeper/myid")
    assert step.plan_on(runs(-10), frozenset()) is None
    assert changed(step.plan_on(runs(1), frozenset())).actions == ("stop", "start")


def test_a_member_restarts_if_it_runs_with_other_settings() -> None:
    differences = {"syncLimit": ("7", "5")}
    change = changed(service(site(), RunningSettings("7", differences)).plan_on(runs(-3010), frozenset()))
    assert (change.actions, change.diff) == (("stop", "start"), before_after(differences))
    assert service(site(), RunningSettings("7", {})).plan_on(runs(-3010), frozenset()) is None
    restarted_since = RunningSettings("6", differences)
    assert service(site(), restarted_since).plan_on(runs(-3010), frozenset()) is None


def test_a_zoo_cfg_that_zookeeper_wrote_is_no_reason_to_restart() -> None:
    """QuorumPeerConfig.editStaticConfig writes zoo.cfg right after the dynamic file, some time after the start."""
    written = runs(100.9, dynamic=100.5)
    assert service(site()).plan_on(written, frozenset()) is None
    assert service(site()).plan_on(runs(300, dynamic=100.5), frozenset()) is not None
    assert service(site()).plan_on(written, frozenset({"/etc/zookeeper/conf/zoo.cfg"})) is not None


def test_running_settings_are_unknown_without_an_answer() -> None:
    parameters = site(client_port=1)
    host = parameters.hosts[0].model_copy(update={"address": "127.0.0.1"})
    assert RunningMember("7", "java", ZooCfg(HADOOP)).settings(parameters, host) is None
    assert RunningMember("", "", ZooCfg(HADOOP)).settings(parameters, host) is None


# other members than those of the running ensemble

MEMBER = RunningMember("7", "java", ZooCfg(HADOOP))
STOPPED = RunningMember("", "", ZooCfg(HADOOP), has_served=True)
NEW = RunningMember("", "", ZooCfg("clientPort=2181\n"))


def member_with(old: str, new: str) -> RunningMember:
    return RunningMember("7", "java", ZooCfg(HADOOP.replace(old, new)))


def by_host(members: list[RunningMember]) -> dict[str, RunningMember]:
    return {f"node{number}": member for number, member in enumerate(members, start=1)}


SPLITTING = {
    "three become one": [MEMBER],
    "three become one, which is stopped": [STOPPED],
    "three stopped ones become five": [STOPPED] * 3 + [NEW] * 2,
    "three become five": [MEMBER] * 3 + [NEW] * 2,
    "a successor has another id": [member_with("server.3=198.51.100.13", "server.9=198.51.100.99")] * 2 + [NEW],
    "a successor has the same id": [member_with(".13:", ".99:")] * 2 + [NEW],
}
HARMLESS = {
    "first rollout": [NEW] * 3,
    "same members": [MEMBER] * 3,
    "host names instead of addresses": [member_with("198.51.100.1", "node")] * 3,
    "a reinstalled member": [MEMBER, MEMBER, NEW],
    "drift on one member": [MEMBER, MEMBER, member_with("server.3", "server.9")],
    "one former voter": [member_with("#\n", "server.4=old:2888:3888\n")] * 3,
    "foreign observers": [member_with("#\n", "server.4=a:1:2:observer\nserver.5=b:1:2:observer\n")] * 3,
    "all were rebooted": [STOPPED] * 3,
    "nothing has ever served": [RunningMember("", "", ZooCfg(HADOOP))],
}


@pytest.mark.parametrize("members", SPLITTING.values(), ids=SPLITTING)
def test_members_that_could_elect_a_second_leader_are_refused(members: list[RunningMember]) -> None:
    with pytest.raises(StepFailed, match=r"(?s)two leaders.*on node1: server\.1=.*operate change_members \S*test\.yml"):
        refuse_split(site(len(members)), by_host(members))


@pytest.mark.parametrize("members", HARMLESS.values(), ids=HARMLESS)
def test_members_whose_majorities_overlap_are_accepted(members: list[RunningMember]) -> None:
    refuse_split(site(len(members)), by_host(members))


def test_members_that_cannot_be_read_may_have_another_list() -> None:
    unread = RunningMember("", "", ZooCfg(""), problem="could not ask /proc")
    refuse_split(site(), by_host([MEMBER, MEMBER, unread]))
    for members in ([MEMBER, unread, unread], [NEW, NEW, unread]):
        with pytest.raises(StepFailed, match="node3: could not ask /proc"):
            refuse_split(site(), by_host(members))
