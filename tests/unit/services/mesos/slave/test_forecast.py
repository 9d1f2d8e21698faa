"""What a slave will do with new settings, from its state, its refusal or its files, as recorded from Mesos 0.28.0."""

from typing import Any

import pytest

from runbook.errors import HostUnreachable
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.files import LinkStatus
from runbook.hosts.facts.logs import JournalLines, MatchingLines
from runbook.hosts.facts.processes import Environments
from runbook.hosts.facts.system import BOOT_ID, OWN_CGROUPS, Capacity
from runbook.services.mesos.flags import SLAVE, slave_flags
from runbook.services.mesos.log_lines import DESTROYED
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.slave.effect import Forecast, table
from runbook.services.mesos.slave.forecast import ENDED_TASKS, forecast_host
from runbook.services.mesos.slave.tasks import live_tasks
from runbook.site import Site
from tests.support.models.daemons import start
from tests.support.models.given_facts import printing
from tests.support.models.mesos import MesosHost
from tests.support.recorded.mesos import payload, text
from tests.support.samples.mesos_site import site

SITE = site()
"""The parameters with which the slave runs."""
NARROWED = site(more='mesos: {slave: {ports: "[8401-8599,8601-9000]"}}')
LEADER = payload("three-masters/leader_state.json")
ID = "03027f2a-2478-484b-971f-9994934aaeb6-S1"
"""The slave whose refusals were recorded."""


def slave_host(
    *,
    slave_id: str = ID,
    entries: dict[str, str] | None = None,
    running: bool = True,
    refusal: str = "",
    touched_at: float = 100.0,
    booted: str = "a",
    work_dir: str = "/var/lib/mesos",
) -> MesosHost:
    """A host whose slave registered at second 200. With `entries`, its resources are a directory of these files."""
    flags = {name: value for name, value in slave_flags(SITE, SITE.hosts[0], docker=True).items() if value}
    flags["work_dir"] = work_dir
    files = dict(flags)
    if entries is not None:
        del files["resources"]
        files |= {f"resources/{name}": value for name, value in entries.items()}
        flags["resources"] = ";".join(f"{name}:{value}" for name, value in entries.items())
    flags |= {"master": SITE.mesos_zk, "log_dir": "/var/log/mesos"}
    host = MesosHost(journal=refusal).daemon(SLAVE).register(slave_id, work_dir)
    for name, value in files.items():
        host.write(f"/etc/mesos-slave/{name}", f"{value}\n", touched_at)
    variables = {"/etc/default/mesos": "LOGS=/var/log/mesos", "/etc/default/mesos-slave": "MASTER=`cat /etc/mesos/zk`"}
    for path, line in (variables | {"/etc/mesos/zk": SITE.mesos_zk}).items():
        host.write(path, f"{line}\n")
    if running:
        start(host, SLAVE, [f"--{name}={value}" for name, value in flags.items()])
    return host.write(f"{work_dir}/meta/boot_id", booted)


def forecast(parameters: Site, host: MesosHost, state: Any = None, leader: Any = LEADER) -> Forecast:
    listed = live_tasks(ClusterState.of(leader or {}))
    tasks = None if leader is None else {slave: tuple(map(str, live)) for slave, live in listed.items()}
    return forecast_host(parameters, parameters.hosts[0], host.facts(), state, tasks)


def running_slave(**resources: object) -> dict[str, Any]:
    """The recorded slave on the first host of the site, with its flags."""
    recorded = payload("three-masters/slave1_state.json")
    size = {"cpus": 2, "mem": 23081, "disk": 257024, "ports": "[8401-8599, 8601-9100]"}
    return {
        **recorded,
        "id": ID,
        "hostname": "198.51.100.11",
        "pid": "slave(1)@198.51.100.11:5051",
        "flags": {**recorded["flags"], "resources": "ports:[8401-8599,8601-9100]", "port": "5051"},
        "resources": {**recorded["resources"], **size, **resources},
        "attributes": {},
    }


