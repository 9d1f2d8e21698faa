"""The benchmark of the SSH core: hosts, tools, checks of the work, and tables."""

import getpass
import grp
import ipaddress
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from benchmarks import fleet as fleets
from benchmarks import measure, report, rollout, scripts, tracing
from benchmarks.fleet import MAX_HOSTS, PACKAGE, SERVICE, VERSION, BenchmarkError, Fleet, readable
from benchmarks.measure import Run
from benchmarks.tools import Ansible, Core, all_tools
from runbook.site import Site
from runbook.steps import services
from tests.support.needs import Need, needs_program

needs_sshd = Need("sshd", fleets.SSHD is not None)


@pytest.fixture
def fleet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Fleet:
    """Two bare hosts without sshd."""
    monkeypatch.setattr(services, "STEADY", 0)
    hosts = Fleet(tmp_path, 2, 2222, getpass.getuser(), grp.getgrgid(os.getgid()).gr_name)
    hosts.prepare()
    hosts.reset()
    scripts.write(hosts)
    return hosts.sized(2)


def execute(fleet: Fleet, address: str, script: str) -> subprocess.CompletedProcess[str]:
    """Run a script in the environment that sshd sets for the host at `address`."""
    environment = {
        "PATH": f"{fleet.directory}/bin:{os.environ['PATH']}",
        "BENCH_HOSTS": f"{fleet.directory}/hosts",
        "SSH_CONNECTION": f"127.0.0.1 40000 {address} {fleet.port}",
    }
    return subprocess.run(["/bin/sh", "-s"], input=script, env=environment, capture_output=True, text=True)


def converge(fleet: Fleet, address: str) -> None:
    """Run the change script of the C client."""
    script = json.loads((fleet.directory / "scripts.json").read_text())[address]["change"]
    # /var/lib/runbook belongs to the machine that runs the tests.
    execute(fleet, address, script.replace("/var/lib/runbook", f"{fleet.directory}/state"))


# the hosts


def test_each_host_has_its_own_loopback_address(tmp_path: Path) -> None:
    hosts = Fleet(tmp_path, MAX_HOSTS, 22, "root", "root").hosts
    assert len(hosts) == len(set(hosts.values())) == MAX_HOSTS
    assert all(ipaddress.ip_address(address).is_loopback for address in hosts.values())


def test_the_core_gets_the_same_hosts_as_the_other_tools(fleet: Fleet) -> None:
    site = Site.load(fleet.sized(1).site_file)
    assert [(host.name, host.address, host.ssh.port) for host in site.hosts] == [("host000", "127.77.0.1", 2222)]
    site = Site.load(fleet.sized(2).site_file)
    assert {host.name: host.address for host in site.hosts} == Fleet.read(fleet.directory).hosts
    assert site.ssh.known_hosts.read_text().count("[127.77.0.2]:2222 ssh-ed25519 ") == 1


def test_scripts_reach_the_state_that_is_checked(fleet: Fleet) -> None:
    first, second = fleet.hosts.values()
    with pytest.raises(BenchmarkError, match=rf"host000 .*agent-00\.conf, .*{PACKAGE}, {SERVICE} enabled, .* active"):
        fleet.check()
    converge(fleet, first)
    with pytest.raises(BenchmarkError, match="host001 is not in the desired state"):
        fleet.check()
    converge(fleet, second)
    fleet.check()


def test_the_probe_distinguishes_bare_and_converged_hosts(fleet: Fleet) -> None:
    address = fleet.hosts["host001"]
    script = json.loads((fleet.directory / "scripts.json").read_text())[address]

    def shown() -> list[str]:
        output = readable(execute(fleet, address, script["probe"]).stdout.splitlines())
        return [text for text in script["desired"] if text in output]

    assert shown() == []
    converge(fleet, address)
    assert shown() == script["desired"]


def test_a_snapshot_changes_with_every_write(fleet: Fleet) -> None:
    address = fleet.hosts["host000"]
    converge(fleet, address)
    before = fleet.snapshot()
    execute(fleet, address, f"rpm -qa; systemctl show {SERVICE}; cat {fleet.root(address)}/etc/*")
    assert fleet.snapshot() == before
    execute(fleet, address, f"systemctl restart {SERVICE}")
    assert fleet.snapshot() != before


