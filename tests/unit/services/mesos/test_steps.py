"""The steps of masters and slaves: their plans, and their scripts in real shells."""

import os
import subprocess
import uuid
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.steps import AllowUnitStart, BlockUnitStart
from runbook.services.mesos.flags import MASTER, SLAVE, ListFlag, flag_source
from runbook.services.mesos.master.steps import (
    QUORUM,
    Quorum,
    WorkDir,
    master_service,
    master_settings,
    quorum_consequence,
    without_master,
)
from runbook.services.mesos.slave.info import Incompatibility
from runbook.services.mesos.slave.reset import RESET, EndLeftoverTasks, EndSlaveTasks, ResetSlaveMetadata
from runbook.services.mesos.slave.steps import slave_service
from runbook.services.mesos.steps import install, without_slave
from runbook.site import Site
from runbook.steps import Absent, File, Lines, Service
from tests.support.hosts.local import ME, MY_GROUP, LocalHost, write_program
from tests.support.models.daemon_settings import first_settings, new
from tests.support.models.daemons import start
from tests.support.models.host import STARTED, ModelHost
from tests.support.models.mesos import MesosHost
from tests.support.samples.mesos_site import site

OLD, NEW = "03027f2a-2478-484b-971f-9994934aaeb6-S1", "38cf8781-4bd3-46f3-bbbf-c41abc43a638-S0"


@pytest.fixture
def calls(host: LocalHost, tmp_path: Path) -> Path:
    """The file with the changes that systemctl was asked for. The host has no units and no containers; root asks."""
    programs = {
        "systemctl": 'case $1 in (show) printf "LoadState=not-found\\nActiveState=inactive\\n";;\n'
        f'(is-active|show-environment) ;; (*) echo "$@" >> {tmp_path}/calls;; esac',
        "docker": "echo CONTAINER ID",
        "rpm": "echo package mesos is not installed; exit 1",
        "id": "echo 0",
    }
    for name, text in programs.items():
        write_program(tmp_path / "bin", name, text)
    host.environment["PATH"] = f"{tmp_path}/bin:{os.environ['PATH']}"
    return tmp_path / "calls"


def changed(change: Change | None) -> Change:
    assert change is not None
    return change


# 2.1: the units cannot start before they are configured


