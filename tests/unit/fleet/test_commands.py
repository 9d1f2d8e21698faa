"""`runbook fleet` with real Dask, processes and kernels, on sites without hosts."""

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import chdir
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from rehearsal.waiting import until
from runbook.cli import main
from runbook.fleet import FleetRun
from runbook.records import record
from runbook.records.process import start_time
from tests.support.running.fleet_commands import PATIENCE, Command, Machine, machine, tls_options
from tests.support.samples.fleet_sites import applied, working_directory

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900), pytest.mark.usefixtures("shared_site_server")]


@pytest.fixture
def home(tmp_path):
    with machine(tmp_path / "home") as started:
        yield started
    for order in tmp_path.glob("*/sites/*.order"):  # the process of a site outlives its worker
        order.unlink()


@dataclass
class Printed:
    """The output of a command that ran in this process."""

    stdout: str

    @property
    def directory(self) -> str:
        return self.stdout.splitlines()[-1]


def invoke(where: Machine, *words: object, status: int = 0) -> Printed:
    """Run `runbook fleet WORDS` in this process, which spares the seconds of its imports."""
    with chdir(where.directory):
        result = CliRunner().invoke(main, ["fleet", *map(str, words)], catch_exceptions=False)
    assert result.exit_code == status, result.output
    return Printed(result.stdout)


def order(where: Machine, site: str, text: str) -> None:
    (where.directory / "sites" / f"{site}.order").write_text(text)


def waiting(where: Machine, site: str) -> int:
    """Wait until a site obeys the order `wait`, and return the id of its process."""
    file = where.directory / "sites" / f"{site}.waiting"
    until(lambda: file.exists() and file.read_text().endswith("\n"), seconds=PATIENCE)
    process = int(file.read_text())
    file.unlink()
    return process


def test_a_reviewed_plan_is_applied_in_waves_and_resumed_after_a_failure(home):
    sites = working_directory(home.directory, a="", b="", c="") / "sites"
    (sites / "a.task1").touch()
    order(home, "b", "differ")
    order(home, "c", "differ")
    plan = invoke(home, "plan", "sites")
    assert "2 sites: 0.2 Obey: /etc/conf (b, c)" in plan.stdout
    assert "  a: Outage in 0.3, needs approval (kill-task)\n    end a.task*" in plan.stdout
    assert applied(home.directory) == {}

    order(home, "b", "fail")
    order(home, "c", "")
    (sites / "c.task1").touch()  # no plan has shown this one
    failed = invoke(home, "apply", "--plan", "last", "--waves", "1", status=1)
    assert home.summary(failed)["plan"] == home.summary(plan)["run"]
    assert home.outcomes(failed) == {"a": "changed", "b": "failed", "c": "not started"}
    assert "stopped: 1 site with errors, and --max-errors is 0" in failed.stdout
    assert not (sites / "a.task1").exists()

    order(home, "b", "")
    resumed = invoke(home, "apply", "--resume", failed.directory, status=1)
    assert home.outcomes(resumed) == {"a": "changed", "b": "changed", "c": "failed"}
    assert "unplanned-change" in home.summary(resumed)["sites"]["c"]["reason"]
    assert (sites / "c.task1").exists()
    assert applied(home.directory) == {"a": 1, "b": 1, "c": 1}
    run = FleetRun(home.directory / resumed.directory)
    assert run.faults() == []
    assert run.versions().frame.to_numpy().tolist() == [["mesos", "0.28.0", 3, "a, b, c"]]


@pytest.mark.long(part="variants")
def test_a_first_signal_lets_sites_end_and_a_second_interrupts_them(home):
    working_directory(home.directory, a="", b="", c="")
    order(home, "a", "wait")
    order(home, "b", "wait")
    command = home.start("apply", "sites", "--waves", "rest", "--parallel", "2", "--max-errors", "3")
    for site in "ab":
        waiting(home, site)
    command.process.send_signal(signal.SIGINT)
    command.printed("no further site is started")
    order(home, "a", "")
    command.printed("a: changed")
    command.process.send_signal(signal.SIGINT)
    assert home.outcomes(command.ended(130)) == {"a": "changed", "b": "died", "c": "not started"}


@pytest.mark.long(part="variants")
def test_a_killed_command_leaves_its_site_unknown_and_never_applies_it_twice(home):
    working_directory(home.directory, a="", b="")
    order(home, "a", "wait")
    command = home.start("apply", "sites", "--ask-waves")
    waiting(home, "a")
    run = FleetRun.find("last", home.directory / "outputs")
    assert run.sites().frame["outcome"].tolist() == ["running", "not started"]
    command.kill()
    assert run.sites().frame["outcome"].tolist() == ["unknown", "not started"]

    resumed = home.start("apply", "--resume", "last")
    resumed.printed("wave 1 of 2")
    order(home, "a", "")
    assert home.outcomes(resumed.ended(4)) == {"a": "changed", "b": "not started"}
    assert f"--resume {resumed.directory} --approve-wave 2" in resumed.stdout
    invoke(home, "apply", "--resume", "last", "--approve-wave", "2")
    assert applied(home.directory) == {"a": 1, "b": 1}
    assert len(record.all_of(home.directory / "outputs/sites/a")) == 1


