"""Clusters that other tools set up are adopted, read, backed up and taken over, by the commands of an operator.

The expected values are those in the scripts of `rehearsal.layouts`. `inventory.py` reads what the commands did.
A test without a mark `layouts` runs on every layout.
"""

import json
import os
import re
import tarfile
from collections.abc import Iterator
from dataclasses import replace
from operator import attrgetter
from pathlib import Path

import pytest
import yaml

from rehearsal import Lab
from rehearsal.layouts import LAYOUTS
from rehearsal.layouts.installer import lay_out
from runbook.site import Site
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Journal
from tests.support.lab.inventory import Inspector, Inventory, Traces
from tests.support.lab.workstation import Workstation, assert_idle

pytestmark = pytest.mark.long(part="layouts")

FIRST_HOST = {"ansible": "node1", "puppet": "node2", "chef": "node3", "debian": "node1", "containers": "node2"}
"""The node whose address `adopt` is given."""
NOT_COMPARED = {"debian": 3, "containers": 3}
"""The exit status of `adopt` where a host is read-only."""

taken_over = pytest.mark.layouts("ansible", "puppet", "chef")
"""With RPM and systemd on every node, all chapters apply."""
on_debian = pytest.mark.layouts("debian")
in_containers = pytest.mark.layouts("containers")

COMMON_VALUES = {
    "mesos.cluster": "shop",
    "mesos.master.port": 5050,
    "mesos.slave.cpus": 2,
    "mesos.slave.mem": 2048,
    "mesos.slave.containerizers": "docker,mesos",
    "mysql.host": "node2",
    "mysql.host_port": 31306,
    "mysql.volume": "/srv/mysql",
    "mysql.database": "shop",
    "mysql.user": "clerk",
    "registry.port": 5000,
}
VALUES = {
    "ansible": {
        "zookeeper.log_dir": "/var/log/zookeeper",
        "zookeeper.home": "/opt/zookeeper-3.4.12",
        "zookeeper.conf_dir": "/opt/zookeeper-3.4.12/conf",
        "zookeeper.sync_limit": 2,
        "mesos.zk_path": "/mesos-shop",
        "mesos.master.work_dir": "/var/mesos",
        "mesos.slave.work_dir": "/var/mesos",
        "registry.container": "docker-registry",
        "registry.data_dir": "/opt/registry",
    },
    "puppet": {
        "zookeeper.log_dir": "/var/log/zookeeper",
        "zookeeper.conf_dir": "/etc/zookeeper/conf",
        "mesos.master.work_dir": "/var/lib/mesos",
        "mesos.slave.work_dir": "/var/lib/mesos-agent",
        "mesos.slave.executor_registration_timeout": "4mins",
        "registry.container": "hub",
        "registry.data_dir": "/srv/images",
    },
    "chef": {
        "zookeeper.log_dir": "/var/log/zookeeper",
        "zookeeper.home": "/opt/zookeeper/current",
        "zookeeper.data_dir": "/data/zookeeper",
        "zookeeper.init_limit": 12,
        "mesos.master.work_dir": "/data/mesos/master",
        "mesos.slave.work_dir": "/data/mesos/slave",
        "mesos.slave.executor_registration_timeout": "6mins",
        "marathon.http_port": 8090,
        "marathon.zk_path": "/marathon-shop",
        "registry.container": "images",
        "registry.data_dir": "/data/registry",
    },
    "debian": {
        "zookeeper.log_dir": "/var/log/zookeeper",
        "zookeeper.home": "/usr/share/zookeeper",
        "zookeeper.user": "zookeeper",
        "mesos.version": "0.28.0-2.0.16.debian81",
        "mesos.slave.work_dir": "/var/lib/mesos-slave",
        "marathon.version": "1.1.1-1.0.472.debian81",
        "docker.package": "docker.io",
        "registry.data_dir": "/var/lib/docker-registry",
    },
    "containers": {
        "zookeeper.data_dir": "/srv/zookeeper",
        "mesos.version": "0.28.0",
        "mesos.master.work_dir": "/srv/mesos/master",
        "mesos.master.log_dir": "/srv/mesos/log",
        "mesos.slave.work_dir": "/srv/mesos/slave",
        "marathon.version": "1.1.1",
        "registry.data_dir": "/srv/registry",
    },
}
START_FILES = {
    "ansible": {"etc/default/mesos-slave", "opt/zookeeper-3.4.12/conf/zookeeper-env.sh", "etc/docker/daemon.json"},
    "puppet": {
        "etc/zookeeper/conf/environment",
        "etc/sysconfig/marathon",
        "etc/sysconfig/docker",
        "etc/hub/config.yml",
    },
    "chef": {"etc/mesos-chef/mesos-slave", "opt/marathon/wrapper", "etc/systemd/system/docker.service"},
    "debian": {"etc/default/docker", "etc/default/marathon", "etc/zookeeper/conf/environment", "etc/init.d/zookeeper"},
    "containers": {"etc/docker/daemon.json"},
}
"""Files of node1 with settings that are nowhere else."""