def test_units_are_blocked_before_the_package_is_installed(
    host: LocalHost, calls: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    drop_in = tmp_path / "etc/systemd/system/mesos-master.service.d/unconfigured.conf"
    assert drop_in == Path(f"{tmp_path}{AllowUnitStart(MASTER).path}")
    for kind in (BlockUnitStart, AllowUnitStart):
        monkeypatch.setattr(kind, "path", str(drop_in))
    host.apply(BlockUnitStart(MASTER, "mesos"))
    # true only while the file with the condition does not exist (systemd.unit(5))
    assert drop_in.read_text().splitlines()[-1] == f"ConditionPathExists=!{BlockUnitStart(MASTER, 'mesos').path}"
    assert list(drop_in.parent.iterdir()) == [drop_in]
    host.apply(AllowUnitStart(MASTER))
    assert not drop_in.parent.exists()
    assert calls.read_text().splitlines() == ["daemon-reload", "daemon-reload"]


def test_units_of_an_installed_package_are_not_blocked() -> None:
    step = BlockUnitStart(MASTER, "mesos")
    assert ModelHost().install("mesos", "0.28.0-2").plan(step) is None
    assert [step.label for step in install(site())] == [
        "block start of mesos-master",
        "block start of mesos-slave",
        "package mesos",
    ]


# 2.2.3: the quorum


def quorum_host(written: int, *, ran: bool) -> MesosHost:
    """A host whose file contains `written`."""
    host = MesosHost().daemon(MASTER).write("/etc/mesos-master/quorum", f"{written}\n")
    return host.mkdir("/var/lib/mesos/replicated_log") if ran else host


def quorum(parameters: Site) -> FactStep:
    (step,) = master_settings(parameters, parameters.hosts[0], new(parameters, MASTER), ["quorum"])
    return step


def test_the_quorum_is_more_than_half_of_the_masters() -> None:
    step = quorum(site(masters=5))
    assert isinstance(step, File)
    assert (step.path, step.content) == ("/etc/mesos-master/quorum", "3\n")


def test_the_quorum_needs_a_gate_only_after_the_first_start() -> None:
    first = changed(quorum(site()).plan_on(quorum_host(1, ran=False).facts(), frozenset()))
    assert (first.gate, first.payload.content) == (None, b"2\n")
    later = changed(quorum(site(masters=5)).plan_on(quorum_host(2, ran=True).facts(), frozenset()))
    assert later.gate == QUORUM
    assert "more than 3 masters with a quorum of 2 can corrupt the log" in later.consequence
    assert quorum(site()).plan_on(quorum_host(2, ran=True).facts(), frozenset()) is None


@pytest.mark.parametrize(
    ("written", "process"), [(1, None), (2, (["--quorum=1"], {})), (2, (["--port=1"], {"MESOS_QUORUM": "1"}))]
)
def test_single_master_mode_cannot_be_left(written: int, process: tuple[list[str], dict[str, str]] | None) -> None:
    host = quorum_host(written, ran=True)
    if process:
        start(host, MASTER, *process)
    flags = Flags.read(flag_source(MASTER), host.facts())
    (step,) = master_settings(site(), site().hosts[0], flags, ["quorum"])
    with pytest.raises(StepFailed, match=r"(?s)single-master mode.*replicated_log away"):
        step.plan_on(quorum_host(written, ran=True).facts(), frozenset())


def test_the_quorum_changes_only_by_one() -> None:
    assert "quorum 3 -> 2" in quorum_consequence(3, 2)
    with pytest.raises(StepFailed, match="only by one"):
        quorum_consequence(2, 4)


def test_the_quorum_reads_log_and_file(host: LocalHost, tmp_path: Path) -> None:
    (tmp_path / "quorum").write_text("3\n")
    step = Quorum(f"{tmp_path}/quorum", "2\n", work_dir=f"{tmp_path}/work")
    assert changed(host.plan(step)).gate is None
    (tmp_path / "work/replicated_log").mkdir(parents=True)
    assert changed(host.plan(step)).consequence.startswith("quorum 3 -> 2")


# 2.2.4 and 2.2.5: address, port and directories


def test_a_work_dir_changes_only_with_the_replica_of_the_log(host: LocalHost, tmp_path: Path) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    (tmp_path / "work_dir").write_text(f"{old}\n")
    step = WorkDir(f"{tmp_path}/work_dir", f"{new}\n", owner=ME, group=MY_GROUP)
    assert host.plan(step) is not None  # the master never ran
    (old / "replicated_log").mkdir(parents=True)
    message = rf"(?s)replicated log is still in {old}.*mv {old}/replicated_log {new}/"
    with pytest.raises(StepFailed, match=message):
        host.plan(step)
    new.mkdir()
    (old / "replicated_log").rename(new / "replicated_log")
    assert host.plan(step) is not None


def test_ip_and_hostname_are_the_address_of_the_host() -> None:
    parameters = site()
    identity = master_settings(parameters, parameters.hosts[1], new(parameters, MASTER), ["ip", "hostname"])
    files = {step.path: step.content for step in identity if isinstance(step, File)}
    assert files == {"/etc/mesos-master/ip": "198.51.100.12\n", "/etc/mesos-master/hostname": "198.51.100.12\n"}


def defaults(path: str, **changes: str) -> Lines:
    """The lines that the runbook writes to a file in /etc/default, with other parameters of the master."""
    parameters = site()
    mesos = parameters.mesos
    master = mesos.master.model_copy(update=changes)
    parameters = parameters.model_copy(update={"mesos": mesos.model_copy(update={"master": master})})
    return next(step for step in first_settings(parameters, MASTER) if isinstance(step, Lines) and step.path == path)


def test_the_port_replaces_that_of_the_package(host: LocalHost, tmp_path: Path) -> None:
    file = tmp_path / "defaults"
    file.write_text("# of the package\nPORT=5050\nZK=`cat /etc/mesos/zk`\n")
    host.apply(replace(defaults("/etc/default/mesos-master"), path=str(file)))
    assert file.read_text() == "# of the package\nPORT=8150\nZK=`cat /etc/mesos/zk`\n"


def test_a_log_directory_is_one_word_for_bash(host: LocalHost, tmp_path: Path) -> None:
    name = "/srv/it's $(here)"  # the parameters refuse such a name
    file = tmp_path / "defaults"
    file.write_text("LOGS=/var/log/mesos\n")
    host.apply(replace(defaults("/etc/default/mesos", log_dir=name), path=str(file)))
    shell = subprocess.run(["bash", "-c", f'. {file}; echo "$LOGS"'], capture_output=True, text=True, check=True)
    assert shell.stdout == f"{name}\n"


def test_without_a_cluster_name_the_flag_is_removed() -> None:
    assert Absent("/etc/mesos-master/cluster") in first_settings(site(), MASTER)


# the services


def test_a_service_restarts_after_its_package_was_replaced() -> None:
    host = MesosHost().daemon(MASTER, {"quorum": "2"}).write("/etc/mesos-master/quorum", "2\n")
    step = master_service(site())
    assert host.install("mesos", "0.28.0-2", int(STARTED) - 100).plan(step) is None
    assert "older than package mesos" in changed(host.install("mesos", "0.28.0-2", int(STARTED) + 100).plan(step)).diff


def test_a_service_watches_its_files_and_their_directory() -> None:
    parameters = site()
    files = {"/etc/mesos-master", "/etc/mesos-master/quorum", "/etc/mesos-master/ip", "/etc/default/mesos-master"}
    assert files <= set(master_service(parameters).restart_if_newer)
    files = {"/etc/mesos-slave", "/etc/mesos-slave/resources", "/etc/mesos-slave/attributes", "/etc/mesos/zk"}
    assert files <= set(slave_service(parameters, parameters.hosts[0]).restart_if_newer)


def test_a_host_runs_only_the_programs_of_its_roles() -> None:
    parameters = site(masters=1, slaves=2, more="mesos: {master: {allow_even: true}}")
    both, slave = parameters.hosts
    assert (without_slave(both), without_master(both)) == ((), ())
    _, service = without_master(slave)
    assert isinstance(service, Service)
    assert (service.name, service.running, service.enabled, service.gate) == (MASTER, False, False, "stop-mesos-master")


def test_attributes_without_parameters_are_removed() -> None:
    parameters = site()
    settings = first_settings(parameters, SLAVE)
    assert ListFlag("/etc/mesos-slave/attributes", None) in settings


# the reset of a slave


PORTS = Incompatibility("resource ports", "[8401-8599,8601-9100]", "[8401-8599,8601-9000]")


def test_a_reset_shows_the_lost_tasks_and_needs_a_gate() -> None:
    tasks = ("web.1 (TASK_RUNNING, marathon)", "web.2 (TASK_RUNNING, marathon)")
    change = changed(
        ResetSlaveMetadata("/var/lib/mesos", OLD, (PORTS,), tasks).plan_on(
            MesosHost().register(OLD).facts(), frozenset()
        )
    )
    assert (change.gate, change.summary) == (RESET, "reset: 2 tasks lost")
    assert "-resource ports: [8401-8599,8601-9100]\n+resource ports: [8401-8599,8601-9000]\n" in change.diff
    assert "-task web.1 (TASK_RUNNING, marathon)\n" in change.diff
    assert "web.1 (TASK_RUNNING, marathon); web.2" in change.consequence
    unknown = changed(
        ResetSlaveMetadata("/var/lib/mesos", OLD, (PORTS,), None).plan_on(
            MesosHost().register(OLD).facts(), frozenset()
        )
    )
    assert unknown.summary == "reset: unknown tasks lost"
    assert "no master leads" in unknown.consequence
    state = MesosHost().register(OLD).execute(7, OLD, "web.1").facts()
    listed = changed(ResetSlaveMetadata("/var/lib/mesos", OLD, (PORTS,), None).plan_on(state, frozenset()))
    assert "the host runs web.1" in listed.consequence


@pytest.mark.parametrize("latest", ["", NEW])
def test_another_registration_is_not_reset(latest: str) -> None:
    assert (
        ResetSlaveMetadata("/var/lib/mesos", OLD, (PORTS,), ()).plan_on(
            MesosHost().register(latest).facts(), frozenset()
        )
        is None
    )


@pytest.fixture
def work_dir(tmp_path: Path) -> Path:
    """A work_dir that a master and a slave share."""
    work = tmp_path / "work"
    (work / "replicated_log").mkdir(parents=True)
    (work / "replicated_log/CURRENT").write_text("MANIFEST-000001\n")
    (work / "meta/slaves" / OLD).mkdir(parents=True)
    (work / "meta/slaves" / OLD / "slave.info").write_text("x")
    register(work, OLD)
    return work


def register(work_dir: Path, slave_id: str) -> None:
    link = work_dir / "meta/slaves/latest"
    link.unlink(missing_ok=True)
    link.symlink_to(work_dir / "meta/slaves" / slave_id)


def test_a_reset_stops_the_slave_and_removes_only_the_link(host: LocalHost, calls: Path, work_dir: Path) -> None:
    before = {path for path in work_dir.rglob("*") if path.name != "latest"}
    host.apply(ResetSlaveMetadata(str(work_dir), OLD, (PORTS,), ()))
    assert calls.read_text() == "stop mesos-slave\n"
    assert set(work_dir.rglob("*")) == before


def test_a_slave_that_registered_again_meanwhile_is_not_reset(host: LocalHost, calls: Path, work_dir: Path) -> None:
    step = ResetSlaveMetadata(str(work_dir), OLD, (PORTS,), ())
    change = changed(host.plan(step))
    register(work_dir, NEW)
    frame = host.make(step, change)
    assert (frame.status, "registered again" in frame.err) == (1, True)
    assert (work_dir / "meta/slaves/latest").is_symlink()
    assert not calls.exists()


def test_a_slave_that_cannot_be_stopped_is_not_reset(host: LocalHost, calls: Path, work_dir: Path) -> None:
    (calls.parent / "bin/systemctl").write_text("#!/bin/sh\nexit 1\n")
    step = ResetSlaveMetadata(str(work_dir), OLD, (PORTS,), ())
    assert host.make(step, changed(host.plan(step))).status == 1
    assert (work_dir / "meta/slaves/latest").is_symlink()


# leftover executors


@pytest.fixture
def tasks(work_dir: Path) -> Iterator[dict[str, subprocess.Popen[bytes]]]:
    """A task of an earlier slave that ignores SIGTERM, one of the current slave, and one of another Mesos."""

    def run(slave: str, directory: Path, command: str) -> subprocess.Popen[bytes]:
        sandbox = f"{directory}/slaves/{slave}/frameworks/F/executors/web.1/runs/R"
        environment = {"MESOS_SLAVE_ID": slave, "MESOS_DIRECTORY": sandbox, "MESOS_EXECUTOR_ID": "web.1"}
        return subprocess.Popen(["sh", "-c", command], env={**os.environ, **environment})

    register(work_dir, NEW)
    processes = {
        "old": run(OLD, work_dir, "trap '' TERM; while :; do sleep 0.2; done"),
        "current": run(NEW, work_dir, "sleep 60; :"),
        "elsewhere": run(OLD, work_dir.parent / "other", "sleep 60; :"),
    }
    yield processes
    for process in processes.values():
        process.kill()
        process.wait()


def test_only_executors_of_earlier_slaves_in_this_work_dir_are_ended(
    host: LocalHost,
    calls: Path,
    work_dir: Path,
    tasks: dict[str, subprocess.Popen[bytes]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(EndLeftoverTasks, "GRACE", 0)
    step = EndLeftoverTasks((str(work_dir),))
    state = host.probe(step)
    (executor,) = step.leftovers_on(state)
    assert (executor.executor, executor.slave_id) == ("web.1", OLD)
    assert tasks["old"].pid in executor.pids
    change = changed(step.plan_on(state, frozenset()))
    assert (change.gate, change.summary) == (RESET, "end 1 executor")
    assert host.make(step, change).status == 0
    assert tasks["old"].wait(5) == -9
    assert tasks["current"].poll() is None
    assert tasks["elsewhere"].poll() is None


def test_containers_of_earlier_slaves_are_recognised_by_their_names() -> None:
    host = MesosHost().register(NEW).contain(f"mesos-{OLD}.fdafe28e", "registry:2").contain(f"mesos-{NEW}.aa", "web:1")
    state = host.facts()
    step = EndLeftoverTasks(("/var/lib/mesos",))
    (executor,) = step.leftovers_on(state)
    assert (executor.container, executor.executor) == (f"mesos-{OLD}.fdafe28e", "fdafe28e")
    script = step.script(changed(step.plan_on(state, frozenset())))
    assert "xargs -r docker stop" in script
    assert script.endswith(f"end_executors mesos-{OLD}.fdafe28e ''\n")


def test_a_task_that_starts_between_the_plan_and_the_stop_of_its_slave_is_ended_too(
    host: LocalHost, calls: Path, work_dir: Path
) -> None:
    slave_id = f"{uuid.uuid4()}-S1"
    register(work_dir, slave_id)
    step = EndSlaveTasks((str(work_dir),), slave_id)
    change = changed(MesosHost().register(slave_id, str(work_dir)).unit("mesos-slave", 7).plan(step))
    assert (change.gate, change.summary) == (RESET, "stop the slave")
    assert change.consequence.endswith(": tasks that Mesos starts there until the slave has stopped")
    environment = {"MESOS_SLAVE_ID": slave_id, "MESOS_DIRECTORY": f"{work_dir}/slaves/{slave_id}/runs/R"}
    with subprocess.Popen(["sleep", "200"], env={**os.environ, **environment}) as late:
        try:
            assert host.make(step, change).status == 0
            assert late.wait(60) == -15
        finally:
            late.kill()


def test_containers_that_start_until_the_slave_has_stopped_are_ended_too(
    host: LocalHost, calls: Path, work_dir: Path
) -> None:
    docker = f"""case $1 in
  (ps) [ -e {calls}.stopped ] || printf '%s\\n' mesos-late-S1.c1 mesos-late-S10.c2 mesos-c3 mesos-dns web;;
  (inspect) [ "$4" = mesos-c3 ] && echo '[{{"Source":"/w/slaves/late-S1/runs/c3"}}]';;
  (stop) echo "$@" >> {calls}.stopped;;
esac"""
    write_program(calls.parent / "bin", "docker", docker)
    assert host.make(EndSlaveTasks((str(work_dir),), "late-S1"), Change("stop the slave")).status == 0
    assert Path(f"{calls}.stopped").read_text() == "stop mesos-late-S1.c1 mesos-c3\n"


@pytest.mark.parametrize(("latest", "pid"), [(OLD, 0), (NEW, 7)])
def test_a_slave_without_tasks_that_is_stopped_or_registered_again_is_left_alone(latest: str, pid: int) -> None:
    assert MesosHost().register(latest).unit("mesos-slave", pid).plan(EndSlaveTasks(("/var/lib/mesos",), OLD)) is None


def test_before_a_registration_no_executor_counts_as_old() -> None:
    assert MesosHost().execute(12, OLD, "web.1").plan(EndLeftoverTasks(("/var/lib/mesos",))) is None