def test_a_slave_that_runs_with_its_settings_is_unchanged() -> None:
    slave = forecast(SITE, slave_host(), running_slave())
    assert (slave.slave_id, slave.known_from, slave.restarts) == (ID, "the slave", False)
    assert not slave.needs_reset
    assert slave.outcome == "– unchanged"


def test_other_ports_need_a_reset_that_names_the_lost_tasks() -> None:
    slave = forecast(NARROWED, slave_host(), running_slave())
    assert slave.needs_reset
    assert list(map(str, slave.differences)) == ["resource ports: [8401-8599,8601-9100] -> [8401-8599,8601-9000]"]
    assert slave.tasks is not None
    assert [task.partition(" ")[0] for task in slave.tasks] == ["fixedmaster", "sleeper"]
    assert "(TASK_RUNNING, " in slave.tasks[0]


def test_without_a_leader_the_lost_tasks_are_unknown() -> None:
    slave = forecast(NARROWED, slave_host(), running_slave(), leader=None)
    assert slave.tasks is None
    assert "no master leads" in slave.outcome


@pytest.mark.parametrize(
    ("log", "difference"),
    [
        ("slave-incompatible-resources", "resource ports"),
        ("slave-incompatible-attributes", "resource ports"),
        ("slave-incompatible-hostname", "hostname"),
    ],
)
def test_a_refusal_to_start_shows_the_registered_settings(log: str, difference: str) -> None:
    refusal = text(f"three-masters/{log}.log")
    slave_id = refusal.rpartition('value: "')[2].partition('"')[0]
    slave = forecast(SITE, slave_host(running=False, refusal=refusal, slave_id=slave_id, touched_at=300))
    assert slave.known_from == "its refusal to start"
    assert difference in {difference.what for difference in slave.differences}
    assert slave.needs_reset


def test_a_refusal_of_an_earlier_registration_does_not_count() -> None:
    refusal = text("three-masters/slave-incompatible-resources.log")
    slave = forecast(SITE, slave_host(running=False, refusal=refusal, slave_id="another-S0", touched_at=300))
    assert (slave.known_from, slave.differences) == ("", ())


def test_files_show_the_registered_settings_if_they_are_older() -> None:
    slave = forecast(NARROWED, slave_host(running=False))
    assert slave.known_from == "its files, older than its registration"
    assert [difference.what for difference in slave.differences] == ["resource ports"]
    assert slave.needs_reset
    newer = forecast(NARROWED, slave_host(running=False, touched_at=300))
    assert (newer.known_from, newer.needs_reset) == ("", False)
    assert newer.outcome == "⚠ unknown until it is started"


def test_a_slave_that_never_registered_has_nothing_to_lose() -> None:
    slave = forecast(NARROWED, slave_host(slave_id="", running=False))
    assert (slave.needs_reset, slave.tasks, slave.outcome) == (False, (), "✓ registers for the first time")


def test_only_slaves_from_1_4_on_compare_their_settings_after_a_boot() -> None:
    host = slave_host(running=False, booted="b")
    assert not forecast(NARROWED, host).needs_reset
    later = site(more='mesos: {version: 1.4.0-2.0.1, slave: {ports: "[8401-8599,8601-9000]"}}')
    assert forecast(later, host).needs_reset


def test_another_work_dir_loses_the_tasks_as_well() -> None:
    slave = forecast(SITE, slave_host(work_dir="/tmp/mesos"), running_slave())
    assert list(map(str, slave.differences)) == ["work_dir: /tmp/mesos -> /var/lib/mesos"]
    assert slave.work_dir == "/tmp/mesos"


def test_a_change_of_the_machine_matters_at_the_next_restart() -> None:
    slave = forecast(SITE, slave_host(), running_slave(mem=12345))
    assert [difference.what for difference in slave.differences] == ["resource mem"]
    assert not slave.needs_reset
    assert "Mesos would refuse a restart" in slave.outcome


def test_a_setting_outside_the_registration_costs_no_task() -> None:
    longer = site(more="mesos: {slave: {executor_registration_timeout: 10mins}}")
    slave = forecast(longer, slave_host(), running_slave())
    assert (slave.restarts, slave.differences) == (True, ())
    assert slave.outcome == "✓ restarts, its tasks continue"