TRUE_WARNINGS = {"daemon.not-at-boot", "backup.not-examined", "backup.never-proved"}
"""What the daily check rightly warns of in some layouts, and without a store or a proof."""
OPEN = {f"authentication.{service}-open" for service in ("zookeeper", "master", "marathon", "registry")}
"""No layout has authentication."""


@pytest.fixture(scope="module", params=FIRST_HOST)
def inspector(request: pytest.FixtureRequest, lab: Lab, ask: Ask) -> Iterator[Inspector]:
    lab.reset(lab.nodes[0])  # a layout that is there already may have been taken over
    lay_out(lab, LAYOUTS[request.param])
    yield Inspector(lab, LAYOUTS[request.param], ask)
    lab.reset(*lab.nodes)


@pytest.fixture(scope="module")
def before(inspector: Inspector) -> Inventory:
    return inspector.inventory()


@pytest.fixture(scope="module")
def workstation(
    inspector: Inspector, before: Inventory, lab: Lab, tmp_path_factory: pytest.TempPathFactory
) -> Workstation:
    name = inspector.layout.name
    return Workstation.adopting(lab, FIRST_HOST[name], tmp_path_factory.mktemp(name), NOT_COMPARED.get(name, 0))


@pytest.fixture(scope="module")
def unmarked(workstation: Workstation, tmp_path_factory: pytest.TempPathFactory) -> Workstation:
    """A workstation whose `shop.yml` has no `read_only`, like the files of earlier releases."""
    other = replace(workstation, directory=tmp_path_factory.mktemp("unmarked"))
    text, count = re.subn(r"(?m)^ +read_only: true.*\n", "", (workstation.directory / "shop.yml").read_text())
    assert count
    (other.directory / "shop.yml").write_text(text)
    (other.directory / "store").symlink_to(workstation.directory / "store")
    return other


@pytest.fixture(scope="module")
def backup(workstation: Workstation) -> Path:
    """The record of a backup into `store`."""
    return workstation.record("backup", "backup", "make", "shop.yml", "--directory", "store", "--unencrypted")


def assert_verified(workstation: Workstation, site: str, inspector: Inspector) -> None:
    """Assert that a verify finds no drift. It is incomplete where a host cannot be compared."""
    is_whole = inspector.layout.name not in NOT_COMPARED
    record = workstation.record("verify", "verify", site, statuses=(0 if is_whole else 1,))
    assert Journal.of(record).having("record_closed", outcome="ok" if is_whole else "incomplete")
    assert_idle(record)


def test_the_layout_has_tasks_rows_and_images(before: Inventory, inspector: Inspector, lab: Lab) -> None:
    assert {app: len(tasks) for app, tasks in before.tasks.items()} == {"shop_web": 3, "shop_worker": 3, "shop_db": 1}
    assert before.rows == ["1\tkettle", "2\tteapot", "3\tsaucer"]
    assert before.images.keys() == {"mysql:shop", "shop/worker:1"}
    lay_out(lab, inspector.layout)
    assert inspector.inventory() == before


def test_adopt_finds_each_host_once(workstation: Workstation, inspector: Inspector, lab: Lab) -> None:
    roles = {node.name: {"mesos_slave", "docker"} for node in lab.nodes}
    roles[inspector.layout.registry].add("registry")
    for node in lab.nodes[: inspector.layout.members]:
        roles[node.name] |= {"zookeeper", "mesos_master", "marathon"}
    hosts = yaml.safe_load((workstation.directory / "shop.yml").read_text())["hosts"]
    assert {host["name"]: set(host["roles"]) for host in hosts} == roles


def test_adopt_finds_the_values_in_force(workstation: Workstation, inspector: Inspector) -> None:
    site = Site.load(workstation.directory / "shop.yml")
    expected = COMMON_VALUES | VALUES[inspector.layout.name]
    assert {name: attrgetter(name)(site) for name in expected} == expected