COMMANDS = {
    f"rpm -q {PACKAGE}": ((1, f"package {PACKAGE} is not installed"), (0, f"{PACKAGE}-{VERSION}.x86_64")),
    "rpm --queryformat '%{NAME} %{VERSION}-%{RELEASE}\\n' -qa": ((0, ""), (0, f"{PACKAGE} {VERSION}")),
    f"systemctl is-enabled '{SERVICE}'": ((1, "disabled"), (0, "enabled")),
    f"systemctl is-active {SERVICE}.service": ((3, "inactive"), (0, "active")),
    f"systemctl show --all --property Id --property SubState {SERVICE}.service": (
        (0, f"Id={SERVICE}.service\nSubState=dead"),
        (0, f"Id={SERVICE}.service\nSubState=running"),
    ),
    f"systemctl show -p LoadState,ActiveState {SERVICE}": (
        (0, "LoadState=not-found\nActiveState=inactive"),
        (0, "LoadState=loaded\nActiveState=active"),
    ),
    f"systemctl start {SERVICE}": ((5, ""), (0, "")),
    "systemctl reboot": ((1, ""), (1, "")),
}
"""Commands of the tools, with exit status and output on a bare host and on a converged one."""


def test_the_fakes_behave_like_the_real_programs(fleet: Fleet) -> None:
    address = fleet.hosts["host000"]
    for index in (0, 1):
        outcomes = {command: execute(fleet, address, command) for command in COMMANDS}
        for command, expected in COMMANDS.items():
            assert (outcomes[command].returncode, outcomes[command].stdout.strip()) == expected[index], command
        converge(fleet, address)


# the tools


def test_a_missing_tool_is_reported(tmp_path: Path) -> None:
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "python").symlink_to(sys.executable)
    tools = [tool for tool in all_tools(tmp_path).values() if not isinstance(tool, Core)]
    assert len(tools) == 5
    for tool in tools:
        with pytest.raises(BenchmarkError, match=r"is not installed in [^:]+: run `make bench`"):
            tool.versions()


def test_ansible_gets_one_fork_per_host_up_to_50(fleet: Fleet) -> None:
    ansible = Ansible("Ansible", Path("python"))
    ansible.prepare(fleet)
    inventory = json.loads(Path(ansible.command(fleet)[2]).read_text())["all"]
    assert {name: host["ansible_host"] for name, host in inventory["hosts"].items()} == fleet.hosts
    assert ansible.environment(fleet)["ANSIBLE_FORKS"] == "2"
    assert ansible.environment(fleet.sized(500))["ANSIBLE_FORKS"] == "50"


@pytest.mark.long(part="variants")
@needs_sshd
def test_the_core_converges_real_ssh_hosts() -> None:
    with fleets.start(2) as hosts:
        first, again = measure.converge(Core("runbook", Path(sys.executable)), hosts)
    assert (first.kind, again.kind) == ("first", "again")
    assert 0 < again.client <= 2 * (os.cpu_count() or 1) * again.wall
    assert not hosts.directory.exists()


@pytest.mark.long(part="variants")
@needs_sshd
def test_a_run_that_fails_or_leaves_work_undone_is_an_error() -> None:
    class Failing(Core):
        def command(self, fleet: Fleet) -> list[str]:
            return ["sh", "-c", "echo no such inventory; exit 3"]

    class Idle(Core):
        def command(self, fleet: Fleet) -> list[str]:
            return ["true"]

    with fleets.start(1) as hosts:
        with pytest.raises(BenchmarkError, match="on 1 hosts ended with status 3:\nno such inventory"):
            measure.converge(Failing("Failing", Path("python")), hosts)
        with pytest.raises(BenchmarkError, match="host000 is not in the desired state"):
            measure.converge(Idle("Idle", Path("python")), hosts)


# the tables


def run(tool: str, hosts: int, again: float, first: float = 10.0) -> list[Run]:
    return [
        Run(tool, hosts, kind, wall, client=wall / 2, served=wall / 4, others=0.5, memory=50 + hosts / 10)
        for kind, wall in zip(report.KINDS, (first, again), strict=True)
    ]


RUNS = [
    *run("runbook", 50, 1.0),
    *run("runbook", 50, 3.0),
    *run("runbook", 50, 1.2),
    *run("pyinfra", 50, 9.0, first=12.0),
    *run("libssh2 (C client)", 50, 0.8),
]


def test_ratios_are_of_medians() -> None:
    sheet = report.comparison(RUNS, 50)
    assert sheet.columns == ("tool", "rounds", "first", "again", "from, to", "÷ runbook", "client", "hosts", "others")
    assert sheet.rows[0] == ("runbook", "3", "10.00", "1.20", "1.00 to 3.00", "1.00", "0.60", "0.30", "0.5")
    assert sheet.rows[1] == ("pyinfra", "1", "12.00", "9.00", "9.00 to 9.00", "7.50", "4.50", "2.25", "0.5")


