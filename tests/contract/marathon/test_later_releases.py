"""The runbook's clients and checks with doubles of Mesos 1.11 and Marathon 1.8 (`doubles/common/releases.py`)."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
import requests
from rehearsal_support.daemons import Mesos, eventually
from rehearsal_support.marathons import SLEEP, Marathons, fresh
from rehearsal_support.programs import later_releases
from rehearsal_support.recordings import LATER_VERDICTS

from runbook.cluster.cluster import Cluster
from runbook.services.common.logs import find_milestones
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.questions import election_members
from runbook.services.mesos.client import Masters, MesosMaster
from runbook.services.mesos.flags import flag_value
from runbook.services.mesos.log_lines import ELECTION
from runbook.services.mesos.registrations import Registrations
from runbook.services.mesos.slave.maintenance import MachineMode, MachineState, MaintenanceMode
from runbook.site import Site

pytestmark = pytest.mark.long(part="servers")


@pytest.fixture(scope="module")
def later(zookeeper_for_doubles: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Marathons]:
    """Three masters, a slave and two instances of Marathon."""
    with later_releases(), Mesos(zookeeper_for_doubles, tmp_path_factory.mktemp("later")) as mesos:
        for _ in range(3):
            mesos.master("--max_slave_ping_timeouts=4", "--agent_ping_timeout=2secs", "--hostname=127.0.0.1", quorum=2)
        mesos.slave("--hostname=127.0.0.1")
        mesos.registered(1)
        with Marathons(mesos) as marathons:
            for _ in range(2):
                marathons.instance()
            marathons.leader()
            yield marathons


@pytest.fixture
def site(later: Marathons) -> Site:
    address, port = later.mesos.zookeeper.split(":")
    text = f"""
        name: later
        hosts: [{{name: node1, address: {address}, roles: [zookeeper, mesos_master, mesos_slave, marathon]}}]
        zookeeper: {{allow_even: true, client_port: {port}}}
        mesos: {{master: {{allow_even: true}}, slave: {{containerizers: mesos}}}}
        marathon: {{zk_path: {later.mesos.path.removesuffix("/mesos")}/marathon}}
    """
    return Site.parse(text, Path("later.yml"))


@pytest.fixture
def masters(later: Marathons) -> Iterator[Masters]:
    """The standbys first."""
    ordered = sorted(later.mesos.masters, key=lambda master: master is later.mesos.leader())
    with Masters(MesosMaster(master.url) for master in ordered) as clients:
        yield clients


def test_the_members_of_curators_latch_are_found(later: Marathons, site: Site) -> None:
    eventually(lambda: len(election_members(Cluster(site))) == 2, "both instances take part")
    leader, standby = election_members(Cluster(site))
    assert leader.address == later.leader().address != standby.address
    assert "-latch-" in leader.znode


def test_the_leader_tells_the_message_of_an_ended_task(later: Marathons, masters: Masters) -> None:
    url, name = f"{later.leader().url}/v2/apps", fresh("exits")
    requests.post(url, json={"id": name, "cmd": "exit 3", "cpus": 0.1, "mem": 32}, timeout=10).raise_for_status()
    try:
        eventually(lambda: masters.cluster().failures, "a task has failed")
        status = masters.leader().last_statuses()[masters.cluster().failures[0].id]
    finally:
        requests.delete(f"{url}/{name.lstrip('/')}?force=true", timeout=10).raise_for_status()
    assert (status["state"], status["message"]) == ("TASK_FAILED", "Command exited with status 3")


def test_marathon_has_not_the_faults_of_1_1_1(later: Marathons) -> None:
    leader, name = later.leader(), fresh("shop/worker")
    (task,) = leader.deploy({"id": name, **SLEEP, "dependencies": ["/outside"]})["tasks"]
    assert leader.ask("DELETE", f"/v2/apps{name}/tasks/{task['id']}").ok
    assert requests.post(f"{later.standby().url}/v2/apps{name}/restart", timeout=20).ok
    assert leader.ask("DELETE", f"/v2/apps{name}").ok
    leader.settle()


@pytest.mark.parametrize("name", ["network-old-bridge", "network-bridge", "network-named", "network-old-user"])
def test_an_update_of_an_app_keeps_its_network(later: Marathons, name: str) -> None:
    app = {**LATER_VERDICTS[name]["app"], "id": fresh(name)}
    with Marathon({"leader": later.leader().url}) as marathon:
        follow(marathon, marathon.put(app), deadline=60)
        follow(marathon, marathon.set_image(app["id"], "t:2"), deadline=60)
        assert [difference.field for difference in marathon.compare(app)[1]] == ["container.docker.image"]
        follow(marathon, marathon.put(app), deadline=60)
        assert marathon.put(app).outcome == "unchanged"
        follow(marathon, marathon.delete(app["id"]), deadline=60)


def test_a_standby_master_leads_to_the_state_and_its_flags(masters: Masters) -> None:
    standby, _, leader = masters.masters
    eventually(lambda: standby.view().leader == leader.address, "the standby names the leader")
    assert (standby.view().version, standby.view().quorum) == ("1.11.0", 2)
    flags = standby.state()["flags"]
    assert {"max_slave_ping_timeouts", "agent_ping_timeout", "agent_reregister_timeout"} <= flags.keys()
    names = "max_slave_ping_timeouts", "slave_ping_timeout", "slave_reregister_timeout"
    assert [flag_value(flags, name) for name in names] == ["4", "2secs", "10mins"]


def test_the_log_of_the_leader_shows_its_election(later: Marathons) -> None:
    def reached() -> bool:
        return {"is elected", "has the registry"} <= find_milestones(lines(), ELECTION).keys()

    def lines() -> list[str]:
        return later.mesos.leader().text().splitlines()

    assert eventually(reached, "the milestones are logged")


def test_a_drained_slave_that_was_away_is_reactivated(later: Marathons, site: Site, masters: Masters) -> None:
    host, slave = site.hosts[0], later.mesos.slaves[0]

    def machine() -> MachineState:
        return MachineState.ask(masters.leader(), host)

    def set_mode(mode: MachineMode) -> str:
        step = MaintenanceMode(host, mode)
        change = step.plan(step.read(masters))
        assert change is not None
        step.apply(masters, change)
        return change.summary

    with Marathon({"leader": later.leader().url}) as marathon:
        follow(marathon, marathon.put({"id": fresh("drained"), **SLEEP}), deadline=60)
    assert [set_mode("draining"), set_mode("down")] == ["DEACTIVATE_AGENT", "DRAIN_AGENT"]
    eventually(lambda: machine().has_drained().holds and not machine().tasks, "the task has ended")

    slave.signal(signal.SIGSTOP)
    eventually(lambda: machine().slave is None, "the leader no longer lists the slave", 90)
    slave.signal(signal.SIGCONT)
    eventually(lambda: machine().slave, "the slave is back", 90)
    state = masters.leader().state()
    outcome = Registrations.of({"node1": slave.url.removeprefix("http://")}, state).registered(["node1"])
    assert (outcome.holds, outcome.text) == (False, "node1: deactivated, so it receives no tasks")

    assert set_mode("up") == "REACTIVATE_AGENT"
    eventually(lambda: machine().tasks, "the app runs again", 90)