def test_status_finds_all_well(workstation: Workstation) -> None:
    output = workstation.run("status", "shop.yml", "--json")
    assert [app for app in ("shop/web", "shop/worker", "shop/db") if app not in output] == []


def test_the_rules_find_nothing_false(workstation: Workstation) -> None:
    output = workstation.operate("rules", "operate", "cluster_check", "shop.yml", "--json", statuses=(3,))
    findings = json.loads(output)["results"][0]["rows"]
    others = [item for item in findings if item["severity"] != "note"]  # healthy servers log errors too
    assert {item["id"] for item in others} <= TRUE_WARNINGS, others


@pytest.mark.usefixtures("backup")
def test_a_backup_has_the_rows_images_and_settings(
    workstation: Workstation, before: Inventory, inspector: Inspector
) -> None:
    for part in ("database", "registry", "configuration"):
        workstation.run("backup", "extract", "store", "--only", part, "--to", part)
    directory = workstation.directory
    dump = b"".join(file.read_bytes() for file in (directory / "database").rglob("*") if file.is_file())
    assert [row for row in before.rows if row.split()[1].encode() not in dump] == []
    assert {file.name for file in directory.glob("registry/manifests/sha256/*")} == set(before.images.values())
    with tarfile.open(directory / "configuration/node1.tar") as archive:
        assert START_FILES[inspector.layout.name] - set(map(os.path.normpath, archive.getnames())) == set()


@pytest.mark.usefixtures("backup")
def test_the_backup_is_proved(workstation: Workstation) -> None:
    record = workstation.record("proof", "backup", "verify", "store", "--restore", "shop.yml")
    assert [check["holds"] for check in Journal.of(record).having("check")] == [True, True]


@pytest.mark.usefixtures("backup")
def test_the_daily_check_finds_nothing_about_versions_or_software(
    workstation: Workstation, inspector: Inspector
) -> None:
    words = "operate", "cluster_check", "shop.yml", "-p", "backups=store", "--json"
    output = workstation.operate("daily", *words, statuses=(0, 3))
    rows = [row for result in json.loads(output)["results"] if result["kind"] == "findings" for row in result["rows"]]
    alarms = [row for row in rows if row["severity"] in ("warning", "problem", "unknown")]
    assert {row["id"] for row in alarms} <= TRUE_WARNINGS | OPEN, alarms
    output = "\n".join("{severity}: {subject}: {cause}: {evidence}".format_map(row) for row in rows)
    assert "software: the last backup is recent" in output
    assert "problem:" not in output
    findings = re.findall(r"(?m)^ *(?:warning|unknown): .*(?:version|rebuilt|not whole).*", output)
    assert findings == []


def test_export_has_every_app_and_the_data_of_mysql(workstation: Workstation) -> None:
    workstation.run("export", "compose", "shop.yml", "--to", "export", statuses=(3,))
    apps = json.loads((workstation.directory / "export/report.json").read_text())["apps"]
    data = {app["id"]: [move["path"] for move in app["data"]] for app in apps}
    assert data == {"/shop/web": [], "/shop/worker": [], "/shop/db": ["/srv/mysql"]}


def test_plan_verify_and_apply_leave_everything_as_it_is(
    workstation: Workstation, before: Inventory, inspector: Inspector, lab: Lab, ask: Ask
) -> None:
    traces = Traces.read(lab, ask)
    assert_idle(workstation.record("plan", "plan", "shop.yml"))
    assert_verified(workstation, "shop.yml", inspector)
    assert_idle(workstation.record("apply", "apply", "shop.yml", "--yes"))
    assert Traces.read(lab, ask) == traces
    assert inspector.inventory() == before


@taken_over
def test_a_restart_of_zookeeper_and_a_new_registry_keep_everything_else(
    workstation: Workstation, before: Inventory, inspector: Inspector
) -> None:
    parameters = yaml.safe_load((workstation.directory / "shop.yml").read_text())
    parameters["zookeeper"]["init_limit"] = 20
    parameters["registry"]["delete_enabled"] = True
    (workstation.directory / "edited.yml").write_text(yaml.safe_dump(parameters, sort_keys=False))
    workstation.record("edited", "rollout", "edited.yml", "--mode", "apply", "--yes", "--chapters", "1,7")
    now = inspector.inventory()
    assert {name.split()[1] for name, _ in now.pids.items() - before.pids.items()} >= {"zookeeper", "registry"}
    changed = {
        name.split()[2]
        for name in before.settings | now.settings
        if now.settings.get(name) != before.settings.get(name)
    }
    assert changed == {"initLimit", "REGISTRY_STORAGE_DELETE_ENABLED"}
    assert (now.tasks, now.rows, now.images) == (before.tasks, before.rows, before.images)


