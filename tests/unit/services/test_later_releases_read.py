"""What differs in later releases of Mesos and Marathon, with input in the form of their sources.

Sources: `support/packaging` and the messages of Mesos 1.11.0; `Events.scala` and `Main.scala` of Marathon 1.8.222.
"""

from collections.abc import Iterator
from contextlib import nullcontext

import pytest

from runbook.cluster.causes import Area
from runbook.cluster.cluster import Cluster
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import StepFailed
from runbook.operations.drain import ReturnSlaves
from runbook.pages.board.readers import event_of
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.running import running_differences
from runbook.services.marathon import questions
from runbook.services.marathon.client import InstanceView, Marathon
from runbook.services.marathon.instances import checks, steps
from runbook.services.marathon.questions import election_members
from runbook.services.mesos import steps as mesos
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.model import SlaveDrain, SlaveRecord
from runbook.services.mesos.registrations import Registrations
from runbook.services.mesos.slave import forecast
from runbook.services.mesos.slave import steps as slave_steps
from runbook.services.mesos.slave.maintenance import MachineState
from runbook.services.mesos.slave.packaging import SlavePackaging
from runbook.services.mesos.slave.reset import EndLeftoverTasks
from runbook.services.mesos.workload import MesosWorkload
from runbook.services.syslog import steps as syslog
from tests.support.doubles.http_server import Loopback, Request, answer
from tests.support.doubles.slaves import SITE, FakeSlaves
from tests.support.logged_ids import logged_ids
from tests.support.models.daemon_settings import first_settings, new
from tests.support.models.daemons import start, write_unit, write_variables
from tests.support.models.mesos import MesosHost
from tests.support.recorded.mesos import payload
from tests.support.samples.mesos_site import site

APACHE = site(more="mesos: {version: 1.11.0-1.el7}")
MARATHON_1_8 = site(more="mesos: {version: 1.11.0-1.el7}\nmarathon: {version: 1.8.222-1.el7}")

# the packages of Mesos


@pytest.mark.parametrize(
    ("parameters", "program"),
    [
        ("version: 0.28.0-2.0.16.centos701406", "mesos-slave"),
        ("version: 1.11.0-2.0.1.el7", "mesos-slave"),
        ("version: 1.5.3-1.el7", "mesos-agent"),
        ("version: 1.11.0-1.el7, packaging: mesosphere", "mesos-slave"),
        ("version: 1.11.0-2.0.1.el7, packaging: apache", "mesos-agent"),
    ],
)
def test_the_packaging_follows_from_the_version_unless_it_is_given(parameters: str, program: str) -> None:
    assert site(more=f"mesos: {{{parameters}}}").mesos.slave_program == program


def test_no_step_uses_the_files_that_apaches_slave_ignores(monkeypatch: pytest.MonkeyPatch) -> None:
    host = APACHE.hosts[0]
    service = slave_steps.slave_service(APACHE, host)
    all_steps = *first_settings(APACHE, mesos.SLAVE), *mesos.drift(APACHE, new(APACHE, mesos.SLAVE)), service
    asked = [fact for step in all_steps for fact in step.needed_facts]
    model, answer_of = MesosHost().daemon(mesos.SLAVE).register("a-S0", "/tmp/mesos"), MesosHost.answer
    monkeypatch.setattr(MesosHost, "answer", lambda model, fact: asked.append(fact) or answer_of(model, fact))
    assert forecast.forecast_host(APACHE, host, model.facts(), None, {}).slave_id == "a-S0"
    text = " ".join(word for fact in asked for word in fact.arguments)
    for ignored in "/etc/mesos-slave", "/etc/default/mesos-slave", "mesos-slave.INFO":
        assert ignored not in text
        assert ignored.replace("slave", "agent") in text
    assert service.name == "mesos-slave"
    assert syslog.daemons(APACHE, host) == ["mesos-master", "mesos-agent"]


@pytest.mark.parametrize(
    ("unit", "message"),
    [("mesos-slave.service slave", "reads /etc/mesos-slave"), ("mesos-agent.service agent", "as Clusterd does")],
)
def test_another_packaging_is_refused_with_its_cause(unit: str, message: str) -> None:
    step = SlavePackaging(APACHE.mesos)
    assert with_unit("mesos-slave.service agent").plan(step) is MesosHost().plan(step) is None
    with pytest.raises(StepFailed, match=message):
        with_unit(unit).plan(step)


