"""The flags of masters and slaves: those of the parameters, those that daemons report, and flags that are lists."""

from pathlib import Path

import pytest

from runbook.services.mesos import flags as mesos_flags
from runbook.services.mesos.flags import ListFlag, flag_differences, master_flags, running_slave_flags, slave_flags
from runbook.steps import File
from tests.support.hosts.local import ME, MY_GROUP, LocalHost
from tests.support.recorded.mesos import payload
from tests.support.samples.mesos_site import site

SITE = site(more="mesos: {slave: {cpus: 2, mem: 1536}}")
HOST = SITE.hosts[0]
ADDRESS = {"ip": HOST.address, "hostname": HOST.address}


# the parameters


def test_a_slave_has_the_flags_of_the_document_and_the_missing_ones() -> None:
    parameters = site()
    assert slave_flags(parameters, parameters.hosts[0], docker=True) == {
        **ADDRESS,
        "port": "5051",
        "work_dir": "/var/lib/mesos",
        "containerizers": "docker,mesos",
        "executor_registration_timeout": "5mins",
        "resources": "ports:[8401-8599,8601-9100]",
        "attributes": None,
    }
    assert slave_flags(parameters, parameters.hosts[0], docker=False)["containerizers"] == "mesos"


def test_limits_and_attributes_are_those_of_the_parameters() -> None:
    parameters = site(slave="{cpus: 1.5, mem: 2048, attributes: {rack: r1, level: '3'}}")
    flags = slave_flags(parameters, parameters.hosts[0], docker=True)
    assert flags["resources"] == "cpus:1.5;mem:2048;ports:[8401-8599,8601-9100]"
    assert flags["attributes"] == "level:3;rack:r1"


# what daemons report


def reported_by_master(**other: str) -> dict[str, str]:
    """The recorded flags of a master, with the site's values for those that the runbook sets."""
    flags: dict[str, str] = payload("three-masters/leader_flags.json")["flags"]
    own = {"port": "8150", "work_dir": "/var/lib/mesos", "log_dir": "/var/log/mesos", "zk": SITE.mesos_zk}
    return {**flags, **ADDRESS, **own, **other}


def reported_by_slave(**other: str) -> dict[str, str]:
    flags: dict[str, str] = payload("three-masters/slave1_flags.json")["flags"]
    own = {"port": "5051", "work_dir": "/var/lib/mesos", "log_dir": "/var/log/mesos", "master": SITE.mesos_zk}
    own |= {"executor_registration_timeout": "5mins", "resources": "ports:[8401-8599, 8601-9100];mem:1536;cpus:2"}
    return {**flags, **ADDRESS, **own, **other}


def test_flags_that_the_parameters_do_not_name_are_no_difference() -> None:
    assert flag_differences(master_flags(SITE, HOST), reported_by_master(max_slave_ping_timeouts="10")) == []
    assert flag_differences(running_slave_flags(SITE, HOST), reported_by_slave(gc_delay="1days")) == []


@pytest.mark.parametrize(
    ("flag", "value", "expected"),
    [
        ("work_dir", "/tmp/mesos", "/var/lib/mesos"),
        ("resources", "cpus:4", "cpus:2;mem:1536;ports:[8401-8599,8601-9100]"),
        ("resources", "cpus", "cpus:2;mem:1536;ports:[8401-8599,8601-9100]"),
    ],
)
def test_a_flag_that_differs_is_reported_with_both_values(flag: str, value: str, expected: str) -> None:
    differences = flag_differences(running_slave_flags(SITE, HOST), reported_by_slave(**{flag: value}))
    assert differences == [f"--{flag} is {value}, expected {expected}"]


def test_a_missing_flag_and_a_login_are_reported_without_secrets() -> None:
    flags = reported_by_master(zk="zk://me:geheim@a:2181/mesos")
    del flags["hostname"]
    missing, zk = flag_differences(master_flags(SITE, HOST), flags)
    assert missing == f"--hostname is not set, expected {HOST.address}"
    assert "geheim" not in zk


# lists


@pytest.fixture
def path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(mesos_flags, "File", lambda *given, **more: File(*given, **more, owner=ME, group=MY_GROUP))
    return tmp_path / "resources"


def entry(path: Path, text: str) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    return path


def test_a_list_is_a_file_if_there_is_no_directory(host: LocalHost, path: Path) -> None:
    host.apply(ListFlag(str(path), "cpus:2;ports:[8401-8599]"))
    assert path.read_text() == "cpus:2;ports:[8401-8599]\n"
    host.apply(ListFlag(str(path), None))
    assert not path.exists()


def test_a_directory_of_entries_is_edited_entry_by_entry(host: LocalHost, path: Path) -> None:
    """mesos-init-wrapper joins its files as name:content, separated by semicolons."""
    texts = {"cpus": "4\n", "ports": "[8401-8599, 8601-9100]\n", "disk": "1000\n", "empty": ""}
    files = {name: entry(path / name, text) for name, text in texts.items()}
    ports = files["ports"].stat().st_ino

    change = host.apply(ListFlag(str(path), "cpus:2;mem:512;ports:[8401-8599,8601-9100]"))

    assert change is not None
    assert change.diff == f"-{path}/cpus: 4\n+{path}/cpus: 2\n-{path}/disk: 1000\n+{path}/mem: 512\n"
    assert {file.name: file.read_text().strip() for file in files["cpus"].parent.iterdir()} == {
        "cpus": "2",
        "mem": "512",
        "ports": "[8401-8599, 8601-9100]",
        "empty": "",
    }
    assert files["ports"].stat().st_ino == ports  # an entry with the same meaning is not written


def test_an_entry_that_changed_meanwhile_is_not_overwritten(host: LocalHost, path: Path) -> None:
    file = entry(path / "cpus", "4\n")
    step = ListFlag(str(path), "cpus:2")
    change = host.plan(step)
    assert change is not None
    file.write_text("8\n")
    assert host.make(step, change).status == 1
    assert file.read_text() == "8\n"