# Debian: node3 has no systemd

WITH_SYSTEMD = "--hosts", "node1,node2"


@on_debian
def test_the_backup_has_the_installed_files_and_the_jobs(workstation: Workstation, backup: Path) -> None:
    workstation.run("backup", "extract", "store", "--only", "software", "--to", "software")
    assert (workstation.directory / "software/installed/mesos-0.28.0-2.0.16.ubuntu1404.tar.gz").exists()
    workstation.run("backup", "extract", "store", "--only", "configuration", "--to", "jobs")
    with tarfile.open(workstation.directory / "jobs/node3.tar") as archive:
        assert {"etc/init/marathon.conf", "etc/init.d/zookeeper"} <= set(map(os.path.normpath, archive.getnames()))


@on_debian
def test_verify_judges_the_daemons_of_systemd_only(unmarked: Workstation) -> None:
    record = unmarked.record("verify", "rollout", "shop.yml", "--mode", "verify", "--chapters", "0-5", statuses=(1,))
    assert Journal.of(record).having("record_closed", outcome="incomplete")
    steps = Journal.of(record).steps()
    assert steps["node1", "rpm marathon"]["status"] == "ok"
    for daemon in ("zookeeper", "mesos-master", "mesos-slave", "docker"):
        assert steps["node1", f"service {daemon}"]["status"] == "ok"
    skipped = {step["summary"] for (host, name), step in steps.items() if host == "node3" and "image" not in name}
    assert skipped == {"not evaluated: the host does not run systemd"}


@on_debian
def test_upgrades_and_changes_without_systemd_are_refused(
    unmarked: Workstation, before: Inventory, inspector: Inspector
) -> None:
    apply = "--mode", "apply", "--yes"
    upgrade = unmarked.edited("upgrade", "mesos", version="0.28.2-2.0.27.debian81")
    change = unmarked.edited("change", "zookeeper", init_limit=20)
    refusals = {
        "upgrade": (("rollout", upgrade, "--chapters", "2", *WITH_SYSTEMD), "installs only with RPM"),
        "change": (("rollout", change, "--chapters", "1"), "does not run systemd"),
        "drain": (("operate", "drain_slaves", "shop.yml", "-p", "hosts=node1,node3"), "does not run systemd"),
    }
    for name, (words, cause) in refusals.items():
        record = unmarked.record(name, *words, *apply, statuses=(1,))
        assert cause in (record / "journal.jsonl").read_text()
    assert inspector.inventory() == before


@on_debian
def test_the_members_with_systemd_restart_with_a_new_setting(
    workstation: Workstation, before: Inventory, inspector: Inspector, lab: Lab, ask: Ask
) -> None:
    ask(lab.node("node1"), "systemctl daemon-reload")  # it generates the unit of the init script again
    change = workstation.edited("change", "zookeeper", init_limit=20)
    workstation.record("restart", "rollout", change, "--mode", "apply", "--yes", "--chapters", "1")
    now = inspector.inventory()
    assert {name for name, _ in now.pids.items() - before.pids.items() if "zookeeper" in name} == {
        "node1 zookeeper",
        "node2 zookeeper",
    }
    assert [now.settings[f"node{number} zookeeper initLimit"] for number in (1, 2, 3)] == ["20", "20", "10"]
    assert (now.tasks, now.rows) == (before.tasks, before.rows)


@on_debian
def test_a_slave_with_systemd_is_drained_and_returns(workstation: Workstation, inspector: Inspector) -> None:
    for operation in ("drain_slaves", "return_slaves"):
        workstation.record(operation, "operate", operation, "shop.yml", "-p", "hosts=node1", "--mode", "apply", "--yes")
    assert len(inspector.inventory().tasks["shop_web"]) == 3


# Containers: all daemons but Docker run in one

DAEMONS = {"zookeeper", "mesos-master", "mesos-slave", "marathon"}