def with_unit(unit: str) -> MesosHost:
    """A host whose package of Mesos has this unit, which calls the start script with the word after its name."""
    name, argument = unit.split()
    path = f"/usr/lib/systemd/system/{name}"
    host = MesosHost(owners={path: "mesos"}).install("mesos", "1.11.0-1.el7")
    return host.write(path, f"[Service]\nExecStart=/usr/bin/mesos-init-wrapper {argument}\n")


# slaves


def test_a_slave_that_comes_back_deactivated_is_reactivated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runbook.engine.checks.poll", lambda ask, **options: ask())
    cluster = FakeSlaves(monkeypatch)
    away = cluster.slaves.pop("node3") | {"capabilities": ["AGENT_DRAINING"]}
    drained = {"active": False, "deactivated": True, "drain_info": {"state": "DRAINED"}}

    def post(method: str, path: str, body: dict[str, str]) -> None:
        cluster.requests.append(body["type"])
        cluster.slaves["node3"] = away | {"deactivated": False}

    cluster.endpoint.request = post
    monkeypatch.setattr(Hosts, "apply", lambda hosts, steps: cluster.slaves.setdefault("node3", away | drained))
    ReturnSlaves.included(Hosts.of(SITE, mode=Mode.APPLY))._return_slave(SITE.hosts[2])
    assert cluster.requests == ["REACTIVATE_AGENT"]


@pytest.mark.parametrize(("state", "holds"), [("DRAINING", False), ("DRAINED", True)])
def test_a_slave_is_reactivated_only_after_its_drain(state: str, holds: bool) -> None:
    assert MachineState(SlaveRecord("S0", drain_info=SlaveDrain(state)), (), None, ()).has_drained().holds is holds


@pytest.mark.parametrize("active", [True, False])
def test_a_second_slave_on_a_host_is_not_taken_for_its_own(active: bool) -> None:
    state = payload("nine-chapters/leader_state.json")
    own = state["slaves"][0] | {"active": active}
    second = own | {"id": "by hand", "active": True, "pid": own["pid"].replace(":5051", ":5052")}
    registrations = Registrations.of({"node": own["pid"].partition("@")[2]}, state | {"slaves": [own, second]})
    assert registrations.slaves["node"].pid == own["pid"]
    assert [slave.pid for slave in registrations.at_other_ports("node")] == [second["pid"]]