def test_a_directory_of_resources_is_joined_like_in_the_start_script() -> None:
    assert not forecast(SITE, slave_host(entries={"ports": "[8401-8599, 8601-9100]"}), running_slave()).restarts
    assert forecast(SITE, slave_host(entries={"ports": "[8401-8500]"}), running_slave()).restarts


def test_a_host_that_does_not_answer_has_no_forecast() -> None:
    slave = forecast_host(SITE, SITE.hosts[0], printing(Unknown("", HostUnreachable("no route to node1"))), None, None)
    assert slave.outcome == "unknown: no route to node1"
    assert list(table([slave]).frame["outcome"]) == [slave.outcome]


@pytest.mark.parametrize(
    "fact", [LinkStatus, BOOT_ID, OWN_CGROUPS, Capacity, JournalLines, MatchingLines, Environments]
)
def test_with_an_unknown_fact_there_is_no_forecast(fact: object) -> None:
    host = slave_host(running=False)
    host.given[fact] = Unknown("it failed")
    assert forecast(SITE, host).problem.endswith("it failed")


def test_the_host_shows_that_a_restart_ended_tasks() -> None:
    logged = slave_host()
    logged.log = text("operations/slave-restart-destroys-docker-task.log")
    hosts = slave_host(), logged, slave_host().write(ENDED_TASKS, "web.1\n")
    assert [forecast(SITE, host).has_destroyed for host in hosts] == [False, True, True]


def test_a_slave_that_the_leader_does_not_list_may_run_tasks() -> None:
    slave = forecast(NARROWED, slave_host(), running_slave(), leader={"slaves": [], "frameworks": []})
    assert (slave.needs_reset, slave.tasks) == (True, None)


def test_a_running_slave_whose_registration_was_cleared_loses_its_tasks() -> None:
    slave = forecast(NARROWED, slave_host(slave_id=""), running_slave())
    assert slave.outcome.startswith("⚠ its registration is missing in its work_dir: 2 tasks lost")


@pytest.mark.parametrize("running", [True, False])
def test_without_an_answer_of_the_slave_the_host_shows_whether_tasks_run(running: bool) -> None:
    host = slave_host(slave_id="", running=running)
    assert not forecast(NARROWED, host).abandons_tasks
    assert forecast(NARROWED, slave_host(slave_id="", running=running).hang_docker()).abandons_tasks
    assert forecast(NARROWED, host.execute(5, ID, "db.1")).outcome.endswith("its tasks are lost; the host runs db.1")


def test_the_executors_of_a_slave_that_the_leader_removed_do_not_continue() -> None:
    host = slave_host(running=False).execute(5, ID, "db.1")
    assert not forecast(SITE, host).interruption()
    removed = forecast(SITE, host, leader={"slaves": [], "frameworks": []})
    assert removed.outcome == "⚠ no leader lists this slave, so its start may end: db.1"


@pytest.mark.parametrize(
    ("version", "ends_tasks"),
    [
        *((version, True) for version in ("0.28.0", "1.0.4", "1.1.3", "1.2.2", "1.3.1", "1.4.0")),
        *((version, False) for version in ("1.2.3", "1.3.2", "1.4.1", "1.5.0")),
    ],
)
def test_the_releases_that_misread_the_unified_hierarchy(version: str, ends_tasks: bool) -> None:
    host = slave_host().write(OWN_CGROUPS.path, "1:name=systemd:/\n0::/\n")
    slave = forecast(site(more=f"mesos: {{version: {version}-2.0.1}}"), host, running_slave())
    assert (slave.slave_id, slave.unified_cgroup) == (ID, ends_tasks)


def test_a_task_that_ended_with_docker_was_not_ended_by_a_restart_of_the_slave() -> None:
    assert DESTROYED.search(text("operations/slave-restart-destroys-docker-task.log"))
    assert not DESTROYED.search(text("operations/slave-cleans-up-after-docker-restart.log"))