@pytest.mark.usefixtures("backup")
@in_containers
def test_the_backup_has_the_definitions_of_the_containers(workstation: Workstation) -> None:
    workstation.run("backup", "extract", "store", "--only", "configuration", "--to", "definitions")
    saved = json.loads((workstation.directory / "definitions/node2.containers.json").read_text())
    assert saved.keys() == DAEMONS
    assert "MESOS_QUORUM=2" in saved["mesos-master"]["container"]["Config"]["Env"]
    assert "initLimit=10" in saved["zookeeper"]["files"]["/conf/zoo.cfg"]
    assert saved["zookeeper"]["files"]["/data/myid"] == "2\n"


@in_containers
def test_collect_has_the_logs_of_the_containers_but_not_their_variables(workstation: Workstation) -> None:
    words = "operate", "collect", "shop.yml", "-p", "hosts=node1", "-p", "source_seconds=120"
    files = workstation.record("collect", *words) / "collect/node1"
    logs = (files / "daemon-logs.txt").read_text()
    assert set(re.findall(r"(?m)^==> (\S+) <==\n\d{4}-", logs)) >= DAEMONS - {
        "marathon"
    }  # a standby's double is silent
    assert "==> marathon <==" in logs
    assert '"MESOS_QUORUM=***"' in (files / "daemon-containers.json").read_text()
    assert "dataLogDir=/datalog" in (files / "configuration.txt").read_text()


@in_containers
def test_the_daily_check_names_the_container_that_would_stay_down(workstation: Workstation, lab: Lab, ask: Ask) -> None:
    ask(lab.node("node3"), "docker update --restart no marathon")
    output = workstation.operate("reboot", "operate", "cluster_check", "shop.yml", "--verbose", statuses=(3,))
    ask(lab.node("node3"), "docker update --restart always marathon")
    assert set(re.findall(r"⚠ (.*): a reboot would leave the daemon down", output)) == {"new: node3"}
    assert "marathon runs in the container marathon, with the restart policy no" in output


@in_containers
def test_a_plan_offers_nothing_for_the_daemons(unmarked: Workstation) -> None:
    record = unmarked.record("offers", "rollout", "shop.yml", "--chapters", "1-4", statuses=(1,))
    assert Journal.of(record).steps() == {}
    assert "marathon runs in the container marathon" in (record / "journal.jsonl").read_text()


@pytest.mark.usefixtures("backup")
@in_containers
def test_whatever_would_stop_a_container_is_refused(
    unmarked: Workstation, before: Inventory, inspector: Inspector, lab: Lab, ask: Ask
) -> None:
    node = lab.node("node1")
    scale = f"curl -fsS -X PUT -H 'Content-Type: application/json' http://{node.address}:8080/v2/apps/idle -d"
    ask(node, f"""{scale} '{{"cmd": "true", "instances": 0}}'""")  # the znodes now differ from the backup
    refusals = {
        "rollout": ("rollout", "shop.yml"),
        "docker": ("rollout", unmarked.edited("docker", "docker", settings={"debug": True}), "--chapters", "5"),
        "drain": ("operate", "drain_slaves", "shop.yml", "-p", "hosts=node1"),
        "drill": ("operate", "failover_drill", "shop.yml"),
        "znodes": ("restore", "shop.yml", "--directory", "store", "--only", "znodes"),
    }
    for name, words in refusals.items():
        record = unmarked.record(f"refused-{name}", *words, "--mode", "apply", "--yes", statuses=(1,))
        assert "runs in the container" in (record / "journal.jsonl").read_text()
    assert inspector.inventory() == before


@pytest.mark.usefixtures("backup")
@in_containers
def test_data_and_apps_are_restored(
    workstation: Workstation, before: Inventory, inspector: Inspector, lab: Lab, ask: Ask
) -> None:
    node = lab.node("node1")
    ask(node, f"curl -fsS -X DELETE http://{node.address}:8080/v2/apps/shop/worker")
    inspector.execute("DELETE FROM orders")
    workstation.record("restore", "restore", "shop.yml", "--directory", "store", "--mode", "apply", "--yes")
    now = inspector.inventory()
    assert (now.rows, now.images, now.pids) == (before.rows, before.images, before.pids)
    assert len(now.tasks["shop_worker"]) == 3


# One line after the other. These tests come last: they change the cluster for good.

changeable = pytest.mark.layouts("ansible", "puppet", "chef", "debian")


