"""`Sysctl` and `Cron`. Their scripts run on a directory that stands for the host's root, never on this kernel."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from runbook import Cron, File, Service, StepFailed, Sysctl
from runbook.engine.undo.prediction import limit_of_rollback
from runbook.hosts.facts.system import ProgramPath
from runbook.hosts.facts.users import HomeDirectory, UserName
from runbook.steps import sysctl
from tests.support.hosts.local import MINE, LocalHost
from tests.support.models.host import ModelHost

SWAPPINESS = Sysctl("vm.swappiness", 10)


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for directory in ("kernel/vm", "sysctl.d"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "kernel/vm/swappiness").write_text("60\n")
    monkeypatch.setattr(sysctl, "KERNEL", f"{tmp_path}/kernel")
    monkeypatch.setattr(sysctl, "SYSCTL_CONF", f"{tmp_path}/sysctl.conf")
    monkeypatch.setattr(sysctl, "DIRECTORIES", (f"{tmp_path}/sysctl.d",))
    monkeypatch.setattr(sysctl, "TUNED", (f"{tmp_path}/tuned",))
    monkeypatch.setattr(sysctl, "File", partial(File, **MINE))
    return tmp_path


def test_a_parameter_is_set_saved_and_removed_again(host: LocalHost, root: Path) -> None:
    before = "# ours\nvm.swappiness=30\n vm/swappiness = 40\nvm.swappiness_x = 1\n"
    (root / "sysctl.conf").write_text(before)
    host.apply(SWAPPINESS)
    assert (root / "kernel/vm/swappiness").read_text() == "10\n"
    assert Path(SWAPPINESS.path).read_text().endswith("\nvm.swappiness = 10\n")
    assert [line for line in (root / "sysctl.conf").read_text().splitlines() if line[0] != "#"] == [
        "vm.swappiness_x = 1"
    ]
    host.apply(Sysctl("vm.swappiness", 5))
    host.apply(Sysctl("vm.swappiness", absent=True))
    assert (root / "kernel/vm/swappiness").read_text() == "60\n"
    assert (root / "sysctl.conf").read_text() == before
    assert not Path(SWAPPINESS.path).exists()


def test_two_parameters_edit_sysctl_conf_in_one_wave(host: LocalHost, root: Path) -> None:
    (root / "kernel/vm/ratios").write_text("1\t2\n")
    (root / "sysctl.conf").write_text("vm.swappiness=30\nvm.ratios=1 2\n")
    steps = (SWAPPINESS, Sysctl("vm.ratios", "3\t *"))
    for step, change in [(step, host.plan(step)) for step in steps]:
        assert change is not None
        assert host.make(step, change).status == 0
    assert [host.plan(step) for step in steps] == [None, None]


@pytest.mark.parametrize("fault", ["refused", "stored otherwise", "file"])
def test_a_failure_leaves_the_former_value_and_no_file(
    host: LocalHost, root: Path, program: Callable[[str, str], None], fault: str
) -> None:
    kernel = root / "kernel/vm/swappiness"
    change = host.plan(SWAPPINESS)
    assert change is not None
    if fault == "refused":
        kernel.unlink()
        kernel.symlink_to("/dev/full")
        program("cat", "echo 60")
    elif fault == "stored otherwise":
        program("cat", "echo 60")
    else:
        program("mv", "exit 1")
    assert host.make(SWAPPINESS, change).status != 0
    assert kernel.is_symlink() or kernel.read_text() == "60\n"
    assert not list((root / "sysctl.d").iterdir())


def linux() -> ModelHost:
    return ModelHost().write("/proc/sys/vm/swappiness", "60\n")


def summary_of(step: Sysctl | Cron, host: ModelHost) -> str:
    try:
        change = step.plan_on(host.facts(), frozenset())
    except StepFailed as error:
        return error.message
    return change.summary if change else ""


def test_fields_are_compared_without_their_tabs_and_a_slash_is_a_dot() -> None:
    host = linux().write("/proc/sys/net/eth0.1/sizes", "1\t2\t3\n")
    assert summary_of(Sysctl("net.eth0/1.sizes", "1 2  3"), host) == "save for the next boot"


def test_only_a_setting_of_the_kernel_is_planned() -> None:
    host = linux().write("/proc/sys/vm/drop_caches", "", mode=0o200)
    assert summary_of(Sysctl("vm.swapiness", 1), host) == "the kernel has no parameter vm.swapiness"
    assert "not a parameter that can be read and set" in summary_of(Sysctl("vm.drop_caches", 1), host)
    assert summary_of(Sysctl("vm.swapiness", absent=True), host) == ""


@pytest.mark.parametrize(
    ("files", "overrides"),
    [
        ({"/etc/sysctl.d/99-x.conf": 1, "/etc/sysctl.d/k8s.conf": 1, "/etc/sysctl.d/zzz.off": 1}, False),
        ({"/usr/lib/sysctl.d/zzz.conf": 1}, True),
        ({"/usr/lib/sysctl.d/zzz.conf": 1, "/etc/sysctl.d/zzz.conf": 10}, False),
    ],
)
def test_a_later_file_with_another_value_is_refused(files: dict[str, int], overrides: bool) -> None:
    host = linux()
    for path, value in files.items():
        host.write(path, f"vm.swappiness = {value}\n")
    assert ("would override" in summary_of(SWAPPINESS, host)) == overrides


def test_a_tuned_profile_with_another_value_is_refused_unless_tuned_reapplies_the_files() -> None:
    host = linux().write("/etc/tuned/active_profile", "guest\n").unit("tuned", enablement="enabled")
    host.write("/usr/lib/tuned/guest/tuned.conf", "[main]\ninclude=base\n")
    host.write("/usr/lib/tuned/base/tuned.conf", "[sysctl]\nvm.swappiness = 30\n")
    assert "/usr/lib/tuned/base/tuned.conf has vm.swappiness = 30" in summary_of(SWAPPINESS, host)
    host.write("/etc/tuned/guest/tuned.conf", "[main]\ninclude=guest\n[sysctl]\nvm.swappiness=10\n")
    assert summary_of(SWAPPINESS, host).startswith("set to 10")
    host.write("/etc/tuned/tuned-main.conf", "reapply_sysctl = 1\n")
    assert summary_of(Sysctl("vm.swappiness", 5), host).startswith("set to 5")


def test_the_plan_of_a_restart_names_the_parameter_that_its_rollback_leaves() -> None:
    facts = linux().run(7, "web").unit("web", active="active", main_pid=7).facts()
    change = SWAPPINESS.plan_on(facts, frozenset())
    assert change is not None
    limit = limit_of_rollback(Service("web"), change, facts, [(SWAPPINESS, change)])
    assert limit == "a rollback does not undo sysctl vm.swappiness"


def with_cron() -> ModelHost:
    host = ModelHost().unit("crond", active="active")
    host.given |= {ProgramPath: "/usr/sbin/crond", UserName: "root", HomeDirectory: "/root"}
    return host


@pytest.mark.parametrize(("command", "written"), [("date +%F%n\n", r"date +\%F\%n"), (r"date +\%F", r"date +\%F")])
def test_a_job_is_one_line_in_which_percent_is_escaped(command: str, written: str) -> None:
    change = Cron("day", "0\t3 * * *", command).plan_on(with_cron().facts(), frozenset())
    assert change is not None
    assert "+++ /etc/cron.d/runbook-day\n" in change.diff
    assert change.additions[-1] == f"0 3 * * * root {written}"


@pytest.mark.parametrize("command", [r"echo 'x\%y'", r'echo "x\%y"', r"echo 'two\\back'"])
def test_a_backslash_that_cron_may_drop_is_refused(command: str) -> None:
    with pytest.raises(ValueError, match="cron may drop a backslash"):
        Cron("day", "@daily", command)


def test_a_job_needs_the_home_of_its_user() -> None:
    job, host = Cron("day", "@daily", "true", user="zookeeper"), with_cron()
    host.given |= {UserName: "zookeeper", HomeDirectory: "/home/zookeeper"}
    assert "its home /home/zookeeper does not exist" in summary_of(job, host)
    assert summary_of(job, host.mkdir("/home/zookeeper")) == "create"


@pytest.mark.parametrize(
    ("name", "value", "interfaces", "gate"),
    [
        ("net.ipv4.ip_forward", 0, "docker0: 0", "change-setting"),
        ("net.ipv4.conf.all.forwarding", 0, "docker0: 0", "change-setting"),
        ("net.ipv4.ip_forward", 0, "eth0: 0", None),
        ("net.ipv4.ip_local_port_range", "1024 1100", "", "change-setting"),
        ("net.ipv4.ip_local_port_range", "1024 65000", "", None),
    ],
)
def test_a_value_that_status_would_report_needs_a_gate(name, value, interfaces, gate) -> None:
    host = ModelHost().write(f"/proc/sys/{name.replace('.', '/')}", "1\n").write("/proc/net/dev", interfaces)
    assert host.plan(Sysctl(name, value)).gate == gate


def test_a_job_needs_its_user_and_a_running_cron_but_its_removal_does_not() -> None:
    job, host = Cron("day", "@daily", "true"), with_cron().write("/etc/cron.d/runbook-day", "")
    host.given[UserName] = None
    assert summary_of(job, host) == "the host has no user named root"
    assert summary_of(job, host.unit("crond", active="inactive")) == "cron does not run"
    host.given[ProgramPath] = None
    assert summary_of(job, host) == "cron is not installed"
    assert summary_of(Cron("day", absent=True), host) == "remove"


@pytest.mark.parametrize("schedule", ["@reboot", "*/5 0-23/2 1,15 JAN-mar mon-fri", "00 03 31 12 7"])
def test_a_valid_schedule_is_accepted(schedule: str) -> None:
    assert summary_of(Cron("a", schedule, "true"), with_cron()) == "create"


@pytest.mark.parametrize(
    ("kind", "arguments", "message"),
    [
        (Sysctl, ("swappiness", 1), "not the name of a kernel parameter"),
        (Sysctl, ("vm.//.x", 1), "not the name of a kernel parameter"),
        *((Sysctl, ("vm.x", value), "a whole number or one line") for value in (None, True, 1.5, "1\nvm.y=2")),
        *((Cron, (name, "@daily", "true"), "not the name of a cron job") for name in ("a.rpmnew", "a~", "a/b", "")),
        *((Cron, ("a", text, "true"), "is not a schedule") for text in ("", "0 3 * *", "@often", "0 0 3 * * *")),
        *((Cron, ("a", f"{x} * * * *", "true"), "is no minute") for x in ("60", "5-1", "*/0", "5/2", "*/90", "0*")),
        (Cron, ("a", "0 0 0 * *", "true"), "is no day of the month"),
        *((Cron, ("a", "@daily", command), "a command of one line") for command in (" ", "a\nb", ["a"])),
        (Cron, ("a", "@daily", "%" * 500), "longer than 998 bytes"),
    ],
)
def test_bad_input_is_refused_at_once(kind: Any, arguments: tuple[Any, ...], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        kind(*arguments)