def test_a_host_with_two_slaves_cannot_be_drained(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = FakeSlaves(monkeypatch)
    own = cluster.slaves["node3"]
    cluster.slaves["by hand"] = own | {"id": "by hand", "pid": own["pid"].replace(":5051", ":5052")}
    with masters_of(SITE) as masters:
        outcome = MachineState.ask(masters.leader(), SITE.hosts[2]).accounts_for_tasks(None, "node3")
    assert (outcome.holds, outcome.text.partition(":")[0]) == (False, "the host runs several slaves")


@pytest.mark.parametrize(("slave", "left"), [("a-S0", True), ("a-S1", False)])
def test_a_container_without_the_slave_in_its_name_is_found_by_its_sandbox(slave: str, left: bool) -> None:
    sandbox = f"/var/lib/mesos/slaves/{slave}/frameworks/F/executors/db.1/runs/c1"
    mounts = [
        {"Source": sandbox, "Destination": "/mnt/mesos/sandbox", "RW": True},
        {"Source": "/srv/db", "Destination": "/db", "RW": True},
    ]
    host = MesosHost().register("a-S1").contain("mesos-c1", "mysql", mounts).contain("mesos-dns", "dns")
    change = host.plan(EndLeftoverTasks(("/var/lib/mesos",)))
    assert (change and change.actions) == (("mesos-c1",) if left else None)
    assert "/srv/db" in MesosWorkload.read(host.facts()).running(slave)[0]


# Marathon


def test_curators_latch_counts_beside_the_placeholders_of_1_3(monkeypatch: pytest.MonkeyPatch) -> None:
    znodes = {
        "/marathon/leader": {"member_-00000000": b"a:8080"},
        "/marathon/leader-curator": {"_c_1-latch-0000000007": b"a:8080", "_c_2-latch-0000000003": b"b:8080"},
    }
    monkeypatch.setattr(questions, "session_of", lambda site: nullcontext())
    monkeypatch.setattr(questions, "read_children", lambda zookeeper, path: znodes[path])
    assert [member.address for member in election_members(Cluster(SITE))] == ["b:8080", "a:8080"]


def test_hints_name_the_variables_from_1_5_on() -> None:
    instances = checks.Instances({"a": InstanceView("a", "a:8080", leader="a:8080")}, (), version="1.8.222")
    assert "MARATHON_ZK in /etc/default/marathon" in str(instances.led().hint)


def test_events_are_read_from_the_leader() -> None:
    def lead(request: Request) -> Iterator[bytes]:
        yield answer(200, b'data: {"eventType": "x"}\n\n')

    with Loopback(lead) as leader:
        named = {"leader": leader.url.removeprefix("http://")}
        with Loopback(lambda request: iter([answer(200, named)])) as standby:
            with Marathon({"standby": standby.url, "leader": leader.url}) as marathon:
                assert list(filter(None, marathon.events())) == [{"eventType": "x"}]
            assert [request.target for request in standby.requests] == ["/v2/leader"]


def test_an_event_about_an_instance_shows_its_app_and_condition() -> None:
    event = event_of({"eventType": "instance_changed_event", "runSpecId": "/web", "condition": "Killed", "host": "a"})
    assert event == event_of(
        {"eventType": "instance_changed_event", "appId": "/web", "taskStatus": "TASK_KILLED", "host": "a"}
    )


def test_a_process_of_1_8_is_compared_with_its_variables() -> None:
    source, file = steps.flag_source(MARATHON_1_8), "/etc/default/marathon"
    host = write_variables(MesosHost(), file, {"MARATHON_HOSTNAME": "a"})
    write_unit(host, "marathon", f"EnvironmentFile={file}", "ExecStart=/usr/share/marathon/bin/marathon")
    start(host, "marathon", (), {"MARATHON_HOSTNAME": "a"})
    assert running_differences(Flags.read(source, host.facts()), frozenset()) == {}
    start(host, "marathon", (), {"MARATHON_HOSTNAME": "b"})
    differences = running_differences(Flags.read(source, host.facts()), frozenset())
    assert differences == {"process, MARATHON_HOSTNAME": ("b", f"a ({file})")}


# fatal messages


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("Flag 'work_dir' is required, but it was not provided", "mesos.flag-missing"),
        ("Failed to load flag 'gc_delay': Failed to load value '3': Invalid duration", "mesos.invalid-flag"),
        ("Flag 'slave_ping_timeout' is already loaded via name 'agent_ping_timeout'", "mesos.flag-twice"),
        ("Failed to create a master detector: Expecting 'zk://' at the beginning", "mesos.zk-url-invalid"),
        ("Failed to initialize: Failed to bind on 192.0.2.1:5051: Address already in use", "mesos.cannot-bind"),
        ("Failed to bind on 192.0.2.1:5051: Cannot assign requested address", "mesos.cannot-bind"),
        ("listen tcp 0.0.0.0:8401: bind: address already in use", "app.port-taken"),
        ("Failed to create agent work directory '/x': Permission denied", "mesos.directory-denied"),
        ("Failed to recover the log: IO error: lock /x/replicated_log/LOCK: unavailable", "mesos.replica-locked"),
        ("Failed to recover the log: Corruption: 1 missing files", "mesos.replica-damaged"),
        ("Marked agent a-S0 (node1) unreachable: health check timed out", "mesos.slave-marked-unreachable"),
        ("Post-recovery agent removal limit exceeded! After 10mins", "mesos.removal-limit"),
        ("Master master@192.0.2.1:5050 refused authentication", "mesos.authentication-refused"),
        ("Failed to determine agent resources: Bad value for resources", "mesos.resources-invalid"),
        ("Configuration change not permitted under 'additive' policy: Value of", "mesos.change-not-permitted"),
        ("Failed to create docker: Timed out getting docker version", "mesos.slave-needs-docker"),
        ("Failed to create docker: Insufficient version '1.7.1' of Docker", "mesos.docker-too-old"),
        ("Lost leadership after indecisive election... committing suicide!", "mesos.leadership-lost"),
        ("Refusing to create a new Framework ID while there are existing instances.", "marathon.framework-id-missing"),
        ("Migration from 1.9.0 is not supported as it is newer than 1.8.0.", "marathon.state-too-new"),
        ("Migration from versions < 1.4.0 are not supported. Your version: 1.1.1", "marathon.state-too-old"),
        (
            "Migration is already in progress; /migration-in-progress node already exists",
            "marathon.migration-unfinished",
        ),
        (
            "Found libmesos version 1.2.0 is incompatible with minimum required version: 1.5.0",
            "marathon.libmesos-too-old",
        ),
        ("java.lang.OutOfMemoryError: Java heap space", "daemon.java-memory"),
        ("KeeperErrorCode = NoAuth for /marathon/state", "marathon.zookeeper-denies"),
    ],
)
def test_a_fatal_message_has_one_cause(line: str, name: str) -> None:
    assert logged_ids([line], Area.MASTERS, Area.SLAVES, Area.MARATHON, Area.APPS) == [name]