def test_growth_is_the_cost_per_additional_host() -> None:
    runs = [*run("runbook", 1, 0.5), *run("runbook", 11, 0.7), *run("runbook", 101, 2.5)]
    assert report.growth(runs).rows[:2] == [
        ("runbook, s", "0.50", "0.70", "2.50"),
        ("… ms per additional host", "", "20.0", "20.0"),
    ]


def test_a_run_rewrites_the_page_of_its_subject(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(report, "RESULTS", tmp_path)
    sheets = [report.comparison(RUNS, 50)]
    report.publish("converge", "Steps", {"pyinfra": "3.9.0"}, sheets, save=True)
    report.publish("converge", "Steps", {"pyinfra": "3.10.0"}, sheets, ["round 1: pyinfra ended\nwith"], save=True)
    assert [path.name for path in tmp_path.iterdir()] == ["converge.md"]
    page = (tmp_path / "converge.md").read_text()
    assert page.startswith("# Steps\n\n- date: ")
    assert "- pyinfra: 3.10.0\n\n## 50 hosts\n\n| tool | rounds |" in page
    assert "\n| --- | ---: |" in page
    assert page.endswith("\n## Failed runs (not counted)\n\n- round 1: pyinfra ended\n")


# every benchmark, at a tiny size. See also tests/lab/test_benchmarks_nodes.py and test_registry_benchmark.py.


@pytest.mark.long(part="variants")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "title"),
    [
        pytest.param(
            "converge --hosts 1 --tools core --growth 1 --no-first --rounds 1 --no-save",
            "Cost per host",
            marks=needs_sshd.marks,
        ),
        pytest.param(
            "wan --hosts 1 --rtt 2 --tool core --rounds 1 --no-save", "round trip 2 ms", marks=needs_sshd.marks
        ),
        pytest.param("many_sites --sites 1 --no-save", "Sites of 3 hosts", marks=needs_sshd.marks),
        ("frames 2 40 --no-save", "2 slaves, 40 tasks"),
        ("mesos_tables 2 10 --no-save", "2 slaves, 10 tasks"),
        pytest.param(
            "records 2 --rounds 1 --no-save",
            "Verify, 2 records",
            marks=needs_program("jq").marks,
        ),
        ("site_load 5 2 --no-save", "2 apps"),
        ("board 3 40 --no-save", "3 slaves, 40 tasks"),
    ],
)
def test_a_benchmark_runs(command: str, title: str) -> None:
    done = subprocess.run(
        [sys.executable, "-m", *f"benchmarks.{command}".split()],
        cwd=Path(__file__).parents[3],
        env=os.environ | {"COLUMNS": "200"},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert title in " ".join(done.stdout.split())


def test_rollout_with_chapters_side_by_side_has_lanes_and_counts_overhead_once() -> None:
    times = {"1": (1, 2, 5, 6), "2": (3, 4, 7, 8), "3": (7, 8, 9, 9)}
    events = ("chapter_started", "section_started", "section_finished", "chapter_finished")
    entries = [
        {"event": event, "chapter": number, "section": number, "title": "", "time": f"1970-01-01T00:00:0{second}Z"}
        for number, seconds in times.items()
        for event, second in zip(events, seconds, strict=True)
    ]
    chapters = rollout.chapters_of(sorted(entries, key=lambda entry: entry["time"]), 0.0)
    assert [[chapter.start for chapter in lane] for lane in rollout.lanes_of(chapters)] == [[1, 7], [3]]
    assert rollout.Span("all", 0, 10, chapters).overhead == 4


def test_the_work_of_a_host_counts_processes_but_no_threads() -> None:
    events = [
        *("FORK(2:2):(1:1)", "COMM exec: sshd:2/2"),
        *("FORK(3:3):(2:2)", "COMM exec: bash:3/3", "COMM exec: sh:3/3"),
        *("FORK(4:4):(3:3)", "COMM exec: docker:4/4", "COMM exec: docker:4/4", "FORK(4:5):(4:4)"),
        "FORK(4:4):(3:3)",
    ]
    work = tracing.HostWork.read("".join(f"sh 3 [-01] 1.5: PERF_RECORD_{event}\n" for event in events))
    assert (work.executions, work.processes, work.programs) == (1, 4, {"sshd": 1, "sh": 1, "docker": 1})