@pytest.fixture(scope="module")
def operator(inspector: Inspector, lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Workstation:
    """A workstation that has adopted the cluster as the earlier tests have left it."""
    return Workstation.adopting(
        lab, "node1", tmp_path_factory.mktemp("operator"), NOT_COMPARED.get(inspector.layout.name, 0)
    )


def with_systemd(inspector: Inspector, count: int = 3) -> list[str]:
    names = [node.name for node in inspector.lab.nodes[:count]]
    return names[:2] if inspector.layout.name == "debian" else names


@changeable
def test_a_flag_changes_nothing_else(operator: Workstation, inspector: Inspector, lab: Lab, ask: Ask) -> None:
    before, traces = inspector.inventory(), Traces.read(lab, ask)
    operator.apply_line("marathon.flags.max_tasks_per_offer", 3, "1-5")
    nodes, now = with_systemd(inspector, inspector.layout.members), inspector.inventory()
    assert now.settings == before.settings | {f"{node} marathon max_tasks_per_offer": "3" for node in nodes}
    changed = Traces.read(lab, ask).since(traces)
    assert changed.processes.keys() == {f"{node} marathon" for node in nodes}
    assert sorted(name.split()[0] for name in changed.files) == nodes
    assert (changed.containers, now.tasks) == ({}, before.tasks)


@changeable
def test_log_rotation_restarts_only_rsyslog(operator: Workstation, inspector: Inspector, lab: Lab, ask: Ask) -> None:
    traces, nodes = Traces.read(lab, ask), with_systemd(inspector)
    operator.apply_line("improvements.log_rotation", True, "2")
    changed = Traces.read(lab, ask).since(traces)
    paths = ("/etc/rsyslog.d/mesos.conf", "/etc/logrotate.d/mesos")
    assert changed.files.keys() == {f"{node} {path}" for node in nodes for path in paths}
    assert changed.processes.keys() == {f"{node} rsyslog" for node in nodes}


@changeable
def test_libprocess_ip_restarts_only_marathon(operator: Workstation, inspector: Inspector, lab: Lab, ask: Ask) -> None:
    traces, nodes = Traces.read(lab, ask), with_systemd(inspector, inspector.layout.members)
    operator.apply_line("improvements.libprocess_ip", True, "4")
    changed = Traces.read(lab, ask).since(traces)
    assert changed.processes.keys() == {f"{node} marathon" for node in nodes}
    for node in map(lab.node, nodes):
        variables = ask(node, f"tr '\\0' '\\n' </proc/{changed.processes[f'{node.name} marathon']}/environ")
        assert f"LIBPROCESS_IP={node.address}" in variables.splitlines()


@changeable
def test_each_offer_for_mysql_adds_one_thing(operator: Workstation, inspector: Inspector, lab: Lab, ask: Ask) -> None:
    node, port = lab.node("node1"), VALUES[inspector.layout.name].get("marathon.http_port", 8080)

    def app() -> tuple[bool, bool]:
        """Return whether it has a health check, and whether it shows a password."""
        text = ask(node, f"curl -fsS http://{node.address}:{port}/v2/apps/shop/db")
        return bool(json.loads(text)["app"]["healthChecks"]), operator.environment["RUNBOOK_MYSQL_PASSWORD"] in text

    before = inspector.inventory()
    assert app() == (False, True)
    operator.apply_line("improvements.mysql_health_check", True, "6")
    assert app() == (True, True)
    operator.apply_line("improvements.mysql_password_files", True, "6")
    assert app() == (True, False)
    now = inspector.inventory()
    assert (now.rows, now.pids) == (before.rows, before.pids)
    assert now.tasks == before.tasks | {"shop_db": now.tasks["shop_db"]}


@changeable
def test_the_drills_kill_only_mysql(operator: Workstation, inspector: Inspector) -> None:
    before = inspector.inventory()
    journal = operator.apply_line("improvements.drills", True, "4-7", status=1)
    outcomes = {event["chapter"]: event["outcome"] for event in journal.having("chapter_finished")}
    assert outcomes == {"4": "ok", "5": "incomplete", "6": "ok", "7": "incomplete"}  # they lack an image's archive
    now = inspector.inventory()
    assert {app for app in now.tasks if now.tasks[app] != before.tasks[app]} == {"shop_db"}
    assert (now.rows, now.pids) == (before.rows, before.pids)
    assert_verified(operator, operator.edited("undrilled", "improvements", drills=False), inspector)