@pytest.mark.long(part="variants")
def test_a_plan_is_applied_without_a_site_that_is_down_and_another_is_caught_up(home):
    working_directory(home.directory, a="", b="", c="")
    order(home, "a", "fail")
    invoke(home, "plan", "sites", status=1)
    order(home, "a", "")
    partial = invoke(home, "apply", "--plan", "last", "--skip", "a", "--skip", "b", status=4)
    assert applied(home.directory) == {"c": 1}
    resumed = invoke(home, "apply", "--resume", partial.directory, status=4)
    assert home.outcomes(resumed) == {"a": "left out", "b": "changed", "c": "changed"}
    assert applied(home.directory) == {"b": 1, "c": 1}
    assert FleetRun(home.directory / resumed.directory).faults() == []


LOCAL_CLUSTER = """
from pathlib import Path
from runbook.fleet import cluster, order

with cluster.connected(order.FleetAccess(), Path.cwd(), Path("outputs")) as client:
    print(client.run_on_scheduler(lambda dask_scheduler: dask_scheduler.worker_ttl))
"""


@pytest.mark.long(part="variants")
def test_the_scheduler_in_the_commands_process_never_drops_its_worker(tmp_path):
    assert subprocess.check_output([sys.executable, "-c", LOCAL_CLUSTER], cwd=tmp_path, text=True) == "None\n"


@dataclass
class Remote:
    """A scheduler with TLS, and a worker that has its own copy of the working directory and reaches `north`."""

    there: Machine
    address: str
    tls: list[object]
    scheduler: Command
    worker: Command
    options: list[object]


def remote(home: Machine, **sites: str) -> Remote:
    top = working_directory(home.directory, **sites).parent
    there = replace(home, directory=Path(shutil.copytree(home.directory, top / "there")))
    there.variables = home.variables | {"ONLY_THERE": "a-secret-of-the-worker"}
    tls = tls_options(top / "tls")
    # A scheduler is restarted at this address. Any connection could take a port that the kernel chose meanwhile.
    scheduler, address = home.scheduler(f"tls://127.86.{os.getpid() // 250 % 250}.{os.getpid() % 250 + 1}:18786", *tls)
    worker = there.worker(address, "--reaches", "north", *tls)
    return Remote(there, address, tls, scheduler, worker, ["--scheduler", address, "--store", top / "store", *tls])


@pytest.mark.long(part="variants")
def test_sites_run_on_the_worker_that_reaches_them_and_their_records_come_home(home):
    north = "worker: north\n"
    secret = north + 'mesos: {zk_digest: "env:ONLY_THERE"}\n'
    far = remote(home, a=north, b="worker: south\n", c=north, d=secret)
    with (far.there.directory / "sites/c.yml").open("a") as file:
        file.write("require_reason: true\n")
    command = invoke(home, "verify", "sites", *far.options, "--worker-timeout", "1", status=1)
    sites = home.summary(command)["sites"]
    assert sites["a"]["outcome"] == "ok"
    assert sites["b"]["reason"] == "nothing was done: no worker with the resource south joined within 1 s"
    assert "the worker has a different version of sites/c.yml" in sites["c"]["reason"]
    assert "not of the form user:password" in sites["d"]["reason"]  # so the worker has read it
    for place in (home.directory / "outputs", home.directory.parent / "store", far.there.directory / "outputs"):
        assert not any(b"a-secret-of" in path.read_bytes() for path in place.rglob("*") if path.is_file())
    assert (home.directory / "outputs/sites/a" / sites["a"]["record"] / "report.html").is_file()
    assert sites["a"]["record"] in (home.directory / "outputs/sites/a/index.html").read_text()
    assert FleetRun(home.directory / command.directory).faults() == []

    status = json.loads(invoke(home, "status", "sites/a.yml", *far.options[:2], *far.tls, "--json", status=1).stdout)
    assert status["sites"]["a"]["reason"].startswith("not seen: no host has a role that `status` can query")


@pytest.mark.long(part="variants")
def test_a_site_is_applied_once_although_its_worker_and_then_the_scheduler_are_killed(home):
    far = remote(home, a="worker: north\n", b="worker: north\n")
    for site in "ab":
        order(far.there, site, "wait")
    command = home.start("apply", "sites", *far.options, "--worker-timeout", PATIENCE)

    process = waiting(far.there, "a")  # the machine of the worker goes down, and comes back
    far.worker.kill()
    os.kill(process, signal.SIGKILL)
    command.printed("a: unknown")
    worker = far.there.worker(far.address, "--reaches", "north", *far.tls)
    waiting(far.there, "a")
    order(far.there, "a", "")

    process = waiting(far.there, "b")
    far.scheduler.kill()
    assert home.outcomes(command.ended(4)) == {"a": "changed", "b": "unknown"}
    assert "Traceback" not in command.stderr
    assert "Attempted to run" not in command.stderr
    order(far.there, "b", "")
    until(lambda: start_time(process) is None, seconds=PATIENCE)

    home.scheduler(far.address, *far.tls)
    worker.printed("has joined", times=2)
    resumed = invoke(home, "apply", "--resume", command.directory)
    assert home.outcomes(resumed) == {"a": "changed", "b": "changed"}
    assert applied(far.there.directory) == {"a": 1, "b": 1}
    (first,), (second,) = (record.all_of(home.directory / "outputs/sites" / site) for site in "ab")
    assert [len(record.history_of(directory).attempts) for directory in (first, second)] == [2, 1]
    assert FleetRun(home.directory / resumed.directory).faults() == []
